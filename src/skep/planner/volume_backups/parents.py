"""Decides when a frozen backup reads only the files that have changed, and takes the others from a *parent*.

For example, a volume has 50 GB of uploads, and ten are new. With last night's snapshot as its parent, restic reads
those ten. The parent is the snapshot of the volume's last frozen backup that has succeeded in this repository. restic
must not choose it, since the newest snapshot may be a draft, which was taken while the files were written.

restic takes a file from the parent if its inode, size and mtime are the same, and a program can write a file and keep
all three. So the volume's host must vouch for the parent at each watch: `system/ssh/records.sh` says how. The host can
miss such a write in rare cases, so one backup in each week reads every file.
"""

from dataclasses import replace

from skep.model.restic.restic import Cause
from skep.model.volume_backups.transfers import (
    Parent,
    StoredJob,
    StoredTransfer,
    TransferItem,
    TransferRecord,
    TransferStep,
)
from skep.planner.volume_backups.orders import owner_of

DAY_S = 86_400.0

FULL_READ_S = 6.5 * DAY_S
"""A full read is due this long after the last one. So it falls to the seventh night, even if that backup is early."""

DEFERRED_FULL_READ_S = 8 * DAY_S
"""The same for a backup that leaves the full read to the nightly one, in case that does not come."""

_LOST_PARENT = (Cause.OTHER, Cause.NO_SNAPSHOT, Cause.DAMAGED, Cause.INCOMPLETE)
"""The failures that a removed parent can cause. restic has no exit code for that, and its cache may hide the loss."""


def parent_for(
    record: TransferRecord, repository: str, node_id: str, now_s: float, *, defers_full_read: bool = False
) -> Parent | None:
    """The parent that a frozen backup would use now if its host vouches for it. None if it would read every file."""
    parent = _last_parent(record, repository, node_id)
    limit_s = DEFERRED_FULL_READ_S if defers_full_read else FULL_READ_S
    return parent if parent and 0 <= now_s - parent.full_read_s < limit_s else None


def _last_parent(record: TransferRecord, repository: str, node_id: str) -> Parent | None:
    return next((one for one in record.parents if (one.repository, one.node_id) == (repository, node_id)), None)


def with_parent(
    item: TransferItem, record: TransferRecord, repository: str, now_s: float, *, defers_full_read: bool = False
) -> TransferItem:
    """Give a frozen volume of a new backup its parent. A full read names it too, so that the host keeps its record."""
    if not item.is_frozen:
        return item
    usable = parent_for(record, repository, item.home_id, now_s, defers_full_read=defers_full_read)
    return replace(item, parent=_last_parent(record, repository, item.home_id), may_use_parent=usable is not None)


def may_have_lost_parent(job: StoredJob, cause: Cause) -> bool:
    """Whether a failed job is worth repeating without its parent, which retention or a person may have removed."""
    return bool(job.parent) and cause in _LOST_PARENT


def parents_after(stored: StoredTransfer, item: TransferItem, parents: tuple[Parent, ...]) -> tuple[Parent, ...]:
    """A volume's parents as of this state of a transfer. A restore or move ends them all, before its first write."""
    transfer = stored.transfer
    if item.fill:
        return ()
    has_succeeded = transfer.step is TransferStep.DONE and not stored.outcome
    if not (has_succeeded and item.is_watched):
        return parents
    used = item.used_parent
    full_read_s = used.full_read_s if used else transfer.created_s
    new = Parent(transfer.repository, item.home_id, item.snapshot, owner_of(stored), full_read_s, item.changed_bytes)
    return (*(other for other in parents if other.repository != transfer.repository), new)
