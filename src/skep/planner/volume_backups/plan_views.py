"""Words the plan of a new transfer: its steps, the losses to which the user must agree, and its notes."""

from collections.abc import Iterator, Sequence

from skep.model.formats.durations import duration_text, time_text
from skep.model.volume_backups.transfers import (
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferPlanView,
    TransferStep,
)
from skep.model.volumes.copy_marks import TRIAL_S
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups import freezes, swaps
from skep.planner.volume_backups.dependency_order import in_start_order
from skep.planner.volume_backups.observation import TransferObservation, given_up, stopped_services
from skep.planner.volume_backups.reports import ID_SHOWN
from skep.planner.volume_backups.safeguards import is_worth_saving, writes_live_copy

LATE_WRITES = "the services run on while the restore prepares, which can take minutes, and it replaces these writes too"


def plan_view(stored: StoredTransfer, observed: TransferObservation, notes: Sequence[str]) -> TransferPlanView:
    """The plan of a new transfer. `notes` are those on its snapshots and space. A stack's caller adds the dumps."""
    transfer = stored.transfer
    stops = stopped_services(stored, observed)
    order = in_start_order(stops, observed.dependants)
    ended = (
        f"{name} has ended, and runs again only after a deploy of its stack" for name in given_up(stored, observed)
    )
    return TransferPlanView(
        transfer.kind,
        transfer.volume,
        transfer.cluster,
        transfer.repository,
        transfer.volumes,
        transfer.source,
        transfer.target,
        transfer.snapshot,
        transfer.snapshot_s,
        steps=tuple(swaps.plan_lines(stored, order) if stored.is_swap else _step_lines(stored, order)),
        stops=stops,
        stop_s=stored.stop_s if stops and transfer.kind is not TransferKind.RESTORE else 0.0,
        losses=tuple(_losses(stored)),
        notes=(*ended, *notes, *_notes(stored, observed)),
    )


def _step_lines(stored: StoredTransfer, order: Sequence[str]) -> Iterator[str]:
    """The plan's sentence for each step. `order` has the services that are stopped, in the order of their start."""
    lines_of = _restore_lines if stored.transfer.kind is TransferKind.RESTORE else _copy_lines
    yield from lines_of(stored, ", ".join(reversed(order)))
    for item in stored.items:
        if item.target_id not in ("", item.home_id):
            yield f"pin volume {item.volume} to node {item.target}"
    if order:
        yield f"start {', '.join(order)}"
    yield from freezes.plan_lines(stored)
    yield from (f"{_copy_text(stored, item)} while its services run" for item in stored.items if item.is_running)


def _restore_lines(stored: StoredTransfer, services: str) -> Iterator[str]:
    """The sentences of a restore, up to its last write. `services` names those that are stopped."""
    overwritten = _overwritten(stored)
    for item in overwritten:
        if item.snapshot and not item.is_dump:
            yield f"check that the snapshot of {item.volume} can be read"
    yield from _save_lines(stored)
    if services:
        yield f"stop {services}"
    if services and overwritten and TransferStep.SAVE in stored.steps:
        yield "save that data again, and read back the changes"
    for item in stored.items:
        if item.is_dump:
            action = "load the dump" if item.is_new else "copy the loaded files"
            yield f"{action} into volume {item.volume} on {item.target}"
        elif item.snapshot:
            # A stack's plan names the time and the repository of its set.
            origin = f" of {time_text(item.snapshot_s)} from repository {item.repository}" if item.repository else ""
            yield f"restore snapshot {item.snapshot[:ID_SHOWN]}{origin} into volume {item.volume} on {item.target}"


def _copy_lines(stored: StoredTransfer, services: str) -> Iterator[str]:
    """The sentences of a backup or move, up to the last pass of its stop. `services` names those that are stopped."""
    if TransferStep.CONSTRAIN in stored.steps:
        for item in stored.items:
            yield f"pin volume {item.volume} to node {item.home} first, which may restart its services"
    yield from _save_lines(stored)
    when = " before the stop" if services else ""
    yield from (_copy_text(stored, item) + when for item in stored.items if item.is_stopped)
    if services:
        yield f"stop {services} for at most {duration_text(stored.stop_s)}"
        yield "read every file again, and copy the changes"


def _copy_text(stored: StoredTransfer, item: TransferItem) -> str:
    through = f"{item.target} through " if item.target else ""
    return f"copy volume {item.volume} from {item.home} to {through}repository {stored.transfer.repository}"


def _save_lines(stored: StoredTransfer) -> Iterator[str]:
    if TransferStep.SAVE in stored.steps:
        for item in _overwritten(stored):
            yield f"save the current data of {item.volume} on {item.target}, and read it back"


def _overwritten(stored: StoredTransfer) -> list[TransferItem]:
    """The items whose target has data that matters, or may have."""
    return [item for item in stored.items if item.must_save and is_worth_saving(stored, item)]


def _losses(stored: StoredTransfer) -> Iterator[str]:
    """The consequences of a restore to which the user must agree. A backup or move loses nothing."""
    if stored.transfer.kind is not TransferKind.RESTORE:
        return
    for item in stored.items:
        volume = item.volume
        since = time_text(item.snapshot_s)
        target = stored.target_of(item)[1]
        has_backup = item.snapshot or item.is_dump
        if has_backup and item.must_save and TransferStep.SAVE not in stored.steps:
            yield f"the current data of volume {volume} on {target} is not saved, so nothing can bring it back"
        if item.awaits:
            yield f"volume {volume} goes to {target} without its data"
        elif not has_backup:
            copy = "its old copy" if item.must_save else "an empty volume"
            yield f"volume {volume} has no backup, and its services will run on {copy} on {target}"
        elif not writes_live_copy(stored, item):
            yield f"volume {volume} returns to its state of {since}, without the newer data on {item.home}"
        elif item.must_save:
            yield f"the data of volume {volume} on {target} is replaced by that of {since}"


def _notes(stored: StoredTransfer, observed: TransferObservation) -> Iterator[str]:
    """The plan's remarks on writers that go on, on what the transfer waits for, and on old copies."""
    transfer = stored.transfer
    will_stop = TransferStep.STOP in stored.steps
    writers = [user.name for user in observed.users if user.is_up]
    if writers and not transfer.stack and stored.items[0].is_running:
        yield f"{listing(writers)} goes on writing, so the snapshot of a database's files may be useless"
    if writers and not transfer.stack and transfer.kind is TransferKind.RESTORE:
        yield f"{LATE_WRITES}. To accept none, first stop {listing(writers)}"
    if busy := [user.name for user in observed.users if user.is_busy]:
        yield f"it first waits until {listing(busy)} has ended"
    if will_stop and transfer.kind is not TransferKind.RESTORE:
        yield from (f"it first waits for the release of {user.name}" for user in observed.users if user.is_releasing)
    has_old_copies = False
    for item in stored.items:
        if transfer.kind is TransferKind.MOVE and item.must_save and is_worth_saving(stored, item):
            yield f"{transfer.target} may have an old copy of volume {item.volume}. It is saved, and then replaced"
        leaves_home = stored.target_of(item)[0] not in ("", item.home_id)
        if leaves_home and item.home_id in observed.nodes:
            has_old_copies = True
            yield f"the old copy stays until `skep volume rm {item.volume} --node {item.home}`"
    if has_old_copies:
        yield (
            "skep never erases your own hosts. If it has created the old machine, its group may remove that once the "
            f"services have run for {duration_text(TRIAL_S)}"
        )
