"""Prints the changes and the plans that the server reports."""

import sys
from collections.abc import Iterable, Sequence
from typing import cast

from skep.cli.connection.client import Client
from skep.cli.responses import ChangeView, ObjectPlanView, PlanView
from skep.cli.terminal.errors import blocked_dry_run
from skep.cli.terminal.output import INDENT, Table, emit, flush, plain, remark_lines, show
from skep.cli.views.schedule_tables import planned_run
from skep.cli.views.stack_tables import field_lines, name_lines, plan_lines
from skep.cli.waits.wait import goals, wait_for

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
"""The end of the totals if an apply has created an object.

An apply stores a new key without asking an engine for its members. A plan does ask.
"""


def report_changes(
    client: Client,
    changes: Sequence[ChangeView],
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


def _with_details(lines: Sequence[str], changes: Sequence[ChangeView], summed: bool) -> list[str]:
    """Insert the changed fields below each row. Users need to see when an omitted field was reset."""
    header, *rows = lines
    below = [
        line for row, change in zip(rows, changes, strict=True) for line in (row, *details(change), *_notes(change))
    ]
    has_changes = any(change["change"] != "unchanged" for change in changes)
    is_new = any(change["change"] == "created" and _may_exist(change) for change in changes)
    if summed and has_changes and _needs_total(changes):
        below.append(total(changes) + (UNLESS_FOUND if is_new else ""))
    return [header, *below]


def _may_exist(change: ChangeView) -> bool:
    """Whether a new object may already have members that its effects do not count.

    An apply has logged in to all hosts, so its count of nodes is exact.
    """
    return any(effect["what"] != "node" for effect in change.get("effects", ()))


def _notes(change: ChangeView | PlanView) -> list[str]:
    return [INDENT + line for line in remark_lines(change)]


def _needs_total(found: Sequence[ChangeView | PlanView]) -> bool:
    """Whether to print totals. A single stack already ends with its own."""
    return len(found) > 1 or any(not change.get("stack") for change in found)


def details(change: ChangeView | PlanView) -> list[str]:
    """The changed fields, then their effects on members."""
    if rotated := _rotated(change):
        return name_lines(change["key"].partition("/")[2], rotated)
    if stack := change.get("stack"):
        return plan_lines(stack)
    effects = [_effect(**effect) for effect in change.get("effects", ())] if change["change"] != "unchanged" else []
    due = planned_run(change, "maintenance" if change.get("key", "").startswith("group/") else "run")
    return [f"{INDENT}{plain(text)}" for text in (*_changed(change), *effects, due) if text]


def _changed(change: ChangeView | PlanView) -> list[str]:
    """The server's text for each changed field. A terminal gets an image as in a stack's plan."""
    texts = change.get("changed", [])
    fields = change.get("fields", [])
    if not sys.stdout.isatty() or len(fields) != len(texts):
        return texts
    return [
        field_lines(field)[0] if field["field"] == "Image" else text for text, field in zip(texts, fields, strict=True)
    ]


def _rotated(change: ChangeView | PlanView) -> list[ObjectPlanView]:
    """The configs and secrets of a freed stack that are deployed under other names. A plan has none."""
    return cast("ChangeView", change).get("rotated", [])


def total(found: Sequence[ChangeView | PlanView]) -> str:
    """The line of totals: `Total: 2 configured, 1 unchanged; 3 machines to replace, their disks will be deleted`."""
    changes: dict[str, int] = {}
    effects: dict[tuple[str, str, bool], int] = {}
    order = ("create", "replace", "remove", "move", "resolve", "stop", "start", *_NODE_EFFECTS)
    for entry in found:
        word = _change_word(entry)
        changes[word] = changes.get(word, 0) + 1
        if entry["change"] == "unchanged":
            continue
        for effect in entry.get("effects", ()):
            if effect["effect"] != "keep":
                kind = (effect["effect"], effect["what"], effect["disks"])
                effects[kind] = effects.get(kind, 0) + effect["count"]
    phrases = [
        _effect(verb, what, count, disks)
        for (verb, what, disks), count in sorted(effects.items(), key=lambda item: order.index(item[0][0]))
    ]
    return "Total: " + "; ".join([", ".join(f"{count} {change}" for change, count in changes.items()), *phrases])


def _effect(effect: str, what: str, count: int, disks: bool, members: Iterable[str] = ()) -> str:
    """Describe one effect on members: `3 machines to replace, their disks will be deleted: m1, m2, m3`."""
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
    phrase = _NODE_EFFECTS.get(effect) or f"to {effect}{gone if disks else ''}"
    return f"{subject} {phrase}" + (f": {names}" if names else "")


def report_plans(
    plans: Sequence[PlanView], form: str, nothing: str = "Nothing would change: the files contain no specs."
) -> None:
    """Print the plans."""
    emit(plans, form, lambda: _plan_lines(plans) if plans else [nothing])


def _plan_lines(plans: Sequence[PlanView]) -> list[str]:
    """The plan table, with details below each object and totals at the end.

    A terminal gets the notes below their object too. In the table it would cut them off, even a warning of downtime.
    """
    is_terminal = sys.stdout.isatty()
    listed: Sequence[PlanView] = [{**plan, "notes": []} for plan in plans] if is_terminal else plans
    table = plan_table(listed)
    header, *rows = show(table.without_empty(*table.columns) if is_terminal else table)
    lines = [header]
    for plan, in_table in zip(plans, listed, strict=True):
        count = max(1, len(in_table["actions"]) + len(in_table["notes"]))
        lines += [*rows[:count], *details(plan), *(_notes(plan) if is_terminal else ())]
        rows = rows[count:]
    return [*lines, total(plans)] if _needs_total(plans) else lines


def change_table(found: Iterable[ChangeView]) -> Table:
    """A line for each spec, with its change and generation."""
    rows = tuple((change["key"], _change_word(change), str(change["generation"])) for change in found)
    return Table(("KEY", "CHANGE", "GENERATION"), rows)


def plan_table(found: Sequence[PlanView]) -> Table:
    """A line for each action, then for each note; a key without either has one line of its own."""
    rows: list[tuple[str, ...]] = []
    for plan in found:
        acts = [(action["kind"], action["reason"], action["text"]) for action in plan["actions"]]
        notes = [("note", "", note) for note in plan["notes"]]
        rows += [(plan["key"], _change_word(plan), *act) for act in (acts + notes) or [("", "", "")]]
    if all(plan.get("stack") for plan in found) and not any(row[2] for row in rows):
        return Table(("KEY", "CHANGE"), tuple(row[:2] for row in rows))
    return Table(("KEY", "CHANGE", "ACTION", "REASON", "DETAIL"), tuple(rows))


def _change_word(change: ChangeView | PlanView) -> str:
    """The word in the CHANGE column. A new stack that takes over running services is shown as adopted."""
    stack = change.get("stack")
    is_adopted = change["change"] == "created" and stack and stack["totals"]["adopted"]
    return "adopted" if is_adopted else change["change"]


def report_dry_run(plans: Sequence[PlanView], form: str, *nothing: str) -> None:
    """Like `report_plans`, but raise CommandError if the command would be blocked."""
    report_plans(plans, form, *nothing)
    refuse_blocks(plans)


def refuse_blocks(plans: Sequence[PlanView]) -> None:
    """Raise CommandError if the server would refuse one of the plans of a dry run."""
    if blocked := [plan["key"] for plan in plans if _is_blocked(plan)]:
        raise blocked_dry_run(blocked)


def _is_blocked(plan: PlanView) -> bool:
    remarks = plan["remarks"] + (plan["stack"]["remarks"] if plan["stack"] else [])
    return any(remark["severity"] == "blocked" for remark in remarks)
