"""Keeps the domains of a sandbox apart from those of the site."""

from collections.abc import Iterable, Iterator, Sequence

from skep.model.domains.domains import split_domain
from skep.model.errors import Fault
from skep.model.json import JsonObject, object_at
from skep.model.sandboxes import SANDBOX_LABEL, SANDBOXES_NETWORK
from skep.model.stack import StackContents, StackService
from skep.model.stacks.stack_objects import ClusterObject
from skep.planner.stacks.domains import domain_path
from skep.planner.stacks.routes import reachable

NO_NETWORK = (
    f"needs a proxy on the internal network {SANDBOXES_NETWORK}. Run `skep add proxy --update`, and deploy the proxy. "
    f"A proxy of your own must join an overlay network with `name: {SANDBOXES_NETWORK}` and `internal: true`"
)


def network_faults(routed: Sequence[StackService], network: ClusterObject | None) -> Iterator[Fault]:
    """Refuse the domains of a sandbox unless the proxies' network for them exists, and has no way out."""
    if routed and not (network and network.spec.get("Internal")):
        yield Fault(NO_NETWORK, domain_path(routed[0]), lasting=True)


def shared_name_faults(routed: Sequence[StackService], others: Iterable[JsonObject]) -> Iterator[Fault]:
    """Refuse a name that a service outside all sandboxes has. Even under another path, the two would share cookies."""
    site = (spec for spec in others if SANDBOX_LABEL not in object_at(spec, "Labels"))
    holders = {split_domain(domain)[0]: spec["Name"] for spec in site for domain in reachable(spec, {}).domains}
    for service in routed:
        for domain in service.options.routed_names:
            if holder := holders.get(name := split_domain(domain)[0]):
                message = f"{name} belongs to {holder}, whose visitors must not reach a sandbox. Choose another name"
                yield Fault(message, domain_path(service, domain), lasting=True)


def host_names(contents: StackContents) -> set[str]:
    """The names of a stack's domains and redirects, without their paths."""
    return {split_domain(name)[0] for service in contents.services for name in service.options.routed_names}
