"""A host whose volumes have a disk of their own loses its power within a second of a restore, an undo and a move."""

import re
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from skep.model.restic.restic import HELPER_IMAGE
from tests.e2e.installation.test_rebuild import SETTINGS, WAIT, inside
from tests.e2e.laptop import Laptop
from tests.e2e.waiting import eventually
from tests.engines import postgres, restic
from tests.engines.disks import LoopDisk, loop_disk
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(1800)]

FILES = 1500
STACK = """\
x-skep:
  backup: {to: offsite, schedule: false, drill: false}
services:
  web:
    image: example/files:1
    command: sleep 9999
    stop_signal: SIGKILL
    volumes: [uploads:/uploads]
    deploy: {endpoint_mode: dnsrr}
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: kV9-of-the-database, PGUSER: postgres}
    volumes: [data:/var/lib/postgresql/data]
    x-skep: {database: postgres}
    deploy: {endpoint_mode: dnsrr}
volumes:
  data:
  uploads: {x-skep: {backup: {while: running}}}
"""


@contextmanager
def own_disk(host: SshHost) -> Iterator[LoopDisk]:
    """Docker often flushes the disk of its containers, which would hide what a job has left unwritten."""
    source = '--format={{range .Mounts}}{{if eq .Destination "/var/lib/docker"}}{{.Source}}{{end}}{{end}}'
    host.stop()
    with loop_disk(Path(host.network.engine.docker("inspect", source, host.container), "volumes"), "1G") as disk:
        host.start()
        yield disk


def install(laptop: Laptop, repository_url: str, stack: str = STACK) -> None:
    engine = laptop.network.engine
    laptop.network.hub.publish(restic.build_restic(engine, HELPER_IMAGE))
    laptop.network.hub.publish(postgres.build_like_official(engine, "postgres:17", 17))
    laptop.network.hub.publish(engine.import_image("example/files:1", postgres.client_entries()))
    laptop.init()
    laptop.skep("secret", "set", "password", text=restic.PASSWORD)
    laptop.write("skep.toml", SETTINGS.format(repository_url))
    laptop.write("stacks/shop/compose.yaml", stack)
    laptop.install()


def uploads(version: str) -> dict[str, str]:
    """The files of a version. One of them exists in no other."""
    return {f"only-{version}": "", **{str(number): f"{version} {number}\n" for number in range(FILES)}}


def write_uploads(disk: LoopDisk, version: str) -> None:
    folder = disk.folder / "shop_uploads/_data"
    for file in folder.glob("only-*"):
        file.unlink()
    for name, text in uploads(version).items():
        (folder / name).write_text(text)
    disk.flush()


def require_uploads(disk: LoopDisk, version: str) -> None:
    found = {file.name: file.read_text() for file in disk.folder.glob("shop_uploads/_data/*")}
    differing = {name for name, _ in found.items() ^ uploads(version).items()}
    assert len(differing) == 0


def sql(host: SshHost, statement: str) -> str:
    return inside(host, "db", f'{WAIT}; psql -qAtc "{statement}"')


def run_and_cut_power(laptop: Laptop, host: SshHost, disk: LoopDisk, command: str) -> str:
    """Run a command of skep, cut the host's power at its exit, and wait until the site is back. Returns its output."""
    output = laptop.skep(*command.split(), "--wait")
    exited_s = time.monotonic()
    disk.cut_power()
    assert time.monotonic() - exited_s < 1
    host.stop()
    disk.restart()
    host.start()
    eventually(lambda: laptop.call("skep", "exec", "shop", "web", "--", "true").returncode, 0, poll_s=5)
    eventually(lambda: laptop.call("skep", "exec", "shop", "db", "--", "true").returncode, 0, poll_s=5)
    return output


def test_the_data_is_exact_after_a_power_cut(laptop: Laptop, tmp_path: Path) -> None:
    with ExitStack() as stack:
        disks = {host: stack.enter_context(own_disk(host)) for host in laptop.boot(2)}
        storage = stack.enter_context(restic.rest_server(laptop.network.engine, tmp_path))
        stack.enter_context(laptop.explaining_failures())
        install(laptop, f"{storage.url}/backups")
        other, home = sorted(disks, key=lambda host: (disks[host].folder / "shop_uploads").exists())
        disk = disks[home]
        write_uploads(disk, "saved")
        sql(home, "create table orders as select generate_series(1, 1000) id")
        laptop.skep("stack", "backup", "shop", "--wait")
        write_uploads(disk, "later")

        restored = run_and_cut_power(laptop, home, disk, "volume restore shop_uploads --yes")
        require_uploads(disk, "saved")

        [undo] = re.findall(r"skep (volume restore shop_uploads --at \w+)", restored)
        run_and_cut_power(laptop, home, disk, f"{undo} --yes")
        require_uploads(disk, "later")

        sql(home, "delete from orders")
        run_and_cut_power(laptop, home, disk, "stack restore shop --yes")
        require_uploads(disk, "saved")
        assert sql(home, "select count(*) from orders") == "1000"

        run_and_cut_power(laptop, other, disks[other], f"volume move shop_uploads {other.name}")
        require_uploads(disks[other], "saved")
