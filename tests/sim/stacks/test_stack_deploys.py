"""The life of a stack on a simulated Swarm: order, pruning, failures, rollbacks, deletion and crashes."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import pytest

from skep.controller.control_plane import ControlPlane
from skep.model.docker.images import unaliased
from skep.model.errors import InvalidError, RefusedError, SkepError
from skep.model.json import list_at, value_at
from skep.model.spec import Key, Kind
from skep.model.stack import Dependency, StackService
from skep.model.views.views import ApplyOptions, Caller, KeyView
from skep.planner.render.service_spec import image_of
from skep.specs.parse import SourceFile
from tests.fakes.kernel import Faults
from tests.fakes.swarm import SimSwarm
from tests.sim.controller import Life, managers, simulation, texts, workload
from tests.sim.loop import run
from tests.sim.recovery.test_restored_backups import Copy, either_copy
from tests.sim.seeds import batches
from tests.sim.stack_files import SHOP, request, service, shop, with_config

WEB = Key(Kind.WORKLOAD, "shop_web")
HEALTHY_DB, MIGRATED = Dependency("db", "healthy"), Dependency("migrate", "completed")
MISSING = "missing:1"


class Shop:
    """A Swarm of one node, and the controller that runs the stack `shop` on it."""

    life: Life

    def __init__(self, seed: int) -> None:
        self.sim = simulation(seed)

    @property
    def core(self) -> ControlPlane:
        return self.life.core

    @property
    def swarm(self) -> SimSwarm:
        return self.sim.world.swarms()[0]

    async def start(self) -> None:
        self.life = self.sim.begin()
        self.sim.core = self.core
        await self.life.ready()

    async def restart(self) -> None:
        await self.life.kill()
        await self.start()

    async def send(self, *services: StackService, adopt: bool = False, **options: Any) -> str:
        [change] = await self.core.commands.apply(
            request(shop(*services, **options)), Caller("ann"), ApplyOptions(adopt=adopt)
        )
        return change.change

    async def deploy(self, *services: StackService, **options: Any) -> str:
        change = await self.send(*services, **options)
        await self.sim.converged(300)
        return change

    async def view(self) -> KeyView:
        return await self.core.status.view(SHOP)

    async def message(self, reason: str) -> str:
        """Wait until the stack has a condition with this reason, and return its message."""

        def messages(views: tuple[KeyView, ...]) -> list[str]:
            stacks = [v for v in views if v.kind == "stack" and v.observed_generation == v.generation]
            return [c.message for view in stacks for c in view.conditions if c.reason == reason]

        await self.sim.until(lambda views: bool(messages(views)), 300)
        return messages(await self.sim.views())[0]

    async def problems(self) -> list[tuple[str, str]]:
        await self.sim.clock.sleep(2)
        return sorted((problem.name, problem.reason) for problem in await self.core.status.problems())

    def images(self) -> dict[str, str]:
        return {one.name.removeprefix("shop_"): unaliased(image_of(one.spec)) for one in self.swarm.services.listed()}

    def tasks(self) -> set[str]:
        return {task.id for task in self.swarm.services.tasks() if task.runs}

    def site(self) -> bytes:
        [web] = [one for one in self.swarm.services.listed() if one.name == "shop_web"]
        [mounted] = list_at(web.spec, "TaskTemplate", "ContainerSpec", "Configs")
        return self.swarm.objects.contents[str(value_at(mounted, "ConfigID"))]


Scenario = Callable[[Shop], Awaitable[None]]


def play(steps: Scenario, seed: int = 1, *, overview: bool = True) -> None:
    async def main() -> None:
        it = Shop(seed)
        it.sim.overview = overview
        await it.start()
        try:
            await it.sim.apply(managers(1))
            await it.sim.converged(60)
            await steps(it)
        finally:
            await it.life.kill()
        assert it.sim.world.violations == []

    run(main, 7200)


def scenario(steps: Scenario) -> Callable[[], None]:
    def test() -> None:
        play(steps)

    return test


@scenario
async def test_services_are_deployed_in_the_order_of_their_dependencies(it: Shop) -> None:
    await it.send(service("db"), service("migrate", "web:1", HEALTHY_DB, job=True), service("web", "web:1", MIGRATED))
    await it.sim.until(lambda _: bool(it.images()), 30)
    assert (await it.view()).waiting == ("migrate waits for db to be healthy", "web waits for migrate to complete")
    await it.sim.clock.sleep(40)
    assert set(it.images()) == {"db", "migrate"}
    it.swarm.services.end("shop_migrate", 1, 0)
    await it.sim.converged(60)
    assert [row.life for row in (await it.view()).members] == ["ready", "completed", "ready"]
    events = [
        (e.reason, e.message) for e in await it.core.status.events(0, 0, str(SHOP)) if e.reason.startswith("Deploy")
    ]
    assert events == [
        *(("Deploying", f"generation 1: {name}") for name in ("db", "migrate", "web")),
        ("Deployed", "generation 1: all services are ready"),
    ]
    assert await it.problems() == []
    assert {(one.stack, one.ready) for one in (await it.core.status.overview()).services} == {("shop", 1)}


@scenario
async def test_a_failed_dependency_ends_the_deploy_and_deploying_again_retries(it: Shop) -> None:
    services = service("migrate", job=True), service("web", "web:1", MIGRATED)
    for code in (3, 0):
        assert await it.send(*services) != "unchanged"
        await it.sim.until(lambda _: it.sim.world.running("shop_migrate") == 1, 60)
        await it.sim.clock.sleep(20)
        it.swarm.services.end("shop_migrate", 1, code)
        if code:
            message = await it.message("DeployFailed")
            assert message.startswith("service migrate: ")
            assert "exit (3)" in message
            assert set(it.images()) == {"migrate"}
            assert await it.problems() == [("shop_migrate", "RetriesExhausted")]
    await it.sim.converged(60)
    assert it.sim.world.running("shop_web") == 1


@scenario
async def test_skipped_services_become_the_stack_s_problem_once_the_cause_is_gone(it: Shop) -> None:
    await it.send(service("db", MISSING), service("web", "web:1", HEALTHY_DB))
    assert "No such image" in await it.message("DeployFailed")
    it.sim.world.group("managers")[0].host.images[MISSING] = "sha256:3"
    await it.sim.clock.sleep(60)
    assert await it.problems() == [("shop", "DeployFailed")]
    await it.core.commands.retry(SHOP, Caller("ann"))
    await it.sim.converged(60)


@scenario
async def test_a_failed_service_is_one_problem_whose_command_names_the_stack(it: Shop) -> None:
    await it.deploy(service("web"))
    await it.send(service("web", MISSING))
    assert "No such image" in await it.message("DeployFailed")
    assert await it.problems() == [("shop_web", "RevisionFailed")]
    assert (await it.core.status.problems())[0].command == "skep rollback shop"
    for shown in (await it.core.status.view(WEB), await it.core.status.events(0, 0)):
        assert "skep rollback" in str(shown)
        assert "skep workload rollback" not in str(shown)
    await it.core.commands.rollback(SHOP, None, Caller("ann"))
    await it.sim.converged(120)
    assert it.images() == {"web": "web:1"}


@scenario
async def test_an_unchanged_file_deploys_again_only_after_scaling_or_a_moved_tag(it: Shop) -> None:
    it.sim.world.registry["web:1"] = "sha256:a"
    await it.deploy(service("web"))
    assert await it.deploy(service("web")) == "unchanged"
    await it.core.commands.scale(WEB, 3, Caller("ann"))
    await it.sim.clock.sleep(70)
    assert it.sim.world.running("shop_web") == 3
    assert await it.deploy(service("web")) == "configured"
    assert it.sim.world.running("shop_web") == 1
    it.sim.world.registry["web:1"] = "sha256:b"
    assert await it.deploy(service("web")) == "configured"
    assert it.images() == {"web": "web:1@sha256:b"}
    assert (await it.core.status.history(SHOP))[0].changed == ("web.Image sha256:a -> sha256:b",)
    await it.core.commands.rollback(SHOP, None, Caller("ann"))
    await it.sim.converged(120)
    assert it.images() == {"web": "web:1@sha256:a"}


@scenario
async def test_services_that_left_the_file_run_until_a_deploy_prunes_them(it: Shop) -> None:
    await it.deploy(service("db"), service("web"))
    it.swarm.services.create(service("stray").body)
    await it.deploy(service("web"))
    assert "db, shop_stray" in await it.message("Orphaned")
    assert set(it.images()) == {"db", "stray", "web"}
    assert await it.problems() == [("shop", "Orphaned")]
    await it.deploy(service("web"), prune=True)
    assert set(it.images()) == {"web"}
    it.swarm.services.create(service("later").body)
    assert "shop_later" in await it.message("Orphaned")
    await it.deploy(service("web"), prune=True)
    assert set(it.images()) == {"web"}


@scenario
async def test_an_orphan_stays_removed_and_a_declared_service_returns(it: Shop) -> None:
    await it.deploy(service("db"), service("web"))
    it.swarm.services.remove("shop_db")
    assert await it.message("RemovedElsewhere") == "removed outside skep: db"
    await it.sim.converged(60)
    await it.restart()
    assert await it.problems() == [("shop", "RemovedElsewhere")]
    assert "skep stack rm shop" in (await it.core.status.problems())[0].advice
    await it.deploy(service("web"))
    await it.sim.clock.sleep(60)
    assert await it.problems() == [("shop", "Orphaned")]
    it.swarm.services.remove("shop_db")
    await it.sim.clock.sleep(60)
    assert (set(it.images()), await it.problems()) == ({"web"}, [])
    assert await it.core.catalog.get(Key(Kind.WORKLOAD, "shop_db")) is None


def remove_with_docker(it: Shop, name: str) -> None:
    """A real manager's event wakes skep at once."""
    [manager] = it.sim.world.group("managers")
    it.swarm.services.remove(f"shop_{name}")
    manager.host.emit("service", "remove", name, name=f"shop_{name}")


@pytest.mark.slow
@pytest.mark.parametrize("pause_s", [0, 0.05, 2])
@pytest.mark.parametrize("answer", ["deploy", "rm"])
def test_a_stack_that_docker_removed_waits_for_the_user(pause_s: float, answer: str) -> None:
    services = service("api"), service("db"), service("queue"), with_config("web", "web:1", HEALTHY_DB)

    async def steps(it: Shop) -> None:
        await it.deploy(*services, site=b"one")
        for name in it.images():
            remove_with_docker(it, name)
            await it.sim.clock.sleep(pause_s)
        it.swarm.objects.all.clear()
        await it.sim.clock.sleep(60)
        await it.restart()
        await it.sim.clock.sleep(60)
        assert (it.images(), it.swarm.objects.all, await it.problems()) == ({}, {}, [("shop", "StackRemoved")])
        if answer == "deploy":
            await it.deploy(*services, site=b"one")
        else:
            await it.core.commands.delete(SHOP, Caller("ann"))
            await it.sim.until(lambda views: len(views) == 1, 60)
        assert (len(it.images()), await it.problems()) == (4 if answer == "deploy" else 0, [])

    play(steps)


@scenario
async def test_services_that_vanish_together_return_if_another_one_stays(it: Shop) -> None:
    await it.deploy(service("api"), service("db"), service("web"))
    for name in ("api", "db"):
        remove_with_docker(it, name)
    await it.sim.clock.sleep(6)
    assert set(it.images()) == {"api", "db", "web"}


@scenario
async def test_a_stack_returns_on_a_swarm_that_skep_has_formed_again(it: Shop) -> None:
    await it.deploy(service("db"), service("web"))
    await it.core.commands.free(Key(Kind.GROUP, "managers"), Caller("ann"))
    for machine in it.sim.world.group("managers"):
        it.sim.world.vanish(machine)
    await it.sim.store.delete("cluster/managers")
    await it.sim.apply(managers(1))
    await it.sim.until(lambda views: it.sim.world.running("shop_db") == it.sim.world.running("shop_web") > 0, 300)
    await it.sim.converged(60)


@scenario
async def test_a_rollback_restores_digests_and_configs_and_removes_only_newer_services(it: Shop) -> None:
    it.sim.world.registry["web:1"] = "sha256:a"
    await it.deploy(service("old", "web:2"))
    await it.deploy(with_config("web"), site=b"one")
    it.sim.world.registry["web:1"] = "sha256:b"
    await it.deploy(with_config("web"), service("new"), site=b"two")
    await it.deploy(with_config("web", "web:2"), service("new"), site=b"three")
    assert it.site() == b"three"
    await it.restart()
    await it.core.commands.rollback(SHOP, 2, Caller("ann"))
    await it.core.commands.retry(SHOP, Caller("ann"))
    await it.sim.converged(120)
    assert (it.images(), it.site()) == ({"old": "web:2", "web": "web:1@sha256:a"}, b"one")


@scenario
async def test_a_rollback_keeps_services_that_ran_before_they_joined_the_file(it: Shop) -> None:
    await it.deploy(service("orphan"), service("web"))
    await it.sim.apply(workload("shop_workload", 1))
    it.swarm.services.create(service("unmanaged").body)
    await it.deploy(service("web"))
    added = map(service, ("new", "orphan", "unmanaged", "workload"))
    await it.send(service("web", MISSING), *added, adopt=True, rollback_on_failure=True)
    await it.message("RollFailed")
    await it.sim.converged(300)
    assert set(it.images()) == {"orphan", "unmanaged", "web", "workload"}


@pytest.mark.parametrize("owner", ["workload", "docker"])
def test_a_rollback_adopts_nothing(owner: str) -> None:
    async def steps(it: Shop) -> None:
        await it.deploy(service("db", "web:2"), service("web"))
        await it.deploy(service("web"), prune=True, adopt=True)
        await it.core.commands.pause(SHOP, Caller("ann"))
        await it.core.commands.rollback(SHOP, None, Caller("ann"))  # admitted before the name is taken
        if owner == "workload":
            await it.sim.apply(workload("shop_db", 1))
        else:
            it.swarm.services.create(service("db").body)
        await it.sim.clock.sleep(30)
        tasks = it.tasks()
        with pytest.raises(RefusedError, match=r"shop_db.*--adopt"):
            await it.core.commands.rollback(SHOP, 1, Caller("ann"))
        await it.core.commands.resume(SHOP, Caller("ann"))
        assert (await it.message("DeployFailed")).startswith("service db: ")
        assert it.tasks() == tasks

    play(steps)


@scenario
async def test_a_retry_does_not_repeat_a_finished_prune(it: Shop) -> None:
    await it.deploy(service("web"), prune=True)
    it.swarm.services.create(service("later").body)
    await it.core.commands.retry(SHOP, Caller("ann"))
    await it.sim.converged(60)
    assert set(it.images()) == {"later", "web"}


@scenario
async def test_scaling_does_not_undo_the_deploy_of_another_tool(it: Shop) -> None:
    await it.deploy(service("web"))
    [live] = it.swarm.services.listed()
    it.swarm.services.update(live.name, live.version, service("web", "web:2").body)
    await it.message("DeployedElsewhere")
    with pytest.raises(RefusedError, match="another tool has deployed it"):
        await it.core.commands.scale(WEB, 3, Caller("ann"))
    await it.deploy(service("web"))
    assert (await it.core.commands.scale(WEB, 3, Caller("ann"))).change == "configured"


@scenario
async def test_a_failed_first_deploy_says_why_it_is_not_rolled_back(it: Shop) -> None:
    await it.send(service("web", MISSING), rollback_on_failure=True)
    assert (await it.message("DeployFailed")).endswith("(not rolled back: no earlier deploy has succeeded)")


@scenario
async def test_a_deletion_removes_an_unmanaged_service_that_it_first_missed(it: Shop) -> None:
    await it.deploy(with_config("web"), site=b"one")
    await it.core.commands.delete(SHOP, Caller("ann"))
    while it.images():
        await it.sim.clock.sleep(0.001)
    it.swarm.services.create(service("late").body)
    await it.sim.clock.sleep(60)
    assert (it.images(), it.swarm.objects.all, await it.core.catalog.get(SHOP)) == ({}, {}, None)


@pytest.mark.slow
@scenario
async def test_a_failed_rollback_is_not_rolled_back(it: Shop) -> None:
    await it.deploy(service("web"), rollback_on_failure=True)
    it.sim.world.mark_bad("web:1")
    await it.send(service("web", MISSING), rollback_on_failure=True)
    assert (await it.message("RollFailed")).startswith("generation 2 failed: service web: ")
    await it.message("DeployFailed")
    await it.sim.clock.sleep(60)
    assert (await it.view()).generation == 3


@scenario
async def test_deploying_again_reclaims_the_services_of_another_tool(it: Shop) -> None:
    await it.deploy(service("db"), service("web"), rollback_on_failure=True)
    for live in it.swarm.services.listed():
        it.swarm.services.update(live.name, live.version, service(live.name.removeprefix("shop_"), "web:2").body)
    await it.sim.clock.sleep(40)
    assert "db, web" in await it.message("DeployedElsewhere")
    assert await it.problems() == [("shop", "DeployedElsewhere")]
    assert await it.message("ServicesReady") == "2 of 2 services"
    assert {row.life for row in (await it.view()).members} == {"taken-over"}
    assert set(it.images().values()) == {"web:2"}
    await it.deploy(service("db"), service("web"), rollback_on_failure=True)
    assert set(it.images().values()) == {"web:1"}


@scenario
async def test_a_paused_stack_deploys_nothing_until_it_is_resumed(it: Shop) -> None:
    await it.send(service("db"), service("web", "web:1", HEALTHY_DB))
    await it.sim.until(lambda _: bool(it.images()), 30)
    await it.core.commands.pause(SHOP, Caller("ann", "lunch"))
    await it.sim.clock.sleep(30)
    assert await it.message("Paused") == "generation 1 is paused by ann: lunch"
    assert set(it.images()) == {"db"}
    await it.core.commands.resume(SHOP, Caller("ann"))
    await it.sim.converged(60)
    assert not any(view.paused for view in await it.sim.views())


@scenario
async def test_a_stack_s_workload_refuses_direct_changes(it: Shop) -> None:
    await it.deploy(service("web"))
    files = [SourceFile("web.yml", texts([workload("shop_web")]))]
    commands: list[tuple[Awaitable[object], str]] = [
        (it.core.commands.apply(files, Caller("ann")), "skep stack deploy -c FILE shop"),
        (it.core.dry_runs.plan(files), "skep stack deploy -c FILE shop"),
        (it.core.commands.delete_files(files, Caller("ann")), "--prune"),
        (it.core.commands.delete(WEB, Caller("ann")), "skep stack rm shop"),
        (it.core.commands.rollback(WEB, None, Caller("ann")), "skep rollback shop"),
        (it.core.commands.free(WEB, Caller("ann")), "skep stack free shop"),
        (it.core.commands.scale(SHOP, 2, Caller("ann")), "skep workload scale shop_SERVICE"),
        (it.core.commands.rollback(SHOP, None, Caller("ann")), "no earlier successful deploy"),
    ]
    for command, advice in commands:
        with pytest.raises(RefusedError, match=advice):
            await command
    with pytest.raises(InvalidError, match="Count"):
        await it.core.commands.scale(WEB, 10**6, Caller("ann"))


@scenario
async def test_deleting_a_cluster_needs_cascade_and_takes_its_stacks_along(it: Shop) -> None:
    await it.deploy(with_config("web"), site=b"one")
    group = Key(Kind.GROUP, "managers")
    with pytest.raises(RefusedError, match=r"still used by stack/shop\. "):
        await it.core.commands.delete(group, Caller("ann"))
    it.sim.ending.add("managers")
    await it.core.commands.delete(group, Caller("ann"), cascade=True)
    await it.sim.until(lambda views: not views, 120)


@scenario
async def test_a_stack_can_be_deployed_again_while_it_is_being_deleted(it: Shop) -> None:
    await it.deploy(service("db"), with_config("web"), site=b"one")
    await it.core.commands.delete(SHOP, Caller("ann"))
    await it.sim.clock.sleep(0.3)
    assert await it.deploy(with_config("web"), site=b"two") == "created"
    assert (set(it.images()), it.site()) == ({"web"}, b"two")
    with pytest.raises(RefusedError, match="no earlier successful deploy"):
        await it.core.commands.rollback(SHOP, None, Caller("ann"))


@pytest.mark.guard
@pytest.mark.slow
@pytest.mark.parametrize("during_deploy", [False, True])
@either_copy
def test_a_restored_backup_changes_nothing_until_the_next_deploy(during_deploy: bool, take: Copy) -> None:
    async def steps(it: Shop) -> None:
        await (it.send if during_deploy else it.deploy)(with_config("web"), site=b"one", prune=True)
        copy = await take(it.sim)
        await it.sim.converged(60)
        newer = with_config("web", "web:2"), service("new")
        await it.deploy(*newer, site=b"two")
        before = it.tasks(), set(it.swarm.objects.all)
        it.sim.store = copy
        await it.restart()
        await it.sim.clock.sleep(100)
        assert (it.tasks(), set(it.swarm.objects.all)) == before
        assert not (await it.view()).converged
        await it.deploy(*newer, site=b"two")
        assert it.tasks() == before[0]

    play(steps)


# --- Crashes and faults


async def until_crash(it: Shop, act: int, command: Awaitable[object]) -> None:
    """Kill the controller just before its nth write or engine call from now, and start another one."""
    it.life.gate.crash_in(act)
    task = asyncio.ensure_future(command)
    with suppress(TimeoutError):
        await asyncio.wait_for(it.life.gate.dead.wait(), 100)
    await it.restart()
    with suppress(asyncio.CancelledError):
        await task


def acts(count: int, *quick: int) -> list[object]:
    return [act if act in quick else pytest.param(act, marks=pytest.mark.slow) for act in range(2, count)]


GOOD = (service("db"), service("old"), with_config("web", "web:1", HEALTHY_DB))
BROKEN = (service("db", "web:2"), service("new"), with_config("web", MISSING, HEALTHY_DB))


async def assert_rolled_back_once(it: Shop) -> None:
    assert "generation 2 failed: service " in await it.message("RollFailed")
    await it.sim.converged(600)
    assert (it.images(), it.site()) == (dict.fromkeys(("db", "old", "web"), "web:1"), b"one")
    assert [revision.automatic for revision in await it.core.status.history(SHOP)] == [True, False, False]


@pytest.mark.slow
@pytest.mark.parametrize("act", acts(130, 4, 45, 65))
def test_a_failed_deploy_is_rolled_back_once_despite_a_crash(act: int) -> None:
    async def steps(it: Shop) -> None:
        await it.deploy(*GOOD, site=b"one")
        await it.send(*BROKEN, site=b"two", prune=True, rollback_on_failure=True)
        await until_crash(it, act, asyncio.sleep(0))
        await assert_rolled_back_once(it)

    play(steps, overview=False)


@pytest.mark.parametrize("act", acts(50, 3))
def test_a_deletion_removes_services_and_objects_despite_a_crash(act: int) -> None:
    async def steps(it: Shop) -> None:
        await it.deploy(*GOOD, site=b"one")
        it.swarm.services.create(service("stray").body)
        await until_crash(it, act, it.core.commands.delete(SHOP, Caller("ann")))
        await it.sim.until(lambda views: len(views) == 1, 120)
        assert (it.images(), it.swarm.objects.all) == ({}, {})
        assert [one.key for one in await it.sim.store.list("") if "shop" in one.key] == []

    play(steps, overview=False)


@pytest.mark.parametrize("act", acts(30, 6, 29)[1:])
def test_a_freed_stack_keeps_running_and_can_be_deployed_again_despite_a_crash(act: int) -> None:
    async def steps(it: Shop) -> None:
        await it.deploy(*GOOD, site=b"one")
        await it.sim.clock.sleep(5)
        tasks = it.tasks()
        await until_crash(it, act, it.core.commands.free(SHOP, Caller("ann")))
        assert [view.key for view in await it.sim.views()] == ["group/managers"]
        await it.deploy(*GOOD, site=b"one")
        assert it.tasks() == tasks

    play(steps, overview=False)


@pytest.mark.parametrize("seed", batches(30, 1, 2))
def test_a_stack_converges_after_faults_and_restarts(seed: int) -> None:
    async def steps(it: Shop) -> None:
        await it.deploy(*GOOD, site=b"one")
        it.sim.world.kernel.faults = Faults(refuse=0.1, lose=0.1, slow=0.05, silent=0.05)
        commands: list[Callable[[], Awaitable[object]]] = [
            lambda: it.send(*BROKEN, site=b"two", prune=True, rollback_on_failure=True),
            lambda: it.send(*GOOD, site=b"three"),
            lambda: it.core.commands.rollback(SHOP, None, Caller("ann")),
            lambda: it.core.commands.scale(WEB, 2, Caller("ann")),
            lambda: it.core.commands.delete(SHOP, Caller("ann")),
            lambda: it.core.commands.free(SHOP, Caller("ann")),
            it.restart,
        ]
        for _ in range(8):
            with suppress(SkepError):
                await it.sim.random.choice(commands)()
            await it.sim.clock.sleep(it.sim.random.choice((0, 0.2, 3, 20)))
        it.sim.world.calm()
        await it.sim.clock.sleep(30)
        await it.deploy(*GOOD, site=b"last", prune=True)
        assert (it.images(), it.site()) == (dict.fromkeys(("db", "old", "web"), "web:1"), b"last")
        assert len(it.tasks()) == 3

    play(steps, seed, overview=False)
