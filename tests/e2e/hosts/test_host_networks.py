"""The hosts' own networks and disks, as plans, the founding of a Swarm and `skep doctor` see them."""

import json
import re
from ipaddress import IPv4Network

import pytest

from skep.model.docker.images import EXAMPLE_IMAGE
from tests.e2e.hosts.test_own_hosts import groups
from tests.e2e.skep import Skep
from tests.e2e.waiting import eventually
from tests.engines.host_systems import WITH_DOCKER
from tests.engines.ssh_hosts import SshHost, SshHosts

pytestmark = [pytest.mark.docker, pytest.mark.slow]

PUBLIC = "192.88.99.7"
"""It counts as public, and belongs to nobody (RFC 7526). Here it is a second address of a test's host."""


def troubles(skep: Skep) -> dict[tuple[str, str, str], str]:
    findings = json.loads(skep.call("doctor", "managers", "-o", "json").stdout)["findings"]
    return {
        (finding["check"], finding["node"] or finding["network"], finding["result"]): "{detail}; {advice}".format(
            **finding
        )
        for finding in findings
        if finding["result"] != "ok" and finding["check"] != "ipvs"
    }


def subnet_of(host: SshHost, network: str) -> IPv4Network:
    return IPv4Network(host.docker("network", "inspect", network, "--format", "{{(index .IPAM.Config 0).Subnet}}"))


def command_in(text: str) -> str:
    return re.findall("run `(.*?)`", text)[0]


def test_a_swarm_avoids_the_routes_of_its_hosts_and_their_faults_are_named(ssh_hosts: SshHosts, ssh_skep: Skep) -> None:
    skep, (manager, worker) = ssh_skep, ssh_hosts.create(2, WITH_DOCKER)
    (skep.state / "skep.toml").write_text(f'backup_image = "{EXAMPLE_IMAGE}"\n')
    skep.stop()
    skep.start()
    manager.run(f"ip address add {PUBLIC}/32 dev eth0")
    worker.run(f"ip route add {PUBLIC}/32 dev eth0; ip route add 10.77.0.0/24 dev eth0 table 52")
    plan = skep.call("plan", "-f", "-", text=groups([manager], [worker])).stdout
    assert "get their subnets from 10.212.0.0/14" in plan
    skep.apply(groups([manager], [worker]))
    manager.docker("network", "create", "-d", "overlay", "shop")
    assert all(subnet_of(manager, name).subnet_of(IPv4Network("10.212.0.0/14")) for name in ("ingress", "shop"))

    connect = f"timeout 3 bash -c ': </dev/tcp/{PUBLIC}/2377'"
    assert worker.call(connect).returncode == 0
    manager.run(command_in(plan))
    assert worker.call(connect).returncode != 0
    found = troubles(skep)
    assert list(found) == [exposed := ("exposure", manager.name, "warning")], found
    assert command_in(found[exposed]) == command_in(plan)

    manager.run("echo 0 >/proc/sys/net/ipv4/ip_forward")
    worker.run(f"iptables -t nat -F; ip route add {subnet_of(manager, 'shop')} dev eth0 table 52")
    found = troubles(skep)
    assert "net.ipv4.ip_forward=1" in found.pop(("forwarding", manager.name, "failed"))
    assert "lost Docker's iptables rules" in found.pop(("forwarding", worker.name, "failed"))
    assert list(found) == [("overlap", "shop", "warning"), exposed]

    manager.run("echo 1 >/proc/sys/net/ipv4/ip_forward; iptables -F FORWARD")
    worker.run("""mkdir -p /etc/docker; echo '{"iptables": false}' >/etc/docker/daemon.json""")
    found = troubles(skep)
    assert "lost Docker's iptables rules" in found["forwarding", manager.name, "failed"]
    assert ("forwarding", worker.name, "not-checked") in found
    eventually(lambda: worker.docker("volume", "ls", "-q"), "")

    worker.run("disk=/var/lib/docker/volumes; mount -t tmpfs -o size=100m tmpfs $disk; fallocate -l 97M $disk/rows")
    skep.stop()
    skep.disk_check_s = 5
    skep.start()
    full = [(worker.name, "data disk is 97% full (3MiB free)")]
    eventually(lambda: [(problem["name"], problem["cause"]) for problem in skep.read("status")["problems"]], full)
