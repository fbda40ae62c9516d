"""The job of `x-skep.release` runs its service's build."""

import asyncio

import pytest

from skep.cli.install.release import ApiRelease
from skep.cli.install.stacks.options import StackOptions
from skep.cli.terminal.errors import CommandError
from skep.model.builds.build_record import image_of
from skep.planner.stacks.deploy import LONG_JOB_S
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


# --- Entry points


def deafen(shop: Shop, tag: str, *entry_point: str) -> None:
    shop.swarm.services.deaf_entry_points[image_of("shop/web", tag)] = entry_point


def job_runs(shop: Shop) -> bool:
    return any(task.state == "running" for task in shop.swarm.services.named("shop_web-release").tasks)


@pytest.mark.guard
def test_a_job_that_never_starts_its_command_fails_until_it_does(shop: Shop) -> None:
    shop.release("one")
    deafen(shop, "two", "/bin/sh", "-lc")
    for _ in range(2):
        with pytest.raises(CommandError, match="the entry point `/bin/sh -lc` exited without starting it"):
            shop.release("two")
        assert shop.state("web") == shop.state("worker") == ("one", "first")
    shop.release("three")
    assert shop.state("web") == ("three", "first")


def test_a_second_server_is_stopped_and_stays_down(shop: Shop) -> None:
    shop.release("one")
    shop.services["web"]["x-skep"]["release"] = "migrate"
    shop.set("first")
    deafen(shop, "two", "/start")
    with pytest.raises(CommandError, match="`/start` had not started it after 120 s"):
        shop.release("two")
    shop.laptop.run(asyncio.sleep(120))
    assert (job_runs(shop), shop.state("web")) == (False, ("one", "first"))
    shop.services["web"]["x-skep"]["release"] = "exit 0"
    shop.set("first")
    shop.release("three")
    assert shop.state("web") == ("three", "first")


def test_a_failed_entry_point_is_named(shop: Shop) -> None:
    shop.services["web"]["x-skep"]["release"] = "exit 2"
    shop.set("first")
    deafen(shop, "one", "app")
    with pytest.raises(CommandError, match=r"`app` failed before it \(task: non-zero exit \(2\)\)"):
        shop.release("one")


def test_an_unreadable_log_fails_nothing(shop: Shop) -> None:
    shop.swarm.services.has_logs = False
    deafen(shop, "one", "/start")
    shop.release("one")
    assert shop.state("web") == ("one", "first")


def test_a_list_runs_as_it_is(shop: Shop) -> None:
    shop.services["web"]["x-skep"]["release"] = ["exit 0"]
    shop.set("first")
    shop.release("one")
    assert shop.swarm.services.named("shop_web-release").spec["TaskTemplate"]["ContainerSpec"]["Args"] == ["exit 0"]


# --- Jobs that do not end


def hang(shop: Shop) -> None:
    """Release a job that runs until the test ends it. The command gives up after its own time."""
    shop.release("one")
    shop.services["web"]["x-skep"]["release"] = "migrate"
    shop.set("first")
    command = shop.command(StackOptions(builds_again=True, named=["shop"], timeout_s=20))
    command.preview([])
    with pytest.raises(CommandError, match="not done after"):
        shop.deliver(command, "two")


def problems(shop: Shop) -> list[str]:
    shop.laptop.run(asyncio.sleep(40))
    return [problem["reason"] for problem in shop.laptop.get("/v1/overview")["problems"]]


def test_a_long_job_is_a_problem_that_holds_no_command_and_runs_to_its_end(shop: Shop) -> None:
    hang(shop)
    assert "JobRunsLong" not in problems(shop)
    shop.laptop.run(asyncio.sleep(LONG_JOB_S))
    assert "JobRunsLong" in problems(shop)
    rows = {row["slot"]: row["life"] for row in shop.laptop.get("/v1/stacks/shop")["members"]}
    assert rows["web-release"] == "degraded"
    shop.services["worker"]["labels"] = {"changed": "yes"}
    shop.set("first")
    with pytest.raises(CommandError, match="still running after 10 minutes: web-release\nOnly the wait has ended"):
        shop.release("two")
    assert (job_runs(shop), shop.state("web")) == (True, ("one", "first"))

    async def finish() -> None:
        shop.swarm.services.end("shop_web-release", 1, 0)

    shop.laptop.run(finish())
    assert (problems(shop), shop.state("web")) == ([], ("two", "first"))


def test_a_corrected_job_replaces_a_long_one_that_a_rollback_has_left(shop: Shop) -> None:
    hang(shop)
    shop.roll_back()
    assert "JobRunsLong" not in problems(shop)
    shop.laptop.run(asyncio.sleep(LONG_JOB_S))
    assert "JobRunsLong" in problems(shop)
    shop.services["web"]["x-skep"]["release"] = "exit 0"
    shop.set("first")
    shop.release("three")
    assert (problems(shop), shop.state("web")) == ([], ("three", "first"))


@pytest.mark.guard
def test_a_job_that_a_user_stops_lets_no_new_version_start(shop: Shop) -> None:
    hang(shop)
    shop.laptop.post("/v1/stacks/shop/stop", {"services": ["web-release"]})
    shop.laptop.run(asyncio.sleep(60))
    assert (job_runs(shop), shop.state("web")) == (False, ("one", "first"))
