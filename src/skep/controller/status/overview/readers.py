"""Reads the data that reconciles do not provide: a cluster's nodes, and their reserved and used CPU and memory.

Requests never wait for a slow engine: they get the last reading. Reservations and use are read only for watchers.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import SILENT_MAX_PERCENT, StaticClusters
from skep.controller.loop.supervisor import Supervisor
from skep.controller.status.overview.unmanaged import UnmanagedStacks
from skep.controller.workloads.backend import CONTAINER_CLUSTERS
from skep.model.docker.engine import (
    ENDED_STATES,
    NO_COMPUTE,
    WANTED_STATES,
    ClusterKind,
    ClusterSnapshot,
    Compute,
    Container,
    Node,
)
from skep.model.errors import NotFoundError, NotReadyError, SkepError, UnavailableError
from skep.model.json import object_at
from skep.planner.render.container_spec import SHARES_OF_A_CORE
from skep.ports import Clock, Engine, InspectsContainers, MeasuresContainers, can
from skep.system.logs import log

POLL_S = 1.0
"""Shortest pause between readings for watchers. A Swarm has no events for its tasks."""

SLOW_POLL_S = 5.0
"""Shortest pause between measurements of use, listings of plain Engines or stacks, and retries without watchers."""

REST_FACTOR = 4
"""A pause is at least this many times as long as the reading before it, so large clusters are read less often."""

ANSWER_S = 3.0
"""A cluster that has not responded within this time is stale. Its response is still awaited."""

NODES_PER_LISTING = 20
"""Tasks are listed for this many nodes at a time. Decoding 30,000 at once would block the event loop."""

# The most nodes and containers of a cluster that are measured at once.
NODES_MEASURED = 8
CONTAINERS_MEASURED = 24

READINGS = "the reading of clusters"
"""The name of this work in the supervisor's problems."""

T = TypeVar("T")


def node_id(cluster: str, name: str) -> str:
    """The overview's ID for a Swarm node's ID or an engine's name. Empty for an empty name."""
    return f"{cluster}/{name}" if name else ""


def total(amounts: Collection[Compute]) -> Compute:
    """The sum, without an object for each step."""
    return Compute(sum(amount.nano_cpus for amount in amounts), sum(amount.memory_bytes for amount in amounts))


def cores(nano_cpus: int) -> float:
    """The overview's unit of CPU."""
    return round(nano_cpus / 1e9, 3)


@dataclass(frozen=True, slots=True)
class Sources:
    """The dependencies of a reader. `engine_of` returns the engine of a cluster's node."""

    clusters: ClusterRegistry
    static: StaticClusters
    engine_of: Callable[[str, Node], Awaitable[Engine]]
    clock: Clock
    resync_s: float
    supervisor: Supervisor


RunningTasks = Mapping[str, set[str]]
"""The IDs of the running tasks, by service ID."""

Measurements = Mapping[str, Mapping[str, Compute]]
"""The use of containers, by the node's ID or the engine's name, and then by container ID."""


class ClusterReader:
    """Reads one cluster in the background, and keeps the last reading.

    `changed` is called after each reading, and `listed` with a Swarm's running tasks.
    """

    def __init__(
        self,
        name: str,
        sources: Sources,
        unmanaged: UnmanagedStacks,
        changed: Callable[[], None],
        listed: Callable[[str, RunningTasks], Awaitable[None]],
    ) -> None:
        self.name = name
        self._sources = sources
        self._changed = changed
        self._listed = listed
        self._clock = sources.clock
        self._unmanaged = unmanaged
        self.kind = ClusterKind.UNKNOWN
        self.snapshot: ClusterSnapshot | None = None
        self.nodes: Sequence[Node] = ()
        self.reserved: dict[str, Compute] = {}
        self.used: Measurements = {}
        self.observed_s = 0.0
        self.error = ""
        self.complete = asyncio.Event()
        """Set once the reservations have been read for the current watchers, or the cluster is stale."""
        self._watched = asyncio.Event()
        self._due = asyncio.Event()
        self._nodes_read = asyncio.Event()
        self._reservations: dict[str, dict[str, Compute]] = {}

    def read_soon(self) -> None:
        self._due.set()

    def set_watched(self, watched: bool) -> None:
        if watched and not self._watched.is_set():
            self._watched.set()
            self._nodes_read.clear()
            self.read_soon()
        elif not watched:
            self._watched.clear()
            self.complete.clear()
            self.used = {}

    async def run(self) -> None:
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._follow_nodes())
                group.create_task(self._follow_reservations())
                group.create_task(self._follow_use())
        finally:
            for reading in ("nodes", "reservations", "use"):
                self._forget_failure(reading)

    def _forget_failure(self, reading: str) -> None:
        self._sources.supervisor.forget(READINGS, f"{reading} of {self.name}")

    async def _await_watcher(self, reading: str) -> bool:
        """Wait until somebody watches and the nodes have been read. Always returns True."""
        if not self._watched.is_set():
            self._forget_failure(reading)  # without a watcher, no success would end it
        return await self._watched.wait() and await self._nodes_read.wait()

    async def _timed(self, reading: str, read: Callable[[], Awaitable[None]]) -> float:
        """Run one reading, and return the pause that it has earned."""
        began_s = self._clock.monotonic_s()
        with self._sources.supervisor.guard(READINGS, f"{reading} of {self.name}"):
            try:
                await read()
            except SkepError as error:
                log.debug("cannot read a cluster", cluster=self.name, error=str(error))
        self._changed()
        return min(self._sources.resync_s, REST_FACTOR * (self._clock.monotonic_s() - began_s))

    # --- Nodes

    async def _follow_nodes(self) -> None:
        while True:
            self._due.clear()
            await self._clock.sleep(min(POLL_S, await self._timed("nodes", self._read_nodes)))
            is_failing = self.error or (self.snapshot and not all(engine.answers for engine in self.snapshot.engines))
            if self._watched.is_set():
                pause_s = POLL_S
            elif is_failing:
                pause_s = SLOW_POLL_S
            else:
                pause_s = self._sources.resync_s
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._due.wait()

    async def _read_nodes(self) -> None:
        late = asyncio.get_running_loop().call_later(ANSWER_S, self._mark_late)
        try:
            self.kind = await self._kind()
            if self.kind is ClusterKind.SWARM:
                self.nodes = await self._list_nodes()
            elif self.snapshot is not None:
                _require_most_engines(self.snapshot)
            self.observed_s = self._clock.wall_s()
            self.error = ""
        except SkepError as error:
            self.error = str(error)
        finally:
            late.cancel()
            self._nodes_read.set()

    def _mark_late(self) -> None:
        self.error = self.error or f"no response within {ANSWER_S:g} s"
        self._changed()

    async def _kind(self) -> ClusterKind:
        """Return the cluster's kind, and renew a static one's snapshot. A Swarm in formation is of unknown kind."""
        if self._sources.static.has(self.name):
            self.snapshot = await self._sources.static.snapshot(self.name)
            return self.snapshot.kind
        self.snapshot = None
        try:
            return ClusterKind.SWARM if (await self._sources.clusters.state(self.name)).id else ClusterKind.UNKNOWN
        except NotReadyError:
            return ClusterKind.UNKNOWN

    async def _list_nodes(self) -> Sequence[Node]:
        """List the Swarm's nodes. If the usual manager fails, ask another one."""
        clusters = self._sources.clusters
        try:
            return await (await clusters.manager(self.name)).nodes()
        except UnavailableError:
            clusters.doubt(self.name)
            return await (await clusters.manager(self.name)).nodes()

    # --- Reservations

    async def _follow_reservations(self) -> None:
        while await self._await_watcher("reservations"):
            rest_s = await self._timed("reservations", self._read_reservations)
            self.complete.set()
            await self._clock.sleep(max(rest_s, SLOW_POLL_S if self.kind in CONTAINER_CLUSTERS else POLL_S))

    async def _read_reservations(self) -> None:
        if self.kind is ClusterKind.SWARM and self.nodes and not self.error:
            await self._read_tasks()
            await self._unmanaged.refresh(self.name, SLOW_POLL_S)
        await asyncio.gather(*map(self._read_containers, self._engine_sources()))

    def _engine_sources(self) -> list[str]:
        return (
            [e.source for e in self.snapshot.engines if e.answers]
            if self.snapshot and self.kind in CONTAINER_CLUSTERS
            else []
        )

    async def _read_tasks(self) -> None:
        manager = await self._sources.clusters.manager(self.name)
        nodes = [node.id for node in self.nodes]
        reserved: dict[str, Compute] = {}
        running: dict[str, set[str]] = {}
        for at in range(0, len(nodes), NODES_PER_LISTING):
            for task in await manager.tasks(
                {"node": nodes[at : at + NODES_PER_LISTING], "desired-state": sorted(WANTED_STATES)}
            ):
                if task.state not in ENDED_STATES:
                    reserved[task.node_id] = reserved.get(task.node_id, NO_COMPUTE) + task.reserved
                if task.runs:
                    running.setdefault(task.service_id, set()).add(task.id)
        self.reserved = reserved
        await self._listed(self.name, running)

    async def _read_containers(self, source: str) -> None:
        """Sum up an engine's reservations. Listings omit them, so each container is inspected once."""
        engine = self._sources.static.engine(self.name, source)
        known = self._reservations.setdefault(source, {})
        with suppress(SkepError):
            running = await _running(engine)
            for container in running:
                if container.id not in known and self._watched.is_set():
                    known[container.id] = await _reservation(engine, container.id)
            self._reservations[source] = {c.id: known[c.id] for c in running if c.id in known}
            found = self.by_node(source, running, [known.get(c.id, NO_COMPUTE) for c in running])
            self.reserved = self.reserved | {node: total(amounts.values()) for node, amounts in found.items()}

    def by_node(self, name: str, containers: Sequence[Container], amounts: Sequence[T]) -> dict[str, dict[str, T]]:
        """Group the containers' amounts by node. The manager of a classic Swarm reports those of all its nodes."""
        behind = [node for e in self.snapshot.engines for node, is_up in e.nodes if is_up] if self.snapshot else []
        found: dict[str, dict[str, T]] = {node: {} for node in behind or [name]}
        for container, amount in zip(containers, amounts, strict=True):
            found.setdefault(container.node or name, {})[container.id] = amount
        return found

    # --- Use

    def measurable(self) -> dict[str, Node | None]:
        """A Swarm's nodes by ID, or else the names of the plain Engines that respond, each with None."""
        if self.kind is ClusterKind.SWARM:
            return {node.id: node for node in self.nodes}
        return dict.fromkeys(self._engine_sources())

    async def engine(self, name: str, node: Node | None) -> Engine:
        """The engine for an item of `measurable`."""
        return await self._sources.engine_of(self.name, node) if node else self._sources.static.engine(self.name, name)

    async def _follow_use(self) -> None:
        while await self._await_watcher("use"):
            await self._clock.sleep(max(SLOW_POLL_S, await self._timed("use", self._read_use)))

    async def _read_use(self) -> None:
        nodes = iter(self.measurable().items())
        limit = asyncio.Semaphore(CONTAINERS_MEASURED)

        async def measure_nodes() -> None:
            for name, node in nodes:  # all workers draw from this one iterator
                if self._watched.is_set():
                    await self._measure(name, node, limit)
                    await asyncio.sleep(0)

        await asyncio.gather(*(measure_nodes() for _ in range(NODES_MEASURED)))

    async def _measure(self, name: str, node: Node | None, limit: asyncio.Semaphore) -> None:
        found = {}
        with suppress(SkepError):
            engine = await self.engine(name, node)
            running = await _running(engine)
            if can(engine, MeasuresContainers):
                uses = await asyncio.gather(*map(partial(self._use, engine, limit), running))
                found = dict(self.by_node(name, running, uses))
        if self._watched.is_set() and (found or name in self.used):
            self.used = {other: use for other, use in self.used.items() if other != name} | found

    async def _use(self, engine: MeasuresContainers, limit: asyncio.Semaphore, container: Container) -> Compute:
        async with limit:
            try:
                return await engine.container_use(container.id) if self._watched.is_set() else NO_COMPUTE
            except NotFoundError:
                return NO_COMPUTE


def _require_most_engines(snapshot: ClusterSnapshot) -> None:
    """Raise UnavailableError if so many engines are unreachable that skep declares none of them lost (W36)."""
    errors = [engine.error for engine in snapshot.engines if engine.error and not engine.answers]
    if len(errors) * 100 > len(snapshot.engines) * SILENT_MAX_PERCENT:
        raise UnavailableError(errors[0])


async def _running(engine: Engine) -> list[Container]:
    return [container for container in await engine.containers({}) if container.state == "running"]


async def _reservation(engine: Engine, container: str) -> Compute:
    origin = await engine.container_origin(container) if can(engine, InspectsContainers) else None
    config = object_at(origin.container, "HostConfig") if origin else {}

    def number(name: str) -> int:
        value = config.get(name)
        return value if isinstance(value, int) else 0

    shares = number("CpuShares")
    memory = number("MemoryReservation")
    return Compute(shares * 10**9 // SHARES_OF_A_CORE, memory)
