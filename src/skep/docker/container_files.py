"""Lists the files of containers, and copies them into volumes, through the Engine's archives.

An archive has a container's merged tree with all its mounts, also after the container has ended. It lacks extended
attributes, and has zeros in the place of holes.
"""

import posixpath
import tarfile
import uuid
from collections.abc import AsyncGenerator, AsyncIterator, Collection, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from functools import partial
from urllib.parse import quote

import msgspec

from skep.docker.archives import END, ArchiveReader, Entry
from skep.docker.connection import LIST_BYTES_MAX, Connection
from skep.docker.data_volumes import MOUNT, create_helper, volume_root
from skep.model.databases.databases import is_within
from skep.model.errors import NotFoundError, RejectedError, UnavailableError
from skep.model.unsaved import SQLITE_COMPANIONS, SQLITE_HEADER, FillPart, ListedFile, Listing
from skep.piping import pipe
from skep.ports import Engine

LISTED_BYTES_MAX = 32 * 2**20
"""A listing reads the files too, and a running container's health checks wait meanwhile."""

_ADDED = 1
_DELETED = 2
_CHUNK_BYTES = 2**18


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
            await _require_readable(self._engine, container)
            return Listing()

    async def _list(self, container: str, path: str, skipped: Collection[str]) -> Listing:
        files = []
        async with _archive(self._engine, container, path) as reader:
            while entry := await reader.next():
                info = entry.info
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
            async with _archive(self._engine, helper, MOUNT) as reader:
                await reader.next()
                return await reader.next() is None
        finally:
            await self._engine.remove_container(helper)

    async def fill(
        self, volume: str, labels: Mapping[str, str], parts: Sequence[tuple[Engine, FillPart]], *, is_repeat: bool
    ) -> None:
        if is_repeat:
            await self.discard(volume)
        helper = _filler(volume)
        await create_helper(self._engine, helper, volume, labels)
        merge = _Merge()
        await pipe(merge.archive(parts), partial(self._engine.put_files, helper, MOUNT))
        if first := merge.first:
            mode = first.mode if first.isdir() else 0o755
            await self._engine.put_files(helper, "/", volume_root(mode, first.uid, first.gid))
        await self._engine.remove_container(helper)

    async def discard(self, volume: str) -> None:
        await self._engine.remove_container(_filler(volume))
        await self._engine.remove_volume(volume)


def _filler(volume: str) -> str:
    return f"{volume}.filler"


@asynccontextmanager
async def _archive(engine: Engine, container: str, path: str) -> AsyncIterator[ArchiveReader]:
    async with aclosing(engine.get_files(container, path)) as chunks:
        yield ArchiveReader(chunks, f"container {container[:12]} on {engine.endpoint}")


async def _require_readable(engine: Engine, container: str) -> None:
    """Check that a 404 means a missing path. The engine also sends it if the source of any bind mount is gone."""
    try:
        async with _archive(engine, container, "/") as reader:
            await reader.next()
    except NotFoundError as error:
        raise RejectedError(f"Docker cannot open the files of container {container[:12]}: {error}") from error


class _Merge:
    """Joins the parts of a fill into one archive. `first` is the first folder or file that was read."""

    def __init__(self) -> None:
        self.first: tarfile.TarInfo | None = None
        self._taken: dict[str, bool] = {}
        """The names from the earlier parts, each with whether it is a folder."""

    async def archive(self, parts: Sequence[tuple[Engine, FillPart]]) -> AsyncGenerator[bytes, None]:
        pending = bytearray()
        for engine, part in parts:
            names: dict[str, bool] = {}
            async for data in self._part(engine, part, names):
                pending += data
                if len(pending) >= _CHUNK_BYTES:
                    yield bytes(pending)
                    pending.clear()
            self._taken |= names
        yield bytes(pending + END)

    async def _part(self, engine: Engine, part: FillPart, names: dict[str, bool]) -> AsyncIterator[bytes]:
        """The entries that a part adds. Their names go into `names`."""
        async for data in self._entries(engine, part, part.path if part.is_database else f"{part.path}/.", names):
            yield data
        for ending in SQLITE_COMPANIONS if part.is_database else ():
            if (await engine.container_files.listing(part.container, part.path + ending)).files:
                async for data in self._entries(engine, part, part.path + ending, names):
                    yield data

    async def _entries(self, engine: Engine, part: FillPart, path: str, names: dict[str, bool]) -> AsyncIterator[bytes]:
        skipped = [posixpath.relpath(other, part.path) for other in part.skipped]
        async with _archive(engine, part.container, path) as reader:
            while entry := await reader.next():
                self.first = self.first or entry.info
                name = posixpath.normpath(entry.info.name)
                if self._is_wanted(entry, name, skipped):
                    names[name] = entry.info.isdir()
                    yield entry.head
                    async for data in reader.content():
                        yield data

    def _is_wanted(self, entry: Entry, name: str, skipped: list[str]) -> bool:
        """Whether to take an entry. A folder whose name an earlier file has joins the `skipped` paths.

        The journal of one container would damage the SQLite file of another.
        """
        if entry.info.isdir() and self._taken.get(name) is False:
            skipped.append(name)
        is_taken = any(name.removesuffix(ending) in self._taken for ending in ("", *SQLITE_COMPANIONS))
        return not (name == "." or is_taken or any(is_within(name, folder) for folder in skipped))
