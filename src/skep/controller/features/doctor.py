"""Builds the parts that examine a Swarm, and measure and clean its disks."""

from skep.controller.automation.doctor_schedules import DoctorSchedules
from skep.controller.disks.disks import DISKS, DiskParts, Disks
from skep.controller.disks.gauge import DiskGauge
from skep.controller.disks.needs import StoredNeeds
from skep.controller.disks.room import BuildRoom
from skep.controller.disks.sweeps import ImageSweeper
from skep.controller.doctor.doctor import Doctor
from skep.controller.doctor.forming import Forming
from skep.controller.doctor.forwarding_watch import ForwardingWatch
from skep.controller.doctor.join_tests import JoinTests
from skep.controller.doctor.records import CheckupRecords
from skep.controller.features.core import Core, Feature
from skep.controller.features.installation import InstallationFeature
from skep.controller.features.volume_backups import BackupFeature
from skep.controller.loop.supervisor import Supervisor


class DoctorFeature(Feature):
    """Checkups of a Swarm, and the measuring and cleaning of its disks.

    Both work on request, and by themselves if the settings say so.
    """

    def __init__(self, core: Core, backups: BackupFeature, installation: InstallationFeature | None) -> None:
        world = core.world
        options = core.options
        clock = core.clock
        self._watches_disks = bool(options.disk_check_s)
        records = CheckupRecords(core.store, options.doctor, core.publish)
        forming = Forming(core.catalog, core.topology, core.observations, clock)
        gaps = backups.gaps
        suggestions = installation.servers.suggestions if installation else None
        login_for = core.client_logins.for_image
        self.doctor = Doctor(
            core.node_facts,
            core.finds,
            records,
            forming,
            core.pins,
            clock,
            gaps.of,
            gaps.workloads,
            login_for,
            suggestions,
            installation.firewalls.findings if installation else None,
        )
        self._scheduler = core.scheduler(DoctorSchedules(self.doctor))
        self.join_tests = JoinTests(core.hosts.parts, core.node_facts, core.supervisor, core.publish)
        self._forwarding: ForwardingWatch | None = None
        if world.host_control:
            previous = core.status.monitor.previous
            self._forwarding = ForwardingWatch(core.hosts.parts, world.host_control, records, core.publish, previous)
        needs = StoredNeeds(core.catalog, core.observations, (options.backup_image, *options.helper_images))
        sweeps = ImageSweeper(world.clusters, world.static, core.node_engines, needs, core.builds, core.stack_records)
        gauge = DiskGauge(core.node_facts, core.node_engines, world.host_control)
        show = core.status.monitor.set_disks
        parts = DiskParts(
            sweeps, gauge, core.store, core.event_log, clock, core.publish, login_for, core.supervisor, show
        )
        self.disks = Disks(parts, options.disk_check_s, options.clean_images)
        self.room = BuildRoom(self.disks, sweeps)

    async def begin(self, *, is_restored: bool) -> None:
        await self.doctor.records.begin()
        await self.join_tests.report()

    def start(self, supervisor: Supervisor) -> None:
        self._scheduler.start()
        self.join_tests.start()
        if self._forwarding:
            self._forwarding.start(supervisor)
        if self._watches_disks:
            supervisor.start(DISKS, self.disks.run)
