"""Lists the files of containers, volumes and images, and copies them into volumes, through the Engine's archives."""

import posixpath
import tarfile
import uuid
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager, suppress
from functools import partial
from urllib.parse import quote

import msgspec

from skep.docker.archives import LISTED_BYTES_MAX, ArchiveReader, open_archive, require_readable
from skep.docker.connection import LIST_BYTES_MAX, Connection
from skep.docker.data_volumes import MOUNT, create_helper
from skep.docker.fill_archives import FillArchive
from skep.model.databases.databases import is_within
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.json import JsonObject
from skep.model.unsaved import SQLITE_HEADER, FillPart, FillSize, LeftOut, ListedFile, Listing
from skep.model.volumes.owners import ImageFile, OwnedFile, VolumeOwners
from skep.piping import pipe
from skep.ports import Engine

OWNERS_BYTES_MAX = 256 * 2**20
"""The part of a volume that is read for its permissions. An archive has them only between the files' contents."""

_TEXT_BYTES_MAX = 2**20
_LINKS_MAX = 8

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
        if not await self._exists(volume):
            return True
        async with self._open_volume(volume, MOUNT) as reader:
            await reader.next()
            return await reader.next() is None

    async def owners(self, volume: str, subpath: str = "") -> VolumeOwners:
        if not await self._exists(volume):
            return VolumeOwners()
        first: dict[OwnedFile, OwnedFile] = {}
        count = 0
        async with self._open_volume(volume, posixpath.normpath(f"{MOUNT}/{subpath}")) as reader:
            while info := await reader.next():
                count += 1
                if info.isdir() or info.isreg():
                    first.setdefault(_owned("", info), _owned(info.name.partition("/")[2] or ".", info))
                if reader.read_bytes + info.size > OWNERS_BYTES_MAX:
                    return VolumeOwners(tuple(first.values()), is_whole=False)
        return VolumeOwners(tuple(first.values()), is_empty=count == 1)

    async def _exists(self, volume: str) -> bool:
        return any(other.name == volume for other in await self._engine.volumes({}))

    @asynccontextmanager
    async def _open_volume(self, volume: str, path: str) -> AsyncIterator[ArchiveReader]:
        """Read a volume through a helper that has it at MOUNT. This keeps no container of a service waiting."""
        helper = f"{volume}.reader-{uuid.uuid4().hex[:8]}"
        try:
            await create_helper(self._engine, helper, volume, {})
            async with open_archive(self._engine, helper, path) as reader:
                yield reader
        finally:
            await self._engine.remove_container(helper)

    async def image_files(self, image: str, paths: Collection[str]) -> Mapping[str, ImageFile]:
        helper = f"skep-image-reader-{uuid.uuid4().hex[:8]}"
        body: JsonObject = {"Image": image, "Entrypoint": ["unused"], "HostConfig": {"NetworkMode": "none"}}
        try:
            await self._engine.create_container(helper, body)
            found = {path: await self._image_file(helper, path) for path in paths}
        finally:
            await self._engine.remove_container(helper)
        return {path: file for path, file in found.items() if file}

    async def _image_file(self, helper: str, path: str) -> ImageFile | None:
        with suppress(NotFoundError):
            for _ in range(_LINKS_MAX):
                async with open_archive(self._engine, helper, path) as reader:
                    if (info := await reader.next()) is None:
                        break
                    if not info.issym():
                        content = await reader.start(min(info.size, _TEXT_BYTES_MAX))
                        return ImageFile(_owned(".", info), content.decode(errors="replace"))
                path = posixpath.join(posixpath.dirname(path), info.linkname)
        return None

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


def _owned(path: str, info: tarfile.TarInfo) -> OwnedFile:
    return OwnedFile(path, info.uid, info.gid, info.mode & 0o777, info.isdir())


def _filler(volume: str) -> str:
    return f"{volume}.filler"


def _trier(volume: str) -> str:
    """The name of the helper whose anonymous volume has the trial copy, and is removed with it."""
    return f"{volume}.trial"
