"""Computes samples from the counters of containers and proxies, and from the results of probes."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from skep.model.docker.engine import UseCounters
from skep.model.views.charts import Quantity
from skep.planner.domains.targets import Result
from skep.planner.requests.traffic import Minute


@dataclass(frozen=True, slots=True)
class Sample:
    """One figure. If it `is_partial`, a part of it is unknown, and the real figure may be higher."""

    value: float
    is_partial: bool = False


@dataclass(frozen=True, slots=True)
class Reading:
    """The counters of a node's containers at a monotonic time, by ID. None stands for counters that are unknown."""

    at_s: float
    containers: Mapping[str, UseCounters | None]


def uses(quantity: Quantity, reading: Reading, before: Reading | None) -> dict[str, float | None]:
    """The memory of each container, or its average CPU since the reading of the step before. None means unknown."""
    if quantity is Quantity.MEMORY:
        return {id: one.memory_bytes if one and one.memory_bytes else None for id, one in reading.containers.items()}
    return {id: _cores(id, reading, before) if before else None for id in reading.containers}


def _cores(container: str, reading: Reading, before: Reading) -> float | None:
    """A container that has started or restarted between the readings has counted from zero."""
    new = reading.containers[container]
    old = before.containers.get(container, UseCounters(0, 0))
    if new is None or old is None or not new.cpu_ns:
        return None
    busy_ns = new.cpu_ns - old.cpu_ns if new.cpu_ns >= old.cpu_ns else new.cpu_ns
    return busy_ns / 1e9 / (reading.at_s - before.at_s)


def response_s(result: Result) -> float | None:
    """The time of a domain's answer through DNS, or else through a proxy. None if it has not answered."""
    if result.is_reached:
        return result.outside.elapsed_s
    return result.reply.elapsed_s if result.is_served else None


def requested(quantity: Quantity, minutes: Sequence[Minute]) -> Sample | None:
    """The sum of the requests in these minutes, or of the failed ones. None if no minute was measured."""
    counts = [minute.counts for minute in minutes if minute.counts]
    value = sum(one.failed if quantity is Quantity.FAILURES else one.total for one in counts)
    return Sample(value, any(minute.is_partial for minute in minutes)) if counts else None


def highest(figures: Iterable[float | None]) -> Sample | None:
    """The highest of the known figures, or None if there is none."""
    parts = list(figures)
    known = [part for part in parts if part is not None]
    return Sample(max(known), None in parts) if known else None


def summed(figures: Iterable[float | None]) -> Sample | None:
    """The sum of the known figures, or None if all are unknown. A node without containers uses nothing."""
    parts = list(figures)
    known = [part for part in parts if part is not None]
    return Sample(sum(known), None in parts) if known or not parts else None
