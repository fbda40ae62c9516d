"""Formats schedules, for `job ls` and `describe`."""

from collections.abc import Mapping, Sequence
from typing import Any

from skep.cli.output import Table, moment
from skep.model.durations import duration_text

Schedule = Mapping[str, Any]


def jobs(found: Sequence[Schedule]) -> Table:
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


def schedule_facts(schedule: Schedule | None) -> list[tuple[str, str]]:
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


def planned_run(change: Mapping[str, Any]) -> str:
    """The next runs of a plan or a change, if it has a schedule. An older server sends one or none."""
    what = "maintenance" if change.get("key", "").startswith("group/") else "run"
    times_s = change.get("nextRunsSeconds") or [change.get("nextRunSeconds", 0)]
    return f"next {what} {', then '.join(map(moment, times_s))}" if times_s[0] else ""


def _next_run(schedule: Schedule) -> str:
    return moment(schedule["nextSeconds"]) if schedule["nextSeconds"] else schedule["suspended"]
