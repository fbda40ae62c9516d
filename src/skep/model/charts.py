"""The last day of CPU, memory and response times, as the API returns it."""

from dataclasses import dataclass
from enum import StrEnum

STEP_S = 300.0
"""The time between two samples."""

SAMPLES_MAX = 288
"""The samples of one day."""


class Quantity(StrEnum):
    """The figure that a chart shows: CPU in cores, memory in bytes, or a response time in seconds."""

    CPUS = "cpus"
    MEMORY = "memory"
    RESPONSE = "response"


@dataclass(frozen=True, slots=True)
class Chart:
    """The samples of one quantity, oldest first. A sample is None if nothing was measured.

    domain: the domain of a response time, otherwise empty.
    partial: the indexes of the values that leave out a container or a failed probe, and so may be too low.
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
