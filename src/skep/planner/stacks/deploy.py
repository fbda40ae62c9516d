"""Plans a stack: which services to deploy or remove next, and whether its deploy has succeeded or failed.

A *deploy* is one generation of a stack. It writes the workload of each service once, in `depends_on` order. The
workloads then roll out and heal by themselves.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from skep.model.lifecycle import Stop
from skep.model.phrases import NOT_UNDONE, SERVICE_FAILED, without_advice
from skep.model.stack import Dependency, awaited_jobs
from skep.model.state import Condition, ConditionType
from skep.model.unsaved import Fill
from skep.model.views.views import KeyView, ObjectPlanView
from skep.planner.explain.messages import (
    CHECK_FAILED,
    CHECK_FAILING,
    DEPLOYED_ELSEWHERE,
    PULLING,
    STACK_REMOVED,
    STOPPED,
    EventText,
    halt_of,
)

DEPLOY_FAILED = "DeployFailed"
REMOVED_ELSEWHERE = "RemovedElsewhere"
PREPARING = "Preparing"
DEPLOY_HELD = "DeployHeld"
FILL_FAILED = "FillFailed"
JOBS_UNDONE = "JobsUndone"
JOB_RUNS_LONG = "JobRunsLong"

TOLERATED_S = {
    ConditionType.NAME_CONFLICT: 0.0,
    ConditionType.WAITING_FOR_VOLUME: 30.0,
    ConditionType.IMAGE_PULL_FAILED: 30.0,
    ConditionType.REPLICA_FAILURE: 60.0,
    ConditionType.UNPLACEABLE: 120.0,
    ConditionType.CRASH_LOOPING: 120.0,
}
"""How long a service may have each condition before it has failed. Many services exit until their database is up."""

OBJECT_ERROR_S = 30.0
"""A deploy fails if a network, config or secret cannot be created for this long."""

LONG_JOB_S = 600.0
"""A job that has run for this long is a problem. skep never ends it for that: it may be a large migration."""

STEADY_AGE_S = 2.0
"""The age up to which an observation from before a service's turn shows that it is ready."""

_KILLED = "an old container was killed: handle SIGTERM, or raise `stop_grace_period` for later releases"
_MONITORING = "checking that it stays up"
_AWAITED = {"started": "to start", "healthy": "to be healthy", "completed": "to complete"}


class ServiceState(StrEnum):
    """The state of a service within its stack.

    degraded: not ready, although the deploy succeeded. kept: a job that has not completed, and that a rollback ignores.
    """

    WAITING = "waiting"
    DEPLOYING = "deploying"
    READY = "ready"
    COMPLETED = "completed"
    DEGRADED = "degraded"
    FAILED = "failed"
    TAKEN_OVER = "taken-over"
    REMOVING = "removing"
    ORPHANED = "orphaned"
    UNMANAGED = "unmanaged"
    STOPPING = "stopping"
    STOPPED = "stopped"
    KEPT = "kept"


UP = frozenset({ServiceState.READY, ServiceState.COMPLETED})
STOPS = frozenset({ServiceState.STOPPING, ServiceState.STOPPED})
_AT_REST = UP | {ServiceState.STOPPED, ServiceState.ORPHANED, ServiceState.KEPT}


@dataclass(frozen=True, slots=True)
class ServiceFacts:
    """A service that the stack declares, or whose workload it still owns. `name` is its short name.

    view: its workload, or None before the first deploy.
    generation, written_s: the stack's generation that last wrote the workload, and the workload's last change.
    created_in: the stack's generation that created the service, or 0 if it was adopted.
    claims: its published ports and writable volumes, which a removed service must release first.
    conflict: the reason why the stack cannot own a workload of this name, if any.
    unchanged: its workload already has the spec that this deploy gives it.
    stop: the stop of its workload, if any.
    is_untried: it is stopped, and has never been up with its workload's spec, or has yet to pass its trial.
    restored_after: the failure after which this deploy has restored its previous spec, if any.
    is_kept_job: this deploy is a rollback that does not depend on its result.
    was_killed: since this deploy began, Docker has killed a container that did not stop in time.
    hold_failure: why its requests may not have waited through this deploy, although the plan expected that.
    was_awaited: this deploy keeps it, and an earlier one has waited for it to complete.
    running_s: the time since which its oldest container has run, or 0 if that is unknown.
    is_dropped: as in `Deploy.dropped`. It then stays until its `former_dependants` run without it.
    """

    name: str
    declared: bool = True
    depends_on: tuple[Dependency, ...] = ()
    view: KeyView | None = None
    generation: int = 0
    written_s: float = 0.0
    created_in: int = 0
    claims: frozenset[str] = frozenset()
    conflict: str = ""
    unchanged: bool = False
    stop: Stop | None = None
    is_untried: bool = False
    restored_after: str = ""
    is_kept_job: bool = False
    was_killed: bool = False
    hold_failure: str = ""
    was_awaited: bool = False
    running_s: float = 0.0
    is_dropped: bool = False
    former_dependants: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class ClusterFacts:
    """A stack's state on its cluster.

    hold: the reason why nothing may be deployed now, if any.
    object_error: the reason why a network, config or secret is missing. With `needs_deploy`, retries cannot help.
    refusal: the reason why this deploy must not start, if any.
    unmanaged: the full names of services that have the stack's label but no workload.
    is_outrun: the deploy is blocked because later ones, which the store has lost, have followed it.
    unapplied: the networks and volumes that keep other settings than the file has.
    volume_originals: as in `Record`. Unknown during a hold.
    """

    hold: str = ""
    object_error: str = ""
    needs_deploy: bool = False
    refusal: str = ""
    unmanaged: tuple[str, ...] = ()
    is_outrun: bool = False
    unapplied: tuple[ObjectPlanView, ...] = ()
    volume_originals: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class Gated:
    """The state of the work that precedes a deploy, such as a backup. Without either field, the deploy may start.

    hold: the work that is under way. No deadline runs meanwhile, so the work needs its own limits.
    failure: ends the deploy, which is not rolled back.
    """

    hold: str = ""
    failure: str = ""


OPEN = Gated()


@dataclass(frozen=True, slots=True)
class ServiceStatus:
    """A service's state, and the reason for it."""

    state: ServiceState
    detail: str = ""


@dataclass(frozen=True, slots=True)
class Trial:
    """The state of the check of a release's domains, from `trials.py`.

    statuses: those of the services that have not passed. is_blamed: the release has caused one of their failures.
    unseen: the domains that have passed without an answer, because no proxy has ever served them.
    serving: the services that it still watches, and whose domains have answered since their rollout.
    is_serving: all services run the new version, the domains have answered since, and only the watch is left.
    """

    statuses: Mapping[str, ServiceStatus] = field(default_factory=dict)
    is_blamed: bool = False
    unseen: tuple[str, ...] = ()
    serving: tuple[str, ...] = ()
    is_serving: bool = False


@dataclass(frozen=True, slots=True)
class StackFacts:
    """The inputs of a stack's plan. All times are wall times.

    stopped: the stack is stopped as a whole.
    succeeded: all services of this generation were ready once.
    restores: the generation that this deploy rolls back to, or 0.
    cannot_undo: the reason why a failure is not rolled back, although that was requested.
    undone: the failure that made skep roll back, if any.
    conditions: those of the previous plan, if it was for this generation.
    removed_elsewhere: the services that another tool has removed during this generation.
    vanished: the reason to wait if another tool has removed all of them at once.
    data_note, why_no_backup: as in `Deploy`.
    backup_note: names the backup from before the release, or says that there is none.
    jobs_note: names the jobs that a restore has undone, unless this deploy is about to run them.
    closed_databases: the awaited services that are healthy, but do not listen yet.
    keeps_images: the deploy looks up no tag and restores no digest, so an unchanged service keeps its containers.
    failed_fills: those of its services' new volumes that have an error.
    """

    generation: int
    services: tuple[ServiceFacts, ...]
    cluster: ClusterFacts = ClusterFacts()
    prune: bool = False
    removed: bool = False
    paused: str = ""
    stopped: bool = False
    succeeded: bool = False
    restores: int = 0
    cannot_undo: str = ""
    undone: str = ""
    conditions: tuple[Condition, ...] = ()
    removed_elsewhere: frozenset[str] = frozenset()
    vanished: str = ""
    gated: Gated = OPEN
    data_note: str = ""
    why_no_backup: str = ""
    backup_note: str = ""
    jobs_note: str = ""
    trial: Trial = Trial()
    closed_databases: frozenset[str] = frozenset()
    keeps_images: bool = False
    failed_fills: tuple[Fill, ...] = ()

    @property
    def awaits_start(self) -> bool:
        """Whether the deploy can succeed only after a start. Until then, it is not rolled back either."""
        return not self.succeeded and any(service.declared and service.is_untried for service in self.services)


@dataclass(frozen=True, slots=True)
class StackPlan:
    """The next steps and the status of a stack. Services go by their short names, unmanaged ones by their full names.

    ready: all declared services are ready, completed or stopped, and nothing is left to remove.
    failure: the reason why this deploy has failed, if it has.
    is_blameless: its only failures are silent domains that it may not have caused.
    """

    services: Mapping[str, ServiceStatus]
    deploy: tuple[str, ...] = ()
    remove: tuple[str, ...] = ()
    remove_unmanaged: tuple[str, ...] = ()
    ready: bool = False
    failure: str = ""
    conditions: tuple[Condition, ...] = ()
    is_blameless: bool = False


def plan_stack(facts: StackFacts, wall_s: float) -> StackPlan:
    """Plan the next steps. A failed deploy takes no more steps, but still succeeds if its services become ready."""
    # Dependencies go by the rollouts alone, because a domain may need the services that wait for its own.
    rollouts = {service.name: _status(facts, service, wall_s) for service in facts.services}
    states = {name: _on_trial(status, facts.trial.statuses.get(name)) for name, status in rollouts.items()}
    is_blameless = bool(_named(states, ServiceState.FAILED)) and not (
        facts.trial.is_blamed or _named(rollouts, ServiceState.FAILED)
    )
    unmanaged = facts.cluster.unmanaged if facts.prune and not facts.succeeded else ()
    hold = facts.cluster.hold or facts.cluster.object_error or facts.gated.hold or facts.gated.failure
    is_up = all(status.state in _AT_REST for status in states.values())
    ready = is_up and not (hold or unmanaged or facts.removed)
    failure = "" if ready or facts.succeeded or facts.removed else _failure(facts, states, wall_s, is_blameless)
    waits = _waits(facts, rollouts, wall_s)
    states |= {s.name: _unreached_status(facts, s, waits[s.name], failure) for s in facts.services if s.name in waits}
    plan = StackPlan(states, ready=ready, failure=failure, is_blameless=is_blameless)
    is_paused = facts.paused and not facts.removed
    if not (hold or failure or is_paused):
        removing = (s for s in facts.services if states[s.name].state is ServiceState.REMOVING)
        leaving = (service for service in removing if not _is_still_needed(facts, service, rollouts))
        plan = replace(
            plan,
            deploy=tuple(name for name, awaited in waits.items() if not awaited),
            remove=tuple(service.name for service in leaving if service.view and not service.view.removed),
            remove_unmanaged=unmanaged,
        )
    conditions = (*_conditions(facts, plan), *_long_job_conditions(facts, wall_s))
    return replace(plan, conditions=tuple(_dated(one, facts, wall_s) for one in conditions))


# --- Services


def _status(facts: StackFacts, service: ServiceFacts, wall_s: float) -> ServiceStatus:
    """The state of one service within this deploy."""
    view = service.view
    if facts.removed or not service.declared:
        is_added_since = 0 < facts.restores < service.created_in
        is_gone = service.name in facts.removed_elsewhere
        if facts.removed or facts.prune or service.is_dropped or is_added_since or is_gone or (view and view.removed):
            return ServiceStatus(ServiceState.REMOVING, trouble(view) if view and view.removed else "")
        return ServiceStatus(ServiceState.ORPHANED, "no longer in the stack file; deploy with --prune to remove it")
    if service.conflict:
        return ServiceStatus(ServiceState.FAILED, service.conflict)
    if view is None or view.removed or service.generation != facts.generation:
        job = _stopped_job(facts, service)
        why = f"needs {job} to complete, which is stopped. Start it, then retry"
        return ServiceStatus(ServiceState.FAILED, why) if job else ServiceStatus(ServiceState.WAITING)
    return _reached_status(facts, service, view, wall_s)


def _reached_status(facts: StackFacts, service: ServiceFacts, view: KeyView, wall_s: float) -> ServiceStatus:
    """The state of a service that this deploy has written, or that it keeps."""
    if service.restored_after:
        return ServiceStatus(ServiceState.FAILED, service.restored_after)
    if view.stopped and not any(condition.reason == DEPLOYED_ELSEWHERE for condition in view.conditions):
        return _stop_status(view)
    status = _workload_status(facts, service, view, wall_s)
    if service.is_kept_job and status.state not in (*UP, ServiceState.TAKEN_OVER):
        return ServiceStatus(ServiceState.KEPT, status.detail)
    mishaps = (_KILLED if service.was_killed else "", service.hold_failure)
    if any(mishaps) and status.state in UP:
        return replace(status, detail="; ".join(filter(None, (status.detail, *mishaps))))
    if service.name in facts.closed_databases and status.state is ServiceState.READY:
        return ServiceStatus(ServiceState.DEPLOYING, "accepts no connections yet, as while its init scripts run")
    return status


def _on_trial(rollout: ServiceStatus, trial: ServiceStatus | None) -> ServiceStatus:
    """The status of a service with its trial. A rollout that is under way yields only to a failure."""
    if trial is None or rollout.state not in (*UP, ServiceState.DEPLOYING):
        return rollout
    is_rolled_out = rollout.state in UP or rollout == ServiceStatus(ServiceState.DEPLOYING, _MONITORING)
    return trial if is_rolled_out or trial.state is ServiceState.FAILED else rollout


def _stopped_job(facts: StackFacts, service: ServiceFacts) -> str:
    """The job that must complete before the service gets a new spec, but that cannot run. Empty if there is none."""
    needed = {one.service for one in service.depends_on if one.condition == "completed" and one.required}
    if not needed or service.unchanged or service.stop or facts.stopped:
        return ""
    reached = (one for one in facts.services if one.name in needed and one.generation == facts.generation)
    return next((one.name for one in reached if one.is_untried), "")


def _stop_status(view: KeyView) -> ServiceStatus:
    if view.converged:
        return ServiceStatus(ServiceState.STOPPED, view.stopped)
    return ServiceStatus(ServiceState.STOPPING, trouble(view) or (*view.waiting, view.stopped)[0])


def _unreached_status(facts: StackFacts, service: ServiceFacts, awaited: str, failure: str) -> ServiceStatus:
    """The status of a service that this deploy has not reached. A pause withholds nothing from an unchanged one."""
    if failure:
        return ServiceStatus(ServiceState.WAITING, "was skipped because the deploy failed")
    if not facts.paused:
        return ServiceStatus(ServiceState.WAITING, "waits for the deploy to start" if facts.gated.hold else awaited)
    if service.unchanged and service.view and service.view.converged:
        return _stop_status(service.view) if service.view.stopped else _up_status(service.view)
    return ServiceStatus(ServiceState.WAITING, "waits for the stack to be resumed")


def _workload_status(facts: StackFacts, service: ServiceFacts, view: KeyView, wall_s: float) -> ServiceStatus:
    """The status of a service that this deploy has reached, from its workload."""
    if facts.succeeded and (why := halt_of(view)):  # an unfinished deploy waits until it has seen the service run
        return ServiceStatus(ServiceState.STOPPED, why)
    unready = ServiceState.DEGRADED if facts.succeeded else ServiceState.DEPLOYING
    if error := next(_errors(view, service.written_s, wall_s), ""):
        is_taken = facts.succeeded and any(condition.reason == DEPLOYED_ELSEWHERE for condition in view.conditions)
        return ServiceStatus(ServiceState.TAKEN_OVER if is_taken else ServiceState.FAILED, error)
    if not view.converged:
        return ServiceStatus(unready, _activity(view))
    status = _up_status(view)
    if not view.unproven_s or facts.succeeded:
        return status
    # A finished migration cannot crash any more, and old code meets its schema for as long as the deploy waits.
    is_final = status.state is ServiceState.COMPLETED and _is_awaited_job(service.name, facts.services)
    return status if is_final else ServiceStatus(unready, _MONITORING)


def _is_awaited_job(name: str, services: Sequence[ServiceFacts]) -> bool:
    """Whether another service waits for this one to complete."""
    return name in awaited_jobs(service.depends_on for service in services)


def _up_status(view: KeyView) -> ServiceStatus:
    state = ServiceState.COMPLETED if 0 < view.desired <= view.completed else ServiceState.READY
    remarks = (condition.message for condition in view.conditions if condition.type is ConditionType.IMAGE_UNRESOLVED)
    return ServiceStatus(state, next(remarks, ""))


def _is_observed(view: KeyView) -> bool:
    """Whether the view describes the workload's newest generation, as this process has seen it."""
    return view.observed_generation >= view.generation and view.observed_age_s >= 0


def _errors(view: KeyView, written_s: float, wall_s: float) -> Iterator[str]:
    """The reasons why a workload has failed. A workload that rolled itself back has failed, even if it is ready."""
    if not _is_observed(view):
        return
    if view.given_up:
        yield f"paused {view.paused}"
    for condition in view.conditions:
        has_stopped = (
            condition.type is ConditionType.PROGRESSING and not condition.status and condition.reason != "Paused"
        )
        lasted_s = wall_s - max(condition.since_s, written_s)
        is_overdue = condition.type in TOLERATED_S and not view.converged and lasted_s >= TOLERATED_S[condition.type]
        if has_stopped or is_overdue or condition.type is ConditionType.ROLLED_BACK or condition.reason == CHECK_FAILED:
            yield without_advice(condition.message) or condition.reason


def trouble(view: KeyView) -> str:
    """The error that keeps a workload from becoming ready, if any."""
    kinds = (*TOLERATED_S, ConditionType.UNREACHABLE) if _is_observed(view) else (ConditionType.UNREACHABLE,)
    return next((c.message for c in view.conditions if c.type in kinds and not view.converged), "")


def _activity(view: KeyView) -> str:
    """Describe what a workload that has not converged is doing."""
    if not _is_observed(view):
        return trouble(view)
    if view.outdated:
        counts = f"{_replicas_are(view.outdated, view.current)} outdated"
    else:
        counts = f"{_replicas_are(view.ready, view.desired)} ready" if view.ready < view.desired else _MONITORING
    starts = (condition.message for condition in view.conditions if condition.reason in (CHECK_FAILING, PULLING))
    waits = (condition.message for condition in view.conditions if condition.reason == "NotReady")
    return trouble(view) or (*waits, *view.doing, *view.waiting, *starts, counts)[0]


def _replicas_are(count: int, total: int) -> str:
    """Begin a sentence: `2 of 3 replicas are`, `1 of 1 replica is`."""
    return f"{count} of {total} {'replica' if total == 1 else 'replicas'} {'is' if 1 in (count, total) else 'are'}"


# --- Order


def is_steady(facts: StackFacts, service: ServiceFacts) -> bool:
    """Whether the service was just seen running, and its turn in this deploy changes none of its containers."""
    view = service.view
    if view is None or not (facts.keeps_images and service.unchanged and view.converged):
        return False
    is_idle = service.stop or view.completed or not view.current
    has_drift = any(condition.type is ConditionType.DRIFTED for condition in view.conditions)
    return 0 <= view.observed_age_s <= STEADY_AGE_S and not (is_idle or has_drift or view.paused)


def _is_still_needed(facts: StackFacts, service: ServiceFacts, rollouts: Mapping[str, ServiceStatus]) -> bool:
    """Whether old containers may still depend on a dropped service. It leaves at once if a service waits for that."""
    declared = [other for other in facts.services if other.declared]
    if facts.prune or any(other.claims & service.claims for other in declared):
        return False
    dependants = (other for other in declared if other.name in service.former_dependants)
    return any(rollouts[other.name].state not in _AT_REST for other in dependants)


def _waits(facts: StackFacts, rollouts: Mapping[str, ServiceStatus], wall_s: float) -> dict[str, str]:
    """Describe what each unreached service waits for. A steady one takes its turn together with its dependants."""
    unreached = [service for service in facts.services if rollouts[service.name].state is ServiceState.WAITING]
    steady = {
        service.name: _reached_status(facts, service, service.view, wall_s)
        for service in unreached
        if service.view and is_steady(facts, service)
    }
    states = dict(rollouts)
    while True:
        waits = {service.name: _awaited(facts, service, states) for service in unreached}
        passing = [name for name, status in steady.items() if status.state is ServiceState.READY and not waits[name]]
        if not passing:
            return waits
        states |= {name: steady.pop(name) for name in passing}


def _awaited(facts: StackFacts, service: ServiceFacts, states: Mapping[str, ServiceStatus]) -> str:
    """Describe what the service waits for, or return "" if it can be deployed."""
    declared = {one.name: one for one in facts.services if one.declared}
    waits = [
        f"{one.service} {_AWAITED[one.condition]}"
        for one in service.depends_on
        if one.service in declared and not _is_met(facts, one, declared[one.service].view, states[one.service].state)
    ]
    waits += [
        f"{other.name} to be removed"
        for other in facts.services
        if states[other.name].state is ServiceState.REMOVING and other.claims & service.claims
    ]
    return f"waits for {' and '.join(waits)}" if waits else ""


def _is_met(facts: StackFacts, dependency: Dependency, view: KeyView | None, state: ServiceState) -> bool:
    """Whether a dependency in this `state` lets the services that depend on it be deployed."""
    if state is ServiceState.FAILED:
        return not dependency.required or bool(facts.restores)
    if view is None or state is ServiceState.WAITING or not _is_observed(view):
        return False
    if state in STOPS:
        return True
    if dependency.condition == "started":
        return view.converged or (view.current > view.outdated and not view.doing)
    return state in UP and (dependency.condition == "healthy" or view.completed >= view.desired)


# --- Failure


def _failure(facts: StackFacts, states: Mapping[str, ServiceStatus], wall_s: float, is_blameless: bool) -> str:
    """The reason why this deploy has failed, or "". An earlier failure stays."""
    before = {condition.reason: condition for condition in facts.conditions}
    if ended := before.get(DEPLOY_FAILED) or before.get(DEPLOYED_ELSEWHERE):
        return ended.message
    if refusal := facts.cluster.refusal or facts.gated.failure:
        return refusal
    missing_s = wall_s - before["ObjectMissing"].since_s if "ObjectMissing" in before else 0.0
    if facts.cluster.object_error and (facts.cluster.needs_deploy or missing_s >= OBJECT_ERROR_S):
        return facts.cluster.object_error
    failed = _named(states, ServiceState.FAILED)
    # A rollback restores as much as it can, and an optional dependency does not stop the services that wait for it.
    can_continue = facts.restores or all(_is_optional(name, facts.services) for name in failed)
    if not failed or (can_continue and _named(states, ServiceState.WAITING)):
        return ""
    note = NOT_UNDONE(why=facts.cannot_undo) if facts.cannot_undo and not is_blameless else ""
    return _explained(states, failed) + note


def _is_optional(name: str, services: Sequence[ServiceFacts]) -> bool:
    """Whether services depend on this one, and none of them requires it."""
    return {
        dependency.required for service in services for dependency in service.depends_on if dependency.service == name
    } == {False}


def _named(states: Mapping[str, ServiceStatus], *wanted: ServiceState) -> list[str]:
    return [name for name, status in states.items() if status.state in wanted]


def _explained(states: Mapping[str, ServiceStatus], names: Sequence[str]) -> str:
    """The first service's reason, and the names of the others."""
    others = f" (also failed: {', '.join(names[1:])})" if len(names) > 1 else ""
    return SERVICE_FAILED(service=names[0], why=states[names[0]].detail + others) if names else ""


# --- Conditions


def ready_count(facts: StackFacts, plan: StackPlan) -> int:
    """The number of ready services. A waiting, taken-over or restored service counts if its replicas are ready."""
    others = [*_named(plan.services, ServiceState.WAITING, ServiceState.TAKEN_OVER), *_restored(facts)]
    views = (
        service.view
        for service in facts.services
        if service.name in others and service.view and not service.view.removed
    )
    return len(_named(plan.services, *UP)) + sum(view.ready >= view.desired and not view.stopped for view in views)


def wanted_count(facts: StackFacts, plan: StackPlan) -> int:
    """The number of services that should be ready."""
    return sum(
        service.declared and not (service.view and (service.view.stopped or halt_of(service.view)))
        for service in facts.services
        if plan.services[service.name].state is not ServiceState.KEPT
    )


def _restored(facts: StackFacts) -> list[str]:
    return [service.name for service in facts.services if service.restored_after]


def _conditions(facts: StackFacts, plan: StackPlan) -> Iterator[Condition]:
    ready = ready_count(facts, plan)
    wanted = wanted_count(facts, plan)
    reason = "ServicesReady" if ready == wanted else "ServicesNotReady"
    yield Condition(ConditionType.AVAILABLE, ready == wanted, reason, f"{ready} of {wanted} services")
    yield Condition(ConditionType.PROGRESSING, *_progress(facts, plan))
    if facts.vanished:
        yield Condition(ConditionType.WAITING, True, STACK_REMOVED, facts.vanished)
    elif hold := facts.cluster.hold or facts.cluster.object_error:
        yield Condition(ConditionType.WAITING, True, "Held" if facts.cluster.hold else "ObjectMissing", hold)
    elif facts.gated.failure:
        yield Condition(ConditionType.WAITING, True, DEPLOY_HELD, "the deploy has changed no service")
    elif facts.failed_fills and plan.failure:
        volumes = ", ".join(fill.volume for fill in facts.failed_fills)
        yield Condition(ConditionType.WAITING, True, FILL_FAILED, f"not filled: {volumes}")
    if facts.data_note:
        kind = ConditionType.DATA_NOT_ROLLED_BACK
        yield Condition(kind, True, kind.value, facts.data_note)
    if facts.why_no_backup:
        kind = ConditionType.BACKUP_SKIPPED
        yield Condition(
            kind, True, kind.value, f"no backup was taken before this release, because {facts.why_no_backup}"
        )
    if facts.jobs_note:
        yield Condition(ConditionType.DRIFTED, True, JOBS_UNDONE, facts.jobs_note)
    yield from _restored_conditions(facts)
    if facts.undone:
        yield Condition(ConditionType.ROLLED_BACK, True, "RollFailed", facts.undone)
    unmanaged = () if plan.remove_unmanaged or facts.removed else facts.cluster.unmanaged
    if orphans := [*_named(plan.services, ServiceState.ORPHANED), *unmanaged]:
        message = f"not in the stack file: {', '.join(orphans)}"
        yield Condition(ConditionType.UNOWNED, True, "Orphaned", message)
    if unapplied := [f"{one.kind} {one.name}: {one.note}" for one in facts.cluster.unapplied]:
        yield Condition(ConditionType.DRIFTED, True, "NotApplied", "; ".join(unapplied))
    if not facts.vanished and (removed := _declared_but_removed(facts)):
        yield Condition(ConditionType.DRIFTED, True, REMOVED_ELSEWHERE, f"removed outside skep: {', '.join(removed)}")


def _restored_conditions(facts: StackFacts) -> Iterator[Condition]:
    """The conditions of a deploy that has restored the specs of failed services. A rollback has its own data note."""
    if not (names := ", ".join(_restored(facts))):
        return
    restored = f"the old containers of {names} were never replaced, and skep keeps that version"
    yield Condition(ConditionType.DRIFTED, True, "SpecRestored", restored)
    never_started = {name for fill in facts.failed_fills for name in fill.services}
    views = (service.view for service in facts.services if service.restored_after)
    if not facts.restores and not all(view and view.name in never_started for view in views):
        message = f"{restored}. The failed release may have migrated data. {facts.backup_note}"
        yield Condition(ConditionType.DATA_NOT_ROLLED_BACK, True, "DataMayBeMigrated", message)


def runs_long(facts: StackFacts, service: ServiceFacts, wall_s: float) -> bool:
    """Whether it is a job that this deploy awaits or keeps, and that has run for LONG_JOB_S."""
    view = service.view
    if view is None or not view.current or view.outdated or view.stopped or not _is_observed(view):
        return False
    is_job = service.was_awaited or _is_awaited_job(service.name, facts.services)
    is_reached = service.declared and service.generation == facts.generation
    return is_job and is_reached and wall_s - (service.running_s or service.written_s) >= LONG_JOB_S


def _long_job_conditions(facts: StackFacts, wall_s: float) -> Iterator[Condition]:
    """The condition of the jobs that run long. Its type is Waiting if they hold the deploy up."""
    if jobs := [service for service in facts.services if runs_long(facts, service, wall_s)]:
        is_awaited = not (facts.succeeded or all(job.was_awaited for job in jobs))
        kind = ConditionType.WAITING if is_awaited else ConditionType.DRIFTED
        names = ", ".join(job.name for job in jobs)
        yield Condition(kind, True, JOB_RUNS_LONG, f"still running after {LONG_JOB_S / 60:g} minutes: {names}")


def removal_block(stack: str) -> str:
    """The message for a stack whose services have all vanished together."""
    return (
        f"all services of the stack were removed outside skep. To remove the stack, run `skep stack rm {stack}`. To "
        "keep it, deploy it again"
    )


def _declared_but_removed(facts: StackFacts) -> list[str]:
    return [service.name for service in facts.services if service.declared and service.name in facts.removed_elsewhere]


def _progress(facts: StackFacts, plan: StackPlan) -> tuple[bool, str, str]:
    """The status, reason and message of Progressing. False means that a user has to act."""
    if facts.removed or plan.ready:
        return True, *_final_progress(facts)
    if (facts.succeeded or plan.failure) and (taken := deployed_elsewhere(facts)):
        advice = "Deploy the stack with skep again, or free it"
        return False, DEPLOYED_ELSEWHERE, f"another tool has deployed {', '.join(taken)}. {advice}"
    if plan.failure or facts.vanished:
        return False, DEPLOY_FAILED if plan.failure else STACK_REMOVED, plan.failure or facts.vanished
    if facts.succeeded:
        failure = _explained(plan.services, _named(plan.services, ServiceState.FAILED))
        return (False, "ServiceFailed", failure) if failure else (True, "Repairing", "")
    if pause := next(_pauses(facts), ""):
        return False, "Paused", pause
    reason = "RollingBack" if facts.restores else "Updating"
    return True, PREPARING if facts.gated.hold else reason, facts.gated.hold


def _final_progress(facts: StackFacts) -> tuple[str, str]:
    """The reason and message of Progressing for a stack that is ready or being deleted."""
    if facts.removed:
        return "Removing", ""
    if facts.awaits_start:
        return STOPPED, f"generation {facts.generation} is complete when its stopped services have started"
    return "Complete", ""


def _pauses(facts: StackFacts) -> Iterator[str]:
    if facts.paused:
        yield f"generation {facts.generation} is paused {facts.paused}"
    for service in facts.services:
        if (
            service.view
            and service.view.paused
            and not service.view.converged
            and service.generation == facts.generation
        ):
            yield f"service {service.name} is paused {service.view.paused}"


def _dated(condition: Condition, facts: StackFacts, wall_s: float) -> Condition:
    """The condition with its start time, which it keeps while its reason stays."""
    same = (before for before in facts.conditions if (before.type, before.reason) == (condition.type, condition.reason))
    return replace(condition, since_s=next((before.since_s for before in same), wall_s))


def deployed_elsewhere(facts: StackFacts) -> list[str]:
    """The declared services that another tool has deployed since this deploy reached them."""
    reached = (service for service in facts.services if service.declared and service.generation == facts.generation)
    views = {service.name: service.view for service in reached if service.view and _is_observed(service.view)}
    return [name for name, view in views.items() if any(c.reason == DEPLOYED_ELSEWHERE for c in view.conditions)]


# --- Reports


def new_events(facts: StackFacts, plan: StackPlan) -> Iterator[EventText]:
    """The events of a plan that was carried out."""
    generation = f"generation {facts.generation}"
    known = {(condition.reason, condition.message) for condition in facts.conditions}
    if plan.remove and not facts.removed:
        yield EventText("Pruned", f"{generation}: removing {', '.join(plan.remove)}")
    if plan.deploy:
        yield EventText("Deploying", f"{generation}: {', '.join(plan.deploy)}")
    if plan.ready and not (facts.succeeded or facts.awaits_start):
        stopped = ", ".join(_named(plan.services, ServiceState.STOPPED))
        exceptions = f", or stopped: {stopped}" if stopped else ""
        if kept := _named(plan.services, ServiceState.KEPT):
            exceptions += f". These kept jobs have not completed: {', '.join(kept)}"
        if facts.trial.unseen:
            exceptions += f". Not yet seen to answer: {', '.join(facts.trial.unseen)}"
        for service in facts.services:
            if service.was_killed:
                yield EventText("Killed", f"{generation}: service {service.name}: {_KILLED}")
        yield EventText("Deployed", f"{generation}: all services are ready{exceptions}")
    for condition in plan.conditions:
        if (
            condition.reason in (DEPLOY_FAILED, REMOVED_ELSEWHERE, "Orphaned")
            and (condition.reason, condition.message) not in known
        ):
            yield EventText(condition.reason, f"{generation}: {condition.message}")


def redeploy_reasons(facts: StackFacts, plan: StackPlan) -> Iterator[str]:
    """The reasons to start a new deploy although the stack file is unchanged."""
    if plan.failure or facts.undone:
        yield "the last deploy failed"
    elif facts.vanished:
        yield "its services were removed outside skep"
    elif facts.cluster.object_error:
        yield "a network, config or secret is missing"
    taken = deployed_elsewhere(facts)
    for service in facts.services:
        state = plan.services[service.name].state
        is_struggling = state is ServiceState.DEPLOYING and service.view and trouble(service.view)
        if service.name in taken:
            yield f"service {service.name} was deployed by another tool"
        elif is_struggling or state in (ServiceState.FAILED, ServiceState.DEGRADED, ServiceState.KEPT):
            yield f"service {service.name} is not ready"
    yield from (f"service {name} is not in the stack file" for name in facts.cluster.unmanaged if facts.prune)
    yield from (f"service {name} was removed outside skep" for name in _declared_but_removed(facts))
