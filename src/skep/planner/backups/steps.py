"""The state machine of a backup, restore or move. `controller/backups/driver.py` observes, stores and acts for it.

Each state is stored before anything is done for it, and all that is done can be repeated. Four rules keep the data:

- Data is overwritten only after its snapshot was read back. A restore first reads the wanted snapshot too.
- A snapshot counts only if the services were seen stopped from before its start until after its end.
- The pin moves only to a copy that was seen complete, and on which no job can still write.
- A copy is marked as partial before the first write. No service starts on it while it has that mark.
"""

import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model import restic
from skep.model.durations import duration_text
from skep.model.restic import Cause, JobFailure, JobState, Snapshot, Space
from skep.model.transfers import (
    SAVING,
    StoredJob,
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferState,
    TransferStep,
)
from skep.planner.backups import turns
from skep.planner.backups.observation import (
    TransferObservation,
    User,
    given_up,
    guarded_volumes,
    stopped_services,
    watched_nodes,
)
from skep.planner.backups.orders import BACKUPS, EXCLUSIVE, RESTORES, new_job, set_of
from skep.planner.backups.reports import EMPTY_SNAPSHOT, describe_step, subject_of, way_past
from skep.planner.explain.object_problems import listing

STALL_S = 600.0
"""A step fails after this time without progress."""

STUCK_S = 60.0
"""The same for a job that reports errors while services wait for it, or that only cleans up."""

WAIT_S = 1800.0
"""The longest wait for runs, jobs and releases before the stop."""

END_S = 180.0
"""The longest wait for the end of a job that has written to the target, or for a dependency on a node that is down."""

LOCKED_S = 2400.0
"""A step is repeated for this long while the repository is locked, unless services wait. A lock lasts 30 minutes."""

RETRY_S = 10.0

UP_S = 3.0
"""The services must run this long on a new copy."""

_ORDERS = {
    TransferKind.BACKUP: "first-backup wait stop backup start confirm tidy",
    TransferKind.MOVE: (
        "measure save read-back keep first-backup first-restore wait stop backup restore pin start confirm tidy"
    ),
    TransferKind.RESTORE: "lock read wait stop measure save read-back keep restore pin start tidy",
}


def steps_of(kind: TransferKind, *, stops: bool = True, saves: bool = True) -> tuple[TransferStep, ...]:
    """The steps of a transfer in which nothing fails."""
    steps = map(TransferStep, (_ORDERS[kind] if stops else "wait backup confirm tidy").split())
    return tuple(step for step in steps if saves or step not in SAVING)


# --- Facts


@dataclass(frozen=True, slots=True)
class StopCheck:
    """The result of a look at the files that a stop would delete."""

    refusal: str = ""
    warning: str = ""


@dataclass(frozen=True, slots=True)
class TransferFacts:
    """The inputs of a decision. The `observed` is taken after the `jobs` were observed, and only if `needs_observation`.

    idle_s: the time since the step last made progress.
    others: the other transfers that are active, or have jobs left.
    error: why nothing could be observed.
    stop_check: None unless the stop has just been prepared.
    being_created: the repositories that the backups of stacks are creating.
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


@dataclass(frozen=True, slots=True)
class Wait:
    """Nothing changes yet. The step fails with `why` after `limit_s` without progress."""

    why: str = ""
    limit_s: float = math.inf


Turn = StoredTransfer | Wait

PREPARE_STOP = Wait("looking for files that the stop would delete", WAIT_S + STALL_S)
"""Asks for a `stop_check`."""


def needs_observation(stored: StoredTransfer) -> bool:
    """Whether the present step depends on the volume's users, nodes or pins."""
    return stored.transfer.step not in (
        *EXCLUSIVE,
        TransferStep.QUEUED,
        TransferStep.MEASURE,
        TransferStep.MARK,
        TransferStep.DONE,
    )


def advance(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    """The next state of an active transfer."""
    step = stored.transfer.step
    now_s = facts.now_s
    if (late := expired(stored, now_s)) != stored:
        return late
    if facts.error:  # without its pin, no service could start anyway
        turn: Turn = Wait(facts.error, math.inf if step in (TransferStep.PIN, TransferStep.DONE) else STALL_S)
    else:
        turn = _STEPS.get(step, _work)(stored, facts)
    if isinstance(turn, Wait) and facts.idle_s >= turn.limit_s:
        return failed(stored, f"gave up after {duration_text(turn.limit_s)}: {turn.why}", now_s)
    return turn


# --- From step to step


def _next(stored: StoredTransfer, now_s: float) -> StoredTransfer:
    """Enter the next step that has work."""
    step, *rest = stored.steps or (TransferStep.DONE,)
    to_stop = stored.queued if stored.outcome else turns.needed_by(stored.dependants)
    queued = {TransferStep.STOP: to_stop, TransferStep.START: turns.queued_at_start(stored)}
    stored = replace(
        _with(stored, step=step),
        steps=tuple(rest),
        since_s=now_s,
        queued=queued.get(step, ()),
        turn_s=now_s,
        retry_s=0.0,
        jobs=(),
        spent=(*stored.spent, *stored.jobs),
        cargo=tuple(replace(one, is_done=False) for one in stored.items),
    )
    if step not in _STEPS and not _pending(stored):
        return _next(stored, now_s)
    if step is TransferStep.START:
        stored = replace(stored, is_halted=False, deadline_s=0.0)
    elif step is TransferStep.MARK:
        cargo = (replace(cargo, fill="partial") if cargo.loads_in_place else cargo for cargo in stored.items)
        stored = replace(stored, cargo=tuple(cargo))
    elif step is TransferStep.PIN or (step is TransferStep.STOP and stored.outcome):
        stored = replace(stored, deadline_s=0.0)
    elif step is TransferStep.DONE:
        stored = _with(stored, ended_s=now_s)
    return _with(stored, message=describe_step(stored.transfer))


def _with(stored: StoredTransfer, **fields: object) -> StoredTransfer:
    return replace(stored, transfer=replace(stored.transfer, **fields))  # type: ignore[arg-type]


def _with_cargo(stored: StoredTransfer, volume: str, **fields: object) -> StoredTransfer:
    cargo = (replace(one, **fields) if one.volume == volume else one for one in stored.items)  # type: ignore[arg-type]
    return replace(stored, cargo=tuple(cargo))


def failed(
    stored: StoredTransfer, error: str, now_s: float, state: TransferState = TransferState.FAILED
) -> StoredTransfer:
    """Take the way back. A step that only cleans up is skipped with a warning."""
    transfer = stored.transfer
    step = stored.transfer.step
    is_kept = step is TransferStep.START and transfer.kind is TransferKind.BACKUP and state is TransferState.FAILED
    if (
        stored.outcome
        or is_kept
        or step is TransferStep.TIDY
        or (step is TransferStep.CONFIRM and transfer.kind is TransferKind.MOVE)
    ):
        return _next(_warned(stored, f"{transfer.message}: {error}"), now_s)
    return _next(replace(_with(stored, error=error, failed_step=step), outcome=state, steps=_way_back(stored)), now_s)


def _way_back(stored: StoredTransfer) -> tuple[TransferStep, ...]:
    step = stored.transfer.step
    if step is TransferStep.START and stored.transfer.kind is not TransferKind.BACKUP:
        return stored.steps  # the services may have written to the target by now
    if step is TransferStep.PIN or any(is_live(stored, one) and one.fill for one in stored.items):
        return (TransferStep.UNDO, TransferStep.PIN, TransferStep.START, TransferStep.TIDY)
    if step is TransferStep.STOP and stored.dependants:
        return (TransferStep.STOP, TransferStep.START, TransferStep.TIDY)
    return (TransferStep.START, TransferStep.TIDY) if stored.is_halted or stored.queued else (TransferStep.TIDY,)


def expired(stored: StoredTransfer, now_s: float) -> StoredTransfer:
    """The transfer after its stop has reached its deadline, or else unchanged."""
    if not stored.deadline_s or now_s < stored.deadline_s:
        return stored
    limit = duration_text(stored.stop_s)
    return failed(stored, f"the stop reached its deadline of {limit} while {stored.transfer.message}", now_s)


def why_not_cancellable(stored: StoredTransfer) -> str:
    """Why it is too late to cancel an active transfer, or ""."""
    transfer = stored.transfer
    if transfer.kind is TransferKind.BACKUP:
        return "its snapshot is confirmed" if transfer.step in (TransferStep.TIDY, TransferStep.DONE) else ""
    is_late = transfer.step is TransferStep.PIN or TransferStep.PIN not in stored.steps
    return f"the copy on {transfer.target} is complete, and its services start there" if is_late else ""


def abandoned(stored: StoredTransfer, error: str, now_s: float) -> StoredTransfer:
    """End a transfer whose stored state cannot be trusted. Nothing more is done for it but to remove its jobs."""
    transfer = stored.transfer
    stored = _with(stored, error=transfer.error or error, failed_step=transfer.failed_step or transfer.step)
    return _next(replace(stored, outcome=TransferState.FAILED, steps=(), is_halted=False, deadline_s=0.0), now_s)


def is_live(stored: StoredTransfer, cargo: TransferItem) -> bool:
    """Whether the transfer writes to the very copy that the volume's services use."""
    return stored.transfer.kind is TransferKind.RESTORE and cargo.home_id in ("", stored.target_of(cargo)[0])


def is_worth_saving(stored: StoredTransfer, cargo: TransferItem) -> bool:
    """False for the remains of an interrupted move, which no service has ever used."""
    return is_live(stored, cargo) or not cargo.was_partial


def needs_saving(stored: StoredTransfer, space: Space) -> bool:
    """A stack's volume is saved even if it is empty, since the others can only be undone together with it."""
    return space.exists and (not space.is_empty or bool(stored.transfer.stack and TransferStep.SAVE in stored.steps))


# --- Steps without jobs


def _seen(facts: TransferFacts) -> TransferObservation:
    assert facts.observed is not None
    return facts.observed


def _names(users: Iterable[User]) -> str:
    return listing(sorted(one.name for one in users))


def _node_trouble(observed: TransferObservation, id: str, name: str) -> str:
    why = observed.nodes.get(id, "has left the Swarm")
    return f"node {name} {why}" if why else ""


def unmanaged_refusal(observed: TransferObservation) -> str:
    """Why skep cannot stop all users, or ""."""
    names = _names(one for one in observed.users if one.is_active and not one.is_managed)
    return f"skep does not manage {names}, and cannot stop it for the copy. Stop it, or adopt it" if names else ""


def _obstacle(stored: StoredTransfer, observed: TransferObservation) -> str:
    """Why the services must not be stopped, or need not stay so."""
    troubles = [_node_trouble(observed, id, name) for id, name in watched_nodes(stored).items()]
    return next(filter(None, (*troubles, _repinned(stored, observed), unmanaged_refusal(observed))), "")


def _repinned(stored: StoredTransfer, observed: TransferObservation) -> str:
    if observed.strays and stored.transfer.kind is not TransferKind.RESTORE:
        volume, node = min(observed.strays.items())
        return f"a service of volume {volume} has started on node {node} meanwhile, without its data"
    for cargo in stored.items:
        if observed.pins.get(cargo.volume, "") not in ("", cargo.home_id or stored.target_of(cargo)[0]):
            return f"volume {cargo.volume} was pinned to another node meanwhile"
    return observed.placement_fault


def _if_harmless(stored: StoredTransfer, facts: TransferFacts, then: StoredTransfer) -> Turn:
    """Go on to a state that replaces containers, unless that would delete their data."""
    if (check := facts.stop_check) is None:
        return PREPARE_STOP
    return failed(stored, check.refusal, facts.now_s) if check.refusal else _warned(then, check.warning)


def _warned(stored: StoredTransfer, warning: str) -> StoredTransfer:
    return _with(stored, warning="; ".join(filter(None, dict.fromkeys((stored.transfer.warning, warning)))))


def _begin(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    begun = _next(stored, facts.now_s)
    return _if_harmless(stored, facts, begun) if TransferStep.CONSTRAIN in stored.steps else begun


def _constrain(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    observed = _seen(facts)
    if obstacle := _obstacle(stored, observed):
        return failed(stored, obstacle, facts.now_s)
    if observed.loose:
        return Wait(f"pinning {listing(list(observed.loose))} to {stored.transfer.source}, after any release", WAIT_S)
    return _next(stored, facts.now_s)


def _wait(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    observed = _seen(facts)
    stops = TransferStep.STOP in stored.steps
    if stops and (obstacle := _obstacle(stored, observed)):
        return failed(stored, obstacle, facts.now_s)
    if observed.dependants != stored.dependants:
        return replace(stored, dependants=observed.dependants)
    if busy := _names(one for one in observed.users if one.is_busy):
        return Wait(f"waiting until {busy} has ended", WAIT_S)
    return _halt(stored, facts) if stops else _next(stored, facts.now_s)


def _halt(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    observed = _seen(facts)
    kind = stored.transfer.kind
    if kind is not TransferKind.RESTORE and (releasing := _names(one for one in observed.users if one.is_releasing)):
        return Wait(f"waiting until the release of {releasing} has succeeded or is rolled back", WAIT_S)
    if rival := _rival(stored, facts):
        return Wait(rival)
    deadline_s = 0.0 if kind is TransferKind.RESTORE else facts.now_s + stored.stop_s
    halted = replace(stored, is_halted=True, halted_s=facts.now_s, deadline_s=deadline_s)
    for name in given_up(stored, observed):
        halted = _warned(halted, f"{name} had ended, and stays so. To run it, deploy its stack again")
    return _if_harmless(stored, facts, _next(_with(halted, services=stopped_services(stored, observed)), facts.now_s))


def _stop(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    if stored.outcome:
        return _finish_stops(stored, facts)
    observed = _seen(facts)
    if obstacle := _obstacle(stored, observed):
        return failed(stored, obstacle, facts.now_s)
    if (queued := turns.queued_to_stop(stored, observed)) != stored.queued:
        return replace(stored, queued=queued)
    due = (user for user in observed.users if user.name not in queued)
    if awaited := _names(user for user in due if user.is_active or user.is_unsettled):
        return Wait(f"waiting for {awaited} to stop", stored.stop_s)
    if observed.is_blank:
        stored = replace(stored, steps=tuple(step for step in stored.steps if step is not TransferStep.MEASURE))
    return _next(replace(stored, marks=tuple(sorted(observed.marks)), term=facts.term), facts.now_s)


def _finish_stops(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    """A stop cannot be called off. A dependency would look ready, and then end while its dependants start."""
    due = {*turns.needed_by(stored.dependants)}.difference(stored.queued)
    awaited = _names(user for user in _seen(facts).users if user.name in due and (user.is_active or user.is_unsettled))
    if awaited and abs(facts.now_s - stored.since_s) < STUCK_S:
        return Wait(f"waiting for {awaited} to stop")
    return _next(stored, facts.now_s)


def _mark(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    """The driver has set the marks of this state before it asks for the next one."""
    return _earlier_writer(stored, facts.others, stored.items) or _next(stored, facts.now_s)


def _load(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    """The restore of the stack limits the time of its load, and cancels the transfer if that fails."""
    observed = _seen(facts)
    if why := _breach(stored, observed, facts.term) or _obstacle(stored, observed):
        return failed(stored, why, facts.now_s)
    return _next(stored, facts.now_s) if stored.is_loaded else Wait()


def _home_of(stored: StoredTransfer, cargo: TransferItem) -> tuple[str, str]:
    """The ID and name of the node on which the volume's services start."""
    target = stored.target_of(cargo)
    has_moved = cargo.fill == "pinned" or is_live(stored, cargo) or (target[0] and not stored.outcome)
    return target if has_moved else (cargo.home_id, cargo.home)


def _home_trouble(stored: StoredTransfer, observed: TransferObservation) -> str:
    return next(filter(None, (_node_trouble(observed, *_home_of(stored, cargo)) for cargo in stored.items)), "")


def due_pins(stored: StoredTransfer, facts: TransferFacts) -> dict[str, str]:
    """The node to which each volume must be pinned now."""
    if stored.transfer.step is TransferStep.CONSTRAIN:
        return {one.volume: one.home_id for one in stored.items if one.volume not in _seen(facts).labels}
    if stored.transfer.step is not TransferStep.PIN or not stored.on_swarm or _pin_blocker(stored, facts):
        return {}
    existing = (cargo for cargo in stored.items if cargo.fill or not cargo.is_new)  # a pin would pass for data
    observed = _seen(facts)
    homes = {cargo.volume: _home_of(stored, cargo)[0] for cargo in existing}
    return {volume: id for volume, id in homes.items() if id in observed.nodes and observed.labels.get(volume) != id}


def _pin_blocker(stored: StoredTransfer, facts: TransferFacts) -> Wait | None:
    used = [cargo for cargo in stored.items if not stored.outcome or cargo.fill == "undone"]
    return _earlier_writer(stored, facts.others, used)


def _pin(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    can_return = not stored.outcome and not any(is_live(stored, one) or one.fill == "pinned" for one in stored.items)
    trouble = _home_trouble(stored, _seen(facts)) or _seen(facts).placement_fault
    if can_return and trouble:
        return failed(stored, trouble, facts.now_s)
    if blocker := _pin_blocker(stored, facts):
        return blocker
    if due_pins(stored, facts):
        return Wait()
    if not stored.outcome:
        must_hold = any(cargo.awaits and not cargo.fill for cargo in stored.items)
        stored = replace(stored, cargo=tuple(replace(one, fill="pinned") for one in stored.items))
        if must_hold:  # the volume's document must hold its services before the stop ends
            return stored
    return _next(stored, facts.now_s)


def _start(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    if stored.queued:
        return _start_next(stored, facts)
    observed = _seen(facts)
    transfer = stored.transfer
    awaited = _names(one for one in observed.users if one.name in transfer.services and one.is_wanted and not one.is_up)
    if not awaited:
        return (
            _stay_up(stored, facts)
            if any(one.is_up and one.name in transfer.services for one in observed.users)
            else _next(stored, facts.now_s)
        )
    if transfer.outage_s:
        return _with(stored, outage_s=0.0)
    if trouble := _home_trouble(stored, observed):
        back = f"`skep volume pin {transfer.volume} {transfer.source} --force`"
        way = f". To return to the old copy, without what it may have written since, run {back}"
        has_moved = transfer.kind is TransferKind.MOVE and not stored.outcome
        return failed(stored, f"{awaited} waits for its data, because {trouble}{way if has_moved else ''}", facts.now_s)
    place = "" if transfer.stack else f" on {_home_of(stored, stored.items[0])[1]}, which has its data"
    return Wait(f"waiting for {awaited} to run{place}", STALL_S)


def _start_next(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    """Start the dependants whose turn has come. In the end they start without a dependency that does not return."""
    observed = _seen(facts)
    waited_s = abs(facts.now_s - stored.turn_s)
    waiting = turns.awaited(stored, observed, waited_s)
    if len(waiting) < len(stored.queued):
        return replace(stored, queued=tuple(waiting), turn_s=facts.now_s)
    late = sorted({name for names in waiting.values() for name in names}.difference(waiting))
    limit_s = END_S if _home_trouble(stored, observed) else STALL_S
    held = listing([*waiting])
    if waited_s < limit_s:
        return Wait(f"waiting for {listing(late)} to be ready before starting {held}")
    warning = f"{listing(late)} was not ready after {duration_text(limit_s)}, so {held} started without it"
    return _warned(replace(stored, dependants=turns.without_needs(stored.dependants, late)), warning)


def _stay_up(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    """A database that rejects its new copy runs for a moment too."""
    transfer = stored.transfer
    age_s = facts.now_s - stored.halted_s
    services = listing(list(transfer.services))
    if not transfer.outage_s or not set(_seen(facts).marks) <= set(stored.marks):
        restarted = _with(replace(stored, marks=tuple(sorted(_seen(facts).marks))), outage_s=age_s)
        return restarted if facts.idle_s < STALL_S else Wait(f"{services} keeps restarting", STALL_S)
    if transfer.kind is TransferKind.BACKUP or stored.outcome or not 0 <= age_s - transfer.outage_s < UP_S:
        return _next(stored, facts.now_s)
    return Wait(f"checking that {services} {'stays' if len(transfer.services) == 1 else 'stay'} up", STALL_S + UP_S)


def _end(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    empty = [cargo.volume for cargo in stored.items if cargo.size_bytes == 0]
    if stored.transfer.kind is TransferKind.BACKUP and not stored.outcome and empty:
        stored = _warned(stored, f"{', '.join(empty)}: {EMPTY_SNAPSHOT}" if stored.transfer.stack else EMPTY_SNAPSHOT)
    return _with(stored, state=stored.outcome or TransferState.SUCCEEDED)


_STEPS: Mapping[TransferStep, Callable[[StoredTransfer, TransferFacts], Turn]] = {
    TransferStep.QUEUED: _begin,
    TransferStep.CONSTRAIN: _constrain,
    TransferStep.WAIT: _wait,
    TransferStep.STOP: _stop,
    TransferStep.MARK: _mark,
    TransferStep.LOAD: _load,
    TransferStep.PIN: _pin,
    TransferStep.START: _start,
    TransferStep.DONE: _end,
}

# --- Steps with jobs


def _pending(stored: StoredTransfer) -> list[TransferItem]:
    """The volumes for which the present step has yet to succeed."""

    def has_work(one: TransferItem) -> bool:
        is_copied = bool(one.snapshot) and not one.is_dump
        work = {
            TransferStep.INIT: not stored.has_repository,
            TransferStep.LOCK: one.must_save,
            TransferStep.READ: is_copied and one.must_save and is_worth_saving(stored, one) and not one.is_read,
            TransferStep.MEASURE: bool(one.snapshot or one.is_dump or stored.transfer.kind is TransferKind.MOVE)
            and is_worth_saving(stored, one),
            TransferStep.SAVE: one.must_save and is_worth_saving(stored, one),
            TransferStep.READ_BACK: bool(one.saved) and not one.is_read_back,
            TransferStep.KEEP: bool(one.saved),
            TransferStep.FIRST_RESTORE: bool(one.snapshot),
            TransferStep.FIRST_BACKUP: not one.is_running,
            TransferStep.BACKUP: not stored.transfer.stack or one.volume in guarded_volumes(stored),
            TransferStep.RESTORE: is_copied or bool(one.scratch),
            TransferStep.UNDO: is_live(stored, one)
            and one.fill == "partial"
            and bool(one.saved)
            and not one.was_partial,
            TransferStep.TIDY: stored.has_drafts,
        }
        return work.get(stored.transfer.step, True)

    return [one for one in stored.items if not one.is_done and has_work(one)]


def _work(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    step = stored.transfer.step
    now_s = facts.now_s
    if facts.observed and (breach := _breach(stored, facts.observed, facts.term)):
        # A service may have written since the data was saved, so a return to that snapshot would lose more.
        is_touched = step is TransferStep.RESTORE and stored.transfer.kind is TransferKind.RESTORE
        cargo = tuple(replace(one, was_partial=one.was_partial or is_touched) for one in stored.items)
        return failed(replace(stored, cargo=cargo), breach, now_s)
    for job in stored.jobs:
        if (state := facts.jobs.get(job.name)) and state.outcome:
            jobs = tuple(one for one in stored.jobs if one != job)
            stored = replace(stored, jobs=jobs, spent=(*stored.spent, replace(job, has_ended=not state.may_run)))
            if isinstance(state.outcome, JobFailure):
                return _after_failure(stored, job, state.outcome, now_s)
            if isinstance(state.outcome, Space) and (surprise := _surprise(stored, job.volume, state.outcome)):
                return failed(stored, surprise, now_s)
            stored = _after_success(stored, job, state.outcome)
            return stored if _pending(stored) else _next(stored, now_s)
    return _watch(stored, facts) if stored.jobs else _launch(stored, facts)


def _surprise(stored: StoredTransfer, volume: str, space: Space) -> str:
    """Why a stack's volume must not be filled after all, or "". Nobody has agreed to the loss of its data."""
    cargo = next(cargo for cargo in stored.items if cargo.volume == volume)
    is_unsaved = bool(stored.transfer.stack) and not cargo.must_save and TransferStep.SAVE not in stored.steps
    if (cargo.loads_in_place or is_unsaved) and space.exists and not space.is_empty:
        return f"volume {volume} on {cargo.target} has got data since the plan. It is untouched"
    return ""


def _breach(stored: StoredTransfer, observed: TransferObservation, term: int) -> str:
    """Why the copy that is being made cannot count, or ""."""
    if moved := _repinned(stored, observed):
        return moved
    if not stored.is_halted:
        return ""
    active = _names(one for one in observed.users if one.is_active and not one.is_bystander)
    if active or not set(observed.marks) <= set(stored.marks):
        return f"{active or 'a service'} was started during the copy, and may have written to the volume"
    is_unseen = not stored.on_swarm and stored.transfer.step is TransferStep.BACKUP and term != stored.term
    return "the server restarted during the copy, so skep has not seen its containers stay stopped" if is_unseen else ""


def _watch(stored: StoredTransfer, facts: TransferFacts) -> Wait:
    states = [state for job in stored.jobs if (state := facts.jobs.get(job.name))]
    troubled = next((one for one in states if one.detail), None)
    is_urgent = bool(stored.deadline_s) or stored.transfer.step is TransferStep.TIDY
    limit_s = STUCK_S if troubled and troubled.has_started and is_urgent else STALL_S
    message = stored.transfer.message
    return Wait(f"{message}: {troubled.detail}" if troubled else message, limit_s)


def _launch(stored: StoredTransfer, facts: TransferFacts) -> Turn:
    step = stored.transfer.step
    pending = _pending(stored)
    if not pending:
        return _next(stored, facts.now_s)
    if step in RESTORES and (reads := _missing_reads(stored)):
        return _next(replace(stored, steps=(*reads, step, *stored.steps)), facts.now_s)
    if 0 < stored.retry_s - facts.now_s <= RETRY_S:
        return Wait(f"{stored.transfer.message}: about to try again")
    if step is TransferStep.UNDO:  # a dead node must not keep the others from their data
        pending = [cargo for cargo in pending if not _earlier_writer(stored, facts.others, [cargo])] or pending
    written = pending if step is TransferStep.UNDO else stored.items
    if (step in RESTORES or step is TransferStep.SAVE) and (writer := _earlier_writer(stored, facts.others, written)):
        return writer
    if (step in BACKUPS or step in EXCLUSIVE) and (rival := _rival(stored, facts)):
        return Wait(rival)
    pending = pending[:1] if step in EXCLUSIVE else pending
    jobs = tuple(new_job(stored, one, stored.serial + number) for number, one in enumerate(pending, 1))
    for one in pending if step in RESTORES else ():
        stored = _with_cargo(stored, one.volume, fill="partial")
    has_drafts = stored.has_drafts or (step in BACKUPS and not set_of(stored))
    return replace(stored, jobs=jobs, serial=stored.serial + len(jobs), has_drafts=has_drafts)


def _missing_reads(stored: StoredTransfer) -> list[TransferStep]:
    """The reads that must precede the first write. The steps that release 0.3.0 has stored lack them."""
    if any(cargo.fill for cargo in stored.items):
        return []
    reads = (step for step in steps_of(stored.transfer.kind) if step in (TransferStep.READ, TransferStep.READ_BACK))
    return [step for step in reads if _pending(_with(stored, step=step))]


def _earlier_writer(
    stored: StoredTransfer, others: Sequence[StoredTransfer], cargo: Iterable[TransferItem]
) -> Wait | None:
    """A job that was given up may still write to the target, for as long as its node is cut off."""
    transfer = stored.transfer
    targets = {item.volume: stored.target_of(item) for item in cargo}
    spent = (job for one in (stored, *others) if one.transfer.cluster == transfer.cluster for job in one.spent)
    for job in (job for job in spent if not job.is_sealed):
        if job.step in RESTORES and job.volume in targets and job.node == targets[job.volume][0]:
            return Wait(f"waiting until job {job.name} on {targets[job.volume][1]} has certainly ended", END_S)
    return None


def _rival(stored: StoredTransfer, facts: TransferFacts) -> str:
    """Why the transfer must wait for its repository, or "". No job waits for restic's lock during an outage."""
    repository = stored.transfer.repository
    others = facts.others
    if repository in facts.being_created:
        return f"waiting until repository {repository} is created"
    is_exclusive = stored.transfer.step in EXCLUSIVE or (
        stored.transfer.step is TransferStep.WAIT and _will_keep(stored)
    )
    for one in (one for one in others if one.transfer.repository == repository):
        step = one.transfer.step
        shares = (step in BACKUPS and bool(one.jobs)) or (
            bool(one.deadline_s) and step in (TransferStep.STOP, TransferStep.BACKUP)
        )
        is_reserved = one.is_halted and _will_keep(one) and not stored.is_halted
        if (step in EXCLUSIVE and one.jobs) or (is_exclusive and shares) or is_reserved:
            return f"waiting for {subject_of(one.transfer)} in repository {repository}"
    return ""


def _will_keep(stored: StoredTransfer) -> bool:
    """Whether it has yet to confirm a snapshot of the data that it overwrites."""
    return TransferStep.KEEP in (stored.transfer.step, *stored.steps) and any(one.must_save for one in stored.items)


def _after_success(stored: StoredTransfer, job: StoredJob, outcome: restic.Outcome) -> StoredTransfer:
    step = job.step
    volume = job.volume
    stored, is_first = _with_cargo(stored, volume, is_done=True), volume == stored.items[0].volume
    if isinstance(outcome, Space):
        if stored.transfer.kind is TransferKind.RESTORE:  # the target may have been empty at the time of the plan
            stored = replace(stored, steps=(TransferStep.READ, *stored.steps))
        return _with_cargo(stored, volume, must_save=needs_saving(stored, outcome))
    if not isinstance(outcome, Snapshot):
        stored = _with_cargo(stored, volume, fill="undone") if step is TransferStep.UNDO else stored
        stored = _with_cargo(stored, volume, is_read=True) if step is TransferStep.READ else stored
        stored = _with_cargo(stored, volume, is_read_back=True) if step is TransferStep.READ_BACK else stored
        return replace(stored, has_repository=True)
    if step in (TransferStep.SAVE, TransferStep.KEEP):
        stored = _with_cargo(stored, volume, saved=outcome.id)
        return _with(stored, saved_snapshot=outcome.id) if is_first and step is TransferStep.KEEP else stored
    if step is TransferStep.CONFIRM:
        stored = _with_cargo(stored, volume, snapshot=outcome.id, is_confirmed=True)
        return _with(stored, snapshot=outcome.id, snapshot_s=stored.items[0].snapshot_s) if is_first else stored
    stored = _with_cargo(stored, volume, snapshot=outcome.id, snapshot_s=outcome.time_s, size_bytes=outcome.size_bytes)
    return _with(stored, size_bytes=sum(one.size_bytes or 0 for one in stored.items))


def _after_failure(stored: StoredTransfer, job: StoredJob, failure: JobFailure, now_s: float) -> StoredTransfer:
    step = job.step
    cause = failure.cause
    age_s = now_s - stored.since_s
    if cause is Cause.NO_REPOSITORY and step in BACKUPS and not stored.has_repository:
        return _next(replace(stored, steps=(TransferStep.INIT, step, *stored.steps)), now_s)
    if cause is Cause.INCOMPLETE and step is TransferStep.FIRST_BACKUP:  # its files come and go, and it only saves time
        return _with_cargo(stored, job.volume, is_done=True)
    if cause in (Cause.NODE_DOWN, Cause.NOT_STARTED) and step in EXCLUSIVE and job.node and stored.on_swarm:
        return replace(stored, is_anywhere=True)
    is_needed = step is not TransferStep.TIDY and not (
        step is TransferStep.CONFIRM and stored.transfer.kind is TransferKind.MOVE
    )
    may_wait = is_needed and not (stored.is_halted and stored.transfer.services) and age_s < LOCKED_S
    if (cause is Cause.LOCKED and may_wait) or (step is TransferStep.UNDO and (age_s < STALL_S or stored.jobs)):
        return replace(stored, retry_s=now_s + RETRY_S)
    if cause in (Cause.WRONG_PASSWORD, Cause.NO_REPOSITORY, Cause.READ_ONLY):
        stored = replace(stored, has_drafts=False)  # the next backup discards them
    place = f"volume {job.volume}: " if stored.transfer.stack else ""
    return failed(stored, place + failure.message + way_past(stored.transfer, job.volume, cause), now_s)
