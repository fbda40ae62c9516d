"""Derives the events and problems of maintenance. Viewers read both, so neither has the command or its output."""

from collections.abc import Iterator
from dataclasses import replace

from skep.model.formats.durations import time_text
from skep.model.maintenance import Due, Maintenance, NodeProgress, Round, RoundState, RoundStep, StoredRound
from skep.model.views.overview import Attention, ProblemView
from skep.planner.explain.object_problems import listing
from skep.planner.maintenance.blocks import expects_crashes

KIND = "maintenance"
"""The kind of these problems. Their subject is the cluster."""

INTERRUPTED = "InterruptedByMaintenance"
"""The reason of a service's problem that a round has probably caused."""

_SYMPTOMS = ("CrashLooping", "Repairing", "Unplaceable")
"""The reasons that a crashing service shows. A replica that restarts during an election finds no node for a moment."""

SHOWN_S = 86_400.0
"""How long a shortfall, the work that a scheduled round has left undone, is a problem."""


def with_round(document: Maintenance, stored: StoredRound) -> Maintenance:
    """Note a round's new state. A scheduled round leaves a shortfall, which a later round of those nodes makes up."""
    round = stored.round
    done = {node.id for node in round.nodes if node.state is NodeProgress.DONE}
    left = [node for node in round.nodes if node.state is NodeProgress.SKIPPED and not node.has_left]
    left = [node for node in left if node.id not in round.ignored]

    def after(due: Due) -> Due:
        if due.group == round.group and round.state is RoundState.SUCCEEDED and left:
            why = "; ".join(f"node {node.name} was skipped: {node.note}" for node in left)
            return replace(due, shortfall=why, left=tuple(node.id for node in left), noted_s=round.ended_s)
        rest = tuple(id for id in due.left if id not in done)
        return due if rest == due.left else replace(due, left=rest, shortfall=due.shortfall if rest else "")

    return replace(document, last=stored, dues=tuple(map(after, document.dues)))


def with_due(document: Maintenance, due: Due) -> Maintenance:
    """Replace the last due time of its group."""
    return replace(document, dues=(*(other for other in document.dues if other.group != due.group), due))


def skipped_due_time(group: str, due_s: float, why: str, now_s: float) -> Due:
    """A due time that gets no round."""
    return Due(group, due_s, shortfall=f"the round of {time_text(due_s)} has not started: {why}", noted_s=now_s)


# --- Events


def events_between(before: Maintenance, after: Maintenance) -> Iterator[tuple[str, str]]:
    """The reason and the message of each event."""
    if after.last and after.last != before.last:
        old = before.last.round if before.last and before.last.round.id == after.last.round.id else None
        yield from _round_events(old, after.last.round)
    for due in after.dues:
        if due.shortfall and not due.left and due != before.due(due.group):
            yield "MaintenanceSkipped", f"group {due.group}: {due.shortfall}"


def _round_events(old: Round | None, new: Round) -> Iterator[tuple[str, str]]:
    if old is None:
        count = sum(one.state is NodeProgress.PENDING for one in new.nodes)
        yield "MaintenanceStarted", f"a round of {count} of {len(new.nodes)} nodes was started by {reason_of(new)}"
    yield from (("MaintenanceWarning", one) for one in new.warnings if old is None or one not in old.warnings)
    states = {one.id: one.state for one in old.nodes} if old else {}
    for node in (one for one in new.nodes if one.state is not states.get(one.id)):
        if node.state is NodeProgress.DONE:
            yield "NodeMaintained", f"node {node.name}: {node.note}"
        elif node.state is NodeProgress.SKIPPED:
            yield "MaintenanceSkipped", f"node {node.name} is skipped: {node.note}"
    if old is None or old.state is new.state:
        return
    if new.state is RoundState.STOPPED:
        yield "MaintenanceStopped", new.error
    elif new.state is RoundState.SUCCEEDED:
        yield "MaintenanceSucceeded", f"{_count(new)} nodes were maintained"
    elif new.state is RoundState.CANCELLED:
        yield "MaintenanceCancelled", f"the round was cancelled {new.cancelled_by}, after {_count(new)} nodes"


def reason_of(round: Round) -> str:
    """Say who started the round, and why: `ann (a new kernel)`."""
    return f"{round.who} ({round.why})" if round.why else round.who


def _count(round: Round) -> str:
    return f"{sum(node.state is NodeProgress.DONE for node in round.nodes)} of {len(round.nodes)}"


# --- Problems


def problems_of(document: Maintenance, now_s: float) -> list[ProblemView]:
    """The problems of a cluster's maintenance: a round that is open, and the recent shortfalls of schedules."""
    found = [_round_problem(document.last)] if document.last and document.last.round.is_open else []
    recent = (due for due in document.dues if due.shortfall and abs(now_s - due.noted_s) < SHOWN_S)
    return found + [_shortfall_problem(document.cluster, due) for due in recent]


def _problem(cluster: str, reason: str, cause: str, since_s: float) -> ProblemView:
    return ProblemView(
        id=f"{KIND}/{cluster}",
        attention=Attention.NEEDS_YOU,
        kind=KIND,
        subject=cluster,
        name=cluster,
        reason=reason,
        cause=cause,
        cluster=cluster,
        since_s=since_s,
        command=f"skep maintain {cluster}",
    )


def _round_problem(stored: StoredRound) -> ProblemView:
    round = stored.round
    if round.state is RoundState.RUNNING:
        cause = f"its hosts are being maintained by {reason_of(round)}; {_count(round)} are done"
        problem = _problem(round.cluster, "Maintaining", cause, round.created_s)
        step = f"skep continues with node {round.node.name}" if round.node else "skep continues with the round"
        return replace(problem, attention=Attention.UNDER_WAY, next=step)
    cause = f"its maintenance has stopped after {_count(round)} nodes{left_behind(stored)}"
    advice = (
        f"Fix the cause, and run `skep maintain {round.cluster} --resume`. To end the round, and activate the node "
        "that it has drained, use --cancel."
    )
    return replace(
        _problem(round.cluster, "MaintenanceStopped", cause, round.ended_s), error=round.error, advice=advice
    )


def excused(problem: ProblemView, before: ProblemView | None, stored: StoredRound, now_s: float) -> ProblemView:
    """The problem as routine work, if it is that of a service which may only lack what the round has stopped.

    `before` is its previous state. A problem that already needed a user has another cause.
    """
    if problem.kind != "workload" or problem.reason not in _SYMPTOMS:
        return problem
    if before and before.reason in _SYMPTOMS and before.attention is Attention.NEEDS_YOU:
        return problem
    if not expects_crashes(stored, problem.name, now_s):
        return problem
    return replace(
        problem,
        attention=Attention.UNDER_WAY,
        reason=INTERRUPTED,
        cause=f"{problem.cause}; maintenance has interrupted a service that it may need",
        next="skep expects it to recover once that is back",
        next_at_s=0.0,
        advice="",
        command=f"skep maintain {stored.round.cluster}",
        remedy=None,
    )


def left_behind(stored: StoredRound) -> str:
    """The end of a sentence that names the node which the round has taken out, or ""."""
    round = stored.round
    if stored.move:
        return f", and node {stored.move.source} may still be paused"
    if round.node is None or round.step in (RoundStep.TEST, RoundStep.SETTLE):
        return ""
    down = listing([name for name in stored.visit.accepted if name not in stored.visit.brief])
    outage = f", with an outage of {down}" if down else ""
    return f", and node {round.node.name} may still be drained{outage}"


def _shortfall_problem(cluster: str, due: Due) -> ProblemView:
    cause = f"the scheduled maintenance of group {due.group} is incomplete"
    problem = _problem(cluster, "MaintenanceIncomplete", cause, due.noted_s)
    advice = "Maintain those nodes by hand, or change the group's Maintenance. This problem ends after a day."
    return replace(problem, id=f"{problem.id}/{due.group}", error=due.shortfall, advice=advice)
