"""The last day of CPU, memory, response times and requests, as the API returns it."""

from dataclasses import dataclass
from enum import StrEnum

STEP_S = 300.0
"""The time between two samples."""

SAMPLES_MAX = 288
"""The samples of one day."""


class Quantity(StrEnum):
    """A chart's figure: CPU in cores, memory in bytes, a response time in seconds, or a step's requests."""

    CPUS = "cpus"
    MEMORY = "memory"
    RESPONSE = "response"
    REQUESTS = "requests"
    FAILURES = "failures"


@dataclass(frozen=True, slots=True)
class Chart:
    """The samples of one quantity, oldest first. A sample is None if nothing was measured.

    domain: the domain of a response time or of requests, otherwise empty.
    partial: the indexes of the values that leave out a container, a proxy or a failed probe, and so may be too low.
    """

    quantity: Quantity
    domain: str
    values: tuple[float | None, ...]
    partial: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class ChartsView:
    """The charts of a service or a node. A quantity without any sample has no chart.

    since_s: the time of each chart's first value. None until this leader has taken a sample.
    """

    since_s: float | None = None
    step_s: float = STEP_S
    charts: tuple[Chart, ...] = ()
