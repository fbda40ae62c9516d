"""Formats schedules, for `job ls` and `describe`."""

import sys
from collections.abc import Sequence

from skep.cli.responses import ChangeView, PlanView, ScheduleView, ServicePlanView
from skep.cli.terminal.output import Table, moment
from skep.model.formats.durations import duration_text


def jobs(found: Sequence[ScheduleView]) -> Table:
    """A line for each scheduled workload."""
    rows = tuple(
        (
            schedule["workload"],
            schedule["schedule"],
            schedule["timezone"],
            str(schedule["active"]),
            schedule["last"]["state"] if schedule["last"] else "",
            moment(schedule["last"]["endedSeconds"]) if schedule["last"] else "",
            _next_run(schedule),
        )
        for schedule in found
    )
    return Table(("NAME", "SCHEDULE", "ZONE", "ACTIVE", "RESULT", "ENDED", "NEXT"), rows)


def schedule_facts(schedule: ScheduleView | None) -> list[tuple[str, str]]:
    """The names and values that `describe` shows."""
    if schedule is None:
        return []
    settings = (
        f"{schedule['timezone']}, overlap {schedule['overlap']}, timeout {duration_text(schedule['timeoutSeconds'])}"
    )
    result = "none"
    if last := schedule["last"]:
        result = f"{last['state']} at {moment(last['endedSeconds'])}"
        if last["message"]:
            result += f": {last['message']}"
    noun = "run" if schedule["active"] == 1 else "runs"
    return [
        ("Schedule", f"{schedule['schedule']} ({settings})"),
        ("Active", f"{schedule['active']} {noun}" if schedule["active"] else ""),
        ("Last run", result),
        ("Next run", _next_run(schedule)),
    ]


def planned_run(change: ChangeView | PlanView | ServicePlanView, what: str = "run") -> str:
    """The next runs of a plan or a change, if it has a schedule.

    The times are local, so they do not show in which zone the schedule is read. A terminal gets only the schedule in
    words, if it has any.
    """
    times_s = change.get("nextRunsSeconds") or [change.get("nextRunSeconds", 0)]
    if not times_s[0]:
        return ""
    words = change.get("scheduleInWords", "")
    if words and sys.stdout.isatty():
        return f"runs {words}" if what == "run" else f"{what} {words}"
    times = f"next {what} {', then '.join(map(moment, times_s))}"
    if words:
        return f"{times} ({words})"
    zone = change.get("timezone", "")
    return f"{times} (scheduled in {zone})" if zone else times


def _next_run(schedule: ScheduleView) -> str:
    return moment(schedule["nextSeconds"]) if schedule["nextSeconds"] else schedule["suspended"]
