"""Judges by a container's sockets whether a proxy can reach it.

A service with a domain has at least two networks. A program that listens on the address of its host name gets one of
them by chance. Only a socket at a wrong address counts: a program without any may still be starting.
"""

import re
import struct
from collections.abc import Collection, Mapping
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

from skep.planner.explain.object_problems import listing

SOCKETS_COMMAND = ("cat", "/proc/net/tcp", "/proc/net/tcp6")

Address = IPv4Address | IPv6Address

_LISTENING = re.compile(r"^ *\d+: ([0-9A-F]{8}|[0-9A-F]{32}):([0-9A-F]{4}) \S+ 0A ", re.MULTILINE)


def listening_addresses(sockets: str, port: int) -> frozenset[Address]:
    """The addresses at which a container listens on the port, from the output of SOCKETS_COMMAND."""
    return frozenset(_address(address) for address, own in _LISTENING.findall(sockets) if int(own, 16) == port)


def is_closed(sockets: str) -> bool:
    """Whether the output of SOCKETS_COMMAND shows that no other container can connect to any port."""
    has_table = "local_address" in sockets
    return has_table and all(_address(address).is_loopback for address, _ in _LISTENING.findall(sockets))


def _address(digits: str) -> Address:
    """An address as a little-endian kernel prints it: in words of four bytes, each reversed."""
    words = struct.iter_unpack("4s", bytes.fromhex(digits))
    address = ip_address(b"".join(word[::-1] for (word,) in words))
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address


def is_reachable(addresses: Collection[Address], subnets: Collection[str]) -> bool:
    """Whether a proxy in these subnets can connect to one of the addresses."""
    networks = [ip_network(subnet, strict=False) for subnet in subnets]
    return any(address.is_unspecified or any(address in network for network in networks) for address in addresses)


def unreachable_text(addresses: Mapping[str, Collection[Address]], count: int) -> str:
    """Name the unreachable ones of `count` replicas, whose `addresses` go by their names. Empty if there are none."""
    if not addresses:
        return ""
    places = [f"{name} listens only at {min(map(str, own))}" for name, own in sorted(addresses.items())]
    return f"{len(addresses)} of {count} replicas cannot get visitors from the proxy: {listing(places)}"
