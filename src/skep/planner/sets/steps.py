"""The state machine of a stack's backup, restore or drill. `controller/sets/driver.py` observes, stores and acts.

Each state is stored before anything is done for it, and all that is done can be repeated. Three rules keep the data:

- Only the *inner* transfer, an ordinary one, stops services and overwrites their volumes.
- A copy gets a real volume only while that transfer has it marked as partial.
- A set is sealed only after each of its parts was seen to succeed.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model.durations import duration_text
from skep.model.restic import Cause, JobFailure, JobState, Outcome, Snapshot
from skep.model.sets import Proof, StackStep, StackTransferKind, StoredStackTransfer, StoredStep
from skep.model.transfers import StoredTransfer, TransferItem, TransferState, TransferStep
from skep.planner.backups import steps as inner_steps
from skep.planner.backups.marks import WENT_BACK
from skep.planner.backups.reports import undo_commands
from skep.planner.backups.steps import END_S, LOCKED_S, RETRY_S, STALL_S, WAIT_S, Wait
from skep.planner.sets.graphs import APP_STEPS, RESTIC_STEPS, Graph, is_in_place, job_name, writers
from skep.planner.sets.observation import StackObservation
from skep.planner.sets.reports import describe_step

BACKUP = StackTransferKind.BACKUP
RESTORE = StackTransferKind.RESTORE
DRILL = StackTransferKind.DRILL

HEALTHY_S = 300.0
"""The longest wait for a database that should run, and does not."""

LOCKED_TRIES = round(LOCKED_S / (60 + RETRY_S))
"""Each job waits a minute for the repository's lock."""


@dataclass(frozen=True, slots=True)
class StackTransferFacts:
    """The inputs of a decision.

    idle_s: the time since a step began or ended, or a restic job made progress.
    jobs: those of the running steps, by their numbers. None stands for a job that does not exist.
    sight: only if `needs_observation`, and the stack is not removed.
    others, of_volumes: the other transfers that are active, or have something left to remove.
    is_pruning: the repository's data is being repacked. A job that reads without a lock would take that for damage.
    leftovers: None while the clean-up goes on, and then a warning or "".
    is_held: the clean-up must wait, because a copy might still write a real volume.
    error: why nothing could be observed.
    """

    now_s: float = 0.0
    idle_s: float = 0.0
    jobs: Mapping[int, JobState | None] = field(default_factory=dict)
    inner: StoredTransfer | None = None
    observed: StackObservation | None = None
    is_removed: bool = False
    others: Sequence[StoredStackTransfer] = ()
    of_volumes: Sequence[StoredTransfer] = ()
    is_pruning: bool = False
    leftovers: str | None = None
    is_held: bool = False
    error: str = ""


Turn = StoredStackTransfer | Wait

REPLAN = Wait("planning again, because the stack has changed", STALL_S)
"""Asks for new parts and steps."""


def needs_observation(stored: StoredStackTransfer, facts: StackTransferFacts) -> bool:
    """Whether a running step depends on the stack and its cluster. A restore looks at the marks around each job."""
    kinds = {step.kind for step in stored.running}
    is_turning = any(job is None or job.outcome for job in facts.jobs.values())
    if stored.transfer.kind is RESTORE or StackStep.VOLUMES in kinds:
        return is_turning and facts.inner is None
    return is_turning and not kinds.isdisjoint((StackStep.QUEUED, StackStep.SEAL))


def advance(stored: StoredStackTransfer, facts: StackTransferFacts) -> Turn:
    """The next state of an active transfer."""
    if _is_outdated(stored, facts):
        return abandoned(stored, WENT_BACK, facts.now_s)
    if facts.is_removed and _needs_stack(stored, facts.inner):
        return failed(stored, f"stack {stored.transfer.stack} was removed", TransferState.CANCELLED)
    waits = []
    for step in stored.running:
        turn = _turn(stored, step, facts)
        if isinstance(turn, Wait) and facts.idle_s >= turn.limit_s:
            turn = _step_failed(stored, step, f"gave up after {duration_text(turn.limit_s)}: {turn.why}", facts)
        if not isinstance(turn, Wait):
            return _launched(turn, facts)
        waits.append(turn)
    if (launched := _launched(stored, facts)) != stored:
        return launched
    return min(
        waits, key=lambda wait: wait.limit_s, default=Wait(f"waiting for repository {stored.transfer.repository}")
    )


def _is_outdated(stored: StoredStackTransfer, facts: StackTransferFacts) -> bool:
    """Whether the marks show that a restore has gone on since this state. It would overwrite newer data."""
    if facts.inner:
        return facts.inner.is_outdated
    observed = facts.observed if stored.transfer.kind is RESTORE else None
    return observed is not None and observed.has_marks_after(stored.items_by_volume, stored.transfer.created_s)


def _needs_stack(stored: StoredStackTransfer, inner: StoredTransfer | None) -> bool:
    is_early = stored.has_left(StackStep.VOLUMES) and inner is None
    return is_early or stored.has_left(StackStep.QUEUED, StackStep.FINISH, *APP_STEPS)


def _turn(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Turn:
    if step.kind is StackStep.ABORT:
        return _abort(stored, step, facts)
    if step.kind is StackStep.VOLUMES and facts.inner:
        return _follow(stored, step, facts.inner)
    if facts.error:
        return Wait(facts.error, STALL_S)
    steps = {StackStep.QUEUED: _begin, StackStep.VOLUMES: _hand_over, StackStep.CLEAN: _clean}
    return steps.get(step.kind, _watch)(stored, step, facts)


# --- From step to step


def _with(stored: StoredStackTransfer, **fields: object) -> StoredStackTransfer:
    return replace(stored, transfer=replace(stored.transfer, **fields))  # type: ignore[arg-type]


def _with_step(stored: StoredStackTransfer, step: StoredStep) -> StoredStackTransfer:
    return replace(stored, steps=tuple(step if old.number == step.number else old for old in stored.steps))


def _done(stored: StoredStackTransfer, step: StoredStep) -> StoredStackTransfer:
    return _with_step(stored, replace(step, state="done"))


def _warned(stored: StoredStackTransfer, warning: str) -> StoredStackTransfer:
    return _with(stored, warning="; ".join(filter(None, dict.fromkeys((stored.transfer.warning, warning)))))


def _launched(stored: StoredStackTransfer, facts: StackTransferFacts) -> StoredStackTransfer:
    """Start each step whose turn has come."""
    for step in stored.steps:
        is_due = step.state == "waiting" and all(stored.steps[number].state == "done" for number in step.after)
        if is_due and not _must_wait(stored, step, facts):
            stored = _with_step(stored, replace(step, state="started"))
            stored = _with_result(stored, facts.now_s) if step.kind is StackStep.CLEAN else stored
    if not (stored.running and stored.transfer.is_active):
        return stored
    return _with(stored, step=stored.running[0].kind, message=describe_step(stored, stored.running[0]))


def _must_wait(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> bool:
    """Two jobs that create a repository can damage it."""
    if step.kind is StackStep.COPY and is_in_place(stored, step):
        return not (facts.inner and facts.inner.may_load)
    repository = stored.transfer.repository
    rivals = [other for other in facts.of_volumes if other.transfer.repository == repository]
    if step.kind is StackStep.INIT:
        creating = (other.transfer.repository for other in facts.others if other.transfer.step is StackStep.INIT)
        return repository in creating or any(other.transfer.is_active for other in rivals)
    return 0 < step.retry_s - facts.now_s <= RETRY_S


def _with_result(stored: StoredStackTransfer, now_s: float) -> StoredStackTransfer:
    if stored.outcome:
        return stored
    if stored.transfer.kind is BACKUP:
        return _with(stored, size_bytes=sum(part.size_bytes or 0 for part in stored.transfer.parts))
    return _with(stored, proof=proof_of(stored), restore_s=max(0.0, now_s - stored.begun_s))


def proof_of(stored: StoredStackTransfer) -> Proof:
    """What the steps of a restore or drill show, if they all succeed."""
    verified = {step.service for step in stored.steps if step.kind is StackStep.VERIFY}
    dumped = {part.service for part in stored.transfer.parts if part.service}
    return Proof.VERIFIED if verified and dumped <= verified and not unloaded_dumps(stored) else Proof.FILES


def unloaded_dumps(stored: StoredStackTransfer) -> list[str]:
    """The volumes that have left the stack since their dumps were taken. A drill only fetches these."""
    loaded = {step.volume for step in stored.steps if step.kind is StackStep.LOAD}
    return [volume for volume, cargo in stored.items_by_volume.items() if cargo.is_dump and volume not in loaded]


# --- The way back


def failed(stored: StoredStackTransfer, error: str, state: TransferState = TransferState.FAILED) -> StoredStackTransfer:
    """Give up the open steps, and add those of the way back. Retention forgets the parts that no seal names."""
    graph = Graph([*map(_given_up, stored.steps)])
    graph.add(StackStep.CLEAN, [graph.add(StackStep.ABORT)])
    stored = _with(stored, error=error, failed_step=stored.transfer.step)
    return _launched(replace(stored, outcome=state, steps=graph.steps), StackTransferFacts())


def _given_up(step: StoredStep) -> StoredStep:
    return replace(step, state="aborted" if step.is_running else "skipped" if step.state == "waiting" else step.state)


def _step_failed(
    stored: StoredStackTransfer, step: StoredStep, error: str, facts: StackTransferFacts
) -> StoredStackTransfer:
    """A clean-up fails nothing."""
    if step.kind is StackStep.CLEAN:
        return _ended(_warned(stored, f"its jobs and scratch volumes are removed later: {error}"), facts.now_s)
    return failed(_with(stored, step=step.kind), error)


def _abort(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Turn:
    inner = facts.inner
    is_restore = stored.transfer.kind is RESTORE
    if inner and inner.transfer.is_active:
        return Wait(inner.transfer.message)
    stored, error = _done(_with_inner(stored, inner) if inner else stored, step), stored.transfer.error
    if is_restore and inner and inner.transfer.state is TransferState.SUCCEEDED:
        stored = _warned(stored, f"it was too late to go back: {error}")
        return replace(_with(stored, error="", failed_step=None), outcome=None)
    return _with(stored, error=f"{error.removesuffix('.')}. {_aftermath(inner)}") if is_restore else stored


def _aftermath(inner: StoredTransfer | None) -> str:
    fills = {cargo.fill for cargo in inner.items} if inner else set()
    if "partial" in fills:
        return "Volumes are left incomplete, and their services do not start on them. Run the restore again"
    if "pinned" in fills:
        return "The volumes have the restored data"
    return "The volumes have their earlier data again" if "undone" in fills else "No volume was changed"


def why_not_cancellable(stored: StoredStackTransfer, inner: StoredTransfer | None) -> str:
    """Why it is too late to cancel an active transfer, or ""."""
    if stored.has_begun(StackStep.CLEAN):
        return "it only has to clean up"
    if stored.has_begun(StackStep.SEAL):
        return "its set is complete"
    is_restoring = inner and not inner.outcome and stored.transfer.kind is RESTORE
    return inner_steps.why_not_cancellable(inner) if inner and is_restoring else ""


def abandoned(stored: StoredStackTransfer, error: str, now_s: float) -> StoredStackTransfer:
    """End a transfer whose stored state cannot be trusted. Nothing more is done for it but to clean up.

    Any of its steps may have run since.
    """
    transfer = stored.transfer
    steps = tuple(replace(step, state="aborted") for step in stored.steps)
    stored = _with(stored, error=transfer.error or error, failed_step=transfer.failed_step or transfer.step, proof=None)
    return _ended(replace(stored, outcome=TransferState.FAILED, steps=steps), now_s)


def _ended(stored: StoredStackTransfer, now_s: float) -> StoredStackTransfer:
    state = stored.outcome or TransferState.SUCCEEDED
    return _with(stored, state=state, step=StackStep.DONE, message="", ended_s=now_s)


def cleaned(stored: StoredStackTransfer, leftovers: str) -> StoredStackTransfer:
    """All that is kept of a transfer after its clean-up."""
    return StoredStackTransfer(_warned(stored, leftovers).transfer)


# --- Steps without jobs


def _begin(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Turn:
    observed = facts.observed
    transfer = stored.transfer
    assert observed is not None
    if transfer.kind is DRILL and facts.is_pruning:
        return Wait(f"waiting until repository {transfer.repository} is pruned")
    is_backup = transfer.kind is BACKUP
    if wait := _before_backup(stored, observed, facts.now_s) if is_backup else _earlier_writer(stored, facts.others):
        return wait
    stored = replace(stored, begun_s=facts.now_s, revision=observed.revision, images=tuple(observed.images.items()))
    return _done(_with(stored, set_s=facts.now_s) if transfer.kind is BACKUP else stored, step)


def _before_backup(stored: StoredStackTransfer, observed: StackObservation, now_s: float) -> Wait | None:
    """A deploy that never ends must not keep the stack from being backed up."""
    transfer = stored.transfer
    if observed.is_deploying and not transfer.release and now_s - transfer.created_s < WAIT_S:
        return Wait(f"waiting until the deploy of stack {transfer.stack} has ended")
    if stored.basis != observed.basis:
        return REPLAN
    if down := [part.service for part in transfer.parts if part.service and not observed.is_up(part.service)]:
        name = observed.stack.services[down[0]].name
        way = f"To save its files instead, run `skep workload stop {name}`"
        return Wait(f"the dump needs {name}, which does not run or is not healthy. {way}", HEALTHY_S)
    return None


def _earlier_writer(stored: StoredStackTransfer, others: Sequence[StoredStackTransfer]) -> Wait | None:
    """A copy that was given up may still write its volume, for as long as its node is cut off."""
    targets = {(part.volume, part.node_id) for part in stored.transfer.parts if stored.transfer.kind is RESTORE}
    for other in (other for other in others if other.outcome):
        for step in (step for step in writers(other) if (step.volume, step.node) in targets):
            return Wait(f"waiting until job {job_name(other, step)} has certainly ended", END_S)
    return None


def _hand_over(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Turn:
    """The last checks before the inner transfer starts."""
    observed = facts.observed
    transfer = stored.transfer
    refusal = facts.jobs.get(step.number)
    assert observed is not None
    if refusal and isinstance(refusal.outcome, JobFailure):
        return _step_failed(stored, step, refusal.outcome.message, facts)
    loaded = {
        f"{transfer.stack}_{part.service}" for part in transfer.parts if stored.items_by_volume[part.volume].scratch
    }
    for name in (name for name, image in stored.images if name in loaded and observed.images.get(name, image) != image):
        return _step_failed(stored, step, f"{name} got another image while its dump was loaded", facts)
    return Wait(describe_step(stored, step), STALL_S)


def _follow(stored: StoredStackTransfer, step: StoredStep, inner: StoredTransfer) -> Turn:
    """The inner transfer has its own limits."""
    if inner.outcome:
        return failed(_with(stored, step=step.kind), inner.transfer.error, inner.outcome)
    return Wait(inner.transfer.message) if inner.transfer.is_active else _done(_with_inner(stored, inner), step)


def _with_inner(stored: StoredStackTransfer, inner: StoredTransfer) -> StoredStackTransfer:
    for cargo in inner.items:
        stored = _with_cargo(stored, cargo)
    stored = _with(
        stored, services=inner.transfer.services, outage_s=inner.transfer.outage_s, undo=undo_commands(inner)
    )
    return stored if inner.transfer.warning in stored.transfer.warning else _warned(stored, inner.transfer.warning)


def _with_cargo(stored: StoredStackTransfer, cargo: TransferItem) -> StoredStackTransfer:
    """A snapshot of overwritten data counts from the first write on."""
    assert stored.volumes is not None
    parts = {part.volume: part for part in stored.transfer.parts}
    if stored.transfer.kind is BACKUP:
        parts[cargo.volume] = replace(parts[cargo.volume], size_bytes=cargo.size_bytes)
    elif cargo.fill and cargo.volume in parts:
        parts[cargo.volume] = replace(parts[cargo.volume], saved_snapshot=cargo.saved)
    volumes = replace(stored.volumes, cargo=tuple((stored.items_by_volume | {cargo.volume: cargo}).values()))
    return _with(replace(stored, volumes=volumes), parts=tuple(parts.values()))


def is_loaded(stored: StoredStackTransfer) -> bool:
    """Whether all copies have their dumps, and have stopped cleanly."""
    return not stored.outcome and not stored.has_left(StackStep.FINISH)


def holds_deploys(stored: StoredStackTransfer, inner: StoredTransfer | None, *, is_rollback: bool) -> bool:
    """A release would break a dump off, and a restore would take its migration back. No dump delays a rollback."""
    if stored.transfer.kind is not RESTORE:
        return not is_rollback and any(step.kind is StackStep.DUMP for step in stored.running)
    return stored.has_left(StackStep.VOLUMES) and (inner is None or TransferStep.START in inner.steps)


def _clean(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Turn:
    """The services of a rebuilt stack do not wait for the clean-up."""
    if facts.leftovers is not None:
        return cleaned(_ended(stored, facts.now_s), facts.leftovers)
    if facts.is_held or stored.is_rebuild:
        return _ended(stored, facts.now_s)
    return Wait(describe_step(stored, step), STALL_S)


# --- Steps with jobs


def _watch(stored: StoredStackTransfer, step: StoredStep, facts: StackTransferFacts) -> Turn:
    """A job that has vanished is not created again: a second load would add to the first."""
    job = facts.jobs.get(step.number)
    message = describe_step(stored, step)
    if job is None:
        removed = f"job {job_name(stored, step)} was removed"
        return _step_failed(stored, step, removed, facts) if step.state == "seen" else Wait(message, STALL_S)
    if isinstance(job.outcome, JobFailure):
        return _after_failure(stored, step, job.outcome, facts)
    if job.outcome:
        return _after_success(stored, step, job.outcome, facts)
    if step.state != "seen":
        return _with_step(stored, replace(step, state="seen"))
    limit_s = STALL_S if step.kind in RESTIC_STEPS else math.inf
    return Wait(f"{message}: {job.detail}" if job.detail else message, limit_s)


def _after_success(stored: StoredStackTransfer, step: StoredStep, outcome: Outcome, facts: StackTransferFacts) -> Turn:
    if isinstance(outcome, Snapshot):
        if not outcome.size_bytes:
            return _step_failed(stored, step, f"the saved dump of {step.service} is empty", facts)
        cargo = replace(stored.items_by_volume[step.volume], snapshot=outcome.id, size_bytes=outcome.size_bytes)
        stored = _with_cargo(stored, cargo)
    if step.kind is StackStep.SEAL and facts.observed and facts.observed.images != dict(stored.images):
        stored = _warned(stored, "the stack got other images during the backup, so its files may be from after that")
    return _done(stored, step)


def _after_failure(
    stored: StoredStackTransfer, step: StoredStep, failure: JobFailure, facts: StackTransferFacts
) -> Turn:
    cause = failure.cause
    again = replace(step, state="waiting", tries=step.tries + 1)
    is_first_write = step.kind is StackStep.SAVE and not stored.has_begun(StackStep.INIT, StackStep.VOLUMES)
    if cause is Cause.NO_REPOSITORY and is_first_write:
        init = StoredStep(len(stored.steps), StackStep.INIT, node=step.node)
        return _with_step(replace(stored, steps=(*stored.steps, init)), replace(again, after=(init.number,)))
    if cause in (Cause.NODE_DOWN, Cause.NOT_STARTED) and step.kind is StackStep.SEAL and step.node:
        return _with_step(stored, replace(again, node=""))
    if cause is Cause.LOCKED and step.kind in (StackStep.SAVE, StackStep.SEAL) and step.tries < LOCKED_TRIES:
        return _with_step(stored, replace(again, retry_s=facts.now_s + RETRY_S))
    context = f"{describe_step(stored, step)}: " if step.kind in RESTIC_STEPS else ""
    return _step_failed(stored, step, context + failure.message, facts)
