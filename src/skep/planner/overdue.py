"""Decides when recurring work, such as a backup or a job, has gone too long without a success. Times are wall times."""

import math
from dataclasses import dataclass
from functools import lru_cache
from itertools import chain, islice, repeat

from skep.model.formats.timetable import timetable
from skep.planner.schedules import LATE_MAX_S

STARTING_S = 5.0
"""The time in which work that is due gets started."""


@dataclass(frozen=True, slots=True)
class Recurrence:
    """Work that has not succeeded since `since_s`, which is the start of its schedule if it never has.

    missed: the due times that skep could not start, each with the time at which it gave up.
    grace_s: the extra time for an attempt that is under way.
    is_replaced: the next due time ends that attempt.
    """

    schedule: str
    timezone: str
    since_s: float
    missed: tuple[tuple[float, float], ...] = ()
    grace_s: float = 0.0
    is_replaced: bool = False


def overdue_s(work: Recurrence) -> float:
    """The time at which the work is overdue: a second due time has passed, or one was missed by an hour.

    An attempt that is under way gets some time to succeed.
    """
    _, second_s, third_s = _next_three(work.schedule, work.timezone, work.since_s)
    late_s = min(second_s + max(STARTING_S, work.grace_s), third_s if work.is_replaced else math.inf)
    lost = (due_s + LATE_MAX_S for due_s, noted_s in work.missed if work.since_s < due_s <= noted_s - LATE_MAX_S)
    return min([late_s, *lost])


@lru_cache(maxsize=4096)
def _next_three(schedule: str, timezone: str, time_s: float) -> tuple[float, ...]:
    """The next three due times after `time_s`. Those that the schedule lacks are infinite."""
    return tuple(islice(chain(timetable(schedule, timezone).after(time_s), repeat(math.inf)), 3))
