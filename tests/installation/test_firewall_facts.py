"""The firewall's settings, and the readers of a host's table and addresses."""

from collections import defaultdict
from pathlib import Path

import pytest

from skep.installation.hosts.firewall import file_text, host_firewall, swarm_traffic
from skep.installation.server_settings import read_settings
from skep.model.errors import InvalidError
from skep.model.hosts.firewall import FirewallOptions, FirewallTable, SwarmTraffic, merged
from skep.system.nftables import read_table
from tests.installation.folders import make_folder

LISTING = """table inet skep {
    set hosts4 {
        type ipv4_addr
        flags interval
        auto-merge
        elements = { 10.1.0.0/24, 192.0.2.11-192.0.2.13,
                     198.51.100.7 }
    }
    set hosts6 {
        type ipv6_addr
        flags interval
        auto-merge
    }
    set tcp_ports {
        type inet_service
        elements = { 2377, 7538, 7946 }
    }
    set udp_ports {
        type inet_service
        elements = { 4789, 7946 }
    }
    chain input {
        type filter hook input priority filter - 10; policy accept;
        iif "lo" return
        ip saddr @hosts4 return
        ip6 saddr @hosts6 return
        tcp dport @tcp_ports drop
        udp dport @udp_ports drop
    }
}"""
SOURCES = ("192.0.2.13", "192.0.2.11", "192.0.2.12", "198.51.100.7", "10.1.0.0/24", "10.1.0.5")
TABLE = FirewallTable(merged(SOURCES), (2377, 7538, 7946), (4789, 7946), {"192.0.2.11": ("10.1.0.5",)})


def test_a_listing_with_ranges_equals_its_table() -> None:
    assert read_table(LISTING) == TABLE
    assert TABLE.lacking([*SOURCES, "192.0.2.14", "2001:db8::1"]) == ["192.0.2.14", "2001:db8::1"]


@pytest.mark.parametrize(
    ("old", "new"),
    [("udp dport @udp_ports drop", ""), ("iif", "accept iif"), ("skep {", "skep { flags dormant"), ("2377", "x")],
)
def test_an_edited_table_counts_as_closing_no_port(old: str, new: str) -> None:
    assert read_table(LISTING.replace(old, new)).ports_text == ""


def test_the_file_remembers_the_table_unless_it_is_damaged() -> None:
    text = file_text(TABLE)
    saved = host_firewall(defaultdict(str, firewall_file=text)).saved
    assert saved == TABLE
    assert saved.senders == TABLE.senders
    for damaged in ("", text[:20], text.replace("10.1.0.0", "ten")):
        assert host_firewall(defaultdict(str, firewall_file=damaged)).saved is None


def test_traffic_has_data_paths_route_sources_and_real_ports() -> None:
    facts = {
        "engine": '{"NodeAddr":"10.0.0.1","RemoteManagers":[{"Addr":"10.0.0.2:2400"}],"Cluster":{"DataPathPort":7789}}',
        "node_state": '{"ListenAddr":"0.0.0.0:2401","AdvertiseAddr":"10.0.0.1:2401","DataPathAddr":"10.1.0.1"}',
        "routes": "10.0.0.2 dev eth0 src 10.0.0.9 uid 0\n    cache",
        "nodes": "0.0.0.0 10.0.0.1:2401\n127.0.0.1 [2001:db8::2]:2400\n2001:db8::3 ",
    }
    assert swarm_traffic(facts) == SwarmTraffic(
        ("10.0.0.1", "10.0.0.9", "10.1.0.1"),
        ("10.0.0.1", "2001:db8::2", "2001:db8::3"),
        frozenset({2400, 2401}),
        7789,
        "10.1.0.1",
    )


def test_the_settings_change_no_file_of_a_server(tmp_path: Path) -> None:
    secrets = make_folder(tmp_path)
    secrets.folder.settings_path.write_text("")
    before = read_settings(secrets.folder, secrets)
    secrets.folder.settings_path.write_text('firewall = true\nfirewall_allow = ["10.1.0.0/24"]')
    after = read_settings(secrets.folder, secrets)
    assert after.firewall == FirewallOptions(is_on=True, allowed=("10.1.0.0/24",))
    assert after.server_files("192.0.2.11", is_shared=True) == before.server_files("192.0.2.11", is_shared=True)


@pytest.mark.parametrize(
    ("text", "plugin", "is_on"),
    [
        ("", "", True),
        ("firewall = false", "", False),
        ("", "instance-cloud", None),
        ('firewall_allow = ["10.1.0.0/24"]', "instance-cloud", True),
    ],
)
def test_a_missing_key_means_on_unless_created_machines_would_be_shut_out(
    tmp_path: Path, text: str, plugin: str, is_on: bool | None
) -> None:
    secrets = make_folder(tmp_path)
    secrets.folder.settings_path.write_text(text)
    if plugin:
        properties = f"{{Allocation: {{Size: 1}}, Instance: {{Plugin: {plugin}}}, Flavor: {{Plugin: any}}}}"
        machines = secrets.folder.machines_path
        machines.write_text(f"{machines.read_text()}\n---\nID: cloud\nProperties: {properties}\n")
    assert read_settings(secrets.folder, secrets).firewall.is_on is is_on


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('firewall = "yes"', "true or false"),
        ('firewall = true\nfirewall_allow = "10.1.0.0/24"', "must be a list"),
        ('firewall = true\nfirewall_allow = ["10.1.0.1/24", 7, "fe80::1%}"]', r"(?s)\[0\].*\[1\].*\[2\].*IP address"),
        ('firewall = true\nfirewall_allow = ["0.0.0.0/0"]', "admits everybody"),
        ('firewall = true\ntls_listen = ":7538"', "closes port 7538 to clients"),
    ],
)
def test_wrong_settings_are_refused(tmp_path: Path, text: str, message: str) -> None:
    secrets = make_folder(tmp_path)
    secrets.folder.settings_path.write_text(text)
    with pytest.raises(InvalidError, match=message):
        read_settings(secrets.folder, secrets)
