"""The addresses and routes of hosts, and the pool from which a Swarm numbers its overlay networks."""

from collections.abc import Collection, Iterable
from contextlib import suppress
from ipaddress import IPv4Network, ip_interface

POOLS = tuple(map(IPv4Network, ("10.0.0.0/8", "10.76.0.0/14", "10.212.0.0/14", "172.16.0.0/16", "198.19.0.0/16")))
"""The candidate pools: Docker's default, then ranges that Docker's bridges never take and that few networks use."""

POOL_PREFIX_MAX = 22
"""The prefix of the smallest pool. Each network takes a /24, as do the routing mesh and each probe of a checkup."""

ROUTE_PREFIX_MIN = 8
"""The prefix of the widest route that counts. A wider one, such as a VPN's 0.0.0.0/1, stands for the default route."""

LIST_ROUTES = "ip -4 route show table all"
"""The command that lists a host's routes. It reads all tables, because VPNs keep theirs outside the main one."""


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
    """Choose the first pool that has the fewest overlaps with the `taken` ranges. Returns "" for Docker's default.

    If no ranges are known, the default is not chosen: too many networks use it.
    """
    candidates = POOLS if taken else POOLS[1:]
    pool = min(candidates, key=lambda pool: sum(map(pool.overlaps, taken)))
    return "" if pool == POOLS[0] else str(pool)
