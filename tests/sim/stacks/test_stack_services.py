"""A stack's service beside other tools: adoption, drift, foreign deploys, images and failed releases."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from typing import Any

import pytest

from skep.model.docker.engine import PinnedImage
from skep.model.docker.images import unaliased
from skep.model.stack import StackService
from skep.model.views.views import ApplyOptions, Caller, KeyView
from skep.planner.render.stack_service import desired_spec
from skep.specs.stack_service import workload_of
from skep.store.memory import MemoryStore
from tests.fakes.services import Orchestrator
from tests.fakes.tasks import SimService
from tests.sim.container_farm import HOUR_S
from tests.sim.controller import Simulation, managers, simulation
from tests.sim.loop import run
from tests.sim.stack_files import request, service, shop

SETTLE_S = 90
"""Longer than a rollout plus a resync."""


def web(image: str = "web:1", replicas: int = 2, **fields: Any) -> StackService:
    """A service without networks, so that it can exist before its stack."""
    one = service("web", image, replicas=replicas)
    return replace(one, body={**one.body, "TaskTemplate": {"ContainerSpec": {"Image": image}}, **fields})


@dataclass
class Shop:
    sim: Simulation

    @property
    def services(self) -> Orchestrator:
        [swarm] = self.sim.world.swarms()
        return swarm.services

    @property
    def live(self) -> SimService:
        return self.services.named("shop_web")

    def tasks(self) -> set[str]:
        return {task.id for task in self.services.tasks() if task.runs}

    async def settled(self) -> KeyView:
        await self.sim.clock.sleep(SETTLE_S)
        [view] = [view for view in await self.sim.views() if view.name == "shop_web"]
        return view

    async def deploy(self, one: StackService, *, adopt: bool = False, **options: Any) -> KeyView:
        assert self.sim.core is not None
        await self.sim.core.commands.apply(request(shop(one, **options)), Caller("sim"), ApplyOptions(adopt=adopt))
        return await self.settled()

    async def deploy_with_docker(self, one: StackService, image: str = "web:1") -> None:
        spec = desired_spec(workload_of(one, "shop", ""), PinnedImage(image))
        if self.services.find("shop_web"):
            self.services.update("shop_web", self.live.version, spec)
        else:
            self.services.create(spec)
        await self.sim.clock.sleep(SETTLE_S)


def on_a_swarm(*lives: Callable[[Shop], Awaitable[None]], loses_state: bool = False) -> None:
    """Run each function under a new controller."""

    async def main() -> None:
        sim = simulation(seed=1)
        for life in lives:
            sim.store = MemoryStore() if loses_state else sim.store
            async with sim.running():
                await sim.apply(managers(1))
                await sim.clock.sleep(SETTLE_S)
                await life(Shop(sim))

    run(main, HOUR_S)


def message(view: KeyView, reason: str) -> str:
    return next((condition.message for condition in view.conditions if condition.reason == reason), "")


@pytest.mark.parametrize(
    ("policy", "same_tag", "new_tag"),
    [
        ("always", "web:1@sha256:new", "web:2@sha256:2"),
        ("changed", "web:1@sha256:old", "web:2@sha256:2"),
        ("never", "web:1@sha256:old", "web:2"),
    ],
)
def test_adoption_keeps_the_digest_and_later_deploys_follow_the_policy(
    policy: str, same_tag: str, new_tag: str
) -> None:
    async def body(shop: Shop) -> None:
        await shop.deploy_with_docker(web(), "web:1@sha256:old")
        shop.sim.world.registry.update({"web:1": "sha256:new", "web:2": "sha256:2"})
        before = shop.tasks()
        assert (await shop.deploy(web(), adopt=True, resolve_image=policy)).converged
        assert (shop.tasks(), len(before)) == (before, 2)
        await shop.deploy(web(), resolve_image=policy)
        assert shop.live.image == same_tag
        await shop.deploy(web("web:2"), resolve_image=policy)
        assert shop.live.image == new_tag
        shop.sim.world.registry.clear()
        await shop.deploy(web("web:2", replicas=3), resolve_image=policy)
        assert shop.live.image == new_tag

    on_a_swarm(body)


def test_a_deploy_by_docker_is_left_alone_until_the_next_deploy() -> None:
    async def first(shop: Shop) -> None:
        await shop.deploy(web())
        await shop.deploy_with_docker(web(replicas=4))

    async def second(shop: Shop) -> None:
        view = await shop.settled()
        assert "with changes to Replicas" in message(view, "DeployedElsewhere")
        assert (view.ready, view.converged, len(shop.tasks())) == (4, False, 4)
        before = shop.tasks()
        assert (await shop.deploy(web())).converged
        assert shop.tasks() < before

    on_a_swarm(first, second)


def test_a_removed_service_returns_unless_docker_had_taken_it_over() -> None:
    async def body(shop: Shop) -> None:
        await shop.deploy(web())
        shop.services.remove("shop_web")
        assert (await shop.settled()).ready == 2
        await shop.deploy_with_docker(web())
        shop.services.remove("shop_web")
        assert "removed outside skep" in message(await shop.settled(), "DeployedElsewhere")
        assert not shop.services.listed()
        assert (await shop.deploy(web())).ready == 2

    on_a_swarm(body)


def test_manual_scaling_is_undone_with_one_update() -> None:
    async def body(shop: Shop) -> None:
        await shop.deploy(web())
        before, version = shop.tasks(), shop.live.version
        shop.services.update("shop_web", version, {**shop.live.spec, "Mode": {"Replicated": {"Replicas": 3}}})
        assert (await shop.settled()).converged
        assert (shop.tasks(), shop.live.version) == (before, version + 2)

    on_a_swarm(body)


@pytest.mark.slow
@pytest.mark.parametrize("adopt", [False, True])
@pytest.mark.parametrize(("action", "image"), [("pause", "missing:1"), ("rollback", "web:1")])
def test_a_failed_release_follows_the_files_update_config(action: str, image: str, adopt: bool) -> None:
    async def body(shop: Shop) -> None:
        await (shop.deploy_with_docker(web()) if adopt else shop.deploy(web()))
        before = shop.tasks()
        broken = web("missing:1", UpdateConfig={"Parallelism": 1, "FailureAction": action})
        assert "No such image" in message(await shop.deploy(broken, adopt=adopt), "RevisionFailed")
        version = shop.live.version
        await shop.settled()
        assert (unaliased(shop.live.image), shop.live.version) == (image, version)
        assert (await shop.deploy(web())).converged
        assert len(shop.tasks() & before) == 1

    on_a_swarm(body)


def test_a_new_mode_recreates_the_service() -> None:
    async def body(shop: Shop) -> None:
        await shop.deploy(web())
        assert (await shop.deploy(web(Mode={"Global": {}}))).converged
        assert (shop.live.replicas, len(shop.tasks())) == (None, 1)

    on_a_swarm(body)


@pytest.mark.parametrize("adopt", [False, True])
def test_a_lost_state_directory_restarts_nothing(adopt: bool) -> None:
    async def first(shop: Shop) -> None:
        shop.sim.world.registry["web:1"] = "sha256:old"
        await shop.deploy(web())

    async def second(shop: Shop) -> None:
        shop.sim.world.registry["web:1"] = "sha256:new"
        before = shop.tasks()
        assert (await shop.deploy(web(), adopt=adopt)).converged
        assert shop.tasks() == before

    on_a_swarm(first, second, loses_state=True)
