"""The data that a container keeps outside its named volumes, and the fills that move such data into a volume.

A *find* is the data of one container. A *fill* copies the files of a service's containers into a new volume, before
the release that mounts it. `planner/unsaved/` decides about both.
"""

import math
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Literal

from skep.model.spec import WorkloadSpec
from skep.model.suggest import SiteKind

SQLITE_HEADER = b"SQLite format 3\0"

SQLITE_COMPANIONS = ("-wal", "-shm", "-journal")
"""The endings of the files that SQLite keeps beside a database."""

KEPT_PREFIX = "skep-kept-"
"""The start of a kept container's name. Swarm deletes a container by its name, so it misses a renamed one."""

NO_FILL = "none"
"""The choice of a user who wants a new volume to start empty."""

_BLOCK_BYTES = 4096


@dataclass(frozen=True, slots=True)
class ListedFile:
    """A regular file in a container."""

    path: str
    size_bytes: int
    modified_s: float
    is_sqlite: bool = False


@dataclass(frozen=True, slots=True)
class Listing:
    """The regular files at or below a path of a container."""

    files: tuple[ListedFile, ...] = ()
    is_whole: bool = True


@dataclass(frozen=True, slots=True)
class DataFolder:
    """A folder with data that would be deleted with its container, and the new mount that would keep it.

    kind: `files` stands for a whole anonymous volume, or for a folder that a fill has yet to copy.
    databases: the paths of its SQLite files, or that of a server's data.
    anonymous: the path of the anonymous volume that has it. Empty in the container's own layer.
    is_beside_code: it also has files of the image. A volume there would hide those of all later releases, so only
        the databases are copied, and to another `target`.
    others: the folders with other data that it includes, if it has databases.
    variables: the names of the service's variables that name those databases.
    """

    path: str
    kind: Literal["database", "uploads", "files"]
    databases: tuple[str, ...] = ()
    anonymous: str = ""
    is_beside_code: bool = False
    volume: str = ""
    target: str = ""
    others: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()

    @property
    def places(self) -> tuple[str, ...]:
        """The paths that `unsaved` would have to list."""
        return tuple(dict.fromkeys((*self.databases, *self.others))) or (self.path,)


class FindState(StrEnum):
    """The fate of a container with data."""

    RUNNING = "running"
    KEPT = "kept"
    """It has ended, and skep keeps it."""
    LOST = "lost"
    """It has ended, and is gone or left to Swarm."""


@dataclass(frozen=True, slots=True)
class Find:
    """The data that one container has outside its named volumes. Times are wall times.

    node: the name of the node `node_id`.
    site: the way in which its `stack` is deployed, which advice must fit.
    covered: the named volume that its anonymous volume is mounted inside, or "".
    is_given_up: a command that ends the container has been allowed to lose the data. This lifts no later guard.
        A kept container is then no longer needed.
    is_found: a search has found the data. Otherwise the find only stands for the source of a fill.
    is_kept_for_fill: only a fill has kept its container, which Swarm would have deleted in time.
    is_passed_over: the service has got a volume in its place, without this data.
    left_out: the paths of its first files that a fill has not copied, if the volume has got the others.
    is_outdated: its kept container has not been searched since it ended, so it may have more data.
    """

    service: str
    container: str
    node_id: str
    node: str
    folders: tuple[DataFolder, ...]
    stack: str = ""
    site: SiteKind = SiteKind.PLAIN
    covered: str = ""
    state: FindState = FindState.RUNNING
    is_given_up: bool = False
    is_found: bool = True
    is_kept_for_fill: bool = False
    is_passed_over: bool = False
    created_s: float = 0.0
    ended_s: float = 0.0
    left_out: tuple[str, ...] = ()
    is_outdated: bool = False

    @property
    def places(self) -> list[str]:
        return [place for folder in self.folders for place in folder.places]


@dataclass(frozen=True, slots=True)
class FillMount:
    """A service's new mount of a volume. `databases` are the SQLite files that move there from beside its code."""

    service: str
    target: str
    databases: tuple[str, ...] = ()


class FillState(StrEnum):
    """The steps of a fill, in order. Each is stored before its work begins."""

    DUE = "due"
    """It waits until a workload is about to mount the volume, and until a trial copy has succeeded."""
    STOPPING = "stopping"
    COPYING = "copying"
    FILLED = "filled"
    """The files are on the disk. The services stay stopped until they get the mount."""
    MOUNTED = "mounted"
    """The record stays, so that no rollback drops the mount."""


@dataclass(frozen=True, slots=True)
class Fill:
    """The fill of one volume.

    labels: those with which Swarm would create the volume.
    chosen: the ID of the container whose database it takes, if a user has had to choose.
    source_ids: the containers that had files when it stopped its services. It waits until it can read them all.
    unread_ids: the containers that its plan could not read, and has named. It waits for any other that it cannot read.
    node_ids: the nodes on which it has begun to write, after it has seen that the volume is empty there.
    error: why it cannot go on.
    is_cancelled: a user has given it up. An unfinished copy is removed.
    """

    volume: str
    mounts: tuple[FillMount, ...]
    labels: tuple[tuple[str, str], ...] = ()
    chosen: str = ""
    state: FillState = FillState.DUE
    source_ids: tuple[str, ...] = ()
    unread_ids: tuple[str, ...] = ()
    node_ids: tuple[str, ...] = ()
    error: str = ""
    is_cancelled: bool = False

    @property
    def services(self) -> set[str]:
        return {mount.service for mount in self.mounts}

    @property
    def has_files(self) -> bool:
        return self.state in (FillState.FILLED, FillState.MOUNTED)

    @property
    def is_open(self) -> bool:
        """Whether it has stopped its services, which must not start without the volume."""
        return self.state not in (FillState.DUE, FillState.MOUNTED) and not self.is_cancelled


@dataclass(frozen=True, slots=True)
class FillPart:
    """A folder of a container that a fill copies, without the `skipped` paths.

    is_database: it is an SQLite file.
    is_fragile: the container runs, and one late health check would end it. So only the start of the part is read.
    """

    container: str
    path: str
    skipped: tuple[str, ...] = ()
    is_database: bool = False
    is_fragile: bool = False


@dataclass(frozen=True, slots=True)
class FillSize:
    """The room that a copy takes on a disk. `files` counts all entries. An Engine writes the holes of files out."""

    size_bytes: int = 0
    files: int = 0

    def __add__(self, other: "FillSize") -> "FillSize":
        return FillSize(self.size_bytes + other.size_bytes, self.files + other.files)

    def with_file(self, size_bytes: int) -> "FillSize":
        """The size with one more entry, which takes whole blocks, and at least one."""
        blocks = max(1, math.ceil(size_bytes / _BLOCK_BYTES))
        return self + FillSize(blocks * _BLOCK_BYTES, 1)


@dataclass(frozen=True, slots=True)
class LeftOut:
    """A container's file that a fill has not copied, because the volume has something else in its place."""

    container: str
    path: str


@dataclass(frozen=True, slots=True)
class UnsavedRecord:
    """The stored finds and fills of one cluster."""

    finds: tuple[Find, ...] = ()
    fills: tuple[Fill, ...] = ()

    def fill_of(self, volume: str) -> Fill | None:
        return next((fill for fill in self.fills if fill.volume == volume), None)

    def with_fill(self, volume: str, fill: Fill | None) -> "UnsavedRecord":
        """The record with this fill of the volume, or with none."""
        others = (other for other in self.fills if other.volume != volume)
        return replace(self, fills=tuple(sorted((*others, *filter(None, [fill])), key=lambda other: other.volume)))


@dataclass(frozen=True, slots=True)
class Settlement:
    """What a command does to the unsaved data of a cluster.

    specs, fills: the workloads that it stores, and the fills of their new volumes.
    removed: the services that it deletes, with their kept containers.
    given_up: the IDs of the running containers whose data it may lose.
    """

    cluster: str
    specs: tuple[WorkloadSpec, ...] = ()
    fills: tuple[Fill, ...] = ()
    removed: frozenset[str] = frozenset()
    given_up: frozenset[str] = frozenset()
