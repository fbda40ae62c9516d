"""`skep install` changes the managers of a real Swarm. The store and the application's container outlast them."""

import json
from collections.abc import Sequence

import pytest
import trustme

from skep.model.suggest import NO_RECEIVER
from tests.e2e.laptop import Laptop
from tests.engines.ssh_hosts import SshHost
from tests.sim.installation.site import MANAGER, WORKER, machines_file

pytestmark = [pytest.mark.docker, pytest.mark.timeout(1800)]

ON_THE_PORT_OF_SSHD = """
tls_listen = ":22"
tls_cert = "cert.pem"
tls_key = "secrets/tls.age"
tls_client_ca = "ca.pem"
"""
STACK = """
services:
  web:
    image: skep/web:1
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname == host2]}}
"""


def list_hosts(laptop: Laptop, managers: Sequence[SshHost], workers: Sequence[SshHost] = ()) -> None:
    listed = {host.address: MANAGER for host in managers} | {host.address: WORKER for host in workers}
    laptop.write("machines.yaml", machines_file(listed).text)


def stores(laptop: Laptop) -> list[str]:
    return [view["store"] for view in json.loads(laptop.skep("leader", "-o", "json"))]


def process(host: SshHost) -> str:
    return host.run("systemctl show skep --value --property MainPID")


def admitted(host: SshHost) -> set[str]:
    """The addresses from which the host accepts a manager's key."""
    keys = host.run("cat /home/admin/.ssh/authorized_keys")
    return {other.address for other in host.network.hosts if f'from="{other.address}"' in keys}


def lasting(laptop: Laptop) -> tuple[object, ...]:
    """The Swarm, the application's container, and the times in its history."""
    history = json.loads(laptop.skep("stack", "history", "shop", "-o", "json"))
    swarm_id = json.loads((laptop.folder / "installation.json").read_text())["swarm_id"]
    return swarm_id, laptop.hosts[1].docker("ps", "-q", "--filter=name=shop_"), [row["whenSeconds"] for row in history]


def begin_with_one_manager(laptop: Laptop, first: SshHost, second: SshHost, _: SshHost) -> None:
    laptop.init()
    list_hosts(laptop, [first], [second])
    laptop.write("stacks/shop/compose.yaml", STACK)
    assert "Managers get root on all hosts" in laptop.install("--dry-run")
    assert "add --yes" in laptop.skep("install", exits=1)
    first.run("test ! -e /opt/skep")
    laptop.install()
    before = process(first)
    assert laptop.skep("install") == f"Site: prod\n{NO_RECEIVER}\nNo changes: prod is up to date.\n"
    assert (stores(laptop), process(first)) == (["/var/lib/skep/skep.db"], before)


def survive_settings_that_do_not_start(laptop: Laptop, *_: SshHost) -> None:
    settings = (laptop.folder / "skep.toml").read_text()
    authority = trustme.CA()
    server = authority.issue_cert("host1")
    laptop.write("ca.pem", authority.cert_pem.bytes().decode())
    laptop.write("cert.pem", server.cert_chain_pems[0].bytes().decode())
    laptop.skep("secret", "set", "tls", text=server.private_key_pem.bytes().decode())
    laptop.write("skep.toml", ON_THE_PORT_OF_SSHD + settings)
    assert "is back on its previous program and settings" in laptop.install(exits=1)
    laptop.write("skep.toml", settings)


def replace_the_only_manager(laptop: Laptop, first: SshHost, second: SshHost, third: SshHost) -> None:
    list_hosts(laptop, [third], [second])
    laptop.install()
    assert stores(laptop) == ["swarm://prod"]
    assert (process(first), admitted(first), admitted(second)) == ("0", set(), {third.address})
    assert first.run("find /opt/skep /var/lib/skep 2>/dev/null || true") == ""
    assert first.docker("info", "--format={{.Swarm.LocalNodeState}}") == "inactive"


def grow_to_three(laptop: Laptop, first: SshHost, second: SshHost, third: SshHost) -> None:
    marker, before = laptop.folder / "installation.json", process(third)
    old = marker.read_text()
    list_hosts(laptop, [first, second, third])
    laptop.install()
    assert (stores(laptop), process(third)) == (["swarm://prod"] * 3, before)
    new = marker.read_text()
    marker.write_text(old)
    assert "add --overwrite" in laptop.install(exits=1)
    marker.write_text(new)


def repair_beside_a_dead_host(laptop: Laptop, first: SshHost, second: SshHost, third: SshHost) -> None:
    first.stop()
    for host in (second, third):
        host.run("systemctl stop skep")
    assert f"skep: skipped {first.address}" in laptop.install(exits=1)
    assert "0" not in (process(second), process(third))


def shrink_to_one(laptop: Laptop, first: SshHost, second: SshHost, third: SshHost) -> None:
    list_hosts(laptop, [third], [second])
    assert f"skep: skipped {first.address}" in laptop.install(exits=1)
    assert third.docker("node", "ls", "--format={{.Hostname}}:{{.ManagerStatus}}").split() == ["host2:", "host3:Leader"]
    assert (process(second), admitted(third), stores(laptop)) == ("0", {third.address}, ["swarm://prod"])
    second.run("test ! -e /opt/skep/setups; test ! -e /opt/skep/ssh")
    assert "No changes" in laptop.install()


def restore_a_backup(laptop: Laptop, *hosts: SshHost) -> None:
    hosts[2].run("skep backup /root/skep.db; systemctl stop skep")
    hosts[2].run("docker config rm $(docker config ls --quiet --filter label=skep.store)")
    assert "skep's store is gone" in laptop.install(exits=1)
    hosts[2].run("skep restore --force /root/skep.db")
    laptop.install()


def start_over(laptop: Laptop, _: SshHost, second: SshHost, third: SshHost) -> None:
    for host in (second, third):
        host.docker("swarm", "leave", "--force")
    assert "add --new-swarm" in laptop.install(exits=1)
    laptop.install("--new-swarm")
    third.run("ls /var/lib/skep.*/skep.db")


def test_managers_come_and_go(laptop: Laptop) -> None:
    hosts = laptop.boot(3)
    begin_with_one_manager(laptop, *hosts)
    assert all(before := lasting(laptop))
    for change in (
        survive_settings_that_do_not_start,
        replace_the_only_manager,
        grow_to_three,
        repair_beside_a_dead_host,
        shrink_to_one,
        restore_a_backup,
    ):
        change(laptop, *hosts)
        assert lasting(laptop) == before, change.__name__
    start_over(laptop, *hosts)
    assert all(new and new != old for new, old in zip(lasting(laptop), before, strict=True))
