"""The facts about real Engines on which searches, kept containers and fills rest, in both image stores."""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from secrets import token_hex

import pytest

from skep.docker.engine import DockerEngine
from skep.docker.node_image import Entry, example_entries
from skep.model.errors import RejectedError, SkepError
from skep.model.unsaved import FillPart, FillSize
from skep.model.volumes.owners import OwnedFile, VolumeOwners
from tests.e2e.stacks.test_outside_swarm import INIT
from tests.e2e.waiting import eventually
from tests.engines.debian import engine_programs
from tests.engines.host import HostEngine, host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

IMAGE = "skep/files:1"


@pytest.fixture(scope="module", params=["classic", "containerd"])
def host(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[HostEngine]:
    programs = engine_programs(tmp_path_factory.mktemp("engine") / "bin") if request.param == "containerd" else None
    with host_engine(containerd_store=programs) as engine:
        entries = [*example_entries(), Entry("app", mode=0o777), Entry("app/main.py", text="code")]
        engine.import_image(IMAGE, entries, "ENV PATH=/usr/bin:/bin", "VOLUME /anonymous")
        yield engine


@dataclass
class Lab:
    host: HostEngine
    engine: DockerEngine
    left_out: Sequence[str] = ()

    def ended(self, script: str, *options: str) -> str:
        """The name of a container that has run the script."""
        name = token_hex(4)
        self.host.docker("run", "--name", name, "--network=none", *options, IMAGE, "sh", "-ec", script)
        return name

    async def filled(self, *parts: FillPart, script: str = "find . -type f | sort | xargs grep -H .") -> list[str]:
        """The output of a script in a volume with these parts. Its trial and a discarded fill leave nothing behind."""
        volume, sources = token_hex(4), [(self.engine, part) for part in parts]
        files = self.engine.container_files
        volumes = await self.engine.volumes({})
        await files.trial(volume, sources[::-1])
        await files.discard_trial(volume)
        assert {one.name for one in await self.engine.volumes({})} == {one.name for one in volumes}
        await files.fill(volume, {}, sources[::-1])
        await files.discard(volume)
        assert await files.is_empty(volume)
        self.left_out = [file.path for file in await files.fill(volume, {}, sources)]
        assert not await files.is_empty(volume)
        run = ("run", "--rm", "--network=none", f"--volume={volume}:/v", "--workdir=/v", IMAGE)
        return self.host.docker(*run, "sh", "-c", script).splitlines()


@pytest.fixture
async def lab(host: HostEngine) -> AsyncIterator[Lab]:
    engine = DockerEngine(host.endpoint)
    yield Lab(host, engine)
    await engine.close()


async def test_a_volume_shows_each_kind_of_permissions_once(lab: Lab) -> None:
    volume, files = token_hex(4), lab.engine.container_files
    assert await files.owners(volume) == VolumeOwners()
    lab.ended("chmod 777 /v", f"--volume={volume}:/v")
    top = OwnedFile(".", 0, 0, 0o777, is_folder=True)
    assert await files.owners(volume) == VolumeOwners((top,), is_empty=True)
    lab.ended("cd /v; mkdir a b; touch b/c; chown 7:8 b/c; ln -s / link", f"--volume={volume}:/v")
    below = (OwnedFile("a", 0, 0, 0o755, is_folder=True), OwnedFile("b/c", 7, 8, 0o644, is_folder=False))
    assert await files.owners(volume) == VolumeOwners((top, *below))
    assert [file.path for file in (await files.owners(volume, "b")).files] == [".", "c"]
    lab.ended("busybox truncate -s 1000G /v/holes", f"--volume={volume}:/v")
    assert not (await files.owners(volume)).is_whole
    lab.host.docker("container", "prune", "--force")
    lab.host.docker("volume", "rm", volume)


async def test_the_files_of_an_image_are_read_through_links_and_leave_nothing(lab: Lab) -> None:
    image = lab.host.docker("commit", lab.ended("ln -s app/main.py /link; ln -s loop /loop"))
    before = lab.host.docker("volume", "ls", "-q"), lab.host.docker("ps", "-aq")
    found = await lab.engine.container_files.image_files(image, ["/link", "/app", "/missing"])
    assert (found.keys(), found["/link"].text, found["/app"].file.mode) == ({"/link", "/app"}, "code", 0o777)
    with pytest.raises(SkepError):
        await lab.engine.container_files.image_files(image, ["/loop"])
    assert (lab.host.docker("volume", "ls", "-q"), lab.host.docker("ps", "-aq")) == before


async def test_an_ended_container_lists_its_layer_and_its_anonymous_volumes(lab: Lab) -> None:
    name = lab.ended("mkdir /app/media; echo a >/app/media/a; printf 'SQLite format 3\\0' >/anonymous/a.db")
    files = lab.engine.container_files
    changes = await files.changes(name)
    assert (changes["/app"], changes["/app/media/a"], "/anonymous/a.db" in changes) == (False, True, False)
    assert [file.path for file in (await files.listing(name, "/app/.", ["/app/media"])).files] == ["/app/main.py"]
    assert [(file.path, file.is_sqlite) for file in (await files.listing(name, "/anonymous")).files] == [
        ("/anonymous/a.db", True)
    ]
    assert (await files.listing(name, "/missing/.")).files == ()


async def test_only_the_start_of_a_large_folder_is_listed(lab: Lab) -> None:
    name = lab.ended("cd /anonymous; for name in a b c; do head -c 20000000 /dev/zero >$name; done")
    assert not (await lab.engine.container_files.listing(name, "/anonymous")).is_whole


async def test_a_container_that_cannot_be_opened_is_not_taken_for_empty(lab: Lab, tmp_path: Path) -> None:
    (tmp_path / "gone").mkdir()
    name = lab.ended("echo a >/app/a", f"--mount=type=bind,source={tmp_path / 'gone'},target=/bound")
    (tmp_path / "gone").rmdir()
    with pytest.raises(RejectedError):
        await lab.engine.container_files.listing(name, "/app/.")


async def test_a_later_part_adds_only_missing_files_and_no_journal(lab: Lab) -> None:
    new = lab.ended("mkdir -p /app/m/n; cd /app/m; for name in a x.db kind; do echo new >$name; done", "--user=1000")
    old = lab.ended(
        "mkdir -p /app/m/kind; cd /app/m; for name in a b x.db x.db-wal kind/c n/inner; do echo old >$name; done",
        "--volume=nested:/app/m/n",
    )
    parts = FillPart(new, "/app/m"), FillPart(old, "/app/m", ("/app/m/n",))
    assert await lab.filled(*parts) == ["./a:new", "./b:old", "./kind:new", "./x.db:new"]
    assert lab.left_out == ["/app/m/a", "/app/m/kind/c", "/app/m/x.db", "/app/m/x.db-wal"]


async def test_a_link_may_lead_anywhere_and_nothing_is_written_through_it(lab: Lab) -> None:
    targets = ["/etc", "../../../../../../x", "../static/blank.png", "..", "t" * 300]
    links = "; ".join(f"ln -s {target} {number}" for number, target in enumerate(targets))
    new = lab.ended(f"mkdir -p /app/m/d; cd /app/m; {links}; ln -s d to-d")
    old = lab.ended("mkdir /app/m; cd /app/m; for name in 0 3 to-d; do mkdir $name; echo old >$name/a; done; ln -s / d")
    script = "for name in 0 1 2 3 4; do readlink $name; done; ls d"
    assert await lab.filled(FillPart(new, "/app/m"), FillPart(old, "/app/m"), script=script) == targets
    assert lab.left_out == ["/app/m/0/a", "/app/m/3/a", "/app/m/d", "/app/m/to-d/a"]


async def test_a_hard_link_has_the_content_of_its_own_container(lab: Lab) -> None:
    new = lab.ended("mkdir /app/m; cd /app/m; echo new >a; echo same >s; echo new >wine")
    old = lab.ended(
        "mkdir /app/m; cd /app/m; echo old >a; ln a b; ln a c; echo same >s; ln s t; echo old >wine-journal"
    )
    parts = FillPart(new, "/app/m"), FillPart(old, "/app/m")
    told = await lab.filled(*parts, script="grep . *; stat -c %h a b")
    assert told == ["a:new", "b:old", "c:old", "s:same", "t:same", "wine:new", "wine-journal:old", "1", "2"]
    assert lab.left_out == ["/app/m/a"]


async def test_odd_names_and_special_files_arrive(lab: Lab) -> None:
    names = r"""..data .wh.gone ' a b' -rf ü 'a\b' volume "$(printf 'x\ny')" "$(printf 'caf\351')" """
    listing = "busybox find . | sort | busybox md5sum; stat -c '%F %t:%T' pipe null"
    make = f'mkdir /app/m; cd /app/m; for name in {names}; do echo a >./"$name"; done'
    name = lab.ended(f"{make}; busybox mkfifo pipe; busybox mknod null c 1 3; {listing}")
    other = lab.ended(make.replace("echo a", "echo b"))
    told = await lab.filled(FillPart(name, "/app/m"), FillPart(other, "/app/m"), script=listing)
    assert told == lab.host.docker("logs", name).splitlines()
    assert (len(lab.left_out), r"/app/m/caf\xe9" in lab.left_out) == (9, True)


async def test_the_measure_counts_holes_because_the_engine_writes_them(lab: Lab) -> None:
    script = "mkdir /app/m; cd /app/m; busybox truncate -s 8M holes; ln holes link"
    parts = [(lab.engine, FillPart(lab.ended(script), "/app/m"))]
    files = lab.engine.container_files
    assert await files.measure(parts, 2**30) == FillSize(8 * 2**20 + 2 * 4096, 3)
    [used] = await lab.filled(parts[0][1], script="stat -c %b holes")
    assert int(used) * 512 >= 8 * 2**20
    endless = FillPart(lab.ended("mkdir /app/m; busybox truncate -s 1000G /app/m/holes"), "/app/m")
    assert (await files.measure([(lab.engine, endless)], 2**30)).size_bytes > 1000 * 2**30
    assert await files.listing(endless.container, "/app/main.py")


async def test_a_copy_that_fills_its_disk_fails_and_leaves_its_source_readable(lab: Lab) -> None:
    part = FillPart(lab.ended("mkdir /app/m; busybox truncate -s 300M /app/m/holes"), "/app/m")
    files, volume = lab.engine.container_files, token_hex(4)
    for _ in range(5):
        lab.host.docker("volume", "create", "--opt=type=tmpfs", "--opt=device=tmpfs", "--opt=o=size=9m", volume)
        with pytest.raises(SkepError):
            await files.fill(volume, {}, [(lab.engine, part)])
        await files.discard(volume)
        assert (await asyncio.wait_for(files.listing(part.container, "/app/main.py"), 60)).files


async def test_a_running_container_is_read_only_after_a_passed_health_check(lab: Lab) -> None:
    check = ("--health-cmd=test -e /app/well", "--health-interval=1s", "--health-retries=999")
    name = lab.ended("sleep 999", "--detach", *check)
    eventually(lambda: lab.host.docker("inspect", "--format={{len .State.Health.Log}}", name) != "0", True)
    assert (await lab.engine.container(name)).check_retries == 999
    measure = asyncio.ensure_future(lab.engine.container_files.measure([(lab.engine, FillPart(name, "/app"))], 2**30))
    await asyncio.wait([measure], timeout=2)
    await asyncio.to_thread(lab.host.docker, "exec", name, "sh", "-c", ": >/app/well")
    assert (await measure).files == 3
    lab.host.docker("rm", "--force", name)


async def test_a_fill_keeps_owners_modes_links_and_long_names(lab: Lab) -> None:
    script = (
        "mkdir -m 700 /app/m; cd /app/m; echo a >a; chmod 640 a; ln a hard; ln -s a soft; echo b >$(printf %0200d 1)"
    )
    part = FillPart(lab.ended(script, "--user=1000:50"), "/app/m")
    told = await lab.filled(part, script="stat -c '%n %u:%g %a %h' . a; readlink soft; cat 0*")
    assert told == [". 1000:50 700 2", "a 1000:50 640 2", "a", "b"]


async def test_a_database_beside_the_code_comes_with_its_journal_and_its_owner(lab: Lab) -> None:
    name = lab.ended("cd /app; echo rows >db.sqlite3; echo more >db.sqlite3-wal", "--user=1000:50")
    part = FillPart(name, "/app/db.sqlite3", is_database=True)
    assert await lab.filled(part, script="stat -c %u:%g .; ls") == ["1000:50", "db.sqlite3", "db.sqlite3-wal"]


async def test_swarm_deletes_no_container_that_was_renamed(lab: Lab) -> None:
    docker = lab.host.docker

    def containers(*filters: str) -> list[str]:
        return docker("ps", "-aq", "--no-trunc", "--filter=label=com.docker.swarm.service.name=loop", *filters).split()

    docker(*INIT)
    try:
        docker("swarm", "update", "--task-history-limit=3")
        assert (await lab.engine.swarm_labels()).task_history == 3
        options = ("--detach", "--no-resolve-image", "--name=loop", "--restart-delay=1s")
        docker("service", "create", *options, IMAGE, "sh", "-c", "echo row >/anonymous/a; sleep 1; exit 1")
        eventually(lambda: bool(containers("--filter=status=exited")), True)
        first = containers("--filter=status=exited")[0]
        task = docker("inspect", '--format={{index .Config.Labels "com.docker.swarm.task.id"}}', first)
        await lab.engine.rename_container(first, "kept")
        eventually(lambda: task in docker("service", "ps", "-q", "--no-trunc", "loop"), False)
        docker("service", "rm", "loop")
        eventually(containers, [first])
    finally:
        docker("swarm", "leave", "--force")
    assert len((await lab.engine.container_files.listing(first, "/anonymous")).files) == 1
