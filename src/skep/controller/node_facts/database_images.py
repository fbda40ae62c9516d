"""Asks the nodes' engines for the real version of a database's image, if its name tells none, as `mysql:8`.

The answer is a *twin*: the official image of that version, such as `mysql:8.4`. It is empty if the version is unknown.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.loop.observations import Observations
from skep.controller.state.image_digests import pinned
from skep.controller.workloads.backend import CONTAINER_CLUSTERS
from skep.model.databases.database_images import names_version, official_twin
from skep.model.docker.engine import Node
from skep.model.docker.images import is_id, same_image, unaliased
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, RejectedError, UnavailableError
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.state import Record
from skep.model.volume_backups.transfers import TransferItem
from skep.planner.volume_backups.database_files import SavedFiles, database_of
from skep.planner.volume_backups.database_upgrades import (
    DatabaseImage,
    can_move,
)
from skep.ports import Engine

ASK_S = 5.0
"""The time for one question to all nodes. The answers that have arrived by then count."""

_NO_ANSWER = (NotFoundError, NotReadyError, RefusedError, RejectedError, UnavailableError, TimeoutError)
_SERVICE_LABEL = "com.docker.swarm.service.name"


@dataclass(frozen=True, slots=True)
class DatabaseImages:
    """Finds the twins of images for deploys, backups and restores."""

    observations: Observations
    clusters: ClusterRegistry
    static: StaticClusters
    engine_of: Callable[[str, Node], Awaitable[Engine]]

    # --- Backups and restores

    async def with_twin(self, cluster: str, item: TransferItem, specs: Sequence[WorkloadSpec]) -> TransferItem:
        """Give an item the twin of the image that has written its database, if it holds one."""
        spec = database_of(item.volume, specs)
        if spec is None:
            return item
        record = await self.observations.record(spec.key)
        images = [await self.running(cluster, spec.name, item.image, item.image)]
        if can_move(item.image) and same_image(item.image, record.settled_image_spec):  # it may have no container now
            images.append(await self.running(cluster, spec.name, item.image, settled_reference(record)))
        return replace(item, twin=_agreed([image.twin for image in images if image.twin]))

    async def unreadable(self, cluster: str, saved: Iterable[SavedFiles]) -> list[SavedFiles]:
        """Those of the saved files that their server may not read, with the twins that the nodes know."""
        judged = [await self._with_twins(cluster, files) for files in saved]
        return [files for files in judged if not files.are_readable]

    async def _with_twins(self, cluster: str, files: SavedFiles) -> SavedFiles:
        """Add the reader's twin. If the snapshot records none, a node may still have the very image that wrote it."""
        if not files.writer_twin and not can_move(files.writer):
            files = replace(files, writer_twin=(await self.held(cluster, files.writer, files.writer)).twin)
        record = await self.observations.record(Key(Kind.WORKLOAD, files.service))
        # A stopped service still shows its earlier digest after a pull, and the spec of a plain Engine shows none.
        references = {files.reader, unaliased(pinned(record, files.reader.partition("@")[0]))}
        fixed = sorted(reference for reference in references if not can_move(reference))
        readers = [await self.held(cluster, files.reader, reference) for reference in fixed or [files.reader]]
        return replace(files, reader_twin=_agreed([reader.twin for reader in readers]))

    # --- Nodes

    async def running(self, cluster: str, service: str, tag: str, reference: str) -> DatabaseImage:
        """An image that a service has got. If its name can move, only a container tells which image that was."""
        if names_version(tag) or not can_move(reference):
            return await self.held(cluster, tag, reference)

        async def twins(engine: Engine) -> list[str]:
            containers = await engine.containers({_SERVICE_LABEL: service})
            running = (container for container in containers if container.state == "running")
            # An engine lists a container's image by its ID once the tag has moved on.
            ids = [one.image_id for one in running if is_id(one.image) or same_image(unaliased(one.image), tag)]
            return [twin for id in ids for twin in await _twins(engine, id)]

        return DatabaseImage(tag, reference, _agreed(await self._ask(cluster, twins)))

    async def held(self, cluster: str, tag: str, reference: str) -> DatabaseImage:
        """An image as the nodes have it now."""
        twins = [] if names_version(tag) else await self._ask(cluster, lambda engine: _twins(engine, reference))
        return DatabaseImage(tag, reference, _agreed(twins))

    async def _ask(self, cluster: str, question: Callable[[Engine], Awaitable[list[str]]]) -> list[str]:
        """The answers of all engines of a cluster that respond in time."""
        answers: list[str] = []

        async def ask(place: Node | str) -> None:
            with suppress(*_NO_ANSWER):
                answers.extend(await question(await self._engine(cluster, place)))

        with suppress(*_NO_ANSWER):
            async with asyncio.timeout(ASK_S):
                await asyncio.gather(*map(ask, await self._places(cluster)))
        return answers

    async def _places(self, cluster: str) -> Sequence[Node | str]:
        """The nodes of a Swarm, or the sources of plain Engines."""
        if self.static.has(cluster) and (snapshot := self.static.known(cluster)).kind in CONTAINER_CLUSTERS:
            return [engine.source for engine in snapshot.engines]
        return await (await self.clusters.manager(cluster)).nodes()

    async def _engine(self, cluster: str, place: Node | str) -> Engine:
        return self.static.engine(cluster, place) if isinstance(place, str) else await self.engine_of(cluster, place)


def settled_reference(record: Record) -> str:
    """The most exact name of the last image with which a workload has come up."""
    return record.settled_image_id or unaliased(record.settled_image) or record.settled_image_spec


async def _twins(engine: Engine, reference: str) -> list[str]:
    """The official twin of the engine's copy of an image, if it has a copy."""
    image = await engine.image(reference)
    return [official_twin(image.variables)] if image else []


def _agreed(twins: Sequence[str]) -> str:
    return twins[0] if len({*twins}) == 1 else ""
