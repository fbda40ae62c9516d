"""An installation loses most of its managers and is recovered, and is then uninstalled and installed again."""

import json
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_network

import pytest

from tests.e2e.laptop import Laptop
from tests.e2e.waiting import eventually
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.slow]

POOL = "172.28.0.0/16"
STACK = "services: {web: {image: 'skep/web:1', deploy: {endpoint_mode: dnsrr}}}"
KEYS = "cat ~admin/.ssh/authorized_keys"
LOSE_OVERLAYS = """
cat >/usr/local/bin/docker <<END
#!/bin/sh
[ "\\$1 \\$2 \\$(cat /run/docker.pid)" != "network create $(cat /run/docker.pid)" ] || exit 1
exec $(command -v docker) "\\$@"
END
chmod +x /usr/local/bin/docker
"""
"""Imitates Docker's race in a recovery (semantics.md 4.8), which lasts until dockerd restarts."""


@pytest.mark.timeout(1800)
def test_an_installation_is_recovered_uninstalled_and_resumed(laptop: Laptop) -> None:
    *lost, survivor = laptop.boot(3)
    own_keys = survivor.run(KEYS)
    laptop.init()
    machines = (laptop.folder / "machines.yaml").read_text()
    laptop.write("machines.yaml", machines.replace("Type: manager", f"Type: manager, AddressPool: {POOL}"))
    laptop.write("stacks/shop/compose.yaml", STACK)
    laptop.install()
    history = laptop.skep("stack", "history", "shop", "-o", "json")

    recover(laptop, survivor, lost)
    bring_back(laptop, survivor, lost)

    eventually(lambda: len(containers(laptop)), 1)
    before = containers(laptop)
    uninstall(laptop, own_keys)
    laptop.install()
    assert containers(laptop) == before
    assert laptop.skep("stack", "history", "shop", "-o", "json") == history


def recover(laptop: Laptop, survivor: SshHost, lost: list[SshHost]) -> None:
    assert "nothing to recover" in laptop.skep("recover", "--yes", exits=1)
    for host in lost:
        host.stop()
    eventually(lambda: survivor.call("docker node ls").returncode, 1, poll_s=1)
    assert f"skep recover --from {survivor.address} --yes" in laptop.skep("recover")
    survivor.run(LOSE_OVERLAYS)
    assert "was recovered" in laptop.skep("recover", "--from", survivor.name, "--yes", "--why", "a 'fire' $HOME")
    assert json.loads(laptop.skep("stack", "ls", "-o", "json"))
    assert "a 'fire' $HOME" in survivor.run("journalctl --identifier=skep")
    assert [host.name for host in laptop.hosts if host.address in survivor.run(KEYS)] == [survivor.name]
    survivor.docker("network", "create", "--driver=overlay", "later")
    subnet = "docker network inspect later --format '{{range .IPAM.Config}}{{.Subnet}}{{end}}'"
    eventually(lambda: bool(survivor.run(subnet)), True)
    assert ip_network(survivor.run(subnet)).subnet_of(ip_network(POOL))
    assert "skep-recovery-test" not in survivor.docker("network", "ls")
    eventually(lambda: len(survivor.docker("ps", "--quiet", "--filter=name=shop_web").split()), 1)


def bring_back(laptop: Laptop, survivor: SshHost, lost: list[SshHost]) -> None:
    """Once their nodes are removed, the survivor no longer tells the lost managers to step down."""
    machines = (laptop.folder / "machines.yaml").read_text()
    laptop.write("machines.yaml", machines.replace("".join(f"{host.address}, " for host in lost), ""))
    laptop.install(exits=None)
    assert survivor.docker("node", "ls", "--format={{.Hostname}}") == survivor.name
    with ThreadPoolExecutor() as threads:
        list(threads.map(SshHost.start, lost))
    eventually(lambda: "Needs you" in lost[0].call("skep status").stdout, True, poll_s=3)
    print(lost[0].call("skep status").stdout)
    laptop.write("machines.yaml", machines)
    assert "two copies of the Swarm" in laptop.install(exits=1)
    for host in lost:
        host.docker("swarm", "leave", "--force")
    laptop.install()
    roles = survivor.docker("node", "ls", "--format={{.ManagerStatus}}").split()
    assert sorted(roles) == ["Leader", "Reachable", "Reachable"]


def uninstall(laptop: Laptop, own_keys: str) -> None:
    assert "add --yes" in laptop.skep("uninstall", exits=1)
    assert "Backups, scheduled jobs and alerts end" in laptop.skep("uninstall", "--yes")
    (backup,) = laptop.network.home.glob("skep-prod-*.db")
    assert backup.stat().st_mode & 0o777 == 0o600
    laptop.skep("restore", str(backup), "--state-dir", str(laptop.network.home / "restored"))
    for host in laptop.hosts:
        assert host.run(KEYS) == own_keys
        assert host.call("systemctl is-active skep").stdout.strip() == "inactive"
        assert not host.call("find /opt/skep /var/lib/skep /usr/local/bin/skep /etc/systemd/system/skep.*").stdout
    assert "No changes" in laptop.skep("uninstall", "--yes")


def containers(laptop: Laptop) -> list[str]:
    return [id for host in laptop.hosts for id in host.docker("ps", "--quiet", "--filter=name=shop_web").split()]
