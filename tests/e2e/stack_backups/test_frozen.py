"""Backups with the default `while: frozen` on an installed host, under constant writes and under faults."""

import json
import re
import tempfile
from pathlib import Path

import pytest

from skep.system.ssh.freezer import FREEZES
from tests.e2e.stack_backups import busy_writer
from tests.e2e.stack_backups.one_host import backed_up_host
from tests.e2e.waiting import eventually
from tests.engines.freezes import held_freezes, paused

pytestmark = [pytest.mark.docker, pytest.mark.slow]

VOLUMES = ("shop_linked", "shop_copied")
LINKED = "/var/lib/docker/volumes/shop_linked/_data"
IDLE = f"cd {LINKED}; stat -c '%n %i %h %a %s %y' idle/*; cat idle/* | cksum"
STACK = """\
x-skep:
  backup: {to: offsite, schedule: false, drill: false}
services:
  writer:
    image: skep/web:1
    entrypoint: [/usr/bin/python3, /busy_writer.py, /linked, /copied]
    init: true
    healthcheck: {test: [CMD, /usr/bin/test, -e, /copied/round], interval: 2s, start_period: 1m}
    configs: [busy_writer.py]
    volumes: [linked:/linked, copied:/copied, /usr:/usr:ro, /lib:/lib:ro, /lib64:/lib64:ro]
    deploy: {endpoint_mode: dnsrr}
configs:
  busy_writer.py: {file: busy_writer.py}
volumes:
  linked:
  copied:
"""


class Shop:
    """One writer with two volumes. The idle files of `linked` make it too large for a full copy."""

    def __init__(self, computer, storage):
        self.laptop, self.storage, [self.host] = computer, storage, computer.hosts
        self.host.run(f"cd {LINKED}; mkdir idle; fallocate -l 320M idle/video; echo photo >idle/photo")
        self.idle = self.host.run(IDLE)

    def container(self) -> str:
        return self.host.docker("ps", "-qf", "name=shop_writer")

    def round(self) -> int:
        return int(self.host.run(f"cat {LINKED}/round"))

    def saved_rounds(self) -> list[int]:
        """Restore the newest set with plain restic, and check each volume."""
        seal = self.storage.restic("backups", "--no-lock", "dump", "--path=/sets/shop", "latest", "/sets/shop")
        with tempfile.TemporaryDirectory() as target:
            for id in re.findall(r"snapshot=(\w+)", seal):
                self.storage.restic("backups", "--no-lock", "restore", f"{id}:/volumes", "-t", target, "-e", "video")
            assert Path(target, "shop_linked/idle/photo").read_text() == "photo\n"
            return [busy_writer.check(Path(target, volume)) for volume in VOLUMES]

    def has_used_parents(self) -> bool:
        """Whether each snapshot of the newest set names a parent, as none of a full read does."""
        parts = json.loads(self.storage.restic("backups", "--no-lock", "snapshots", "--json", "--tag=skep.part"))
        newest = next(tag for tag in parts[-1]["tags"] if tag.startswith("skep.set="))
        return all("parent" in part for part in parts if newest in part["tags"])

    def check_host(self) -> None:
        assert paused(self.host) == []
        eventually(lambda: self.host.run(f"docker volume ls -qf name=scratch; ls {FREEZES}"), "turn.lock")
        assert self.host.run(IDLE) == self.idle


@pytest.fixture(scope="module")
def shop(host_engine):
    files = {"stacks/shop/compose.yaml": STACK, "stacks/shop/busy_writer.py": Path(busy_writer.__file__).read_text()}
    with backed_up_host(host_engine, files) as (computer, storage):
        yield Shop(computer, storage)


def test_sqlite_mmap_and_renames_are_intact_in_ten_rounds(shop: Shop) -> None:
    container = shop.container()
    for number in range(10):
        acknowledged = shop.round()
        shop.laptop.skep("stack", "backup", "shop", "--wait")
        linked, copied = shop.saved_rounds()
        assert acknowledged <= copied <= linked <= copied + 1
        assert shop.has_used_parents() == (number > 0)
    assert shop.container() == container
    shop.check_host()


@pytest.mark.parametrize("fault", ["kill the leader", "cut SSH", "stop the task"])
def test_a_fault_during_the_freeze_seals_no_torn_set(shop: Shop, fault: str) -> None:
    host, acknowledged = shop.host, shop.round()
    with held_freezes(host):
        shop.laptop.skep("stack", "backup", "shop")
        eventually(lambda: len(paused(host)), 1)
        if fault == "kill the leader":
            host.run("systemctl kill -s KILL skep; systemctl stop skep")
        elif fault == "cut SSH":
            host.run("systemctl stop ssh")
            host.drop_connections()
        else:
            host.docker("stop", shop.container())
    eventually(lambda: paused(host), [])
    host.run("systemctl start ssh skep")
    shop.laptop.skep("stack", "wait", "shop", "backup")
    assert min(shop.saved_rounds()) >= acknowledged
    shop.check_host()


def test_a_freeze_that_takes_too_long_gives_way_to_a_stop(shop: Shop) -> None:
    shop.laptop.skep("stack", "backup", "shop", "--wait")  # the drafts of a first backup have no parent
    container, acknowledged = shop.container(), shop.round()
    with held_freezes(shop.host):
        done = shop.laptop.call("skep", "stack", "backup", "shop", "--wait")
    assert done.returncode == 0
    assert "did not end within 9s" in done.stdout + done.stderr
    assert shop.container() not in ("", container)
    assert shop.has_used_parents()
    assert min(shop.saved_rounds()) >= acknowledged
    shop.check_host()


def test_skep_restores_a_frozen_backup(shop: Shop) -> None:
    shop.laptop.skep("stack", "backup", "shop", "--wait")
    shop.laptop.skep("stack", "stop", "shop", "--wait")
    shop.host.run(f"rm {LINKED}/idle/photo")
    shop.laptop.skep("stack", "restore", "shop", "--yes", "--wait")
    assert shop.round() == shop.saved_rounds()[0]
    assert shop.host.run(f"cat {LINKED}/idle/photo") == "photo"
