"""Stores the transfers of each volume in one document. The leader has them all in memory, so reads never wait."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from dataclasses import dataclass, replace

from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.model.backup_policy import full_name
from skep.model.volume_backups.transfers import (
    Reservation,
    StoredTransfer,
    StoredTransfers,
    Transfer,
    TransferItem,
    TransferKind,
    TransferRecord,
    TransferStep,
)
from skep.store.documents import TRANSFERS_PATH


@dataclass(frozen=True, slots=True)
class TransferProgress:
    """How far a step has come. It is not stored."""

    step: TransferStep
    message: str
    bytes_done: int = 0
    bytes_total: int = 0


class TransferRecords:
    """The stored transfers of all volumes, with the progress of those that are active.

    `listeners` are called with the cluster and the volume after each change, also of a transfer's progress.
    """

    def __init__(self, store: LeaderStore) -> None:
        self._store = store
        self._lock = asyncio.Lock()
        self._documents = Documents(store, TRANSFERS_PATH, StoredTransfers)
        self._open: dict[str, StoredTransfers] = {}
        self._progress: dict[tuple[str, str, str], TransferProgress] = {}
        self.listeners: list[Callable[[str, str], None]] = []
        self.load = self._documents.load
        self._documents.listeners.append(self._note)
        self.reservations: Callable[[], Iterable[Reservation]] = tuple
        """Returns the volumes and nodes that the active backups, restores and drills of stacks need."""
        self.end_frequent: Callable[[str, str], Awaitable[None]] | None = None
        """Ends a stack's frequent backup for the work of this name, and waits a while for its clean-up."""
        self.is_leading = False
        """Whether a leader has loaded all documents, and may act on them."""

    @property
    def term(self) -> int:
        return self._store.term

    def _note(self, name: str) -> None:
        """Keep the index of `open` up to date after a document has changed, and tell the listeners."""
        cluster, _, volume = name.rpartition("/")
        document = self.document(cluster, volume)
        if document.damage or any(stored.is_unfinished for stored in document.transfers):
            self._open[name] = document
        else:
            self._open.pop(name, None)
        self._tell(cluster, volume)

    def _tell(self, cluster: str, volume: str) -> None:
        for listener in self.listeners:
            listener(cluster, volume)

    # --- Writing

    async def change(
        self, cluster: str, volume: str, change: Callable[[StoredTransfers], StoredTransfers]
    ) -> StoredTransfers:
        """Store a change, and return the document. While `change` runs, no other document is about to change."""
        async with self._lock:
            _, after = await self._documents.update(
                full_name(cluster, volume), StoredTransfers(cluster, volume), change
            )
        return after

    async def change_transfer(
        self, transfer: Transfer, change: Callable[[StoredTransfer], StoredTransfer]
    ) -> StoredTransfer | None:
        """Store a change of one transfer, as `change` does, and return the transfer. None if it is no longer kept."""

        def changed(document: StoredTransfers) -> StoredTransfers:
            transfers = (
                change(stored) if stored.transfer.id == transfer.id else stored for stored in document.transfers
            )
            return replace(document, transfers=tuple(transfers))

        return (await self.change(transfer.cluster, transfer.volume, changed)).named(transfer.id)

    def show(self, transfer: Transfer, progress: TransferProgress | None) -> None:
        """Set the progress that readers see for a transfer, or clear it with None. This is not stored."""
        key = (transfer.cluster, transfer.volume, transfer.id)
        before = self._progress.pop(key, None)
        if progress:
            self._progress[key] = progress
        if progress != before:
            self._tell(transfer.cluster, transfer.volume)

    # --- Reading

    def document(self, cluster: str, volume: str) -> StoredTransfers:
        """The volume's stored document, or an empty one."""
        return self._documents.known.get(full_name(cluster, volume)) or StoredTransfers(cluster, volume)

    def open(self, cluster: str = "") -> list[StoredTransfers]:
        """The documents that have an active transfer, a job, or a half-restored volume. By default, of all clusters."""
        return [document for document in self._open.values() if cluster in ("", document.cluster)]

    def unfinished(self) -> list[StoredTransfer]:
        """The transfers that are active, or have jobs or staged copies left."""
        return [stored for document in self._open.values() for stored in document.transfers if stored.is_unfinished]

    def _active(self, cluster: str) -> Iterator[Transfer]:
        transfers = (stored.transfer for document in self.open(cluster) for stored in document.transfers)
        return (self._shown(transfer) for transfer in transfers if transfer.is_active)

    def _shown(self, transfer: Transfer) -> Transfer:
        """The transfer with the progress of its present step, if that has any."""
        progress = self._progress.get((transfer.cluster, transfer.volume, transfer.id))
        if progress is None or progress.step is not transfer.step or not transfer.is_active:
            return transfer
        message = progress.message or transfer.message
        return replace(transfer, message=message, bytes_done=progress.bytes_done, bytes_total=progress.bytes_total)

    def of(self, cluster: str, volume: str) -> TransferRecord:
        """The record of a volume, including an active transfer of it that is stored with another volume.

        While a transfer of the volume is active, the record hides its damage, because the transfer may fix that.
        The damage of an earlier restore stays until it is fixed.
        """
        document = self.document(cluster, volume)
        joined = [other for other in self._active(cluster) if volume in other.volumes and other.volume != volume]
        transfers = (*joined, *(self._shown(stored.transfer) for stored in document.transfers))
        of_live_copy = (transfer for transfer in transfers if not transfer.is_of_old_copy)
        is_written = any(transfer.is_active and volume in transfer.volumes for transfer in of_live_copy)
        was_damaged = is_written and bool(document.damage) and self._has_found_partial(cluster, volume)
        return TransferRecord(
            cluster,
            volume,
            transfers,
            document.last_due_s,
            None if document.lost_with else document.last_good,
            document.size_bytes,
            document.old_copies,
            "" if is_written and not was_damaged else document.damage,
            lost_backup=document.last_good if document.lost_with else None,
            excused_s=document.excused_s,
            unfrozen_due_s=document.unfrozen_due_s,
            unfrozen=document.unfrozen,
            parents=document.parents,
            size_s=document.size_s or (document.last_good.snapshot_s if document.last_good else 0.0),
        )

    def _has_found_partial(self, cluster: str, volume: str) -> bool:
        """Whether an active transfer of the volume has begun on a copy that was incomplete already."""
        own = (stored for document in self.open(cluster) for stored in document.transfers if stored.transfer.is_active)
        return any(item.volume == volume and item.was_partial for stored in own for item in stored.items)

    def all(self) -> list[TransferRecord]:
        return [self.of(*key) for key in sorted(self._keys())]

    def clusters_of(self, volume: str) -> set[str]:
        return {cluster for cluster, name in self._keys() if name == volume}

    def _keys(self) -> Iterator[tuple[str, str]]:
        return ((document.cluster, document.volume) for document in self._documents.known.values())

    def of_stack(self, cluster: str, stack: str) -> list[StoredTransfer]:
        """The kept transfers of the stack's volumes as a whole, with their progress."""
        documents = (document for document in self._documents.known.values() if document.cluster == cluster)
        found = (stored for document in documents for stored in document.transfers if stored.transfer.stack == stack)
        return [
            replace(stored, transfer=self._shown(stored.transfer)) if stored.transfer.is_active else stored
            for stored in found
        ]

    def restores(self, cluster: str) -> list[StoredTransfer]:
        """The kept restores, oldest first."""
        return [stored for stored in self._oldest_first(cluster) if stored.transfer.kind is TransferKind.RESTORE]

    def restored(self, cluster: str) -> dict[str, TransferItem]:
        """By volume, its item in the last kept restore that has filled it."""
        restores = self.restores(cluster)
        return {item.volume: item for stored in restores for item in stored.items if item.fill == "pinned"}

    def last_fills(self, cluster: str) -> dict[str, StoredTransfer]:
        """By volume, the last kept restore or move that has filled it."""
        kept = self._oldest_first(cluster)
        return {item.volume: stored for stored in kept for item in stored.items if item.fill == "pinned"}

    def _oldest_first(self, cluster: str) -> list[StoredTransfer]:
        documents = (document for document in self._documents.known.values() if document.cluster == cluster)
        kept = (stored for document in documents for stored in document.transfers)
        return sorted(kept, key=lambda stored: stored.transfer.created_s)

    # --- Volumes and nodes in use

    def in_use(self, but_stack: str = "") -> Iterator[Reservation]:
        """The needs of all active transfers, and the reservations of all stacks but this one."""
        for stored in self.unfinished():
            if (transfer := stored.transfer).is_active:
                nodes = tuple(id for item in stored.items for id in (item.home_id, stored.target_of(item)[0]) if id)
                needs = Reservation(transfer.cluster, transfer.stack, transfer.kind, transfer.volumes, nodes)
                yield replace(
                    needs, repository=transfer.repository, volume=transfer.volume, is_frequent=stored.is_frequent
                )
        yield from (reservation for reservation in self.reservations() if reservation.stack != but_stack)

    def holder(self, cluster: str, volumes: Iterable[str], but_stack: str = "") -> Reservation | None:
        """The transfer or reservation that has any of these volumes."""
        return next(self._holders(cluster, volumes, but_stack), None)

    def rival(self, cluster: str, volumes: Iterable[str], but_stack: str = "") -> Reservation | None:
        """Like `holder`, but without the frequent backups, which give way. Plans go by this."""
        return next((use for use in self._holders(cluster, volumes, but_stack) if not use.is_frequent), None)

    def _holders(self, cluster: str, volumes: Iterable[str], but_stack: str = "") -> Iterator[Reservation]:
        names = set(volumes)
        uses = (use for use in self.in_use(but_stack) if use.cluster == cluster)
        return (use for use in uses if names.intersection((use.volume, *use.volumes)))

    async def free_volumes(self, cluster: str, volumes: Iterable[str], to: str) -> None:
        """End the frequent backups that have any of these volumes. `to` names the work that comes first."""
        await self.make_way(self._holders(cluster, volumes), to)

    async def make_way(self, uses: Iterable[Reservation], to: str) -> None:
        """End the frequent backups among these uses."""
        for stack in sorted({use.stack for use in uses if use.is_frequent}):
            assert self.end_frequent is not None
            await self.end_frequent(stack, to)

    def busy_nodes(self, cluster: str) -> dict[str, Reservation]:
        """A transfer or reservation for each node that one needs, by the node's ID. Frequent backups give way."""
        uses = (use for use in self.in_use() if use.cluster == cluster and not use.is_frequent)
        return {id: use for use in uses for id in use.node_ids}

    def target_id(self, cluster: str, volume: str) -> str:
        """The node to which an active transfer copies the volume, or ""."""
        active = (
            stored for document in self.open(cluster) for stored in document.transfers if stored.transfer.is_active
        )
        targets = (stored.target_of(item) for stored in active for item in stored.items if item.volume == volume)
        return next((id for id, _ in targets), "")
