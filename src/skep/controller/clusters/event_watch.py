"""Follows the event streams of engines and plugins, and wakes the affected keys.

Events only reduce latency. The resync finds every change without them.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.loop.wakeups import Wakeups
from skep.model.docker.engine import ClusterKind, EngineEvent
from skep.model.errors import SkepError, UnavailableError
from skep.model.spec import Key, Kind
from skep.planner.render.container_spec import OWNERS
from skep.planner.render.service_spec import CONTROLLER_LABEL, STATE_LABEL, WORKLOAD_LABEL
from skep.ports import Clock, Engine, InstancePlugin, Watchable, can
from skep.system.logs import log

# --- Event streams


RETRY_S = 1.0
"""Delay before a broken stream is reopened."""

CHANGES = ("start", "die", "destroy", "pause", "unpause", "health_status", "rename")
"""Container events that need a reconcile.

Health checks emit exec events on every run, and skep's own creations wake their keys directly, so both are left out.
"""

SWARM_CHANGES = ("create", "update", "remove")
"""Node and service events. This excludes the network events emitted when a task connects or disconnects."""

Hear = Callable[[str, Engine], Awaitable[None]]
"""Called with the name and engine of each new network, to answer probes (`ownership.py`)."""

LISTED_LATE = frozenset({"die", "pause", "unpause"})
"""Events that an engine emits before its listings reflect them.

An exit is listed only after network and mounts are cleaned up (moby daemon/monitor.go, handleContainerExit). Inspecting
the container waits for that.
"""


async def _ignore_probe(network: str, engine: Engine) -> None:
    """Ignore the probe."""


@dataclass(frozen=True, slots=True)
class Stream:
    """Identifies an engine's event stream, or a Swarm's if `source` is empty."""

    cluster: str
    source: str = ""


class EventWatch:
    """Runs one task per event stream. The set of streams is updated only when `Wakeups` reports a changed cluster."""

    def __init__(
        self,
        wakeups: Wakeups,
        clusters: ClusterRegistry,
        engines: StaticClusters,
        clock: Clock,
        controller: str,
        hear: Hear = _ignore_probe,
    ) -> None:
        self._hear = hear
        self._wakeups = wakeups
        self._clusters = clusters
        self._engines = engines
        self._clock = clock
        self._controller = controller

    async def run(self, plugins: Mapping[str, InstancePlugin], wake_all: Callable[[], None]) -> None:
        """Follow the streams until cancelled. `wake_all` is called for a plugin's change that names no group."""
        async with asyncio.TaskGroup() as group:
            for name, plugin in plugins.items():
                if can(plugin, Watchable):
                    group.create_task(self._machines(plugin, wake_all), name=f"watch {name}")
            streams: dict[Stream, asyncio.Task[None]] = {}
            while True:
                self._wakeups.changed.clear()
                wanted = await self._wanted()
                for stream in wanted - streams.keys():
                    name = f"watch {stream.cluster} {stream.source}"
                    streams[stream] = group.create_task(self._follow(stream), name=name)
                for stream in streams.keys() - wanted:
                    streams.pop(stream).cancel()
                await self._wakeups.changed.wait()

    async def _wanted(self) -> set[Stream]:
        """Return the streams to follow. An unreachable engine gets a new stream, and a reconcile, when it returns."""
        wanted = set()
        for name in await self._clusters.names():
            snapshot = self._engines.known(name) if self._engines.has(name) else None
            if snapshot is None or snapshot.kind is ClusterKind.SWARM:
                wanted.add(Stream(name))
            elif snapshot.kind in (ClusterKind.ENGINE, ClusterKind.CLASSIC):
                wanted |= {Stream(name, e.source) for e in snapshot.engines if e.answers}
        return wanted

    async def _follow(self, stream: Stream) -> None:
        async def follow() -> None:
            if stream.source:
                await self._engine(stream)
            else:
                await self._swarm(stream.cluster)

        await self._keep_following(follow)

    async def _machines(self, plugin: Watchable, wake_all: Callable[[], None]) -> None:
        """Follow an instance plugin, which names the groups whose machines have changed."""

        async def follow() -> None:
            async for name in plugin.changes():
                if name:
                    self._wakeups.wake(Key(Kind.GROUP, name))
                else:
                    wake_all()

        await self._keep_following(follow)

    async def _swarm(self, cluster: str) -> None:
        """Follow a Swarm. The initial `subscribed` event wakes all its keys, to catch up on missed changes."""
        engine = await self._clusters.manager(cluster)
        try:
            async for event in engine.events({"type": ["node", "service", "network"], "event": SWARM_CHANGES}):
                if event.type == "network":
                    await self._heard(event, engine)
                elif event.type == "service":
                    self._wakeups.wake(Key(Kind.WORKLOAD, event.attributes.get("name", "")))
                else:
                    self._wakeups.wake_cluster(cluster)
        except UnavailableError:
            self._clusters.doubt(cluster)
            raise

    async def _engine(self, stream: Stream) -> None:
        """Follow an engine. A broken stream marks it unreachable; failing to open one only schedules a probe (F8)."""
        wanted = {"type": ["container", "network"], "event": (*CHANGES, "create")}
        opened = False
        engine = self._engines.engine(stream.cluster, stream.source)
        try:
            async for event in engine.events(wanted):
                if event.action == "subscribed":
                    opened = True
                    self._engines.heard(stream.cluster, stream.source)
                    self._engines.locations(stream.cluster).due.add(stream.source)
                    self._wake_engines(stream.cluster)
                elif event.type == "network":
                    await self._heard(event, engine)
                elif self._matters(event):
                    self._note(stream, event)
                    if event.action != "create":
                        self._wakeups.wake(Key(Kind.WORKLOAD, event.attributes[STATE_LABEL]))
        except UnavailableError as error:
            if opened:
                self._engines.doubt(stream.cluster, stream.source, str(error))
            else:
                self._engines.suspect(stream.cluster, stream.source)
            self._wake_engines(stream.cluster)
            raise

    def _wake_engines(self, cluster: str) -> None:
        """Wake a cluster's keys. For a large cluster the calls are merged, since many streams open or break at once."""
        if self._engines.is_large(cluster):
            self._engines.announce(cluster)
        else:
            self._wakeups.wake_cluster(cluster)

    async def _heard(self, event: EngineEvent, engine: Engine) -> None:
        """Answer an ownership probe. Errors are ignored, since the sender probes again."""
        if event.action == "create":
            with suppress(SkepError):
                await self._hear(event.attributes.get("name", ""), engine)

    def _note(self, stream: Stream, event: EngineEvent) -> None:
        """Record what a container's event tells that the next listing may not."""
        if self._engines.is_large(stream.cluster):
            self._engines.locations(stream.cluster).note(stream.source, event.attributes[STATE_LABEL])
        if event.action in LISTED_LATE:
            self._engines.mark_changed(stream.cluster, stream.source, event.id)
        elif event.action == "destroy":
            self._engines.destroyed(stream.cluster, stream.source, event.id)

    def _matters(self, event: EngineEvent) -> bool:
        """Whether the event concerns our container, or an unowned one that may be adopted (W21).

        A classic Swarm ignores event filters (semantics.md 5.4).
        """
        attributes = event.attributes
        ours = attributes.get(CONTROLLER_LABEL) == self._controller and WORKLOAD_LABEL in attributes
        known = STATE_LABEL in attributes and (ours or OWNERS.isdisjoint(attributes))
        return known and event.type == "container" and event.action.partition(":")[0] in (*CHANGES, "create")

    async def _keep_following(self, follow: Callable[[], Awaitable[None]]) -> None:
        while True:
            try:
                await follow()
            except SkepError as error:
                log.debug("event stream ended", error=str(error))
            await self._clock.sleep(RETRY_S)
