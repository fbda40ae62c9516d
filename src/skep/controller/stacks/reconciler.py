"""Reconciles stacks: prepares the cluster, writes and deletes workloads, and rolls back a failed deploy.

A stack needs no ledger of actions in flight. Each step is a single write, and each workload records the generation of
the stack that wrote it. After a crash, the next plan therefore contains exactly the remaining steps.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from weakref import WeakValueDictionary

from skep.concurrent_writes import finish_all
from skep.controller.admission.preview import change_of
from skep.controller.loop import cohorts
from skep.controller.loop.reconciler import AUTHOR, ReconcileResult, backup_block
from skep.controller.off_loop import compute_off_loop
from skep.controller.stacks.cluster import StackClusters
from skep.controller.stacks.database_starts import DatabaseStarts, IsClosed
from skep.controller.stacks.failed_releases import asks_for_rollback, obstacle_of, release_of, serving_spec
from skep.controller.stacks.reruns import reruns_of, waiting_for_reruns
from skep.controller.stacks.rollbacks import restored
from skep.controller.stacks.trials import Trials
from skep.controller.stacks.views import deploy_view, with_services
from skep.controller.state.events import EventLog
from skep.controller.state.records import RecordRepository
from skep.controller.state.revisions import attribution, is_automatic, paused_by, stopped_by
from skep.controller.state.specs import Author, SpecCatalog
from skep.controller.state.stack_history import (
    adopts,
    current_deploy,
    differs,
    good_releases,
    resolves_tags,
    stack_of,
)
from skep.controller.state.stack_workloads import OwnedWorkloads, wanted_workloads, workload_key
from skep.controller.status.replica_views import Now
from skep.controller.status.views import key_view
from skep.controller.volume_backups.undone_jobs import UndoneJobs
from skep.controller.workloads.swarm.group_readiness import has_unsettled_template
from skep.model.docker.engine import KILLED_CODE, Task
from skep.model.errors import ConflictError, NotReadyError, RefusedError, SkepError, StaleTermError, UnavailableError
from skep.model.lifecycle import Stop
from skep.model.phrases import UNDONE
from skep.model.spec import Key, StackSpec, WorkloadSpec
from skep.model.stack import awaited_jobs
from skep.model.stack_backups.stack_transfers import StackTransferRecord
from skep.model.state import Condition, Deploy, Record, ServiceImage
from skep.model.unsaved import Fill
from skep.model.views.views import KeyView
from skep.planner.stacks.before_release import saved_note, settles_data
from skep.planner.stacks.deploy import (
    DEPLOY_FAILED,
    OPEN,
    UP,
    ClusterFacts,
    Gated,
    ServiceFacts,
    ServiceState,
    StackFacts,
    StackPlan,
    deployed_elsewhere,
    new_events,
    plan_stack,
    redeploy_reasons,
    removal_block,
)
from skep.planner.stacks.on_engine import with_restart
from skep.planner.stacks.stops import next_stops
from skep.planner.unsaved.fills import failed_fills
from skep.ports import Clock
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument, StackOwner

POLL_S = 1.0
"""Interval of reconciles during a deploy or deletion. No event reports that a service has stayed up long enough."""

# These two set the pause between the reconciles of a large stack. Each service wakes its stack, whose reconcile reads
# all services. A pause in proportion keeps a deploy's work from growing with their square.
SERVICES_PER_S = 500
UNPACED_SERVICES = 10

WRITES_AT_ONCE = 10
"""The workloads that are written concurrently, so that the store can commit them together."""

CLUSTER_AGE_S = 10.0
"""The time after which a prepared cluster is checked again. Every change of a workload wakes its stack."""

Gate = Callable[[SpecDocument, str], Awaitable[Gated]]
"""Advances the work that precedes a stack's deploy on a cluster. It may update the stored deploy.

It is polled once the networks, configs and secrets exist, until the first workload is written or the deploy fails.
"""

Removal = Callable[[SpecDocument, str], Awaitable[str]]
"""Removes more of a deleted stack from a cluster, after its services and objects. Returns the reason to retry."""


@dataclass(frozen=True, slots=True)
class WorkloadAccess:
    """The parts of the workload controller that stacks use.

    changed: wakes a workload after a write.
    keep_last_failure: saves the output of its failed container, before a rollback removes it.
    check_rollback: the faults of a stack's stored rollback. Raises NotReadyError while its cluster is unreachable.
    rollback_obstacle: why skep must not start the rollback to a spec by itself, or "". It raises likewise.
    transfers: the backups and restores of a stack, by its name.
    tasks: those of a Swarm service, as last observed.
    fills: those of all clusters.
    """

    views: Callable[[Sequence[SpecDocument]], Awaitable[Sequence[KeyView]]]
    changed: Callable[[Key], None]
    keep_last_failure: Callable[[str], Awaitable[None]]
    check_rollback: Callable[[SpecDocument], Awaitable[str]]
    rollback_obstacle: Callable[[SpecDocument, StackSpec, Deploy], Awaitable[str]]
    transfers: Callable[[str], StackTransferRecord]
    tasks: Callable[[Key], Sequence[Task]]
    undone_jobs: UndoneJobs
    is_closed: IsClosed
    fills: Callable[[], Sequence[Fill]]


@dataclass(slots=True)
class _ClusterCheck:
    """The last check of a stack's cluster. `collected`: no unused object is left."""

    generation: int
    cluster: str
    facts: ClusterFacts
    at_s: float
    collected: bool = False


def _runs_with_deploy(spec: WorkloadSpec) -> bool:
    """Whether the service is a one-shot that the deploy starts. A scheduler starts one without replicas."""
    return with_restart(spec).restart.is_one_shot and (bool(spec.count) or spec.mode == "global")


def _unless_changed(known: Stop | None, following: Stop | None, stored: Stop | None) -> Stop | None:
    """Return the `following` stop, unless the stored one is no longer the `known` one: a user's newer request wins."""
    return following if stored == known else stored


def _conditions_of(document: SpecDocument, record: Record) -> tuple[Condition, ...]:
    """Return the stored conditions, if they are of the stack's newest generation."""
    return record.conditions if record.observed_generation == document.generation else ()


def _is_untried(workload: SpecDocument, record: Record, *, is_awaited: bool) -> bool:
    """Whether the workload is stopped, and its newest template has never run, or has yet to run again.

    A job that `is_awaited` must have run to its end.
    """
    if workload.fault or not stopped_by(workload):
        return False
    if is_awaited and not record.ledger.completed:
        return True
    awaits_rerun = workload.restarted is not None and workload.restarted.reruns_after(record.settled)
    return awaits_rerun or not record.settled or has_unsettled_template(workload, record)


def _was_killed(tasks: Sequence[Task], stack: SpecDocument) -> bool:
    """Whether a task from before the stack's newest deploy has since outlasted its grace period."""
    killed = (task for task in tasks if task.state == "shutdown" and task.exit_code == KILLED_CODE)
    return any(task.created_s < stack.history[0].when_s <= task.since_s for task in killed)


class StackReconciler:
    """Reconciles stacks and reports their status.

    `lingers` says why a deleted stack must stay although nothing is left of it, or returns "".
    """

    def __init__(
        self,
        catalog: SpecCatalog,
        records: RecordRepository,
        event_log: EventLog,
        clusters: StackClusters,
        workloads: WorkloadAccess,
        trials: Trials,
        clock: Clock,
        rng: random.Random,
        lingers: Callable[[Key], str] = lambda key: "",
        gates: Sequence[Gate] = (),
        removals: Sequence[Removal] = (),
    ) -> None:
        self._catalog = catalog
        self._records = records
        self._event_log = event_log
        self._lingers = lingers
        self._clusters = clusters
        self._workloads = workloads
        self._trials = trials
        self._databases = DatabaseStarts(workloads.is_closed)
        self._clock = clock
        self._rng = rng
        self.owned = OwnedWorkloads(catalog)
        self._checks: dict[Key, _ClusterCheck] = {}
        self._gates = gates
        self._removals = removals
        self._gated: dict[Key, tuple[int, Gated]] = {}
        self._errors: dict[Key, str] = {}
        self._locks: WeakValueDictionary[Key, asyncio.Lock] = WeakValueDictionary()

    async def reconcile(self, key: Key) -> ReconcileResult:
        """Reconcile the stack once. A shared listing only decides whether the cluster needs a closer look."""
        cohort = cohorts.current()
        cohorts.leave()
        try:
            result = await self._reconcile(key, cohort)
        except StaleTermError:
            raise
        except ConflictError:  # a user changed the stack or a workload meanwhile
            result = ReconcileResult(POLL_S)
        except SkepError as error:
            self._errors[key] = str(error)
            self._gated.pop(key, None)
            await self._event_log.flush()
            raise
        self._errors.pop(key, None)
        await self._event_log.flush()
        return result

    async def _reconcile(self, key: Key, cohort: cohorts.Cohort | None) -> ReconcileResult:
        """Check the cluster, pass the gates, plan the deploy, act on the plan, and store the conditions."""
        document = await self._catalog.get(key)
        if document is None:
            await self.free_workloads(key)
            await self._forget(key)
            return ReconcileResult(over=True)
        if document.fault:
            raise RefusedError(document.fault)
        record = await self._records.read(key)
        await self._event_log.flush()  # the request's events must not wait for a slow cluster
        check = await self._check_cluster(document, record, cohort)
        document = await self._check_rollback(document, check)
        record = await self._with_cluster(document, record, check)
        document = await self._clear_data_note(document)
        document = await self._pass_gates(document, record, check)
        document = await self._choose_reruns(document)
        facts = await self._facts(document, record, check.cluster, check.facts)
        has_services = facts.services or (facts.prune and facts.cluster.unmanaged)
        if document.removed and not (has_services or facts.cluster.hold):
            hold = await self._remove_remains(document, check.cluster, record) or self._lingers(key)
            if not hold:
                return await self._finish_deletion(document)
            facts = replace(facts, cluster=ClusterFacts(hold))
        if await self._advance_stops(document, facts):
            return ReconcileResult(0.0)
        facts = replace(facts, closed_databases=await self._databases.look(document, check.cluster, facts))
        plan = await compute_off_loop([document.spec], partial(plan_stack, facts, self._clock.wall_s()))
        if not facts.succeeded and (plan.failure or plan.ready):
            await self._mark_failed_services(document, plan)
        document = await self._note_late_failures(document, check.cluster, plan)
        if plan.failure and not (deploy := current_deploy(document)).failed:
            deploy = replace(deploy, failed=True, blameless=plan.is_blameless, cannot_undo=facts.cannot_undo)
            document = await self._catalog.set_deploy(document, deploy, self._records.term)
        may_roll_back = plan.failure and not (deployed_elsewhere(facts) or facts.awaits_start or facts.gated.failure)
        if may_roll_back and await self._roll_back(document, facts, plan.failure):
            return ReconcileResult(0.0)
        if plan.failure and await self._restore_specs(document, facts, plan):
            return ReconcileResult(0.0)
        await self._act(document, check, plan)
        if plan.ready and not facts.awaits_start:
            record = await self._finish_deploy(document, record, check, facts, plan)
        await self._records.write(replace(record, observed_generation=document.generation, conditions=plan.conditions))
        for event in new_events(facts, plan):
            self._event_log.report(key, event.reason, event.message)
        pause_s = max(0, len(facts.services) - UNPACED_SERVICES) / SERVICES_PER_S
        return ReconcileResult(self._schedule(key, facts, plan, check), pause_s=pause_s)

    async def _with_cluster(self, document: SpecDocument, record: Record, check: _ClusterCheck) -> Record:
        """Store what the check has shown about the stack's cluster."""
        if not (record.made_in or check.facts.hold or document.removed):
            record = replace(record, made_in=check.cluster, made_static=self._clusters.is_static(check.cluster))
            await self._records.write(record)
        if not check.facts.hold and check.facts.volume_originals != record.volume_originals:
            record = replace(record, volume_originals=check.facts.volume_originals)
            await self._records.write(record)
        return record

    def _schedule(self, key: Key, facts: StackFacts, plan: StackPlan, check: _ClusterCheck) -> float | None:
        """Wake the workloads that may now have stayed up long enough, and return the delay until the next reconcile."""
        if facts.succeeded:
            return CLUSTER_AGE_S if facts.cluster.hold or (plan.ready and not check.collected) else None
        unproven = {one.name: one.view for one in facts.services if one.view and one.view.unproven_s}
        for service, view in unproven.items():
            if view.observed_age_s >= view.unproven_s:
                self._workloads.changed(workload_key(key.name, service))
        awaits_user = not facts.removed and (plan.failure or facts.paused or (plan.ready and facts.awaits_start))
        if facts.trial.statuses and not awaits_user:
            return min(POLL_S, self._trials.hurry(key))
        if not awaits_user or unproven:
            return POLL_S
        return CLUSTER_AGE_S if facts.trial.statuses else None  # no event reports that a domain answers again

    # --- Observing

    async def _check_cluster(
        self, document: SpecDocument, record: Record, cohort: cohorts.Cohort | None = None
    ) -> _ClusterCheck:
        """Prepare the stack's cluster, or reuse the last check if that is recent or a shared listing confirms it."""
        key = document.key
        last = self._checks.get(document.key)
        if last and last.generation == document.generation:
            is_urgent = last.facts.hold or last.facts.object_error
            if self._clock.monotonic_s() - last.at_s < (POLL_S if is_urgent else CLUSTER_AGE_S):
                return last
            if (
                cohort
                and last.collected
                and await self._clusters.is_unchanged(document, last.cluster, last.facts, cohort)
            ):
                last.at_s = self._clock.monotonic_s()
                return last
        cluster = await self._clusters.locate(document, record)
        if await self._records.is_restored(key, document.generation) and not current_deploy(document).succeeded:
            facts = ClusterFacts(backup_block(key))
        else:
            reached = await self._written_workloads(document)
            has_run = any(one.seen_on or one.vanished == workload.generation for workload, one in reached)
            facts = await self._clusters.prepare(document, cluster, record, has_run=has_run)
        check = _ClusterCheck(document.generation, cluster, facts, self._clock.monotonic_s())
        self._checks[key] = check
        return check

    async def _written_workloads(self, document: SpecDocument) -> list[tuple[SpecDocument, Record]]:
        """The workloads that this deploy has written, with their records."""
        owned = (await self.owned.of(document.key.name)).values()
        reached = [one for one in owned if one.owner and one.owner.generation == document.generation]
        return [(one, await self._records.peek(one.key)) for one in reached]

    async def _check_rollback(self, document: SpecDocument, check: _ClusterCheck) -> SpecDocument:
        """Make up for the checks of a rollback that is automatic, or was accepted while its cluster was unreachable."""
        deploy = current_deploy(document)
        if not deploy.unchecked or check.facts.hold:
            return document
        try:
            faults = await self._workloads.check_rollback(document)
        except NotReadyError as error:
            check.facts = ClusterFacts(str(error))
            return document
        if faults:
            check.facts = replace(check.facts, refusal=f"cannot roll back to generation {deploy.restores}: {faults}")
            return document
        return await self._catalog.set_deploy(document, replace(deploy, unchecked=False), self._records.term)

    async def _clear_data_note(self, document: SpecDocument) -> SpecDocument:
        """Drop a rollback's note about its data, once a user has answered it with a restore or a backup."""
        deploy = current_deploy(document)
        transfers = self._workloads.transfers(document.key.name).transfers if deploy.data_note else ()
        if not any(
            settles_data(transfer, document.history[0], stack_of(document.spec).contents) for transfer in transfers
        ):
            return document
        return await self._catalog.set_deploy(document, replace(deploy, data_note=""), self._records.term)

    async def _pass_gates(self, document: SpecDocument, record: Record, check: _ClusterCheck) -> SpecDocument:
        """Poll the gates in order, up to the first that is closed. Returns the document as they have left it."""
        key = document.key
        deploy = current_deploy(document)
        found = check.facts
        if self._gated.get(key) == (document.generation, OPEN):
            return document
        is_blocked = document.paused or found.hold or found.object_error or found.refusal
        has_failed = deploy.held or any(known.reason == DEPLOY_FAILED for known in _conditions_of(document, record))
        if document.removed or deploy.succeeded or has_failed or is_blocked or await self._written_workloads(document):
            self._gated.pop(key, None)
            return document
        gated = OPEN
        for gate in self._gates:
            gated = await gate(document, check.cluster)
            stored = await self._catalog.get(key)
            if stored is None or stored.generation != document.generation:
                raise ConflictError(f"{key} was changed by another request")
            document = stored
            if gated != OPEN:
                break
        self._gated[key] = (document.generation, gated)
        if not gated.failure:
            return document
        deploy = replace(current_deploy(document), held=gated.failure)
        return await self._catalog.set_deploy(document, deploy, self._records.term)

    async def _choose_reruns(self, document: SpecDocument) -> SpecDocument:
        """Store the undone jobs, and those that the deploy runs again. A restore may end while a gate is closed."""
        stack = document.key.name
        deploy = current_deploy(document)
        await self._workloads.undone_jobs.store(stack)
        undone = await self._workloads.undone_jobs.of(stack)
        reruns = reruns_of(document, await self.owned.of(stack), undone) if undone or deploy.reruns else ()
        if reruns == deploy.reruns:
            return document
        return await self._catalog.set_deploy(document, replace(deploy, reruns=reruns), self._records.term)

    async def _jobs_note(self, document: SpecDocument) -> str:
        """Name the undone jobs. A user must not start one that the deploy is about to run."""
        stack = document.key.name
        deploy = current_deploy(document)
        reruns = () if deploy.succeeded or deploy.failed else deploy.reruns
        undone = await self._workloads.undone_jobs.of(stack)
        jobs = [job for job in undone if job.removeprefix(f"{stack}_") not in reruns]
        return await self._workloads.undone_jobs.note(stack, jobs) if jobs else ""

    async def _facts(self, document: SpecDocument, record: Record, cluster: str, found: ClusterFacts) -> StackFacts:
        """Collect the planner's inputs from the stack's workloads. Calls no engine."""
        owned = await self.owned.of(document.key.name)
        deploy = current_deploy(document)
        views = {view.name: view for view in await self._workloads.views(list(owned.values()))}
        records = {name: await self._records.peek(one.key) for name, one in owned.items()}
        has_vanished = any(
            one.vanished == workload.generation for workload, one in await self._written_workloads(document)
        )
        services = waiting_for_reruns(document, await self.owned.facts(document, cluster, owned, views))
        jobs = awaited_jobs(service.depends_on for service in services)
        untried = {name for name, one in owned.items() if _is_untried(one, records[name], is_awaited=name in jobs)}
        services = tuple(self._with_mishaps(one, document) if one.name in owned else one for one in services)
        generation, gated = self._gated.get(document.key, (0, OPEN))
        facts = StackFacts(
            gated=Gated(gated.hold if generation == document.generation else "", deploy.held),
            data_note=deploy.data_note,
            why_no_backup=deploy.why_no_backup,
            backup_note=saved_note(deploy),
            jobs_note=await self._jobs_note(document),
            closed_databases=self._databases.known(document),
            keeps_images=not (resolves_tags(document) or deploy.images or deploy.restores or deploy.reruns),
            failed_fills=failed_fills(self._workloads.fills(), views),
            vanished=removal_block(document.key.name) if has_vanished else "",
            generation=document.generation,
            services=tuple(replace(one, is_untried=True) if one.name in untried else one for one in services),
            cluster=found,
            removed_elsewhere=frozenset(name for name, one in records.items() if one.removed_in == document.generation),
            # A deletion also removes unmanaged services, as `docker stack rm` does, if skep ever ran the stack.
            prune=bool(record.settled) if document.removed else stack_of(document.spec).prune,
            removed=document.removed,
            paused=paused_by(document),
            stopped=document.stopped is not None,
            succeeded=deploy.succeeded,
            restores=deploy.restores,
            undone=document.history[0].why if is_automatic(document) else "",
            conditions=_conditions_of(document, record),
        )
        has_trial = self._trials.applies(document)
        is_asked = asks_for_rollback(document)
        if not (has_trial or is_asked):
            return facts
        release = release_of(document, cluster, await self._images(document))
        if is_asked:
            tasks = {name: self._workloads.tasks(workload.key) for name, workload in owned.items()}
            facts = replace(facts, cannot_undo=obstacle_of(document, release, services, records, tasks))
        return await self._trials.judged(document, cluster, facts, release) if has_trial else facts

    def _with_mishaps(self, service: ServiceFacts, stack: SpecDocument) -> ServiceFacts:
        """Add the age of the service's containers, and the events of the deploy that may have cost it requests."""
        if not stack.history:  # its document is damaged
            return service
        key = workload_key(stack.key.name, service.name)
        tasks = self._workloads.tasks(key)
        return replace(
            service,
            running_s=min((task.since_s for task in tasks if task.runs), default=0.0),
            was_killed=_was_killed(tasks, stack),
            hold_failure=self._trials.domains.hold_failure(key, stack.history[0].when_s),
        )

    async def _images(self, document: SpecDocument) -> tuple[ServiceImage, ...]:
        """The images that the declared services are pinned to now."""
        images = []
        for service in stack_of(document.spec).contents.services:
            pin = await self._records.peek(workload_key(document.key.name, service.name))
            if pin.image:
                images.append(ServiceImage(service.name, pin.image_spec, pin.image, pin.image_id, pin.platforms))
        return tuple(images)

    # --- Acting

    def _lock(self, key: Key) -> asyncio.Lock:
        """Return the lock that keeps a deploy from writing workloads while the stack is being freed."""
        return self._locks.setdefault(key, asyncio.Lock())

    async def _require_current(self, document: SpecDocument) -> None:
        """Raise ConflictError if the stack has changed since this reconcile read it."""
        if await self._catalog.get(document.key) != document:
            raise ConflictError(f"{document.key} was changed by another request")

    async def _advance_stops(self, document: SpecDocument, facts: StackFacts) -> bool:
        """Stop or start the services whose turn has come. Returns whether there were any."""
        before = {service.name: service.stop for service in facts.services}
        turns = [] if document.removed else list(next_stops(facts.services, document.stopped))
        for service, stop in turns:
            await self._require_current(document)
            key = workload_key(document.key.name, service)
            await self._catalog.change_stop(key, partial(_unless_changed, before[service], stop), self._records.term)
            self._workloads.changed(key)
        return bool(turns)

    async def _act(self, document: SpecDocument, check: _ClusterCheck, plan: StackPlan) -> None:
        """Remove the unmanaged services, and then delete and write the workloads, as the plan says."""
        key = document.key
        if plan.remove_unmanaged:
            for found in await self._clusters.unmanaged(document, check.cluster):
                await self._require_current(document)
                await self._clusters.remove_service(check.cluster, found, self._clock)
                self._event_log.report(key, "Pruned", f"removed service {found.name}, which skep did not manage")
            check.facts = replace(check.facts, unmanaged=())
        why = f"generation {document.generation} of {key}"
        newest = document.history[0]
        author = Author(newest.who, self._clock.wall_s(), why, document.spec_ms, newest.person)
        created_in = {service: await self._created_in(document, check.cluster, service) for service in plan.deploy}
        async with self._lock(key):
            for service in plan.remove:
                await self._require_current(document)
                workload = workload_key(key.name, service)
                removed = await self._catalog.mark_removed(workload, author, term=self._records.term)
                self._report_change("removed", removed)
            for first in range(0, len(plan.deploy), WRITES_AT_ONCE):
                await self._require_current(document)
                await finish_all(
                    self._deploy(document, check.cluster, service, author, created_in[service])
                    for service in plan.deploy[first : first + WRITES_AT_ONCE]
                )

    async def _created_in(self, document: SpecDocument, cluster: str, service: str) -> int:
        """The generation that creates the service, or 0 if it is adopted. A rollback removes no adopted service."""
        key = workload_key(document.key.name, service)
        workload = await self._catalog.get(key)
        if workload is None:
            exists = await self._catalog.before(key) or await self._clusters.has_service(cluster, key.name)
            return 0 if exists else document.generation
        if workload.removed:
            return document.generation
        return workload.owner.created_in if workload.owner else 0

    async def _deploy(
        self, document: SpecDocument, cluster: str, service: str, author: Author, created_in: int
    ) -> None:
        """Store a new generation of the service's workload, even if it is unchanged.

        This retries a failed release, resets its count, and reclaims it from another tool.
        """
        spec = wanted_workloads(document.spec, cluster)[service]
        deploy = current_deploy(document)
        image = next((one for one in deploy.images if one.service == service), None)
        before = await self._catalog.get(spec.key)
        after = await self._catalog.write(
            spec.key,
            to_json(spec),
            author,
            uid=f"{self._rng.getrandbits(64):016x}",
            adopt=adopts(document) or (document.adopt and before is not None),
            again=True,
            resolve=image is not None or (resolves_tags(document) and not deploy.restores),
            owner=StackOwner(document.key.name, document.generation, image, created_in),
            rerun=service in deploy.reruns,
            stopped=document.stopped,
            term=self._records.term,
        )
        if before is not None and not before.removed and before.spec == after.spec:
            self._workloads.changed(after.key)
        else:
            self._report_change(change_of(before, after), after)

    def _report_change(self, change: str, workload: SpecDocument) -> None:
        """Record an event for a changed workload, and wake it."""
        by = attribution(workload.history[0].who, workload.history[0].why)
        self._event_log.report(workload.key, change.capitalize(), f"generation {workload.generation} {by}")
        self._workloads.changed(workload.key)

    async def _mark_failed_services(self, document: SpecDocument, plan: StackPlan) -> None:
        """Record in each workload's history whether it fails this deploy. A stack gives up sooner than a workload."""
        for name, workload in (await self.owned.of(document.key.name)).items():
            state = plan.services[name].state
            is_marked = current_deploy(workload).failed
            owner = workload.owner
            is_reached = owner is not None and owner.generation == document.generation and not owner.failure
            has_recovered = is_marked and state in UP
            has_newly_failed = not is_marked and state is ServiceState.FAILED
            if is_reached and (has_recovered or has_newly_failed):
                await self._catalog.set_deploy(workload, Deploy(failed=not is_marked), self._records.term)

    async def _note_late_failures(self, document: SpecDocument, cluster: str, plan: StackPlan) -> SpecDocument:
        """Record in the history that a one-shot has failed, although the deploy did not wait for its exit."""
        deploy = current_deploy(document)
        if document.removed or not deploy.succeeded:
            return document
        wanted = wanted_workloads(document.spec, cluster)
        failed = (name for name, status in plan.services.items() if status.state is ServiceState.FAILED)
        one_shots = [name for name in failed if _runs_with_deploy(wanted[name])]
        if set(one_shots) <= set(deploy.failed_later):
            return document
        await self._mark_failed_services(document, plan)
        deploy = replace(deploy, failed_later=tuple(sorted({*deploy.failed_later, *one_shots})))
        return await self._catalog.set_deploy(document, deploy, self._records.term)

    async def _roll_back(self, document: SpecDocument, facts: StackFacts, failure: str) -> bool:
        """Return to the last good release, if that is asked for and possible. Returns whether it stored anything."""
        spec = stack_of(document.spec)
        target = next(iter(good_releases(document)), None)
        failed = current_deploy(document)
        if not asks_for_rollback(document) or facts.cannot_undo or failed.blameless:
            return False
        if document.paused or target is None:
            return False
        if not differs(target, document, await self._images(document)):
            return False
        owned = await self.owned.of(spec.name)
        records = {name: await self._records.peek(workload.key) for name, workload in owned.items()}
        earlier, deploy = restored(document, target, owned, records, self._workloads.fills())
        if obstacle := await self._workloads.rollback_obstacle(document, earlier, deploy):
            await self._catalog.set_deploy(document, replace(failed, cannot_undo=obstacle), self._records.term)
            return True
        added = {one.name for one in spec.contents.services} - {one.name for one in earlier.contents.services}
        await asyncio.gather(*(self._workloads.keep_last_failure(f"{spec.name}_{name}") for name in sorted(added)))
        author = Author(AUTHOR, self._clock.wall_s(), UNDONE(generation=document.generation, why=failure))
        deploy = replace(deploy, unchecked=True)
        after = await self._catalog.undo(document, to_json(earlier), author, self._records.term, deploy)
        told = (f"generation {after.generation} {attribution(AUTHOR, author.why)}", deploy.data_note)
        self._event_log.report(after.key, "RolledBack", "; ".join(filter(None, told)))
        return True

    async def _restore_specs(self, document: SpecDocument, facts: StackFacts, plan: StackPlan) -> bool:
        """Give a failed service the spec that all its containers still run. Returns whether there was one."""
        if document.paused:
            return False
        owned = await self.owned.of(document.key.name)
        taken_over = deployed_elsewhere(facts)
        for service in facts.services:
            status = plan.services[service.name]
            has_failed = status.state is ServiceState.FAILED and service.generation == document.generation
            if not has_failed or service.restored_after or service.name in taken_over:
                continue
            workload = owned[service.name]
            if any(fill.is_open and workload.key.name in fill.services for fill in self._workloads.fills()):
                continue  # its containers are about to stop
            record = await self._records.peek(workload.key)
            if serving := serving_spec(service, workload, record, self._workloads.tasks(workload.key)):
                stack = document.key.name
                owner = StackOwner(stack, document.generation, serving.image, service.created_in, status.detail)
                await self._restore_spec(document, workload, serving.text, owner)
                return True
        return False

    async def _restore_spec(
        self, document: SpecDocument, workload: SpecDocument, text: bytes, owner: StackOwner
    ) -> None:
        """Store the spec and the failure in one write, so that the healthy service never counts as a success."""
        why = f"the previous spec, because generation {document.generation} of {document.key} failed"
        author = Author(AUTHOR, self._clock.wall_s(), why, document.spec_ms)
        async with self._lock(document.key):
            await self._require_current(document)
            after = await self._catalog.write(
                workload.key,
                text,
                author,
                uid=workload.uid,
                adopt=workload.adopt,
                resolve=True,
                only=workload.generation,
                owner=owner,
                term=self._records.term,
            )
        self._report_change("configured", after)

    async def _finish_deploy(
        self, document: SpecDocument, record: Record, check: _ClusterCheck, facts: StackFacts, plan: StackPlan
    ) -> Record:
        """Remove unused objects, and store the images of a successful deploy for rollbacks.

        `Record.begun` is the last generation whose objects were pruned. A restored stack removes nothing, because it
        does not know the revisions after the backup.
        """
        key = document.key
        generation = document.generation
        if await self._records.is_restored(key, generation):
            check.collected = True
        elif not check.collected:
            with suppress(NotReadyError, UnavailableError):
                prune = facts.prune and record.begun != generation
                check.collected = not await self._clusters.objects.collect(key, check.cluster, prune=prune)
            if check.collected:
                record = replace(record, begun=generation)
        if not facts.succeeded:
            deploy = replace(current_deploy(document), succeeded=True, images=await self._images(document))
            unfinished = tuple(name for name, status in plan.services.items() if status.state is ServiceState.KEPT)
            await self._catalog.set_deploy(document, replace(deploy, kept_jobs=unfinished), self._records.term)
        return replace(record, settled=generation)

    async def _remove_remains(self, document: SpecDocument, cluster: str, record: Record) -> str:
        """Remove all that a deleted stack has beside its services. Returns the reason to retry, if any."""
        hold = await self._clusters.remove_objects(document, cluster, record)
        for remove in self._removals:
            hold = hold or await remove(document, cluster)
        return hold

    async def _finish_deletion(self, document: SpecDocument) -> ReconcileResult:
        """Erase the record and the spec of a deleted stack, unless it has been applied again."""
        await self._require_current(document)
        await self._forget(document.key)
        if not await self._catalog.forget(document.key, document.generation):
            return ReconcileResult(0.0)
        self._event_log.report(document.key, "Removed", "deletion complete")
        return ReconcileResult(over=True)

    async def _forget(self, key: Key) -> None:
        self._checks.pop(key, None)
        self._gated.pop(key, None)
        self._trials.forget(key)
        self._databases.forget(key)
        self._clusters.objects.forget(key)
        await self._records.confirm(key)
        await self._records.erase(key)

    async def free_workloads(self, key: Key) -> None:
        """Free the workloads of a freed stack. A start of skep repeats this, in case a crash interrupted it."""
        async with self._lock(key):
            while await self._catalog.get(key) is None and (owned := await self.owned.of(key.name)):
                workload = next(iter(owned.values()))
                if await self._catalog.free(workload):
                    await self._records.erase_freed(workload.key)
                    self._event_log.report(
                        workload.key, "Freed", f"generation {workload.generation}, together with {key}"
                    )
                    self._workloads.changed(workload.key)

    # --- Requests

    async def _last_facts(self, document: SpecDocument, record: Record) -> tuple[str, StackFacts]:
        """The cluster, and the current facts as far as they are known without calling it."""
        check = self._checks.get(document.key)
        cluster = await self._clusters.locate(document, record)
        return cluster, await self._facts(document, record, cluster, check.facts if check else ClusterFacts())

    async def view(self, document: SpecDocument) -> KeyView:
        """The stack's status, from the current views of its workloads."""
        record = await self._records.peek(document.key)
        now = Now(self._clock.monotonic_s(), self._clock.wall_s())
        cluster, facts = await self._last_facts(document, record)
        view = replace(key_view(document, record, None, now, self._errors.get(document.key, "")), cluster=cluster)
        counts = {name: spec.count for name, spec in wanted_workloads(document.spec, cluster).items()}
        deploy = deploy_view(await self._as_stored(document), facts, self._workloads.transfers(document.key.name))
        return with_services(replace(view, deploy=deploy), facts, plan_stack(facts, now.wall_s), counts, now.wall_s)

    async def _as_stored(self, document: SpecDocument) -> SpecDocument:
        """The document with its deploy as stored now. A request for a fresh view reads it before the reconcile."""
        stored = await self._catalog.get(document.key)
        return stored if stored and stored.generation == document.generation else document

    async def redeploy_reasons(self, document: SpecDocument) -> tuple[str, ...]:
        """The reasons why deploying the stored spec again would change something."""
        cluster, facts = await self._last_facts(document, await self._records.peek(document.key))
        with suppress(SkepError):
            unmanaged = await self._clusters.unmanaged(document, cluster) if facts.prune else ()
            facts = replace(facts, cluster=replace(facts.cluster, unmanaged=tuple(one.name for one in unmanaged)))
        reasons = list(redeploy_reasons(facts, plan_stack(facts, self._clock.wall_s())))
        is_outrun = facts.cluster.is_outrun or await self._records.is_restored(document.key, document.generation)
        if not facts.succeeded and is_outrun:
            reasons.append("the restored backup was made during a deploy")
        wanted = wanted_workloads(document.spec, cluster)
        owned = await self.owned.of(document.key.name)
        deployed = {name: one for name, one in owned.items() if one.owner and one.owner.generation == facts.generation}
        scaled = (name for name, one in deployed.items() if name in wanted and one.spec != to_json(wanted[name]))
        failed = {service.name for service in facts.services if service.restored_after}
        reasons += [f"service {name} was scaled" for name in scaled if name not in failed]
        return tuple(reasons)
