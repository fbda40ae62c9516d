"""Builds the parts that patch and reboot hosts."""

from skep.controller.automation.maintenance_schedules import MaintenanceSchedules
from skep.controller.domains.urls import Urls
from skep.controller.features.core import Core, Feature
from skep.controller.features.drains import DrainFeature
from skep.controller.loop.supervisor import Supervisor
from skep.controller.maintenance.observation import MaintenanceParts
from skep.controller.maintenance.problems import MaintenanceProblems
from skep.controller.maintenance.rounds import Rounds
from skep.controller.workloads.swarm.group_readiness import GroupReadiness


class MaintenanceFeature(Feature):
    """Rounds of patches and reboots. They start on request, or by a group's schedule."""

    def __init__(self, core: Core, drains: DrainFeature, urls: Urls) -> None:
        world = core.world
        clock = core.clock
        parts = MaintenanceParts(
            core.catalog,
            core.observations,
            world.clusters,
            world.engines,
            core.node_engines,
            world.host_control,
            drains.queue,
            core.pins.transfers,
            core.maintenance_blocks,
            GroupReadiness(core.topology, core.observations, clock),
            core.drain_scope,
            core.node_facts,
            urls,
            clock,
            world.rng,
            core.supervisor,
        )
        records = core.maintenance_records
        self.rounds = Rounds(records, parts, drains.nodes, core.hosts, core.event_log)
        self._schedules = MaintenanceSchedules(core.catalog, core.hosts, self.rounds, clock)
        self._scheduler = core.scheduler(self._schedules)
        self.problems = MaintenanceProblems(records, world.clusters, clock, core.publish)

    async def begin(self, *, is_restored: bool) -> None:
        await self.rounds.driver.begin(is_restored=is_restored)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("maintenance", self.rounds.driver.run)
        supervisor.repeat("maintenance problems", self.problems.step, self.problems.alarm)
        self._scheduler.start()
        supervisor.repeat("scheduled maintenance", self._schedules.step, self._schedules.alarm)
