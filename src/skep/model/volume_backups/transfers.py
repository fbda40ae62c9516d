"""Transfers: the backups, restores and moves of volumes.

The requests and views come first, and the stored state after them. `planner/volume_backups/` explains how a transfer
works. The docstrings of the views become OpenAPI descriptions, so they use the JSON field names.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Literal, Self

from skep.model.backup_policy import STOP_DEADLINE_S, While
from skep.model.restic.restic import BatchPlace, Cause
from skep.model.stack import Dependency
from skep.model.volume_backups.freezes import LongFreeze


class TransferKind(StrEnum):
    """The kind of a transfer."""

    BACKUP = "backup"
    RESTORE = "restore"
    MOVE = "move"


class TransferState(StrEnum):
    """The state of a transfer. Only `running` ever changes."""

    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    CANCELLED = "cancelled"
    MISSED = "missed"
    """No server could start it in time."""
    SKIPPED = "skipped"
    """It was not started on purpose, for example because another transfer had not ended."""


class TransferStep(StrEnum):
    """The steps of all kinds of transfers. `planner/volume_backups/transitions.py` gives their order."""

    QUEUED = "queued"
    """It is stored, and nothing has been done."""
    INIT = "init"
    """Create the repository."""
    CONSTRAIN = "constrain"
    """Pin a volume that is `not-pinned` to its present node, so that no service starts on the unfinished copy."""
    LOCK = "lock"
    """Wait until the repository can be locked, before a restore stops anything."""
    READ = "read"
    """Read the whole snapshot that is about to replace data."""
    STAGE = "stage"
    """Restore that snapshot beside the live data, for a swap."""
    FIRST_SAVE = "first-save"
    """Take a draft of the data that a restore will overwrite, while the services run. It may be torn."""
    FIRST_READ_BACK = "first-read-back"
    """Read that draft, so that only the later changes must be read during the stop."""
    MEASURE = "measure"
    """Look for data on the target."""
    SAVE = "save"
    """Take a snapshot of the data that is about to be overwritten, or that a swap has set aside."""
    READ_BACK = "read-back"
    """Read that snapshot. It may refer to data that the repository has lost."""
    KEEP = "keep"
    """Confirm that snapshot. Only the transfers that skep 0.4.0 and earlier have stored have this step."""
    FIRST_BACKUP = "first-backup"
    """Copy to the repository while the services run."""
    FIRST_RESTORE = "first-restore"
    """Copy to the target while the services run."""
    WATCH = "watch"
    """Have the hosts notice changes of the frozen volumes."""
    DRAFT = "draft"
    """Copy these volumes while the services run."""
    FREEZE = "freeze"
    """Freeze the writers of the volumes that have changed, and stage copies on their disks."""
    STAGED_BACKUP = "staged-backup"
    """Take snapshots of the staged copies."""
    COMPARE = "compare"
    """Check that the staged copies have not changed meanwhile. In a stop, find the files that have."""
    WAIT = "wait"
    """Wait for the runs, jobs and releases that a stop would interrupt."""
    STOP = "stop"
    """Stop the services, and wait until their containers have ended."""
    BACKUP = "backup"
    """Take the snapshot that counts."""
    MARK = "mark"
    """Mark the volumes that are loaded in place as partial."""
    RESTORE = "restore"
    """Write the target while the services are stopped, and compare every file."""
    LOAD = "load"
    """Wait until the restore of the stack has loaded those volumes."""
    UNDO = "undo"
    """Return a half-restored copy to the snapshot of `save`."""
    SWAP = "swap"
    """Have the hosts set the old data aside, and rename the restored copies into its place."""
    SWAP_BACK = "swap-back"
    """Have the hosts return the old data."""
    PIN = "pin"
    """Tie the services to the node whose copy counts from now on."""
    START = "start"
    """Start the services, and wait until they run."""
    CONFIRM = "confirm"
    """Mark the snapshot as a backup."""
    TIDY = "tidy"
    """Discard the snapshots that do not count."""
    DONE = "done"
    """Record the result."""


SAVING = frozenset(
    {
        TransferStep.LOCK,
        TransferStep.FIRST_SAVE,
        TransferStep.FIRST_READ_BACK,
        TransferStep.SAVE,
        TransferStep.READ_BACK,
        TransferStep.KEEP,
    }
)
"""The steps that save the data that is about to be overwritten, so that it can be brought back."""


@dataclass(frozen=True, slots=True)
class TransferRequest:
    """A request for a backup, restore or move. Empty fields select the default.

    cluster: by default the only one that has the volume.
    repository: by default that of the volume's policy, or else the only one.
    node: by name or ID, the target of a move or restore, or the node whose old copy a backup saves. On plain Engines
        it names an engine.
    during: overrules the policy's `while` for a backup.
    at_s, snapshot: a restore takes the newest snapshot up to this wall time, or the one whose ID starts so.
    as_name: a restore creates this volume, and touches no service.
    force: a restore may replace data.
    no_save: a restore takes no snapshot of that data, and so writes nothing to the repository.
    ignore_space: go ahead even if the data may not fit on its node.
    any_version: a restore takes a database's files even if its image may be unable to read them.
    due_s: the wall time of the schedule that it serves, or 0 if a user asks for it.
    id: chosen by the caller, so that a repeated request returns its first transfer.
    """

    kind: TransferKind
    volume: str
    who: str
    why: str = ""
    cluster: str = ""
    repository: str = ""
    node: str = ""
    during: While | None = None
    at_s: float = 0.0
    snapshot: str = ""
    as_name: str = ""
    force: bool = False
    due_s: float = 0.0
    id: str = ""
    no_save: bool = False
    ignore_space: bool = False
    any_version: bool = False


@dataclass(frozen=True, slots=True)
class CopyReader:
    """A container that can open a saved copy of a volume, which it mounts at `target`.

    `database` is the service whose server it runs, with that one's `user` and `pgdata`. For other files it is empty,
    and `image` has only a shell and its tools.
    """

    image: str
    target: str
    subpath: str = ""
    database: str = ""
    user: str = ""
    pgdata: str = ""


@dataclass(frozen=True, slots=True)
class Transfer:
    """One backup, restore or move. Times are wall times, or 0 if they do not apply.

    `volumes` starts with `volume`, and adds those that move with it. `source` and `target` are names of nodes.
    `services` are stopped for it. `outageSeconds` lasts from their stop until they were seen running again.
    `message` says what the step does or waits for. `bytesDone` and `bytesTotal` are the progress of the step.
    `error` says why it failed or was cancelled, and is set while it still cleans up. `failedStep` is where that was.
    `warning` names a fault that did not fail it, such as a snapshot that could not be discarded.
    `snapshot` was taken by a backup, or read by a restore. `savedSnapshot` has the data that it overwrote.
    `stack` is set if it is part of the backup or restore of a stack. It may then have several sources and targets, and
    gives no IDs for them. `lock` names the holder of the repository's lock, while the step waits for that.
    `freezeFault` says why a backup could not freeze its writers. It then stops them if it may, and otherwise fails.
    `frozenSeconds` is its longest freeze. `killed` are the writers that Docker was seen to kill in its stop.
    `isOfOldCopy`: it saves the old copy on `source`, which is no backup of the live volume. `reader` can open that.
    `longFreeze` is the estimate of its last freeze, if that was long. `cause` is set if a job has failed it.
    """

    id: str
    kind: TransferKind
    volume: str
    cluster: str
    repository: str
    state: TransferState = TransferState.RUNNING
    step: TransferStep = TransferStep.QUEUED
    message: str = ""
    volumes: tuple[str, ...] = ()
    as_name: str = ""
    source: str = ""
    source_id: str = ""
    target: str = ""
    target_id: str = ""
    services: tuple[str, ...] = ()
    who: str = ""
    why: str = ""
    due_s: float = 0.0
    created_s: float = 0.0
    ended_s: float = 0.0
    outage_s: float = 0.0
    bytes_done: int = 0
    bytes_total: int = 0
    size_bytes: int | None = None
    snapshot: str = ""
    snapshot_s: float = 0.0
    saved_snapshot: str = ""
    error: str = ""
    failed_step: TransferStep | None = None
    warning: str = ""
    stack: str = ""
    lock: str = ""
    freeze_fault: str = ""
    frozen_s: float = 0.0
    killed: tuple[str, ...] = ()
    is_of_old_copy: bool = False
    reader: CopyReader | None = None
    long_freeze: LongFreeze | None = None
    cause: Cause | None = None

    @property
    def is_active(self) -> bool:
        return self.state is TransferState.RUNNING


@dataclass(frozen=True, slots=True)
class TransferPlanView:
    """The plan of a request: what it would do.

    `steps` has a sentence for each. `stops` are the services that it stops, for at most `stopSeconds`; that is 0
    for a restore, which has no such limit. `losses` are the consequences that need `force`, the worst first.
    """

    kind: TransferKind
    volume: str
    cluster: str
    repository: str
    volumes: tuple[str, ...] = ()
    source: str = ""
    target: str = ""
    snapshot: str = ""
    snapshot_s: float = 0.0
    steps: tuple[str, ...] = ()
    stops: tuple[str, ...] = ()
    stop_s: float = 0.0
    losses: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class SnapshotView:
    """A snapshot of a volume. A `saved` one has data that a restore or move overwrote, and is restored only by ID.

    `stack` is set if it is part of a backup of that stack. A `dump` is restored only with its stack.
    `oldNode` is set if a `saved` one has that node's old copy instead.
    """

    id: str
    time_s: float
    repository: str
    purpose: Literal["backup", "saved", "dump"] = "backup"
    size_bytes: int | None = None
    stack: str = ""
    old_node: str = ""


@dataclass(frozen=True, slots=True)
class VolumeHistoryView:
    """The kept transfers and the snapshots of a volume, newest first.

    `errors` name the repositories that could not be read. `notes` say why none was read. `policy` is as in the
    list of volumes.
    """

    volume: str
    cluster: str
    transfers: tuple[Transfer, ...] = ()
    snapshots: tuple[SnapshotView, ...] = ()
    errors: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    policy: str = ""


@dataclass(frozen=True, slots=True)
class OldCopy:
    """A copy of a volume that no service uses. `isWhole` is false if a transfer to it was interrupted.

    `isUnsaved`: it may have writes that neither the live copy nor a snapshot has. `snapshot` is set once it is saved.
    `image` is that of the database which has written it, if known.
    """

    node: str
    node_id: str
    since_s: float = 0.0
    is_whole: bool = True
    is_unsaved: bool = False
    snapshot: str = ""
    image: str = ""


@dataclass(frozen=True, slots=True)
class Parent:
    """The snapshot of a frozen backup, from which the next one on this node may take the unchanged files.

    owner: the ID of its backup, under which the host keeps its record.
    full_read_s: the wall time of the last backup that has read every file.
    changed_bytes: as in the `TransferItem` of its backup.
    """

    repository: str
    node_id: str
    snapshot: str
    owner: str
    full_read_s: float
    changed_bytes: int | None = None


@dataclass(frozen=True, slots=True)
class TransferRecord:
    """The record of a volume's transfers and copies, as readers get it from the store.

    transfers: the active and the kept ones, newest first.
    last_due_s: the latest due time that was ever started, or 0.
    last_good: the newest backup that succeeded. It outlasts the list. If its repository is gone, it is `lost_backup`.
    damage: why the pinned copy is half-restored, with the way out. Its services stay stopped while this is set.
    excused_s: the latest due time at which the volume had no data, because its service waited for a restore.
    unfrozen_due_s: the due time of the last scheduled backup that stopped the writers because it could not freeze them.
    parents: at most one for each repository.
    size_s: the time at which the volume had `size_bytes`, or 0 if that is unknown.
    unfrozen: the first and the last backup that could not freeze, since one that could. Frequent ones do not count.
    """

    cluster: str
    volume: str
    transfers: tuple[Transfer, ...] = ()
    last_due_s: float = 0.0
    last_good: Transfer | None = None
    size_bytes: int | None = None
    old_copies: tuple[OldCopy, ...] = ()
    damage: str = ""
    lost_backup: Transfer | None = None
    excused_s: float = 0.0
    unfrozen_due_s: float = 0.0
    unfrozen: tuple[Transfer, ...] = ()
    parents: tuple[Parent, ...] = ()
    size_s: float = 0.0

    @property
    def active(self) -> Transfer | None:
        return next((transfer for transfer in self.transfers if transfer.is_active), None)


# --- The store


@dataclass(frozen=True, slots=True)
class TransferItem:
    """One volume of a transfer.

    home_id, home: the node that its pin named at the start, if any.
    labels: those with which it is created on the target.
    snapshot: the one that goes to the target. A backup or move replaces its draft with the confirmed one, and then
        sets `is_confirmed`.
    repository: where a restore reads that snapshot. All else happens in the transfer's own.
    was_partial: the target's copy was incomplete before this transfer, so the transfer is never undone to it.
    must_save: the target has data, or may have. `saved` is the snapshot of that data.
    is_read: the whole `snapshot` of a restore was read. `is_read_back` says the same of `saved`.
    first_saved: the draft of the target's data from before a restore's stop. It is read back, and never restored.
    fill: the state of the target's copy. It is empty while that is untouched, and `partial` from before the first
        write. It ends as `pinned` once the pin names the copy, or as `undone` once the saved data is back.
    is_done: the present step has nothing more to do for it.
    awaits: the command that loads its dump, if it only follows another volume. Until then, it counts as partial.
    image: that of the database which has written the volume, if any. Its snapshots record that.
    twin: the official image of that image's real version, if its name tells none and a node does.
    live_image, next_image: the image that this database's service has in the Swarm, and that of its next start.
    is_frozen: a backup freezes its writers for a moment if they change it, and does not stop them.
    is_staged: the present attempt of that backup has staged a copy of it.
    is_watched: its host notices its changes, and records its snapshot. This may outlast a freeze that has failed.
    parent: that of a frozen backup. `may_use_parent` is false if a full read is due, or the parent is gone.
    changed_bytes: the size of the files that differed from the parent at the watch. None if the draft reads all files.
    skips_draft: the present attempt saves its staged copy straight on top of the parent.
    is_running: a backup copies it while its writers run.
    uploaded_bytes: what the finished passes of a backup have added to the repository, drafts included.
    aside: the volume that gets its old data in a swap. `is_aside` is set while its host is known to have that there.
    target_id, target: the node that gets it. In a request, a name without an ID is only a preference.
    is_new: that node has no such volume, and a restore creates it.

    The other fields are for the volumes of a stack:

    is_dump: its data comes from a dump, by way of the volume `scratch` on that node, or else is loaded in place.
    has_fallback: its home is still in the Swarm, and the copy there is whole.
    source: its name in `snapshot`, if that is of another stack's set.
    """

    volume: str
    home_id: str = ""
    home: str = ""
    labels: tuple[tuple[str, str], ...] = ()
    snapshot: str = ""
    snapshot_s: float = 0.0
    size_bytes: int | None = None
    repository: str = ""
    is_confirmed: bool = False
    was_partial: bool = False
    must_save: bool = False
    saved: str = ""
    fill: Literal["", "partial", "undone", "pinned"] = ""
    is_done: bool = False
    is_read: bool = False
    is_read_back: bool = False
    first_saved: str = ""
    is_running: bool = False
    target_id: str = ""
    target: str = ""
    is_new: bool = False
    is_dump: bool = False
    scratch: str = ""
    has_fallback: bool = False
    awaits: str = ""
    source: str = ""
    image: str = ""
    twin: str = ""
    live_image: str = ""
    next_image: str = ""
    is_frozen: bool = False
    is_staged: bool = False
    uploaded_bytes: int = 0
    is_watched: bool = False
    parent: Parent | None = None
    may_use_parent: bool = False
    changed_bytes: int | None = None
    skips_draft: bool = False
    aside: str = ""
    is_aside: bool = False

    @property
    def used_parent(self) -> Parent | None:
        """The parent of its draft: one that it may use, and for which the host has vouched."""
        return None if self.changed_bytes is None else self.parent

    @property
    def is_stopped(self) -> bool:
        """Whether its writers stop for the copy that counts."""
        return not (self.is_running or self.is_frozen)

    @property
    def loads_in_place(self) -> bool:
        """Whether a dump is loaded straight into the volume, and not into a scratch volume that is then copied."""
        return self.is_dump and not self.scratch


@dataclass(frozen=True, slots=True)
class VolumesRequest:
    """A request for one transfer, with an item for each volume. Fields are as in `TransferRequest`.

    stack: empty in the request for a single volume. Others may follow that one to a new node.
    set_id: the set whose parts a backup saves.
    node: of a stack, it gets only the volumes that have no node, or whose node takes no containers.
    source_stack: the other stack whose set a restore reads, if any.
    may_stop: a backup stops the writers that it cannot freeze. Otherwise it fails, with a `Transfer.freeze_fault`.
    selected: the services to whose volumes a restore is limited, by their short names.
    awaits_dumps: it begins while the stack's dumps are written or loaded, and takes only drafts until that is done.
    defers_full_read: a backup leaves the weekly read of all files to another one.
    is_frequent: as in `StoredTransfer`.
    original: the volume whose snapshot the one item gets, in a restore under another name.
    """

    kind: TransferKind
    stack: str
    cluster: str
    repository: str
    cargo: tuple[TransferItem, ...]
    id: str = ""
    who: str = ""
    why: str = ""
    set_id: str = ""
    node: str = ""
    stop_s: float = STOP_DEADLINE_S
    no_save: bool = False
    source_stack: str = ""
    ignore_space: bool = False
    may_stop: bool = True
    selected: tuple[str, ...] = ()
    awaits_dumps: bool = False
    defers_full_read: bool = False
    is_frequent: bool = False
    original: str = ""
    due_s: float = 0.0

    @property
    def items(self) -> tuple[TransferItem, ...]:
        """The volumes of the transfer. The store has them under the name `cargo`."""
        return self.cargo

    def with_items(self, items: Iterable[TransferItem]) -> Self:
        """A copy that has these volumes instead."""
        return replace(self, cargo=tuple(items))


@dataclass(frozen=True, slots=True)
class Reservation:
    """The volumes and nodes that an active backup, restore, move or drill needs. `stack` is empty for a volume's."""

    cluster: str
    stack: str
    kind: str
    volumes: tuple[str, ...]
    node_ids: tuple[str, ...]
    repository: str = ""
    volume: str = ""
    creates_repository: bool = False
    is_frequent: bool = False


@dataclass(frozen=True, slots=True)
class Dependant:
    """A workload that stops because it `needs` others that stop. All names are those of workloads."""

    name: str
    needs: tuple[Dependency, ...]


@dataclass(frozen=True, slots=True)
class StoredJob:
    """The work of a restic job for one step and volume. It is stored before the job is created.

    has_ended: its process was seen to end.
    is_sealed: it can never run again. It only keeps its name taken, so that no late request creates it anew.
    parent: the snapshot from which a draft, or the pass of a stop, takes the unchanged files.
    place: set if the job is a batch. Several of these records then have its name.
    """

    name: str
    step: TransferStep
    volume: str
    node: str
    snapshot: str = ""
    has_ended: bool = False
    is_sealed: bool = False
    parent: str = ""
    place: BatchPlace | None = None


@dataclass(frozen=True, slots=True)
class StoredTransfer:
    """The whole state of a transfer, as `planner/volume_backups/steps.py` advances it. Times are wall times.

    transfer: the part that users see, with the present step.
    steps: those after the present one, which began at `since_s`.
    outcome: set once it has failed or was cancelled. It then takes its way back, and ends with this state.
    is_outdated: it was given up, because the Swarm showed more progress than the store.

    Its restic jobs:

    jobs: those of the present step, and what their batches do for later steps. `serial` numbers their names.
    spent: those that have ended or were given up, until they are removed. One of them may still run.
    retry_s: no job starts before this time.
    is_anywhere: jobs that need no volume run on any node, because theirs has failed.
    is_unbatched: each volume gets its own jobs, because a missing one has kept a batch from starting.
    has_drafts: it may have left unconfirmed snapshots, which its last step discards.
    has_repository: the repository is known to exist, so the transfer does not create it.

    The stop of its services:

    stop_s: the limit on the stop. It began at `halted_s`, and is in force while `is_halted`.
    deadline_s: the services start again at this time, or 0 if they must wait for the transfer.
    marks: read as `task_ids`. They have nothing to do with the marks of copies.
    term: that of the leader which saw the services stop.

    For a backup `while: frozen`:

    attempt: the number of its attempts so far.
    staged_on: the IDs of the nodes that may have its staged copies, until these are removed.
    may_stop: it stops the writers if it cannot freeze them.
    is_frequent: it serves a policy's `every`, so it has a low priority and a shorter freeze.
    has_timed_out: a host has ended one of its freezes at the limit.

    A restore `is_swap` if it swaps its volumes with restored copies. `staged_on` then has the nodes of these copies and
    of the old data, and `attempt` counts the failed saves of that.

    For the volumes of a stack:

    set_id: the set that it saves or restores. `source_stack` is set if that is another stack's.
    selected: the services to whose volumes a restore is limited, by their short names.
    dependants: the workloads that stop too, because they depend on those that use the volumes.
    queued: the workloads that wait for their turn: to stop while it `is_halted`, and to start after that. The last
        turn came at `turn_s`.
    is_loaded: the volumes that are loaded in place are complete, and nothing writes them.
    awaits_dumps: the stack's dumps are being written or loaded, so it takes only drafts. That ended at `dumped_s`.
    """

    transfer: Transfer
    cargo: tuple[TransferItem, ...] = ()
    on_swarm: bool = True
    steps: tuple[TransferStep, ...] = ()
    since_s: float = 0.0
    jobs: tuple[StoredJob, ...] = ()
    spent: tuple[StoredJob, ...] = ()
    serial: int = 0
    retry_s: float = 0.0
    is_anywhere: bool = False
    has_drafts: bool = False
    has_repository: bool = False
    stop_s: float = 0.0
    is_halted: bool = False
    halted_s: float = 0.0
    deadline_s: float = 0.0
    marks: tuple[str, ...] = ()
    term: int = 0
    outcome: TransferState | None = None
    set_id: str = ""
    dependants: tuple[Dependant, ...] = ()
    queued: tuple[str, ...] = ()
    turn_s: float = 0.0
    is_loaded: bool = False
    is_outdated: bool = False
    source_stack: str = ""
    selected: tuple[str, ...] = ()
    attempt: int = 0
    staged_on: tuple[str, ...] = ()
    may_stop: bool = True
    awaits_dumps: bool = False
    dumped_s: float = 0.0
    is_frequent: bool = False
    has_timed_out: bool = False
    is_unbatched: bool = False
    is_swap: bool = False

    @property
    def present_jobs(self) -> tuple[StoredJob, ...]:
        """The jobs of the present step. After a swap, the save begins during the start."""
        step = TransferStep.SAVE if self.transfer.step is TransferStep.START else self.transfer.step
        return tuple(job for job in self.jobs if job.step is step)

    @property
    def saves_aside(self) -> bool:
        """Whether the present step saves or reads back the data that a swap has set aside."""
        is_saving = self.transfer.step in (TransferStep.SAVE, TransferStep.READ_BACK)
        return is_saving and any(item.is_aside for item in self.items)

    @property
    def unhindered_s(self) -> float:
        """The time from which its duration counts. A wait for dumps says nothing about its volumes."""
        return self.dumped_s or self.transfer.created_s

    @property
    def is_unfinished(self) -> bool:
        """Whether it is active, or has jobs or staged copies left to remove."""
        return self.transfer.is_active or bool(self.spent or self.staged_on)

    @property
    def items(self) -> tuple[TransferItem, ...]:
        """The volumes of the transfer. The store has them under the name `cargo`."""
        return self.cargo

    def with_items(self, items: Iterable[TransferItem]) -> Self:
        """A copy that has these volumes instead."""
        return replace(self, cargo=tuple(items))

    def item_of(self, volume: str) -> TransferItem:
        """The item of one of the transfer's volumes."""
        return next(item for item in self.items if item.volume == volume)

    @property
    def task_ids(self) -> tuple[str, ...]:
        """The tasks or containers that were seen stopped. Any other one may have written since.

        After the start, they are those with which the services were seen up. The store has them under the name `marks`.
        """
        return self.marks

    def with_task_ids(self, ids: Iterable[str]) -> Self:
        """A copy that has these `task_ids` instead."""
        return replace(self, marks=tuple(sorted(ids)))

    @property
    def remaining_steps(self) -> tuple[TransferStep, ...]:
        """The present step, and those after it."""
        return (self.transfer.step, *self.steps)

    @property
    def may_load(self) -> bool:
        """Whether the volumes that are loaded in place are marked as partial, and wait for their data."""
        ahead = self.remaining_steps
        return TransferStep.LOAD in ahead and TransferStep.MARK not in ahead and not self.is_loaded

    def target_of(self, item: TransferItem) -> tuple[str, str]:
        """The ID and name of the node that gets the volume. They are empty in a backup."""
        return (item.target_id, item.target) if item.target_id else (self.transfer.target_id, self.transfer.target)


@dataclass(frozen=True, slots=True)
class VolumesPlan:
    """The plan of a `VolumesRequest`, and the first state of its transfer.

    items: the request's items with their nodes. Unlike the transfer of a backup, they include the dumped volumes.
    free_bytes: the space that stays free on each target, by its ID.
    """

    stored: StoredTransfer
    view: TransferPlanView
    items: tuple[TransferItem, ...]
    free_bytes: Mapping[str, int]

    @property
    def with_parents(self) -> tuple[str, ...]:
        """The volumes of which a backup expects to read only the changes."""
        return tuple(item.volume for item in self.stored.items if item.may_use_parent)


@dataclass(frozen=True, slots=True)
class BackupSearch:
    """The result of the look for a new volume's backups. It counts only in the Swarm with the ID `origin`.

    repository: empty if a user has given the volume up, so that no backup matters.
    snapshot_s: the time of the newest snapshot, or 0 if there is none, or if an `error` hides it.
    stack: set if that snapshot is part of a backup of this stack.
    """

    origin: str
    repository: str = ""
    snapshot_s: float = 0.0
    error: str = ""
    stack: str = ""

    @property
    def blocks_service(self) -> bool:
        """Whether the volume has backups, or may have some, so that it starts empty only with a user's consent."""
        return bool(self.snapshot_s or self.error)


@dataclass(frozen=True, slots=True)
class StoredTransfers:
    """The stored document of one volume, with the fields of its `TransferRecord`.

    A transfer of several volumes is stored with the first one.

    lost_with: the ID of the repository of `last_good`, if that is gone.
    search: the result of the look for its backups, before its first use.
    dependants: the workloads that stay stopped with its own while it has a `damage`.
    """

    cluster: str
    volume: str
    transfers: tuple[StoredTransfer, ...] = ()
    last_due_s: float = 0.0
    last_good: Transfer | None = None
    size_bytes: int | None = None
    old_copies: tuple[OldCopy, ...] = ()
    damage: str = ""
    lost_with: str = ""
    search: BackupSearch | None = None
    excused_s: float = 0.0
    dependants: tuple[str, ...] = ()
    unfrozen_due_s: float = 0.0
    unfrozen: tuple[Transfer, ...] = ()
    parents: tuple[Parent, ...] = ()
    size_s: float = 0.0

    def named(self, id: str) -> StoredTransfer | None:
        """The transfer with this ID, if it is still kept."""
        return next((stored for stored in self.transfers if stored.transfer.id == id), None)


def wait_command(noun: str, name: str, kind: str) -> str:
    """The command that follows the running transfer of a `stack` or `volume`."""
    return f"skep stack wait {name} {kind}" if noun == "stack" else f"skep volume wait {name}"
