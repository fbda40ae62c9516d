"""Allows one change to a Swarm's managers at a time, and only if the quorum survives (semantics.md 4.1, 4.2)."""

from collections.abc import Sequence
from dataclasses import replace

from skep.model.plan import REMOVALS, Action, ActionKind, Note, NoteKind, Reason
from skep.model.state import Member
from skep.planner.members import Census

CHANGES = REMOVALS | {ActionKind.CREATE}

_NO_SPARE = "would leave no spare for the quorum; set Updating.MaxUnavailable to 1 to accept that risk"
"""This refusal lasts until the spec changes (N4)."""

_ONLY_ONE = "removing the only manager would destroy the Swarm"
"""The only manager is never removed, even if it is unhealthy (N30)."""

MANAGERS_MAX = 7


def majority(members: int) -> int:
    """The quorum for this many managers: 1 of 1, 2 of 3, 3 of 4."""
    return members // 2 + 1


def may_remove_unreachable(reachable_others: int, members: int) -> bool:
    """Whether a majority of the remaining managers is reachable (SwarmKit's CanRemoveMember)."""
    return reachable_others >= majority(members - 1)


def may_remove_reachable(reachable: int, members: int, target: int, *, overridden: bool) -> bool:
    """Whether a voluntary removal leaves a majority plus one spare manager (N4).

    A bare majority is enough if the target is a single manager, or if the user has `overridden` the rule.
    """
    rest = members - 1
    if rest < 1 or reachable < members:  # N3: all must be reachable before any voluntary change
        return False
    spare = 0 if target == 1 or overridden else 1
    return reachable - 1 >= majority(rest) + spare


def refusal(census: Census, chosen: Sequence[Action], action: Action) -> Note | None:
    """The reason why this action on managers may not join the `chosen` ones; None if it may."""
    desired = census.desired
    if not desired.formed or desired.removed or action.kind not in CHANGES:
        return None
    if why := _other_change(census, chosen):
        note = _waiting(why)
    elif action.kind is ActionKind.CREATE:
        note = _waiting(_creation_refusal(census))
    else:
        note = _removal_refusal(census, action, census.by_id[action.member])
    return replace(note, subject=action.member or action.slot or "") if note else None


def _waiting(why: str) -> Note | None:
    return Note(NoteKind.WAITING_FOR_QUORUM, detail=why) if why else None


def _other_change(census: Census, chosen: Sequence[Action]) -> str:
    if any(e.kind in CHANGES for e in census.ledger.entries) or any(a.kind in CHANGES for a in chosen):
        return "another manager change is under way"  # N2
    return ""


def _creation_refusal(census: Census) -> str:
    """The reason why no manager may be added now, or "". All existing ones must be reachable (N2, N3, N6)."""
    if census.gone:
        return "a manager whose machine is gone must be removed from the Swarm first"
    missing = [m.id for m in (*census.staying, *census.leaving) if not m.healthy]
    return f"waiting for {', '.join(missing)} to be reachable" if missing else ""


def _removal_refusal(census: Census, action: Action, member: Member) -> Note | None:
    """The reason why this manager may not be removed now; None if it may."""
    desired = census.desired
    members = [m for m in (*census.staying, *census.gone) if m.votes or m is member]
    reachable = sum(m.healthy for m in members)
    too_few = f"only {reachable} of {len(members)} managers are reachable"
    if not member.healthy:
        if len(members) == 1:
            return _waiting(_ONLY_ONE)
        loses_quorum = member.votes and not may_remove_unreachable(reachable, len(members))
        return _waiting(too_few) if loses_quorum else None
    target = desired.size if action.reason is Reason.SURPLUS else len(members)
    overridden = desired.max_unavailable > 0
    if may_remove_reachable(reachable, len(members), target, overridden=overridden):
        return None
    if reachable < len(members):
        return _waiting(too_few)
    if len(members) == 1:
        return _waiting(_ONLY_ONE)
    return Note(NoteKind.ROLL_REFUSED, detail=f"removing one of {len(members)} managers {_NO_SPARE}")


def count_warnings(managers: int) -> list[str]:
    """The warning about a poor number of managers, if it is one."""
    if managers % 2 == 0:
        return [f"use an odd number of managers: {managers} managers tolerate no more failures than {managers - 1}"]
    if managers > MANAGERS_MAX:
        return [f"use at most {MANAGERS_MAX} managers: {managers} make the Swarm slow"]
    return []
