"""Takes each stored run to its end: creates its job, watches it, stops it, and removes it when it is no longer kept.

A run has a task only while there is work to do. Every step starts from the store, so a new leader just continues.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from enum import Enum, auto

from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.supervisor import MESSAGE_MAX, Supervisor
from skep.controller.runs.jobs import Jobs
from skep.controller.runs.records import RunRecords
from skep.controller.state.events import EventLog
from skep.controller.state.specs import SpecCatalog
from skep.model.errors import (
    NotFoundError,
    NotReadyError,
    RefusedError,
    RejectedError,
    shortened,
)
from skep.model.runs.runs import Job, JobPart, Run, RunFailure, RunState, Stage, StoredRun, StoredRuns, Verdict
from skep.model.spec import Key, Kind
from skep.model.volumes.volumes import volumes_on
from skep.planner.runs import progress
from skep.planner.runs.history import earlier_writers, surplus
from skep.planner.runs.reports import end_event
from skep.ports import Clock
from skep.specs.hidden_values import HiddenValues, SpecValues

# A run is observed after a tenth of its age, within these limits. No event reports the end of a Swarm's task.
POLL_MIN_S = 0.05
POLL_MAX_S = 2.0

CLEANUP_MAX_S = 30.0
"""The longest pause between attempts to stop or remove the job of a run that has ended."""

STOP_S = 120.0
"""A run that is being stopped ends after this time, even if its container has not."""

RESYNC_S = 60.0
"""Interval of a look at the store for runs whose workload was freed."""

RUNS = "runs"
"""The name under which the supervisor reports errors of this work."""


class _WorkloadState(Enum):
    """The state of a run's workload, which decides whether its runs go on and are kept."""

    EXISTS = auto()
    LEFT = auto()
    """It was freed, or a deploy has pruned it. Its active runs go on."""
    DELETED = auto()


@dataclass(slots=True)
class _Work:
    """This server's work on one run. Times are monotonic.

    is_fresh: its job certainly does not exist yet.
    since_s: when this task began, or last created the job.
    stopping_s, failing_s: since when its job is being stopped, and since when its steps fail. Infinite if not.
    parts: its containers as last observed.
    waiting: the pull of its image, which ends early when the run is changed from outside.
    """

    workload: str
    name: str
    is_fresh: bool
    since_s: float
    stopping_s: float = math.inf
    failing_s: float = math.inf
    parts: Sequence[JobPart] | None = None
    waiting: asyncio.Timeout | None = None
    is_woken: bool = False


class Runner:
    """Gives each unfinished run a task, which takes one stored step after another.

    `make_job` builds the job of a run, with the errors of `copies.Copies`.
    `hold` says why a run must not start yet, or returns "". The run waits for as long as that takes.
    """

    def __init__(
        self,
        records: RunRecords,
        jobs: Jobs,
        make_job: Callable[[StoredRun], Awaitable[Job]],
        hold: Callable[[Run], Awaitable[str]],
        catalog: SpecCatalog,
        event_log: EventLog,
        clock: Clock,
        supervisor: Supervisor,
    ) -> None:
        self._records = records
        self._jobs = jobs
        self._make_job = make_job
        self._hold = hold
        self._catalog = catalog
        self._event_log = event_log
        self._clock = clock
        self._supervisor = supervisor
        self._tasks = KeyedTasks(supervisor, RUNS, self._advance, self._after_error)

    async def run(self) -> None:
        """Review the runs of all workloads at every resync, forever."""
        while True:
            for workload in self._records.workloads():
                with self._supervisor.guard(RUNS, workload):
                    await self.review(workload)
            await self._clock.sleep(RESYNC_S)

    async def review(self, workload: str) -> None:
        """Start the work that the workload's runs need."""
        runs = await self._records.get(workload)
        workload_state = await self._workload_state(runs)
        extra = surplus(runs)
        is_gone = workload_state is not _WorkloadState.EXISTS
        for stored in runs.runs:
            if is_gone or stored.stage is not Stage.CLOSED or stored.run.name in extra:
                self.attend(stored.run)
        if is_gone and not runs.runs:
            await self._records.erase_if_empty(workload)
            self._supervisor.forget(RUNS, workload)

    def attend(self, run: Run, *, is_fresh: bool = False) -> None:
        """Give the run a task, unless it has one. During a shutdown, it is left to the next leader."""
        self._tasks.start(run.name, _Work(run.workload, run.name, is_fresh, self._clock.monotonic_s()))

    def wake(self, run: Run) -> None:
        """Take the run's next step at once."""
        self.attend(run)
        self._tasks.wake(run.name)
        if work := self._tasks.get(run.name):
            work.is_woken = True
            if work.waiting and not work.waiting.expired():
                work.waiting.reschedule(0)

    async def clean_up(self, workload: str) -> str:
        """Remove the runs of a workload that is being deleted. Returns why its deletion must wait, or "".

        It waits neither for a run that a deploy leaves running, nor for a cluster that stays unreachable.
        """
        await self.review(workload)
        runs = await self._records.get(workload)
        now_s = self._clock.monotonic_s()
        is_deleted = await self._workload_state(runs) is _WorkloadState.DELETED
        awaited = []
        for run in (one.run for one in runs.runs if is_deleted or not one.run.state.is_active):
            work = self._tasks.get(run.name)
            if work is None or now_s - work.failing_s < STOP_S:
                self.wake(run)
                awaited.append(run.name)
        return f"its run {awaited[0]} is being removed" if awaited else ""

    async def parts(self, stored: StoredRun) -> Sequence[JobPart]:
        """The containers of a run. Those of an active run are as last observed."""
        work = self._tasks.get(stored.run.name)
        if work and work.parts is not None and stored.run.state.is_active:
            return work.parts
        driver = await self._jobs.of(stored)
        return await driver.observe() or ()

    async def _workload_state(self, runs: StoredRuns) -> _WorkloadState:
        document = await self._catalog.get(Key(Kind.WORKLOAD, runs.workload))
        if document and not document.removed:
            return _WorkloadState.EXISTS
        if not runs.stack:
            return _WorkloadState.DELETED if document else _WorkloadState.LEFT
        stack = await self._catalog.get(Key(Kind.STACK, runs.stack))
        return _WorkloadState.DELETED if stack and stack.removed else _WorkloadState.LEFT

    # --- The task of a run

    @asynccontextmanager
    async def _interruptible(self, work: _Work, limit_s: float | None) -> AsyncIterator[None]:
        """End the block without an error after `limit_s`, or as soon as the run is woken."""
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(limit_s) as work.waiting:
                    yield
        finally:
            work.waiting = None

    async def _advance(self, work: _Work) -> float | None:
        """Take one step. Return the pause before the next one, or None if there is none."""
        work.is_woken = False
        runs = await self._records.get(work.workload)
        if (stored := runs.named(work.name)) is None:
            return None
        command = HiddenValues(lambda: [SpecValues(("secret", word) for word in stored.command)])
        with (self._catalog.hidden_values(Key(Kind.WORKLOAD, work.workload)) | command).removed_from_errors():
            pause_s = await self._step(stored, runs, work)
        work.failing_s = math.inf
        return pause_s

    async def _after_error(self, work: _Work, error: str) -> float:
        """Store the error of a step in the run, and return the pause. A run ends if the errors last too long."""
        now_s = self._clock.monotonic_s()
        wall_s = self._clock.wall_s()
        work.failing_s = min(work.failing_s, now_s)
        silent_s = now_s - work.failing_s

        def noted(stored: StoredRun) -> StoredRun:
            if not stored.run.state.is_active:
                return stored
            if stored.verdict:
                return progress.ended(stored, wall_s) if now_s - work.stopping_s >= STOP_S else stored
            verdict = progress.verdict_in_outage(stored, error, silent_s, wall_s)
            return progress.ended(replace(stored, run=replace(stored.run, message=error), verdict=verdict), wall_s)

        stored = await self._change(work.workload, work.name, noted)
        return _pause_s(silent_s, POLL_MAX_S if stored and stored.run.state.is_active else CLEANUP_MAX_S)

    async def _step(self, stored: StoredRun, runs: StoredRuns, work: _Work) -> float | None:
        """Choose the run's next step from its stored state: launch, watch, close or remove it."""
        name = stored.run.name
        workload_state = await self._workload_state(runs)
        if stored.verdict is None and stored.run.state.is_active:
            if workload_state is _WorkloadState.DELETED:
                return await self._decide(stored, Verdict(RunState.CANCELLED, message="its workload was deleted"))
            if stored.stage is Stage.NEW:
                return await self._launch(stored, work)
            return await self._watch(stored, work)
        # The wall time at which the run is removed, or None while the history keeps it.
        removal_s = surplus(runs).get(name) if workload_state is _WorkloadState.EXISTS else 0.0
        if removal_s is not None and removal_s <= self._clock.wall_s() and not stored.run.state.is_active:
            driver = await self._jobs.of(stored)
            await driver.remove()
            await self._records.change_run(runs.workload, name, lambda _: None)
            await self.review(runs.workload)
            return None
        if stored.stage is not Stage.CLOSED:
            return await self._close(stored, work)
        return None if removal_s is None else max(0.0, removal_s - self._clock.wall_s())

    # --- Steps

    async def _launch(self, stored: StoredRun, work: _Work) -> float:
        """Create the run's job, unless an earlier attempt has, or the run must wait. Returns the pause."""
        run = stored.run
        if work.is_fresh or await (await self._jobs.of(stored)).observe() is None:
            began_wall_s = self._clock.wall_s() - (self._clock.monotonic_s() - work.since_s)
            if late := progress.too_late(stored, began_wall_s):
                return await self._decide(stored, late)
            if why := await self._hold(run):
                await self._change(run.workload, run.name, lambda now: replace(now, run=replace(now.run, message=why)))
                return POLL_MAX_S / 2
            if writer := next(earlier_writers(stored, self._records.claims()), ""):
                raise NotReadyError(f"waiting until {writer} has ended, because it writes to the same volume")
            try:
                if not await self._create(stored, work):
                    return 0.0
            except (RefusedError, RejectedError, NotFoundError) as error:
                hidden = self._catalog.hidden_values(Key(Kind.WORKLOAD, run.workload))
                message = shortened(hidden.removed_from(str(error)), MESSAGE_MAX)
                return await self._decide(stored, progress.failure(RunFailure.NOT_STARTED, message))
        work.since_s = self._clock.monotonic_s()
        await self._change(run.workload, run.name, lambda now: progress.created(now, self._clock.wall_s()))
        return POLL_MIN_S

    async def _create(self, stored: StoredRun, work: _Work) -> bool:
        """Store the job's place, pull its image and create it.

        Returns False if the run was woken first, as by its cancellation.
        """
        job = await self._make_job(stored)
        run = stored.run

        def placed(now: StoredRun) -> StoredRun:
            run = replace(now.run, cluster=job.cluster)
            return replace(now, run=run, on_swarm=not job.engines, engines=job.engines)

        stored = await self._change(run.workload, run.name, placed) or stored
        driver = await self._jobs.of(stored)
        is_prepared = False
        async with self._interruptible(work, 0 if work.is_woken else stored.timeout_s):
            await driver.prepare(job)
            is_prepared = True
        if work.is_woken:
            return False
        if not is_prepared:
            raise RejectedError("its image was not pulled in time")
        work.is_fresh = False
        await driver.create(job)
        return True

    async def _watch(self, stored: StoredRun, work: _Work) -> float:
        """Observe the job, and store its progress or its verdict. Returns the pause."""
        driver = await self._jobs.of(stored)
        parts = await driver.observe()
        work.parts = parts
        run = stored.run
        now_s = self._clock.wall_s()
        after = await self._change(run.workload, run.name, lambda now: progress.observed(now, parts, now_s))
        return 0.0 if after and after.verdict else _pause_s(self._clock.monotonic_s() - work.since_s, POLL_MAX_S)

    async def _decide(self, stored: StoredRun, verdict: Verdict) -> float:
        """Store the run's verdict, unless it has one. The next step follows at once, and stops the job."""
        run = stored.run
        await self._change(run.workload, run.name, lambda now: replace(now, verdict=now.verdict or verdict))
        return 0.0

    async def _close(self, stored: StoredRun, work: _Work) -> float:
        """Stop the job. A container on a node that is down keeps its claim on the volumes that are still there."""
        work.stopping_s = min(work.stopping_s, self._clock.monotonic_s())
        driver = await self._jobs.of(stored)
        left = [part for part in await driver.stop() if part.may_run]
        run = stored.run
        waited_s = self._clock.monotonic_s() - work.stopping_s

        def closed(now: StoredRun) -> StoredRun:
            if progress.is_stopping(left):
                return progress.ended(now, self._clock.wall_s()) if waited_s >= STOP_S else now
            there = {volume for part in left if part.node for volume in volumes_on(part.node)}
            volumes = tuple(volume for volume in now.volumes if volume in there)
            now = replace(now, volumes=volumes, stage=now.stage if volumes else Stage.CLOSED)
            return progress.ended(now, self._clock.wall_s())

        after = await self._change(run.workload, run.name, closed)
        if after is None or after.stage is Stage.CLOSED:
            await self.review(run.workload)
            return 0.0
        return _pause_s(waited_s, POLL_MAX_S if after.run.state.is_active else CLEANUP_MAX_S)

    async def _change(self, workload: str, name: str, change: Callable[[StoredRun], StoredRun]) -> StoredRun | None:
        """Store a change, and report the end of the run."""
        before, after = await self._records.change_run(workload, name, change)
        if before and after and before.run.state.is_active and not after.run.state.is_active:
            await self._event_log.announce(str(Key(Kind.WORKLOAD, workload)), *end_event(after.run))
        return after


def _pause_s(age_s: float, most_s: float) -> float:
    return min(most_s, max(POLL_MIN_S, age_s / 10))
