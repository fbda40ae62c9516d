"""Decides which backups `keep` covers, and which backups of a single volume are forgotten.

`restic forget` cannot decide, because it takes the newest backup of each period for the best one. For example, the
scheduled backup of 03:00 is good. At 11:00 a user damages the data, and takes a backup by hand before the repair. With
`keep: {daily: 7}`, restic would keep the damaged backup for that day, and forget the good one.

So skep applies `keep` to several groups of backups, such as all of them and only the scheduled ones, and keeps each
backup that any group selects. In the example, both stay. A backup from the future likewise takes no other's place.
"""

import math
from collections.abc import Collection, Iterator, Sequence
from datetime import UTC, datetime
from typing import TypeVar

from skep.model.backup_policy import MANUAL_DAYS, Keep, utc_day
from skep.model.formats.durations import time_text
from skep.model.restic.backup_sets import BackupSet, SetReason
from skep.model.restic.restic import Listing, Snapshot, SnapshotKind
from skep.planner.volume_backups.clocks import is_future
from skep.planner.volume_backups.reports import ID_SHOWN

MANUAL_S = (MANUAL_DAYS + 1) * 86_400.0
"""How long a user's own backup stays, whatever `keep` says. A day more covers a backup that took long."""

NAMED_MAX = 10
"""The most backups that one event names. More get further events."""

_PERIODS = {"hourly": "%Y %j %H", "daily": "%Y %j", "weekly": "%G %V", "monthly": "%Y %m", "yearly": "%Y"}
_REASONS = {SetReason.SCHEDULE: "scheduled", SetReason.MANUAL: "by hand", SetReason.RELEASE: "before a release"}

_RANKS = (
    {*SetReason},
    {SetReason.SCHEDULE, SetReason.FREQUENT},
    {SetReason.SCHEDULE, SetReason.MANUAL, SetReason.RELEASE},
    {SetReason.SCHEDULE, SetReason.MANUAL},
    {SetReason.SCHEDULE},
)
"""The groups of backups to each of which `keep` applies."""

_Backup = TypeVar("_Backup", bound=BackupSet | Snapshot)


def covered_by(
    keep: Keep | None, newest_first: Sequence[_Backup], now_s: float, written_until_s: float = math.inf
) -> Iterator[_Backup]:
    """The backups that stay, perhaps with repeats. Without `keep`, these are all.

    The rules apply to each group of `_RANKS`, and once more without its backups from the future. So an unusual or
    frequent backup stays as long as any other, but takes no other's place.

    Unless a schedule is written, they also apply without the scheduled backups after `written_until_s`. A user with
    `keep: {last: 12}` and a backup by hand each month would otherwise lose that year within twelve nights. They apply
    without any scheduled backup too, since that time is forgotten with `schedule: false` or the stack's removal.
    """
    if keep is None or keep == Keep():
        yield from newest_first
        return
    for until_s in {0.0, written_until_s} if written_until_s < math.inf else ():
        asked_for = [one for one in newest_first if one.reason is not SetReason.SCHEDULE or one.time_s < until_s]
        yield from covered_by(keep, asked_for, now_s)
    for reasons in _RANKS:
        candidates = [backup for backup in newest_first if backup.reason in reasons]
        yield from _by_rules(candidates, keep)
        yield from _by_rules([backup for backup in candidates if not is_future(backup.time_s, now_s)], keep)
    for backup in newest_first:
        if backup.reason is SetReason.MANUAL and now_s - backup.time_s < MANUAL_S:
            yield backup


def _by_rules(newest_first: Sequence[_Backup], keep: Keep) -> Iterator[_Backup]:
    """The backups that `keep` selects: the last few, and the newest of each recent period.

    As in restic, a rule that is not used up also keeps the oldest.
    """
    yield from newest_first[: keep.last]
    for rule, form in _PERIODS.items():
        newest_of: dict[str, _Backup] = {}
        for backup in newest_first:
            newest_of.setdefault(f"{datetime.fromtimestamp(backup.time_s, UTC):{form}}", backup)
        yield from [*newest_of.values(), *newest_first[-1:]][: getattr(keep, rule)]


def surplus_backups(
    listing: Listing,
    cluster: str,
    volume: str,
    keep: Keep | None,
    spared: Collection[str],
    now_s: float,
    written_until_s: float = math.inf,
) -> list[str]:
    """The IDs of a volume's own backups to forget. Those of other clusters and Swarms stay, as do the `spared` IDs."""
    own = (cluster, listing.origin, volume, SnapshotKind.BACKUP)
    backups = [found for found in listing.snapshots if (found.cluster, found.origin, found.volume, found.kind) == own]
    newest_first = sorted(backups, key=lambda backup: backup.time_s)[::-1]
    kept = {*spared, *(backup.id for backup in covered_by(keep, newest_first, now_s, written_until_s))}
    # A snapshot's time is its node's, which may be far behind. The day of a user's request is the server's.
    kept |= {backup.id for backup in backups if backup.manual_on >= utc_day(now_s - MANUAL_S)}
    return [backup.id for backup in newest_first if backup.id not in kept]


# --- Reports


def listed_ids(listing: Listing) -> set[str]:
    """The IDs of all snapshots in a listing, with the seals of its sets."""
    return {snapshot.id for snapshot in listing.snapshots}.union(*(backup.seals for backup in listing.sets))


def backups_among(listing: Listing, ids: Collection[str]) -> list[BackupSet | Snapshot]:
    """The backups that end with these snapshots: sets by their seals, and a volume's own. Drafts are no backups."""
    sets = [backup for backup in listing.sets if all(seal in ids for seal in backup.seals)]
    singles = [found for found in listing.snapshots if found.kind is SnapshotKind.BACKUP and found.id in ids]
    return [*sets, *singles]


def forgotten_events(subject: str, repository: str, backups: Sequence[BackupSet | Snapshot]) -> list[tuple[str, str]]:
    """The reasons and messages of the events that name forgotten backups. `subject` is such as `stack shop`."""
    backups = [backup for backup in backups if backup.reason is not SetReason.FREQUENT]  # they would flood the log
    names = [f"{backup.id[:ID_SHOWN]} of {time_text(backup.time_s)} ({_REASONS[backup.reason]})" for backup in backups]
    events = []
    for start in range(0, len(names), NAMED_MAX):
        named = names[start : start + NAMED_MAX]
        noun = "backups" if named[1:] else "backup"
        message = f"`keep` of {subject} has removed from repository {repository} the {noun} {', '.join(named)}"
        events.append(("BackupForgotten", message))
    return events
