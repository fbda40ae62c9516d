"""Repositories, their snapshots, and the orders for restic jobs with their outcomes.

An `Order` asks for one job, which carries out an `Action` and ends with an `Outcome`. An action that is called
exclusive waits for all other jobs on its repository, and makes them wait. Several orders may share a job, a *batch*.

Each pass of a backup saves a *draft*. Only `Confirm` makes it a backup, after skep has seen that the copy is whole.
So the repository alone tells which snapshots are good, even after a crash or the loss of skep's state.
The backup of a stack is a *set* of snapshots, and one `Seal` makes all of them count.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from skep.model.builds.saved_builds import SavedBuild, SavedRelease
from skep.model.databases.databases import Contents
from skep.model.restic.backup_sets import BackupSet, SetName, SetReason

HELPER_IMAGE = "restic/restic:0.19.1"
"""The default image of the jobs."""

HELPER_LABEL = "skep.restic"
"""The label of a job's service or container, beside that of a run. Its mounts make it no user of a volume."""

VOLUME_LABEL = "skep.restic.volume"
"""The label that names the volumes of a transfer's job, with commas between them."""
TARGET_LABEL = "skep.restic.target"
"""The label of a transfer's job that writes its volume. It names the node, and is empty on a plain Engine."""

CACHE_VOLUME = "skep-restic-cache"
"""restic's cache on each node. It may be removed at any time."""

# restic's variables for a repository's password and address.
PASSWORD_VARIABLES = ("RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD")
ADDRESS_VARIABLES = ("RESTIC_REPOSITORY_FILE", "RESTIC_REPOSITORY")

# Among a repository's secrets, these two become options of ssh, which has no variables for them.
SSH_KEY = "SSH_KEY_FILE"
SSH_KNOWN_HOSTS = "SSH_KNOWN_HOSTS_FILE"


@dataclass(frozen=True, slots=True)
class JobKey:
    """The second key of a repository, which is quick to open. `planner/volume_backups/job_keys.py` explains it.

    secret: the name of the Swarm's secret with its password.
    id: restic's ID of the key, or "" while jobs use none.
    checked_s: the wall time of the last look at the keys, when the repository had the ID `repository_id`.
    """

    secret: str = ""
    id: str = ""
    repository_id: str = ""
    checked_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Repository:
    """A restic repository from the settings. `url` is empty if it is among the secrets.

    secrets, files: by the name of a variable, a Swarm secret, or a path on the host of a plain Engine.
    env: variables that are no secret.
    network: the network on which the repository is reached, if it runs in the cluster.
    check: the schedule of its checks, or "" for none. Each reads `check_percent` of its data.
    is_installed: `skep install` delivers its secrets.
    job_key: None until its secrets have been delivered.
    """

    name: str
    url: str = field(repr=False)
    secrets: Mapping[str, str] = field(default_factory=dict)
    files: Mapping[str, str] = field(default_factory=dict)
    env: Mapping[str, str] = field(default_factory=dict, repr=False)
    network: str = ""
    check: str = "0 12 * * 0"
    check_percent: int = 5
    is_installed: bool = False
    job_key: JobKey | None = field(default=None, repr=False, compare=False)

    @property
    def folder(self) -> str:
        """Its path on the nodes, or "" if it is on a server."""
        return self.url if self.url.startswith("/") else ""

    @property
    def is_sftp(self) -> bool:
        """Whether its jobs log in with SSH. The key tells that even if the address is a secret."""
        return self.url.startswith("sftp:") or SSH_KEY in (*self.secrets, *self.files)

    def __str__(self) -> str:
        return self.url or "(secret)"


class SnapshotKind(StrEnum):
    """The kind of a snapshot, which says what it is good for."""

    DRAFT = "draft"
    """A pass that was neither confirmed nor sealed. It may be torn or incomplete."""
    BACKUP = "backup"
    REPLACED = "replaced"
    """An old copy, or data that a restore or move was about to overwrite. Retention neither counts nor removes it."""
    PART = "part"
    """The volume's files in a set."""
    DUMP = "dump"
    """The dump that stands for the volume in a set."""

    @property
    def is_backup(self) -> bool:
        """Whether it is a confirmed backup, or belongs to a set."""
        return self not in (SnapshotKind.DRAFT, SnapshotKind.REPLACED)


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A snapshot of one volume. `time_s` is the start of its pass, on its node's clock.

    cluster: the name of its cluster, which a rebuilt cluster has too.
    origin: the ID of its Swarm or plain Engine, which a rebuilt cluster does not have.
    added_bytes: what this pass added to the repository, after compression.
    repository: set only where the snapshots of several are compared.
    image: that of the database whose files it holds. Without a tag, a part has that of its set's only database.
    manual_on: as in `Confirm`.
    set_reason: why the set of a sealed part was taken.
    twin, old_node: as in `Backup`.
    """

    id: str
    volume: str
    kind: SnapshotKind
    time_s: float
    cluster: str = ""
    origin: str = ""
    size_bytes: int = 0
    added_bytes: int = 0
    repository: str = ""
    part_of: SetName | None = None
    image: str = ""
    manual_on: str = ""
    set_reason: SetReason | None = field(default=None, compare=False)
    twin: str = ""
    old_node: str = ""

    @property
    def reason(self) -> SetReason:
        """Why it was taken, if it is a backup."""
        return self.set_reason or (SetReason.MANUAL if self.manual_on else SetReason.SCHEDULE)


# --- Actions


@dataclass(frozen=True, slots=True)
class Init:
    """Create the repository, unless it exists. Two of these at once can damage it. Ends with `Done`."""


@dataclass(frozen=True, slots=True)
class Lock:
    """Take the shared lock that a `Backup` needs, and give it back. Ends with `Done`."""


@dataclass(frozen=True, slots=True)
class Backup:
    """Save a draft. Ends with its `Snapshot`.

    read_all: read every file, whatever its times say. A draft may be confirmed or sealed only with this, or `parent`.
    part_of: the draft belongs to this set, and needs neither `Confirm` nor `Discard`.
    dump_of: in a set, `volume` is a scratch volume with the dump that stands for this one.
    is_replaced: the data is about to be overwritten. Its snapshot is no draft, so that a restore needs no `Confirm`,
        which would wait for every lock of the repository.
    image: that of the database which has written the files, if any.
    twin: the official image of its real version, such as `mysql:8.4`, if its name tells none and a node does.
    old_node: the name of the node, if the data is its old copy. That also counts as replaced.
    manifest: the set of a dump, with that part alone. The dump's tags record it, so that it is usable without a seal.
    staged: the volume with a staged copy of `volume`, or with its replaced data, which is read in its place.
    parent: the snapshot that supplies each file whose inode, size, mtime and ctime are still the same.
    ignores_ctime: the ctime does not count, because the links of a staged copy have changed it.
    """

    volume: str
    read_all: bool = False
    part_of: SetName | None = None
    dump_of: str = ""
    is_replaced: bool = False
    image: str = ""
    twin: str = ""
    old_node: str = ""
    manifest: BackupSet | None = None
    staged: str = ""
    parent: str = ""
    ignores_ctime: bool = False


@dataclass(frozen=True, slots=True)
class Seal:
    """Make a set count. This can be repeated. Ends with the `BackupSet` that is then listed, if that is whole."""

    backup: BackupSet


@dataclass(frozen=True, slots=True)
class Confirm:
    """Turn a draft into a snapshot of `kind`. Exclusive. Ends with that `Snapshot`, which has a new ID.

    manual_on: the UTC day on which a user asked for the backup or move, or empty. The repository keeps it as a tag.
    """

    volume: str
    draft: str
    kind: SnapshotKind = SnapshotKind.BACKUP
    manual_on: str = ""


@dataclass(frozen=True, slots=True)
class Discard:
    """Forget all drafts that this cluster has saved of the volume. Exclusive. Ends with `Done`."""

    volume: str


@dataclass(frozen=True, slots=True)
class Restore:
    """Make `volume` equal to a snapshot of the volume `source`, and create it with `labels`. Ends with `Done`.

    read_all: compare the content of every file, whatever its times say. Only then is the copy certain to be whole.
    is_dump: the snapshot has the dump of `source`. If this is wrong either way, the job fails and writes nothing.
    no_cache: read past the node's cache, which would hide the loss of trees.
    """

    volume: str
    snapshot: str
    source: str
    read_all: bool = False
    labels: Mapping[str, str] = field(default_factory=dict)
    is_dump: bool = False
    no_cache: bool = False


@dataclass(frozen=True, slots=True)
class CopyVolume:
    """Make `volume` equal to the volume `source` on its node, and create it with `labels`. Ends with `Done`.

    It needs no repository, and refuses a source that is missing or empty. Holes and extended attributes are not kept.
    """

    volume: str
    source: str
    labels: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class SaveBuild:
    """Save the scratch volume that has the files of a build. Ends with the `SavedBuild`."""

    volume: str
    build: SavedBuild


@dataclass(frozen=True, slots=True)
class SaveRelease:
    """Record which builds a stack runs. Ends with the `SavedRelease`."""

    release: SavedRelease


@dataclass(frozen=True, slots=True)
class FetchBuild:
    """Restore the files of a saved build into an empty scratch volume. Needs no lock. Ends with `Done`."""

    volume: str
    build: SavedBuild


@dataclass(frozen=True, slots=True)
class Read:
    """Read and verify every byte of a snapshot, past the node's cache. Needs no lock. Ends with `Done`.

    base: a snapshot of the same volume that has just been read. The files that are the same in both may be skipped.
    size_bytes: that of the snapshot, if known. A small one is read with far fewer requests.
    """

    snapshot: str
    base: str = ""
    size_bytes: int | None = None


@dataclass(frozen=True, slots=True)
class Idle:
    """Do nothing for a week, so that restic can be run in the job's container. The caller removes the job."""


@dataclass(frozen=True, slots=True)
class ListSnapshots:
    """List what any cluster has saved of the volume, or of all volumes. Ends with `Listing`."""

    volume: str = ""


@dataclass(frozen=True, slots=True)
class ListSets:
    """List the sets that any cluster has saved of the stack, or of all stacks. Ends with `Listing`.

    The listing for one stack also has its builds and releases, and the drafts of all single volumes, which its
    restores may leave.
    """

    stack: str = ""


@dataclass(frozen=True, slots=True)
class Forget:
    """Forget the snapshots with these IDs, if they exist. Exclusive. Ends with `Done`."""

    snapshots: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Prune:
    """Delete the data that no snapshot needs. Exclusive. Ends with `Pruned`."""


@dataclass(frozen=True, slots=True)
class Check:
    """Verify the repository's structure, and a random share of its data. Exclusive. Ends with `Done`."""

    read_percent: int = 0


@dataclass(frozen=True, slots=True)
class ListKeys:
    """List the repository's keys. Needs no lock. Ends with `KeyListing`."""


@dataclass(frozen=True, slots=True)
class AddKey:
    """Add a job key with the host name `host`, whose password is in the Swarm's `secret`. Ends with `Done`."""

    secret: str
    host: str


@dataclass(frozen=True, slots=True)
class RemoveKey:
    """Remove a key. restic refuses that for the one with which it has opened the repository. Exclusive."""

    id: str


@dataclass(frozen=True, slots=True)
class Measure:
    """Measure a volume without creating it. Needs no repository. Ends with `Space`.

    is_expected: on a Swarm, a missing volume ends with NO_VOLUME instead. That spares the second job, for the disk.
    """

    volume: str
    is_expected: bool = False


_OfSets = Seal | ListSets | Forget | CopyVolume | SaveBuild | SaveRelease | FetchBuild | Idle
OfUpkeep = Prune | Check | ListKeys | AddKey | RemoveKey
Action = Init | Lock | Backup | Confirm | Discard | Restore | Read | ListSnapshots | Measure | _OfSets | OfUpkeep

ReadOnly = Restore | Read | ListSnapshots | Measure | ListSets | CopyVolume | FetchBuild | Idle
"""The actions that write nothing to a repository, not even a lock. A paused site runs these, and a first `Init`."""


@dataclass(frozen=True, slots=True)
class BatchPlace:
    """The place of an order among the `total` orders of a batch. It runs after those of all earlier stages."""

    number: int
    total: int
    stage: int = 0


@dataclass(frozen=True, slots=True)
class Order:
    """The request for one restic job. The same order is needed to create, observe, stop and remove it.

    name: of its service or container, never used before. At most 58 letters and digits, with `-` or `_` inside.
    node: the ID of a Swarm's node, or the source of a plain Engine. If empty, any one that is up.
        Each plain Engine is an origin of its own, so `Discard` and a retention need it there.
    lane: a name for jobs that never overlap on a node. Each removes the locks that killed ones have left behind.
        Other locks count as stale after 30 minutes.
    candidate: the repository with secrets that are being tested. The outcome says nothing about those in effect.
    owner: for a job of a stack's transfer, its OWNER_LABEL. That replaces VOLUME_LABEL and TARGET_LABEL.
    place: set in a batch. Its orders have the same name, node and repository, and are created and stopped together.
    holds_services: stopped services wait for it, and could start at once if it failed. So it waits for no hung storage.
    tests_password: it opens the repository with the user's password, and not with the job key.
    """

    name: str
    cluster: str
    node: str
    repository: str
    action: Action
    lane: str = ""
    candidate: Repository | None = None
    owner: str = ""
    place: BatchPlace | None = None
    holds_services: bool = False
    tests_password: bool = False


# --- Outcomes


@dataclass(frozen=True, slots=True)
class Done:
    """The success of an action that has no snapshot or listing as its result.

    Only skep's own dumps and loads have `warnings`, and a load has the `contents` that it has found.
    `volume_bytes` is the size of a database's volume, if its dump has measured that.
    """

    warnings: tuple[str, ...] = ()
    contents: Contents | None = None
    volume_bytes: int = 0


@dataclass(frozen=True, slots=True)
class Pruned:
    """The success of a prune. `has_deleted` is false if it found nothing that was worth deleting."""

    has_deleted: bool


@dataclass(frozen=True, slots=True)
class Listing:
    """The snapshots that a job has listed, of all kinds, oldest first. `origin` is that of the cluster which ran it.

    sets: oldest first. The listing of one volume has only the unreadable ones, since it lacks the others' parts.
    unread: the number of snapshots that restic has left out, because it could not read them.
    refusal: the storage's reason for that, if it has refused or broken off a download.
    dumps: for each backup without a seal, the dumps that it has saved, oldest first. Their snapshots count as drafts.
    builds: oldest first.
    releases: in the order of their numbers.
    """

    snapshots: tuple[Snapshot, ...]
    origin: str = ""
    sets: tuple[BackupSet, ...] = ()
    unread: int = 0
    dumps: tuple[BackupSet, ...] = ()
    builds: tuple[SavedBuild, ...] = ()
    releases: tuple[SavedRelease, ...] = ()
    refusal: str = ""

    @property
    def unread_text(self) -> str:
        """Say how many snapshots are left out, and why."""
        reason = f" ({self.refusal})" if self.refusal else ""
        return f"restic cannot read {self.unread} of the repository's snapshots{reason}"


@dataclass(frozen=True, slots=True)
class ListedKey:
    """A key of a repository. `is_current` if the job has opened the repository with it."""

    id: str
    user: str
    host: str
    is_current: bool = False


@dataclass(frozen=True, slots=True)
class KeyListing:
    """All keys of a repository."""

    keys: tuple[ListedKey, ...]


@dataclass(frozen=True, slots=True)
class Space:
    """The measure of a volume on one node. `free_bytes` is of its disk, or of the disk on which it would be created.

    files: its number of files and folders.
    """

    exists: bool
    is_empty: bool
    size_bytes: int
    free_bytes: int
    files: int = 0


class Cause(StrEnum):
    """Why a job has failed."""

    WRONG_PASSWORD = "wrong-password"
    NO_REPOSITORY = "no-repository"
    """Its server responds, and has no repository there. `Init` creates it."""
    UNREACHABLE = "unreachable"
    """Its server does not respond, or refuses to show it, as for a wrong key or a missing bucket."""
    READ_FAILED = "read-failed"
    """Its storage has refused or broken off a download or a listing, as at a provider's cap. That is no damage."""
    LOCKED = "locked"
    READ_ONLY = "read-only"
    """The repository opens, and does not store a lock."""
    UNDELETED = "undeleted"
    """The repository's storage has refused to delete files, as an append-only one does."""
    DISK_FULL = "disk-full"
    INCOMPLETE = "incomplete"
    """Some files could not be read."""
    DAMAGED = "damaged"
    """Files of the repository are missing or corrupt."""
    NO_VOLUME = "no-volume"
    NO_SNAPSHOT = "no-snapshot"
    NODE_DOWN = "node-down"
    NOT_STARTED = "not-started"
    INTERRUPTED = "interrupted"
    OTHER = "other"


@dataclass(frozen=True, slots=True)
class JobFailure:
    """The end of a job that has not succeeded. `message` is for users, and holds no secret."""

    cause: Cause
    message: str


Outcome = Done | Pruned | Snapshot | BackupSet | SavedBuild | SavedRelease | Listing | KeyListing | Space | JobFailure


@dataclass(frozen=True, slots=True)
class JobState:
    """An observation of a job. It has ended if it has an `outcome`.

    may_run: false only if its process has certainly ended. It can be true beside a failure, as on a dead node.
    total_bytes: 0 while unknown.
    detail: why it has not started, or the error after which restic is trying again.
    repository_id: restic's ID of the repository, after a listing, a seal or the confirmation of a backup.
    backups_s: after a confirmation, the times of all backups that this origin has of the volume.
    listing: after a seal, all that the repository has of the stack.
    """

    outcome: Outcome | None = None
    may_run: bool = True
    has_started: bool = False
    done_bytes: int = 0
    total_bytes: int = 0
    detail: str = ""
    repository_id: str = ""
    backups_s: tuple[float, ...] = ()
    listing: Listing | None = None

    @property
    def sets(self) -> tuple[BackupSet, ...]:
        """After a seal, all sets that its cluster and origin have of the stack."""
        if not (self.listing and isinstance(self.outcome, BackupSet)):
            return ()
        own = self.outcome.cluster, self.outcome.origin
        return tuple(backup for backup in self.listing.sets if (backup.cluster, backup.origin) == own)
