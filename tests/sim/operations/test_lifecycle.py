"""Restart, stop and start on a simulated Swarm."""

from contextlib import suppress
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from skep.cli.waits.wait import Goal, ProgressLine, judge
from skep.model.errors import InvalidError, NotFoundError, RefusedError
from skep.model.lifecycle import Verb
from skep.model.spec import Key
from skep.model.views.overview import Attention
from skep.model.views.views import Caller, ChangeView
from skep.store.documents import spec_path
from tests.api.bodies import as_json
from tests.sim.controller import workload
from tests.sim.database import VOLUME, Database, with_database
from tests.sim.seeds import each
from tests.sim.stack_files import request
from tests.sim.stack_project import Project, simulated

WEB, SHOP, ANN = "workload/web", "stack/shop", Caller("ann", "moving")
VERBS: tuple[Verb, ...] = ("restart", "stop", "start")
MIGRATE = {"image": "web:1", "command": ["exit 0"], "deploy": {"restart_policy": {"condition": "none"}}}
GLOBAL = {"Name": "web", "Image": "web:1", "Mode": "global"}


async def ask(project: Any, verb: Verb, key: str, *services: str) -> tuple[ChangeView, ...]:
    """Plan and send a command, and require that both say the same."""
    lifecycle = project.sim.core.lifecycle
    plans = await lifecycle.plan(verb, Key.parse(key), services, None)
    changes = await lifecycle.carry_out(verb, Key.parse(key), services, ANN)
    told = [[(one.key, one.change, one.effects, one.notes) for one in found] for found in (plans, changes)]
    assert told[0] == told[1]
    return changes


async def line_of(project: Any, goal: Goal) -> ProgressLine:
    [view] = [one for one in await project.sim.views() if one.key == goal.key]
    return judge(goal, as_json(view))


async def wait(project: Any, *goals: Goal) -> list[ProgressLine]:
    """Return as soon as `--wait` would."""
    for _ in range(3000):
        lines = [await line_of(project, goal) for goal in goals]
        if all(line.done for line in lines) or any(line.failed for line in lines):
            return lines
        await project.sim.clock.sleep(0.2)
    raise AssertionError(lines)


async def do(project: Any, verb: Verb, key: str, *services: str, crash_after_s: float | None = None) -> None:
    changes = await ask(project, verb, key, *services)
    if crash_after_s is not None:
        await project.sim.clock.sleep(crash_after_s)
        await project.restart()
    awaited = [one for one in changes if one.key != SHOP and (verb != "restart" or one.change != "unchanged")]
    lines = await wait(project, *(Goal(one.key, one.generation, stopped=verb == "stop") for one in awaited))
    assert all(line.done for line in lines), lines


def running(project: Project, name: str = "") -> set[str]:
    """The tasks with a container, also those that are stopping."""
    services = project.swarm.services
    tasks = services.named(name).tasks if name else services.tasks()
    return {task.id for task in tasks if task.state in ("starting", "running")}


class Runs:
    """Remembers the tasks of each service, and the order in which services lose and get their containers."""

    def __init__(self, project: Project) -> None:
        self.project, self.turns = project, list[str]()
        self._tasks: dict[str, set[str]] = {}
        self._up: set[str] = set()
        self.fewest: dict[str, int] = {}
        self.look()
        self.turns.clear()

    def follow(self) -> None:
        self.look()
        self.project.sim.world.kernel.later(0.05, self.follow)

    def look(self) -> None:
        for name in ("web", "shop_web", "shop_db", "shop_migrate", "shop_new"):
            if live := self.project.swarm.services.find(name):
                self._tasks.setdefault(name, set()).update(t.id for t in live.tasks if t.node_id)
                count = len(running(self.project, name))
                self.fewest[name] = min(count, self.fewest.get(name, count))
                if bool(count) != (name in self._up):
                    self._up ^= {name}
                    self.turns.append(f"{name} {'up' if name in self._up else 'down'}")

    def count(self, name: str) -> int:
        self.look()
        return len(self._tasks[name])


def watched(project: Project) -> Runs:
    runs = Runs(project)
    runs.follow()
    return runs


async def apply(project: Project, document: dict[str, Any]) -> None:
    await project.sim.apply(document)
    await project.settle()


def with_dependencies(project: Project, job: dict[str, Any] = MIGRATE) -> None:
    project.file["services"]["migrate"] = job | {"depends_on": {"db": {"condition": "service_healthy"}}}
    project.web["depends_on"] = {
        "db": {"condition": "service_healthy"},
        "migrate": {"condition": "service_completed_successfully"},
    }


CRASHES = pytest.mark.parametrize(
    "crash_after_s", [None, 0.02, *(pytest.param(one, marks=pytest.mark.slow) for one in (0.0, 0.1, 0.5, 3.0))]
)


# --- Restart


@pytest.mark.slow
@CRASHES
@pytest.mark.parametrize("key", [WEB, "workload/shop_web"])
def test_a_restart_replaces_each_replica_once_and_one_at_a_time(key: str, crash_after_s: float | None) -> None:
    async def body(project: Project) -> None:
        await (apply(project, workload("web", 3)) if key == WEB else project.deploy())
        name = key.removeprefix("workload/")
        before, runs = running(project, name), watched(project)
        await do(project, "restart", key, crash_after_s=crash_after_s)
        assert not before & {task.id for task in project.swarm.services.named(name).tasks if task.wanted}
        await project.restart()
        await project.sim.clock.sleep(120)
        assert (runs.count(name), runs.fewest[name]) == (6, 3 if key == WEB else 2)
        if key != WEB:
            await project.deploy()
            assert project.change == "unchanged"

    simulated(body)()


@simulated
async def test_the_restart_of_a_stack_skips_jobs_and_stopped_services(project: Project) -> None:
    with_dependencies(project)
    await project.deploy()
    await do(project, "stop", SHOP, "db")
    runs = watched(project)
    changes = await ask(project, "restart", SHOP)
    assert [one.change for one in changes] == ["restarted", "unchanged", "unchanged", "restarted"]
    await project.settle()
    assert (runs.count("shop_migrate"), runs.count("shop_web"), running(project, "shop_db")) == (1, 6, set())
    for service, words in (("db", "stopped by ann: moving"), ("migrate", "has completed")):
        with pytest.raises(RefusedError, match=words):
            await ask(project, "restart", SHOP, "web", service)
    with pytest.raises(NotFoundError, match="did you mean"):
        await ask(project, "restart", SHOP, "wep")
    await project.settle()
    assert runs.count("shop_web") == 6


@simulated
async def test_a_restart_waits_for_no_pause_and_joins_no_release(project: Project) -> None:
    await apply(project, workload("web", 3))
    await project.core.commands.pause(Key.parse(WEB), ANN)
    with pytest.raises(RefusedError, match="skep workload resume web"):
        await ask(project, "restart", WEB)
    await project.core.commands.resume(Key.parse(WEB), ANN)
    await project.sim.apply(workload("web", 3, "web:2"))
    with pytest.raises(RefusedError, match="release is unfinished"):
        await ask(project, "restart", WEB)


@pytest.mark.slow
@pytest.mark.parametrize("action", ["pause", "rollback", ""])
def test_a_restart_that_fails_ends_its_wait_and_is_not_repeated(action: str) -> None:
    async def body(project: Project) -> None:
        project.web["deploy"]["update_config"] = {"failure_action": action or "pause", "order": "start-first"}
        await (project.deploy() if action else apply(project, workload("web", 3)))
        name = "shop_web" if action else "web"
        before = running(project, name)
        project.swarm.services.bad_images.add("web:1")
        [change] = await ask(project, "restart", f"workload/{name}")
        [line] = await wait(project, Goal(change.key, change.generation, stopped=False))
        assert line.failed
        await project.sim.clock.sleep(120)
        version = project.swarm.services.named(name).version
        await project.sim.clock.sleep(120)
        assert project.swarm.services.named(name).version == version
        assert len(before & running(project, name)) >= 2

    simulated(body)()


# --- Stop and start


@CRASHES
@pytest.mark.parametrize("document", [workload("web", 3), GLOBAL], ids=["replicated", "global"])
def test_a_stop_ends_every_container_and_a_start_brings_them_back(
    document: dict[str, Any], crash_after_s: float | None
) -> None:
    async def body(project: Project) -> None:
        await apply(project, document)
        kernel = project.sim.world.kernel
        kernel.timings = replace(kernel.timings, task_stop_s=20)
        count, stored = len(running(project)), await project.sim.store.get(spec_path(Key.parse(WEB)))
        await do(project, "stop", WEB, crash_after_s=crash_after_s)
        assert running(project) == set()
        assert (await line_of(project, Goal(WEB, 1))).text == "0/0 Stopped: by ann: moving"
        await do(project, "start", WEB, crash_after_s=crash_after_s)
        again = running(project)
        await project.sim.clock.sleep(120)
        assert (len(again), running(project)) == (count, again)
        after = await project.sim.store.get(spec_path(Key.parse(WEB)))
        assert stored and after and after.value == stored.value and b"stopped" not in after.value

    simulated(body)()


@simulated
async def test_a_workload_stays_stopped_whatever_else_happens(project: Project) -> None:
    await apply(project, workload("web", 2))
    await apply(project, workload("web", 2, "web:2"))
    await do(project, "stop", WEB)
    runs, commands, key = watched(project), project.core.commands, Key.parse(WEB)
    for change in (await commands.rollback(key, None, ANN), await commands.scale(key, 4, ANN)):
        assert (change.effects, change.notes[0][:13]) == ((), "stays stopped")
    [line] = await wait(project, Goal(WEB, change.generation, own=True))
    assert (line.word, line.done) == ("Stopped", True)
    live = project.swarm.services.named("web")
    project.swarm.services.update("web", live.version, live.spec | {"Mode": {"Replicated": {"Replicas": 3}}})
    await project.restart()
    await project.sim.clock.sleep(120)
    assert (runs.turns, live.spec["Mode"]) == ([], {"Replicated": {"Replicas": 0}})
    project.swarm.services.remove("web")
    await project.sim.clock.sleep(120)
    assert project.swarm.services.find("web") is None
    await do(project, "start", WEB)
    assert len(running(project)) == 4
    assert "web:1" in project.swarm.services.named("web").spec["TaskTemplate"]["ContainerSpec"]["Image"]


@simulated
async def test_a_wait_fails_if_somebody_does_the_opposite(project: Project) -> None:
    await apply(project, workload("web", 2))
    await ask(project, "stop", WEB)
    await ask(project, "start", WEB)
    assert (await line_of(project, Goal(WEB, 1, stopped=True))).failed
    await ask(project, "stop", WEB)
    assert (await line_of(project, Goal(WEB, 1, stopped=False))).failed


@simulated
async def test_a_deleted_workload_takes_its_stop_with_it(project: Project) -> None:
    await apply(project, workload("web", 2))
    await do(project, "stop", WEB)
    await project.core.commands.delete(Key.parse(WEB), ANN)
    await apply(project, workload("web", 2))
    assert len(running(project)) == 2


@pytest.mark.slow
@CRASHES
def test_a_stack_stops_and_starts_in_order_and_reruns_no_job(crash_after_s: float | None) -> None:
    async def body(project: Project) -> None:
        with_dependencies(project)
        await project.deploy()
        runs = watched(project)
        await do(project, "stop", SHOP, crash_after_s=crash_after_s)
        assert running(project) == set()
        await do(project, "start", SHOP, crash_after_s=crash_after_s)
        await project.settle()
        assert runs.turns == ["shop_web down", "shop_db down", "shop_db up", "shop_web up"]
        assert runs.count("shop_migrate") == 1
        await project.deploy()
        assert project.change == "unchanged"

    simulated(body)()


@pytest.mark.parametrize("stopped", [(), ("db", "web")], ids=["stack", "services"])
def test_the_order_holds_across_a_completed_job(stopped: tuple[str, ...]) -> None:
    async def body(project: Project) -> None:
        with_dependencies(project)
        del project.web["depends_on"]["db"]
        await project.deploy()
        runs = watched(project)
        await do(project, "stop", SHOP, *stopped)
        kernel = project.sim.world.kernel
        kernel.timings = replace(kernel.timings, update_begin_s=10)
        await ask(project, "start", SHOP, "db", "web")
        await project.sim.clock.sleep(3)
        assert "waits for the services" in (await line_of(project, Goal("workload/shop_web", 1))).text
        await project.sim.clock.sleep(120)
        assert runs.turns == ["shop_web down", "shop_db down", "shop_db up", "shop_web up"]

    simulated(body)()


@simulated
async def test_a_started_global_service_is_not_ready_before_it_has_tasks(project: Project) -> None:
    project.db["deploy"], project.web["depends_on"] = {"mode": "global"}, ["db"]
    await project.deploy()
    await do(project, "stop", SHOP)
    for task in project.swarm.services.named("shop_db").tasks:
        task.desired = "shutdown"  # as a real Swarm leaves them
    kernel = project.sim.world.kernel
    kernel.timings = replace(kernel.timings, update_begin_s=10)
    await ask(project, "start", SHOP)
    await project.sim.clock.sleep(3)
    assert (await line_of(project, Goal("workload/shop_db", 1))).ready == "0/2"
    assert "waits for the services that it depends on" in (await line_of(project, Goal("workload/shop_web", 1))).text


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["replicated", "global"])
@pytest.mark.parametrize("command", ["exit 0", "exit 1", "sleep"])
def test_only_an_unfinished_job_runs_after_a_start(mode: str, command: str) -> None:
    async def body(project: Project) -> None:
        deploy = {"mode": mode, "restart_policy": {"condition": "none"}}
        project.file["services"]["migrate"] = {"image": "web:1", "command": [command], "deploy": deploy}
        await project.send()
        await project.sim.clock.sleep(60)
        runs = watched(project)
        count = runs.count("shop_migrate")
        await do(project, "stop", SHOP)
        assert running(project) == set()
        await ask(project, "start", SHOP)
        await project.sim.clock.sleep(120)
        assert len(running(project, "shop_migrate")) == (count if command == "sleep" else 0)
        assert command == "sleep" or runs.count("shop_migrate") == count

    simulated(body)()


@pytest.mark.slow
@simulated
async def test_a_deploy_of_a_stopped_stack_runs_nothing_and_succeeds_only_after_the_start(project: Project) -> None:
    async def result() -> str:
        return (await project.core.status.history(Key.parse(SHOP), hidden=False))[0].result

    with_dependencies(project)
    await project.deploy()
    await do(project, "stop", SHOP)
    plan = await project.deploy()
    assert (project.change, {one.note for one in plan.services}) == (
        "unchanged",
        {"stays stopped (stopped by ann: moving)"},
    )
    runs = watched(project)
    project.file["services"]["migrate"]["image"] = project.web["image"] = "web:2"
    project.file["services"]["new"] = {"image": "web:1"}
    project.contents["site"] = b"second"
    await project.send()
    [line] = await wait(project, Goal(SHOP, 2, own=True))
    assert (line.word, line.done, runs.turns, await result()) == ("Stopped", True, [], "deploying")
    await do(project, "start", SHOP)
    await project.settle()
    assert runs.turns[-2:] == ["shop_migrate down", "shop_web up"]
    assert (runs.count("shop_migrate"), len(running(project, "shop_new")), await result()) == (2, 1, "succeeded")
    assert project.mounted("shop_web", "Config")[2] == b"second"


@pytest.mark.slow
@simulated
async def test_a_deploy_passes_a_stopped_service_but_not_a_job_that_must_run_first(project: Project) -> None:
    with_dependencies(project)
    await project.deploy()
    await do(project, "stop", SHOP, "db", "shop_migrate")
    project.web["image"] = "web:2"
    await project.deploy()
    line = await line_of(project, Goal(SHOP, 2))
    assert (line.text, line.done) == ("1/1 Ready: stopped: db, migrate", True)
    before = running(project)
    project.file["services"]["migrate"]["image"] = project.web["image"] = "web:3"
    await project.send()
    [line] = await wait(project, Goal(SHOP, 3))
    assert line.failed and "needs migrate to complete, which is stopped" in line.detail
    assert running(project) == before


@simulated
async def test_the_stop_of_a_stack_reaches_the_services_that_a_crash_kept_from_it(project: Project) -> None:
    await project.deploy()
    await do(project, "stop", SHOP)
    await project.core.catalog.change_stop(Key.parse("workload/shop_web"), lambda _: None)
    await project.restart()
    await project.sim.clock.sleep(120)
    assert running(project) == set()


@pytest.mark.parametrize("seed", each(range(20), in_ci=1))
def test_any_order_of_commands_and_crashes_ends_as_the_last_one_asks(seed: int) -> None:
    async def body(project: Project) -> None:
        rng = Random(seed)
        with_dependencies(project)
        project.db["deploy"] = {"mode": "global"}
        await project.deploy()
        runs = watched(project)
        for release in range(14):
            step, services = rng.randrange(7), rng.sample(["web", "db", "migrate"], rng.randrange(3))
            with suppress(RefusedError):
                if step < 3:
                    await project.core.lifecycle.carry_out(VERBS[step], Key.parse(SHOP), services, ANN)
                elif step == 3:
                    project.web["environment"] = {"RELEASE": str(release)}
                    await project.core.commands.apply(request(project.spec()), ANN)
                elif step == 4:
                    await project.core.commands.rollback(Key.parse(SHOP), None, ANN)
                elif step == 5:
                    await project.restart()
            await project.sim.clock.sleep(rng.choice([0, 0.05, 0.5, 5]))
        await do(project, "stop", SHOP)
        await project.sim.clock.sleep(40)
        assert running(project) == set()
        await do(project, "start", SHOP)
        await project.settle()
        assert (len(running(project, "shop_web")), len(running(project, "shop_db"))) == (3, 2)
        assert runs.count("shop_migrate") == 1

    simulated(body, seed)()


# --- Data and problems


@with_database
async def test_a_stop_is_on_purpose_and_neither_it_nor_the_start_needs_anybody(shop: Database) -> None:
    shop.file["services"]["web"] = {"image": "web:1", "depends_on": ["db"], "deploy": {"mode": "global"}}
    await shop.deploy()
    await do(shop, "stop", SHOP)
    await shop.sim.clock.sleep(900)
    [problem] = await shop.core.status.problems()
    assert (problem.attention, problem.name, problem.cause) == (Attention.ON_PURPOSE, "shop", "stopped by ann: moving")
    assert {"start"} == {"start", "stop", "restart"}.intersection(await shop.core.dry_runs.available(Key.parse(SHOP)))
    await do(shop, "start", "workload/shop_db")
    assert (await shop.problems())["Stopped"].name == "shop_web"
    await do(shop, "start", SHOP)
    assert await shop.problems() == {}
    assert not {"NeedsYou", "UnderWay"} & {event.reason for event in shop.core.event_log.since(0)}


@pytest.mark.slow
@with_database
async def test_a_stop_silences_a_failed_deploy(shop: Database) -> None:
    shop.file["services"]["web"] = {"image": "web:1", "depends_on": {"db": {"condition": "service_healthy"}}}
    await shop.deploy()
    shop.db["image"] = "web:missing"
    await shop.send()
    assert Attention.NEEDS_YOU in {one.attention for one in (await shop.problems(300)).values()}
    await do(shop, "stop", SHOP)
    assert set(await shop.problems()) == {"Stopped"}


@with_database
async def test_a_stopped_database_keeps_its_node_and_its_volume(shop: Database) -> None:
    await shop.deploy()
    node = shop.node()
    await do(shop, "stop", SHOP)
    shop.set_node(node, availability="drain")
    await shop.sim.clock.sleep(120)
    assert (shop.labelled(), shop.pins(), set(await shop.problems())) == (
        [node.host.name],
        (VOLUME,),
        {"Stopped", "NodeDrained"},
    )
    services = shop.file["services"]
    shop.file["services"] = {"renamed": shop.db}
    with pytest.raises(InvalidError, match="shop_db"):
        await shop.send()
    shop.file["services"] = services
    await ask(shop, "start", SHOP)
    await shop.sim.clock.sleep(60)
    assert shop.runs_on() == []
    shop.set_node(node, availability="active")
    await shop.settle()
    assert shop.runs_on() == shop.copies() == [node.host.name]


@with_database
async def test_a_start_pins_a_volume_that_had_no_pin(shop: Database) -> None:
    await shop.deploy_with_docker()
    await shop.deploy(adopt=True)
    node = shop.node()
    await do(shop, "stop", SHOP)
    await do(shop, "start", SHOP)
    assert (shop.pins(), shop.copies()) == ((VOLUME,), [node.host.name])


@simulated
async def test_the_wait_for_a_stop_fails_if_a_container_is_on_a_node_that_is_down(project: Project) -> None:
    await apply(project, GLOBAL)
    await project.core.commands.free(Key.parse("group/workers"), replace(ANN, why=""))
    [machine] = project.sim.world.group("workers")
    project.sim.world.stop(machine)
    await project.sim.clock.sleep(60)
    await ask(project, "stop", WEB)
    [line] = await wait(project, Goal(WEB, 1, stopped=True))
    assert (line.failed, line.detail) == (True, f"containers may still run on nodes that are down: {machine.host.name}")
