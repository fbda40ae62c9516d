"""A Swarm node's name, address and availability, and the record of who drained it.

`skep drain` pauses the node and sets a node label in one update, so the request is stored in the Swarm itself.
"""

import json
from collections.abc import Mapping
from enum import StrEnum

from skep.model.dataclass import dataclass
from skep.model.engine import Node

GROUP_LABEL = "skep.group"
"""Engine label in which the Swarm flavor names a node's group."""

DRAIN_LABEL = "skep.drain"
"""Node label that holds a `Drain` as JSON."""


class Availability(StrEnum):
    """Whether a node takes replicas. A paused node keeps its replicas and gets no new ones."""

    ACTIVE = "active"
    PAUSED = "paused"
    DRAINING = "draining"
    DRAINED = "drained"


@dataclass(frozen=True, slots=True)
class Drain:
    """A user's request to drain a node, made at wall time `since_s`. `force` permits downtime."""

    who: str
    why: str
    since_s: float
    force: bool = False
    done: bool = False


@dataclass(frozen=True, slots=True)
class MachineNode:
    """The Swarm node of a machine. `drain` is None unless the node was drained with `skep drain`."""

    id: str
    hostname: str
    address: str
    availability: Availability
    drain: Drain | None = None


def summary_of(node: Node) -> MachineNode:
    """Omit the fields that change often, so that an idle group needs no new plan."""
    return MachineNode(node.id, node.hostname, address_of(node), availability_of(node), drain_of(node))


def address_of(node: Node) -> str:
    """Prefer a manager's advertised address, because a leader may report its own as 0.0.0.0 or 127.0.0.1."""
    return node.manager_addr.rpartition(":")[0].strip("[]") or node.addr


def availability_of(node: Node) -> Availability:
    """A node is draining from `skep drain` until its replicas run elsewhere."""
    drain = drain_of(node)
    if drain is not None and not drain.done:
        return Availability.DRAINING
    return {"pause": Availability.PAUSED, "drain": Availability.DRAINED}.get(node.availability, Availability.ACTIVE)


def drain_of(node: Node) -> Drain | None:
    """Return the node's drain. Ignore a label that is malformed, or that `docker node update` has overruled."""
    if node.availability == "active" or DRAIN_LABEL not in node.labels:
        return None
    try:
        fields = json.loads(node.labels[DRAIN_LABEL])
    except ValueError:
        return None
    match fields:
        case {"Who": str(who), "Why": str(why), "Since": int(since_s), "Force": bool(force), "Done": bool(done)}:
            return None if done and node.availability != "drain" else Drain(who, why, since_s, force, done)
    return None


def has_stale_label(node: Node) -> bool:
    """Whether the node has a drain label that `drain_of` ignores."""
    return DRAIN_LABEL in node.labels and drain_of(node) is None


def labels_with(node: Node, drain: Drain | None) -> Mapping[str, str]:
    """Return the node's labels with this drain recorded, or with none."""
    others = {name: value for name, value in node.labels.items() if name != DRAIN_LABEL}
    if drain is None:
        return others
    fields = {"Who": drain.who, "Why": drain.why, "Since": int(drain.since_s), "Force": drain.force, "Done": drain.done}
    return {**others, DRAIN_LABEL: json.dumps(fields)}
