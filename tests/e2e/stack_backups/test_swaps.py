"""A host loses its power at three points in the swap of five volumes, and the repository fails after another one."""

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e.laptop import Laptop, laptop
from tests.e2e.stack_backups.test_durable_restores import STACK, install, own_disk, sql
from tests.e2e.waiting import eventually
from tests.engines import restic
from tests.engines.disks import LoopDisk
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(1800)]

FILES = ("uploads", "logs", "mail", "photos")
FIVE_VOLUMES = STACK.replace("[uploads:/uploads]", str([f"{name}:/{name}" for name in FILES])) + "".join(
    f"  {name}: {{x-skep: {{backup: {{while: running}}}}}}\n" for name in FILES[1:]
)
WRAPPER = "/usr/local/bin/mv"
HOLDING_MV = """\
#!/bin/sh
/usr/bin/mv "$@" || exit
case $* in *skep-replaced-*) echo >>/run/renames ;; *) exit ;; esac
[ "$(wc -l </run/renames)" = "$(cat /run/hold-mv 2>/dev/null)" ] || exit 0
touch /run/held
while [ -e /run/hold-mv ]; do sleep 0.1; done
"""


@dataclass
class Shop:
    laptop: Laptop
    host: SshHost
    disk: LoopDisk
    repository: Path

    def write(self, version: str) -> None:
        for name in FILES:
            (self.disk.folder / f"shop_{name}/_data/version").write_text(f"{version}\n")
        sql(self.host, f"drop table if exists versions; create table versions as select '{version}' as name")
        self.disk.flush()

    def versions(self) -> set[str]:
        """The versions that the running services see."""
        found = self.laptop.skep("exec", "shop", "web", "--", "cat", *(f"/{name}/version" for name in FILES)).split()
        assert len(found) == len(FILES)
        return {*found, sql(self.host, "select name from versions")}

    def leftovers(self) -> list[str]:
        return re.findall(r"skep-(?:replaced|incoming)\S+", self.host.docker("volume", "ls", "--quiet"))

    @contextmanager
    def held_after(self, rename: int) -> Iterator[None]:
        """Start a restore, and hold its swap after this rename during the block."""
        self.host.run(f"echo {shlex.quote(HOLDING_MV)} >{WRAPPER}; chmod +x {WRAPPER}")
        self.host.run(f"rm -f /run/renames /run/held; echo {rename} >/run/hold-mv")
        self.laptop.skep("stack", "restore", "shop", "--yes")
        eventually(lambda: self.host.call("test -e /run/held").returncode, 0, within_s=300, poll_s=1)
        yield
        self.host.run("rm -f /run/hold-mv")

    def follow(self, commands: list[str]) -> None:
        assert commands
        for command in commands:
            self.laptop.skep(*command.split(), *(() if "--wait" in command else ("--wait",)))


@pytest.fixture(scope="module")
def shop(host_engine, tmp_path_factory) -> Iterator[Shop]:
    with ExitStack() as stack:
        computer = stack.enter_context(laptop(host_engine, disk_size=""))
        [host] = computer.boot(1)
        disk = stack.enter_context(own_disk(host))
        folder = tmp_path_factory.mktemp("storage")
        storage = stack.enter_context(restic.rest_server(host_engine, folder))
        stack.enter_context(computer.explaining_failures())
        install(computer, f"{storage.url}/backups", FIVE_VOLUMES)
        shop = Shop(computer, host, disk, folder / "backups")
        shop.write("saved")
        computer.skep("stack", "backup", "shop", "--wait")
        yield shop


@pytest.mark.parametrize(
    ("rename", "is_flushed"),
    [(3, False), (10, True), (15, False)],
    ids=["before the first volume", "while the third has no folder", "after the last"],
)
def test_the_services_return_on_the_new_data_and_the_old_is_saved(shop: Shop, rename: int, is_flushed: bool) -> None:
    shop.write(f"later-{rename}")
    with shop.held_after(rename):
        if is_flushed:
            shop.disk.flush()
        shop.disk.cut_power()
        shop.host.stop()
        shop.disk.restart()
        shop.host.start()
    eventually(lambda: shop.laptop.call("skep", "stack", "wait", "shop", "restore").returncode, 0, poll_s=5)
    assert shop.versions() == {"saved"}
    eventually(shop.leftovers, [])
    shop.follow(re.findall(r"^skep ([^&\n]*)", shop.laptop.skep("stack", "wait", "shop", "restore"), re.MULTILINE))
    assert shop.versions() == {f"later-{rename}"}


def test_old_data_that_cannot_be_saved_stays_and_comes_back_by_the_advice(shop: Shop) -> None:
    shop.write("unsaved")
    keys = shop.repository / "keys"
    with shop.held_after(15):
        keys.rename(keys.with_name("lost"))
    restored = shop.laptop.call("skep", "stack", "wait", "shop", "restore")
    keys.with_name("lost").rename(keys)
    assert restored.returncode == 0
    assert "only on the disk" in " ".join((restored.stdout + restored.stderr).split())
    assert shop.versions() == {"saved"}

    def advised() -> list[str]:
        return sorted({*re.findall(r"`skep (volume backup .*?)`", shop.laptop.skep("status", "-o", "json"))})

    eventually(lambda: len(advised()), 1 + len(FILES))
    shop.follow(advised())
    eventually(lambda: (advised(), shop.leftovers()), ([], []), poll_s=3)
    shop.laptop.skep("stack", "stop", "shop", "--wait")
    for volume in (f"shop_{name}" for name in ("data", *FILES)):
        newest = json.loads(shop.laptop.skep("volume", "history", volume, "-o", "json"))["snapshots"][0]
        shop.laptop.skep("volume", "restore", volume, "--at", newest["id"], "--yes", "--wait")
    shop.laptop.skep("stack", "start", "shop", "--wait")
    assert shop.versions() == {"unsaved"}
