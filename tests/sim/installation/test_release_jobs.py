"""The job of `x-skep.release` runs its service's build."""

import pytest

from skep.cli.install.release import ApiRelease
from skep.cli.install.stacks.options import StackOptions
from tests.sim.installation.test_folder_stacks import Laptop, laptop
from tests.sim.installation.test_no_build import SOURCE, Shop

__all__ = ["laptop"]

pytestmark = pytest.mark.slow


@pytest.fixture
def shop(laptop: Laptop, monkeypatch: pytest.MonkeyPatch) -> Shop:
    monkeypatch.setattr(ApiRelease, "_require_installed", lambda _: None)  # no install has set this server up
    shop = Shop(laptop)
    shop.services = {"web": {"build": SOURCE, "x-skep": {"release": "exit 0"}}, "worker": {"build": SOURCE}}
    shop.set("first")
    return shop


def test_a_plan_shows_the_job_before_its_image_is_built(shop: Shop) -> None:
    shop.release("one")
    plan = shop.command(StackOptions(builds_again=True, is_dry_run=True)).preview([]).describe()["Stacks"]
    [line] = [line for line in plan if "shop_web-release" in line]
    assert "the job runs again" in line


def test_a_rolled_back_job_waits_for_a_new_build(shop: Shop) -> None:
    shop.abandon_release()
    shop.set("second")
    assert "the job web-release neither changes nor runs" in shop.no_build()
    assert (shop.state("web"), shop.state("web-release")) == (("one", "second"), ("two", "first"))
    shop.release("three")
    assert shop.state("web-release") == ("three", "second")
    assert len(shop.swarm.services.named("shop_web-release").tasks) == 3
