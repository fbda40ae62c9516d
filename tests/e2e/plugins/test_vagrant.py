"""`skep serve` forms a Swarm of real Vagrant machines, and reaches them over SSH with its own key."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.e2e.infrakit_programs import PROGRAMS
from tests.e2e.skep import Skep
from tests.e2e.waiting import WITHIN_S, eventually, phase
from tests.engines.vagrant_box import BOX, VagrantHost, vagrant_host

pytestmark = pytest.mark.docker

MAKE_IMAGE = [
    "until docker version > /dev/null 2>&1; do sleep 1; done",
    "tar -C / -c bin/busybox | docker import - site:1",
]
WEB = {
    "Name": "web",
    "Image": "site:1",
    "Mode": "global",
    "Command": ["/bin/busybox", "sh", "-c", 'echo "hello from $NODE"; trap exit TERM; /bin/busybox sleep 9999 & wait'],
    "Env": {"NODE": "{{.Node.ID}}"},
}


def group(id: str, allocation: dict[str, object], type: str) -> dict[str, object]:
    flavors = [
        {"Plugin": "flavor-vanilla", "Properties": {"Init": MAKE_IMAGE}},
        {"Plugin": "flavor-swarm", "Properties": {"Type": type}},
    ]
    instance = {"Plugin": "instance-vagrant", "Properties": {"Box": BOX}}
    flavor = {"Plugin": "flavor-combo", "Properties": flavors}
    return {"ID": id, "Properties": {"Allocation": allocation, "Instance": instance, "Flavor": flavor}}


def specs(*managers: str) -> str:
    workers = group("workers", {"Size": 1}, "worker")
    return json.dumps([group("managers", {"LogicalIDs": managers}, "manager"), workers, WEB])


@pytest.fixture
def host() -> Iterator[VagrantHost]:
    with vagrant_host() as running:
        yield running


@pytest.fixture
def skep(host: VagrantHost, tmp_path: Path) -> Iterator[Skep]:
    """A server and the plugin's program, both inside the machines' network."""
    plugins = host.home / "plugins"
    enter = host.inside("env", f"INFRAKIT_PLUGINS_DIR={plugins}")
    skep = Skep(host.engine, "10.30.0", enter=enter)
    with ExitStack() as stack, (tmp_path / "plugin.log").open("wb") as log:
        command = [*enter, str(PROGRAMS / "infrakit-instance-vagrant"), "--dir", str(host.home / "machines")]
        program = subprocess.Popen(command, env=host.environment, stdout=log, stderr=log, start_new_session=True)
        stack.callback(program.wait)
        stack.callback(os.killpg, program.pid, signal.SIGKILL)
        stack.callback(skep.remove)
        eventually((plugins / "instance-vagrant").exists, True)
        skep.start()
        yield skep


def apply(skep: Skep, text: str) -> None:
    skep.run("apply", "-f", "-", "--wait", "--timeout", f"{1.8 * WITHIN_S:g}s", text=text)


def machines(host: VagrantHost) -> dict[str, tuple[str, str]]:
    """The node ID and address of each machine's container, as its own engine reports them."""
    docker, info = host.engine.docker, ("docker", "info", "--format={{.Swarm.NodeID}} {{.Swarm.NodeAddr}}")
    return {one: docker("exec", one, *info).partition(" ")[::2] for one in docker("ps", "-q").split()}


def check_every_node_is_reached(skep: Skep, host: VagrantHost) -> None:
    nodes = [node for node, _ in machines(host).values()]
    for node in nodes:
        assert skep.run("exec", f"web.{node}", "--", "/bin/busybox", "sh", "-c", "echo $NODE", text="").strip() == node
    logs = skep.run("workload", "logs", "web")
    assert [node for node in nodes if f"hello from {node}" in logs] == nodes


def test_a_manager_and_a_worker_run_a_workload(skep: Skep, host: VagrantHost) -> None:
    refused = skep.call("apply", "-f", "-", text=specs("boss"))
    assert "no way to reach the managers of group managers: instance-vagrant reports no addresses" in refused.stderr
    assert (skep.views(), machines(host)) == ([], {})

    with phase("vagrant: apply to a manager and a worker"):
        apply(skep, specs("192.168.2.200"))
    before = machines(host)
    assert len(before) == 2
    check_every_node_is_reached(skep, host)
    for container in before:
        host.engine.docker("exec", container, "test", "-f", "/var/log/skep-init.log")

    skep.kill()
    skep.start()
    apply(skep, specs("192.168.2.200"))
    check_every_node_is_reached(skep, host)
    assert machines(host) == before
    assert "PRIVATE KEY" not in skep.log.read_text()
    skep.run("delete", "-f", "-", "--wait", text=specs("192.168.2.200"))
    assert machines(host) == {}


@pytest.mark.slow
def test_a_replaced_manager_reuses_its_address_and_a_changed_key_is_refused(skep: Skep, host: VagrantHost) -> None:
    addresses = ("192.168.2.200", "192.168.2.201", "192.168.2.202")
    with phase("vagrant: apply to three managers and a worker"):
        apply(skep, specs(*addresses))
    check_every_node_is_reached(skep, host)

    [old] = (container for container, (_, address) in machines(host).items() if address == addresses[0])
    [folder] = (file.parent for file in host.home.glob("machines/*/ip") if file.read_text() == addresses[0])
    destroy = [*skep.enter, str(PROGRAMS / "infrakit"), "instance", "destroy", "--name=instance-vagrant", folder.name]
    subprocess.run(destroy, check=True, capture_output=True, timeout=WITHIN_S)
    with phase("vagrant: replace a manager"):
        eventually(lambda: len(host.engine.docker("ps", "-q").split()), 4)
        apply(skep, specs(*addresses))
    assert old not in machines(host)
    check_every_node_is_reached(skep, host)

    [(worker, node)] = ((one, node) for one, (node, address) in machines(host).items() if address not in addresses)
    host.engine.docker("exec", worker, "sh", "-c", "rm /etc/ssh/ssh_host_*; ssh-keygen -A")
    skep.stop()
    skep.start()
    skep.await_converged()
    assert "has changed since skep first logged in" in skep.call("exec", f"web.{node}", "true", text="").stderr
