"""A tar stream is read entry by entry, and one that breaks off is never taken for whole."""

import io
import tarfile
from collections.abc import AsyncIterator

import pytest

from skep.docker.archives import END, ArchiveReader
from skep.model.errors import UnavailableError

FILES = {"a": b"first", "empty": b"", "ü" * 200: bytes(range(256)) * 9}


def archive() -> bytes:
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for name, content in FILES.items():
            info = tarfile.TarInfo(name)
            info.size = len(content)
            tar.addfile(info, io.BytesIO(content))
        size = data.tell()
    return data.getvalue()[:size] + END


async def copied(data: bytes, chunk_bytes: int) -> dict[str, bytes]:
    async def chunks() -> AsyncIterator[bytes]:
        for start in range(0, len(data), chunk_bytes):
            yield data[start : start + chunk_bytes]

    reader, files = ArchiveReader(chunks(), "a test"), {}
    while info := await reader.next():
        padded = await reader.start(3) + b"".join([part async for part in reader.content()])
        files[info.name] = padded[: info.size]
    return files


@pytest.mark.parametrize("chunk_bytes", [1, 511, 512, 10**6])
async def test_the_entries_add_up_to_the_archive(chunk_bytes: int) -> None:
    assert await copied(archive(), chunk_bytes) == FILES


@pytest.mark.guard
@pytest.mark.parametrize("ending", [b"", b'{"message":"input/output error"}'.ljust(600)])
async def test_an_archive_that_breaks_off_is_an_error(ending: bytes) -> None:
    for size in range(0, len(archive()) - len(END) + 1, 256):
        with pytest.raises(UnavailableError, match="incomplete"):
            await copied(archive()[:size] + ending, 700)
