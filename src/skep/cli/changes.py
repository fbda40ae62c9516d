"""Prints the changes and the plans that the server reports."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from skep.cli.client import Client
from skep.cli.output import INDENT, Table, emit, flush, plain, show
from skep.cli.schedule_tables import planned_run
from skep.cli.stack_tables import name_lines, plan_lines
from skep.cli.wait import goals, wait_for

Change = Mapping[str, Any]


MEMBERS_MAX = 10
"""Maximum number of members named in one line. `-o json` lists all."""

_NODE_EFFECTS = {
    "adopt": "adopted, 0 restart",
    "join": "to join",
    "promote": "to promote",
    "demote": "to demote",
    "relabel": "to relabel in place",
    "leave": "to leave the Swarm, images and volumes stay",
    "free": "to free, the Swarm runs on",
}

UNLESS_FOUND = " (not counting any that a new object takes over or replaces)"
"""Apply stores a new key without asking an engine for its members; plan does ask."""


def report_changes(
    client: Client,
    changes: Sequence[Mapping[str, Any]],
    wait: bool,
    timeout_s: float,
    form: str,
    nothing: str = "Nothing was changed: the files contain no specs.",
    *,
    count: bool = False,
    summed: bool = False,
    quiet: bool = False,
) -> None:
    """Print the stored changes, then wait if requested. `count` marks a pure scaling. `summed` adds the totals."""
    emit(changes, form, lambda: _with_details(show(change_table(changes), nothing), changes, summed))
    if wait:
        flush()  # in a CI log, the changes must come before the progress
        wait_for(client, goals(changes, count), timeout_s, quiet)


def _with_details(lines: Sequence[str], changes: Sequence[Mapping[str, Any]], summed: bool) -> list[str]:
    """Insert the changed fields below each row. Users need to see when an omitted field was reset."""
    header, *told = lines
    below = [line for row, one in zip(told, changes, strict=True) for line in (row, *details(one), *_notes(one))]
    has_changes = any(one["change"] != "unchanged" for one in changes)
    is_new = any(one["change"] == "created" and _may_exist(one) for one in changes)
    return [
        header,
        *below,
        *([total(changes) + UNLESS_FOUND * is_new] if summed and has_changes and _needs_total(changes) else []),
    ]


def _may_exist(one: Change) -> bool:
    """An apply has logged in to all hosts, so its count of nodes is exact."""
    return any(effect["what"] != "node" for effect in one.get("effects", ()))


def _notes(one: Change) -> list[str]:
    return [f"{INDENT}Note: {plain(note)}" for note in one.get("notes", ())]


def _needs_total(found: Sequence[Change]) -> bool:
    """A single stack already ends with its own totals."""
    return len(found) > 1 or any(not one.get("stack") for one in found)


def details(one: Change) -> list[str]:
    """The changed fields, then their effects on members. An older server may send neither."""
    if one.get("rotated"):
        return name_lines(one["key"].partition("/")[2], one["rotated"])
    if one.get("stack"):
        return plan_lines(one["stack"])
    effects = [_effect(**effect) for effect in one.get("effects", ())] if one["change"] != "unchanged" else []
    return [f"{INDENT}{plain(text)}" for text in (*one.get("changed", ()), *effects, planned_run(one)) if text]


def total(found: Sequence[Change]) -> str:
    """`Total: 2 configured, 1 unchanged; 3 machines to replace, their disks will be deleted`."""
    changes: dict[str, int] = {}
    effects: dict[tuple[str, str, bool], int] = {}
    order = ("create", "replace", "remove", "move", "resolve", "stop", "start", *_NODE_EFFECTS)
    for one in found:
        word = _change_word(one)
        changes[word] = changes.get(word, 0) + 1
        for effect in one.get("effects", ()) if one["change"] != "unchanged" else ():
            if effect["effect"] != "keep":
                kind = (effect["effect"], effect["what"], effect["disks"])
                effects[kind] = effects.get(kind, 0) + effect["count"]
    told = [
        _effect(*kind[:2], count, kind[2])
        for kind, count in sorted(effects.items(), key=lambda item: order.index(item[0][0]))
    ]
    return "Total: " + "; ".join([", ".join(f"{count} {change}" for change, count in changes.items()), *told])


def _effect(effect: str, what: str, count: int, disks: bool, members: Iterable[str] = ()) -> str:
    """`3 machines to replace, their disks will be deleted: m1, m2, m3`."""
    subject = f"{count} {what}" if count == 1 else f"{count} {what}s"
    if effect == "keep":
        return f"{subject} {'keeps' if count == 1 else 'keep'} running without a restart"
    if effect == "move":
        return f"{subject} to replace where the node no longer fits"
    if effect == "resolve":
        return f"{subject} to replace if the tag points to a new image"
    gone = ", its disk will be deleted" if count == 1 else ", their disks will be deleted"
    named = [*members]
    names = ", ".join(named[:MEMBERS_MAX]) + (", …" if len(named) > MEMBERS_MAX else "")
    told = _NODE_EFFECTS.get(effect) or f"to {effect}{gone if disks else ''}"
    return f"{subject} {told}" + (f": {names}" if names else "")


def report_plans(
    plans: list[dict[str, Any]], form: str, nothing: str = "Nothing would change: the files contain no specs."
) -> None:
    """Print the plans."""
    emit(plans, form, lambda: _plan_lines(plans) if plans else [nothing])


def _plan_lines(plans: list[dict[str, Any]]) -> list[str]:
    """The plan table, with details below each object and totals at the end."""
    header, *rows = show(plan_table(plans))
    lines = [header]
    for one in plans:
        count = max(1, len(one["actions"]) + len(one["notes"]))
        lines += [*rows[:count], *details(one)]
        rows = rows[count:]
    return [*lines, total(plans)] if _needs_total(plans) else lines


def change_table(found: Iterable[Mapping[str, Any]]) -> Table:
    """A line for each spec, with its change and generation."""
    rows = tuple((one["key"], _change_word(one), str(one["generation"])) for one in found)
    return Table(("KEY", "CHANGE", "GENERATION"), rows)


def plan_table(found: Sequence[Mapping[str, Any]]) -> Table:
    """A line for each action, then for each note; a key without either has one line of its own."""
    rows: list[tuple[str, ...]] = []
    for plan in found:
        acts = [(one["kind"], one["reason"], one["text"]) for one in plan["actions"]]
        notes = [("note", "", note) for note in plan["notes"]]
        rows += [(plan["key"], _change_word(plan), *act) for act in (acts + notes) or [("", "", "")]]
    if all(plan.get("stack") for plan in found) and not any(row[2] for row in rows):
        return Table(("KEY", "CHANGE"), tuple(row[:2] for row in rows))
    return Table(("KEY", "CHANGE", "ACTION", "REASON", "DETAIL"), tuple(rows))


def _change_word(one: Change) -> str:
    """A new stack that takes over running services is shown as adopted."""
    is_adopted = one["change"] == "created" and one.get("stack") and one["stack"]["totals"]["adopted"]
    return "adopted" if is_adopted else str(one["change"])
