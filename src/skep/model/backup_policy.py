"""Where, when and how a volume or a stack is backed up. A policy enters no request and no fingerprint."""

import math
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from hashlib import sha256
from typing import Final, Literal, Self

STOP_DEADLINE_S = 600.0
"""The default limit on the stop of a volume's services for a backup or move."""

KEPT_MAX = 100_000
"""The most snapshots that one rule of `keep` may ask for. Hourly ones then reach back eleven years."""

# The limits of a stack's `every`.
EVERY_MIN_S = 300.0
EVERY_MAX_S = 12 * 3600.0

MANUAL_DAYS = 7
"""A backup that a user has asked for stays at least this long, whatever `keep` says."""

While = Literal["frozen", "stopped", "running"]
"""The state of a volume's writers during the copy that is kept."""

BeforeRelease = bool | Literal["auto", "without-stop"]
"""Whether a deploy that changes an image first takes a set: always, never, or only if that set stops no service.

With `auto` it always saves the dumps, and takes the whole set if that stops nothing and should be quick.
"""

AUTO: Final = "auto"
WITHOUT_STOP: Final = "without-stop"


@dataclass(frozen=True, slots=True)
class Keep:
    """The snapshots that stay, as in `restic forget`: the `last` ones, and the newest of so many hours, days and so on.

    Periods without a snapshot do not count. A snapshot stays if any rule keeps it.
    """

    last: int = 0
    hourly: int = 0
    daily: int = 0
    weekly: int = 0
    monthly: int = 0
    yearly: int = 0


USUAL_KEEP = Keep(daily=7, weekly=4)


def usual_schedule(name: str) -> str:
    """The nightly schedule of a stack or volume whose policy writes none."""
    return f"{_minute_of(name)} 3 * * *"


def usual_drill(stack: str) -> str:
    """The weekly schedule of drills for a policy that writes none."""
    return f"{_minute_of(stack)} 5 * * 0"


def _minute_of(name: str) -> int:
    """Spread names over an hour. This must never change: each stack's policy would then differ from its stored one."""
    return int.from_bytes(sha256(name.encode(errors="replace")).digest()[:4], "big") % 60


@dataclass(frozen=True, slots=True)
class BackupPolicy:
    """The backups of a volume, which go `to` a repository of the settings.

    schedule: if empty, only a command starts a backup. An empty `timezone` is UTC.
    keep: None keeps every snapshot.
    stop_deadline_s: the writers start again after this time, and the backup fails.
    no_schedule: the file says `schedule: false`. Otherwise admission gives a stack's policies the usual schedule.
    implied_since_s: the wall time at which admission has done so, or 0.
    """

    to: str
    schedule: str = ""
    timezone: str = ""
    keep: Keep | None = None
    while_: While = "stopped"
    stop_deadline_s: float = STOP_DEADLINE_S
    no_schedule: bool = False
    implied_since_s: float = 0.0

    @property
    def has_implied_schedule(self) -> bool:
        """Whether no file has written its schedule. Its backups then stop no service, and push no others out."""
        return bool(self.implied_since_s)

    @property
    def written_until_s(self) -> float:
        """The wall time from which no scheduled backup is known to be of a written schedule. Infinite with one."""
        return math.inf if self.schedule and not self.has_implied_schedule else self.implied_since_s

    def as_written(self) -> Self:
        """The policy without an implied schedule."""
        return replace(self, schedule="", implied_since_s=0.0) if self.has_implied_schedule else self


@dataclass(frozen=True, slots=True)
class StackPolicy(BackupPolicy):
    """The backups of a stack as one set. `while_` is the default of its volumes.

    drill: the schedule of its drills, in `timezone`. If empty, only a command starts one.
    every_s: the interval of its *frequent* backups, which come beside the scheduled ones. 0 stands for none.
    implied_keep: no file has written `keep`, so it comes from `every`.
    no_drill: the file says `drill: false`.
    implied: no file has written the policy. Admission has given it to a stack with data.
    """

    before_release: BeforeRelease = False
    drill: str = ""
    every_s: float = 0.0
    implied_keep: bool = False
    no_drill: bool = False
    implied: bool = False


@dataclass(frozen=True, slots=True)
class CoveredVolume:
    """A volume with a policy. `changed_s` is the wall time of the current revision of its workload.

    owner: the key of the stack or workload that declares the policy.
    """

    cluster: str
    volume: str
    policy: BackupPolicy
    changed_s: float = 0.0
    owner: str = ""

    @property
    def name(self) -> str:
        return full_name(self.cluster, self.volume)


def utc_day(time_s: float) -> str:
    """The UTC date of a wall time, such as `2026-01-02`."""
    return datetime.fromtimestamp(time_s, UTC).date().isoformat()


def full_name(cluster: str, volume: str) -> str:
    """A volume's name among all clusters."""
    return f"{cluster}/{volume}"
