"""examples/cloud.yaml, in an account that is prepared as docs/plugins/clouds.md says. The cloud's API is simulated."""

import itertools
import json
import re
import subprocess
from collections.abc import Iterator

import pytest

from tests.e2e.infrakit_programs import PROGRAMS, ROOT
from tests.e2e.skep import Skep
from tests.e2e.waiting import WITHIN_S, eventually, phase
from tests.engines.ssh_hosts import SshHosts
from tests.fakes.clouds.cloud import KEY, Machine
from tests.fakes.clouds.droplets import VPC_ID, Droplets, Firewall, droplets

pytestmark = pytest.mark.docker

IMAGE = "busybox:1.37"
EXAMPLE = (
    (ROOT / "examples" / "cloud.yaml").read_text().replace("YOUR-VPC-ID", VPC_ID).replace("YOUR-SSH-PUBLIC-KEY", KEY)
)


def doctl_flags(skep_host: str) -> dict[str, str]:
    """Run the page's commands with a doctl that only prints its arguments."""
    page = (ROOT / "docs/plugins/clouds.md").read_text()
    [commands] = re.findall(r"^ +skep_host=.*?\n(.*?)\n\n", page, re.M | re.S)
    script = f'doctl() {{ printf "%s\\n" "$@"; }}; skep_host={skep_host}\n{commands}'
    return dict(itertools.pairwise(subprocess.check_output(["sh", "-euc", script], text=True).splitlines()))


@pytest.fixture
def cloud(ssh_hosts: SshHosts) -> Iterator[Droplets]:
    ssh_hosts.engine.docker("tag", "skep/web:1", IMAGE)
    ssh_hosts.hub.publish(IMAGE)
    ssh_hosts.engine.docker("rmi", IMAGE)
    flags = doctl_flags(f"{ssh_hosts.subnet}.1")
    rules = [dict(re.findall(r"(\w+):([^,]+)", rule)) for rule in flags["--inbound-rules"].split(" ")]
    with droplets(ssh_hosts, flags["--ip-range"], Firewall(flags["--tag-names"], rules)) as cloud:
        yield cloud


def apply(skep: Skep, cloud: Droplets, text: str) -> None:
    done = skep.call("apply", "-f", "-", "--wait", "--timeout", f"{1.5 * WITHIN_S:g}s", text=text)
    assert done.returncode == 0, f"{done.stdout}{done.stderr}\n{cloud.outputs()}\n{skep.last_words()}"


def members(cloud: Droplets, group: str) -> list[Machine]:
    return [machine for machine in list(cloud.machines.values()) if machine.tags["infrakit-group"] == group]


def nodes(cloud: Droplets) -> dict[str, tuple[str, str, str]]:
    """Each node's state, address and Raft address, by host name, as the oldest manager has them."""
    listed = json.loads(cloud.host(members(cloud, "managers")[0]).run("docker node inspect $(docker node ls -q)"))
    return {
        node["Description"].get("Hostname"): (
            node["Status"]["State"],
            node["Status"].get("Addr"),
            node.get("ManagerStatus", {}).get("Addr", ""),
        )
        for node in listed
    }


def page(cloud: Droplets, machine: Machine) -> str:
    """The answer of the droplet's public port 80."""
    return cloud.network.call("busybox", "wget", "-qO-", "-Y", "off", f"http://{machine.public_ip}/").stdout.strip()


def check_swarm(skep: Skep, cloud: Droplets) -> None:
    """Every droplet is a ready node at its private address, serves the page, and is reached by skep."""
    managers, machines = members(cloud, "managers"), list(cloud.machines.values())
    wanted = {m.name: ("ready", m.private_ip, f"{m.private_ip}:2377" if m in managers else "") for m in machines}
    eventually(lambda: nodes(cloud), wanted)
    for machine in machines:
        assert cloud.host(machine).docker("info", "--format={{.Swarm.NodeAddr}}") == machine.private_ip
        eventually(lambda machine=machine: page(cloud, machine), f"hello from {machine.name}")
        assert skep.run("exec", f"web.{machine.name}", "--", "sh", "-c", "echo $NODE").strip() == machine.name


def test_the_example_forms_a_swarm_on_private_addresses(cloud: Droplets, ssh_skep: Skep) -> None:
    with phase("cloud: apply to 2 droplets"):
        apply(ssh_skep, cloud, EXAMPLE.replace(", manager-2, manager-3", "").replace("Size: 2", "Size: 1"))
    assert cloud.creations == 2
    check_swarm(ssh_skep, cloud)
    [manager] = members(cloud, "managers")
    assert cloud.host(manager).run("ip -o -4 address show eth0").count("inet") == 2
    probe = ("busybox", "timeout", "3", "busybox", "nc", manager.public_ip)
    answers = {port: cloud.network.call(*probe, port, "-e", "true").returncode == 0 for port in ("22", "2377", "7946")}
    assert answers == {"22": True, "2377": False, "7946": False}


@pytest.mark.slow
def test_the_whole_example_heals_with_reused_addresses_and_is_deleted(cloud: Droplets, ssh_skep: Skep) -> None:
    with phase("cloud: apply to 5 droplets"):
        apply(ssh_skep, cloud, EXAMPLE)
    check_swarm(ssh_skep, cloud)
    assert (set(ssh_skep.changes(EXAMPLE).values()), cloud.creations) == ({"unchanged"}, 5)

    for group in ("managers", "workers"):
        old = members(cloud, group)[0]
        key, count = cloud.host(old).host_key, cloud.creations
        destroy = ("instance", "destroy", "--name", "instance-cloud", f"digitalocean:{old.id}")
        assert cloud.network.call(str(PROGRAMS / "infrakit"), *destroy).returncode == 0
        with phase(f"cloud: replace one of the {group}"):
            eventually(lambda: cloud.creations, count + 1)
            apply(ssh_skep, cloud, EXAMPLE)
        new = members(cloud, group)[-1]
        assert (new.public_ip, new.private_ip) == (old.public_ip, old.private_ip)
        assert cloud.host(new).host_key != key
        check_swarm(ssh_skep, cloud)
    assert cloud.creations == 7

    manager, worker = (cloud.host(members(cloud, group)[0]) for group in ("managers", "workers"))
    manager.docker("network", "create", "--driver=overlay", "--attachable", "inside")
    worker.docker("run", "--detach", "--name=inside", "--network=inside", "skep/web:1")
    fetch = "docker run --rm --network=inside skep/web:1 timeout 5 wget -qO- http://inside:8080/"
    eventually(lambda: manager.call(fetch).stdout.startswith("hello"), True)

    ssh_skep.run("delete", "-f", "-", "--wait", text=EXAMPLE)
    assert cloud.machines == {}
