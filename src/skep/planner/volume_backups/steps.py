"""The state machine of a backup, restore or move.

`controller/volume_backups/driver.py` observes, stores and acts for it.

`advance` takes the stored state and fresh facts, and returns the next state or a `Wait`. Each state is stored before
anything is done for it, and all that is done can be repeated. So a state is also a request: the driver creates the
`jobs` that it lists, and the workloads stay stopped while it `is_halted`.

This module decides the steps that wait for the cluster, and `job_steps.py` those that run restic. `transitions.py` has
the steps of each kind, and leads from one to the next. A failure or cancellation sets `outcome`, and replaces the
remaining steps by the *way back*, which restores the earlier data and starts the services. So `if stored.outcome` means
"on the way back": a success never sets it. The transfer stays active until the way back has ended.

An item's `fill` is the state of its copy on the target: "" while untouched, "partial" from before the first write, and
finally "pinned" (the services use it) or "undone" (the saved data is back). `model/volume_backups/transfers.py` has the
other fields.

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
from collections.abc import Callable, Mapping
from dataclasses import replace

from skep.model import suggest
from skep.model.formats.durations import duration_text
from skep.model.volume_backups.freezes import FreezeState
from skep.model.volume_backups.swaps import SwapState
from skep.model.volume_backups.transfers import (
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferState,
    TransferStep,
)
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups import batches, dependency_order, freezes, kills, safeguards, swaps
from skep.planner.volume_backups.job_steps import run_jobs
from skep.planner.volume_backups.observation import (
    TransferObservation,
    given_up,
    names_of,
    stopped_services,
)
from skep.planner.volume_backups.orders import EXCLUSIVE
from skep.planner.volume_backups.reports import EMPTY_SNAPSHOT
from skep.planner.volume_backups.safeguards import writes_live_copy
from skep.planner.volume_backups.transitions import (
    END_S,
    STALL_S,
    STUCK_S,
    WAIT_S,
    WITHOUT_JOBS,
    Decision,
    TransferFacts,
    Wait,
    expired,
    failed,
    next_step,
    observation_of,
    steps_of,
    wait_for_writer,
    with_item,
    with_view,
    with_warning,
)

UP_S = 3.0
"""The services must run this long on a new copy."""

SLOW_STOP_S = 10.0
"""A stop that lasts this long gets advice. It is Docker's default grace period."""

_SLOW_STOP_ADVICE = (
    ". Docker kills a program that ignores SIGTERM, which can leave files half written. "
    "Handle SIGTERM in it, or set `init: true` to end it sooner"
)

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


def awaited_services(stored: StoredTransfer, facts: TransferFacts) -> list[str] | None:
    """The Swarm services whose tasks a waiting transfer must watch. Other news then comes only from the store and logs.

    None if it must observe all facts again, or repeat an act.
    """
    step = stored.transfer.step
    at_work = {job.name for job in stored.jobs}
    has_jobs_to_remove = any(job.name not in at_work for job in stored.spent)
    if has_jobs_to_remove or None in facts.jobs.values() or not stored.on_swarm:
        return None
    if step is TransferStep.WAIT and stored.awaits_dumps:
        return []
    if step in (TransferStep.LOAD, TransferStep.START):
        return [user.name for user in observation_of(facts).users]
    if step in WITHOUT_JOBS or not stored.present_jobs:
        return None
    return [*batches.by_name(stored.present_jobs)]


def start_changes_in_s(stored: StoredTransfer, now_s: float) -> float:
    """The time after which START goes on without any news. Infinite in other steps, and if that time is over."""
    if stored.transfer.step is not TransferStep.START:
        return math.inf
    outage_s = stored.transfer.outage_s
    times_s = (
        stored.halted_s + outage_s + UP_S if outage_s else 0.0,
        stored.turn_s + dependency_order.GRACE_S,
        stored.since_s + swaps.SAVE_AFTER_S,
    )
    return min((time_s - now_s for time_s in times_s if time_s >= now_s), default=math.inf)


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
        stored = with_view(stored, killed=(*stored.transfer.killed, *killed))
        return with_warning(stored, kills.kill_warning(killed))
    if facts.error:
        # To give up the pin would gain nothing, because no service could start without it.
        never_gives_up = step in (TransferStep.PIN, TransferStep.DONE)
        decision: Decision = Wait(facts.error, math.inf if never_gives_up else STALL_S)
    else:
        decide = _STEPS[step] if step in WITHOUT_JOBS else run_jobs
        decision = decide(stored, facts)
    if isinstance(decision, Wait) and facts.idle_s >= decision.limit_s:
        return failed(stored, f"gave up after {duration_text(decision.limit_s)}: {decision.why}", facts.now_s)
    return decision


# --- Steps without jobs: up to the stop


def _if_stop_is_harmless(stored: StoredTransfer, facts: TransferFacts, next_state: StoredTransfer) -> Decision:
    """Go on to a state that replaces containers, unless that would delete data in their anonymous volumes."""
    check = facts.stop_check
    if check is None:
        return PREPARE_STOP
    if check.refusal:
        return failed(stored, check.refusal, facts.now_s)
    return with_warning(next_state, check.warning)


def _begin(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """QUEUED: enter the first step."""
    begun = next_step(stored, facts.now_s)
    if TransferStep.CONSTRAIN in stored.steps:  # a new constraint may restart the services
        return _if_stop_is_harmless(stored, facts, begun)
    return begun


def _constrain(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """CONSTRAIN: wait until the driver has tied every service to the source, so that none starts on the target."""
    observed = observation_of(facts)
    if obstacle := safeguards.stop_obstacle(stored, observed):
        return failed(stored, obstacle, facts.now_s)
    if observed.unconstrained:
        return Wait(
            f"pinning {listing(list(observed.unconstrained))} to {stored.transfer.source}, after any release", WAIT_S
        )
    return next_step(stored, facts.now_s)


def _wait(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """WAIT: let the runs and jobs that use the volumes end. Then begin the stop, if the transfer has one.

    This step precedes each freeze, stop and copy that counts. So it also waits for the dumps of the stack, whose rows
    must find their files. Their stack transfer limits that time, and cancels this one if a dump or its load fails.
    """
    if stored.awaits_dumps:
        return Wait("waiting for the dumps")
    observed = observation_of(facts)
    will_stop = TransferStep.STOP in stored.steps
    if will_stop and (obstacle := safeguards.stop_obstacle(stored, observed)):
        return failed(stored, obstacle, facts.now_s)
    if observed.dependants != stored.dependants:  # the order of the stop is stored before the stop begins
        return replace(stored, dependants=observed.dependants)
    if busy := names_of(user for user in observed.users if user.is_busy):
        return Wait(f"waiting until {busy} has ended", WAIT_S)
    return _begin_stop(stored, facts) if will_stop else next_step(stored, facts.now_s)


def _begin_stop(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """Ask for the stop of the services, once nothing else would prolong their outage."""
    observed = observation_of(facts)
    is_restore = stored.transfer.kind is TransferKind.RESTORE
    # The start after the stop would finish or repeat a release.
    if releasing := names_of(user for user in observed.users if user.is_releasing):
        return Wait(f"waiting until the release of {releasing} has succeeded or is rolled back", WAIT_S)
    if conflict := safeguards.repository_conflict(stored, facts.others, facts.being_created):
        return Wait(conflict)
    if stored.is_swap and (wait := wait_for_writer(stored, facts, stored.items)):
        return wait
    if facts.stop_check and (fault := facts.stop_check.swap_fault):
        in_place = steps_of(TransferKind.RESTORE, saves=TransferStep.SAVE in stored.steps)
        return next_step(with_warning(swaps.without_swap(stored, in_place), swaps.in_place_text(fault)), facts.now_s)
    # A restore has no deadline, because its services must not start on a half-written copy.
    deadline_s = 0.0 if is_restore else facts.now_s + stored.stop_s
    halted = replace(stored, is_halted=True, halted_s=facts.now_s, deadline_s=deadline_s)
    for name in given_up(stored, observed):
        halted = with_warning(halted, f"{name} had ended, and stays so. To run it, deploy its stack again")
    halted = with_view(halted, services=stopped_services(stored, observed))
    stopping = replace(next_step(halted, facts.now_s), queued=dependency_order.queued_at_stop(stored, observed))
    return _if_stop_is_harmless(stored, facts, stopping)


def _stop(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """STOP: wait until all users of the volumes have stopped, each after the workloads that depend on it."""
    if stored.outcome:
        return _finish_stops(stored, facts)
    observed = observation_of(facts)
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
    stored = next_step(stopped, facts.now_s)
    if stored.transfer.step is not TransferStep.MEASURE:
        return stored
    # An absent volume has nothing to measure, so the outage is spared its jobs.
    stored = stored.with_items(replace(item, is_done=item.volume in observed.absent) for item in stored.items)
    return stored if batches.pending_items(stored) else next_step(stored, facts.now_s)


def _finish_stops(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """STOP on the way back: wait a while for the dependencies that were already told to stop.

    A stop cannot be called off. Such a dependency would look ready, and then end while its dependants start.
    """
    told_to_stop = {*dependency_order.needed_by(stored.dependants)}.difference(stored.queued)
    stopping = names_of(user for user in observation_of(facts).users if user.name in told_to_stop and user.may_run)
    if stopping and abs(facts.now_s - stored.since_s) < STUCK_S:  # `abs`: the clock may have been set back
        return Wait(f"waiting for {stopping} to stop")
    return next_step(stored, facts.now_s)


# --- Steps without jobs: freezing


def _await_hosts(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """WATCH, FREEZE and COMPARE: wait for the hosts. Then go on, or make another attempt, or give the freeze up."""
    if obstacle := safeguards.node_obstacle(stored, observation_of(facts)):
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
        stored = with_view(stored, freeze_fault=verdict.why)
        if not stored.may_stop:
            return failed(stored, verdict.why, facts.now_s)
        stored = freezes.with_stop(stored, facts.reports)
        stored = with_warning(stored, f"the backup needed a stop, because skep {verdict.why}")
    return next_step(stored, facts.now_s)


def _await_hosts_for_stop(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """WATCH and COMPARE for the stop in place of a freeze: wait a while for the hosts, and then go on in any case."""
    if freezes.stop_awaits_hosts(stored, facts.reports, facts.now_s):
        return Wait()
    return next_step(freezes.with_stop_reports(stored, facts.reports), facts.now_s)


# --- Steps without jobs: swapping


def _swap(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """SWAP: wait until each host has swapped its volumes. A host that has lost its power goes on when it is back."""
    if why := safeguards.why_copy_is_invalid(stored, observation_of(facts), facts.term):
        # A service may have written to the new data. `was_partial` rules out the swap back, which would delete that.
        return failed(stored.with_items(replace(item, was_partial=True) for item in stored.items), why, facts.now_s)
    failures = {id: report for id, report in facts.swaps.items() if report.state is SwapState.FAILED}
    return failed(stored, swaps.fault_of(stored, failures), facts.now_s) if failures else _await_swaps(stored, facts)


def _await_swaps(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """SWAP_BACK, and the end of SWAP: note the hosts that are done, and wait for the others."""
    reported = swaps.with_reports(stored, facts.swaps)
    if not swaps.pending_nodes(reported):
        return next_step(reported, facts.now_s)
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
    return wait_for_writer(stored, facts, stored.items) or next_step(stored, facts.now_s)


def _load(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """LOAD: keep the services stopped until the restore of the stack has loaded its dumps.

    The wait needs no limit. That restore limits the time of its load, and cancels the transfer if the load fails.
    """
    observed = observation_of(facts)
    why = safeguards.why_copy_is_invalid(stored, observed, facts.term) or safeguards.stop_obstacle(stored, observed)
    if why:
        return failed(stored, why, facts.now_s)
    return next_step(stored, facts.now_s) if stored.is_loaded else Wait()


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
        return {item.volume: item.home_id for item in stored.items if item.volume not in observation_of(facts).labels}
    if step is not TransferStep.PIN or not stored.on_swarm or _wait_before_pin(stored, facts):
        return {}
    observed = observation_of(facts)
    # A volume that was never created gets no pin, because a pin would suggest that its node has data.
    existing = (item for item in stored.items if item.fill or not item.is_new)
    node_ids = {item.volume: _start_node(stored, item)[0] for item in existing}
    return {volume: id for volume, id in node_ids.items() if id in observed.nodes and observed.labels.get(volume) != id}


def _wait_before_pin(stored: StoredTransfer, facts: TransferFacts) -> Wait | None:
    """The wait for a job that may still write a copy that services are about to use, or None if there is none."""
    # On the way back, the only written copies that get used are those that were undone.
    used = [item for item in stored.items if not stored.outcome or item.fill == "undone"]
    return wait_for_writer(stored, facts, used)


def _pin(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """PIN: wait until the driver has set the `due_pins`. This is the last chance to return to the old node."""
    observed = observation_of(facts)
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
    return next_step(stored, facts.now_s)


# --- Steps without jobs: from the start to the end


def _start(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """START: wait until the stopped services run again. The stop was lifted when this step began."""
    if (saving := _with_early_save(stored, facts)) != stored:
        return saving
    return _start_dependants(stored, facts) if stored.queued else _await_services(stored, facts)


def _await_services(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """Wait for the services, once none is queued any more."""
    observed = observation_of(facts)
    transfer = stored.transfer
    services = [user for user in observed.users if user.name in transfer.services]
    down = names_of(user for user in services if user.is_wanted and not user.is_up)
    if not down:
        if any(user.is_up for user in services):
            return _stay_up(stored, facts)
        return next_step(stored, facts.now_s)  # none is meant to run any longer
    if transfer.outage_s:  # a service was up and has crashed, so the outage goes on
        return with_view(stored, outage_s=0.0)
    if trouble := _start_node_trouble(stored, observed):
        error = f"{down} waits for its data, because {trouble}"
        if transfer.kind is TransferKind.MOVE and not stored.outcome:
            command = f"`{suggest.pin_with_loss(transfer.volume, transfer.source, transfer.volumes)}`"
            error += f". To return to the old copy, without what it may have written since, run {command}"
        return failed(stored, error, facts.now_s)
    place = "" if transfer.stack else f" on {_start_node(stored, stored.items[0])[1]}, which has its data"
    return Wait(f"waiting for {down} to run{place}", STALL_S)


def _start_dependants(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """Start the queued workloads whose dependencies are ready. In the end they start without one that stays down."""
    observed = observation_of(facts)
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
    return with_warning(replace(stored, dependants=dependency_order.without_needs(stored.dependants, late)), warning)


def _stay_up(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """Note the end of the outage. On a new copy, also wait until the same tasks have run for UP_S.

    A database that rejects its new copy runs for a moment too.
    """
    transfer = stored.transfer
    observed = observation_of(facts)
    since_stop_s = facts.now_s - stored.halted_s
    services = listing(list(transfer.services))
    has_just_come_up = not transfer.outage_s or safeguards.has_new_tasks(stored, observed)
    if has_just_come_up:
        if facts.idle_s >= STALL_S:
            return Wait(f"{services} keeps restarting", STALL_S)  # which `advance` turns into a failure at once
        return with_view(stored.with_task_ids(observed.task_ids), outage_s=since_stop_s)
    is_on_new_copy = transfer.kind is not TransferKind.BACKUP and not stored.outcome
    up_s = since_stop_s - transfer.outage_s  # negative if the clock was set back
    if is_on_new_copy and 0 <= up_s < UP_S:
        return Wait(f"checking that {services} {'stays' if len(transfer.services) == 1 else 'stay'} up", STALL_S + UP_S)
    return next_step(stored, facts.now_s)


def _end(stored: StoredTransfer, facts: TransferFacts) -> Decision:
    """DONE: give the transfer its final state. A backup of an empty volume succeeds with a warning."""
    empty = [item.volume for item in stored.items if item.size_bytes == 0]
    if stored.transfer.kind is TransferKind.BACKUP and not stored.outcome and empty:
        warning = f"{', '.join(empty)}: {EMPTY_SNAPSHOT}" if stored.transfer.stack else EMPTY_SNAPSHOT
        stored = with_warning(stored, warning)
    for item in swaps.unsaved_items(stored):  # a snapshot that was not read back is no way back
        stored = with_warning(with_item(stored, item.volume, saved=""), swaps.unsaved_text(item))
    return with_view(stored, state=stored.outcome or TransferState.SUCCEEDED)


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
"""The function that decides each of the steps WITHOUT_JOBS."""
