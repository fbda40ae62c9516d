"""A rebuild brings the data of an installation's stacks back to a new Swarm, before their services start."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from skep.model.backup_sets import BackupSet
from skep.model.state import ServiceImage


@dataclass(frozen=True, slots=True)
class Fill:
    """One restore, which the deploy of `stack` starts. `nodes` has the ID of each volume's target.

    id: of the set `backup`, or else of a single volume's snapshot.
    """

    stack: str
    repository: str
    id: str
    time_s: float
    backup: BackupSet | None = None
    nodes: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Rebuild:
    """The choices of an unfinished rebuild. `images` are the recorded ones, by stack."""

    fills: tuple[Fill, ...] = ()
    images: Mapping[str, tuple[ServiceImage, ...]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class RebuildView:
    """Lines for users: the `restores`, the `gaps` that will not come back, and `notes`."""

    restores: tuple[str, ...] = ()
    gaps: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
