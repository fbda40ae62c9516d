"""A plan's notes about the networks of a group's hosts: the Swarm's address pool, overlaps and public addresses."""

from collections.abc import Collection, Iterator, Mapping

from skep.model.errors import SkepError
from skep.model.hosts.host_networks import ranges
from skep.model.hosts.hosts import HostFacts
from skep.model.remarks import Remark
from skep.planner.doctor.network_checks import EXPOSED, firewall_advice, overlap_text, public
from skep.planner.doctor.subnets import overlays, subnets_of
from skep.planner.explain.object_problems import listing
from skep.ports import Engine

Hosts = Mapping[str, HostFacts]
"""The facts of hosts, by the address that the Swarm uses."""


def pool_notes(pool: str, hosts: Hosts) -> Iterator[Remark]:
    """Describe the address pool of a Swarm that is about to be founded. Docker's default, "", needs no note."""
    if text := overlap_text(ranges([pool]), {address: facts.ranges for address, facts in hosts.items()}):
        yield Remark.warning(f"set another AddressPool: the address pool {text}, which containers may not reach then")
    elif pool:
        yield Remark(f"the Swarm's networks get their subnets from {pool} (AddressPool)")


async def overlap_notes(manager: Engine, added: Hosts) -> list[Remark]:
    """Warn of the networks of a running Swarm that overlap those of the added hosts."""
    try:
        networks = overlays(await manager.cluster_objects("network")) if added else []
    except SkepError as error:
        return [Remark.warning(f"cannot tell whether the Swarm's networks overlap those of the hosts: {error}")]
    taken = {address: facts.ranges for address, facts in added.items()}
    return [
        Remark.warning(f"network {network.name}: {text}, so its containers reach no host in it. See `skep doctor`")
        for network in networks
        if (text := overlap_text(subnets_of(network.spec, "Subnet"), taken))
    ]


def exposure_notes(hosts: Hosts, members: Collection[str]) -> Iterator[Remark]:
    """Warn of public hosts without skep's firewall. `members` are the addresses of the cluster's hosts and nodes."""
    if exposed := [address for address, facts in hosts.items() if public(facts.addresses) and not facts.has_firewall]:
        advice = firewall_advice(public(address for facts in hosts.values() for address in facts.addresses), members)
        yield Remark.warning(f"close the Swarm's ports: on {listing(exposed)}, {EXPOSED}; {advice}")
