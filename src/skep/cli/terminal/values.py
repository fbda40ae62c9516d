"""Parses the values of options: durations, times, counts and ports."""

import re
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from skep.model.formats.durations import UNITS_S, is_decimal, parse_duration
from skep.model.logs.logs import SECOND_NS
from skep.model.swarm.forward import PORT_MAX

_DAYS_AGO = {"today": 0, "yesterday": 1}
_DAY = r"today|yesterday|\d{4}-\d\d-\d\d"
_TIME_OF_DAY = r"(\d\d?)(:\d\d(?::\d\d)?)(Z| UTC)?"

_WORDS_S = {"second": 1.0, "minute": 60.0, "min": 60.0, "hour": 3600.0, "day": 86_400.0, "week": 604_800.0}
_AGO_UNITS_S = {f"{word}s": unit_s for word, unit_s in _WORDS_S.items()} | _WORDS_S | UNITS_S | {"w": _WORDS_S["week"]}


def seconds(text: str) -> float | None:
    """Parse a duration, or return None. A plain number is in seconds."""
    return float(text) if is_decimal(text) else parse_duration(text)


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdigit()


def duration(text: str) -> float:
    """Parse a duration into seconds, or raise ValueError."""
    found_s = seconds(text)
    if found_s is None:
        raise ValueError(f"{text!r} is not a duration such as 90s, 5m or 1h30m")
    return found_s


def is_day(text: str) -> bool:
    """Whether the text is a day without a time, such as `yesterday` or `2026-01-02`."""
    return re.fullmatch(_DAY, text) is not None


def is_time_of_day(text: str) -> bool:
    """Whether the text is a time without a day, such as `21:00`."""
    return re.fullmatch(_TIME_OF_DAY, text) is not None


def parse_moment_ns(text: str, now_ns: int) -> int:
    """Parse a time or a duration ago into Unix nanoseconds, or raise ValueError.

    A day stands for its start, and a time of day for its last occurrence. As in Docker, a number is a Unix time.
    """
    if text == "now":
        return now_ns
    if (ago_s := parse_duration(re.sub(r" ago$|(?<=[a-z]) | (?=[a-z])", "", text), _AGO_UNITS_S)) is not None:
        return now_ns - int(min(ago_s * SECOND_NS, now_ns))
    if is_time_of_day(text):
        today_ns = parse_moment_ns(f"today {text}", now_ns)
        return today_ns if today_ns <= now_ns else parse_moment_ns(f"yesterday {text}", now_ns)
    if found := re.fullmatch(rf"({_DAY})(?:[T ]{_TIME_OF_DAY})?", text):
        day, hour, rest, utc = found.groups("")
        if day in _DAYS_AGO:
            today = datetime.fromtimestamp(now_ns // SECOND_NS, UTC if utc else None).date()
            day = str(today - timedelta(days=_DAYS_AGO[day]))
        return parse_time_ns(f"{day}T{hour.zfill(2)}{rest}{'Z' if utc else ''}")
    return parse_time_ns(text)


def restore_point(text: str) -> dict[str, object]:
    """Parse a snapshot's ID, a time or a duration ago into the field of a request, or raise ValueError.

    Nine or ten digits are a Unix time. A day alone includes that day. A time of day needs its day, because a wrong
    guess would restore older data.
    """
    if re.fullmatch(r"[0-9a-f]{8,64}", text) and not re.fullmatch(r"[0-9]{9,10}", text):
        return {"snapshot": text}
    if is_time_of_day(text):
        raise ValueError(f"{text!r} needs a day, as in 'today {text}' or 'yesterday {text}'")
    try:
        at_s = parse_moment_ns(f"{text} 23:59:59" if is_day(text) else text, time.time_ns()) / SECOND_NS
    except ValueError:
        at_s = 0
    if at_s < RESTORE_S_MIN:
        raise ValueError(
            f"{text!r} is not a snapshot's ID, a time such as 2026-01-02T15:04:05 or a duration such as 2h"
        )
    return {"atSeconds": at_s}


def restore_time(text: str) -> object:
    """Like `restore_point`, for several backups at once. Returns the wall time."""
    with suppress(KeyError, ValueError):
        return restore_point(text)["atSeconds"]
    raise ValueError(f"{text!r} is neither a time such as 2026-01-02T15:04:05 nor a duration such as 2h")


RESTORE_S_MIN = 10**8
"""A time in 1973. A smaller number is part of an ID, or a year."""


def given_name(text: str) -> str:
    """Reject an empty name, as from an unset shell variable. It would select the default, and so other data."""
    if not text:
        raise ValueError("the name is empty")
    return text


def fill_choice(text: str) -> tuple[str, str]:
    """A volume, and the ID of a container or `none`."""
    if match := re.fullmatch(r"([^=]+)=(none|[0-9a-f]{6,64})", text):
        return match[1], match[2]
    raise ValueError("expected VOLUME=CONTAINER with the container's ID, or VOLUME=none")


def commit_id(text: str) -> str:
    """Parse a commit's hash, which may be abbreviated as git does it, or raise ValueError."""
    if not 7 <= len(text) <= 64 or text.lower().strip("0123456789abcdef"):
        raise ValueError(f"{text!r} is not a commit's hash of at least 7 characters, as `git rev-parse HEAD` prints it")
    return text.lower()


def node_name(text: str) -> str:
    """Parse a node's name, with or without its kind, or raise ValueError."""
    return given_name(text.removeprefix("node/"))


DAYS_MAX = 36_500
"""A hundred years. More is probably a typo."""


def count(text: str) -> int:
    """Parse a non-negative integer, or raise ValueError."""
    if not _is_number(text):
        raise ValueError(f"{text!r} must be a whole number, 0 or greater")
    return int(text)


def tail(text: str) -> int | None:
    """Parse a number of lines, or raise ValueError. None stands for all lines."""
    return None if text in {"all", "-1"} else count(text)


def days(text: str) -> int:
    """Parse a certificate's validity in days, or raise ValueError."""
    if not (_is_number(text) and 1 <= int(text) <= DAYS_MAX):
        raise ValueError(f"{text!r} must be from 1 to {DAYS_MAX} days")
    return int(text)


def split_commas(values: tuple[str, ...]) -> list[str]:
    """Split the values of an option that also accepts lists, as in `-c base.yml,production.yml`."""
    return [part for value in values for part in value.split(",")]


def parse_time_ns(text: str) -> int:
    """Parse a Unix time, or a date with an optional time and zone. The default zone is local. Raises ValueError."""
    if unix := re.fullmatch(r"([0-9]{1,10})(?:\.([0-9]{1,9}))?", text):
        seconds = int(unix[1])
        fraction = unix[2]
    elif date := re.fullmatch(r"(\d{4}-\d\d-\d\d)(?:[T ]([\d:]+)(?:\.(\d{1,9}))?)?(Z|[+-]\d\d:\d\d)?", text):
        day, clock, fraction, zone = date.groups("")
        seconds = int(datetime.fromisoformat(f"{day}T{clock or '00'}{zone}").timestamp())
    else:
        raise ValueError(text)
    return seconds * 10**9 + int((fraction or "").ljust(9, "0"))


class PortPair(NamedTuple):
    """A port of this computer, or 0 for a free one, and a port of a container."""

    local: int
    remote: int


def port_pair(text: str) -> PortPair:
    """Parse `[LOCAL:]PORT`, or raise ValueError. As in kubectl, an empty LOCAL is a free port."""
    if re.fullmatch(r"([0-9]{0,5}:)?[0-9]{1,5}", text):
        numbers = [int(part or 0) for part in text.split(":")]
        if numbers[-1] and max(numbers) <= PORT_MAX:
            return PortPair(numbers[0], numbers[-1])
    raise ValueError(f"{text!r} is not a TCP port from 1 to {PORT_MAX}, such as 5432 or 15432:5432")
