"""Reads `backup` in the `x-skep` of a top-level volume."""

from dataclasses import fields
from typing import get_args

from skep.model.backup_policy import KEPT_MAX, STOP_DEADLINE_S, BackupPolicy, Keep, While
from skep.model.timetable import schedule_fault
from skep.specs.backup_policy import KEEPS_NOTHING, stop_deadline_s
from skep.specs.compose import scalars, schedules
from skep.specs.compose.bodies import Namespace
from skep.specs.compose.report import Report
from skep.specs.compose.shapes import EXTENSION, Section, choice, record, scalar, text

_KEPT = scalar(lambda written: scalars.integer(written, 0, KEPT_MAX))

BACKUP = record(
    {
        "to": text,
        "schedule": text,
        "timezone": scalar(schedules.zone),
        "keep": record({field.name: _KEPT for field in fields(Keep)}),
        "while": choice(*get_args(While)),
        "stop_deadline": scalar(lambda written: stop_deadline_s(scalars.duration(written) / scalars.NANO)),
    }
)


def policies(keys: set[str], namespace: Namespace) -> tuple[tuple[str, BackupPolicy], ...]:
    """The policies of the volumes with these keys, by their full names."""
    volumes = namespace.project.section("volumes")
    found = {namespace.name(key, volumes[key]): _policy(volumes[key]) for key in keys if _backup(volumes, key)}
    return tuple(sorted(found.items()))


def check_policies(namespace: Namespace) -> None:
    """Report the faults that span several keys. This runs on the merged files."""
    volumes, report = namespace.project.section("volumes"), namespace.report
    first: dict[str, str] = {}
    for key in (key for key in volumes if "backup" in volumes.section(key, EXTENSION)):
        _check(_backup(volumes, key), report)
        name = namespace.name(key, volumes[key])
        if _policy(volumes[other := first.setdefault(name, key)]) != _policy(volumes[key]):
            report.error(_backup(volumes, key).place, f"differs from that of {other}, which is the same volume")


def _backup(volumes: Section, key: str) -> Section:
    return volumes.section(key, EXTENSION, "backup")


def _check(backup: Section, report: Report) -> None:
    if "to" not in backup.places or backup.get("to") == "":
        report.error(backup.at("to"), "needs `to`, the name of a repository in the server's settings")
    if "schedule" in backup and (message := schedule_fault(backup["schedule"], backup.get("timezone", ""))):
        report.error(backup.at("schedule"), message)
    if "timezone" in backup and "schedule" not in backup.places:
        report.warn(backup.at("timezone"), "ignored: the backup has no schedule")
    keep = backup.section("keep")
    if "keep" in backup and len(keep) == len(keep.places) and not any(keep.values()):
        report.error(backup.at("keep"), KEEPS_NOTHING)


def _policy(volume: Section) -> BackupPolicy:
    backup = volume.section(EXTENSION, "backup")
    schedule = " ".join(backup.get("schedule", "").split())
    return BackupPolicy(
        backup.get("to", ""),
        schedule,
        backup.get("timezone", "") if schedule else "",
        Keep(**backup["keep"]) if "keep" in backup else None,
        backup.get("while") or "stopped",
        backup.get("stop_deadline", STOP_DEADLINE_S),
    )
