"""The state machine of a backup, restore or move. `controller/backups/driver.py` observes, stores and acts for it.

`advance` takes the stored state and fresh facts, and returns the next state or a `Wait`. Each state is stored before
anything is done for it, and all that is done can be repeated. So a state is also a request: the driver creates the
`jobs` that it lists, and the workloads stay stopped while it `is_halted`.

`steps_of` has the steps of each kind. `_STEPS` has only those that wait for the cluster. All others run
restic in `batches.py`'s jobs. A failure or cancellation sets `outcome`, and replaces the remaining steps by the *way
back*, which restores the earlier data and starts the services. So `if stored.outcome` means "on the way back": a
success never sets it. The transfer stays active until the way back has ended.

An item's `fill` is the state of its copy on the target: "" while untouched, "partial" from before the first write, and
finally "pinned" (the services use it) or "undone" (the saved data is back). `model/transfers.py` has the other fields.

Four rules keep the data, with the checks of `safeguards.py`:

- Data is overwritten only after it was saved and read back, unless the user asks for `--no-save`. Before a restore
  overwrites data, it reads the wanted snapshot too. It reads most of the saved data before the stop, from a draft.
  A restore that swaps its volumes overwrites nothing: `swaps.py` has its steps.
- A snapshot counts only if the services were seen stopped from before its start until after its end, unless the user
  asks for `while: running`. `freezes.py` has the rule for `while: frozen`.
- The pin, which ties services to a node, moves only to a copy that was seen complete, and that no job can still write.
- A copy is marked as partial before the first write. No service starts on it while it has that mark.
"""

import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model import restic
from skep.model.durations import duration_text
from skep.model.freezes import FreezeReport, FreezeState
from skep.model.restic import Cause, JobFailure, JobState, Snapshot, Space
from skep.model.swaps import SwapReport, SwapState
from skep.model.transfers import (
    SAVING,
    StoredJob,
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferState,
    TransferStep,
)
from skep.planner.backups import batches, dependency_order, freezes, kills, parents, safeguards, swaps
from skep.planner.backups.observation import (
    TransferObservation,
    given_up,
    names_of,
    stopped_services,
)
from skep.planner.backups.orders import BACKUPS, EXCLUSIVE, ON_REPOSITORY, RESTORES, can_end_outage, saves_draft, set_of
from skep.planner.backups.reports import EMPTY_SNAPSHOT, describe_step, failure_advice
from skep.planner.backups.safeguards import writes_live_copy
from skep.planner.explain.object_problems import listing

STALL_S = 600.0
"""A step fails after this time without progress. Dependants wait as long for a dependency that does not return."""

STUCK_S = 60.0
"""The shorter limit for a job that reports errors in TIDY, or in a stop that can end. Also see `_finish_stops`."""

WAIT_S = 1800.0
"""The longest wait for runs, jobs and releases before the stop."""

END_S = 180.0
"""The longest wait for the end of a job that has written to the target, or for a dependency on a node that is down."""

LOCKED_S = 2400.0
"""A step is repeated for this long while the repository is locked, unless services wait. A lock lasts 30 minutes."""

RETRY_S = 10.0
"""The pause before a failed job is repeated."""

UP_S = 3.0
"""The services must run this long on a new copy."""

SLOW_STOP_S = 10.0
"""A stop that lasts this long gets advice. It is Docker's default grace period."""

_SLOW_STOP_ADVICE = (
    ". Docker kills a program that ignores SIGTERM, which can leave files half written. "
    "Handle SIGTERM in it, or set `init: true` to end it sooner"
)

_STEP_NAMES = {
    TransferKind.MOVE: (
        "measure save read-back first-backup first-restore wait stop backup restore pin start confirm tidy"
    ),
    TransferKind.RESTORE: (
        "lock read first-save first-read-back wait stop measure save read-back restore pin start tidy"
    ),
}
"""The steps of two kinds, which `TransferStep` explains. A first pass before the stop keeps the outage short."""


def steps_of(kind: TransferKind, *, item: TransferItem | None = None, saves: bool = True) -> tuple[TransferStep, ...]:
    """The steps of a transfer in which nothing fails.

    item: the volume of a backup. Without it, the writers stop.
    saves: false if the data that is overwritten gets no snapshot.
    """
    if kind is TransferKind.BACKUP:
        return (*freezes.copy_steps([item or TransferItem("")]), TransferStep.CONFIRM, TransferStep.TIDY)
    return tuple(step for step in map(TransferStep, _STEP_NAMES[kind].split()) if saves or step not in SAVING)


# --- Inputs and results


@dataclass(frozen=True, slots=True)
class StopCheck:
    """The result of a look at the files that a stop would delete: Swarm removes a task's anonymous volumes with it.

    swap_fault: why the hosts of a swap are not ready for it.
    """

    refusal: str = ""
    warning: str = ""
    swap_fault: str = ""


@dataclass(frozen=True, slots=True)
class TransferFacts:
    """The inputs of a decision. `now_s` is the wall time, and `term` changes with each new leader.

    idle_s: the time since the step last made progress.
    jobs: the state of the step's work for each volume, or None if its job has not been created.
    observed: the cluster, only if `needs_observation`. It is read after the jobs, so if a job has ended, this shows
        what the services did up to its end.
    others: the other transfers that are active, or have jobs left.
    error: why nothing could be observed.
    stop_check: the driver's answer to the wait PREPARE_STOP, or None if it has not just made that check.
    being_created: the repositories that the backups of stacks are creating.
    reports, swaps: by node ID, the state of the step's action on each host.
    """

    now_s: float
    term: int = 0
    idle_s: float = 0.0
    jobs: Mapping[str, JobState | None] = field(default_factory=dict)
    observed: TransferObservation | None = None
    others: Sequence[StoredTransfer] = ()
    error: str = ""
    stop_check: StopCheck | None = StopCheck()
    being_created: Collection[str] = ()
    reports: Mapping[str, FreezeReport] = field(default_factory=dict)
    swaps: Mapping[str, SwapReport] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Wait:
    """The decision that nothing changes yet. Users see `why`, and the step fails after `limit_s` without progress."""

    why: str = ""
    limit_s: float = math.inf


Decision = StoredTransfer | Wait
"""The result of a decision: the next state to store, or a wait."""

PREPARE_STOP = Wait("looking for files that the stop would delete", WAIT_S + STALL_S)
"""The wait that asks the driver for a `stop_check`."""


def needs_observation(stored: StoredTransfer) -> bool:
    """Whether the present step depends on the volume's users, nodes or pins."""
    if stored.saves_aside or (stored.transfer.step is TransferStep.WAIT and stored.awaits_dumps):
        return False
    return stored.transfer.step not in (
        *EXCLUSIVE,
        TransferStep.QUEUED,
        TransferStep.MEASURE,
        TransferStep.MARK,
        TransferStep.SWAP_BACK,
        TransferStep.DONE,
    )


def keeps_services_down(stored: StoredTransfer) -> bool:
    """Whether services are stopped, or wait for their turn to start, so that each pause prolongs their outage."""
    return bool(stored.transfer.services) and (stored.is_halted or bool(stored.queued))


def advance(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """Decide the next state of an active transfer, or that it waits. A wait that has lasted too long fails it."""
    step = stored.transfer.step
    after_deadline = expired(stored, facts.now_s)
    if after_deadline != stored:
        return after_deadline
    if facts.observed and (killed := kills.new_kills(stored, facts.observed)):
        stored = _with_view(stored, killed=(*stored.transfer.killed, *killed))
        return _with_warning(stored, kills.kill_warning(killed))
    if facts.error:
        # To give up the pin would gain nothing, because no service could start without it.
        never_gives_up = step in (TransferStep.PIN, TransferStep.DONE)
        decision: Decision = Wait(facts.error, math.inf if never_gives_up else STALL_S)
    else:
        decide = _STEPS.get(step, _run_jobs)
        decision = decide(stored, facts)
    if isinstance(decision, Wait) and facts.idle_s >= decision.limit_s:
        return failed(stored, f"gave up after {duration_text(decision.limit_s)}: {decision.why}", facts.now_s)
    return decision


# --- From step to step


def _next_step(stored: StoredTransfer, now_s: float) -> StoredTransfer:
    """Enter the next step that has work. The jobs of the present one become `spent`, so the driver removes them."""
    step, *rest = stored.steps or (TransferStep.DONE,)
    if not batches.go_on(stored):
        stored = _with_spent(stored, stored.jobs)
    stored = replace(
        _with_view(stored, step=step, lock=""),
        steps=tuple(rest),
        since_s=now_s,
        queued=_queued_in(step, stored),
        turn_s=now_s,
        retry_s=0.0,
    )
    stored = stored.with_items(replace(item, is_done=False) for item in stored.items)
    runs_jobs = step not in _STEPS
    if runs_jobs and not batches.pending_items(stored):
        return _next_step(stored, now_s)
    if step is TransferStep.START:
        stored = replace(stored, is_halted=False, deadline_s=0.0)
    elif step is TransferStep.WATCH:
        stored = freezes.begun_attempt(stored)
    elif step in (TransferStep.MARK, TransferStep.SWAP):
        stored = stored.with_items(
            replace(item, fill="partial") if item.loads_in_place or stored.is_swap else item for item in stored.items
        )
    elif step is TransferStep.PIN or (step is TransferStep.STOP and stored.outcome):
        # No deadline may start the services while their pin moves, or cut the way back short.
        stored = replace(stored, deadline_s=0.0)
    elif step is TransferStep.DONE:
        stored = _with_view(stored, ended_s=now_s)
    return _with_view(stored, message=describe_step(stored.transfer, is_swap=stored.is_swap))


def _queued_in(step: TransferStep, stored: StoredTransfer) -> tuple[str, ...]:
    """The workloads that must wait for their turn by `depends_on` when this step begins."""
    if step is TransferStep.STOP:
        return stored.queued  # `_begin_stop` fills the queue. On the way back, no further workload is stopped.
    if step is TransferStep.START:
        return dependency_order.queued_at_start(stored)
    return ()


def _with_view(stored: StoredTransfer, **fields: object) -> StoredTransfer:
    """Change fields of the `Transfer`, which is the part that users see."""
    return replace(stored, transfer=replace(stored.transfer, **fields))  # type: ignore[arg-type]


def _with_item(stored: StoredTransfer, volume: str, **fields: object) -> StoredTransfer:
    """Change fields of one volume's item."""
    changed = replace(stored.item_of(volume), **fields)  # type: ignore[arg-type]
    return stored.with_items(changed if item.volume == volume else item for item in stored.items)


def _with_warning(stored: StoredTransfer, warning: str) -> StoredTransfer:
    """Add a warning, unless it is empty or equals the present one."""
    warnings = dict.fromkeys((stored.transfer.warning, warning))
    return _with_view(stored, warning="; ".join(filter(None, warnings)))


# --- Failing and cancelling


def failed(
    stored: StoredTransfer,
    error: str,
    now_s: float,
    state: TransferState = TransferState.FAILED,
    *,
    cause: Cause | None = None,
) -> StoredTransfer:
    """Give up the present step, and take the way back. The transfer ends with `state` after that.

    If the step cannot change the result, it is only skipped with a warning.
    """
    transfer = stored.transfer
    step = transfer.step
    is_on_way_back = stored.outcome is not None
    # The snapshot is good even if the services do not return. Only a user's cancel drops it.
    backup_still_counts = (
        transfer.kind is TransferKind.BACKUP and step is TransferStep.START and state is TransferState.FAILED
    )
    if stored.saves_aside and state is TransferState.CANCELLED:
        stored = replace(stored, steps=())
    if is_on_way_back or backup_still_counts or _is_optional(stored):
        return _next_step(_with_warning(stored, f"{transfer.message}: {error}"), now_s)
    with_error = _with_view(stored, error=error, failed_step=step, cause=cause)
    return _next_step(replace(with_error, outcome=state, steps=_way_back(stored)), now_s)


def _is_optional(stored: StoredTransfer) -> bool:
    """Whether a transfer succeeds without its present step.

    The snapshot of a move is only a by-product, and the old data of a swap stays on its disk until it is saved.
    """
    step = stored.transfer.step
    is_by_product = step is TransferStep.CONFIRM and stored.transfer.kind is TransferKind.MOVE
    return step is TransferStep.TIDY or is_by_product or _follows_swap(stored)


def _follows_swap(stored: StoredTransfer) -> bool:
    """Whether a restore has only its old data left to save."""
    return stored.saves_aside and stored.transfer.kind is TransferKind.RESTORE


def _way_back(stored: StoredTransfer) -> tuple[TransferStep, ...]:
    """The steps that follow a failure of the present one, and get the services running on their earlier data."""
    step = stored.transfer.step
    if step is TransferStep.START and stored.transfer.kind is not TransferKind.BACKUP:
        return stored.steps  # nothing is undone, because the services may have written to the target by now
    has_written_live_copy = any(writes_live_copy(stored, item) and item.fill for item in stored.items)
    if stored.is_swap and any(item.was_partial for item in stored.items):
        return (TransferStep.START, TransferStep.TIDY)  # see `_swap`
    if step is TransferStep.PIN or has_written_live_copy:
        return (
            TransferStep.SWAP_BACK if stored.is_swap else TransferStep.UNDO,
            TransferStep.PIN,
            TransferStep.START,
            TransferStep.TIDY,
        )
    if step is TransferStep.STOP and stored.dependants:
        return (TransferStep.STOP, TransferStep.START, TransferStep.TIDY)  # see `_finish_stops`
    if stored.is_halted or stored.queued:
        return (TransferStep.START, TransferStep.TIDY)
    return (TransferStep.TIDY,)


def expired(stored: StoredTransfer, now_s: float) -> StoredTransfer:
    """Fail the transfer if its stop has reached the deadline. Otherwise return it unchanged."""
    if not stored.deadline_s or now_s < stored.deadline_s:
        return stored
    limit = duration_text(stored.stop_s)
    return failed(stored, f"the stop reached its deadline of {limit} while {stored.transfer.message}", now_s)


def why_not_cancellable(stored: StoredTransfer) -> str:
    """Why it is too late to cancel an active transfer, or ""."""
    transfer = stored.transfer
    if transfer.kind is TransferKind.BACKUP:
        return "its snapshot is confirmed" if transfer.step in (TransferStep.TIDY, TransferStep.DONE) else ""
    if stored.saves_aside:  # the cancel ends only the save
        return ""
    has_reached_pin = transfer.step is TransferStep.PIN or TransferStep.PIN not in stored.steps
    return f"the copy on {transfer.target} is complete, and its services start there" if has_reached_pin else ""


def abandoned(stored: StoredTransfer, error: str, now_s: float) -> StoredTransfer:
    """End a transfer whose stored state cannot be trusted. Nothing more is done for it but to remove its jobs.

    It takes no way back, because that could overwrite data that is newer than the stored state.
    """
    transfer = stored.transfer
    stored = _with_view(stored, error=transfer.error or error, failed_step=transfer.failed_step or transfer.step)
    return _next_step(replace(stored, outcome=TransferState.FAILED, steps=(), is_halted=False, deadline_s=0.0), now_s)


# --- Steps without jobs: up to the stop


def _observation(facts: TransferFacts) -> TransferObservation:
    """The observation, in a step that `needs_observation`."""
    assert facts.observed is not None
    return facts.observed


def _if_stop_is_harmless(stored: StoredTransfer, facts: TransferFacts, next_state: StoredTransfer) -> Decision:
    """Go on to a state that replaces containers, unless that would delete data in their anonymous volumes."""
    check = facts.stop_check
    if check is None:
        return PREPARE_STOP
    if check.refusal:
        return failed(stored, check.refusal, facts.now_s)
    return _with_warning(next_state, check.warning)


def _begin(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """QUEUED: enter the first step."""
    begun = _next_step(stored, facts.now_s)
    if TransferStep.CONSTRAIN in stored.steps:  # a new constraint may restart the services
        return _if_stop_is_harmless(stored, facts, begun)
    return begun


def _constrain(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """CONSTRAIN: wait until the driver has tied every service to the source, so that none starts on the target."""
    observed = _observation(facts)
    if obstacle := safeguards.stop_obstacle(stored, observed):
        return failed(stored, obstacle, facts.now_s)
    if observed.unconstrained:
        return Wait(
            f"pinning {listing(list(observed.unconstrained))} to {stored.transfer.source}, after any release", WAIT_S
        )
    return _next_step(stored, facts.now_s)


def _wait(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """WAIT: let the runs and jobs that use the volumes end. Then begin the stop, if the transfer has one.

    This step precedes each freeze, stop and copy that counts. So it also waits for the dumps of the stack, whose rows
    must find their files. Their stack transfer limits that time, and cancels this one if a dump or its load fails.
    """
    if stored.awaits_dumps:
        return Wait("waiting for the dumps")
    observed = _observation(facts)
    will_stop = TransferStep.STOP in stored.steps
    if will_stop and (obstacle := safeguards.stop_obstacle(stored, observed)):
        return failed(stored, obstacle, facts.now_s)
    if observed.dependants != stored.dependants:  # the order of the stop is stored before the stop begins
        return replace(stored, dependants=observed.dependants)
    if busy := names_of(user for user in observed.users if user.is_busy):
        return Wait(f"waiting until {busy} has ended", WAIT_S)
    return _begin_stop(stored, facts) if will_stop else _next_step(stored, facts.now_s)


def _begin_stop(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """Ask for the stop of the services, once nothing else would prolong their outage."""
    observed = _observation(facts)
    is_restore = stored.transfer.kind is TransferKind.RESTORE
    # The start after the stop would finish or repeat a release.
    if not is_restore and (releasing := names_of(user for user in observed.users if user.is_releasing)):
        return Wait(f"waiting until the release of {releasing} has succeeded or is rolled back", WAIT_S)
    if conflict := safeguards.repository_conflict(stored, facts.others, facts.being_created):
        return Wait(conflict)
    if stored.is_swap and (wait := _wait_for_writer(stored, facts, stored.items)):
        return wait
    if facts.stop_check and (fault := facts.stop_check.swap_fault):
        in_place = steps_of(TransferKind.RESTORE, saves=TransferStep.SAVE in stored.steps)
        return _next_step(_with_warning(swaps.without_swap(stored, in_place), swaps.in_place_text(fault)), facts.now_s)
    # A restore has no deadline, because its services must not start on a half-written copy.
    deadline_s = 0.0 if is_restore else facts.now_s + stored.stop_s
    halted = replace(stored, is_halted=True, halted_s=facts.now_s, deadline_s=deadline_s)
    for name in given_up(stored, observed):
        halted = _with_warning(halted, f"{name} had ended, and stays so. To run it, deploy its stack again")
    halted = _with_view(halted, services=stopped_services(stored, observed))
    stopping = replace(_next_step(halted, facts.now_s), queued=dependency_order.queued_at_stop(stored, observed))
    return _if_stop_is_harmless(stored, facts, stopping)


def _stop(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """STOP: wait until all users of the volumes have stopped, each after the workloads that depend on it."""
    if stored.outcome:
        return _finish_stops(stored, facts)
    observed = _observation(facts)
    if obstacle := safeguards.stop_obstacle(stored, observed):
        return failed(stored, obstacle, facts.now_s)
    queued = dependency_order.queued_to_stop(stored, observed)
    if queued != stored.queued:
        return replace(stored, queued=queued)
    if stopping := names_of(user for user in observed.users if user.may_run and user.name not in queued):
        is_slow = facts.now_s - stored.since_s >= SLOW_STOP_S
        # The time counts from the first stop, so it says nothing about a service that has waited for its turn.
        needed = dependency_order.needed_by(stored.dependants)
        is_first_turn = any(user.may_run and user.name not in needed for user in observed.users)
        advice = _SLOW_STOP_ADVICE if is_slow and is_first_turn else ""
        return Wait(f"waiting for {stopping} to stop{advice}", stored.stop_s)
    # From here on, any other task shows that a service was started during the copy.
    stopped = replace(stored.with_task_ids(observed.task_ids), term=facts.term)
    stored = _next_step(stopped, facts.now_s)
    if stored.transfer.step is not TransferStep.MEASURE:
        return stored
    # An absent volume has nothing to measure, so the outage is spared its jobs.
    stored = stored.with_items(replace(item, is_done=item.volume in observed.absent) for item in stored.items)
    return stored if batches.pending_items(stored) else _next_step(stored, facts.now_s)


def _finish_stops(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """STOP on the way back: wait a while for the dependencies that were already told to stop.

    A stop cannot be called off. Such a dependency would look ready, and then end while its dependants start.
    """
    told_to_stop = {*dependency_order.needed_by(stored.dependants)}.difference(stored.queued)
    stopping = names_of(user for user in _observation(facts).users if user.name in told_to_stop and user.may_run)
    if stopping and abs(facts.now_s - stored.since_s) < STUCK_S:  # `abs`: the clock may have been set back
        return Wait(f"waiting for {stopping} to stop")
    return _next_step(stored, facts.now_s)


# --- Steps without jobs: freezing


def _await_hosts(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """WATCH, FREEZE and COMPARE: wait for the hosts. Then go on, or make another attempt, or give the freeze up."""
    if obstacle := safeguards.node_obstacle(stored, _observation(facts)):
        return failed(stored, obstacle, facts.now_s)
    if freezes.has_given_way(stored):
        return _await_hosts_for_stop(stored, facts)
    verdict = freezes.verdict_of(stored, facts.reports, facts.now_s, facts.idle_s)
    if verdict.state is FreezeState.RUNNING:
        return Wait()
    if verdict.state is FreezeState.UNREACHABLE:
        return Wait(verdict.why, STALL_S)
    stored = freezes.with_reports(stored, facts.reports)
    if verdict.state is FreezeState.DISTURBED:
        stored = freezes.with_next_attempt(stored)
    elif verdict.state is FreezeState.FAILED:
        stored = _with_view(stored, freeze_fault=verdict.why)
        if not stored.may_stop:
            return failed(stored, verdict.why, facts.now_s)
        stored = freezes.with_stop(stored, facts.reports)
        stored = _with_warning(stored, f"the backup needed a stop, because skep {verdict.why}")
    return _next_step(stored, facts.now_s)


def _await_hosts_for_stop(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """WATCH and COMPARE for the stop in place of a freeze: wait a while for the hosts, and then go on in any case."""
    if freezes.stop_awaits_hosts(stored, facts.reports, facts.now_s):
        return Wait()
    return _next_step(freezes.with_stop_reports(stored, facts.reports), facts.now_s)


# --- Steps without jobs: swapping


def _swap(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """SWAP: wait until each host has swapped its volumes. A host that has lost its power goes on when it is back."""
    if why := safeguards.why_copy_is_invalid(stored, _observation(facts), facts.term):
        # A service may have written to the new data. `was_partial` rules out the swap back, which would delete that.
        return failed(stored.with_items(replace(item, was_partial=True) for item in stored.items), why, facts.now_s)
    failures = {id: report for id, report in facts.swaps.items() if report.state is SwapState.FAILED}
    return failed(stored, swaps.fault_of(stored, failures), facts.now_s) if failures else _await_swaps(stored, facts)


def _await_swaps(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """SWAP_BACK, and the end of SWAP: note the hosts that are done, and wait for the others."""
    reported = swaps.with_reports(stored, facts.swaps)
    if not swaps.pending_nodes(reported):
        return _next_step(reported, facts.now_s)
    return reported if reported != stored else Wait(swaps.fault_of(stored, facts.swaps), STALL_S)


def _with_early_save(stored: StoredTransfer, facts: TransferFacts) -> StoredTransfer:
    """Begin to save the old data of a swap during START, once the services are up or seem to take long."""
    is_due = bool(stored.transfer.outage_s) or abs(facts.now_s - stored.since_s) >= swaps.SAVE_AFTER_S
    if not (is_due and TransferStep.SAVE in stored.steps) or stored.jobs:
        return stored
    is_blocked = safeguards.repository_conflict(stored, facts.others, facts.being_created)
    return stored if is_blocked else batches.with_next_jobs(stored)


# --- Steps without jobs: loading dumps


def _mark(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """MARK: wait until no earlier job can write the volumes, so that dumps may be loaded into them.

    They are marked as partial by now: the driver sets the marks of a state before it asks for the next one.
    """
    return _wait_for_writer(stored, facts, stored.items) or _next_step(stored, facts.now_s)


def _wait_for_writer(stored: StoredTransfer, facts: TransferFacts, items: Iterable[TransferItem]) -> Wait | None:
    """The wait for an earlier job that may still write the target of any of these items, or None if there is none."""
    why = safeguards.earlier_writer(stored, facts.others, items)
    return Wait(why, END_S) if why else None


def _load(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """LOAD: keep the services stopped until the restore of the stack has loaded its dumps.

    The wait needs no limit. That restore limits the time of its load, and cancels the transfer if the load fails.
    """
    observed = _observation(facts)
    why = safeguards.why_copy_is_invalid(stored, observed, facts.term) or safeguards.stop_obstacle(stored, observed)
    if why:
        return failed(stored, why, facts.now_s)
    return _next_step(stored, facts.now_s) if stored.is_loaded else Wait()


# --- Steps without jobs: the pin


def _start_node(stored: StoredTransfer, item: TransferItem) -> tuple[str, str]:
    """The ID and name of the node on which the volume's services start: its target, or else its home."""
    target_id, target = stored.target_of(item)
    is_committed = item.fill == "pinned" or writes_live_copy(stored, item)
    is_bound_for_target = bool(target_id) and not stored.outcome
    if is_committed or is_bound_for_target:
        return target_id, target
    return item.home_id, item.home


def _start_node_trouble(stored: StoredTransfer, observed: TransferObservation) -> str:
    """Why a node on which the services start takes no containers, or ""."""
    for item in stored.items:
        if trouble := safeguards.node_trouble(observed, *_start_node(stored, item)):
            return trouble
    return ""


def due_pins(stored: StoredTransfer, facts: TransferFacts) -> dict[str, str]:
    """The pins that the driver must set now: the ID of a node, by volume. Those that are in place are left out."""
    step = stored.transfer.step
    if step is TransferStep.CONSTRAIN:
        return {item.volume: item.home_id for item in stored.items if item.volume not in _observation(facts).labels}
    if step is not TransferStep.PIN or not stored.on_swarm or _wait_before_pin(stored, facts):
        return {}
    observed = _observation(facts)
    # A volume that was never created gets no pin, because a pin would suggest that its node has data.
    existing = (item for item in stored.items if item.fill or not item.is_new)
    node_ids = {item.volume: _start_node(stored, item)[0] for item in existing}
    return {volume: id for volume, id in node_ids.items() if id in observed.nodes and observed.labels.get(volume) != id}


def _wait_before_pin(stored: StoredTransfer, facts: TransferFacts) -> Wait | None:
    """The wait for a job that may still write a copy that services are about to use, or None if there is none."""
    # On the way back, the only written copies that get used are those that were undone.
    used = [item for item in stored.items if not stored.outcome or item.fill == "undone"]
    return _wait_for_writer(stored, facts, used)


def _pin(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """PIN: wait until the driver has set the `due_pins`. This is the last chance to return to the old node."""
    observed = _observation(facts)
    is_committed = any(writes_live_copy(stored, item) or item.fill == "pinned" for item in stored.items)
    can_return = not stored.outcome and not is_committed
    trouble = _start_node_trouble(stored, observed) or observed.placement_fault
    if can_return and trouble:
        return failed(stored, trouble, facts.now_s)
    if wait := _wait_before_pin(stored, facts):
        return wait
    if due_pins(stored, facts):
        return Wait()
    if not stored.outcome:
        newly_awaits_dump = any(item.awaits and not item.fill for item in stored.items)
        stored = stored.with_items(replace(item, fill="pinned") for item in stored.items)
        if newly_awaits_dump:
            # Stay in this step for one more cycle. The driver then records the missing dump as the volume's damage,
            # which keeps its services stopped once the transfer lifts its own stop.
            return stored
    return _next_step(stored, facts.now_s)


# --- Steps without jobs: from the start to the end


def _start(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """START: wait until the stopped services run again. The stop was lifted when this step began."""
    if (saving := _with_early_save(stored, facts)) != stored:
        return saving
    return _start_dependants(stored, facts) if stored.queued else _await_services(stored, facts)


def _await_services(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """Wait for the services, once none is queued any more."""
    observed = _observation(facts)
    transfer = stored.transfer
    services = [user for user in observed.users if user.name in transfer.services]
    down = names_of(user for user in services if user.is_wanted and not user.is_up)
    if not down:
        if any(user.is_up for user in services):
            return _stay_up(stored, facts)
        return _next_step(stored, facts.now_s)  # none is meant to run any longer
    if transfer.outage_s:  # a service was up and has crashed, so the outage goes on
        return _with_view(stored, outage_s=0.0)
    if trouble := _start_node_trouble(stored, observed):
        error = f"{down} waits for its data, because {trouble}"
        if transfer.kind is TransferKind.MOVE and not stored.outcome:
            command = f"`skep volume pin {transfer.volume} {transfer.source} --force`"
            error += f". To return to the old copy, without what it may have written since, run {command}"
        return failed(stored, error, facts.now_s)
    place = "" if transfer.stack else f" on {_start_node(stored, stored.items[0])[1]}, which has its data"
    return Wait(f"waiting for {down} to run{place}", STALL_S)


def _start_dependants(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """Start the queued workloads whose dependencies are ready. In the end they start without one that stays down."""
    observed = _observation(facts)
    waited_s = abs(facts.now_s - stored.turn_s)
    waiting = dependency_order.awaited(stored, observed, waited_s)
    if len(waiting) < len(stored.queued):  # a workload starts by leaving the queue
        started = replace(stored, queued=tuple(waiting), turn_s=facts.now_s)
        # Nothing waits for a completed job, so its dependants leave the queue in the same write.
        further = _start_dependants(started, facts) if waiting else started
        return started if isinstance(further, Wait) else further
    # The dependencies that were started, and are not ready.
    late = sorted({name for names in waiting.values() for name in names}.difference(waiting))
    limit_s = END_S if _start_node_trouble(stored, observed) else STALL_S
    held = listing([*waiting])
    if waited_s < limit_s:
        return Wait(f"waiting for {listing(late)} to be ready before starting {held}")
    warning = f"{listing(late)} was not ready after {duration_text(limit_s)}, so {held} started without it"
    return _with_warning(replace(stored, dependants=dependency_order.without_needs(stored.dependants, late)), warning)


def _stay_up(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """Note the end of the outage. On a new copy, also wait until the same tasks have run for UP_S.

    A database that rejects its new copy runs for a moment too.
    """
    transfer = stored.transfer
    observed = _observation(facts)
    since_stop_s = facts.now_s - stored.halted_s
    services = listing(list(transfer.services))
    has_just_come_up = not transfer.outage_s or safeguards.has_new_tasks(stored, observed)
    if has_just_come_up:
        if facts.idle_s >= STALL_S:
            return Wait(f"{services} keeps restarting", STALL_S)  # which `advance` turns into a failure at once
        return _with_view(stored.with_task_ids(observed.task_ids), outage_s=since_stop_s)
    is_on_new_copy = transfer.kind is not TransferKind.BACKUP and not stored.outcome
    up_s = since_stop_s - transfer.outage_s  # negative if the clock was set back
    if is_on_new_copy and 0 <= up_s < UP_S:
        return Wait(f"checking that {services} {'stays' if len(transfer.services) == 1 else 'stay'} up", STALL_S + UP_S)
    return _next_step(stored, facts.now_s)


def _end(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """DONE: give the transfer its final state. A backup of an empty volume succeeds with a warning."""
    empty = [item.volume for item in stored.items if item.size_bytes == 0]
    if stored.transfer.kind is TransferKind.BACKUP and not stored.outcome and empty:
        warning = f"{', '.join(empty)}: {EMPTY_SNAPSHOT}" if stored.transfer.stack else EMPTY_SNAPSHOT
        stored = _with_warning(stored, warning)
    for item in swaps.unsaved_items(stored):  # a snapshot that was not read back is no way back
        stored = _with_warning(_with_item(stored, item.volume, saved=""), swaps.unsaved_text(item))
    return _with_view(stored, state=stored.outcome or TransferState.SUCCEEDED)


_STEPS: Mapping[TransferStep, Callable[[StoredTransfer, TransferFacts], Decision]] = {
    TransferStep.QUEUED: _begin,
    TransferStep.CONSTRAIN: _constrain,
    TransferStep.WAIT: _wait,
    TransferStep.STOP: _stop,
    **dict.fromkeys(freezes.ON_HOSTS, _await_hosts),
    TransferStep.SWAP: _swap,
    TransferStep.SWAP_BACK: _await_swaps,
    TransferStep.MARK: _mark,
    TransferStep.LOAD: _load,
    TransferStep.PIN: _pin,
    TransferStep.START: _start,
    TransferStep.DONE: _end,
}
"""The function that decides each step without jobs. `_run_jobs` decides all others."""

# --- Steps with jobs


def _run_jobs(stored: StoredTransfer, facts: TransferFacts) -> Decision:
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
        return _with_view(stored, lock="")  # a job copies, so it has got past the lock
    return _watch_jobs(stored, facts) if stored.present_jobs else _launch_jobs(stored, facts)


def _launch_jobs(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """List jobs for the pending volumes, once their targets and the repository are free. The driver creates them."""
    step = stored.transfer.step
    pending = batches.pending_items(stored)
    awaits_drafts = step in (TransferStep.LOCK, TransferStep.READ, TransferStep.FIRST_SAVE) and not stored.is_halted
    spares_no_outage = awaits_drafts and not stopped_services(stored, _observation(facts))
    if not pending or (spares_no_outage and step is TransferStep.FIRST_SAVE):
        return _next_step(stored, facts.now_s)
    if step in RESTORES and (reads := _missing_reads(stored)):
        return _next_step(replace(stored, steps=(*reads, step, *stored.steps)), facts.now_s)
    if 0 < stored.retry_s - facts.now_s <= RETRY_S:  # a later time means that the clock was set back
        return Wait(f"{stored.transfer.message}: {stored.transfer.lock or 'about to try again'}")
    must_be_free: Sequence[TransferItem] = stored.items
    if step is TransferStep.UNDO:
        # The volumes that are free go first: a dead node must not keep the others from their data.
        pending = [item for item in pending if not _wait_for_writer(stored, facts, [item])] or pending
        must_be_free = pending
    uses_target = step in RESTORES or step is TransferStep.SAVE
    if uses_target and (wait := _wait_for_writer(stored, facts, must_be_free)):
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
    return [step for step in reads if batches.pending_items(_with_view(stored, step=step))]


def _with_new_jobs(stored: StoredTransfer, items: Sequence[TransferItem]) -> StoredTransfer:
    """Add the jobs for these items. What they may leave behind is stored with them, before any of them exists."""
    step = stored.transfer.step
    stored = batches.with_new_jobs(stored, items)
    if step in RESTORES:
        for item in items:
            stored = _with_item(stored, item.volume, fill="partial")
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


def _with_spent(stored: StoredTransfer, jobs: Collection[StoredJob], *, has_ended: bool = False) -> StoredTransfer:
    """Move work that has an outcome, or is given up, to the jobs that the driver removes.

    has_ended: its container was seen to end. That is not so on a dead node, or while its batch does other work.
    """
    others = tuple(other for other in stored.jobs if other not in jobs)
    return replace(stored, jobs=others, spent=(*stored.spent, *(replace(job, has_ended=has_ended) for job in jobs)))


def _take_outcomes(stored: StoredTransfer, facts: TransferFacts) -> StoredTransfer:
    """Take all outcomes of the present step in one decision, since each stored state costs a write."""
    for job in stored.present_jobs:
        state = facts.jobs.get(job.volume)
        if state and state.outcome and job in stored.jobs:  # a failure may have given the others up
            stored = _with_spent(stored, [job], has_ended=not state.may_run)
            stored = _after_outcome(stored, job, state.outcome, facts.now_s)
    return stored


def _after_outcome(stored: StoredTransfer, job: StoredJob, outcome: restic.Outcome, now_s: float) -> StoredTransfer:
    """The state after one job's outcome. The step ends with the success of its last volume."""
    if isinstance(outcome, JobFailure):
        return _after_failure(stored, job, outcome, now_s)
    if isinstance(outcome, Space) and (why := safeguards.unexpected_data(stored, job.volume, outcome)):
        return failed(stored, why, now_s)
    stored = _with_item(stored, job.volume, is_done=True)
    if isinstance(outcome, Space):
        stored = _after_measure(stored, job, outcome)
    elif isinstance(outcome, Snapshot):
        stored = _after_snapshot(stored, job, outcome)
    else:
        stored = _after_other_success(stored, job)
    return stored if batches.pending_items(stored) else _next_step(stored, now_s)


def _after_measure(stored: StoredTransfer, job: StoredJob, space: Space) -> StoredTransfer:
    """Note whether the target has data that must be saved."""
    if stored.transfer.kind is TransferKind.RESTORE and TransferStep.READ not in stored.steps:
        # If the target was empty at the time of the plan, READ was skipped. Queue it again: there may be data now.
        stored = replace(stored, steps=(TransferStep.READ, *stored.steps))
    return _with_item(stored, job.volume, must_save=safeguards.needs_saving(stored, space))


def _after_snapshot(stored: StoredTransfer, job: StoredJob, snapshot: Snapshot) -> StoredTransfer:
    """Note the snapshot that a job has taken or confirmed. To confirm one gives it a new ID."""
    volume = job.volume
    is_shown = volume == stored.items[0].volume  # users see the snapshots of the first volume
    if job.step is TransferStep.FIRST_SAVE:
        return _with_item(stored, volume, first_saved=snapshot.id)
    if stored.transfer.is_of_old_copy:
        stored = _with_view(stored, snapshot_s=snapshot.time_s, size_bytes=snapshot.size_bytes)
    if job.step in (TransferStep.SAVE, TransferStep.KEEP):
        stored = _with_item(stored, volume, saved=snapshot.id)
        if is_shown and job.step is TransferStep.KEEP:
            stored = _with_view(stored, saved_snapshot=snapshot.id)
        return stored
    if job.step is TransferStep.CONFIRM:
        stored = _with_item(stored, volume, snapshot=snapshot.id, is_confirmed=True)
        if is_shown:
            stored = _with_view(stored, snapshot=snapshot.id, snapshot_s=stored.items[0].snapshot_s)
        return stored
    stored = _with_item(
        stored, volume, snapshot=snapshot.id, snapshot_s=snapshot.time_s, size_bytes=snapshot.size_bytes
    )
    earlier_bytes = next(item.uploaded_bytes for item in stored.items if item.volume == volume)
    stored = _with_item(stored, volume, uploaded_bytes=earlier_bytes + snapshot.added_bytes)
    return _with_view(stored, size_bytes=sum(item.size_bytes or 0 for item in stored.items))


def _after_other_success(stored: StoredTransfer, job: StoredJob) -> StoredTransfer:
    """Note the success of a job that has no result."""
    if job.step is TransferStep.UNDO:
        stored = _with_item(stored, job.volume, fill="undone")
    elif job.step in (TransferStep.READ, TransferStep.STAGE):
        stored = _with_item(stored, job.volume, is_read=True)
    elif job.step is TransferStep.READ_BACK:
        stored = _with_item(stored, job.volume, is_read_back=True)
        if stored.transfer.is_of_old_copy:
            stored = _with_view(stored, snapshot=stored.item_of(job.volume).saved)
        is_replaced_data = stored.is_swap or not (stored.transfer.is_of_old_copy or saves_draft(stored))
        if is_replaced_data and job.volume == stored.items[0].volume:
            stored = _with_view(stored, saved_snapshot=stored.item_of(job.volume).saved)
    return replace(stored, has_repository=True)


def _after_failure(stored: StoredTransfer, job: StoredJob, failure: JobFailure, now_s: float) -> StoredTransfer:
    """Give up the work that a failure takes with it, and deal with a missing volume. Other jobs can redo that work."""
    step = job.step
    cause = failure.cause
    batch = [other for other in stored.jobs if other.name == job.name]
    if cause is Cause.NO_VOLUME and job.place:  # Docker has refused the whole batch, for any one of its volumes
        return replace(_with_spent(stored, batch), is_unbatched=True)
    stored = _with_spent(stored, [other for other in batch if other.step is not step])  # it ends with this step
    if _follows_swap(stored):
        return _after_failed_save(stored, job, failure, now_s)
    if cause is Cause.NO_VOLUME and step is TransferStep.SAVE and stored.transfer.kind is TransferKind.RESTORE:
        return _with_item(stored, job.volume, must_save=False)
    return _after_own_failure(stored, job, failure, now_s)


def _after_failed_save(stored: StoredTransfer, job: StoredJob, failure: JobFailure, now_s: float) -> StoredTransfer:
    """Repeat a job for the old data of a swap, or else go on without that volume."""
    if swaps.is_worth_another_save(stored, failure.cause):
        stored = _with_view(stored, lock=failure.message if failure.cause is Cause.LOCKED else "")
        return replace(stored, retry_s=now_s + RETRY_S, attempt=stored.attempt + 1)
    warning = f"{stored.transfer.message}: volume {job.volume}: {failure.message}"
    stored = _with_warning(_with_item(stored, job.volume, is_done=True), warning)
    return stored if batches.pending_items(stored) else _next_step(stored, now_s)


def _after_own_failure(stored: StoredTransfer, job: StoredJob, failure: JobFailure, now_s: float) -> StoredTransfer:
    """Work around a failed job if possible, and else fail the transfer. A volume that stays pending is retried."""
    step = job.step
    cause = failure.cause
    if cause is Cause.NO_REPOSITORY and step in BACKUPS and not stored.has_repository:
        return _next_step(replace(stored, steps=(TransferStep.INIT, step, *stored.steps)), now_s)
    if parents.may_have_lost_parent(job, cause):
        return _with_item(stored, job.volume, snapshot="", may_use_parent=False, changed_bytes=None)
    if _can_do_without(step, cause):
        return _with_item(stored, job.volume, is_done=True)
    could_run_elsewhere = step in ON_REPOSITORY and bool(job.node) and stored.on_swarm  # these steps need no volume
    if cause in (Cause.NODE_DOWN, Cause.NOT_STARTED) and could_run_elsewhere:
        return replace(stored, is_anywhere=True)
    if _should_retry(stored, job, cause, now_s):
        stored = _with_view(stored, lock=failure.message if cause is Cause.LOCKED else "")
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
    is_worth_waiting = not is_in_outage and not _is_optional(stored)
    return cause is Cause.LOCKED and is_worth_waiting and step_age_s < LOCKED_S
