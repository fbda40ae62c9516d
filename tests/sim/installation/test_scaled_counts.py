"""A count that `skep workload scale` has set, beside the count of the stack's file."""

import pytest

from skep.model.risks import Road
from tests.sim.installation.roads import Roads
from tests.sim.installation.roads import roads as roads  # noqa: PLC0414 - a fixture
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
