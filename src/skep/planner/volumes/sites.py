"""Finds out on which node each local volume of a Swarm lives. Everything that must know this asks here.

The answer is a `VolumeSite`, with the volume's *pin*: the record of its node (`model/volumes/volumes.py`). The Swarm
overrules the store: a node's label comes first, then the stored pin, then the node of the volume's writer.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model.docker.engine import WANTED_STATES, Node, Service, Task
from skep.model.swarm.nodes import address_of
from skep.model.volumes.volumes import (
    Pin,
    VolumeSite,
    VolumeState,
    can_be_gathered,
    is_closed,
    is_single,
    local_volumes,
    pins_of,
    volumes_on,
)


@dataclass(frozen=True, slots=True)
class SwarmData:
    """A Swarm's nodes, some or all of its services with their tasks, and the stored pins by volume."""

    nodes: Sequence[Node]
    services: Sequence[Service]
    tasks: Sequence[Task]
    pins: Mapping[str, Pin]
    _users: dict[str, list[Service]] = field(default_factory=dict, init=False, repr=False, compare=False)

    def node(self, id: str) -> Node | None:
        return next((node for node in self.nodes if node.id == id), None)

    def users(self, volume: str) -> list[Service]:
        """The services that mount the volume."""
        if not self._users:  # each spec is read once, and not once for each volume
            for service in self.services:
                for name in local_volumes(service.spec):
                    self._users.setdefault(name, []).append(service)
        return [*self._users.get(volume, ())]

    def writers(self, volume: str) -> list[Service]:
        """The services that may write the volume."""
        return [service for service in self.users(volume) if volume in local_volumes(service.spec, written=True)]

    def tasks_of(self, service: Service) -> list[Task]:
        return [task for task in self.tasks if task.service_id == service.id]


def sites(data: SwarmData, disposable: Collection[str] = ()) -> tuple[VolumeSite, ...]:
    """The sites of the volumes that are pinned, stored, or written by a service with one replica, sorted by name."""
    singles = (service for service in data.services if is_single(service.spec))
    written = {volume for service in singles for volume in local_volumes(service.spec, written=True)}
    pinned = [*map(volumes_on, data.nodes), *(pins_of(service.spec) for service in data.services)]
    return tuple(site_of(data, volume) for volume in sorted(written.difference(disposable).union(data.pins, *pinned)))


def site_of(data: SwarmData, volume: str) -> VolumeSite:
    """Where a volume lives. Its `pin` is what the store should say."""
    users = data.users(volume)
    pin = _pin(data, volume)
    node = data.node(pin.node_id) if pin else None
    unpinned = [service for service in users if volume not in pins_of(service.spec) and _follows(data, service, pin)]
    if pin and _has_spread(data, pin):
        pin = replace(pin, exempt="split")
    if pin and not (pin.exempt or pin.strayed_to):
        # A single writer without the constraint that runs on another node has left the data behind.
        writers = [service for service in data.writers(volume) if service in unpinned and is_single(service.spec)]
        running = (
            (data.node(task.node_id), service) for service in writers for task in data.tasks_of(service) if task.runs
        )
        node_name, service_name = next(
            ((at.name, service.name) for at, service in running if at and at.id != pin.node_id), ("", "")
        )
        pin = replace(pin, strayed_to=node_name, strayed_by=service_name)
    site = VolumeSite(volume, VolumeState.UNKNOWN, pin, node, _names(users), _names(unpinned))
    return replace(site, state=_state(data, site))


def _follows(data: SwarmData, service: Service, pin: Pin | None) -> bool:
    """Whether the service belongs on the volume's node. Replicas that have their own copies beside a label do not."""
    if is_single(service.spec):
        return True
    return can_be_gathered(service.spec) and not (pin and pin.labelled and _runs_elsewhere(data, service, pin))


def _has_spread(data: SwarmData, pin: Pin) -> bool:
    """Whether only replicas write a volume that has no label yet, and one of them has begun another copy."""
    if pin.labelled or pin.exempt or pin.strayed_to:
        return False
    writers = data.writers(pin.volume)
    has_single = any(is_single(service.spec) for service in writers)
    return not has_single and any(_runs_elsewhere(data, service, pin) for service in writers)


def _runs_elsewhere(data: SwarmData, service: Service, pin: Pin) -> bool:
    return any(task.runs and task.node_id != pin.node_id for task in data.tasks_of(service))


def _names(services: Sequence[Service]) -> tuple[str, ...]:
    return tuple(sorted(service.name for service in services))


def pin_to(volume: str, node: Node, *, labelled: bool) -> Pin:
    """The record of a volume on this node."""
    return Pin(volume, node.id, node.hostname, address_of(node), node.created_s, labelled=labelled)


def _pin(data: SwarmData, volume: str) -> Pin | None:
    """The volume's pin: from a node's label, or else from the store, or else from where its writer last ran."""
    stored = data.pins.get(volume)
    if labelled := [node for node in data.nodes if volume in volumes_on(node)]:
        node = min(
            labelled,
            key=lambda candidate: (candidate.state == "down", stored is None or candidate.id != stored.node_id),
        )
        if stored and stored.node_id == node.id:
            return replace(stored, labelled=True, exempt="")
        return pin_to(volume, node, labelled=True)
    if stored or _is_constrained(data, volume):
        return stored  # a constraint without a label or a record means that the node is lost
    writers = [s for s in data.services if is_single(s.spec) and volume in local_volumes(s.spec, written=True)]
    writers = [service for service in writers if not _has_finished(data, service)] or writers
    nodes = {last.id: last for service in writers if (last := _last_node(data, service))}
    if not nodes:
        return None
    return replace(pin_to(volume, nodes[min(nodes)], labelled=False), exempt="split" if len(nodes) > 1 else "")


def _is_constrained(data: SwarmData, volume: str) -> bool:
    return any(volume in pins_of(service.spec) for service in data.services)


def _has_finished(data: SwarmData, service: Service) -> bool:
    tasks = data.tasks_of(service)
    return bool(tasks) and max(tasks, key=lambda task: task.created_s).state == "complete"


def _last_node(data: SwarmData, service: Service) -> Node | None:
    """The node on which the service runs, or last ran. None while Swarm has yet to choose the replica that stays."""
    tasks = [task for task in data.tasks_of(service) if task.desired_state != "remove"]
    if len({task.slot for task in tasks if task.runs}) > 1:
        return None
    started = [task for task in tasks if task.state in ("running", "complete") or task.container_id]
    started = started or [task for task in tasks if task.node_id and task.desired_state in WANTED_STATES]
    return data.node(max(started, key=lambda task: (task.runs, task.created_s)).node_id) if started else None


def _state(data: SwarmData, site: VolumeSite) -> VolumeState:
    """The first state that applies to the site."""
    pin = site.pin
    node = site.node
    if pin is None:
        return VolumeState.LOST if _is_constrained(data, site.volume) else VolumeState.UNKNOWN
    labelled = [
        candidate for candidate in data.nodes if site.volume in volumes_on(candidate) and candidate.state != "down"
    ]
    applies = {
        VolumeState.REMOTE: pin.exempt == "remote",
        VolumeState.SPLIT: pin.exempt == "split" or len(labelled) > 1,
        VolumeState.LEFT_BEHIND: bool(pin.strayed_to),
        VolumeState.LOST: node is None,
        VolumeState.UNAVAILABLE: node is not None and (node.state == "down" or node.availability == "drain"),
        VolumeState.NOT_PINNED: not pin.labelled or bool(site.unpinned),
    }
    return next((state for state, does in applies.items() if does), VolumeState.PINNED)


def must_be_closed(data: SwarmData, volume: str, node: Node) -> bool:
    """Whether a volume's label must keep its services from starting on its node for now.

    A node that is down may only be cut off. When it returns, Swarm starts the new container without waiting for the old
    one, and two database servers cannot see each other across containers.
    """
    tasks = (task for service in data.users(volume) for task in data.tasks_of(service) if task.node_id == node.id)
    lingers = any(task.state in ("starting", "running") and task.desired_state not in WANTED_STATES for task in tasks)
    is_down = node.state == "down"
    if is_closed(node, volume):
        return is_down or lingers  # it opens only once the node is back, and the old container has stopped
    return is_down and lingers


def successor(data: SwarmData, site: VolumeSite) -> Node | None:
    """The node that the volume's machine has become by joining again, if any. Whether it has the volume is not known.

    The name alone proves nothing: many hosts are called `debian`, and each may have an old copy.
    """
    pin = site.pin
    if pin is None or pin.exempt or (site.node is not None and site.node.state != "down"):
        return None
    later = [node for node in data.nodes if node.state == "ready" and node.created_s > pin.joined_s]
    same = [node for node in later if (node.hostname, address_of(node)) == (pin.hostname, pin.address)]
    return same[0] if len(same) == 1 else None
