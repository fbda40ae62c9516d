"""Tests whether a change on the hosts has cut a link between the nodes of their Swarm."""

from collections.abc import Collection
from contextlib import suppress

from skep.installation.hosts.host import Host, on_each_host
from skep.model.errors import UnavailableError
from skep.model.hosts.swarm_links import SwarmLink

ATTEMPTS = 2
"""A link is lost once it has failed this often. More attempts would prolong the outage that they confirm."""


async def working_links(hosts: Collection[Host]) -> frozenset[SwarmLink]:
    """The links that work now. A host that is off, or in no Swarm, has none."""
    return frozenset().union(*(await _links_by_host(hosts)).values())


async def lost_links(hosts: Collection[Host], before: Collection[SwarmLink]) -> list[SwarmLink]:
    """The links of `before` that no longer work, sorted. Those from and to a host that has gone off are left out."""
    lost = set(before)
    for _ in range(ATTEMPTS):
        if not lost:
            break
        found = await _links_by_host(hosts)
        off = {host.address for host in hosts} - found.keys()
        lost = {link for link in lost.difference(*found.values()) if link.source in found and link.peer not in off}
    return sorted(lost)


async def _links_by_host(hosts: Collection[Host]) -> dict[str, frozenset[SwarmLink]]:
    """The working links of each host that SSH reaches, by address. Raises RejectedError if a probe cannot run."""
    by_address = {host.address: host for host in hosts}
    found: dict[str, frozenset[SwarmLink]] = {}

    async def probe(address: str) -> None:
        with suppress(UnavailableError):
            found[address] = await by_address[address].swarm_links()

    await on_each_host(by_address, probe)
    return found
