"""Starts the frequent backups of `every`, when no other work comes first.

`planner/stack_backups/frequent.py` has their times.

The stored transfers alone tell whether one is due, so a new leader just continues. A single task starts them all,
and so no two meet on a node.
"""

import asyncio
import math
from collections.abc import Callable
from dataclasses import replace

from skep.controller.automation.scheduler import WHO
from skep.controller.loop.alarm import Alarm
from skep.controller.loop.supervisor import Supervisor
from skep.controller.maintenance.blocks import MaintenanceBlocks
from skep.controller.stack_backups.plans import StackTransferPlanner
from skep.controller.stack_backups.transfers import StackTransfers
from skep.controller.state.stack_history import current_deploy, is_deploy_open
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from skep.planner.stack_backups import frequent
from skep.planner.stack_backups.records import undrilled_set
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volume_backups.transitions import WAIT_S
from skep.ports import Clock

TASK = "frequent backups"

RECHECK_S = 5.0
"""The pause between two looks while a backup runs, or is due and must wait."""


class FrequentBackups:
    """The leader's task that starts frequent backups, and ends them for deploys and maintenance.

    has_upkeep_turn: says whether the retention, prune or check of this repository comes first.
    """

    def __init__(
        self,
        planner: StackTransferPlanner,
        transfers: StackTransfers,
        holds: MaintenanceBlocks,
        has_upkeep_turn: Callable[[str], bool],
        supervisor: Supervisor,
        clock: Clock,
    ) -> None:
        self._planner = planner
        self._transfers = transfers
        self._holds = holds
        self._has_upkeep_turn = has_upkeep_turn
        self._supervisor = supervisor
        self._clock = clock
        self._records = planner.records
        self._alarm = Alarm(clock)
        planner.policies.listeners.append(self._alarm.ring)
        planner.jobs.pause.listeners.append(self._alarm.ring)

    def start(self) -> None:
        self._supervisor.repeat(TASK, self._step, self._alarm)

    async def _step(self) -> float:
        """Look at each stack, the longest overdue first. Returns the wall time of the next look."""
        stacks = await self._in_force()
        for name in sorted({*stacks, *(record.stack for record in self._records.all())}):
            await self._note_in_force(name, is_in_force=name in stacks)
        for gone in set(self._supervisor.failing(TASK)).difference(stacks, [""]):
            self._supervisor.forget(TASK, gone)
        for stack in sorted(stacks.values(), key=self._due_s):
            with self._supervisor.guard(TASK, stack.name):
                async with asyncio.timeout(frequent.BRIEF_S):
                    await self._advance(stack)
        soon_s = self._clock.wall_s() + RECHECK_S
        if any(stored.transfer.is_frequent for stored in self._records.unfinished()):
            return soon_s
        return max(soon_s, min(map(self._due_s, stacks.values()), default=math.inf))

    async def _in_force(self) -> dict[str, CoveredStack]:
        """The stacks that get frequent backups. A stopped one has no new data, and may be in the middle of a repair."""
        if self._planner.jobs.pause.is_on:
            return {}
        found = {}
        for name, stack in (await self._planner.policies.stacks()).items():
            document = await self._planner.document(name) if stack.policy.every_s and stack.members else None
            if document and not document.stopped:
                found[name] = stack
        return found

    async def _note_in_force(self, stack: str, *, is_in_force: bool) -> None:
        """Store since when the stack should have had frequent backups. Their alert counts from then."""
        stored_s = self._records.document(stack).frequent_since_s
        since_s = min(stored_s or math.inf, self._clock.wall_s()) if is_in_force else 0.0
        if since_s != stored_s:
            await self._records.change(stack, lambda document: replace(document, frequent_since_s=since_s))
        if not is_in_force:
            await self._end_backup(stack, "a change of the stack")

    def _due_s(self, stack: CoveredStack) -> float:
        return frequent.due_s(self._records.of(stack.name), stack.policy.every_s, self._clock.wall_s())

    async def _advance(self, stack: CoveredStack) -> None:
        """Start the stack's backup if it is due. End it if a rival has come, perhaps while it was planned."""
        if self._due_s(stack) <= self._clock.wall_s() and await self._has_turn(stack):
            request = StackTransferRequest(
                StackTransferKind.BACKUP, stack.name, WHO, never_stops=True, gives_way=True, is_frequent=True
            )
            await self._transfers.start(request)
        if rival := await self._rival(stack):
            await self._end_backup(stack.name, rival)

    async def _end_backup(self, stack: str, rival: str) -> None:
        if (active := self._records.of(stack).active) and active.is_frequent:
            await self._transfers.make_way(stack, rival)

    async def _rival(self, stack: CoveredStack) -> str:
        """Name the work beside which no frequent backup runs, or return ""."""
        document = await self._planner.document(stack.name)
        is_deploying = document is not None and is_deploy_open(document) and not current_deploy(document).held
        # A deploy that never ends must not keep the stack from being backed up.
        if document and is_deploying and abs(self._clock.wall_s() - document.history[0].when_s) < WAIT_S:
            return "a deploy"
        return "maintenance" if self._holds.of_backup(stack.cluster) else ""

    async def _has_turn(self, stack: CoveredStack) -> bool:
        """Whether the stack, its volumes, their nodes and its repository are free for a frequent backup."""
        record = self._records.of(stack.name)
        volumes = [member.volume for member in stack.members]
        if record.active or self._planner.volumes.records.holder(stack.cluster, volumes):
            return False
        undrilled = undrilled_set(record)
        awaits_drill = undrilled is not None and abs(self._clock.wall_s() - undrilled.ended_s) < frequent.RESUME_S
        if awaits_drill or self._has_upkeep_turn(stack.policy.to) or await self._rival(stack):
            return False
        pins = await self._planner.cluster_volumes.pins.stored(stack.cluster)
        others = (stored.transfer for stored in self._records.unfinished() if stored.transfer.is_frequent)
        busy_nodes = {part.node_id for other in others for part in other.parts}
        return busy_nodes.isdisjoint(pins[volume].node_id for volume in volumes if volume in pins)
