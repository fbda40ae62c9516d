"""Copies of builds between real Engines behind sshd, for each pair of image stores."""

import asyncio
import os
import secrets
import shutil
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, field

import pytest

from skep.controller.builds.exports import SharedExports
from skep.controller.builds.image_copy import ImageCopy
from skep.docker.endpoints import Access
from skep.docker.engine import DockerEngine, DockerEngines
from skep.model.builds.build_record import image_of
from skep.model.builds.layers import CopiedBuild, CopiedBuilds, is_temporary
from skep.model.errors import RejectedError
from skep.system.clock import SystemClock
from skep.system.ssh.connections import Ssh
from tests.e2e.laptop import Laptop, laptop
from tests.e2e.waiting import eventually
from tests.engines.host import HostEngine
from tests.engines.image_stores import CHOOSE_CONTAINERD, choose_newest_store
from tests.engines.ssh_hosts import SshHost

pytestmark = pytest.mark.docker

CLASSIC, OTHER_CLASSIC, NEWEST, OTHER_NEWEST, OLDER = STORES = ("classic", "classic 2", "newest", "newest 2", "older")
"""The last three have the containerd store. The older one has API 1.45."""
LARGE_BYTES = 20_000_000
DOCKERFILE = "FROM scratch\nCOPY busybox /bin/cat\nWORKDIR /bin\nCOPY large /\nCOPY line /\nWORKDIR /bin\n"
"""Each WORKDIR gives the same empty layer."""


@pytest.fixture(scope="module")
def computer(host_engine: HostEngine) -> Iterator[Laptop]:
    with laptop(host_engine) as computer:
        hosts = dict(zip(STORES, computer.boot(len(STORES)), strict=True))
        choose_newest_store(hosts[NEWEST])
        choose_newest_store(hosts[OTHER_NEWEST])
        hosts[OLDER].run(CHOOSE_CONTAINERD)
        computer.add_buildx()
        yield computer


@dataclass
class Project:
    """An application with a large layer of its own, and the records of its copies."""

    computer: Laptop
    engines: DockerEngines
    name: str = field(default_factory=lambda: secrets.token_hex(4))
    records: dict[str, CopiedBuilds] = field(default_factory=dict)
    exports: SharedExports = field(default_factory=lambda: SharedExports(SystemClock()))

    def host(self, store: str) -> SshHost:
        return self.computer.hosts[STORES.index(store)]

    def engine(self, store: str) -> DockerEngine:
        return self.engines.engine(f"ssh://admin@{self.host(store).address}?sudo")

    def build(self, store: str, line: str) -> str:
        context = self.computer.network.home / self.name
        if not context.exists():
            context.mkdir()
            (context / "Dockerfile").write_text(DOCKERFILE)
            (context / "large").write_bytes(os.urandom(LARGE_BYTES))
            shutil.copy(str(shutil.which("busybox")), context)
        (context / "line").write_text(line)
        image = image_of(f"shop/{self.name}", line)
        command = ("docker", "buildx", "build", "--quiet", "--provenance=false", f"--tag={image}", str(context))
        assert self.computer.call(*command, DOCKER_HOST=f"ssh://root@{self.host(store).address}").returncode == 0
        return image

    def new_copy(self, build: str, source: str, target: str) -> ImageCopy:
        record = self.records.get(target, CopiedBuilds())
        return ImageCopy(build, self.engine(source), self.engine(target), record, self.exports)

    async def copy(self, build: str, source: str, target: str) -> ImageCopy:
        copy = self.new_copy(build, source, target)
        await copy.run()
        print(f"{source} to {target}: {copy.sent_bytes} bytes {copy.setback}")
        self.records[target] = CopiedBuilds({build: CopiedBuild(0.0, copy.layers)})
        return copy

    async def check_whole(self, store: str, build: str) -> None:
        assert sum([len(chunk) async for chunk in self.engine(store).save_images([build])]) > LARGE_BYTES
        line = self.host(store).docker("run", "--rm", "--network=none", build, "/bin/cat", "/line")
        assert line == build.rpartition(":")[2]

    def lose_large_blob(self, store: str, copy: ImageCopy) -> None:
        blob = max((layer.blob for layer in copy.layers), key=lambda blob: blob.size_bytes)
        self.host(store).run(f"ctr --namespace=moby content rm {blob.digest}")

    async def temporary_names(self, store: str) -> list[str]:
        return [*filter(is_temporary, await self.engine(store).image_ids())]


@pytest.fixture
async def project(computer: Laptop) -> AsyncIterator[Project]:
    ssh = Ssh((*computer.network.enter, "ssh"))
    engines = DockerEngines(access=Access(ssh=ssh))
    yield Project(computer, engines)
    await engines.close()
    await ssh.close()


@pytest.mark.parametrize("source", [CLASSIC, NEWEST, OLDER])
async def test_a_changed_line_sends_little_and_each_copy_is_whole(project: Project, source: str) -> None:
    targets = (OTHER_CLASSIC, OTHER_NEWEST)
    old = project.build(source, "1")
    first = await asyncio.gather(*(project.copy(old, source, target) for target in targets))
    new = project.build(source, "2")
    second = await asyncio.gather(*(project.copy(new, source, target) for target in targets))
    assert [copy.setback for copy in (*first, *second)] == [""] * 4
    assert max(copy.sent_bytes for copy in second) < LARGE_BYTES / 1000
    for store in (source, *targets):
        project.host(store).docker("rmi", old)
        await project.check_whole(store, new)
        assert "skep-copy" not in project.host(store).docker("inspect", "--format={{.RepoTags}}{{.RepoDigests}}", new)
    for target, further in zip(targets, sorted({CLASSIC, NEWEST, OLDER} - {source}), strict=True):
        assert not (await project.copy(new, target, further)).setback
        await project.check_whole(further, new)


@pytest.mark.parametrize(("target", "confirmed"), [(NEWEST, False), (OLDER, None)])
async def test_a_lost_blob_fails_a_save_and_the_next_copy_repairs_it(
    project: Project, target: str, confirmed: bool | None
) -> None:
    old = project.build(CLASSIC, "1")
    project.lose_large_blob(target, await project.copy(old, CLASSIC, target))
    assert await project.engine(target).has_all_layers(old) is confirmed
    with pytest.raises(RejectedError, match="has lost layers"):
        await project.check_whole(target, old)
    new = project.build(CLASSIC, "2")
    assert (await project.copy(new, CLASSIC, target)).sent_bytes > LARGE_BYTES
    for build in (old, new):
        await project.check_whole(target, build)


async def test_a_wrong_record_costs_a_whole_copy(project: Project) -> None:
    """After a `save`, the node has the same layers in other blobs."""
    old = project.build(CLASSIC, "1")
    await project.copy(old, CLASSIC, OTHER_CLASSIC)
    await project.engine(NEWEST).load_images(project.engine(CLASSIC).save_images([old]))
    project.records[NEWEST] = project.records[OTHER_CLASSIC]
    new = project.build(CLASSIC, "2")
    assert "incomplete" in (await project.copy(new, CLASSIC, NEWEST)).setback
    await project.check_whole(NEWEST, new)
    assert await project.temporary_names(NEWEST) == []


async def test_a_source_without_python_saves_the_image(project: Project) -> None:
    build = project.build(CLASSIC, "1")
    project.host(CLASSIC).run("mv /usr/bin/python3 /root")
    try:
        assert "python3: command not found" in (await project.copy(build, CLASSIC, NEWEST)).setback
    finally:
        project.host(CLASSIC).run("mv /root/python3 /usr/bin")
    await project.check_whole(NEWEST, build)


@pytest.mark.parametrize(("source", "target"), [(CLASSIC, NEWEST), (NEWEST, CLASSIC)])
async def test_a_copy_that_is_cut_off_leaves_no_build_and_no_port(project: Project, source: str, target: str) -> None:
    build = project.build(source, "1")
    before = await project.engine(target).image_ids()
    copy = project.new_copy(build, source, target)
    running = asyncio.create_task(copy.run())
    while copy.sent_bytes < LARGE_BYTES / 4 and not running.done():  # noqa: ASYNC110 - a copy signals no progress
        await asyncio.sleep(0)
    ports = "ss -Hltnp | awk '/python3/ {print $4}'"
    assert project.host(source).run(ports).rpartition(":")[0] == "127.0.0.1"
    running.cancel()
    await asyncio.to_thread(eventually, lambda: project.host(source).run(ports), "")
    assert await project.engine(target).image_ids() == before
    for name in await project.temporary_names(source):
        await project.engine(source).untag_image(name)
    assert not (await project.copy(build, source, target)).setback
    await project.check_whole(target, build)
