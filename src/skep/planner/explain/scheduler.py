"""Predicts where a Swarm can place replicas, with the filters of its scheduler."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence

from skep.model.docker.engine import NO_COMPUTE, WANTED_STATES, Compute, Node, Service, Task, platform, runs_on
from skep.model.json import list_at, number_at, object_at
from skep.model.swarm.service_drain import excluded_nodes, with_nodes_allowed
from skep.planner.render.constraints import is_open, node_meets


class Scheduler:
    """Places replicas on these nodes. Each placement uses up room for later ones.

    `other` is a word for the messages, such as "other " if one node is left out.
    """

    def __init__(
        self, nodes: Sequence[Node], services: Sequence[Service], tasks: Sequence[Task], other: str = ""
    ) -> None:
        self._nodes = nodes
        self._other = other
        self._placed: dict[str, list[Service]] = {node.id: [] for node in nodes}
        self._slots: defaultdict[str, set[int]] = defaultdict(set)
        self._ports = {service.id: _host_ports(service) for service in services}
        self._reserved = {service.id: _reserved(service) for service in services}
        self._reserved |= {task.service_id: task.reserved for task in sorted(tasks, key=lambda t: t.created_s)}
        by_id = {service.id: service for service in services}
        for task in tasks:
            if task.desired_state in WANTED_STATES and task.node_id in self._placed and task.service_id in by_id:
                self._placed[task.node_id].append(by_id[task.service_id])
                self._slots[task.service_id].add(task.slot)

    def place(self, service: Service, slots: set[int]) -> str:
        """Place the replicas that have no replacement yet. Return why one does not fit, or ""."""
        for _ in slots - self._slots[service.id]:
            fitting, obstacle = self.fitting(service)
            if obstacle:
                return obstacle
            min((self._placed[node.id] for node in fitting), key=len).append(service)
        return ""

    def fitting(self, service: Service) -> tuple[list[Node], str]:
        """The nodes that can take a replica, the emptiest first, or else the reason why there is none."""
        fitting = sorted(self._nodes, key=lambda node: len(self._placed[node.id]))
        for fits, obstacle in self._filters(service):
            if not (fitting := list(filter(fits, fitting))):
                return [], obstacle
        return fitting, ""

    def _filters(self, service: Service) -> Iterator[tuple[Callable[[Node], bool], str]]:
        """Yield each filter, with the message for when it leaves no node."""
        placement = object_at(
            with_nodes_allowed(service.spec, excluded_nodes(service.spec)), "TaskTemplate", "Placement"
        )
        active = f"{self._other}active node"
        rest = f"the {self._other}nodes"
        yield is_open, f"there is no {active}"
        if constraints := [str(constraint) for constraint in list_at(placement, "Constraints")]:
            yield (
                lambda node: all(node_meets(constraint, node) for constraint in constraints),
                f"no {active} satisfies {', '.join(constraints)}",
            )
        listed = map(object_at, list_at(placement, "Platforms"))
        if platforms := {platform(str(p.get("OS", "")), str(p.get("Architecture", ""))) for p in listed} - {""}:
            yield (
                lambda node: runs_on(platforms, node.os_type, node.architecture),
                f"no {active} has a platform of its image",
            )
        if limit := number_at(placement, "MaxReplicas"):
            yield (
                lambda node: sum(other is service for other in self._placed[node.id]) < limit,
                f"{rest} have reached its limit of {limit} per node",
            )
        if ports := self._ports[service.id]:
            yield (
                lambda node: not any(ports & self._ports[other.id] for other in self._placed[node.id]),
                f"host port {', '.join(sorted(ports))} is in use on {rest}",
            )
        if (needed := self._reserved[service.id]) != NO_COMPUTE:
            yield lambda node: self._has_room(node, needed), f"no {active} has enough unreserved CPU and memory"

    def _has_room(self, node: Node, needed: Compute) -> bool:
        total = sum((self._reserved[other.id] for other in self._placed[node.id]), needed)
        return total.nano_cpus <= node.capacity.nano_cpus and total.memory_bytes <= node.capacity.memory_bytes


def _reserved(service: Service) -> Compute:
    asked = object_at(service.spec, "TaskTemplate", "Resources", "Reservations")
    return Compute(number_at(asked, "NanoCPUs"), number_at(asked, "MemoryBytes"))


def _host_ports(service: Service) -> frozenset[str]:
    ports = map(object_at, list_at(service.spec, "EndpointSpec", "Ports"))
    fixed = (port for port in ports if port.get("PublishMode") == "host" and port.get("PublishedPort"))
    return frozenset(f"{port['PublishedPort']}/{port.get('Protocol', 'tcp')}" for port in fixed)
