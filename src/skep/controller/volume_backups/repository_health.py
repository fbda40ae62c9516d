"""Stores what a restic job shows about its repository: damage, or its loss.

`planner/volume_backups/repository_health.py` decides.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from skep.controller.state.documents import Documents
from skep.controller.state.stack_transfers import StackTransferRecords
from skep.controller.state.volume_transfers import TransferRecords
from skep.model.errors import RefusedError
from skep.model.restic.restic import Cause, JobFailure, JobState, Order, Repository
from skep.model.restic.upkeep import UpkeepRecord
from skep.planner.stack_backups.records import without_dump
from skep.planner.volume_backups import repository_health
from skep.planner.volume_backups.upkeep import node_of
from skep.ports import Clock


@dataclass(frozen=True, slots=True)
class RepositoryHealth:
    """Listens to the outcomes of all restic jobs, and notes a repository that is damaged, emptied or replaced.

    `is_plain` says whether a cluster consists of plain Engines.
    """

    documents: Documents[UpkeepRecord]
    transfers: TransferRecords
    stacks: StackTransferRecords
    is_plain: Callable[[str], bool]
    clock: Clock

    async def note(self, repository: Repository, order: Order, state: JobState) -> None:
        """Store what a job's outcome says about its repository. This can be repeated."""
        failure = state.outcome if isinstance(state.outcome, JobFailure) else None
        now_s = self.clock.wall_s()
        new = UpkeepRecord(repository.name, now_s)
        with suppress(RefusedError):  # an unreadable record stops only the repository's upkeep, which reports it
            if failure and failure.cause is Cause.DAMAGED:
                damaged = partial(repository_health.with_damage, message=failure.message, now_s=now_s)
                await self.documents.update(new.name, new, damaged)
            elif state.repository_id or (failure and failure.cause is Cause.NO_REPOSITORY):
                await self._note_id(repository, order, new, state.repository_id)

    async def _note_id(self, repository: Repository, order: Order, new: UpkeepRecord, id: str) -> None:
        """Store the ID that a job has found, or "" for no repository, and note which last backups are lost or back.

        Volumes and stacks come first, so that a crash in between leaves the old ID to be missed again. `new` is the
        record for a repository that has none yet.
        """

        def address_of(cluster: str, node: str) -> str:
            return repository_health.address_of(repository, cluster, node, is_plain=self.is_plain(cluster))

        if not (address := address_of(order.cluster, order.node)):
            return
        backups = (record.last_good or record.lost_backup for record in self.transfers.all())
        named = (backup for backup in backups if backup and backup.repository == repository.name)
        there = [backup for backup in named if address_of(backup.cluster, backup.source_id) == address]
        lost = repository_health.lost_id(
            await self.documents.get(new.name) or new, address, id, has_backups=bool(there)
        )
        for backup in there:
            await self.transfers.change(
                backup.cluster, backup.volume, lambda now: repository_health.with_loss(now, id, lost)
            )
        for last in filter(None, (record.last_good or record.lost_backup for record in self.stacks.all())):
            if (last.repository, address_of(last.cluster, node_of(last))) == (repository.name, address):
                await self.stacks.change(last.stack, lambda now: repository_health.with_loss(now, id, lost))
        is_gone = bool(lost) or not id  # the job of a dump reads no ID, so `lost` may know none
        for dump in (dump for record in self.stacks.all() for dump in record.newer_dumps):
            if is_gone and (dump.repository, address_of(dump.cluster, dump.node_id)) == (repository.name, address):
                await self.stacks.change(dump.stack, partial(without_dump, lost=dump))
        await self.documents.update(
            new.name, new, lambda now: repository_health.with_id(now, address, id, lost, new.checked_s)
        )
