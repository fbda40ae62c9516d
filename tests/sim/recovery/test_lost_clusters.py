"""The state is lost, and the Swarm that a group formed lives on: the same specs, plainly applied, find it again. No
machine is replaced and no container restarted."""

from collections.abc import Sequence
from itertools import product

import pytest

from skep.model.docker.engine import StaticCluster
from skep.specs.parse import SourceFile
from skep.store.memory import MemoryStore
from tests.sim.controller import Simulation, managers, simulation, texts, workers, workload
from tests.sim.loop import run

LONG_S = 1000.0
"""More than any time after which a machine that has not joined is replaced (semantics.md N27)."""

DOWN = [*product(["stop", "vanish", "cut"], ["managers", "workers"], [1, 3])]
"""How a machine goes, of which group, and how many managers there are."""

Documents = Sequence[dict[str, object]]


def there(sim: Simulation) -> object:
    """Machines, and the containers that run in them."""
    machines = sorted((m.id, m.created_s, m.init_runs) for m in sim.world.machines.values())
    services = [known for swarm in sim.world.swarms() for known in swarm.services._services.values()]
    return machines, sorted(task.container_id for known in services for task in known.tasks if task.wanted)


def documents(count: int = 3) -> Documents:
    return managers(count), workers(2), workload(count=5)


async def lost(sim: Simulation, specs: Documents) -> object:
    """These are brought to rest, then the controller ends and its store is gone. What is there then."""
    async with sim.running():
        await sim.apply(*specs)
        await sim.converged(120)
        await sim.clock.sleep(30)
    sim.store = MemoryStore()
    return there(sim)


@pytest.mark.slow
@pytest.mark.parametrize("gap_s", [0.0, LONG_S])
@pytest.mark.parametrize("is_reversed", [False, True])
@pytest.mark.parametrize("count", [1, 3])
def test_the_same_specs_in_any_order_bring_all_under_control(count: int, is_reversed: bool, gap_s: float) -> None:
    async def main() -> None:
        sim = simulation(1)
        specs = documents(count)
        before = await lost(sim, specs)
        async with sim.running():
            for one in reversed(specs) if is_reversed else specs:
                await sim.apply(one)
                await sim.clock.sleep(gap_s)
            await sim.converged(120)
            await sim.clock.sleep(60)
        assert there(sim) == before
        assert not sim.world.violations

    run(main, 10_000.0)


@pytest.mark.parametrize("registry", [{}, {"web:1": "sha256:new"}], ids=["the same image", "a newer image of the tag"])
@pytest.mark.parametrize("count", [5, 8])
def test_a_service_is_taken_over_as_it_runs(count: int, registry: dict[str, str]) -> None:
    """One update of its labels, and one more where its count is another by now. It stays on its image."""

    async def main() -> None:
        sim = simulation(1)
        sim.world.registry["web:1"] = "sha256:old"
        await lost(sim, documents())
        [swarm] = sim.world.swarms()
        service = swarm.services.named("web")
        version, before = service.version, {task.container_id for task in service.tasks if task.wanted}
        sim.world.registry |= registry
        async with sim.running():
            await sim.apply(*documents()[:2], workload(count=count))
            await sim.clock.sleep(60)
            await sim.converged(120)
        after = {task.container_id for task in service.tasks if task.wanted}
        assert before <= after
        assert len(after) == count
        assert service.version == version + 1 + (count != 5)
        assert not sim.world.violations

    run(main)


@pytest.mark.slow
@pytest.mark.parametrize("count", [5, 3])
def test_a_service_that_another_running_skep_keeps_is_left_alone(count: int) -> None:
    """Of two with one name on one Swarm, the second says why it does nothing, and asks once."""

    async def main() -> None:
        sim = simulation(1)
        async with sim.running() as first:
            await sim.apply(*documents())
            await sim.converged(120)
            [swarm], before = sim.world.swarms(), there(sim)
            version = swarm.services.named("web").version
            engines = tuple(f"sim://{machine.id}" for machine in sim.world.group("managers"))
            sim.store, sim.static = MemoryStore(), (StaticCluster("prod", engines),)
            async with sim.running():
                await sim.apply(workload(count=count))
                await sim.clock.sleep(600)
                [view] = await sim.views()
                assert "that is managed by another running skep with the controller name skep" in str(view)
            sim.core = first
            await sim.converged(60)
            assert (there(sim), swarm.services.named("web").version) == (before, version)
            assert sim.world.acts["create network"] <= 2

    run(main)


def test_a_job_that_has_completed_is_not_run_again() -> None:
    async def main() -> None:
        sim = simulation(1)
        job = {**workload("once", 3), "Restart": "never", "Command": ["sh", "-c", "exit 0"]}
        specs = managers(1), workers(1), job
        await lost(sim, specs)
        [swarm] = sim.world.swarms()
        before = [task.id for task in swarm.services.named("once").tasks]
        async with sim.running():
            await sim.apply(*specs)
            await sim.clock.sleep(60)
            await sim.converged(60)
        assert [task.id for task in swarm.services.named("once").tasks] == before

    run(main)


@pytest.mark.slow
def test_workers_of_a_swarm_of_the_settings_run_on() -> None:
    """Also while none of its managers answers."""

    async def main() -> None:
        sim = simulation(1)
        await lost(sim, [managers(1)])
        [manager] = sim.world.group("managers")
        sim.static = (StaticCluster("prod", (f"sim://{manager.id}",)),)
        before = await lost(sim, [workers(1), workload(count=2)])
        sim.world.cut(manager, LONG_S)
        async with sim.running():
            await sim.apply(workers(1), workload(count=2))
            await sim.clock.sleep(LONG_S)
            await sim.converged(120)
        assert there(sim) == before

    run(main, 10_000.0)


def test_a_plan_tells_that_what_is_there_runs_on() -> None:
    async def main() -> None:
        sim = simulation(1)
        await lost(sim, documents())
        async with sim.running() as core:
            specs = managers(3), workers(3), workload(count=6)
            plans = await core.dry_runs.plan([SourceFile("sim", texts(specs))])
            told = [sorted((effect.effect, effect.count) for effect in plan.effects) for plan in plans]
            assert told == [[("keep", 3)], [("create", 1), ("keep", 2)], [("create", 1), ("keep", 5)]]

    run(main)


@pytest.mark.slow
def test_workers_wait_for_managers_that_are_applied_later() -> None:
    """A single one is no brake on its replacement."""

    async def main() -> None:
        sim = simulation(1)
        before = await lost(sim, [managers(1), workers(1)])
        async with sim.running():
            await sim.apply(workers(1))
            await sim.clock.sleep(LONG_S)
            assert there(sim) == before
            await sim.apply(managers(1))
            await sim.converged(120)
        assert there(sim) == before

    run(main, 10_000.0)


@pytest.mark.slow
@pytest.mark.parametrize(("how", "who", "count"), [one for one in DOWN if one != ("vanish", "managers", 1)])
def test_a_machine_that_is_down_meanwhile_is_started_or_replaced(how: str, who: str, count: int) -> None:
    """No second Swarm is formed for it."""

    async def main() -> None:
        sim = simulation(1)
        await lost(sim, documents(count))
        [swarm], before = sim.world.swarms(), set(sim.world.machines)
        one = sim.world.group(who)[0]
        if how == "cut":
            sim.world.cut(one, 300.0)
        else:
            {"stop": sim.world.stop, "vanish": sim.world.vanish}[how](one)
        async with sim.running():
            await sim.apply(*documents(count))
            await sim.clock.sleep(60)
            await sim.converged(600)
        assert sim.world.swarms() == [swarm]
        assert before - set(sim.world.machines) == ({one.id} if how == "vanish" else set())
        assert len(sim.world.machines) == len(before)
        assert not sim.world.violations

    run(main, 10_000.0)


def test_changed_specs_are_rolled_out_with_care() -> None:
    """The managers are known for a Swarm before the first of them is replaced: its quorum is kept."""

    async def main() -> None:
        sim = simulation(1)
        await lost(sim, documents())
        [swarm] = sim.world.swarms()
        group = managers(3, Size="large")
        group["Properties"]["Updating"] = {"MaxUnavailable": 1}  # type: ignore[index]
        async with sim.running():
            await sim.apply(group, workers(3, Size="large"), workload(count=6, image="web:2"))
            await sim.clock.sleep(30)
            await sim.converged(3000)
            assert sim.world.running("web") == 6
        assert sim.world.swarms() == [swarm]
        assert not sim.world.violations

    run(main, 10_000.0)
