"""Builds the parts that only an installed server has."""

from dataclasses import replace

from skep.controller.features.core import Core, Feature
from skep.controller.features.stack_backups import SetFeature
from skep.controller.features.volume_backups import BackupFeature
from skep.controller.installation.firewalls import FIREWALLS, Firewalls
from skep.controller.installation.rebuild import Rebuilds
from skep.controller.installation.rebuild_gate import RebuildGate
from skep.controller.installation.repositories import RepositoryDeliveries
from skep.controller.installation.servers import SERVERS, InstalledServers
from skep.controller.loop.supervisor import Supervisor
from skep.controller.state.documents import Documents
from skep.model.installation.installed import ExpectedServers, Installed
from skep.model.installation.rebuild import Rebuild
from skep.store.documents import REBUILDS_PATH, SOURCES_PATH


class InstallationFeature(Feature):
    """The expected servers, firewalls, repositories' secrets and rebuilds of an installation. `own` is this server."""

    def __init__(self, core: Core, backups: BackupFeature, sets: SetFeature, own: Installed) -> None:
        world = core.world
        monitor = core.status.monitor
        clock = core.clock
        self._core = core
        self._own = own
        self._access = core.repositories.access
        self.servers = InstalledServers(own, core.store, world.ask_server, monitor, core.maintenance_records, clock)
        self.firewalls = Firewalls(own.name, self.servers, core.hosts.parts, world.host_control, monitor)
        self.repositories = RepositoryDeliveries(
            own.name,
            core.repositories,
            core.jobs,
            backups.jobs,
            core.pins.transfers,
            core.stack_records,
            world.secrets,
            core.event_log,
            clock,
            world.rng,
        )
        rebuilds = Documents(core.store, REBUILDS_PATH, Rebuild)
        self.rebuilds = Rebuilds(
            own.name,
            rebuilds,
            core.catalog,
            world.clusters,
            core.pins,
            core.marks,
            core.stack_records,
            backups.jobs,
            core.builds,
            clock,
        )
        self.gate = RebuildGate(
            rebuilds, core.catalog, world.clusters, core.pins, backups.transfers, sets.transfers, core.builds, clock
        )

    async def record_install(self, expected: ExpectedServers) -> ExpectedServers:
        """Store the servers that `skep install` has set up.

        An install without a source takes the stacks back. A later source then begins with a handover of its own.
        No install drops the new defaults.
        """
        store = self._core.store
        own = self._own
        is_dropped = self._core.options.source is None and expected.settings.get(own.address) == own.digest
        if is_dropped and (stored := await store.get(SOURCES_PATH + own.name)):
            await store.delete(stored.key, version=stored.version, term=store.term)
        before = await self.servers.expected()
        recorded = await self.servers.expect(replace(expected, defaults=expected.defaults or before.defaults))
        self.firewalls.alarm.ring()
        return recorded

    async def begin(self, *, is_restored: bool) -> None:
        await self._access.load()

    def start(self, supervisor: Supervisor) -> None:
        supervisor.repeat(SERVERS, self.servers.step, self.servers.alarm)
        supervisor.repeat(FIREWALLS, self.firewalls.step, self.firewalls.alarm)
