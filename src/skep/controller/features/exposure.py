"""Builds the parts that report what a site exposes without its user's word."""

from skep.controller.features.core import Core, Feature
from skep.controller.loop.supervisor import Supervisor
from skep.controller.stacks.open_ports import OPEN_PORTS, OpenPorts


class ExposureFeature(Feature):
    """The problems of private ports that are open. They are searched only if the overview is on."""

    def __init__(self, core: Core) -> None:
        self._is_on = core.options.overview
        self._ports = OpenPorts(core.catalog, core.topology, core.world.static, core.clock, core.publish)

    def start(self, supervisor: Supervisor) -> None:
        if self._is_on:
            supervisor.repeat(OPEN_PORTS, self._ports.step, self._ports.alarm)
