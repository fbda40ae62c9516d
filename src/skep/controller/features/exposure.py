"""Builds the parts that report what a site exposes without its user's word."""

from skep.controller.doctor.encryption import ENCRYPTION, Encryption
from skep.controller.features.core import Core, Feature
from skep.controller.features.doctor import DoctorFeature
from skep.controller.loop.supervisor import Supervisor
from skep.controller.stacks.open_ports import OPEN_PORTS, OpenPorts


class ExposureFeature(Feature):
    """Open private ports, which are searched only if the overview is on, and an installation's plain networks."""

    def __init__(self, core: Core, doctor: DoctorFeature) -> None:
        own = core.options.installed
        self.encryption = Encryption(own, core.hosts.parts, core.jobs, doctor.join_tests, core.publish) if own else None
        self._is_on = core.options.overview
        self._ports = OpenPorts(core.catalog, core.topology, core.world.static, core.clock, core.publish)

    def start(self, supervisor: Supervisor) -> None:
        if self._is_on:
            supervisor.repeat(OPEN_PORTS, self._ports.step, self._ports.alarm)
        if self.encryption:
            supervisor.repeat(ENCRYPTION, self.encryption.step, self.encryption.alarm)
