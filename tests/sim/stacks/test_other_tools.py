"""Schedulers, backups, autoscalers and image updaters beside skep."""

from typing import Any

import pytest

from skep.model.views.overview import Attention
from tests.fakes.tasks import SimService
from tests.sim.controller import workload
from tests.sim.stack_project import Project, simulated

CRON = {"swarm.cronjob.enable": "true"}
BACKUP = {"docker-volume-backup.stop-during-backup": "true"}


class Tool:
    """Sends another tool's updates to a workload, or to a service of a stack."""

    def __init__(self, project: Project, in_stack: bool) -> None:
        self.project, self.in_stack, self.name = project, in_stack, "shop_app" if in_stack else "app"

    @property
    def live(self) -> SimService:
        return self.project.swarm.services.named(self.name)

    async def release(
        self, count: int = 1, image: str = "web:1", *, labels: Any = None, leave: Any = (), user: str = "ann"
    ) -> None:
        once = labels == CRON
        if self.in_stack:
            deploy = {"replicas": count, "labels": labels, "restart_policy": {"condition": "none" if once else "any"}}
            app = {"image": image, "user": user, "deploy": deploy, "x-skep": {"leave": leave}}
            self.project.file = {"services": {"app": app | ({"command": ["exit 0"]} if once else {})}}
            await self.project.send()
        else:
            more = {"Restart": "none", "Args": ["exit 0"]} if once else {}
            own = {"User": user, "ServiceLabels": labels or {}, "Leave": leave}
            await self.project.sim.apply(workload("app", count, image) | own | more)
        await self.project.settle()

    async def update(self, replicas: int | None = None, force: int = 0, **container: Any) -> None:
        spec, old = self.live.spec, self.live.spec["TaskTemplate"]
        template = old | {"ContainerSpec": old["ContainerSpec"] | container, "ForceUpdate": old["ForceUpdate"] + force}
        mode = spec["Mode"] if replicas is None else {"Replicated": {"Replicas": replicas}}
        self.project.swarm.services.update(
            self.name, self.live.version, spec | {"TaskTemplate": template, "Mode": mode}
        )
        await self.project.sim.clock.sleep(90)
        await self.project.settle()

    async def problems(self) -> list[tuple[str, Attention, str]]:
        return [(one.reason, one.attention, one.error) for one in await self.project.core.status.problems()]


async def beside_skep(project: Project, in_stack: bool) -> Tool:
    project.sim.overview = True
    await project.restart()
    return Tool(project, in_stack)


both_kinds = pytest.mark.parametrize("in_stack", [False, True], ids=["workload", "stack"])


@both_kinds
def test_swarm_cronjob_starts_its_service_and_a_release_does_not(in_stack: bool) -> None:
    async def body(project: Project) -> None:
        tool = await beside_skep(project, in_stack)
        await tool.release(0, labels=CRON)
        for _ in range(3):
            await tool.update(replicas=1, force=1)
        assert [task.state for task in tool.live.tasks] == ["complete"] * 3
        assert await tool.problems() == []
        await tool.release(0, labels=CRON, user="bob")
        assert (len(tool.live.tasks), tool.live.replicas) == (3, 0)

    simulated(body)()


@both_kinds
def test_a_backup_keeps_its_service_stopped_and_other_scaling_is_undone(in_stack: bool) -> None:
    async def body(project: Project) -> None:
        tool = await beside_skep(project, in_stack)
        await tool.release(labels=BACKUP)
        await tool.update(replicas=0)
        await tool.release(labels=BACKUP, user="bob")
        assert tool.live.replicas == 0
        assert [problem[:2] for problem in await tool.problems()] == [("ScaledToZero", Attention.ON_PURPOSE)]
        await tool.update(replicas=3)
        assert (tool.live.replicas, await tool.problems()) == (1, [])

    simulated(body)()


@both_kinds
def test_left_fields_change_only_with_a_release_that_changes_them(in_stack: bool) -> None:
    async def body(project: Project) -> None:
        tool, leave = await beside_skep(project, in_stack), ["replicas", "image"]
        await tool.release()
        version = tool.live.version
        await tool.release(leave=leave)
        assert tool.live.version == version
        await tool.update(replicas=3, Image="web:2", User="eve")
        assert (tool.live.replicas, tool.live.image, "eve" in tool.live.template) == (3, "web:2", False)
        await tool.release(leave=leave, user="bob")
        assert (tool.live.replicas, tool.live.image, "bob" in tool.live.template) == (3, "web:2", True)
        await tool.release(2, leave=leave)
        assert (tool.live.replicas, tool.live.image) == (2, "web:2")
        await tool.update(Image="web:1")
        await tool.release(2, "web:2", leave=leave)
        assert "web:2" in tool.live.image

    simulated(body)()


@pytest.mark.slow
@both_kinds
def test_drift_that_returns_three_times_in_an_hour_is_a_problem(in_stack: bool) -> None:
    async def body(project: Project) -> None:
        tool = await beside_skep(project, in_stack)
        await tool.release()
        for _ in range(3):
            assert await tool.problems() == []
            await tool.update(replicas=2, Env=["TOKEN=hunter2"])
        [(reason, attention, error)] = await tool.problems()
        assert (reason, attention) == ("DriftReturns", Attention.NEEDS_YOU)
        assert "Replicas from 1 to 2" in error
        assert ("x-skep: {leave: [replicas]}" if in_stack else "Leave: [replicas]") in error
        assert ("Env.TOKEN" in error, "hunter2" in error) == (True, False)
        await project.sim.clock.sleep(3600)
        assert await tool.problems() == []

    simulated(body, limit_s=7200)()


@both_kinds
def test_an_added_label_outlasts_a_repair_except_in_a_stack(in_stack: bool) -> None:
    async def body(project: Project) -> None:
        tool = await beside_skep(project, in_stack)
        await tool.release()
        labelled = tool.live.spec | {"Labels": tool.live.spec["Labels"] | {"team": "shop"}}
        project.swarm.services.update(tool.name, tool.live.version, labelled)
        await tool.update()
        assert ("team" in tool.live.spec["Labels"]) is not in_stack
        await tool.update(replicas=2)
        assert (tool.live.replicas, "team" in tool.live.spec["Labels"]) == (1, not in_stack)

    simulated(body)()
