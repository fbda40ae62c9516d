"""The work that a node's host does for a backup `while: frozen`. `planner/volume_backups/freezes.py` explains it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from skep.model.app_jobs import scratch_name

FREEZE_MAX_S = 10
"""The longest freeze. A dependant whose health check calls the frozen service survives this, but not 30 s."""

FREQUENT_FREEZE_MAX_S = 2
"""The longest freeze of a frequent backup, which visitors meet all day."""


def freeze_max_s(*, is_frequent: bool) -> int:
    """The longest freeze of a backup."""
    return FREQUENT_FREEZE_MAX_S if is_frequent else FREEZE_MAX_S


def staging_max_s(*, is_frequent: bool) -> float:
    """The part of the longest freeze that staging may take. The thaw needs the rest."""
    return FREQUENT_FREEZE_MAX_S - 0.5 if is_frequent else FREEZE_MAX_S - 1


class FreezeAction(StrEnum):
    """The actions of one attempt in their order, and the clean-up after the last attempt."""

    WATCH = "watch"
    """Remove earlier staged copies of the volumes, begin to notice changes, and vouch for their parents."""
    FREEZE = "freeze"
    """Freeze the writers of the volumes that have changed since, stage a copy of each, and thaw."""
    COMPARE = "compare"
    """Check that the staged copies are still as they were at the freeze."""
    SETTLE = "settle"
    """In place of those two, once the writers have stopped: give each changed file a ctime that its draft lacks."""
    CLEAN = "clean"
    """Remove the staged copies, and all other files of the backup but its records."""


@dataclass(frozen=True, slots=True)
class FreezeOrder:
    """The request for one action on one host. A host carries out each action of an attempt only once.

    owner: the backup's unique ID, of letters and digits.
    attempt: counts from 1.
    stages_all: a freeze also stages the volumes that have not changed.
    parents: by volume, the owner of its parent. A watch drops the other records of that volume and `repository`.
    is_frequent: the freeze has the shorter limit, and the scans around it have a low priority.
    is_last: a spoiled attempt is not repeated, so a freeze copies whole volumes as far as they fit.
    """

    action: FreezeAction
    owner: str
    attempt: int
    volumes: tuple[str, ...]
    stages_all: bool = False
    is_frequent: bool = False
    is_last: bool = False
    repository: str = ""
    parents: Mapping[str, str] = field(default_factory=dict)


class FreezeState(StrEnum):
    """The state of an action."""

    RUNNING = "running"
    UNREACHABLE = "unreachable"
    """The host does not respond, so the state is unknown."""
    DONE = "done"
    DISTURBED = "disturbed"
    """The attempt does not count, and another one may succeed."""
    TIMED_OUT = "timed-out"
    """The host has ended a freeze at its limit, although the estimate had fitted."""
    FAILED = "failed"
    """Another attempt would fail too."""


@dataclass(frozen=True, slots=True)
class LongFreeze:
    """A host's estimate of a freeze that is too long for a frequent backup, and maybe for any.

    `volume` takes most of the `seconds`. It has `fileCount` files in `folderCount` folders.
    `copiedCount` of the files must be copied, and they have `copiedBytes`.
    `file` is the path in it of the largest file that has changed, and `sizeBytes` is the size of that.
    """

    seconds: float
    volume: str
    file: str = ""
    size_bytes: int = 0
    file_count: int = 0
    copied_bytes: int = 0
    folder_count: int = 0
    copied_count: int = 0


@dataclass(frozen=True, slots=True)
class FreezeReport:
    """The state of an action, and `why` it has not succeeded.

    staged: the volumes that a freeze has staged. The others did not change between the watch and the thaw.
    frozen_s: how long the writers were frozen.
    changed_bytes: by volume, the size of the files that differ from the parent, or in a stop from the draft.
        The host vouches for all other files. A volume that is missing needs a full read.
    busy: the volumes with a parent that have changed during the watch itself. The freeze will stage them.
    """

    state: FreezeState
    why: str = ""
    staged: tuple[str, ...] = ()
    frozen_s: float = 0.0
    long_freeze: LongFreeze | None = None
    changed_bytes: Mapping[str, int] = field(default_factory=dict)
    busy: tuple[str, ...] = ()


def staged_name(owner: str, volume: str) -> str:
    """The name of the scratch volume with the staged copy of a volume. It shares files with the live volume."""
    return scratch_name(owner, volume)
