"""Rewrites a service's spec so that its replicas move off a node before the node is drained.

A Swarm stops the tasks of a drained node before it starts their successors. A constraint that keeps a service off the
node makes its update replace the replicas there, and no others, at the workload's pace (semantics.md N14).

`with_nodes_excluded` adds the constraint and `with_nodes_allowed` removes it. A label on the service records the nodes
and the original UpdateConfig, so a move can be undone even after a crash. `skep.node_drain` sends the updates.
"""

import json
from collections.abc import Collection, Iterable, Sequence

from skep.model.docker.engine import Service
from skep.model.json import JsonObject, list_at, object_at
from skep.model.runs.runs import RUN_LABEL
from skep.model.volumes.volumes import pins_of

OWN_LABELS = frozenset({"skep.controller", "skep.workload"})
"""The labels that every service of skep has."""

LEAVING_LABEL = "skep.leaving"
"""The label of a service that is leaving nodes. It holds their IDs and the original UpdateConfig, as JSON."""

UNDONE_LABEL = "skep.undone"
"""The label of a service that has its earlier template again. It says why the newest release failed."""

PAUSE_NS = 5_000_000_000
"""The delay between replicas that have no health check. It is as long as a Swarm watches a new task."""

HALT_DELAY_NS = 1_000_000_000
"""Shortest delay in a move that halts on failure. Without one, Swarm may stop the next replica before it halts."""

HALT_MONITOR_NS = 600_000_000_000
"""In such a move, a replacement that fails within this time halts it."""

ALONE_DELAY_NS = 3600_000_000_000
"""The delay after the only replica that is to move. skep removes the constraint long before it is over."""

_DEFAULT_PACE: JsonObject = {"Parallelism": 1}
"""Swarm's default, for the services of stacks that have no update_config."""

_SETTLED_STATES = ("", "completed")
"""The states of a service's last update after which its tasks match its spec.

A move would resume an update that was paused or rolled back, and erase the sign that it was.
"""


def should_move_first(service: Service, replicas: int) -> bool:
    """Whether to move the service's `replicas` off a node with an update.

    That helps if the update is gentler than a drain, which stops all of them at once.
    """
    at_once = _pace(service.spec).get("Parallelism")
    is_gradual = isinstance(at_once, int) and 0 < at_once < replicas
    return may_start_first(service) or (_is_movable(service) and is_gradual)


def may_stop_first(service: Service) -> bool:
    """Whether an update may move its replicas as a drain would: each stops before its replacement starts."""
    return _is_movable(service) and _pace(service.spec).get("Order") != "start-first" and is_settled(service)


def is_paced(service: Service) -> bool:
    """Whether an update may replace its replicas one after the other."""
    return _is_movable(service) and bool(_pace(service.spec).get("Parallelism"))


def may_start_first(service: Service) -> bool:
    """Whether a replacement may start before the replica stops: the service is skep's, and updates start-first.

    A single replica that writes to a named volume or host path is excluded.
    """
    replicas = object_at(object_at(service.spec.get("Mode")).get("Replicated")).get("Replicas")
    return (
        _is_movable(service)
        and _pace(service.spec).get("Order") == "start-first"
        and not (replicas == 1 and any(mount.get("Source") for mount in written_mounts(service)))
    )


def _is_movable(service: Service) -> bool:
    """Whether skep may move the service with an update.

    Jobs, global services, pinned services and services of other tools are left to the drain.
    """
    restart = object_at(object_at(service.spec.get("TaskTemplate")).get("RestartPolicy"))
    return (
        OWN_LABELS.issubset(service.labels)
        and "Replicated" in object_at(service.spec.get("Mode"))
        and restart.get("Condition") != "none"
        and not pins_of(service.spec)
    )


def _pace(spec: JsonObject) -> JsonObject:
    """The workload's own update settings. Undoing a release overwrites UpdateConfig; RollbackConfig still has them."""
    own = object_at(_recorded_move(spec).get("UpdateConfig", spec.get("UpdateConfig"))) or _DEFAULT_PACE
    if UNDONE_LABEL in object_at(spec, "Labels"):
        return object_at(spec, "RollbackConfig") or own
    return own


def is_settled(service: Service) -> bool:
    """Whether its last update is over and was neither stopped nor undone."""
    return service.update_state in _SETTLED_STATES


def is_updating(service: Service) -> bool:
    """Whether an update or its rollback is in progress.

    skep's own jobs have no releases. Swarm reports a sealed one (planner/runs/copies.py) as `updating` for ever,
    because it fits no node.
    """
    return service.update_state in ("updating", "rollback_started") and RUN_LABEL not in service.labels


def written_mounts(service: Service) -> list[JsonObject]:
    """The volumes and host paths that its containers write to."""
    mounts = map(object_at, list_at(service.spec, "TaskTemplate", "ContainerSpec", "Mounts"))
    return [mount for mount in mounts if not mount.get("ReadOnly") and mount.get("Type") != "tmpfs"]


def excluded_nodes(spec: JsonObject) -> frozenset[str]:
    """The nodes that the replicas of a live service are kept off."""
    nodes = _recorded_move(spec).get("Nodes")
    if isinstance(nodes, Sequence) and not isinstance(nodes, str):
        return frozenset(str(node) for node in nodes)
    return frozenset()


def halts_on_failure(spec: JsonObject) -> bool:
    """Whether the service is leaving a node, and Swarm pauses that move if a replacement fails."""
    return bool(excluded_nodes(spec)) and object_at(spec, "UpdateConfig").get("FailureAction") == "pause"


def is_halted(service: Service) -> bool:
    """Whether a failed replacement has paused the service's move."""
    return service.update_state == "paused" and halts_on_failure(service.spec)


def with_nodes_excluded(spec: JsonObject, nodes: Collection[str], *, halt: bool = False) -> JsonObject:
    """Return the spec that also keeps its replicas off these nodes.

    With `halt`, a failed replacement pauses the move. That helps only if the drain can be cancelled.
    """
    if not nodes:
        return spec
    all_nodes = sorted(excluded_nodes(spec).union(nodes))
    own = _recorded_move(spec).get("UpdateConfig", spec.get("UpdateConfig"))
    update = {**_move_pace(spec, _pace(spec)), "FailureAction": "continue"}
    if halt:
        delay_ns = update.get("Delay")
        update["Delay"] = max(delay_ns if isinstance(delay_ns, int) else 0, HALT_DELAY_NS)
        update |= {"FailureAction": "pause", "MaxFailureRatio": 0, "Monitor": HALT_MONITOR_NS}
    record = json.dumps({"Nodes": all_nodes, "UpdateConfig": own}, sort_keys=True)
    labels = {**object_at(spec, "Labels"), LEAVING_LABEL: record}
    return {**_constrained(spec, add=all_nodes), "UpdateConfig": update, "Labels": labels}


def with_one_replica_leaving(spec: JsonObject, node: str) -> JsonObject:
    """Like `with_nodes_excluded` with `halt`, but Swarm replaces one replica and then waits."""
    halting = with_nodes_excluded(spec, [node], halt=True)
    update = {**object_at(halting, "UpdateConfig"), "Parallelism": 1, "Delay": ALONE_DELAY_NS}
    return {**halting, "UpdateConfig": update}


def _move_pace(spec: JsonObject, own: JsonObject) -> JsonObject:
    """The update settings for a move.

    Without a health check, nobody knows when a replica serves. So the next one waits, unless there is a delay already.
    """
    container = object_at(spec, "TaskTemplate", "ContainerSpec")
    if object_at(container, "Healthcheck").get("Test") or own.get("Delay"):
        return own
    return {**own, "Parallelism": 1, "Delay": PAUSE_NS}


def with_nodes_allowed(spec: JsonObject, nodes: Collection[str]) -> JsonObject:
    """Undo `with_nodes_excluded` for these nodes. The original UpdateConfig returns once no other node is excluded."""
    gone = excluded_nodes(spec).intersection(nodes)
    left = excluded_nodes(spec).difference(nodes)
    if not gone:
        return spec
    bare = _constrained(spec, remove=[*gone, *left])
    labels = {name: value for name, value in object_at(spec, "Labels").items() if name != LEAVING_LABEL}
    own = {**bare, "UpdateConfig": _recorded_move(spec).get("UpdateConfig"), "Labels": labels}
    return with_nodes_excluded(own, left, halt=halts_on_failure(spec))


def _constrained(spec: JsonObject, add: Iterable[str] = (), remove: Iterable[str] = ()) -> JsonObject:
    """The spec with `node.id!=` constraints added and removed, for these node IDs."""
    template = object_at(spec, "TaskTemplate")
    placement = object_at(template, "Placement")
    before = placement.get("Constraints")
    constraints = list(before) if isinstance(before, Sequence) and not isinstance(before, str) else []
    added = [f"node.id!={node}" for node in add]
    removed = [f"node.id!={node}" for node in remove]
    now = [constraint for constraint in constraints if constraint not in removed and constraint not in added] + added
    return {**spec, "TaskTemplate": {**template, "Placement": {**placement, "Constraints": now}}}


def _recorded_move(spec: JsonObject) -> JsonObject:
    """The content of LEAVING_LABEL. Empty if the label is missing or malformed."""
    text = object_at(spec, "Labels").get(LEAVING_LABEL)
    try:
        return object_at(json.loads(text)) if isinstance(text, str) else {}
    except ValueError:
        return {}
