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
            one["workload"],
            one["schedule"],
            one["timezone"],
            str(one["active"]),
            one["last"]["state"] if one["last"] else "",
            moment(one["last"]["endedSeconds"]) if one["last"] else "",
            _next_run(one),
        )
        for one in found
    )
    return Table(("NAME", "SCHEDULE", "ZONE", "ACTIVE", "RESULT", "ENDED", "NEXT"), rows)


def schedule_facts(one: Schedule | None) -> list[tuple[str, str]]:
    """The names and values that `describe` shows."""
    if one is None:
        return []
    settings = f"{one['timezone']}, overlap {one['overlap']}, timeout {duration_text(one['timeoutSeconds'])}"
    result = "none"
    if last := one["last"]:
        result = f"{last['state']} at {moment(last['endedSeconds'])}" + f": {last['message']}" * bool(last["message"])
    return [
        ("Schedule", f"{one['schedule']} ({settings})"),
        ("Active", f"{one['active']} {'run' if one['active'] == 1 else 'runs'}" * bool(one["active"])),
        ("Last run", result),
        ("Next run", _next_run(one)),
    ]


def planned_run(change: Mapping[str, Any]) -> str:
    """The next runs of a plan or a change, if it has a schedule. An older server sends one or none."""
    what = "maintenance" if change.get("key", "").startswith("group/") else "run"
    times_s = change.get("nextRunsSeconds") or [change.get("nextRunSeconds", 0)]
    return f"next {what} {', then '.join(map(moment, times_s))}" if times_s[0] else ""


def _next_run(one: Schedule) -> str:
    return moment(one["nextSeconds"]) if one["nextSeconds"] else one["suspended"]
