"""The overview of the real controller: problems, their forecasts, and their events."""

from collections.abc import Awaitable, Callable
from typing import Any

import pytest
import structlog

from skep.controller.control_plane import ControlPlane
from skep.controller.overview.feed import LISTS
from skep.model.engine import StaticCluster
from skep.model.overview import Attention, Overview, OverviewChange
from tests.fakes.engine import FakeEngine
from tests.sim.container_run import farm
from tests.sim.controller import Simulation, managers, simulation, workers, workload
from tests.sim.loop import run
from tests.sim.scenario import Wishes, drawn_faults
from tests.sim.test_world import swarm_of

Body = Callable[[Simulation, ControlPlane], Awaitable[None]]
RESERVING = {"Resources": {"Reservations": {"Cpus": 0.5, "Memory": "64MiB"}}}


def simulated(body: Body, kind: str = "formed", seed: int = 1) -> None:
    """Run `body` with six replicas of web on three nodes. The monitor logs its own failures, so check the log."""

    async def main() -> None:
        sim = farm(seed, 3, None) if kind == "engines" else simulation(seed)
        sim.overview = True
        if kind == "settings":
            machines = await swarm_of(sim.world, 1, 2)
            for machine in sim.world.machines.values():
                machine.host.images |= sim.world.host_images
            sim.static = (StaticCluster("prod", (sim.world.engine(machines[0]).endpoint,)),)
        async with sim.running() as core:
            if kind != "empty":
                await sim.apply(*([managers(), workers(2)] if kind == "formed" else []), workload(count=6) | RESERVING)
                await sim.converged(120)
                await sim.clock.sleep(3)
            await body(sim, core)

    with structlog.testing.capture_logs() as logs:
        run(main)
    assert not [line for line in logs if line["log_level"] == "error"]


async def until(sim: Simulation, *wanted: str, within_s: float = 60) -> Overview:
    """Wait for exactly these problems, each given as its reason and its services."""
    assert sim.core is not None
    deadline_s = sim.clock.monotonic_s() + within_s
    while True:
        overview = await sim.core.overview()
        if tuple(" ".join((p.reason, *p.services)) for p in overview.problems) == wanted:
            return overview
        assert sim.clock.monotonic_s() < deadline_s, overview.problems
        await sim.clock.sleep(0.25)


async def problem_events(core: ControlPlane) -> list[str]:
    reasons = ("NeedsYou", "UnderWay", "OnPurpose", "Resolved")
    return [f"{event.key} {event.reason}" for event in await core.events(0, 0) if event.reason in reasons]


@pytest.mark.parametrize("kind", ["formed", "settings", "engines"])
def test_a_healthy_cluster_has_replicas_and_reservations(kind: str) -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        overview = await until(sim, within_s=0)
        assert [(n.state, n.cpus_reserved, n.memory_reserved) for n in overview.nodes] == [("ready", 1, 128 << 20)] * 3
        assert {(r.node, r.state) for r in overview.replicas} == {(n.id, "running") for n in overview.nodes}
        assert [(s.ready, s.desired) for s in overview.services] == [(6, 6)]

    simulated(body, kind)


def test_without_watchers_only_real_problems_become_events() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        await sim.apply(workers(2, Note="new"), workload(count=4, image="web:2"))
        await sim.converged(300)
        await sim.clock.sleep(10)
        assert await problem_events(core) == []
        sim.world.vanish(sim.world.group("workers")[0])
        await sim.clock.sleep(60)
        assert await problem_events(core) == ["group/workers UnderWay", "group/workers Resolved"]

    simulated(body)


def test_a_lost_machine_is_one_problem_from_loss_to_recovery() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        sim.world.vanish(sim.world.group("workers")[0])
        first = await until(sim, "MachineLost web", within_s=2)
        assert first.services[0].ready == 4
        for _ in range(80):
            await sim.clock.sleep(0.5)
            assert {p.id for p in (await core.overview()).problems} <= {first.problems[0].id}
        await until(sim, within_s=0)

    simulated(body)


def test_a_killed_replica_shows_at_once_as_a_repair() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        await core.overview()
        sim.world.kill_task("web")
        overview = await until(sim, "Repairing web", within_s=1.5)
        assert [r.state for r in overview.replicas].count("dead") == 1

    simulated(body)


def test_a_machine_that_stops_twice_causes_no_crash_loop() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        for _ in range(2):
            for machine in sim.world.group("workers"):
                sim.world.stop(machine)
            for _ in range(30):
                await sim.clock.sleep(1)
                assert {p.kind for p in (await core.overview()).problems} <= {"node"}
        assert max(r.restarts for r in (await core.overview()).replicas) == 2

    simulated(body)


@pytest.mark.parametrize("kind", ["formed", "settings"])
def test_a_hanging_manager_leaves_the_last_known_data(kind: str) -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        cut_s = sim.clock.wall_s()
        sim.world.cut(next(iter(sim.world.group("managers") or sim.world.machines.values())), 200)
        await sim.clock.sleep(150)
        overview = await until(sim, "ClusterUnreachable web", within_s=0)
        assert overview.at_s - cut_s < 151
        assert overview.problems[0].attention is Attention.NEEDS_YOU
        assert [(c.stale, 0 < c.observed_at_s <= cut_s) for c in overview.clusters] == [(True, True)]
        assert (len(overview.nodes), len({r.node for r in overview.replicas})) == (3, 3)
        await until(sim, within_s=150)

    simulated(body, kind)


def test_an_outage_does_not_resolve_other_problems() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        await sim.apply(workload("big", 1) | {"Constraints": ["node.labels.disk==ssd"]})
        before = await until(sim, "Unplaceable big")
        sim.world.cut(sim.world.group("managers")[0], 60)
        await sim.clock.sleep(50)
        await until(sim, "Unplaceable big", "ClusterUnreachable web")
        assert (await until(sim, "Unplaceable big")).problems == before.problems

    simulated(body)


def test_an_engine_is_declared_lost_at_the_announced_time() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        sim.world.alone["e1"].cut(60)
        [problem] = (await until(sim, "EngineUnreachable web")).problems
        assert (await until(sim, "EngineLost")).at_s == pytest.approx(problem.next_at_s, abs=4)
        await until(sim)

    simulated(body, "engines")


def test_a_stuck_release_is_rolled_back_at_the_announced_time() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        updating = {"FailureAction": "rollback", "ProgressDeadline": "60s"}
        await sim.apply(workload(count=6, image="none:1") | {"Updating": updating})
        await sim.clock.sleep(20)
        overview = await until(sim, "ImagePullFailed web")
        assert overview.problems[0].then == "without progress, skep rolls back to generation 1"
        assert ({r.state for r in overview.replicas}, overview.services[0].previous_image) == (
            {"old", "missing"},
            "web:1",
        )
        await until(sim, "RollFailed web")
        [rollback] = [event for event in await core.events(0, 0) if event.reason == "RolledBack"]
        assert rollback.at_s == pytest.approx(overview.problems[0].then_at_s, abs=2)

    simulated(body, "engines")


def test_machines_outside_a_swarm_are_listed_until_deleted() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        group: dict[str, Any] = workers(2)
        group["Properties"]["Flavor"] = {"Plugin": "flavor-vanilla", "Properties": {}}
        await sim.apply(group)
        assert [(n.group, n.cluster, n.state) for n in (await until(sim)).nodes] == [("workers", "", "ready")] * 2
        await sim.delete(group)
        assert (await until(sim)).nodes == ()

    simulated(body, "empty")


def test_polling_ends_with_the_last_watcher(monkeypatch: pytest.MonkeyPatch) -> None:
    calls, containers = [], FakeEngine.containers

    async def counted(engine: FakeEngine, labels: dict[str, str]) -> object:
        calls.append(labels)
        return await containers(engine, labels)

    async def body(sim: Simulation, core: ControlPlane) -> None:
        await core.overview()
        await sim.clock.sleep(20)
        assert calls
        calls.clear()
        await sim.clock.sleep(60)
        assert not calls

    monkeypatch.setattr("tests.sim.faults._Engine.containers", counted)
    simulated(body)


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 8))])
def test_under_faults_changes_add_up_and_unready_objects_are_covered(seed: int) -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        wishes, version = Wishes(sim.random), ""
        known: dict[str, dict[str, object]] = {name: {} for name in LISTS}
        sim.world.kernel.faults = drawn_faults(sim.random)
        await sim.apply(*wishes.first())
        for second in range(1, 120):
            await sim.clock.sleep(1)
            if second % 30 == 0:
                await sim.apply(wishes.of_workers(), wishes.of_workload("web0"))
                sim.random.choice([sim.world.stop, sim.world.vanish])(sim.random.choice([*sim.world.machines.values()]))
            views, whole, change = await core.views(), await core.overview(), await core.overview(version)
            version = change.version
            for name, items in known.items():
                items.update({item.id: item for item in getattr(change, name)})
                for id in getattr(change.removed, name) if isinstance(change, OverviewChange) else ():
                    items.pop(id, None)
                assert items == {item.id: item for item in getattr(whole, name)}
            covered = {name for p in whole.problems for name in (p.name, *p.services)}
            has_wider_cause = any(p.kind in ("node", "cluster") for p in whole.problems)
            for view in views:
                assert view.converged or view.name in covered or (view.kind == "group" and has_wider_cause), view

    simulated(body, "empty", seed)
