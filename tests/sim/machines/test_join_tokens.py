"""Join tokens are worth nothing once the machines that got them have joined."""

import pytest

from skep.controller.clusters.join_tokens import AGE_MAX_S, QUIET_S, TokenRotation
from skep.model.docker.engine import JoinTokens
from skep.model.state import Role
from tests.controller.clusters.test_clusters import ADDRESSES, Town, in_town
from tests.sim.controller import Simulation, group, simulation, workers
from tests.sim.loop import run

LONG_S = 3 * QUIET_S


async def tokens(sim: Simulation) -> JoinTokens:
    manager = next(m for m in sim.world.machines.values() if m.spec.logical_id == ADDRESSES[0])
    return await sim.world.engine(manager).join_tokens()


@pytest.mark.parametrize("crash", [False, True])
def test_tokens_are_rotated_once_after_all_have_joined(crash: bool) -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        async with sim.running():
            await sim.apply(group("managers", {"LogicalIDs": list(ADDRESSES)}, "manager"), workers(2))
            await sim.converged(120)
            first = await tokens(sim)
            if not crash:
                await sim.clock.sleep(LONG_S)
        async with sim.running():
            await sim.clock.sleep(LONG_S if crash else 0)
            second = await tokens(sim)
            assert {first.worker, first.manager}.isdisjoint({second.worker, second.manager})
            await sim.clock.sleep(LONG_S)
            assert await tokens(sim) == second
            await sim.apply(workers(3))
            await sim.clock.sleep(LONG_S)
            third = await tokens(sim)
            assert third.worker != second.worker
            assert third.manager == second.manager

    run(main)


def test_a_machine_that_has_still_to_join_keeps_its_token_for_an_hour() -> None:
    async def body(town: Town) -> None:
        machines = await town.build()
        await town.book.claim_bootstrap("managers", ADDRESSES[0])
        await town.book.learn("managers", town.known(*machines))
        rotation, engine = TokenRotation(town.book, town.clock), town.world.engine(machines[0])
        before = await engine.join_tokens()
        async with rotation.in_use("managers"):
            await rotation.given("managers", Role.WORKER)
        for _ in range(int(AGE_MAX_S / 30)):
            await rotation.look("managers", awaited=True)
            assert await engine.join_tokens() == before
            await town.clock.sleep(30)
        await rotation.look("managers", awaited=True)
        after = await engine.join_tokens()
        assert after.worker != before.worker
        assert after.manager == before.manager

    run(lambda: body(Town()), 2 * AGE_MAX_S)


def test_no_token_is_rotated_while_a_machine_is_made() -> None:
    async def body(town: Town) -> None:
        machines = await town.build()
        await town.book.claim_bootstrap("managers", ADDRESSES[0])
        await town.book.learn("managers", town.known(*machines))
        rotation, engine = TokenRotation(town.book, town.clock), town.world.engine(machines[0])
        before = await engine.join_tokens()
        async with rotation.in_use("managers"):
            await rotation.given("managers", Role.WORKER)
            await rotation.look("managers", awaited=False)
            await town.clock.sleep(LONG_S)
            await rotation.look("managers", awaited=False)
            assert await engine.join_tokens() == before
        await town.clock.sleep(QUIET_S + 1)
        await rotation.look("managers", awaited=False)
        assert await engine.join_tokens() != before

    in_town(body)
