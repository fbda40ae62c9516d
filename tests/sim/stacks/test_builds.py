"""Builds on a simulated Swarm: copies between nodes, the waits of releases, retries, problems and cleaning."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import Any

import pytest

from skep.model.builds.build_views import BuildState
from skep.model.builds.builds import BUILD_PREFIX
from skep.model.disks.cleaning import Keep
from skep.model.docker.engine import StaticCluster
from skep.model.errors import InvalidError, RefusedError, RejectedError, UnavailableError
from skep.model.spec import Key, Kind
from skep.model.views.overview import ProblemView
from skep.model.views.views import Caller
from skep.planner.builds import KEPT_S
from tests.fakes.engine_local import LocalCalls
from tests.fakes.host import Host
from tests.sim.core.test_world import swarm_of
from tests.sim.loop import run
from tests.sim.stack_files import request
from tests.sim.stack_project import Project

ONE, TWO, THREE = (f"{BUILD_PREFIX}shop/web:{tag}" for tag in ("one", "two", "three"))
SHOP = Key(Kind.STACK, "shop")
ANN = Caller("ann")


async def unchanged(_host: str, chunk: bytes) -> bytes:
    return chunk


class Site(Project):
    """The Swarm `prod` with a manager and two workers. A load takes `load_s`, and fails with a host's `load_errors`."""

    async def begin(self, patch: pytest.MonkeyPatch) -> None:
        self.world = self.sim.world
        self.machines = await swarm_of(self.world, 1, 2)
        self.hosts = [machine.host for machine in self.machines]
        self.sim.static = (StaticCluster("prod", (self.world.engine(self.machines[0]).endpoint,)),)
        self.sim.node_endpoints = {"prod": "sim://{hostname}"}
        self.web = {"image": ONE, "deploy": {"replicas": 3}}
        self.file = {"services": {"web": self.web}}
        self.load_s = 5.0
        self.load_errors: dict[str, Exception] = {}
        self.loads = 0
        self.on_chunk: Callable[[str, bytes], Awaitable[bytes]] = unchanged
        """Gets each part of an archive, with the name of the host that loads it."""
        self.unreachable: set[str] = set()
        image_ids = LocalCalls.image_ids
        load = LocalCalls.load_images

        async def slow_load(engine: LocalCalls, tar: AsyncIterator[bytes]) -> None:
            self.loads += 1
            await self.sim.clock.sleep(self.load_s)
            if error := self.load_errors.get(engine.endpoint.removeprefix("sim://")):
                raise error
            await load(
                engine, (await self.on_chunk(engine.endpoint.removeprefix("sim://"), part) async for part in tar)
            )

        async def list_images(engine: LocalCalls) -> Mapping[str, str]:
            if engine.endpoint.removeprefix("sim://") in self.unreachable:
                raise UnavailableError("Permission denied")
            return await image_ids(engine)

        async def look_up(engine: object, image: str, *args: object, **options: object) -> None:
            pytest.fail(f"a registry was asked for {image}")

        patch.setattr(LocalCalls, "image_ids", list_images)
        patch.setattr(LocalCalls, "load_images", slow_load)
        patch.setattr(type(self.world.engine(self.machines[0])), "resolve_digest", look_up)
        await self.restart()

    def build(self, image: str) -> None:
        self.hosts[1].images[image] = f"sha256:{image}"
        self.web["image"] = image

    async def release(self, image: str) -> None:
        self.build(image)
        await self.apply()
        await self.settle()

    async def apply(self) -> None:
        await self.core.commands.apply(request(self.spec()), ANN)

    async def start_last(self) -> None:
        await self.world.instances.start(self.machines[2].id)

    async def sleep(self, seconds: float) -> None:
        await self.sim.clock.sleep(seconds)

    def holders(self, image: str) -> list[Host]:
        return [host for host in self.hosts if image in host.images]

    def running(self) -> list[str]:
        return [task.image for task in self.swarm.services.tasks() if task.runs]

    def rejected(self) -> int:
        return sum(task.state == "rejected" for task in self.swarm.services.tasks())

    async def status(self) -> str:
        return str(await self.core.status.view(SHOP))

    def problems(self) -> list[ProblemView]:
        return [one for one in self.core.status.monitor.known_problems.values() if one.reason.startswith("Build")]

    async def states(self) -> dict[str, BuildState]:
        return {view.image: view.state for view in (await self.core.builds.view("prod")).builds}


def story(test: Callable[[Site], Awaitable[None]]) -> Callable[[pytest.MonkeyPatch], None]:
    def run_story(monkeypatch: pytest.MonkeyPatch) -> None:
        async def main() -> None:
            site = Site(1, overview=True)
            try:
                await site.life.ready()
                await site.begin(monkeypatch)
                await test(site)
            finally:
                await site.life.kill()

        run(main)

    return run_story


@story
async def test_a_release_waits_for_the_copies_and_says_so(site: Site) -> None:
    await site.release(ONE)
    site.build(TWO)
    [plan] = await site.core.dry_runs.plan(request(site.spec()))
    lacking = f"{site.hosts[0].name}, {site.hosts[2].name}"
    assert plan.stack is not None
    assert not plan.stack.notes
    assert "build shop/web:two" in str(plan.stack.services)
    await site.apply()
    await site.sleep(3)
    assert f"copying build shop/web:two to {lacking}" in await site.status()
    assert site.running() == [ONE] * 3
    await site.settle()
    assert site.running() == [TWO] * 3
    assert (site.rejected(), site.loads, site.problems()) == (0, 4, [])


@story
async def test_an_unknown_build_is_planned_but_refused(site: Site) -> None:
    [plan] = await site.core.dry_runs.plan(request(site.spec()))
    assert plan.stack is not None
    assert "no node has build shop/web:one yet" in plan.stack.notes
    with pytest.raises(InvalidError, match=r"services.web.image: no node has build shop/web:one\. Build it"):
        await site.apply()
    assert await site.core.catalog.get(SHOP) is None


@story
async def test_a_rollback_copies_its_build_or_is_refused_without_one(site: Site) -> None:
    await site.release(ONE)
    await site.release(TWO)
    for host in site.hosts[:2]:
        del host.images[ONE]
    await site.core.commands.rollback(SHOP, None, ANN)
    await site.settle()
    assert (site.running(), site.rejected()) == ([ONE] * 3, 0)
    for host in site.hosts:
        del host.images[TWO]
    with pytest.raises(RefusedError, match="no node has build shop/web:two"):
        await site.core.commands.rollback(SHOP, 2, ANN)


@story
async def test_only_the_last_announced_build_is_copied(site: Site) -> None:
    site.build(ONE)
    site.build(TWO)
    view = await site.core.builds.announce("prod", {TWO: ("../shop", "abc")})
    assert [(one.state, one.source) for one in view.builds] == [(BuildState.KEPT, ""), (BuildState.COPYING, "../shop")]
    await site.sleep(10)
    assert await site.states() == {ONE: BuildState.KEPT, TWO: BuildState.READY}
    await site.core.builds.announce("prod", {THREE: ("", "")})
    await site.sleep(60)
    assert (await site.states())[THREE] is BuildState.MISSING
    assert site.problems() == []


@story
async def test_a_new_leader_repeats_the_copies_that_were_cut_off(site: Site) -> None:
    site.build(ONE)
    await site.apply()
    await site.sleep(3)
    await site.restart()
    await site.settle()
    assert (site.running(), site.rejected()) == ([ONE] * 3, 0)


async def return_with_a_late_copy(site: Site, deploy: dict[str, Any]) -> None:
    """Release while the last host is off, and let its copy take longer than its task."""
    site.web["deploy"] = deploy
    site.world.stop(site.machines[2])
    await site.sleep(60)
    await site.release(ONE)
    site.load_s = 40
    await site.start_last()
    await site.sleep(30)
    assert site.rejected()
    await site.sleep(120)


@pytest.mark.parametrize("policy", [{}, {"condition": "none"}, {"max_attempts": 1}])
def test_a_host_that_was_off_gets_the_build_and_its_task(
    policy: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test(site: Site) -> None:
        await return_with_a_late_copy(site, {"mode": "global", "restart_policy": policy})
        assert site.running() == [ONE] * 3
        assert (await site.core.status.view(SHOP)).converged

    story(test)(monkeypatch)


@story
async def test_nodes_that_are_silent_for_a_moment_fail_no_deploy(site: Site) -> None:
    site.build(ONE)
    await site.apply()
    site.world.cut(site.machines[1], 12)
    await site.restart()
    await site.sleep(11)
    assert site.problems() == []
    await site.settle()
    assert site.running() == [ONE] * 3


@story
async def test_a_node_without_a_login_holds_a_release_until_it_is_drained(site: Site) -> None:
    site.unreachable.add(site.hosts[2].name)
    site.build(ONE)
    await site.apply()
    await site.sleep(90)
    assert "Permission denied. Check that `skep install` reaches the hosts" in await site.status()
    await site.restart()
    await site.sleep(10)
    assert [problem.name for problem in site.problems()] == [site.hosts[2].name]
    manager = site.world.engine(site.machines[0])
    [node] = [node for node in await manager.nodes() if node.name == site.hosts[2].name]
    await manager.update_node(node.id, node.version, availability="drain")
    await site.core.commands.retry(SHOP, ANN)
    await site.settle()
    assert site.running() == [ONE] * 3


@story
async def test_a_copy_with_other_layers_is_removed(site: Site) -> None:
    async def damage(_host: str, chunk: bytes) -> bytes:
        return chunk.replace(b"sha256:", b"sha256:damaged")

    site.on_chunk = damage
    site.build(ONE)
    await site.core.builds.announce("prod", {ONE: ("", "")})
    await site.sleep(12)
    assert site.loads == 4, "an export and a save for each node"
    assert site.holders(ONE) == [site.hosts[1]]
    assert "damaged" not in str([host.images for host in site.hosts])


@story
async def test_doctor_lists_the_source_of_a_build(site: Site) -> None:
    await site.release(ONE)
    await site.core.builds.announce("prod", {ONE: ("../shop", "a" * 40)})
    [gap] = (await site.core.doctor.examine("prod")).gaps
    assert str(gap) == f"source build shop/web:one of shop_web: the running build is from ../shop at commit {'a' * 12}"


@story
async def test_a_full_disk_holds_the_release_until_a_retry(site: Site) -> None:
    await site.release(ONE)
    site.load_errors[site.hosts[2].name] = UnavailableError("write /var/lib/docker/tmp: no space left on device")
    site.build(TWO)
    await site.apply()
    await site.sleep(120)
    assert "no service was changed: cannot copy build shop/web:two" in await site.status()
    assert (site.running(), site.loads) == ([ONE] * 3, 4)
    [problem] = site.problems()
    assert (problem.reason, problem.command) == ("BuildNotCopied", "skep cluster clean prod")
    site.load_errors.clear()
    await site.core.commands.retry(SHOP, ANN)
    await site.settle()
    assert (site.running(), site.problems()) == ([TWO] * 3, [])


@pytest.mark.slow
@story
async def test_a_node_that_cannot_get_the_build_does_not_stop_a_rollback(site: Site) -> None:
    site.web["deploy"] = {"replicas": 1, "placement": {"constraints": ["node.role == manager"]}}
    await site.release(ONE)
    await site.release(TWO)
    del site.hosts[2].images[ONE]
    site.load_errors[site.hosts[2].name] = RejectedError("permission denied")
    await site.core.commands.rollback(SHOP, None, ANN)
    await site.settle()
    assert site.running() == [ONE]
    assert [problem.error for problem in site.problems()] == ["permission denied"]


@story
async def test_a_copy_ends_when_its_node_goes_down(site: Site) -> None:
    site.build(ONE)
    await site.core.builds.announce("prod", {ONE: ("", "")})
    await site.sleep(10)
    site.load_s = 500
    del site.hosts[2].images[ONE]
    await site.sleep(60)
    site.world.stop(site.machines[2])
    await site.sleep(60)
    site.load_s = 1
    await site.start_last()
    await site.sleep(60)
    assert site.holders(ONE) == site.hosts


@story
async def test_a_current_build_that_no_node_has_is_a_problem(site: Site) -> None:
    await site.release(ONE)
    for host in site.hosts:
        del host.images[ONE]
    await site.sleep(70)
    [problem] = site.problems()
    assert (problem.reason, problem.name) == ("BuildMissing", "shop/web:one")
    site.build(ONE)
    await site.sleep(70)
    assert (site.problems(), site.holders(ONE)) == ([], site.hosts)


@story
async def test_a_cleaning_removes_only_old_builds_that_no_revision_names(site: Site) -> None:
    async def reasons() -> dict[str, Keep | None]:
        nodes = (await site.core.disks.clean("prod", ANN)).nodes
        return {image.name: image.reason for node in nodes for image in (*node.removed, *node.kept)}

    await site.release(ONE)
    await site.release(TWO)
    await site.release(f"{ONE}-again")
    site.build(THREE)
    assert (await reasons())["build shop/web:three"] is Keep.RECENT_BUILD
    site.sim.clock.step(KEPT_S)
    found = await reasons()
    assert (found["build shop/web:one"], found["build shop/web:three"]) == (Keep.REVISION, None)
    assert (site.holders(ONE), site.holders(THREE)) == (site.hosts, [])
