"""Releases that Swarm alone does not protect: another Mode, MaxUnavailable 0, no replicas, and late crashes."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace

import pytest

from skep.model.json import object_at
from skep.model.views.views import ApplyOptions, Caller
from skep.planner.render.service_spec import FIRST_FORMAT, FORMAT
from skep.specs.parse import SourceFile
from tests.sim.container_farm import HOUR_S
from tests.sim.controller import Simulation, managers, simulation, texts, workers
from tests.sim.loop import run
from tests.sim.releases.test_failing_releases import BAD, GOOD, RELEASES, WEB, fewest, is_told, running_tasks
from tests.sim.releases.test_swarm_rollbacks import of_web, served

Spec = Mapping[str, object]
GLOBAL: Spec = {"Name": "web", "Image": "web:1", "Mode": "global"}
STRICT: Spec = {**GOOD, "Updating": {"MaxUnavailable": 0}}
FIXED: Spec = {"Env": {"FIXED": "yes"}}
each_bad_release = pytest.mark.parametrize("release", RELEASES.values(), ids=RELEASES)


def starting_from(spec: Spec, *lives: Callable[[Simulation], Awaitable[None]]) -> None:
    """Deploy `spec` on three nodes, then run each function under a new controller."""

    async def main() -> None:
        sim = simulation(seed=1)
        sim.world.host_images[BAD] = f"sha256:{BAD}"
        async with sim.running():
            await sim.apply(managers(1), workers(2), spec)
            await sim.converged(60)
        sim.world.mark_bad(BAD)
        for life in lives:
            async with sim.running():
                await life(sim)

    run(main, HOUR_S)


def services(sim: Simulation) -> list[str]:
    [swarm] = sim.world.swarms()
    return [service.name for service in swarm.services.listed()]


@pytest.mark.slow
@each_bad_release
@pytest.mark.parametrize(
    ("old", "new"), [(GOOD, GLOBAL), (GLOBAL, GOOD), (STRICT, STRICT)], ids=["to global", "to replicated", "strict"]
)
def test_a_failed_canary_stops_no_replica(old: Spec, new: Spec, release: Spec) -> None:
    async def body(sim: Simulation) -> None:
        assert sim.core is not None
        before = running_tasks(sim)
        for attempt in range(5):
            await (sim.core.commands.retry(WEB, Caller("sim")) if attempt % 2 else sim.apply({**new, **release}))
            await sim.clock.sleep(20)
            assert await is_told(sim)
            assert (running_tasks(sim), services(sim)) == (before, ["web"])
        assert of_web(await sim.views()).desired == len(before)
        [back] = await sim.core.dry_runs.plan([SourceFile("sim", texts([old]))])
        assert not any("Mode" in note or "tests the release" in note for note in back.notes)
        [forward] = await sim.core.dry_runs.plan([SourceFile("sim", texts([{**new, **FIXED}]))])
        assert "one extra replica tests the release for 5 s first" in forward.notes
        await sim.core.commands.rollback(WEB, None, Caller("sim"))
        await sim.converged(30)
        assert running_tasks(sim) == before
        await sim.apply({**new, **FIXED})
        await sim.converged(90)
        assert (served(sim), services(sim)) == ({"web:1": new.get("Count", 3)}, ["web"])
        assert not running_tasks(sim) & before

    starting_from(old, body)


def test_another_mode_that_fits_no_node_stops_no_replica() -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply({**GLOBAL, "Constraints": ["node.labels.zone==none"]})
        assert await fewest(sim, 20) == 5
        assert await is_told(sim)

    starting_from(GOOD, body)


@pytest.mark.slow
@pytest.mark.parametrize("then", ["wait", "revert", "release", "delete"])
def test_no_canary_is_left_after_skep_was_killed(then: str) -> None:
    async def first(sim: Simulation) -> None:
        await sim.apply({**STRICT, **FIXED})
        await sim.until(lambda _: len(services(sim)) == 2, 30)

    async def second(sim: Simulation) -> None:
        before = running_tasks(sim)
        if then == "delete":
            await sim.delete(GOOD)
        elif then != "wait":
            await sim.apply(STRICT if then == "revert" else {**STRICT, "Env": {"NEXT": "yes"}})
        await sim.clock.sleep(1)
        await sim.converged(90)
        assert services(sim) == ([] if then == "delete" else ["web"])
        assert then != "revert" or running_tasks(sim) == before

    starting_from(STRICT, first, second)


@pytest.mark.slow
@each_bad_release
@pytest.mark.parametrize("pause_s", [1.5, 30])
def test_another_mode_without_a_canary_is_undone(release: Spec, pause_s: float) -> None:
    """A canary would write to the volume of a running replica."""
    data = {"Mounts": ["data:/data"]}

    async def body(sim: Simulation) -> None:
        for attempt in range(3):
            await sim.apply({**GLOBAL, **data, **release, "Labels": {"try": str(attempt)}})
            await sim.clock.sleep(pause_s)
            assert set(services(sim)) <= {"web"}
        await sim.clock.sleep(30)
        assert await is_told(sim)
        assert await fewest(sim, 20) == 5

    starting_from({**GOOD, **data}, body)


@pytest.mark.slow
@each_bad_release
@pytest.mark.parametrize("attempts", [1, 3])
def test_a_failed_release_from_zero_replicas_is_undone(release: Spec, attempts: int) -> None:
    async def body(sim: Simulation) -> None:
        assert sim.core is not None
        await sim.apply({**GOOD, "Count": 0})
        await sim.converged(60)
        for attempt in range(attempts):
            await sim.apply({**GOOD, **release, "Labels": {"try": str(attempt)}})
            await sim.clock.sleep(1.5)
        await sim.clock.sleep(60)
        assert await is_told(sim)
        before = running_tasks(sim)
        await sim.core.commands.rollback(WEB, None, Caller("sim"))
        await sim.converged(30)
        assert (served(sim), running_tasks(sim)) == ({"web:1": 5}, before)

    starting_from(GOOD, body)


@pytest.mark.parametrize(("old", "new"), [(GOOD, GLOBAL), ({**GOOD, "Count": 0}, GOOD)], ids=["mode", "from zero"])
def test_failure_action_rollback_covers_these_releases(old: Spec, new: Spec) -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply({**new, "Image": BAD, "Updating": {"FailureAction": "rollback"}})
        await sim.converged(90)
        assert (served(sim), of_web(await sim.views()).generation) == ({"web:1": 5}, 3)

    starting_from(old, body)


def test_undoing_a_half_placed_rollout_stops_one_more_at_most() -> None:
    paced = {**GOOD, "Count": 8, "Updating": {"MaxSurge": 0, "MaxUnavailable": 3}}

    async def body(sim: Simulation) -> None:
        [swarm] = sim.world.swarms()
        node = next(iter(swarm.nodes.values()))
        await sim.apply({**paced, "Image": BAD, "Constraints": [f"node.id=={node.id}"]})
        swarm.services.bad_images.clear()
        await sim.until(lambda _: served(sim).get(BAD) == 3, 30)
        node.availability = "pause"
        await sim.clock.sleep(20)
        assert served(sim) == {"web:1": 2, BAD: 3}
        await sim.apply(paced)
        assert await fewest(sim, 60) >= 4
        assert served(sim) == {"web:1": 8}

    starting_from(paced, body)


@pytest.mark.slow
@pytest.mark.parametrize("unavailable", [0, 1])
def test_min_ready_bounds_the_cost_of_a_late_crash(unavailable: int) -> None:
    async def body(sim: Simulation) -> None:
        sim.world.kernel.timings = replace(sim.world.kernel.timings, task_fail_s=20)
        await sim.apply({**GOOD, "Image": BAD, "Updating": {"MinReady": 30, "MaxUnavailable": unavailable}})
        assert await fewest(sim, 90) >= 5 - unavailable
        assert await is_told(sim)

    starting_from(GOOD, body)


async def start_canary(sim: Simulation, release: Spec = FIXED) -> None:
    await sim.apply({**STRICT, **release})
    await sim.until(lambda _: len(services(sim)) == 2, 30)


async def expect_no_canary(sim: Simulation) -> None:
    for _ in range(10):
        await sim.clock.sleep(1)
        assert services(sim) == ["web"]


def start_tasks_in(sim: Simulation, seconds: float) -> None:
    sim.world.kernel.timings = replace(sim.world.kernel.timings, task_start_s=seconds)


async def messages(sim: Simulation) -> str:
    return "\n".join(condition.message for condition in of_web(await sim.views()).conditions)


@pytest.mark.parametrize(
    "shared", [{"Mounts": ["data:/data"]}, {"Mounts": ["d{{.Task.Slot}}:/data"]}, {"Networks": ["host"]}]
)
def test_no_canary_shares_data_or_host_ports(shared: Spec) -> None:
    spec = {**GOOD, **shared, "Updating": {"MaxUnavailable": 0, "MaxSurge": 1}}

    async def body(sim: Simulation) -> None:
        await sim.apply({**spec, **FIXED})
        await expect_no_canary(sim)

    starting_from(spec, body)


@pytest.mark.slow
@pytest.mark.parametrize(("replica_start_s", "generation"), [(7, 2), (3000, 3)], ids=["good", "stalled"])
def test_the_rollout_deadline_starts_after_the_canary(replica_start_s: float, generation: int) -> None:
    async def body(sim: Simulation) -> None:
        start_tasks_in(sim, 12)
        updating = {"MaxUnavailable": 0, "ProgressDeadline": 20, "FailureAction": "rollback"}
        await start_canary(sim, {**FIXED, "Updating": updating})
        await sim.clock.sleep(15)
        start_tasks_in(sim, replica_start_s)
        await sim.clock.sleep(40)
        assert of_web(await sim.views()).generation == generation

    starting_from(STRICT, body)


def test_a_canary_that_never_starts_fails_the_release() -> None:
    async def body(sim: Simulation) -> None:
        assert sim.core is not None
        before = running_tasks(sim)
        await sim.converged(60)
        start_tasks_in(sim, 3000)
        await start_canary(sim, {**FIXED, "Updating": {"MaxUnavailable": 0, "ProgressDeadline": 10}})
        await sim.core.commands.scale(WEB, 8, Caller("sim"))
        for _ in range(30):
            await sim.clock.sleep(1)
            assert "8 outdated" not in await messages(sim)
        assert await is_told(sim)
        assert "the canary did not start within 10 s: its task is preparing" in await messages(sim)
        [service] = sim.world.swarms()[0].services.listed()
        assert (service.spec["Mode"], running_tasks(sim)) == ({"Replicated": {"Replicas": 8}}, before)

    starting_from(STRICT, body)


@pytest.mark.slow
@pytest.mark.parametrize("release", ["spec", "retry", "resolve"])
def test_pause_during_the_canary_withholds_the_release(release: str) -> None:
    async def body(sim: Simulation) -> None:
        assert sim.core is not None
        before = running_tasks(sim)
        if release == "resolve":
            for digest in ("sha256:first", "sha256:second"):
                await sim.converged(90)
                before = running_tasks(sim)
                sim.world.registry["web:1"] = digest
                await sim.core.commands.apply(
                    [SourceFile("sim", texts([STRICT]))], Caller("sim"), ApplyOptions(resolve=True)
                )
        elif release == "retry":
            await sim.apply({**STRICT, "Image": BAD})
            await sim.clock.sleep(20)
            sim.world.swarms()[0].services.bad_images.clear()
            await sim.core.commands.retry(WEB, Caller("sim"))
        else:
            await sim.apply({**STRICT, **FIXED})
        await sim.until(lambda _: len(services(sim)) == 2, 30)
        await sim.core.commands.pause(WEB, Caller("sim"))
        await sim.clock.sleep(20)
        assert (running_tasks(sim), services(sim)) == (before, ["web"])
        await sim.core.commands.resume(WEB, Caller("sim"))
        await sim.until(lambda _: len(services(sim)) == 2, 30)
        await sim.converged(90)
        assert not running_tasks(sim) & before

    starting_from(STRICT, body)


@pytest.mark.parametrize("then", ["free", "delete", "hold"])
def test_an_abandoned_canary_is_removed(then: str) -> None:
    async def body(sim: Simulation) -> None:
        assert sim.core is not None
        await start_canary(sim)
        if then == "free":
            await sim.core.commands.free(WEB, Caller("sim"))
        elif then == "hold":
            await sim.apply({**STRICT, "Networks": ["nope"]})
        else:
            [swarm] = sim.world.swarms()
            swarm.services.remove(next(s.id for s in swarm.services.listed() if s.name == "web"))
            await sim.delete(GOOD)
        await sim.clock.sleep(10)
        assert services(sim) == ([] if then == "delete" else ["web"])

    starting_from(STRICT, body)


def test_the_canary_sees_the_name_of_the_workload() -> None:
    async def body(sim: Simulation) -> None:
        env = {"A": "{{ .Service.Name }}-{{.Task.Slot}}", "B": '{{"{{"}}.Service.Name}}'}
        await start_canary(sim, {"Env": env, "Mounts": ["{{.Service.Name}}-d:/data:ro"]})
        [canary] = [s for s in sim.world.swarms()[0].services.listed() if s.name != "web"]
        container = object_at(canary.spec, "TaskTemplate", "ContainerSpec")
        assert container["Env"] == ["A=web-{{.Task.Slot}}", f"B={env['B']}"]
        assert container["Mounts"] == [{"Type": "volume", "Source": "web-d", "Target": "/data", "ReadOnly": True}]

    starting_from(STRICT, body)


@pytest.mark.parametrize("format", range(FIRST_FORMAT, FORMAT + 1))
def test_an_upgrade_leaves_a_released_service_alone(format: int, monkeypatch: pytest.MonkeyPatch) -> None:
    spec = {**STRICT, "StopGrace": 1.5}  # The formats render this differently.
    monkeypatch.setattr("skep.controller.workloads.swarm.backend.FORMAT", format)
    monkeypatch.setattr("skep.planner.render.service_spec.needs_canary", lambda *_, **__: False)
    before: list[object] = []

    def state(sim: Simulation) -> list[object]:
        return [running_tasks(sim), *(s.version for s in sim.world.swarms()[0].services.listed())]

    async def earlier(sim: Simulation) -> None:
        await sim.apply({**spec, "Labels": {"released": "yes"}} if format == FORMAT else spec)
        await sim.converged(90)
        before.extend(state(sim))
        monkeypatch.undo()

    async def upgraded(sim: Simulation) -> None:
        await expect_no_canary(sim)
        await sim.converged(30)
        assert state(sim) == before

    starting_from(spec, earlier, upgraded)
