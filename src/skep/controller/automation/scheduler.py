"""Starts the runs of scheduled workloads.

`planner/schedules.py` decides. `Runs` stores each due time with its outcome in one write, before anything is created,
and ignores a due time that it has seen. So a crash or a new leader neither repeats nor loses one.
"""

import asyncio
import math
from contextlib import suppress
from dataclasses import replace

from skep.controller.loop.observations import Observations
from skep.controller.repository.specs import SpecCatalog
from skep.controller.runs.runs import Runs
from skep.controller.status.schedule_views import scheduled_spec, suspension
from skep.controller.status.status import Status
from skep.model.errors import NotFoundError, RefusedError, SkepError, StaleTermError
from skep.model.runs import RunRequest
from skep.model.schedules import ScheduleStart
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.timetable import timetable
from skep.planner.schedules import Cancel, PassOver, Rewind, ScheduleFacts, Start, Step, decide, next_run_s
from skep.ports import Clock, Store
from skep.store.documents import SCHEDULES_PATH, SpecDocument, decode, encode
from skep.system.logs import log

WHO = "schedule"

CLOCK_CHECK_S = 60.0
"""The longest sleep. Timers do not notice if the wall clock jumps."""

RETRY_S = 5.0

OBSERVED_AFTER_S = 15.0
"""The time that a new leader gets to find out which runs have ended."""

AT_ONCE = 100
"""Schedules that are handled concurrently, so that the store can commit their writes together."""


class Scheduler:
    """A leader task. Between due times, it reads nothing and calls no engine."""

    def __init__(
        self, store: Store, catalog: SpecCatalog, runs: Runs, status: Status, observations: Observations, clock: Clock
    ) -> None:
        self._store, self._catalog, self._runs, self._clock = store, catalog, runs, clock
        self._status, self._observations = status, observations
        self._wake_s: dict[str, float] = {}
        """The wall time at which each schedule is looked at again, by workload."""
        self._changed = asyncio.Event()
        self._observed_s = math.inf
        catalog.listeners.append(self._spec_changed)
        runs.listeners.append(self._runs_changed)

    def _spec_changed(self, key: Key, document: SpecDocument | None) -> None:
        """The view of a schedule shows the pause of its stack."""
        if key.kind is Kind.STACK:
            for name in (name for name in self._wake_s if name.startswith(f"{key.name}_")):
                self._status.cache.changed(Key(Kind.WORKLOAD, name))
        elif key.kind is Kind.WORKLOAD and (key.name in self._wake_s or scheduled_spec(document)):
            self._wake(key.name)

    def _runs_changed(self, workload: str) -> None:
        if workload in self._wake_s:
            self._status.cache.changed(Key(Kind.WORKLOAD, workload))
            self._wake(workload)

    @property
    def _term(self) -> int:
        return self._observations.records().term

    def _wake(self, workload: str) -> None:
        self._wake_s[workload] = -math.inf
        self._changed.set()

    async def run(self) -> None:
        """Handle each schedule when it is due, and after a change of its workload or its runs."""
        self._observed_s = self._clock.monotonic_s() + OBSERVED_AFTER_S
        for stored in await self._store.list(SCHEDULES_PATH):
            self._wake(stored.key.removeprefix(SCHEDULES_PATH))
        before_s = -math.inf
        while True:
            self._changed.clear()
            now_s = self._clock.wall_s()
            due = [name for name, wake_s in self._wake_s.items() if wake_s <= now_s or now_s < before_s]
            for first in range(0, len(due), AT_ONCE):
                await asyncio.gather(*map(self._handle, due[first : first + AT_ONCE]))
            before_s = now_s
            await self._rest()

    async def _rest(self) -> None:
        left_s = min(self._wake_s.values(), default=math.inf) - self._clock.wall_s()
        with suppress(TimeoutError):
            async with asyncio.timeout(min(CLOCK_CHECK_S, max(0.001, left_s)) if self._wake_s else None):
                await self._changed.wait()

    async def _handle(self, name: str) -> None:
        """A failure delays only this schedule. A wake-up that arrives meanwhile is kept."""
        self._wake_s[name] = math.inf
        try:
            wake_s = await self._advance(name)
        except StaleTermError:
            raise
        except Exception as error:
            report = log.warning if isinstance(error, SkepError) else log.exception
            report("cannot follow a schedule", workload=name, error=str(error))
            wake_s = self._clock.wall_s() + RETRY_S
        if self._wake_s[name] == math.inf:
            if wake_s is None:
                del self._wake_s[name]
            else:
                self._wake_s[name] = wake_s

    async def _advance(self, name: str) -> float | None:
        """Deal with the due times so far. Returns the time to look again, or None if there is no schedule."""
        document = await self._catalog.get(Key(Kind.WORKLOAD, name))
        if document is None or (spec := scheduled_spec(document)) is None:
            await self._store.delete(SCHEDULES_PATH + name, term=self._term)
            return None
        start, history = await self._start_of(document, spec), await self._runs.history(name)
        facts = ScheduleFacts(
            timetable(spec.schedule, spec.timezone),
            max(start.since_s, history.last_due_s),
            spec.overlap,
            (await suspension(self._catalog, document)).why,
            tuple(run.name for run in history.active),
            self._clock.monotonic_s() >= self._observed_s,
        )
        now_s = self._clock.wall_s()
        with suppress(NotFoundError):  # deleted meanwhile
            for step in decide(facts, now_s):
                await self._take(step, spec, start)
        wake_s = next_run_s(facts.timetable, facts.done_s, now_s)
        if facts.active and not facts.is_observed:
            return min(wake_s, now_s + self._observed_s - self._clock.monotonic_s())
        return wake_s

    async def _start_of(self, document: SpecDocument, spec: WorkloadSpec) -> ScheduleStart:
        """A new or changed schedule starts with its revision. It is stored, because revisions are pruned."""
        since_s = min([self._clock.wall_s(), *(revision.when_s for revision in document.history[:1])])
        new = ScheduleStart(document.uid, spec.schedule, spec.timezone, since_s)
        if stored := await self._store.get(SCHEDULES_PATH + spec.name):
            with suppress(RefusedError):
                known = decode(ScheduleStart, stored.value)
                if replace(known, since_s=since_s) == new:
                    return known
        await self._store.put(SCHEDULES_PATH + spec.name, encode(new), term=self._term)
        return new

    async def _take(self, step: Step, spec: WorkloadSpec, start: ScheduleStart) -> None:
        match step:
            case Start(due_s):
                await self._runs.start(RunRequest(spec.name, WHO, due_s=due_s))
            case PassOver(state, due_s, message, count):
                await self._runs.pass_over(spec.name, state, due_s, message, count)
            case Cancel(run):
                await self._runs.cancel(spec.name, run, WHO, "the next run replaces it")
            case Rewind(to_s):
                log.warning("the clock was set back, so a schedule starts anew", workload=spec.name)
                await self._store.put(SCHEDULES_PATH + spec.name, encode(replace(start, since_s=to_s)), term=self._term)
                await self._runs.rewind(spec.name, to_s)
                self._wake(spec.name)
