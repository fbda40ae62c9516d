"""Replaces outdated members within the surge and availability limits, and detects failed rollouts (W41-W47, N35).

`members.py` defines the terms, such as proven and settled template.
"""

import math

from skep.model.plan import REMOVALS, NoteKind, Reason
from skep.model.state import Desired, Ledger, Member, Observed, Role, RolloutProgress
from skep.planner import replicas
from skep.planner.data_blocks import holds_data
from skep.planner.members import (
    Census,
    first_to_go,
    health_known,
    is_current,
    is_cut_off,
    is_exit_count,
    proven_s,
    take_census,
)
from skep.planner.plan_builder import PlanBuilder
from skep.planner.probation import is_rolling_out, probation_s


def removals_max(desired: Desired) -> int:
    """Most removals at once: `max_unavailable` machines but at least one, or containers in parallel (N15, W12)."""
    return desired.limits.parallel if desired.numbered else max(1, desired.max_unavailable)


def remove_old(builder: PlanBuilder) -> None:
    """Remove outdated members: unavailable ones first, then as many healthy ones as can be spared (W43).

    Missing members count against `max_unavailable`.
    """
    desired = builder.census.desired
    if not _may_roll(builder):
        return
    spared = builder.awaited | {m.id for m in builder.census.outdated if builder.holds(m)}
    old = [m for m in builder.untouched() if not is_current(desired, m) and m.id not in spared]
    for member in first_to_go(builder.census, old, builder.awaited):
        if not (member.healthy and replicas.must_create_first(builder)) and may_leave(builder, member):
            builder.remove(member, Reason.OUTDATED, limit=removals_max(desired))


def may_leave(builder: PlanBuilder, member: Member) -> bool:
    """Whether enough members stay available without this one.

    Unproven containers, new or superseded, cannot take the place of an outdated one. Just after a restart of skep all
    are unproven, so the outdated ones stay (W44).
    """
    if not member.healthy:
        return True
    unproven = builder.unproven
    least_s = proven_s(builder.census.desired)
    is_old = builder.census.desired.numbered and not is_current(builder.census.desired, member)
    owed = len(unproven.current) + (0 if member.id in unproven.outdated else len(unproven.outdated))
    if not is_old or spare(builder) > owed:
        return spare(builder) > 0
    if unproven.longest_s is not None:
        builder.wake_in(least_s - unproven.longest_s)
    return False


def await_ready(builder: PlanBuilder) -> None:
    """Schedule a reconcile for the moment when the next member becomes available (W44)."""
    least_s = builder.census.desired.limits.min_ready_s or 0.0
    staying = builder.census.staying
    waits = [least_s - m.well_s for m in staying if m.healthy and m.well_s < least_s]
    if waits:
        builder.wake_in(min(waits))


def await_probation(builder: PlanBuilder) -> None:
    """Schedule a reconcile for the moment when a rollout with crashes can complete."""
    if is_rolling_out(builder.census) and (left_s := probation_s(builder.census)):
        builder.wake_in(left_s)


def note_overdue(builder: PlanBuilder) -> None:
    """Note an exceeded progress deadline, or schedule a reconcile for it. Any progress clears the note (W46)."""
    census = builder.census
    progress = census.ledger.progress
    if progress is None or census.late_at_s == math.inf:
        return
    left_s = census.late_in_s(builder.now_s)
    if left_s > 0:
        builder.wake_in(left_s)
        return
    builder.note(NoteKind.PROGRESS_DEADLINE_EXCEEDED, detail=explain_stall(census, progress))


def explain_stall(census: Census, progress: RolloutProgress) -> str:
    """Describe a stalled rollout: the deadline, the counts and the likely cause."""
    limit_s = census.desired.limits.progress_s
    counts = f"{progress.updated} updated, {progress.outdated} outdated, {progress.available} available"
    failed = sorted((f for f in census.ledger.failures if f.count and f.message), key=lambda f: (-f.count, f.subject))
    why = [f.message for f in failed] or [m.error for m in census.staying if m.error]
    return "; ".join([f"no progress for {limit_s:g} s ({counts})", *why[:1]])


def create_new(builder: PlanBuilder) -> None:
    """Create as many new members as the surge allows. Pets have no surge: their slots are filled as they empty.

    An outdated machine with pinned data keeps its place, and gets no successor.
    """
    census = builder.census
    desired = census.desired
    if desired.slots is not None or not _may_roll(builder):
        return
    going = {a.member for a in builder.actions if a.kind in REMOVALS} | builder.set_aside
    kept = (m for m in census.outdated if holds_data(desired, m))
    staying = sum(m.id not in going for m in (*census.current, *kept))
    chosen = builder.creations - builder.settled_creations
    new = staying + chosen + sum(is_current(desired, e) for e in census.creating)
    room = desired.size + desired.max_surge - builder.total - builder.settled_waiting
    if desired.numbered:
        waiting = len(builder.openings) - len(builder.settled_openings) - chosen
        replicas.fill(builder, min(room, desired.size - new) - waiting, Reason.OUTDATED)
        return
    for _ in range(min(room, desired.size - new)):
        builder.create(None, Reason.OUTDATED)


def _may_roll(builder: PlanBuilder) -> bool:
    """Whether a rollout is needed and allowed. If it is blocked, note the reason."""
    census = builder.census
    desired = census.desired
    if not census.outdated or desired.in_place or desired.paused:
        return False
    if is_refused(desired):
        builder.note(NoteKind.ROLL_REFUSED, detail="the only manager can't be replaced without losing the Swarm")
    elif not _is_known(builder):
        builder.note(NoteKind.SOURCE_SILENT, detail="the rollout cannot continue while health is unknown")
    elif desired.hold:
        builder.note_block()
    else:
        return True
    return False


def note_paused(builder: PlanBuilder) -> None:
    """Note a pause that delays a rollout. A paused service can be outdated only in its count (W49).

    An automatic pause is always noted, because the failed rollout is not over (W47).
    """
    census = builder.census
    desired = census.desired
    waits = desired.withheld or (census.outdated and not desired.in_place)
    if desired.paused and (waits or desired.given_up):
        builder.note(NoteKind.PAUSED, detail=desired.paused)


def _is_known(builder: PlanBuilder) -> bool:
    """Whether enough is known about the members for the rollout to continue.

    Containers on an unreachable source count as unavailable, so the rollout can continue elsewhere.
    """
    observed = builder.census.observed
    return health_known(observed) if builder.census.desired.numbered else observed.complete


def is_refused(desired: Desired) -> bool:
    """Whether the group has a single manager. It is never replaced, so the group has no surge either."""
    return desired.role is Role.MANAGER and desired.formed and desired.size == 1


def spare(builder: PlanBuilder) -> int:
    """The number of healthy members that may still be removed."""
    desired = builder.census.desired
    return builder.available - (desired.size - allowed_unavailable(desired))


def allowed_unavailable(desired: Desired) -> int:
    """The number of members that a rollout may make unavailable.

    Managers without a surge are replaced one at a time, whatever the setting, and only if `quorum` agrees.
    """
    if desired.role is Role.MANAGER:
        return 1 if desired.max_surge == 0 else 0
    return desired.max_unavailable


# --- Failed rollouts


def why_failed(desired: Desired, observed: Observed, ledger: Ledger, now_s: float) -> str:
    """The reason why this generation's rollout failed; empty if it has not, or has no failure action (W47).

    A rollout cannot fail after it has completed, or while all its sources are unreachable.
    """
    progress = ledger.progress
    if not desired.limits.failure_action or desired.paused or desired.removed or desired.hold:
        return ""
    if is_cut_off(desired, observed):
        return ""
    if progress is None or progress.complete or progress.generation != desired.generation:
        return ""
    census = take_census(desired, observed, ledger)
    return _refused(census) or _too_many(census, progress) or _late(census, progress, now_s)


def _refused(census: Census) -> str:
    """Report if the Swarm, which counts failures itself, has paused or rolled back the last update."""
    if not census.desired.in_place or census.ledger.applied != census.desired.fingerprint:
        return ""
    undone = [m for m in census.staying if m.rolled_back]
    return f"the Swarm stopped the rollout: {undone[0].detail or 'a task failed'}" if undone else ""


def _too_many(census: Census, progress: RolloutProgress) -> str:
    """Report if too many slots had an exit or an unhealthy container. Old templates and failed pulls do not count."""
    failed = [f for f in census.ledger.failures if is_exit_count(f) and f.count and not f.settled]
    if not failed or not progress.to_replace:
        return ""
    # Divided, as Swarm does: 0.58 * 50 is less than 29.
    if len(failed) / progress.to_replace <= census.desired.limits.failure_ratio_max:
        return ""
    worst = max(failed, key=lambda f: (f.count, f.subject))
    return f"{len(failed)} of {progress.to_replace} failed" + (f": {worst.message}" if worst.message else "")


def _late(census: Census, progress: RolloutProgress, now_s: float) -> str:
    """Report an exceeded deadline. With nothing to replace, there is no rollout that could fail (W46)."""
    if not progress.to_replace or census.late_in_s(now_s):
        return ""
    return explain_stall(census, progress)
