"""`skep exec` on each kind of cluster, and when containers and nodes die. test_operations.py has the quick run."""

import os
import shlex
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from skep.controller.operations.exec_sessions import LEFT_RUNNING
from tests.e2e import exec_checks
from tests.e2e.conftest import MakeSkep
from tests.e2e.exec_checks import last_outcome, shell
from tests.e2e.machine import docker
from tests.e2e.proxied import workload
from tests.e2e.skep import Skep
from tests.e2e.specs import quickstart
from tests.e2e.world import World
from tests.engines.host import HostEngine
from tests.engines.sshd import sshd

pytestmark = [pytest.mark.docker, pytest.mark.slow]

ON_WORKERS = ["node.role==worker"]


@dataclass
class ConfiguredSkep(Skep):
    variables: dict[str, str] = field(default_factory=dict)

    @property
    def environment(self) -> dict[str, str]:
        return super().environment | self.variables


@contextmanager
def serving(engine: HostEngine, endpoint: str) -> Iterator[ConfiguredSkep]:
    """A server with the cluster `prod` in its settings."""
    skep = ConfiguredSkep(engine, "10.30.0", variables={"SKEP_CLUSTER": f"prod={endpoint}"})
    try:
        skep.start()
        yield skep
    finally:
        skep.remove()


@pytest.fixture(scope="module")
def swarm(make_skep: MakeSkep) -> World:
    skep = make_skep()
    skep.apply(quickstart(skep))
    skep.apply(workload("app", "managers", 1, Constraints=ON_WORKERS))
    return World(skep)


def test_on_a_plain_engine(host_engine: HostEngine) -> None:
    with serving(host_engine, host_engine.endpoint) as skep:
        skep.run("image", "example")
        skep.apply(workload("app", "prod", 2))
        exec_checks.everything_works(skep, "app.2")
        container = skep.run("exec", "app.2", "hostname", text="").strip()
        with shell(skep, "app.2") as terminal:
            host_engine.docker("kill", container)
            assert (terminal.exit_code(), terminal.is_restored) == (137, True)
            assert "skep: app.2: the container stopped" in terminal.text
        assert last_outcome(skep) == "exit code 137, the container stopped"


def test_on_a_worker_of_a_formed_swarm(swarm: World) -> None:
    exec_checks.everything_works(swarm.skep, "app.1")


def test_on_a_swarm_of_the_settings_through_ssh(swarm: World, host_engine: HostEngine, tmp_path: Path) -> None:
    for socket in map(swarm.socket, swarm.machines()):
        (tmp_path / docker(socket, "info", "-f", "{{.Swarm.NodeAddr}}")).symlink_to(socket)
    with sshd(tmp_path) as server, serving(host_engine, f"unix://{swarm.manager()}") as skep:
        skep.apply("{Name: agent, Image: 'skep/web:1', Mode: global}")
        names = {bool(node["ManagerStatus"]): f"agent.{node['Hostname']}" for node in swarm.nodes()}
        on_manager, on_worker = names[True], names[False]
        assert skep.run("exec", "agent", "hostname", text="") == skep.run("exec", on_manager, "hostname", text="")
        assert "Set node_endpoint in [clusters.prod]" in skep.call("exec", on_worker, "true", text="").stderr
        (tmp_path / "ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} {shlex.join(server.ssh[1:])} "$@"\n')
        (tmp_path / "ssh").chmod(0o755)
        skep.variables["PATH"] = f"{tmp_path}:{os.environ['PATH']}"
        skep.variables["SKEP_NODE_ENDPOINT"] = f"prod=ssh://root@127.0.0.1:{server.port}{tmp_path}/{{address}}"
        skep.stop()
        skep.start()
        skep.await_converged()
        exec_checks.everything_works(skep, on_worker)


def test_through_the_tunnel_into_a_machine_that_lost_its_socket(swarm: World) -> None:
    skep = swarm.skep
    skep.stop()
    for machine in swarm.machines("workers"):
        swarm.socket(machine).unlink()
    skep.start()
    skep.await_converged()
    exec_checks.everything_works(skep, "app.1")


def test_a_shell_ends_when_its_node_dies(swarm: World) -> None:
    [replica] = swarm.skep.read("workload", "describe", "app")["members"]
    with shell(swarm.skep, "app") as terminal:
        swarm.skep.engine.docker("kill", *(machine.name for machine in swarm.machines("workers")))
        assert (terminal.exit_code(), terminal.is_restored) == (125, True)
        assert f"skep: the connection to node {replica['node']} failed" in terminal.text
    assert last_outcome(swarm.skep) == f"the connection to node {replica['node']} failed{LEFT_RUNNING}"
