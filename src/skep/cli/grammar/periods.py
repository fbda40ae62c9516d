"""Parses --since and --until into the period of a log or of events."""

import math
import time
from dataclasses import dataclass
from itertools import count

import click

from skep.cli.responses import Event
from skep.cli.terminal.values import is_day, is_time_of_day, parse_moment_ns
from skep.model.formats.durations import is_decimal
from skep.model.logs.logs import SECOND_NS

_HALF_DAY_NS = 12 * 3600 * SECOND_NS


@dataclass(frozen=True, slots=True)
class Period:
    """Two Unix times, which are both included."""

    since_ns: int
    until_ns: float


@dataclass(frozen=True, slots=True)
class EventRange:
    """The events of a period whose numbers follow `after`, up to `last`."""

    period: Period
    after: int
    last: float

    def includes(self, event: Event) -> bool:
        is_in_period = self.period.since_ns / SECOND_NS <= event["atSeconds"] <= self.period.until_ns / SECOND_NS
        return is_in_period and self.after < event["seq"] <= self.last


def parse_period(since: str, until: str | None, *, follow: bool) -> Period:
    """Parse the flags of a log, or raise UsageError.

    A day alone is included at either end. After a start with a time of day, another one is its next occurrence.
    """
    _refuse_end(until, follow=follow)
    now_ns = time.time_ns()
    since_ns = max(0, _parse("--since", since, now_ns))
    if until is None:
        return Period(since_ns, math.inf)
    until_ns = _parse("--until", until, now_ns)
    if is_day(until):
        until_ns = _parse("--until", f"{until} 23:59:59", now_ns) + SECOND_NS - 1
    elif is_time_of_day(until) and (":" in since or until_ns < since_ns):
        until_ns = _next_occurrence_ns(until, since_ns)
    _require_order(since_ns, until_ns)
    return Period(since_ns, until_ns)


def parse_event_range(since: str, until: str | None, *, follow: bool) -> EventRange:
    """Like `parse_period`, but a whole number is that of an event, and a fraction is seconds ago."""
    _refuse_end(until, follow=follow)
    after = 0
    last = math.inf
    if since.isdecimal():
        after = int(since)
        since = "0"
    elif is_decimal(since):
        since += "s"
    if until and until.isdecimal():
        last = int(until)
        until = None
    elif until and is_decimal(until):
        until += "s"
    _require_order(after, last)
    return EventRange(parse_period(since, until, follow=follow), after, last)


def _next_occurrence_ns(time_of_day: str, since_ns: int) -> int:
    """The first such time from `since_ns` on. Steps of half a day skip no date when the clocks change."""
    days_ns = count(since_ns, _HALF_DAY_NS)
    times_ns = (_parse("--until", f"today {time_of_day}", day_ns) for day_ns in days_ns)
    return next(time_ns for time_ns in times_ns if time_ns >= since_ns)


def _parse(flag: str, text: str, now_ns: int) -> int:
    try:
        return parse_moment_ns(text, now_ns)
    except (ValueError, OverflowError, OSError):  # the last two: a year that the system cannot represent
        fault = f"{text!r} is neither a duration such as 10m nor a time such as 21:00, yesterday or 2026-01-02T15:04"
        raise click.BadParameter(fault, param_hint=f"'{flag}'") from None


def _refuse_end(until: str | None, *, follow: bool) -> None:
    if follow and until is not None:
        raise click.UsageError("--until and --follow cannot be combined.")


def _require_order(start: float, end: float) -> None:
    if end < start:
        raise click.UsageError("--until is earlier than --since.")
