"""The state is lost and the clusters live on: the same specs, plainly applied, bring all under control as it runs."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

import pytest

from skep.model.docker.engine import StaticCluster
from skep.model.views.views import Caller
from skep.store.memory import MemoryStore
from tests.sim.controller import Simulation, managers, simulation, workers, workload
from tests.sim.loop import run
from tests.sim.recovery.test_lost_clusters import there

ENGINES = StaticCluster("farm", ("sim://e1", "sim://e2", "sim://e3"))


def on_engines(seed: int = 1) -> Simulation:
    sim = simulation(seed)
    for name in ("e1", "e2", "e3"):
        sim.world.add_engine(name, "web:1")
    sim.static = (ENGINES,)
    return sim


def containers(sim: Simulation) -> Sequence[str]:
    """Those that run, on all hosts."""
    hosts = [sim.world.host(name) for name in ("e1", "e2", "e3")]
    there = [container.shown for host in hosts if host for container in host.containers.values()]
    return sorted(one.id for one in there if one.state == "running")


def test_containers_on_engines_run_on() -> None:
    async def main() -> None:
        sim = on_engines()
        async with sim.running():
            await sim.apply(workload(count=5))
            await sim.converged(60)
        before = containers(sim)
        assert len(before) == 5
        sim.store = MemoryStore()
        async with sim.running():
            await sim.apply(workload(count=5))
            await sim.converged(60)
            await sim.clock.sleep(60)
            assert containers(sim) == before
            await sim.apply(workload(count=6))
            await sim.converged(60)
        assert len(containers(sim)) == 6
        assert set(before) < set(containers(sim))

    run(main)


def test_a_majority_lost_with_the_state_is_told_with_skep_recover() -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        async with sim.running():
            await sim.apply(managers(3), workload())
            await sim.converged(120)
        sim.store = MemoryStore()
        for machine in sim.world.group("managers")[1:]:
            sim.world.vanish(machine)
        await sim.clock.sleep(60)
        async with sim.running() as core:
            await sim.apply(managers(3), workload())
            await sim.until(lambda views: "skep recover managers" in str(views), 120)
            await core.clusters.recover("managers", "", Caller("sim"), confirmed=True)
            await sim.converged(300)

    run(main)


def test_two_of_one_name_leave_each_other_alone() -> None:
    async def main() -> None:
        sim = on_engines()
        async with sim.running() as first:
            await sim.apply(workload(count=5))
            await sim.converged(60)
            before, store = containers(sim), sim.store
            sim.store = MemoryStore()
            async with sim.running():
                await sim.apply(workload(count=3))
                await sim.clock.sleep(120)
                [view] = await sim.views()
                assert "NameConflict" in str(view)
                assert containers(sim) == before
            sim.core = first
            assert store is not sim.store
        assert containers(sim) == before

    run(main)


@pytest.mark.slow
@pytest.mark.parametrize("side", [1, -1], ids=["before", "after"])
def test_a_crash_while_all_is_taken_over_changes_nothing(side: int) -> None:
    """At each act of the new controller, on a Swarm and on engines."""

    async def main() -> None:
        sim = on_engines()
        at_work = workers(1)
        at_work["Properties"]["Flavor"]["Properties"]["Cluster"] = "managers"  # type: ignore[index]
        web = [workload("web", 3) | {"Cluster": "managers"}, workload("plain", 3) | {"Cluster": "farm"}]
        specs = [managers(1), at_work, *web]
        async with sim.running():
            await sim.apply(*specs)
            await sim.converged(120)
        before = there(sim), containers(sim)
        crash_at, died = 0, True
        while died:
            crash_at, sim.store = crash_at + 1, MemoryStore()
            life = sim.begin(side * crash_at)
            sim.core = life.core
            with suppress(asyncio.CancelledError):
                if await life.ready():
                    await sim.apply(*specs)
                    await sim.clock.sleep(60)
            died = life.gate.dead.is_set()
            await life.kill()
            async with sim.running():
                await sim.apply(*specs)
                await sim.clock.sleep(20)
                await sim.converged(120)
                assert (there(sim), containers(sim)) == before, f"crash at act {side * crash_at}"
        assert crash_at > 15
        assert not sim.world.violations

    run(main, 100_000.0)
