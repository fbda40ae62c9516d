"""Images that need no registry: what is chosen, what is built, and what is said when it can't be."""

import asyncio
import io
import tarfile
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from skep.docker.engine import DockerEngine
from skep.docker.node_image import (
    EXAMPLE_IMAGE,
    REGISTRY_IMAGE,
    Entry,
    NodeImages,
    build_example_image,
    built_name,
    find_programs,
    libraries,
    node_entries,
    restic_entries,
    tar_stream,
)
from skep.model.docker.engine import EngineInfo, Image
from skep.model.docker.images import normal
from skep.model.errors import NoImageError, NotFoundError, RejectedError, UnavailableError
from tests.conditions import until
from tests.engines.host import HostEngine

INFO = EngineInfo("i", "n", "20.10.24+dfsg1", "1.41", "Debian", "inactive", "", "", False, "", "", "2", "overlay2")


@dataclass
class EngineOf:
    """An engine that has some images and a registry that has others; it notes what it was asked for."""

    images: dict[str, str] = field(default_factory=dict)
    registry: Sequence[str] = ()
    asked: list[str] = field(default_factory=list)
    endpoint: str = "unix:///x"
    version: str = INFO.version
    is_silent: bool = False
    is_looking_up: bool = False

    async def info(self) -> EngineInfo:
        assert not self.is_looking_up, "the engine would block this call until its look-up has timed out"
        return replace(INFO, version=self.version)

    async def image_ids(self) -> Mapping[str, str]:
        return dict(self.images)

    async def image(self, image: str) -> Image | None:
        return Image(self.images[normal(image)]) if normal(image) in self.images else None

    async def resolve_digest(self, image: str) -> str | None:
        if self.is_silent:
            self.is_looking_up = True
            await asyncio.Event().wait()
        return f"{image}@sha256:9" if image in self.registry else None

    async def pull_image(self, image: str, *, timeout_s: float) -> bool:
        self.asked.append(f"pull {image} {timeout_s:g}")
        return image in self.registry

    async def fetch_image(self, image: str) -> None:
        self.asked.append(f"fetch {image}")
        if image not in self.registry:
            raise NoImageError("manifest unknown")

    async def import_image(self, image: str, tar: AsyncIterator[bytes], changes: Sequence[str]) -> str:
        size = sum([len(chunk) async for chunk in tar])
        assert size > 1024
        self.asked.append(f"import {image}")
        self.images[image] = "sha256:1"
        return "sha256:1"


@pytest.mark.slow
async def test_a_registrys_image_is_taken_where_one_can_be_had() -> None:
    engine = EngineOf(registry=[REGISTRY_IMAGE])
    assert await NodeImages(engine, 5).ensure() == REGISTRY_IMAGE
    assert engine.asked == [f"pull {REGISTRY_IMAGE} 5"]


async def test_an_image_that_is_there_is_not_pulled() -> None:
    engine = EngineOf({REGISTRY_IMAGE: "sha256:1"})
    assert await NodeImages(engine, 5).ensure() == REGISTRY_IMAGE
    assert engine.asked == []


@pytest.mark.slow
async def test_the_floating_tag_is_not_used_even_if_the_engine_has_it() -> None:
    engine = EngineOf({"docker:dind": "sha256:1"}, registry=["docker:dind", "docker:28-dind"])
    assert await NodeImages(engine, 5).ensure() == "docker:28-dind"


@pytest.mark.slow
@pytest.mark.parametrize("is_silent", [False, True])
async def test_without_a_registry_it_is_built_once_and_waits_for_no_pull(is_silent: bool) -> None:
    engine = EngineOf(is_silent=is_silent)
    images = NodeImages(engine, 5)
    names = await asyncio.gather(*(images.ensure() for _ in range(3)))
    assert set(names) == {"skep/node:20.10.24.dfsg1-1"}
    assert engine.asked == ["import skep/node:20.10.24.dfsg1-1"]


@pytest.mark.parametrize("name", ["mynode", "docker.io/library/mynode:latest"])
async def test_a_local_image_is_found_in_any_spelling(name: str) -> None:
    assert await NodeImages(EngineOf({"mynode:latest": "sha256:1"}), 5).ensure(name) == name


async def test_another_engine_gets_another_image() -> None:
    assert built_name("26.1.5+dfsg1") != built_name("20.10.24+dfsg1")


async def test_an_image_by_name_is_pulled_with_patience_and_never_replaced() -> None:
    engine = EngineOf(registry=["mine:1"])
    assert await NodeImages(engine, 5).ensure("mine:1") == "mine:1"
    assert engine.asked == ["fetch mine:1"]
    with pytest.raises(NotFoundError, match=r"yours:1 .*\(manifest unknown\)"):
        await NodeImages(engine, 5).ensure("yours:1")


def test_missing_programs_are_all_named_with_their_packages(tmp_path: Path) -> None:
    with pytest.raises(RejectedError) as caught:
        find_programs(["dockerd", "ip", "busybox"], search=str(tmp_path))
    assert "busybox, dockerd, ip not found" in str(caught.value)
    assert "apt-get install busybox-static docker.io iproute2" in str(caught.value)


def test_an_ldd_that_hangs_is_no_internal_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "ldd").write_text("#!/bin/sh\nexec /bin/sleep 600\n")
    (tmp_path / "ldd").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("skep.docker.node_image.LIST_TIMEOUT_S", 0.1)
    with pytest.raises(UnavailableError, match=r"ldd did not end within 0\.1 s"):
        libraries([Path("/bin/sh")])


def test_libraries_come_with_the_loader() -> None:
    (shell,) = find_programs(["sh"]).values()
    names = [Path(path).name for path in libraries([shell])]
    assert any(name.startswith("libc.so") for name in names)
    assert any(name.startswith("ld-") for name in names)


def test_the_loader_is_found_if_ldd_lists_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skep.docker.node_image._output", lambda *_, **__: "\tstatically linked\n")
    [loader] = libraries([Path("/bin/sh"), Path(__file__)])
    assert Path(loader).name.startswith("ld-")


def test_a_node_has_what_its_script_calls() -> None:
    paths = {entry.path.rpartition("/")[2] for entry in node_entries()}
    called = {"sh", "stat", "rm", "mount", "mkdir", "cat", "sed", "sleep", "tail", "sync", "chown", "mv", "iptables"}
    assert called | {"dockerd", "docker", "containerd", "runc", "ip", "ping"} <= paths


async def test_the_tar_has_files_links_and_folders(tmp_path: Path) -> None:
    (tmp_path / "f").write_bytes(b"x" * 3_000_000)
    entries = [Entry("d"), Entry("d/f", tmp_path / "f", mode=0o700), Entry("l", link="d/f"), Entry("t", text="hi")]
    data = b"".join([chunk async for chunk in tar_stream(entries)])
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        members = {member.name: member for member in tar}
        assert members["d"].isdir()
        assert (members["d/f"].size, members["d/f"].mode, members["d/f"].mtime) == (3_000_000, 0o700, 0)
        assert members["l"].linkname == "d/f"


async def test_a_tar_that_nobody_reads_to_its_end_leaves_no_thread(tmp_path: Path) -> None:
    (tmp_path / "f").write_bytes(b"x" * 30_000_000)
    stream = tar_stream([Entry("f", tmp_path / "f")])
    await anext(stream)
    async with asyncio.timeout(10):
        await stream.aclose()


async def test_a_file_that_cant_be_read_is_told(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        async for _ in tar_stream([Entry("f", tmp_path / "none")]):
            pass


def test_the_image_for_backups_needs_a_recent_restic(tmp_path: Path) -> None:
    with pytest.raises(RejectedError, match="restic not found"):
        restic_entries(str(tmp_path))
    (tmp_path / "restic").write_text("#!/bin/sh\necho restic 0.14.0 compiled with go1.19.8")
    (tmp_path / "restic").chmod(0o755)
    with pytest.raises(RejectedError, match=r"is not restic 0\.18 or newer"):
        restic_entries(str(tmp_path))


@pytest.mark.docker
async def test_the_example_answers_http_with_its_hostname(host_engine: HostEngine, engine: DockerEngine) -> None:
    await build_example_image(engine)
    container = await engine.create_container("web-example", {"Image": EXAMPLE_IMAGE, "Hostname": "bee"})
    try:
        await engine.start_container(container)
        (shown,) = [item for item in await engine.containers({}) if item.id == container]
        assert shown.labels["skep.image"] == "example"

        async def answer() -> str:
            try:
                return await asyncio.to_thread(
                    host_engine.docker, "exec", "web-example", "wget", "-qO-", "http://localhost:8080/"
                )
            except Exception as error:
                return str(error)

        await until(answer, "hello from bee")
        async with asyncio.timeout(5):  # it ends at once, not after its grace
            await engine.stop_container(container, grace_s=60)
    finally:
        await engine.remove_container(container)
