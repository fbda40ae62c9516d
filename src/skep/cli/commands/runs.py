"""The commands that start runs and look at them: `skep run` and `skep job`."""

import sys
import time
from collections.abc import Callable, Sequence
from typing import Any

from skep.cli.commands.workload_logs import print_logs
from skep.cli.connection.api_requests import path_of, quoted
from skep.cli.connection.client import Client
from skep.cli.connection.polling import poll
from skep.cli.responses import Run, RunPlanView, ScheduleView
from skep.cli.terminal.errors import CommandError, ServerRefusalError
from skep.cli.terminal.narrow_tables import narrowed
from skep.cli.terminal.output import Table, emit, flush, moment, plain, remark_lines, remarks_of, tell
from skep.cli.terminal.question import ask, can_ask
from skep.cli.views.image_names import short_image
from skep.cli.views.schedule_tables import jobs
from skep.cli.waits.wait import check_detach
from skep.model.formats.durations import duration_text
from skep.model.remarks import Severity

ACTIVE = ("starting", "running")

POLL_MIN_S = 0.05
"""The shortest pause between requests while a run starts."""
POLL_MAX_S = 1.0
"""The longest such pause."""

LONG_POLL_S = 20

NO_SCHEDULES = "No workload has a schedule. Give a service `x-skep: {schedule: …}`, or a workload `Schedule`."

OUTAGE_S = 120.0
"""How long a command waits for a server to return. The run goes on without one."""


def run(
    client: Client,
    name: str,
    command: Sequence[str],
    detach: bool,
    wait: bool,
    form: str,
    entrypoint: str | None = None,
    **options: Any,
) -> int:
    """Run a command once, in a new container of a service.

    Name a stack and its SERVICE, or a workload such as shop_web. The command gets the service's image, variables,
    secrets and networks, but no ports and no input. skep prints its output, and Ctrl-C stops it.
    For a shell in a running replica, use `skep exec`.

    The exit code is the command's own, and 125 if it did not start or did not end by itself.

    \b
    Examples:
      skep run shop web -- app migrate
      skep run --entrypoint sh shop web -- -c 'ls /data'
      skep run --dry-run shop db -- pg_resetwal /var/lib/postgresql/data
      skep run --detach --why "new index" shop_web -- app reindex
    """
    if entrypoint:
        command = [entrypoint, *command]
    if not command:
        raise CommandError(
            f"name a command, as in `skep run {name} -- app migrate`. For its own, use `skep job run {name}`"
        )
    check_detach(detach, wait)
    is_alone = entrypoint is not None
    started = _start(client, name, command, form, waits=not detach, replaces_entrypoint=is_alone, **options)
    if started is None:
        return 0
    try:
        ended = _follow(client, started, form)
    except KeyboardInterrupt:
        _notify(f"stopping run {started['name']}")
        cancelled = client.post(f"{_path(started)}/cancel", {"why": "interrupted"}, returns=Run)
        _until(client, cancelled, _has_ended)
        raise
    if ended["exitCode"] is None:
        raise CommandError(_outcome(ended))
    return ended["exitCode"]


def job_run(client: Client, name: str, wait: bool, form: str, **options: Any) -> None:
    """Run a workload's own command once, now.

    With --wait, prints the output and exits 1 unless the run succeeds. After Ctrl-C, the run continues. A success ends
    the problem of a failed scheduled run.

    \b
    Examples:
      skep job run shop_report --wait
      skep job run shop_report --why "the database was down last night"
    """
    started = _start(client, name, (), form, waits=wait, **options)
    if started is None:
        return
    try:
        ended = _follow(client, started, form)
    except KeyboardInterrupt:
        _notify(f"run {started['name']} continues. To stop it, run `skep job cancel {started['workload']}`")
        raise
    if ended["state"] != "succeeded":
        raise CommandError(_outcome(ended))
    _notify(_outcome(ended))


def _start(
    client: Client,
    name: str,
    command: Sequence[str],
    form: str,
    *,
    waits: bool,
    why: str,
    dry_run: bool,
    share_volumes: bool,
    timeout_s: float,
    replaces_entrypoint: bool = False,
) -> Run | None:
    """Plan or start a run. Returns it if the caller has to follow it, and None if the command is complete."""
    body: dict[str, object] = {
        "command": command,
        "why": why,
        "shareVolumes": share_volumes,
        "timeoutSeconds": timeout_s,
        "replacesEntrypoint": replaces_entrypoint,
    }
    if dry_run:
        plan = client.post(f"{_runs_path(name)}/plan", body, returns=RunPlanView)
        emit(plan, form, lambda: _plan_lines(plan))
        flush()
        if plan["refusal"]:
            raise CommandError(plan["refusal"])
        return None
    if not command:
        _confirm_warnings(client, name, body, form)
    started = client.post(_runs_path(name), body, returns=Run)
    if not waits:
        hint = f"Follow it with `skep job logs {started['workload']} {started['name']} --follow`."
        emit(started, form, lambda: [f"Started run {started['name']}. {hint}"])
    return started if waits else None


def _confirm_warnings(client: Client, name: str, body: dict[str, object], form: str) -> None:
    """Print the warnings of a run's plan, and ask on a terminal if there are any."""
    try:
        plan = client.post(f"{_runs_path(name)}/plan", body, returns=RunPlanView)
    except ServerRefusalError:  # a run can wait for a cluster that a plan cannot, and it reports its own refusal
        return
    warnings = [remark.text for remark in remarks_of(plan) if remark.severity is Severity.WARNING]
    for warning in warnings:
        _notify(f"warning: {warning}")
    if warnings and can_ask(form):
        ask()


def _plan_lines(plan: RunPlanView) -> list[str]:
    count = plan["containers"]
    if count > 1:
        containers = f"{count} containers"
    elif count:
        containers = "one container"
    else:
        containers = "one container on each node"
    fields = {
        "Image": short_image(plan["image"]) if sys.stdout.isatty() else plan["image"],
        "Node": plan["node"],
        "Variables": ", ".join(plan["variables"]),
        "Secrets": ", ".join(plan["secrets"]),
        "Configs": ", ".join(plan["configs"]),
        "Networks": ", ".join(plan["networks"]),
        "Volumes": ", ".join(plan["volumes"]),
        "Timeout": duration_text(plan["timeoutSeconds"]),
    }
    return [
        f"A run of {plan['workload']} gets {containers} in cluster {plan['cluster']}:",
        *(f"  {f'{name}:':<11}{plain(value)}" for name, value in fields.items() if value),
        *remark_lines(plan),
        "Nothing was changed.",
    ]


# --- Waiting


def _follow(client: Client, run: Run, form: str) -> Run:
    """Print the run's output, or with -o only its result. Missing output does not hide the result."""
    run = _until(client, run, lambda current: current["state"] != "starting")
    if form == "table" and run["startedSeconds"]:
        try:
            print_logs(
                client, f"{_path(run)}/logs", run["name"], True, "0", None, False, True, "text", keeps_streams=True
            )
        except CommandError as error:
            _notify(f"output may be missing: {error}")
    run = _until(client, run, _has_ended)
    emit(run, form, list)
    flush()
    return run


def wait_for_runs(client: Client, workload: str, deadline_s: float) -> None:
    """Return once the workload has no active run. Raises CommandError at the deadline, which is monotonic."""
    awaited = ""
    advice = f"See `skep job history {workload}`"
    polls = poll(
        client, lambda: _fetch_runs(client, workload), _notify, advice, outage_s=OUTAGE_S, deadline_s=deadline_s
    )
    for runs in polls:
        active = [run["name"] for run in runs if run["state"] in ACTIVE]
        if not active:
            return
        if active[0] != awaited:
            awaited = active[0]
            _notify(f"waiting for run {awaited}")
    raise CommandError(f"run {awaited} has not ended. To end it, run `skep job cancel {workload} {awaited}`")


def _has_ended(run: Run) -> bool:
    return run["state"] not in ACTIVE


def _until(client: Client, run: Run, is_reached: Callable[[Run], bool]) -> Run:
    """Poll the run until `is_reached`, and return it. If the run has to wait for long, say why."""
    began_s = time.monotonic()
    last_message = ""
    path = _path(run) + (f"?wait_s={LONG_POLL_S}" if is_reached is _has_ended else "")
    polls = poll(
        client,
        lambda: client.get(path, 3 * LONG_POLL_S, returns=Run),
        _notify,
        f"The outcome of run {run['name']} is unknown. See `skep job history {run['workload']}`",
        outage_s=OUTAGE_S,
        pause_s=lambda: min(POLL_MAX_S, max(POLL_MIN_S, (time.monotonic() - began_s) / 10)),
    )
    try:
        while not is_reached(run):
            if run["message"] not in ("", last_message) and time.monotonic() - began_s > POLL_MAX_S:
                last_message = run["message"]
                _notify(f"run {run['name']} waits: {last_message}")
            run = next(polls)
    except ServerRefusalError as error:  # not found
        raise CommandError(f"run {run['name']} is no longer kept. For its outcome, see `skep events`") from error
    return run


def _outcome(run: Run) -> str:
    verb = run["state"] if run["state"] in ("succeeded", "failed") else f"was {run['state']}"
    return f"run {run['name']} {verb}" + (f": {run['message']}" if run["message"] else "")


def _notify(message: str) -> None:
    tell(f"skep: {plain(message)}")


# --- Schedules and kept runs


def ls(client: Client, form: str) -> None:
    """List the workloads that have a schedule, with their last result and their next run.

    ACTIVE counts the runs that have not ended. Times are local, and ZONE is the one in which the schedule is read.

    \b
    Examples:
      skep job ls
      skep job ls -o json
    """
    found = client.get("/v1/jobs", returns=list[ScheduleView])
    emit(found, form, lambda: narrowed(jobs(found), below=("ENDED", "NEXT", "SCHEDULE")) if found else [NO_SCHEDULES])


def cancel(client: Client, name: str, run_name: str, why: str, form: str) -> None:
    """Stop a run, and wait until its containers have stopped.

    RUN is needed only if several runs are active. The output is kept, and the run does not count as failed.

    \b
    Examples:
      skep job cancel shop_report --why "wrong month"
    """
    active = [] if run_name else [run["name"] for run in _fetch_runs(client, name) if run["state"] in ACTIVE]
    if not run_name and len(active) != 1:
        raise CommandError(
            f"name one of the active runs: {', '.join(active)}" if active else f"{name} has no active run"
        )
    path = f"{_runs_path(name)}/{quoted(run_name or active[0])}/cancel"
    ended = _until(client, client.post(path, {"why": why}, returns=Run), _has_ended)
    emit(ended, form, lambda: [plain(_outcome(ended))])


def history(client: Client, name: str, form: str) -> None:
    """List the runs of a workload, newest first.

    skep keeps the last 3 successful runs and the last failed one, and as many of `skep run`. It also lists the last
    due times that were missed or skipped.

    \b
    Examples:
      skep job history shop_report
      skep job history shop_web -o json
    """
    runs = _fetch_runs(client, name)
    table = Table(("RUN", "STATE", "STARTED", "TOOK", "NODE", "BY", "DETAIL"), tuple(map(_row, runs)))
    emit(runs, form, lambda: narrowed(table, below=("DETAIL", "BY", "NODE")) if runs else [f"{name} has no runs."])


def _row(run: Run) -> tuple[str, ...]:
    started_s = run["startedSeconds"]
    ended_s = run["endedSeconds"]
    details = (
        run["program"] and f"command {run['program']}",
        f"{run['count']} due times" if run["count"] > 1 else "",
        run["message"],
        run["why"] and f"why: {run['why']}",
    )
    return (
        run["name"],
        run["state"],
        moment(started_s) if started_s else "",
        duration_text(round(ended_s - started_s, 1)) if started_s and ended_s else "",
        run["node"],
        "schedule" if run["dueSeconds"] else run["who"],
        "; ".join(filter(None, details)),
    )


def logs(client: Client, name: str, run_name: str, failed: bool, follow: bool, **options: Any) -> int:
    """Show the output of a run.

    Without RUN, shows the newest run that has a container. With --follow, it ends when the run does.

    \b
    Examples:
      skep job logs shop_report
      skep job logs shop_report --failed
      skep job logs shop_report shop_report-20260102-023000
    """
    if failed and run_name:
        raise CommandError("--failed and a RUN cannot be combined")
    if run_name:
        found = client.get(f"{_runs_path(name)}/{quoted(run_name)}", returns=Run)
    else:
        found = _newest(_fetch_runs(client, name), name, failed=failed, follow=follow)
    if _has_ended(found) and not found["startedSeconds"]:
        raise CommandError(f"there is no output, because {_outcome(found)}")
    return print_logs(client, f"{_path(found)}/logs", found["name"], follow=follow, **options)


def _newest(runs: Sequence[Run], name: str, *, failed: bool, follow: bool) -> Run:
    """The run whose output `job logs` shows by default.

    For --failed, the workload's own command comes first, because its failure is the one that is a problem.
    """
    if failed:
        found = sorted((run for run in runs if run["state"] == "failed"), key=lambda run: bool(run["program"]))
    else:
        found = [run for run in runs if run["startedSeconds"] or (follow and not _has_ended(run))] or list(runs)
    if not found:
        raise CommandError(f"{name} has no {'failed run' if failed else 'runs'}")
    return found[0]


def _fetch_runs(client: Client, workload: str) -> list[Run]:
    return client.get(_runs_path(workload), returns=list[Run])


def _runs_path(name: str) -> str:
    return f"{path_of('workload', name)}/runs"


def _path(run: Run) -> str:
    return f"{_runs_path(run['workload'])}/{quoted(run['name'])}"
