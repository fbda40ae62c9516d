"""The label by which a member shows that it is newer than a store that went back in time.

Each request that changes a spec gets a later time than the previous one. Machines, containers and services carry the
time of the spec that last created or updated them. It is in no fingerprint and no comparison, and causes no update.
"""

from collections.abc import Mapping

SPEC_TIME_LABEL = "skep.spec_time"
"""Milliseconds since 1970. Members and specs of skep 0.2.0 have no time."""

_DIGITS_MAX = 15


def time_label(spec_ms: int) -> dict[str, str]:
    """The label or tag for a member of this spec."""
    return {SPEC_TIME_LABEL: str(spec_ms)} if spec_ms else {}


def spec_ms_of(labels: Mapping[str, str]) -> int:
    """The time in a member's labels or tags, or 0 if it has no valid one."""
    text = labels.get(SPEC_TIME_LABEL, "")
    return int(text) if text.isdecimal() and len(text) <= _DIGITS_MAX else 0
