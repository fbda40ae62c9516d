"""Takes the requests about runs. A run is stored here, and `runner.py` then takes it to its end."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from skep.controller.loop.supervisor import Supervisor
from skep.controller.runs.copies import JobBuilder
from skep.controller.runs.jobs import Jobs
from skep.controller.runs.records import RunRecords
from skep.controller.runs.runner import Runner
from skep.controller.state.events import EventLog
from skep.controller.state.revisions import attribution
from skep.model.errors import NotFoundError, RefusedError, SkepError
from skep.model.runs.runs import (
    JobPart,
    Run,
    RunHistory,
    RunPlanView,
    RunRequest,
    RunState,
    StoredRun,
    StoredRuns,
    Verdict,
)
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.planner.runs import history
from skep.planner.runs.reports import end_event, start_event
from skep.specs.hidden_values import HiddenValues


class Runs:
    """Starts, cancels, plans and lists the runs of workloads.

    `listeners` are called with the name of each workload whose runs have changed.
    """

    def __init__(
        self,
        records: RunRecords,
        copies: JobBuilder,
        jobs: Jobs,
        hold: Callable[[Run], Awaitable[str]],
        event_log: EventLog,
        supervisor: Supervisor,
    ) -> None:
        self._records = records
        self._copies = copies
        self._event_log = event_log
        self._catalog = copies.catalog
        self._clock = copies.clock
        self.runner = Runner(records, jobs, copies.job, hold, self._catalog, event_log, self._clock, supervisor)
        self.listeners = records.listeners
        self._changed = asyncio.Event()
        self.listeners.append(self._note_change)

    def _note_change(self, workload: str) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    # --- Starting and stopping

    async def start(self, request: RunRequest) -> Run | None:
        """Store a run. Its job is created in the background. Raises RefusedError only for a user's request.

        A due time gets no second run: the result is then its first one, or None if that is no longer kept.
        """
        _, spec = await self._copies.workload(request.workload)
        now_s = self._clock.wall_s()
        cluster = self._copies.cluster_of(spec.name)
        shared = await self._copies.shared_volumes(spec) if request.command else ()
        if not request.due_s:
            runs = await self._records.get(spec.name)
            new = history.new_run(request, spec, runs, now_s, shared)
            if refusal := history.overlap_refusal(new, spec, runs) or await self._sharing_refusal(new):
                raise RefusedError(refusal)

        def make(runs: StoredRuns) -> StoredRun:
            new = history.new_run(request, spec, runs, now_s, shared)
            crowding = history.limit_refusal(runs)
            if not request.due_s and (refusal := crowding or history.overlap_refusal(new, spec, runs)):
                raise RefusedError(refusal)
            if crowding:
                return history.passed_over(spec.name, RunState.SKIPPED, request.due_s, crowding, 1, now_s)
            return replace(new, run=replace(new.run, cluster=cluster), on_swarm=self._copies.is_on_swarm(spec.name))

        return await self._add(spec, make)

    async def pass_over(self, workload: str, state: RunState, due_s: float, message: str, count: int = 1) -> None:
        """Record `count` due times up to `due_s` as missed or skipped, unless that one has been dealt with."""
        _, spec = await self._copies.workload(workload)
        await self._add(
            spec, lambda _: history.passed_over(workload, state, due_s, message, count, self._clock.wall_s())
        )

    async def excuse(self, workload: str, due_s: float) -> None:
        """Note that the schedule was suspended at this due time, so that no success is owed for it."""
        await self._records.change(workload, lambda runs: replace(runs, suspended_s=due_s))

    async def rewind(self, workload: str, to_s: float) -> None:
        """Accept due times after `to_s` again, as is needed after a clock was far ahead."""
        await self._records.change(workload, lambda runs: history.rewound(runs, to_s))

    async def _add(self, spec: WorkloadSpec, make: Callable[[StoredRuns], StoredRun]) -> Run | None:
        """Store the run that `make` builds from the stored ones, report it, and hand it to the runner."""
        names: list[str] = []

        def added(runs: StoredRuns) -> StoredRuns:
            new = make(runs)
            names.append(new.run.name)
            return history.with_run(replace(runs, stack=spec.stack.stack if spec.stack else ""), new)

        try:
            before, after = await self._records.change(spec.name, added)
        except SkepError:
            with suppress(SkepError):  # a write without a response may have succeeded
                await self.runner.review(spec.name)
            raise
        stored = after.named(names[0])
        is_new = before.named(names[0]) is None
        if stored and stored.run.state.is_active:
            self.runner.attend(stored.run, is_fresh=is_new)
            if is_new and not stored.run.due_s:
                await self._event_log.announce(str(spec.key), *start_event(stored.run))
        elif stored and is_new:
            await self._event_log.announce(str(spec.key), *end_event(stored.run))
            await self.runner.review(spec.name)
        return stored.run if stored else None

    async def plan(self, request: RunRequest) -> RunPlanView:
        """Describe what `start` would do for a user."""
        _, spec = await self._copies.workload(request.workload)
        runs = await self._records.get(spec.name)
        new = history.new_run(request, spec, runs, self._clock.wall_s(), await self._copies.shared_volumes(spec))
        refusal = history.limit_refusal(runs) or history.overlap_refusal(new, spec, runs)
        sharing = "" if refusal else await self._sharing_refusal(new)
        return replace(await self._copies.plan(new), refusal=refusal or sharing, needs_sharing=bool(sharing))

    async def _sharing_refusal(self, new: StoredRun) -> str:
        """Return why the run must not start beside the services and runs that write its volumes, or ""."""
        new = replace(new, run=replace(new.run, cluster=self._copies.cluster_of(new.run.workload)))
        services = await self._copies.writers(new)
        return history.sharing_refusal(new, [*services, *history.earlier_writers(new, self._records.claims())])

    async def cancel(self, workload: str, name: str, who: str, why: str = "") -> Run:
        """Stop a run. It stays active until its containers have stopped. A run that has ended keeps its result."""
        verdict = Verdict(RunState.CANCELLED, message=attribution(who, why))

        def cancelled(stored: StoredRun) -> StoredRun:
            return replace(stored, verdict=stored.verdict or verdict) if stored.run.state.is_active else stored

        await self._records.change_run(workload, name, cancelled)
        run = (await self._require(workload, name)).run
        self.runner.wake(run)
        return run

    # --- Reading

    async def history(self, workload: str) -> RunHistory:
        """Return the workload's kept runs. This reads only the store. An unknown workload has no runs."""
        return (await self._records.get(workload)).history

    async def listed(self, workload: str) -> tuple[Run, ...]:
        """Like `history`, but raises NotFoundError for an unknown workload."""
        runs = (await self.history(workload)).runs
        if not runs:
            await self._catalog.require(Key(Kind.WORKLOAD, workload))
        return runs

    async def get(self, workload: str, name: str, wait_s: float = 0.0) -> Run:
        """One run. Waits up to `wait_s` for it to end."""
        with suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                while wait_s:
                    changed = self._changed
                    run = (await self._require(workload, name)).run
                    if not run.state.is_active:
                        return run
                    await changed.wait()
        return (await self._require(workload, name)).run

    async def containers(self, workload: str, name: str) -> tuple[Run, Sequence[JobPart]]:
        """A run and its containers."""
        stored = await self._require(workload, name)
        return stored.run, await self.runner.parts(stored)

    def hidden_values(self, workload: str) -> HiddenValues:
        return self._catalog.hidden_values(Key(Kind.WORKLOAD, workload))

    async def _require(self, workload: str, name: str) -> StoredRun:
        stored = (await self._records.get(workload)).named(name)
        if stored is None:
            await self._catalog.require(Key(Kind.WORKLOAD, workload))
            raise NotFoundError(f"{workload} has no run {name}. List the kept runs with `skep job history {workload}`")
        return stored
