"""Builds the part that samples CPU, memory and response times."""

from skep.controller.charts.sampler import SAMPLES, Sampler
from skep.controller.features.core import Core, Feature
from skep.controller.loop.supervisor import Supervisor


class ChartFeature(Feature):
    """The samples for charts. Their nodes and replicas come from the overview, so they run only if that is on."""

    def __init__(self, core: Core) -> None:
        self.is_on = core.options.overview
        self.sampler = Sampler(core.status.monitor, core.supervisor, core.clock)

    def start(self, supervisor: Supervisor) -> None:
        if self.is_on:
            supervisor.start(SAMPLES, self.sampler.run)
