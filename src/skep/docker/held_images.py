"""Lists an engine's images, checks their layers, and removes one without force. Measures and frees its disk."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from urllib.parse import quote

from msgspec import Struct

from skep.docker.connection import Connection, Lane
from skep.model.disks.cleaning import HeldImage
from skep.model.docker.swarm_errors import is_out_of_space
from skep.model.errors import ConflictError, NotFoundError, SkepError, UnavailableError

PRUNE_TIMEOUT_S = 600.0
"""The engine responds only once it has deleted all files, and a cache may have millions."""

_KEEP_PARENTS = [("noprune", "1")]
"""By default, the engine also removes untagged parents, which may be local builds."""


class _Names(Struct, rename="pascal"):
    """An image's ID and names, as the engine lists them."""

    id: str
    repo_tags: list[str] | None = None
    repo_digests: list[str] | None = None

    @property
    def tags(self) -> tuple[str, ...]:
        """The names with a tag. The containerd store also lists digests here."""
        return _sorted(name for name in self.repo_tags or () if "@" not in name)

    @property
    def digests(self) -> tuple[str, ...]:
        names = (self.repo_digests or []) + (self.repo_tags or [])
        return _sorted(name for name in names if "@" in name)


class _Listed(_Names):
    """An item of GET /images/json. `shared_size` is negative if the engine does not report it."""

    created: int = 0
    size: int = 0
    shared_size: int = -1


class _Manifest(Struct, rename="pascal"):
    """An image's manifest for one platform, or an attestation. It is `available` if all its blobs are present."""

    kind: str = ""
    available: bool = False


class _Driver(Struct, rename="pascal"):
    name: str = ""


class _Storage(Struct, rename="pascal"):
    """GET /images/NAME/json?manifests=1. Only the containerd store has manifests, from API 1.48 on."""

    manifests: list[_Manifest] | None = None
    graph_driver: _Driver | None = None


class _StoreInfo(Struct, rename="pascal"):
    """GET /info."""

    driver_status: list[list[str]] | None = None

    @property
    def is_containerd(self) -> bool:
        return ["driver-type", "io.containerd.snapshotter.v1"] in (self.driver_status or ())


class _CacheRecord(Struct, rename="pascal"):
    """A part of the build cache. A `shared` one is also a layer of an image."""

    type: str = ""
    size: int = 0
    in_use: bool = False
    shared: bool = False

    @property
    def is_prunable(self) -> bool:
        """Whether a prune without `all` removes it."""
        return not (self.in_use or self.shared or self.type in ("internal", "frontend"))


class _VolumeUsage(Struct, rename="pascal"):
    """The usage of a volume. `size` is negative for one of another driver."""

    size: int = -1


class _MeasuredVolume(Struct, rename="pascal"):
    name: str
    usage_data: _VolumeUsage | None = None


class _DiskUsage(Struct, rename="pascal"):
    volumes: list[_MeasuredVolume] | None = None
    build_cache: list[_CacheRecord] | None = None


class _Pruned(Struct, rename="pascal"):
    space_reclaimed: int = 0


def _sorted(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted({name for name in names if "<none>" not in name}))


def _repository(name: str) -> str:
    """The name as the engine spells it, without its tag or digest."""
    return name.partition("@")[0] if "@" in name else name.rpartition(":")[0]


class HeldImageCalls:
    """The calls that examine and remove an engine's images."""

    def __init__(self, connection: Connection) -> None:
        self._http = connection

    async def images(self) -> Sequence[HeldImage]:
        listed = await self._http.read("list images", "images/json", list[_Listed], [("shared-size", "1")])
        own_bytes = {item.id: max(0, item.size - item.shared_size) for item in listed if item.shared_size >= 0}
        by_id = {
            item.id: HeldImage(item.id, item.tags, item.digests, item.created, item.size, own_bytes.get(item.id))
            for item in listed
        }
        return list(by_id.values())

    async def has_all_layers(self, image: str) -> bool | None:
        """The classic store has no image without its layers. Its usual driver has a name that containerd lacks."""
        path = f"images/{quote(image)}/json"
        try:
            stored = await self._http.read(f"inspect image {image}", path, _Storage, [("manifests", "1")])
        except NotFoundError:
            return False
        if stored.manifests:
            return any(manifest.available for manifest in stored.manifests if manifest.kind == "image")
        if stored.graph_driver and stored.graph_driver.name == "overlay2":
            return True
        info = await self._http.read("read the engine info", "info", _StoreInfo)
        return None if info.is_containerd else True

    async def untag_image(self, name: str) -> None:
        await self._remove(f"remove the name {name}", name, 1)

    async def build_cache_bytes(self) -> int:
        """Engine 20.10 ignores `type`, and also measures its volumes, which may exceed the time limit."""
        query = [("type", "build-cache")]
        usage = await self._http.read("measure the build cache", "system/df", _DiskUsage, query, lane=Lane.WAIT)
        return sum(record.size for record in usage.build_cache or () if record.is_prunable)

    async def volume_bytes(self) -> Mapping[str, int]:
        query = [("type", "volume")]
        usage = await self._http.read("measure the volumes", "system/df", _DiskUsage, query, lane=Lane.WAIT)
        sizes = {volume.name: volume.usage_data.size for volume in usage.volumes or () if volume.usage_data}
        return {name: size for name, size in sizes.items() if size >= 0}

    async def prune_build_cache(self) -> int:
        """The layers of the engine's images stay in the cache, since their removal would free nothing."""
        pruned = await self._http.create(
            "prune the build cache", "build/prune", _Pruned, body={}, timeout_s=PRUNE_TIMEOUT_S, lane=Lane.WAIT
        )
        return pruned.space_reclaimed

    async def remove_image(self, image: HeldImage) -> None:
        """Remove an image without force. Raises ConflictError if its tags have changed since it was listed.

        Without force, an engine removes an ID only if it has at most one tag and one repository. So the other names go
        first, and the tags return if the image stays.
        """
        if (now := await self._names(image.id)) is None:
            return
        what = f"remove image {image.id.removeprefix('sha256:')[:12]}"
        names = (*now.tags, *now.digests)
        if now.tags != image.tags:
            raise ConflictError(f"could not {what} on {self._http.endpoint}: its tags have just changed")
        other_digests = [digest for digest in now.digests if _repository(digest) != _repository(names[0])]
        spare = [*now.tags[1:], *other_digests]
        try:
            for name in spare:
                if (named := await self._names(name)) and named.id == image.id:
                    await self._remove(what, name, 1)
            await self._remove(what, image.id, len(names))
        except SkepError:
            with suppress(SkepError):
                await self._restore_tags(image.id, now.tags[1:])
            raise

    async def _remove(self, what: str, image: str, names: int) -> None:
        """Remove a name or an ID, with up to `names` further attempts if the disk is full.

        On a disk without a free block, the engine drops a name and then fails to save its list of names.

        Each attempt drops one, and the attempt after the last name frees the layers.
        """
        try:
            await self._http.remove(what, f"images/{quote(image)}", _KEEP_PARENTS)
        except UnavailableError as error:
            if not (names and is_out_of_space(str(error))):
                raise
            await self._remove(what, image, names - 1)

    async def _restore_tags(self, id: str, tags: Sequence[str]) -> None:
        for name in tags:
            if await self._names(name) is None:
                query = [("repo", _repository(name)), ("tag", name.rpartition(":")[2])]
                await self._http.act(f"tag image {name}", "POST", f"images/{id}/tag", query)

    async def _names(self, image: str) -> _Names | None:
        try:
            return await self._http.read(f"inspect image {image}", f"images/{quote(image)}/json", _Names)
        except NotFoundError:
            return None
