"""Parses and writes durations such as `1m30s`."""

import math
import re
from datetime import UTC, datetime

GO_UNITS_S = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
"""The units of Go, Docker and InfraKit. `ms` must come before `m`."""

UNITS_S = GO_UNITS_S | {"d": 86_400.0}
"""The units of skep's files and flags."""

_DECIMAL = r"[0-9]+(?:\.[0-9]+)?"


def parse_duration(text: str, units_s: dict[str, float] = UNITS_S) -> float | None:
    """Seconds in one or more pairs of a number and a unit, or None if the text is invalid."""
    pair = f"({_DECIMAL})({'|'.join(units_s)})"
    if not re.fullmatch(f"(?:{pair})+", text):
        return None
    seconds = sum(float(number) * units_s[unit] for number, unit in re.findall(pair, text))
    return seconds if math.isfinite(seconds) else None


def duration_text(seconds: float) -> str:
    """Write a duration as users give it, to the millisecond: `2m30s`, `1h`, `0.5s`."""
    minutes, milliseconds = divmod(round(seconds * 1000), 60_000)
    hours, minutes = divmod(minutes, 60)
    parts = ((hours, "h"), (minutes, "m"), (milliseconds / 1000, "s"))
    return "".join(f"{number:.12g}{unit}" for number, unit in parts if number) or "0s"


def age_text(seconds: float) -> str:
    """Write an age roughly: `40 s`, `12 min`, `26 h`, `3 days`."""
    unit, size_s = _age_unit(seconds)
    return f"{max(0, int(seconds // size_s))} {unit}"


def age_limit_text(seconds: float) -> str:
    """Write an age like `age_text`, but rounded up, so that no backup looks newer and no outage shorter."""
    unit, size_s = _age_unit(seconds)
    return f"{max(0, math.ceil(seconds / size_s))} {unit}"


def _age_unit(seconds: float) -> tuple[str, int]:
    """The unit in which to write an age, and its length."""
    for unit, size_s, least in (("days", 86_400, 2), ("h", 3600, 2), ("min", 60, 1)):
        if seconds >= least * size_s:
            return unit, size_s
    return "s", 1


def time_text(wall_s: float) -> str:
    """Write a wall time for a message: `2026-03-01T02:30:00Z`."""
    return f"{datetime.fromtimestamp(wall_s, UTC):%Y-%m-%dT%H:%M:%SZ}"


def is_decimal(text: str) -> bool:
    """Whether the text is a number such as `90` or `0.5`, without sign or exponent."""
    return re.fullmatch(_DECIMAL, text) is not None
