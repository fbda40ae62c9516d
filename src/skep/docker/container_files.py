"""Lists the files of containers, and copies them into volumes, through the Engine's archives."""

import posixpath
import uuid
from collections.abc import Collection, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial
from urllib.parse import quote

import msgspec

from skep.docker.archives import LISTED_BYTES_MAX, open_archive, require_readable
from skep.docker.connection import LIST_BYTES_MAX, Connection
from skep.docker.data_volumes import MOUNT, create_helper
from skep.docker.fill_archives import FillArchive
from skep.model.databases.databases import is_within
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.unsaved import SQLITE_HEADER, FillPart, FillSize, LeftOut, ListedFile, Listing
from skep.piping import pipe
from skep.ports import Engine

_ADDED = 1
_DELETED = 2


class _Change(msgspec.Struct, rename="pascal"):
    path: str
    kind: int


class DockerContainerFiles:
    """Implements `ports.ContainerFileAccess` for one engine."""

    def __init__(self, engine: Engine, connection: Connection) -> None:
        self._engine = engine
        self._http = connection

    async def changes(self, container: str) -> Mapping[str, bool]:
        what = f"list the changes of container {container}"
        text = await self._http.raw(what, f"containers/{quote(container)}/changes", (), LIST_BYTES_MAX)
        try:
            changes = msgspec.json.decode(text, type=list[_Change] | None)
        except msgspec.DecodeError as error:
            raise UnavailableError(f"could not {what} on {self._http.endpoint}: {error}") from error
        return {change.path: change.kind == _ADDED for change in changes or () if change.kind != _DELETED}

    async def listing(self, container: str, path: str, skipped: Collection[str] = ()) -> Listing:
        try:
            return await self._list(container, path, skipped)
        except NotFoundError:
            await require_readable(self._engine, container)
            return Listing()

    async def _list(self, container: str, path: str, skipped: Collection[str]) -> Listing:
        files = []
        async with open_archive(self._engine, container, path) as reader:
            while info := await reader.next():
                own = posixpath.normpath(posixpath.join(posixpath.dirname(path), info.name))
                if info.isreg() and not any(is_within(own, folder) for folder in skipped):
                    is_sqlite = await reader.start(len(SQLITE_HEADER)) == SQLITE_HEADER
                    files.append(ListedFile(own, info.size, info.mtime, is_sqlite))
                if reader.read_bytes + info.size > LISTED_BYTES_MAX:
                    return Listing(tuple(files), is_whole=False)
        return Listing(tuple(files))

    async def is_empty(self, volume: str) -> bool:
        if all(other.name != volume for other in await self._engine.volumes({})):
            return True
        helper = f"{volume}.reader-{uuid.uuid4().hex[:8]}"
        try:
            await create_helper(self._engine, helper, volume, {})
            async with open_archive(self._engine, helper, MOUNT) as reader:
                await reader.next()
                return await reader.next() is None
        finally:
            await self._engine.remove_container(helper)

    async def measure(self, parts: Sequence[tuple[Engine, FillPart]], limit_bytes: int) -> FillSize:
        archive = FillArchive(parts)
        async with aclosing(archive.chunks()) as chunks:
            async for _ in chunks:
                if archive.size.size_bytes > limit_bytes:
                    break
        return archive.size

    async def trial(self, volume: str, parts: Sequence[tuple[Engine, FillPart]]) -> None:
        await create_helper(self._engine, _trier(volume), "", {})
        await self._unpack(FillArchive(parts), _trier(volume))

    async def discard_trial(self, volume: str) -> None:
        await self._engine.remove_container(_trier(volume))

    async def fill(
        self, volume: str, labels: Mapping[str, str], parts: Sequence[tuple[Engine, FillPart]]
    ) -> Sequence[LeftOut]:
        archive = FillArchive(parts, compares=True)
        await create_helper(self._engine, _filler(volume), volume, labels)
        await self._unpack(archive, _filler(volume))
        await self._engine.remove_container(_filler(volume))
        return archive.left_out

    async def discard(self, volume: str) -> None:
        await self._engine.remove_container(_filler(volume))
        await self._engine.remove_volume(volume)

    async def _unpack(self, archive: FillArchive, helper: str) -> None:
        """An open archive would keep its container locked, so it is closed after a failure too."""
        chunks = archive.chunks()
        try:
            await pipe(chunks, partial(self._engine.put_files, helper, "/"))
        finally:
            with suppress(RuntimeError):  # the upload is still reading it, and its cancellation closes it
                await chunks.aclose()


def _filler(volume: str) -> str:
    return f"{volume}.filler"


def _trier(volume: str) -> str:
    """The name of the helper whose anonymous volume has the trial copy, and is removed with it."""
    return f"{volume}.trial"
