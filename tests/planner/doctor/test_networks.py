"""The judgements of the hosts' own networks, and the choice of an address pool, as tables."""

import subprocess
from dataclasses import replace

import pytest

from skep.model.doctor.doctor import Check, Finding, NoReport, Obstacle
from skep.model.hosts.host_networks import free_pool, ranges, routed
from skep.planner.doctor import output
from skep.planner.doctor.network_checks import firewall_advice, network_findings, public
from skep.planner.doctor.requests import NETWORK_SCRIPT
from skep.planner.doctor.subnets import Usage, User
from tests.planner.doctor.test_checks import NODE, lines, network

RULES = ("read iptables-save", "rule PREROUTING DOCKER", "rule POSTROUTING MASQUERADE", "rule FORWARD DOCKER")
UNUSED = Usage([network("shop", "10.0.0.0/24")], {}, [], [])
USED = replace(UNUSED, users={"web": User(frozenset({"shop"}), True, 1)})


def judged(check: Check, *said: str, usage: Usage = USED) -> Finding:
    reports = {NODE.id: output.host_network(lines(*said, "end"))}
    (found,) = (finding for finding in network_findings([NODE], reports, usage) if finding.check is check)
    return found


@pytest.mark.parametrize(
    ("said", "result", "advice"),
    [
        (RULES, "ok", ""),
        ((*RULES[:3], "rule FORWARD DOCKER-FORWARD"), "ok", ""),
        ((*RULES[:3], "rule FORWARD DOCKER-USER"), "failed", "restart Docker"),
        ((RULES[0], *RULES[2:]), "failed", "restart Docker"),
        ((*RULES[:2], RULES[3]), "failed", "restart Docker"),
        ((RULES[0], "own-rules"), "not-checked", ""),
        (("read iptables-legacy-save",), "not-checked", ""),
        (("not-forwarding all", "not-forwarding eth0"), "failed", "`sysctl -w net.ipv4.ip_forward=1`"),
        ((*RULES, "not-forwarding eth0.7"), "failed", "`sysctl -w net/ipv4/conf/eth0.7/forwarding=1`"),
    ],
)
def test_a_node_must_forward_and_keep_dockers_rules(said: tuple[str, ...], result: str, advice: str) -> None:
    finding = judged(Check.FORWARDING, *said)
    assert (finding.result, advice in finding.advice) == (result, True)


@pytest.mark.parametrize(("table", "has_rules"), [("nat", None), ("filter", None), ("mangle", False)])
def test_a_table_that_only_nft_can_list_is_no_lost_rule(table: str, has_rules: bool | None) -> None:
    """iptables-save leaves out a table with one native rule, such as a VPN's, and exits 0."""
    tools = 'saved=$1; ip() { :; }; chroot() { echo "$saved"; }'
    saved = f"# Table `{table}' is incompatible, use 'nft' tool."
    said = subprocess.check_output(["sh", "-c", tools + NETWORK_SCRIPT, "sh", saved], text=True)
    assert output.host_network(lines(*said.splitlines())).forwarding.has_rules is has_rules


def test_half_a_log_is_no_report() -> None:
    assert output.host_network(lines(*RULES[:2])) is None
    assert output.disks(lines("disk 1 10 5 5 10 5")) is None


@pytest.mark.parametrize(
    ("said", "usage", "result"),
    [
        ("address 10.0.0.11/24", USED, "failed"),
        ("address 10.0.0.11/24", UNUSED, "warning"),
        ("route 10.0.0.0/25 dev wg0 table 52", USED, "failed"),
        ("route default via 10.0.0.1 dev eth0 onlink", USED, "failed"),
        ("route 10.0.0.0/16 via 10.9.0.1 dev eth0", USED, "warning"),
        ("route 10.0.1.0/24 dev eth0 scope link  src 10.0.1.11", USED, "ok"),
        ("route 0.0.0.0/1 dev tun0", USED, "ok"),
        ("route blackhole 10.0.0.0/8", USED, "ok"),
    ],
)
def test_a_network_fails_if_it_hides_hosts_from_containers(said: str, usage: Usage, result: str) -> None:
    assert judged(Check.OVERLAP, said, usage=usage).result == result


@pytest.mark.parametrize(("address", "result"), [("10.0.0.11", "failed"), ("10.9.0.11", "unknown")])
def test_of_a_silent_node_only_the_swarms_address_is_known(address: str, result: str) -> None:
    found = network_findings([replace(NODE, addr=address)], {NODE.id: NoReport(Obstacle.OTHER, "silent")}, USED)
    assert [(finding.network, finding.result) for finding in found if finding.network] == [("shop", result)]


@pytest.mark.parametrize(
    ("routes", "pool"),
    [
        (["default via 192.168.1.1 dev eth0", "172.17.0.0/16 dev docker0", "0.0.0.0/1 dev tun0"], ""),
        (["10.0.0.0/24 dev eth0"], "10.76.0.0/14"),
        (["10.0.0.0/24 dev eth0", "10.79.3.0/24 via 10.0.0.1"], "10.212.0.0/14"),
        (["10.0.0.0/8 dev eth0"], "172.16.0.0/16"),
        (["10.0.0.0/8 dev eth0", "172.16.0.0/12 dev wg0"], "198.19.0.0/16"),
        ([], "10.76.0.0/14"),
    ],
)
def test_the_pool_is_clear_of_all_routes(routes: list[str], pool: str) -> None:
    assert free_pool(routed(routes)) == pool


def test_names_and_private_addresses_do_not_count() -> None:
    assert ranges(["", "eth1", "manager-1", "7", "fd00::1"]) == ()
    assert public(["10.0.0.1", "100.64.0.1", "fd00::1", "192.88.99.1", "2a00:1::5"]) == ["192.88.99.1", "2a00:1::5"]


def test_the_rules_let_the_nodes_reach_each_other() -> None:
    def rules(exposed: list[str], members: list[str]) -> list[str]:
        return firewall_advice(exposed, members).split("`")[1].replace(" -m multiport --dports", "").split("; ")

    assert rules(["192.88.99.1", "2a00:1::5"], ["10.0.0.11", ""]) == [
        "iptables -I INPUT -d 192.88.99.1 -p tcp 2377,7946 -j DROP",
        "iptables -I INPUT -d 192.88.99.1 -p udp 7946,4789 -j DROP",
        "ip6tables -I INPUT -p tcp 2377,7946 -j DROP",
        "ip6tables -I INPUT -p udp 7946,4789 -j DROP",
    ]
    assert rules(["192.88.99.1"], ["192.88.99.1", "192.88.99.2"]) == [
        "iptables -N SWARM",
        "iptables -I SWARM -s 192.88.99.1,192.88.99.2 -j RETURN",
        "iptables -A SWARM -j DROP",
        "iptables -I INPUT ! -i lo -p tcp 2377,7946 -j SWARM",
        "iptables -I INPUT ! -i lo -p udp 7946,4789 -j SWARM",
    ]
