"""Observes, creates, updates and removes the service of one workload.

Some parts of a live service are not from its spec: *pins*, which keep it on the node of its volumes, the constraints of
a drain, and a user's stop. They are hidden before the service is compared with the spec, and added to each update.
"""

import contextlib
import random
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, TypeVar

from skep.controller.clusters import service_pages
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop import cohorts
from skep.controller.workloads.ownership import taken_over
from skep.controller.workloads.swarm import canary as service_canary
from skep.controller.workloads.swarm import completions as service_completions
from skep.controller.workloads.swarm import handover, start_races
from skep.controller.workloads.swarm import status as service_status
from skep.controller.workloads.swarm import stops as service_stops
from skep.controller.workloads.swarm import undo as service_undo
from skep.controller.workloads.swarm.status import TaskCounts
from skep.controller.workloads.swarm.undo import SERVED_LABEL
from skep.controller.workloads.swarm.workload import SLOT, ServiceWorkload, with_platforms
from skep.model.docker.engine import WANTED_STATES, Node, Service, Task, is_job
from skep.model.docker.images import ALIAS_PREFIX, is_id
from skep.model.docker.swarm_errors import is_failed_pull
from skep.model.errors import (
    BugError,
    ConflictError,
    NotFoundError,
    NotReadyError,
    RecreateRequiredError,
    RejectedError,
    SkepError,
    UnavailableError,
)
from skep.model.json import JsonObject, object_at, value_at
from skep.model.phrases import NAME_CONFLICT
from skep.model.plan import Cause, NoteKind, Reason
from skep.model.spec import Key, WorkloadSpec
from skep.model.state import EVERYTHING, Desired, Entry, Health, Life, Member, Observed, Phase
from skep.model.swarm.service_drain import (
    UNDONE_LABEL,
    excluded_nodes,
    halts_on_failure,
    is_updating,
    with_nodes_allowed,
    with_nodes_excluded,
)
from skep.model.swarm.service_stop import is_stopped, with_stop, without_bar, without_stop
from skep.model.swarm.service_update import LOGIN_LABEL, Login, has_completed, has_ended, replaces_tasks, wants_renewal
from skep.model.swarm.spec_time import spec_ms_of
from skep.model.unsaved import Fill
from skep.model.volumes.volumes import can_be_gathered, local_volumes, pins_of, volumes_on, with_pins
from skep.planner.pulls import explain_pull
from skep.planner.render import left_fields, service_spec, stack_service
from skep.planner.render.service_spec import (
    DOUBLED,
    FAILED,
    FINGERPRINT_LABEL,
    FORMAT,
    HANDOVER,
    INTERRUPTED,
    MISCOUNTED,
    MOVED,
    RACED,
    RENEWED,
    RESTARTED,
    STALE_CANARY,
    STARTED,
    UID_LABEL,
)
from skep.planner.unsaved.fills import lacking_volume
from skep.planner.volumes.pins import ServicePins
from skep.ports import Actuator, Advance, Clock, Engine
from skep.service_updates import send_removal, send_update
from skep.specs.hidden_values import HiddenValues

CATCH_UP_S = 10.0
"""How long a service may have the wrong number of tasks before skep intervenes. Updates cause that briefly."""

_LOST_BUILD = (
    "the service is pinned to a build that the node lacks: if the tag {image} has moved, `skep apply --resolve` "
    "releases its new build"
)


class Timers:
    """Measures how long a state of a service has lasted. Kept in memory: a restart of skep restarts the timers."""

    def __init__(self) -> None:
        self._since: dict[Key, dict[str, tuple[object, float]]] = {}

    def elapsed_s(self, key: Key, timer: str, state: object, now_s: float) -> float:
        """Seconds since `state` last changed. A false `state` resets the timer."""
        if not state:
            self.reset(key, timer)
            return 0.0
        timers = self._since.setdefault(key, {})
        if timer not in timers or timers[timer][0] != state:
            timers[timer] = state, now_s
        return now_s - timers[timer][1]

    def reset(self, key: Key, timer: str) -> None:
        self._since.get(key, {}).pop(timer, None)

    def forget(self, key: Key) -> None:
        self._since.pop(key, None)


T = TypeVar("T")


class LastResults:
    """Keeps each workload's last result of a pure computation. Rendering and comparing are most of a resync's work."""

    def __init__(self) -> None:
        self._known: dict[Key, dict[str, tuple[object, Any]]] = {}

    def of(self, key: Key, name: str, inputs: object, compute: Callable[[], T]) -> T:
        """Call `compute`, unless its `inputs` are the same as last time."""
        known = self._known.setdefault(key, {})
        if name not in known or known[name][0] != inputs:
            known[name] = inputs, compute()
        result: T = known[name][1]
        return result

    def forget(self, key: Key) -> None:
        self._known.pop(key, None)


TRIES = 10
"""Attempts at an update that fails with a version conflict (N26)."""


STOPPING_POLL_S = 0.5
"""Poll interval while containers stop."""


class ServiceActuator:
    """Implements ports.Actuator for one workload, whose only member is its service.

    Each reconcile gets a new one, so `timers` and `results` are shared between them. `tasks` and `template` are as last
    observed, for status views.
    """

    def __init__(
        self,
        workload: ServiceWorkload,
        clusters: ClusterRegistry,
        clock: Clock,
        rng: random.Random,
        timers: Timers | None = None,
        keep_log: service_canary.KeepLog | None = None,
        results: LastResults | None = None,
    ) -> None:
        self._timers = timers or Timers()
        self._results = results or LastResults()
        self._keep_log = keep_log
        self.workload = workload
        self._clusters = clusters
        self._clock = clock
        self._rng = rng
        self._canary: Service | None = None
        self._expects_canary = False
        self._is_leaving = False
        self._has_raced = False
        self._observed: Service | None = None
        """The last observed service, without its pins, its stop and the effects of drains."""
        self._live: tuple[Service, Sequence[Task]] | None = None
        """The same service as the Swarm has it, with all its tasks."""
        self.tasks: tuple[Task, ...] = ()
        self.template = ""
        self.pins = ServicePins()
        self.fills: Callable[[], Sequence[Fill]] = tuple

    async def observe(self, desired: Desired) -> Observed:
        observed = await self._observe_on_any_manager(desired)
        workload = self.workload
        if workload.engine and observed.complete and not (desired.removed or observed.deployed_elsewhere):
            observed = await self._for_handover(workload.engine, observed, desired) or self._with_request(observed)
            observed = start_races.with_repair(observed) if self._has_raced else observed
            observed = self._with_outside_changes(observed, desired) if observed.members else self._vanished(desired)
            if desired.stopped:
                return Observed(tuple([await self._as_stopped(workload.engine, one) for one in observed.members]))
        return replace(observed, members=tuple([await self._with_advice(one, desired) for one in observed.members]))

    async def _for_handover(self, engine: Engine, observed: Observed, desired: Desired) -> Observed | None:
        """The observation of a service that needs `handover.repair`, or else None."""
        if not (observed.members and self._live and self.workload.has_sent(desired.fingerprint)):
            return None
        live, tasks = self._live
        [member] = observed.members
        may_restart = self.workload.spec.restart.policy not in ("none", "never") and not member.rolled_back
        is_overtaken = may_restart and handover.is_overtaken(live, tasks)
        if is_overtaken:
            is_overtaken = bool(service_status.running_on(tasks, await service_pages.nodes_of(engine, live)))
        if not (is_overtaken or (handover.has_failed(live) and not self._has_raced)):
            return None
        member = replace(member, fingerprint=desired.fingerprint, drift=(HANDOVER,), foreign=False)
        member = replace(member, health=Health.UNHEALTHY, rolled_back=False, failed=0, server_exit="")
        return replace(observed, members=(member,))

    def _with_request(self, observed: Observed) -> Observed:
        """Add a user's start or restart to the observation.

        A service is outdated until a user's start or restart has reached it.
        """
        if not observed.members or not self._live:
            return observed
        request = self._request(*self._live)
        if not request:
            return observed
        [member] = observed.members
        member = replace(member, fingerprint="", health=Health.UNHEALTHY, drift=(*member.drift, request))
        if request == STARTED:
            member = replace(member, rolled_back=False, completed=0, failed=0, detail="", trouble=None, crash=None)
        return replace(observed, members=(member,))

    def _request(self, live: Service, tasks: Sequence[Task]) -> str:
        """STARTED or RESTARTED if the next update must create new tasks, otherwise empty."""
        if is_stopped(live.spec):
            return STARTED
        workload = self.workload
        is_over = has_ended(live, tasks) if workload.is_job else has_completed(live, tasks)
        is_due = workload.awaits_restart(live) and (workload.is_server or not is_over)
        return RESTARTED if is_due or workload.awaits_rerun(live) else ""

    async def _as_stopped(self, engine: Engine, member: Member) -> Member:
        if self._live is None:  # it has completed, and was removed
            return service_stops.as_stopped(member, (), (), is_due=False)
        live, tasks = self._live
        left = service_stops.unended(live, tasks)
        nodes = await service_pages.nodes_of(engine, live) if left else ()
        return service_stops.as_stopped(member, left, nodes, is_due=self._needs_stop(live, tasks))

    def _needs_stop(self, live: Service, tasks: Sequence[Task]) -> bool:
        workload = self.workload
        return service_stops.needs_stop(live, tasks, has_completed=bool(workload.completed_of), is_job=workload.is_job)

    def _vanished(self, desired: Desired) -> Observed:
        """The observation without a service. The fingerprint is empty while a secret, config or network is missing."""
        workload = self.workload
        if not workload.completed_of or desired.fingerprint not in ("", workload.completed_of):
            return Observed()
        member = Member(workload.spec.name, SLOT, workload.completed_of, source=workload.cluster)
        return service_completions.removed(member, workload.spec.count or 1)

    def _with_outside_changes(self, observed: Observed, desired: Desired) -> Observed:
        """Withhold the repairs that would run a completed service again, and report what other tools keep changing."""
        workload = self.workload
        found = self._observed
        [member] = observed.members
        spec = workload.spec
        fingerprint = desired.fingerprint
        if found is None or member.foreign or not fingerprint or member.fingerprint != fingerprint:
            return observed
        if "replicas" in workload.left(found, fingerprint):
            observed = replace(observed, drifted=left_fields.stopped_notice(spec, found.spec))
        elif workload.completed_of == fingerprint or (0 < member.wanted <= member.completed and not member.running):
            repairs = workload.is_asked_anew
            observed = service_completions.unrepaired(member, found, self.tasks, spec.count, repairs=repairs)
        elif workload.is_spent and RACED not in member.drift:
            observed = service_completions.without_repairs(member, repairs=workload.is_asked_anew)
        if observed.drifted or workload.returning_drift is None:
            return observed
        now_s = self._clock.monotonic_s()
        has_drift = bool(member.drift)
        notice = workload.returning_drift.notice(spec, desired.generation, now_s, has_drift=has_drift)
        return replace(observed, drifted=notice)

    async def _with_advice(self, member: Member, desired: Desired) -> Member:
        """Add the likely cause and the remedy to a member whose image cannot be pulled."""
        workload = self.workload
        if member.trouble is not NoteKind.IMAGE_PULL_FAILED or workload.group_images is None:
            return member
        images = workload.group_images
        cluster = workload.cluster
        image = workload.spec.image
        cause, first = await images.pull_advice(cluster, image)
        references = {service_spec.image_of(spec) for spec in workload.rendered.values()}
        if any(map(is_id, references)) and not (is_id(image) or workload.spec.stack or cause):
            cause = Cause.LOST_BUILD
            first = _LOST_BUILD.format(image=image)
        if cause is None:
            cause, first = explain_pull(member.detail, desired.unresolved)
        advice = [first]
        if any(reference.startswith(ALIAS_PREFIX) for reference in references):
            with contextlib.suppress(SkepError):
                if workload.engine and not await images.reaches_all(cluster, image, workload.engine):
                    how = "deploy the stack again" if workload.spec.stack else "apply with --resolve"
                    advice.append(f"some nodes get no copy from this host: to use a registry, {how}")
        return replace(member, detail="; ".join(filter(None, [member.detail, *advice])), cause=cause)

    async def _observe_on_any_manager(self, desired: Desired) -> Observed:
        """Observe the service, and try a second manager if the first fails. After that, the service is unknown."""
        workload = self.workload
        if workload.gone or (workload.engine is None and not workload.formed):
            return Observed()
        if workload.engine is None:
            elsewhere = await self._clusters.on_other_server(workload.cluster)
            why = elsewhere or self._clusters.in_other_swarm(workload.cluster)
            return Observed(silent=frozenset({EVERYTHING}), why=why, elsewhere=bool(elsewhere))
        try:
            return await self._observe_confirmed(workload.engine, desired)
        except (UnavailableError, NotFoundError, NotReadyError):
            self._clusters.doubt(workload.cluster)
        cohorts.leave()
        try:
            # This manager may be cut off from the leader, so try another one.
            engine = await self._clusters.manager(workload.cluster)
            self.workload = replace(workload, engine=engine)
            return await self._observe_confirmed(engine, desired)
        except (UnavailableError, NotFoundError, NotReadyError) as error:
            self._clusters.doubt(workload.cluster)
            return Observed(silent=frozenset({EVERYTHING}), why=str(error))

    async def _observe_confirmed(self, engine: Engine, desired: Desired) -> Observed:
        """Observe the service. If one that has run is missing, make sure that the manager is still of its Swarm."""
        observed = await self._observe(engine, desired)
        if self.workload.has_run and not observed.members:
            await self._clusters.confirm(self.workload.cluster, engine)
        return observed

    async def _observe(self, engine: Engine, desired: Desired) -> Observed:
        """Read the service and its tasks, and judge its release: healthy, failed, or in need of a canary."""
        workload = self.workload
        found = await self._find(engine, workload)
        if found is None:
            self.tasks = ()
            self.template = ""
            return Observed()
        found, tasks = await self._with_tasks(engine, found, desired)
        nodes = await self._needed_nodes(engine, workload.spec, found, tasks)
        interrupted = not workload.is_job and service_status.is_interrupted(found, tasks, nodes)
        needs_undo = not interrupted and await self._needs_undo(engine, found, tasks)
        self.tasks = tuple(tasks)
        self.template = found.template
        last = workload.last_complete
        in_old_mode = last is not None and service_spec.modes_differ(found.spec, workload.rendered[FORMAT])
        spec = last.spec if last and in_old_mode else workload.spec
        if "replicas" in workload.left(found, desired.fingerprint):
            spec = replace(spec, count=stack_service.replicas_of(found.spec))
        counted = service_status.counted(spec, found, tasks, nodes, self._clock.wall_s(), is_server=workload.is_server)
        renewed = self._wants_renewal(found, tasks, counted)
        member = self._member(workload, desired, found, counted, interrupted=interrupted, renewed=renewed)
        if new := self._unmonitored(found, tasks):
            running_s = self._elapsed_s("monitor", {t.id for t in new if t.runs})
            if member.running and running_s < service_spec.monitor_s(workload.spec):
                member = replace(member, health=Health.UNHEALTHY)
        if UNDONE_LABEL in found.labels:
            member = _as_undone(member, found.labels[UNDONE_LABEL], desired.fingerprint)
        # Hide the errors of an earlier release, unless Swarm has just rolled back to it.
        is_earlier = desired.fingerprint not in ("", member.fingerprint)
        is_lifted = UNDONE_LABEL in found.labels and service_spec.writes_to_data(workload.spec)  # see `handover.py`
        is_rolled_back = is_lifted or found.update_state.startswith("rollback")
        if is_earlier and (workload.is_asked_anew or not is_rolled_back):
            member = replace(member, detail="", trouble=None)
        self._expects_canary = (is_earlier or member.rolled_back) and self._needs_canary(desired, found, tasks)
        if self._expects_canary:
            member = replace(member, canary="started" if self._has_canary(desired) else "needed")
        # A failed release is reported after it has been undone.
        if needs_undo:
            member = replace(member, drift=(FAILED,), rolled_back=False)
        return Observed((member,))

    async def _with_tasks(self, engine: Engine, found: Service, desired: Desired) -> tuple[Service, Sequence[Task]]:
        """The service without its pins, its stop and the effects of drains in progress, and its tasks."""
        spec = self.pins.hidden(with_nodes_allowed(found.spec, await drained_nodes(engine, found)))
        spec = without_stop(spec, self.workload.spec.count)
        self._is_leaving = bool(excluded_nodes(found.spec))
        self._live = found, self._with_ends(await service_pages.tasks_of(engine, found))
        tasks = await self._explained(engine, service_status.current_run(*self._live))
        self.workload.exit_counts.observe(self.workload.spec.key, tasks)
        is_sent = self.workload.has_sent(desired.fingerprint)
        repair = start_races.repair_of(self.workload, found, tasks, self._clock.wall_s()) if is_sent else None
        self._has_raced = repair is not None
        tasks = start_races.overlooked(found, tasks, repair)
        state = "updating" if repair else service_status.update_state(self.workload.spec, found, tasks)
        self._observed = replace(found, spec=spec, update_state=state)
        return self._observed, await self._with_interruptions(engine, found, tasks)

    async def _needed_nodes(
        self, engine: Engine, spec: WorkloadSpec, found: Service, tasks: Sequence[Task]
    ) -> Sequence[Node]:
        """The Swarm's nodes, or none if neither the service's status nor an event depends on them."""
        if service_status.needs_nodes(spec, found, tasks) or service_status.has_new_exit(tasks, self._clock.wall_s()):
            return await service_pages.nodes_of(engine, found)
        return ()

    def _with_ends(self, tasks: Sequence[Task]) -> Sequence[Task]:
        """The tasks with the ends that skep has seen ahead of Swarm."""
        early_stops = self.workload.early_stops
        return early_stops.with_ends(tasks) if early_stops else tasks

    async def _with_interruptions(self, engine: Engine, found: Service, tasks: Sequence[Task]) -> Sequence[Task]:
        """Mark the tasks that a restart of Docker has ended. A recorded completion stands."""
        workload = self.workload
        if workload.engine_restarts is None or workload.completed_of or left_fields.is_scheduled(found.spec):
            return tasks
        return await workload.engine_restarts.marked(
            workload.cluster, engine, found, workload.spec.restart, tasks, is_awaited=workload.is_awaited
        )

    def _login(self, found: Service | None) -> Login:
        """The login to send with an update, or to create the service with."""
        return Login(None, {LOGIN_LABEL: self.workload.login} if self.workload.login else {})

    def _wants_renewal(self, found: Service, tasks: Sequence[Task], counts: TaskCounts) -> bool:
        """Whether the service needs an update for a changed registry login.

        `found` is as observed: without the constraints of a drain.
        """
        login = replace(self._login(found), is_urgent=counts.trouble.kind is NoteKind.IMAGE_PULL_FAILED)
        return wants_renewal(found, tasks, login) and (login.is_urgent or not self._is_leaving)

    def _own(self, found: Service) -> Service:
        """The service without the constraints of pins, drains and a stop."""
        spec = self.pins.hidden(without_drains(found).spec)
        return replace(found, spec=without_stop(spec, self.workload.spec.count))

    def would_replace_tasks(self, found: Service, fingerprint: str) -> bool:
        """Whether the workload's spec gives this service new containers."""
        own = self._own(found)
        spec = self.workload.spec_for(own, fingerprint)
        return replaces_tasks(own.spec, _merged_with_live(own.spec, spec, is_forced=False))

    async def _explained(self, engine: Engine, tasks: Sequence[Task]) -> Sequence[Task]:
        """Add the causes that Swarm does not report to the tasks' errors: a server's exit, and lack of memory."""
        workload = self.workload
        if workload.is_server:
            reason = partial(service_status.exit_reason, workload.spec)
            tasks = [replace(task, error=reason(task)) if task.state == "complete" else task for task in tasks]
        kills = workload.memory_kills
        limited = bool(workload.spec.resources.limit_memory_bytes)
        return await kills.explained(workload.cluster, engine, tasks, limited=limited) if kills else tasks

    async def _needs_undo(self, engine: Engine, found: Service, tasks: Sequence[Task]) -> bool:
        """Whether the release failed and can be undone. A paused rollback stays: neither version is known to work."""
        spec = self.workload.spec
        if spec.restart.once or UNDONE_LABEL in found.labels or left_fields.is_scheduled(found.spec):
            return False
        is_stopped = found.update_state == "paused" or service_undo.crashes_late(found, tasks, spec.updating)
        has_failed = (is_stopped and service_undo.is_failing(found, tasks)) or self._fails_to_start(found, tasks)
        return has_failed and await self._undo_target(engine, found, tasks) is not None

    def _elapsed_s(self, timer: str, state: object) -> float:
        return self._timers.elapsed_s(self.workload.spec.key, timer, state, self._clock.monotonic_s())

    def _lasts(self, fault: str, found: Service, *, holds: bool) -> bool:
        """Whether a fault has lasted too long. An update of the service gives Swarm that time again."""
        return self._elapsed_s(fault, holds and (found.version,)) >= CATCH_UP_S

    def _stays_miscounted(self) -> bool:
        """Whether Swarm has kept the wrong number of tasks for CATCH_UP_S."""
        assert self._live is not None
        live, tasks = self._live
        return self._lasts(MISCOUNTED, live, holds=service_status.is_miscounted(self.workload.spec, live, tasks))

    def _is_incomplete(self, found: Service) -> bool:
        """Whether the service has another template or Mode than the last fully rolled-out revision."""
        last = self.workload.last_complete
        return last is not None and (
            service_spec.modes_differ(found.spec, last.rendered[FORMAT])
            or any(path.startswith("TaskTemplate") for path in last.changed(self._own(found), ""))
        )

    def _unmonitored(self, found: Service, tasks: Sequence[Task]) -> Sequence[Task]:
        """The new tasks that skep monitors because Swarm does not: after a change of Mode, or from 0 replicas."""
        if service_spec.tolerates_failures(self.workload.spec.updating) or not self._is_incomplete(found):
            return ()
        new = service_undo.unmonitored(found, tasks, self.workload.accepted_s)
        return [t for t in new if t.state != "complete" or not self.workload.spec.restart.may_complete]

    def _fails_to_start(self, found: Service, tasks: Sequence[Task]) -> bool:
        return service_undo.fails_to_start(found, tasks, self._unmonitored(found, tasks))

    async def _undo_target(self, engine: Engine, found: Service, tasks: Sequence[Task]) -> JsonObject | None:
        """The spec to restore. Swarm's own copy comes first: it matches the old replicas exactly, so none restarts."""
        known = {template: without_bar(spec) for template, spec in (await engine.earlier_specs(found.id)).items()}
        last = self.workload.last_complete
        if last is not None and self._is_incomplete(found):
            own = self._own(found)
            spec = _merged_with_live(own.spec, last.spec_for(own, ""), is_forced=False)
            if service_spec.modes_differ(found.spec, spec) or found.labels.get(SERVED_LABEL) not in known:
                return spec
        return known.get(service_undo.template_before(found, tasks, known))

    async def _find(self, engine: Engine, workload: ServiceWorkload) -> Service | None:
        """The service that the workload owns, inherits or may adopt. The same request refreshes `_canary`."""
        names = [workload.spec.name, service_spec.canary_name(workload.spec.name)]
        named, canary = map((await service_pages.services_of(engine, workload.spec.name, canary=True)).get, names)
        self._canary = canary if canary and workload.owner.is_of_this_name(canary) else None
        if named is None or workload.adopt or workload.owner.owns(named):
            return named
        return named if await workload.owner.inherits(named, engine) else None

    def _changed(self, found: Service, fingerprint: str) -> tuple[str, ...]:
        """Return the paths at which the service differs from the spec. The result is cached between reconciles."""
        workload = self.workload
        wanted = (fingerprint, workload.spec, workload.rendered, workload.drops_grace, workload.released)
        inputs = (found.spec, found.labels, *wanted)
        return self._results.of(workload.spec.key, "changed", inputs, lambda: workload.changed(found, fingerprint))

    def _member(
        self,
        workload: ServiceWorkload,
        desired: Desired,
        found: Service,
        counted: TaskCounts,
        *,
        interrupted: bool,
        renewed: bool,
    ) -> Member:
        """Describe the service for the planner. Its `drift` has the differing paths, and then the needed repairs."""
        # A service with an earlier uid counts as outdated, so that it gets the current uid.
        is_of_now = found.labels.get(UID_LABEL, workload.owner.uid) == workload.owner.uid
        applied = found.labels.get(FINGERPRINT_LABEL, "") if is_of_now else ""
        undone = found.update_state in service_status.UNDONE and not interrupted
        busy = is_updating(found)
        healthy = counted.is_through and not undone and not busy
        changed = self._changed(found, desired.fingerprint) if workload.rendered else ()
        if workload.rendered and service_spec.modes_differ(found.spec, workload.rendered[FORMAT]):
            changed = ("Mode", *changed)
        repairs = {
            INTERRUPTED: interrupted,
            MOVED: counted.stranded,
            DOUBLED: self._lasts(DOUBLED, found, holds=counted.doubled and not busy),
            MISCOUNTED: self._stays_miscounted(),
            STALE_CANARY: self._canary is not None and applied == desired.fingerprint,
            RENEWED: renewed,
        }
        return Member(
            id=found.id,
            slot=SLOT,
            fingerprint=applied,
            life=Life.RUNNING,
            health=Health.HEALTHY if healthy else Health.UNHEALTHY,
            source=workload.cluster,
            created_s=found.created_s,
            spec_ms=spec_ms_of(found.labels),
            drift=(*changed, *(repair for repair, is_needed in repairs.items() if is_needed)),
            rolled_back=undone,
            running=counted.running,
            wanted=counted.wanted,
            updated=counted.updated,
            foreign=not workload.owner.owns(found),
            completed=counted.completed,
            failed=counted.failed,
            detail=counted.trouble.text or (found.update_message if undone else ""),
            trouble=counted.trouble.kind,
            cause=counted.trouble.cause,
            crash=counted.crash,
            exits=counted.exits,
            server_exit=counted.server_exit,
            recovered=counted.trouble.is_over,
        )

    async def create(self, desired: Desired, entry: Entry, advance: Advance) -> None:
        workload, _ = self._ready()
        spec = service_spec.labelled(workload.rendered[FORMAT], workload.owner.uid, entry.fingerprint, workload.spec_ms)
        await self._create(with_platforms({}, spec, workload.platforms), advance)

    async def _create(self, spec: JsonObject, advance: Advance) -> None:
        """Create the service. If it writes data, first wait until the containers of a removed one have stopped."""
        workload, engine = self._ready()
        login = self._login(None)
        await advance(Phase.PROVISION)
        if service_spec.writes_to_data(workload.spec):
            await until_stopped(engine, workload.spec.name, self._clock)
        try:
            labelled = {**spec, "Labels": {**object_at(spec, "Labels"), **login.marks}}
            await engine.create_service(self.pins.on_new(workload.with_restart(labelled)), login.value)
        except ConflictError as error:
            if await self._find(engine, workload) is None:
                named = await service_named(engine, workload.spec.name)
                raise RejectedError(self._conflict(named) if named else str(error)) from None

    def _conflict(self, service: Service) -> str:
        """The error for a service name that is already taken (W25)."""
        whose = "that skep did not create"
        owner = self.workload.owner
        if owner.is_of_this_name(service):
            whose = f"that is managed by another running skep with the controller name {owner.controller}"
        return NAME_CONFLICT(
            why=f"cluster {self.workload.cluster} has a service {service.name} {whose}; "
            "remove it, choose another name, or take it over with --adopt"
        )

    async def start(self, desired: Desired, member: Member) -> None:
        raise BugError("a service is started by an update")

    async def stop(self, desired: Desired, member: Member) -> None:
        """Send a user's stop to the service.

        Change nothing else of the live spec, so that a stop needs no image, secret or volume.
        """
        engine = self.workload.engine
        assert engine is not None

        async def send(found: Service) -> None:
            tasks = await engine.tasks({"service": [found.id]})
            await self._end_request_hold(found)
            if self._needs_stop(found, tasks):
                labels = {name: text for name, text in found.labels.items() if name not in (UNDONE_LABEL, SERVED_LABEL)}
                await send_update(
                    engine, found, with_stop({**found.spec, "Labels": labels}), may_rerun=True, tasks=tasks
                )
                if early_stops := self.workload.early_stops:
                    await early_stops.signal(self.workload.cluster, engine, found, tasks)

        await self._on_newest(engine, send)

    async def _end_request_hold(self, found: Service | None) -> None:
        """Let no more visitors wait for a service that is being stopped or removed."""
        if found and self.workload.request_holds:
            await self.workload.request_holds.end(self.workload.cluster, found)

    async def update(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        if HANDOVER in member.drift:
            _, engine = self._ready()
            await advance(Phase.BEGUN)
            await self._on_newest(engine, partial(self._repair_handover, member.detail))
        elif RACED in member.drift:
            _, engine = self._ready()
            await self._on_newest(engine, partial(self._repair_race, advance))
        else:
            await self._update(desired, member, entry, advance)

    async def _repair_handover(self, why: str, found: Service) -> None:
        self._require_fills(found.spec)
        await handover.repair(self._ready()[1], found, why)

    def _require_fills(self, spec: JsonObject) -> None:
        """Raise NotReadyError if this spec would start a service that a fill has stopped, without its files."""
        if volume := lacking_volume(spec, self.fills()):
            raise NotReadyError(f"it must not start without its files, which skep moves into volume {volume}")

    async def _repair_race(self, advance: Advance, found: Service) -> None:
        """Continue after a start that Docker has failed by chance. Raises NotReadyError until that is safe."""
        workload, engine = self._ready()
        tasks = await self._explained(engine, await engine.tasks({"service": [found.id]}))
        repair = start_races.repair_of(workload, found, tasks, self._clock.wall_s())
        if repair is None:
            return
        start_races.await_swarm(workload, found, tasks, repair, partial(self._elapsed_s, "race"))
        spec = start_races.repaired_spec(workload, found, repair)
        self._require_fills(spec)
        await advance(Phase.BEGUN)
        await handover.make_way(engine, found, tasks, spec, may_rerun=True)
        await send_update(engine, found, spec, may_rerun=True, tasks=tasks)

    async def _update(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        """Release a new template or repair drift. A failed release is undone first, and a canary may come next."""
        if FAILED in member.drift and entry.reason is Reason.DRIFTED:
            await self._undo(advance)
            return
        if entry.reason is Reason.OUTDATED and not self.workload.spec.restart.once:
            await self._undo(advance)
        is_failed = bool(member.failed) and member.fingerprint == desired.fingerprint
        # Repairing drift does not run a failed job again (W54).
        is_retry = MOVED in member.drift or (is_failed and entry.reason is Reason.OUTDATED) or revives(desired, member)
        if entry.reason is Reason.OUTDATED and not await self._passes_canary(desired):
            return
        await self._apply(desired.fingerprint, advance, is_retry, entry.reason)

    def _needs_canary(self, desired: Desired, found: Service, tasks: Sequence[Task]) -> bool:
        workload = self.workload
        if not workload.rendered or not any(t.runs for t in tasks):
            return False
        changed = workload.changed(self._own(found), desired.fingerprint)
        recreates = service_spec.modes_differ(found.spec, workload.rendered[FORMAT])
        return service_spec.needs_canary(workload.spec, changed, recreates=recreates)

    def _has_canary(self, desired: Desired) -> bool:
        return self._canary is not None and self._canary.labels.get(FINGERPRINT_LABEL) == desired.fingerprint

    async def _passes_canary(self, desired: Desired) -> bool:
        """Test the release on a canary if it needs one, and mark a failure on the service.

        Raises NotReadyError until the result is known. The update is then retried, so a newer spec never has to wait.
        """
        workload, engine = self._ready()
        found = await self._find(engine, workload)
        if found is None:
            return True
        tasks = await engine.tasks({"service": [found.id]})
        if not self._needs_canary(desired, found, tasks):
            return True
        spec = workload.spec_for(self._own(found), desired.fingerprint)
        recreates = service_spec.modes_differ(found.spec, spec)
        if not (error := await self._canary_error(desired, spec, recreates)):
            return True
        before = await self._undo_target(engine, found, tasks) if found.update_state == "updating" else None
        failed = _merged_with_live(found.spec, spec, is_forced=False, served=self._served(found, tasks))
        await self._remove_canary(engine)
        undone = service_undo.undo_spec(failed, before or found.spec, error, stops_first=False)
        pinned_again = await self._pinned_again(found, undone)
        await send_update(engine, found, pinned_again, self._login(found), may_rerun=True, tasks=tasks)
        return False

    async def _canary_error(self, desired: Desired, spec: JsonObject, recreates: bool) -> str:
        """Start or check the canary. Returns its error, or "" if the release may go ahead.

        Raises NotReadyError while it is being watched.
        """
        workload, engine = self._ready()
        if not self._has_canary(desired):
            await self._remove_canary(engine)
            await engine.create_service(self.pins.on_new(service_canary.spec_of(spec)))
        tasks = await engine.tasks({"service": [self._canary.id]}) if self._canary else ()
        tasks = start_races.overlooked(self._canary, tasks) if self._canary else ()
        for task in await self._explained(engine, tasks):
            if (error := service_canary.verdict(workload.spec, task, recreates=recreates)) is not None:
                await self._read_canary_log([task] if error else [])
                return error
        starting_id = self._canary.id if self._canary and not any(task.runs for task in tasks) else ""
        starting_s = self._elapsed_s("canary start", starting_id)
        if 0 < desired.limits.progress_s <= starting_s:
            state = tasks[-1].state if tasks else "missing"
            await self._read_canary_log(tasks[-1:])
            return f"the canary did not start within {desired.limits.progress_s:g} s: its task is {state}"
        monitor_s = service_spec.monitor_s(workload.spec)
        if self._elapsed_s("canary", {t.id for t in tasks if t.runs}) < monitor_s:
            name = service_spec.canary_name(workload.spec.name)
            raise NotReadyError(f"testing the release: service {name} must run for {monitor_s:g} s")
        return ""

    async def _read_canary_log(self, failed: Sequence[Task]) -> None:
        if self._keep_log and failed:
            workload, engine = self._ready()
            node = next((node for node in await engine.nodes() if node.id == failed[0].node_id), None)
            await self._keep_log(workload.spec.name, workload.cluster, failed[0], node)

    async def discard_canary(self) -> None:
        """Remove the canary of a workload that is held, deleted or freed. It may be newer than the last observation."""
        workload = self.workload
        if workload.engine is not None and (self._canary or self._expects_canary):
            canary = await service_named(workload.engine, service_spec.canary_name(workload.spec.name))
            if canary is not None and workload.owner.owns(canary):
                await workload.engine.remove_service(canary.id)

    async def _remove_canary(self, engine: Engine) -> None:
        if self._canary is not None:
            await engine.remove_service(self._canary.id)
            self._canary = None

    def _served(self, found: Service, tasks: Sequence[Task]) -> str:
        """The value for SERVED_LABEL. Empty for a template that neither Swarm nor skep has finished monitoring."""
        is_unproven = not found.update_state and self._is_incomplete(found)
        return "" if is_unproven else service_undo.template_serving(found, tasks)

    async def _undo(self, advance: Advance) -> None:
        """Undo a failed or stalled release. Waits for the old replicas, because the next release may fail too."""
        _, engine = self._ready()
        found = await self._find(engine, self.workload)
        tasks = await engine.tasks({"service": [found.id]}) if found else ()
        if found is None or left_fields.is_scheduled(found.spec) or is_stopped(found.spec):
            return
        tasks = start_races.overlooked(found, tasks)
        await advance(Phase.BEGUN)
        is_stalled = service_undo.is_stalled(found, tasks)
        is_broken = is_stalled or service_undo.is_failing(found, tasks) or self._fails_to_start(found, tasks)
        needs_undo = is_broken and UNDONE_LABEL not in found.labels
        before = await self._undo_target(engine, found, tasks) if needs_undo else None
        if before:
            explained = await self._explained(engine, tasks)
            counted = service_status.counted(self.workload.spec, found, explained, (), self._clock.wall_s())
            why = counted.trouble.text or found.update_message
            stops_first = not service_undo.serves_in_part(found, tasks)
            spec = service_undo.undo_spec(found.spec, before, why, stops_first=stops_first, one_by_one=is_stalled)
            with contextlib.suppress(ConflictError):
                await self._send(found, tasks, await self._pinned_again(found, spec), advance)
        await service_undo.until_restored(engine, found, self._clock)

    async def _apply(
        self, fingerprint: str, advance: Advance, is_retry: bool = False, reason: Reason = Reason.OUTDATED
    ) -> None:
        """Send the complete spec."""
        _, engine = self._ready()
        await self._on_newest(engine, lambda found: self._apply_to(found, fingerprint, advance, is_retry, reason))

    async def _on_newest(self, engine: Engine, send: Callable[[Service], Awaitable[None]]) -> None:
        """Read the service and call `send`. Start over after a version conflict."""
        workload = self.workload
        for _ in range(TRIES):
            found = await self._find(engine, workload)
            if found is None:
                return
            try:
                await send(found)
            except ConflictError:
                await self._clock.sleep(0.05 + 0.1 * self._rng.random())
                continue
            return
        raise UnavailableError(f"service {workload.spec.name} changed {TRIES} times while it was being updated")

    async def _apply_to(
        self, found: Service, fingerprint: str, advance: Advance, is_retry: bool, reason: Reason
    ) -> None:
        """Send the spec as an update of the service `found`. Raises ConflictError if that is no longer current."""
        workload, engine = self._ready()
        await self._remove_canary(engine)
        drained = await drained_nodes(engine, found)
        own = self._own(found)
        spec = workload.spec_for(own, fingerprint)
        changed = workload.changed(own, fingerprint)
        is_same = not any(path.startswith("TaskTemplate") for path in changed)
        tasks = await engine.tasks({"service": [found.id]})
        is_forced = is_retry or bool(self._request(found, tasks)) or (is_same and service_undo.is_mixed(found, tasks))
        merged = workload.with_restart(_merged_with_live(own.spec, spec, is_forced, self._served(found, tasks)))
        await advance(Phase.BEGUN)
        merged = await self._pinned(found, merged, replaces=replaces_tasks(found.spec, merged))
        await self._send(
            found, tasks, with_nodes_excluded(merged, drained, halt=halts_on_failure(found.spec)), advance, reason
        )

    async def _pinned(self, found: Service, spec: JsonObject, *, replaces: bool) -> JsonObject:
        """The spec of an update with its pins. `replaces`: the update creates new tasks anyway.

        Swarm's rollback restores the previous spec, so a new pin must be in that one too. It is sent ahead, and
        ConflictError makes the caller read the service again.
        """
        workload, engine = self._ready()
        spec = self.pins.on_update(spec, found.spec, replaces=replaces)
        ahead = with_pins(found.spec, pins_of(spec))
        must_send_ahead = ahead != found.spec and replaces and not workload.spec.restart.once
        if must_send_ahead and await send_update(engine, found, ahead):
            raise ConflictError(f"service {found.name} has been pinned")
        return spec

    async def _pinned_again(self, found: Service, earlier: JsonObject) -> JsonObject:
        """An earlier spec with today's pins, and those of the volumes that the failed release has dropped."""
        _, engine = self._ready()
        dropped = set(local_volumes(earlier)).difference(local_volumes(found.spec))
        nodes = await engine.nodes() if dropped and can_be_gathered(earlier) else ()
        labelled = [volume for node in nodes for volume in volumes_on(node)]
        return with_pins(earlier, [*pins_of(found.spec), *dropped.intersection(labelled)])

    async def _send(
        self,
        found: Service,
        tasks: Sequence[Task],
        spec: JsonObject,
        advance: Advance,
        reason: Reason = Reason.OUTDATED,
    ) -> None:
        """Update the service, or recreate it if its Mode changes. Only the user's request may run a job again."""
        workload, engine = self._ready()
        self._require_fills(spec)
        is_repair = reason is Reason.DRIFTED and not workload.is_asked_anew
        trouble = service_status.counted(workload.spec, found, tasks, (), self._clock.wall_s()).trouble
        login = replace(self._login(found), is_urgent=trouble.kind is NoteKind.IMAGE_PULL_FAILED)
        spec = left_fields.unscheduled(spec, found.spec, workload.rendered[FORMAT])
        is_unfinished = workload.spec.restart.policy != "none" and any(task.interrupted for task in self.tasks)
        is_server = not (workload.is_job or is_job(found.spec) or has_completed(found, tasks))
        may_rerun = is_server or is_unfinished or not is_repair
        if workload.request_holds and workload.spec.stack:
            options = workload.spec.stack.options
            await workload.request_holds.before_update(workload.cluster, found, tasks, spec, options)
        await handover.make_way(engine, found, self._with_ends(tasks), spec, may_rerun=may_rerun)
        try:
            is_sent = await send_update(engine, found, spec, login, may_rerun=may_rerun, tasks=tasks)
        except RecreateRequiredError:
            if not self._may_remove(found):
                raise
            await send_removal(engine, found, self._clock)
            await self._create(with_nodes_allowed(spec, excluded_nodes(spec)), advance)
            return
        except RejectedError as error:
            if workload.is_job or not handover.is_waiting(found):
                raise
            await handover.give_up(engine, found, HiddenValues.of(workload.spec).removed_from(str(error)))
            return
        if is_sent and is_repair and workload.returning_drift:
            undone = stack_service.field_views(stack_service.differences(found.spec, spec, {}))
            generation = workload.owner.generation
            now_s = self._clock.monotonic_s()
            workload.returning_drift.repaired(workload.spec.key, generation, undone, now_s)
        if is_sent and replaces_tasks(found.spec, spec):
            await self._signal_replaced(found, tasks)

    async def _signal_replaced(self, found: Service, tasks: Sequence[Task]) -> None:
        """Let the old containers of a held service shut down during Swarm's pause, once no request can reach them."""
        workload, engine = self._ready()
        holds = workload.request_holds
        if not (workload.early_stops and holds and holds.is_holding(found.name)):
            return

        async def is_due(task: Task) -> bool:
            if not await holds.until_withdrawn(found.name):
                return False
            listed = await engine.tasks({"service": [found.id]})
            return any(one.id == task.id and one.desired_state not in WANTED_STATES for one in listed)

        if sum(task.runs for task in tasks) == 1:
            await workload.early_stops.signal(workload.cluster, engine, found, tasks, is_due)

    def _may_remove(self, found: Service) -> bool:
        """Whether the service may be removed to change its Mode. Adoption never removes a service."""
        return self.workload.owner.owns(found)

    async def adopt(self, desired: Desired, member: Member, advance: Advance) -> None:
        """Take over a service. An inherited service only gets new labels; any other gets the spec."""
        workload, engine = self._ready()
        found = await self._find(engine, workload)
        if found is None or not await workload.owner.inherits(found, engine):
            await self._apply(desired.fingerprint, advance)
            return
        await advance(Phase.BEGUN)
        spec = taken_over(found, workload.rendered, workload.owner.uid, desired.fingerprint)
        await send_update(engine, found, spec, self._login(found), may_rerun=True)

    async def remove(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        workload = self.workload
        if workload.engine is None:
            raise NotReadyError(f"cluster {workload.cluster} is unreachable")
        await advance(Phase.DESTROYED)
        await self._remove_canary(workload.engine)
        await self._end_request_hold(self._observed)
        job = await service_named(workload.engine, workload.spec.name) if workload.spec.restart.once else None
        if job and job.id == member.id:
            await send_removal(workload.engine, job, self._clock)
        else:
            await workload.engine.remove_service(member.id)
        await until_stopped(workload.engine, workload.spec.name, self._clock)

    def _ready(self) -> tuple[ServiceWorkload, Engine]:
        """Return the workload and its manager. Raises NotReadyError without a manager or a rendered spec."""
        workload = self.workload
        if workload.engine is None or not workload.rendered:
            raise NotReadyError(f"cluster {workload.cluster} is unreachable")
        return workload, workload.engine


def revives(desired: Desired, member: Member) -> bool:
    """Whether an update starts an exited server. An unchanged deploy must not: it may be a migration after all."""
    return bool(member.server_exit) and member.fingerprint not in ("", desired.fingerprint)


def is_reached(actuator: Actuator) -> bool:
    """Whether the actuator belongs to a reachable Swarm."""
    return isinstance(actuator, ServiceActuator) and actuator.workload.engine is not None


async def service_named(engine: Engine, name: str) -> Service | None:
    """The service with this name, regardless of its owner."""
    return (await service_pages.services_of(engine, name)).get(name)


async def until_stopped(engine: Engine, name: str, clock: Clock) -> None:
    """Wait until the containers of a removed service have stopped, which can take up to StopGrace."""
    while await is_stopping(engine, name):
        await clock.sleep(STOPPING_POLL_S)


async def is_stopping(engine: Engine, name: str) -> bool:
    """Whether containers of a removed service still run. Tasks of a new service with the same name are ignored."""
    named = await service_named(engine, name)
    tasks = await engine.tasks({"name": [f"{name}."]})
    left = [t for t in tasks if named is None or t.service_id != named.id]
    return bool(left and service_status.running_on(left, await engine.nodes()))


async def drained_nodes(engine: Engine, service: Service) -> frozenset[str]:
    """The nodes that the service avoids for a drain in progress. Constraints left by other drains are drift."""
    nodes = excluded_nodes(service.spec)
    listed = await service_pages.nodes_of(engine, service) if nodes else ()
    return frozenset(n.id for n in listed if n.id in nodes and n.availability != "active")


def without_drains(service: Service) -> Service:
    """The service without the temporary constraints that move its replicas off a node."""
    return replace(service, spec=with_nodes_allowed(service.spec, excluded_nodes(service.spec)))


def _as_undone(member: Member, why: str, fingerprint: str) -> Member:
    """Mark the member of an undone release as failed. Its differences count only against a newer spec."""
    restarting = tuple(path for path in member.drift if path == "Mode" or path.startswith("TaskTemplate"))
    return replace(
        member,
        health=Health.UNHEALTHY,
        rolled_back=True,
        drift=() if member.fingerprint == fingerprint else restarting,
        updated=0,
        detail=why,
        trouble=NoteKind.IMAGE_PULL_FAILED if is_failed_pull(why) else None,
    )


def _merged_with_live(live: JsonObject, ours: JsonObject, is_forced: bool, served: str = "") -> JsonObject:
    """Merge our spec with the live service's other labels and its ForceUpdate counter.

    `is_forced` raises the counter, which replaces all tasks. `served` is the template that all replicas run.
    """
    template = object_at(ours, "TaskTemplate")
    force = value_at(live, "TaskTemplate", "ForceUpdate") or 0
    if is_forced and isinstance(force, int):
        force += 1
    labels = service_spec.merged_labels(live.get("Labels"), ours["Labels"])
    labels.pop(UNDONE_LABEL, None)
    if served:
        labels[SERVED_LABEL] = served
    return {**ours, "Labels": labels, "TaskTemplate": {**template, "ForceUpdate": force}}
