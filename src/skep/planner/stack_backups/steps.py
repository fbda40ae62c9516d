"""The state machine of a stack's backup, restore or drill.

`controller/stack_backups/driver.py` observes, stores and acts.

`advance` takes a stored transfer and the facts, and returns the next state or a reason to wait. A step goes from
`waiting` through `started` and `seen` to `done`; `graphs.py` lays the steps out. After a failure, the open steps are
replaced by ABORT, which rolls back, and CLEAN. A backup that gives up only its files takes the same way.

Each state is stored before anything is done for it, and all that is done can be repeated. Three rules keep the data:

- Only the *volume transfer*, an ordinary one of `planner/volume_backups/`, stops services and overwrites their volumes.
- A copy of a service gets a real volume only while that transfer has marked it as partial in a node label.
- A set is sealed, and so counts as a backup, only after each of its parts was seen to succeed.

A release does not wait for the seal if its backup has dumps, since those can be restored without one. The files from
before the release cannot be saved again, so that seal is repeated after a failure.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model.formats.durations import duration_text
from skep.model.restic.restic import Cause, Done, JobFailure, JobState, Outcome, Snapshot
from skep.model.stack_backups.stack_transfers import (
    Proof,
    StackStep,
    StackTransfer,
    StackTransferKind,
    StoredStackTransfer,
    StoredStep,
)
from skep.model.volume_backups.transfers import StoredTransfer, TransferItem, TransferState, TransferStep
from skep.planner.stack_backups import frequent
from skep.planner.stack_backups.app_outcomes import shortened
from skep.planner.stack_backups.dumps_only import why_given_up
from skep.planner.stack_backups.graphs import (
    APP_STEPS,
    RESTIC_STEPS,
    Graph,
    copies_on_real_volumes,
    is_in_place,
    job_name,
)
from skep.planner.stack_backups.observation import StackObservation
from skep.planner.stack_backups.reports import describe_step, saved_dumps_note
from skep.planner.volume_backups import transitions
from skep.planner.volume_backups.marks import WENT_BACK
from skep.planner.volume_backups.reports import undo_commands
from skep.planner.volume_backups.routes import why_taken
from skep.planner.volume_backups.transitions import END_S, LOCKED_S, RETRY_S, STALL_S, WAIT_S, Wait
from skep.planner.volumes.mounting_services import mounting_services

BACKUP = StackTransferKind.BACKUP
RESTORE = StackTransferKind.RESTORE
DRILL = StackTransferKind.DRILL

HEALTHY_S = 300.0
"""The longest wait for a database that should run, and does not."""

BUILDS_S = 300.0
"""How long a sealed backup waits for its builds, and so keeps a restore waiting. They are saved anyway."""

_DUMP_STEPS = (StackStep.FETCH, StackStep.COPY, StackStep.LOAD, StackStep.VERIFY)
"""The steps of a restore that fail if a dump or its image cannot be used."""

LOCKED_TRIES = round(LOCKED_S / (60 + RETRY_S))
"""How often a job is repeated while the repository is locked. Each job waits a minute for the lock."""


@dataclass(frozen=True, slots=True)
class StackTransferFacts:
    """The inputs of a decision.

    now_s: the wall time.
    idle_s: the time since a step began or ended, or a restic job made progress.
    jobs: those of the running steps, by their numbers. None stands for a job that does not exist.
    `volume_transfer`: the transfer of the real volumes, once it has started.
    observed: the stack and its Swarm. Set only if `needs_observation`, and the stack is not removed.
    other_stack_transfers, all_volume_transfers: those that are active, or have something left to remove.
    is_pruning: the repository's data is being repacked. A job that reads without a lock would take that for damage.
    leftovers: None while the clean-up goes on, and then a warning or "".
    copy_may_write: the clean-up must wait, because a copy might still write a real volume.
    error: why nothing could be observed.
    last_good: the stack's last good backup.
    """

    now_s: float = 0.0
    idle_s: float = 0.0
    jobs: Mapping[int, JobState | None] = field(default_factory=dict)
    volume_transfer: StoredTransfer | None = None
    observed: StackObservation | None = None
    is_stack_removed: bool = False
    other_stack_transfers: Sequence[StoredStackTransfer] = ()
    all_volume_transfers: Sequence[StoredTransfer] = ()
    is_pruning: bool = False
    leftovers: str | None = None
    copy_may_write: bool = False
    error: str = ""
    last_good: StackTransfer | None = None


Decision = StoredStackTransfer | Wait
"""The next state, or else the reason why the present one stays."""

REPLAN = Wait("planning again, because the stack has changed", STALL_S)
"""The wait that asks the driver to plan the transfer's parts and steps again."""


def needs_observation(stored: StoredStackTransfer, facts: StackTransferFacts) -> bool:
    """Whether the next decision depends on the stack and its Swarm, which the driver must then read.

    That is never so while all steps only wait for their jobs. Until its volume transfer exists, a restore looks before
    and after each job, for the sake of `_is_outdated`.
    """
    kinds = {step.kind for step in stored.running}
    is_between_jobs = any(job is None or job.outcome for job in facts.jobs.values())
    if stored.transfer.kind is RESTORE or StackStep.VOLUMES in kinds:
        needs_last_checks = StackStep.VOLUMES in kinds and is_before_volumes(stored, facts.volume_transfer)
        return is_between_jobs and (facts.volume_transfer is None or needs_last_checks)
    return is_between_jobs and not kinds.isdisjoint((StackStep.QUEUED, StackStep.SEAL))


def awaited_steps(stored: StoredStackTransfer, facts: StackTransferFacts) -> list[StoredStep] | None:
    """The steps whose jobs a waiting transfer must watch. Other news then comes only from the store and their logs.

    None if it must observe all facts again, or repeat an act.
    """
    waiting = (step for step in stored.steps if step.state == "waiting")
    awaits_turn = any(step.kind is StackStep.INIT or step.retry_s for step in waiting)
    if awaits_turn or facts.observed:
        return None
    with_volumes = (StackStep.PREPARE, StackStep.VOLUMES) if facts.volume_transfer else ()
    awaited = [step for step in stored.running if step.kind not in with_volumes]
    have_jobs = all(step.kind in (*APP_STEPS, *RESTIC_STEPS) and facts.jobs.get(step.number) for step in awaited)
    return awaited if have_jobs else None


def is_before_volumes(stored: StoredStackTransfer, volume_transfer: StoredTransfer | None) -> bool:
    """Whether the volume transfer has yet to be started, or has only been allowed to prepare a restore."""
    if volume_transfer is None:
        return True
    return stored.transfer.kind is RESTORE and volume_transfer.awaits_dumps and not volume_transfer.outcome


def advance(stored: StoredStackTransfer, facts: StackTransferFacts) -> Decision:
    """Decide the next state of an active transfer. The first running step that has news changes it.

    If none has, and no other step can start, the result is the wait with the shortest limit.
    """
    if interrupted := _interrupted(stored, facts):
        return interrupted
    waits = []
    for step in _deciding_steps(stored):
        decision = _decide_step(stored, step, facts)
        if isinstance(decision, Wait) and facts.idle_s >= decision.limit_s:
            error = f"gave up after {duration_text(decision.limit_s)}: {decision.why}"
            decision = _step_failed(stored, step, error, facts)
        if not isinstance(decision, Wait):
            return _with_due_steps_started(decision, facts)
        waits.append(decision)
    started = _with_due_steps_started(stored, facts)
    if started != stored:
        return started
    if not waits:  # no step runs, because `_must_wait` holds the next one back
        return Wait(f"waiting for repository {stored.transfer.repository}")
    return min(waits, key=lambda wait: wait.limit_s)


def _interrupted(stored: StoredStackTransfer, facts: StackTransferFacts) -> StoredStackTransfer | None:
    """The next state of a transfer that cannot go on, whichever steps are running. None if it can go on."""
    if _is_outdated(stored, facts):
        return abandoned(stored, WENT_BACK, facts.now_s)
    if stored.transfer.awaits_deploy and not stored.outcome:
        return failed(stored, "it began during a build, and its deploy takes another", TransferState.SKIPPED)
    if facts.is_stack_removed and _needs_stack(stored, facts.volume_transfer):
        return failed(stored, f"stack {stored.transfer.stack} was removed", TransferState.CANCELLED)
    if facts.volume_transfer and _has_lost_volume_transfer(stored, facts.volume_transfer):
        return _failed_with_volumes(stored, facts.volume_transfer)
    return None


def _is_outdated(stored: StoredStackTransfer, facts: StackTransferFacts) -> bool:
    """Whether the store has gone back in time, so that continuing this restore would overwrite newer data.

    Each restore notes its time in node labels, the marks. These then show more progress than the stored state.
    """
    if facts.volume_transfer:
        return facts.volume_transfer.is_outdated
    observed = facts.observed if stored.transfer.kind is RESTORE else None
    return observed is not None and observed.has_marks_after(stored.items_by_volume, stored.transfer.created_s)


def _needs_stack(stored: StoredStackTransfer, volume_transfer: StoredTransfer | None) -> bool:
    """Whether a step is left that needs the stack's services. Without one, it can finish after their removal."""
    has_volumes_ahead = stored.has_left(StackStep.VOLUMES) and is_before_volumes(stored, volume_transfer)
    return has_volumes_ahead or stored.has_left(StackStep.QUEUED, StackStep.FINISH, *APP_STEPS)


def _has_lost_volume_transfer(stored: StoredStackTransfer, volume_transfer: StoredTransfer) -> bool:
    """Whether a restore's volume transfer has failed or was cancelled. After PREPARE, no running step follows that."""
    is_needed = stored.transfer.kind is RESTORE and stored.has_left(StackStep.VOLUMES)
    return is_needed and volume_transfer.outcome is not None


def _decide_step(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Decision:
    """Decide on one running step."""
    # The first three cases need only the store, so they advance even while the cluster cannot be observed.
    if step.kind is StackStep.ABORT:
        return _abort(stored, step, facts)
    if step.kind is StackStep.PREPARE and facts.volume_transfer:
        is_prepared = facts.volume_transfer.transfer.step is TransferStep.WAIT
        return (
            _done(stored, step) if is_prepared else _follow_volume_transfer(stored, step, facts.volume_transfer, facts)
        )
    if step.kind is StackStep.VOLUMES and not is_before_volumes(stored, facts.volume_transfer):
        assert facts.volume_transfer is not None
        return _follow_volume_transfer(stored, step, facts.volume_transfer, facts)
    if facts.error:
        return Wait(facts.error, STALL_S)
    without_job = {
        StackStep.QUEUED: _begin,
        StackStep.PREPARE: _before_volume_transfer,
        StackStep.VOLUMES: _before_volume_transfer,
        StackStep.BUILDS: _follow_builds,
        StackStep.CLEAN: _clean,
    }
    decide = without_job.get(step.kind, _watch_job)
    return decide(stored, step, facts)


def _deciding_steps(stored: StoredStackTransfer) -> list[StoredStep]:
    """The running steps whose news count. Files beside unsaved dumps wait, since their failure would cost those."""
    if stored.has_files_beside_dumps and stored.has_left(StackStep.SAVE):
        return [step for step in stored.running if step.kind is not StackStep.VOLUMES]
    return stored.running


# --- From step to step


def _with(stored: StoredStackTransfer, **fields: object) -> StoredStackTransfer:
    """Change fields of the `StackTransfer` that users see."""
    return replace(stored, transfer=replace(stored.transfer, **fields))  # type: ignore[arg-type]


def _with_step(stored: StoredStackTransfer, step: StoredStep) -> StoredStackTransfer:
    return replace(stored, steps=tuple(step if old.number == step.number else old for old in stored.steps))


def _done(stored: StoredStackTransfer, step: StoredStep) -> StoredStackTransfer:
    return _with_step(_with(stored, lock=""), replace(step, state="done"))


def _with_due_steps_started(stored: StoredStackTransfer, facts: StackTransferFacts) -> StoredStackTransfer:
    """Start each step whose predecessors are done, and show the first running one as the transfer's step."""
    for step in stored.steps:
        is_due = step.state == "waiting" and all(stored.steps[number].state == "done" for number in step.after)
        if is_due and not _must_wait(stored, step, facts):
            stored = _with_step(stored, replace(step, state="started"))
            if step.kind is StackStep.CLEAN:
                stored = _with_result(stored, facts.now_s)
    shown = next(iter(_deciding_steps(stored)), None)
    if shown is None or not stored.transfer.is_active:
        return stored
    return _with(stored, step=shown.kind, message=describe_step(stored, shown))


def _must_wait(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> bool:
    """Whether a step must not start yet, although its predecessors are done."""
    if step.kind is StackStep.COPY and is_in_place(stored, step):
        # The copy writes a real volume, which must first be marked as partial.
        return not (facts.volume_transfer and facts.volume_transfer.may_load)
    if step.kind is StackStep.INIT:
        # Two jobs that create a repository at once can damage it, and any volume transfer may create it.
        repository = stored.transfer.repository
        of_stacks = (other.transfer for other in facts.other_stack_transfers)
        of_volumes = (other.transfer for other in facts.all_volume_transfers)
        is_being_created = any(other.repository == repository and other.step is StackStep.INIT for other in of_stacks)
        return is_being_created or any(other.repository == repository and other.is_active for other in of_volumes)
    # A retry that is further off than RETRY_S comes from a clock that has since been set back.
    return 0 < step.retry_s - facts.now_s <= RETRY_S


def _with_result(stored: StoredStackTransfer, now_s: float) -> StoredStackTransfer:
    """Note the result once only the clean-up is left: a backup's size, or the proof and duration of the others."""
    if stored.outcome:
        return stored
    if stored.transfer.kind is not BACKUP:
        return _with(stored, proof=proof_of(stored), restore_s=max(0.0, now_s - stored.begun_s))
    if stored.transfer.due_s and stored.request and stored.request.without_files:
        refused = _with(stored, error=stored.request.without_files, failed_step=StackStep.VOLUMES)
        return _with_saved_dumps(replace(refused, outcome=TransferState.FAILED))
    if stored.why_dumps_only:
        stored = stored.with_warning(f"only the dumps are saved, because {stored.why_dumps_only}")
    return _with(stored, size_bytes=sum(part.size_bytes or 0 for part in stored.transfer.parts))


def proof_of(stored: StoredStackTransfer) -> Proof:
    """What the steps of a restore or drill show, if they all succeed."""
    verified = {step.service for step in stored.steps if step.kind is StackStep.VERIFY}
    dumped = {part.service for part in stored.transfer.parts if part.service}
    are_dumps_verified = dumped <= verified and not unloaded_dumps(stored)
    return Proof.VERIFIED if verified and are_dumps_verified else Proof.FILES


def unloaded_dumps(stored: StoredStackTransfer) -> list[str]:
    """The volumes that have left the stack since their dumps were taken. A drill only fetches these."""
    loaded = {step.volume for step in stored.steps if step.kind is StackStep.LOAD}
    return [volume for volume, item in stored.items_by_volume.items() if item.is_dump and volume not in loaded]


# --- Failures and rollbacks


def failed(stored: StoredStackTransfer, error: str, state: TransferState = TransferState.FAILED) -> StoredStackTransfer:
    """Fail or cancel a transfer: give up its open steps, and add ABORT and CLEAN. It stays active until these end.

    A backup's snapshots need no undoing, because retention forgets the parts that no seal names, in due time.
    """
    graph = Graph([*map(_given_up, stored.steps)])
    abort = graph.add(StackStep.ABORT)
    graph.add(StackStep.CLEAN, [abort])
    stored = _with(stored, error=error, failed_step=stored.transfer.step)
    return _with_due_steps_started(replace(stored, outcome=state, steps=graph.steps), StackTransferFacts())


def _given_up(step: StoredStep) -> StoredStep:
    """Close an open step. An `aborted` one may have left something behind, and a `skipped` one has not begun."""
    if step.is_running:
        return replace(step, state="aborted")
    return replace(step, state="skipped") if step.state == "waiting" else step


def _step_failed(
    stored: StoredStackTransfer, step: StoredStep, error: str, facts: StackTransferFacts, cause: Cause | None = None
) -> StoredStackTransfer:
    """Fail the transfer at this step. A failure after the seal or in the clean-up is only a warning."""
    if step.kind is StackStep.BUILDS and stored.transfer.kind is BACKUP:
        return _done(stored.with_warning(f"its builds may not be saved yet, and skep keeps trying: {error}"), step)
    if step.kind is StackStep.CLEAN:
        return _ended(stored.with_warning(f"its jobs and scratch volumes are removed later: {error}"), facts.now_s)
    return failed(_with(stored, step=step.kind, cause=cause), error)


def _abort(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Decision:
    """Wait until the volume transfer has rolled back, and add to a restore's error how the volumes are left."""
    volume_transfer = facts.volume_transfer
    if volume_transfer and volume_transfer.transfer.is_active:
        return Wait(volume_transfer.transfer.message)
    error = stored.transfer.error
    if volume_transfer:
        stored = _with_volume_results(stored, volume_transfer)
    stored = _done(stored, step)
    if stored.transfer.kind is not RESTORE:
        return _with_saved_dumps(stored)
    if volume_transfer and volume_transfer.transfer.state is TransferState.SUCCEEDED:
        # The volumes have the restored data after all, so the restore counts as a success.
        stored = stored.with_warning(f"it was too late to roll back: {error}")
        return replace(_with(stored, error="", failed_step=None, cause=None), outcome=None)
    sentences = [error.removesuffix("."), _describe_volumes(volume_transfer)]
    if stored.older_advice and stored.outcome is TransferState.FAILED and stored.transfer.failed_step in _DUMP_STEPS:
        sentences += ("The dump may be the cause", stored.older_advice)
    return _with(stored, error=". ".join(sentences))


def _with_saved_dumps(stored: StoredStackTransfer) -> StoredStackTransfer:
    """Note the dumps that a backup without a seal has saved. If it has only skipped its files, it succeeds."""
    dumps = stored.saved_dumps
    stored = _with(stored, dumps_only=bool(dumps))
    if not dumps:
        return stored.with_warning("no data was saved") if stored.outcome is TransferState.SKIPPED else stored
    if stored.outcome is not TransferState.SKIPPED:
        return stored.with_warning(saved_dumps_note(stored))
    stored = replace(stored, outcome=None, why_dumps_only=stored.transfer.error)
    return _with(stored, parts=dumps, error="", failed_step=None, cause=None)


def _describe_volumes(volume_transfer: StoredTransfer | None) -> str:
    """Say which data the volumes have after a failed restore. The worst case among them decides."""
    fills = {item.fill for item in volume_transfer.items} if volume_transfer else set()
    if "partial" in fills:
        return "Volumes are left incomplete, and their services do not start on them. Run the restore again"
    if "pinned" in fills:
        return "The volumes have the restored data"
    return "The volumes have their earlier data again" if "undone" in fills else "No volume was changed"


def why_not_cancellable(stored: StoredStackTransfer, volume_transfer: StoredTransfer | None) -> str:
    """Why it is too late to cancel an active transfer, or ""."""
    if stored.has_begun(StackStep.CLEAN):
        return "it only has to clean up"
    if stored.has_begun(StackStep.SEAL):
        return "its backup is complete"
    if stored.transfer.kind is RESTORE and volume_transfer and not volume_transfer.outcome:
        return transitions.why_not_cancellable(volume_transfer)
    return ""


def abandoned(stored: StoredStackTransfer, error: str, now_s: float) -> StoredStackTransfer:
    """End a transfer whose stored state cannot be trusted. Nothing more is done for it but to clean up.

    Any of its steps may have run since. So all count as `aborted`, and the clean-up looks for the remains of each.
    """
    transfer = stored.transfer
    steps = tuple(replace(step, state="aborted") for step in stored.steps)
    stored = _with(stored, error=transfer.error or error, failed_step=transfer.failed_step or transfer.step, proof=None)
    return _ended(replace(stored, outcome=TransferState.FAILED, steps=steps), now_s)


def given_way(stored: StoredStackTransfer, to: str, now_s: float) -> StoredStackTransfer:
    """End a drill or a frequent backup at once, for the work that `to` names.

    Neither stops a service or writes a real volume, so the clean-up can follow. One that has its result keeps it.
    """
    if stored.outcome or stored.has_begun(StackStep.CLEAN):
        return _ended(stored, now_s)
    skipped = replace(stored, outcome=TransferState.SKIPPED, steps=tuple(map(_given_up, stored.steps)))
    return _with(_ended(skipped, now_s), message=f"it gave way to {to}")


def is_delicate(stored: StoredStackTransfer, volume_transfer: StoredTransfer | None) -> bool:
    """Whether a backup is in a short step that should not be broken off.

    A half-made repository takes no backup, and a seal that arrives late names parts that retention may forget.
    """
    is_of_files = volume_transfer is not None and volume_transfer.transfer.step is TransferStep.INIT
    return is_of_files or any(step.kind in (StackStep.INIT, StackStep.SEAL) for step in stored.running)


def _ended(stored: StoredStackTransfer, now_s: float) -> StoredStackTransfer:
    state = stored.outcome or TransferState.SUCCEEDED
    return _with(stored, state=state, step=StackStep.DONE, message="", lock="", ended_s=now_s)


def cleaned(stored: StoredStackTransfer, leftovers: str) -> StoredStackTransfer:
    """Reduce a transfer to its entry in the history, after its clean-up. `leftovers` is a warning, or empty."""
    return StoredStackTransfer(stored.with_warning(leftovers).transfer)


# --- Steps without jobs


def _begin(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Decision:
    """Leave the queue once nothing is in the way, and note the revision and the images that run."""
    observed = facts.observed
    transfer = stored.transfer
    assert observed is not None
    if _follows_frequent(stored, facts):
        return Wait("waiting for the end of a frequent backup's jobs", STALL_S)
    if transfer.kind is DRILL and facts.is_pruning:
        return Wait(f"waiting until repository {transfer.repository} is pruned")
    if transfer.kind is BACKUP:
        wait = _wait_before_backup(stored, observed, facts.now_s)
    else:
        wait = _wait_for_earlier_copy(stored, facts.other_stack_transfers)
    if wait:
        return wait
    stored = replace(stored, begun_s=facts.now_s, revision=observed.revision, images=tuple(observed.images.items()))
    if transfer.kind is BACKUP:
        images = observed.images
        parts = (replace(part, image=images.get(f"{transfer.stack}_{part.service}", "")) for part in transfer.parts)
        stored = _with(stored, set_s=facts.now_s, parts=tuple(parts))
    return _done(stored, step)


def _follows_frequent(stored: StoredStackTransfer, facts: StackTransferFacts) -> bool:
    """Whether a frequent backup of the stack has given way, and has not yet left its database and its volumes."""
    of_stacks = (other.transfer.stack for other in facts.other_stack_transfers if other.transfer.is_frequent)
    of_volumes = (other.transfer for other in facts.all_volume_transfers if other.is_frequent)
    return stored.transfer.stack in {*of_stacks, *(files.stack for files in of_volumes if files.is_active)}


def _wait_before_backup(stored: StoredStackTransfer, observed: StackObservation, now_s: float) -> Wait | None:
    """What a backup waits for, if anything: the end of a deploy, a new plan, or a healthy database to dump."""
    transfer = stored.transfer
    # A deploy that never ends must not keep the stack from being backed up.
    # A frequent backup has had that wait before its start.
    has_waited_enough = transfer.is_frequent or now_s - transfer.created_s >= WAIT_S
    # The backup before a release never waits, because that deploy waits for it.
    if observed.is_deploying and not transfer.release and not has_waited_enough:
        return Wait(f"waiting until the deploy of stack {transfer.stack} has ended")
    if stored.basis != observed.fingerprint:
        return REPLAN
    if down := [part.service for part in transfer.parts if part.service and not observed.is_up(part.service)]:
        name = observed.stack.services[down[0]].name
        why = f"the dump needs {name}, which does not run or is not healthy"
        if transfer.is_frequent:
            return Wait(why, frequent.BLOCKED_S)
        return Wait(f"{why}. To save its files instead, run `skep workload stop {name}`", HEALTHY_S)
    return None


def _wait_for_earlier_copy(stored: StoredStackTransfer, others: Sequence[StoredStackTransfer]) -> Wait | None:
    """Hold a restore while the copy of a failed one may still write a target volume, as when its node is cut off."""
    if stored.transfer.kind is not RESTORE:
        return None
    targets = {(part.volume, part.node_id) for part in stored.transfer.parts}
    given_up = (other for other in others if other.outcome)
    for other in given_up:
        for step in copies_on_real_volumes(other):
            if (step.volume, step.node) in targets:
                return Wait(f"waiting until job {job_name(other, step)} has certainly ended", END_S)
    return None


def _before_volume_transfer(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Decision:
    """Make the last checks before the real volumes are touched. After a wait, the driver lets their transfer run."""
    observed = facts.observed
    transfer = stored.transfer
    refusal = facts.jobs.get(step.number)  # the step has no job; the driver reports a refused start in its place
    assert observed is not None
    if refusal and isinstance(refusal.outcome, JobFailure):
        return _step_failed(stored, step, refusal.outcome.message, facts)
    users = mounting_services((), observed.data.services) if transfer.source_stack else ()
    if shared := [why for volume in stored.items_by_volume if (why := why_taken(volume, transfer.stack, users))]:
        return _step_failed(stored, step, "; ".join(shared), facts)
    # The files that one version of a database has made from a dump may not suit another version.
    items = stored.items_by_volume
    loaded = {f"{transfer.stack}_{part.service}" for part in transfer.parts if items[part.volume].scratch}
    for name, image in stored.images:
        if name in loaded and observed.images.get(name, image) != image:
            return _step_failed(stored, step, f"{name} got another image while its dump was loaded", facts)
    return Wait(describe_step(stored, step), STALL_S)


def _follow_volume_transfer(
    stored: StoredStackTransfer, step: StoredStep, volume_transfer: StoredTransfer, facts: StackTransferFacts
) -> Decision:
    """Wait for the volume transfer, and fail if it fails. The wait has no limit, because that transfer has its own."""
    if why := why_given_up(stored, volume_transfer, facts.last_good, facts.now_s):
        return failed(stored, why, TransferState.SKIPPED)
    if why := frequent.why_blocked(volume_transfer, facts.now_s):
        return failed(stored, why, TransferState.SKIPPED)
    if volume_transfer.outcome:
        return _failed_with_volumes(stored, volume_transfer)
    if volume_transfer.transfer.is_active:
        return Wait(volume_transfer.transfer.message)
    return _done(_with_volume_results(stored, volume_transfer), step)


def _failed_with_volumes(stored: StoredStackTransfer, volume_transfer: StoredTransfer) -> StoredStackTransfer:
    """Fail or cancel a transfer with the outcome and the error of its volume transfer."""
    assert volume_transfer.outcome is not None
    stored = _with(stored, step=StackStep.VOLUMES, cause=volume_transfer.transfer.cause)
    if not volume_transfer.may_stop:
        stored = _with(stored, freeze_fault=volume_transfer.transfer.freeze_fault)
    return failed(stored, volume_transfer.transfer.error, volume_transfer.outcome)


def _with_volume_results(stored: StoredStackTransfer, volume_transfer: StoredTransfer) -> StoredStackTransfer:
    """Take over the results of the ended volume transfer: its snapshots, outage, undo commands and warning."""
    for item in volume_transfer.items:
        stored = _with_item(stored, item)
    result = volume_transfer.transfer
    stored = _with(stored, services=result.services, outage_s=result.outage_s, undo=undo_commands(volume_transfer))
    stored = _with(stored, frozen_s=result.frozen_s, freeze_fault=result.freeze_fault)
    return stored if result.warning in stored.transfer.warning else stored.with_warning(result.warning)


def _with_item(stored: StoredStackTransfer, item: TransferItem) -> StoredStackTransfer:
    """Store the new state of one volume, and show it in the transfer's part."""
    assert stored.volumes is not None
    parts = {part.volume: part for part in stored.transfer.parts}
    if stored.transfer.kind is BACKUP:
        parts[item.volume] = replace(parts[item.volume], size_bytes=item.size_bytes)
    elif item.fill and item.volume in parts:  # the snapshot of overwritten data counts from the first write on
        parts[item.volume] = replace(parts[item.volume], saved_snapshot=item.saved)
    items = stored.items_by_volume | {item.volume: item}
    return _with(replace(stored, volumes=stored.volumes.with_items(items.values())), parts=tuple(parts.values()))


def are_dumps_done(stored: StoredStackTransfer) -> bool:
    """Whether all dumps of a backup are written to their scratch volumes, or those of a restore are loaded there."""
    if stored.transfer.kind is RESTORE:
        return stored.has_begun(StackStep.VOLUMES)
    dumps = (step for step in stored.steps if step.kind is StackStep.DUMP)
    return all(step.state == "done" for step in dumps)


def is_loaded(stored: StoredStackTransfer) -> bool:
    """Whether all copies have their dumps, and have stopped cleanly."""
    return not stored.outcome and not stored.has_left(StackStep.FINISH)


def blocks_deploys(stored: StoredStackTransfer, volume_transfer: StoredTransfer | None, *, is_rollback: bool) -> bool:
    """Whether a deploy of the stack must wait for this active transfer."""
    if stored.transfer.kind is not RESTORE:
        # A release would break a dump off. But no dump delays a rollback.
        return not is_rollback and any(step.kind is StackStep.DUMP for step in stored.running)
    # A restore would undo the migration of a release, until it starts the services again.
    is_before_start = volume_transfer is None or TransferStep.START in volume_transfer.steps
    return stored.has_left(StackStep.VOLUMES) and is_before_start


def may_still_dump(stored: StoredStackTransfer) -> bool:
    """Whether a dump was broken off, and the clean-up has not yet seen its container end.

    Its connection still holds locks. A migration would queue behind them, and block all reads of its table.
    """
    return any(step.kind is StackStep.DUMP and step.state == "aborted" for step in stored.steps)


def _follow_builds(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Decision:
    """Wait until the stack's builds are saved, or those of a drill's set are read."""
    job = facts.jobs.get(step.number)
    outcome = job.outcome if job else None
    message = describe_step(stored, step)
    if isinstance(outcome, JobFailure):
        return _step_failed(stored, step, f"{message}: {outcome.message}", facts)
    if isinstance(outcome, Done):
        return _done(stored.with_warning("; ".join(outcome.warnings)), step)
    return Wait(message, BUILDS_S if stored.transfer.kind is BACKUP else math.inf)


def _clean(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Decision:
    """End the transfer when its clean-up is done.

    In two cases it ends first, and the driver cleans up afterwards: if a copy on a real volume has not certainly ended,
    and if it `ends_before_clean_up`.
    """
    if facts.leftovers is not None and not _is_preparation_ending(stored, facts):
        return cleaned(_ended(stored, facts.now_s), facts.leftovers)
    if facts.copy_may_write or stored.ends_before_clean_up:
        return _ended(stored, facts.now_s)
    return Wait(describe_step(stored, step), STALL_S)


def _is_preparation_ending(stored: StoredStackTransfer, facts: StackTransferFacts) -> bool:
    """Whether a failed load has just broken off the jobs of PREPARE. They only read, so the wait for them is short."""
    files = facts.volume_transfer
    if not (files and files.awaits_dumps and stored.transfer.kind is RESTORE):
        return False
    return any(not job.is_sealed for job in files.spent) and facts.idle_s < RETRY_S


# --- Steps with jobs


def _watch_job(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Decision:
    """Decide on a step by the state of its job."""
    job = facts.jobs.get(step.number)
    message = describe_step(stored, step)
    if job is None:
        if step.state == "seen":
            # A job that has vanished is not created again: a second load would add to the first.
            return _step_failed(stored, step, f"job {job_name(stored, step)} was removed", facts)
        return Wait(message, STALL_S)  # the driver creates it
    if isinstance(job.outcome, JobFailure):
        return _after_failure(stored, step, job.outcome, facts)
    if job.outcome:
        return _after_success(stored, step, job.outcome, facts)
    is_past_lock = bool(stored.transfer.lock and job.done_bytes) and step.kind is StackStep.SAVE
    if step.state != "seen" or is_past_lock:
        return _with_step(_with(stored, lock="") if is_past_lock else stored, replace(step, state="seen"))
    limit_s = STALL_S if step.kind in RESTIC_STEPS else math.inf  # `app_outcomes.py` has the limits of the others
    detail = job.detail or stored.transfer.lock
    return Wait(f"{message}: {detail}" if detail else message, limit_s)


def _after_success(
    stored: StoredStackTransfer, step: StoredStep, outcome: Outcome, facts: StackTransferFacts
) -> Decision:
    """Finish a step whose job has succeeded. The snapshot of a dump is noted for the seal, unless it is empty."""
    if isinstance(outcome, Snapshot):
        if not outcome.size_bytes:
            return _step_failed(stored, step, f"the saved dump of {step.service} is empty", facts)
        item = replace(stored.items_by_volume[step.volume], snapshot=outcome.id, size_bytes=outcome.size_bytes)
        stored = _with_item(stored, replace(item, uploaded_bytes=outcome.added_bytes))
    if isinstance(outcome, Done):
        stored = _with_report(stored, step, outcome)
    if step.kind is StackStep.SEAL and facts.observed and facts.observed.images != dict(stored.images):
        stored = stored.with_warning(
            "the stack got other images during the backup, so its files may be from after that"
        )
    return _done(stored, step)


def _with_report(stored: StoredStackTransfer, step: StoredStep, report: Done) -> StoredStackTransfer:
    """Note the warnings of a recipe's dump or load, the size that a dump has measured, and the contents of a load."""
    if report.volume_bytes:
        stored = replace(stored, volume_bytes=(*stored.volume_bytes, (step.volume, report.volume_bytes)))
    for warning in report.warnings:
        stored = stored.with_warning(f"the {step.kind} of {stored.transfer.stack}_{step.service}: {shortened(warning)}")
    if report.contents is None:
        return stored
    parts = stored.transfer.parts
    counted = (replace(part, contents=report.contents) if part.volume == step.volume else part for part in parts)
    return _with(stored, parts=tuple(counted))


def _after_failure(
    stored: StoredStackTransfer, step: StoredStep, failure: JobFailure, facts: StackTransferFacts
) -> Decision:
    """Repeat a step whose job has failed for a reason that can be fixed. Otherwise fail the transfer."""
    cause = failure.cause
    retry = replace(step, state="waiting", tries=step.tries + 1)
    follows_files = stored.has_begun(StackStep.VOLUMES) and not stored.has_files_beside_dumps
    has_written = bool(stored.saved_dumps) or stored.has_begun(StackStep.INIT) or follows_files
    is_first_write = step.kind is StackStep.SAVE and not has_written
    if cause is Cause.NO_REPOSITORY and is_first_write:
        if facts.volume_transfer and facts.volume_transfer.transfer.is_active:
            # That transfer creates the repository too, and INIT would wait until it has copied all files.
            return _with_step(stored, replace(retry, retry_s=facts.now_s + RETRY_S))
        # The first backup creates the repository. A later step does not, since the earlier parts would be missing.
        init = StoredStep(len(stored.steps), StackStep.INIT, node=step.node)
        return _with_step(replace(stored, steps=(*stored.steps, init)), replace(retry, after=(init.number,)))
    earlier = stored.steps[: step.number]
    beside = [other for other in earlier if other.kind is StackStep.VOLUMES and other.number not in step.after]
    if cause is Cause.NO_REPOSITORY and step.kind is StackStep.SAVE and beside:
        # In a transfer that skep 0.5.0 has stored, the volume transfer runs beside this, and creates the repository.
        return _with_step(stored, replace(retry, after=(*step.after, beside[0].number)))
    if cause in (Cause.NODE_DOWN, Cause.NOT_STARTED) and step.kind is StackStep.SEAL and step.node:
        return _with_step(stored, replace(retry, node=""))  # a seal reads no volume, so any node can write it
    if cause is Cause.LOCKED and step.kind in (StackStep.SAVE, StackStep.SEAL) and step.tries < LOCKED_TRIES:
        return _with_step(_with(stored, lock=failure.message), replace(retry, retry_s=facts.now_s + RETRY_S))
    context = f"{describe_step(stored, step)}: " if step.kind in RESTIC_STEPS else ""
    return _step_failed(stored, step, context + failure.message, facts, cause)
