"""Goes through the images of a node, and removes those that `planner/disks/images.py` lets go.

A sweep stores nothing. Each removal is complete in itself, so the next sweep continues after a crash.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator, Callable
from dataclasses import dataclass
from urllib.parse import urlsplit

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.clusters.topology import unplaced
from skep.controller.disks.needs import StoredNeeds
from skep.controller.operations.node_engines import NodeEngines
from skep.controller.status.replica_views import names_of
from skep.model.cleaning import HeldImage, ImageView, Keep, Need
from skep.model.engine import ClusterKind, Node
from skep.model.errors import ConflictError, NotFoundError, RefusedError, UnavailableError
from skep.model.images import registry_host
from skep.model.lookups import LookupFailure, RegistryError
from skep.planner.disks import images
from skep.ports import Engine


@dataclass(frozen=True, slots=True)
class Site:
    """A Swarm's `node`, or a plain Engine, whose `id` is its source."""

    cluster: str
    id: str
    name: str
    node: Node | None = None


class Registries:
    """Shares the lookups of one cleaning between the nodes, because registries limit the requests of a client.

    `login_for` returns a client's login for an image, or None for the login of skep's host.
    """

    def __init__(self, login_for: Callable[[str], str | None]) -> None:
        self._login_for = login_for
        self._digests: dict[str, str] = {}
        self._turns: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._silent: dict[tuple[str, str], RegistryError] = {}

    async def ask(self, engine: Engine, reference: str) -> str | RegistryError:
        """The digest, or "" if the registry has no such image. No engine waits twice for a silent registry."""
        host = registry_host(reference)
        if silence := self._silent.get((engine.endpoint, host)):
            return RegistryError(silence.failure, f"{host} does not respond")
        key = f"{engine.endpoint} {reference}" if _is_loopback(host) else reference
        async with self._turns[key]:
            if key not in self._digests:
                try:
                    found = await engine.pin_image(reference, self._login_for(reference), insist=True)
                except RegistryError as error:
                    if error.failure is LookupFailure.SILENT:
                        self._silent[engine.endpoint, host] = error
                    return error
                self._digests[key] = found.reference.partition("@")[2] if found else ""
            return self._digests[key]


def _is_loopback(host: str) -> bool:
    """Each node may have another registry there."""
    name = urlsplit(f"//{host}").hostname or ""
    return name in ("localhost", "::1") or name.startswith("127.")


@dataclass(frozen=True, slots=True)
class Sweeps:
    """Finds the nodes of a cluster, and sweeps them."""

    clusters: ClusterRegistry
    static: StaticClusters
    engines: NodeEngines
    stored: StoredNeeds

    async def sites(self, cluster: str) -> list[Site]:
        """All nodes or engines in any state, sorted by name."""
        if why := unplaced(cluster, await self.clusters.names()):
            raise NotFoundError(why)
        sight = await self.static.snapshot(cluster) if self.static.has(cluster) else None
        if sight and sight.kind is ClusterKind.CLASSIC:
            raise RefusedError(f"cluster {cluster} is a classic Swarm. Cleaning needs Swarm mode or plain Engines")
        if sight and sight.kind is ClusterKind.ENGINE:
            names = names_of(sight)
            found = [Site(cluster, one.source, names.get(one.source, one.source)) for one in sight.engines]
        else:
            found = [
                Site(cluster, one.id, one.name, one) for one in await (await self.clusters.manager(cluster)).nodes()
            ]
        return sorted(found, key=lambda site: (site.name, site.id))

    async def sweep(self, site: Site, registries: Registries, *, dry_run: bool = False) -> AsyncGenerator[ImageView]:
        """Yield each image, oldest first, once it is kept or removed. The caller may stop at any image."""
        engine = await self._engine(site)
        held = images.oldest_first(await engine.images())
        needs = await self._needs(site, engine)
        answers: dict[str, str | RegistryError] = {}
        for image in held:
            is_current = dry_run
            while isinstance(kept := images.decide(image, needs, answers), images.Lookup) or not (kept or is_current):
                if isinstance(kept, images.Lookup):
                    answers[kept.reference] = await registries.ask(engine, kept.reference)
                    is_current = dry_run
                else:  # a deploy may have begun meanwhile
                    needs = await self._needs(site, engine)
                    is_current = True
            yield images.image_view(image, kept if kept or dry_run else await _remove(engine, image))

    async def _engine(self, site: Site) -> Engine:
        if site.node is None:
            return self.static.engine(site.cluster, site.id)
        engine = await self.engines.of_node(site.cluster, site.node)
        if (await engine.info()).node_id != site.id:
            raise RefusedError(f"{engine.endpoint} is not the engine of node {site.name}. Check node_endpoint")
        return engine

    async def _needs(self, site: Site, engine: Engine) -> list[Need]:
        """The specs are read last, because a deploy begins there."""
        needs = list(images.container_needs(await engine.containers({})))
        if site.node:
            try:
                needs += images.service_needs(await (await self.clusters.manager(site.cluster)).services())
            except UnavailableError:
                self.clusters.doubt(site.cluster)
                raise
        return images.by_reason([*needs, *await self.stored.all()])


async def _remove(engine: Engine, image: HeldImage) -> Need | None:
    """Returns the engine's reason if the image stays."""
    try:
        await engine.remove_image(image)
    except ConflictError as error:
        return Need(image.id, Keep.REFUSED, str(error))
    return None
