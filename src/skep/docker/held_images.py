"""Lists an engine's images with their sizes, and removes one without force."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from urllib.parse import quote

from msgspec import Struct

from skep.docker.connection import Connection
from skep.model.cleaning import HeldImage
from skep.model.errors import ConflictError, NotFoundError, SkepError, UnavailableError
from skep.model.swarm_errors import is_out_of_space

_KEEP_PARENTS = [("noprune", "1")]
"""By default, the engine also removes untagged parents, which may be local builds."""


class _Names(Struct, rename="pascal"):
    id: str
    repo_tags: list[str] | None = None
    repo_digests: list[str] | None = None

    @property
    def tags(self) -> tuple[str, ...]:
        """The containerd store also lists digests here."""
        return _sorted(one for one in self.repo_tags or () if "@" not in one)

    @property
    def digests(self) -> tuple[str, ...]:
        return _sorted(one for one in (*(self.repo_digests or ()), *(self.repo_tags or ())) if "@" in one)


class _Listed(_Names):
    created: int = 0
    size: int = 0
    shared_size: int = -1


def _sorted(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted({name for name in names if "<none>" not in name}))


def _repository(name: str) -> str:
    """The name as the engine spells it, without its tag or digest."""
    return name.partition("@")[0] if "@" in name else name.rpartition(":")[0]


class HeldImageCalls:
    """The calls that a cleaning needs."""

    def __init__(self, connection: Connection) -> None:
        self._http = connection

    async def images(self) -> Sequence[HeldImage]:
        listed = await self._http.read("list images", "images/json", list[_Listed], [("shared-size", "1")])
        own = {one.id: max(0, one.size - one.shared_size) for one in listed if one.shared_size >= 0}
        found = (HeldImage(one.id, one.tags, one.digests, one.created, one.size, own.get(one.id)) for one in listed)
        return list({one.id: one for one in found}.values())

    async def remove_image(self, image: HeldImage) -> None:
        """Without force, an engine removes an ID only if it has at most one tag and one repository. So the other names
        go first, and the tags return if the image stays."""
        if (now := await self._names(image.id)) is None:
            return
        what = f"remove image {image.id.removeprefix('sha256:')[:12]}"
        names = (*now.tags, *now.digests)
        if now.tags != image.tags:
            raise ConflictError(f"could not {what} on {self._http.endpoint}: its tags have just changed")
        spare = [*now.tags[1:], *(one for one in now.digests if _repository(one) != _repository(names[0]))]
        try:
            for name in spare:
                if (named := await self._names(name)) and named.id == image.id:
                    await self._remove(what, name, 1)
            await self._remove(what, image.id, len(names))
        except SkepError:
            with suppress(SkepError):
                await self._restore(image.id, now.tags[1:])
            raise

    async def _remove(self, what: str, image: str, names: int) -> None:
        """On a disk without a free block, the engine drops a name and then fails to save its list of names.

        Each attempt drops one, and the attempt after the last name frees the layers.
        """
        try:
            await self._http.remove(what, f"images/{quote(image)}", _KEEP_PARENTS)
        except UnavailableError as error:
            if not (names and is_out_of_space(str(error))):
                raise
            await self._remove(what, image, names - 1)

    async def _restore(self, id: str, tags: Sequence[str]) -> None:
        for name in tags:
            if await self._names(name) is None:
                query = [("repo", _repository(name)), ("tag", name.rpartition(":")[2])]
                await self._http.act(f"tag image {name}", "POST", f"images/{id}/tag", query)

    async def _names(self, image: str) -> _Names | None:
        try:
            return await self._http.read(f"inspect image {image}", f"images/{quote(image)}/json", _Names)
        except NotFoundError:
            return None
