"""Reads the versions of databases before and after a change. `planner/backups/database_upgrades.py` compares them."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.loop.observations import Observations
from skep.controller.repository.image_digests import pinned
from skep.controller.repository.revisions import stopped_by
from skep.controller.repository.specs import SpecCatalog
from skep.controller.volume_pins import Pins
from skep.controller.workloads.backend import CONTAINER_CLUSTERS
from skep.model.database_images import names_version, official_twin
from skep.model.engine import Node
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, RejectedError, UnavailableError
from skep.model.images import is_id, same_image, unaliased
from skep.model.risks import Risk
from skep.model.spec import WorkloadSpec
from skep.planner.backups.database_files import database_of
from skep.planner.backups.database_upgrades import (
    DatabaseImage,
    DeployedDatabase,
    can_move,
    moving_tag_risks,
    version_risks,
)
from skep.planner.volumes.databases import possible_database_volumes
from skep.ports import Engine

ASK_S = 5.0
"""The time for one question to all nodes. The answers that have arrived by then count."""

_NO_ANSWER = (NotFoundError, NotReadyError, RefusedError, RejectedError, UnavailableError, TimeoutError)
_SERVICE_LABEL = "com.docker.swarm.service.name"


@dataclass(frozen=True, slots=True)
class DatabaseChange:
    """The `wanted` workloads of a request, and their surroundings.

    live: the images of the Swarm's services, by name.
    unmanaged: the services that the request adopts.
    choose: the reference that a workload's tag would be pinned to, or "" if its pin stays.
    """

    cluster: str
    wanted: Sequence[WorkloadSpec]
    live: Mapping[str, str] = field(default_factory=dict)
    unmanaged: Sequence[WorkloadSpec] = ()
    choose: Callable[[WorkloadSpec], Awaitable[str]] | None = None


@dataclass(frozen=True, slots=True)
class DatabaseVersions:
    """Finds the databases that cannot read their files. Nodes are asked only if a tag names no version."""

    catalog: SpecCatalog
    observations: Observations
    clusters: ClusterRegistry
    static: StaticClusters
    pins: Pins
    engine_of: Callable[[str, Node], Awaitable[Engine]]

    async def risks(self, change: DatabaseChange) -> list[Risk]:
        """A database is known by its volume, since its service may get another name in the same change."""
        volumes = sorted({volume for spec in change.wanted for volume in possible_database_volumes(spec)})
        before = [*await self.pins.declared(change.cluster), *change.unmanaged] if volumes else []
        risks: list[Risk] = []
        for volume in volumes:
            new = _database(volume, change.wanted)
            assert new is not None
            old = _database(volume, [spec for spec in before if spec.name == new.name]) or _database(volume, before)
            risks += await self._of_change(change, volume, old, new) if old else moving_tag_risks(new)
        return risks

    async def _of_change(self, change: DatabaseChange, volume: str, old: WorkloadSpec, new: WorkloadSpec) -> list[Risk]:
        cluster = change.cluster
        record = await self.observations.record(old.key)
        live = change.live.get(old.name, "")
        is_adopted = old in change.unmanaged
        declared = live if is_adopted else unaliased(pinned(record, old.image))
        chosen = await change.choose(new) if change.choose and not names_version(new.image) else ""
        reference = unaliased(chosen or pinned(record, new.image))
        # A tag without a digest can move on the node itself. A new container then gets the other image.
        if reference in (declared, live) and not (can_move(reference) and _may_get_container(old, new)):
            return []
        proven = None
        if is_adopted:
            proven = await self._running(cluster, old.name, old.image, live)
        elif record.settled_image_spec:
            settled = record.settled_image_id or unaliased(record.settled_image) or record.settled_image_spec
            proven = await self._running(cluster, old.name, record.settled_image_spec, settled)
        document = await self.catalog.get(new.key)
        database = DeployedDatabase(
            old,
            declared=await self._running(cluster, old.name, old.image, declared),
            live=DatabaseImage(live, live),
            proven=proven,
            is_stopped=bool(document and stopped_by(document)),
        )
        return [*version_risks(volume, database, new, await self._held(cluster, new.image, reference))]

    # --- Nodes

    async def _running(self, cluster: str, service: str, tag: str, reference: str) -> DatabaseImage:
        """An image that a service has got. If its name can move, only a container tells which image that was."""
        if names_version(tag) or not can_move(reference):
            return await self._held(cluster, tag, reference)

        async def twins(engine: Engine) -> list[str]:
            containers = await engine.containers({_SERVICE_LABEL: service})
            running = (container for container in containers if container.state == "running")
            # An engine lists a container's image by its ID once the tag has moved on.
            ids = [one.image_id for one in running if is_id(one.image) or same_image(unaliased(one.image), tag)]
            return [twin for id in ids for twin in await _twins(engine, id)]

        return DatabaseImage(tag, reference, _agreed(await self._ask(cluster, twins)))

    async def _held(self, cluster: str, tag: str, reference: str) -> DatabaseImage:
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


def _database(volume: str, specs: Sequence[WorkloadSpec]) -> WorkloadSpec | None:
    possible = (spec for spec in specs if volume in possible_database_volumes(spec))
    return database_of(volume, specs) or next(possible, None)


def _may_get_container(old: WorkloadSpec, new: WorkloadSpec) -> bool:
    return old.stack.body != new.stack.body if old.stack and new.stack else old != new


async def _twins(engine: Engine, reference: str) -> list[str]:
    """The official twin of the engine's copy of an image, if it has a copy."""
    image = await engine.image(reference)
    return [official_twin(image.variables)] if image else []


def _agreed(twins: Sequence[str]) -> str:
    return twins[0] if len({*twins}) == 1 else ""
