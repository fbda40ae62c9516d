"""Derives the problems of backups and repositories.

A *problem* is a fault that skep shows to users, with its cause and advice. A *setback* is the record of a chore's
failures in a row. `upkeep.py` explains the chores.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile

from skep.model import suggest
from skep.model.backup_policy import BackupPolicy, CoveredVolume, full_name
from skep.model.formats.durations import time_text
from skep.model.restic.restic import Cause, JobFailure, Outcome, Pruned
from skep.model.restic.upkeep import Chore, Setback, UpkeepRecord
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind
from skep.model.suggest import SiteKind
from skep.model.views.overview import Attention, ProblemView, RootFault, Suspect
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRecord, TransferState, wait_command
from skep.planner.explain.object_problems import listing
from skep.planner.explain.reasons import advice_for
from skep.planner.overdue import Recurrence, overdue_s
from skep.planner.schedules import LATE_MAX_S
from skep.planner.volume_backups.clocks import is_future, last_past_s
from skep.planner.volume_backups.freezes import NO_IMPLIED_STOP, is_implied
from skep.planner.volume_backups.reports import noun_and_name, subject_of
from skep.planner.volume_backups.upkeep import DAY_S, Covered, UpkeepTask, declared_by, is_held, retry_s, title_of

# The kinds of these problems.
VOLUME = "volume"
REPOSITORY = "repository"

SHOWN_S = DAY_S
"""How long a failure is a problem if no policy asks for a success, and the services were not harmed."""

LOCKED_S = 3600.0
"""A lock is a problem after this long. It may be another cluster's, and a stale one is removed after 30 minutes."""


def suspects_of(failed: Transfer | StackTransfer) -> tuple[Suspect, ...]:
    """The faults that would explain a failed backup or drill."""
    nodes = [part.node_id for part in failed.parts] if isinstance(failed, StackTransfer) else [failed.source_id]
    if failed.cause is Cause.DISK_FULL:
        return tuple(Suspect(RootFault.DISK_FULL, f"{failed.cluster}/{node}") for node in sorted({*nodes}))
    return _repository_suspects(failed.repository, failed.cause)


def _repository_suspects(name: str, cause: Cause | None) -> tuple[Suspect, ...]:
    is_closed = cause in (Cause.UNREACHABLE, Cause.READ_FAILED, Cause.WRONG_PASSWORD, Cause.READ_ONLY)
    return (Suspect(RootFault.CLOSED_REPOSITORY, name),) if is_closed else ()


def restore_problems(active: Sequence[Transfer | StackTransfer]) -> list[ProblemView]:
    """A problem for each running restore. The restore of a stack stands for that of its volumes."""
    whole = (transfer for transfer in active if isinstance(transfer, StackTransfer) or not transfer.stack)
    return [_restoring(transfer) for transfer in whole if _is_restore(transfer)]


def restored_volumes(active: Sequence[Transfer | StackTransfer]) -> set[str]:
    """The volumes whose data these transfers are restoring. A copy under another name does not count."""
    volumes: set[str] = set()
    for restore in filter(_is_restore, active):
        if isinstance(restore, StackTransfer):
            volumes.update(part.volume for part in restore.parts)
        elif not restore.as_name:
            volumes.update(restore.volumes)
    return volumes


def _is_restore(transfer: Transfer | StackTransfer) -> bool:
    return transfer.kind in (TransferKind.RESTORE, StackTransferKind.RESTORE)


def _restoring(restore: Transfer | StackTransfer) -> ProblemView:
    noun, name = noun_and_name(restore)
    subject = full_name(restore.cluster, name) if noun == VOLUME else name
    return ProblemView(
        id=f"{noun}/{subject}/Restoring",
        attention=Attention.UNDER_WAY,
        kind=noun,
        subject=subject,
        name=name,
        reason="Restoring",
        cause=f"a restore from {restore.repository} is running",
        cluster=restore.cluster,
        error=restore.error,
        since_s=restore.created_s,
        next=restore.message,
        command=wait_command(noun, name, restore.kind),
        services=restore.services,
    )


# --- Volumes


def volume_problems(
    record: TransferRecord, policy: BackupPolicy | None, since_s: float, now_s: float
) -> list[ProblemView]:
    """The problems of one volume. `since_s` is when it got its schedule."""
    found = (_damage(record) or _failed_change(record, now_s), _backup_problem(record, policy, since_s, now_s))
    return [problem for problem in found if problem]


def _on_volume(record: TransferRecord, topic: str, reason: str, cause: str, advice: str) -> ProblemView:
    """Build a volume's problem. Problems with the same `topic` have the same ID, so one replaces the other."""
    cluster = record.cluster
    volume = record.volume
    return ProblemView(
        id=f"{VOLUME}/{full_name(cluster, volume)}/{topic}",
        attention=Attention.NEEDS_YOU,
        kind=VOLUME,
        subject=full_name(cluster, volume),
        name=volume,
        reason=reason,
        cause=cause,
        cluster=cluster,
        advice=advice,
        command=f"skep volume history {volume}",
    )


def _damage(record: TransferRecord) -> ProblemView | None:
    if not record.damage:
        return None
    cause = "a restore has left it incomplete, so its services stay stopped"
    problem = _on_volume(record, "Change", "VolumeDamaged", cause, "Complete the restore, or undo it.")
    return replace(problem, error=record.damage)


def _failed_change(record: TransferRecord, now_s: float) -> ProblemView | None:
    """The problem of the last move or restore, if it has failed. A user may have started it without waiting."""
    changes = [*filter(_is_settled_change, record.transfers)]
    unanswered = (
        change
        for index, change in enumerate(changes)
        if change.state is TransferState.FAILED and not any(_answers(later, change) for later in changes[:index])
    )
    last = next(unanswered, None)
    if last is None or last.stack or not _is_recent(last, now_s):
        return None
    what = f"move to node {last.target}" if last.kind is TransferKind.MOVE and last.target else last.kind
    advice = f"Fix the cause, and repeat the {last.kind}. This problem ends with its success, or after a day."
    problem = _on_volume(record, "Change", f"{last.kind.capitalize()}Failed", f"its {what} failed", advice)
    return replace(problem, error=last.error, since_s=last.ended_s)


def _is_settled_change(transfer: Transfer) -> bool:
    """Whether it is a move or restore that has ended. A cancel settles only a move, whose data is where it was."""
    if transfer.kind is TransferKind.BACKUP or transfer.is_active:
        return False
    return transfer.kind is TransferKind.MOVE or transfer.state is not TransferState.CANCELLED


def _answers(later: Transfer, failed: Transfer) -> bool:
    """Whether a later change takes a failed one's place. Neither a move nor a copy brings a restore's data back."""
    if later.as_name:
        return bool(failed.as_name)
    return later.kind is TransferKind.RESTORE or failed.kind is TransferKind.MOVE


def _is_recent(transfer: Transfer, now_s: float) -> bool:
    return abs(now_s - transfer.ended_s) < SHOWN_S


def _backup_problem(
    record: TransferRecord, policy: BackupPolicy | None, since_s: float, now_s: float
) -> ProblemView | None:
    """The problem of a failed or an overdue backup. A failure explains why one is overdue, so it comes first."""
    good = record.last_good
    failures = failed_backups(record)
    last = f"the last good one is from {time_text(taken_s(good))}" if good else "it has no good one"
    advice = (
        f"Fix the cause. The next good backup ends this problem. To take one: `skep volume backup {record.volume}`."
    )
    if failures and failures[0].freeze_fault and is_implied(failures[0].due_s, policy):
        advice = f"{NO_IMPLIED_STOP}. {advice}"
    if failures and (policy or _is_recent(failures[0], now_s)):
        problem = _on_volume(record, "Backup", "BackupFailed", f"its last backup failed; {last}", advice)
        return replace(
            problem, error=failures[0].error, since_s=failures[-1].ended_s, suspects=suspects_of(failures[0])
        )
    if policy and policy.schedule and now_s >= (late_s := overdue_s(_recurrence(record, policy, since_s, now_s))):
        passed = (
            newest for newest in record.transfers[:1] if newest.state in (TransferState.MISSED, TransferState.SKIPPED)
        )
        problem = _on_volume(record, "Backup", "BackupOverdue", f"its backup is overdue; {last}", advice)
        return replace(problem, error=next((newest.error or newest.message for newest in passed), ""), since_s=late_s)
    return None


def failed_backups(record: TransferRecord) -> list[Transfer]:
    """The backups that have failed since the last good one, newest first, without those of its whole stack."""
    good = record.last_good or record.lost_backup
    transfers = record.transfers
    if good and any(transfer.id == good.id for transfer in transfers):
        transfers = tuple(takewhile(lambda transfer: transfer.id != good.id, transfers))
    elif good:  # the good snapshot is from a move of several volumes, which is stored with the first of them
        transfers = tuple(transfer for transfer in transfers if transfer.created_s > good.created_s)
    return [backup for backup in filter(_is_own_backup, transfers) if backup.state is TransferState.FAILED]


def _is_own_backup(transfer: Transfer) -> bool:
    """Whether it backs up the volume's live copy, without its stack."""
    return transfer.kind is TransferKind.BACKUP and not (transfer.stack or transfer.is_of_old_copy)


def _recurrence(record: TransferRecord, policy: BackupPolicy, since_s: float, now_s: float) -> Recurrence:
    """The facts from which it follows when the volume's next backup is overdue."""
    last = record.last_good or record.lost_backup
    last_s = taken_s(last) if last else 0.0
    if is_future(last_s, now_s):  # it must not put the alert off, so the backup before it counts
        earlier = filter(_is_own_backup, record.transfers)
        last_s = last_past_s([taken_s(good) for good in earlier if good.state is TransferState.SUCCEEDED], now_s)
    base_s = max(since_s, record.excused_s, last_s)
    missed = tuple((due.due_s, due.ended_s) for due in record.transfers if due.state is TransferState.MISSED)
    is_catching_up = record.active is not None and record.active.kind is not TransferKind.RESTORE
    return Recurrence(policy.schedule, policy.timezone, base_s, missed, LATE_MAX_S if is_catching_up else 0.0)


def taken_s(backup: Transfer) -> float:
    """The wall time of a backup's data. Its node's clock may be wrong, so it is kept within the backup's times."""
    return min(backup.ended_s, max(backup.created_s, backup.snapshot_s))


# --- Repositories


def repository_problems(record: UpkeepRecord, site: SiteKind = SiteKind.PLAIN) -> list[ProblemView]:
    """The problems of a repository's upkeep: one for the checks, and one for retention and pruning together."""
    if record.is_damaged:
        return [_damaged(record)]
    setbacks = [setback for setback in record.setbacks if _is_worth_reporting(record, setback)]
    problems = []
    if checks := [setback for setback in setbacks if setback.chore is Chore.CHECK]:
        problems.append(_on_repository(record, "Check", "CheckFailed", "skep cannot check it", checks[0]))
    if others := [setback for setback in setbacks if setback.chore is not Chore.CHECK]:
        volumes = listing(sorted({setback.subject.rpartition("/")[2] for setback in others if setback.subject}))
        cause = f"skep cannot remove the old backups of {volumes}" if volumes else "skep cannot delete its unused data"
        first = min(others, key=lambda setback: setback.since_s)
        problems.append(_on_repository(record, "Retention", "RetentionFailed", cause, first))
    return [replace(problem, advice=advice_for(problem.reason, site, name=record.name)) for problem in problems]


def _is_worth_reporting(record: UpkeepRecord, setback: Setback) -> bool:
    """False for a lock that may still go away, and for a missing repository whose loss is a problem already."""
    if setback.cause is Cause.LOCKED:
        return setback.at_s - setback.since_s >= LOCKED_S
    return not (record.losses and setback.cause is Cause.NO_REPOSITORY)


def _on_repository(record: UpkeepRecord, topic: str, reason: str, cause: str, setback: Setback | None) -> ProblemView:
    """Build the problem of a repository whose upkeep skep retries by itself."""
    return ProblemView(
        id=f"{REPOSITORY}/{record.name}/{topic}",
        attention=Attention.UNDER_WAY,
        kind=REPOSITORY,
        subject=record.name,
        name=record.name,
        reason=reason,
        cause=cause,
        error=setback.message if setback else "",
        since_s=setback.since_s if setback else 0.0,
        next="skep retries",
        next_at_s=retry_s(setback) if setback else 0.0,
        suspects=_repository_suspects(record.name, setback.cause if setback else None),
        command=f"skep logs {REPOSITORY}/{record.name}",
    )


def _damaged(record: UpkeepRecord) -> ProblemView:
    cause = "it is damaged, so old and new backups may be unreadable"
    return replace(
        _on_repository(record, "Check", "RepositoryDamaged", cause, record.setback(Chore.CHECK)),
        attention=Attention.NEEDS_YOU,
        next="skep checks all its data",
        advice="Run `restic check --read-data`, and follow its advice. skep removes no backups until a check passes.",
    )


def lock_problems(active: Sequence[Transfer | StackTransfer]) -> list[ProblemView]:
    """A problem for each repository whose lock keeps any of these transfers waiting."""
    problems = []
    for name in sorted({transfer.repository for transfer in active if transfer.lock}):
        waiting = [transfer for transfer in active if transfer.lock and transfer.repository == name]
        has_restore = any(transfer.kind is TransferKind.RESTORE for transfer in waiting)
        advice = "Wait for the lock's holder, or remove its lock if it is dead."
        if has_restore:
            advice += " A restore with --no-save needs no lock, and cannot be undone."
        noun, subject = noun_and_name(waiting[0])
        problem = ProblemView(
            id=f"{REPOSITORY}/{name}/Lock",
            attention=Attention.NEEDS_YOU if has_restore else Attention.UNDER_WAY,
            kind=REPOSITORY,
            subject=name,
            name=name,
            reason="RepositoryLocked",
            cause=f"its lock blocks {listing(sorted({*map(subject_of, waiting)}))}",
            error=waiting[0].lock,
            next="skep retries",
            advice=advice,
            command=wait_command(noun, subject, waiting[0].kind),
        )
        problems.append(problem)
    return problems


def loss_problems(
    record: UpkeepRecord, volumes: Sequence[str], now_s: float, stacks: Sequence[str] = ()
) -> list[ProblemView]:
    """The problem of a repository that was emptied or replaced, if it was.

    `volumes` and `stacks` have a policy with this repository, and no backup since its loss. The problem lasts as long
    as there are any, and at least a day.
    """
    since_s = max((loss.at_s for loss in record.losses.values()), default=None)
    if since_s is None or not (volumes or stacks or abs(now_s - since_s) < SHOWN_S):
        return []
    cause = f"it was found emptied or replaced at {time_text(since_s)}, so its earlier backups are gone"
    advice = "Check its storage for a rule that deletes files, or a missing mount. Backups go on in a new repository. "
    lost = {"volume": volumes, "stack": stacks}
    ways = [f"Run `skep {noun} backup` for {listing(sorted(names))}." for noun, names in lost.items() if names]
    advice += " ".join(ways) or "This problem ends after a day."
    problem = _needing_you(record, "Loss", "RepositoryLost", cause, advice)
    return [replace(problem, since_s=since_s)]


def block_problems(record: UpkeepRecord, covered: Sequence[Covered], site: SiteKind) -> list[ProblemView]:
    """The problem of the volumes and stacks whose retention waits for a deploy, if any does."""
    if not (held := [subject for subject in covered if is_held(record, subject)]):
        return []
    titles = sorted(map(title_of, held))
    owners = sorted({*map(declared_by, held)})
    cause = (
        f"the retention of {listing(titles)} waits for a deploy, because skep's restored state may have an old `keep`"
    )
    advice = advice_for("RetentionHeld", site, owners=listing(owners), deploy=suggest.deploy(site))
    return [_needing_you(record, "Hold", "RetentionHeld", cause, advice)]


def _needing_you(record: UpkeepRecord, topic: str, reason: str, cause: str, advice: str) -> ProblemView:
    problem = _on_repository(record, topic, reason, cause, None)
    return replace(problem, attention=Attention.NEEDS_YOU, next="", advice=advice, command="skep volume ls")


def upkeep_event(task: UpkeepTask, outcome: Outcome) -> tuple[str, str] | None:
    """The reason and message of the event for a task's outcome. A retention has its own for what it forgets."""
    covered = task.uses[0].covered
    noun = "volume " if isinstance(covered, CoveredVolume) else ""
    what = f"the retention of {noun}{title_of(covered)}" if task.subject else f"the {task.chore}"
    if isinstance(outcome, JobFailure):
        return "CheckFailed" if task.chore is Chore.CHECK else "RetentionFailed", f"{what} failed: {outcome.message}"
    if isinstance(outcome, Pruned):
        return "Pruned", "unused data was deleted" if outcome.has_deleted else "the prune found nothing to delete"
    return ("Checked", "the check found no errors") if task.chore is Chore.CHECK else None
