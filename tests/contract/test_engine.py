"""What an Engine promises (ports.Engine), on simulated engines and on real ones: two nodes of one Swarm."""

import asyncio
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from inspect import signature
from pathlib import Path
from random import Random

import pytest

from skep.docker.engine import DockerEngines
from skep.docker.node_image import EXAMPLE_IMAGE, build_example_image
from skep.plugins.docker.instances import DockerInstances
from skep.ports import SharedStore
from skep.store.backup import read_store
from skep.store.replicated import ReplicatedStore
from skep.store.swarm import SwarmDriver
from skep.system.clock import SystemClock
from tests.cli.shell import PROGRAM
from tests.contract import (
    engine_containers,
    engine_local,
    engine_objects,
    engine_runs,
    engine_stats,
    engine_swarm,
    test_store,
)
from tests.contract.engine_bed import Bed, Check, name, swarm_of_two
from tests.engines.debian import engine_programs
from tests.engines.host import HostEngine
from tests.engines.host import host_engine as new_engine
from tests.engines.newer import containerd_node_tar
from tests.fakes.store_swarm import KEY
from tests.sim.loop import SimClock, run
from tests.sim.world import World
from tests.store.test_copy import sqlite_with

CHECKS: list[Check] = [*engine_swarm.CHECKS, *engine_containers.CHECKS, *engine_local.CHECKS, *engine_objects.CHECKS]
CHECKS += engine_runs.CHECKS


@pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
def test_simulated(check: Check) -> None:
    async def main() -> None:
        world = World(SimClock(), Random(1))
        world.host_images[EXAMPLE_IMAGE] = "sha256:1"
        await check(await swarm_of_two(world.instances, world.engines, "sim://nowhere"))

    run(main)


@asynccontextmanager
async def _real_bed(host: HostEngine, image: str) -> AsyncIterator[Bed]:
    engines = DockerEngines()
    controller = f"e{secrets.token_hex(3)}"

    async def node_image() -> str:
        return image

    engine, folder = engines.engine(host.endpoint), host.folder / "s" / controller
    machines = DockerInstances(engine, engines, controller, folder, node_image, SystemClock(), routes=list)
    try:
        await build_example_image(engine)
        yield await swarm_of_two(machines, engines, f"unix://{host.folder}/nowhere.sock")
    finally:
        await machines.remove_everything()
        await engines.close()


@contextmanager
def _shared_bed(host_engine: HostEngine, node_image: str) -> Iterator[Callable[[Check], None]]:
    """Runs a check on two real engines, which all checks share: one loop for all of them."""
    with asyncio.Runner() as runner:
        context = _real_bed(host_engine, node_image)
        bed = runner.run(context.__aenter__())
        try:
            yield lambda check: runner.run(check(bed))
        finally:
            runner.run(context.__aexit__(None, None, None))


@pytest.fixture(scope="module")
def on_real_bed(host_engine: HostEngine, node_image: str) -> Iterator[Callable[[Check], None]]:
    with _shared_bed(host_engine, node_image) as run_check:
        yield run_check


@pytest.fixture(scope="module")
def on_newest_bed(host_engine: HostEngine) -> Iterator[Callable[[Check], None]]:
    """The nearest to a new installation: Engine 28.5 or later, with the containerd image store."""
    image = "skep/node-sid:1"
    host_engine.docker("import", str(containerd_node_tar()), image)
    with _shared_bed(host_engine, image) as run_check:
        machine = host_engine.docker("ps", "-q", f"--filter=ancestor={image}").split()[0]
        info = host_engine.docker("exec", machine, "docker", "info", "--format={{.ServerVersion}} {{.DriverStatus}}")
        assert (info >= "28.5", "io.containerd.snapshotter" in info) == (True, True), info
        yield run_check


@pytest.mark.docker
@pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
def test_real(check: Check, on_real_bed: Callable[[Check], None]) -> None:
    on_real_bed(check)


@pytest.mark.docker
@pytest.mark.slow
@pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
def test_newest(check: Check, on_newest_bed: Callable[[Check], None]) -> None:
    on_newest_bed(check)


@pytest.mark.docker
@pytest.mark.slow
async def test_counters_of_a_real_container(host_engine: HostEngine) -> None:
    engines = DockerEngines()
    try:
        engine = engines.engine(host_engine.endpoint)
        await build_example_image(engine)
        await engine_stats.counters_come_in_one_shot_and_begin_at_each_start(engine, host_engine)
    finally:
        await engines.close()


STORE_TESTS = [
    test
    for title, test in vars(test_store).items()
    if title.startswith("test_") and set(signature(test).parameters) <= {"store", "open_store"}
]


@pytest.mark.docker
@pytest.mark.parametrize("test", STORE_TESTS, ids=lambda test: test.__name__.removeprefix("test_"))
def test_store_in_a_real_swarm(test: Callable[..., Awaitable[None]], on_real_bed: Callable[[Check], None]) -> None:
    """The contract of stores runs here to share the Swarm. The first endpoint is dead, and the second a worker."""

    async def check(bed: Bed) -> None:
        controller, engines = name(), [bed.engines.engine(bed.nowhere), bed.worker, bed.manager]
        async with AsyncExitStack() as stack:
            # A store is created only if all its endpoints say that there is none.
            first = ReplicatedStore(SwarmDriver([bed.manager], controller, KEY))
            stack.push_async_callback(first.close)
            await first.put("first", b"")
            await first.delete("first")

            async def open_store() -> SharedStore:
                store = ReplicatedStore(SwarmDriver(engines, controller, KEY))
                stack.push_async_callback(store.close)
                await store.refresh()
                return store

            await test(await open_store() if "store" in signature(test).parameters else open_store)

    on_real_bed(check)


@pytest.mark.docker
@pytest.mark.slow
def test_state_moves_through_a_real_swarm_and_back(tmp_path: Path, on_real_bed: Callable[[Check], None]) -> None:
    state = {f"spec/workload/w{number}": secrets.token_bytes(10_000) for number in range(100)}
    store, key = sqlite_with(tmp_path / "s" / "skep.db", state), tmp_path / "key"
    key.write_bytes(KEY)

    async def check(bed: Bed) -> None:
        settings = ["--state-dir", store.parent, "--controller", name(), "--store-key", key]
        settings += ["--cluster", f"main={bed.manager.endpoint}"]
        for words in (
            ("store", "copy", store, "swarm://main"),
            ("backup", tmp_path / "backup", "--store", "swarm://main"),
            ("restore", tmp_path / "backup", "--store", "swarm://main", "--force"),
            ("store", "copy", "swarm://main", store),
        ):
            process = await asyncio.create_subprocess_exec(*PROGRAM, *map(str, (*words, *settings)))
            assert await process.wait() == 0, words

    on_real_bed(check)
    assert read_store(store) == state | {"restored": b"1"}


@pytest.mark.docker
@pytest.mark.slow
async def test_the_containerd_store_removes_an_image_whole_or_not_at_all(tmp_path: Path) -> None:
    with new_engine(containerd_store=engine_programs(tmp_path)) as host:
        engines = DockerEngines()
        try:
            engine = engines.engine(host.endpoint)
            await build_example_image(engine)
            await engine_local.an_image_is_removed_whole_or_not_at_all(Bed(engines, engine, engine, "", ""))
        finally:
            await engines.close()
