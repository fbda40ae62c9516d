"""Builds the parts that only an installed server has."""

from skep.controller.features.backups import BackupFeature
from skep.controller.features.core import Core, Feature
from skep.controller.installation.repositories import RepositoryDeliveries
from skep.controller.installation.servers import SERVERS, InstalledServers
from skep.controller.loop.supervisor import Supervisor
from skep.model.installed import Installed
from skep.planner.explain.installed_problems import in_installation


class InstallationFeature(Feature):
    """`own` is this server."""

    def __init__(self, core: Core, backups: BackupFeature, own: Installed) -> None:
        world, monitor, clock = core.world, core.status.monitor, core.clock
        self._access, monitor.advise = core.repositories.access, in_installation
        self.servers = InstalledServers(own, core.store, world.ask_server, monitor, core.maintenance_records, clock)
        self.repositories = RepositoryDeliveries(
            own.name,
            core.repositories,
            core.jobs,
            backups.jobs,
            core.pins.transfers,
            world.secrets,
            core.event_log,
            clock,
            world.rng,
        )

    async def begin(self, *, is_restored: bool) -> None:
        await self._access.load()

    def start(self, supervisor: Supervisor) -> None:
        supervisor.repeat(SERVERS, self.servers.step, self.servers.alarm)
