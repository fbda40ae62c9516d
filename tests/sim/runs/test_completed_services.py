"""A one-shot on a Swarm runs once, and a new registry login restarts nothing."""

from typing import Any

import pytest

from skep.cli.views.tables import DETAIL, STATE
from tests.api.bodies import as_json
from tests.sim.controller import managers, workers, workload
from tests.sim.recovery.test_restored_backups import Copy, backup, either_copy
from tests.sim.stack_project import Project, simulated

MIGRATE = {"image": "web:1", "command": ["exit 0"], "deploy": {"restart_policy": {"condition": "none"}}}


class OneShot:
    """A completed workload, or a completed service of a stack."""

    def __init__(self, project: Project, in_stack: bool) -> None:
        self.project, self.in_stack, self.services = project, in_stack, project.swarm.services
        self.name = "shop_migrate" if in_stack else "migrate"
        self.runs: set[str] = set()

    async def release(self, image: str = "web:1") -> None:
        if self.in_stack:
            self.project.file["services"]["migrate"] = MIGRATE | {"image": image}
            await self.project.send()
        else:
            await self.project.sim.apply({**workload("migrate", 1, image), "Restart": "never", "Args": ["exit 0"]})
        await self.count()

    async def count(self) -> int:
        """The runs so far, after a resync. Everything must be ready by then."""
        for _ in range(150):
            await self.project.sim.clock.sleep(1)
            self.runs |= {task.id for task in live.tasks} if (live := self.services.find(self.name)) else set()
        await self.project.sim.converged(1)
        return len(self.runs)

    def update(self, **fields: Any) -> None:
        live = self.services.named(self.name)
        self.services.update(self.name, live.version, live.spec | fields)

    async def notice(self) -> str:
        [view] = [view for view in await self.project.sim.views() if view.name == self.name]
        assert view.completed == 1
        return next((one.message for one in view.conditions if one.reason == "Unrepaired"), "")


both_kinds = pytest.mark.parametrize("in_stack", [False, True], ids=["workload", "stack"])


@pytest.mark.slow
@both_kinds
def test_new_logins_and_repaired_labels_run_nothing(in_stack: bool) -> None:
    async def body(project: Project) -> None:
        job = OneShot(project, in_stack)
        await job.release()
        for login in ("one", "two"):
            job.services.host_login = login
            assert await job.count() == 1
        labels = job.services.named(job.name).spec["Labels"]
        lost = "com.docker.stack.image" if in_stack else "swarm.cluster.state"
        job.update(Labels={name: value for name, value in labels.items() if name != lost})
        assert await job.count() == 1
        assert lost in job.services.named(job.name).spec["Labels"]
        await job.release("web:2")
        assert (len(job.runs), job.services.named(job.name).login) == (2, "two")

    simulated(body)()


@both_kinds
def test_an_outside_change_waits_for_the_next_release(in_stack: bool) -> None:
    async def body(project: Project) -> None:
        job = OneShot(project, in_stack)
        await job.release()
        template = job.services.named(job.name).spec["TaskTemplate"]
        job.update(TaskTemplate=template | {"ContainerSpec": template["ContainerSpec"] | {"User": "ann"}})
        assert await job.count() == 2  # the other tool's own run
        assert (await job.notice()).startswith("User changed outside skep")
        await job.release("web:2")
        assert (len(job.runs), await job.notice()) == (3, "")

    simulated(body)()


@both_kinds
def test_a_removed_one_shot_returns_only_for_a_changed_spec(in_stack: bool) -> None:
    async def body(project: Project) -> None:
        job = OneShot(project, in_stack)
        await job.release()
        job.services.remove(job.name)
        await project.restart()
        await job.release()
        assert len(job.runs) == 1
        assert "removed outside skep" in await job.notice()
        await job.release("web:2")
        assert (len(job.runs), await job.notice()) == (2, "")

    simulated(body)()


@simulated
async def test_status_says_that_a_ready_service_has_completed(project: Project) -> None:
    await OneShot(project, in_stack=True).release()
    shown = {one.name: [cell(as_json(one)) for _, cell in (STATE, DETAIL)] for one in await project.sim.views()}
    for name, has_completed in (("shop_migrate", True), ("shop_db", False)):
        assert (shown[name][0], shown[name][1].startswith("Completed")) == ("Ready", has_completed)


@simulated
async def test_a_one_shot_that_has_not_completed_returns(project: Project) -> None:
    await project.sim.apply({**workload("migrate", 1, "web:1"), "Restart": "never"})
    await project.sim.clock.sleep(60)
    project.swarm.services.remove("migrate")
    await project.sim.clock.sleep(90)
    assert project.sim.world.running("migrate") == 1


@simulated
async def test_a_drain_after_a_new_login_replaces_only_the_replicas_of_its_node(project: Project) -> None:
    await project.sim.apply(workers(2))
    await project.settle()
    await project.sim.apply(workload("web", 3, "web:1"))
    await project.settle()
    services, before = project.swarm.services, project.tasks()
    services.host_login = "new"
    await project.sim.clock.sleep(90)
    assert (services.named("web").login, project.tasks()) == ("new", before)
    await project.sim.apply(workers(1))
    await project.settle()
    assert (len(project.tasks()), len(project.tasks() & before)) == (3, 2)


@simulated
async def test_a_change_during_an_update_is_no_failure_of_that_update(project: Project) -> None:
    await project.sim.apply(workload("web", 2, "web:1"))
    await project.settle()
    live = project.swarm.services.named("web")
    for value in "abc":
        version = live.version
        await project.sim.apply({**workload("web", 2, "web:1"), "Env": {"A": value}})
        while live.version == version:
            await project.sim.clock.sleep(0.001)
    await project.settle()
    assert not [event.message for event in await project.core.status.events(0, 0) if "still differs" in event.message]


@pytest.mark.slow
@pytest.mark.parametrize("resolve_image", ["always", "changed"])
def test_a_deploy_after_docker_removed_the_stack_says_whether_the_one_shot_runs(resolve_image: str) -> None:
    async def body(project: Project) -> None:
        services = project.swarm.services
        project.file["services"]["migrate"] = {"image": "web:1", "command": ["exit 0"], "secrets": ["key"]}
        project.web["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
        await project.deploy(resolve_image=resolve_image)
        for name in ("shop_web", "shop_db", "shop_migrate"):
            services.remove(name)
        project.swarm.objects.all.clear()
        await project.sim.clock.sleep(90)
        for change, created in (("configured", 2), ("unchanged", 0), ("unchanged", 0)):
            plan = await project.deploy(resolve_image=resolve_image)
            [migrate] = [one for one in plan.services if one.name == "shop_migrate"]
            assert (project.change, plan.totals.created, migrate.change) == (change, created, "unchanged")
            assert "removed outside skep" in migrate.note
            assert services.find("shop_migrate") is None
            await project.restart()
        project.sim.world.registry["web:1"] = f"sha256:{'1' * 64}"
        plan = await project.deploy(resolve_image=resolve_image)
        is_new = resolve_image == "always"
        assert (plan.totals.created, services.find("shop_migrate") is not None) == (is_new, is_new)

    simulated(body)()


@simulated
async def test_the_plan_says_that_a_new_constraint_may_run_a_one_shot_again(project: Project) -> None:
    job = OneShot(project, in_stack=True)
    await job.release()
    [task] = job.services.named(job.name).tasks
    placement = {"placement": {"constraints": [f"node.id!={task.node_id}"]}}
    project.file["services"]["migrate"]["deploy"] = MIGRATE["deploy"] | placement
    notes = [one.note for one in (await project.send()).services if one.name == job.name]
    assert (await job.count(), notes) == (2, ["the job may run again"])


@pytest.mark.slow
@either_copy
@pytest.mark.parametrize("resolve_image", ["always", "never"])
def test_a_restore_does_not_rerun_a_one_shot_that_was_pruned_since(take: Copy, resolve_image: str) -> None:
    async def body(project: Project) -> None:
        project.file["services"]["migrate"] = MIGRATE | {"secrets": ["key"]}
        await project.deploy(resolve_image=resolve_image)
        await project.sim.clock.sleep(60)
        older = await take(project.sim)
        del project.file["services"]["migrate"]
        await project.send(prune=True, resolve_image=resolve_image)
        await project.settle()
        assert project.swarm.services.find("shop_migrate") is None
        project.sim.store = older
        await project.restart()
        await project.sim.clock.sleep(300)
        assert project.swarm.services.find("shop_migrate") is None

    simulated(body)()


def test_a_one_shot_runs_again_on_a_swarm_that_was_formed_after_the_backup() -> None:
    async def body(project: Project) -> None:
        job = OneShot(project, in_stack=False)
        await job.release()
        older, everything = await backup(project.sim), (managers(), workers(1), workload("migrate"))
        await project.sim.delete(*everything)
        await project.sim.until(lambda views: not views, 300)
        project.sim.store = older
        await project.restart()
        await project.sim.converged(600)
        assert project.swarm.services.find("migrate") is not None

    simulated(body)()
