"""Decides when the *frequent* backups of `every` run. `controller/automation/frequent_backups.py` starts them.

Unlike a schedule, `every` has no fixed times that could be missed. The next backup is due one interval after the start
of the stack's last one. For example, two stacks with `every: 15m` share a node, and the second has to wait from 10:00
to 10:02. Its next backup is then due at 10:17, so the two do not meet again.

A frequent backup *gives way* to other work, such as a deploy: it ends as skipped, and is due again a minute later. All
times are wall times.
"""

from collections.abc import Collection, Iterable

from skep.model.formats.durations import duration_text
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind, StackTransferRecord
from skep.model.volume_backups.transfers import StoredTransfer, TransferState, TransferStep, VolumesPlan
from skep.planner.stack_backups.dumps_only import why_stopping
from skep.planner.volume_backups.long_freezes import cause_text, remedy_text

RESUME_S = 60.0
"""The pause after a backup has given way, in which the other work can begin."""

BLOCKED_S = 60.0
"""How long a backup waits for its database, or for a job that uses its files. Other stacks wait for its node."""

REFREEZE_S = 3 * 3600.0
"""How long backups save only their dumps after a freeze was too long. Each new attempt uploads a draft in vain."""

BRIEF_S = 300.0
"""A backup that has run for longer is not expected to end soon."""


def due_s(record: StackTransferRecord, every_s: float, now_s: float) -> float:
    """When the next frequent backup is due. Backups from the future do not count: a clock was ahead."""
    backups = (one for one in record.transfers if one.kind is StackTransferKind.BACKUP and one.created_s <= now_s)
    for backup in backups:
        if has_given_way(backup):
            return backup.ended_s + RESUME_S if backup.ended_s <= now_s else now_s
        if backup.is_frequent or backup.is_complete:
            return backup.created_s + every_s
    return 0.0


def has_given_way(backup: StackTransfer) -> bool:
    """Whether other work has ended a frequent backup. One that had nothing to save has an error, or no parts."""
    return backup.is_frequent and backup.state is TransferState.SKIPPED and bool(backup.parts) and not backup.error


def will_end_soon(active: Iterable[StackTransfer], now_s: float) -> bool:
    """Whether these transfers are only frequent backups that have just begun."""
    return all(transfer.is_frequent and now_s - transfer.created_s < BRIEF_S for transfer in active)


def why_blocked(files: StoredTransfer, now_s: float) -> str:
    """Why a frequent backup no longer waits for the jobs that use its files, or ""."""
    is_waiting = files.is_frequent and files.transfer.step is TransferStep.WAIT and not files.awaits_dumps
    if is_waiting and now_s - max(files.since_s, files.dumped_s) >= BLOCKED_S:
        return f"a job used the files for more than {duration_text(BLOCKED_S)}"
    return ""


def why_without_files(plan: VolumesPlan, earlier: Iterable[StoredTransfer], now_s: float) -> str:
    """Why a frequent backup leaves the planned files out, or "". `earlier` are the transfers of the stack's files.

    A stack without a dump tries each freeze, because it would save nothing at all in a pause.
    """
    files = [item for item in plan.items if not item.is_dump]
    # Even if no writer runs now, the stop would hold back a service or job that starts meanwhile.
    writers = [f"any writer of {item.volume}" for item in files if item.is_stopped]
    if writers or not any(item.is_dump for item in plan.items):
        return why_stopping(writers)
    return _why_not_frozen(earlier, [item.volume for item in files if item.is_frozen], now_s)


def _why_not_frozen(earlier: Iterable[StoredTransfer], frozen: Collection[str], now_s: float) -> str:
    """Why a frequent backup does not try to freeze these volumes, or "". One long freeze may be due to a burst."""
    last_two = sorted((stored.transfer for stored in earlier), key=lambda files: files.created_s)[-2:]
    freezes = [files.long_freeze for files in last_two if files.long_freeze and files.long_freeze.volume in frozen]
    if not freezes[1:] or abs(now_s - last_two[-1].ended_s) >= REFREEZE_S:
        return ""
    return f"{cause_text(freezes[-1])}. {remedy_text(freezes[-1])}"


def last_fruitful(record: StackTransferRecord) -> StackTransfer | None:
    """The newest frequent backup that has saved anything, unless its repository is lost."""
    ended = (backup for backup in record.transfers if backup.is_frequent and not backup.is_active)
    fruitful = (backup for backup in ended if backup.is_complete or backup.dumps_only)
    return None if record.lost_backup else next(fruitful, None)


def last_ordinary_good(record: StackTransferRecord) -> StackTransfer | None:
    """The stack's `last_good`, as if it had no frequent backups."""
    if not (record.last_good and record.last_good.is_frequent):
        return record.last_good
    return next((one for one in record.ordinary if one.kind is StackTransferKind.BACKUP and one.is_complete), None)


def is_worth_an_event(transfer: StackTransfer, record: StackTransferRecord) -> bool:
    """False for a frequent backup, unless it was cancelled, or is the first in a row to fail."""
    if not transfer.is_frequent or transfer.state is TransferState.CANCELLED:
        return True
    earlier = (other.state for other in record.transfers if other.is_frequent and other.id != transfer.id)
    return transfer.state is TransferState.FAILED and next(earlier, None) is not TransferState.FAILED
