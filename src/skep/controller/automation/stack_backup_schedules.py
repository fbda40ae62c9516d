"""The schedules of stacks, whose due times start backups and drills."""

import asyncio
from collections import defaultdict
from collections.abc import Collection

from skep.controller.automation.scheduler import WHO, Schedule, Scheduler, Schedules
from skep.controller.maintenance.blocks import MaintenanceBlocks
from skep.controller.stack_backups.transfers import StackTransfers
from skep.controller.volume_backups.policies import Policies
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.model.volume_backups.transfers import TransferState
from skep.planner.schedules import PassOver, Rewind, Start, Step
from skep.planner.stack_backups.due_times import block_of, schedule_name, schedules_of, turn_s
from skep.planner.volume_backups.members import CoveredStack
from skep.ports import Clock
from skep.store.documents import STACK_SCHEDULES_PATH


class SetSchedules(Schedules):
    """The backup and drill schedules of stacks, each named by `schedule_name`.

    `StackTransfers` skips a due time that meets a transfer of its own kind.
    """

    path = STACK_SCHEDULES_PATH
    title = "stack schedules"

    def __init__(self, policies: Policies, transfers: StackTransfers, holds: MaintenanceBlocks, clock: Clock) -> None:
        self._policies = policies
        self._transfers = transfers
        self._holds = holds
        self._clock = clock
        self._records = transfers.records
        self._known: set[tuple[str, str, str]] = set()
        self._starting = defaultdict[str, asyncio.Lock](asyncio.Lock)

    def attach(self, scheduler: Scheduler) -> None:
        self._wake = scheduler.wake
        self._policies.listeners.append(scheduler.alarm.ring)
        self._records.listeners.append(scheduler.alarm.ring)

    async def unannounced(self) -> Collection[str]:
        now = {
            (schedule_name(stack, kind), start.schedule, start.timezone)
            for stack, covered in (await self._policies.stacks()).items()
            for kind, start in schedules_of(covered, self._records.of(stack)).items()
        }
        before = self._known
        self._known = now
        return sorted({name for name, _, _ in before ^ now})

    async def _named(self, name: str) -> tuple[CoveredStack | None, StackTransferKind]:
        stack, _, kind = name.rpartition("/")
        return (await self._policies.stacks()).get(stack), StackTransferKind(kind)

    async def find(self, name: str) -> Schedule | None:
        covered, kind = await self._named(name)
        if covered is None:
            return None
        record = self._records.of(covered.name)
        if (start := schedules_of(covered, record).get(kind)) is None:
            return None
        last_due_s = record.drill_due_s if kind is StackTransferKind.DRILL else record.backup_due_s
        hold = block_of(record, kind) or self._holds.of_backup(covered.cluster)
        return Schedule(start, last_due_s, hold=hold, turn_s=turn_s(record, kind, self._clock.wall_s()))

    async def take(self, name: str, step: Step) -> None:
        covered, kind = await self._named(name)
        if covered is None:
            return
        match step:
            case Start(due_s):
                with self._holds.starting_backup(covered.cluster):
                    await self._start(StackTransferRequest(kind, covered.name, WHO, due_s=due_s))
            case PassOver(state, due_s):
                await self._transfers.pass_over(covered.name, kind, TransferState(state), due_s, step.text)
            case Rewind(to_s):
                await self._transfers.rewind(covered.name, kind, to_s)

    async def _start(self, request: StackTransferRequest) -> None:
        """Start the transfer of a due time. If another kind has started since the decision, the time stays due."""
        async with self._starting[request.stack]:
            if not block_of(self._records.of(request.stack), request.kind):
                transfer = await self._transfers.start(request)
                if transfer.kind is request.kind:
                    return
            self._wake(schedule_name(request.stack, request.kind))
