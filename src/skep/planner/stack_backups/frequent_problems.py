"""Explains frequent backups that save nothing, or leave the files out: the last miss, and the problem of many."""

from dataclasses import replace

from skep.model.formats.durations import duration_text
from skep.model.spec import Kind
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind, StackTransferRecord
from skep.model.views.overview import Attention, ProblemView
from skep.model.volume_backups.transfers import TransferState
from skep.planner.stack_backups.frequent import has_given_way
from skep.planner.volume_backups.clocks import last_past_s
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volume_backups.problems import suspects_of

FREQUENT_OVERDUE = "FrequentBackupOverdue"
FILES_LEFT_OUT = "FilesLeftOut"

INTERVALS = 4
PATIENCE_MIN_S = 3600.0
"""A problem begins after so many INTERVALS without a success, but no sooner than this."""


def frequent_problems(record: StackTransferRecord, covered: CoveredStack, now_s: float) -> list[ProblemView]:
    """The problem of the stack's frequent backups, if they have one. Any other backup does their work too."""
    if not (covered.policy.every_s and record.frequent_since_s):
        return []
    patience_s = max(PATIENCE_MIN_S, INTERVALS * covered.policy.every_s)
    backups = (transfer for transfer in record.transfers if transfer.kind is StackTransferKind.BACKUP)
    good = [backup for backup in backups if backup.state is TransferState.SUCCEEDED]
    saved_s = max(record.frequent_since_s, last_past_s((one.ended_s for one in good), now_s))
    whole_s = max(record.frequent_since_s, last_past_s((one.ended_s for one in good if one.is_complete), now_s))
    if now_s < whole_s + patience_s:
        return []
    overdue = ProblemView(
        id=f"{Kind.STACK}/{record.stack}/FrequentBackup",
        attention=Attention.NEEDS_YOU,
        kind=Kind.STACK.value,
        subject=record.stack,
        name=record.stack,
        reason=FREQUENT_OVERDUE,
        cause=f"no frequent backup has succeeded for over {duration_text(patience_s)}",
        error=_why_overdue(record),
        since_s=saved_s + patience_s,
        cluster=covered.cluster,
        advice="Fix the cause. The next good backup ends this problem.",
        command=f"skep stack backups {record.stack}",
    )
    if now_s >= overdue.since_s:
        last = _last_attempt(record)
        return [replace(overdue, suspects=suspects_of(last) if last else ())]
    left_out = replace(
        overdue,
        id=f"{Kind.STACK}/{record.stack}/{FILES_LEFT_OUT}",
        attention=Attention.UNDER_WAY,
        reason=FILES_LEFT_OUT,
        cause=f"its frequent backups have left the files out for over {duration_text(patience_s)}",
        error=good[0].warning,
        since_s=whole_s + patience_s,
        advice="Until the cause is fixed, only the scheduled backup saves the files.",
    )
    return [left_out]


def last_miss(record: StackTransferRecord) -> str:
    """Why the last frequent backup has saved nothing, or only dumps. Empty if any backup has made up for that."""
    last = _last_attempt(record)
    if not (last and record.frequent_since_s):
        return ""
    since = record.transfers[: record.transfers.index(last) + 1]
    if any(backup.kind is StackTransferKind.BACKUP and backup.is_complete for backup in since):
        return ""
    return last.warning if last.state is TransferState.SUCCEEDED else last.error or last.message


def _last_attempt(record: StackTransferRecord) -> StackTransfer | None:
    ended = (backup for backup in record.transfers if backup.is_frequent and not backup.is_active)
    return next((backup for backup in ended if not has_given_way(backup)), None)


def _why_overdue(record: StackTransferRecord) -> str:
    last = _last_attempt(record)
    if last and last.state is not TransferState.SUCCEEDED:
        return last.error or last.message
    if record.active:
        return f"a {record.active.kind} of the stack is still running"
    return "they have had to wait for other work on the stack, its nodes or its repository"
