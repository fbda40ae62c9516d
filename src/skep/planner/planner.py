"""Decides the next actions for one object: `plan(desired, observed, ledger, now_s)`.

Each step adds actions to a builder, in execution order: clean up, remove surplus, restart, repair in place, remove
unhealthy and outdated members, then create missing and new ones. Removals come first so that a plan accounts for its
own removals, and planning again while it runs adds nothing. For managers, `quorum` allows one safe change at a time.

`_MACHINES_AND_SERVICES`, `_HOSTS` and `_NUMBERED` list the steps for each kind of member. `members.py`
defines the terms, such as numbered, pets and cattle. The functions at the end sum up the whole effect of a
change, for `skep plan` and the log.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from skep.model.plan import REMOVALS, Action, ActionKind, Note, NoteKind, Plan, Reason
from skep.model.spec import Kind
from skep.model.state import EVERYTHING, Desired, Ledger, Life, Member, Observed, Phase
from skep.model.views.views import EffectView
from skep.planner import health, hosts, replicas, rollout
from skep.planner.data_blocks import explain_block, holds_data, in_surplus_order, is_fallback
from skep.planner.members import (
    ENDED,
    LASTING_MAX_S,
    Census,
    first_to_go,
    has_stopped,
    health_known,
    is_current,
    keep_order,
    take_census,
)
from skep.planner.placement import STREAK_FULL
from skep.planner.plan_builder import PlanBuilder

CONVERGING_S = 1.0
"""Poll interval for an object that has not converged. Swarm has no task events."""

AWAITED_S = 0.2
"""Poll interval for a job or a start that others wait for, during its first SHORT_JOB_S."""

SHORT_JOB_S = 10.0
"""Most migrations take less. A longer one gains little from frequent polls."""

UNLISTED_S = 5.0
"""Poll interval while a container list may be stale. It catches up within about a minute (F9)."""

_LASTING = frozenset(
    {NoteKind.PAUSED, NoteKind.ROLL_REFUSED, NoteKind.REVISION_FAILED, NoteKind.BACKING_OFF, NoteKind.HOLDS_DATA}
)
"""Notes that need no polling: they wait for the user or have their own timer."""


def plan(desired: Desired, observed: Observed, ledger: Ledger, now_s: float) -> Plan:
    """The next actions for an object, given its members and the actions in flight. `now_s` is the ledger's clock."""
    if observed.elsewhere:
        return Plan(desired.key, desired.generation, (), (Note(NoteKind.HELD, detail=observed.why),), None)
    if EVERYTHING in observed.silent:
        note = Note(NoteKind.SOURCE_SILENT, detail=observed.why or "the members could not be listed")
        return Plan(desired.key, desired.generation, (), (note,), CONVERGING_S)
    census = take_census(desired, observed, ledger)
    builder = PlanBuilder(census, now_s)
    for step in _steps(desired):
        step(builder)
    if desired.blocked:
        builder.note_block()
    return Plan(desired.key, desired.generation, tuple(builder.actions), builder.notes, after_s(builder))


Step = Callable[[PlanBuilder], None]


def _steps(desired: Desired) -> Iterable[Step]:
    """The steps for this kind of object, in order."""
    if desired.hosts:
        return (_remove_all, hosts.name_changes) if desired.removed else _HOSTS
    if desired.removed:
        return _REMOVED_NUMBERED if desired.numbered else (_remove_all,)
    if desired.stopped:
        return (_adopt_others, _stop_all) if desired.numbered else (_stop_all,)
    if desired.numbered:
        return _NUMBERED
    return _MACHINES_AND_SERVICES


def _remove_all(builder: PlanBuilder) -> None:
    desired = builder.census.desired
    if desired.hold_removal:
        builder.note(NoteKind.HELD, detail=desired.hold_removal)
        return
    for member in (*builder.census.gone, *builder.census.dead, *builder.census.free):
        builder.remove(member, Reason.REMOVED, limit=desired.limits.parallel)


def _stop_all(builder: PlanBuilder) -> None:
    observed = builder.census.observed
    if away := observed.silent | observed.lost | observed.unlisted:
        builder.note_silent(away, "containers may still run there")
    if observed.deployed_elsewhere:
        return
    for member in builder.untouched():
        if member.life is Life.RUNNING and not (member.foreign and builder.census.desired.numbered):
            builder.try_act(Action(ActionKind.STOP, Reason.STOPPING, member.slot, member.id))


def _clean_up(builder: PlanBuilder) -> None:
    """Remove the Swarm nodes of machines that no longer exist."""
    for member in builder.census.gone:
        builder.remove(member, Reason.DEAD, limit=builder.census.desired.limits.parallel)


def _update_in_place(builder: PlanBuilder) -> None:
    """Adopt foreign members, update outdated services and repair drift. Note the members' failures."""
    desired = builder.census.desired
    for member in builder.untouched():
        tried_again = bool(member.failed) and _is_retry(builder.census)
        outdated = desired.in_place and (not is_current(desired, member) or member.rolled_back or tried_again)
        _note_failures(builder, member, outdated=outdated)
        if member.foreign:
            _adopt(builder, member)
        elif _refused_by_cluster(builder.census, member):
            builder.note(NoteKind.REVISION_FAILED, detail=member.detail)
        elif desired.hold and (outdated or (desired.in_place and desired.withheld and not desired.paused)):
            builder.note_block()
        elif outdated:
            builder.try_act(Action(ActionKind.UPDATE, Reason.OUTDATED, member.slot, member.id, member.drift))
        elif member.drift and member.life is Life.RUNNING and (member.running or not member.server_exit):
            builder.try_act(Action(ActionKind.UPDATE, Reason.DRIFTED, member.slot, member.id, member.drift))


def _note_failures(builder: PlanBuilder, member: Member, *, outdated: bool) -> None:
    """Note the failures of a service's tasks. Final ones are left out if it is `outdated`, and so gets new tasks."""
    if member.failed and not outdated:
        kind = NoteKind.JOB_FAILED if builder.census.desired.once else NoteKind.RETRIES_EXHAUSTED
        builder.note(kind, detail=member.detail)
    elif member.server_exit and not outdated:
        builder.note(NoteKind.SERVER_EXITED, detail=member.server_exit)
    elif member.trouble is not None and not (member.healthy and member.well_s >= LASTING_MAX_S):
        builder.note(member.trouble, detail=member.detail, cause=member.cause)


def _is_retry(census: Census) -> bool:
    """Whether the user asked for a retry: a new generation clears `ledger.applied`.

    Generation 1 is never a retry. It finds an existing service if that was freed or skep lost its store.
    """
    return census.desired.generation > 1 and census.ledger.applied != census.desired.fingerprint


def _adopt_others(builder: PlanBuilder) -> None:
    """Adopt the members that skep did not create."""
    for member in builder.untouched():
        if member.foreign:
            _adopt(builder, member)


def _adopt(builder: PlanBuilder, member: Member) -> None:
    builder.try_act(Action(ActionKind.ADOPT, Reason.DRIFTED, member.slot, member.id, member.drift))


def _refused_by_cluster(census: Census, member: Member) -> bool:
    """Whether the cluster rolled back or paused this revision. Applying it again would repeat the failure."""
    return census.desired.in_place and member.rolled_back and census.ledger.applied == census.desired.fingerprint


def _remove_surplus(builder: PlanBuilder) -> None:
    """Remove the members that the desired size or slots have no place for."""
    census = builder.census
    desired = census.desired
    extra = _extra_cattle(census, builder.awaited) if desired.slots is None else _extra_pets(census)
    if health_known(census.observed):
        extra = [m for m in extra if not builder.holds(m)]
    builder.unwanted.update(m.id for m in extra if not holds_data(desired, m))
    free = {m.id for m in builder.untouched()}
    for member in extra:
        if member.id not in free or not _may_go(builder, member):
            continue
        superseded = member.life is Life.PENDING and not is_current(desired, member)
        reason = Reason.SUPERSEDED if superseded else Reason.SURPLUS
        builder.remove(member, reason, limit=rollout.removals_max(desired))


def _may_go(builder: PlanBuilder, member: Member) -> bool:
    """Whether a surplus member may be removed. If it is, or may be, healthy, enough others must stay available."""
    if member.life is Life.RUNNING and not health_known(builder.census.observed):
        return False
    return rollout.may_leave(builder, member)


def _extra_pets(census: Census) -> list[Member]:
    """Duplicates and members in unwanted slots. The latter are removed as the new slots fill."""
    _, extra = _pets(census)
    return first_to_go(census, extra)


def _extra_cattle(census: Census, awaited: frozenset[str]) -> list[Member]:
    """Members above the size plus the surge of a running rollout, in removal order."""
    desired = census.desired
    left = len(census.staying)
    if left <= desired.size:
        return []
    to_roll = {m.id for m in census.outdated if not holds_data(desired, m)}
    outdated = len(to_roll)
    extra: list[Member] = []
    surge = 0 if rollout.is_refused(desired) else desired.max_surge
    known = [m for m in census.staying if m.life is not Life.UNKNOWN]
    for member in in_surplus_order(desired, first_to_go(census, known, awaited)):
        if left <= desired.size + min(surge, outdated):
            break
        extra.append(member)
        left -= 1
        if member.id in to_roll:
            outdated -= 1
    return extra


def _fill_missing(builder: PlanBuilder) -> None:
    """Create the missing machines or the missing service."""
    desired = builder.census.desired
    room = max(0, desired.size - builder.total)
    empty: Sequence[str | None] = [None] * room
    if desired.slots is not None:
        taken = taken_slots(builder.census)
        empty = [slot for slot in desired.slots if slot not in taken][:room]
    if empty and desired.hold:
        builder.note_block()
        return
    for slot in empty:
        builder.create(slot, Reason.MISSING)


def taken_slots(census: Census) -> set[str | None]:
    """Slots in use. An address is free only when both its machine and its node are gone (N6)."""
    holders = (*census.staying, *census.leaving, *census.gone)
    # An update that changes Mode removes the service and creates it again.
    updating = [e for e in census.ledger.entries if e.kind is ActionKind.UPDATE] if census.desired.in_place else []
    return {m.slot for m in holders} | {e.slot for e in (*census.creating, *updating)}


def _fill_numbers(builder: PlanBuilder) -> None:
    """Create the missing containers, except those that come from the settled template."""
    replicas.fill(builder, builder.census.desired.size - builder.total - builder.settled_waiting, Reason.MISSING)


def _note_data(builder: PlanBuilder) -> None:
    """Note the machines that earlier steps have kept for their pinned data."""
    census = builder.census
    if held := [census.by_id[id] for id in sorted(builder.held)]:
        builder.note(
            NoteKind.HELD if all(map(is_fallback, held)) else NoteKind.HOLDS_DATA,
            detail=explain_block(held, "host" if census.desired.hosts else MACHINE, _way_to_room(builder)),
        )


def _way_to_room(builder: PlanBuilder) -> str:
    """How a volume gets a node to move to, if none fits now."""
    census = builder.census
    desired = census.desired
    is_rolling = census.creating or census.leaving or any(m.id not in builder.held for m in census.outdated)
    if desired.hosts:
        return "add a host"
    if is_rolling or any(not m.healthy for m in census.current):
        return "wait for the group's new machines"
    if desired.slots is not None:
        return "add a logical ID"
    return f"add a machine with `skep group scale {desired.key.name} {len(census.staying) + 1}`"


_MACHINES_AND_SERVICES: Sequence[Step] = (
    _clean_up,
    _remove_surplus,
    health.start_stopped,
    _update_in_place,
    health.replace_beside_unstartable,
    health.replace_unhealthy,
    rollout.remove_old,
    _fill_missing,
    rollout.create_new,
    rollout.await_probation,
    rollout.note_overdue,
    rollout.note_paused,
    _note_data,
)
"""Steps for machines and services."""

_HOSTS: Sequence[Step] = (
    _clean_up,
    hosts.remove_failed,
    _update_in_place,
    hosts.add_missing,
    hosts.remove_healthy,
    hosts.note_down,
    rollout.note_paused,
    _note_data,
    hosts.name_changes,
)
"""Steps for people's own hosts. None replaces or starts one."""

_NUMBERED: Sequence[Step] = (
    replicas.note_problems,
    _adopt_others,
    _clean_up,
    _remove_surplus,
    health.start_created,
    health.stop_unhealthy,
    rollout.remove_old,
    replicas.fill_from_settled,
    _fill_numbers,
    rollout.create_new,
    rollout.await_probation,
    rollout.await_ready,
    rollout.note_overdue,
    replicas.remove_exited,
    rollout.note_paused,
)
"""Steps for containers on plain Engines. Exited ones are removed late, once the slots to fill are known."""

_REMOVED_NUMBERED: Sequence[Step] = (replicas.note_blocked_deletion, _remove_all)


# --- When to reconcile again


def after_s(builder: PlanBuilder) -> float | None:
    """Seconds until the next reconcile; None if only an event can change the plan."""
    waits = [w for w in (builder.wake_s, _poll_s(builder)) if w is not None]
    return max(0.01, min(waits)) if waits else None


def _poll_s(builder: PlanBuilder) -> float | None:
    if builder.census.desired.numbered:
        return _poll_numbered_s(builder)
    if job := _awaited_job(builder.census):
        return AWAITED_S if max(job.well_s, job.sick_s) < SHORT_JOB_S else CONVERGING_S
    if _is_at_rest(builder):
        return None
    return AWAITED_S if _has_awaited_start(builder.census) else CONVERGING_S


def _has_awaited_start(census: Census) -> bool:
    """Whether a needed service has just begun to start or to replace its containers, and none has crashed."""
    if not census.desired.needed or census.desired.stopped:
        return False
    changing = (member for member in census.staying if member.updated < member.wanted or member.stopping)
    return any(max(member.well_s, member.sick_s) < SHORT_JOB_S and not member.crash for member in changing)


def _awaited_job(census: Census) -> Member | None:
    """The service whose exit a deploy waits for. With `restart: "no"`, it would count as at rest while it runs."""
    if not census.desired.awaited or census.desired.stopped:
        return None
    return next((member for member in census.staying if member.completed + member.failed < member.wanted), None)


def _is_at_rest(builder: PlanBuilder) -> bool:
    """Whether polling would change nothing: the object has converged, or waits for a user or a timer."""
    census = builder.census
    is_refused = not census.staying and any(note.kind is NoteKind.ROLL_REFUSED for note in builder.notes)
    size = 0 if census.desired.removed or is_refused else census.desired.size
    is_on_trial = any(is_fallback(census.by_id[id]) for id in builder.held)
    lasting = all(note.kind in _LASTING or (is_on_trial and note.kind is NoteKind.HELD) for note in builder.notes)
    quiet = not census.ledger.entries and not builder.actions and lasting and census.observed.complete
    if census.desired.stopped:
        return quiet and (has_stopped(census.observed) or bool(census.observed.deployed_elsewhere))
    if builder.held:
        others_are_well = all(m.healthy or m.id in builder.held for m in census.staying)
        return quiet and others_are_well and builder.total >= size
    return quiet and census.available == len(census.staying) == size


def _poll_numbered_s(builder: PlanBuilder) -> float | None:
    """The poll interval for containers on plain Engines; None if they need no polling.

    Only unreachable sources, stale lists and retries are polled. Events and finished actions cover the rest.
    """
    ledger = builder.census.ledger
    if builder.census.observed.silent or any(e.phase is Phase.AWAITED for e in ledger.entries):
        return CONVERGING_S
    if not ledger.entries:
        return UNLISTED_S if _is_unsure(builder) else None
    return min((f.retry_s - builder.now_s for f in ledger.failures if f.retry_s > builder.now_s), default=None)


def _is_unsure(builder: PlanBuilder) -> bool:
    """Whether the member list may be incomplete or stale."""
    return bool(builder.census.observed.unlisted) or any(m.life is Life.UNKNOWN for m in builder.census.staying)


# --- Total effect of a change

MACHINE = "machine"
CONTAINER = "container"


def member_effects(desired: Desired, observed: Observed, ledger: Ledger) -> tuple[EffectView, ...]:
    """The total effect on machines, or on containers of plain Engines. A plan has only the next steps."""
    census = take_census(desired, observed, ledger)
    what = CONTAINER if desired.key.kind is Kind.WORKLOAD else MACHINE
    coming = len(census.creating)
    kept, surplus = _kept_and_surplus(census)
    if desired.slots is None:
        missing = desired.size - len(kept) - coming
    else:
        missing = desired.size - len({m.slot for m in kept} | {e.slot for e in census.creating})
    stays = desired.paused or rollout.is_refused(desired)
    kept = [*kept, *(m for m in surplus if holds_data(desired, m))]
    surplus = [m for m in surplus if not holds_data(desired, m)]
    replaced = [m for m in kept if not (stays or is_current(desired, m) or holds_data(desired, m))]
    return _non_empty(
        (
            _effect("create", what, max(0, missing)),
            _effect("replace", what, len(replaced), replaced),
            _effect("remove", what, len(surplus), surplus),
            _effect("keep", what, len(kept) - len(replaced)),
        )
    )


def held_machines(desired: Desired, observed: Observed, ledger: Ledger) -> list[Member]:
    """The machines that would be replaced or removed, if they held no pinned data."""
    kept, surplus = _kept_and_surplus(take_census(desired, observed, ledger))
    outdated = [] if desired.paused or rollout.is_refused(desired) else [m for m in kept if not is_current(desired, m)]
    return [m for m in (*outdated, *surplus) if holds_data(desired, m)]


def departing_members(desired: Desired, observed: Observed, ledger: Ledger) -> list[Member]:
    """The machines or hosts that a group is removing, or will replace or remove once nothing holds it back."""
    census = take_census(desired, observed, ledger)
    if desired.removed:
        return list(observed.members)
    if desired.hosts:
        return [m for m in observed.members if m.fingerprint != hosts.LISTED and not m.moves_to]
    kept, surplus = _kept_and_surplus(census)
    outdated = [] if rollout.is_refused(desired) else [m for m in kept if not is_current(desired, m)]
    return [*census.leaving, *outdated, *surplus]


def _kept_and_surplus(census: Census) -> tuple[Sequence[Member], Sequence[Member]]:
    return _cattle(census) if census.desired.slots is None else _pets(census)


def _cattle(census: Census) -> tuple[Sequence[Member], Sequence[Member]]:
    """Split members without slots into those that are kept or replaced, and the surplus."""
    extra = max(0, len(census.staying) + len(census.creating) - census.desired.size)
    order = in_surplus_order(census.desired, first_to_go(census, census.staying))
    return order[extra:], order[:extra]


def _pets(census: Census) -> tuple[Sequence[Member], Sequence[Member]]:
    """Split members with slots into the best one of each wanted slot, and the surplus."""
    free = set(census.desired.slots or ())
    kept: list[Member] = []
    surplus: list[Member] = []
    for member in sorted(census.staying, key=lambda m: keep_order(census.desired, m)):
        if member.slot in free:
            kept.append(member)
        else:
            surplus.append(member)
        free.discard(member.slot)
    return kept, surplus


def replica_effects(there: int, wanted: int, *, current: int) -> tuple[EffectView, ...]:
    """The effects on the containers of a service. `current` of them have the wanted template already."""
    both = min(there, wanted)
    return _non_empty(
        (
            _effect("create", CONTAINER, max(0, wanted - there)),
            _effect("replace", CONTAINER, max(0, both - current)),
            _effect("keep", CONTAINER, min(both, current)),
            _effect("remove", CONTAINER, max(0, there - wanted)),
        )
    )


def _effect(effect: str, what: str, count: int, members: Iterable[Member] = ()) -> EffectView:
    """Describe one effect on `count` members.

    Only machines lose disks. Containers keep their data in volumes, which stay.
    """
    if what == CONTAINER:
        return EffectView(effect, what, count)
    names = tuple(sorted(member.slot or member.id for member in members))
    return EffectView(effect, what, count, effect in ("replace", "remove"), names)


def _non_empty(effects: Iterable[EffectView]) -> tuple[EffectView, ...]:
    return tuple(effect for effect in effects if effect.count)


# --- Counts for the log


def creation_count(desired: Desired, observed: Observed, ledger: Ledger, plan: Plan) -> int:
    """The size of the series of creations that this plan starts; 0 if it starts none.

    A series runs in batches (`placement.batch`) and is logged once. `ledger` is the state before the plan.
    """
    begun = sum(action.kind is ActionKind.CREATE for action in plan.actions)
    if not desired.numbered or not begun or ledger.streak or any(e.kind is ActionKind.CREATE for e in ledger.entries):
        return 0
    return max(begun, desired.size - sum(m.life not in ENDED for m in observed.members))


def removal_count(desired: Desired, plan: Plan) -> int:
    """The number of containers that this plan removes, not counting exited ones."""
    if not desired.numbered:
        return 0
    return sum(action.kind in REMOVALS and action.reason is not Reason.DEAD for action in plan.actions)


# --- Dry runs


def without_pacing(desired: Desired, ledger: Ledger) -> tuple[Desired, Ledger]:
    """Turn off batches and creation back-off, so that a dry run shows all missing containers in one plan (W9)."""
    if not desired.numbered:
        return desired, ledger
    limits = replace(desired.limits, parallel=max(desired.limits.parallel, desired.size + desired.max_surge))
    failures = tuple(f for f in ledger.failures if f.kind is not ActionKind.CREATE)
    return replace(desired, limits=limits), replace(ledger, failures=failures, streak=STREAK_FULL)
