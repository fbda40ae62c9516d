"""Checks that the archive of `docker save` has all the layers of its images, while it streams by.

If the containerd store lacks one blob of an image, it still runs the image. Its `save` then omits all layers, and
succeeds. `tarfile` cannot be fed from a loop, so only its parser of headers is used.
"""

import re
import tarfile
from collections.abc import AsyncIterator

import msgspec

from skep.model.errors import RejectedError

_MANIFEST = "manifest.json"
_LONG_SIZE = re.compile(rb"^\d+ size=(\d+)$", re.MULTILINE)
"""The record of an extended header with the size of a file of 8 GiB or more."""


async def checked(archive: AsyncIterator[bytes], endpoint: str) -> AsyncIterator[bytes]:
    """Pass an archive on. If it is incomplete, RejectedError takes the place of its end."""
    check = _Check()
    try:
        async for chunk in archive:
            check.feed(chunk)
            yield chunk
        check.end()
    except ValueError as error:
        raise RejectedError(f"{endpoint} cannot supply the whole image: {error}") from error


class _SavedImage(msgspec.Struct, rename="pascal"):
    config: str
    layers: list[str] | None = None


class _Check:
    """The check of one archive. It holds only the names of the files, and the manifest. Raises ValueError."""

    def __init__(self) -> None:
        self._has_ended = False
        self._names: set[str] = set()
        self._manifest = bytearray()
        self._extended = bytearray()
        self._header = bytearray()
        self._content: bytearray | None = None
        """Collects the present file, unless that is skipped."""
        self._left_bytes = 0

    def feed(self, chunk: bytes) -> None:
        """Read on. A missing layer is found in the chunk with the end mark, before a `load` would accept the rest."""
        rest = memoryview(chunk)
        while rest and not self._has_ended:
            part = rest[: self._left_bytes or tarfile.BLOCKSIZE - len(self._header)]
            rest = rest[len(part) :]
            if self._left_bytes:
                self._take_content(part)
            else:
                self._take_header(part)

    def end(self) -> None:
        if not self._has_ended:
            raise ValueError("the archive is cut off")

    def _take_content(self, part: memoryview) -> None:
        self._left_bytes -= len(part)
        if self._content is not None:
            self._content += part

    def _take_header(self, part: memoryview) -> None:
        self._header += part
        if len(self._header) < tarfile.BLOCKSIZE:
            return
        if any(self._header):
            self._begin_file()
        else:
            self._require_layers()
            self._has_ended = True
        self._header.clear()

    def _begin_file(self) -> None:
        try:
            entry = tarfile.TarInfo.frombuf(bytes(self._header), "utf-8", "replace")
        except tarfile.HeaderError as error:
            raise ValueError(f"the archive is damaged: {error}") from error
        long_size = _LONG_SIZE.search(bytes(self._extended))
        size = int(long_size[1]) if long_size else entry.size
        self._extended.clear()
        self._left_bytes = size + -size % tarfile.BLOCKSIZE
        self._names.add(entry.name)
        if entry.type == tarfile.XHDTYPE:
            self._content = self._extended
        else:
            self._content = self._manifest if entry.name == _MANIFEST else None

    def _require_layers(self) -> None:
        try:
            images = msgspec.json.decode(self._manifest.rstrip(b"\0"), type=list[_SavedImage])
        except msgspec.MsgspecError:
            images = []
        needed = {name for image in images for name in (image.config, *(image.layers or ()))}
        if not images or not needed <= self._names:
            raise ValueError("its engine has lost layers")
