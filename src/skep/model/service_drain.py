"""A service whose replicas leave a node before that is drained: pure.

A Swarm stops the tasks of a drained node before it starts their successors. A constraint that keeps a service off the
node makes its update replace the replicas there, and no others, at the workload's pace (semantics.md N14).
"""

import json
from collections.abc import Collection, Iterable, Sequence

from skep.model.engine import Service
from skep.model.json import JsonObject, list_at, object_at
from skep.model.runs import RUN_LABEL
from skep.model.volumes import pins_of

OWN_LABELS = frozenset({"skep.controller", "skep.workload"})
"""What every service has that skep made."""

LEAVING_LABEL = "skep.leaving"
"""On such a service: the IDs of the nodes, and its own UpdateConfig, as JSON."""

UNDONE_LABEL = "skep.undone"
"""On a service that has its earlier template again: why the newest release failed."""

PAUSE_NS = 5_000_000_000
"""As long as a Swarm watches a new task."""

HALT_DELAY_NS = 1_000_000_000
"""Shortest delay in a move that halts on failure. Without one, Swarm may stop the next replica before it halts."""

HALT_MONITOR_NS = 600_000_000_000
"""In such a move, a replacement that fails within this time halts it."""

ALONE_DELAY_NS = 3600_000_000_000
"""The delay after the only replica that is to move. skep removes the constraint long before it is over."""

_DEFAULT_PACE: JsonObject = {"Parallelism": 1}
"""Swarm's default, for the services of stacks that have no update_config."""

_MOVABLE = ("", "completed")
"""States of a service's last update after which its tasks are as its spec says. An update that was stopped or undone
would be carried on, and nobody could tell any more that it was."""


def is_moved(service: Service, replicas: int) -> bool:
    """Whether an update takes so many `replicas` off a node more gently than a drain, which stops all at once."""
    at_once = _pace(service.spec).get("Parallelism")
    return may_go_first(service) or (_is_movable(service) and isinstance(at_once, int) and 0 < at_once < replicas)


def is_paced(service: Service) -> bool:
    """Whether an update may replace its replicas one after the other."""
    return _is_movable(service) and bool(_pace(service.spec).get("Parallelism"))


def may_go_first(service: Service) -> bool:
    """Whether successors of its replicas may start while those run: for skep made it, and updates it so."""
    replicas = object_at(object_at(service.spec.get("Mode")).get("Replicated")).get("Replicas")
    return (
        _is_movable(service)
        and _pace(service.spec).get("Order") == "start-first"
        and not (replicas == 1 and any(mount.get("Source") for mount in written_mounts(service)))
    )


def _is_movable(service: Service) -> bool:
    """Jobs, global services, pinned services and services of other tools are left to the drain."""
    restart = object_at(object_at(service.spec.get("TaskTemplate")).get("RestartPolicy"))
    return (
        OWN_LABELS.issubset(service.labels)
        and "Replicated" in object_at(service.spec.get("Mode"))
        and restart.get("Condition") != "none"
        and not pins_of(service.spec)
    )


def _pace(spec: JsonObject) -> JsonObject:
    """The workload's own update settings. Undoing a release overwrites UpdateConfig; RollbackConfig still has them."""
    own = object_at(_told(spec).get("UpdateConfig", spec.get("UpdateConfig"))) or _DEFAULT_PACE
    return (object_at(spec, "RollbackConfig") or own) if UNDONE_LABEL in object_at(spec, "Labels") else own


def is_settled(service: Service) -> bool:
    """Whether its last update is over and was neither stopped nor undone."""
    return service.update_state in _MOVABLE


def is_updating(service: Service) -> bool:
    """Whether an update or its rollback is in progress.

    skep's own jobs have no releases. Swarm reports a sealed one as `updating` for ever, because it fits no node.
    """
    return service.update_state in ("updating", "rollback_started") and RUN_LABEL not in service.labels


def written_mounts(service: Service) -> list[JsonObject]:
    """The volumes and host paths that its containers write to."""
    mounts = map(object_at, list_at(service.spec, "TaskTemplate", "ContainerSpec", "Mounts"))
    return [m for m in mounts if not m.get("ReadOnly") and m.get("Type") != "tmpfs"]


def nodes_left(spec: JsonObject) -> frozenset[str]:
    """The nodes that the replicas of a live service are kept off."""
    nodes = _told(spec).get("Nodes")
    return (
        frozenset(str(n) for n in nodes) if isinstance(nodes, Sequence) and not isinstance(nodes, str) else frozenset()
    )


def halts_on_failure(spec: JsonObject) -> bool:
    """Whether the service is leaving a node, and Swarm pauses that move if a replacement fails."""
    return bool(nodes_left(spec)) and object_at(spec, "UpdateConfig").get("FailureAction") == "pause"


def is_halted(service: Service) -> bool:
    """Whether a failed replacement has paused the service's move."""
    return service.update_state == "paused" and halts_on_failure(service.spec)


def leaving(spec: JsonObject, nodes: Collection[str], *, halt: bool = False) -> JsonObject:
    """Return the spec that also keeps its replicas off these nodes.

    With `halt`, a failed replacement pauses the move. That helps only if the drain can be cancelled.
    """
    if not nodes:
        return spec
    every = sorted(nodes_left(spec).union(nodes))
    own = _told(spec).get("UpdateConfig", spec.get("UpdateConfig"))
    update = {**_slowly(spec, _pace(spec)), "FailureAction": "continue"}
    if halt:
        delay_ns = update.get("Delay")
        update["Delay"] = max(delay_ns if isinstance(delay_ns, int) else 0, HALT_DELAY_NS)
        update |= {"FailureAction": "pause", "MaxFailureRatio": 0, "Monitor": HALT_MONITOR_NS}
    told = json.dumps({"Nodes": every, "UpdateConfig": own}, sort_keys=True)
    labels = {**object_at(spec, "Labels"), LEAVING_LABEL: told}
    return {**_constrained(spec, add=every), "UpdateConfig": update, "Labels": labels}


def one_leaving(spec: JsonObject, node: str) -> JsonObject:
    """Like `leaving` with `halt`, but Swarm replaces one replica and then waits."""
    halting = leaving(spec, [node], halt=True)
    update = {**object_at(halting, "UpdateConfig"), "Parallelism": 1, "Delay": ALONE_DELAY_NS}
    return {**halting, "UpdateConfig": update}


def _slowly(spec: JsonObject, own: JsonObject) -> JsonObject:
    """Without a health check nobody knows when a replica serves: the next one waits, unless it does so already."""
    container = object_at(spec, "TaskTemplate", "ContainerSpec")
    if object_at(container, "Healthcheck").get("Test") or own.get("Delay"):
        return own
    return {**own, "Parallelism": 1, "Delay": PAUSE_NS}


def returned(spec: JsonObject, nodes: Collection[str]) -> JsonObject:
    """The spec that keeps its replicas off these nodes no more."""
    gone = nodes_left(spec).intersection(nodes)
    left = nodes_left(spec).difference(nodes)
    if not gone:
        return spec
    bare = _constrained(spec, remove=[*gone, *left])
    labels = {name: value for name, value in object_at(spec, "Labels").items() if name != LEAVING_LABEL}
    own = {**bare, "UpdateConfig": _told(spec).get("UpdateConfig"), "Labels": labels}
    return leaving(own, left, halt=halts_on_failure(spec))


def _constrained(spec: JsonObject, add: Iterable[str] = (), remove: Iterable[str] = ()) -> JsonObject:
    template = object_at(spec, "TaskTemplate")
    placement = object_at(template, "Placement")
    before = placement.get("Constraints")
    constraints = list(before) if isinstance(before, Sequence) and not isinstance(before, str) else []
    added = [f"node.id!={node}" for node in add]
    removed = [f"node.id!={node}" for node in remove]
    now = [c for c in constraints if c not in removed and c not in added] + added
    return {**spec, "TaskTemplate": {**template, "Placement": {**placement, "Constraints": now}}}


def _told(spec: JsonObject) -> JsonObject:
    text = object_at(spec, "Labels").get(LEAVING_LABEL)
    try:
        return object_at(json.loads(text)) if isinstance(text, str) else {}
    except ValueError:
        return {}
