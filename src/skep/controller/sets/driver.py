"""Takes each stored stack transfer to its end. `planner/sets/steps.py` decides.

Every turn starts from the store, so a new leader just continues. Jobs stay until the clean-up, so that their names are
taken if a former leader's request arrives late. `sweeps.py` removes what such a request creates afterwards.
"""

import asyncio
import math
from contextlib import suppress
from dataclasses import replace
from functools import partial

from skep.controller.backups.job_work import JobWork
from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.supervisor import Supervisor
from skep.controller.repository.events import EventLog
from skep.controller.sets.app_jobs import AppJobs
from skep.controller.sets.plans import StackPlans
from skep.controller.sets.scratch import Scratch
from skep.model.errors import NotReadyError, RefusedError, UnavailableError
from skep.model.restic import Cause, JobFailure, JobState, Order
from skep.model.sets import StackStep, StackTransfer, StoredStackTransfer, StoredStep
from skep.model.spec import Key, Kind
from skep.planner.backups.steps import STALL_S, Wait
from skep.planner.sets import graphs, steps
from skep.planner.sets.graphs import APP_STEPS, RESTIC_STEPS, app_order, job_name
from skep.planner.sets.observation import StackObservation
from skep.planner.sets.plans import require_consent
from skep.planner.sets.records import reservation_of
from skep.planner.sets.reports import event_of
from skep.planner.sets.steps import StackTransferFacts
from skep.ports import Clock
from skep.system.logs import log

_Work = JobWork[StoredStackTransfer]


class StackTransferDriver:
    """A transfer has a task until its clean-up is done."""

    def __init__(
        self,
        planning: StackPlans,
        apps: AppJobs,
        scratch: Scratch,
        event_log: EventLog,
        clock: Clock,
        supervisor: Supervisor,
    ) -> None:
        self._plans = planning
        self._apps = apps
        self._scratch = scratch
        self._event_log = event_log
        self._clock = clock
        self._records = planning.records
        self._volumes = planning.volumes
        self._jobs = planning.jobs
        self._places = planning.places
        self._tasks = KeyedTasks(supervisor, "stack transfers", self._step, self._after_error)
        self._is_shared = False
        self._records.listeners.append(lambda stack: self._attend())
        self._volumes.records.listeners.append(self._wake_owner)

    async def begin(self, *, is_restored: bool, is_shared: bool) -> None:
        """As for the transfers of volumes, a restored store resumes nothing."""
        self._is_shared = is_shared
        why = "skep's state was restored from a backup that was taken during this transfer"
        for stored in self._records.unfinished() if is_restored else ():
            if stored.transfer.is_active:
                await self._abandon(stored.transfer, why)

    async def _abandon(self, transfer: StackTransfer, why: str) -> None:
        ended = partial(steps.abandoned, error=why, now_s=self._clock.wall_s())
        await self._report(transfer, await self._records.change_transfer(transfer, ended))

    async def run(self) -> None:
        self._attend()

    def _attend(self) -> None:
        """Give each transfer a task, and wake it if its state has changed."""
        for stored in self._records.unfinished():
            if (work := self._tasks.get(_key(stored))) is None:
                work = JobWork(stored, self._clock)
                work.doubt(*(job_name(stored, step) for step in graphs.writers(stored) if self._is_shared))
                self._tasks.start(_key(stored), work)
            elif work.stored != stored:
                self._tasks.wake(_key(stored))

    def _wake_owner(self, cluster: str, volume: str) -> None:
        for stored in self._records.unfinished():
            if stored.transfer.cluster == cluster and volume in stored.items_by_volume:
                self._tasks.wake(_key(stored))

    # --- The task of a transfer

    async def _step(self, work: _Work) -> float | None:
        stored = self._records.document(work.stored.transfer.stack).named(work.stored.transfer.id)
        if stored is None or not stored.is_unfinished:
            return None
        work.begin_turn(stored, (stored.transfer.state, stored.steps, stored.basis))
        async with asyncio.timeout(STALL_S):
            await (self._turn if stored.transfer.is_active else self._clean_later)(stored, work)
        return work.pause_s()

    async def _after_error(self, work: _Work, error: str) -> float:
        if work.stored.transfer.is_active:
            await self._decide(work.stored, work, StackTransferFacts(error=error))
        return work.pause_s(has_failed=True)

    async def _turn(self, stored: StoredStackTransfer, work: _Work) -> None:
        transfer = stored.transfer
        if transfer.cluster not in await self._places.clusters.names():
            await self._abandon(transfer, f"cluster {transfer.cluster} no longer exists")
            return
        await self._places.marks.recall(transfer.cluster)
        facts = await self._observe(stored, work)
        wait = await self._decide(stored, work, facts)
        if wait is steps.REPLAN and facts.observed:
            await self._replan(stored, facts.observed)
        elif wait:
            await self._act(stored, work, facts)

    async def _observe(self, stored: StoredStackTransfer, work: _Work) -> StackTransferFacts:
        """A stop or a removal is repeated until it shows its result, so these count as observations."""
        transfer = stored.transfer
        if transfer.step is StackStep.ABORT:
            await self._abort(stored)
            return StackTransferFacts()
        if transfer.step is StackStep.CLEAN:
            return StackTransferFacts() if stored.is_rebuild else await self._clean(stored, work)
        jobs = {
            step.number: work.refused.get(job_name(stored, step)) or await self._job(stored, step)
            for step in stored.running
        }
        work.note_bytes(jobs[step.number] for step in stored.running if step.kind in RESTIC_STEPS)
        facts = StackTransferFacts(jobs=jobs, is_removed=await self._plans.document(transfer.stack) is None)
        if facts.is_removed or not steps.needs_observation(stored, self._completed(stored, work, facts)):
            return facts
        return replace(facts, observed=await self._plans.observe(await self._plans.stack(transfer.stack)))

    async def _job(self, stored: StoredStackTransfer, step: StoredStep) -> JobState | None:
        if step.kind is StackStep.FINISH:
            return JobState(await self._apps.finish(app_order(stored, step)))
        if step.kind in APP_STEPS:
            return await self._apps.observe(app_order(stored, step))
        return await self._jobs.watch(self._order(stored, step)) if step.kind in RESTIC_STEPS else None

    def _order(self, stored: StoredStackTransfer, step: StoredStep) -> Order:
        return graphs.restic_order(stored, step, self._scratch.labels(stored.owner))

    def _completed(self, stored: StoredStackTransfer, work: _Work, facts: StackTransferFacts) -> StackTransferFacts:
        return replace(
            facts,
            now_s=self._clock.wall_s(),
            idle_s=work.idle_s,
            inner=self._volumes.find(stored.transfer.cluster, stored.transfer.stack, stored.owner),
            others=[other for other in self._records.unfinished() if other.owner != stored.owner],
            is_pruning=self._jobs.is_pruning(stored.transfer.repository),
            of_volumes=self._volumes.records.unfinished(),
        )

    async def _decide(self, stored: StoredStackTransfer, work: _Work, facts: StackTransferFacts) -> Wait | None:
        """Store the next state. If there is none yet, the present one is to be carried out."""
        waits: list[Wait] = []

        def advanced(now: StoredStackTransfer) -> StoredStackTransfer:
            completed = self._completed(now, work, facts)
            turn = steps.advance(now, completed) if now == stored else now
            self._records.show(_progress(now, turn, completed) if isinstance(turn, Wait) else turn.transfer)
            if isinstance(turn, Wait):
                waits.append(turn)
                return now
            return turn

        await self._report(stored.transfer, await self._records.change_transfer(stored.transfer, advanced))
        if waits and waits[0].limit_s == math.inf:
            work.note_progress()
        return waits[0] if waits else None

    async def _report(self, before: StackTransfer, after: StoredStackTransfer | None) -> None:
        if after and not after.transfer.is_active:
            await self._event_log.announce(str(Key(Kind.STACK, before.stack)), *event_of(after.transfer))
            self._places.clusters.announce(before.cluster)  # a deploy or a group may have waited
        elif after and after.transfer.step is not before.step:
            log.info("stack transfer", stack=before.stack, kind=before.kind.value, step=after.transfer.step.value)

    async def _replan(self, stored: StoredStackTransfer, observed: StackObservation) -> None:
        async def store(new: StoredStackTransfer) -> None:
            await self._records.change_transfer(stored.transfer, lambda now: new if now == stored else now)

        try:
            planned, plan = await self._plans.prepare(stored, observed)
            require_consent(planned, plan)
            async with self._volumes.reserving(reservation_of(planned.transfer)):
                await store(planned)
        except RefusedError as error:
            await store(steps.failed(stored, "; ".join(str(error).splitlines())))

    async def _act(self, stored: StoredStackTransfer, work: _Work, facts: StackTransferFacts) -> None:
        for step in (step for step in stored.running if facts.jobs.get(step.number) is None):
            with work.creating(job_name(stored, step)):
                if step.kind in APP_STEPS:
                    await self._apps.create(app_order(stored, step))
                elif step.kind in RESTIC_STEPS:
                    await self._jobs.create(self._order(stored, step))
                elif step.kind is StackStep.VOLUMES:
                    await self._hand_over(stored, step, work)

    async def _hand_over(self, stored: StoredStackTransfer, step: StoredStep, work: _Work) -> None:
        assert stored.volumes is not None
        own = stored.transfer.cluster, stored.transfer.stack, stored.owner
        try:
            inner = self._volumes.find(*own) or await self._volumes.start(stored.volumes)
        except RefusedError as error:
            work.refused[job_name(stored, step)] = JobState(JobFailure(Cause.NOT_STARTED, str(error)))
            return
        if inner.may_load and steps.is_loaded(stored):
            await self._volumes.loaded(*own)

    # --- The way back, and the clean-up

    async def _abort(self, stored: StoredStackTransfer) -> None:
        transfer = stored.transfer
        with suppress(RefusedError):
            await self._volumes.cancel(transfer.cluster, transfer.stack, stored.owner, transfer.error)
        for step in graphs.writers(stored):
            await self._apps.stop(app_order(stored, step))

    async def _clean(self, stored: StoredStackTransfer, work: _Work) -> StackTransferFacts:
        """A copy on a real volume stays until it has certainly ended, and no late request can create it again."""
        for order in (app_order(stored, step) for step in graphs.writers(stored)):
            if not await self._apps.stop(order) or work.is_doubted(order.name):
                return StackTransferFacts(is_held=True)
        leftovers = await self._scratch.remove(stored.transfer.cluster, stored.owner, graphs.scratch_volumes(stored))
        for step in stored.steps if leftovers is not None else ():  # this drops their progress from memory
            if step.kind in APP_STEPS:
                await self._apps.remove(app_order(stored, step))
            elif step.kind in RESTIC_STEPS:
                await self._jobs.remove(self._order(stored, step))
        return StackTransferFacts(leftovers=leftovers)

    async def _clean_later(self, stored: StoredStackTransfer, work: _Work) -> None:
        has_cluster = stored.transfer.cluster in await self._places.clusters.names()
        with suppress(UnavailableError, NotReadyError):
            if (leftovers := (await self._clean(stored, work)).leftovers if has_cluster else "") is not None:
                await self._records.change_transfer(stored.transfer, partial(steps.cleaned, leftovers=leftovers))


def _key(stored: StoredStackTransfer) -> str:
    return f"{stored.transfer.stack} {stored.transfer.id}"


def _progress(stored: StoredStackTransfer, wait: Wait, facts: StackTransferFacts) -> StackTransfer:
    counts = [(job.done_bytes, job.total_bytes) for job in facts.jobs.values() if job]
    counts += [(facts.inner.transfer.bytes_done, facts.inner.transfer.bytes_total)] if facts.inner else []
    is_known = all(total or not done for done, total in counts)
    done = sum(done for done, _ in counts)
    total = sum(total for _, total in counts) if is_known else 0
    return replace(stored.transfer, message=wait.why or stored.transfer.message, bytes_done=done, bytes_total=total)
