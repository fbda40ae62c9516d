"""The overview of the real controller: problems, their forecasts, and their events."""

import asyncio
import json
import re
import shlex
from collections.abc import Awaitable, Callable
from itertools import groupby
from typing import Any
from unittest.mock import Mock, patch

import pytest

from skep.cli.top import state as top
from skep.controller.control_plane import ControlPlane
from skep.controller.status.overview import monitor
from skep.controller.status.overview.feed import LISTS
from skep.controller.status.overview.readers import ClusterReader
from skep.controller.status.overview.replicas import _task_step
from skep.model.docker.engine import StaticCluster
from skep.model.errors import RefusedError
from skep.model.spec import Key, Kind
from skep.model.stack import NAMESPACE_LABEL
from skep.model.views.overview import Attention, Overview, OverviewChange
from skep.model.views.views import ApplyOptions, Caller
from skep.planner.explain.problems import Causes
from skep.specs.parse import SourceFile
from tests.cli.top.overviews import as_json
from tests.fakes.engine import FakeEngine
from tests.log_lines import capture_logs
from tests.sim import stack_files
from tests.sim.container_run import ContainerScenario, farm
from tests.sim.controller import Simulation, managers, simulation, workers, workload
from tests.sim.controller_run import Scenario
from tests.sim.core.test_world import swarm_of
from tests.sim.job_run import JobScenario, job
from tests.sim.keeper import run_kept
from tests.sim.loop import run
from tests.sim.scenario import Wishes, drawn_faults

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

    with capture_logs() as logs:
        run(main)
    assert not [line for line in logs if line["level"] == "error"]


async def until(sim: Simulation, *wanted: str, within_s: float = 60) -> Overview:
    """Wait for exactly these problems, each given as its reason and its services."""
    assert sim.core is not None
    deadline_s = sim.clock.monotonic_s() + within_s
    while True:
        overview = await sim.core.status.overview()
        if tuple(" ".join((p.reason, *p.services)) for p in overview.problems) == wanted:
            return overview
        assert sim.clock.monotonic_s() < deadline_s, overview.problems
        await sim.clock.sleep(0.25)


async def problem_events(core: ControlPlane) -> list[str]:
    reasons = ("NeedsYou", "UnderWay", "OnPurpose", "Resolved")
    return [f"{event.key} {event.reason}" for event in await core.status.events(0, 0) if event.reason in reasons]


@pytest.mark.parametrize("kind", ["formed", "settings", "engines"])
def test_a_healthy_cluster_has_replicas_and_reservations(kind: str) -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        overview = await until(sim, within_s=0)
        assert [(n.state, n.cpus_reserved, n.memory_reserved) for n in overview.nodes] == [("ready", 1, 128 << 20)] * 3
        assert {(r.node, r.state) for r in overview.replicas} == {(n.id, "running") for n in overview.nodes}
        assert [(s.ready, s.desired) for s in overview.services] == [(6, 6)]

    simulated(body, kind)


@pytest.mark.slow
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


@pytest.mark.parametrize("kind", ["formed", "engines"])
def test_an_unplaceable_workload_is_a_warning_in_the_log(kind: str) -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        with capture_logs() as logs:
            await sim.apply(workload(count=1) | {"Name": "odd", "Constraints": ["engine.labels.disk==tape"]})
            await sim.clock.sleep(120)
        (line,) = [line for line in logs if line["level"] == "warning" and line["key"] == "workload/odd"]
        assert re.search("no node fits|no engine .* fulfils", str(line))

    simulated(body, kind)


def test_a_scale_up_logs_no_warning() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        with capture_logs() as logs:
            await core.commands.scale(Key(Kind.WORKLOAD, "web"), 12, Caller("ann"))
            await sim.clock.sleep(120)
        assert "Unavailable" in [line.get("reason") for line in logs]
        assert {line["level"] for line in logs} <= {"debug", "info"}

    simulated(body)


def test_a_total_outage_is_a_warning_in_the_log() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        with capture_logs() as logs:
            for machine in sim.world.group("workers"):
                sim.world.vanish(machine)
            await sim.clock.sleep(120)
        levels = {line["reason"]: line["level"] for line in logs if line["event"] == "news"}
        assert (levels["Unavailable"], levels["Available"]) == ("warning", "info")

    simulated(body)


def test_a_lost_machine_is_one_problem_from_loss_to_recovery() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        sim.world.vanish(sim.world.group("workers")[0])
        first = await until(sim, "MachineLost web", within_s=2)
        assert first.services[0].ready == 4
        for _ in range(80):
            await sim.clock.sleep(0.5)
            assert {p.id for p in (await core.status.overview()).problems} <= {first.problems[0].id}
        await until(sim, within_s=0)

    simulated(body)


def test_a_killed_replica_shows_at_once_as_a_repair() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        await core.status.overview()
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
                assert {p.kind for p in (await core.status.overview()).problems} <= {"node"}
        assert max(r.restarts for r in (await core.status.overview()).replicas) == 2

    simulated(body)


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize("during_repair", [False, True])
def test_nothing_is_resolved_while_the_only_manager_is_gone(during_repair: bool) -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        screen, version = top.Overview(), ""
        if during_repair:
            sim.world.kill_task("web")
        for step in range(80):
            if step == 4:
                sim.world.vanish(sim.world.group("managers")[0])
            message = await core.status.overview(version)
            screen, version = screen.updated(as_json(message)), message.version
            assert screen.unresolved() == list(screen.problems.values())
            await sim.clock.sleep(0.5)
        assert "cluster/managers" in screen.problems
        events = await core.status.events(0, 0)
        assert not [e for e in events if e.reason == "Resolved" or "no service found" in e.message]

    simulated(body)


@pytest.mark.slow
def test_an_outage_does_not_resolve_other_problems() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        await sim.apply(workload("big", 1) | {"Constraints": ["node.labels.disk==ssd"]})
        before = await until(sim, "Unplaceable big")
        sim.world.cut(sim.world.group("managers")[0], 60)
        await sim.clock.sleep(50)
        await until(sim, "Unplaceable big", "ClusterUnreachable web")
        assert (await until(sim, "Unplaceable big")).problems == before.problems

    simulated(body)


@pytest.mark.slow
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
        [rollback] = [event for event in await core.status.events(0, 0) if event.reason == "RolledBack"]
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


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["formed", "engines"])
def test_the_running_build_of_a_tag_is_shown_through_a_rollout(kind: str) -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        shown = []
        for digit in "ab":
            sim.world.registry["web:1"] = f"sha256:{digit * 64}"
            file = SourceFile("app", json.dumps(workload("app", 3, "web:1")))
            await core.commands.apply([file], Caller("ann"), ApplyOptions(resolve=True))
            for _ in range(240):
                await sim.clock.sleep(0.25)
                app = next(one for one in (await core.status.overview()).services if one.id == "app")
                shown.append((app.previous_build, app.build))
        assert [builds for builds, _ in groupby(shown) if any(builds)] == [
            ("", "a" * 12),
            ("a" * 12, "b" * 12),
            ("", "b" * 12),
        ]
        view = await core.status.view(Key(Kind.WORKLOAD, "app"))
        assert {view.build, *(one.build for one in view.members)} == {"b" * 12}

    simulated(body, kind)


def test_unmanaged_stacks_are_listed_once_for_all_viewers_until_they_are_adopted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    listings, services = [], FakeEngine.services

    async def counted(engine: FakeEngine, filters: Any = None) -> object:
        listings.extend([filters] if filters == {"label": [NAMESPACE_LABEL]} else [])
        return await services(engine, filters)

    async def body(sim: Simulation, core: ControlPlane) -> None:
        [swarm], odd = sim.world.swarms(), "-x; echo 'a'"
        api = stack_files.service("api")
        await sim.world.engine(sim.world.group("managers")[0]).create_network(stack_files.shop().contents.networks[0])
        swarm.services.create(api.body)
        swarm.services.create({**api.body, "Name": "odd", "Labels": {NAMESPACE_LABEL: odd}})
        await sim.clock.sleep(60)
        assert not listings
        overviews = [await core.status.overview() for _ in range(20)]
        requests = await asyncio.gather(*(core.status.unmanaged() for _ in range(20)))
        [(first, shop)] = {*requests, *(one.unmanaged for one in overviews)}
        assert (len(listings), overviews[0].problems) == (1, ())
        assert (shlex.split(first.command)[-2:], shop.command) == (
            ["--", odd],
            "skep stack deploy -c FILE shop --adopt",
        )
        await core.commands.apply(stack_files.request(stack_files.shop(api)), Caller("ann"), ApplyOptions(adopt=True))
        assert (await core.status.overview()).unmanaged == (first,)

    monkeypatch.setattr("tests.sim.faults._Engine.services", counted)
    simulated(body)


def test_polling_ends_with_the_last_watcher(monkeypatch: pytest.MonkeyPatch) -> None:
    calls, containers = [], FakeEngine.containers

    async def counted(engine: FakeEngine, labels: dict[str, str]) -> object:
        calls.append(labels)
        return await containers(engine, labels)

    async def body(sim: Simulation, core: ControlPlane) -> None:
        await core.status.overview()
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
            views, whole, change = (
                await core.status.views(),
                await core.status.overview(),
                await core.status.overview(version),
            )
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


@pytest.mark.ci
@pytest.mark.parametrize("seed", [2, *(pytest.param(seed, marks=pytest.mark.slow) for seed in (3, 4, 5))])
@pytest.mark.parametrize("kind", [Scenario, ContainerScenario, JobScenario])
def test_the_fault_scenarios_pass_with_the_overview(kind: type[Scenario | ContainerScenario], seed: int) -> None:
    scenario = kind(seed)
    scenario.sim.overview = True
    with capture_logs() as logs:
        run_kept(scenario, scenario.main, f"seed {seed}\n")
    assert not [line for line in logs if line["level"] == "error"]


@pytest.mark.parametrize("error", [KeyError("bug"), RefusedError("unreadable")])
@pytest.mark.parametrize("part", ["summarise", "cluster_summary", "Causes"])
def test_a_failure_in_the_overview_stops_nothing_else(part: str, error: Exception) -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        with patch.object(monitor, part, side_effect=error), capture_logs() as lines:
            await sim.apply(workload(count=2))
            await core.status.problems()
            await sim.converged(60)
            await sim.clock.sleep(40)
        assert len([line for line in lines if line.get("task") == monitor.OVERVIEW]) == 1
        await sim.clock.sleep(40)
        assert [(s.ready, s.desired) for s in (await until(sim, within_s=0)).services] == [(2, 2)]

    simulated(body, "engines")


@pytest.mark.slow
def test_a_restart_keeps_the_ages_of_problems_and_repeats_no_event() -> None:
    async def main() -> None:
        sim = farm(1, 3, None)
        sim.overview = True
        async with sim.running() as core:
            await sim.apply(workload(count=3))
            await sim.converged(60)
            sim.world.alone["e1"].cut(400)
            await sim.apply(workload("bad", 1, "none:1"))
            await sim.clock.sleep(120)
            ages, events = {p.id: p.since_s for p in await core.status.problems()}, await problem_events(core)
            assert len(ages) == 2
        async with sim.running() as core:
            await core.status.problems()
            await sim.clock.sleep(120)
            assert ({p.id: p.since_s for p in await core.status.problems()}, await problem_events(core)) == (
                ages,
                events,
            )
        await sim.clock.sleep(200)
        async with sim.running() as core:
            await sim.clock.sleep(120)
            assert [event.split()[1] for event in (await problem_events(core))[len(events) :]] == ["Resolved"]

    run(main)


def test_a_long_job_causes_work_only_at_resyncs() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        await sim.apply(job("batch", 1, "web:1"))
        await sim.clock.sleep(60)
        with patch.object(monitor, "Causes", wraps=Causes) as updates:
            await sim.clock.sleep(120)
        assert [p.reason for p in await core.status.problems()] == ["Running"]
        assert updates.call_count < 25

    simulated(body, "engines")


@pytest.mark.slow
def test_a_failed_machine_does_not_speed_up_the_polling_for_watchers() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        sim.world.cut(sim.world.group("workers")[0], 200)
        await sim.clock.sleep(60)
        [problem] = (await core.status.overview()).problems
        assert problem.next == "replaced if still unhealthy"
        with patch.object(ClusterReader, "_list_nodes", autospec=True, side_effect=ClusterReader._list_nodes) as lists:
            await sim.clock.sleep(10)
        assert 0 < lists.call_count < 15

    simulated(body)


@pytest.mark.slow
def test_a_change_during_an_outage_shows_in_the_service() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        sim.world.cut(sim.world.group("managers")[0], 200)
        await sim.clock.sleep(60)
        await sim.apply(workload(count=8, image="web:2"))
        await sim.clock.sleep(60)
        assert [(s.ready, s.desired, s.image) for s in (await core.status.overview()).services] == [(6, 8, "web:2")]

    simulated(body)


@pytest.mark.parametrize("kind", ["formed", "engines"])
def test_a_failing_workload_shows_no_secret_and_leaves_nothing_after_deletion(kind: str) -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        sim.world.mark_bad("none:1")
        document = workload("doomed", 2, "none:1") | {"Env": {"PASSWORD": "hunter2"}}
        await sim.apply(document)
        await sim.clock.sleep(40)
        assert await problem_events(core) == ["workload/doomed NeedsYou"]
        assert not re.search("hunter2|SWMTKN", repr((await core.status.overview(), await core.status.events(0, 0))))
        await sim.delete(document)
        await sim.clock.sleep(90)
        parts = (core.status.monitor, core.status.monitor._events, core.status.monitor._changes)
        assert "doomed" not in repr(
            (await core.status.overview(), *map(vars, parts), await sim.store.list("overview/"))
        )

    simulated(body, kind)


def test_a_crash_loop_announces_the_restart() -> None:
    task = Mock(state="starting", desired_state="running")
    assert _task_step("web.1", task, None, 5).text == "web.1 counts as ready once it is healthy"
    assert _task_step("web.1", task, Mock(state="failed"), 5).text == "the Swarm is restarting web.1"
    delayed = Mock(state="ready", desired_state="ready", created_s=100)
    assert _task_step("web.1", delayed, Mock(state="failed"), 30).at_s == 130


async def told(sim: Simulation, seconds: float) -> set[tuple[str, str, str]]:
    """Watch for a while, and return the causes, errors and commands of all problems."""
    assert sim.core is not None
    found = set()
    for _ in range(int(seconds * 4)):
        found |= {(p.cause, p.error, p.command) for p in await sim.core.status.problems()}
        await sim.clock.sleep(0.25)
    return found


@pytest.mark.slow
def test_scaling_is_named_and_repeats_no_error_of_a_recovered_machine() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        sim.world.stop(sim.world.group("workers")[0])
        [problem] = (await until(sim, "NodeRecovering")).problems
        assert (problem.cause, bool(problem.next)) == ("machine had stopped", True)
        await sim.clock.sleep(240)
        assert any("(255)" in task.error for task in sim.world.swarms()[0].services.tasks())
        await sim.apply(workload(count=9) | RESERVING, workers(3))
        progress, causes = set(), set()
        for _ in range(100):
            await sim.clock.sleep(0.1)
            view = await core.status.view(Key(Kind.WORKLOAD, "web"))
            progress |= {(c.reason, c.message) for c in view.conditions if c.type == "Progressing"}
            causes |= {(p.cause, p.error) for p in await core.status.problems() if p.reason == "Updating"}
        assert progress - {("Complete", "")} == {("Updating", "")}
        assert causes == {("scaling to 9 replicas", ""), ("scaling to 3 machines", "")}
        await sim.apply(workload(count=4, image="web:2"))
        assert ("rolling out generation 3", "", "skep wait workload/web") in await told(sim, 5)

    simulated(body)


@pytest.mark.parametrize("kind", ["formed", "engines"])
def test_a_rollback_inherits_no_problem_of_the_failed_release(kind: str) -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        await sim.apply(workload(count=6, image="none:1") | {"Updating": {"FailureAction": "continue"}})
        await until(sim, "ImagePullFailed web")
        await core.commands.rollback(Key(Kind.WORKLOAD, "web"), None, Caller("ann"))
        assert {(cause, error) for cause, error, _ in await told(sim, 20)} <= {
            ("generation 3 is not reconciled yet", ""),
            ("rolling out generation 3", ""),
        }

    simulated(body, kind)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("images", "quiet_s", "command"),
    [
        (["web:2"], 40, "skep workload rollback web"),
        (["web:2"], 700, "skep workload logs web"),
        (["web:1"], 40, "skep workload logs web"),
        (["web:2", "web:1"], 40, "skep workload logs web"),
    ],
    ids=["after a release", "long after it", "after scaling", "after a return"],
)
def test_a_crash_loop_recommends_a_rollback_only_of_its_release(images: list[str], quiet_s: int, command: str) -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        for image in images:
            await sim.apply(workload(count=1, image=image) | RESERVING)
            await sim.converged(120)
            await sim.clock.sleep(quiet_s)
        for _ in range(2):
            await core.status.overview()
            sim.world.kill_task("web")
            await sim.clock.sleep(10)
        [problem] = (await until(sim, "CrashLooping web")).problems
        assert problem.command == command
        assert "skep workload logs web" in problem.advice + problem.command

    simulated(body)


def test_a_release_that_never_stays_up_recommends_a_rollback() -> None:
    async def body(sim: Simulation, core: ControlPlane) -> None:
        sim.world.mark_bad("web:2")
        await sim.apply(workload(count=6, image="web:2") | {"Updating": {"FailureAction": "continue"}})
        [problem] = (await until(sim, "CrashLooping web")).problems
        assert problem.cause == "containers keep exiting since the release of generation 2"
        assert problem.command == "skep workload rollback web"

    simulated(body)
