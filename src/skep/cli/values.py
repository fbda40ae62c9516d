"""Parses the values of options: durations, times, counts and ports."""

import re
import time
from contextlib import suppress
from datetime import datetime
from typing import NamedTuple

from skep.model.durations import is_decimal, parse_duration
from skep.model.forward import PORT_MAX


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


class EventStart(NamedTuple):
    """The events to show: after a number, since a wall time, or of the last seconds. Unused parts are 0."""

    seq: int = 0
    at_s: float = 0.0
    ago_s: float = 0.0

    def earliest_s(self) -> float:
        """The wall time of the oldest event to show."""
        return time.time() - self.ago_s if self.ago_s else self.at_s


def event_start(text: str) -> EventStart:
    """Parse an event's number, a duration ago or a time, or raise ValueError."""
    if _is_number(text):
        return EventStart(seq=int(text))
    if (ago_s := seconds(text)) is not None:
        return EventStart(ago_s=ago_s)
    with suppress(ValueError):
        return EventStart(at_s=parse_time_ns(text) / 10**9)
    raise ValueError(f"{text!r} is neither a time such as 2026-01-02T15:04, a duration such as 10m nor an event number")


def log_start(text: str) -> tuple[int, float | None]:
    """Parse a time or a duration into (Unix nanoseconds, seconds ago). As in Docker, a plain number is a Unix time."""

    try:
        if text[-1:].islower():  # a duration ends with its unit
            return 0, duration(text)
        return parse_time_ns(text), None
    except ValueError:
        raise ValueError(f"{text!r} is neither a duration such as 10m nor a time such as 2026-01-02T15:04:05") from None


def restore_point(text: str) -> dict[str, object]:
    """Parse a snapshot's ID, a time or a duration ago into the field of a request, or raise ValueError.

    Nine or ten digits are a Unix time. A date alone includes that day.
    """
    if re.fullmatch(r"[0-9a-f]{8,64}", text) and not re.fullmatch(r"[0-9]{9,10}", text):
        return {"snapshot": text}
    try:
        at_ns, ago_s = log_start(f"{text}T23:59:59" if re.fullmatch(r"\d{4}-\d\d-\d\d", text) else text)
    except ValueError:
        at_ns = 0
        ago_s = None
    at_s = at_ns / 10**9 if ago_s is None else time.time() - ago_s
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
