"""A stack file with a config and a secret on a simulated Swarm. Every deploy is checked against its plan."""

import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Any

from skep.controller.control_plane import ControlPlane
from skep.model.docker.engine import WANTED_STATES
from skep.model.spec import StackSpec
from skep.model.stacks.stack_objects import ObjectKind
from skep.model.views.views import ApplyOptions, Caller, PlanView, StackPlanView
from skep.planner.render.service_spec import Names
from skep.planner.render.stack_service import with_ids
from skep.planner.stacks.objects import data_of
from skep.specs.compose.encrypted_values import EncryptedValues
from skep.specs.compose.host import Host, StackFolder
from skep.specs.compose.reader import read_stack
from tests.fakes.swarm import SimSwarm
from tests.sim.controller import managers, simulation, workers
from tests.sim.loop import as_test
from tests.sim.stack_files import request

SECRET = b"correct-horse-battery"


class Project:
    """Tests edit `file` and `contents`, and then deploy. `change` is the result of the last deploy."""

    def __init__(self, seed: int, *, overview: bool = False) -> None:
        self.sim, self.name, self.change = simulation(seed), "shop", ""
        self.sim.overview = overview
        self.life = self.sim.begin()
        self.sim.core = self.life.core
        self.web: dict[str, Any] = {"image": "web:1", "configs": ["site"], "deploy": {"replicas": 3}}
        self.db: dict[str, Any] = {"image": "web:1", "secrets": ["key"]}
        self.file: dict[str, Any] = {
            "services": {"web": self.web, "db": self.db},
            "configs": {"site": {"file": "site"}},
            "secrets": {"key": {"file": "key"}},
        }
        self.contents = {"site": b"first", "key": SECRET}
        self.encrypted = EncryptedValues()
        self.folder: StackFolder | None = None

    @property
    def core(self) -> ControlPlane:
        return self.life.core

    @property
    def swarm(self) -> SimSwarm:
        return self.sim.world.swarms()[0]

    async def restart(self) -> None:
        await self.life.kill()
        self.life = self.sim.begin()
        self.sim.core = self.core
        await self.life.ready()

    async def form_swarm(self) -> None:
        await self.sim.apply(managers(), workers(1))
        await self.sim.converged(300)

    def spec(self, **options: Any) -> StackSpec:
        files = {**self.contents, ".env": b"", "stack.yml": json.dumps(self.file).encode()}
        host = Host(lambda path: files[path.removeprefix("/p/")], {}, "/p", stack_folder=self.folder)
        stack = read_stack(["stack.yml"], self.name, host)
        services = tuple(map(self.encrypted.marked, stack.contents.services))
        stack = replace(stack, contents=replace(stack.contents, services=services))
        return StackSpec(self.name, stack.contents, **options)

    def names(self, kind: ObjectKind) -> set[str]:
        return set(self.swarm.objects.ids(kind))

    def tasks(self) -> set[str]:
        return {task.id for task in self.swarm.services.tasks() if task.desired_state in WANTED_STATES}

    def mounted(self, service: str, kind: str) -> tuple[str, str, bytes]:
        """The name, target and content of a service's only Config or Secret."""
        [used] = self.swarm.services.named(service).spec["TaskTemplate"]["ContainerSpec"][f"{kind}s"]
        return used[f"{kind}Name"], used["File"]["Name"], self.swarm.objects.contents[used[f"{kind}ID"]]

    async def send(
        self, *, adopt: bool = False, losses: tuple[str, ...] = (), fills: Mapping[str, str] = {}, **options: Any
    ) -> StackPlanView:
        """Plan and apply, and require that both report the same."""
        files, objects = request(self.spec(**options)), dict(self.swarm.objects.all)
        flags = ApplyOptions(adopt=adopt, accepted_losses=losses, fills=fills)
        [plan] = await self.core.dry_runs.plan(files, flags)
        assert self.swarm.objects.all == objects
        [done] = await self.core.commands.apply(files, Caller("ann"), flags)
        assert plan == replace(
            PlanView(done.key, done.change, generation=plan.generation),
            changed=done.changed,
            fields=done.fields,
            stack=done.stack,
        )
        assert done.stack is not None
        self.change = done.change
        return done.stack

    async def settle(self) -> None:
        await self.sim.converged(600)
        await self.sim.clock.sleep(15)

    async def deploy(self, **options: Any) -> StackPlanView:
        """Also require that exactly the announced tasks and objects go."""
        tasks, objects = self.tasks(), set(self.swarm.objects.all)
        plan = await self.send(**options)
        await self.settle()
        removed = sum(one.replicas for one in plan.services if one.change == "removed")
        assert len(tasks - self.tasks()) == plan.totals.restarts + removed
        gone = {name for _, name in objects - set(self.swarm.objects.all)}
        assert gone == {one.name for one in plan.objects if one.change == "removed"}
        return plan

    async def deploy_with_docker(self) -> None:
        contents, objects = self.spec().contents, self.swarm.objects
        for body in contents.networks:
            if body["Name"] not in self.names("network"):
                objects.create("network", body)
        for kind, data in data_of(contents):
            if data.name not in self.names(kind):
                objects.create(kind, data.body, data.content)
        names = Names(objects.ids("secret"), objects.ids("config"), self.swarm.networks | objects.ids("network"))
        for service in contents.services:
            name, spec = str(service.body["Name"]), with_ids(service.body, names)
            if live := self.swarm.services.find(name):
                self.swarm.services.update(name, live.version, spec)
            else:
                self.swarm.services.create(spec)
        await self.sim.clock.sleep(30)


def changes(plan: StackPlanView) -> dict[str, str]:
    """The changes of services and objects, by name."""
    both = {one.name: one.change for one in plan.services} | {one.name: one.change for one in plan.objects}
    return {name: change for name, change in both.items() if change != "unchanged"}


def simulated(test: Callable[[Project], Awaitable[None]], seed: int = 1, limit_s: float = 3600) -> Callable[[], None]:
    """Run a test in virtual time, on a Swarm of two nodes."""

    async def main() -> None:
        project = Project(seed)
        try:
            await project.life.ready()
            await project.form_swarm()
            await test(project)
        finally:
            await project.life.kill()

    return as_test(main, limit_s)
