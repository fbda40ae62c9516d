"""The leader samples a simulated Swarm while nobody watches."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from random import Random
from unittest.mock import patch

import pytest

from skep.controller.charts.day import SubjectKind
from skep.model.docker.engine import Compute, UseCounters
from skep.model.errors import UnavailableError
from skep.model.stack import ServiceOptions
from skep.model.views.charts import STEP_S, Chart, ChartsView
from skep.model.views.views import Caller
from tests.sim.controller import Simulation, managers, workers, workload
from tests.sim.loop import SimClock, run
from tests.sim.stack_files import request, service, shop
from tests.sim.world import World
from tests.web.engines import CONTAINER_USE, ConsoleEngine, ConsoleEngines

URL = "https://shop.example.org/health"


class Swarm:
    """A leader over engines that measure their containers."""

    def __init__(self) -> None:
        self.clock, random = SimClock(), Random(1)
        world = World(self.clock, random)
        world.host_images["web:1"] = "sha256:1"
        self.engines = ConsoleEngines(world)
        self.sim = Simulation(world, random, self.clock, overview=True, make_engines=lambda *_: self.engines)

    async def start(self) -> None:
        self.life = self.sim.begin()
        self.core = self.sim.core = self.life.core
        assert await self.life.ready()

    async def charts(self, kind: SubjectKind, name: str) -> tuple[Chart, ...]:
        return (await self.core.charts.view(kind, name)).charts

    async def container_of(self, replica: str) -> str:
        return (await self.core.replicas.running(replica))[0].container


def on_swarm(test: Callable[[Swarm], Awaitable[None]]) -> Callable[[], None]:
    """Run a test in virtual time, after the first samples of `web` and `db` on two nodes."""

    async def main() -> None:
        swarm = Swarm()
        await swarm.start()
        try:
            await swarm.sim.apply(managers(), workers(1), workload("web", 3), workload("db", 1))
            await asyncio.sleep(1.5 * STEP_S)
            await test(swarm)
        finally:
            await swarm.life.kill()

    return lambda: run(main)


@on_swarm
async def test_a_service_has_its_busiest_replica_and_a_node_its_sum(swarm: Swarm) -> None:
    swarm.engines.uses[await swarm.container_of("web.1")] = Compute(10**9, 1 << 30)
    await asyncio.sleep(STEP_S)
    cpus, memory = await swarm.charts("service", "web")
    assert cpus.values[-1] == pytest.approx(1, abs=0.01)
    assert memory.values[-2:] == (CONTAINER_USE.memory_bytes, 1 << 30)
    replicas = (await swarm.core.status.overview()).replicas
    node = next(replica.node for replica in replicas if replica.id == "web.1")
    others = sum(replica.node == node for replica in replicas) - 1
    assert (await swarm.charts("node", node))[1].values[-1] == (1 << 30) + others * CONTAINER_USE.memory_bytes


@on_swarm
async def test_unreachable_engines_leave_a_gap(swarm: Swarm) -> None:
    with patch.object(ConsoleEngine, "containers", side_effect=UnavailableError("no route")):
        await asyncio.sleep(STEP_S)
    await asyncio.sleep(2 * STEP_S)
    cpus, memory = await swarm.charts("service", "web")
    assert memory.values[-3:] == (None, CONTAINER_USE.memory_bytes, CONTAINER_USE.memory_bytes)
    assert cpus.values[-3:] == (None, None, pytest.approx(0.2, abs=0.01))


@on_swarm
async def test_a_container_that_hangs_makes_a_sample_partial(swarm: Swarm) -> None:
    hanging, read = await swarm.container_of("web.1"), ConsoleEngine.container_counters

    async def counters(engine: ConsoleEngine, container: str) -> UseCounters:
        await asyncio.sleep(3600 if container == hanging else 0)
        return await read(engine, container)

    with patch.object(ConsoleEngine, "container_counters", counters):
        await asyncio.sleep(2 * STEP_S)
    _, memory = await swarm.charts("service", "web")
    assert len(memory.values) - 1 in memory.partial
    assert len(memory.values) - 1 not in (await swarm.charts("service", "db"))[1].partial


@on_swarm
async def test_an_error_page_has_no_response_time(swarm: Swarm) -> None:
    swarm.sim.url_probes.sites[URL] = lambda: 200
    stack = shop(replace(service("api"), options=ServiceOptions(url=URL)))
    await swarm.core.commands.apply(request(stack), Caller("ann"))
    await asyncio.sleep(2 * STEP_S)
    swarm.sim.url_probes.sites[URL] = lambda: 502
    await asyncio.sleep(2 * STEP_S)
    response = (await swarm.charts("service", "shop_api"))[-1]
    assert response.domain == "shop.example.org"
    assert response.values[-3]
    assert response.values[-1] is None


@on_swarm
async def test_a_new_leader_begins_without_samples(swarm: Swarm) -> None:
    await swarm.life.kill()
    stopped_s = swarm.clock.wall_s()
    await swarm.start()
    assert await swarm.core.charts.view("service", "web") == ChartsView()
    await asyncio.sleep(STEP_S)
    since_s = (await swarm.core.charts.view("service", "web")).since_s
    assert since_s is not None
    assert since_s > stopped_s
