"""The work that a node's host does for a backup `while: frozen`. `planner/backups/freezes.py` explains it."""

from dataclasses import dataclass
from enum import StrEnum

from skep.model.app_jobs import scratch_name

FREEZE_MAX_S = 10
"""The longest freeze. A dependant whose health check calls the frozen service survives this, but not 30 s."""


class FreezeAction(StrEnum):
    """The actions of one attempt in their order, and the clean-up after the last attempt."""

    WATCH = "watch"
    """Remove earlier staged copies of the volumes, and begin to notice changes."""
    FREEZE = "freeze"
    """Freeze the writers of the volumes that have changed since, stage a copy of each, and thaw."""
    COMPARE = "compare"
    """Check that the staged copies are still as they were at the freeze."""
    CLEAN = "clean"
    """Remove the staged copies, and all other files of the backup."""


@dataclass(frozen=True, slots=True)
class FreezeOrder:
    """The request for one action on one host. A host carries out each action of an attempt only once.

    owner: the backup's unique ID, of letters and digits.
    attempt: counts from 1.
    stages_all: a freeze also stages the volumes that have not changed.
    """

    action: FreezeAction
    owner: str
    attempt: int
    volumes: tuple[str, ...]
    stages_all: bool = False


class FreezeState(StrEnum):
    """The state of an action."""

    RUNNING = "running"
    UNREACHABLE = "unreachable"
    """The host does not respond, so the state is unknown."""
    DONE = "done"
    DISTURBED = "disturbed"
    """The attempt does not count, and another one may succeed."""
    FAILED = "failed"
    """Another attempt would fail too."""


@dataclass(frozen=True, slots=True)
class FreezeReport:
    """The state of an action, and `why` it has not succeeded.

    staged: the volumes that a freeze has staged. The others did not change between the watch and the thaw.
    frozen_s: how long the writers were frozen.
    """

    state: FreezeState
    why: str = ""
    staged: tuple[str, ...] = ()
    frozen_s: float = 0.0


def staged_name(owner: str, volume: str) -> str:
    """The name of the scratch volume with the staged copy of a volume. It shares files with the live volume."""
    return scratch_name(owner, volume)
