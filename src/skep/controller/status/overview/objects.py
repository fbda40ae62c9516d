"""Summarises one object from its last reconcile: its counts and its problems."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from skep.controller.loop.backend import UnavailableActuator
from skep.controller.loop.reconciler import LastReconcile, failure_response
from skep.controller.state.revisions import must_not_run
from skep.controller.state.stack_workloads import is_left_job
from skep.controller.status.overview.readers import cores
from skep.controller.status.overview.releases import is_rolled_back, is_scaling, restored_by_rollback, undoable_release
from skep.controller.status.overview.replicas import UP, ObjectState, ReplicaFacts, step_of, unplaced, wall_time_s
from skep.controller.status.overview.uses import Place, places_of
from skep.controller.status.replica_views import Now, forecast_of
from skep.controller.workloads.swarm.actuator import ServiceActuator
from skep.model.docker.engine import Task
from skep.model.docker.images import same_image
from skep.model.spec import GroupSpec, Kind, WorkloadSpec
from skep.model.state import EVERYTHING, HEALTH, ConditionType, Life, Member
from skep.model.views.overview import (
    Attention,
    GroupSummary,
    ProblemView,
    ReplicaState,
    ReplicaSummary,
    ServiceSummary,
    ServiceUse,
    StackSummary,
)
from skep.planner.crashes import was_up_before_exit
from skep.planner.explain.object_problems import NO_STEP, AutomaticStep, ObjectFacts, Shortfall, object_problems
from skep.planner.explain.problems import Symptom
from skep.planner.members import LASTING_MAX_S, take_census
from skep.store.documents import spec_of


@dataclass(slots=True)
class ObjectSummary:
    """An object's share of the overview.

    machines: the ID of each machine, and whether it is healthy.
    places: where its containers are measured.
    symptom: its main problem and missing members, which a failed node or cluster may explain.
    side_problems: its other problems.
    networks: those of a workload.
    ways_out: a stack's advice for the case that its old version fails on newer data.
    tasks: those from which the replicas were derived.
    """

    cluster: str = ""
    is_unreachable: bool = False
    generation: int = 0
    machines: tuple[tuple[str, bool], ...] = ()
    groups: tuple[GroupSummary, ...] = ()
    stacks: tuple[StackSummary, ...] = ()
    services: tuple[ServiceSummary, ...] = ()
    replicas: tuple[ReplicaSummary, ...] = ()
    places: tuple[Place, ...] = ()
    uses: tuple[ServiceUse, ...] = ()
    symptom: Symptom | None = None
    side_problems: tuple[ProblemView, ...] = ()
    networks: tuple[str, ...] = ()
    ways_out: tuple[str, ...] = ()
    tasks: Sequence[Task] = field(default=(), repr=False)


def tasks_of(seen: LastReconcile | None) -> Sequence[Task]:
    """Return the tasks that a reconcile observed. Only services have any."""
    return seen.actuator.tasks if seen and isinstance(seen.actuator, ServiceActuator) else ()


def summarise(
    state: ObjectState, before: ObjectSummary, replicas: list[ReplicaFacts], has_cluster: bool, now: Now
) -> ObjectSummary:
    """Summarise an object. While its members cannot be listed, it keeps the replicas and counts of `before`."""
    view = state.view
    seen = state.seen
    spec = spec_of(state.document.spec)
    summary = ObjectSummary(view.cluster, bool(seen and seen.observed.silent), view.generation, tasks=tasks_of(seen))
    summary.networks = spec.networks if isinstance(spec, WorkloadSpec) else ()
    shortfalls: tuple[Shortfall, ...] = ()
    is_unlisted = view.kind != Kind.STACK and _is_silent(state, EVERYTHING)
    if view.kind == Kind.STACK:
        summary.stacks = (StackSummary(view.name, view.commit, view.sandbox),)
        summary.ways_out = view.deploy.ways_out if view.deploy else ()
    elif isinstance(spec, GroupSpec):
        is_stale = is_unlisted or _is_silent(state, HEALTH)
        summary.groups = (GroupSummary(view.name, view.cluster, view.role, view.desired, view.ready, is_stale),)
        summary.machines = tuple((m.id, m.healthy) for m in seen.observed.members) if seen else ()
        shortfalls = tuple(_missing_machines(state, now))
    elif isinstance(spec, WorkloadSpec) and (must_not_run(state.document) or (seen and seen.desired.halted)):
        summary.services = (_service(state, spec, ()),)
    elif isinstance(spec, WorkloadSpec) and is_unlisted and before.services:
        service = _service(state, spec, before.replicas)
        known = before.services[0]
        desired = known.desired if spec.mode == "global" else service.desired
        summary.services = (replace(service, desired=desired, ready=known.ready),)
        summary.replicas = before.replicas
    elif isinstance(spec, WorkloadSpec):
        unplaced_state = ReplicaState.UNKNOWN if is_unlisted else ReplicaState.WAITING
        replicas = replicas + unplaced(view, spec, replicas, unplaced_state)
        summary.replicas = tuple(replica.summary for replica in replicas)
        summary.places = tuple(places_of(view.cluster, replicas))
        summary.services = (_service(state, spec, summary.replicas),)
        shortfalls = _shortfalls(replicas, before)
    problems = object_problems(_facts(state, shortfalls, has_cluster, now))
    main = next((problem for problem in problems if problem.id == view.key), None)
    summary.side_problems = tuple(problem for problem in problems if problem is not main)
    last = before.symptom.problem if before.symptom else None
    if is_unlisted and last and last.attention is Attention.NEEDS_YOU and summary.generation == before.generation:
        summary.symptom = before.symptom  # an outage does not end a crash loop
    elif main or shortfalls:
        summary.symptom = Symptom(view.kind, view.name, view.cluster, main, shortfalls)
    return summary


def _is_silent(state: ObjectState, source: str) -> bool:
    """Whether the object has not been observed yet, or `source` did not respond."""
    return state.seen is None or source in state.seen.observed.silent


def _service(state: ObjectState, spec: WorkloadSpec, replicas: Sequence[ReplicaSummary]) -> ServiceSummary:
    view = state.view
    previous = state.record.settled_image_spec
    has_old = not same_image(previous, view.image) and any(replica.state is ReplicaState.OLD for replica in replicas)
    return ServiceSummary(
        id=view.name,
        cluster=view.cluster,
        image=view.image,
        mode="job" if spec.restart.once else spec.mode,
        desired=view.desired,
        stale=_is_silent(state, EVERYTHING),
        ready=view.ready if spec.restart.once else sum(replica.state in UP for replica in replicas),
        generation=view.generation,
        previous_image=previous if has_old else "",
        stack=view.stack,
        stopped=view.stopped,
        build=view.build,
        previous_build=view.previous_build,
        image_commit=view.image_commit,
        in_sandbox=view.sandbox is not None,
        schedule=view.schedule,
        url=view.url,
        cpus_limit=cores(spec.resources.limit_nano_cpus),
        memory_limit=spec.resources.limit_memory_bytes,
    )


# --- Facts for problems


def _facts(state: ObjectState, shortfalls: tuple[Shortfall, ...], has_cluster: bool, now: Now) -> ObjectFacts:
    document = state.document
    record = state.record
    seen = state.seen
    retries = [failure.retry_s for failure in record.ledger.failures if failure.retry_s > now.monotonic_s]
    unchanged_s = seen.rested_s + now.monotonic_s - seen.at_s if seen else 0.0
    lacks_cluster = document.key.kind is not Kind.GROUP and not has_cluster
    is_blocked_by_cluster = lacks_cluster and (seen is not None or document.key.kind is Kind.STACK)
    is_crashing = any(condition.type is ConditionType.CRASH_LOOPING for condition in state.view.conditions)
    return ObjectFacts(
        view=state.view,
        notes=seen.plan.notes if seen else (),
        has_sick_holder=seen is not None
        and any(member.volumes and not member.healthy for member in seen.observed.members),
        shortfalls=shortfalls,
        changed_s=document.history[0].when_s if document.history else 0.0,
        paused_s=document.paused.when_s if document.paused else 0.0,
        stopped_s=document.stopped.when_s if document.stopped else 0.0,
        is_stack_stopped=state.stack is not None and state.stack.stopped is not None,
        retry_s=wall_time_s(min(retries, default=0.0), now),
        deadline=_deadline(state, now),
        blocked=is_blocked_by_cluster or bool(seen and _awaits_user(seen)),
        stable=bool(seen and all(m.well_s + unchanged_s >= LASTING_MAX_S for m in seen.observed.members if m.healthy)),
        vanished=record.vanished == document.generation,
        can_roll_back=0 < record.settled < document.generation and restored_by_rollback(state) is not None,
        is_rolled_back=is_rolled_back(state),
        is_left_job=not state.view.converged and is_left_job(document, state.stack),
        stack_generation=document.owner.generation if document.owner else 0,
        scaling=is_scaling(state),
        restarting=document.restarted is not None and document.restarted.generation == document.generation,
        release=undoable_release(state) if is_crashing else None,
        volume_trouble=seen.desired.volume_trouble if seen else None,
        was_up=is_crashing and seen is not None and was_up_before_exit(seen.observed, record.conditions),
        crashes=record.crashes,
        site=state.site,
        is_delivered=(state.stack or document).delivery is not None,
    )


def _awaits_user(seen: LastReconcile) -> bool:
    return seen.desired.blocked or seen.differs_from_backup or isinstance(seen.actuator, UnavailableActuator)


def _deadline(state: ObjectState, now: Now) -> AutomaticStep:
    """Return skep's response to a rollout that misses its progress deadline (W46, W47)."""
    seen = state.seen
    ledger = state.record.ledger
    if seen is None or not seen.desired.limits.failure_action or not (ledger.progress and ledger.progress.to_replace):
        return NO_STEP
    left_s = take_census(seen.desired, seen.observed, ledger).late_in_s(seen.at_s)
    response = failure_response(state.document, state.record, seen.desired)
    if left_s == math.inf or not response:
        return NO_STEP
    action = f"rolls back to generation {state.record.settled}" if response == "rollback" else "pauses the rollout"
    return AutomaticStep(f"without progress, skep {action}", wall_time_s(seen.at_s + left_s, now))


def _missing_machines(state: ObjectState, now: Now) -> Iterator[Shortfall]:
    if state.seen is None or state.view.converged:
        return
    forecast = forecast_of(state.seen, state.record.ledger, now)
    for member in state.seen.observed.members:
        if member.life in (Life.RUNNING, Life.PENDING) and not member.healthy and not state.view.removed:
            name = machine_name(member)
            yield Shortfall(name, step=AutomaticStep(f"skep waits for {name} to become healthy"))
    for opening in forecast.openings:
        name = opening.slot or "a machine"
        yield Shortfall(name, step=step_of(name, opening.next, now), error=opening.next.error)


def machine_name(member: Member) -> str:
    """Return the machine's host name, or else its logical ID or ID."""
    return (member.node.hostname if member.node else "") or member.slot or member.id


def _shortfalls(replicas: Sequence[ReplicaFacts], before: ObjectSummary) -> tuple[Shortfall, ...]:
    """List the replicas that are not up. Their origin is remembered, because a lost node's containers vanish."""
    short = [replica for replica in replicas if replica.summary.state not in UP]
    if not short:
        return ()
    origins = {replica.id: replica.node for replica in before.replicas if replica.state in UP}
    if before.symptom:
        origins |= {shortfall.name: shortfall.origin for shortfall in before.symptom.shortfalls}
    return tuple(
        Shortfall(
            r.summary.id, r.summary.node, origins.get(r.summary.id) or r.origin, r.step, r.summary.error, r.outdated
        )
        for r in short
    )
