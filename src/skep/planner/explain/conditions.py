"""Derives an object's conditions and rollout progress from the same inputs as its plan (W46, W50, W52)."""

from collections.abc import Iterable
from dataclasses import replace

from skep.model.docker.lookups import LookupFailure
from skep.model.phrases import NAME_CONFLICT, UNCOUNTED, UNREADABLE
from skep.model.plan import REMOVALS, ActionKind, NoteKind, Plan
from skep.model.state import (
    EVERYTHING,
    HEALTH,
    ActionFailure,
    Condition,
    ConditionType,
    Desired,
    Ledger,
    Member,
    Observed,
    RolloutProgress,
)
from skep.planner import members
from skep.planner.explain.messages import (
    CHECK_FAILED,
    CHECK_FAILING,
    DEPLOYED_ELSEWHERE,
    HALTED,
    PULLING,
    REMOVING,
    STOPPED,
    STOPPING,
    UNSEEN,
    explain_note,
    explain_retry,
)
from skep.planner.members import LASTING_MAX_S, Census, has_stopped, is_exit_count, proven_s, take_census
from skep.planner.probation import is_rolling_out, probation_s

_NOTED = {
    NoteKind.HELD: ConditionType.WAITING,
    NoteKind.HOST_DOWN: ConditionType.WAITING,
    NoteKind.HOLDS_DATA: ConditionType.HOLDS_DATA,
    NoteKind.WAITING_FOR_QUORUM: ConditionType.WAITING,
    NoteKind.ROLL_REFUSED: ConditionType.ROLL_REFUSED,
    NoteKind.REMEDIATION_RESTRICTED: ConditionType.REMEDIATION_RESTRICTED,
    NoteKind.SOURCE_SILENT: ConditionType.UNREACHABLE,
    NoteKind.CRASH_LOOPING: ConditionType.CRASH_LOOPING,
    NoteKind.RETRIES_EXHAUSTED: ConditionType.CRASH_LOOPING,
    NoteKind.UNPLACEABLE: ConditionType.UNPLACEABLE,
    NoteKind.IMAGE_PULL_FAILED: ConditionType.IMAGE_PULL_FAILED,
    NoteKind.PARTITION_SUSPECTED: ConditionType.PARTITION_SUSPECTED,
}
"""The condition that each kind of note sets."""

DOUBLINGS_MAX = 10
"""Number of exits after which the required healthy time stops doubling."""

_FAILED = {
    ActionKind.CREATE: "FailedCreate",
    ActionKind.ADOPT: "FailedAdopt",
    ActionKind.START: "FailedStart",
    ActionKind.STOP: "FailedStop",
    ActionKind.UPDATE: "FailedUpdate",
    ActionKind.DRAIN: "FailedDelete",
    ActionKind.DESTROY: "FailedDelete",
}

_FINAL = frozenset(
    {
        NoteKind.REVISION_FAILED,
        NoteKind.ROLL_REFUSED,
        NoteKind.RETRIES_EXHAUSTED,
        NoteKind.SERVER_EXITED,
        NoteKind.PROGRESS_DEADLINE_EXCEEDED,
        NoteKind.JOB_FAILED,
        NoteKind.PAUSED,
    }
)
"""Notes that set Progressing to false, because the user probably has to change the spec or resume (W46, W54)."""


def is_converged(desired: Desired, observed: Observed, ledger: Ledger) -> bool:
    """Whether all desired members are in their slots, up to date and healthy, with no action in flight (W50).

    A job must have completed (W54). A deletion does not converge while a source is lost: its members may return (W35).
    A stopped workload has converged once nothing of it runs.
    """
    if desired.stopped:
        return has_stopped(observed) and not ledger.entries
    census = take_census(desired, observed, ledger)
    return (
        observed.complete
        and not (desired.removed and observed.lost)
        and not (desired.withheld or desired.given_up or observed.deployed_elsewhere)
        and not ledger.entries
        and not census.outdated
        and not census.gone
        and not (desired.once and desired.numbered and desired.size)
        and not any(m.drift for m in census.staying)
        and len(census.ready) == len(census.staying) == desired.size
        and {m.slot for m in census.staying}.issuperset(desired.slots or ())
    )


def is_rolled_out(desired: Desired, observed: Observed, ledger: Ledger) -> bool:
    """Whether the object has converged, and is not merely between two crashes of its release."""
    if desired.stopped or not is_converged(desired, observed, ledger):
        return False
    census = take_census(desired, observed, ledger)
    return not (is_rolling_out(census) and probation_s(census))


def is_deletion_done(observed: Observed, ledger: Ledger) -> bool:
    """Whether a deletion has finished. Lost and unlisted sources may still hold members (W35)."""
    return (
        observed.complete
        and not observed.unlisted
        and not observed.lost
        and not observed.members
        and not ledger.entries
    )


def unproven_s(desired: Desired, observed: Observed, ledger: Ledger) -> float:
    """Seconds for which a converged object must stay healthy before `skep wait` succeeds (W54).

    The time doubles with each consecutive exit in a slot, so that a replica must outlive its predecessors (W30).
    """
    if desired.stopped:
        return 0.0
    census = take_census(desired, observed, ledger)
    waits = [_lasting_s(census, m) - m.well_s for m in census.staying] if desired.lasting_s else []
    return max((probation_s(census), *waits))


def _lasting_s(census: Census, member: Member) -> float:
    """The healthy time required of a member. For a service, only exits that Swarm remembers count."""
    asked_s = census.desired.lasting_s
    count = census.failure(member.slot or "", ActionKind.START)
    exits = count.count if count else 0
    if census.desired.in_place:
        exits = 1 if member.detail else 0
    return max(asked_s, min(LASTING_MAX_S, asked_s * 2.0 ** min(exits, DOUBLINGS_MAX)))


def conditions(
    desired: Desired,
    observed: Observed,
    ledger: Ledger,
    plan: Plan,
    before: Iterable[Condition],
    wall_s: float,
    now_s: float = 0.0,
    settled: int = 0,
) -> tuple[Condition, ...]:
    """The current conditions. A condition keeps its `since_s` from `before` unless its status has changed.

    `now_s` is the same moment as `wall_s`, on the planner's clock. `settled` is the last rolled-out generation.
    """
    census = take_census(desired, observed, ledger)
    stated = [
        _available(census, observed, plan),
        _progressing(desired, census, plan, settled),
        *_failures(desired, ledger),
    ]
    stated += _from_notes(plan, wall_s - now_s)
    lacks_health = HEALTH in observed.silent and not _is_torn_down(desired, ledger)
    if lacks_health and not any(c.type is ConditionType.UNREACHABLE for c in stated):
        told = observed.why or next((m.detail for m in observed.members if m.detail), "health is unknown")
        stated.append(Condition(ConditionType.UNREACHABLE, True, ConditionType.UNREACHABLE.value, told))
    unreached = [m.detail for m in observed.members if m.unreached and m.sick_s >= desired.limits.startup_s]
    if unreached and not any(c.type is ConditionType.UNREACHABLE for c in stated):
        stated.append(Condition(ConditionType.UNREACHABLE, True, "ManagerUnreachable", unreached[0]))
    if observed.beside and not desired.removed:
        stated.append(Condition(ConditionType.UNOWNED, True, "LeftAlone", observed.beside))
    if observed.images_missing:
        stated.append(Condition(ConditionType.IMAGE_MISSING, True, "ImageMissing", observed.images_missing))
    lookup = desired.unresolved
    if lookup and (lookup.was_provided or lookup.failure is not LookupFailure.MISSING):
        # Nodes may hold an image that no registry has. If they do not, the pull reports it.
        reason = "ImageUnresolved" if lookup.was_provided else "Unpinned"  # the latter is usual without internet
        stated.append(Condition(ConditionType.IMAGE_UNRESOLVED, True, reason, lookup.message))
    if observed.logins_failed:
        stated.append(Condition(ConditionType.LOGIN_FAILED, True, "LoginFailed", observed.logins_failed))
    if observed.promoted_by_hand:
        stated.append(Condition(ConditionType.DRIFTED, True, "PromotedByHand", observed.promoted_by_hand))
    volume = desired.volume_trouble
    if volume and not any(c.type is volume.type for c in stated):
        if volume.type is ConditionType.WAITING_FOR_VOLUME:  # the reason why Swarm finds no node
            stated = [c for c in stated if c.type is not ConditionType.UNPLACEABLE]
        stated.append(Condition(volume.type, True, volume.reason, volume.text))
    stated += _slow_start(observed, stated)
    if observed.drifted:
        stated.append(Condition(ConditionType.DRIFTED, True, *observed.drifted))
    if desired.undone:
        stated.append(Condition(ConditionType.ROLLED_BACK, True, "RollFailed", desired.undone))
    since = {c.type: (c.status, c.since_s) for c in before}
    return tuple(replace(c, since_s=_since(c, since.get(c.type), wall_s)) for c in stated)


def _slow_start(observed: Observed, stated: Iterable[Condition]) -> list[Condition]:
    """The wait for a health check or for an image, unless the object has another reason to wait."""
    if any(condition.type is ConditionType.WAITING for condition in stated):
        return []
    if observed.failing_check:
        reason = CHECK_FAILED if observed.has_check_failed else CHECK_FAILING
        return [Condition(ConditionType.WAITING, True, reason, observed.failing_check)]
    return [Condition(ConditionType.WAITING, True, PULLING, observed.slow_pull)] if observed.slow_pull else []


def _is_torn_down(desired: Desired, ledger: Ledger) -> bool:
    """Whether a deleted group's machines are being destroyed without a drain. Their Swarm is expected to go down."""
    return desired.removed and not desired.drains_max and any(entry.kind in REMOVALS for entry in ledger.entries)


def _since(condition: Condition, before: tuple[bool, float] | None, wall_s: float) -> float:
    return before[1] if before is not None and before[0] == condition.status else wall_s


def _available(census: Census, observed: Observed, plan: Plan) -> Condition:
    """The condition Available, or Complete for a job."""
    if census.desired.stopped:
        return Condition(ConditionType.AVAILABLE, True, "MinimumReplicasAvailable", "0 of 0")
    no_count = UNREADABLE if EVERYTHING in observed.silent else UNSEEN
    if census.desired.once:
        return _complete(census, plan, no_count)
    if census.desired.in_place and census.desired.size and not census.staying:
        return Condition(ConditionType.AVAILABLE, False, "MinimumReplicasUnavailable", no_count)
    if census.desired.size and observed.elsewhere:
        return Condition(ConditionType.AVAILABLE, False, "MinimumReplicasUnavailable", UNCOUNTED)
    ready = sum(m.running + m.completed for m in census.staying) if census.desired.in_place else census.available
    wanted = sum(m.wanted for m in census.staying) if census.desired.in_place else census.desired.size
    enough = ready >= wanted and bool(census.staying or not census.desired.size)
    reason = "MinimumReplicasAvailable" if enough else "MinimumReplicasUnavailable"
    return Condition(ConditionType.AVAILABLE, enough, reason, f"{ready} of {wanted}")


def _complete(census: Census, plan: Plan, no_count: str) -> Condition:
    """The condition Complete of a job. `no_count` is the message while its service is missing."""
    done = len(census.desired.done)
    left = census.desired.size
    if census.desired.in_place and left and not census.staying:
        return Condition(ConditionType.COMPLETE, False, "Running", no_count)
    if census.desired.in_place:
        done = sum(m.completed for m in census.staying)
        left = sum(m.wanted - m.completed for m in census.staying)
    if not left:
        reason = "Completed"
    elif any(n.kind is NoteKind.JOB_FAILED for n in plan.notes):
        reason = "Failed"
    else:
        reason = "Running"
    return Condition(ConditionType.COMPLETE, not left, reason, f"{done} of {done + left} have completed")


def _progressing(desired: Desired, census: Census, plan: Plan, settled: int) -> Condition:
    """The condition Progressing. It is false if a user has to act."""
    if elsewhere := census.observed.deployed_elsewhere:
        return Condition(ConditionType.PROGRESSING, False, DEPLOYED_ELSEWHERE, elsewhere)
    if desired.stopped:
        reason = STOPPED if is_converged(desired, census.observed, census.ledger) else STOPPING
        unseen = next((m.detail for m in census.staying if desired.in_place), "")
        return Condition(
            ConditionType.PROGRESSING, True, HALTED if desired.halted else reason, desired.halted or unseen
        )
    refused = next((n for n in plan.notes if n.kind in _FINAL), None)
    if refused is not None:
        message = explain_note(refused, desired.key.name, desired.stack)
        return Condition(ConditionType.PROGRESSING, False, refused.kind.value, message)
    if is_rolled_out(desired, census.observed, census.ledger) and not plan.actions:
        return Condition(ConditionType.PROGRESSING, True, "Complete")
    if desired.undone and not _was_complete(desired, census.ledger):
        return Condition(ConditionType.PROGRESSING, False, ConditionType.ROLLED_BACK.value, desired.undone)
    if desired.removed:
        reason = REMOVING
    elif settled == desired.generation:
        reason = "Repairing"
    else:
        reason = "Updating"
    return Condition(ConditionType.PROGRESSING, True, reason, next((m.error for m in census.staying if m.error), ""))


def _was_complete(desired: Desired, ledger: Ledger) -> bool:
    """Whether this generation's rollout has ever completed. Later replacements are ordinary repairs."""
    return ledger.progress is not None and ledger.progress.complete and ledger.progress.generation == desired.generation


def _failures(desired: Desired, ledger: Ledger) -> list[Condition]:
    """Report the most frequent failure as ReplicaFailure, and a mere wait (count 0) as Waiting."""
    worded = [f for f in ledger.failures if f.message and not _is_reported_elsewhere(desired, ledger, f)]
    failed = sorted((f for f in worded if f.count), key=lambda f: (-f.count, f.subject, f.kind))
    waiting = sorted((f for f in worded if not f.count), key=lambda f: (f.subject, f.kind))
    found = [Condition(_type(f.message, f.kind), True, _FAILED[f.kind], f.message) for f in failed[:1]]
    return found + [Condition(ConditionType.WAITING, True, "NotReady", f.message) for f in waiting[:1]]


def _is_reported_elsewhere(desired: Desired, ledger: Ledger, failure: ActionFailure) -> bool:
    """Whether to leave a failure out of ReplicaFailure.

    Crash loops, failed pulls and permanent refusals have their own conditions (W30, W32). A source's failure matters
    only while a creation is in flight there.
    """
    if failure.refused:
        return True
    if failure.kind is not ActionKind.CREATE or not desired.numbered or not failure.subject:
        return is_exit_count(failure)
    if failure.pull:
        return True
    asked = {e.source for e in ledger.entries if e.kind is ActionKind.CREATE}
    return failure.subject not in asked


def _type(message: str, kind: ActionKind) -> ConditionType:
    conflict = kind not in REMOVALS and NAME_CONFLICT.read(message)
    return ConditionType.NAME_CONFLICT if conflict else ConditionType.REPLICA_FAILURE


def _from_notes(plan: Plan, ahead_s: float) -> list[Condition]:
    """A condition for the first note of each type. `ahead_s` is wall time minus planner time."""
    found = {}
    for note in plan.notes:
        kind = _NOTED.get(note.kind)
        if kind is not None and kind not in found:
            is_whole = note.kind in (NoteKind.HELD, NoteKind.ROLL_REFUSED, NoteKind.HOLDS_DATA) and not note.subject
            message = note.detail if is_whole else explain_retry(note, ahead_s, plan.key.name)
            found[kind] = Condition(kind, True, note.kind.value, message)
    return list(found.values())


# --- Rollout progress


def next_progress(desired: Desired, observed: Observed, ledger: Ledger, now_s: float) -> RolloutProgress | None:
    """The progress to store after this observation. Each generation starts from zero.

    A hold, pause, stop or deletion resets the deadline (W49). Completion is recorded even during a hold or a pause.
    """
    before = ledger.progress
    waits = bool(desired.hold or desired.paused or desired.stopped)
    known = before if before is not None and before.generation == desired.generation else None
    if desired.removed or not (desired.limits.progress_s or desired.limits.failure_action):
        return None
    if known is not None and known.complete:
        return known
    if EVERYTHING in observed.silent:
        return None if waits else before
    seen = _counted(take_census(desired, observed, ledger), now_s)
    seen = replace(seen, complete=is_rolled_out(desired, observed, ledger))
    if any(member.canary == "started" for member in observed.members):
        known = None  # The canary has its own deadline. The rollout's deadline starts after it.
    return None if waits and not seen.complete else _better(seen, known)


def _better(seen: RolloutProgress, before: RolloutProgress | None) -> RolloutProgress:
    """Merge the progress with the best counts so far, so that replacing a crash-looping replica is no progress."""
    if before is None:
        return seen
    if not (seen.complete or _is_closer(seen, before)):
        return before
    return replace(
        seen,
        updated=max(seen.updated, before.updated),
        outdated=min(seen.outdated, before.outdated),
        available=max(seen.available, before.available),
        to_replace=before.to_replace,
    )


def _is_closer(seen: RolloutProgress, before: RolloutProgress) -> bool:
    more = seen.updated > before.updated or seen.available > before.available
    return more or seen.outdated < before.outdated


def _counted(census: Census, now_s: float) -> RolloutProgress:
    """The current counts. For a service, these count its tasks."""
    desired = census.desired
    if desired.in_place:
        updated = sum(m.updated for m in census.current)
        old = sum(m.wanted for m in census.outdated)
        outdated = old + sum(max(0, m.wanted - m.updated) for m in census.current)
        running = sum(m.running for m in census.staying)
        back = sum(m.wanted for m in census.staying) if desired.undone else 0
        return RolloutProgress(desired.generation, updated, outdated, running, now_s, to_replace=max(old, back))
    old = len(census.outdated)
    current = len(census.current)
    to_replace = old
    if desired.undone or desired.settled:
        # A rollout also replaces members that exited before it started. If none is outdated or missing,
        # all existing members must prove that they are available.
        to_replace = max(old, desired.size - current) or desired.size
    # Until a new member is proven, an old one that exits is created again, so its exit is not progress.
    owed = members.lacking(census, _proven(census)) if desired.settled else 0
    return RolloutProgress(desired.generation, current, old + owed, len(census.ready), now_s, to_replace=to_replace)


def _proven(census: Census) -> int:
    """Count the healthy members, except new ones that are not proven yet (W44)."""
    least_s = proven_s(census.desired)
    new = sum(m.healthy and m.well_s >= least_s for m in census.current)
    return new + sum(m.healthy for m in census.outdated)
