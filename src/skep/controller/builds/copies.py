"""Reads which builds the nodes of a Swarm have, and copies a build from one node to another."""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass, replace
from functools import partial
from weakref import WeakValueDictionary

from skep.controller.builds.copy_records import CopyRecords
from skep.controller.builds.exports import SharedExports
from skep.controller.builds.image_copy import ImageCopy
from skep.controller.builds.room import Room
from skep.controller.builds.tags import NodeTags
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.supervisor import Supervisor
from skep.controller.state.events import EventLog
from skep.model.builds.build_views import BuildCopyView
from skep.model.builds.builds import is_build, readable
from skep.model.builds.layers import CopiedBuild, is_temporary
from skep.model.docker.engine import Node
from skep.model.errors import NoRoomError, RefusedError, SkepError, StaleTermError, UnavailableError
from skep.model.formats.sizes import size_text
from skep.planner.builds import CopyFailure, Holding, Spread, after_failure
from skep.ports import Clock, Engine
from skep.system.logs import log

COPIES = "copies of builds"
"""The name of this work in problems."""

COPIES_AT_ONCE = 4
"""All copies pass through the leader's host, and share its network with the Swarm's own traffic."""

READS_AT_ONCE = 10

READ_S = 10.0
"""The time in which a node must list its images."""

PROGRESS_S = 3.0
"""The interval at which the shown bytes of copies change. Each change is stored, and is a line of piped output."""

EngineOf = Callable[[str, Node], Awaitable[Engine]]


@dataclass(slots=True)
class _Copy:
    """A copy that waits for its turn or runs. `stop` ends it, and is set while it runs."""

    source_id: str = ""
    stop: asyncio.Timeout | None = None
    work: ImageCopy | None = None


class ClusterCopies:
    """The builds on the nodes of one Swarm, and the copies between them. `on_end` is called after each attempt."""

    def __init__(
        self,
        cluster: str,
        clusters: ClusterRegistry,
        engine_of: EngineOf,
        supervisor: Supervisor,
        event_log: EventLog,
        clock: Clock,
        room: Room,
        records: CopyRecords,
        on_end: Callable[[], None],
    ) -> None:
        self._cluster = cluster
        self._clusters = clusters
        self._engine_of = engine_of
        self._supervisor = supervisor
        self._event_log = event_log
        self._clock = clock
        self._room = room
        self._records = records
        self._exports = SharedExports(clock)
        self._sent_bytes: dict[tuple[str, str], int] = {}
        self._counted_s = 0.0
        self._on_end = on_end
        self._up: dict[str, Node] = {}
        self._down: dict[str, str] = {}
        self._holdings: dict[str, Holding] = {}
        self._copies: dict[tuple[str, str], _Copy] = {}
        self._failures: dict[tuple[str, str], CopyFailure] = {}
        self._finished: dict[tuple[str, str], BuildCopyView] = {}
        self._ever_wanted: set[str] = set()
        self._tags: defaultdict[str, NodeTags] = defaultdict(NodeTags)
        self._image_locks: WeakValueDictionary[tuple[str, str], asyncio.Lock] = WeakValueDictionary()
        self._read_locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._read_slots = asyncio.Semaphore(READS_AT_ONCE)
        self._copy_slots = asyncio.Semaphore(COPIES_AT_ONCE)

    # --- Reading

    async def look(self, age_max_s: float) -> Spread:
        """List the nodes, and read those whose last reading is older. Raises if no manager answers."""
        since_s = self._clock.monotonic_s() - age_max_s
        try:
            nodes = await (await self._clusters.manager(self._cluster)).nodes()
        except UnavailableError:
            self._clusters.doubt(self._cluster)
            raise
        # After a change of the Swarm's leader, nodes that are up are `unknown` for some seconds.
        self._up = {node.id: node for node in nodes if node.state != "down" and node.hostname}
        self._down = {node.id: node.name for node in nodes if node.id not in self._up}
        self._forget_absent()
        self._count_bytes()
        await asyncio.gather(*(self._read(node, since_s) for node in self._up.values()))
        return self.spread()

    def spread(self) -> Spread:
        """The last readings. An engine may list a build before it has unpacked it, so a running copy does not count."""
        holdings = []
        for node in sorted(self._up.values(), key=lambda node: (node.name, node.id)):
            holding = self._holdings.get(node.id, Holding(node))
            arriving = {build for node_id, build in self._copies if node_id == node.id}
            holdings.append(replace(holding, node=node, builds=holding.builds - arriving))
        return Spread(
            self._cluster, holdings, [*self._down.values()], dict(self._failures), sent_bytes=self._sent_bytes
        )

    def _count_bytes(self) -> None:
        now_s = self._clock.monotonic_s()
        if now_s - self._counted_s >= PROGRESS_S:
            self._sent_bytes = {key: copy.work.sent_bytes for key, copy in self._copies.items() if copy.work}
            self._counted_s = now_s

    def _forget_absent(self) -> None:
        """Forget the nodes that are down or gone, and end their copies, which would wait for the limit on silence."""
        self._holdings = {id: holding for id, holding in self._holdings.items() if id in self._up}
        self._failures = {key: failure for key, failure in self._failures.items() if key[0] in self._up}
        for (node_id, _), copy in self._copies.items():
            if copy.stop and not copy.stop.expired() and not {node_id, copy.source_id} <= self._up.keys():
                copy.stop.reschedule(0)

    async def _read(self, node: Node, since_s: float) -> Holding:
        """Read a node's builds, unless a reading has begun after `since_s`. A silent node counts from its failure."""
        async with self._read_locks[node.id]:
            before = self._holdings.get(node.id)
            if before and before.read_s > since_s:
                return before
            began_s = self._clock.monotonic_s()
            try:
                async with self._read_slots:
                    holding = Holding(node, await self._builds_of(node), read_s=began_s)
            except StaleTermError:
                raise
            except (SkepError, TimeoutError) as error:
                why = str(error) or f"node {node.name} has not listed its images within {READ_S:g} s"
                holding = (before or Holding(node)).after_silence(why, self._clock.monotonic_s())
            self._holdings[node.id] = holding
            return holding

    async def _builds_of(self, node: Node) -> frozenset[str]:
        async with asyncio.timeout(READ_S):
            engine = await self._engine_of(self._cluster, node)
            if (await engine.info()).node_id != node.id:
                raise RefusedError(f"{engine.endpoint} is not the engine of node {node.name}")
            ids = await engine.image_ids()
        listed = {name: id for name, id in ids.items() if is_build(name)}
        restored = await self._restore_tags(node, engine, listed)
        await self._remove_leftovers(node, engine, ids)
        return frozenset([*listed, *restored])

    async def _remove_leftovers(self, node: Node, engine: Engine, names: Collection[str]) -> None:
        """Remove the temporary names of copies that were cut off, also a former leader's. No later copy reuses one."""
        if any(copy.stop and node.id in (key[0], copy.source_id) for key, copy in self._copies.items()):
            return
        try:
            async with asyncio.timeout(READ_S):
                for name in filter(is_temporary, names):
                    await engine.untag_image(name)
        except StaleTermError:
            raise
        except (SkepError, TimeoutError) as error:  # its text has the secret name
            log.warning("cannot remove the remains of a copy", node=node.name, error=type(error).__name__)

    async def _restore_tags(self, node: Node, engine: Engine, listed: Mapping[str, str]) -> list[str]:
        """Restore the tags that the node has lost, and return them. After a failure, the next reading tries again."""
        tags = self._tags[node.id]
        tags.ids |= {build: id for build, id in listed.items() if not self._is_streaming(node, build)}
        restored: list[str] = []
        try:
            async with asyncio.timeout(READ_S):
                await tags.restore(engine, listed, self._ever_wanted, restored.append)
        except StaleTermError:
            raise
        except (SkepError, TimeoutError) as error:
            log.warning("cannot restore the tags of builds", node=node.name, error=str(error) or "timed out")
        for build in restored:
            text = f"restored the tag of {readable(build)}, which node {node.name} had lost"
            await self._event_log.announce(f"cluster/{self._cluster}", "BuildRetagged", text)
        return restored

    def _is_streaming(self, node: Node, build: str) -> bool:
        """Whether the node is getting a copy that has not been checked yet."""
        copy = self._copies.get((node.id, build))
        return copy is not None and copy.stop is not None

    # --- Copying

    def start(self, wanted: Collection[str]) -> None:
        """Start the copies that are due, and forget the failures of those that nobody needs any more."""
        self._ever_wanted.update(wanted)
        self._finished = {key: copy for key, copy in self._finished.items() if key[1] in wanted}
        spread = self.spread()
        needed = [
            (holding.node, build)
            for build in sorted(wanted)
            if spread.holders(build)
            for holding in spread.lacking(build)
        ]
        keys = {(node.id, build) for node, build in needed}
        self._failures = {key: failure for key, failure in self._failures.items() if key in keys}
        for node, build in needed:
            key = (node.id, build)
            is_due = key not in self._failures or self._failures[key].next_s <= self._clock.monotonic_s()
            if is_due and key not in self._copies:
                self._copies[key] = _Copy()
                self._supervisor.spawn(f"{COPIES} {node.name}", partial(self._attempt, node, build))

    def finished(self, build: str) -> tuple[BuildCopyView, ...]:
        """The last successful copy of a wanted build to each node."""
        return tuple(copy for (_, copied), copy in self._finished.items() if copied == build)

    def hurry(self, builds: Collection[str]) -> None:
        """Make the failed copies of these builds due."""
        for key, failure in self._failures.items():
            if key[1] in builds:
                self._failures[key] = replace(failure, is_hurried=True)

    async def _attempt(self, node: Node, build: str) -> None:
        """Copy once, and note the result."""
        key = (node.id, build)
        error = ""
        lacks_room = False
        with self._supervisor.guard(COPIES, node.name) as attempt:
            try:
                await self._copy_if_lacking(node, build)
            except StaleTermError:
                raise
            except SkepError as failure:
                error = str(failure)
                lacks_room = isinstance(failure, NoRoomError)
        error = error or attempt.error
        del self._copies[key]
        before = self._failures.pop(key, None)
        if error:
            self._failures[key] = after_failure(before, error, self._clock.monotonic_s(), lacks_room=lacks_room)
        if error and before is None:
            log.warning("cannot copy a build", build=build, node=node.name, error=error)
        self._on_end()

    async def _copy_if_lacking(self, node: Node, build: str) -> None:
        holding = await self._read(node, self._clock.monotonic_s())
        if holding.error:
            raise UnavailableError(holding.error)
        if build in holding.builds:
            return
        began_s = self._clock.wall_s()
        await self._records.load({*self._up, *self._down})
        source = self._source_of(node, build)
        id = self._tags[source.id].ids.get(build, build)
        # The tags of one image take turns, so that only the first one is streamed.
        async with (
            self._image_locks.setdefault((node.id, id), asyncio.Lock()),
            self._room.for_copy(self._cluster, source, node, build),
            self._copy_slots,
        ):
            source = self._source_of(node, build)  # the first choice may have gone down meanwhile
            done = await self._copy(source, node, build)
            await self._note_layers(node, done)
        holding = await self._read(node, float("inf"))
        if build not in holding.builds:
            raise UnavailableError(holding.error or "the node has lost the build right after the copy")
        self._finished[node.id, build] = BuildCopyView(node.name, done.sent_bytes, began_s, self._clock.wall_s())
        text = f"copied {readable(build)} from node {source.name} to node {node.name}: {size_text(done.sent_bytes)}"
        if done.setback:
            text += f". That is the whole image: {done.setback}"
        await self._event_log.announce(f"cluster/{self._cluster}", "BuildCopied", text)

    async def _note_layers(self, node: Node, done: ImageCopy) -> None:
        """Record a copy before the next tag of its image has its turn, which then finds all layers present."""
        if done.sent_bytes:
            copied = CopiedBuild(self._clock.wall_s(), done.layers)
            await self._records.add(node.id, done.build, copied, {*done.held, done.build})

    async def _copy(self, source: Node, node: Node, build: str) -> ImageCopy:
        copy = self._copies[node.id, build]
        copy.source_id = source.id
        engines = await self._engine_of(self._cluster, source), await self._engine_of(self._cluster, node)
        copy.work = ImageCopy(build, *engines, self._records.of(node.id), self._exports)
        try:
            async with asyncio.timeout(None) as copy.stop:
                await copy.work.run()
        except TimeoutError:
            raise UnavailableError(f"node {source.name} or {node.name} went down during the copy") from None
        finally:
            copy.stop = None
        return copy.work

    def _source_of(self, node: Node, build: str) -> Node:
        """Choose the node to copy from. Each attempt takes the next one, since the fault may be the source's.

        The builder comes first. The nodes have its blobs, and another engine compresses the same layers differently.
        """
        holders = self.spread().holders(build)
        sources = [holding.node for holding in holders if not holding.error]
        if not sources:
            raise UnavailableError(holders[0].error if holders else "no node has it any more")
        sources.sort(key=lambda source: self._has_copy(source, build))
        failure = self._failures.get((node.id, build))
        return sources[(failure.attempts if failure else 0) % len(sources)]

    def _has_copy(self, node: Node, build: str) -> bool:
        """Whether the node has got the build's image by a copy, under any of its names."""
        ids = self._tags[node.id].ids
        return any(name in ids and ids[name] == ids.get(build) for name in self._records.of(node.id).builds)
