"""Goes through the images of a node, and removes those that `planner/disks/images.py` lets go.

A sweep stores nothing. Each removal is complete in itself, so the next sweep continues after a crash.
"""

from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial

from skep.controller.builds.builds import Builds
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.registry_lookups import RegistryLookups
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import unplaced
from skep.controller.disks.needs import StoredNeeds
from skep.controller.operations.node_engines import NodeEngines
from skep.controller.state.stack_transfers import StackTransferRecords
from skep.controller.status.replica_views import names_of
from skep.model.builds.builds import is_build
from skep.model.disks.cleaning import HeldImage, ImageView, Keep, NeededImage
from skep.model.docker.engine import ClusterKind, Node
from skep.model.docker.lookups import RegistryError
from skep.model.errors import ConflictError, NotFoundError, RefusedError, UnavailableError
from skep.planner.disks import images
from skep.planner.disks.builds import awaited, backup_needs, ended_tasks
from skep.ports import Engine


@dataclass(frozen=True, slots=True)
class Site:
    """A place with a disk and images: a Swarm's `node`, or else a plain Engine.

    `id` is the node's ID, or the engine's `source`.
    """

    cluster: str
    id: str
    name: str
    node: Node | None = None


class Scope(Enum):
    """The images that a sweep may remove. `planner/disks/builds.py` says which builds are spare."""

    UNUSED = auto()
    UNUSED_AND_SPARE = auto()
    SPARE = auto()


@dataclass(frozen=True, slots=True)
class ImageSweeper:
    """Finds the nodes of a cluster, and sweeps them."""

    clusters: ClusterRegistry
    static: StaticClusters
    engines: NodeEngines
    stored: StoredNeeds
    builds: Builds
    transfers: StackTransferRecords

    async def sites(self, cluster: str) -> list[Site]:
        """All nodes or engines in any state, sorted by name."""
        if why := unplaced(cluster, await self.clusters.names()):
            raise NotFoundError(why)
        snapshot = await self.static.snapshot(cluster) if self.static.has(cluster) else None
        if snapshot and snapshot.kind is ClusterKind.CLASSIC:
            raise RefusedError(f"cluster {cluster} is a classic Swarm. Cleaning needs Swarm mode or plain Engines")
        if snapshot and snapshot.kind is ClusterKind.ENGINE:
            names = names_of(snapshot)
            sources = [engine.source for engine in snapshot.engines]
            found = [Site(cluster, source, names.get(source, source)) for source in sources]
        else:
            manager = await self.clusters.manager(cluster)
            found = [Site(cluster, node.id, node.name, node) for node in await manager.nodes()]
        return sorted(found, key=lambda site: (site.name, site.id))

    async def sweep(
        self, site: Site, registries: RegistryLookups, scope: Scope, *, dry_run: bool = False
    ) -> AsyncGenerator[ImageView]:
        """Yield each image, oldest first, once it is kept or removed. The caller may stop at any image."""
        engine = await self.engine(site)
        held = images.oldest_first(await engine.images())
        if scope is Scope.SPARE:
            held = [image for image in held if image.tags and all(map(is_build, image.tags))]
        is_tight = scope is not Scope.UNUSED
        read_needs = partial(self._needs, site, engine, held, is_tight=is_tight, dry_run=dry_run)
        needs = await read_needs()
        answers: dict[str, str | RegistryError] = {}
        for image in held:
            # A deploy may begin at any time, so the last thing before a removal is to read the needs again.
            are_needs_fresh = False
            while True:
                decision = images.decide(image, needs, answers)
                if isinstance(decision, images.Lookup):
                    answers[decision.reference] = await registries.ask(engine, decision.reference)
                    are_needs_fresh = False
                elif decision or dry_run or are_needs_fresh:
                    break
                else:
                    needs = await read_needs()
                    are_needs_fresh = True
            reason_to_keep = decision
            if not (reason_to_keep or dry_run):
                reason_to_keep = await _remove(engine, image, is_tight=is_tight)
            yield images.image_view(image, reason_to_keep)

    async def engine(self, site: Site) -> Engine:
        """The site's own engine. Raises RefusedError if a node's endpoint leads to another engine."""
        if site.node is None:
            return self.static.engine(site.cluster, site.id)
        engine = await self.engines.of_node(site.cluster, site.node)
        if (await engine.info()).node_id != site.id:
            raise RefusedError(f"{engine.endpoint} is not the engine of node {site.name}. Check node_endpoint")
        return engine

    async def _needs(
        self, site: Site, engine: Engine, held: Sequence[HeldImage], *, is_tight: bool, dry_run: bool
    ) -> list[NeededImage]:
        """The images that the site's containers, its Swarm's services and all stored specs need, and recent builds.

        The specs are read last, because a deploy begins there.
        """
        containers = await engine.containers({})
        spare = ended_tasks(containers, held) if is_tight else []
        needs = list(images.container_needs(container for container in containers if container not in spare))
        if site.node:
            try:
                manager = await self.clusters.manager(site.cluster)
                needs += images.service_needs(await manager.services())
            except UnavailableError:
                self.clusters.doubt(site.cluster)
                raise
        builds = [tag for image in held for tag in image.tags if is_build(tag)]
        recent = await self.builds.recent(site.cluster, builds, dry_run=dry_run)
        records = self.builds.backup_records.known
        for transfers in self.transfers.all():
            needs += backup_needs(held, transfers, records.get(transfers.stack))
        if not is_tight:
            return images.by_reason([*needs, *recent, *await self.stored.all()])
        needs += awaited(builds, await self.builds.known(site.cluster), self.builds.parts.clock.wall_s())
        own = {stack: record for stack, record in records.items() if record.cluster == site.cluster}
        return images.by_reason([*needs, *await self.stored.when_tight(own)])


async def _remove(engine: Engine, image: HeldImage, *, is_tight: bool) -> NeededImage | None:
    """Remove the image. If the engine refuses, return its reason."""
    holders = ended_tasks(await engine.containers({}), [image]) if is_tight else []
    try:
        for container in holders:
            await engine.remove_container(container.id, keep_volumes=True)
        await engine.remove_image(image)
    except ConflictError as error:
        return NeededImage(image.id, Keep.REFUSED, str(error))
    return None
