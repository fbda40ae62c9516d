"""Reads a container's archive entry by entry. `tarfile` cannot be fed from a loop, so it parses only the headers.

An archive has a container's merged tree with all its mounts, also after the container has ended. It lacks sockets and
most extended attributes, and has zeros in the place of holes.
"""

import io
import tarfile
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager

from skep.model.errors import NotFoundError, RejectedError, UnavailableError
from skep.ports import Engine

LISTED_BYTES_MAX = 32 * 2**20
"""The size of a read that is short enough for a running container's health checks, which wait meanwhile."""

END = bytes(2 * tarfile.BLOCKSIZE)
"""The mark at the end of an archive."""

_EXTENSIONS = (tarfile.XHDTYPE, tarfile.GNUTYPE_LONGNAME, tarfile.GNUTYPE_LONGLINK)
"""The types of the headers that describe the next one."""


class ArchiveReader:
    """Raises UnavailableError if the stream is no whole archive. An engine breaks it off after a status of 200."""

    def __init__(self, chunks: AsyncIterator[bytes], origin: str) -> None:
        self._chunks = chunks
        self._origin = origin
        self._buffer = memoryview(b"")
        self._left_bytes = 0
        self.read_bytes = 0

    async def next(self) -> tarfile.TarInfo | None:
        """Skip the rest of the present entry, and return the next one, or None at the end."""
        async for _ in self.content():
            pass
        head = b""
        try:
            while any(block := await self._exactly(tarfile.BLOCKSIZE)):
                head += block
                header = tarfile.TarInfo.frombuf(block, "utf-8", "surrogateescape")
                if header.type not in _EXTENSIONS:
                    info = tarfile.TarFile(fileobj=io.BytesIO(head), encoding="utf-8").next()
                    assert info is not None
                    self._left_bytes = _padded(info.size)
                    return info
                head += await self._exactly(_padded(header.size))
        except tarfile.TarError as error:
            raise self._broken() from error
        return None

    async def content(self) -> AsyncIterator[bytes]:
        """The rest of the present entry, with its padding."""
        while self._left_bytes:
            part = await self._some(self._left_bytes)
            self._left_bytes -= len(part)
            yield part

    async def start(self, size: int) -> bytes:
        """The first bytes of the present entry."""
        size = min(size, self._left_bytes)
        self._left_bytes -= size
        return await self._exactly(size)

    async def _exactly(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            data += await self._some(size - len(data))
        return data

    async def _some(self, size_max: int) -> bytes:
        while not self._buffer:
            if (chunk := await anext(self._chunks, None)) is None:
                raise self._broken()
            self.read_bytes += len(chunk)
            self._buffer = memoryview(chunk)
        part = bytes(self._buffer[:size_max])
        self._buffer = self._buffer[size_max:]
        return part

    def _broken(self) -> UnavailableError:
        return UnavailableError(f"the files of {self._origin} have arrived incomplete")


@asynccontextmanager
async def open_archive(engine: Engine, container: str, path: str) -> AsyncIterator[ArchiveReader]:
    """Read the files at a path of a container. The engine opens only one archive of a container at a time."""
    async with aclosing(engine.get_files(container, path)) as chunks:
        yield ArchiveReader(chunks, f"container {container[:12]} on {engine.endpoint}")


async def require_readable(engine: Engine, container: str) -> None:
    """Check that a 404 means a missing path. The engine also sends it if the source of any bind mount is gone."""
    try:
        async with open_archive(engine, container, "/") as reader:
            await reader.next()
    except NotFoundError as error:
        raise RejectedError(f"Docker cannot open the files of container {container[:12]}: {error}") from error


def _padded(size: int) -> int:
    return -(-size // tarfile.BLOCKSIZE) * tarfile.BLOCKSIZE
