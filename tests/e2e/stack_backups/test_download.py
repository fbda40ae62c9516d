"""`skep stack download` with two servers, a Swarm of one Engine, real restic and PostgreSQL."""

import filecmp
import json
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.cli.ssh_host import ssh_host
from tests.e2e.data.test_backup_guide import FOUND
from tests.e2e.failover_servers import Server, etcd_route, leader_of, others, running_servers
from tests.e2e.shop import SETTINGS, create_secret
from tests.e2e.skep import SKEP
from tests.e2e.stack_backups.test_databases import set_id
from tests.e2e.stacks.test_stacks import IMAGE, LOCAL_IMAGES, WAIT, service
from tests.e2e.waiting import WITHIN_S, eventually
from tests.engines import postgres, restic
from tests.engines.etcd import etcd_cluster
from tests.engines.host import HostEngine, host_engine

pytestmark = [pytest.mark.docker, pytest.mark.slow]

MIB = 2**20
LARGE_MIB = 400
GROWTH_MAX = 25 * MIB
ODD_NAMES = ("a*[1].png", "a11.png", "-rf", "$(id) 'x':\\", "line\nbreak", "ü" * 120)
ROWS = "create role ann; create role staff; grant staff to ann; create table orders as select 'ü' as item"


@dataclass
class Site:
    """The stack `shop` with two backups. Only the `first` has the file `deleted`, and only the other a second order."""

    engine: HostEngine
    servers: list[Server]
    repository: Path
    first: str = ""

    @property
    def leader(self) -> Server:
        return leader_of(self.servers)

    @property
    def follower(self) -> Server:
        return others(self.servers, self.leader)[0]

    @property
    def uploads(self) -> Path:
        return Path(self.engine.docker("volume", "inspect", "--format={{.Mountpoint}}", "shop_uploads"))

    def sql(self, statements: str) -> None:
        self.leader.run("exec", "shop_db", "--", "psql", "-U", "shop", "-c", statements, text="")

    def download(self, *words: str) -> str:
        return self.leader.run("stack", "download", "shop", *words)

    def failure(self, source: str) -> str:
        done = self.leader.call("stack", "download", "shop", source, "target")
        assert (done.returncode, [*Path().iterdir()]) == (1, [])
        return done.stderr

    def jobs(self) -> list[str]:
        listings = (("service", "ls"), ("ps", "--all"))
        return [id for words in listings for id in self.engine.docker(*words, "-qf", "name=skep-download").split()]

    @contextmanager
    def held_download(self, *options: str) -> Iterator["subprocess.Popen[str]"]:
        """A download of the large file through the follower. Its command is suspended after the first message."""
        command = [SKEP, "stack", "download", "shop", "web:/uploads/large", "target", *options]
        with subprocess.Popen(command, env=self.follower.environment, stderr=subprocess.PIPE, text=True) as process:
            try:
                assert process.stderr
                assert "Downloading" in process.stderr.readline()
                process.send_signal(signal.SIGSTOP)
                eventually(lambda: self.sent_bytes() > MIB, True)
                yield process
            finally:
                process.kill()

    def sent_bytes(self) -> int:
        """The output of the running download's restic so far."""
        container = self.engine.docker("ps", "-qlf", "name=skep-download")
        script = "sed -n 's/^wchar: //p' /proc/$(pidof restic)/io || echo 0"
        return int(self.engine.docker("exec", container, "sh", "-c", script))


def deploy(site: Site, file: Path) -> None:
    db = service() | {
        "image": postgres.build_like_official(site.engine, "skep/postgres:17", 17),
        "environment": {"POSTGRES_USER": "shop", "POSTGRES_PASSWORD": "kV9-of-the-database"},
        "volumes": [f"data:{postgres.DATA}"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "2s", "retries": 100},
        "x-skep": {"database": "postgres"},
    }
    services = {"db": db, "web": service() | {"image": IMAGE, "volumes": ["uploads:/uploads"]}}
    policy = {"backup": {"to": "offsite", "while": "running", "schedule": False, "drill": False}}
    file.write_text(json.dumps({"services": services, "volumes": {"data": {}, "uploads": {}}, "x-skep": policy}))
    site.leader.run("image", "example")
    site.leader.run("stack", "deploy", "-c", str(file), *LOCAL_IMAGES, *WAIT, "shop")


def fill(uploads: Path) -> None:
    odd = uploads / "odd:[x]"
    (odd / "empty").mkdir(parents=True)
    for name in (*ODD_NAMES, os.fsdecode(b"\xff")):
        (odd / name).write_bytes(os.fsencode(name))
    (odd / "nothing").touch()
    (odd / "hard").hardlink_to(odd / "-rf")
    (odd / "inside").symlink_to("-rf")
    (odd / "outside").symlink_to("../large")
    os.mkfifo(odd / "pipe")
    (uploads / "deleted").write_text("saved")
    with (uploads / "large").open("wb") as file:
        file.writelines([os.urandom(10 * MIB)] * (LARGE_MIB // 10))


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("site")
    with ExitStack() as stack:
        engine = stack.enter_context(host_engine())
        engine.docker(*FOUND)
        create_secret(engine.folder / "docker.sock", "backup-password", restic.PASSWORD)
        repository = stack.enter_context(restic.rest_server(engine, folder))
        settings = folder / "skep.toml"
        settings.write_text(SETTINGS.format(image=restic.build_restic(engine), url=repository.url))
        etcd = stack.enter_context(etcd_cluster(1))
        routes = [stack.enter_context(etcd_route(etcd)) for _ in range(2)]
        servers = running_servers(engine, routes, {"prod": [engine.endpoint]}, SKEP_CONFIG=str(settings))
        made = Site(engine, stack.enter_context(servers), folder / "shop")
        stack.callback(engine.docker, "swarm", "leave", "--force")
        deploy(made, folder / "stack.yml")
        fill(made.uploads)
        made.sql(ROWS)
        made.first = set_id(made.leader.run("stack", "backup", "shop", "--wait"))
        (made.uploads / "deleted").unlink()
        made.sql("insert into orders values ('second')")
        made.leader.run("stack", "backup", "shop", "--wait")
        yield made


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path_factory.mktemp("laptop"))


def test_the_printed_commands_load_the_dump(site: Site) -> None:
    said = site.download("db", "my shop.sql")
    load = "\n".join(line for line in said.splitlines() if line.startswith("  "))
    [shell] = re.findall("Then open it with: (.*)", said)
    query = f"{shell.replace('-it', '')} -qAt -c '\\c shop' -c 'table orders'"
    env = os.environ | {"DOCKER_HOST": site.engine.endpoint}
    command = ["sh", "-c", f"{load} && {query}"]
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=True, timeout=WITHIN_S)
    assert done.stdout.splitlines()[1:] == ["ü", "second"]
    assert re.findall("ERROR: +(.*)", done.stderr) == []
    assert "downloads the dump of shop_db" in site.leader.run("events")


def test_a_deleted_file_is_only_in_the_earlier_backup(site: Site) -> None:
    assert "does not have /uploads/deleted" in site.failure("web:/uploads/deleted")
    site.download("web:/uploads/deleted", "target", "--at", site.first)
    assert Path("target").read_text() == "saved"


def test_odd_names_are_no_patterns_and_links_stay_inside(site: Site) -> None:
    assert "has a symlink" in site.failure("web:/uploads/odd:[x]/outside")
    site.download("web:/uploads/odd:[x]/a*[1].png", "file")
    assert Path("file").read_text() == "a*[1].png"
    site.download("web:/uploads/odd:[x]", "folder")
    compared = filecmp.dircmp(site.uploads / "odd:[x]", "folder")
    assert (compared.left_only, compared.right_only, compared.common_dirs) == (["outside", "pipe"], [], ["empty"])
    assert [Path("folder", name).read_text() for name in ODD_NAMES] == [*ODD_NAMES]
    assert not compared.diff_files
    assert Path("folder/inside").is_symlink()


def test_a_damaged_repository_gives_no_folder(site: Site) -> None:
    with restic.without_packs(site.repository, "data"):
        assert "repository offsite is damaged" in site.failure("web:/uploads/odd:[x]")


def peak_bytes(server: Server) -> int:
    """The server's highest use of memory since the last call."""
    assert server.server
    process = Path(f"/proc/{server.server.pid}")
    [kib] = re.findall(r"VmHWM:\s+(\d+)", (process / "status").read_text())
    (process / "clear_refs").write_text("5")
    return int(kib) * 1024


def test_a_slow_client_behind_ssh_fills_no_memory_or_disk(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = [min(peak_bytes(server), peak_bytes(server)) for server in site.servers]
    volumes = site.engine.docker("volume", "ls", "-q")
    with (
        ssh_host(tmp_path, monkeypatch) as host,
        site.held_download(f"--server={host.url}{site.follower.socket}") as process,
    ):
        eventually(lambda: len({site.sent_bytes() // MIB for _ in range(5)}), 1)
        assert site.sent_bytes() < LARGE_MIB * MIB / 4
        assert site.engine.docker("volume", "ls", "-q") == volumes
        process.send_signal(signal.SIGCONT)
        assert process.wait(WITHIN_S) == 0
    assert filecmp.cmp("target", site.uploads / "large", shallow=False)
    Path("target").unlink()
    growth = [peak_bytes(server) - start for server, start in zip(site.servers, before, strict=True)]
    print("growth of the servers in MiB:", [size / MIB for size in growth])
    assert max(growth) < GROWTH_MAX


@pytest.mark.parametrize("fault", ["SIGINT", "SIGTERM", "job", "leader"])
def test_an_interrupted_download_leaves_nothing(site: Site, fault: str) -> None:
    leader = site.leader
    with site.held_download() as process:
        if fault == "leader":
            leader.kill()
            leader.start()
        elif fault == "job":
            site.engine.docker("exec", site.jobs()[1], "sh", "-c", "kill -KILL $(pidof restic)")
        else:
            process.send_signal(signal.Signals[fault])
        process.send_signal(signal.SIGCONT)
        assert process.wait(WITHIN_S) == {"SIGINT": 130, "SIGTERM": 143}.get(fault, 1)
    assert not [*Path().iterdir()]
    eventually(site.jobs, [])


def test_a_removed_stack_still_gives_its_files(site: Site) -> None:
    site.leader.run("stack", "rm", "shop", *WAIT)
    site.download("web:/uploads/odd:[x]/nothing", "target")
    assert Path("target").read_bytes() == b""
