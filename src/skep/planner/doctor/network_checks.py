"""Judges the hosts' own networks: forwarding, overlaps with overlay networks, and public addresses.

Plans for groups of hosts give the same warnings.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from ipaddress import IPv4Network, ip_address

from skep.model.docker.engine import Node
from skep.model.doctor.doctor import Check, CheckResult, Finding, HostNetwork, NoReport, Obstacle
from skep.model.doctor.forwarding import Forwarding
from skep.model.hosts.firewall import LASTING_RULES_ADVICE, iptables_command
from skep.model.hosts.host_networks import own_addresses, ranges
from skep.model.swarm.nodes import address_of
from skep.planner.doctor.node_checks import on_node, unreported
from skep.planner.doctor.subnets import Usage, is_ingress, subnets_of
from skep.planner.explain.object_problems import listing

Reports = Mapping[str, HostNetwork | NoReport]
"""The network of each host, or the reason why it is unknown, by node ID."""


def network_findings(nodes: Sequence[Node], reports: Reports, usage: Usage) -> Iterator[Finding]:
    """The findings `overlap`, `forwarding` and `exposure`."""
    overlaps = list(_overlaps(nodes, reports, usage))
    yield from overlaps or [Finding(Check.OVERLAP, CheckResult.OK, _NO_OVERLAP)]
    seen = (address for report in reports.values() if isinstance(report, HostNetwork) for address in report.addresses)
    advice = firewall_advice(public(seen), [address_of(node) for node in nodes])
    for node in nodes:
        if isinstance(report := reports[node.id], NoReport):
            yield from (unreported(check, node, report) for check in (Check.FORWARDING, Check.EXPOSURE))
            continue
        yield forwarding_finding(node, report)
        if public(report.addresses):
            yield on_node(Check.EXPOSURE, node, CheckResult.WARNING, EXPOSED, advice)
        else:
            yield on_node(Check.EXPOSURE, node, CheckResult.OK, _NOT_PUBLIC, _BEHIND_NAT)


def forwarding_finding(node: Node, report: HostNetwork) -> Finding:
    """Whether packets pass between the node's containers and the outside."""
    return on_node(Check.FORWARDING, node, *judge_forwarding(report.forwarding))


def judge_forwarding(report: Forwarding) -> tuple[CheckResult, str, str]:
    """The result, detail and advice of the check `forwarding`."""
    harm = "so its containers are cut off from the outside"
    if report.off:
        keys = [f"net/ipv4/conf/{interface}/forwarding" for interface in report.off]
        settings = " ".join(f"{key}=1" for key in (["net.ipv4.ip_forward"] if "all" in report.off else keys))
        advice = f"run `sysctl -w {settings}` on the node, and correct the setting that has turned it off"
        return CheckResult.FAILED, f"it does not forward packets, {harm}", advice
    if report.has_rules is None:
        return (
            CheckResult.NOT_CHECKED,
            "it forwards packets, but iptables cannot be read, or Docker does not use it",
            "",
        )
    if not report.has_rules:
        advice = (
            "restart Docker on the node with `sudo systemctl restart docker`, which restarts its containers. "
            "Make its firewall keep the rules: each restart of nftables.service erases them"
        )
        return CheckResult.FAILED, f"it has lost Docker's iptables rules, {harm}", advice
    return CheckResult.OK, "forwards packets, and has Docker's iptables rules", ""


# --- Overlaps

_NO_OVERLAP = "no overlay network overlaps an address or route of a node"


def overlap_text(subnets: Iterable[IPv4Network], taken: Mapping[str, Collection[IPv4Network]]) -> str:
    """Name the widest range that the subnets overlap, or return "". `taken` has those of each host, by its name."""
    for subnet in subnets:
        if clashes := [other for own in taken.values() for other in own if other.overlaps(subnet)]:
            widest = min(clashes, key=lambda other: (other.prefixlen, other))
            hosts = sorted(name for name, own in taken.items() if widest in own)
            return f"{subnet} overlaps {str(widest).removesuffix('/32')} of {listing(hosts)}"
    return ""


def _overlaps(nodes: Sequence[Node], reports: Reports, usage: Usage) -> Iterator[Finding]:
    """A finding for each overlay network that overlaps an address or route of a node.

    A network fails once it hides a whole address or route from a container. A wider route may lead to nothing.
    """
    taken = {node.name: report.ranges for node in nodes if isinstance(report := reports[node.id], HostNetwork)}
    taken = {node.name: ranges([address_of(node)]) for node in nodes} | taken
    unknown = [
        replace(unreported(Check.OVERLAP, node, why), node="", node_id="")
        for node in nodes
        if isinstance(why := reports[node.id], NoReport) and why.obstacle is not Obstacle.ABSENT
    ]
    tasks = usage.tasks_by_network()
    for network in usage.networks:
        name = network.name
        subnets = [*subnets_of(network.spec, "Subnet")]
        if text := overlap_text(subnets, taken):
            hides = any(other.subnet_of(subnet) for own in taken.values() for other in own for subnet in subnets)
            is_used = bool(tasks[name]) or any(name in user.networks for user in usage.users.values())
            result = CheckResult.FAILED if hides and is_used else CheckResult.WARNING
            users = "services with a port in the routing mesh" if is_ingress(network) else "its containers"
            advice = "recreate the network with another subnet, as in docs/watch.md"
            yield Finding(Check.OVERLAP, result, f"{text}, so {users} reach no host in it", advice, network=name)
        elif unknown:
            yield replace(unknown[0], network=name)


# --- Public addresses

EXPOSED = "the Swarm's ports 2377, 7946 and 4789 listen on a public address, and 4789 has no authentication"

_NOT_PUBLIC = "no interface has a public address, but skep cannot see one behind a cloud's NAT, as at AWS"
_BEHIND_NAT = "there, close 2377, 7946 and 4789 in the provider's firewall"

_PORTS = ("-p tcp -m multiport --dports 2377,7946", "-p udp -m multiport --dports 7946,4789")


def public(addresses: Iterable[str]) -> list[str]:
    """The addresses that the internet can reach."""
    return [address for address in dict.fromkeys(addresses) if ip_address(address).is_global]


def firewall_advice(exposed: Collection[str], members: Collection[str]) -> str:
    """The commands that close the Swarm's ports on the public addresses. `members` are those that the Swarm uses."""
    rules = "; ".join(rule for version in (4, 6) for rule in _rules(version, exposed, own_addresses(members)))
    reboot = f"A reboot removes these rules: {LASTING_RULES_ADVICE}"
    return f"unless a firewall closes them already, run `{rules}` there. {reboot}"


def _rules(version: int, exposed: Collection[str], members: Collection[str]) -> Iterator[str]:
    """The firewall commands for one IP version.

    No rule accepts a packet, or it would pass Docker's own rule against plain packets on an encrypted network.
    """
    targets = sorted({address for address in exposed if ip_address(address).version == version})
    peers = sorted({address for address in members if ip_address(address).version == version})
    if not targets:
        return
    tool = iptables_command(version)
    if public(peers):
        sources = ",".join(sorted({*peers, *targets}))
        yield from (f"{tool} -N SWARM", f"{tool} -I SWARM -s {sources} -j RETURN", f"{tool} -A SWARM -j DROP")
        yield from (f"{tool} -I INPUT ! -i lo {ports} -j SWARM" for ports in _PORTS)
    else:
        destination = f" -d {','.join(targets)}" if peers else ""
        yield from (f"{tool} -I INPUT{destination} {ports} -j DROP" for ports in _PORTS)
