"""Plans the containers of a workload on plain Engines: fills their numbered slots and removes exited ones.

The settled template is the last one that was fully rolled out. `members.py` defines the other terms.
"""

from collections.abc import Iterator
from itertools import count, islice

from skep.model.phrases import OUT_OF_MEMORY
from skep.model.plan import REMOVALS, ActionKind, Cause, NoteKind, Reason
from skep.planner import members
from skep.planner.members import (
    ENDED,
    Census,
    is_current,
    is_exit_count,
    is_from_failed_rollout,
    last_exited,
    number_of,
)
from skep.planner.plan_builder import PlanBuilder
from skep.planner.pulls import explain_pull
from skep.planner.restarts import CRASH_LOOP_ENDS, is_exhausted


def fill(builder: PlanBuilder, room: int, reason: Reason) -> None:
    """Fill `room` slots. A slot that must wait stays reserved, so that no other number takes its place."""
    held, vacated = _taken(builder)
    slots = list(islice(candidates(builder.census, held, vacated), room)) if room > 0 else []
    builder.openings.update(slots)
    if not slots or _is_blocked(builder):
        return
    for slot in slots:
        if slot not in vacated and not _waits(builder, slot):
            builder.create_numbered(slot, reason)


def fill_from_settled(builder: PlanBuilder) -> None:
    """Until a new member is proven, restore the required minimum from the settled template (W42, W45)."""
    census = builder.census
    desired = census.desired
    missing = members.settled_to_create(census, builder.available, builder.now_s)
    room = min(missing, desired.size + desired.max_surge - builder.total)
    if room <= 0 or _is_blocked(builder):
        return
    held, vacated = _taken(builder)
    slots = list(islice(settled_candidates(census, held, vacated), room))
    builder.reserve_for_settled(slots)
    for slot in slots:
        if not _waits(builder, slot, from_settled=True):
            builder.create_numbered(slot, Reason.MISSING, from_settled=True)


def settled_candidates(census: Census, held: set[str | None], vacated: set[str | None]) -> Iterator[str]:
    """Slots for the settled template: those where it exited, lowest first, then free numbers.

    Slots where the new template exited are skipped. They have their own back-off (W30).
    """
    last = last_exited(census.dead)
    counts = {f.subject: f for f in census.ledger.failures if is_exit_count(f) and f.count}
    ended = {s for s, m in last.items() if members.is_settled(census.desired, m)}
    ended |= {s for s, f in counts.items() if f.settled}
    ended -= {s for s, f in counts.items() if not f.settled}
    taken = held | vacated
    numbers = {n: slot for slot in ended - taken if (n := number_of(slot)) is not None}
    yield from (slot for _, slot in sorted(numbers.items()) if slot is not None)
    taken = taken | ended | counts.keys()
    yield from (slot for slot in map(str, count(1)) if slot not in taken)


def _taken(builder: PlanBuilder) -> tuple[set[str | None], set[str | None]]:
    """Two sets of slots: those in use, reserved or completed, and those being vacated."""
    going = {a.member for a in builder.actions if a.kind in REMOVALS}
    held = {m.slot for m in builder.census.staying if m.id not in going}
    held |= {e.slot for e in builder.census.ledger.entries if e.kind is ActionKind.CREATE}
    held |= builder.census.desired.done
    vacated = {m.slot for m in builder.census.staying if m.id in going}
    vacated |= {m.slot for m in builder.census.leaving if m.life not in ENDED}
    return held | builder.openings, vacated


def candidates(census: Census, held: set[str | None], vacated: set[str | None]) -> Iterator[str]:
    """Slots to fill: those whose member exited, lowest first, then the lowest free numbers."""
    ended = {m.slot for m in census.dead if m.slot not in vacated and not is_from_failed_rollout(census.desired, m)}
    ended |= {f.subject for f in census.ledger.failures if is_exit_count(f) and f.count}
    numbers = {n: slot for slot in ended if slot not in held and (n := number_of(slot)) is not None}
    yield from (slot for _, slot in sorted(numbers.items()) if slot is not None)
    taken = held | vacated | ended
    yield from (slot for slot in map(str, count(1)) if slot not in taken)


def _is_blocked(builder: PlanBuilder) -> bool:
    """Whether a hold or an unlisted source blocks all creations."""
    hold = builder.census.desired.hold
    if hold:
        builder.note_block()
    unshown = builder.census.observed.unlisted - builder.census.observed.silent
    if unshown:
        names = ", ".join(sorted(unshown))
        builder.note(NoteKind.HELD, detail=f"missing containers may still exist on {names}; the list is not up to date")
    return bool(hold or builder.census.observed.unlisted)


def _waits(builder: PlanBuilder, slot: str, *, from_settled: bool = False) -> bool:
    """Whether a slot is in back-off or out of attempts. Settled exits do not delay the new template (W30, W38)."""
    failure = builder.census.failure(slot, ActionKind.START)
    if failure is None or (failure.settled and not from_settled):
        return False
    if is_exhausted(builder.census.desired, failure):
        return True
    if failure.retry_s > builder.now_s:
        builder.wake_in(failure.retry_s - builder.now_s)
        return True
    return False


def must_create_first(builder: PlanBuilder) -> bool:
    """Whether the first new replica must be created before a healthy one is removed (F6).

    A failed pull then costs no capacity. The rule needs room in the surge. It does not apply to fixed ports, where the
    only room may be on a failing engine.
    """
    census = builder.census
    desired = census.desired
    if not desired.numbered or desired.per_source_max or any(is_current(desired, m) for m in census.observed.members):
        return False
    coming = any(is_current(desired, e) for e in census.creating)
    return coming or builder.total + builder.going < desired.size + desired.max_surge


def note_problems(builder: PlanBuilder) -> None:
    """Note crash loops, failed pulls and unreachable sources (W30, W38)."""
    census = builder.census
    counts = [f for f in census.ledger.failures if is_exit_count(f) and f.count]
    for failure in sorted(counts, key=lambda f: (number_of(f.subject) or 0, f.subject)):
        if is_exhausted(census.desired, failure):
            kind = NoteKind.JOB_FAILED if census.desired.once else NoteKind.RETRIES_EXHAUSTED
            builder.note(kind, failure.subject, failure.message)
        elif failure.count >= CRASH_LOOP_ENDS:
            cause = Cause.OUT_OF_MEMORY if OUT_OF_MEMORY in failure.message else None
            builder.note(NoteKind.CRASH_LOOPING, failure.subject, failure.message, cause=cause)
    _note_failed_pulls(builder)
    if census.observed.partitioned:
        silent = ", ".join(sorted(census.observed.silent))
        builder.note(NoteKind.PARTITION_SUSPECTED, detail=f"containers on {silent} are not replaced")
    if census.observed.silent:
        words = (census.observed.why, _explain_unlisted(census))
        builder.note_silent(census.observed.silent, "; ".join(text for text in words if text))


def _note_failed_pulls(builder: PlanBuilder) -> None:
    """While replicas are missing, note each failed pull, earliest retry first (W32)."""
    census = builder.census
    if len(census.current) >= census.desired.size:
        return
    for failure in sorted(census.pulls.values(), key=lambda f: (f.retry_s, f.subject)):
        cause, _ = explain_pull(failure.message, None)
        builder.note(NoteKind.IMAGE_PULL_FAILED, failure.subject, failure.message, failure.retry_s, cause=cause)
        if failure.retry_s > builder.now_s:
            builder.wake_in(failure.retry_s - builder.now_s)


def note_blocked_deletion(builder: PlanBuilder) -> None:
    """Note that a deletion waits for unreachable or lost sources, whose containers may return (W35)."""
    away = builder.census.observed.silent | builder.census.observed.lost
    if away:
        until = "the engine responds or is" if len(away) == 1 else "the engines respond or are"
        builder.note_silent(away, f"the deletion cannot finish until {until} removed from the settings")


def _explain_unlisted(census: Census) -> str:
    """Name the unlisted sources, which may hold the missing containers."""
    unlisted = ", ".join(sorted(census.observed.unlisted))
    return f"missing containers may still exist on {unlisted} (no response since skep started)" if unlisted else ""


def remove_exited(builder: PlanBuilder) -> None:
    """Remove exited containers, except those kept for their logs.

    A slot keeps its last exited container while it is in use or will be filled, and while no new member is proven. The
    slots of a failed rollout keep theirs until the next spec. Removal waits while a slot is being filled, so that the
    engine creates the replacement first.
    """
    census = builder.census
    last = last_exited(census.dead)
    occupied = {m.slot for m in (*census.staying, *census.leaving) if m.life not in ENDED}
    coming = {e.slot for e in census.creating} | {a.slot for a in builder.actions if a.kind is ActionKind.CREATE}
    used = occupied | coming | builder.openings | census.desired.done
    unproven = members.uses_settled(census, builder.now_s)
    used |= {m.slot for m in census.dead if unproven or is_from_failed_rollout(census.desired, m)}
    for member in census.dead:
        if member.slot in coming:
            continue
        is_last = member.slot is not None and last[member.slot] is member
        if not is_last or member.slot not in used:
            builder.remove(member, Reason.DEAD, limit=census.desired.limits.parallel)
