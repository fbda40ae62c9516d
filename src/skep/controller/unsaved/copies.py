"""Checks the room for a fill, tries its copy, and makes it. `fills.py` decides when."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from functools import partial

from skep.controller.node_facts.facts import NodeFacts
from skep.controller.unsaved.sources import FillSources
from skep.controller.volume_pins import Pins
from skep.model.disks.disks import DiskUse
from skep.model.docker.engine import Node
from skep.model.doctor.doctor import NoReport
from skep.model.errors import NoRoomError, NotFoundError, NotReadyError, UnavailableError
from skep.model.spec import WorkloadSpec
from skep.model.unsaved import Fill, FillPart, FillSize
from skep.planner.doctor import output, requests
from skep.planner.unsaved import fills, room
from skep.planner.unsaved.fills import Source
from skep.ports import Engine

WRITE_BACK_S = 35.0
"""The time after which Linux has written files to the disk by itself. A fill waits that long if its job cannot run."""

TRIES = 3
"""The tries of a trial. An Engine breaks an archive off if a running container deletes or cuts the file in turn."""


@dataclass(frozen=True, slots=True)
class Copy:
    """The parts that a volume gets, and the nodes that get the volume, each with its engine."""

    volume: str
    parts: Sequence[tuple[Engine, FillPart]]
    targets: Sequence[tuple[Node, Engine]]


@dataclass(frozen=True, slots=True)
class FillCopies:
    """The work of fills on the nodes' engines and disks. It stores nothing."""

    sources: FillSources
    facts: NodeFacts
    pins: Pins

    async def plan(self, cluster: str, fill: Fill, sources: Sequence[Source], specs: Sequence[WorkloadSpec]) -> Copy:
        """The copy from these sources. On a shared file system, one target does for all."""
        nodes = fills.target_nodes(fill, specs, await self._nodes(cluster))
        if not nodes:
            raise NotReadyError("no node can run its services")
        nodes = nodes[:1] if cluster in self.pins.shared else nodes
        targets = [(node, await self.sources.engine(cluster, node)) for node in nodes]
        parts: list[tuple[Engine, FillPart]] = []
        for source in fills.in_order(fill, sources):
            engine = await self.sources.engine(cluster, source.node)
            parts += ((engine, part) for part in fills.parts_of(source))
        return Copy(fill.volume, parts, targets)

    async def try_out(self, cluster: str, copies: Sequence[Copy]) -> None:
        """Check the room, and make all copies in scratch volumes, which are removed again."""
        for _ in range(TRIES - 1):
            with suppress(UnavailableError, NotFoundError):
                return await self._try_out(cluster, copies)
        return await self._try_out(cluster, copies)

    async def _try_out(self, cluster: str, copies: Sequence[Copy]) -> None:
        places = [(copy, engine.container_files) for copy in copies for _, engine in copy.targets]
        for copy, files in places:
            await files.discard_trial(copy.volume)
        await self.require_room(cluster, copies)
        async with AsyncExitStack() as removals:
            for copy, files in places:
                removals.push_async_callback(files.discard_trial, copy.volume)
                await files.trial(copy.volume, copy.parts)

    async def remove_trials(self, cluster: str, volume: str) -> None:
        """Remove the trial copies for a volume, on the nodes that are not down."""
        for node in await self._nodes(cluster):
            if node.state != "down" and (engine := await self.sources.engine_of(cluster, node)):
                await engine.container_files.discard_trial(volume)

    async def require_room(self, cluster: str, copies: Sequence[Copy]) -> None:
        """Raise NoRoomError unless each node has room for all its copies. Only a trial tests an unmeasured disk."""
        nodes = {node.id: node for copy in copies for node, _ in copy.targets}
        disks = await self._disks(cluster, [*nodes])
        limit_bytes = max((disk.size_bytes for disk in disks.values() if isinstance(disk, DiskUse)), default=0)
        needs = dict.fromkeys(nodes, FillSize())
        for copy in copies if limit_bytes else ():
            size = await copy.targets[0][1].container_files.measure(copy.parts, limit_bytes)
            needs |= {node.id: needs[node.id] + size for node, _ in copy.targets}
        if faults := [fault for id, disk in disks.items() if (fault := room.fault(nodes[id].name, disk, needs[id]))]:
            raise NoRoomError(". Also, ".join(faults))

    async def _disks(self, cluster: str, node_ids: Sequence[str]) -> Mapping[str, DiskUse | NoReport]:
        """The disks of the nodes' volumes, by node ID. Empty if the job has no image."""
        if not await self.facts.has_image(cluster):
            return {}
        return await self.facts.read(cluster, node_ids, "disks", requests.disk_job, output.volumes_disk)

    async def flush(self, cluster: str, copy: Copy) -> None:
        """Return once the volume's files are on the disks of its nodes. The Engine does not flush what it unpacks."""
        node_ids = [node.id for node, _ in copy.targets]
        with suppress(TimeoutError):
            async with asyncio.timeout(WRITE_BACK_S):
                job = partial(requests.flush_job, volume=copy.volume)
                results = await self.facts.read(cluster, node_ids, "flush", job, output.flushed)
                if any(results.get(id) is not True for id in node_ids):
                    await self.facts.clock.sleep(WRITE_BACK_S)

    async def discard(self, cluster: str, fill: Fill) -> None:
        """Remove the volume from the nodes on which the unfinished fill has begun to write. It was empty there."""
        for node in await self._nodes(cluster):
            if node.id in fill.node_ids and not fill.has_files:
                await (await self.sources.engine(cluster, node)).container_files.discard(fill.volume)

    async def _nodes(self, cluster: str) -> Sequence[Node]:
        async with self.facts.jobs.manager(cluster) as manager:
            return await manager.nodes()
