"""The arithmetic of samples, and the day that holds them."""

import pytest

from skep.controller.charts.day import Day, SeriesKey
from skep.controller.charts.samples import Reading, Sample, highest, summed, uses
from skep.model.docker.engine import UseCounters
from skep.model.views.charts import SAMPLES_MAX, STEP_S, Chart, ChartsView, Quantity

WEB = SeriesKey("service", "web", Quantity.CPUS)


def busy(seconds: int) -> UseCounters:
    return UseCounters(seconds * 10**9, 1)


@pytest.mark.parametrize(
    ("before", "now", "cores"),
    [
        pytest.param(Reading(0, {"c": busy(100)}), busy(250), 0.5, id="running"),
        pytest.param(Reading(0, {"c": busy(100)}), busy(100), 0, id="idle"),
        pytest.param(Reading(0, {}), busy(30), 0.1, id="new"),
        pytest.param(Reading(0, {"c": busy(100)}), busy(30), 0.1, id="restarted"),
        pytest.param(Reading(0, {"c": busy(100)}), busy(0), None, id="just stopped"),
        pytest.param(Reading(0, {"c": busy(100)}), None, None, id="unread"),
        pytest.param(Reading(0, {"c": None}), busy(9000), None, id="unread before"),
        pytest.param(None, busy(9000), None, id="node unread before"),
    ],
)
def test_cpu_is_the_average_of_a_step(before: Reading | None, now: UseCounters | None, cores: float | None) -> None:
    assert uses(Quantity.CPUS, Reading(300, {"c": now}), before) == {"c": cores}


def test_memory_that_docker_cannot_measure_is_unknown() -> None:
    assert uses(Quantity.MEMORY, Reading(0, {"c": UseCounters(5, 0)}), None) == {"c": None}


@pytest.mark.parametrize(
    ("figures", "most", "total"),
    [
        ([1, 2], Sample(2), Sample(3)),
        ([1, None], Sample(1, is_partial=True), Sample(1, is_partial=True)),
        ([None], None, None),
        ([], None, Sample(0)),
    ],
)
def test_unknown_is_never_zero(figures: list[float | None], most: Sample | None, total: Sample | None) -> None:
    assert highest(figures) == most
    assert summed(figures) == total


def test_missed_steps_and_missing_samples_are_gaps() -> None:
    day = Day()
    assert day.view("service", "web") == ChartsView()
    for step, sample in ((1, None), (2, Sample(0)), (5, Sample(2, is_partial=True)), (6, None)):
        day.add(step * STEP_S, {WEB: sample})
    chart = Chart(Quantity.CPUS, "", (None, 0, None, None, 2, None), (4,))
    assert day.view("service", "web") == ChartsView(STEP_S, STEP_S, (chart,))
    assert day.view("node", "web").charts == ()


def test_samples_and_series_are_dropped_after_a_day() -> None:
    day = Day()
    for step in range(SAMPLES_MAX + 10):
        day.add(step * STEP_S, {WEB: Sample(step)})
    view = day.view("service", "web")
    assert view.since_s == 10 * STEP_S
    assert view.charts[0].values == tuple(range(10, SAMPLES_MAX + 10))
    day.add(1e12, {})
    assert day.view("service", "web").charts == ()


def test_samples_follow_a_clock_that_is_set_back() -> None:
    day = Day()
    day.add(9000, {WEB: Sample(1)})
    day.add(5000, {WEB: Sample(2)})
    view = day.view("service", "web")
    assert view.since_s == 5000 - STEP_S
    assert view.charts[0].values == (1, 2)
