"""Keeps the document of a volume: its transfers, its old copies, and the mark of a half-restored copy."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from skep.model.durations import duration_text
from skep.model.engine import Node
from skep.model.spec import WorkloadSpec
from skep.model.transfers import (
    OldCopy,
    StoredTransfer,
    StoredTransfers,
    Transfer,
    TransferItem,
    TransferKind,
    TransferState,
    TransferStep,
)
from skep.planner.backups.observation import guarded_volumes, will_start
from skep.planner.backups.reports import ID_SHOWN, subject_of, undo_commands
from skep.planner.backups.steps import is_live

KEPT = 10
"""Ended transfers of each kind and state that a volume's history keeps."""


def with_transfer(document: StoredTransfers, new: StoredTransfer) -> StoredTransfers:
    """Add a transfer, and drop the oldest ones that have no job left."""
    seen: Counter[object] = Counter()
    kept = []
    for one in (new, *document.transfers):
        seen[sort := (one.transfer.kind, one.transfer.state, one.transfer.stack)] += 1
        if seen[sort] <= KEPT or one.spent:
            kept.append(one)
    return replace(document, transfers=tuple(kept), last_due_s=max(document.last_due_s, new.transfer.due_s))


def noted(stored: StoredTransfer, cargo: TransferItem, document: StoredTransfers) -> StoredTransfers:
    """The document of one of an active transfer's volumes, with all that follows from the transfer's state."""
    transfer = stored.transfer
    target_id, target = stored.target_of(cargo)
    if cargo.fill == "partial" and is_live(stored, cargo):
        if not document.damage:
            dependants = tuple(dependant.name for dependant in stored.dependants)
            document = replace(document, damage=_damage(stored, cargo), dependants=dependants)
    elif cargo.fill == "partial":
        document = with_old_copy(document, OldCopy(target, target_id, transfer.created_s, False))
    elif cargo.fill == "undone":
        document = replace(document, damage="")
    elif cargo.fill == "pinned":
        document = pinned(document, target_id, OldCopy(cargo.home, cargo.home_id, stored.halted_s))
        if cargo.awaits:
            way_past = f"To start without it, run `skep volume pin {cargo.volume} --force`"
            document = replace(document, damage=f"{unloaded(cargo)}. {way_past}", dependants=())
    if transfer.step is not TransferStep.DONE:
        return document
    if cargo.size_bytes is not None and (cargo.fill == "pinned" or transfer.kind is not TransferKind.RESTORE):
        document = replace(document, size_bytes=cargo.size_bytes)
    if not cargo.is_confirmed:  # a move confirms its snapshot even if the services fail to start
        return document
    good = replace(transfer, state=TransferState.SUCCEEDED, volume=cargo.volume, size_bytes=cargo.size_bytes)
    good = replace(good, snapshot=cargo.snapshot, snapshot_s=cargo.snapshot_s)
    return replace(document, last_good=good, lost_with="")


def unloaded(cargo: TransferItem) -> str:
    """Say that a volume waits for its dump."""
    return f"the data of {cargo.volume} is in a dump, so its services stay stopped until you run {cargo.awaits}"


def _damage(stored: StoredTransfer, cargo: TransferItem) -> str:
    transfer = stored.transfer
    volume = cargo.volume
    again = (
        f"skep volume restore {transfer.volume} --as {volume}" if transfer.as_name else f"skep volume restore {volume}"
    )
    again += f" --from {cargo.repository or transfer.repository} --at {cargo.snapshot[:ID_SHOWN]}"
    back = f"`skep volume restore {volume} --from {transfer.repository} --at {cargo.saved[:ID_SHOWN]} --yes`"
    if transfer.stack:
        again = f"skep stack restore {transfer.stack}"
        again += f" --at {stored.set_id} --from {transfer.repository}" if stored.set_id else ""
        back = f"`{' && '.join(undo_commands(stored))}`"
    return (
        f"a restore has left volume {volume} on {stored.target_of(cargo)[1]} incomplete, so no service starts on it. "
        f"Run `{again} --yes` again"
        + (f", or return to the earlier data with {back}" if cargo.saved else "")
        + f". To use the copy as it is, run `skep volume pin {volume} --force`"
    )


def node_of(copy: OldCopy, nodes: Sequence[Node]) -> Node | None:
    """The node that has an old copy, among all of its Swarm. A machine that has joined again has a new ID."""
    own = next((one for one in nodes if one.id == copy.node_id), None)
    namesakes = [one for one in nodes if one.hostname == copy.node and one.state != "down"]
    return namesakes[0] if len(namesakes) == 1 and (own is None or own.state == "down") else own


def old_copies_by_node(document: StoredTransfers, nodes: Sequence[Node]) -> dict[str, OldCopy]:
    """The old copies that are still in the Swarm, by the present ID of their node."""
    return {node.id: one for one in document.old_copies if (node := node_of(one, nodes))}


def with_old_copy(document: StoredTransfers, copy: OldCopy) -> StoredTransfers:
    """Add an old copy, or replace that of its node."""
    others = (one for one in document.old_copies if one.node_id != copy.node_id)
    return replace(document, old_copies=tuple(sorted((*others, copy), key=lambda one: (one.node, one.node_id))))


def without_old_copy(document: StoredTransfers, node_id: str) -> StoredTransfers:
    """Forget the old copy on this node."""
    return replace(document, old_copies=tuple(one for one in document.old_copies if one.node_id != node_id))


def pinned(document: StoredTransfers, node_id: str, before: OldCopy) -> StoredTransfers:
    """The document after the copy on this node has become the one that counts. `before` has no ID if there was none."""
    known = {"", node_id, *(one.node_id for one in document.old_copies)}
    if before.node_id not in known:
        document = with_old_copy(document, replace(before, is_whole=not document.damage))
    return replace(without_old_copy(document, node_id), damage="")


# --- Workloads


@dataclass(frozen=True, slots=True)
class Halt:
    """Why a workload is stopped although no user has stopped it. `deadline_s` is a wall time, or 0 for none."""

    why: str
    deadline_s: float = 0.0


def mounted(spec: WorkloadSpec, *, written: bool = False) -> frozenset[str]:
    """The workload's named volumes, whatever their marks and options."""
    mounts = (one for one in spec.mounts if one.type == "volume" and not (written and one.read_only))
    return frozenset(one.source for one in mounts)


def disturbs(stored: StoredTransfer, spec: WorkloadSpec) -> bool:
    """Whether the transfer must not run beside the workload's containers. Readers do not disturb a backup."""
    return not mounted(spec, written=stored.transfer.kind is TransferKind.BACKUP).isdisjoint(guarded_volumes(stored))


def concerns(stored: StoredTransfer, spec: WorkloadSpec) -> bool:
    """Whether the workload disturbs the transfer, or depends on one that stops for it."""
    return disturbs(stored, spec) or any(dependant.name == spec.name for dependant in stored.dependants)


def _halts(stored: StoredTransfer, spec: WorkloadSpec) -> bool:
    return stored.is_halted != (spec.name in stored.queued) and concerns(stored, spec)


def keeps_stopped(document: StoredTransfers, spec: WorkloadSpec) -> bool:
    """Whether the volume is half-restored, and the workload needs it."""
    return bool(document.damage) and (document.volume in mounted(spec) or spec.name in document.dependants)


def halt_of(spec: WorkloadSpec, documents: Iterable[StoredTransfers]) -> Halt | None:
    """The stop that the documents of its cluster's volumes ask of a workload."""
    if spec.mode == "replicated" and not spec.count:
        return None
    documents = list(documents)
    halting = [one for each in documents for one in each.transfers if _halts(one, spec)]
    if halting:
        first = min(halting, key=lambda one: (not one.deadline_s, one.deadline_s))
        limit = f", for at most {duration_text(first.stop_s)}" if first.deadline_s else ""
        limit = limit if first.is_halted else ", until its dependencies are ready"
        return Halt(f"stopped for {subject_of(first.transfer)}{limit}", first.deadline_s)
    damaged = (one.volume for one in documents if keeps_stopped(one, spec))
    return next((Halt(f"stopped because volume {volume} is not completely restored") for volume in damaged), None)


def stopper_of(spec: WorkloadSpec, documents: Iterable[StoredTransfers]) -> Transfer | None:
    """An active transfer that will stop the workload, or has yet to see it start again."""
    active = (one for each in documents for one in each.transfers if one.transfer.is_active and concerns(one, spec))
    return next((one.transfer for one in active if will_start(one)), None)


def run_hold(spec: WorkloadSpec, created_s: float, documents: Iterable[StoredTransfers]) -> str:
    """Why a run of the workload must not start now, or "". The transfer waits for runs that came before it."""
    for document in documents:
        for one in (one for one in document.transfers if one.transfer.is_active and concerns(one, spec)):
            step = one.transfer.step
            is_stopped = one.is_halted or spec.name in one.queued
            if is_stopped or step is TransferStep.BACKUP or (step is TransferStep.WAIT and created_s > one.since_s):
                return f"waiting for {subject_of(one.transfer)}"
        if keeps_stopped(document, spec):
            return f"waiting until volume {document.volume} is completely restored"
    return ""
