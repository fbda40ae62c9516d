"""Recognises backups from the future, which a wrong clock has dated.

For example, a node's clock is a year ahead during one backup. That backup then looks like the newest for a whole year,
so each restore would take its stale data, and `keep: {last: 1}` would keep nothing else.

skep cannot just ignore it, because the present clock may be the wrong one. So a restore asks for `--at`, and retention
keeps both that backup and the ones that it would keep without it.
"""

from collections.abc import Iterable, Sequence

from skep.model.errors import RefusedError
from skep.model.formats.durations import time_text
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import Snapshot
from skep.planner.volume_backups.reports import ID_SHOWN

SKEW_S = 300.0
"""How far a node's clock may be ahead of the server's before its backups count as from the future."""


def is_future(time_s: float, now_s: float) -> bool:
    """Whether a wall time is later than the usual difference between clocks explains."""
    return time_s > now_s + SKEW_S


def age_s(time_s: float, now_s: float) -> float | None:
    """The age of a backup that a server has dated. None if that date has not come, since any age may then be true."""
    return now_s - time_s if time_s <= now_s else None


def last_past_s(times_s: Iterable[float], now_s: float) -> float:
    """The latest of these wall times that is not in the future, or 0."""
    return max((time_s for time_s in times_s if not is_future(time_s, now_s)), default=0.0)


def future_text(subject: str, time_s: float, now_s: float) -> str:
    """Say that a backup of `subject`, such as `stack shop`, is from the future."""
    return (
        f"a backup of {subject} is dated {time_text(time_s)}, but it is now {time_text(now_s)}. One of the two clocks "
        "is wrong, so skep cannot tell which backup is the newest"
    )


def future_refusal(subject: str, backups: Sequence[BackupSet | Snapshot], now_s: float, listing: str) -> RefusedError:
    """The refusal of a restore whose newest backup is from the future. `listing` is the command that lists them all."""
    by_time = sorted(backups, key=lambda backup: backup.time_s)
    past = [backup for backup in by_time if not is_future(backup.time_s, now_s)]
    choice = f"Add --at {by_time[-1].id[:ID_SHOWN]} for that one"
    if past:
        choice += f", or --at {past[-1].id[:ID_SHOWN]} for the one of {time_text(past[-1].time_s)}"
    return RefusedError(f"{future_text(subject, by_time[-1].time_s, now_s)}. {choice}. `{listing}` lists them all")
