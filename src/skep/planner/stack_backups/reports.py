"""The words for a stack transfer: the sentences of its steps, and its events."""

from skep.model import suggest
from skep.model.databases.databases import contents_text
from skep.model.formats.durations import duration_text, time_text
from skep.model.formats.sizes import size_text
from skep.model.stack_backups.stack_transfers import (
    StackStep,
    StackTransfer,
    StackTransferKind,
    StoredStackTransfer,
    StoredStep,
)
from skep.model.volume_backups.transfers import TransferState
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups.reports import ID_SHOWN, subject_of

MAY_FILL_DISK = "the dump may fill its database's disk"

_STEPS = {
    StackStep.QUEUED: ("about to start", ""),
    StackStep.DUMP: ("dumping {service}", "dump {service} to a scratch volume on {node}, while it runs"),
    StackStep.FETCH: ("fetching {part}", "fetch {part} from repository {repository} to a scratch volume on {node}"),
    StackStep.COPY: (
        "starting a copy of {service}",
        "start a copy of {service} on scratch data, in a network of its own",
    ),
    StackStep.LOAD: ("loading {part}", "load the dump into the copy of {service}"),
    StackStep.VERIFY: ("verifying the copy of {service}", "verify the copy of {service}"),
    StackStep.FINISH: ("stopping the copy of {service}", "stop the copy of {service} cleanly"),
    StackStep.PREPARE: ("checking and saving the current data", ""),
    StackStep.VOLUMES: ("working on the volumes", ""),
    StackStep.INIT: ("creating repository {repository}", ""),
    StackStep.SAVE: ("copying {part} to {repository}", "copy {part} to repository {repository}"),
    StackStep.SEAL: ("marking the backup as complete", "mark the backup as complete"),
    StackStep.BUILDS: ("saving the builds", "save the builds that repository {repository} lacks"),
    StackStep.ABORT: ("rolling back", ""),
    StackStep.CLEAN: ("removing the jobs and scratch volumes", "remove the jobs and scratch volumes"),
}
"""Two texts for each step: one for its progress, and one for plans."""

_DRILL_STEPS = _STEPS | {StackStep.BUILDS: ("reading the builds", "read the builds that ran at the backup")}


def describe_step(stored: StoredStackTransfer, step: StoredStep, *, in_plan: bool = False) -> str:
    """Word a step as progress, such as `dumping shop_db`, or for a plan. Empty for a step that plans leave out."""
    transfer = stored.transfer
    service = f"{transfer.stack}_{step.service}"
    texts = _DRILL_STEPS if transfer.kind is StackTransferKind.DRILL else _STEPS
    progress_text, plan_text = texts[step.kind]
    template = plan_text if in_plan else progress_text
    return template.format(
        service=service,
        part=f"the dump of {service}" if step.service else f"volume {step.volume}",
        node=next((part.node for part in transfer.parts if part.volume == step.volume), ""),
        repository=transfer.repository,
    )


def space_text(needed_bytes: int, node: str, free_bytes: int | None) -> str:
    """Compare the space that a transfer needs on a node with the free space. None stands for an unknown shortage."""
    free = "less" if free_bytes is None else size_text(free_bytes)
    return f"the scratch volumes need about {size_text(needed_bytes)} on {node}, which has {free} free"


def saved_dumps_note(stored: StoredStackTransfer) -> str:
    """Say which dumps a backup has saved before it failed, and how to restore them."""
    transfer = stored.transfer
    services = [part.service for part in stored.saved_dumps]
    at = transfer.set_id[:ID_SHOWN]
    command = suggest.restore_stack(transfer.stack, services, at=at, repository=transfer.repository)
    return f"the dump of {listing(services)} is saved, and `{command}` restores it"


def event_of(transfer: StackTransfer) -> tuple[str, str]:
    """The reason and the message of the event for a transfer's start or end."""
    state = transfer.state
    reason = f"Stack{transfer.kind.title()}"
    if transfer.is_active:
        why = f": {transfer.why}" if transfer.why else ""
        return f"{reason}Started", f"{subject_of(transfer)} was started by {transfer.who}{why}"
    facts = _results(transfer) if state is TransferState.SUCCEEDED else [transfer.error or transfer.message]
    verb = f"has {state}" if state in (TransferState.SUCCEEDED, TransferState.FAILED) else f"was {state}"
    details = "; ".join(filter(None, (*facts, transfer.warning)))
    if transfer.kind is StackTransferKind.BACKUP and state is TransferState.SUCCEEDED and transfer.dumps_only:
        return "StackDumpsSaved", f"{subject_of(transfer)} has ended: {details}"
    return reason + state.title(), f"{subject_of(transfer)} {verb}: {details}"


def _results(transfer: StackTransfer) -> list[str]:
    outage = f"{listing(list(transfer.services))} stopped for {duration_text(round(transfer.outage_s, 1))}"
    source = f" of stack {transfer.source_stack}" if transfer.source_stack else ""
    noun = "dumps" if transfer.dumps_only else "backup"
    return [
        f"only the volumes of {listing(list(transfer.selected))}" if transfer.selected else "",
        f"{noun} {transfer.set_id[:ID_SHOWN]}{source} of {time_text(transfer.set_s)} in {transfer.repository}",
        size_text(transfer.size_bytes or 0),
        f"{transfer.proof} in {duration_text(round(transfer.restore_s, 1))}" if transfer.proof else "",
        *(
            f"the dump of {transfer.stack}_{part.service} has {contents_text(part.contents)}"
            for part in transfer.parts
            if part.contents
        ),
        outage if transfer.outage_s else "",
        f"the writers were frozen for {duration_text(round(transfer.frozen_s, 2))}" if transfer.frozen_s else "",
        f"it lacks {listing(list(transfer.unsaved))}" if transfer.unsaved else "",
    ]
