"""Describes the restic job of each step of a transfer: its name, node and action. `steps.py` decides when it runs."""

import hashlib
from dataclasses import replace

from skep.model import restic
from skep.model.backup_policy import utc_day
from skep.model.backup_sets import SetName
from skep.model.freezes import staged_name
from skep.model.restic import Order, SnapshotKind
from skep.model.transfers import SAVING, StoredJob, StoredTransfer, TransferItem, TransferKind, TransferStep

BACKUPS = frozenset(
    {
        TransferStep.FIRST_SAVE,
        TransferStep.SAVE,
        TransferStep.FIRST_BACKUP,
        TransferStep.BACKUP,
        TransferStep.DRAFT,
        TransferStep.STAGED_BACKUP,
    }
)
"""The steps that take a snapshot. Their jobs share the repository's lock."""
RESTORES = frozenset({TransferStep.FIRST_RESTORE, TransferStep.RESTORE, TransferStep.UNDO})
"""The steps that write to a volume."""
EXCLUSIVE = frozenset({TransferStep.INIT, TransferStep.KEEP, TransferStep.CONFIRM, TransferStep.TIDY})
"""The steps that must have the repository to themselves."""
ON_REPOSITORY = EXCLUSIVE | {TransferStep.LOCK}
"""The steps whose jobs mount no volume of the transfer. They run one at a time, and any node can run them."""


def owner_of(stored: StoredTransfer) -> str:
    """The ID in the names of the transfer's jobs and staged copies. Unlike its own ID, this never comes again."""
    transfer = stored.transfer
    identity = (transfer.cluster, transfer.volume, transfer.id, transfer.created_s)
    return hashlib.sha256(repr(identity).encode()).hexdigest()[:10]


def new_job(stored: StoredTransfer, item: TransferItem, serial: int) -> StoredJob:
    """The job of the present step for one volume. The transfer's identity and `serial` make its name unique."""
    transfer = stored.transfer
    step = transfer.step
    name = f"skep-{transfer.kind}-{owner_of(stored)}-{serial}"
    node = _job_node(stored, item)
    return StoredJob(name, step, item.volume, node, _job_snapshot(step, item), parent=_job_parent(step, item))


def _job_parent(step: TransferStep, item: TransferItem) -> str:
    """The ID of the snapshot for which the host has vouched: the parent for a draft, and the draft for a stop."""
    if step is TransferStep.DRAFT and item.used_parent:
        return item.used_parent.snapshot
    return item.snapshot if step is TransferStep.BACKUP and item.is_watched else ""


def _job_snapshot(step: TransferStep, item: TransferItem) -> str:
    """The ID of the snapshot on which a step's job works, if it needs one."""
    if step is TransferStep.FIRST_READ_BACK:
        return item.first_saved
    uses_saved_data = step in (TransferStep.READ_BACK, TransferStep.KEEP, TransferStep.UNDO)
    return item.saved if uses_saved_data else item.snapshot


def _job_node(stored: StoredTransfer, item: TransferItem) -> str:
    """The ID of the node that runs the present step for this volume, or "" for any node."""
    transfer = stored.transfer
    if stored.is_anywhere and transfer.step in ON_REPOSITORY:
        return ""
    is_on_target = transfer.step in (*RESTORES, *SAVING, TransferStep.MEASURE) or transfer.kind is TransferKind.RESTORE
    if is_on_target and not transfer.is_of_old_copy:
        return stored.target_of(item)[0]
    return transfer.source_id or item.home_id


def set_of(stored: StoredTransfer) -> SetName | None:
    """The set to which the snapshots belong, if this is the backup of a stack. They are drafts until it is sealed."""
    transfer = stored.transfer
    return SetName(transfer.stack, stored.set_id) if transfer.stack and transfer.kind is TransferKind.BACKUP else None


def saves_draft(stored: StoredTransfer) -> bool:
    """Whether the overwritten data is saved as a draft, which KEEP confirms. Only skep 0.4.0 and earlier plan that."""
    return TransferStep.KEEP in stored.steps


def order_of(stored: StoredTransfer, job: StoredJob) -> Order:
    """The order of one of the transfer's jobs. It never changes."""
    transfer = stored.transfer
    item = stored.item_of(job.volume)
    if job.step is TransferStep.RESTORE and item.scratch:  # a dump was loaded on the node, so no repository is needed
        copy = restic.CopyVolume(job.volume, item.scratch, dict(item.labels))
        return Order(job.name, transfer.cluster, job.node, "", copy, lane=job.volume)
    repository = transfer.repository
    if job.step in (TransferStep.READ, TransferStep.RESTORE) and item.repository:
        repository = item.repository
    return Order(job.name, transfer.cluster, job.node, repository, _restic_action(stored, job, item), lane=job.volume)


def _restic_action(stored: StoredTransfer, job: StoredJob, item: TransferItem) -> restic.Action:
    """The action of a job's step. Only a first pass, and one with a parent, may trust the times of files."""
    transfer = stored.transfer
    volume = job.volume
    step = job.step
    action: restic.Action
    if step is TransferStep.STAGED_BACKUP:
        action = restic.Backup(volume, read_all=not job.snapshot, part_of=set_of(stored))
        action = replace(action, image=item.image, twin=item.twin)
        action = replace(action, staged=staged_name(owner_of(stored), volume), parent=job.snapshot, ignores_ctime=True)
    elif step is TransferStep.FIRST_SAVE:
        action = restic.Backup(volume)
    elif step in BACKUPS:
        read_all = step is not TransferStep.FIRST_BACKUP and not job.parent
        action = restic.Backup(volume, read_all=read_all, part_of=set_of(stored))
        action = replace(action, parent=job.parent, ignores_ctime=step is TransferStep.DRAFT)
        action = replace(action, is_replaced=step is TransferStep.SAVE and not saves_draft(stored))
        action = replace(
            action, image=item.image, twin=item.twin, old_node=item.home if transfer.is_of_old_copy else ""
        )
    elif step in RESTORES:
        # With `--as` or `--stack`, the snapshot is of another volume than the one that is written. An UNDO's never is.
        other = transfer.volume if transfer.as_name else item.source
        source = other if other and step is TransferStep.RESTORE else volume
        read_all = step is not TransferStep.FIRST_RESTORE
        action = restic.Restore(volume, job.snapshot, source, read_all=read_all, labels=dict(item.labels))
    elif step in (TransferStep.READ, TransferStep.FIRST_READ_BACK, TransferStep.READ_BACK):
        action = restic.Read(job.snapshot, base=item.first_saved if step is TransferStep.READ_BACK else "")
    elif step is TransferStep.KEEP:
        action = restic.Confirm(volume, job.snapshot, SnapshotKind.REPLACED)
    elif step is TransferStep.CONFIRM:
        is_manual = not transfer.due_s  # also the backup that a move leaves, which must replace no scheduled one
        action = restic.Confirm(volume, job.snapshot, manual_on=utc_day(transfer.created_s) if is_manual else "")
    elif step is TransferStep.INIT:
        action = restic.Init()
    elif step is TransferStep.MEASURE:
        action = restic.Measure(volume)
    elif step is TransferStep.LOCK:
        action = restic.Lock()
    else:
        action = restic.Discard(volume)
    return action
