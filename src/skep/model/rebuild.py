"""A rebuild brings the data of an installation's stacks back to a new Swarm, before their services start."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from skep.model.backup_sets import BackupSet
from skep.model.state import ServiceImage


@dataclass(frozen=True, slots=True)
class Fill:
    """One restore of a rebuild, which the deploy of `stack` starts.

    id: of the set `backup`, or else of a single volume's snapshot.
    time_s: the wall time of that backup.
    nodes: for each volume, the ID of the node that gets it.
    """

    stack: str
    repository: str
    id: str
    time_s: float
    backup: BackupSet | None = None
    nodes: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Rebuild:
    """The stored choices of an unfinished rebuild. `images` has the digests that the sets have recorded, by stack."""

    fills: tuple[Fill, ...] = ()
    images: Mapping[str, tuple[ServiceImage, ...]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class RebuildView:
    """The plan of a rebuild, as lines for users: the `restores`, the `gaps` that will not come back, and `notes`."""

    restores: tuple[str, ...] = ()
    gaps: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
