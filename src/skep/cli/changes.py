"""What a command changes, fields and members: printed as lines before and after it, and waited for."""

from __future__ import annotations

from skep.cli import tables
from skep.cli.exchange import quoted
from skep.cli.output import INDENT, emit, plain, show

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from typing import Any

    from skep.cli.client import Client

    Told = Mapping[str, Any]

MEMBERS_MAX = 10
"""Members that are named in one line; `-o json` has all."""

UNLESS_FOUND = " (fewer if some still run from a lost state)"
"""Apply stores a new key without asking an engine for its members; plan does ask."""


def reasoned(body: dict[str, Any], why: str, if_generation: int | None = None) -> dict[str, Any]:
    """The body, with why it is sent and on which condition, where either was said."""
    condition = {} if if_generation is None else {"ifGeneration": if_generation}
    return {**body, **condition, "why": why} if why else {**body, **condition}


def asked(path: str, why: str, *others: str) -> str:
    """The path of a request that has no body: why it is sent stands behind it, as do its `others`."""
    query = "&".join(part for part in (*others, f"why={quoted(why)}" if why else "") if part)
    return f"{path}?{query}" if query else path


def report_changes(
    client: Client,
    changes: Sequence[Mapping[str, Any]],
    wait: bool,
    timeout_s: float,
    form: str,
    nothing: str = "Nothing was changed: the files hold no spec.",
    *,
    count: bool = False,
    summed: bool = False,
) -> None:
    """Print what was stored at once, and below each what became other; then wait for it, if asked to: with `count` for
    nothing but how many there are. `summed`: with the totals at the end."""
    emit(changes, form, lambda: _with_details(show(tables.changes(changes), nothing), changes, summed))
    if wait:
        from skep.cli.wait import goals, wait_for  # noqa: PLC0415 - most don't wait

        wait_for(client, goals(changes, count), timeout_s)


def _with_details(lines: Sequence[str], changes: Sequence[Mapping[str, Any]], summed: bool) -> list[str]:
    """The header, then the line of each change with what became other below it: a spec that leaves out what the last
    one said takes it back, and whoever wrote it may have meant to change one thing alone."""
    header, *told = lines
    below = [line for row, one in zip(told, changes, strict=True) for line in (row, *details(one))]
    is_other = any(one["change"] != "unchanged" for one in changes)
    is_new = any(one["change"] == "created" and one.get("effects") for one in changes)
    return [header, *below, *([total(changes) + UNLESS_FOUND * is_new] if summed and is_other else [])]


def details(one: Told) -> list[str]:
    """Each field that becomes other, then what is created, replaced and removed for it, and what runs on. An older
    server may not tell."""
    effects = [_effect(**effect) for effect in one.get("effects", ())] if one["change"] != "unchanged" else []
    return [f"{INDENT}{plain(text)}" for text in (*one.get("changed", ()), *effects)]


def total(found: Sequence[Told]) -> str:
    """`Total: 2 configured, 1 unchanged; 3 machines to replace, their disks will be deleted`."""
    changes: dict[str, int] = {}
    effects: dict[tuple[str, str, bool], int] = {}
    order = ("create", "replace", "remove", "move", "resolve")
    for one in found:
        changes[one["change"]] = changes.get(one["change"], 0) + 1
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
        return f"{subject} {'runs' if count == 1 else 'run'} on without a restart"
    if effect == "move":
        return f"{subject} to replace where the node no longer fits"
    if effect == "resolve":
        return f"{subject} to replace if the tag points to a new image"
    gone = ", its disk will be deleted" if count == 1 else ", their disks will be deleted"
    named = [*members]
    names = ", ".join(named[:MEMBERS_MAX]) + (", …" if len(named) > MEMBERS_MAX else "")
    return f"{subject} to {effect}{gone if disks else ''}" + (f": {names}" if names else "")
