"""Decides what happens to the due times of a schedule: each one starts a run, is skipped, or is missed.

All times are wall times.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice, takewhile

from skep.model.formats.durations import duration_text
from skep.model.formats.timetable import Timetable
from skep.model.runs.runs import RunState
from skep.model.stack import Overlap

LATE_MAX_S = 3600.0
"""A due time that is this late is missed."""

HOLD_MAX_S = LATE_MAX_S - 300.0
"""A due time that is held for this long starts anyway. It may succeed, or else its failure names the cause."""

CORRECTION_S = 3 * 3600.0
"""As in Debian's cron, a clock that goes back further was wrong. After a smaller step, no due time repeats."""

COUNTED_MAX = 1000
"""The most due times that one record counts. A clock that jumps by years would leave millions."""


@dataclass(frozen=True, slots=True)
class ScheduleFacts:
    """A schedule whose due times up to `done_s` are dealt with.

    suspended: the reason why nothing may run, or "".
    active: the names of the runs that have not ended.
    is_observed: `active` is current. After an outage, it may list runs that have ended meanwhile.
    hold: the reason why the latest due time waits, or "". `last_hold` is that of the previous decision.
    turn_s: other work had the turn until this time, so no due time is late before it.
    """

    timetable: Timetable
    done_s: float
    overlap: Overlap = "skip"
    suspended: str = ""
    active: tuple[str, ...] = ()
    is_observed: bool = True
    hold: str = ""
    last_hold: str = ""
    turn_s: float = 0.0


@dataclass(frozen=True, slots=True)
class PassOver:
    """Record `count` due times, of which `due_s` is the last, as missed or skipped."""

    state: RunState
    due_s: int
    message: str
    count: int = 1

    @property
    def text(self) -> str:
        """The message with the count, for a record that has no field for that."""
        return self.message + (f", nor {self.count - 1} before it" if self.count > 1 else "")


@dataclass(frozen=True, slots=True)
class Start:
    """Start the run of a due time."""

    due_s: int


@dataclass(frozen=True, slots=True)
class Cancel:
    """Cancel an active run. The due time that replaces it waits until it has ended."""

    run: str


@dataclass(frozen=True, slots=True)
class Rewind:
    """Forget the due times after `to_s`, which a wrong clock has dealt with."""

    to_s: float


Step = PassOver | Start | Cancel | Rewind


def decide(facts: ScheduleFacts, now_s: float) -> tuple[Step, ...]:
    """The steps to take, in order. After any of them, a new decision yields the rest."""
    if facts.done_s > now_s + CORRECTION_S:
        return (Rewind(now_s),)
    due = [*islice(_between(facts.timetable, facts.done_s, now_s), COUNTED_MAX + 2)]
    if not due:
        return ()
    is_counted = len(due) <= COUNTED_MAX + 1
    if not is_counted:
        due[-2:] = _last_two(facts.timetable, now_s)

    def pass_over(state: RunState, times: list[int], why: str) -> PassOver:
        more = "" if is_counted else f"; only {len(times)} of its due times were counted"
        return PassOver(state, times[-1], why + more, len(times))

    if facts.suspended:
        return (pass_over(RunState.SKIPPED, due, facts.suspended),)
    late_s = now_s - max(due[-1], facts.turn_s)
    if late_s >= LATE_MAX_S:
        return (pass_over(RunState.MISSED, due, f"skep could not start it within {duration_text(LATE_MAX_S)}"),)
    is_held = facts.hold and late_s < HOLD_MAX_S
    steps = () if is_held else _at_due_time(facts, due[-1])
    hold = facts.hold or facts.last_hold
    if len(due) == 1 or not (steps or hold):
        return steps
    # Only the latest due time can run. The earlier ones are recorded together.
    state = RunState.SKIPPED if hold else RunState.MISSED
    why = hold or "skep could not start it before the next due time"
    return (pass_over(state, due[:-1], why), *steps)


def _at_due_time(facts: ScheduleFacts, due_s: int) -> tuple[Step, ...]:
    """The steps for a due time that may run now, by the schedule's policy for overlapping runs."""
    if not facts.active or facts.overlap == "allow":
        return (Start(due_s),)
    if not facts.is_observed:
        return ()
    if facts.overlap == "replace":
        return tuple(map(Cancel, facts.active))
    return (PassOver(RunState.SKIPPED, due_s, f"the run {facts.active[0]} had not ended"),)


def next_run_s(timetable: Timetable, done_s: float, now_s: float) -> float:
    """The first due time that lies ahead, or infinity."""
    return next(timetable.after(max(done_s, now_s)), math.inf)


def _between(timetable: Timetable, after_s: float, until_s: float) -> Iterator[int]:
    return takewhile(lambda due_s: due_s <= until_s, timetable.after(after_s))


def _last_two(timetable: Timetable, until_s: float) -> list[int]:
    """The last two due times up to `until_s`. The caller knows that two exist.

    The search goes backwards in growing spans.
    """
    span_s = 2
    while len(due := [*_between(timetable, until_s - span_s, until_s)]) < 2:
        span_s *= 2
    return due[-2:]
