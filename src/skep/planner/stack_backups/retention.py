"""Decides which snapshots of a stack's sets are forgotten.

`planner/volume_backups/retention.py` says what `keep` covers.

A set consists of its parts, a snapshot for each volume, and of the *seal*, a snapshot that names them. They stay or go
together. Otherwise the database of one night could remain with the uploads of another, and no set could be restored.
Seals are forgotten first, so a retention that breaks off never leaves a seal that promises missing parts.

A dump without a seal stays at least until a newer set is whole. For example, the last set is of 03:00, and the backup
before a release at 11:00 has saved only a dump. That dump has the newest rows, so it stays even with `keep: {last: 1}`.
Frequent backups would pile such dumps up, so only their newest dump of each volume has this protection.
"""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from skep.model.backup_policy import Keep, StackPolicy
from skep.model.restic.backup_sets import BackupSet, SetReason
from skep.model.restic.restic import Listing, Snapshot
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind, StackTransferRecord
from skep.model.volume_backups.transfers import TransferState
from skep.planner.volume_backups.clocks import is_future
from skep.planner.volume_backups.retention import MANUAL_S, covered_by


@dataclass(frozen=True, slots=True)
class Retention:
    """The rules for a stack's snapshots.

    keep: without it, all sets stay. Only the parts of failed backups go, and the first passes: the drafts that a backup
        takes while the services still run.
    spared: the IDs of sets that stay, or of any of their parts.
    transfers: those that the stack's history still has.
    written_until_s: as in `BackupPolicy`.
    """

    cluster: str
    stack: str
    keep: Keep | None
    spared: Collection[str] = ()
    transfers: Sequence[StackTransfer] = ()
    written_until_s: float = math.inf


def needed_sets(before: StackTransferRecord, now: StackTransferRecord, policy: StackPolicy) -> set[str]:
    """The IDs of the sets that stay because of the stack's transfers. `before` is from before the listing.

    These are the sets of transfers that may have run during the listing, the last good one, and the last that a drill
    has proven. The proven set cannot wait for a drill to fail: `keep` would have forgotten it by then.
    """
    ended = {transfer.id for transfer in before.transfers if not transfer.is_active}
    drills = (transfer.state for transfer in now.transfers if transfer.kind is StackTransferKind.DRILL)
    verdict = next((state for state in drills if state in (TransferState.SUCCEEDED, TransferState.FAILED)), None)
    proof = now.last_proof if policy.drill or verdict is TransferState.FAILED else None
    recent = (transfer for transfer in now.transfers if transfer.id not in ended)
    return {id for transfer in (*recent, now.last_good, proof) if transfer for id in transfer.set_ids}


def snapshots_to_forget(listing: Listing, rules: Retention, now_s: float) -> list[str]:
    """The IDs of the snapshots to forget. Only those of this stack, cluster and Swarm are considered.

    Seals come first. So any prefix of the list is safe, and the next retention finds the rest.
    """
    own = rules.cluster, listing.origin, rules.stack
    sets = [backup for backup in listing.sets if (backup.cluster, backup.origin, backup.stack) == own]
    parts = [
        (part.part_of.id, part)
        for part in listing.snapshots
        if part.part_of and (part.cluster, part.origin, part.part_of.stack) == own
    ]
    sealed = {backup.id for backup in listing.sets}
    frequent_dumps = [backup for backup in listing.dumps if backup.reason is SetReason.FREQUENT]
    frequent_dumps = [backup for backup in frequent_dumps if (backup.cluster, backup.origin, backup.stack) == own]
    described = sealed | {backup.id for backup in frequent_dumps}
    sets += _unsealed({id: part for id, part in parts if id not in described}, rules)
    readable = sorted((backup for backup in reversed(sets) if backup.is_readable), key=lambda backup: -backup.time_s)
    kept = {backup.id for backup in _kept(readable, rules, now_s)}
    kept_parts = {part.snapshot for backup in readable if backup.id in kept for part in backup.parts}
    kept_parts |= _newest_dumps(listing.dumps, sets, now_s)
    kept_parts |= _covered_dumps(frequent_dumps, sets, rules, now_s)
    kept_parts.update(_dumps_to_load(listing.dumps, rules, now_s))
    # All snapshots of these sets stay, because no readable seal says which of them count.
    unsettled = {*rules.spared, *sealed} - {backup.id for backup in readable}
    unsettled |= kept & {backup.id for backup in readable if backup.missing}  # another pass may be all that is left
    surplus_seals = [seal for backup in readable if backup.id not in kept for seal in backup.seals]
    surplus_parts = [part.id for set_id, part in parts if part.id not in kept_parts and set_id not in unsettled]
    return surplus_seals + surplus_parts


def _newest_dumps(dumps: Sequence[BackupSet], sets: Sequence[BackupSet], now_s: float) -> set[str]:
    """The snapshots of the dumps that no whole set has followed. A set from the future may be older than they are."""
    times_s = (backup.time_s for backup in sets if backup.is_whole and not is_future(backup.time_s, now_s))
    last_s = max(times_s, default=0.0)
    newer = [backup for backup in dumps if backup.time_s >= last_s]
    ordinary = {part.snapshot for backup in newer if backup.reason is not SetReason.FREQUENT for part in backup.parts}
    past = (backup for backup in newer if not is_future(backup.time_s, now_s))
    newest = {(backup.origin, part.volume): part.snapshot for backup in past for part in backup.parts}
    return ordinary.union(newest.values())


def _covered_dumps(dumps: Sequence[BackupSet], sets: Sequence[BackupSet], rules: Retention, now_s: float) -> set[str]:
    """The snapshots of the frequent backups without a seal that stay. Newer whole sets take their place."""
    restorable = sorted((*dumps, *(backup for backup in sets if backup.is_whole)), key=lambda backup: -backup.time_s)
    return {part.snapshot for backup in _kept(restorable, rules, now_s) if backup.dumps_only for part in backup.parts}


def frequent_among(listing: Listing, ids: Sequence[str]) -> list[str]:
    """Those of these snapshots that a seal or a dump shows to be of frequent backups, in the same order."""
    backups = [backup for backup in (*listing.sets, *listing.dumps) if backup.reason is SetReason.FREQUENT]
    names = {backup.name for backup in backups}
    snapshots = {part.id for part in listing.snapshots if part.part_of in names}
    snapshots.update(seal for backup in backups for seal in backup.seals)
    return [id for id in ids if id in snapshots]


def _dumps_to_load(dumps: Sequence[BackupSet], rules: Retention, now_s: float) -> Iterator[str]:
    """The snapshots of the last dumps before each recent restore of an older set.

    After the loss of a node, only they have the newest rows: a set that follows the restore has the older data again.
    """
    own = [backup for backup in dumps if (backup.cluster, backup.stack) == (rules.cluster, rules.stack)]
    for restore in rules.transfers:
        if restore.kind is StackTransferKind.RESTORE and now_s - restore.created_s < MANUAL_S:
            skipped = (backup for backup in own if restore.set_s < backup.time_s <= restore.created_s)
            last_by_volume = {part.volume: part.snapshot for backup in skipped for part in backup.parts}
            yield from last_by_volume.values()


def _unsealed(parts: Mapping[str, Snapshot], rules: Retention) -> Iterator[BackupSet]:
    """Make a broken set of the parts without a seal, unless their backup is known not to have succeeded.

    A seal can be lost, and its parts may then be the only copy. A backup that has succeeded with only its dumps is
    treated alike, so `keep` covers it, and it takes no whole set's place. `parts` has one for each set ID.
    """
    backups = {transfer.set_id: transfer for transfer in rules.transfers if transfer.kind is StackTransferKind.BACKUP}
    for id, part in parts.items():
        if (known := backups.get(id)) is None:
            yield BackupSet(id, rules.stack, part.time_s, reason=SetReason.SCHEDULE, missing=(part.volume,))
        elif known.state is TransferState.SUCCEEDED:
            reason = SetReason.SCHEDULE if known.due_s or known.release or known.is_frequent else SetReason.MANUAL
            yield BackupSet(id, rules.stack, known.set_s, reason=reason, missing=(part.volume,))


def _kept(newest_first: Sequence[BackupSet], rules: Retention, now_s: float) -> Iterator[BackupSet]:
    """The sets that stay, perhaps with repeats.

    The rules apply to all sets, and again to the whole ones. So a broken set stays as long as any other would, but
    takes no other's place.
    """
    for group in (newest_first, [backup for backup in newest_first if backup.is_whole]):
        yield from covered_by(rules.keep, group, now_s, rules.written_until_s)
    for backup in newest_first:
        if any(id in rules.spared for id in (backup.id, *(part.snapshot for part in backup.parts))):
            yield backup
