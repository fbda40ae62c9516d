"""Takes each stored transfer to its end. `planner/volume_backups/steps.py` decides.

Each pass of a transfer observes, and then either stores the next state or acts on the present one. So nothing is done
for a state that is not stored. Every pass starts from the store, so a new leader just continues. A transfer has a task
until its last job is removed. `job_work.py` explains the lulls, in which the task leaves its passes out.
"""

import asyncio
import math
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial

from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.supervisor import Supervisor
from skep.controller.runs.jobs import Jobs
from skep.controller.state.events import EventLog
from skep.controller.state.volume_transfers import TransferProgress, TransferRecords
from skep.controller.volume_backups.cluster_volumes import ClusterVolumes
from skep.controller.volume_backups.job_work import JobWork
from skep.controller.volume_backups.kill_watch import KillWatch
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.model.errors import NotReadyError, RejectedError, UnavailableError
from skep.model.restic.restic import JobState
from skep.model.spec import Key, Kind
from skep.model.volume_backups.transfers import StoredJob, StoredTransfer, Transfer, TransferStep
from skep.planner.volume_backups import batches, orders, steps, swaps, transitions
from skep.planner.volume_backups.progress import Count, StepCounts, counted, sum_of
from skep.planner.volume_backups.records import with_progress
from skep.planner.volume_backups.reports import end_event
from skep.planner.volume_backups.transitions import TransferFacts, Wait
from skep.ports import Clock
from skep.system.logs import log

OBSERVE_S = 2.0
"""While a job runs, its volume's users are observed this often."""

CLEAN_UP_S = 86_400.0
"""How long after its end a backup tries to remove its staged copies from a host that does not respond."""


@dataclass(slots=True)
class _Work(JobWork[StoredTransfer]):
    """The memory of a transfer's task. `observed_s` is the monotonic time at which it last observed the cluster."""

    kills: KillWatch = field(kw_only=True)
    observed_s: float = -math.inf
    counts: StepCounts = field(default_factory=StepCounts)


class TransferDriver:
    """Carries out the stored backups, restores and moves of volumes, with one task for each.

    `wake` asks for a reconcile of a workload.
    """

    def __init__(
        self,
        records: TransferRecords,
        cluster_volumes: ClusterVolumes,
        jobs: ResticJobs,
        all_jobs: Jobs,
        event_log: EventLog,
        clock: Clock,
        wake: Callable[[Key], None],
        supervisor: Supervisor,
    ) -> None:
        self._records = records
        self._cluster_volumes = cluster_volumes
        self._jobs = jobs
        self._all_jobs = all_jobs
        self._event_log = event_log
        self._clock = clock
        self._wake = wake
        self._supervisor = supervisor
        self._tasks = KeyedTasks(supervisor, "transfers", self._step, self._after_error)
        self._is_shared = False
        records.listeners.append(lambda cluster, volume: self._attend())

    async def begin(self, *, is_restored: bool, is_shared: bool) -> None:
        """Load the transfers. Those in a restored backup of the store have gone on since, and must not be resumed.

        `is_shared`: the last leader may be another server, whose requests can still arrive.
        """
        self._is_shared = is_shared
        await self._records.load()
        why = "skep's state was restored from a backup that was taken during this transfer"
        if is_restored:
            for stored in self._records.unfinished():
                if stored.transfer.is_active:
                    await self._abandon(stored.transfer, why)
        self._records.is_leading = True

    async def _abandon(self, transfer: Transfer, why: str) -> None:
        await self._records.change_transfer(transfer, lambda now: transitions.abandoned(now, why, self._clock.wall_s()))

    async def run(self) -> None:
        """Start the tasks of the loaded transfers. Later ones get theirs when they are stored."""
        self._attend()

    def _attend(self) -> None:
        """Give each transfer a task, and wake it if its state has changed."""
        for stored in self._records.unfinished():
            key = _key(stored.transfer)
            if (work := self._tasks.get(key)) is None:
                work = _Work(stored, self._clock, kills=KillWatch(self._cluster_volumes, self._supervisor))
                if self._is_shared:  # the last leader's request to create one of them may still arrive
                    work.doubt(*(job.name for job in (*stored.jobs, *stored.spent)))
                self._tasks.start(key, work)
            elif work.stored != stored:
                work.note_news()
                self._tasks.wake(key)

    # --- The task of a transfer

    async def _step(self, work: _Work) -> float | None:
        """Take one pass, unless it falls into a lull. Returns the pause, or None if nothing is left to do."""
        if await work.is_in_lull(self._all_jobs):
            return work.pause_s(is_outage=steps.keeps_services_down(work.stored))
        transfer = work.stored.transfer
        stored = self._records.document(transfer.cluster, transfer.volume).named(transfer.id)
        if stored is None or not stored.is_unfinished:
            work.kills.close()
            return None
        stage = (stored.transfer.step, stored.transfer.state, stored.attempt, stored.serial, stored.jobs)
        work.begin_pass(stored, stage)
        async with asyncio.timeout(transitions.STALL_S):
            await work.kills.follow(stored)
            await self._take_pass(stored, work)
        return work.pause_s(is_outage=steps.keeps_services_down(stored))

    async def _after_error(self, work: _Work, error: str) -> float:
        """Decide with the error of a pass as the only fact, so that deadlines and time limits still apply."""
        work.note_news()
        if work.stored.transfer.is_active:
            await self._decide(work.stored, work, TransferFacts(0.0, error=error))
        return work.pause_s(has_failed=True)

    async def _take_pass(self, stored: StoredTransfer, work: _Work) -> None:
        """Record what the present state implies, observe, and then either store the next state or act on this one."""
        transfer = stored.transfer
        await self._cluster_volumes.marks.recall(transfer.cluster)
        if self._records.document(transfer.cluster, transfer.volume).named(transfer.id) != stored:
            return  # it has changed meanwhile, perhaps because the marks have shown it to be outdated
        has_steps_left = transfer.is_active and transfer.step is not TransferStep.DONE
        if has_steps_left and not await self._has_cluster(transfer):
            await self._abandon(transfer, f"cluster {transfer.cluster} no longer exists")
            return
        is_seal_waiting = transfer.is_active and orders.set_of(stored) is not None and not stored.outcome
        if not has_steps_left and not is_seal_waiting:
            stored = await self._remove_spent_jobs(stored, work)
            stored = await self._remove_staged_copies(stored)
        if not transfer.is_active:
            return
        # The cluster and the store must both know that a copy is partial before a job writes it.
        await self._cluster_volumes.marks.set_due(stored)
        await self._update_documents(stored)
        facts = replace(await self._observe(stored, work), stop_check=None)
        if steps.advance(stored, self._completed(stored, work, facts)) is steps.PREPARE_STOP:
            facts = await self._prepare_stop(stored, work, facts)
        if await self._decide(stored, work, facts):
            await self._act(stored, work, facts)
            await self._remove_spent_jobs(stored, work)
            self._begin_lull(stored, work, facts)

    def _begin_lull(self, stored: StoredTransfer, work: _Work, facts: TransferFacts) -> None:
        """Begin a lull if the wait allows one. It ends when a log or the cluster is to be read, or the wait is over."""
        services = steps.awaited_services(stored, facts)
        if services is None:
            return
        observe_in_s = OBSERVE_S - work.since(work.observed_s) if steps.needs_observation(stored) else math.inf
        start_changes_in_s = steps.start_changes_in_s(stored, self._clock.wall_s())
        work.begin_lull(services, min(observe_in_s, start_changes_in_s, self._jobs.next_read_in_s(services)))

    async def _update_documents(self, stored: StoredTransfer) -> None:
        """Bring the document of each volume up to the transfer's state, and each restore whose aside it has saved."""
        cluster = stored.transfer.cluster
        for item in stored.items:
            document = self._records.document(cluster, item.volume)
            if with_progress(stored, item, document) != document:
                await self._records.change(cluster, item.volume, partial(with_progress, stored, item))
            for restore, unsaved in swaps.left_aside(self._records.unfinished()):
                if item.is_read_back and unsaved.aside == item.aside:
                    await self._records.change_transfer(restore.transfer, partial(swaps.after_later_save, saved=item))

    async def _prepare_stop(self, stored: StoredTransfer, work: _Work, facts: TransferFacts) -> TransferFacts:
        """Look for files that the stop would delete. That takes time, so the facts are then observed again."""
        self._records.show(stored.transfer, _progress(stored, steps.PREPARE_STOP, Count()))
        observed = facts.observed or await self._cluster_volumes.observe(stored)
        await self._cluster_volumes.undone_jobs.expect(stored)
        check, swap_fault = await asyncio.gather(
            self._cluster_volumes.stops.prepare(stored, observed), self._cluster_volumes.swaps.prepare(stored)
        )
        return replace(await self._observe(stored, work), stop_check=replace(check, swap_fault=swap_fault))

    async def _has_cluster(self, transfer: Transfer) -> bool:
        return transfer.cluster in await self._cluster_volumes.clusters.names()

    async def _observe(self, stored: StoredTransfer, work: _Work) -> TransferFacts:
        """Observe the jobs and the hosts, and after them the cluster. `_completed` adds the other facts.

        The cluster is read less often while all jobs run, but always after one has ended, if the step depends on it.
        """
        jobs: dict[str, JobState | None] = {}
        for name, batch in batches.by_name(stored.present_jobs).items():
            volumes = [job.volume for job in batch]
            if refusal := work.refused.get(name):
                jobs |= dict.fromkeys(volumes, refusal)
            else:
                states = await self._jobs.watch(*(orders.order_of(stored, job) for job in batch))
                jobs |= zip(volumes, states, strict=True)
        work.note_bytes(jobs.values())
        swapped = await self._cluster_volumes.swaps.run(stored)
        all_jobs_run = bool(jobs) and all(state and not state.outcome for state in jobs.values())
        only_awaits_jobs = all_jobs_run and stored.transfer.step is not TransferStep.START
        if not steps.needs_observation(stored) or (only_awaits_jobs and work.since(work.observed_s) < OBSERVE_S):
            return TransferFacts(0.0, jobs=jobs, swaps=swapped)
        reports = await self._cluster_volumes.freezes.run(stored)  # the one call both starts and observes
        work.observed_s = self._clock.monotonic_s()
        observed = await self._cluster_volumes.observe(stored)
        return TransferFacts(0.0, jobs=jobs, reports=reports, swaps=swapped, observed=work.kills.added_to(observed))

    def _completed(self, stored: StoredTransfer, work: _Work, facts: TransferFacts) -> TransferFacts:
        """Add the facts that need no call: the time, the term, and the other transfers as they are right now."""
        others = [other for other in self._records.unfinished() if other.transfer != stored.transfer]
        idle_s = work.idle_s
        term = self._records.term
        being_created = [other.repository for other in self._records.reservations() if other.creates_repository]
        return replace(
            facts, now_s=self._clock.wall_s(), term=term, idle_s=idle_s, others=others, being_created=being_created
        )

    async def _decide(self, stored: StoredTransfer, work: _Work, facts: TransferFacts) -> bool:
        """Store the next state. Returns True if there is none yet, so that the present one is to be carried out."""
        transfer = stored.transfer
        waits: list[Wait] = []

        def advanced(now: StoredTransfer) -> StoredTransfer:
            # This runs under the store's lock, so two transfers cannot both find their repository free.
            if now != stored:  # the facts are about a state that is gone, as after a cancel
                return now
            decision = steps.advance(now, self._completed(now, work, facts))
            if isinstance(decision, Wait):
                waits.append(decision)
                return now
            return decision

        after = await self._records.change_transfer(transfer, advanced)
        if after and after.is_halted:  # those whose turn to stop has come need not wait for the next observation
            for name in sorted(set(stored.queued).difference(after.queued)):
                self._wake(Key(Kind.WORKLOAD, name))
        if waits and waits[0].limit_s == math.inf:  # this time must not count against the limit of a later wait
            work.note_progress()
        work.counts = counted(work.counts, stored, facts.jobs)
        self._records.show(transfer, _progress(stored, waits[0], sum_of(work.counts, stored)) if waits else None)
        if after and not after.transfer.is_active:
            if not transfer.stack:
                await self._event_log.announce(f"cluster/{transfer.cluster}", *end_event(after.transfer))
            if not stored.is_frequent:  # a group may have waited for one of its nodes
                self._cluster_volumes.clusters.announce(transfer.cluster)
        elif after and after.transfer.step is not transfer.step:
            log.info("transfer", volume=transfer.volume, kind=transfer.kind.value, step=after.transfer.step.value)
        return bool(waits)

    async def _act(self, stored: StoredTransfer, work: _Work, facts: TransferFacts) -> None:
        """Do what the stored state asks for: create its missing jobs, have its workloads stop, and set its pins."""
        transfer = stored.transfer
        for name in dict.fromkeys(job.name for job in stored.present_jobs if facts.jobs[job.volume] is None):
            with work.creating(name):
                await self._jobs.create(*(orders.order_of(stored, job) for job in stored.jobs if job.name == name))
        if facts.observed and transfer.step is TransferStep.STOP:
            for user in facts.observed.users:
                if user.is_unsettled and user.name not in stored.queued:
                    self._wake(Key(Kind.WORKLOAD, user.name))
        if pins := steps.due_pins(stored, self._completed(stored, work, facts)):
            await self._cluster_volumes.pin(transfer.cluster, pins)
            self._tasks.wake(_key(transfer))
        elif transfer.step is TransferStep.CONSTRAIN:  # a constraint needs its label first
            await self._cluster_volumes.constrain(transfer.cluster, transfer.volumes)

    async def _remove_staged_copies(self, stored: StoredTransfer) -> StoredTransfer:
        """Clean up the hosts of a frozen backup, and store which are left. The next backup removes what stays."""
        if not stored.staged_on:
            return stored
        transfer = stored.transfer
        if any(item.aside for item in stored.items) and await self._has_cluster(transfer):
            return await self._clean_after_swap(stored)
        is_given_up = self._clock.wall_s() - transfer.ended_s > CLEAN_UP_S or not await self._has_cluster(transfer)
        left = () if is_given_up else await self._cluster_volumes.freezes.clean(stored)
        return await self._records.change_transfer(transfer, lambda now: replace(now, staged_on=left)) or stored

    async def _clean_after_swap(self, stored: StoredTransfer) -> StoredTransfer:
        """Clean up the hosts of a swap after its end, since it can take long to delete the old data."""
        if stored.transfer.is_active:
            return stored
        cleaned = partial(swaps.after_clean_up, reports=await self._cluster_volumes.swaps.clean(stored))
        return await self._records.change_transfer(stored.transfer, cleaned) or stored

    # --- Spent jobs: those that have ended or were given up

    async def _remove_spent_jobs(self, stored: StoredTransfer, work: _Work) -> StoredTransfer:
        """Stop and remove the spent jobs as far as that is safe, and store which are left."""
        at_work = {job.name for job in stored.jobs}  # a batch stays until all its work is spent
        remains: dict[StoredJob, StoredJob | None] = {}
        for name, batch in batches.by_name(stored.spent).items():
            if name not in at_work:
                latest = max(batch, key=lambda job: job.has_ended)
                left = await self._retire(stored, latest, work)
                remains |= {job: left and replace(job, is_sealed=left.is_sealed) for job in batch}
        if all(job == left for job, left in remains.items()):
            return stored

        def with_remains(now: StoredTransfer) -> StoredTransfer:
            spent = (remains.get(job, job) for job in now.spent)  # more may have been added meanwhile
            return replace(now, spent=tuple(filter(None, spent)))

        return await self._records.change_transfer(stored.transfer, with_remains) or stored

    async def _retire(self, stored: StoredTransfer, job: StoredJob, work: _Work) -> StoredJob | None:
        """Stop and remove a job. Returns its record if that must stay, and else None.

        It stays until no late request can create it again. One that writes to a volume stays until its end is certain.
        """
        transfer = stored.transfer
        order = orders.order_of(stored, job)
        writes = job.step in orders.RESTORES
        if not await self._has_cluster(transfer):
            return None
        is_harmless = not writes and not transfer.is_active
        is_overdue = is_harmless and self._clock.wall_s() - transfer.ended_s > transitions.END_S
        try:
            if work.is_doubted(job.name):
                # A job that exists and has ended for good keeps its name taken, so a late request can do nothing.
                is_sealed = job.is_sealed or (await self._jobs.stop(order) and bool(await self._jobs.observe(order)))
                return replace(job, is_sealed=is_sealed)
            if not (job.has_ended or is_overdue or await self._jobs.stop(order)):
                return job
            await self._jobs.remove(order)
        except (UnavailableError, NotReadyError):
            return job
        except RejectedError as error:  # its engine has left the settings
            log.warning("cannot remove a job", job=job.name, error=str(error))
        return None


def _key(transfer: Transfer) -> str:
    return f"{transfer.cluster}/{transfer.volume} {transfer.id}"


def _progress(stored: StoredTransfer, wait: Wait, count: Count) -> TransferProgress:
    """The progress that users see while a step waits."""
    return TransferProgress(stored.transfer.step, wait.why, count.done, count.total)
