"""Chooses the published ports that a round tries, and finds those that no longer answer.

A port of the routing mesh belongs to its node. A host-mode port follows its tasks, which may reach a broken host only
in a later turn, or when the replicas are spread. So a round remembers all ports until its end.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

from skep.model.docker.engine import Service, Task
from skep.model.json import list_at, number_at, object_at
from skep.model.maintenance import PublishedPort
from skep.model.swarm.nodes import serves
from skep.planner.explain.object_problems import listing
from skep.planner.maintenance.checks import is_finite_job
from skep.planner.volumes.sites import SwarmData


def before_turn(swarm: SwarmData, node_id: str, known: Sequence[PublishedPort]) -> list[PublishedPort]:
    """The node's ports, and its host-mode ports on other nodes. Those that are `known` keep their first reply."""
    ports = [*_published(swarm)]
    tried = _ranks(known)
    moving = {port.name for port in ports if port.node_id == node_id and not port.is_in_mesh}
    affected = (port for port in ports if port.node_id == node_id or port.name in moving)
    return [port for port in affected if port.node_id not in tried.get(port.name, ())]


def after_turn(swarm: SwarmData, ignored: Collection[str], known: Sequence[PublishedPort]) -> list[PublishedPort]:
    """The ports that must answer now."""
    before = _ranks(known)
    return [port for port in _published(swarm) if port.node_id not in ignored and _expected(port, before)]


def fault(swarm: SwarmData, known: Sequence[PublishedPort], tried: Sequence[PublishedPort]) -> str:
    """Name the ports that have replied worse than before, or return ""."""
    before = _ranks(known)
    now = _ranks(tried)
    names = {node.id: node.name for node in swarm.nodes}
    lost = (port for port in tried if now[port.name][port.node_id] < _expected(port, before))
    texts = sorted({f"port {port.number} of {port.service} on node {names[port.node_id]}" for port in lost})
    if not texts:
        return ""
    return f"{listing(texts)} no longer {'answer' if len(texts) > 1 else 'answers'} from outside the host"


def _ranks(ports: Iterable[PublishedPort]) -> dict[str, dict[str, int]]:
    """The best reply, by the port's name and node."""
    ranks: dict[str, dict[str, int]] = {}
    for port in sorted(ports, key=lambda port: port.reply.rank):
        ranks.setdefault(port.name, {})[port.node_id] = port.reply.rank
    return ranks


def _expected(port: PublishedPort, before: dict[str, dict[str, int]]) -> int:
    """The rank of the reply that a port must reach; 0 if it need not answer.

    That is its earlier reply on this node. A host-mode port that is new here must match the worst of its earlier
    answers.
    """
    ranks = before.get(port.name, {})
    return ranks.get(port.node_id, 0 if port.is_in_mesh else min(filter(None, ranks.values()), default=0))


def _published(swarm: SwarmData) -> Iterator[PublishedPort]:
    """The published ports of all services, on each node that serves them.

    A service without a running task has no ports: a user or a backup may have stopped it.
    """
    up = [node.id for node in swarm.nodes if serves(node)]
    services = {service.id: service for service in swarm.services if not is_finite_job(service)}
    tasks = [task for task in swarm.tasks if task.runs and task.node_id in up and task.service_id in services]
    for service in (services[id] for id in sorted({task.service_id for task in tasks})):
        for number in service.mesh_ports:
            yield from (PublishedPort(service.name, f"{service.id}/{number}", id, number, True) for id in up)
    for task in tasks:
        yield from _host_ports(services[task.service_id], task)


def _host_ports(service: Service, task: Task) -> Iterator[PublishedPort]:
    for port in map(object_at, list_at(service.spec, "EndpointSpec", "Ports")):
        if port.get("PublishMode") == "host" and port.get("Protocol", "tcp") == "tcp":
            fixed = number_at(port, "PublishedPort")
            target = number_at(port, "TargetPort")
            for number in (number for number, to in task.ports if to == target and fixed in (0, number)):
                yield PublishedPort(service.name, f"{service.id}/{fixed}:{target}", task.node_id, number, False)
