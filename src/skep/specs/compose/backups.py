"""Reads `backup` in the `x-skep` of the file, and of a top-level volume.

The file's policy backs up the stack as a whole, and each such backup is called a set. A volume with its own `to` has a
policy outside the set. Any other volume may only set `while`.

The short form `backup: NAME` stands for the usual policy. It becomes a long form here, so nothing else knows of it.
The key `every` implies the same defaults. Any other missing policy or schedule is left to the server, so that the
request of an unchanged file stays the same: see `planner/stack_backups/usual_policy.py`.
"""

from collections.abc import Mapping
from dataclasses import asdict, fields, replace
from enum import Enum, auto
from typing import Literal, get_args

from skep.model.backup_policy import (
    AUTO,
    KEPT_MAX,
    STOP_DEADLINE_S,
    USUAL_KEEP,
    WITHOUT_STOP,
    BackupPolicy,
    BeforeRelease,
    Keep,
    StackPolicy,
    While,
    usual_drill,
    usual_schedule,
)
from skep.model.defaults import Defaults
from skep.model.formats.timetable import schedule_fault
from skep.specs.backup_policy import KEEPS_NOTHING, every_s, stack_policy, stop_deadline_s
from skep.specs.compose import scalars, schedules
from skep.specs.compose.bodies import Namespace
from skep.specs.compose.report import Place, Report
from skep.specs.compose.shapes import (
    EXTENSION,
    Context,
    Preset,
    Section,
    choice,
    either,
    record,
    refused,
    scalar,
    text,
)
from skep.specs.compose.yaml_tree import Node


class _UsualSchedule(Enum):
    """A schedule of the short form, without its minute. That comes from a name, which is known only after the merge."""

    NIGHTLY = auto()
    WEEKLY = auto()


_USUAL_KEEP = {rule: count for rule, count in asdict(USUAL_KEEP).items() if count}
_FREQUENT_KEEP = {"last": 16, "hourly": 24}
"""The rules that `every` adds to `keep`, unless they are written."""


def _short_form(node: Node, place: Place, context: Context) -> Preset:
    """The shape of `backup: NAME`: nightly, 7 daily and 4 weekly."""
    repository = text(node, place, context)
    if repository.lower() in ("true", "false"):
        raise ValueError("must be a mapping, or the name of a repository")
    keep = Section(place)
    _fill_in(keep, _USUAL_KEEP, place)
    return Preset(place, "to", to=repository, schedule=_UsualSchedule.NIGHTLY, keep=keep)


def _short_form_of_stack(node: Node, place: Place, context: Context) -> Preset | Literal[False]:
    """The shape of a stack's `backup: NAME`, which adds backups before releases and a weekly drill, and of `false`."""
    if _is_false(text(node, place, context)):
        return False
    backup = _short_form(node, place, context)
    _fill_in(backup, _usual_times(context.report.defaults), place)
    return backup


def _is_false(written: str) -> bool:
    return written.lower() == "false"


def _schedule(node: Node, place: Place, context: Context) -> str | Literal[False]:
    """The shape of a schedule that `false` turns off."""
    written = text(node, place, context)
    return False if _is_false(written) else written


def _usual_times(defaults: Defaults) -> dict[str, object]:
    """The keys that say when a stack usually has its backups and drills."""
    return {
        "schedule": _UsualSchedule.NIGHTLY,
        "before_release": defaults.short_form_before_release,
        "drill": _UsualSchedule.WEEKLY,
    }


def _fill_in(section: Section, defaults: Mapping[str, object], place: Place) -> None:
    """Add the defaults whose keys no file has written."""
    for key, value in defaults.items():
        if key not in section.places:
            section.put(key, value, place)


def _before_release(written: str) -> BeforeRelease:
    if written == AUTO:
        return AUTO
    if written == WITHOUT_STOP:
        return WITHOUT_STOP
    try:
        return scalars.boolean(written)
    except ValueError:
        raise ValueError(f"must be true, false, {AUTO} or {WITHOUT_STOP}") from None


_KEPT = scalar(lambda written: scalars.integer(written, 0, KEPT_MAX))

_KEYS = {
    "to": text,
    "schedule": _schedule,
    "timezone": scalar(schedules.zone),
    "keep": record({field.name: _KEPT for field in fields(Keep)}),
    "while": choice(*get_args(While)),
    "stop_deadline": scalar(lambda written: stop_deadline_s(scalars.duration(written) / scalars.NANO)),
}
_STACK_KEYS = {
    "before_release": scalar(_before_release),
    "drill": _schedule,
    "every": scalar(lambda written: every_s(scalars.duration(written) / scalars.NANO)),
}
_SCHEDULES = ("schedule", "drill")

_MISPLACED = dict.fromkeys(_STACK_KEYS, refused("move it to the file's top-level x-skep.backup"))

BACKUP = either(_short_form, record(_KEYS | _MISPLACED))
STACK_BACKUP = either(_short_form_of_stack, record(_KEYS | _STACK_KEYS))

NO_STACK_POLICY = "backups of the stack; remove `backup: false` from the top of the file"


def complete_schedules(namespace: Namespace) -> None:
    """Add the schedules that `every` implies, and give each usual one its minute. Call this first, on the merged files.

    A volume's minute comes from its own name, so that two stacks that share it have the same policy.
    """
    volumes = namespace.project.section("volumes")
    backups = [(namespace.name(key, volumes[key]), _backup(volumes, key)) for key in volumes]
    of_stack = namespace.project.section(EXTENSION).get("backup") or Section(namespace.project.place)
    if "every" in of_stack.places:
        _fill_in(of_stack, _usual_times(namespace.report.defaults), of_stack.at("every"))
    backups.append((namespace.stack, of_stack))
    for name, backup in backups:
        for key in _SCHEDULES:
            if isinstance(usual := backup.get(key), _UsualSchedule):
                backup[key] = usual_schedule(name) if usual is _UsualSchedule.NIGHTLY else usual_drill(name)


def is_turned_off(namespace: Namespace) -> bool:
    """Whether the merged files say `backup: false`."""
    return namespace.project.section(EXTENSION).get("backup") is False


def policy_of_stack(namespace: Namespace) -> StackPolicy | None:
    """The top-level policy of the merged files, if any."""
    backup = namespace.project.section(EXTENSION).get("backup")
    if not isinstance(backup, Section):
        return None
    _check_policy(backup, namespace.report)
    shared = _policy(backup, namespace.report.defaults)
    policy = stack_policy(shared, before_release=backup.get("before_release", False), drill=_times(backup, "drill"))
    policy = replace(policy, no_drill=backup.get("drill") is False)
    if "every" not in backup:
        return policy
    rules = _FREQUENT_KEEP | backup.get("keep", _USUAL_KEEP)
    return replace(policy, every_s=backup["every"], keep=Keep(**rules), implied_keep="keep" not in backup)


def policies(keys: set[str], namespace: Namespace) -> tuple[tuple[str, BackupPolicy], ...]:
    """The own policies of the volumes with these keys, by their full names."""
    defaults = namespace.report.defaults
    return tuple((name, _policy(backup, defaults)) for name, backup in _by_name(keys, namespace) if "to" in backup)


def whiles(keys: set[str], namespace: Namespace) -> tuple[tuple[str, While], ...]:
    """The `while` of those volumes with these keys that stay in the stack's set, by their full names."""
    found = _by_name(keys, namespace)
    return tuple((name, backup["while"]) for name, backup in found if backup.get("while") and "to" not in backup)


def _by_name(keys: set[str], namespace: Namespace) -> list[tuple[str, Section]]:
    """The full name and the `backup` of those volumes with these keys that have one, sorted by name."""
    volumes = namespace.project.section("volumes")
    found = {namespace.name(key, volumes[key]): _backup(volumes, key) for key in sorted(keys) if _backup(volumes, key)}
    return sorted(found.items())


def check_policies(namespace: Namespace) -> None:
    """Report the faults of volumes that span several keys. This runs on the merged files."""
    volumes = namespace.project.section("volumes")
    report = namespace.report
    first: dict[str, str] = {}
    for key in (key for key in volumes if "backup" in volumes.section(key, EXTENSION)):
        backup = _backup(volumes, key)
        has_stack_policy = "backup" in namespace.project.section(EXTENSION).places
        may_join = has_stack_policy or backup.places.keys() == {"while"}
        if may_join and "to" not in backup.places and not is_turned_off(namespace):
            _check_member(backup, report)
        else:
            _check_policy(backup, report)
        other = first.setdefault(namespace.name(key, volumes[key]), key)
        if _policy(_backup(volumes, other), report.defaults) != _policy(backup, report.defaults):
            report.error(backup.place, f"differs from that of {other}, which is the same volume")


def _backup(volumes: Section, key: str) -> Section:
    return volumes.section(key, EXTENSION, "backup")


def _check_member(backup: Section, report: Report) -> None:
    """Report each key but `while` in the `backup` of a volume that belongs to the stack's set."""
    for key in (key for key in backup if key != "while"):
        advice = "Move it to the top-level x-skep.backup, or add `to` for a policy outside the stack's backup"
        report.error(backup.at(key), f"a volume in the stack's backup has only its own `while`. {advice}")


def _check_policy(backup: Section, report: Report) -> None:
    """Report the faults of a whole policy, which is the stack's or a volume's own."""
    if "to" not in backup.places or backup.get("to") == "":
        report.error(backup.at("to"), "needs `to`, the name of a repository in the server's settings")
    for key in _SCHEDULES:
        if isinstance(backup.get(key), str) and (message := schedule_fault(backup[key], backup.get("timezone", ""))):
            report.error(backup.at(key), message)
    if "timezone" in backup and backup.places.keys().isdisjoint(_SCHEDULES):
        report.warn(backup.at("timezone"), "ignored: it applies only to a written `schedule` or `drill`")
    keep = backup.section("keep")
    are_all_valid = len(keep) == len(keep.places)  # an invalid number has a place but no value
    if "keep" in backup and are_all_valid and not any(keep.values()):
        report.error(backup.at("keep"), KEEPS_NOTHING)


def _times(backup: Section, key: str) -> str:
    """The written `schedule` or `drill`, or "" if it is missing or turned off."""
    return " ".join((backup.get(key) or "").split())


def _policy(backup: Section, defaults: Defaults) -> BackupPolicy:
    schedule = _times(backup, "schedule")
    return BackupPolicy(
        backup.get("to", ""),
        schedule,
        backup.get("timezone", "") if schedule or "drill" in backup else "",
        Keep(**backup["keep"]) if "keep" in backup else None,
        backup.get("while") or defaults.backup_while,
        backup.get("stop_deadline", STOP_DEADLINE_S),
        no_schedule=backup.get("schedule") is False,
    )
