"""Decides how long replicas must stay up after crashes, before their release counts as rolled out (W50, W54)."""

from skep.model.plan import ActionKind, NoteKind
from skep.model.state import Member
from skep.planner.members import LASTING_MAX_S, PROVEN_S, Census
from skep.planner.restarts import CRASH_LOOP_ENDS


def probation_s(census: Census) -> float:
    """Seconds until all healthy members have stayed up long enough. 0 without crashes, and for jobs."""
    if census.desired.once:
        return 0.0
    return max((0.0, *(_required_s(census, m) - m.well_s for m in census.staying if m.healthy)))


def is_rolling_out(census: Census) -> bool:
    """Whether this generation's rollout is unfinished. Later crashes are ordinary repairs."""
    progress = census.ledger.progress
    return progress is None or not progress.complete or progress.generation != census.desired.generation


def _required_s(census: Census, member: Member) -> float:
    """How long a member must stay healthy, given the crashes before it.

    A crash loop ends after LASTING_MAX_S. In a rollout, a task must also outlive a single crashed predecessor.
    """
    if census.desired.numbered:
        exits = census.failure(member.slot or "", ActionKind.START)
        return LASTING_MAX_S if exits and exits.count >= CRASH_LOOP_ENDS and not exits.settled else 0.0
    if not member.running:  # all replicas have completed
        return 0.0
    if member.trouble is NoteKind.CRASH_LOOPING:
        return LASTING_MAX_S
    if member.crash and not member.crash.is_over and is_rolling_out(census):
        return min(LASTING_MAX_S, member.crash.lived_s + PROVEN_S)
    return 0.0
