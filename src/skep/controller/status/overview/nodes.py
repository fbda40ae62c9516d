"""Joins Swarm nodes, plain Engines and the machines of groups into the overview's nodes."""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from skep.controller.clusters.static import StaticClusters
from skep.controller.status.overview.objects import machine_name
from skep.controller.status.overview.readers import ClusterReader, cores, node_id, total
from skep.controller.status.overview.replicas import DOWN, ObjectState, wall_time_s
from skep.controller.status.replica_views import Now, forecast_of, names_of
from skep.model.docker.engine import NO_COMPUTE, ClusterKind, ClusterSnapshot, Compute, Node
from skep.model.plan import REMOVALS, ActionKind, Reason
from skep.model.state import EVERYTHING, HEALTH, Health, Life, Member, Role
from skep.model.swarm.nodes import address_of, drain_of
from skep.model.views.overview import ClusterSummary, DiskSummary, NodeState, NodeSummary
from skep.model.volumes.volumes import volumes_on
from skep.planner.explain.forecast import Forecast
from skep.planner.explain.object_problems import NO_STEP, AutomaticStep
from skep.planner.explain.problems import NodeFacts
from skep.planner.explain.reasons import RETRYING_S

_SWARM_STATES = {"ready": NodeState.READY, "down": NodeState.DOWN, "disconnected": NodeState.DOWN}

UNKNOWN_S = 10.0
"""Unknown health is a problem after this long. All nodes are briefly unknown after the election of a leader."""

_REPLACEMENT = AutomaticStep("skep creates a new machine")


def cluster_summary(reader: ClusterReader, nodes: Mapping[str, NodeSummary]) -> ClusterSummary:
    """Summarise a cluster and its quorum.

    A manager whose machine is down counts as unreachable, even before Raft has noticed.
    """
    members = [node for node in reader.nodes if node.reachability]
    known = (nodes.get(node_id(reader.name, node.id)) for node in members if node.reachability == "reachable")
    reachable = sum(node is None or node.state not in DOWN for node in known)
    spare = 0 if reader.error else max(0, reachable - len(members) // 2 - 1)
    return ClusterSummary(
        reader.name,
        reader.kind.value,
        len(members),
        reachable,
        spare,
        reader.observed_s,
        bool(reader.error),
        reader.error,
    )


# --- Nodes and engines


def cluster_nodes(reader: ClusterReader, static: StaticClusters, now: Now) -> Iterable[NodeFacts]:
    """Return the nodes or engines of a cluster, without their machines."""
    if reader.kind is ClusterKind.SWARM or reader.snapshot is None:
        return (_swarm_node(reader, node) for node in reader.nodes)
    return _engines(reader, reader.snapshot, static, now)


def _node(reader: ClusterReader, id: str, name: str, state: NodeState, capacity: Compute) -> NodeSummary:
    reserved = reader.reserved.get(id, NO_COMPUTE)
    used = total(reader.used[id].values()) if id in reader.used and state not in DOWN else None
    return NodeSummary(
        id=node_id(reader.name, id),
        name=name,
        state=state,
        cluster=reader.name,
        cpus=cores(capacity.nano_cpus),
        cpus_reserved=cores(reserved.nano_cpus),
        cpus_used=cores(used.nano_cpus) if used else None,
        memory=capacity.memory_bytes,
        memory_reserved=reserved.memory_bytes,
        memory_used=used.memory_bytes if used else None,
    )


def with_disk(node: NodeSummary, disks: Mapping[str, Mapping[str, DiskSummary]]) -> NodeSummary:
    """Add the disk of a node that is up. `disks` are by cluster and node."""
    disk = disks.get(node.cluster, {}).get(node.id)
    return replace(node, disk=disk) if disk and node.state not in DOWN else node


def _swarm_node(reader: ClusterReader, node: Node) -> NodeFacts:
    state = NodeState.DOWN if node.reachability == "unreachable" else _SWARM_STATES.get(node.state, NodeState.UNKNOWN)
    summary = replace(
        _node(reader, node.id, node.name, state, node.capacity),
        node_id=node.id,
        address=address_of(node),
        role=node.role,
        leader=node.leader,
        availability=node.availability,
    )
    return NodeFacts(summary, error=node.message, drain=drain_of(node), volumes=volumes_on(node))


def _engines(reader: ClusterReader, snapshot: ClusterSnapshot, static: StaticClusters, now: Now) -> Iterator[NodeFacts]:
    names = names_of(snapshot)
    silences = static.silences(snapshot.name)
    losses = static.losses(snapshot.name)
    for engine in snapshot.engines:
        source = engine.source
        if engine.kind is ClusterKind.CLASSIC:
            for name, is_up in engine.nodes:
                yield NodeFacts(_node(reader, name, name, NodeState.READY if is_up else NodeState.DOWN, NO_COMPUTE))
            continue
        state = NodeState.READY if engine.answers else NodeState.UNKNOWN
        step = NO_STEP
        if engine.lost:
            state = NodeState.LOST
        elif engine.error:
            lost_s = wall_time_s(losses.get(source, 0.0), now)
            state = NodeState.DOWN
            step = AutomaticStep("skep declares it lost and replaces its containers", lost_s)
        node = _node(reader, source, names.get(source, source), state, engine.capacity)
        node = replace(node, address=urlsplit(engine.endpoint).hostname or "")
        yield NodeFacts(node, error=engine.error, since_s=now.wall_s - silences.get(source, 0.0), step=step)


# --- Machines


def group_nodes(
    group: ObjectState, nodes: Mapping[str, NodeFacts], before: Sequence[NodeSummary], now: Now
) -> Iterator[NodeFacts]:
    """Yield a group's machines, each joined with its entry in `nodes` if it has one.

    `before` is the previous result. It matches machines to nodes while the plugin or the Swarm is unreachable, and
    after a machine has vanished.
    """
    seen = group.seen
    view = group.view
    if seen is None or EVERYTHING in seen.observed.silent:
        for old in before:
            facts = nodes.get(old.id) or NodeFacts(replace(old, state=NodeState.UNKNOWN, disk=None))
            yield replace(facts, node=replace(facts.node, group=old.group, machine=old.machine), life=Life.UNKNOWN)
        return
    forecast = forecast_of(seen, group.record.ledger, now)
    by_machine = {old.machine: old for old in before}
    left = {old.id: old for old in before}
    for member in seen.observed.members:
        id = _id_of(member, view.cluster, by_machine.get(member.id)) or f"{view.key}/{member.id}"
        previous = left.pop(id, None)
        facts = nodes.get(id) or NodeFacts(_without_node(id, member, group, previous))
        machine = previous.machine if previous and member.life is Life.GONE else member.id
        state = _machine_state(member, forecast, facts.node, previous)
        facts = replace(
            facts, node=replace(facts.node, group=view.name, machine=machine, state=state), life=member.life
        )
        yield facts if state is NodeState.READY else _with_steps(facts, member, forecast, now)
    yield from (_vanished(nodes[id], old, group) for id, old in left.items() if id in nodes)


def _id_of(member: Member, cluster: str, previous: NodeSummary | None) -> str:
    """Return the ID of the machine's node, or "". A node without a machine is the member `node:ID`."""
    if member.node and cluster:
        return node_id(cluster, member.node.id)
    if member.life is Life.GONE and cluster:
        return node_id(cluster, member.id.rpartition(":")[2])
    return previous.id if previous else ""


def _without_node(id: str, member: Member, group: ObjectState, previous: NodeSummary | None) -> NodeSummary:
    name = previous.name if previous and not member.node else machine_name(member)
    address = member.node.address if member.node else ""
    return NodeSummary(id, name, NodeState.UNKNOWN, group.view.cluster, address=address, role=group.view.role)


def _machine_state(member: Member, forecast: Forecast, node: NodeSummary, previous: NodeSummary | None) -> NodeState:
    entry = forecast.entry_of(member)
    is_retired = entry is not None and entry.kind in REMOVALS and entry.reason not in (Reason.DEAD, Reason.UNHEALTHY)
    if forecast.desired.removed or is_retired:
        return NodeState.LEAVING
    if member.life in (Life.GONE, Life.DEAD):
        return NodeState.LOST
    if member.healthy:
        return NodeState.READY
    action = entry.kind if entry else None
    has_failed = member.life is Life.STOPPED or member.health is Health.UNHEALTHY or node.state in DOWN
    if action is ActionKind.START or (has_failed and action is not ActionKind.CREATE):
        return NodeState.DOWN
    is_new = previous.state is NodeState.JOINING if previous else HEALTH not in forecast.observed.silent
    return NodeState.JOINING if is_new or action is ActionKind.CREATE else NodeState.UNKNOWN


def _with_steps(facts: NodeFacts, member: Member, forecast: Forecast, now: Now) -> NodeFacts:
    """Add the next steps for a machine that is not ready."""
    desired = forecast.desired
    coming = forecast.of(member)
    entry = forecast.entry_of(member)
    step = AutomaticStep(coming.text, wall_time_s(coming.at_s, now))
    then = NO_STEP
    life = Life.STOPPED if entry and entry.kind is ActionKind.START else member.life
    unknown_s = RETRYING_S if desired.hosts else UNKNOWN_S
    overdue_after_s = {NodeState.JOINING: desired.limits.startup_s / 2, NodeState.UNKNOWN: unknown_s}
    if entry is not None and entry.kind in REMOVALS:
        staying = sum(m.life not in (Life.GONE, Life.DEAD) and m is not member for m in forecast.observed.members)
        step = step if step.text else AutomaticStep("skep removes it")
        then = _REPLACEMENT if staying < desired.size else NO_STEP
    elif life is Life.STOPPED:
        step = AutomaticStep("skep restarts it", step.at_s)
        if desired.role is not Role.MANAGER and not member.volumes:
            then = AutomaticStep(f"skep replaces it after {desired.limits.start_attempts} failed starts")
    elif life is Life.RUNNING and _was_just_restarted(member, forecast):
        life = Life.STOPPED
        step = AutomaticStep("skep waits for it to become healthy after the restart")
    return replace(
        facts,
        node=replace(facts.node, cpus_used=None, memory_used=None) if facts.node.state in DOWN else facts.node,
        life=life,
        error=coming.error or ("" if entry or HEALTH in forecast.observed.silent else member.detail),
        since_s=wall_time_s(forecast.look_s - member.sick_s, now),
        step=step,
        then=then,
        overdue=member.sick_s >= overdue_after_s.get(facts.node.state, math.inf),
        is_host=desired.hosts,
    )


def _was_just_restarted(member: Member, forecast: Forecast) -> bool:
    starts = (f for f in forecast.ledger.failures if f.subject == member.id and f.kind is ActionKind.START)
    return any(start.retry_s > forecast.now_s for start in starts)


def _vanished(facts: NodeFacts, old: NodeSummary, group: ObjectState) -> NodeFacts:
    """Describe a node whose machine is no longer listed. During a change of the spec, skep may have removed it."""
    is_repairing = group.record.settled == group.document.generation and not group.view.converged
    is_lost = old.state in DOWN or (is_repairing and old.state is not NodeState.LEAVING)
    state = NodeState.LOST if is_lost else NodeState.LEAVING
    node = replace(facts.node, group=old.group, machine=old.machine, state=state, cpus_used=None, memory_used=None)
    removal = AutomaticStep("the Swarm reports the node as down, and moves its replicas")
    if group.view.ready < group.view.desired:
        return NodeFacts(node, Life.GONE, step=_REPLACEMENT, then=removal)
    return NodeFacts(node, Life.GONE, step=removal, then=NO_STEP)
