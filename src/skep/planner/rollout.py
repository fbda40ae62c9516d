"""Rolling update, and when it has failed."""

import math

from skep.model.plan import REMOVALS, NoteKind, Reason
from skep.model.state import Desired, Ledger, Member, Observed, Progress, Role
from skep.planner import replicas
from skep.planner.draft import Draft
from skep.planner.members import Census, first_to_go, health_known, is_count, is_current, is_unheard, proven_s, take

# --- Moving a group to a new spec without ever having too many or too few (semantics.md W41-W45, N35).


def drains(desired: Desired) -> int:
    """N15: one drain at a time in a group, unless more may be unavailable; numbered members all at once (W12)."""
    return desired.limits.parallel if desired.numbered else max(1, desired.max_unavailable)


def remove_old(draft: Draft) -> None:
    """W43: those that do not serve go first and cost nothing; of those that serve, as many as can be spared.

    Nothing goes while something is missing anyway: its place counts against what may be unavailable.
    """
    desired = draft.census.desired
    if not _may_roll(draft):
        return
    old = [m for m in draft.untouched() if not is_current(desired, m) and m.id not in draft.awaited]
    for member in first_to_go(draft.census, old, draft.awaited):
        if not (member.healthy and replicas.is_untried(draft)) and may_leave(draft, member):
            draft.remove(member, Reason.OUTDATED, limit=drains(desired))


def may_leave(draft: Draft, member: Member) -> bool:
    """Whether what serves can be spared. For an old numbered one those don't make up that have not proven themselves
    (W44), whether new or overtaken by a newer spec; after a restart of skep all are young, and the old ones stay."""
    if not member.healthy:
        return True
    young, least_s = draft.young, proven_s(draft.census.desired)
    is_old = draft.census.desired.numbered and not is_current(draft.census.desired, member)
    owed = len(young.current) + (0 if member.id in young.outdated else len(young.outdated))
    if not is_old or spare(draft) > owed:
        return spare(draft) > 0
    if young.longest_s is not None:
        draft.wake_in(least_s - young.longest_s)
    return False


def await_ready(draft: Draft) -> None:
    """W44: there is a turn at the moment when the next one counts as available."""
    least_s, staying = draft.census.desired.limits.min_ready_s or 0.0, draft.census.staying
    waits = [least_s - m.well_s for m in staying if m.healthy and m.well_s < least_s]
    if waits:
        draft.wake_in(min(waits))


def tell_late(draft: Draft) -> None:
    """W46: a report, and a turn at the moment when it is due. It ends as soon as something comes closer."""
    census, progress = draft.census, draft.census.ledger.progress
    if progress is None or census.late_at_s == math.inf:
        return
    left_s = census.late_in_s(draft.now_s)
    if left_s > 0:
        draft.wake_in(left_s)
        return
    draft.note(NoteKind.PROGRESS_DEADLINE_EXCEEDED, detail=standstill(census, progress))


def standstill(census: Census, progress: Progress) -> str:
    """How far it has come, since when it comes no further, and what is in the way."""
    limit_s = census.desired.limits.progress_s
    counts = f"{progress.updated} updated, {progress.outdated} outdated, {progress.available} available"
    failed = sorted((f for f in census.ledger.failures if f.count and f.message), key=lambda f: (-f.count, f.subject))
    why = [f.message for f in failed] or [m.detail for m in census.staying if not m.healthy and m.detail]
    return "; ".join([f"no progress for {limit_s:g} s ({counts})", *why[:1]])


def create_new(draft: Draft) -> None:
    """As many of the new spec as the surge allows; pets have no surge, their slots are filled as they empty."""
    census, desired = draft.census, draft.census.desired
    if desired.slots is not None or not _may_roll(draft):
        return
    going = {a.member for a in draft.actions if a.kind in REMOVALS}
    staying = sum(m.id not in going for m in census.current)
    drafted = draft.creations - draft.kept_creations
    new = staying + drafted + sum(is_current(desired, e) for e in census.creating)
    room = desired.size + desired.max_surge - draft.total - draft.kept_waiting
    if desired.numbered:
        waiting = len(draft.openings) - len(draft.kept_openings) - drafted
        replicas.fill(draft, min(room, desired.size - new) - waiting, Reason.OUTDATED)
        return
    for _ in range(min(room, desired.size - new)):
        draft.create(None, Reason.OUTDATED)


def _may_roll(draft: Draft) -> bool:
    """Whether there is anything to roll, and nothing that forbids it; what forbids it is noted."""
    census, desired = draft.census, draft.census.desired
    if not census.outdated or desired.in_place or desired.paused:
        return False
    if is_refused(desired):
        draft.note(NoteKind.ROLL_REFUSED, detail="the only manager can't be replaced without losing the Swarm")
    elif not _is_known(draft):
        draft.note(NoteKind.SOURCE_SILENT, detail="the rollout cannot continue while health is unknown")
    elif desired.hold:
        draft.note_hold()
    else:
        return True
    return False


def tell_paused(draft: Draft) -> None:
    """W49: that something waits for the end of a pause. What is changed in place is outdated by its count alone.

    One that skep made is told as long as it lasts: the roll that failed is not over (W47).
    """
    census, desired = draft.census, draft.census.desired
    waits = desired.withheld or (census.outdated and not desired.in_place)
    if desired.paused and (waits or desired.given_up):
        draft.note(NoteKind.PAUSED, detail=desired.paused)


def _is_known(draft: Draft) -> bool:
    """Numbered members of a source that is silent count as not serving, so that the others may be rolled."""
    observed = draft.census.observed
    return health_known(observed) if draft.census.desired.numbered else observed.complete


def is_refused(desired: Desired) -> bool:
    """The only manager is not rolled, so that nothing above its size is a roll's surge either."""
    return desired.role is Role.MANAGER and desired.formed and desired.size == 1


def spare(draft: Draft) -> int:
    """How many that serve may still be taken."""
    desired = draft.census.desired
    return draft.available - (desired.size - allowed_unavailable(desired))


def allowed_unavailable(desired: Desired) -> int:
    """Managers that have no surge go one at a time, whatever the setting says; `managers` decides whether at all."""
    if desired.role is Role.MANAGER:
        return 1 if desired.max_surge == 0 else 0
    return desired.max_unavailable


# --- Rolls that have failed, by what their spec says of that: too many new ones, or no progress (semantics.md W47).


def why_failed(desired: Desired, observed: Observed, ledger: Ledger, now_s: float) -> str:
    """Why the roll of this generation has failed, in words; empty while it may go on, or where nobody asks for an end.

    A roll that was complete once can't fail any more, and nothing is said of what nobody can see now.
    """
    progress = ledger.progress
    if not desired.limits.failure_action or desired.paused or desired.removed or desired.hold:
        return ""
    if is_unheard(desired, observed):
        return ""
    if progress is None or progress.complete or progress.generation != desired.generation:
        return ""
    census = take(desired, observed, ledger)
    return _refused(census) or _too_many(census, progress) or _late(census, progress, now_s)


def _refused(census: Census) -> str:
    """A Swarm counts for itself, and has paused or undone what it was given last."""
    if not census.desired.in_place or census.ledger.applied != census.desired.fingerprint:
        return ""
    undone = [m for m in census.staying if m.rolled_back]
    return f"the Swarm stopped the rollout: {undone[0].detail or 'a task failed'}" if undone else ""


def _too_many(census: Census, progress: Progress) -> str:
    """Slots whose members ended, or were stopped as unhealthy, since this generation began: what was made for an older
    one is not counted, and an image that can't be had is no member that failed."""
    failed = [f for f in census.ledger.failures if is_count(f) and f.count and not f.settled]
    if not failed or not progress.to_replace:
        return ""
    # Divided, as Swarm does: 0.58 * 50 is less than 29.
    if len(failed) / progress.to_replace <= census.desired.limits.failure_ratio_max:
        return ""
    worst = max(failed, key=lambda f: (f.count, f.subject))
    return f"{len(failed)} of {progress.to_replace} failed" + (f": {worst.message}" if worst.message else "")


def _late(census: Census, progress: Progress, now_s: float) -> str:
    """W46. Where nothing was to be replaced there is no roll, and nothing to go back to."""
    if not progress.to_replace or census.late_in_s(now_s):
        return ""
    return standstill(census, progress)
