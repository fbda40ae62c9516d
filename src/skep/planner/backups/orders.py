"""The jobs of a transfer's steps: their names, nodes and actions. `steps.py` decides when they run."""

import hashlib

from skep.model import restic
from skep.model.backup_policy import utc_day
from skep.model.backup_sets import SetName
from skep.model.restic import Order, SnapshotKind
from skep.model.transfers import SAVING, StoredJob, StoredTransfer, TransferItem, TransferKind, TransferStep

BACKUPS = frozenset({TransferStep.SAVE, TransferStep.FIRST_BACKUP, TransferStep.BACKUP})
RESTORES = frozenset({TransferStep.FIRST_RESTORE, TransferStep.RESTORE, TransferStep.UNDO})
EXCLUSIVE = frozenset(
    {TransferStep.INIT, TransferStep.LOCK, TransferStep.KEEP, TransferStep.CONFIRM, TransferStep.TIDY}
)
"""The steps that need the repository for themselves, and no volume."""


def new_job(stored: StoredTransfer, cargo: TransferItem, serial: int) -> StoredJob:
    """The job of the present step for one volume."""
    transfer = stored.transfer
    step = stored.transfer.step
    is_on_target = step in (*RESTORES, *SAVING, TransferStep.MEASURE) or transfer.kind is TransferKind.RESTORE
    node = stored.target_of(cargo)[0] if is_on_target else transfer.source_id or cargo.home_id
    digest = hashlib.sha256(repr((transfer.cluster, transfer.volume, transfer.id, transfer.created_s)).encode())
    return StoredJob(
        f"skep-{transfer.kind}-{digest.hexdigest()[:10]}-{serial}",
        step,
        cargo.volume,
        "" if stored.is_anywhere and step in EXCLUSIVE else node,
        cargo.saved if step in (TransferStep.READ_BACK, TransferStep.KEEP, TransferStep.UNDO) else cargo.snapshot,
    )


def set_of(stored: StoredTransfer) -> SetName | None:
    """The set to which the transfer's snapshots belong. They count once its seal names them."""
    transfer = stored.transfer
    return SetName(transfer.stack, stored.set_id) if transfer.stack and transfer.kind is TransferKind.BACKUP else None


def order_of(stored: StoredTransfer, job: StoredJob) -> Order:
    """The order of one of the transfer's jobs. It never changes."""
    transfer = stored.transfer
    volume = job.volume
    step = job.step
    cargo = next(one for one in stored.items if one.volume == volume)
    labels = dict(cargo.labels)
    repository = (cargo.repository if step in (TransferStep.READ, TransferStep.RESTORE) else "") or transfer.repository
    source = transfer.volume if transfer.as_name and step is TransferStep.RESTORE else volume
    action: restic.Action
    if step in BACKUPS:
        action = restic.Backup(volume, read_all=step is not TransferStep.FIRST_BACKUP, part_of=set_of(stored))
    elif step is TransferStep.RESTORE and cargo.scratch:
        action = restic.CopyVolume(volume, cargo.scratch, labels)
        repository = ""
    elif step in RESTORES:
        action = restic.Restore(
            volume, job.snapshot, source, read_all=step is not TransferStep.FIRST_RESTORE, labels=labels
        )
    elif step in (TransferStep.READ, TransferStep.READ_BACK):
        action = restic.Read(job.snapshot)
    elif step is TransferStep.KEEP:
        action = restic.Confirm(volume, job.snapshot, SnapshotKind.REPLACED)
    elif step is TransferStep.CONFIRM:
        is_manual = transfer.kind is TransferKind.BACKUP and not transfer.due_s
        action = restic.Confirm(volume, job.snapshot, manual_on=utc_day(transfer.created_s) if is_manual else "")
    elif step is TransferStep.INIT:
        action = restic.Init()
    else:
        action = restic.Measure(volume) if step is TransferStep.MEASURE else restic.Discard(volume)
    return Order(job.name, transfer.cluster, job.node, repository, action, lane=volume)
