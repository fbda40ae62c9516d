"""Reads a tar stream entry by entry. `tarfile` cannot be fed from a loop, so it parses only the headers."""

import io
import tarfile
from collections.abc import AsyncIterator
from dataclasses import dataclass

from skep.model.errors import UnavailableError

END = bytes(2 * tarfile.BLOCKSIZE)
"""The mark at the end of an archive."""

_EXTENSIONS = (tarfile.XHDTYPE, tarfile.GNUTYPE_LONGNAME, tarfile.GNUTYPE_LONGLINK)
"""The types of the headers that describe the next one."""


@dataclass(frozen=True, slots=True)
class Entry:
    """An entry of an archive. `head` has its headers as they were read."""

    info: tarfile.TarInfo
    head: bytes


class ArchiveReader:
    """Raises UnavailableError if the stream is no whole archive. An engine breaks it off after a status of 200."""

    def __init__(self, chunks: AsyncIterator[bytes], origin: str) -> None:
        self._chunks = chunks
        self._origin = origin
        self._buffer = memoryview(b"")
        self._left_bytes = 0
        self.read_bytes = 0

    async def next(self) -> Entry | None:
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
                    return Entry(info, head)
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


def _padded(size: int) -> int:
    return -(-size // tarfile.BLOCKSIZE) * tarfile.BLOCKSIZE
