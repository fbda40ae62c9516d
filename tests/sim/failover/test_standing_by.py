"""A follower's control plane answers from the store, and claims nothing about members."""

from skep.model.phrases import UNOBSERVED
from skep.model.spec import Key, Kind
from tests.sim.controller import managers, simulation, workload
from tests.sim.faults import Gate
from tests.sim.loop import run

WEB = Key(Kind.WORKLOAD, "web")


def test_a_follower_has_specs_and_events_but_says_that_counts_are_unknown() -> None:
    async def scenario() -> None:
        sim = simulation(1)
        async with sim.running() as leader:
            await sim.apply(managers(), workload(count=2))
            await sim.converged(300)
            events, spec = await leader.status.events(0, 0), await leader.status.spec(WEB)
        follower = sim._build(Gate(sim.world, 0))
        await follower.stand_by()
        assert (await follower.status.events(0, 0), await follower.status.spec(WEB)) == (events, spec)
        for view in (*await follower.status.views(), await follower.status.view(WEB)):
            assert (view.converged, view.waiting) == (False, (UNOBSERVED,))
        assert {problem.reason for problem in (await follower.status.overview()).problems} <= {"LookFailed"}
        assert not follower.is_ready()

    run(scenario)


def test_a_follower_shows_the_changes_since_the_start_of_the_term() -> None:
    async def scenario() -> None:
        sim = simulation(1)
        async with sim.running() as leader:
            follower = sim._build(Gate(sim.world, 0))
            await follower.stand_by()
            empty = await follower.status.overview()
            await sim.apply(managers(), workload(count=2))
            assert [view.observed_generation for view in await follower.status.views(Kind.WORKLOAD)] == [0]
            await sim.converged(300)
            assert [view.observed_generation for view in await follower.status.views(Kind.WORKLOAD)] == [1]
            assert [service.id for service in (await follower.status.overview(empty.version)).services] == ["web"]
            assert await follower.status.events(0, 0) == await leader.status.events(0, 0)

            await sim.delete(workload())
            await sim.until(lambda views: len(views) == 1, 300)
            assert (await follower.status.overview()).services == ()
            assert await follower.status.events(0, 0) == await leader.status.events(0, 0)

    run(scenario)
