"""Updates the stored document of a volume, and derives from such documents which workloads must not run.

A document has the volume's transfers, its *old copies* on nodes that its pin no longer names, and its *damage*: the
message that its live copy is half-restored. Damage outlasts the transfer, and keeps the volume's services stopped.
"""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from skep.model import suggest
from skep.model.docker.engine import Node
from skep.model.formats.durations import duration_text
from skep.model.spec import WorkloadSpec
from skep.model.volume_backups.transfers import (
    OldCopy,
    StoredTransfer,
    StoredTransfers,
    Transfer,
    TransferItem,
    TransferKind,
    TransferState,
    TransferStep,
)
from skep.planner.volume_backups.expected_stops import with_freeze_result
from skep.planner.volume_backups.observation import guarded_volumes, will_start
from skep.planner.volume_backups.parents import parents_after
from skep.planner.volume_backups.reports import ID_SHOWN, subject_of, undo_commands
from skep.planner.volume_backups.safeguards import writes_live_copy

KEPT = 10
"""The number of ended transfers of each kind and state that a volume's history keeps."""


def with_transfer(document: StoredTransfers, new: StoredTransfer) -> StoredTransfers:
    """Add a transfer, and drop those beyond the newest KEPT of their category, unless they are unfinished."""
    counts: Counter[object] = Counter()
    kept = []
    for stored in (new, *document.transfers):
        category = (stored.transfer.kind, stored.transfer.state, stored.transfer.stack)
        counts[category] += 1
        if counts[category] <= KEPT or stored.is_unfinished:
            kept.append(stored)
    return replace(document, transfers=tuple(kept), last_due_s=max(document.last_due_s, new.transfer.due_s))


def with_progress(stored: StoredTransfer, item: TransferItem, document: StoredTransfers) -> StoredTransfers:
    """Bring the document of one of an active transfer's volumes up to the transfer's state. This can be repeated.

    The driver stores it before it acts on that state, so the damage is on record before a job writes.
    """
    if stored.transfer.is_of_old_copy:
        return _with_saved_copy(stored, item, document)
    document = _with_copy_state(stored, item, document)
    document = replace(document, parents=parents_after(stored, item, document.parents))
    if stored.transfer.freeze_fault and stored.is_halted and stored.transfer.due_s:
        document = replace(document, unfrozen_due_s=stored.transfer.due_s)
    if stored.transfer.step is TransferStep.DONE:
        document = with_freeze_result(document, stored)
        document = _with_result(stored.transfer, item, document)
    return document


def _with_saved_copy(stored: StoredTransfer, item: TransferItem, document: StoredTransfers) -> StoredTransfers:
    """Note the snapshot of an old copy, once it has been read back. An aside on its node has other data."""
    known = next((copy for copy in document.old_copies if copy.node_id == item.home_id), None)
    if known is None or item.aside or not item.is_read_back or stored.outcome:
        return document
    return with_old_copy(document, replace(known, is_unsaved=False, snapshot=item.saved))


def _with_copy_state(stored: StoredTransfer, item: TransferItem, document: StoredTransfers) -> StoredTransfers:
    """Note the damage or the old copy that follows from `item.fill`, the state of the target's copy."""
    target_id, target = stored.target_of(item)
    if item.fill == "partial" and writes_live_copy(stored, item):
        if not document.damage:  # an earlier message stays, since it names the snapshot of the last whole data
            dependants = tuple(dependant.name for dependant in stored.dependants)
            document = replace(document, damage=_damage_text(stored, item), dependants=dependants)
    elif item.fill == "partial":
        document = with_old_copy(document, OldCopy(target, target_id, stored.transfer.created_s, is_whole=False))
    elif item.fill == "undone":
        document = replace(document, damage="")
    elif item.fill == "pinned":
        is_unsaved = stored.transfer.kind is not TransferKind.MOVE  # only a move takes the last writes along
        left = OldCopy(item.home, item.home_id, stored.halted_s, is_unsaved=is_unsaved, image=item.image)
        document = pinned(document, target_id, left)
        if item.awaits:
            advice = f"To start without it, run `{suggest.pin_with_loss(item.volume)}`"
            document = replace(document, damage=f"{awaits_dump_text(item)}. {advice}", dependants=())
    return document


def _with_result(transfer: Transfer, item: TransferItem, document: StoredTransfers) -> StoredTransfers:
    """Note the volume's size and its last good backup, at the end of a transfer."""
    is_size_of_live_copy = item.fill == "pinned" or transfer.kind is not TransferKind.RESTORE
    if item.size_bytes is not None and is_size_of_live_copy:
        document = replace(document, size_bytes=item.size_bytes, size_s=transfer.created_s)
    # The transfer's state does not decide: a move confirms its snapshot even if the services fail to start.
    if not item.is_confirmed:
        return document
    good = replace(
        transfer,
        state=TransferState.SUCCEEDED,
        volume=item.volume,
        size_bytes=item.size_bytes,
        snapshot=item.snapshot,
        snapshot_s=item.snapshot_s,
    )
    return replace(document, last_good=good, lost_with="")


def awaits_dump_text(item: TransferItem) -> str:
    """Say that a volume waits for its dump."""
    return f"the data of {item.volume} is in a dump, so its services stay stopped until you run {item.awaits}"


def _damage_text(stored: StoredTransfer, item: TransferItem) -> str:
    """Say that a volume is half-restored, with the commands that finish the restore, undo it, or accept the copy."""
    transfer = stored.transfer
    volume = item.volume
    if transfer.stack:
        repository = transfer.repository if stored.set_id else ""
        repeat = suggest.restore_stack(
            transfer.stack, stored.selected, source_stack=stored.source_stack, at=stored.set_id, repository=repository
        )
        undo = suggest.chain(*undo_commands(stored))
    else:
        repeat = suggest.restore_volume(
            transfer.volume if transfer.as_name else volume,
            as_name=volume if transfer.as_name else "",
            repository=item.repository or transfer.repository,
            at=item.snapshot[:ID_SHOWN] or "ID",
        )
        undo = suggest.restore_volume(volume, repository=transfer.repository, at=item.saved[:ID_SHOWN], yes=True)
    or_undo = f", or return to the earlier data with `{undo}`" if item.saved else ""
    return (
        f"a restore has left volume {volume} on {stored.target_of(item)[1]} incomplete, so no service starts on it. "
        f"Run `{repeat} --yes` again{or_undo}. To use the copy as it is, run `{suggest.pin_with_loss(volume)}`"
    )


# --- Old copies


def node_of(copy: OldCopy, nodes: Sequence[Node]) -> Node | None:
    """The node that has an old copy, among all of its Swarm. A machine that has joined again has a new ID."""
    by_id = next((node for node in nodes if node.id == copy.node_id), None)
    by_name = [node for node in nodes if node.hostname == copy.node and node.state != "down"]
    has_rejoined = len(by_name) == 1 and (by_id is None or by_id.state == "down")
    return by_name[0] if has_rejoined else by_id


def old_copies_by_node(document: StoredTransfers, nodes: Sequence[Node]) -> dict[str, OldCopy]:
    """The old copies that are still in the Swarm, by the present ID of their node. A node's last record counts."""
    oldest_first = sorted(document.old_copies, key=lambda copy: copy.since_s)
    return {node.id: copy for copy in oldest_first if (node := node_of(copy, nodes))}


def with_present_id(document: StoredTransfers, nodes: Sequence[Node], node_id: str) -> StoredTransfers:
    """Give the old copy on this node its present ID, in case its machine has joined again."""
    copy = old_copies_by_node(document, nodes).get(node_id)
    return with_old_copy(without_old_copy(document, copy.node_id), replace(copy, node_id=node_id)) if copy else document


def with_old_copy(document: StoredTransfers, copy: OldCopy) -> StoredTransfers:
    """Add an old copy, or replace that of its node."""
    others = (other for other in document.old_copies if other.node_id != copy.node_id)
    return replace(document, old_copies=tuple(sorted((*others, copy), key=lambda other: (other.node, other.node_id))))


def without_old_copy(document: StoredTransfers, node_id: str) -> StoredTransfers:
    """Forget the old copy on this node."""
    return replace(document, old_copies=tuple(copy for copy in document.old_copies if copy.node_id != node_id))


def pinned(document: StoredTransfers, node_id: str, before: OldCopy) -> StoredTransfers:
    """The document after the pin has moved to this node. That ends any damage.

    `before` is the copy that the pin named until now, and becomes an old copy. It has no ID if there was none.
    """
    known = {"", node_id, *(copy.node_id for copy in document.old_copies)}
    if before.node_id not in known:
        left = replace(before, is_whole=False, is_unsaved=False) if document.damage else before
        document = with_old_copy(document, left)
    return replace(without_old_copy(document, node_id), damage="")


# --- Workloads


@dataclass(frozen=True, slots=True)
class Halt:
    """A stop of a workload for the sake of its volumes, which no user has asked for.

    deadline_s: the wall time at which it ends at the latest, or 0 for no limit.
    """

    why: str
    deadline_s: float = 0.0


def mounted(spec: WorkloadSpec, *, written: bool = False) -> frozenset[str]:
    """The workload's named volumes, even disposable ones and those with options. `written` omits read-only ones."""
    mounts = (mount for mount in spec.mounts if mount.type == "volume" and not (written and mount.read_only))
    return frozenset(mount.source for mount in mounts)


def disturbs(stored: StoredTransfer, spec: WorkloadSpec) -> bool:
    """Whether the transfer must not run beside the workload's containers. Readers do not disturb a backup."""
    volumes = mounted(spec, written=stored.transfer.kind is TransferKind.BACKUP)
    return not volumes.isdisjoint(guarded_volumes(stored))


def concerns(stored: StoredTransfer, spec: WorkloadSpec) -> bool:
    """Whether the workload disturbs the transfer, or depends on one that stops for it."""
    return disturbs(stored, spec) or any(dependant.name == spec.name for dependant in stored.dependants)


def _halts(stored: StoredTransfer, spec: WorkloadSpec) -> bool:
    """Whether the transfer needs the workload stopped now.

    Workloads stop and start in the order of `depends_on`, and one list, `queued`, serves both directions. For example,
    `web` depends on `db`. During the stop, `db` is queued and runs on, until `web` has stopped. During the start, `web`
    is queued and stays stopped, until `db` is ready.
    """
    if not concerns(stored, spec):
        return False
    if stored.is_halted:
        return spec.name not in stored.queued  # the queue waits to stop
    return spec.name in stored.queued  # the queue waits to start


def keeps_stopped(document: StoredTransfers, spec: WorkloadSpec) -> bool:
    """Whether the volume is half-restored, and the workload needs it."""
    return bool(document.damage) and (document.volume in mounted(spec) or spec.name in document.dependants)


def halt_of(spec: WorkloadSpec, documents: Iterable[StoredTransfers]) -> Halt | None:
    """The stop that the documents of its cluster's volumes ask of a workload, for a transfer or for damage."""
    if spec.mode == "replicated" and not spec.count:
        return None
    documents = list(documents)
    halting = [stored for document in documents for stored in document.transfers if _halts(stored, spec)]
    if halting:
        first = min(halting, key=lambda stored: stored.deadline_s or math.inf)
        return Halt(f"stopped for {subject_of(first.transfer)}{_halt_limit_text(first)}", first.deadline_s)
    for document in documents:
        if keeps_stopped(document, spec):
            return Halt(f"stopped because volume {document.volume} is not completely restored")
    return None


def _halt_limit_text(stored: StoredTransfer) -> str:
    if not stored.is_halted:
        return ", until its dependencies are ready"
    return f", for at most {duration_text(stored.stop_s)}" if stored.deadline_s else ""


def _active_for(spec: WorkloadSpec, document: StoredTransfers) -> Iterator[StoredTransfer]:
    """The document's active transfers that concern the workload."""
    return (stored for stored in document.transfers if stored.transfer.is_active and concerns(stored, spec))


def stopper_of(spec: WorkloadSpec, documents: Iterable[StoredTransfers]) -> Transfer | None:
    """An active transfer that will stop the workload, or has yet to see it start again."""
    active = (stored for document in documents for stored in _active_for(spec, document))
    return next((stored.transfer for stored in active if will_start(stored)), None)


def run_block(spec: WorkloadSpec, created_s: float, documents: Iterable[StoredTransfers]) -> str:
    """Why a run of the workload, which was created at `created_s`, must not start now, or ""."""
    for document in documents:
        for stored in _active_for(spec, document):
            step = stored.transfer.step
            is_stopped = stored.is_halted or spec.name in stored.queued
            # The transfer waits for the runs that came before its WAIT, so only later ones may wait for it.
            came_later = step is TransferStep.WAIT and created_s > stored.since_s
            if is_stopped or step in (TransferStep.BACKUP, TransferStep.FREEZE) or came_later:
                return f"waiting for {subject_of(stored.transfer)}"
        if keeps_stopped(document, spec):
            return f"waiting until volume {document.volume} is completely restored"
    return ""
