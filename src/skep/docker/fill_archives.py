"""Joins the archives of a fill's parts into one, which an Engine unpacks at the root of a helper container.

An Engine refuses a link that leads out of the folder at which it unpacks. No link leads out of the root.
`planner/unsaved/merging.py` decides which entries the archive gets.
"""

import asyncio
import copy
import hashlib
import posixpath
import tarfile
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field

from skep.docker.archives import END, LISTED_BYTES_MAX, ArchiveReader, open_archive, require_readable
from skep.docker.data_volumes import MOUNT
from skep.model.databases.databases import is_within
from skep.model.errors import NotFoundError, NotReadyError
from skep.model.unsaved import SQLITE_COMPANIONS, SQLITE_HEADER, FillPart, FillSize, LeftOut
from skep.planner.unsaved.merging import EntryKind, Merge, MergeEntry, kind_of_file
from skep.ports import Engine

CHECK_POLL_S = 1.0
CHECK_POLLS_MAX = 330
"""The wait for a running container's next health check. It outlasts an interval of five minutes."""

_CHUNK_BYTES = 2**18
_ROOT = "."


@dataclass(slots=True)
class _Reading:
    """A part while it is read. `orphans` has the names of its hard links, by the file that the volume does not get."""

    engine: Engine
    part: FillPart
    orphans: dict[str, list[str]] = field(default_factory=dict)

    def path_of(self, name: str) -> str:
        """The path in the container of an entry with this name in the volume."""
        return posixpath.join(posixpath.dirname(self.part.path) if self.part.is_database else self.part.path, name)


class FillArchive:
    """The archive of one copy. `size` grows with each header, and `left_out` with each part.

    Without `compares`, it computes no digests, and `left_out` is incomplete.
    """

    def __init__(self, parts: Sequence[tuple[Engine, FillPart]], *, compares: bool = False) -> None:
        self._parts = parts
        self._compares = compares and len(parts) > 1
        self._merge = Merge()
        self.size = FillSize()
        self.left_out: list[LeftOut] = []

    async def chunks(self) -> AsyncGenerator[bytes, None]:
        pending = bytearray()
        for engine, part in self._parts:
            reading = _Reading(engine, part)
            async with aclosing(self._part(reading)) as pieces:
                async for piece in pieces:
                    pending += piece
                    if len(pending) >= _CHUNK_BYTES:
                        yield bytes(pending)
                        pending.clear()
            paths = (reading.path_of(name) for name in self._merge.end_part())
            self.left_out += (LeftOut(part.container, _printable(path)) for path in paths)
        yield bytes(pending + END)

    async def _part(self, reading: _Reading) -> AsyncGenerator[bytes, None]:
        part = reading.part
        paths = [part.path + ending for ending in ("", *SQLITE_COMPANIONS)] if part.is_database else [f"{part.path}/."]
        for path in paths:
            await _await_passed_check(reading)
            try:
                async with open_archive(reading.engine, part.container, path) as reader:
                    async for piece in self._entries(reading, reader):
                        yield piece
            except NotFoundError:
                if path == paths[0]:
                    raise
                await require_readable(reading.engine, part.container)
        for names in reading.orphans.values():
            async with aclosing(self._orphans(reading, names)) as pieces:
                async for piece in pieces:
                    yield piece

    async def _entries(self, reading: _Reading, reader: ArchiveReader) -> AsyncIterator[bytes]:
        while info := await reader.next():
            if reading.part.is_fragile and reader.read_bytes + info.size > LISTED_BYTES_MAX:
                return
            name = posixpath.normpath(info.name)
            if not self.size.files:
                yield self._header(_as_folder(info), _ROOT)
            if name == _ROOT or any(is_within(reading.path_of(name), mount) for mount in reading.part.skipped):
                continue
            if info.islnk():
                yield self._hard_link(reading, info, name)
            else:
                async for piece in self._entry(reader, info, name):
                    yield piece

    async def _entry(self, reader: ArchiveReader, info: tarfile.TarInfo, name: str) -> AsyncIterator[bytes]:
        """The header and the content of an entry that is no hard link, if the volume gets it."""
        start = await reader.start(len(SQLITE_HEADER))
        kind = kind_of_file(name, start) if info.isreg() else EntryKind.FOLDER if info.isdir() else EntryKind.FILE
        is_taken = self._merge.takes(name, kind)
        digest = hashlib.sha256(f"{info.type!r} {info.size} {info.linkname!r} ".encode() + start)
        if is_taken:
            yield self._header(info, name) + start
        async for piece in reader.content():
            if self._compares:
                digest.update(piece)
            if is_taken:
                yield piece
        self._merge.add(name, MergeEntry(kind, digest.digest()))

    def _hard_link(self, reading: _Reading, info: tarfile.TarInfo, name: str) -> bytes:
        """The header of a hard link, if the volume gets both the link and its file."""
        target = posixpath.normpath(info.linkname)
        entry = self._merge.entry_of(target) or MergeEntry(EntryKind.FILE)
        self._merge.add(name, entry)
        if not self._merge.has_taken(name):
            return b""
        if self._merge.has_taken(target):
            return self._header(info, name, target)
        reading.orphans.setdefault(target, []).append(name)
        return b""

    async def _orphans(self, reading: _Reading, names: Sequence[str]) -> AsyncGenerator[bytes, None]:
        """Read the first of these hard links by itself, which gives its content, and link the others to it."""
        first, *others = names
        await _await_passed_check(reading)
        async with open_archive(reading.engine, reading.part.container, reading.path_of(first)) as reader:
            while info := await reader.next():
                yield self._header(info, first)
                async for piece in reader.content():
                    yield piece
                for name in others:
                    yield self._header(info, name, first)

    def _header(self, read: tarfile.TarInfo, name: str, linked: str = "") -> bytes:
        """The header of an entry with this name in the volume. With `linked`, it is a hard link to that name."""
        info = copy.copy(read)
        info.name = _in_helper(name)
        info.pax_headers = {key: value for key, value in read.pax_headers.items() if key not in _REWRITTEN}
        if linked:
            info.type = tarfile.LNKTYPE
            info.linkname = _in_helper(linked)
            info.size = 0
        self.size = self.size.with_file(info.size)
        return info.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape")


_REWRITTEN = ("path", "linkpath", "size")
"""The extended headers that `tarfile` derives from an entry's fields, unless they are given."""


def _in_helper(name: str) -> str:
    return posixpath.normpath(posixpath.join(MOUNT, name)).lstrip("/")


def _as_folder(first: tarfile.TarInfo) -> tarfile.TarInfo:
    """The volume's root: the first part's folder, or a new one with the owner of its database."""
    if first.isdir():
        return first
    folder = tarfile.TarInfo()
    folder.mode = 0o755
    folder.uid = first.uid
    folder.gid = first.gid
    folder.mtime = first.mtime
    folder.type = tarfile.DIRTYPE
    return folder


def _printable(path: str) -> str:
    """The path with escapes in the place of bytes that are no UTF-8."""
    return path.encode(errors="surrogateescape").decode(errors="backslashreplace")


async def _await_passed_check(reading: _Reading) -> None:
    """Return once the container has ended, or has passed its last health check.

    A long read lets one check fail, so several reads in a row would make Swarm replace the container.
    """
    id = reading.part.container
    for _ in range(CHECK_POLLS_MAX):
        container = await reading.engine.container(id)
        if container is None or not (container.health and container.failed_check):
            return
        await asyncio.sleep(CHECK_POLL_S)
    raise NotReadyError(f"container {id[:12]} does not pass its health check")
