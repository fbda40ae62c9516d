"""Takes the samples of each step, and answers the requests for charts."""

from collections.abc import Iterator, Mapping

from skep.controller.charts.counters import read_counters
from skep.controller.charts.day import Day, SeriesKey, SubjectKind
from skep.controller.charts.samples import Reading, Sample, highest, requested, response_s, summed, uses
from skep.controller.loop.supervisor import Supervisor
from skep.controller.status.overview.monitor import Monitor
from skep.model.domains.urls import UrlView
from skep.model.views.charts import STEP_S, ChartsView, Quantity
from skep.planner.domains.watch import Watch
from skep.planner.requests.traffic import Minute
from skep.ports import Clock

SAMPLES = "the samples for charts"
"""The name of this work in problems."""

FIRST_SAMPLE_S = 30.0
"""The time that a new leader gets to find its nodes and replicas."""


class Sampler:
    """Samples each node's sum, each service's busiest replica, and each domain's slowest answer and requests."""

    def __init__(self, monitor: Monitor, supervisor: Supervisor, clock: Clock) -> None:
        self._monitor = monitor
        self._supervisor = supervisor
        self._clock = clock
        self._day = Day()
        self._readings: Mapping[str, Reading] = {}
        self._responses: dict[SeriesKey, list[float | None]] = {}
        self._minutes: dict[SeriesKey, list[Minute]] = {}

    async def view(self, kind: SubjectKind, name: str) -> ChartsView:
        """The charts of a service or a node. They outlast its removal, so an unknown name is no error."""
        return self._day.view(kind, name)

    def note_probe(self, view: UrlView, watch: Watch) -> None:
        """Keep the response times of a probe for the next sample."""
        for result in watch.last.results if watch.last else ():
            key = SeriesKey("service", view.service, Quantity.RESPONSE, result.target.name)
            self._responses.setdefault(key, []).append(response_s(result))

    def note_minute(self, service: str, domain: str, minute: Minute) -> None:
        """Keep a minute of a domain's requests for the next sample."""
        for quantity in (Quantity.REQUESTS, Quantity.FAILURES):
            self._minutes.setdefault(SeriesKey("service", service, quantity, domain), []).append(minute)

    async def run(self) -> None:
        """Take a step every five minutes. A step that fails is not repeated, and leaves a gap."""
        await self._clock.sleep(FIRST_SAMPLE_S)
        while True:
            began_s = self._clock.monotonic_s()
            with self._supervisor.guard(SAMPLES):
                await self._step()
            await self._clock.sleep(STEP_S - (self._clock.monotonic_s() - began_s) % STEP_S)

    async def _step(self) -> None:
        wall_s = self._clock.wall_s()
        samples = {key: highest(times) for key, times in self._responses.items()}
        samples |= {key: requested(key.quantity, minutes) for key, minutes in self._minutes.items()}
        self._responses = {}
        self._minutes = {}
        before = self._readings
        self._readings = {}  # if this step fails, the next one must not average over the gap
        self._readings = await read_counters(self._monitor.readers, self._clock)
        for quantity in (Quantity.CPUS, Quantity.MEMORY):
            samples.update(self._samples(quantity, before))
        self._day.add(wall_s, samples)

    def _samples(self, quantity: Quantity, before: Mapping[str, Reading]) -> Iterator[tuple[SeriesKey, Sample | None]]:
        by_container: dict[str, float | None] = {}
        for node, reading in self._readings.items():
            figures = uses(quantity, reading, before.get(node))
            by_container |= figures
            yield SeriesKey("node", node, quantity), summed(figures.values())
        for service, places in self._monitor.places().items():
            yield SeriesKey("service", service, quantity), highest(by_container.get(id) for _, id in places)
