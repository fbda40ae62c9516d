"""Holds a day of samples. A series takes 9 bytes for each step."""

import math
from array import array
from collections.abc import Mapping
from typing import Literal, NamedTuple

from skep.controller.charts.samples import Sample
from skep.model.views.charts import SAMPLES_MAX, STEP_S, Chart, ChartsView, Quantity

SubjectKind = Literal["service", "node"]


class SeriesKey(NamedTuple):
    """The identity of a series. `name` is the overview's ID of the service or the node."""

    kind: SubjectKind
    name: str
    quantity: Quantity
    domain: str = ""


class _Series:
    """The last SAMPLES_MAX steps of one series. NaN is a gap. `empty_steps` counts the steps since the last sample."""

    def __init__(self) -> None:
        self._values = array("d", [math.nan]) * SAMPLES_MAX
        self._partial = bytearray(SAMPLES_MAX)
        self.empty_steps = 0

    def add(self, sample: Sample | None) -> None:
        del self._values[0]
        del self._partial[0]
        self._values.append(sample.value if sample else math.nan)
        self._partial.append(sample is not None and sample.is_partial)
        self.empty_steps = 0 if sample else self.empty_steps + 1

    def chart(self, key: SeriesKey, steps: int) -> Chart:
        values = tuple(None if math.isnan(value) else round(value, 4) for value in self._values[-steps:])
        partial = tuple(index for index, is_partial in enumerate(self._partial[-steps:]) if is_partial)
        return Chart(key.quantity, key.domain, values, partial)


class Day:
    """All series, which advance together. A series is dropped with its last sample.

    Times are counted back from the newest step, so they stay in order if the clock is set back.
    """

    def __init__(self) -> None:
        self._series: dict[SeriesKey, _Series] = {}
        self._steps = 0
        self._newest_s = 0.0

    def add(self, wall_s: float, samples: Mapping[SeriesKey, Sample | None]) -> None:
        """Add a step. Steps that the server has missed, as on a suspended host, become gaps."""
        missed = round((wall_s - self._newest_s) / STEP_S) - 1 if self._steps else 0
        for _ in range(min(missed, SAMPLES_MAX)):
            self._advance({})
        self._advance({key: sample for key, sample in samples.items() if sample})
        self._newest_s = wall_s

    def _advance(self, samples: Mapping[SeriesKey, Sample]) -> None:
        self._series |= {key: _Series() for key in samples if key not in self._series}
        for key, series in self._series.items():
            series.add(samples.get(key))
        self._series = {key: series for key, series in self._series.items() if series.empty_steps < SAMPLES_MAX}
        self._steps = min(self._steps + 1, SAMPLES_MAX)

    def view(self, kind: SubjectKind, name: str) -> ChartsView:
        """The charts of a service or a node: CPU, memory, and then the domains by name."""
        if not self._steps:
            return ChartsView()
        own = (key for key in self._series if key.kind == kind and key.name == name)
        keys = sorted(own, key=lambda key: (key.domain, list(Quantity).index(key.quantity)))
        charts = tuple(self._series[key].chart(key, self._steps) for key in keys)
        return ChartsView(self._newest_s - (self._steps - 1) * STEP_S, STEP_S, charts)
