"""A rebuild brings the data of an installation's stacks back to a new Swarm, before their services start."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from skep.model.builds.stack_records import NamedRecord
from skep.model.restic.backup_sets import BackupSet
from skep.model.spec import StackSpec
from skep.model.state import ServiceImage

RebuildImages = Literal["set", "folder"]
"""Whose images and services a rebuild starts: those that ran at the backup, or those of the stack files."""


@dataclass(frozen=True, slots=True)
class RebuildRequest:
    """A request to choose the backups for the `due` ones among all `stacks` of the folder.

    empty: the volumes that get none.
    at_s: backups after this wall time do not count, unless it is 0.
    any_version: a database's files need not suit its image.
    images: None leaves the choice to each stack's defaults.
    blocked: the stacks that the client cannot start. With None, one blocked stack refuses the whole request.
    """

    stacks: Sequence[StackSpec]
    due: Collection[str]
    empty: Collection[str] = ()
    at_s: float = 0.0
    any_version: bool = False
    images: RebuildImages | None = None
    blocked: Collection[str] | None = None


@dataclass(frozen=True, slots=True)
class Fill:
    """One restore of a rebuild, which the deploy of `stack` starts.

    id: of `backup`, which may combine a set with newer dumps, or else of a single volume's snapshot.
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
    """The stored choices of an unfinished rebuild.

    images: by stack, the digests that its set has recorded for the tags that it starts.
    ran: by stack, all `images` of its set. A repeated request no longer reads a set that is restored.
    choices: by stack, whose images the last request has chosen.
    """

    fills: tuple[Fill, ...] = ()
    images: Mapping[str, tuple[ServiceImage, ...]] = field(default_factory=dict)
    ran: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    choices: Mapping[str, RebuildImages] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class RebuildView:
    """The plan of a rebuild, as lines for users: the `restores`, the `gaps` that will not come back, and `notes`.

    `ran` has the stacks to deploy with only these services and images, and `differences` describes that.
    `lackingBuilds` are on no node and in no repository. The `blocked` stacks must not be deployed, for these reasons.
    `withoutBuilds` says for each stack that needs such builds how to choose an older backup that does not.
    """

    restores: tuple[str, ...] = ()
    gaps: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    ran: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    differences: tuple[str, ...] = ()
    lacking_builds: tuple[str, ...] = ()
    blocked: Mapping[str, str] = field(default_factory=dict)
    without_builds: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class RebuildBuildsView:
    """The `builds` that the stacks ran last, for a folder that records none. `lines` describe them for users.

    The `blocked` stacks must not be deployed, for these reasons.
    """

    builds: tuple[NamedRecord, ...] = ()
    lines: tuple[str, ...] = ()
    blocked: Mapping[str, str] = field(default_factory=dict)
