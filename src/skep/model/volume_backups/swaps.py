"""The work that a node's host does for a restore that swaps volumes. `planner/volume_backups/swaps.py` explains it."""

from dataclasses import dataclass
from enum import StrEnum

ASIDE_PREFIX = "skep-replaced-"
"""The start of an aside's name. The ID of its restore follows, and then the name of the volume."""

INCOMING_PREFIX = "skep-incoming-"
"""The start of the name of a volume into which a snapshot is restored for a swap."""


class SwapAction(StrEnum):
    """The actions of a host. Each can be repeated, and goes on from where a power cut has left it."""

    CHECK = "check"
    """Fail unless the folders of the volumes can be renamed. It changes nothing."""
    PREPARE = "prepare"
    """Check again, create the asides, and flush the new data to the disk."""
    SWAP = "swap"
    """Move the data of each volume to its aside, and the new data into its place."""
    SWAP_BACK = "swap-back"
    """Return the old data to each volume, and refuse any later swap."""
    CLEAN = "clean"
    """Refuse any later swap, and remove all but the old data that may not go."""


@dataclass(frozen=True, slots=True)
class SwappedVolume:
    """A volume, the one that has its new data, and the *aside* that gets its old data.

    may_discard: a clean-up deletes the old data too.
    """

    name: str
    source: str
    aside: str
    may_discard: bool = False


class SwapState(StrEnum):
    """The result of an action."""

    DONE = "done"
    PENDING = "pending"
    """The host or its Docker is busy, or does not respond. The action may have been carried out in part."""
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class SwapReport:
    """The result of an action, and `why` it is not done. `kept` are the volumes whose old data a clean-up has left."""

    state: SwapState
    why: str = ""
    kept: tuple[str, ...] = ()
