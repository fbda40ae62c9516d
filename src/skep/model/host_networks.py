"""The addresses and routes of hosts, and the pool from which a Swarm numbers its overlay networks."""

from collections.abc import Collection, Iterable
from contextlib import suppress
from ipaddress import IPv4Network, ip_interface

POOLS = tuple(map(IPv4Network, ("10.0.0.0/8", "10.76.0.0/14", "10.212.0.0/14", "172.16.0.0/16", "198.19.0.0/16")))
"""Docker's default, and then ranges that Docker's bridges never take, and that few networks use."""

POOL_PREFIX_MAX = 22
"""Each network takes a /24, and so do the routing mesh and each probe of a checkup."""

ROUTE_PREFIX_MIN = 8
"""A wider route stands for the default route, such as a VPN's 0.0.0.0/1."""

LIST_ROUTES = "ip -4 route show table all"
"""VPNs keep their routes outside the main table."""


def own_addresses(words: Iterable[str]) -> tuple[str, ...]:
    """The addresses of interfaces at which others may reach a host, without their prefixes."""
    found = []
    for word in words:
        with suppress(ValueError):
            found.append(ip_interface(word).ip)
    return tuple(str(address) for address in found if not (address.is_loopback or address.is_link_local))


def ranges(texts: Iterable[str]) -> tuple[IPv4Network, ...]:
    """The IPv4 subnets and addresses among the texts, each once."""
    found = set()
    for text in texts:
        with suppress(ValueError):
            found.add(IPv4Network(text, strict=False))
    return tuple(sorted(subnet for subnet in found if subnet.prefixlen >= ROUTE_PREFIX_MIN))


def routed(lines: Iterable[str]) -> tuple[IPv4Network, ...]:
    """The destinations and gateways in the output of LIST_ROUTES."""
    nowhere = ("local", "broadcast", "multicast", "blackhole", "unreachable", "prohibit", "throw")
    return ranges(word for line in lines if not line.startswith(nowhere) for word in line.split())


def free_pool(taken: Collection[IPv4Network]) -> str:
    """The first pool with the fewest overlaps, or "" for Docker's default, which is too common to take unseen."""
    pool = min(POOLS if taken else POOLS[1:], key=lambda pool: sum(map(pool.overlaps, taken)))
    return "" if pool == POOLS[0] else str(pool)
