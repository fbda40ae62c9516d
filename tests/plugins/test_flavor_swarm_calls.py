"""The calls that the swarm flavor makes to a manager's engine, and the number of nodes that they list."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

import pytest

from skep.model.docker.engine import EngineInfo, Node
from skep.model.machine import InstanceDescription
from skep.model.state import Health
from skep.plugins.flavors import swarm_nodes
from skep.plugins.flavors.swarm import SHARED_S
from tests.fakes.engine import FakeEngine, FakeEngines, Filters
from tests.plugins.test_flavor_swarm_host import MANAGER, MANAGERS, WORKER, Stage, simulated
from tests.sim.controller import managers, simulation, workers
from tests.sim.loop import run

WORKERS = 30


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """For each read of a Swarm, the number of nodes that it listed."""
    made: list[int] = []
    nodes, info = FakeEngine.nodes, FakeEngine.info

    async def counted_nodes(engine: FakeEngine, filters: Filters | None = None) -> Sequence[Node]:
        found = await nodes(engine, filters)
        made.append(len(found))
        return found

    async def counted_info(engine: FakeEngine) -> EngineInfo:
        made.append(0)
        return await info(engine)

    monkeypatch.setattr(FakeEngine, "nodes", counted_nodes)
    monkeypatch.setattr(FakeEngine, "info", counted_info)
    return made


async def joined(stage: Stage) -> list[InstanceDescription]:
    await stage.make(MANAGER, MANAGERS[0])
    machines = [await stage.make(WORKER) for _ in range(WORKERS)]
    await asyncio.sleep(30.0)
    return machines


def test_one_list_answers_for_all_machines_of_a_poll(tmp_path: Path, calls: list[int]) -> None:
    async def check(stage: Stage) -> None:
        machines = await joined(stage)
        await stage.health(WORKER, machines[0])
        calls.clear()
        for _ in range(4):
            await asyncio.sleep(10.0)
            assert set(await asyncio.gather(*(stage.health(WORKER, one) for one in machines))) == {Health.HEALTHY}
            assert {await stage.health(WORKER, one) for one in machines} == {Health.HEALTHY}
        assert calls == [WORKERS + 1] * 4
        await stage.drain(WORKER, machines[0])
        assert await stage.health(WORKER, machines[0]) is Health.UNKNOWN
        stage.world.stop(stage.world.machines[machines[1].id])
        await asyncio.sleep(30.0 + SHARED_S)
        assert await stage.health(WORKER, machines[1]) is Health.UNHEALTHY

    simulated(tmp_path, check)


def test_joining_and_leaving_list_no_other_workers(tmp_path: Path, calls: list[int]) -> None:
    async def check(stage: Stage) -> None:
        for machine in await joined(stage):
            await stage.destroy(WORKER, machine)
        assert (max(calls), len(stage.world.swarms()[0].nodes)) == (1, 1)

    simulated(tmp_path, check)


@pytest.mark.slow
def test_an_idle_group_lists_the_nodes_once_per_reconcile(calls: list[int], monkeypatch: pytest.MonkeyPatch) -> None:
    compared: list[Node] = []
    is_of = swarm_nodes._is_of

    def counted(node: Node, instance: InstanceDescription) -> bool:
        compared.append(node)
        return is_of(node, instance)

    async def main() -> None:
        sim = simulation(1)
        sim.overview, sim.make_engines = True, lambda world, gate: FakeEngines(world)
        async with sim.running():
            await sim.apply(managers(), workers(WORKERS))
            await sim.converged(900.0)
            await asyncio.sleep(120.0)
            monkeypatch.setattr(swarm_nodes, "_is_of", counted)
            calls.clear()
            await asyncio.sleep(120.0)
        resyncs = 5
        assert 0 < len(calls) <= resyncs * 4  # two groups, the overview, and the check of the quorum
        assert 0 < len(compared) <= resyncs * 2 * (WORKERS + 1)

    run(main)
