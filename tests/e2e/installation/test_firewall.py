"""A visitor reaches a site's ports and none of its cluster's, over IPv4 and IPv6, whatever happens to the hosts."""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import pytest

from tests.e2e.installation.test_managers import list_hosts
from tests.e2e.installation.visitor import LAST_PORT, browsing, page, reached_tcp, reached_udp
from tests.e2e.laptop import Laptop, laptop
from tests.e2e.waiting import eventually, phase
from tests.engines.host import HostEngine
from tests.engines.ssh_hosts import SshHost

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.timeout(1800)]

SITE_TCP = {22, 80, 443}
SERVER_PORT = 7538
"""It listens only at the host's address in the Swarm."""
CLUSTER_TCP = {2377, SERVER_PORT, 7946}
CLUSTER_UDP = {4789, 7946}

# Each host passes its requests on to the one replica of `back`, so those of two hosts cross the overlay.
STACK = """
services:
  front:
    image: skep/web:1
    command: sh -c 'httpd -p 443 -h /www; exec nc -ll -p 80 -e nc back 8080'
    stop_signal: SIGKILL
    ports: [{target: 80, published: 80, mode: host}, {target: 443, published: 443, mode: host}]
    deploy: {mode: global, endpoint_mode: dnsrr}
  back:
    image: skep/web:1
    hostname: back
    deploy: {endpoint_mode: dnsrr}
"""
PAGE = "hello from back"

# ufw opens the cluster's ports to everybody, so only skep's table can close them.
ENABLE_UFW = f"""
apt-get install -y --no-install-recommends ufw
ufw allow 22,80,443,2377,7538,7946/tcp
ufw allow {LAST_PORT},4789,7946/udp
ufw logging off
ufw --force enable
"""


@pytest.fixture(name="laptop")
def _laptop(host_engine: HostEngine) -> Iterator[Laptop]:
    with laptop(host_engine, has_ipv6=True) as computer, computer.explaining_failures():
        yield computer


def test_the_ports_stay_closed_through_the_life_of_a_site(laptop: Laptop) -> None:
    hosts = laptop.boot(3)
    for step in (
        begin_without_a_firewall,
        turn_it_on_beside_nat,
        cut_the_power_beside_ufw,
        replace_a_host_while_another_is_off,
        rebuild_on_new_addresses,
        turn_it_off,
        uninstall,
    ):
        with phase(f"firewall: {step.__name__}"):
            step(laptop, hosts)


# --- The steps, which keep `hosts` up to date


def begin_without_a_firewall(laptop: Laptop, hosts: list[SshHost]) -> None:
    laptop.init()
    laptop.write("skep.toml", "firewall = false\n")
    laptop.write("stacks/shop/compose.yaml", STACK)
    laptop.install()
    await_managers(hosts)
    check_ports(hosts, are_open=True)


def turn_it_on_beside_nat(laptop: Laptop, hosts: list[SshHost]) -> None:
    with behind_nat(hosts[2], seen_by=hosts[0]) as sender:
        await_site(hosts)
        check_rollback(laptop, hosts)
        laptop.write("skep.toml", f'firewall_allow = ["{sender}"]\n')
        install_unnoticed(laptop, hosts)
        check_rollback(laptop, hosts)
    install_unnoticed(laptop, hosts)
    assert not any(sender in firewall(host) for host in hosts)
    check_ports(hosts)
    assert "No changes" in laptop.install()


def cut_the_power_beside_ufw(_: Laptop, hosts: list[SshHost]) -> None:
    hosts[0].run(ENABLE_UFW)
    hosts[1].run("systemctl enable nftables.service")  # it erases all tables at each boot
    check_ports(hosts[:1])
    for host in hosts:
        host.stop()
    for host in hosts:
        host.start()
    await_managers(hosts)
    check_ports(hosts)
    assert "Status: active" in hosts[0].run("ufw status")
    hosts[1].run("systemctl is-active nftables.service")


def replace_a_host_while_another_is_off(laptop: Laptop, hosts: list[SshHost]) -> None:
    """Both are workers, because skep adds no manager while another is unreachable."""
    list_hosts(laptop, hosts[:1], hosts[1:])
    laptop.install()
    off, old = hosts[1:]
    off.stop()
    hosts[2:] = laptop.boot(1)
    list_hosts(laptop, hosts[:1], hosts[1:])
    assert f"skipped {off.address}" in laptop.install(exits=1)
    assert firewall(old) == ""
    check_ports([hosts[0], hosts[2]])

    off.start()
    eventually(lambda: firewall_problems(laptop), {off.name: "FirewallStale"}, poll_s=5)
    laptop.install()
    eventually(lambda: firewall_problems(laptop), {}, poll_s=5)
    check_ports(hosts)
    for host in hosts:
        old.run(f"bash -c ': </dev/tcp/{host.address}/22'; ! timeout 2 bash -c ': </dev/tcp/{host.address}/7946'")


def rebuild_on_new_addresses(laptop: Laptop, hosts: list[SshHost]) -> None:
    for host in laptop.hosts:
        host.remove()
    hosts[:] = laptop.boot(3)
    hosts[0].run("dpkg --purge nftables")
    list_hosts(laptop, hosts[:1], hosts[1:])
    laptop.install("--restore")
    check_ports(hosts)


def turn_it_off(laptop: Laptop, hosts: list[SshHost]) -> None:
    laptop.write("skep.toml", "firewall = false\n")
    laptop.install()
    assert {firewall(host) for host in hosts} == {""}
    check_ports(hosts, are_open=True)


def uninstall(laptop: Laptop, hosts: list[SshHost]) -> None:
    laptop.write("skep.toml", "")
    laptop.install()
    assert all(map(firewall, hosts))
    assert "firewall" in laptop.skep("uninstall", "--yes")
    assert {firewall(host) for host in hosts} == {""}
    await_site(hosts)


# --- Checks


def await_site(hosts: Sequence[SshHost]) -> None:
    eventually(lambda: {page(host) for host in hosts}, {PAGE})


def await_managers(hosts: Sequence[SshHost]) -> None:
    eventually(lambda: [(host.name, port) for host in hosts for port in CLUSTER_TCP - listening(host)], [])


def check_ports(hosts: Sequence[SshHost], *, are_open: bool = False) -> None:
    """The site works. The visitor reaches the cluster's ports only if they `are_open`."""
    await_site(hosts)
    for host in hosts:
        tcp = SITE_TCP | (CLUSTER_TCP & listening(host))
        assert tcp > SITE_TCP, f"{host.name} is in no Swarm"
        for address, served in ((host.address, tcp), (host.ipv6_address, tcp - {SERVER_PORT})):
            assert reached_tcp(host, address, tcp) == (served if are_open else SITE_TCP), address
            assert reached_udp(host, address, CLUSTER_UDP) == (CLUSTER_UDP if are_open else set()), address


def install_unnoticed(laptop: Laptop, hosts: Sequence[SshHost]) -> None:
    """An install loses no request, and replaces no container."""
    containers = [host.docker("ps", "-qf", "name=shop_") for host in hosts]
    with browsing(hosts) as results:
        laptop.install()
    assert set(results) == {PAGE}, results
    assert [host.docker("ps", "-qf", "name=shop_") for host in hosts] == containers


def check_rollback(laptop: Laptop, hosts: Sequence[SshHost]) -> None:
    """A table that admits only the hosts fails the install, and leaves no trace."""
    before = [firewall(host) for host in hosts]
    laptop.write("skep.toml", "firewall = true\n")
    assert f"{hosts[2].address} to {hosts[0].address} (overlay)" in laptop.install(exits=1)
    assert [firewall(host) for host in hosts] == before
    await_site(hosts)


def listening(host: SshHost) -> set[int]:
    return {int(line.split()[3].rpartition(":")[2]) for line in host.run("ss -Hltn").splitlines()}


def firewall(host: SshHost) -> str:
    """The live table, its file, and the paths of its unit. Empty if the host has none of them."""
    return host.run("set +e; nft list table inet skep; cat /opt/skep/firewall.nft; find /etc -name 'skep-firewall*'")


def firewall_problems(laptop: Laptop) -> dict[str, str] | None:
    """The reasons, by node. None if no server responds."""
    if not (status := laptop.call("skep", "status", "-o", "json").stdout):
        return None
    return {one["name"]: one["reason"] for one in json.loads(status)["problems"] if one["id"].startswith("firewall/")}


@contextmanager
def behind_nat(host: SshHost, *, seen_by: SshHost) -> Iterator[str]:
    """Show a peer's firewall another sender in the host's overlay packets, and yield that address.

    The real sender returns behind the firewall, because the overlay accepts no other.
    """
    sender = f"{host.network.subnet}.200"
    seen_by.run("nft add table ip router")
    for chain, priority, old, new in (("hide", -100, host.address, sender), ("reveal", 100, sender, host.address)):
        seen_by.run(f"nft 'add chain ip router {chain} {{ type filter hook input priority {priority}; }}'")
        seen_by.run(f"nft add rule ip router {chain} ip saddr {old} udp dport 4789 ip saddr set {new}")
    try:
        yield sender
    finally:
        seen_by.run("nft delete table ip router")
