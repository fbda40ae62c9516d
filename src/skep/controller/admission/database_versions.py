"""Reads the versions of databases before and after a change.

`planner/volume_backups/database_upgrades.py` compares them.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field

from skep.controller.loop.observations import Observations
from skep.controller.node_facts.database_images import DatabaseImages, settled_reference
from skep.controller.state.image_digests import pinned
from skep.controller.state.revisions import stopped_by
from skep.controller.state.specs import SpecCatalog
from skep.controller.volume_pins import Pins
from skep.model.databases.database_images import names_version
from skep.model.docker.images import unaliased
from skep.model.spec import WorkloadSpec
from skep.model.stacks.risks import Risk
from skep.planner.volume_backups.database_files import database_of
from skep.planner.volume_backups.database_upgrades import (
    DatabaseImage,
    DeployedDatabase,
    can_move,
    moving_tag_risks,
    version_risks,
)
from skep.planner.volumes.databases import possible_database_volumes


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
    pins: Pins
    images: DatabaseImages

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
            proven = await self.images.running(cluster, old.name, old.image, live)
        elif record.settled_image_spec:
            settled = settled_reference(record)
            proven = await self.images.running(cluster, old.name, record.settled_image_spec, settled)
        document = await self.catalog.get(new.key)
        database = DeployedDatabase(
            old,
            declared=await self.images.running(cluster, old.name, old.image, declared),
            live=DatabaseImage(live, live),
            proven=proven,
            is_stopped=bool(document and stopped_by(document)),
        )
        return [*version_risks(volume, database, new, await self.images.held(cluster, new.image, reference))]


def _database(volume: str, specs: Sequence[WorkloadSpec]) -> WorkloadSpec | None:
    possible = (spec for spec in specs if volume in possible_database_volumes(spec))
    return database_of(volume, specs) or next(possible, None)


def _may_get_container(old: WorkloadSpec, new: WorkloadSpec) -> bool:
    return old.stack.body != new.stack.body if old.stack and new.stack else old != new
