"""Predicts the effect of draining a node on each service that runs there."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from skep.model.engine import LIVE, NO_COMPUTE, Compute, Node, Service, Task, platform, runs_on
from skep.model.json import Json, list_at, object_at, value_at
from skep.model.service_drain import (
    is_moved,
    is_settled,
    is_updating,
    may_go_first,
    nodes_left,
    returned,
    written_mounts,
)
from skep.model.views import DrainEffectView
from skep.planner.constraints import holds, is_open


def drain_effects(
    node: Node, nodes: Sequence[Node], services: Sequence[Service], tasks: Sequence[Task]
) -> tuple[DrainEffectView, ...]:
    """Return the effects, sorted by service. Nothing runs on a node that is down."""
    up = {n.id for n in nodes if n.state != "down"}
    running: defaultdict[str, list[Task]] = defaultdict(list)
    for task in tasks:
        if task.runs and task.node_id in up:
            running[task.service_id].append(task)
    scheduler = _Scheduler([n for n in nodes if n.id != node.id and is_open(n)], services, tasks)
    effects = (_effect(node, s, running[s.id], scheduler) for s in sorted(services, key=lambda s: s.name))
    return tuple(effect for effect in effects if effect.replicas or effect.needs_force)


def harm(effects: Sequence[DrainEffectView]) -> str:
    """Describe the effects that need --force, or return ""."""
    return "; ".join(f"{effect.service}: {effect.detail}" for effect in effects if effect.needs_force)


def _effect(node: Node, service: Service, running: Sequence[Task], scheduler: "_Scheduler") -> DrainEffectView:
    here = sum(task.node_id == node.id for task in running)
    volumes = tuple(written_mounts(service)) if here else ()
    stop = DrainEffectView(service.name, here, len(running), "stop", "", needs_force=bool(here), volumes=volumes)
    mode = object_at(service.spec, "Mode")
    if "Global" in mode:
        if here == len(running):
            return replace(stop, detail="this global service runs on no other node")
        return replace(stop, detail="this global service keeps running on the other nodes", needs_force=False)
    if "Replicated" not in mode or value_at(service.spec, "TaskTemplate", "RestartPolicy", "Condition") == "none":
        return replace(stop, detail="this job would be interrupted")
    # Replicas that are leaving another node need a place too, and can no longer come to this one.
    leaving = {node.id, *nodes_left(service.spec)}
    if obstacle := scheduler.place(service, {t.slot for t in running if t.node_id in leaving}):
        return replace(stop, detail=obstacle, needs_force=True)
    effect, detail, needs_force = _replacement(service, here, len(running))
    return replace(stop, effect=effect, detail=detail, needs_force=needs_force and bool(here))


def _replacement(service: Service, here: int, running: int) -> tuple[str, str, bool]:
    """Return how replicas that fit elsewhere get there: the effect, its description, and whether it needs --force."""
    paced = is_moved(service, here)
    if paced and not is_settled(service) and not is_updating(service):
        return "replace", "its last rollout is unfinished, so its replicas here would stop at once", True
    if may_go_first(service):
        return "move", "each replica stops after its replacement has started", False
    if here == running and not paced:
        return "replace", "it would be down until a replacement has started", True
    wanted = _number(service.spec, "Mode", "Replicated", "Replicas")
    if running < wanted and not is_updating(service):
        return "replace", f"only {running} of {wanted} replicas are running, and more would stop", True
    pace = "at the pace of a rollout" if paced else "at once"
    return "replace", f"replicas stop {pace}, then start elsewhere", False


class _Scheduler:
    """Places replicas on the remaining nodes with Swarm's filters. Each placement uses up room for later ones."""

    def __init__(self, nodes: Sequence[Node], services: Sequence[Service], tasks: Sequence[Task]) -> None:
        self._nodes = nodes
        self._placed: dict[str, list[Service]] = {node.id: [] for node in nodes}
        self._slots: defaultdict[str, set[int]] = defaultdict(set)
        self._ports = {service.id: _host_ports(service) for service in services}
        self._reserved = {task.service_id: task.reserved for task in sorted(tasks, key=lambda t: t.created_s)}
        by_id = {service.id: service for service in services}
        for task in tasks:
            if task.desired_state in LIVE and task.node_id in self._placed and task.service_id in by_id:
                self._placed[task.node_id].append(by_id[task.service_id])
                self._slots[task.service_id].add(task.slot)

    def place(self, service: Service, slots: set[int]) -> str:
        """Place the replicas that have no replacement yet. Return why one does not fit, or ""."""
        for _ in slots - self._slots[service.id]:
            fitting = self._nodes
            for fits, obstacle in self._filters(service):
                if not (fitting := list(filter(fits, fitting))):
                    return obstacle
            min((self._placed[node.id] for node in fitting), key=len).append(service)
        return ""

    def _filters(self, service: Service) -> Iterator[tuple[Callable[[Node], bool], str]]:
        """Yield each filter, with the message for when it leaves no node."""
        placement = object_at(returned(service.spec, nodes_left(service.spec)), "TaskTemplate", "Placement")
        yield is_open, "there is no other active node"
        if constraints := [str(one) for one in list_at(placement, "Constraints")]:
            yield (
                lambda node: all(holds(one, node) for one in constraints),
                f"no other active node satisfies {', '.join(constraints)}",
            )
        listed = map(object_at, list_at(placement, "Platforms"))
        if platforms := {platform(str(p.get("OS", "")), str(p.get("Architecture", ""))) for p in listed} - {""}:
            yield (
                lambda node: runs_on(platforms, node.os_type, node.architecture),
                "no other active node has a platform of its image",
            )
        if limit := _number(placement, "MaxReplicas"):
            yield (
                lambda node: sum(other is service for other in self._placed[node.id]) < limit,
                f"the other nodes have reached its limit of {limit} per node",
            )
        if ports := self._ports[service.id]:
            yield (
                lambda node: not any(ports & self._ports[other.id] for other in self._placed[node.id]),
                f"host port {', '.join(sorted(ports))} is in use on the other nodes",
            )
        if (needed := self._reserved[service.id]) != NO_COMPUTE:
            yield lambda node: self._has_room(node, needed), "no other active node has enough unreserved CPU and memory"

    def _has_room(self, node: Node, needed: Compute) -> bool:
        total = sum((self._reserved[other.id] for other in self._placed[node.id]), needed)
        return total.nano_cpus <= node.capacity.nano_cpus and total.memory_bytes <= node.capacity.memory_bytes


def _host_ports(service: Service) -> frozenset[str]:
    ports = map(object_at, list_at(service.spec, "EndpointSpec", "Ports"))
    fixed = (port for port in ports if port.get("PublishMode") == "host" and port.get("PublishedPort"))
    return frozenset(f"{port['PublishedPort']}/{port.get('Protocol', 'tcp')}" for port in fixed)


def _number(value: Json, *path: str) -> int:
    found = value_at(value, *path)
    return found if isinstance(found, int) else 0
