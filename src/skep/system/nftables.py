"""Writes the firewall's table in the language of nft, and reads it from nft's listing."""

import re
from collections.abc import Iterable, Iterator
from ipaddress import ip_address, summarize_address_range

from skep.model.hosts.firewall import FirewallTable, merged

LIST_TABLE = "nft list table inet skep"

_DELETE_TABLE = "table inet skep\ndelete table inet skep\n"
"""Declares the table first, because nft refuses to delete one that is missing."""

_RULES = (
    'iif "lo" return',
    "ip saddr @hosts4 return",
    "ip6 saddr @hosts6 return",
    "tcp dport @tcp_ports drop",
    "udp dport @udp_ports drop",
)
"""The rules, as nft lists them. A packet that passes them still meets the rules of Docker and of other firewalls."""


def table_text(table: FirewallTable) -> str:
    """The input for `nft -f`, which replaces the table in one transaction."""
    ipv6 = [source for source in table.sources if ":" in source]
    ipv4 = [source for source in table.sources if source not in ipv6]
    lines = [
        "table inet skep {",
        _set("hosts4", "ipv4_addr; flags interval; auto-merge", ipv4),
        _set("hosts6", "ipv6_addr; flags interval; auto-merge", ipv6),
        _set("tcp_ports", "inet_service", table.tcp_ports),
        _set("udp_ports", "inet_service", table.udp_ports),
        "  chain input {",
        "    type filter hook input priority -10; policy accept;",
        *(f"    {rule}" for rule in _RULES),
        "  }",
        "}",
    ]
    return _DELETE_TABLE + "".join(f"{line}\n" for line in lines)


def _set(name: str, kind: str, elements: Iterable[object]) -> str:
    listed = ", ".join(map(str, elements))
    content = f" elements = {{ {listed} }};" if listed else ""
    return f"  set {name} {{ type {kind};{content} }}"


def read_table(listing: str) -> FirewallTable | None:
    """Read the output of `LIST_TABLE`. None unless it is skep's table. An edited one counts as closing no port."""
    text = " ".join(listing.split())
    if "set hosts4 {" not in text:
        return None
    try:
        sources = merged(_subnets([*_elements(text, "hosts4"), *_elements(text, "hosts6")]))
        tcp_ports = tuple(sorted(map(int, _elements(text, "tcp_ports"))))
        udp_ports = tuple(sorted(map(int, _elements(text, "udp_ports"))))
    except ValueError:
        return FirewallTable(())
    is_intact = f"policy accept; {' '.join(_RULES)} }}" in text and "flags dormant" not in text
    return FirewallTable(sources, tcp_ports, udp_ports) if is_intact else FirewallTable(sources)


def _elements(text: str, name: str) -> list[str]:
    found = re.search(rf"set {name} {{[^{{}}]* elements = {{ ([^}}]*) }}", text)
    return found[1].split(", ") if found else []


def _subnets(elements: Iterable[str]) -> Iterator[str]:
    """The subnets of elements that may also be ranges, such as `192.0.2.11-192.0.2.13`."""
    for element in elements:
        first, _, last = element.partition("-")
        yield from map(str, summarize_address_range(ip_address(first), ip_address(last))) if last else (first,)
