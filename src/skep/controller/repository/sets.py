"""Stores the transfers of each stack in one document. The leader has them all in memory, so reads never wait."""

import asyncio
from collections.abc import Callable
from dataclasses import replace

from skep.controller.repository.documents import Documents
from skep.controller.repository.leader_store import LeaderStore
from skep.model.sets import StackTransfer, StackTransferRecord, StoredStackTransfer, StoredStackTransfers
from skep.model.transfers import Reservation
from skep.planner.sets.records import reservation_of, with_change
from skep.store.documents import STACK_TRANSFERS_PATH


class StackTransferRecords:
    """`listeners` are called with the stack's name after each change. A follower calls `load` before it reads."""

    def __init__(self, store: LeaderStore) -> None:
        self._documents = Documents(store, STACK_TRANSFERS_PATH, StoredStackTransfers)
        self._lock = asyncio.Lock()
        self._progress: dict[str, StackTransfer] = {}
        self.listeners = self._documents.listeners
        self.load = self._documents.load

    async def change(
        self, stack: str, change: Callable[[StoredStackTransfers], StoredStackTransfers]
    ) -> StoredStackTransfers:
        """Store a change, and return the document. While `change` runs, no other document is about to change."""
        async with self._lock:
            return (await self._documents.update(stack, StoredStackTransfers(stack), change))[1]

    async def change_transfer(
        self, transfer: StackTransfer, change: Callable[[StoredStackTransfer], StoredStackTransfer]
    ) -> StoredStackTransfer | None:
        """Like `change`, for one transfer. None if it is no longer kept."""

        def changed(document: StoredStackTransfers) -> StoredStackTransfers:
            stored = document.named(transfer.id)
            return with_change(document, change(stored)) if stored else document

        return (await self.change(transfer.stack, changed)).named(transfer.id)

    def show(self, transfer: StackTransfer) -> None:
        """Keep the message and the bytes of an active transfer, without storing them."""
        self._progress[transfer.stack] = transfer

    def document(self, stack: str) -> StoredStackTransfers:
        return self._documents.known.get(stack) or StoredStackTransfers(stack)

    def unfinished(self) -> list[StoredStackTransfer]:
        """The transfers that are active, or have something left to remove."""
        documents = self._documents.known.values()
        return [stored for document in documents for stored in document.transfers if stored.is_unfinished]

    def reservations(self) -> list[Reservation]:
        return [reservation_of(stored.transfer) for stored in self.unfinished() if stored.transfer.is_active]

    def of(self, stack: str) -> StackTransferRecord:
        document = self.document(stack)
        transfers = tuple(self._shown(stored.transfer) for stored in document.transfers)
        good, lost = (None, document.last_good) if document.lost_with else (document.last_good, None)
        return StackTransferRecord(
            stack, transfers, document.backup_due_s, document.drill_due_s, good, document.last_proof, lost
        )

    def all(self) -> list[StackTransferRecord]:
        return [self.of(stack) for stack in sorted(self._documents.known)]

    def _shown(self, transfer: StackTransfer) -> StackTransfer:
        now = self._progress.get(transfer.stack)
        if now is None or (now.id, now.step) != (transfer.id, transfer.step):
            return transfer
        return replace(transfer, message=now.message, bytes_done=now.bytes_done, bytes_total=now.bytes_total)
