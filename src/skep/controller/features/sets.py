"""Builds the parts that back up, restore and drill whole stacks."""

from skep.controller.features.backups import BackupFeature
from skep.controller.features.core import Core, Feature
from skep.controller.loop.supervisor import Supervisor
from skep.controller.sets.transfers import StackTransfers


class SetFeature(Feature):
    """It leaves live volumes and their services to the transfers of `backups`."""

    def __init__(self, core: Core, backups: BackupFeature) -> None:
        self.transfers = StackTransfers(core.stack_records)

    async def begin(self, *, is_restored: bool) -> None:
        pass

    def start(self, supervisor: Supervisor) -> None:
        pass
