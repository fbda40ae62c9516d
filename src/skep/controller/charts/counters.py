"""Reads the counters of all containers, with one listing for each node and one call for each container."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from skep.controller.charts.samples import Reading
from skep.controller.status.overview.readers import NODES_MEASURED, ClusterReader, node_id
from skep.model.docker.engine import Container, Node, UseCounters
from skep.model.errors import SkepError
from skep.model.views.charts import STEP_S
from skep.ports import Clock, MeasuresContainers, can

CONTAINERS_AT_ONCE = 4
"""The limit for one node, which leaves room for the calls of reconciles."""

CONTAINER_S = 10.0
"""The wait for one container. A container that hangs must not cost its node's sample."""

ALL_NODES_S = STEP_S / 2
"""The wait for all nodes. The nodes that are not read by then get a gap."""

_ALIVE = ("running", "paused")
"""A paused container keeps its memory and its counters."""


async def read_counters(readers: Iterable[ClusterReader], clock: Clock) -> dict[str, Reading]:
    """Read each node that responds, and return the readings by the overview's ID of the node."""
    readings: dict[str, Reading] = {}

    async def read(reader: ClusterReader, name: str, node: Node | None, limit: asyncio.Semaphore) -> None:
        async with limit:
            with suppress(SkepError):
                readings.update(await _read_engine(reader, name, node, clock))

    with suppress(TimeoutError):
        async with asyncio.timeout(ALL_NODES_S), asyncio.TaskGroup() as group:
            for reader in readers:
                limit = asyncio.Semaphore(NODES_MEASURED)
                for name, node in reader.measurable().items():
                    group.create_task(read(reader, name, node, limit))
    return readings


async def _read_engine(reader: ClusterReader, name: str, node: Node | None, clock: Clock) -> dict[str, Reading]:
    engine = await reader.engine(name, node)
    meter = engine if can(engine, MeasuresContainers) else None
    if meter is None:
        return {}
    containers = [container for container in await engine.containers({}) if container.state in _ALIVE]
    at_s = clock.monotonic_s()
    limit = asyncio.Semaphore(CONTAINERS_AT_ONCE)
    counters = await asyncio.gather(*(_read_container(meter, container, limit) for container in containers))
    by_node = reader.by_node(name, containers, counters)
    return {node_id(reader.name, id): Reading(at_s, found) for id, found in by_node.items()}


async def _read_container(
    engine: MeasuresContainers, container: Container, limit: asyncio.Semaphore
) -> UseCounters | None:
    try:
        async with limit, asyncio.timeout(CONTAINER_S):
            return await engine.container_counters(container.id)
    except (SkepError, TimeoutError):
        return None
