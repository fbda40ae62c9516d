"""Counts the addresses of overlay networks, for `skep doctor` and for plans. Docker's API does not tell them.

A network's gateway takes one, and so does each virtual IP, each task that has not ended, and each node with a task.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Network

from skep.model.docker.engine import ENDED_STATES, Node, Service, Task, is_global
from skep.model.doctor.doctor import PROBE_LABEL, Check, CheckResult, Finding
from skep.model.json import JsonObject, list_at, number_at, value_at
from skep.model.spec import WorkloadSpec
from skep.model.stacks.stack_objects import ClusterObject
from skep.planner.stacks.objects import references

WARNING_PERCENT = 80
"""The share of used addresses that gives a warning. A rollout that starts new tasks first needs spare ones."""
FAILED_PERCENT = 95
"""The share of used addresses that fails the check."""

DEFAULT_ADDRESSES = 254
"""The addresses of a /24, which a network gets from Swarm's default pool."""

PROBE_POOL = IPv4Network("198.18.0.0/15")
"""The range for the probes' subnets. It is reserved for tests of networks (RFC 2544)."""


def overlays(networks: Iterable[ClusterObject]) -> list[ClusterObject]:
    """The users' overlay networks. One that has got no subnet has no driver either."""
    own = (
        network for network in networks if network.spec.get("Scope") == "swarm" and PROBE_LABEL not in network.labels
    )
    return sorted(
        (network for network in own if network.spec.get("Driver") in ("overlay", "")), key=lambda network: network.name
    )


def is_ingress(network: ClusterObject) -> bool:
    """Whether this is the network of the routing mesh."""
    return network.spec.get("Ingress") is True


def subnets_of(network: JsonObject, *keys: str) -> Iterator[IPv4Network]:
    """The IPv4 range of each of its pools, from the first of the keys that is set."""
    for pool in list_at(network, "IPAM", "Config"):
        with suppress(ValueError):
            yield IPv4Network(next((str(text) for key in keys if (text := value_at(pool, key))), ""), strict=False)


def capacity(network: JsonObject) -> int:
    """The number of IPv4 addresses that a network can give out, or 0 if it has no such subnet."""
    return sum(max(0, subnet.num_addresses - 2) for subnet in subnets_of(network, "IPRange", "Subnet"))


def probe_subnets(networks: Iterable[ClusterObject], nodes: int) -> Iterator[str]:
    """Free subnets that hold a probe on each node. None are needed while Swarm's default is large enough."""
    if (needed := 2 * nodes + 1) > DEFAULT_ADDRESSES:
        taken = [subnet for one in networks for subnet in subnets_of(one.spec, "Subnet")]
        candidates = PROBE_POOL.subnets(new_prefix=32 - (needed + 1).bit_length())
        yield from (str(one) for one in candidates if not any(map(one.overlaps, taken)))


# --- Users of networks


@dataclass(frozen=True, slots=True)
class User:
    """A service on the `networks` with these names. `replicas` is None for one on each node."""

    networks: frozenset[str]
    has_vip: bool
    replicas: int | None

    def tasks(self, nodes: int) -> int:
        return nodes if self.replicas is None else self.replicas

    def addresses(self, nodes: int) -> int:
        """The number of addresses that it takes on each of its networks."""
        return self.has_vip + self.tasks(nodes)


def live_user(service: Service, networks: Collection[ClusterObject]) -> User:
    """A service as Swarm has it."""
    spec = service.spec
    targets = {name for kind, name in references(service.spec) if kind == "network"}
    in_mesh = any(value_at(port, "PublishMode") != "host" for port in list_at(spec, "EndpointSpec", "Ports"))
    names = (
        network.name
        for network in networks
        if {network.id, network.name} & targets or (in_mesh and is_ingress(network))
    )
    replicas = None if is_global(spec) else number_at(spec, "Mode", "Replicated", "Replicas")
    return User(frozenset(names), value_at(spec, "EndpointSpec", "Mode") != "dnsrr", replicas)


def planned_user(spec: WorkloadSpec, ingress: str = "ingress") -> User:
    """A workload as its spec has it. `ingress` is the name of the routing mesh's network."""
    mesh = [ingress] if any(port.mode == "ingress" for port in spec.ports) else []
    replicas = None if spec.mode == "global" else spec.count
    return User(frozenset((*spec.networks, *mesh)), spec.endpoint_mode == "vip", replicas)


def grown(user: User, before: User | None, nodes: int) -> frozenset[str]:
    """The networks on which a service takes more addresses than before."""
    is_larger = before is None or user.addresses(nodes) > before.addresses(nodes)
    if before and not is_larger:
        return user.networks - before.networks
    return user.networks


@dataclass(frozen=True, slots=True)
class Usage:
    """A Swarm's overlay networks with their users by service ID, all tasks, and the IDs of all nodes."""

    networks: Sequence[ClusterObject]
    users: Mapping[str, User]
    tasks: Sequence[Task]
    nodes: Sequence[str]

    def in_use(self) -> list[ClusterObject]:
        """The networks, without that of the routing mesh unless a service publishes a port on it."""
        used = {name for user in self.users.values() for name in user.networks}
        return [network for network in self.networks if network.name in used or not is_ingress(network)]

    def tasks_by_network(self) -> Mapping[str, list[Task]]:
        """The tasks that have not ended. A container from `docker run` has a task without a service."""
        names = {one.id: one.name for one in self.networks}
        found = defaultdict(list)
        for task in (task for task in self.tasks if task.state not in ENDED_STATES):
            user = self.users.get(task.service_id)
            for name in user.networks if user else (names.get(id, id) for id in task.networks):
                found[name].append(task)
        return found


def live_usage(
    networks: Iterable[ClusterObject],
    services: Iterable[Service],
    tasks: Sequence[Task] = (),
    nodes: Iterable[Node] = (),
) -> Usage:
    """The usage by a manager's listings, without probes."""
    own = overlays(networks)
    users = {service.id: live_user(service, own) for service in services if PROBE_LABEL not in service.labels}
    return Usage(own, users, tasks, [node.id for node in nodes])


def balanced_services(usage: Usage, services: Iterable[Service]) -> dict[str, list[str]]:
    """The running services with a virtual IP that each node's containers or ports lead to, by the node's ID."""
    names = {service.id: service.name for service in services}
    found = defaultdict[str, set[str]](set)
    tasks = usage.tasks_by_network()
    for network in usage.networks:
        running = [task for task in tasks[network.name] if task.runs]
        with_vip = {names[t.service_id] for t in running if (user := usage.users.get(t.service_id)) and user.has_vip}
        for node in usage.nodes if is_ingress(network) else {task.node_id for task in running}:
            found[node] |= with_vip
    return {node: sorted(its) for node, its in found.items()}


# --- Findings and notes

_LARGER = "a larger subnet, such as a /20"


def subnet_findings(usage: Usage) -> Iterator[Finding]:
    """One finding for each network. One with only IPv6 subnets has no lack of addresses."""
    tasks = usage.tasks_by_network()
    vips = Counter(name for user in usage.users.values() if user.has_vip for name in user.networks)
    for network in usage.networks:
        name = network.name
        size = capacity(network.spec)
        nodes = usage.nodes if is_ingress(network) else {task.node_id for task in tasks[name] if task.node_id}
        used = min(size, 1 + vips[name] + len(tasks[name]) + len(nodes))
        detail = f"{size - used} of {size} addresses are free"
        if not list_at(network.spec, "IPAM", "Config"):
            advice = "recreate it with a subnet that no other network has"
            yield Finding(Check.SUBNET, CheckResult.FAILED, "Swarm has given it no subnet", advice, network=name)
        elif size and 100 * used >= WARNING_PERCENT * size:
            result = CheckResult.FAILED if 100 * used >= FAILED_PERCENT * size else CheckResult.WARNING
            relief = "publish fewer services through it" if is_ingress(network) else "move services to another network"
            yield Finding(Check.SUBNET, result, detail, f"{relief}, or recreate it with {_LARGER}", network=name)
        elif size:
            yield Finding(Check.SUBNET, CheckResult.OK, detail, network=name)


def subnet_note(name: str, size: int, users: Iterable[User], nodes: int, *, is_mesh: bool) -> str:
    """A plan's warning if these users leave the network nearly full, or ""."""
    own = [user for user in users if name in user.networks]
    spread = nodes if is_mesh else min(nodes, sum(user.tasks(nodes) for user in own))
    needed = 1 + spread + sum(user.addresses(nodes) for user in own)
    if not size or 100 * needed < WARNING_PERCENT * size:
        return ""
    state = "too small, so some tasks will not start" if needed > size else "nearly full"
    return f"network {name} will be {state}: its services need {needed} of {size} addresses. Give it {_LARGER}"
