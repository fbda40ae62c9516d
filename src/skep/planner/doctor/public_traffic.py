"""Warns of a Swarm whose hosts talk to each other over public addresses, for `skep init` and checkups."""

from collections.abc import Iterable, Iterator, Sequence

from skep.model.doctor import Check, CheckResult, Finding
from skep.model.engine import Node
from skep.model.host_networks import own_addresses
from skep.model.json import object_at
from skep.model.nodes import address_of
from skep.planner.doctor.network_checks import public
from skep.planner.doctor.overlay import ENCRYPTED_OPTION
from skep.planner.doctor.subnets import Usage, is_ingress
from skep.planner.explain.object_problems import listing

ENCRYPTION_ADVICE = 'give each overlay network `driver_opts: {encrypted: ""}`, as in docs/reference/stack-files.md'


def traffic_warning(addresses: Iterable[str]) -> str:
    """The warning for a Swarm with these addresses, or "" unless several of them are public."""
    exposed = public(own_addresses(addresses))
    if len(exposed) <= 1:
        return ""
    return f"containers' traffic between the public addresses {listing(exposed)} is readable and can be forged"


def traffic_findings(nodes: Sequence[Node], usage: Usage) -> Iterator[Finding]:
    """The finding `traffic`, if several nodes have public addresses. The routing mesh counts only while it is used."""
    warning = traffic_warning(sorted(map(address_of, nodes)))
    if not warning:
        return
    tasks = usage.tasks_by_network()
    networks = [network for network in usage.networks if tasks[network.name] or not is_ingress(network)]
    plain = sorted(network.name for network in networks if ENCRYPTED_OPTION not in object_at(network.spec, "Options"))
    if networks and not plain:
        yield Finding(Check.TRAFFIC, CheckResult.OK, "the overlay networks between public addresses are encrypted")
        return
    detail = f"{warning}, on {listing(plain)}" if plain else warning
    advice = f"move the hosts to your provider's private network, or {ENCRYPTION_ADVICE}"
    yield Finding(Check.TRAFFIC, CheckResult.WARNING, detail, advice)
