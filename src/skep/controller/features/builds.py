"""Builds the parts that keep builds on all nodes, and in backup repositories."""

from skep.controller.builds.archives import BuildArchives
from skep.controller.builds.backups import BuildBackups
from skep.controller.builds.keeper import BuildKeeper
from skep.controller.builds.loader import BuildLoader
from skep.controller.features.core import Core, Feature
from skep.controller.features.volume_backups import BackupFeature
from skep.controller.loop.supervisor import Supervisor


class BuildFeature(Feature):
    """The background work for the core's `builds`."""

    def __init__(self, core: Core, backups: BackupFeature) -> None:
        engine_of = core.node_engines.of_node
        archives = BuildArchives(core.jobs, backups.jobs, core.helper_image, engine_of, core.clock, core.world.rng)
        self._keeper = BuildKeeper(core.builds, BuildLoader(core.builds, archives), core.publish)
        own_address = core.options.installed.address if core.options.installed else ""
        self.backups = BuildBackups(
            core.builds, archives, core.pause, core.maintenance_blocks.of_backup, core.publish, own_address
        )

    async def begin(self, *, is_restored: bool) -> None:
        await self._keeper.begin()
        await self.backups.begin()

    def start(self, supervisor: Supervisor) -> None:
        self._keeper.start()
        self.backups.start()
