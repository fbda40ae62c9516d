"""Describes restic's work for each step and volume of a transfer. `batches.py` puts that work into jobs."""

import hashlib
from collections.abc import Mapping
from dataclasses import replace

from skep.model.backup_policy import utc_day
from skep.model.restic import restic
from skep.model.restic.backup_sets import SetName
from skep.model.restic.restic import Order, SnapshotKind
from skep.model.volume_backups.freezes import staged_name
from skep.model.volume_backups.swaps import ASIDE_PREFIX, INCOMING_PREFIX
from skep.model.volume_backups.transfers import (
    SAVING,
    StoredJob,
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferStep,
)
from skep.planner.volume_backups.restic_batches import snapshot_saved_by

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
"""The steps whose jobs mount no volume of the transfer. Any node can run them."""
READ_BACKS = {TransferStep.FIRST_READ_BACK: TransferStep.FIRST_SAVE, TransferStep.READ_BACK: TransferStep.SAVE}
"""The steps that read a snapshot back, each with the step that has taken it."""
_WITHOUT_VOLUME: Mapping[TransferStep, restic.Action] = {
    TransferStep.INIT: restic.Init(),
    TransferStep.LOCK: restic.Lock(),
}


def owner_of(stored: StoredTransfer) -> str:
    """The ID in the names of the transfer's jobs and staged copies. Unlike its own ID, this never comes again."""
    transfer = stored.transfer
    identity = (transfer.cluster, transfer.volume, transfer.id, transfer.created_s)
    return hashlib.sha256(repr(identity).encode()).hexdigest()[:10]


def incoming_name(item: TransferItem) -> str:
    """The name of the volume into which a swap restores the item's snapshot."""
    return INCOMING_PREFIX + item.aside.removeprefix(ASIDE_PREFIX)


def unnamed_job(stored: StoredTransfer, step: TransferStep, item: TransferItem) -> StoredJob:
    """The work of a step for one volume, before it is given to a job."""
    node = _job_node(stored, step, item)
    return StoredJob("", step, item.volume, node, _job_snapshot(step, item), parent=_job_parent(step, item))


def _job_parent(step: TransferStep, item: TransferItem) -> str:
    """The ID of the snapshot for which the host has vouched: the parent for a first pass, and the draft for a stop."""
    is_first_pass = step is (TransferStep.STAGED_BACKUP if item.skips_draft else TransferStep.DRAFT)
    if is_first_pass and item.used_parent:
        return item.used_parent.snapshot
    return item.snapshot if step is TransferStep.BACKUP and item.is_watched else ""


def _job_snapshot(step: TransferStep, item: TransferItem) -> str:
    """The ID of the snapshot on which a step's job works, if it needs one."""
    if step is TransferStep.FIRST_READ_BACK:
        return item.first_saved
    uses_saved_data = step in (TransferStep.READ_BACK, TransferStep.KEEP, TransferStep.UNDO)
    return item.saved if uses_saved_data else item.snapshot


def _job_node(stored: StoredTransfer, step: TransferStep, item: TransferItem) -> str:
    """The ID of the node that runs a step for this volume, or "" for any node."""
    transfer = stored.transfer
    if stored.is_anywhere and step in ON_REPOSITORY:
        return ""
    is_on_target = step in (*RESTORES, *SAVING, TransferStep.MEASURE) or transfer.kind is TransferKind.RESTORE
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


def repository_of(stored: StoredTransfer, job: StoredJob) -> str:
    """The repository that a job uses. A restore may read another one than that in which it saves the current data."""
    reads_wanted_snapshot = job.step in (TransferStep.READ, TransferStep.STAGE, TransferStep.RESTORE)
    other = stored.item_of(job.volume).repository if reads_wanted_snapshot else ""
    return other or stored.transfer.repository


def order_of(stored: StoredTransfer, job: StoredJob) -> Order:
    """The order for one of the transfer's stored jobs."""
    item = stored.item_of(job.volume)
    action: restic.Action
    if job.step is TransferStep.RESTORE and item.scratch:  # a dump was loaded on the node, so no repository is needed
        repository = ""
        action = restic.CopyVolume(job.volume, item.scratch, dict(item.labels))
    else:
        repository = repository_of(stored, job)
        action = _restic_action(stored, job, item)
    order = Order(job.name, stored.transfer.cluster, job.node, repository, action, lane=job.volume, place=job.place)
    return replace(order, holds_services=can_end_outage(stored))


def can_end_outage(stored: StoredTransfer) -> bool:
    """Whether services are stopped that a failure would start again at once, since none of their data is written."""
    has_written = stored.transfer.kind is TransferKind.RESTORE and any(item.fill for item in stored.items)
    return stored.is_halted and bool(stored.transfer.services) and not has_written


def _read_back(stored: StoredTransfer, job: StoredJob, item: TransferItem) -> restic.Read:
    """The read of saved data, whose snapshot the same batch may have yet to take. It skips what was read before.

    For the first draft and after a swap, that is the wanted snapshot. Most uploads are the same in both.
    """
    taking = (job.name, READ_BACKS[job.step], job.volume)
    place = next((other.place for other in stored.jobs if (other.name, other.step, other.volume) == taking), None)
    snapshot = snapshot_saved_by(place) if place else job.snapshot or _job_snapshot(job.step, item)
    if job.step is TransferStep.READ_BACK and not stored.is_swap:
        return restic.Read(snapshot, base=item.first_saved)
    is_comparable = not (item.is_dump or item.source) and item.repository in ("", stored.transfer.repository)
    return restic.Read(snapshot, base=item.snapshot if is_comparable else "")


def _restic_action(stored: StoredTransfer, job: StoredJob, item: TransferItem) -> restic.Action:
    """The action of a job's step. Only a first pass, and one with a parent, may trust the times of files."""
    transfer = stored.transfer
    volume = job.volume
    step = job.step
    action: restic.Action
    if step is TransferStep.STAGED_BACKUP:
        parent = job.snapshot or job.parent
        action = restic.Backup(volume, read_all=not parent, part_of=set_of(stored))
        action = replace(action, image=item.image, twin=item.twin)
        action = replace(action, staged=staged_name(owner_of(stored), volume), parent=parent, ignores_ctime=True)
    elif step is TransferStep.FIRST_SAVE:
        action = restic.Backup(volume, ignores_ctime=True)
    elif step in BACKUPS:
        read_all = step is not TransferStep.FIRST_BACKUP and not job.parent
        action = restic.Backup(volume, read_all=read_all, part_of=set_of(stored))
        action = replace(action, parent=job.parent, ignores_ctime=step is TransferStep.DRAFT)
        action = replace(action, is_replaced=step is TransferStep.SAVE and not saves_draft(stored))
        action = replace(action, staged=item.aside if stored.is_swap else "")
        action = replace(
            action, image=item.image, twin=item.twin, old_node=item.home if transfer.is_of_old_copy else ""
        )
    elif step in RESTORES:
        # With `--as` or `--stack`, the snapshot is of another volume than the one that is written. An UNDO's never is.
        other = transfer.volume if transfer.as_name else item.source
        source = other if other and step is TransferStep.RESTORE else volume
        read_all = step is not TransferStep.FIRST_RESTORE
        action = restic.Restore(volume, job.snapshot, source, read_all=read_all, labels=dict(item.labels))
    elif step is TransferStep.STAGE:
        action = restic.Restore(incoming_name(item), job.snapshot, item.source or volume, read_all=True, no_cache=True)
    elif step is TransferStep.READ:
        action = restic.Read(job.snapshot, size_bytes=item.size_bytes)
    elif step in READ_BACKS:
        action = _read_back(stored, job, item)
    elif step is TransferStep.KEEP:
        action = restic.Confirm(volume, job.snapshot, SnapshotKind.REPLACED)
    elif step is TransferStep.CONFIRM:
        is_manual = not transfer.due_s  # also the backup that a move leaves, which must replace no scheduled one
        action = restic.Confirm(volume, job.snapshot, manual_on=utc_day(transfer.created_s) if is_manual else "")
    elif step is TransferStep.MEASURE:
        action = restic.Measure(volume, is_expected=job.place is not None)
    else:
        action = _WITHOUT_VOLUME.get(step, restic.Discard(volume))
    return action
