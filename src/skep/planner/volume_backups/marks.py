"""Decides which marks a transfer sets, and corrects a store that is older than the marks and jobs of its cluster.

A mark is a node label that calls the node's copy of a volume partial, whole, or a fallback, and names the transfer that
has set it. It survives the loss of skep's store. Without it, a store from a backup could start a service on a
half-written copy, or resume a restore over newer data.

`model/volumes/copy_marks.py` defines the marks, and `controller/volume_backups/marks.py` reads and writes them.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from skep.model import suggest
from skep.model.docker.engine import Node, Service
from skep.model.json import value_at
from skep.model.restic.restic import TARGET_LABEL, VOLUME_LABEL
from skep.model.runs.runs import RUN_LABEL
from skep.model.spec import WorkloadSpec
from skep.model.swarm.service_stop import is_stopped
from skep.model.swarm.service_update import has_completed
from skep.model.volume_backups.swaps import ASIDE_PREFIX, INCOMING_PREFIX
from skep.model.volume_backups.transfers import (
    OldCopy,
    StoredJob,
    StoredTransfer,
    StoredTransfers,
    Transfer,
    TransferItem,
    TransferKind,
    TransferState,
    TransferStep,
)
from skep.model.volumes.copy_marks import TRIAL_S, CopyState, Mark, marks_on
from skep.planner.volume_backups.orders import RESTORES
from skep.planner.volume_backups.records import mounted, with_old_copy, with_transfer, without_old_copy
from skep.planner.volume_backups.transitions import abandoned
from skep.planner.volumes.sites import SwarmData, site_of

WENT_BACK = "skep's state was lost, or restored from a backup, during this transfer"
"""The error of a transfer that the store has lost track of."""

_COMPLETE = ("pinned", "undone")
"""The values of an item's `fill` with which the target's copy is whole. Otherwise it is "" (untouched) or "partial"."""

_OF_SWAP = re.compile(f"(?:{ASIDE_PREFIX}|{INCOMING_PREFIX})([0-9a-f]{{10}})-(.+)")
"""The name of an aside or a restored copy. It has the ID from `orders.owner_of`, and the name of the live volume."""


def _stamp(transfer: Transfer) -> int:
    """The number by which marks name this transfer. A later transfer has a greater one."""
    return round(transfer.created_s * 1000)


# --- Setting marks


def due_marks(stored: StoredTransfer, specs: Sequence[WorkloadSpec]) -> dict[tuple[str, str], Mark]:
    """The marks that must be set before anything is done for this state of a transfer, by node ID and volume.

    The copy that services leave is a fallback until they have run on the new one for TRIAL_S, which is their *trial*. A
    volume that only jobs mount gets no fallback, because no service could end that trial.
    """
    transfer = stored.transfer
    states: dict[tuple[str, str], CopyState] = {}
    served = {volume for spec in specs if not (spec.schedule or spec.restart.once) for volume in mounted(spec)}
    is_pinning = transfer.step is TransferStep.PIN and not stored.outcome
    for item in stored.items:
        target_id, _ = stored.target_of(item)
        starts_on_earlier_data = (
            transfer.step is TransferStep.START and item.home_id == target_id and not item.was_partial
        )
        if item.awaits and is_pinning:  # the volume gets its pin now, but its dump is loaded only by a later restore
            states[target_id, item.volume] = CopyState.PARTIAL
        elif item.fill and not item.awaits:
            states[target_id, item.volume] = CopyState.WHOLE if item.fill in _COMPLETE else CopyState.PARTIAL
        elif starts_on_earlier_data:
            # Nothing was written, but the services now change the data, so the saved snapshot becomes outdated.
            # The mark keeps a store that has gone back in time from resuming the transfer with that snapshot.
            states[target_id, item.volume] = CopyState.WHOLE
        leaves_home = item.home_id not in ("", target_id)
        if is_pinning and leaves_home and item.volume in served:
            states[item.home_id, item.volume] = CopyState.FALLBACK
    return {copy: Mark(state, _stamp(transfer)) for copy, state in states.items()}


def updated(due: Mark, present: Mark | None) -> Mark:
    """The mark to write over the `present` one: the due one, except that a partial copy never becomes a fallback."""
    if present and present.state is CopyState.PARTIAL and due.state is CopyState.FALLBACK:
        return present
    return due


def as_whole(present: Mark | None) -> Mark | None:
    """The mark of a copy that a user has accepted."""
    return present and replace(present, state=CopyState.WHOLE)


def released(fallback: Mark, present: Mark | None) -> Mark | None:
    """End a fallback, unless a later transfer has marked the copy meanwhile."""
    return as_whole(present) if present == fallback else present


def needs_fallback(data: SwarmData, volume: str, now_s: float) -> bool:
    """Whether the old copy is still needed, because the services have yet to run for TRIAL_S on the pinned one.

    A stopped service proves nothing, so it keeps the old copy needed.
    """
    node = site_of(data, volume).node
    if node is None or node.state != "ready":
        return True

    def has_passed_trial(service: Service) -> bool:
        tasks = (task for task in data.tasks_of(service) if task.runs and task.node_id == node.id)
        return any(now_s - max(task.created_s, task.since_s) >= TRIAL_S for task in tasks)

    services = [service for service in data.users(volume) if _is_long_running(data, service)]
    return not (services and all(map(has_passed_trial, services)))


def _is_long_running(data: SwarmData, service: Service) -> bool:
    """Whether the service is meant to run all the time, apart from a stop."""
    is_scaled_to_zero = value_at(service.spec, "Mode", "Replicated", "Replicas") == 0 and not is_stopped(service.spec)
    return not (is_scaled_to_zero or RUN_LABEL in service.labels or has_completed(service, data.tasks_of(service)))


# --- Correcting the store


def unless_outdated(stored: StoredTransfer, nodes: Sequence[Node], now_s: float) -> StoredTransfer:
    """End an active transfer if the marks show more progress than it has stored. It would overwrite newer data."""
    if not any(_is_outdated(stored, item, node) for item in stored.items for node in nodes):
        return stored
    # What it has stored about its copies is forgotten, so that the marks alone decide.
    stored = stored.with_items(replace(item, fill="") for item in stored.items)
    return abandoned(replace(stored, is_outdated=True), WENT_BACK, now_s)


def _is_outdated(stored: StoredTransfer, item: TransferItem, node: Node) -> bool:
    """Whether the node's mark for this volume was set after the stored state of an active transfer."""
    transfer = stored.transfer
    mark = marks_on(node).get(item.volume)
    if mark is None or not transfer.is_active:
        return False
    is_own_on_target = mark.transfer_ms == _stamp(transfer) and node.id == stored.target_of(item)[0]
    if not is_own_on_target:
        return mark.transfer_ms > _stamp(transfer)  # a later transfer has run
    if not (item.fill or item.awaits):
        # The store knows of no write. A transfer marks an unwritten copy only after a failure, when it starts the
        # services again. So the store is behind unless it knows of that failure.
        return not stored.outcome
    return mark.state is not CopyState.PARTIAL and item.fill not in _COMPLETE  # only the mark knows of the end


def with_marks(document: StoredTransfers, data: SwarmData, transfers: Sequence[StoredTransfer]) -> StoredTransfers:
    """Correct the damage and the old copies in a volume's document from its marks. `transfers` are all stored ones."""
    volume = document.volume
    pin = site_of(data, volume).pin
    for node in data.nodes:
        mark = marks_on(node).get(volume)
        if mark is None or any(_overrules(stored, volume, node, mark) for stored in transfers):
            continue
        is_whole = mark.state is not CopyState.PARTIAL
        old = next((copy for copy in document.old_copies if copy.node_id == node.id), None)
        if pin and pin.node_id == node.id:  # the copy that the services use
            document = without_old_copy(document, node.id)
            document = replace(document, damage="") if is_whole else _damaged(document, node.name)
        elif pin or old or mark.state is CopyState.FALLBACK:  # a copy that they have left, or never reached
            document = with_old_copy(document, _marked_copy(old, node, mark, transfers))
        elif not is_whole:  # no pin keeps them away from this partial copy
            document = _damaged(document, node.name)
    return document


def _marked_copy(known: OldCopy | None, node: Node, mark: Mark, transfers: Sequence[StoredTransfer]) -> OldCopy:
    """The record of a marked old copy. If the store does not know how its services left it, it counts as unsaved."""
    copy = OldCopy(node.name, node.id, mark.transfer_ms / 1000)
    if mark.state is CopyState.PARTIAL:
        return replace(known or copy, is_whole=False, is_unsaved=False)
    if known and round(known.since_s * 1000) >= mark.transfer_ms:
        return replace(known, is_whole=True)
    moves = (stored.transfer for stored in transfers if stored.transfer.kind is TransferKind.MOVE)
    has_moved = any(_stamp(move) == mark.transfer_ms and move.source_id == node.id for move in moves)
    return replace(copy, is_unsaved=not has_moved)


def _overrules(stored: StoredTransfer, volume: str, node: Node, mark: Mark) -> bool:
    """Whether the stored transfer knows the node's copy better than its mark does.

    It does if it is still at work on the copy, or has written it since the mark was set. A mark can be the outdated
    one, because the Swarm's state, with its node labels, can be restored from a backup too.
    """
    transfer = stored.transfer
    here = (item for item in stored.items if item.volume == volume and stored.target_of(item)[0] == node.id)
    fill = next((item.fill for item in here), "")
    if not fill:
        return False
    is_at_work = transfer.is_active and (transfer.step is not TransferStep.DONE or fill in _COMPLETE)
    has_written_since = mark.state is not CopyState.PARTIAL and _stamp(transfer) > mark.transfer_ms
    return is_at_work or has_written_since


def _damaged(document: StoredTransfers, node: str) -> StoredTransfers:
    """Note that an unknown transfer has left the copy on this node incomplete, unless the volume has damage already."""
    volume = document.volume
    damage = (
        f"a transfer that skep's state does not know has left volume {volume} on {node} incomplete, so no service "
        f"starts on it. Choose a backup or the saved data from `skep volume history {volume}`, and run `skep volume "
        f"restore {volume} --at ID --yes`. To use the copy as it is, run `{suggest.pin_with_loss(volume)}`"
    )
    return document if document.damage else replace(document, damage=damage, dependants=())


def jobs_of(labels: Mapping[str, str], engine: str = "") -> list[StoredJob]:
    """Rebuild the records of a transfer's job from the labels of its service, or of its container on a plain `engine`.

    The labels only tell whether the job writes its volumes, so its step is either RESTORE or BACKUP.
    """
    step = TransferStep.RESTORE if TARGET_LABEL in labels else TransferStep.BACKUP
    node = engine or labels.get(TARGET_LABEL, "")
    return [StoredJob(labels[RUN_LABEL], step, volume, node) for volume in labels[VOLUME_LABEL].split(",")]


def with_orphan(document: StoredTransfers, job: StoredJob, now_s: float, *, on_swarm: bool) -> StoredTransfers:
    """Adopt a job that no transfer names: it gets a failed transfer, so that it is stopped and awaited like any other.

    A plain Engine has no marks, so there the job itself shows that the copy is partial.
    """
    kind = next((kind for kind in TransferKind if job.name.startswith(f"skep-{kind}-")), TransferKind.RESTORE)
    transfer = Transfer(
        job.name.removeprefix("skep-"),
        kind,
        job.volume,
        document.cluster,
        repository="",
        state=TransferState.FAILED,
        step=TransferStep.DONE,
        volumes=(job.volume,),
        created_s=now_s,
        ended_s=now_s,
        error=WENT_BACK,
    )
    document = with_transfer(document, StoredTransfer(transfer, (TransferItem(job.volume),), on_swarm, spent=(job,)))
    return _damaged(document, "its engine") if job.step in RESTORES and not on_swarm else document


def forgotten_swaps(node: Node, volumes: Iterable[str], known: Iterable[StoredTransfer]) -> list[TransferItem]:
    """An item for each swap that has left something among the node's `volumes`, unless a `known` transfer has it."""
    followed = {item.aside for stored in known for item in stored.items if item.home_id == node.id}
    matches = filter(None, map(_OF_SWAP.fullmatch, volumes))
    found = {f"{ASIDE_PREFIX}{match[1]}-{match[2]}": match[2] for match in matches}
    items = (TransferItem(volume, node.id, node.name, must_save=True, aside=aside) for aside, volume in found.items())
    return [item for item in items if item.aside not in followed]


def with_forgotten_swap(document: StoredTransfers, item: TransferItem, now_s: float) -> StoredTransfers:
    """Adopt one of the `forgotten_swaps` as an ended restore. Its clean-up keeps and reports any old data.

    It counts as cancelled: it may have succeeded, and the problem of a failure would advise to repeat it.
    """
    transfer = Transfer(
        f"{item.aside.removeprefix('skep-')}-{now_s:.0f}",
        TransferKind.RESTORE,
        item.volume,
        document.cluster,
        repository="",
        state=TransferState.CANCELLED,
        step=TransferStep.DONE,
        volumes=(item.volume,),
        target=item.home,
        target_id=item.home_id,
        created_s=now_s,
        ended_s=now_s,
        error=WENT_BACK,
    )
    return with_transfer(document, StoredTransfer(transfer, (item,), staged_on=(item.home_id,), is_swap=True))


def last_writer(transfers: Iterable[StoredTransfer], cluster: str, volume: str, node_id: str) -> str:
    """The name of a job that was given up and may still write the node's copy, or "".

    An empty `node_id` stands for any node.
    """
    spent = (job for stored in transfers if stored.transfer.cluster == cluster for job in stored.spent)
    # A sealed job can never run again. This has nothing to do with the seal of a set.
    writers = (job for job in spent if job.step in RESTORES and not (job.is_sealed or job.has_ended))
    return next((job.name for job in writers if job.volume == volume and node_id in ("", job.node)), "")
