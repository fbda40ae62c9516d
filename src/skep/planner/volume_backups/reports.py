"""The texts about a transfer that users see: the sentence of its step, advice after a failure, and its events."""

from collections.abc import Iterable

from skep.model import suggest
from skep.model.formats.durations import duration_text, time_text
from skep.model.formats.sizes import size_text
from skep.model.restic.backup_sets import BackupSet, SetReason
from skep.model.restic.restic import Cause, Snapshot
from skep.model.stack_backups.stack_transfers import StackTransfer
from skep.model.volume_backups.transfers import (
    SAVING,
    Reservation,
    StoredTransfer,
    Transfer,
    TransferKind,
    TransferState,
    TransferStep,
)
from skep.planner.explain.object_problems import listing

ID_SHOWN = 8
"""The number of characters of a snapshot's ID that are shown, as restic does."""

EMPTY_SNAPSHOT = "the snapshot is empty. Check that the volume is mounted where the data is written"

_STEPS = {
    TransferStep.QUEUED: "about to start",
    TransferStep.INIT: "creating repository {repository}",
    TransferStep.CONSTRAIN: "pinning it to {source} first",
    TransferStep.LOCK: "waiting for the lock of repository {repository}",
    TransferStep.READ: "checking that the snapshot can be read",
    TransferStep.STAGE: "restoring beside the live data on {target}",
    TransferStep.FIRST_SAVE: "saving the current data on {target} before the stop",
    TransferStep.FIRST_READ_BACK: "checking before the stop that the saved data can be read",
    TransferStep.MEASURE: "looking for data on {target}",
    TransferStep.SAVE: "saving the current data on {target}",
    TransferStep.READ_BACK: "checking that the saved data can be read",
    TransferStep.KEEP: "confirming the snapshot of the current data",
    TransferStep.FIRST_BACKUP: "copying to {repository} before the stop",
    TransferStep.FIRST_RESTORE: "copying to {target} before the stop",
    TransferStep.WATCH: "watching for changes on {source}",
    TransferStep.DRAFT: "copying to {repository} while the services run",
    TransferStep.FREEZE: "freezing the writers of changed files for a moment",
    TransferStep.STAGED_BACKUP: "copying the changes to {repository}",
    TransferStep.COMPARE: "checking that the copy is consistent",
    TransferStep.WAIT: "looking for runs and releases",
    TransferStep.STOP: "stopping {services}",
    TransferStep.BACKUP: "copying to {repository}",
    TransferStep.RESTORE: "copying to {target}",
    TransferStep.MARK: "marking the new volumes as incomplete",
    TransferStep.LOAD: "waiting until the dumps are loaded",
    TransferStep.UNDO: "returning to the earlier data on {target}",
    TransferStep.SWAP: "swapping the volumes on {target}",
    TransferStep.SWAP_BACK: "returning to the earlier data on {target}",
    TransferStep.PIN: "setting the pin",
    TransferStep.START: "starting {services}",
    TransferStep.CONFIRM: "confirming the snapshot",
    TransferStep.TIDY: "discarding drafts",
    TransferStep.DONE: "",
}
_OLD_COPY_STEPS = _STEPS | {TransferStep.SAVE: "saving the old copy on {source}"}
_SWAP_STEPS = _STEPS | {TransferStep.SAVE: "saving the replaced data to {repository}"}


def describe_step(transfer: Transfer, *, is_swap: bool = False) -> str:
    """Say what the present step does, such as `copying to offsite`."""
    services = listing(list(transfer.services)) or "its services"
    nodes = {"source": transfer.source, "target": transfer.target}
    texts = _OLD_COPY_STEPS if transfer.is_of_old_copy else _SWAP_STEPS if is_swap else _STEPS
    return texts[transfer.step].format(repository=transfer.repository, services=services, **nodes)


def failure_advice(transfer: Transfer, volume: str, cause: Cause) -> str:
    """The sentences that follow the error of a step that guards the target's data, or "". They say how to go on."""
    intact = f". The data on {transfer.target} is untouched."
    if transfer.step is TransferStep.STAGE and cause is Cause.DISK_FULL:
        return f"{intact} To write over it, which needs no room for a second copy, add --ignore-space"
    if transfer.step in (TransferStep.READ, TransferStep.STAGE) and cause is Cause.DAMAGED:
        if transfer.stack:
            return f"{intact} Choose another backup with --at"
        return f"{intact} Choose another snapshot with --at, or restore its readable files with --as NAME"
    prevents_saving = cause in (Cause.DAMAGED, Cause.READ_ONLY, Cause.DISK_FULL, Cause.INCOMPLETE)
    if transfer.is_of_old_copy or not (transfer.step in SAVING and prevents_saving):
        return ""
    if transfer.kind is TransferKind.MOVE:
        return f"{intact} To give that old copy up, run `skep volume rm {volume} --node {transfer.target}`"
    return f"{intact} To replace it without saving it first, add --no-save"


def undo_commands(stored: StoredTransfer) -> tuple[str, ...]:
    """The commands that return a stack to the data that its restore has replaced. Empty unless that is kept."""
    transfer = stored.transfer
    if any(item.is_aside and not item.is_read_back for item in stored.items):
        return ()
    commands = []
    for item in stored.items:
        has_changed_node = item.home_id not in ("", item.target_id)
        if has_changed_node:  # the earlier data is still on the old node
            if item.fill == "pinned" and item.has_fallback:
                beside = (other.volume for other in stored.items if other.home_id == item.home_id)
                commands.append(suggest.pin_with_loss(item.volume, item.home, beside))
        elif item.saved and item.fill in ("partial", "pinned"):
            at = item.saved[:ID_SHOWN]
            commands.append(
                suggest.restore_volume(item.volume, repository=transfer.repository, at=at, yes=True, wait=True)
            )
    stack = transfer.stack
    return (f"skep stack stop {stack} --wait", *commands, f"skep stack start {stack} --wait") if commands else ()


def last_scheduled_notes(newest: BackupSet | Snapshot, backups: Iterable[BackupSet | Snapshot]) -> list[str]:
    """Name the last scheduled backup if the newest is another: users take one by hand just after an accident."""
    scheduled = [backup for backup in backups if backup.reason is SetReason.SCHEDULE]
    if newest.reason in (SetReason.SCHEDULE, SetReason.FREQUENT) or not scheduled:
        return []
    how = "by hand" if newest.reason is SetReason.MANUAL else "before a release"
    last = max(scheduled, key=lambda backup: backup.time_s)
    way = f"For the last scheduled one, of {time_text(last.time_s)}, add --at {last.id[:ID_SHOWN]}"
    return [f"this backup was taken {how}. {way}"]


def noun_and_name(transfer: Transfer | StackTransfer | Reservation) -> tuple[str, str]:
    """What a transfer is about: the word `stack` or `volume`, and the name of that."""
    if isinstance(transfer, StackTransfer) or transfer.stack:
        return "stack", transfer.stack
    return "volume", transfer.volume


def subject_of(transfer: Transfer | StackTransfer | Reservation) -> str:
    """Name a transfer in a sentence: `the move of volume shop_data`, or `the backup of stack shop`."""
    return f"the {transfer.kind} of {' '.join(noun_and_name(transfer))}"


def _title(transfer: Transfer) -> str:
    """The subject of a transfer, with where its data comes from and goes."""
    name = f" as {transfer.as_name}" if transfer.as_name else ""
    way = {
        TransferKind.BACKUP: f" to {transfer.repository}" if transfer.repository else "",
        TransferKind.MOVE: f" from {transfer.source} to {transfer.target}",
        TransferKind.RESTORE: f"{name} on {transfer.target} from snapshot {transfer.snapshot[:ID_SHOWN]}",
    }
    old_copy = f" from its old copy on {transfer.source}" if transfer.is_of_old_copy else ""
    return subject_of(transfer) + old_copy + way[transfer.kind]


def start_event(transfer: Transfer) -> tuple[str, str]:
    """The reason and message of the event for a transfer's start."""
    why = f": {transfer.why}" if transfer.why else ""
    return f"{transfer.kind.title()}Started", f"{_title(transfer)} was started by {transfer.who}{why}"


def end_event(transfer: Transfer) -> tuple[str, str]:
    """The reason and message of the event for a transfer's end."""
    state = transfer.state
    facts = [transfer.error or transfer.message]
    if state is TransferState.SUCCEEDED:
        facts = [size_text(transfer.size_bytes or 0)]
        if transfer.frozen_s:
            facts.append(f"its writers were frozen for {duration_text(round(transfer.frozen_s, 2))}")
        if transfer.outage_s:
            facts.append(f"{listing(list(transfer.services))} stopped for {duration_text(round(transfer.outage_s, 1))}")
    verb = f"has {state}" if state in (TransferState.SUCCEEDED, TransferState.FAILED) else f"was {state}"
    details = "; ".join(filter(None, (*facts, transfer.warning)))
    return f"{transfer.kind.title()}{state.title()}", f"{_title(transfer)} {verb}: {details}"
