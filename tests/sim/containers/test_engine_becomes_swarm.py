"""Workloads of a plain Engine, after `docker swarm init` on that engine."""

from skep.cli.views.tables import state_of
from skep.model.spec import Key, Kind
from skep.model.views.overview import Attention
from skep.model.views.views import Caller
from tests.cli.test_wait import as_json
from tests.fakes.swarm import SimSwarm
from tests.sim.container_run import farm
from tests.sim.controller import workload
from tests.sim.loop import run

WEB = Key(Kind.WORKLOAD, "web")
CHANGED = "cluster farm changed from kind engine to swarm"


def test_a_ready_workload_needs_the_user_once_its_engine_is_a_swarm() -> None:
    async def main() -> None:
        sim = farm(1, 1)
        sim.overview, host = True, sim.world.alone["e1"]
        async with sim.running() as core:
            await sim.apply(workload(count=1))
            await sim.converged(60)
            SimSwarm(sim.world.kernel, host, host.address)
            await sim.clock.sleep(90)  # until a resync has probed the engine
            view = await core.status.view(WEB)
            assert (view.converged, CHANGED in state_of(as_json(view)).detail) == (True, True)
            [problem] = await core.status.problems()
            assert (problem.attention, CHANGED in problem.error) == (Attention.NEEDS_YOU, True)

            change = await core.commands.scale(WEB, 2, Caller("ann"))
            assert (change.effects, [CHANGED in note for note in change.notes]) == ((), [True])
            await sim.clock.sleep(5)
            assert [one.attention for one in await core.status.problems()] == [Attention.NEEDS_YOU]

            await sim.delete(workload())
            await sim.until(lambda views: not views, 60)
            await sim.apply(workload(count=2))
            await sim.converged(60)
            await sim.clock.sleep(5)
            assert not await core.status.problems()

    run(main)
