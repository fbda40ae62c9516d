"""Only a deploy or a retry runs a stack's one-shot job: no rollback, drain, reboot or repair does."""

from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from skep.model.docker.images import unaliased
from skep.model.views.views import Caller
from tests.fakes.engine_local import _image_id
from tests.fakes.swarm import SimNode
from tests.sim.stack_files import SHOP
from tests.sim.stack_project import Project, changes, simulated

AWAITED = {"migrate": {"condition": "service_completed_successfully"}}
ONCE = {"restart_policy": {"condition": "none"}}
ANCHOR = {"update_config": {"failure_action": "rollback"}}


class Migration:
    """The job `migrate`, which `web` awaits. `runs` has the image of each task that has started."""

    def __init__(self, project: Project, **keys: Any) -> None:
        self.project = project
        self.services = project.swarm.services
        self.file = project.file["services"]["migrate"] = {"image": "web:1", "command": ["exit 0"], **keys}
        project.web["depends_on"] = AWAITED
        self._started: dict[str, str] = {}

    async def runs(self, wait_s: int = 150) -> list[str]:
        for _ in range(wait_s):
            await self.project.sim.clock.sleep(1)
            live = self.services.find("shop_migrate")
            started = (task for task in (live.tasks if live else ()) if task.started_s is not None)
            self._started |= {task.id: unaliased(task.image) for task in started}
        return list(self._started.values())

    async def release(self, image: str, command: str = "exit 0") -> list[str]:
        self.file |= {"image": image, "command": [command]}
        self.project.web["image"] = image
        await self.project.send()
        return await self.runs()

    async def roll_back(self) -> list[str]:
        await self.project.core.commands.rollback(SHOP, None, Caller("ann"))
        return await self.runs()

    @property
    def node(self) -> SimNode:
        return self.project.swarm.nodes[self.services.named("shop_migrate").tasks[-1].node_id]

    @property
    def container(self) -> dict[str, Any]:
        return dict(self.services.named("shop_migrate").spec["TaskTemplate"]["ContainerSpec"])

    def update(self, **container: Any) -> None:
        live = self.services.named("shop_migrate")
        template = live.spec["TaskTemplate"]
        changed = template | {"ContainerSpec": template["ContainerSpec"] | container}
        self.services.update(live.name, live.version, live.spec | {"TaskTemplate": changed})


def give_images_checks(project: Project) -> None:
    hosts = (node.host for node in project.swarm.nodes.values())
    project.swarm.kernel.checked_images.update(_image_id(host, name) for host in hosts for name in ("web:1", "web:2"))


async def drain(job: Migration) -> None:
    job.node.availability = "drain"
    job.services.reconcile()


async def lose_node(job: Migration) -> None:
    job.node.state = "down"
    job.services.reconcile()


async def remove_service(job: Migration) -> None:
    job.services.remove("shop_migrate")
    await job.project.restart()


async def stop_and_start(job: Migration) -> None:
    await job.project.core.lifecycle.carry_out("stop", SHOP, (), Caller("ann"))
    await job.runs(60)
    await job.project.core.lifecycle.carry_out("start", SHOP, (), Caller("ann"))


@pytest.mark.parametrize("is_rolled_back", [True, pytest.param(False, marks=pytest.mark.slow)])
@pytest.mark.parametrize("event", [drain, lose_node, remove_service, stop_and_start])
def test_a_failed_job_waits_for_a_deploy(event: Callable[[Migration], Awaitable[None]], is_rolled_back: bool) -> None:
    async def body(project: Project) -> None:
        job = Migration(project)
        await job.release("web:1")
        await job.release("web:2", "exit 1")
        if is_rolled_back:
            await job.roll_back()
        await event(job)
        assert await job.runs() == ["web:1", "web:2"]
        assert await job.release("web:2", "exit 1") == ["web:1", "web:2", "web:2"]

    simulated(body)()


@simulated
async def test_a_job_that_a_drain_has_stopped_waits_for_a_retry(project: Project) -> None:
    job = Migration(project)
    await job.release("web:1")
    job.file |= {"image": "web:2", "command": ["work"]}
    await project.send()
    await job.runs(4)
    await drain(job)
    await job.runs()
    await stop_and_start(job)
    assert await job.runs() == ["web:1", "web:2"]
    await project.core.commands.retry(SHOP, Caller("ann"))
    assert await job.runs() == ["web:1", "web:2", "web:2"]


@simulated
async def test_no_repair_of_drift_runs_a_failed_job(project: Project) -> None:
    job = Migration(project)
    await job.release("web:1", "exit 1")
    job.update(User="ann")
    assert await job.runs() == ["web:1", "web:1"]  # the other tool's own run
    [view] = [view for view in await project.sim.views() if view.name == "shop_migrate"]
    assert any(one.message.startswith("User changed outside skep") for one in view.conditions)


@simulated
async def test_a_rollback_ends_the_attempts_of_a_restart_policy(project: Project) -> None:
    job = Migration(project, restart="on-failure")
    await job.release("web:1")
    await job.release("web:2", "exit 1")
    attempts = await job.roll_back()
    version = job.services.named("shop_migrate").version
    await stop_and_start(job)
    assert (await job.runs(), job.services.named("shop_migrate").version) == (attempts, version)
    assert await job.release("web:2") == [*attempts, "web:2"]
    await project.settle()


@simulated
async def test_a_job_that_found_no_node_does_not_start_after_the_rollback(project: Project) -> None:
    job = Migration(project, deploy={"placement": {"constraints": ["node.role==worker"]}})
    await job.release("web:1")
    worker = job.node
    await drain(job)
    await job.release("web:2")
    await job.roll_back()
    worker.availability = "active"
    job.services.reconcile()
    assert await job.runs() == ["web:1"]
    assert await job.release("web:2") == ["web:1", "web:2"]
    await project.settle()


@pytest.mark.parametrize("command", ["exit 0", "exit 1"])
def test_swarm_rolls_no_job_back_and_a_rollback_leaves_it(command: str) -> None:
    async def body(project: Project) -> None:
        job = Migration(project, deploy=ANCHOR)
        await job.release("web:1")
        assert await job.release("web:2", command) == ["web:1", "web:2"]
        assert await job.roll_back() == ["web:1", "web:2"]
        assert unaliased(job.services.named("shop_web").image) == "web:1"
        assert (await project.core.status.view(SHOP)).converged

    simulated(body)()


@simulated
async def test_a_take_over_changes_no_job_and_its_next_run_is_safe(project: Project) -> None:
    job = Migration(project, deploy=ANCHOR)
    await project.deploy_with_docker()
    docker = job.services.named("shop_migrate").spec
    await project.send(adopt=True)
    assert await job.runs() == ["web:1"]
    assert job.services.named("shop_migrate").spec["UpdateConfig"] == docker["UpdateConfig"]
    assert await job.release("web:2") == ["web:1", "web:2"]
    assert job.services.named("shop_migrate").spec["UpdateConfig"]["FailureAction"] == "pause"
    assert not changes(await project.send())


@simulated
async def test_a_rollback_brings_back_no_job_that_was_pruned(project: Project) -> None:
    job = Migration(project)
    await job.release("web:1")
    del project.file["services"]["migrate"], project.web["depends_on"]
    project.web["image"] = "web:2"
    await project.send(prune=True)
    await project.settle()
    plan = (await project.core.commands.rollback(SHOP, None, Caller("ann"))).stack
    await project.settle()
    assert plan is not None
    assert "these jobs have left the stack, and do not run again: migrate" in plan.notes
    assert job.services.find("shop_migrate") is None


@pytest.mark.parametrize("command", ["exit 0", "exit 1"])
def test_a_service_that_has_completed_is_a_job_although_none_awaits_it(command: str) -> None:
    async def body(project: Project) -> None:
        job = Migration(project, restart="on-failure:1")
        del project.web["depends_on"]
        await job.release("web:1")
        before = await job.release("web:2", command)
        assert await job.roll_back() == before
        assert unaliased(job.services.named("shop_web").image) == "web:1"

    simulated(body)()


@pytest.mark.parametrize(
    ("keys", "condition", "test"),
    [
        ({}, "service_completed_successfully", ["NONE"]),
        ({"deploy": ONCE}, "service_started", ["NONE"]),
        ({"healthcheck": {"test": ["CMD", "own"]}}, "service_completed_successfully", ["CMD", "own"]),
        ({"deploy": ONCE}, "service_healthy", None),
        ({"deploy": ONCE, "x-skep": {"rollback": "restore"}}, "service_started", None),
    ],
)
def test_a_job_gets_no_check_that_its_service_does_not_write(
    keys: dict[str, Any], condition: str, test: list[str] | None
) -> None:
    async def body(project: Project) -> None:
        job = Migration(project, **keys)
        project.web["depends_on"] = {"migrate": {"condition": condition}}
        give_images_checks(project)
        await job.release("web:1")
        assert job.container.get("Healthcheck", {}).get("Test") == test

    simulated(body)()


@simulated
async def test_a_completed_job_loses_its_images_check_only_when_it_runs(project: Project) -> None:
    job = Migration(project)
    give_images_checks(project)
    await project.deploy_with_docker()
    await project.send(adopt=True)
    assert (await job.runs(), job.container.get("Healthcheck")) == (["web:1"], None)
    assert (await job.release("web:2"), job.container["Healthcheck"]) == (["web:1", "web:2"], {"Test": ["NONE"]})
    job.file["deploy"] = {"labels": {"a": "b"}}
    assert await job.release("web:2") == ["web:1", "web:2"]
    assert not changes(await project.send())
