"""The states and events that users see during an ordinary deletion."""

import pytest

from skep.cli.views.tables import state_of
from skep.model.views.views import KeyView
from tests.api.bodies import as_json
from tests.sim.controller import managers, simulation, workload
from tests.sim.loop import run


@pytest.mark.parametrize("seed", range(4))
def test_managers_that_are_destroyed_are_not_reported_unreachable(seed: int) -> None:
    async def main() -> None:
        sim, seen = simulation(seed), list[KeyView]()
        async with sim.running():
            await sim.apply(managers(5))
            await sim.converged(200)
            await sim.delete(managers(5))
            for _ in range(200):
                seen += await sim.views()
                await sim.clock.sleep(0.05)
            assert await sim.views() == ()
        assert {state_of(as_json(view)).word for view in seen} == {"Removing"}

    run(main)


def test_a_deletion_does_not_announce_availability() -> None:
    async def main() -> None:
        sim, web = simulation(seed=1), workload() | {"Constraints": ["node.hostname==absent"]}
        async with sim.running() as plane:
            await sim.apply(managers(1), web)
            await sim.clock.sleep(120)
            before = (await plane.status.events(0, 0))[-1].seq
            await sim.delete(web)
            await sim.until(lambda views: len(views) == 1, 60)
            assert [event.message for event in await plane.status.events(before, 0) if event.reason != "Removed"] == []

    run(main)
