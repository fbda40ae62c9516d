"""Decides which due times of jobs and backups wait for a round of maintenance, and what a round excuses.

A *hold* is the reason for such a wait, or "" if there is none.
"""

from skep.model.maintenance import Maintenance, RoundState, RoundStep, StoredRound
from skep.planner.schedules import LATE_MAX_S

CATCH_UP_S = 300.0
"""The time after a round in which the work that has waited for it may still be running."""

RECOVERY_S = 120.0
"""The time after a turn in which a service's crashes are still excused. A crash loop outlasts its last crash."""


def block_of_job(stored: StoredRound, workload: str, now_s: float) -> str:
    """The reason why a job waits for the round, or "". It waits only if it needs the node that is out."""
    return _node_out(stored, now_s) if workload in stored.visit.dependants else ""


def block_of_backup(stored: StoredRound, now_s: float) -> str:
    """The reason why a backup waits for the round, or "".

    Any node may have the volume or serve the repository. Frequent backups must not keep a node busy for ever.
    """
    is_starved = stored.round.state is RoundState.RUNNING and stored.visit.is_impatient
    return _node_out(stored, now_s) or ("a round of maintenance was waiting for its turn" if is_starved else "")


def excuses(document: Maintenance, late_s: float, now_s: float) -> bool:
    """Whether a round excuses work that became overdue at `late_s`.

    Frequent work that became overdue during a round gets another hour. The rounds of groups that are due together count
    as one.
    """
    if document.last is None or not 0 <= now_s - late_s < LATE_MAX_S:
        return False
    round = document.last.round
    due = document.due(document.last.round.group)
    began_s = min(round.created_s, due.due_s) if due else round.created_s
    is_on = round.state is RoundState.RUNNING or bool(_node_out(document.last, late_s))
    return began_s <= late_s and (is_on or late_s <= round.ended_s + CATCH_UP_S)


def expects_crashes(stored: StoredRound, workload: str, now_s: float) -> bool:
    """Whether the round has stopped a service that this workload may need, or has only just brought it back."""
    round = stored.round
    is_back = round.step in (RoundStep.TEST, RoundStep.SETTLE)
    has_turn = round.state is RoundState.RUNNING or (round.is_open and not is_back)
    is_recovering = workload in stored.recovering and 0 < stored.recovered_s - now_s <= RECOVERY_S
    return is_recovering or (has_turn and workload in stored.visit.clients)


def _node_out(stored: StoredRound, now_s: float) -> str:
    """Name the node that the round has taken out, or return "". After a stop, the user has an hour to bring it back."""
    round = stored.round
    may_return = round.step not in (RoundStep.TEST, RoundStep.SETTLE) and abs(now_s - round.ended_s) < LATE_MAX_S
    if round.node and (round.state is RoundState.RUNNING or may_return):
        return f"node {round.node.name} was being maintained"
    return ""
