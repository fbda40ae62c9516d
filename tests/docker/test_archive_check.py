"""An archive without all its layers never reaches its end."""

import io
import json
import tarfile
from collections.abc import AsyncIterator

import pytest

from skep.docker.archive_check import checked
from skep.model.errors import RejectedError

MANIFEST = json.dumps([{"Config": "config", "Layers": ["one", "two"]}]).encode()
FILES = {"config": b"{}", "one": bytes(2048), "two": b"x" * 700, "manifest.json": MANIFEST}
END = bytes(1024)


def entry(name: str, content: bytes) -> bytes:
    header = tarfile.TarInfo(name)
    header.size = len(content)
    return header.tobuf() + content + bytes(-len(content) % 512)


def entries(without: str = "") -> bytes:
    return b"".join(entry(name, content) for name, content in FILES.items() if name != without)


async def parts(data: bytes, size: int) -> AsyncIterator[bytes]:
    for start in range(0, len(data), size):
        yield data[start : start + size]


async def pass_on(archive: AsyncIterator[bytes], sink: io.BytesIO) -> None:
    async for chunk in checked(archive, "host1"):
        sink.write(chunk)


@pytest.mark.parametrize("size", [1, 511, 512, 700, 10**6])
async def test_a_whole_archive_passes_in_any_parts(size: int) -> None:
    sink = io.BytesIO()
    await pass_on(parts(entries() + END, size), sink)
    assert sink.getvalue() == entries() + END


@pytest.mark.parametrize("missing", FILES)
async def test_a_missing_file_is_found_before_the_end_mark(missing: str) -> None:
    sink = io.BytesIO()
    with pytest.raises(RejectedError, match="host1 cannot supply the whole image: its engine has lost layers"):
        await pass_on(parts(entries(missing) + END, 512), sink)
    assert sink.getvalue() == entries(missing)


@pytest.mark.parametrize("data", [b"", entries(), entries()[:2000], b"x" * 512], ids=len)
async def test_a_broken_archive_is_refused(data: bytes) -> None:
    with pytest.raises(RejectedError, match=r"cut off|damaged"):
        await pass_on(parts(data, 512), io.BytesIO())


async def test_a_layer_of_8_gib_has_its_size_in_an_extended_header() -> None:
    async def archive() -> AsyncIterator[bytes]:
        header = tarfile.TarInfo("one")
        header.size = 2**33
        yield header.tobuf(tarfile.PAX_FORMAT)
        for chunk in [bytes(2**23)] * 2**10:
            yield chunk
        yield entries("one") + END

    assert sum([len(chunk) async for chunk in checked(archive(), "host1")]) > 2**33
