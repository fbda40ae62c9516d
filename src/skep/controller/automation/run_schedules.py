"""The schedules of workloads, whose due times start runs, and the problems of their jobs."""

import math

from skep.controller.automation.scheduler import WHO, Schedule, Scheduler, Schedules
from skep.controller.loop.alarm import CLOCK_CHECK_S
from skep.controller.maintenance.blocks import MaintenanceBlocks
from skep.controller.runs.runs import Runs
from skep.controller.state.specs import SpecCatalog
from skep.controller.status.schedule_views import scheduled_spec, suspension
from skep.controller.status.status import Status
from skep.model.runs.runs import RunRequest, RunState
from skep.model.runs.schedules import ScheduleStart
from skep.model.spec import Key, Kind
from skep.planner.runs.reports import job_overdue_s, overdue_problem, run_problem
from skep.planner.schedules import Cancel, PassOver, Rewind, Start, Step
from skep.ports import Clock
from skep.store.documents import SCHEDULES_PATH, SpecDocument


class RunSchedules(Schedules):
    """The schedules of jobs, each named by its workload."""

    path = SCHEDULES_PATH
    title = "job schedules"

    def __init__(
        self, catalog: SpecCatalog, runs: Runs, status: Status, holds: MaintenanceBlocks, clock: Clock
    ) -> None:
        self._catalog = catalog
        self._runs = runs
        self._status = status
        self._holds = holds
        self._clock = clock

    def attach(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._catalog.listeners.append(self._spec_changed)
        self._runs.listeners.append(self._runs_changed)
        scheduler.pause.listeners.append(self._pause_changed)

    def _pause_changed(self, _: str) -> None:
        for name in self._scheduler.names:
            self._status.cache.changed(Key(Kind.WORKLOAD, name))

    def _spec_changed(self, key: Key, document: SpecDocument | None) -> None:
        """Wake a workload's schedule after its change. A stack's change refreshes the views, which show its pause."""
        if key.kind is Kind.STACK:
            for name in (name for name in self._scheduler.names if name.startswith(f"{key.name}_")):
                self._status.cache.changed(Key(Kind.WORKLOAD, name))
        elif key.kind is Kind.WORKLOAD and (key.name in self._scheduler.names or scheduled_spec(document)):
            self._scheduler.wake(key.name)

    def _runs_changed(self, workload: str) -> None:
        if workload in self._scheduler.names:
            self._status.cache.changed(Key(Kind.WORKLOAD, workload))
            self._scheduler.wake(workload)

    async def find(self, name: str) -> Schedule | None:
        document = await self._catalog.get(Key(Kind.WORKLOAD, name))
        if document is None or (spec := scheduled_spec(document)) is None:
            return None
        since_s = document.history[0].when_s if document.history else math.inf
        history = await self._runs.history(name)
        return Schedule(
            ScheduleStart(document.uid, spec.schedule, spec.timezone, since_s),
            history.last_due_s,
            spec.overlap,
            (await suspension(self._catalog, document)).why,
            tuple(run.name for run in history.active),
            self._holds.of_job(name),
        )

    async def take(self, name: str, step: Step) -> None:
        match step:
            case Start(due_s):
                await self._runs.start(RunRequest(name, WHO, due_s=due_s))
            case PassOver(state, due_s, message, count):
                if state is RunState.SKIPPED and await self._is_suspended(name):
                    await self._runs.excuse(name, due_s)
                await self._runs.pass_over(name, state, due_s, message, count)
            case Cancel(run):
                await self._runs.cancel(name, run, WHO, "the next run replaces it")
            case Rewind(to_s):
                await self._runs.rewind(name, to_s)

    async def _is_suspended(self, name: str) -> bool:
        document = await self._catalog.get(Key(Kind.WORKLOAD, name))
        return document is not None and bool((await suspension(self._catalog, document)).state)

    async def review(self, name: str, start: ScheduleStart | None) -> float:
        """Report a failed or an overdue job. A failure explains why it is overdue, so it gets only one problem."""
        problem = None
        late_s = math.inf
        if start:
            history = await self._runs.history(name)
            problem = run_problem(history.runs)
            if not (problem or await self._is_suspended(name)):
                late_s = job_overdue_s(history, start)
            if self._holds.excuses(late_s):
                late_s = self._clock.wall_s() + CLOCK_CHECK_S
            elif late_s <= self._clock.wall_s():
                problem = overdue_problem(name, history, late_s)
                late_s = math.inf
        self._status.monitor.set_problems(f"runs of {name}", [problem] if problem else [])
        return late_s
