"""Deals with the due times of all schedules. The other modules of this folder each supply one kind.

`planner/schedules.py` decides. The owner of a schedule stores each due time with its outcome in one write, before
anything is created, and ignores a due time that it has seen. So a crash or a new leader neither repeats nor loses one.
"""

import asyncio
import math
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Protocol

from skep.controller.loop.alarm import Alarm
from skep.controller.loop.supervisor import RETRY_S, Supervisor
from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.controller.state.site_pause import SitePause
from skep.model.errors import NotFoundError
from skep.model.formats.timetable import timetable
from skep.model.installation.installed import PausedSchedule
from skep.model.runs.schedules import ScheduleStart
from skep.model.stack import Overlap
from skep.planner.schedules import LATE_MAX_S, Rewind, ScheduleFacts, Step, decide, next_run_s
from skep.ports import Clock
from skep.system.logs import log

WHO = "schedule"
"""The requester that users see for scheduled work."""

HELD_S = 1.0
"""The pause between two looks at a due time that is held. A round of maintenance leaves 3 s between two nodes."""

OBSERVED_AFTER_S = 15.0
"""The time that a new leader gets to find out which runs have ended."""

AT_ONCE = 100
"""Schedules that are handled concurrently, so that the store can commit their writes together."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """A schedule as it is declared now. `start` has the time of its revision. The rest is as in `ScheduleFacts`."""

    start: ScheduleStart
    last_due_s: float
    overlap: Overlap = "allow"
    suspended: str = ""
    active: tuple[str, ...] = ()
    hold: str = ""
    turn_s: float = 0.0


class Schedules(Protocol):
    """The source of all schedules of one kind, by name, and the executor of their due times.

    `path` is the store prefix of their starts, and `title` is for users.
    """

    path: str
    title: str

    def attach(self, scheduler: "Scheduler") -> None:
        """Wake the scheduler after each change from now on."""

    async def unannounced(self) -> Collection[str]:
        """The schedules that have changed since the last call, and for which `Scheduler.wake` was not called."""
        return ()

    async def find(self, name: str) -> Schedule | None:
        """The schedule as it is declared now, or None if there is none of this name."""
        ...

    async def take(self, name: str, step: Step) -> None:
        """Carry out one decision about a due time."""
        ...

    async def review(self, name: str, start: ScheduleStart | None) -> float:
        """Update the schedule's problems, once its due times so far are dealt with, or it is gone.

        Returns the wall time at which to call this again.
        """
        return math.inf


class Scheduler:
    """The leader's task that deals with the due times of one kind of schedules.

    Between due times, it reads nothing and calls no engine. While the site is paused after a rebuild, nothing is due.
    """

    def __init__(
        self, store: LeaderStore, schedules: Schedules, pause: SitePause, supervisor: Supervisor, clock: Clock
    ) -> None:
        self._schedules = schedules
        self.pause = pause
        self._supervisor = supervisor
        self._clock = clock
        self._starts = Documents(store, schedules.path, ScheduleStart, is_disposable=True)
        self._wake_s: dict[str, float] = {}
        """The wall time at which each schedule is looked at again."""
        self._observed_s = math.inf
        self._holds: dict[str, str] = {}
        self.alarm = Alarm(clock)
        pause.listeners.append(self._wake_all)
        schedules.attach(self)

    @property
    def names(self) -> Collection[str]:
        return self._wake_s.keys()

    def wake(self, name: str) -> None:
        """Have the schedule looked at now, as after a change."""
        self._wake_s[name] = -math.inf
        self.alarm.ring()

    def _wake_all(self, _: str) -> None:
        for name in self.names:
            self.wake(name)

    async def in_force(self) -> list[PausedSchedule]:
        """The schedules that fire unless the site is paused."""
        found = {name: await self._schedules.find(name) for name in sorted(self.names)}
        return [
            PausedSchedule(self._schedules.title, name, schedule.start.schedule)
            for name, schedule in found.items()
            if schedule and not schedule.suspended
        ]

    def start(self) -> None:
        self._supervisor.start(self._schedules.title, self.run)

    async def run(self) -> None:
        """Handle each schedule when it is due, and after each change."""
        self._observed_s = self._clock.monotonic_s() + OBSERVED_AFTER_S
        await self._starts.load()
        for name in self._starts.known:
            self.wake(name)
        before_s = -math.inf
        while True:
            retry_s = await self._note_changes()
            now_s = self._clock.wall_s()
            was_clock_set_back = now_s < before_s
            due = [name for name, wake_s in self._wake_s.items() if wake_s <= now_s or was_clock_set_back]
            for first in range(0, len(due), AT_ONCE):
                await asyncio.gather(*map(self._handle, due[first : first + AT_ONCE]))
            before_s = now_s
            await self.alarm.wait(min([retry_s, *self._wake_s.values()]))

    async def _note_changes(self) -> float:
        """Wake the schedules that have changed unannounced. Returns when to try again after an error, or infinity."""
        with self._supervisor.guard(self._schedules.title):
            self._wake_s |= dict.fromkeys(await self._schedules.unannounced(), -math.inf)
            return math.inf
        return self._clock.wall_s() + RETRY_S

    async def _handle(self, name: str) -> None:
        """Advance one schedule, and set the time of its next look. A failure delays only this schedule."""
        self._wake_s[name] = math.inf
        with self._supervisor.guard(self._schedules.title, name) as attempt:
            async with asyncio.timeout(LATE_MAX_S):
                wake_s = await self._advance(name)
        if attempt.error:
            wake_s = self._clock.wall_s() + RETRY_S
        if self._wake_s[name] == math.inf:  # otherwise a wake-up has arrived meanwhile, and is kept
            if wake_s is None:
                del self._wake_s[name]
            else:
                self._wake_s[name] = wake_s

    async def _advance(self, name: str) -> float | None:
        """Deal with the due times so far. Returns the time to look again, or None if there is no schedule."""
        schedule = await self._schedules.find(name)
        if schedule is None:
            await self._schedules.review(name, None)
            await self._starts.put(name, None)
            return None
        if self.pause.is_on:  # the schedule starts anew afterwards, so nothing is missed or overdue
            await self._starts.put(name, None)
            await self._schedules.review(name, replace(schedule.start, since_s=self._clock.wall_s()))
            return math.inf
        start = await self._stored_start(name, schedule.start)
        facts = ScheduleFacts(
            timetable(start.schedule, start.timezone),
            max(start.since_s, schedule.last_due_s),
            schedule.overlap,
            schedule.suspended,
            schedule.active,
            self._clock.monotonic_s() >= self._observed_s,
            schedule.hold,
            self._holds.pop(name, ""),
            schedule.turn_s,
        )
        now_s = self._clock.wall_s()
        with suppress(NotFoundError):  # deleted meanwhile
            for step in decide(facts, now_s):
                await self._carry_out(name, step, start)
        wake_s = min(next_run_s(facts.timetable, facts.done_s, now_s), await self._schedules.review(name, start))
        is_due_time_held = facts.hold and next_run_s(facts.timetable, facts.done_s, facts.done_s) <= now_s
        if is_due_time_held:
            if not facts.last_hold:
                log.info("a due time waits", schedule=name, reason=facts.hold)
            self._holds[name] = facts.hold
            return min(wake_s, now_s + HELD_S)
        if facts.active and not facts.is_observed:
            return min(wake_s, now_s + self._observed_s - self._clock.monotonic_s())
        return wake_s

    async def _stored_start(self, name: str, declared: ScheduleStart) -> ScheduleStart:
        """The time from which the schedule's due times count.

        A new or changed schedule starts with its revision. That time is stored, because revisions are pruned.
        """
        new = replace(declared, since_s=min(self._clock.wall_s(), self.pause.counted_from_s(declared.since_s)))
        known = await self._starts.get(name)
        if known and replace(known, since_s=new.since_s) == new:  # the schedule itself is unchanged
            return known
        await self._starts.put(name, new)
        return new

    async def _carry_out(self, name: str, step: Step, start: ScheduleStart) -> None:
        if isinstance(step, Rewind):
            log.warning("the clock was set back, so a schedule starts anew", schedule=name)
            await self._starts.put(name, replace(start, since_s=step.to_s))
        await self._schedules.take(name, step)
        if isinstance(step, Rewind):
            self.wake(name)
