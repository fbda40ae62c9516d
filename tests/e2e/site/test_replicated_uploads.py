"""A new service with two replicas and uploads is backed up unasked, and a restore brings it back on the other host."""

import json
import re
import shlex

import pytest

from tests.e2e.laptop import Laptop
from tests.e2e.site.installation import installed_site
from tests.e2e.waiting import eventually
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.slow]

ALBUM = """\
services:
  web:
    image: example/shop:1
    command: [sleep, 1d]
    init: true
    deploy: {replicas: 2, endpoint_mode: dnsrr}
    volumes: ["./uploads:/uploads"]
"""


def replicas_on(host: SshHost) -> list[str]:
    return host.docker("ps", "--quiet", "--filter=name=album_web").split()


def test_two_replicas_survive_the_loss_of_their_host(laptop: Laptop) -> None:
    def advice() -> str:
        problems = json.loads(laptop.call("skep", "status", "-o", "json").stdout)["problems"]
        return next((problem["advice"] for problem in problems if problem["id"] == "workload/album_web"), "")

    with installed_site(laptop, 2) as site, laptop.explaining_failures():
        manager, worker = site.hosts
        manager.docker("node", "update", "--availability=pause", manager.name)  # the loss must spare the manager
        laptop.write("stacks/album/compose.yaml", ALBUM)
        plan = " ".join(laptop.skep("deploy", "album", "--yes").split())
        assert "all replicas of album_web share one host" in plan
        assert "disposable" in plan
        manager.docker("node", "update", "--availability=active", manager.name)
        laptop.skep("restart", "album", "--wait")
        assert (len(replicas_on(worker)), replicas_on(manager)) == (2, [])
        for name, replica in zip("ab", replicas_on(worker), strict=True):
            worker.docker("exec", replica, "sh", "-c", f"echo {name} >/uploads/{name}")
        laptop.skep("stack", "backup", "album", "--wait")

        worker.stop()
        eventually(lambda: "skep stack restore" in advice(), True, poll_s=5)
        assert replicas_on(manager) == []
        [restore] = re.findall("`skep (stack restore .*?)`", advice())
        laptop.skep(*shlex.split(restore), "--yes")
        files = [manager.docker("exec", replica, "cat", "/uploads/a", "/uploads/b") for replica in replicas_on(manager)]
        assert files == ["a\nb", "a\nb"]
        site.check_logs()
