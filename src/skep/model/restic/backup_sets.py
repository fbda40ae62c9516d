"""Sets: the backups of whole stacks, as a repository holds them.

A set's *parts* are snapshots, each of a volume's files or of a dump. A last tiny snapshot, the *seal*, names the parts
and makes them count. `planner/volume_backups/restic_tags.py` has the format.

A dump is complete in itself. So the dumps of a backup without a seal can still restore their databases.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from hashlib import sha256

from skep.model import suggest


class SetReason(StrEnum):
    """Why a set, or the backup of a single volume, was taken."""

    SCHEDULE = "schedule"
    MANUAL = "manual"
    RELEASE = "release"
    FREQUENT = "frequent"


@dataclass(frozen=True, slots=True)
class SetName:
    """Tells a set from all others. `id` comes from `new_set_id`."""

    stack: str
    id: str


@dataclass(frozen=True, slots=True)
class BackupRef:
    """One backup of a stack, with or without a seal. `time_s` is the wall time at which it began."""

    id: str
    time_s: float


@dataclass(frozen=True, slots=True)
class Part:
    """The snapshot of a volume on the node with the name `node`.

    dumped_by: the full name of the service whose dump it holds, or empty if it holds the volume's files.
    volume_bytes: beside a dump, the size of the volume itself, or 0 if that is unknown.
    recipe: skep's own commands that made the dump, such as `postgres/1`. Empty for files, and for a user's `dump`.
    image: that which has written a database's files. A listing takes it from the snapshot, not from the seal.
    twin: the official image of that image's real version, if the snapshot records one.
    mount: where its stack mounted the volume, such as `db:/var/lib/mysql`. Empty in older sets.
    source: the volume's name in the snapshot, if a restore into another stack has renamed it. No seal has it.
    uploaded_bytes: what all its passes have added to the repository, after compression. None in older sets.
    taken: the backup that has saved it, if it is in a combined one: see `planner/stack_backups/newest.py`.
    """

    volume: str
    snapshot: str
    node: str = ""
    size_bytes: int = 0
    dumped_by: str = ""
    volume_bytes: int = 0
    recipe: str = ""
    mount: str = ""
    source: str = ""
    image: str = ""
    twin: str = ""
    uploaded_bytes: int | None = None
    taken: BackupRef | None = None

    @property
    def is_dump(self) -> bool:
        return bool(self.dumped_by)


@dataclass(frozen=True, slots=True)
class BackupSet:
    """A set as its seal describes it. `time_s` is the wall time at which its backup began.

    revision: of the stack, when it was backed up.
    images: by a service's full name, the image that it ran, as `name:tag@digest` if it had a digest.
    is_test_data: staging or a preview has made its data.

    A listing adds the other fields. `cluster` and `origin` are as in a `Snapshot`.
    seals: the IDs of its seals. A repeated job leaves a second one.
    missing: the volumes whose parts are no longer in the repository.
    is_readable: false if this version of skep does not understand the seal. It then has no parts.
    into: the stack that a restore is to fill from it, if that is another than its own.
    dumps_only: it has no seal, and its parts are the dumps that describe themselves. It is no backup of the stack.
    selected: the short names of the services to which a restore from it is limited, if any.
    older: the choices to offer if its data cannot be used, newest first. Only a rebuild and a lost host have them.
    """

    id: str
    stack: str
    time_s: float
    parts: tuple[Part, ...] = ()
    reason: SetReason = SetReason.MANUAL
    revision: int = 0
    images: Mapping[str, str] = field(default_factory=dict)
    cluster: str = ""
    origin: str = ""
    seals: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    is_readable: bool = True
    into: str = ""
    dumps_only: bool = False
    selected: tuple[str, ...] = ()
    older: tuple[BackupRef, ...] = ()
    is_test_data: bool = False

    @property
    def name(self) -> SetName:
        return SetName(self.stack, self.id)

    @property
    def ref(self) -> BackupRef:
        return BackupRef(self.id, self.time_s)

    def source_of(self, part: Part) -> BackupRef:
        """The backup that has saved one of its parts."""
        return part.taken or self.ref

    @property
    def oldest_s(self) -> float:
        """The time of its oldest part."""
        return min((self.source_of(part).time_s for part in self.parts), default=self.time_s)

    def rows_s(self, filled: Collection[str]) -> float:
        """The time of its oldest dump among these volumes, or its own time if they have none."""
        dumps = (part for part in self.parts if part.is_dump and part.volume in filled)
        return min((self.source_of(part).time_s for part in dumps), default=self.time_s)

    def restore_command(self, at: str) -> str:
        """The command that restores the set of this stack that `at` names."""
        services = self.selected or (self.dumped_services if self.dumps_only else ())
        return suggest.restore_stack(
            self.into or self.stack, services, source_stack=self.stack if self.into else "", at=at
        )

    @property
    def dumped_services(self) -> tuple[str, ...]:
        """The short names of the services whose dumps it holds."""
        return tuple(part.dumped_by.removeprefix(f"{self.stack}_") for part in self.parts if part.is_dump)

    @property
    def is_whole(self) -> bool:
        """Whether it can be restored."""
        return self.is_readable and not self.missing

    @property
    def size_bytes(self) -> int:
        return sum(part.size_bytes for part in self.parts)

    @property
    def uploaded_bytes(self) -> int | None:
        """The bytes that its parts have added to the repository, or None unless each of them tells."""
        known = [part.uploaded_bytes for part in self.parts if part.uploaded_bytes is not None]
        return sum(known) if len(known) == len(self.parts) else None

    @property
    def fault(self) -> str:
        """Why it cannot be restored, or ""."""
        if not self.is_readable:
            return "a newer version of skep has written it, or its tags were changed"
        return f"the repository has lost its snapshot of {' and '.join(self.missing)}" if self.missing else ""


def new_set_id(cluster: str, stack: str, transfer_id: str, created_s: float) -> str:
    """The ID of a backup's set. A transfer's ID alone may come again, after skep's state has gone back."""
    return sha256(repr((cluster, stack, transfer_id, created_s)).encode()).hexdigest()[:16]
