"""Builds the parts that back up, restore and drill whole stacks."""

from skep.controller.automation.first_drills import FirstDrills
from skep.controller.automation.frequent_backups import FrequentBackups
from skep.controller.automation.stack_backup_schedules import SetSchedules
from skep.controller.features.builds import BuildFeature
from skep.controller.features.core import Core, Feature
from skep.controller.features.volume_backups import BackupFeature
from skep.controller.loop.supervisor import Supervisor
from skep.controller.stack_backups.ages import BackupAgeReader
from skep.controller.stack_backups.app_jobs import AppJobs
from skep.controller.stack_backups.downloads import Downloads
from skep.controller.stack_backups.driver import StackTransferDriver
from skep.controller.stack_backups.dump_spaces import DumpSpaces
from skep.controller.stack_backups.plans import StackTransferPlanner
from skep.controller.stack_backups.priorities import JobPriorities
from skep.controller.stack_backups.scratch import ScratchCleaner
from skep.controller.stack_backups.sweeps import ScratchSweeper
from skep.controller.stack_backups.transfers import StackTransfers
from skep.controller.volume_backups.plan_results import PlanResults


class SetFeature(Feature):
    """Backups, restores and drills of whole stacks. It leaves live volumes and their services to `backups`."""

    def __init__(self, core: Core, backups: BackupFeature, builds: BuildFeature) -> None:
        records = core.stack_records
        clock = core.clock
        supervisor = core.supervisor
        self._is_shared = core.options.host is not None
        dump_spaces = DumpSpaces(backups.jobs, core.world.host_control, core.node_engines.login_of, clock)
        plans = StackTransferPlanner(
            records,
            backups.cluster_volumes,
            backups.policies,
            backups.stack_volumes,
            backups.jobs,
            core.undone_jobs,
            dump_spaces,
            PlanResults(clock),
        )
        self.plans = plans
        engine_of = core.node_engines.if_known
        app_jobs = AppJobs(
            core.jobs, core.catalog, core.client_logins, core.helper_image, clock, engine_of, core.early_stops
        )
        scratch = ScratchCleaner(core.jobs, engine_of, core.helper_image, clock)
        priorities = JobPriorities(core.jobs, engine_of)
        self._driver = StackTransferDriver(
            plans, core.jobs, app_jobs, scratch, priorities, builds.backups.follow, core.event_log, clock, supervisor
        )
        self._sweeps = ScratchSweeper(plans, scratch, clock, supervisor)
        self.transfers = StackTransfers(plans, core.event_log, clock)
        self.ages = BackupAgeReader(
            core.catalog, core.topology, core.pins, records, core.observations, core.unsaved, clock
        )
        engine_of = core.node_engines.of_node
        self.downloads = Downloads(plans, core.jobs, self._sweeps, engine_of, core.event_log, clock, core.world.rng)
        self._first_drills = FirstDrills(plans, self.transfers, core.maintenance_blocks, supervisor)
        self._frequent = FrequentBackups(
            plans, self.transfers, core.maintenance_blocks, backups.has_upkeep_turn, supervisor, clock
        )
        self._scheduler = core.scheduler(SetSchedules(backups.policies, self.transfers, core.maintenance_blocks, clock))

    async def begin(self, *, is_restored: bool) -> None:
        await self._driver.begin(is_restored=is_restored, is_shared=self._is_shared)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("stack transfers", self._driver.run)
        supervisor.start("scratch volumes", self._sweeps.run)
        supervisor.start("first drills", self._first_drills.run)
        self._scheduler.start()
        self._frequent.start()
