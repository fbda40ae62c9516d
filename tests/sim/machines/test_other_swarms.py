"""An endpoint of a cluster in the settings turns out to manage another Swarm."""

import pytest

from skep.model.docker.engine import StaticCluster
from skep.model.errors import RefusedError
from skep.model.views.overview import Attention
from skep.model.views.views import Caller
from tests.fakes.swarm import SimSwarm
from tests.sim.controller import Simulation, simulation, workload
from tests.sim.loop import run


def two_endpoints() -> tuple[Simulation, SimSwarm]:
    """e1 manages the Swarm. e2 is a second manager that is down, and that `rebuild` brings back."""
    sim = simulation(1)
    sim.overview, host = True, sim.world.add_engine("e1", "web:1")
    sim.static = (StaticCluster("prod", ("sim://e1", "sim://e2")),)
    return sim, SimSwarm(sim.world.kernel, host, host.address)


def rebuild(sim: Simulation, name: str) -> SimSwarm:
    host = sim.world.add_engine(name, "web:1")
    return SimSwarm(sim.world.kernel, host, host.address)


def services(swarm: SimSwarm) -> int:
    return len(swarm.services._services)


@pytest.mark.slow
def test_a_server_that_starts_while_only_a_stray_manager_responds_waits() -> None:
    async def main() -> None:
        sim, swarm = two_endpoints()
        async with sim.running():
            await sim.apply(workload(count=1))
            await sim.converged(120)
        stray, away = rebuild(sim, "e2"), sim.world.alone.pop("e1")
        async with sim.running() as core:
            await sim.apply(workload("api", 1))
            await sim.clock.sleep(300)
            [problem] = await core.status.problems()
            assert (problem.attention, problem.reason) == (Attention.NEEDS_YOU, "OtherSwarm")
            assert problem.command == f"skep cluster accept prod {stray.id}"
            sim.world.alone["e1"] = away
            await sim.converged(120)
        assert (services(swarm), services(stray)) == (2, 0)

    run(main)


def test_a_swarm_that_is_replaced_under_a_running_server_gets_nothing_until_it_is_accepted() -> None:
    async def main() -> None:
        sim, _ = two_endpoints()
        async with sim.running() as core:
            await sim.apply(workload(count=1))
            await sim.converged(120)
            new = rebuild(sim, "e1")
            await sim.clock.sleep(2)
            await core.status.views(fresh=True)  # before the next probe
            await sim.clock.sleep(300)
            assert services(new) == 0
            await core.clusters.accept("prod", new.id, Caller("ann"))
            await sim.converged(120)
        async with sim.running():
            await sim.apply(workload("api", 1))
            await sim.converged(120)
        assert services(new) == 2

    run(main)


@pytest.mark.parametrize(
    ("named", "error"),
    [("stray", "would run twice"), ("own", "already"), ("typo", "no engine of cluster prod manages")],
)
def test_accepting_is_refused_unless_the_swarm_has_replaced_the_previous_one(named: str, error: str) -> None:
    async def main() -> None:
        sim, swarm = two_endpoints()
        async with sim.running() as core:
            await sim.apply(workload(count=1))
            await sim.converged(120)
            ids = {"stray": rebuild(sim, "e2").id, "own": swarm.id, "typo": "x"}
            with pytest.raises(RefusedError, match=error):
                await core.clusters.accept("prod", ids[named], Caller("ann"))

    run(main)
