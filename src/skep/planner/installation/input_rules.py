"""Follows a packet through a host's iptables rules, which ufw writes too.

A rule that depends on more than addresses and ports may match or not. A packet counts as blocked only if it is in
both cases, so an unusual rule never causes a refusal.
"""

import re
from collections import defaultdict
from dataclasses import dataclass
from ipaddress import ip_address, ip_network

from skep.model.doctor.encryption import ESP
from skep.model.hosts.host_obstacles import HostPort

_UFW_RULES = "ufw-user-input"
"""The chain with the user's rules. It exists only while ufw is active."""

_QUOTED = re.compile(r'"(?:\\.|[^"\\])*"')
_RULE = re.compile(r"^-A (\S+)(.*?) -([jg]) (\S+)", re.MULTILINE)
_CHAIN = re.compile(r"^:(\S+) (\S+)", re.MULTILINE)
_OPTION = re.compile(r"(! )?(--?[\w-]+)(?: ([^-! ]\S*))?")
_PLAIN_MODULES = ("tcp", "udp", "multiport", "comment", "conntrack", "state", "addrtype")


@dataclass(frozen=True, slots=True)
class Packet:
    """The first packet of a connection between two hosts."""

    source: str
    target: str
    port: HostPort


@dataclass(frozen=True, slots=True)
class _Rule:
    """A rule of a chain. `action` is a verdict or another chain."""

    options: str
    action: str
    is_goto: bool


class InputRules:
    """The table `filter` in the output of `iptables-save` or `ip6tables-save`."""

    def __init__(self, saved: str) -> None:
        self._saved = saved
        table = _QUOTED.sub("text", saved).partition("*filter\n")[2].partition("\nCOMMIT")[0]
        self._policies: dict[str, str] = dict(_CHAIN.findall(table))
        self._chains: defaultdict[str, list[_Rule]] = defaultdict(list)
        for chain, options, jump, action in _RULE.findall(table):
            self._chains[chain].append(_Rule(options, action, is_goto=jump == "g"))

    def blocks(self, packet: Packet) -> bool:
        """Whether the host is certain to drop or reject the packet."""
        ends = self._ends("INPUT", packet)
        return "ACCEPT" not in ends and ("RETURN" not in ends or self._policies.get("INPUT") == "DROP")

    def can_ufw_admit(self, packet: Packet) -> bool:
        """Whether a rule of ufw would help a blocked packet. Another rule may come before all of ufw's."""
        opened = self._saved.replace("*filter\n", f"*filter\n-A {_UFW_RULES} -j ACCEPT\n")
        return not InputRules(opened).blocks(packet)

    def has_ufw_denial(self, packet: Packet) -> bool:
        """Whether a user's rule of ufw may stop the packet, so that a later one would not help."""
        return "DROP" in self._ends(_UFW_RULES, packet)

    def _ends(self, chain: str, packet: Packet) -> set[str]:
        """The ways in which the packet may leave a chain: ACCEPT, DROP and RETURN."""
        ends: set[str] = set()
        for rule in self._chains[chain]:
            matches = [_matches(packet, *option) for option in _OPTION.findall(rule.options)]
            if False in matches:
                continue
            results = self._results(rule, packet)
            ends |= results - {"NEXT"}
            if all(matches) and "NEXT" not in results:
                return ends
        return ends | {"RETURN"}

    def _results(self, rule: _Rule, packet: Packet) -> set[str]:
        """The possible results of a rule that matches. With NEXT, its chain goes on."""
        if rule.action in self._policies:
            ends = self._ends(rule.action, packet)
            return ends if rule.is_goto else {"NEXT" if end == "RETURN" else end for end in ends}
        known = {"DROP": "DROP", "REJECT": "DROP", "RETURN": "RETURN", "LOG": "NEXT", "NFLOG": "NEXT"}
        return {known.get(rule.action, "ACCEPT")}


def _matches(packet: Packet, negation: str, option: str, value: str) -> bool | None:
    """Whether the packet meets one option of a rule. None if that is unknown."""
    try:
        is_met = _meets(packet, option, value)
    except ValueError:
        return None
    return None if is_met is None else is_met != bool(negation)


def _meets(packet: Packet, option: str, value: str) -> bool | None:
    if option in ("-s", "-d"):
        return ip_address(packet.source if option == "-s" else packet.target) in ip_network(value)
    if option in ("--dport", "--dports"):
        spans = (span.split(":") for span in value.split(","))
        return any(int(span[0]) <= packet.port.number <= int(span[-1]) for span in spans)
    if option == "--comment" or (option == "-m" and value in _PLAIN_MODULES):
        return True
    is_local = option == "-i" and value == "lo"
    is_from_a_service = option == "--sport" and int(value) < 1024
    if is_local or is_from_a_service:
        return False
    if option == "-p" and value.isdecimal():
        return value == "50" and packet.port.protocol == ESP
    facts = {"-p": packet.port.protocol, "--ctstate": "NEW", "--state": "NEW", "--dst-type": "LOCAL"}
    return facts[option] in value.split(",") if option in facts else None
