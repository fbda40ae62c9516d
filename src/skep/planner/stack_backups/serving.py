"""Finds the stacks that serve a repository. Its backups are out of reach without them, and are lost with them."""

import re
from collections.abc import Collection, Sequence

from skep.model.formats.addresses import normal_address
from skep.model.restic.restic import Repository
from skep.model.spec import StackSpec
from skep.model.stacks.open_ports import PROXY_PORTS, open_ports
from skep.planner.stacks.delivery import needs_of
from skep.planner.stacks.objects import declared
from skep.planner.stacks.routes import domains_of

_HOST = re.compile(r"(?:rest|s3|sftp):(?:https?:)?(?://)?(?:[^/]*@)?(?:\[([^]]+)\]|([^:/]+))")
"""Finds the host in a repository's URL: an IPv6 address in the first group, and any other in the second."""
_PORT = re.compile(r":(\d+)(?:/|$)")


def serving(repository: Repository, stacks: Sequence[StackSpec]) -> set[str]:
    """The stacks that must run before a repository on a network of the Swarm can open."""
    network = ("network", repository.network)
    host = host_of(repository).removeprefix("tasks.")
    needs = needs_of(stacks)
    makers = {stack.name for stack in stacks if network in declared(stack.contents)}
    hosts = {
        stack.name
        for stack in stacks
        for service in stack.contents.services
        if needs[stack.name] & makers and host in (service.name, f"{stack.name}_{service.name}")
    }
    return {name for first in makers | hosts for name in needs[first]}


def serves(stack: StackSpec, repository: Repository, stacks: Sequence[StackSpec], addresses: Collection[str]) -> bool:
    """Whether the repository is reached through the stack: by a network, a domain, a port or a volume's folder.

    `stacks` are all of the cluster, and `addresses` are those of its nodes.
    """
    host = host_of(repository).lower()
    if repository.network:
        is_named = any(host.removeprefix("tasks.") == service.body["Name"] for service in stack.contents.services)
        return is_named or stack.name in serving(repository, stacks)
    if repository.folder:
        return f"/volumes/{stack.name}_" in repository.folder
    if host in domains_of(stack):
        return True
    written = _PORT.search(repository.url)
    wanted = {int(written[1])} if written else set(PROXY_PORTS)
    published = {port.number for service in stack.contents.services for port in open_ports(service.body)}
    return bool(host) and is_node(host, addresses) and not wanted.isdisjoint(published)


def host_of(repository: Repository) -> str:
    """The host in its URL, or "" if that names none."""
    found = _HOST.match(repository.url)
    return (found[1] or found[2]) if found else ""


def is_node(host: str, addresses: Collection[str]) -> bool:
    """Whether a host name or an address leads to a node with one of these addresses."""
    known = (*addresses, "localhost", "127.0.0.1", "::1")
    return normal_address(host.lower()) in [normal_address(address.lower()) for address in known]
