"""A Swarm node's name, address and availability, and the record of who drained it.

`skep drain` pauses the node and sets a node label in one update, so the request is stored in the Swarm itself.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import StrEnum

from skep.model.docker.engine import Node
from skep.model.volumes.copy_marks import CopyState, marked
from skep.model.volumes.volumes import volumes_on

GROUP_LABEL = "skep.group"
"""Engine label in which the Swarm flavor names a node's group."""

DRAIN_LABEL = "skep.drain"
"""Node label that holds a `Drain` as JSON."""

NODE_LABELS = "NodeLabels"

OWN_LABELS = "skep.labels"
"""Node label that lists the labels that skep has set from `NodeLabels`. One update changes both."""


class Availability(StrEnum):
    """Whether a node takes replicas. A paused node keeps its replicas and gets no new ones."""

    ACTIVE = "active"
    PAUSED = "paused"
    DRAINING = "draining"
    DRAINED = "drained"


@dataclass(frozen=True, slots=True)
class Drain:
    """A user's request to drain a node, made at wall time `since_s`. `force` permits downtime.

    is_maintenance: a round of maintenance has made the request, and will activate the node.
    accepted: the services whose downtime is permitted without `force`. They do not move first.
    losses: the services whose data outside volumes may be lost.
    """

    who: str
    why: str
    since_s: float
    force: bool = False
    done: bool = False
    is_maintenance: bool = False
    accepted: tuple[str, ...] = ()
    losses: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class DrainMove:
    """A move of `volumes` to the node `target` before a drain. It `stops` services for at most `stopSeconds`."""

    volumes: tuple[str, ...]
    target: str
    target_id: str
    repository: str
    stops: tuple[str, ...] = ()
    stop_s: float = 0.0
    notes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class DataDrain:
    """A drain that first moves the volumes of its node. The first `done` moves have succeeded."""

    cluster: str
    node_id: str
    node: str
    drain: Drain
    moves: tuple[DrainMove, ...]
    done: int = 0

    @property
    def pending(self) -> tuple[DrainMove, ...]:
        return self.moves[self.done :]


@dataclass(frozen=True, slots=True)
class MachineNode:
    """The Swarm node of a machine. `drain` is None unless the node was drained with `skep drain`.

    `volumes` are pinned to it by a node label. `fallbacks` have left it, and may still need its copies.
    """

    id: str
    hostname: str
    address: str
    availability: Availability
    drain: Drain | None = None
    volumes: tuple[str, ...] = ()
    fallbacks: tuple[str, ...] = ()


def summary_of(node: Node) -> MachineNode:
    """Summarise a node for its machine.

    The summary omits the fields that change often, so that an idle group needs no new plan.
    """
    fallbacks = tuple(volume for volume in marked(node, CopyState.FALLBACK) if volume not in volumes_on(node))
    return MachineNode(
        node.id, node.hostname, address_of(node), availability_of(node), drain_of(node), volumes_on(node), fallbacks
    )


def address_of(node: Node) -> str:
    """The IP address of a node.

    A manager's advertised address comes first, because a leader may report its own as 0.0.0.0 or 127.0.0.1.
    """
    return node.manager_addr.rpartition(":")[0].strip("[]") or node.addr


def availability_of(node: Node) -> Availability:
    """The availability that users see. A node is draining from `skep drain` until its replicas run elsewhere."""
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
            accepted = fields.get("Maintenance")
            drain = Drain(who, why, since_s, force, done)
            if isinstance(losses := fields.get("Losses"), list):
                drain = replace(drain, losses=tuple(map(str, losses)))
            if isinstance(accepted, list):
                drain = replace(drain, is_maintenance=True, accepted=tuple(map(str, accepted)))
            return None if done and node.availability != "drain" else drain
    return None


def is_maintained(node: Node) -> bool:
    """Whether a round of maintenance has drained the node, or is draining it."""
    drain = drain_of(node)
    return drain is not None and drain.is_maintenance


def has_stale_label(node: Node) -> bool:
    """Whether the node has a drain label that `drain_of` ignores."""
    return DRAIN_LABEL in node.labels and drain_of(node) is None


def labels_with(node: Node, drain: Drain | None) -> Mapping[str, str]:
    """Return the node's labels with this drain recorded, or with none."""
    others = {name: value for name, value in node.labels.items() if name != DRAIN_LABEL}
    if drain is None:
        return others
    fields = {"Who": drain.who, "Why": drain.why, "Since": int(drain.since_s), "Force": drain.force, "Done": drain.done}
    optional = {"Maintenance": drain.accepted} if drain.is_maintenance else {}
    optional |= {"Losses": drain.losses} if drain.losses else {}
    return {**others, DRAIN_LABEL: json.dumps({**fields, **optional})}


def relabelled(node: Node, wanted: Mapping[str, str]) -> Mapping[str, str]:
    """Return the node's labels under `NodeLabels`. Only labels that skep has set are ever removed."""
    before = set(node.labels.get(OWN_LABELS, "").split(","))
    own = sorted(name for name, value in wanted.items() if name in before or node.labels.get(name) != value)
    others = {name: value for name, value in node.labels.items() if name not in before and name != OWN_LABELS}
    return {**others, **wanted, **_ownership_label(own)}


def _ownership_label(names: list[str]) -> dict[str, str]:
    return {OWN_LABELS: ",".join(names)} if names else {}


def disowned(node: Node, wanted: Mapping[str, str]) -> Node:
    """Return the node with only the `wanted` ones of its labels marked as set by skep."""
    own = [name for name in node.labels.get(OWN_LABELS, "").split(",") if name in wanted]
    others = {name: value for name, value in node.labels.items() if name != OWN_LABELS}
    return replace(node, labels=others | _ownership_label(own))


def label_drift(node: Node, wanted: Mapping[str, str]) -> tuple[str, ...]:
    """Name the labels that `relabelled` changes, as `NodeLabels.NAME`."""
    after = relabelled(node, wanted)
    changed = (name for name in {*after, *node.labels} - {OWN_LABELS} if after.get(name) != node.labels.get(name))
    return tuple(f"{NODE_LABELS}.{name}" for name in sorted(changed))


def is_node_label(path: str) -> bool:
    """Whether a difference is one that `label_drift` names."""
    return path.startswith(f"{NODE_LABELS}.")


def serves(node: Node) -> bool:
    """Whether the node is alive. A dead manager stays "ready" for 20 s, but is "unreachable" after 1 s."""
    return node.state == "ready" and node.reachability != "unreachable"
