"""The part of `bench.backup` that times a frozen backup beside unchanged files, against one without them.

One installed host with systemd has its volumes on this machine's disk, which must be ext4. Two equal stacks each have
a service that appends to a log all the time, so each backup freezes it. One volume also has random photos of 1 MB.
The first backup of each reads everything, and does not count. Then they take turns. Before each backup, the volume gets
ten uploads of 100 kB. Afterwards, plain restic must restore all uploads, and list all photos.
"""

import os
import re
import statistics
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from tests.e2e.laptop import Laptop
from tests.e2e.stack_backups.one_host import REPOSITORY, backed_up_host
from tests.engines.host import host_engine
from tests.engines.restic import RestServer

from bench.lab import MeasurementError, run, timed, until
from bench.table import Row

RATIO_MAX = 1.3
REST_S = 2.0
PHOTOS_AT_ONCE = 500
STACK = """\
x-skep:
  backup: {to: offsite, schedule: false, drill: false}
services:
  web:
    image: skep/web:1
    entrypoint: [sh, -c, "while sleep 0.2; do echo visit >>/files/log; done"]
    init: true
    volumes: [files:/files]
    deploy: {endpoint_mode: dnsrr}
volumes:
  files:
"""


@dataclass(frozen=True)
class Stack:
    """A deployed stack, and the number of its photos."""

    laptop: Laptop
    storage: RestServer
    name: str
    photos: int

    def in_volume(self, script: str) -> str:
        return self.laptop.hosts[0].run(f"cd /var/lib/docker/volumes/{self.name}_files/_data; {script}")

    def restic(self, *arguments: str) -> str:
        return self.storage.restic(REPOSITORY, "--no-lock", *arguments)


def add_photos(stack: Stack) -> None:
    if (kind := stack.in_volume("findmnt --noheadings --output FSTYPE --target .")) != "ext4":
        raise MeasurementError(f"the volumes are on {kind}, and not on ext4")
    stack.in_volume("mkdir photos uploads")
    for first in range(0, stack.photos, PHOTOS_AT_ONCE):
        count = min(PHOTOS_AT_ONCE, stack.photos - first)
        stack.in_volume(f"head -c {count}MB /dev/urandom | split -b 1MB - photos/{first}-")


def await_rest(stack: Stack) -> None:
    """Wait until the disk is flushed, and the last backup's clean-up and retention have ended."""

    def has_rested() -> bool:
        time.sleep(REST_S)
        return not stack.in_volume("docker service ls -qf name=skep-; docker volume ls -qf name=skep-scratch")

    until(has_rested, "skep's jobs have ended")
    os.sync()


def check(stack: Stack) -> None:
    """Raise MeasurementError unless the newest set has all uploads and photos."""
    seal = f"/sets/{stack.name}"
    [snapshot] = re.findall(r"snapshot=(\w+)", stack.restic("dump", f"--path={seal}", "latest", seal))
    if stack.restic("ls", snapshot).count("/photos/") != stack.photos:
        raise MeasurementError(f"the backup of {stack.name} lacks photos")
    with tempfile.TemporaryDirectory() as folder:
        stack.restic("restore", f"{snapshot}:/volumes/{stack.name}_files/uploads", f"--target={folder}")
        sums = Path(folder, "sums")
        sums.write_text(stack.in_volume("sha256sum uploads/*").replace("uploads", folder))
        run("sha256sum", "--check", sums)


def backup_s(stack: Stack, number: int) -> float:
    """Add uploads, and time their backup. It must freeze the service, and not replace it."""
    stack.in_volume(f"head -c 1MB /dev/urandom | split -b 100kB - uploads/{number}-")
    await_rest(stack)
    since = f"--since={time.time()}"
    seconds = timed(lambda: stack.laptop.skep("stack", "backup", stack.name, "--wait"))
    own = f"--filter=label=com.docker.swarm.service.name={stack.name}_web"
    events = stack.laptop.hosts[0].docker("events", since, "--until=0s", own, "--format={{.Action}}").split()
    if set(events) != {"pause", "unpause"}:
        raise MeasurementError(f"the service of {stack.name} was not just frozen: {events}")
    check(stack)
    print(f"round {number} with {stack.photos} photos: {seconds:.2f} s", flush=True)
    return seconds


def measure(rounds: int, megabytes: int) -> Row:
    """Compare the medians of both stacks."""
    photos = {"album": megabytes, "plain": 0}
    files = {f"stacks/{name}/compose.yaml": STACK for name in photos}
    with host_engine() as engine, backed_up_host(engine, files) as (laptop, storage):
        stacks = [Stack(laptop, storage, name, count) for name, count in photos.items()]
        for stack in stacks:
            add_photos(stack)
            backup_s(stack, 0)
        times = [[backup_s(stack, number) for stack in stacks] for number in range(1, rounds + 1)]
    beside_s, without_s = map(statistics.median, zip(*times, strict=True))
    return Row(f"a frozen backup beside {megabytes:,} MB of unchanged files", "s", beside_s, without_s, RATIO_MAX)
