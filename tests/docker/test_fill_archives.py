"""The archive of a fill, from archives like an Engine's. `tests/contract/test_container_files.py` has real ones."""

import io
import posixpath
import tarfile
from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass
from typing import Any

import pytest

from skep.docker import fill_archives
from skep.docker.fill_archives import FillArchive
from skep.model.docker.engine import Container
from skep.model.errors import NotFoundError, NotReadyError
from skep.model.unsaved import FillPart, LeftOut


@dataclass
class Source:
    """An engine with one container, whose folder /m has these files. Those with the same content are hard links."""

    files: Mapping[str, bytes]
    failed_check: str = ""
    endpoint: str = "a test"

    async def container(self, id: str) -> Container:
        return Container(id, id, "", "running", {}, 0.0, health="healthy", failed_check=self.failed_check)

    async def get_files(self, container: str, path: str) -> AsyncGenerator[bytes, None]:
        files = {name: content for name, content in self.files.items() if path in ("/", "/m/.", f"/m/{name}")}
        if not files:
            raise NotFoundError(path)
        data = io.BytesIO()
        with tarfile.open(fileobj=data, mode="w") as tar:
            for name, content in files.items():
                info = tarfile.TarInfo(name)
                first = next(other for other in files if files[other] == content)
                if first == name:
                    info.size = len(content)
                else:
                    info.type, info.linkname = tarfile.LNKTYPE, first
                tar.addfile(info, io.BytesIO(content))
        yield data.getvalue()


async def unpacked(*parts: tuple[Any, FillPart]) -> tuple[dict[str, bytes], list[LeftOut]]:
    archive = FillArchive(parts, compares=True)
    with tarfile.open(fileobj=io.BytesIO(b"".join([chunk async for chunk in archive.chunks()]))) as tar:
        files = {info.name: file.read() for info in tar if (file := tar.extractfile(info))}
    return {posixpath.relpath(name, "volume"): content for name, content in files.items()}, archive.left_out


async def test_a_hard_link_has_the_content_of_its_own_container() -> None:
    new, old = Source({"a": b"new"}), Source({"a": b"old", "b": b"old", "c": b"old"})
    files, left_out = await unpacked((new, FillPart("new", "/m")), (old, FillPart("old", "/m")))
    assert (files, left_out) == ({"a": b"new", "b": b"old", "c": b"old"}, [LeftOut("old", "/m/a")])


async def test_a_file_is_left_out_if_only_its_end_differs() -> None:
    start = bytes(10**6)
    new, old = Source({"a": start + b"1", "b": start}), Source({"a": start + b"2", "b": start})
    _, left_out = await unpacked((new, FillPart("new", "/m")), (old, FillPart("old", "/m")))
    assert left_out == [LeftOut("old", "/m/a")]


async def test_a_database_comes_with_the_journals_that_exist() -> None:
    source = Source({"a.db": b"rows", "a.db-journal": b"undo", "main.py": b"code"})
    files, _ = await unpacked((source, FillPart("web", "/m/a.db", is_database=True)))
    assert files == {"a.db": b"rows", "a.db-journal": b"undo"}


async def test_only_the_start_of_a_fragile_part_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fill_archives, "LISTED_BYTES_MAX", 10**6)
    source = Source({"a": b"small", "b": bytes(9 * 10**5)})
    assert (await unpacked((source, FillPart("web", "/m", is_fragile=True))))[0] == {"a": b"small"}


async def test_a_container_is_not_read_while_its_health_check_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fill_archives, "CHECK_POLL_S", 0)
    with pytest.raises(NotReadyError, match="does not pass its health check"):
        await unpacked((Source({"a": b"1"}, failed_check="timed out"), FillPart("web", "/m")))
