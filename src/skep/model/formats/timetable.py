"""Parses schedules such as `30 2 * * *`, and finds their due times. Times are whole seconds since 1970.

The syntax is that of Go's robfig/cron, which swarm-cronjob and Kubernetes use. cronsim reads the fields. It follows
Debian's cron when the clocks change: a fixed time of day is due once each day.
"""

import math
import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo
from functools import lru_cache
from itertools import islice
from typing import Protocol
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from skep.model.formats.durations import duration_text, parse_duration
from skep.model.formats.zones import known_zone, zone_fault

SCHEDULE_MAX = 500
"""The longest schedule, in characters. It is enough to list every second and every minute."""

INTERVAL_MAX_S = 366 * 86_400

_ORIGIN = datetime(2026, 1, 1, tzinfo=UTC)
"""The start of the search for a first due time. It is fixed, so that a stored schedule stays valid."""

_NAMED = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
_RANGES = {
    "second": "0 to 59",
    "minute": "0 to 59",
    "hour": "0 to 23",
    "day of the month": "1 to 31",
    "month": "1 to 12, or JAN to DEC",
    "day of the week": "0 to 7, or SUN to SAT",
}
_WEEKDAYS = {name: day for day, name in enumerate(("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"))} | {
    str(day): day for day in range(8)
}
_DAY_NAMES = ("Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday")
_LISTED_MAX = 12
"""The most times that a schedule in words lists."""
_ZONE_PREFIXES = ("CRON_TZ=", "TZ=")
_NEVER = "is never due: no date has this day and time"


class Timetable(Protocol):
    """The due times of a schedule."""

    def after(self, time_s: float) -> Iterator[int]:
        """The due times that are later than `time_s`, in order."""


@dataclass(frozen=True, slots=True)
class _Interval:
    """The timetable of `@every`.

    It counts from 1970, so that neither a deploy nor a restart moves the due times.
    """

    every_s: int

    def after(self, time_s: float) -> Iterator[int]:
        due_s = math.floor(time_s) // self.every_s * self.every_s
        while True:
            due_s += self.every_s
            yield due_s


@dataclass(frozen=True, slots=True)
class _Calendar:
    """The timetable of a cron expression.

    cronsim gets only the five fields in `minutes`. With the seconds as a sixth, it would skip or repeat a time
    of day when the clocks change.
    """

    minutes: str
    seconds: tuple[int, ...]
    zone: tzinfo

    def after(self, time_s: float) -> Iterator[int]:
        start = datetime.fromtimestamp(time_s // 60 * 60 - 1, self.zone)
        for minute in CronSim(self.minutes, start):
            for due_s in (int(minute.timestamp()) + second for second in self.seconds):
                if due_s > time_s:  # the clocks can repeat an hour, or join the times of a skipped one
                    yield due_s
                    time_s = due_s


@lru_cache(maxsize=4096)
def timetable(schedule: str, timezone: str = "") -> Timetable:
    """Parse a schedule. The default zone is UTC. Raises ValueError with a message that does not quote the text."""
    if len(schedule) > SCHEDULE_MAX:
        raise ValueError(f"must have at most {SCHEDULE_MAX} characters")
    own_zone, words = _split(schedule)
    if own_zone is not None and (message := zone_fault(own_zone)):
        raise ValueError(f"its CRON_TZ {message}")
    if own_zone and timezone.lower() not in ("", own_zone.lower()):
        raise ValueError("its CRON_TZ differs from the time zone beside it; leave one out")
    if words[:1] == ["@every"]:
        return _interval(" ".join(words[1:]))
    if words and words[0].startswith("@"):
        words = _named(words)
    return _calendar(words, zone_name(schedule, timezone))


def next_due_s(schedule: str, timezone: str, time_s: float) -> int | None:
    """The first due time after `time_s`, or None if there is none in 50 years."""
    return next(timetable(schedule, timezone).after(time_s), None)


def first_due_times_s(schedule: str, timezone: str, time_s: float) -> tuple[float, ...]:
    """The next three due times, for a plan. One alone would not show that `* 0 3 * * *` is due each second."""
    return tuple(map(float, islice(timetable(schedule, timezone).after(time_s), 3)))


def in_words(schedule: str, timezone: str) -> str:
    """A valid schedule as `every Sunday at 05:00 UTC`. Empty if it has no short description."""
    table = timetable(schedule, timezone)
    if isinstance(table, _Interval):
        return f"every {duration_text(table.every_s)}"
    assert isinstance(table, _Calendar)
    _, hour, day, month, weekday = table.minutes.split()
    if table.seconds != (0,) or month != "*":
        return ""
    due = CronSim(table.minutes, _ORIGIN)
    if hour == day == weekday == "*":
        return _minutes_in_words(sorted(due.minutes))
    days = _days_in_words(day, weekday)
    times = [f"{hour:02}:{minute:02}" for hour in sorted(due.hours) for minute in sorted(due.minutes)]
    if not days or len(times) > _LISTED_MAX:
        return ""
    return f"{days} at {_joined(times)} {zone_name(schedule, timezone)}"


def _minutes_in_words(minutes: list[int]) -> str:
    """The minutes of each hour, or "" if they are many and uneven."""
    step = 60 // len(minutes)
    if step < 60 and 60 % step == 0 and minutes == list(range(0, 60, step)):
        return "every minute" if step == 1 else f"every {step} minutes"
    return f"every hour at minute {_joined([*map(str, minutes)])}" if len(minutes) <= _LISTED_MAX else ""


def _days_in_words(day: str, weekday: str) -> str:
    """The days of the month or of the week, or "" for rarer rules, such as the second Monday."""
    if day == weekday == "*":
        return "every day"
    if weekday == "*" and day.replace(",", "").isdecimal():
        return f"on day {_joined(day.split(','))} of the month"
    if day != "*" or "#" in weekday or "L" in weekday.upper():
        return ""
    week = islice(CronSim(f"0 0 * * {weekday}", _ORIGIN), 7)
    numbers = sorted({date.isoweekday() for date in week})
    return f"every {_joined([_DAY_NAMES[number % 7] for number in numbers])}"


def _joined(words: list[str]) -> str:
    return " and ".join(filter(None, (", ".join(words[:-1]), words[-1])))


def zone_name(schedule: str, timezone: str) -> str:
    """The zone in which a valid schedule is read."""
    name = _split(schedule)[0] or timezone or "UTC"
    return known_zone(name) or name


def needs_zone(schedule: str) -> bool:
    """Whether a valid schedule names hours or days, but no zone for them."""
    table = timetable(schedule)
    if not isinstance(table, _Calendar) or _split(schedule)[0]:
        return False
    _, *hours_and_days = table.minutes.split()
    return any(field != "*" for field in hours_and_days)


def schedule_fault(schedule: str, timezone: str = "") -> str:
    """The reason why a schedule is invalid, or "". An invalid `timezone` is left to `zone_fault`."""
    try:
        timetable(schedule, timezone if known_zone(timezone) else "")
    except ValueError as error:
        return str(error)
    return ""


def _split(schedule: str) -> tuple[str | None, list[str]]:
    """The zone in front of a schedule, if any, and the other words."""
    words = schedule.split()
    if words and words[0].startswith(_ZONE_PREFIXES):
        return words[0].partition("=")[2], words[1:]
    return None, words


def _interval(text: str) -> _Interval:
    every_s = parse_duration(text)
    if every_s is None:
        raise ValueError("@every needs a duration such as 30s, 15m or 24h")
    if not 1 <= every_s <= INTERVAL_MAX_S or every_s != round(every_s, 0):
        raise ValueError(f"@every needs whole seconds, from 1s to {INTERVAL_MAX_S // 3600}h")
    return _Interval(int(every_s))


def _named(words: list[str]) -> list[str]:
    if len(words) > 1 or words[0] not in _NAMED:
        raise ValueError("after @ must come yearly, monthly, weekly, daily or hourly, or every and a duration")
    return _NAMED[words[0]].split()


def _calendar(words: list[str], zone: str) -> _Calendar:
    if len(words) not in (5, 6):
        raise ValueError(
            'must have 5 fields (minute, hour, day, month, day of the week) as in "30 2 * * *", or 6 with seconds '
            f"first, or be like @daily or @every 10m; it has {len(words)}"
        )
    with_seconds = words if len(words) == 6 else ["0", *words]
    second, minute, hour, day, month, weekday = (word.replace("?", "*") for word in with_seconds)
    weekday = re.sub(r"(?<![^,])(\w+)/", lambda start: f"{start[1]}-6/", weekday)  # cronsim would go on to 7
    weekday = ",".join(map(_over_sunday, weekday.split(",")))
    fields = [second, minute, hour, _days(day, "1-31"), month, _days(weekday, "0-6")]
    if faults := [*_field_faults(fields)]:
        raise ValueError("; ".join(faults))
    seconds = tuple(sorted(CronSim(f"{second} * * * * *", _ORIGIN).seconds))
    calendar = _Calendar(" ".join(fields[1:]), seconds, UTC if zone == "UTC" else ZoneInfo(zone))
    try:
        next(calendar.after(_ORIGIN.timestamp()))
    except (CronSimError, StopIteration):
        raise ValueError(_NEVER) from None
    return calendar


def _over_sunday(term: str) -> str:
    """Write a range such as SAT-SUN or FRI-MON as a list. cronsim knows only rising ranges."""
    first, _, last = (_WEEKDAYS.get(part) for part in term.upper().partition("-"))
    if first is None or last is None or first <= last:
        return term
    return ",".join(str(day % 7) for day in range(first, last + 8))


def _days(field: str, whole: str) -> str:
    """Rewrite a field of days so that cronsim sees whether it restricts. `whole` is the field's full range.

    If both fields of days restrict, either one may match. cronsim takes `*/2` for no restriction.
    """
    is_every_day = any(term in ("*", "*/1") for term in field.split(","))
    return "*" if is_every_day else field.replace("*/", f"{whole}/")


def _field_faults(fields: list[str]) -> Iterator[str]:
    """A message for each invalid field. Each one is tried alone, with `*` in all others."""
    for index, (name, values) in enumerate(_RANGES.items()):
        try:
            CronSim(" ".join(field if at == index else "*" for at, field in enumerate(fields)), _ORIGIN)
        except (CronSimError, ValueError, TypeError, AssertionError):  # it fails on some forms, such as 1#2/3
            yield f"the {name} must be *, or {values}, or a list, range or step of these"
