"""The stored start of a schedule, and the schedule as users see it.

The docstring of `ScheduleView` becomes an OpenAPI description, so it uses the JSON field names.
"""

from dataclasses import dataclass

from skep.model.runs.runs import Run


@dataclass(frozen=True, slots=True)
class ScheduleStart:
    """The wall time at which the workload with this `uid` got this schedule. Earlier due times do not count."""

    uid: str
    schedule: str
    timezone: str
    since_s: float


@dataclass(frozen=True, slots=True)
class ScheduleView:
    """The schedule of a workload. `overlap` is skip, allow or replace.

    `nextSeconds` is the wall time of the next run. It is 0 while `suspended` is paused, stopped or orphaned.
    `active` counts the runs that have not ended. `last` is the newest other one, which may be missed or skipped.
    `inWords` is like `every day at 02:30 UTC`, or empty if the schedule has no short description.
    """

    workload: str
    schedule: str
    timezone: str
    overlap: str
    timeout_s: float
    next_s: float = 0.0
    suspended: str = ""
    active: int = 0
    last: Run | None = None
    in_words: str = ""
