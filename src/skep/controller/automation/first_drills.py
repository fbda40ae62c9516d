"""Drills the first set of a new recipe or image at once, because only a load shows that a dump restores.

Nobody has asked for such a drill, so it *gives way*: a deploy or another transfer of the stack ends it, and it begins
again afterwards. The stored transfers alone tell whether one is due, so a new leader just continues.
"""

from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.reconciler import AUTHOR
from skep.controller.loop.supervisor import Supervisor
from skep.controller.maintenance.blocks import MaintenanceBlocks
from skep.controller.stack_backups.plans import StackTransferPlanner
from skep.controller.stack_backups.transfers import StackTransfers
from skep.controller.state.sandboxes import production_of
from skep.controller.state.stack_history import is_deploy_open
from skep.model.spec import Kind
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.planner.stack_backups.records import undrilled_set

WHY = "no drill has passed for this recipe and image yet"

RECHECK_S = 5.0
"""The pause of a due drill while other work comes first."""


class FirstDrills:
    """Runs a task for each stack whose last set is due for its first drill, until that drill has begun."""

    def __init__(
        self, planner: StackTransferPlanner, transfers: StackTransfers, holds: MaintenanceBlocks, supervisor: Supervisor
    ) -> None:
        self._planner = planner
        self._transfers = transfers
        self._holds = holds
        self._records = planner.records
        self._tasks = KeyedTasks[str](supervisor, "first drills", self._step)
        self._records.listeners.append(self._consider)

    async def run(self) -> None:
        """Take up the drills that were due before this server led."""
        for record in self._records.all():
            self._consider(record.stack)

    def _consider(self, stack: str) -> None:
        if undrilled_set(self._records.of(stack)):
            self._tasks.start(stack, stack)
            self._tasks.wake(stack)

    async def _step(self, stack: str) -> float | None:
        """Start the stack's drill, unless other work comes first. Returns the pause, or None if none is due."""
        document = await self._planner.document(stack)
        record = self._records.of(stack)
        backup = undrilled_set(record)
        if backup is None or document is None or document.fault:
            return None
        if not (await production_of(self._planner.cluster_volumes.catalog)).has(Kind.STACK, stack):
            return None
        is_held = self._planner.jobs.pause.is_on or self._holds.of_backup(backup.cluster)
        if record.active or is_deploy_open(document) or is_held:
            return RECHECK_S
        request = StackTransferRequest(
            StackTransferKind.DRILL, stack, AUTHOR, WHY, backup.repository, set_id=backup.set_id, gives_way=True
        )
        with self._holds.starting_backup(backup.cluster):
            await self._transfers.start(request)
        return RECHECK_S
