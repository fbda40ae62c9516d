"""A short walk through InfraKit's README of the Swarm flavor, with its two groups on real Engines.

The machines are those of `instance-docker`, so scripts/test needs no Vagrant. test_infrakit_document.py follows the
document as it is written.
"""

import json
import subprocess
from pathlib import Path

import pytest

from tests.e2e.infrakit_programs import ROOT, programs
from tests.e2e.waiting import eventually
from tests.engines.host import HostEngine

pytestmark = [pytest.mark.docker, pytest.mark.quick]

MANAGER = "tcp://192.168.2.200:4243"
INSTANCE = {"Plugin": "instance-docker", "Properties": {"Network": {"Name": "flavor", "Subnet": "192.168.2.0/24"}}}
OPEN_PORT = "setsid busybox nc -ll -p 4243 -e docker system dial-stdio </dev/null >/dev/null 2>&1 &"
"""The document restarts Docker to open its port. Such a machine would stop with its Engine."""


def group_file(name: str, folder: Path) -> Path:
    """One of the document's groups, changed to use `instance-docker`."""
    group = json.loads((ROOT / "example" / "flavor" / "swarm" / name).read_text())
    group["Properties"]["Instance"] = INSTANCE
    flavor = group["Properties"]["Flavor"]["Properties"]
    if "Init" in flavor:
        flavor["Init"][1:] = [OPEN_PORT]
    flavor.pop("DockerRestartCommand", None)
    (folder / name).write_text(json.dumps(group))
    return folder / name


def nodes(engine: HostEngine) -> list[str]:
    """The document's `docker node ls`. Empty while there is no Swarm."""
    try:
        listed = engine.inside(
            "docker", "-H", MANAGER, "node", "ls", "--format={{.Status}} {{.Availability}} {{.ManagerStatus}}"
        )
    except subprocess.CalledProcessError:
        return []
    return sorted(line.strip() for line in listed.splitlines())


def test_two_groups_form_a_swarm_and_are_destroyed(host_engine: HostEngine, node_image: str, tmp_path: Path) -> None:
    managers = group_file("swarm-vagrant-manager.json", tmp_path)
    workers = group_file("swarm-vagrant-workers.json", tmp_path)
    with programs() as user:
        user.start("infrakit-group-default", "group")
        user.start("infrakit-flavor-vanilla", "flavor-vanilla")
        user.start(f"infrakit-instance-docker --host {host_engine.endpoint} --image {node_image}", "instance-docker")
        with host_engine.network():
            user.start(f"infrakit-flavor-swarm --host {MANAGER}", "flavor-swarm")

        assert user.run(f"infrakit group commit {managers}") == "Committed swarm-managers: Managing 1 instances\n"
        eventually(lambda: nodes(host_engine), ["Ready Active Leader"])
        assert user.run(f"infrakit group commit {workers}") == "Committed swarm-workers: Managing 1 instances\n"
        eventually(lambda: nodes(host_engine), ["Ready Active", "Ready Active Leader"])

        assert user.run("infrakit group destroy swarm-workers") == "destroy swarm-workers initiated\n"
        assert user.run("infrakit group destroy swarm-managers") == "destroy swarm-managers initiated\n"
        assert host_engine.docker("ps", "-aq", "--filter=label=skep.controller=instance-docker") == ""
        assert user.stop() == [0, 0, 0, 0]
