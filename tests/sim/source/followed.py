"""An installed Swarm of one node that follows a branch. Alerts are judged at the receiver."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

from skep.controller.source.source import Source
from skep.model.alerts import Alert, AlertState
from skep.model.installation.installed import ExpectedServers, Installed, ServerReply
from skep.model.restic.restic import HELPER_IMAGE
from skep.model.source.source import SourceOptions, SourceView
from skep.model.spec import Key, Kind, StackSpec
from skep.model.views.views import ApplyOptions, Caller
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack
from tests.fakes.source import mark_of
from tests.sim.controller import Simulation, managers
from tests.sim.loop import run
from tests.sim.site.installation import OPS
from tests.sim.stack_files import request
from tests.sim.stacks.test_stack_deploys import Shop

BOB = Caller("bob", "an incident")
SETUP = {"machines.yaml": "1", "skep.toml": "1"}
INTERVAL_S = 10
BAD, UNBUILT = "web:bad", "web:new"


def stack(name: str = "shop", image: str = "web:1", *others: str, top: Any = None, **web: Any) -> StackSpec:
    """A stack with the service `web`. `top` has further keys of its file."""
    services = {"web": {"image": image, **web}} | {other: {"image": "web:1"} for other in others}
    return stack_from(name, json.dumps({"services": services, **(top or {})}))


def stack_from(name: str, text: str) -> StackSpec:
    files = {"/s.yml": text.encode(), "/.env": b"", "/token": b"a new secret"}
    contents = read_stack(["/s.yml"], name, Host(files.__getitem__, {}, "/")).contents
    return StackSpec(name, contents, resolve_image="changed")


def add_source(sim: Simulation) -> None:
    sim.installed, sim.git.setup = Installed("managers", "10.0.0.1", ""), dict(SETUP)
    sim.ask_server = lambda address: asyncio.sleep(0, ServerReply())
    sim.source = SourceOptions("git@example.org:ops/prod.git", interval_s=INTERVAL_S, prune=True)


async def settled(sim: Simulation, within_s: float = 400) -> SourceView:
    """The first result for the newest commit, as a pipeline would see it."""
    for _ in range(int(within_s * 2)):
        view = await sim.core.source.view()
        if view.commit and view.commit.id == sim.git.branches["main"] and view.state in ("synced", "failed"):
            return view
        await sim.clock.sleep(0.5)
    raise AssertionError(view)


class Followed(Shop):
    def __init__(self) -> None:
        super().__init__(1)
        sim = self.sim
        self.git, self.sleep, self.world = sim.git, sim.clock.sleep, sim.world
        sim.overview, sim.receivers = True, (OPS,)
        sim.node_endpoints["managers"] = "ssh://{hostname}"
        add_source(sim)

    @property
    def source(self) -> Source:
        return self.core.source

    async def install(self, *specs: StackSpec) -> None:
        """Deliver the stacks as `skep install` does."""
        for spec in specs:
            await self.core.commands.apply(request(spec), BOB, ApplyOptions(marks={spec.name: mark_of(spec)}))
            await self.sim.converged(300)
            await self.core.deliveries.confirm(spec.name, mark_of(spec))
        await self.core.installation.servers.expect(ExpectedServers(setup=dict(self.git.setup)))

    def build(self, image: str = UNBUILT) -> None:
        """Publish an image. The simulated nodes pull none, so they get a copy."""
        self.world.registry[image] = digest = f"sha256:{len(self.world.registry):064}"
        for node in self.swarm.nodes.values():
            node.host.images[image] = digest

    async def configure(self, **options: Any) -> None:
        self.sim.source = replace(self.sim.source, **options)
        await self.restart()

    async def push(self, *specs: StackSpec, **commit: Any) -> str:
        """Returns the commit's result."""
        self.git.push(*specs, **commit)
        return await self.result()

    async def sync(self) -> str:
        assert (await self.source.sync(BOB)).state == "syncing"
        return await self.result()

    async def result(self, within_s: float = 400) -> str:
        return (await settled(self.sim, within_s)).state

    async def by_hand(self, spec: StackSpec, *losses: str) -> None:
        await self.core.commands.apply(request(spec), BOB, ApplyOptions(accepted_losses=losses))
        await self.sleep(40)

    async def states(self) -> dict[str, str]:
        return {row.name: row.state for row in (await self.source.view()).stacks}

    async def detail(self, name: str = "shop") -> str:
        return next(row.detail for row in (await self.source.view()).stacks if row.name == name)

    async def actions(self, branch: str = "") -> dict[str, str]:
        return {row.name: row.action for row in (await self.source.plan(branch)).stacks}

    async def generation(self, name: str = "shop") -> int:
        return (await self.core.catalog.require(Key(Kind.STACK, name))).generation

    async def attention(self) -> dict[str, str]:
        """By the reasons of all problems."""
        await self.sleep(2)
        return {problem.reason: problem.attention for problem in await self.core.status.problems()}

    def images(self) -> dict[str, str]:
        """Of the stacks' services. skep's own jobs come and go."""
        images = {name: image.partition("@")[0] for name, image in super().images().items()}
        return {name: image for name, image in images.items() if image != HELPER_IMAGE}

    async def alerts(self) -> list[Alert]:
        """Each problem that was told as new, once the receiver's delays have passed."""
        await self.sleep(150)
        messages = {message.id: message for message in self.sim.senders.accepted(OPS.name)}.values()
        return [alert for message in messages for alert in message.problems if alert.state is AlertState.NEW]


Steps = Callable[[Followed], Awaitable[None]]


def play(steps: Steps, *, is_installed: bool = True, injects_bugs: bool = False) -> None:
    async def main() -> None:
        site = Followed()
        site.git.push()
        await site.start()
        try:
            await site.sim.apply(managers(1))
            await site.sim.converged(60)
            for image in ("web:1", "web:2", "web:3", BAD, HELPER_IMAGE):
                site.build(image)
            site.world.mark_bad(BAD)
            if is_installed:
                await site.install()
            await steps(site)
        finally:
            await site.life.kill()
        assert site.world.violations == []

    run(main, 20_000, injects_bugs=injects_bugs)


def scenario(steps: Steps) -> Callable[[], None]:
    def test() -> None:
        play(steps)

    return test
