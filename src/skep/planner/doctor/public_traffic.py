"""Decides about hosts that talk to each other in the clear: for `skep init`, installs, problems and checkups."""

from collections.abc import Iterable, Iterator, Sequence

from skep.model.docker.engine import Node
from skep.model.doctor.doctor import Check, CheckResult, Finding
from skep.model.doctor.encryption import ENCRYPTED_OPTION, encrypted, is_encrypted
from skep.model.hosts.host_networks import own_addresses
from skep.model.hosts.hosts import drops_tunnels
from skep.model.json import JsonObject, list_at, object_at
from skep.model.stacks.stack_objects import ClusterObject
from skep.model.suggest import INSTALL
from skep.model.swarm.nodes import address_of
from skep.model.views.overview import Attention, ProblemView
from skep.planner.doctor.network_checks import public
from skep.planner.doctor.subnets import Usage, subnets_of
from skep.planner.explain.object_problems import listing

RECIPE = 'the steps of "Encrypt a running site" in docs/hosts.md'
ACCEPT_PLAIN = "To accept plain traffic, write `encrypt = false`"

_RISK = "is readable and can be forged"


def exposed_addresses(addresses: Iterable[str]) -> list[str]:
    """The public ones among a Swarm's addresses, if there are several."""
    exposed = public(own_addresses(addresses))
    return exposed if len(exposed) > 1 else []


def traffic_warning(addresses: Iterable[str]) -> str:
    """The warning for a Swarm with these addresses and plain networks, or "" unless several of them are public."""
    exposed = exposed_addresses(addresses)
    return f"containers' traffic between the public addresses {listing(exposed)} {_RISK}" if exposed else ""


def traffic_findings(nodes: Sequence[Node], usage: Usage) -> Iterator[Finding]:
    """The finding `traffic`, if several nodes have public addresses."""
    if not (warning := traffic_warning(sorted(map(address_of, nodes)))):
        return
    if plain := plain_networks(usage):
        advice = f"move the hosts to your provider's private network, or follow {RECIPE}"
        yield Finding(Check.TRAFFIC, CheckResult.WARNING, f"{warning}, on {listing(plain)}", advice)
    else:
        yield Finding(Check.TRAFFIC, CheckResult.OK, "no service uses a plain network between the public addresses")


def encryption_suggestions(nodes: Sequence[Node], usage: Usage) -> Iterator[str]:
    """The advice for old Engines, if encrypted networks are in use between several nodes."""
    used = used_networks(usage)
    is_used = len(nodes) > 1 and any(is_encrypted(network.spec) for network in usage.networks if network.name in used)
    old = sorted(node.name for node in nodes if drops_tunnels(node.engine_version))
    if is_used and old:
        yield (
            f"Upgrade Docker on {listing(old)} to 29.9 or newer, as in docs/reference/hosts.md. With an older Engine, "
            "the removal of a container or a network can cut other encrypted networks off a host."
        )


def used_networks(usage: Usage) -> set[str]:
    """The names of the networks that a service or a container has joined."""
    attached = (name for name, count in usage.tasks_by_network().items() if count)
    return {*attached, *(name for user in usage.users.values() for name in user.networks)}


def plain_networks(usage: Usage) -> list[str]:
    """The names of the overlay networks that are in use, and not encrypted."""
    used = used_networks(usage)
    return [network.name for network in usage.networks if network.name in used and not is_encrypted(network.spec)]


def forbids_plain(addresses: Sequence[str], *, encrypt: bool | None) -> bool:
    """Whether a plain network between these nodes lacks the folder's word."""
    return bool(exposed_addresses(addresses)) if encrypt is None else encrypt and len(addresses) > 1


def plain_problem(cluster: str, plain: Sequence[str], *, encrypt: bool | None) -> ProblemView:
    """The problem of an installation whose `plain` networks lack the folder's word."""
    if encrypt:
        advice = f"Docker cannot encrypt a network that exists. Replace each, with {RECIPE}."
    else:
        advice = f"Write `encrypt = true` at the top of skep.toml, run `{INSTALL}`, and follow {RECIPE}."
    return ProblemView(
        id=f"swarm/{cluster}/PlainTraffic",
        attention=Attention.NEEDS_YOU,
        kind="swarm",
        subject=cluster,
        name=cluster,
        reason="PlainTraffic",
        cause=f"the traffic between its hosts {_RISK}, on {listing(list(plain))}",
        cluster=cluster,
        advice=f"{advice} {ACCEPT_PLAIN}.",
    )


def mesh_request(old: ClusterObject | None, others: Sequence[ClusterObject], *, encrypt: bool) -> JsonObject:
    """The request for a new network of the routing mesh.

    It keeps the `old` one's name and options, and also its subnet, unless one of the `others` has got that meanwhile.
    """
    spec = old.spec if old else {}
    dropped = (ENCRYPTED_OPTION, "com.docker.network.driver.overlay.vxlanid_list")
    options = {name: value for name, value in object_at(spec, "Options").items() if name not in dropped}
    body: JsonObject = {"Name": old.name if old else "ingress", "Driver": "overlay", "Ingress": True}
    body = {**body, "Options": options}
    taken = [subnet for network in others for subnet in subnets_of(network.spec, "Subnet")]
    own = list(subnets_of(spec, "Subnet"))
    if own and not any(subnet.overlaps(other) for subnet in own for other in taken):
        body = {**body, "IPAM": {"Driver": "default", "Config": [*list_at(spec, "IPAM", "Config")]}}
    return encrypted(body) if encrypt else body
