"""Decides what a server tells its receivers while no server leads, or none for long enough to send an alert."""

from dataclasses import replace

from skep.model.alerts import AlertState, Outbox, Receiver
from skep.model.leadership import LeaderView, LeaseLosses
from skep.model.suggest import SiteKind
from skep.model.views.overview import Attention, ProblemView
from skep.planner.alerts.outbox import Findings, compose, watch
from skep.planner.alerts.text import in_state
from skep.planner.explain.reasons import advice_for
from skep.planner.explain.server_problems import LOSSES_MIN, lease_problem

LEADERLESS_S = 60.0
"""The least time without a leader before an alert. It outlasts an election (20 s) plus the longest lease (15 s)."""

_CHECK_ETCD = "Check the members of etcd, and this server's connection to them."


def lost_store_problem(view: LeaderView, store_kind: str, since_s: float, site: SiteKind) -> ProblemView:
    """The problem of a server that cannot use the store and finds no leader.

    Its ID names the server, because each server resolves its own alert.
    """
    return ProblemView(
        id=f"server/{view.server}/NoLeader",
        attention=Attention.NEEDS_YOU,
        kind="server",
        subject=view.server,
        name=view.server,
        reason="NoLeader",
        cause=f"it cannot use the store {view.store}, and finds no leader. Without one, skep makes no repairs or "
        "backups, runs no jobs and sends no other alerts",
        error=view.store_error,
        since_s=since_s,
        advice=_CHECK_ETCD if store_kind == "etcd" and not site.is_installed else advice_for("NoLeader", site),
        command="skep leader",
    )


def untold_lease_problem(
    server: str, losses: LeaseLosses, own: Outbox, leaders: Outbox, now_s: float
) -> ProblemView | None:
    """The problem of lost leases, if the leaders have had as many terms again, and have not delivered it.

    `own` and `leaders` are one receiver's outboxes. Once this server has told the problem, it stays until its end.
    """
    problem = lease_problem(server, losses, now_s)
    if problem is None or any(entry.told == problem.reason for entry in own.watched):
        return problem
    unsent = in_state(leaders.message, AlertState.NEW) if leaders.message else []
    delivered = {entry.told for entry in leaders.watched} - {alert.reason for alert in unsent}
    return problem if losses.count >= 2 * LOSSES_MIN and problem.reason not in delivered else None


def next_outbox(
    outbox: Outbox, receiver: Receiver, problem: ProblemView | None, controller: str, now_s: float, *, is_paused: bool
) -> Outbox:
    """The outbox after one look at the store. `problem` is None while a leader sends the alerts.

    Only an unbroken outage counts: the elections of a patch round must not add up to an alert.
    """
    if problem is None:
        findings = Findings({}, {watched.alert.id for watched in outbox.watched}, now_s)
    elif now_s - problem.since_s < max(LEADERLESS_S, receiver.wait_s):
        findings = Findings({}, (), now_s)
    else:
        findings = Findings({problem.id: problem}, (), now_s)
        receiver = replace(receiver, wait_s=0.0)
    return compose(watch(outbox, receiver, findings), receiver, findings, controller, is_paused=is_paused)
