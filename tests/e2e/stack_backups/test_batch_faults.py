"""Faults between the steps of the jobs that back up and restore five volumes on one host.

A wrapper around restic holds a job at a chosen call. Where that call names a volume, the other volumes go on.
"""

import json
import re
import shlex
from collections.abc import Iterator
from itertools import count

import pytest

from skep.docker.node_image import SEARCH, Entry, restic_entries
from skep.model.restic.restic import CACHE_VOLUME, HELPER_IMAGE
from tests.e2e.installation.test_rebuild import SETTINGS, WAIT, inside
from tests.e2e.laptop import Laptop, laptop
from tests.e2e.stack_backups.one_host import REPOSITORY
from tests.e2e.waiting import eventually
from tests.engines import postgres, restic
from tests.engines.freezes import paused
from tests.engines.host import HostEngine
from tests.engines.restic_keys import CHEAP, create_repository

pytestmark = [pytest.mark.docker, pytest.mark.slow]

IMAGE = "example/postgres:15"
FILES = ("logs", "mail", "photos", "uploads")
STACK = f"""\
x-skep:
  backup: {{to: offsite, schedule: false, drill: false}}
services:
  db:
    image: {IMAGE}
    environment: {{POSTGRES_PASSWORD: kV9-of-the-database, PGUSER: postgres}}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {{test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 1m}}
    deploy: {{endpoint_mode: dnsrr}}
    x-skep: {{database: postgres}}
  web:
    image: skep/web:1
    entrypoint: [sh, -c, "echo $$(cat /files/*/version) >>/notes/starts; exec sleep 86400"]
    init: true
    healthcheck: {{disable: true}}
    volumes: [/srv:/notes, {", ".join(f"{name}:/files/{name}" for name in FILES)}]
    deploy: {{endpoint_mode: dnsrr}}
    x-skep: {{unsaved: [/notes]}}
volumes: {json.dumps({name: {} for name in ("data", *FILES)})}
"""

VOLUMES = "/var/lib/docker/volumes"
UPLOADS = f"{VOLUMES}/shop_uploads/_data"
CACHE = f"{VOLUMES}/{CACHE_VOLUME}/_data"
WRAPPER = """#!/bin/sh
while pattern=$(cat /cache/hold 2>/dev/null) && echo "$*" | grep -q -e "$pattern"; do
    [ "$is_held" ] || echo "$pattern" >/cache/held
    is_held=yes
    sleep 0.2
done
exec /usr/bin/restic "$@"
"""
CALLS = {
    "backup": {
        "draft": "backup /volumes/shop_uploads",
        "staged-backup": "backup /volumes/shop_uploads.*--parent",
        "seal": "backup /sets/shop",
    },
    "restore": {
        "read": "stats --no-lock",
        "first-save": "backup /volumes/shop_uploads",
        "first-read-back": "diff --no-lock",
        "save": "backup /volumes/shop_uploads",
        "read-back": "diff --no-lock",
        "restore": "target=/orders/4/volumes",
    },
}
"""The steps in their order, each with a pattern for one of its calls of restic."""
FAULTS = ("fill the disk", "cancel", "kill the job")
"""A transfer may survive the full disk, since that ends with the job."""


class Shop:
    """Each volume holds the same `version`. The newest complete backup has `saved`."""

    def __init__(self, computer: Laptop, storage: restic.RestServer) -> None:
        self.laptop, self.storage, [self.host] = computer, storage, computer.hosts
        self.version = self.saved = ""
        self._versions = map(str, count(1))

    def sql(self, statement: str) -> str:
        eventually(lambda: bool(self.host.docker("ps", "-qf", "name=shop_db", "-f", "health=healthy")), True)
        return inside(self.host, "db", f"{WAIT}; psql -Atc {shlex.quote(statement)}")

    def write(self) -> None:
        self.version = next(self._versions)
        self.sql(f"DROP TABLE IF EXISTS version; CREATE TABLE version AS SELECT {self.version}")
        self.host.run("; ".join(f"echo {self.version} >{VOLUMES}/shop_{name}/_data/version" for name in FILES))
        self.host.run(f"cd {UPLOADS}; rm -f video*; {self._video()} >video{self.version}")

    def _video(self) -> str:
        """The command that prints this version's large file. Reading or restoring that needs room on the disk."""
        return f"yes {self.version} | head -c 48M"

    # --- Faults

    def held_steps(self, kind: str) -> Iterator[str]:
        """Start a transfer after new writes, and yield each step while its job is held."""
        self.write()
        for number, (step, pattern) in enumerate(CALLS[kind].items()):
            self.host.run(f"cd {CACHE}; echo {shlex.quote(pattern)} >next; mv next hold")
            if number == 0:
                in_place = ["--yes", "--ignore-space"] if kind == "restore" else []  # `test_swaps.py` has the swap
                self.laptop.skep("stack", kind, "shop", *in_place)
            eventually(self._held_pattern, pattern.strip(), poll_s=0.3)
            yield step

    def _held_pattern(self) -> str:
        return self.host.call(f"cat {CACHE}/held").stdout.strip()

    def release(self) -> None:
        self.host.run(f"rm -f {CACHE}/hold {CACHE}/held")

    def suffer(self, kind: str, fault: str) -> None:
        """Strike the held batch, and wait for its end."""
        job = self.host.docker("ps", "--latest", "-qf", f"name=skep-{kind}-")
        if fault == "kill the job":
            self.host.docker("kill", job)
        elif fault == "cancel":
            self.laptop.skep("stack", "cancel", "shop")
        else:
            self.host.call(f"cd {VOLUMES}; fallocate -l $(df -B1 --output=avail . | tail -1) filler; yes >>filler")
            self.release()
        try:
            eventually(lambda: self.host.call(f"docker top {job}").returncode != 0, True)
        finally:
            self.host.run(f"rm -f {VOLUMES}/filler")
            self.release()

    def kill_leader_at_each_step(self, kind: str) -> None:
        """The jobs go on while the server starts again."""
        for _ in self.held_steps(kind):
            self.host.run("systemctl kill -s KILL skep; systemctl reset-failed skep; systemctl restart skep")
        self.release()

    # --- Checks

    def seals(self) -> int:
        return len(json.loads(self._restic("snapshots", "--json", "--path=/sets/shop")))

    def _restic(self, *arguments: str) -> str:
        return self.storage.restic(REPOSITORY, "--no-lock", *arguments)

    def check_end(self, kind: str) -> str:
        """The services run on the version that the result claims, and never ran on a mix. Returns any error."""
        done = self.laptop.call("skep", "stack", "wait", "shop", kind)
        if done.returncode == 0 and kind == "backup":
            self.saved = self.version
        elif done.returncode == 0:
            self.version = self.saved
        files = inside(self.host, "web", "cat /files/*/version").split()
        assert [self.sql("TABLE version"), *files] == [self.version] * 5
        assert self.host.run(f"cat {UPLOADS}/video* | cksum") == self.host.run(f"{self._video()} | cksum")
        for start in self.host.run("tail -n +2 /srv/starts").splitlines():
            assert re.fullmatch(r"(\d+) \1 \1 \1", start)
        assert paused(self.host) == []
        return done.stdout + done.stderr if done.returncode else ""


def build_holding_restic(engine: HostEngine) -> str:
    """Import the image for backups, with WRAPPER ahead of restic on its PATH."""
    entries = [*restic_entries(f"{restic.programs()}:{SEARCH}"), Entry("usr/local/bin/restic", text=WRAPPER)]
    return engine.import_image(HELPER_IMAGE, entries, f"ENV PATH={SEARCH}")


@pytest.fixture(scope="module")
def shop(host_engine: HostEngine, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    """Docker has a small disk of its own. The first backup is complete."""
    with (
        laptop(host_engine, disk_size="2g") as computer,
        restic.rest_server(host_engine, tmp_path_factory.mktemp("batches"), port=8018) as storage,
    ):
        create_repository(storage.folder / REPOSITORY, restic.PASSWORD, CHEAP)
        computer.boot(1)
        computer.network.hub.publish(build_holding_restic(host_engine))
        computer.network.hub.publish(postgres.build_like_official(host_engine, IMAGE))
        computer.init()
        computer.skep("secret", "set", "password", text=restic.PASSWORD)
        computer.write("skep.toml", SETTINGS.format(f"{storage.url}/{REPOSITORY}"))
        computer.write("stacks/shop/compose.yaml", STACK)
        with computer.explaining_failures():
            computer.install()
        shop = Shop(computer, storage)
        shop.write()
        computer.skep("stack", "backup", "shop")
        assert shop.check_end("backup") == ""
        yield shop


@pytest.mark.parametrize(
    ("step", "fault"),
    [
        *((step, fault) for fault in FAULTS for step in ("first-read-back", "read-back", "restore")),
        *((step, "kill the job") for step in ("read", "first-save", "save")),
    ],
)
def test_a_restore_replaces_all_volumes_or_none(shop: Shop, step: str, fault: str) -> None:
    assert step in shop.held_steps("restore")
    if step == "restore":
        eventually(lambda: {*shop.host.run(f"cat {VOLUMES}/shop_*/_data/version").split()}, {shop.saved, shop.version})
    shop.suffer("restore", fault)
    error = shop.check_end("restore")
    if error or fault != "fill the disk":
        assert ("their earlier data again" if step == "restore" else "No volume was changed") in error
    if fault == "kill the job":
        assert re.search(r"failed: (checking|saving|copying) .*volume shop_", error)


@pytest.mark.parametrize(
    ("step", "fault"), [("draft", "kill the job"), *(("staged-backup", fault) for fault in FAULTS)]
)
def test_a_backup_that_lacks_a_volume_is_not_sealed(shop: Shop, step: str, fault: str) -> None:
    seals = shop.seals()
    assert step in shop.held_steps("backup")
    shop.suffer("backup", fault)
    error = shop.check_end("backup")
    assert shop.seals() == seals + (not error)
    assert error or fault == "fill the disk"


def test_a_backup_restores_exactly_although_the_leader_dies_at_each_step_of_both(shop: Shop) -> None:
    for kind in CALLS:
        shop.kill_leader_at_each_step(kind)
        assert shop.check_end(kind) == ""


def test_no_job_and_no_scratch_volume_is_left(shop: Shop) -> None:
    eventually(lambda: shop.host.run("docker service ls -qf label=skep.restic; docker volume ls -qf name=scratch"), "")
