"""Decides which marks a transfer sets, and corrects a store that is older than the marks and jobs of its cluster.

`model/copy_marks.py` defines the marks, and `controller/backups/marks.py` reads and writes them.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from skep.model.copy_marks import TRIAL_S, CopyState, Mark, marks_on
from skep.model.engine import Node, Service
from skep.model.json import value_at
from skep.model.restic import TARGET_LABEL, VOLUME_LABEL
from skep.model.runs import RUN_LABEL
from skep.model.service_stop import is_stopped
from skep.model.service_update import has_completed
from skep.model.spec import WorkloadSpec
from skep.model.transfers import (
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
from skep.planner.backups.orders import RESTORES
from skep.planner.backups.records import mounted, with_old_copy, with_transfer, without_old_copy
from skep.planner.backups.steps import abandoned
from skep.planner.volumes.sites import SwarmData, site_of

WENT_BACK = "skep's state was lost, or restored from a backup, during this transfer"

_COMPLETE = ("pinned", "undone")


def _stamp(transfer: Transfer) -> int:
    return round(transfer.created_s * 1000)


# --- Setting marks


def due_marks(stored: StoredTransfer, specs: Sequence[WorkloadSpec]) -> dict[tuple[str, str], Mark]:
    """By node ID and volume, the marks that must be set before anything is done for this state of a transfer.

    A volume that only jobs mount gets no fallback, because no service could end the trial.
    """
    transfer = stored.transfer
    states: dict[tuple[str, str], CopyState] = {}
    served = {volume for spec in specs if not (spec.schedule or spec.restart.once) for volume in mounted(spec)}
    is_moving = transfer.step is TransferStep.PIN and not stored.outcome
    for cargo in stored.items:
        target_id, _ = stored.target_of(cargo)
        if cargo.awaits and is_moving:
            states[target_id, cargo.volume] = CopyState.PARTIAL
        elif cargo.fill and not cargo.awaits:
            states[target_id, cargo.volume] = CopyState.WHOLE if cargo.fill in _COMPLETE else CopyState.PARTIAL
        elif transfer.step is TransferStep.START and cargo.home_id == target_id and not cargo.was_partial:
            states[target_id, cargo.volume] = CopyState.WHOLE  # from now on, its saved data is outdated
        if is_moving and cargo.home_id not in ("", target_id) and cargo.volume in served:
            states[cargo.home_id, cargo.volume] = CopyState.FALLBACK
    return {copy: Mark(state, _stamp(transfer)) for copy, state in states.items()}


def updated(due: Mark, present: Mark | None) -> Mark:
    """A partial copy is no fallback."""
    return present if present and (present.state, due.state) == (CopyState.PARTIAL, CopyState.FALLBACK) else due


def as_whole(present: Mark | None) -> Mark | None:
    """The mark of a copy that a user has accepted."""
    return present and replace(present, state=CopyState.WHOLE)


def released(fallback: Mark, present: Mark | None) -> Mark | None:
    """End a fallback, unless a later transfer has marked the copy meanwhile."""
    return as_whole(present) if present == fallback else present


def needs_fallback(data: SwarmData, volume: str, now_s: float) -> bool:
    """Whether the volume's services have yet to run for TRIAL_S on its pinned copy. A stopped one proves nothing."""
    node = site_of(data, volume).node
    if node is None or node.state != "ready":
        return True

    def is_well(service: Service) -> bool:
        tasks = (task for task in data.tasks_of(service) if task.runs and task.node_id == node.id)
        return any(now_s - max(task.created_s, task.since_s) >= TRIAL_S for task in tasks)

    servers = [service for service in data.users(volume) if _is_server(data, service)]
    return not (servers and all(map(is_well, servers)))


def _is_server(data: SwarmData, service: Service) -> bool:
    is_idle = value_at(service.spec, "Mode", "Replicated", "Replicas") == 0 and not is_stopped(service.spec)
    return not (is_idle or RUN_LABEL in service.labels or has_completed(service, data.tasks_of(service)))


# --- Correcting the store


def unless_outdated(stored: StoredTransfer, nodes: Sequence[Node], now_s: float) -> StoredTransfer:
    """End an active transfer if the marks show more progress than it has stored. It would overwrite newer data."""
    if not any(_is_outdated(stored, cargo, node) for cargo in stored.items for node in nodes):
        return stored
    unknown = tuple(replace(cargo, fill="") for cargo in stored.items)
    return abandoned(replace(stored, cargo=unknown, is_outdated=True), WENT_BACK, now_s)


def _is_outdated(stored: StoredTransfer, cargo: TransferItem, node: Node) -> bool:
    transfer = stored.transfer
    mark = marks_on(node).get(cargo.volume)
    if mark is None or not transfer.is_active:
        return False
    if mark.transfer_ms != _stamp(transfer) or node.id != stored.target_of(cargo)[0]:
        return mark.transfer_ms > _stamp(transfer)
    if not (cargo.fill or cargo.awaits):
        return not stored.outcome
    return mark.state is not CopyState.PARTIAL and cargo.fill not in _COMPLETE


def with_marks(document: StoredTransfers, data: SwarmData, transfers: Sequence[StoredTransfer]) -> StoredTransfers:
    """A volume's document with all that its marks say. `transfers` are all stored ones."""
    volume = document.volume
    pin = site_of(data, document.volume).pin
    for node in data.nodes:
        mark = marks_on(node).get(volume)
        if mark is None or any(_overrules(stored, volume, node, mark) for stored in transfers):
            continue
        is_whole = mark.state is not CopyState.PARTIAL
        old = next((copy for copy in document.old_copies if copy.node_id == node.id), None)
        if pin and pin.node_id == node.id:
            document = without_old_copy(document, node.id)
            document = replace(document, damage="") if is_whole else _damaged(document, node.name)
        elif pin or old or mark.state is CopyState.FALLBACK:
            old = old or OldCopy(node.name, node.id, mark.transfer_ms / 1000)
            document = with_old_copy(document, replace(old, is_whole=is_whole))
        elif not is_whole:
            document = _damaged(document, node.name)
    return document


def _overrules(stored: StoredTransfer, volume: str, node: Node, mark: Mark) -> bool:
    """Whether the transfer is still at work on the copy, or has written it since. A Swarm can go back in time too."""
    here = (cargo for cargo in stored.items if (cargo.volume, stored.target_of(cargo)[0]) == (volume, node.id))
    transfer = stored.transfer
    fill = next((cargo.fill for cargo in here), "")
    if not fill:
        return False
    is_at_work = transfer.is_active and (transfer.step is not TransferStep.DONE or fill in _COMPLETE)
    return is_at_work or (mark.state is not CopyState.PARTIAL and _stamp(transfer) > mark.transfer_ms)


def _damaged(document: StoredTransfers, node: str) -> StoredTransfers:
    volume = document.volume
    damage = (
        f"a transfer that skep's state does not know has left volume {volume} on {node} incomplete, so no service "
        f"starts on it. Choose a backup or the saved data from `skep volume history {volume}`, and run `skep volume "
        f"restore {volume} --at ID --yes`. To use the copy as it is, run `skep volume pin {volume} --force`"
    )
    return document if document.damage else replace(document, damage=damage, dependants=())


def job_of(labels: Mapping[str, str], engine: str = "") -> StoredJob:
    """A transfer's job, from the labels of its service, or of its container on a plain `engine`."""
    step = TransferStep.RESTORE if TARGET_LABEL in labels else TransferStep.BACKUP
    return StoredJob(labels[RUN_LABEL], step, labels[VOLUME_LABEL], engine or labels.get(TARGET_LABEL, ""))


def with_orphan(document: StoredTransfers, job: StoredJob, now_s: float, *, on_swarm: bool) -> StoredTransfers:
    """Give a job that no transfer names a failed one, so that it is stopped and awaited like any spent job.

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


def last_writer(transfers: Iterable[StoredTransfer], cluster: str, volume: str, node_id: str) -> str:
    """A job that was given up, and may still write the node's copy, or "". An empty `node_id` stands for any node."""
    spent = (job for stored in transfers if stored.transfer.cluster == cluster for job in stored.spent)
    writers = (job for job in spent if job.step in RESTORES and not (job.is_sealed or job.has_ended))
    return next((job.name for job in writers if job.volume == volume and node_id in ("", job.node)), "")
