"""A real restore gets past the lock of a dead restic, and asks about a set from the future."""

import os
import re
import subprocess

import pytest

from tests.e2e.stack_backups.conftest import Swarm
from tests.e2e.stacks.test_stacks import Stack, service
from tests.e2e.waiting import eventually
from tests.engines import restic

pytestmark = [pytest.mark.docker, pytest.mark.slow]


def test_a_restore_passes_a_dead_lock_and_asks_about_the_future(swarm: Swarm) -> None:
    skep = swarm.skep
    objects = {"x-skep": {"backup": {"to": "offsite", "schedule": False, "drill": False}}, "volumes": {"pages": {}}}
    wiki = Stack(swarm.world, swarm.folder, "wiki", {"web": service() | {"volumes": ["pages:/pages"]}}, objects)
    wiki.deploy()
    wiki.exec("web", "touch", "/pages/old")
    skep.run("stack", "backup", "wiki", "--wait")
    wiki.exec("web", "mv", "/pages/old", "/pages/new")
    eventually(lambda: "Pruned" in skep.run("events"), True)

    folder = swarm.repository.folder / "shop"
    [seal] = re.findall(r'"id":"(\w+)"', restic.read(folder, "snapshots", "--json", "--path", "/sets/wiki"))
    [time] = re.findall(r"skep\.time=[^\"]+", restic.read(folder, "cat", "snapshot", seal))
    restic.read(folder, "tag", "--remove", time, "--add", "skep.time=2100-01-01T00:00:00+00:00", seal)
    command = [restic.programs() / "restic", "--no-cache", "--repo", folder, "backup", "--stdin"]
    environment = os.environ | {"RESTIC_PASSWORD": restic.PASSWORD}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE) as laptop:
        eventually(lambda: len([*folder.glob("locks/" + "?" * 64)]), 1)
        laptop.kill()

    refusal = skep.call("stack", "restore", "wiki", "--yes").stderr
    print(refusal)
    [set_id] = re.findall(r"dated 2100-01-01T00:00:00Z.*Add --at (\w+)", refusal)
    print(restored := skep.run("stack", "restore", "wiki", "--at", set_id, "--ignore-space", "--yes", "--wait"))
    assert (wiki.exec("web", "ls", "/pages").split(), len([*folder.glob("locks/*")])) == (["old"], 1)
    [saved] = re.findall(r"skep volume restore wiki_pages --from offsite --at (\w+)", restored)
    skep.run("volume", "restore", "wiki_pages", "--at", saved, "--yes", "--wait")
    assert wiki.exec("web", "ls", "/pages").split() == ["new"]
    wiki.remove()
