"""Words the events and problems of runs, and hides from viewers what they must not see.

A user's command may hold secrets, so none of these texts has it.
"""

from collections.abc import Iterable
from dataclasses import replace

from skep.model.formats.durations import duration_text, time_text
from skep.model.runs.runs import Run, RunFailure, RunHistory, RunState
from skep.model.runs.schedules import ScheduleStart
from skep.model.spec import Key, Kind
from skep.model.views.overview import Attention, ProblemView
from skep.planner.overdue import Recurrence, overdue_s
from skep.planner.runs.history import unresolved_failure
from skep.planner.schedules import LATE_MAX_S

HIDDEN = "(hidden)"


def for_viewers(run: Run) -> Run:
    """The run without its program, and without the engine's messages, which may quote the command."""
    if not run.program:
        return run
    may_quote = run.state.is_active or run.failure in (RunFailure.NOT_STARTED, RunFailure.INTERRUPTED)
    return replace(run, program=HIDDEN, message="" if may_quote else run.message)


def start_event(run: Run) -> tuple[str, str]:
    """The reason and message of the event for a run that a user has started."""
    why = f": {run.why}" if run.why else ""
    return "CommandStarted" if run.program else "RunStarted", f"run {run.name} was started by {run.who}{why}"


def end_event(run: Run) -> tuple[str, str]:
    """The reason and message of the event for a run's outcome."""
    run = for_viewers(run)
    verb = run.state.value if run.state in (RunState.SUCCEEDED, RunState.FAILED) else f"was {run.state}"
    others = f" with {run.count - 1} before it" if run.count > 1 else ""
    node = f" on {run.node}" if run.node else ""
    took = f" after {duration_text(round(run.ended_s - run.started_s, 1))}" if run.started_s else ""
    detail = f": {run.message}" if run.message else ""
    message = f"run {run.name} {verb}{others}{node}{took}{detail}"
    return "CommandEnded" if run.program else f"Run{run.state.capitalize()}", message


def run_problem(runs: Iterable[Run]) -> ProblemView | None:
    """The problem of a scheduled workload whose last result is a failure."""
    if (run := unresolved_failure(runs)) is None:
        return None
    problem = _problem(run.workload, run.cluster, "RunFailed", "its last run failed", run.result_s)
    command = f"skep job logs {run.workload} --failed" if run.started_s else problem.command
    return replace(problem, error=run.message, command=command)


def job_overdue_s(history: RunHistory, start: ScheduleStart) -> float:
    """The wall time at which a scheduled job is overdue, unless a run succeeds.

    A job may take longer than its interval, unless its runs are being replaced before they end.
    """
    good = _last_success(history)
    runs = history.of_job
    since_s = max(start.since_s, history.suspended_s, good.ended_s if good else 0.0)
    missed = tuple((run.due_s, run.created_s) for run in runs if run.state is RunState.MISSED)
    is_replaced = any(run.state is RunState.CANCELLED and run.started_s > since_s for run in runs)
    usual_s = good.ended_s - good.created_s if good else 0.0
    grace_s = max(LATE_MAX_S, 2 * usual_s) if history.active else 0.0
    return overdue_s(Recurrence(start.schedule, start.timezone, since_s, missed, grace_s, is_replaced))


def overdue_problem(workload: str, history: RunHistory, since_s: float) -> ProblemView:
    """The problem of a scheduled workload whose runs neither succeed nor fail."""
    good = _last_success(history)
    runs = history.of_job
    success = f"it last succeeded at {time_text(good.ended_s)}" if good else "it has never succeeded"
    cause = f"its job is overdue; {success}"
    last = max((run for run in runs if not run.state.is_active), key=lambda run: run.ended_s, default=None)
    waiting = next((f"run {run.name} has not ended" for run in history.active[::-1]), "")
    problem = _problem(workload, next((run.cluster for run in runs if run.cluster), ""), "RunOverdue", cause, since_s)
    return replace(problem, error=end_event(last)[1] if last and last is not good else waiting)


def _last_success(history: RunHistory) -> Run | None:
    successes = (run for run in history.of_job if run.state is RunState.SUCCEEDED)
    return max(successes, key=lambda run: run.ended_s, default=None)


def _problem(name: str, cluster: str, reason: str, cause: str, since_s: float) -> ProblemView:
    """The problem of a scheduled workload that has failed or is overdue.

    Both reasons share an ID, so that an overdue job is not resolved when its run fails.
    """
    return ProblemView(
        id=f"{Key(Kind.WORKLOAD, name)}/RunFailed",
        attention=Attention.NEEDS_YOU,
        kind=Kind.WORKLOAD,
        subject=name,
        name=name,
        reason=reason,
        cause=cause,
        cluster=cluster,
        since_s=since_s,
        advice=f"Fix the cause. The next success ends this problem. To run it now: `skep job run {name}`.",
        command=f"skep job history {name}",
        services=(name,),
    )
