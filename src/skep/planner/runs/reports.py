"""What events, problems and viewers are told about runs. A user's command may hold secrets, so none of them has it."""

from collections.abc import Iterable
from dataclasses import replace

from skep.model.durations import duration_text
from skep.model.overview import Attention, ProblemView
from skep.model.runs import Run, RunFailure, RunState
from skep.model.spec import Key, Kind
from skep.planner.runs.history import standing_failure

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
    message = f"run {run.name} {verb}{others}{node}{took}{f': {run.message}' if run.message else ''}"
    return "CommandEnded" if run.program else f"Run{run.state.capitalize()}", message


def run_problem(runs: Iterable[Run]) -> ProblemView | None:
    """The problem of a scheduled workload whose last result is a failure."""
    if (run := standing_failure(runs)) is None:
        return None
    name = run.workload
    return ProblemView(
        id=f"{Key(Kind.WORKLOAD, name)}/RunFailed",
        attention=Attention.NEEDS_YOU,
        kind=Kind.WORKLOAD,
        subject=name,
        name=name,
        reason="RunFailed",
        cause="its last run failed",
        cluster=run.cluster,
        error=run.message,
        since_s=run.ended_s,
        advice=f"Fix the cause. The next success ends this problem. To run it now: `skep job run {name}`.",
        command=f"skep job logs {name} --failed" if run.started_s else f"skep job history {name}",
        services=(name,),
    )
