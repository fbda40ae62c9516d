"""Refuses an install if a host's own firewall would shut out another host, and words the rules that it lacks.

As in `obstacles.py`, only new needs count. skep changes no firewall but its own.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from ipaddress import ip_address
from itertools import permutations

from skep.model.doctor.encryption import ESP
from skep.model.hosts.firewall import (
    DATA_PORT,
    GOSSIP_PORT,
    LASTING_RULES_ADVICE,
    MANAGER_PORT,
    PEER_PORT,
    iptables_command,
)
from skep.model.hosts.host_obstacles import HostObstacles, HostPort
from skep.model.installation.installation import HostState, Membership
from skep.planner.installation.firewall import data_paths
from skep.planner.installation.input_rules import InputRules, Packet
from skep.planner.installation.survey import InstallationSurvey, is_manager

_MARK = "--comment swarm"
"""Marks the advised rules of iptables, so that a command can save them without Docker's."""


def new_traffic(survey: InstallationSurvey) -> dict[str, list[Packet]]:
    """The connections between hosts that this install begins to need, by their target."""
    usable = [host for host in survey.listed if host.address not in survey.skipped]
    traffic = defaultdict(list)
    for target, source in permutations(usable, 2):
        for port in sorted(_new_ports(survey, source, target)):
            traffic[target.address].append(Packet(source.address, target.address, port))
    return dict(traffic)


def _new_ports(survey: InstallationSurvey, source: HostState, target: HostState) -> Iterator[HostPort]:
    managers = survey.wanted.managers
    one_joins = Membership.NONE in (source.swarm.membership, target.swarm.membership)
    if one_joins:
        yield from (HostPort(GOSSIP_PORT), HostPort(GOSSIP_PORT, "udp"))
    if one_joins and not data_paths(survey.hosts):  # a separate data path has other addresses
        data_port = next((host.traffic.data_port for host in survey.hosts if host.traffic.data_port), DATA_PORT)
        yield HostPort(data_port, "udp")
    # A firewall that tracks connections passes the test's ESP, which both ends send, and drops it after a pause.
    if survey.wanted.encrypt and (one_joins or survey.plain_networks) and not data_paths(survey.hosts):
        yield HostPort(0, ESP)
    has_usual_port = target.traffic.manager_ports <= {MANAGER_PORT}
    if target.address in managers and has_usual_port and (one_joins or not is_manager(target)):
        yield HostPort(MANAGER_PORT)
    if source.address in managers and (one_joins or not source.setup):
        yield HostPort(target.login.port)
    if source.address in managers and target.address in managers and (one_joins or not (source.setup and target.setup)):
        yield HostPort(PEER_PORT)


def closed_port_refusals(survey: InstallationSurvey, found: Mapping[str, HostObstacles]) -> Iterator[str]:
    """The lines of all reasons. `found` has the obstacles of each target of `new_traffic`."""
    unsaved_versions = set()
    for address, packets in new_traffic(survey).items():
        version = ip_address(address).version
        tool = iptables_command(version)
        rules = InputRules(found[address].ipv4_rules if version == 4 else found[address].ipv6_rules)
        blocked = defaultdict(list)
        for packet in packets:
            if _is_blocked(survey, rules, packet):
                blocked[packet.source, packet.port.protocol].append(packet)
        is_ufw = all(rules.can_ufw_admit(packet) for alike in blocked.values() for packet in alike)
        if blocked and is_ufw:
            yield f"{address}: ufw closes ports that the other hosts need. Run there:"
        elif blocked:
            yield f"{address}: {tool} closes ports that the other hosts need. Run there:"
            unsaved_versions.add(version)
        yield from (f"  sudo {_opening(rules, tool, alike)}" for alike in blocked.values())
    for version in sorted(unsaved_versions):
        yield from _saving_advice(version)


def _saving_advice(version: int) -> Iterator[str]:
    """The lines that tell how to keep the advised rules of one IP version after a reboot.

    `netfilter-persistent save` would save Docker's rules too, and each boot would restore those of removed containers.
    This command puts only the marked rules at the top of the file's table. A repetition replaces them.
    """
    tool = iptables_command(version)
    file = f"/etc/iptables/rules.v{version}"
    yield f"A reboot removes rules of {tool}. On each host that has {file}, as Oracle's images do, then save them:"
    marked = f"sudo {tool} -S INPUT | grep -e '{_MARK} '"
    yield rf"  {marked} | sudo sed -i -e '/{_MARK} /d' -e '/^\*filter/r /dev/stdin' {file}"
    yield f"Without that file, {LASTING_RULES_ADVICE}."


def _is_blocked(survey: InstallationSurvey, rules: InputRules, packet: Packet) -> bool:
    """Whether the packet is blocked, from whichever of its known addresses the source sends it."""
    source = next(host for host in survey.hosts if host.address == packet.source)
    return all(rules.blocks(replace(packet, source=sender)) for sender in (source.address, *source.traffic.senders))


def _opening(rules: InputRules, tool: str, packets: Sequence[Packet]) -> str:
    """The command that admits these packets, which differ only in the port's number."""
    source = packets[0].source
    protocol = packets[0].port.protocol
    ports = ",".join(str(packet.port.number) for packet in packets)
    match, place = ("", "") if protocol == ESP else (f" -m multiport --dports {ports}", f" port {ports}")
    if not all(map(rules.can_ufw_admit, packets)):
        return f"{tool} -I INPUT -s {source} -p {protocol}{match} -m comment {_MARK} -j ACCEPT"
    verb = "prepend allow" if any(map(rules.has_ufw_denial, packets)) else "allow"
    return f"ufw {verb} from {source} to any{place} proto {protocol}"


def unread_firewall_notes(survey: InstallationSurvey, found: Mapping[str, HostObstacles]) -> Iterator[str]:
    """Warn of the firewalls whose rules skep cannot follow."""
    for address, packets in new_traffic(survey).items():
        if firewall := found[address].other_firewall:
            ports = ", ".join(map(str, sorted({packet.port for packet in packets})))
            yield f"Warning: {firewall} on {address} must admit the other hosts to {ports}. skep cannot check that."
