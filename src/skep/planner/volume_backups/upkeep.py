"""Decides when a repository gets its upkeep, which has several *chores*. All times are wall times.

Retention forgets the backups that a policy's `keep` no longer covers. A prune then deletes their data, and a check
verifies the repository. `job_keys.py` has the last chore. The first two cannot be undone, so they are careful:

- Nothing is deleted from a damaged repository.
- Retention runs only after a good backup, so a new `keep` leaves time to correct it.
- Frequent backups would cut that time short. The retention after them, a *thinning*, forgets no other backup.
- A store that was restored from a backup may have an old `keep`. That is *held* until a user deploys it again.
"""

import hashlib
import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from skep.model.backup_policy import CoveredVolume, full_name
from skep.model.formats.timetable import next_due_s
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import (
    Cause,
    Check,
    JobFailure,
    ListKeys,
    ListSets,
    ListSnapshots,
    Order,
    Outcome,
    Prune,
    Repository,
)
from skep.model.restic.upkeep import Chore, DeclaredKeep, Setback, UpkeepRecord
from skep.model.spec import Key, Kind
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind, StoredStackTransfers
from skep.model.volume_backups.transfers import StoredTransfers, Transfer, TransferKind
from skep.planner.schedules import CORRECTION_S
from skep.planner.volume_backups import job_keys
from skep.planner.volume_backups.clocks import is_future
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volume_backups.repository_health import address_of

DAY_S = 86_400.0

THIN_EVERY_S = 3600.0
"""The least time between two thinnings of a stack's frequent backups. Each costs three jobs."""

PRUNE_EVERY_S = DAY_S
"""The least time between two prunes. A prune rewrites data, and locks the repository meanwhile."""

# The pause after a failed chore doubles from the first to the second of these.
RETRY_FIRST_S = 60.0
RETRY_MAX_S = 3600.0

REREAD_MAX_S = 7 * DAY_S
"""The longest pause after a check or prune whose downloads have failed. The first is a day."""

LIMITS_S = {Chore.RETAIN: 3600.0, Chore.THIN: 3600.0, Chore.PRUNE: DAY_S, Chore.CHECK: DAY_S}
"""After this time a job is stopped, and has failed."""

Covered = CoveredVolume | CoveredStack
"""A volume or stack that has a backup policy."""


def title_of(covered: Covered) -> str:
    """Name a volume or stack in a message: `shop_data`, or `stack shop`."""
    return f"stack {covered.name}" if isinstance(covered, CoveredStack) else covered.volume


def subject_of(covered: Covered) -> str:
    """The key of a volume or stack in an `UpkeepRecord`."""
    return full_name(covered.cluster, title_of(covered))


def declared_by(covered: Covered) -> str:
    """The key of the stack or workload that has the policy."""
    return str(Key(Kind.STACK, covered.name)) if isinstance(covered, CoveredStack) else covered.owner


def node_of(backup: Transfer | StackTransfer) -> str:
    """The ID of a node that has reached the backup's repository."""
    if isinstance(backup, StackTransfer):
        return next((part.node_id for part in backup.parts), "")
    return backup.target_id or backup.source_id


@dataclass(frozen=True, slots=True)
class RepositoryUse:
    """A volume or stack whose policy names the repository. `good` is its last good backup, which went there.

    A stack's frequent backups are a second use.
    """

    covered: Covered
    good: Transfer | StackTransfer

    @property
    def retention(self) -> Chore:
        """The chore that forgets its old backups."""
        return Chore.THIN if isinstance(self.good, StackTransfer) and self.good.is_frequent else Chore.RETAIN


@dataclass(frozen=True, slots=True)
class UpkeepTask:
    """A chore that is due at `due_s`.

    uses: the volumes and stacks that it serves, the last backed up first. A retention serves only one.
    reads_all: a check reads all data. Only such a check can end damage.
    """

    chore: Chore
    uses: tuple[RepositoryUse, ...]
    due_s: float
    reads_all: bool = False

    @property
    def subject(self) -> str:
        """The `subject_of` the volume or stack of a retention, or "" for a chore of the whole repository."""
        return subject_of(self.uses[0].covered) if self.chore in (Chore.RETAIN, Chore.THIN) else ""


def next_task(
    repository: Repository, record: UpkeepRecord, uses: Sequence[RepositoryUse], now_s: float
) -> UpkeepTask | None:
    """The task to do now, or else the next one. Retention comes before the prune that frees its data."""
    retried = (_delayed(task, record, now_s) for task in _tasks(repository, record, uses, now_s))
    return min(retried, key=lambda task: max(task.due_s, now_s), default=None)


def _tasks(
    repository: Repository, record: UpkeepRecord, uses: Sequence[RepositoryUse], now_s: float
) -> Iterator[UpkeepTask]:
    """All tasks that are due or will be. Of those that are due, the first is done first."""
    if not uses:
        return
    all_uses = tuple(sorted(uses, key=lambda use: -use.good.ended_s))
    if record.is_damaged:
        # Nothing is deleted from a damaged repository. Only a check ends that, so it runs even without a schedule.
        yield UpkeepTask(Chore.CHECK, all_uses, now_s, reads_all=True)
        return
    owed = [use for use in uses if _owes_retention(record, use) and not is_held(record, use.covered)]
    must_check_first = record.needs_check and bool(repository.check)  # a restored store may have forgotten damage
    if not must_check_first:
        yield from (UpkeepTask(use.retention, (use,), now_s) for use in owed)
        if record.has_garbage:
            yield UpkeepTask(Chore.PRUNE, all_uses, _past(record.pruned_s, now_s) + PRUNE_EVERY_S)
    elif owed:
        yield UpkeepTask(Chore.CHECK, all_uses, now_s)
    if repository.check:
        due_s = next_due_s(repository.check, "", _past(record.checked_s, now_s))
        yield UpkeepTask(Chore.CHECK, all_uses, due_s or math.inf)
    key_task = UpkeepTask(Chore.KEY, all_uses, now_s)
    if (key_due_s := job_keys.due_s(repository, known_id(repository, record, key_task), now_s)) is not None:
        yield replace(key_task, due_s=key_due_s)


def known_id(repository: Repository, record: UpkeepRecord, task: UpkeepTask) -> str:
    """restic's ID of the repository that a task reaches from a Swarm, or "" if no job has told it."""
    return record.ids.get(address_of(repository, task.uses[0].covered.cluster, "", is_plain=False), "")


def _owes_retention(record: UpkeepRecord, use: RepositoryUse) -> bool:
    """Whether a retention is due for the volume or stack: once after each backup, and again after a failure."""
    good = use.good
    subject = subject_of(use.covered)
    is_backup = good.kind is not StackTransferKind.RESTORE
    # A new `keep` waits for the next backup, so that there is time to correct it.
    is_after_change = good.ended_s >= use.covered.changed_s
    if use.retention is Chore.THIN:
        is_new = abs(good.ended_s - record.thinned_s.get(subject, 0.0)) >= THIN_EVERY_S
    else:
        is_new = record.retained.get(subject) != good.id
    has_new_backup = is_backup and is_after_change and is_new
    has_failed = record.setback(use.retention, subject) is not None
    return _has_retention(use.covered) and (has_new_backup or has_failed)


def _has_retention(covered: Covered) -> bool:
    """Whether any of its snapshots are ever forgotten. Even without `keep`, a stack leaves parts that no seal names."""
    return isinstance(covered, CoveredStack) or covered.policy.keep is not None


def _delayed(task: UpkeepTask, record: UpkeepRecord, now_s: float) -> UpkeepTask:
    """Put a task off until its retry, if it has failed before."""
    setback = record.setback(task.chore, task.subject)
    if setback is None:
        return task
    return replace(task, due_s=retry_s(replace(setback, at_s=_past(setback.at_s, now_s))))


def retry_s(setback: Setback) -> float:
    """When a failed chore is repeated. After damage, a check reads all data, so it waits longer.

    A check or prune may have used up a provider's daily cap on downloads by itself. Quick retries would do so again
    on each day, and the provider would then refuse backups and restores too.
    """
    if setback.cause is Cause.DAMAGED:
        return setback.at_s + DAY_S
    factor = 2.0 ** min(setback.count - 1, 10)
    if setback.cause is Cause.READ_FAILED and setback.chore in (Chore.CHECK, Chore.PRUNE):
        return setback.at_s + min(REREAD_MAX_S, DAY_S * factor)
    return setback.at_s + min(RETRY_MAX_S, RETRY_FIRST_S * factor)


def _past(time_s: float, now_s: float) -> float:
    """A stored time, or 0 if it is far in the future. A clock that was ahead must not suspend the upkeep."""
    return 0.0 if time_s > now_s + CORRECTION_S else time_s


def orders(repository: Repository, record: UpkeepRecord, task: UpkeepTask) -> list[list[Order]]:
    """The jobs of a task. Each is a list: its order, and then the substitutes for a node that takes no job."""
    covered = task.uses[0].covered
    action = _action(repository, task)

    def order_on(cluster: str, node: str) -> Order:
        # The same job gets the same name, so that a new leader finds it.
        facts = (record.name, record.checked_s, record.jobs, node, action)
        name = f"skep-upkeep-{task.chore}-{hashlib.sha256(repr(facts).encode()).hexdigest()[:12]}"
        return Order(name, cluster, node, repository.name, action, f"upkeep-{repository.name}", tests_password=True)

    # The node of a last backup is known to reach the repository.
    places = list(dict.fromkeys((use.covered.cluster, node_of(use.good)) for use in task.uses))
    # Run a job in each place: a folder repository may differ on each node, and a retention on a plain Engine covers
    # only that Engine's backups.
    if repository.folder or isinstance(action, ListSnapshots):
        return [[order_on(*place)] for place in places]
    return [[order_on(*places[0]), order_on(covered.cluster, "")]]


def _action(repository: Repository, task: UpkeepTask) -> ListSnapshots | ListSets | ListKeys | Prune | Check:
    """The action of a task's job. A retention begins with a listing, from which skep chooses what to forget."""
    covered = task.uses[0].covered
    if task.subject:
        return ListSets(covered.name) if isinstance(covered, CoveredStack) else ListSnapshots(covered.volume)
    if task.chore is Chore.CHECK:
        return Check(100 if task.reads_all else repository.check_percent)
    return ListKeys() if task.chore is Chore.KEY else Prune()


def suits_another_node(outcome: Outcome) -> bool:
    """Whether a job has failed because of its node."""
    return isinstance(outcome, JobFailure) and outcome.cause in (Cause.NODE_DOWN, Cause.NOT_STARTED)


def with_outcome(record: UpkeepRecord, task: UpkeepTask, outcome: Outcome, now_s: float) -> UpkeepRecord:
    """The record with the outcome of a task."""
    before = record.setback(task.chore, task.subject)
    others = tuple(setback for setback in record.setbacks if setback is not before)
    record = replace(record, setbacks=others, jobs=record.jobs + 1)
    if isinstance(outcome, JobFailure):
        since_s = before.since_s if before else now_s
        count = before.count + 1 if before else 1
        keep = task.uses[0].covered.policy.keep if task.subject else None
        setback = Setback(task.chore, task.subject, outcome.cause, outcome.message, since_s, now_s, count, keep)
        is_damaged = record.is_damaged or (task.chore is Chore.CHECK and outcome.cause is Cause.DAMAGED)
        return replace(record, setbacks=(*record.setbacks, setback), is_damaged=is_damaged)
    if task.chore is Chore.RETAIN:
        return replace(record, retained={**record.retained, task.subject: task.uses[0].good.id}, has_garbage=True)
    if task.chore is Chore.THIN:
        thinned_s = {**record.thinned_s, task.subject: task.uses[0].good.ended_s}
        return replace(record, thinned_s=thinned_s, has_garbage=True)
    if task.chore is Chore.PRUNE:
        return replace(record, pruned_s=now_s, has_garbage=False)
    return replace(record, checked_s=now_s, is_damaged=record.is_damaged and not task.reads_all, needs_check=False)


def without_obsolete(repository: Repository, record: UpkeepRecord, covered: Sequence[Covered]) -> UpkeepRecord:
    """Forget the chores that neither the settings nor these policies ask for any longer."""
    keeps = {subject_of(owner): owner.policy.keep for owner in covered if _has_retention(owner)}

    # A failed retention is forgotten when `keep` changes. Its retry would apply the new rule before the next backup.
    wanted = {(chore, subject, keep) for subject, keep in keeps.items() for chore in (Chore.RETAIN, Chore.THIN)}
    wanted.add((Chore.PRUNE, "", None))
    if repository.check or record.is_damaged:
        wanted.add((Chore.CHECK, "", None))
    setbacks = (setback for setback in record.setbacks if (setback.chore, setback.subject, setback.keep) in wanted)
    retained = {subject: id for subject, id in record.retained.items() if subject in keeps}
    thinned_s = {subject: time_s for subject, time_s in record.thinned_s.items() if subject in keeps}
    return replace(record, retained=retained, thinned_s=thinned_s, setbacks=tuple(setbacks))


# --- After a restore of the store


def has_gone_back(
    record: UpkeepRecord,
    covered: CoveredVolume,
    documents: Sequence[StoredTransfers],
    backups_s: Sequence[float],
    now_s: float,
) -> bool:
    """Whether the store has gone back in time: the repository has a later backup of the volume that it does not know.

    `documents` are those of the volume's cluster, and `backups_s` are the times of the volume's backups in the
    repository. A backup that has failed may have been confirmed all the same, so each stored draft counts as known.
    A backup from the future proves nothing: it would hold the retention anew after each backup.
    """
    good = next((document.last_good for document in documents if document.volume == covered.volume), None)
    transfers = (stored for document in documents for stored in document.transfers)
    copies = (stored for stored in transfers if stored.transfer.kind is not TransferKind.RESTORE)
    known = {item.snapshot_s for stored in copies for item in stored.items}
    since_s = max(record.restored_s, good.snapshot_s if good else covered.changed_s)
    return any(time_s > since_s and time_s not in known for time_s in backups_s if not is_future(time_s, now_s))


def has_unknown_sets(
    record: UpkeepRecord, covered: CoveredStack, document: StoredStackTransfers, sets: Sequence[BackupSet], now_s: float
) -> bool:
    """Whether the repository has a later backup of the stack that the store does not know, as in `has_gone_back`."""
    good = document.last_good
    known = {stored.transfer.set_id for stored in document.transfers}
    since_s = max(record.restored_s, good.ended_s if good else covered.changed_s)
    past = (backup for backup in sets if not is_future(backup.time_s, now_s))
    return any(backup.time_s > since_s and backup.id not in known for backup in past)


def restored(record: UpkeepRecord, keeps: Sequence[DeclaredKeep], now_s: float) -> UpkeepRecord:
    """Hold the `keeps` of a store that has gone back in time, and ask for a check before anything is deleted."""
    checks = tuple(setback for setback in record.setbacks if setback.chore is Chore.CHECK)
    return replace(
        record, restored_keeps=tuple(dict.fromkeys(keeps)), restored_s=now_s, needs_check=True, setbacks=checks
    )


def confirmed(record: UpkeepRecord, keeps: Sequence[DeclaredKeep]) -> UpkeepRecord:
    """End the hold on the `keeps` that a user has deployed.

    An old rule that the deploy replaces stays held, because the deploy may fail and leave that rule in force.
    """
    return replace(record, restored_keeps=tuple(keep for keep in record.restored_keeps if keep not in keeps))


def is_held(record: UpkeepRecord, covered: Covered) -> bool:
    """Whether the retention of a volume or stack waits for a deploy, because its `keep` comes from a restored store."""
    keep = covered.policy.keep
    volume = covered.volume if isinstance(covered, CoveredVolume) else ""
    return keep is not None and DeclaredKeep(declared_by(covered), volume, keep) in record.restored_keeps
