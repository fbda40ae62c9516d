"""Finds the error that has lasted longest while a domain is down, such as minutes of 500 after seconds of 503.

The times stay in the leader's memory. A history gets only the result, so errors that alternate add no changes to it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from skep.model.domains.urls import UrlFault

LEAD = 1.1
"""An error must have lasted this many times as long as the named one to replace it. Each replacement is a write."""


@dataclass(frozen=True, slots=True)
class ProbeError:
    """The reply of a domain that is down. Two are the same error even if their `detail` differs, as by a port in it.

    is_served: only the way through DNS fails.
    """

    status: int = 0
    fault: UrlFault | None = None
    is_served: bool = False
    detail: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class ErrorTimes:
    """The time that each error of one state has lasted. The `latest` one was seen at the wall time `at_s`."""

    at_s: float
    latest: ProbeError
    longest: ProbeError
    lasted_s: Mapping[ProbeError, float] = field(default_factory=dict)


def counted_until(times: ErrorTimes, at_s: float) -> ErrorTimes:
    """The times at the next probe. Like a state, an error lasts until a probe sees something else."""
    latest_s = times.lasted_s.get(times.latest, 0.0) + max(0.0, at_s - times.at_s)
    has_overtaken = times.latest != times.longest and latest_s > LEAD * times.lasted_s.get(times.longest, 0.0)
    longest = times.latest if has_overtaken else times.longest
    return replace(times, at_s=at_s, longest=longest, lasted_s={**times.lasted_s, times.latest: latest_s})
