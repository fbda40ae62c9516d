"""Summarises one group or workload from its last reconcile: its replicas, and the facts for its problems."""

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count, islice

from skep.controller.containers import ContainerActuator
from skep.controller.overview.readers import node_id
from skep.controller.reconciler import LastReconcile, failure_response
from skep.controller.replica_views import RESTART_DELAY_S, Now, outlook_of, tasks_by_replica
from skep.controller.service_status import ENDED, error_of
from skep.controller.services import ServiceActuator
from skep.controller.workloads import NowhereActuator
from skep.model.engine import EXITED_STATES, LIVE, Task
from skep.model.overview import (
    GroupSummary,
    NodeState,
    NodeSummary,
    ProblemView,
    ReplicaState,
    ReplicaSummary,
    ServiceSummary,
)
from skep.model.spec import Kind, WorkloadSpec
from skep.model.state import EVERYTHING, Health, Life, Member, Record
from skep.model.views import KeyView
from skep.planner.forecast import Forecast, Next
from skep.planner.members import LASTING_MAX_S, follows_newest, take
from skep.planner.object_problems import NO_STEP, ObjectFacts, Shortfall, Step, object_problems
from skep.planner.problems import Symptom
from skep.store.documents import SpecDocument, spec_of

UP = frozenset({ReplicaState.RUNNING, ReplicaState.OLD, ReplicaState.COMPLETED})
DOWN = frozenset({NodeState.DOWN, NodeState.LOST})

_RANK = {state: rank for rank, state in enumerate(ReplicaState)}


@dataclass(frozen=True, slots=True)
class ObjectState:
    """Everything that the controller knows about an object."""

    document: SpecDocument
    record: Record
    seen: LastReconcile | None
    view: KeyView


@dataclass(slots=True)
class ObjectSummary:
    """An object's share of the overview. `tasks` are those from which the replicas were derived."""

    cluster: str = ""
    groups: tuple[GroupSummary, ...] = ()
    services: tuple[ServiceSummary, ...] = ()
    replicas: tuple[ReplicaSummary, ...] = ()
    symptom: Symptom | None = None
    side_problems: tuple[ProblemView, ...] = ()
    tasks: Sequence[Task] = field(default=(), repr=False)


@dataclass(frozen=True, slots=True)
class _Replica:
    """A replica, its next step, and the node of its previous task."""

    summary: ReplicaSummary
    step: Step = NO_STEP
    origin: str = ""


def wall_time_s(monotonic_s: float, now: Now) -> float:
    """Convert a time on the planner's clock. 0 stays 0."""
    return round(now.wall_s + monotonic_s - now.monotonic_s, 1) if monotonic_s else 0.0


def step_of(name: str, coming: Next, now: Now) -> Step:
    """Turn a member's forecast into a step."""
    return Step(f"{name}: {coming.text}", wall_time_s(coming.at_s, now)) if coming.text else NO_STEP


def tasks_of(seen: LastReconcile | None) -> Sequence[Task]:
    """Return the tasks that a reconcile observed. Only services have any."""
    return seen.actuator.tasks if seen and isinstance(seen.actuator, ServiceActuator) else ()


def summarise(
    state: ObjectState, before: ObjectSummary, nodes: Mapping[str, NodeSummary], has_cluster: bool, now: Now
) -> ObjectSummary:
    """Summarise an object. While its members cannot be listed, it keeps the replicas and counts of `before`."""
    view, seen, spec = state.view, state.seen, spec_of(state.document.spec)
    summary = ObjectSummary(view.cluster, tasks=tasks_of(seen))
    shortfalls: tuple[Shortfall, ...] = ()
    is_unlisted = seen is None or EVERYTHING in seen.observed.silent
    if not isinstance(spec, WorkloadSpec):
        summary.groups = (GroupSummary(view.name, view.cluster, view.role, view.desired, view.ready),)
        shortfalls = tuple(_missing_machines(state, now))
    elif is_unlisted and before.services:
        summary.services, summary.replicas = before.services, before.replicas
    else:
        replicas = _replicas(state, spec, nodes, now)
        replicas += _unplaced(view, spec, replicas, ReplicaState.UNKNOWN if is_unlisted else ReplicaState.WAITING)
        summary.replicas = tuple(replica.summary for replica in replicas)
        summary.services = (_service(state, spec, summary.replicas),)
        shortfalls = _shortfalls(replicas, before)
    problems = object_problems(_facts(state, shortfalls, has_cluster, now))
    main = next((problem for problem in problems if problem.id == view.key), None)
    summary.side_problems = tuple(problem for problem in problems if problem is not main)
    if main or shortfalls:
        summary.symptom = Symptom(view.kind, view.name, view.cluster, main, shortfalls)
    return summary


def _service(state: ObjectState, spec: WorkloadSpec, replicas: Sequence[ReplicaSummary]) -> ServiceSummary:
    view, previous = state.view, state.record.settled_image_spec
    has_old = previous != view.image and any(replica.state is ReplicaState.OLD for replica in replicas)
    return ServiceSummary(
        id=view.name,
        cluster=view.cluster,
        image=view.image,
        mode="job" if spec.restart.once else spec.mode,
        desired=view.desired,
        ready=view.ready if spec.restart.once else sum(replica.state in UP for replica in replicas),
        generation=view.generation,
        previous_image=previous if has_old else "",
    )


# --- Facts for problems


def _facts(state: ObjectState, shortfalls: tuple[Shortfall, ...], has_cluster: bool, now: Now) -> ObjectFacts:
    document, record, seen = state.document, state.record, state.seen
    retries = [failure.retry_s for failure in record.ledger.failures if failure.retry_s > now.monotonic_s]
    unchanged_s = seen.rested_s + now.monotonic_s - seen.at_s if seen else 0.0
    is_homeless = document.key.kind is Kind.WORKLOAD and not has_cluster
    return ObjectFacts(
        view=state.view,
        notes=seen.plan.notes if seen else (),
        shortfalls=shortfalls,
        changed_s=document.history[0].when_s if document.history else 0.0,
        paused_s=document.paused.when_s if document.paused else 0.0,
        retry_s=wall_time_s(min(retries, default=0.0), now),
        deadline=_deadline(state, now),
        blocked=bool(seen and (is_homeless or seen.differs_from_backup or isinstance(seen.actuator, NowhereActuator))),
        stable=bool(seen and all(m.well_s + unchanged_s >= LASTING_MAX_S for m in seen.observed.members if m.healthy)),
        can_roll_back=0 < record.settled < document.generation,
    )


def _deadline(state: ObjectState, now: Now) -> Step:
    """Return skep's response to a rollout that misses its progress deadline (W46, W47)."""
    seen, ledger = state.seen, state.record.ledger
    if seen is None or not seen.desired.limits.failure_action or not (ledger.progress and ledger.progress.to_replace):
        return NO_STEP
    left_s = take(seen.desired, seen.observed, ledger).late_in_s(seen.at_s)
    response = failure_response(state.document, state.record, seen.desired)
    if left_s == math.inf or not response:
        return NO_STEP
    action = f"rolls back to generation {state.record.settled}" if response == "rollback" else "pauses the rollout"
    return Step(f"without progress, skep {action}", wall_time_s(seen.at_s + left_s, now))


def _missing_machines(state: ObjectState, now: Now) -> Iterator[Shortfall]:
    if state.seen is None or state.view.converged:
        return
    forecast = outlook_of(state.seen, state.record.ledger, now)
    for member in state.seen.observed.members:
        if member.life in (Life.RUNNING, Life.PENDING) and not member.healthy and not state.view.removed:
            name = machine_name(member)
            yield Shortfall(name, step=Step(f"skep waits for {name} to become healthy"))
    for opening in forecast.openings:
        name = opening.slot or "a machine"
        yield Shortfall(name, step=step_of(name, opening.next, now), error=opening.next.error)


def machine_name(member: Member) -> str:
    """Return the machine's host name, or else its logical ID or ID."""
    return (member.node.hostname if member.node else "") or member.slot or member.id


def _shortfalls(replicas: Sequence[_Replica], before: ObjectSummary) -> tuple[Shortfall, ...]:
    """List the replicas that are not up. Their origin is remembered, because a lost node's containers vanish."""
    short = [replica for replica in replicas if replica.summary.state not in UP]
    if not short:
        return ()
    origins = {replica.id: replica.node for replica in before.replicas if replica.state in UP}
    origins |= {one.name: one.origin for one in before.symptom.shortfalls} if before.symptom else {}
    return tuple(
        Shortfall(r.summary.id, r.summary.node, origins.get(r.summary.id) or r.origin, r.step, r.summary.error)
        for r in short
    )


# --- Replicas


def _replicas(state: ObjectState, spec: WorkloadSpec, nodes: Mapping[str, NodeSummary], now: Now) -> list[_Replica]:
    seen = state.seen
    if seen is not None and isinstance(seen.actuator, ServiceActuator):
        is_newest = all(follows_newest(seen.desired, m) for m in seen.observed.members)
        is_undone = any(m.rolled_back for m in seen.observed.members)
        template = seen.actuator.template if is_newest and not is_undone else None
        return _SwarmReplicas(state.view, spec, template, nodes).of(seen.actuator.tasks)
    if seen is not None and isinstance(seen.actuator, ContainerActuator):
        forecast = outlook_of(seen, state.record.ledger, now, seen.actuator.losses())
        return _containers(state.view, forecast, seen.actuator, now)
    return []


def _unplaced(view: KeyView, spec: WorkloadSpec, known: Sequence[_Replica], state: ReplicaState) -> list[_Replica]:
    """Return the replicas that should run and have no task or container, under the lowest free numbers."""
    if spec.mode == "global" or len(known) >= view.desired:
        return []
    taken = {replica.summary.id for replica in known}
    free = (name for number in count(1) if (name := f"{view.name}.{number}") not in taken)
    return [_Replica(ReplicaSummary(name, view.name, "", state)) for name in islice(free, view.desired - len(known))]


@dataclass(frozen=True, slots=True)
class _SwarmReplicas:
    """Derives replicas from tasks. `template` is that of the newest release, or None if the service lacks it."""

    view: KeyView
    spec: WorkloadSpec
    template: str | None
    nodes: Mapping[str, NodeSummary]

    def of(self, tasks: Sequence[Task]) -> list[_Replica]:
        """A replica without a live task is included only while the count is short. Others were scaled down."""
        live, ended = [], []
        for _, history in sorted(tasks_by_replica(tasks).items()):
            if wanted := [task for task in history if task.desired_state in LIVE]:
                live.append(self._replica(next((t for t in reversed(wanted) if t.runs), wanted[-1]), history))
            elif history[-1].desired_state != "remove":
                ended.append(history)
        ended.sort(key=lambda history: -history[-1].created_s)
        replicas = live + [self._replica(h[-1], h) for h in ended[: max(0, self.view.desired - len(live))]]
        return _with_unique_names(replicas) if self.spec.mode == "global" else replicas

    def _replica(self, task: Task, history: Sequence[Task]) -> _Replica:
        view = self.view
        place = node_id(view.cluster, task.node_id)
        node = self.nodes.get(place)
        name = f"{view.name}.{task.slot or (node.name if node else task.node_id)}"
        earlier = [other for other in history if other is not task]
        exits = [other for other in earlier if other.state in EXITED_STATES and other.template == task.template]
        failed = exits[-1] if exits and exits[-1] is earlier[-1] else None
        is_unknown = node is not None and node.state in DOWN and task.state not in ENDED
        state = ReplicaState.UNKNOWN if is_unknown else self._state(task, failed)
        error = error_of(self.spec, task) or (error_of(self.spec, failed) if failed else "")
        summary = ReplicaSummary(name, view.name, place, state, round(task.since_s, 1), len(exits), error)
        if state in UP or is_unknown:
            return _Replica(summary, origin=place)
        origin = node_id(view.cluster, earlier[-1].node_id) if earlier else ""
        return _Replica(summary, _task_step(name, task, failed), origin)

    def _state(self, task: Task, failed: Task | None) -> ReplicaState:
        """During the restart delay, a replica has the state of the task that `failed` just before."""
        if task.runs:
            is_old = self.view.outdated and task.template != self.template
            return ReplicaState.OLD if is_old else ReplicaState.RUNNING
        if task.state == "complete" and self.spec.restart.once:
            return ReplicaState.COMPLETED
        if task.state in ENDED or task.desired_state not in LIVE:
            return ReplicaState.MISSING if task.state == "rejected" else ReplicaState.DEAD
        if not task.node_id or (task.state == "pending" and task.error):
            return ReplicaState.WAITING
        if failed is not None and failed.state == "rejected" and task.state != "starting":
            return ReplicaState.MISSING
        return ReplicaState.DEAD if failed is not None and task.desired_state == "ready" else ReplicaState.STARTING


def _with_unique_names(replicas: Sequence[_Replica]) -> list[_Replica]:
    """Two nodes may have the same host name. The second replica is then named by its node's ID."""
    named: dict[str, _Replica] = {}
    for replica in replicas:
        summary = replica.summary
        if summary.id in named:
            summary = replace(summary, id=f"{summary.service}.{summary.node.rpartition('/')[2]}")
        named[summary.id] = replace(replica, summary=summary)
    return list(named.values())


def _task_step(name: str, task: Task, failed: Task | None) -> Step:
    if task.desired_state not in LIVE:
        return NO_STEP
    if task.state == "pending" and task.error:
        return Step(f"the Swarm places {name} when a node fits")
    if task.state == "starting":
        return Step(f"{name} counts as ready once it is healthy")
    if task.state in ENDED:
        return Step(f"the Swarm replaces {name}", round(task.since_s + RESTART_DELAY_S, 1))
    is_delayed = failed is not None and task.desired_state == "ready"
    return Step(f"the Swarm starts {name}", round(task.created_s + RESTART_DELAY_S, 1) if is_delayed else 0.0)


def _containers(view: KeyView, forecast: Forecast, actuator: ContainerActuator, now: Now) -> list[_Replica]:
    """Return one replica for each number that is in use or missing, represented by its best container."""
    places = {found.container.id: found.container.node or found.source for found in actuator.found}
    states = [(member, _container_state(member, forecast)) for member in forecast.observed.members]
    best = {m.slot or "": (m, state) for m, state in sorted(states, key=lambda s: (_RANK[s[1]], s[0].created_s))}

    def replica(slot: str, place: str, state: ReplicaState, since_s: float, coming: Next) -> _Replica:
        name, exits = f"{view.name}.{slot}", forecast.restarts(slot) if forecast.ledger.failures else None
        error, node = coming.error or (exits.message if exits else ""), node_id(view.cluster, place)
        summary = ReplicaSummary(name, view.name, node, state, since_s, exits.count if exits else 0, error)
        return _Replica(summary, step_of(name, coming, now))

    found = {slot: replica(slot, "", ReplicaState.COMPLETED, 0.0, Next()) for slot in sorted(forecast.desired.done)}
    for slot, (member, state) in best.items():
        if state is not ReplicaState.DEAD:
            coming = Next() if state in UP else forecast.of(member)
            found[slot] = replica(slot, places.get(member.id, ""), state, member.created_s, coming)
    for opening in () if view.converged else forecast.openings:
        if opening.entry:
            place, state = opening.entry.source, ReplicaState.MISSING if opening.next.error else ReplicaState.STARTING
        elif opening.slot in best:
            place, state = places.get(best[opening.slot][0].id, ""), ReplicaState.DEAD
        else:
            place, state = "", ReplicaState.MISSING if opening.next.error else ReplicaState.WAITING
        found.setdefault(opening.slot, replica(opening.slot, place, state, 0.0, opening.next))
    return list(found.values())


def _container_state(member: Member, forecast: Forecast) -> ReplicaState:
    if member.life in (Life.DEAD, Life.GONE):
        return (
            ReplicaState.COMPLETED if member.completed and member.slot in forecast.desired.done else ReplicaState.DEAD
        )
    if member.life is Life.UNKNOWN:
        return ReplicaState.UNKNOWN
    if member.healthy:
        return ReplicaState.RUNNING if follows_newest(forecast.desired, member) else ReplicaState.OLD
    return ReplicaState.UNHEALTHY if member.health is Health.UNHEALTHY else ReplicaState.STARTING
