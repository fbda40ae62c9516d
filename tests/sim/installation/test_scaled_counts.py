"""A count that `skep workload scale` has set, beside the count of the stack's file."""

import pytest

from skep.model.stacks.risks import Road
from tests.sim.installation.roads import Roads
from tests.sim.installation.roads import roads as roads  # noqa: PLC0414 - a fixture
from tests.sim.installation.test_deploy import failure, success
from tests.sim.installation.test_deploy import site as site  # noqa: PLC0414 - a fixture
from tests.sim.installation.test_risks import ON_16


def scale(roads: Roads, count: int) -> None:
    roads.laptop.post("/v1/workloads/shop_web/scale", {"count": count, "acceptLoss": ["shop_web"]})
    roads.laptop.run(roads.site.sleep(90))


def reasons(roads: Roads) -> list[str]:
    return [problem.reason for problem in roads.laptop.run(roads.site.core.status.problems())]


@pytest.mark.slow
def test_a_scaled_database_is_a_problem_until_it_has_one_replica(roads: Roads) -> None:
    roads.site.sim.overview = True
    roads.site.sim.disk_check_s = 600
    roads.laptop.restart_server()
    roads.start(Road.INSTALL, ON_16)
    scale(roads, 2)
    assert "SecondWriter" in reasons(roads)
    scale(roads, 1)
    assert "SecondWriter" not in reasons(roads)


def test_only_a_deploy_that_names_the_stack_resets_a_count(site: Roads) -> None:
    site.start(Road.INSTALL, ON_16)
    scale(site, 2)
    assert "shop_web was scaled by hand, which stays" in site.send(Road.INSTALL, ON_16).told
    assert "shop_web was scaled by hand. To reset them, run `skep deploy shop`" in failure(site)
    assert len(site.site.tasks()) == 2
    assert "deploy.replicas: 2 -> 1" in success(site, "shop")
    assert len(site.site.tasks()) == 1
    assert "scaled" not in success(site)
