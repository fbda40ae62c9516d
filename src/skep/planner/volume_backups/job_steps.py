"""Decides the steps of a transfer that run restic: launches their jobs, watches them, and takes their outcomes.

`steps.py` explains the state machine, and `batches.py` lays the jobs out.
"""

from collections.abc import Sequence
from dataclasses import replace

from skep.model.restic import restic
from skep.model.restic.restic import Cause, JobFailure, Snapshot, Space
from skep.model.volume_backups.transfers import (
    StoredJob,
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferStep,
)
from skep.planner.volume_backups import batches, parents, safeguards, swaps
from skep.planner.volume_backups.observation import (
    stopped_services,
)
from skep.planner.volume_backups.orders import (
    BACKUPS,
    EXCLUSIVE,
    ON_REPOSITORY,
    RESTORES,
    can_end_outage,
    saves_draft,
    set_of,
)
from skep.planner.volume_backups.reports import describe_step, failure_advice
from skep.planner.volume_backups.transitions import (
    LOCKED_S,
    RETRY_S,
    STALL_S,
    STUCK_S,
    Decision,
    TransferFacts,
    Wait,
    failed,
    follows_swap,
    is_optional,
    next_step,
    observation_of,
    steps_of,
    wait_for_writer,
    with_item,
    with_spent,
    with_view,
    with_warning,
)

# --- Steps with jobs


def run_jobs(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """Decide a step that runs restic for each volume: launch the jobs, watch them, and take their outcomes."""
    # This comes first, so that no outcome is accepted after a service has run beside its job.
    if facts.observed and (why := safeguards.why_copy_is_invalid(stored, facts.observed, facts.term)):
        if stored.transfer.step is TransferStep.RESTORE and stored.transfer.kind is TransferKind.RESTORE:
            # Setting `was_partial` rules out the UNDO. A service may have written since the data was saved, and the
            # UNDO would erase those writes too.
            stored = stored.with_items(replace(item, was_partial=True) for item in stored.items)
        return failed(stored, why, facts.now_s)
    if any(state and state.outcome for state in facts.jobs.values()):
        return _take_outcomes(stored, facts)
    if stored.transfer.lock and any(state and state.done_bytes for state in facts.jobs.values()):
        return with_view(stored, lock="")  # a job copies, so it has got past the lock
    return _watch_jobs(stored, facts) if stored.present_jobs else _launch_jobs(stored, facts)


def _launch_jobs(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """List jobs for the pending volumes, once their targets and the repository are free. The driver creates them."""
    step = stored.transfer.step
    pending = batches.pending_items(stored)
    awaits_drafts = step in (TransferStep.LOCK, TransferStep.READ, TransferStep.FIRST_SAVE) and not stored.is_halted
    spares_no_outage = awaits_drafts and not stopped_services(stored, observation_of(facts))
    if not pending or (spares_no_outage and step is TransferStep.FIRST_SAVE):
        return next_step(stored, facts.now_s)
    if step in RESTORES and (reads := _missing_reads(stored)):
        return next_step(replace(stored, steps=(*reads, step, *stored.steps)), facts.now_s)
    if 0 < stored.retry_s - facts.now_s <= RETRY_S:  # a later time means that the clock was set back
        return Wait(f"{stored.transfer.message}: {stored.transfer.lock or 'about to try again'}")
    must_be_free: Sequence[TransferItem] = stored.items
    if step is TransferStep.UNDO:
        # The volumes that are free go first: a dead node must not keep the others from their data.
        pending = [item for item in pending if not wait_for_writer(stored, facts, [item])] or pending
        must_be_free = pending
    uses_target = step in RESTORES or step is TransferStep.SAVE
    if uses_target and (wait := wait_for_writer(stored, facts, must_be_free)):
        return wait
    if spares_no_outage:
        stored = replace(stored, steps=tuple(later for later in stored.steps if later is not TransferStep.FIRST_SAVE))
    launched = _with_new_jobs(stored, pending[:1] if step in EXCLUSIVE else pending)
    takes_lock = any(job.step in BACKUPS | ON_REPOSITORY for job in launched.jobs)
    conflict = safeguards.repository_conflict(stored, facts.others, facts.being_created) if takes_lock else ""
    return Wait(conflict) if conflict else launched


def _missing_reads(stored: StoredTransfer) -> list[TransferStep]:
    """The reads that must still precede the first write. A transfer that skep 0.3.0 has stored lacks these steps."""
    has_written = any(item.fill for item in stored.items)
    if has_written:
        return []
    reads = (step for step in steps_of(stored.transfer.kind) if step in (TransferStep.READ, TransferStep.READ_BACK))
    return [step for step in reads if batches.pending_items(with_view(stored, step=step))]


def _with_new_jobs(stored: StoredTransfer, items: Sequence[TransferItem]) -> StoredTransfer:
    """Add the jobs for these items. What they may leave behind is stored with them, before any of them exists."""
    step = stored.transfer.step
    stored = batches.with_new_jobs(stored, items)
    if step in RESTORES:
        for item in items:
            stored = with_item(stored, item.volume, fill="partial")
    takes_draft = saves_draft(stored) if step is TransferStep.SAVE else step in BACKUPS
    # Retention removes the unused parts of a set. A restore leaves its draft to the next backup: TIDY would make it
    # wait for every lock, also for that of the node whose death it repairs.
    leaves_drafts = takes_draft and not set_of(stored) and step is not TransferStep.FIRST_SAVE
    return replace(stored, has_drafts=stored.has_drafts or leaves_drafts)


def _watch_jobs(stored: StoredTransfer, facts: TransferFacts) -> Wait:
    """Wait for the jobs. A job that reports errors gets less time in TIDY, and if its failure would end an outage.

    There, a job that reports nothing ends itself: see SILENCE_S of `restic_requests.py`.
    """
    message = stored.transfer.message
    troubled = next((state for state in facts.jobs.values() if state and state.detail), None)
    if troubled is None:
        if stored.transfer.lock:
            message = f"{message}: {stored.transfer.lock}"
        return Wait(message, STALL_S)
    gives_up_early = bool(stored.deadline_s) or can_end_outage(stored) or stored.transfer.step is TransferStep.TIDY
    return Wait(f"{message}: {troubled.detail}", STUCK_S if troubled.has_started and gives_up_early else STALL_S)


# --- The outcomes of jobs


def _take_outcomes(stored: StoredTransfer, facts: TransferFacts) -> StoredTransfer:
    """Take all outcomes of the present step in one decision, since each stored state costs a write."""
    for job in stored.present_jobs:
        state = facts.jobs.get(job.volume)
        if state and state.outcome and job in stored.jobs:  # a failure may have given the others up
            stored = with_spent(stored, [job], has_ended=not state.may_run)
            stored = _after_outcome(stored, job, state.outcome, facts.now_s)
    return stored


def _after_outcome(stored: StoredTransfer, job: StoredJob, outcome: restic.Outcome, now_s: float) -> StoredTransfer:
    """The state after one job's outcome. The step ends with the success of its last volume."""
    if isinstance(outcome, JobFailure):
        return _after_failure(stored, job, outcome, now_s)
    if isinstance(outcome, Space) and (why := safeguards.unexpected_data(stored, job.volume, outcome)):
        return failed(stored, why, now_s)
    stored = with_item(stored, job.volume, is_done=True)
    if isinstance(outcome, Space):
        stored = _after_measure(stored, job, outcome)
    elif isinstance(outcome, Snapshot):
        stored = _after_snapshot(stored, job, outcome)
    else:
        stored = _after_other_success(stored, job)
    return stored if batches.pending_items(stored) else next_step(stored, now_s)


def _after_measure(stored: StoredTransfer, job: StoredJob, space: Space) -> StoredTransfer:
    """Note whether the target has data that must be saved."""
    if stored.transfer.kind is TransferKind.RESTORE and TransferStep.READ not in stored.steps:
        # If the target was empty at the time of the plan, READ was skipped. Queue it again: there may be data now.
        stored = replace(stored, steps=(TransferStep.READ, *stored.steps))
    return with_item(stored, job.volume, must_save=safeguards.needs_saving(stored, space))


def _after_snapshot(stored: StoredTransfer, job: StoredJob, snapshot: Snapshot) -> StoredTransfer:
    """Note the snapshot that a job has taken or confirmed. To confirm one gives it a new ID."""
    volume = job.volume
    is_shown = volume == stored.items[0].volume  # users see the snapshots of the first volume
    if job.step is TransferStep.FIRST_SAVE:
        return with_item(stored, volume, first_saved=snapshot.id)
    if stored.transfer.is_of_old_copy:
        stored = with_view(stored, snapshot_s=snapshot.time_s, size_bytes=snapshot.size_bytes)
    if job.step in (TransferStep.SAVE, TransferStep.KEEP):
        stored = with_item(stored, volume, saved=snapshot.id)
        if is_shown and job.step is TransferStep.KEEP:
            stored = with_view(stored, saved_snapshot=snapshot.id)
        return stored
    if job.step is TransferStep.CONFIRM:
        stored = with_item(stored, volume, snapshot=snapshot.id, is_confirmed=True)
        if is_shown:
            stored = with_view(stored, snapshot=snapshot.id, snapshot_s=stored.items[0].snapshot_s)
        return stored
    stored = with_item(stored, volume, snapshot=snapshot.id, snapshot_s=snapshot.time_s, size_bytes=snapshot.size_bytes)
    earlier_bytes = next(item.uploaded_bytes for item in stored.items if item.volume == volume)
    stored = with_item(stored, volume, uploaded_bytes=earlier_bytes + snapshot.added_bytes)
    return with_view(stored, size_bytes=sum(item.size_bytes or 0 for item in stored.items))


def _after_other_success(stored: StoredTransfer, job: StoredJob) -> StoredTransfer:
    """Note the success of a job that has no result."""
    if job.step is TransferStep.UNDO:
        stored = with_item(stored, job.volume, fill="undone")
    elif job.step in (TransferStep.READ, TransferStep.STAGE):
        stored = with_item(stored, job.volume, is_read=True)
    elif job.step is TransferStep.READ_BACK:
        stored = with_item(stored, job.volume, is_read_back=True)
        if stored.transfer.is_of_old_copy:
            stored = with_view(stored, snapshot=stored.item_of(job.volume).saved)
        is_replaced_data = stored.is_swap or not (stored.transfer.is_of_old_copy or saves_draft(stored))
        if is_replaced_data and job.volume == stored.items[0].volume:
            stored = with_view(stored, saved_snapshot=stored.item_of(job.volume).saved)
    return replace(stored, has_repository=True)


def _after_failure(stored: StoredTransfer, job: StoredJob, failure: JobFailure, now_s: float) -> StoredTransfer:
    """Give up the work that a failure takes with it, and deal with a missing volume. Other jobs can redo that work."""
    step = job.step
    cause = failure.cause
    batch = [other for other in stored.jobs if other.name == job.name]
    if cause is Cause.NO_VOLUME and job.place:  # Docker has refused the whole batch, for any one of its volumes
        return replace(with_spent(stored, batch), is_unbatched=True)
    stored = with_spent(stored, [other for other in batch if other.step is not step])  # it ends with this step
    if follows_swap(stored):
        return _after_failed_save(stored, job, failure, now_s)
    if cause is Cause.NO_VOLUME and step is TransferStep.SAVE and stored.transfer.kind is TransferKind.RESTORE:
        return with_item(stored, job.volume, must_save=False)
    return _after_own_failure(stored, job, failure, now_s)


def _after_failed_save(stored: StoredTransfer, job: StoredJob, failure: JobFailure, now_s: float) -> StoredTransfer:
    """Repeat a job for the old data of a swap, or else go on without that volume."""
    if swaps.is_worth_another_save(stored, failure.cause):
        stored = with_view(stored, lock=failure.message if failure.cause is Cause.LOCKED else "")
        return replace(stored, retry_s=now_s + RETRY_S, attempt=stored.attempt + 1)
    warning = f"{stored.transfer.message}: volume {job.volume}: {failure.message}"
    stored = with_warning(with_item(stored, job.volume, is_done=True), warning)
    return stored if batches.pending_items(stored) else next_step(stored, now_s)


def _after_own_failure(stored: StoredTransfer, job: StoredJob, failure: JobFailure, now_s: float) -> StoredTransfer:
    """Work around a failed job if possible, and else fail the transfer. A volume that stays pending is retried."""
    step = job.step
    cause = failure.cause
    if cause is Cause.NO_REPOSITORY and step in BACKUPS and not stored.has_repository:
        return next_step(replace(stored, steps=(TransferStep.INIT, step, *stored.steps)), now_s)
    if parents.may_have_lost_parent(job, cause):
        return with_item(stored, job.volume, snapshot="", may_use_parent=False, changed_bytes=None)
    if _can_do_without(step, cause):
        return with_item(stored, job.volume, is_done=True)
    could_run_elsewhere = step in ON_REPOSITORY and bool(job.node) and stored.on_swarm  # these steps need no volume
    if cause in (Cause.NODE_DOWN, Cause.NOT_STARTED) and could_run_elsewhere:
        return replace(stored, is_anywhere=True)
    if _should_retry(stored, job, cause, now_s):
        stored = with_view(stored, lock=failure.message if cause is Cause.LOCKED else "")
        return replace(stored, retry_s=now_s + RETRY_S)
    if cause in (Cause.WRONG_PASSWORD, Cause.NO_REPOSITORY, Cause.READ_ONLY):
        stored = replace(stored, has_drafts=False)  # TIDY would fail too, and the next backup discards the drafts
    prefix = f"{describe_step(stored.transfer)}: volume {job.volume}: " if stored.transfer.stack else ""
    error = prefix + failure.message + failure_advice(stored.transfer, job.volume, cause)
    return failed(stored, error, now_s, cause=cause)


def _can_do_without(step: TransferStep, cause: Cause) -> bool:
    """Whether a draft has failed only because files come and go while the services run. A later step then reads all."""
    if step is TransferStep.FIRST_SAVE:
        return cause in (Cause.INCOMPLETE, Cause.NO_VOLUME)
    return cause is Cause.INCOMPLETE and step in (TransferStep.FIRST_BACKUP, TransferStep.DRAFT)


def _should_retry(stored: StoredTransfer, job: StoredJob, cause: Cause, now_s: float) -> bool:
    """Whether a failed job is repeated after a pause: an undo after any failure, and other jobs to outlast a lock."""
    step_age_s = now_s - stored.since_s
    # Only the undo brings the data back. To give it up would also stop the undo of the other volumes.
    if job.step is TransferStep.UNDO and (step_age_s < STALL_S or stored.jobs):
        return True
    is_in_outage = stored.is_halted and bool(stored.transfer.services)
    is_worth_waiting = not is_in_outage and not is_optional(stored)
    return cause is Cause.LOCKED and is_worth_waiting and step_age_s < LOCKED_S
