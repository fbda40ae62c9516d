"""Makes a user choose the backup to restore, if backups are frequent and the restore would replace live data.

A restore usually takes the newest backup. But with `every: 15m`, a table that was dropped at 10:00 is already missing
from that backup when somebody notices it at 10:40. The restore would succeed, and bring nothing back. So skep refuses
it, and lists the recent backups, each with its `--at`.

This rule does not apply if the target has no data, as after the loss of a host. Nor does it apply to the fill of a
sandbox.
"""

from collections.abc import Iterable, Sequence

from skep.model.backup_policy import BackupPolicy, StackPolicy
from skep.model.errors import RefusedError
from skep.model.formats.durations import age_limit_text, time_text
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import Snapshot
from skep.model.volume_backups.transfers import TransferItem
from skep.planner.volume_backups.reports import ID_SHOWN

CHOICES_SHOWN = 8
"""The number of backups that a refusal lists: two hours of `every: 15m`."""


def needs_choice(policy: BackupPolicy | None, items: Iterable[TransferItem]) -> bool:
    """Whether a restore into these measured items needs `--at`. `policy` is that which has taken the backups."""
    is_frequent = isinstance(policy, StackPolicy) and bool(policy.every_s)
    return is_frequent and any(item.must_save for item in items)


def choice_refusal(
    subject: str, backups: Iterable[BackupSet | Snapshot], now_s: float, listing: str, notes: Sequence[str] = ()
) -> RefusedError:
    """The refusal that lists the newest backups of `subject`. `listing` is the command that lists them all."""
    newest = sorted(backups, key=lambda backup: -backup.time_s)[:CHOICES_SHOWN]
    lines = [f"{subject} has frequent backups, so the newest may already hold the accident. Add one of these:"]
    for backup in newest:
        age = age_limit_text(now_s - backup.time_s)
        lines.append(f"--at {backup.id[:ID_SHOWN]} for {time_text(backup.time_s)}, {age} ago")
    lines.append(f"--at also takes a time, or an age such as 3h. `{listing}` lists all backups")
    return RefusedError("\n".join((*lines, *notes)))
