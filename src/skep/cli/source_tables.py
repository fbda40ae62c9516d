"""Formats the status and the plans of the source, the git branch from which an installation deploys.

A commit's texts are untrusted, so all pass `plain`.
"""

import time
from collections.abc import Iterator, Sequence

from skep.cli.changes import details
from skep.cli.output import INDENT, Table, age, moment, plain, show_whole
from skep.cli.tables import View
from skep.model.durations import duration_text

_UNDER_WAY = ("pending", "waiting", "deploying", "removing")

PATH = "/v1/source"

PLAN_S = 600.0
"""The timeout of a plan, for which the server fetches the branch and asks the registries."""


def short(commit: str) -> str:
    """Abbreviate a commit's ID, as events do."""
    return commit[:8]


def state_text(view: View) -> str:
    """The state of the source or of one of its stacks, with its explanation."""
    if pause := view.get("paused"):
        head = f"paused by {pause['who']} since {moment(pause['sinceSeconds'])}"
        detail = pause["why"]
    else:
        head = view["state"]
        detail = view["detail"]
    return plain(f"{head}: {detail}" if detail else head)


def summary(view: View) -> str:
    """The line in `skep status`. Problems have the details, but a source that awaits an install has none."""
    state = state_text(view) if view["state"] in ("syncing", "synced") else view["state"]
    return plain(f"source {view['url']}, {_position(view)}: {state}")


def progress_text(view: View) -> str:
    """The progress of a sync as one line, which changes only when the work advances."""
    busy = [f"{stack['name']} is {state_text(stack)}" for stack in view["stacks"] if stack["state"] in _UNDER_WAY]
    progress = "; ".join(busy) if busy and view["state"] == "syncing" else state_text(view)
    return plain(f"{_position(view)}: {progress}")


def _position(view: View) -> str:
    return f"branch {view['branch']}" + (f" at {short(view['commit']['id'])}" if view["commit"] else "")


def stack_table(stacks: Sequence[View]) -> Table:
    """A line for each stack, with the commit that last changed it."""
    rows = tuple((stack["name"], stack["state"], short(stack["commit"]), stack["detail"]) for stack in stacks)
    return Table(("STACK", "STATE", "COMMIT", "DETAIL"), rows)


def status_lines(view: View) -> Iterator[str]:
    """The output of `source status`."""
    polled = f"{age(max(0, time.time() - view['polledAtSeconds']))} ago" if view["polledAtSeconds"] else "not yet"
    yield from _facts(
        ("URL", view["url"]),
        ("Branch", view["branch"]),
        ("Path", view["path"]),
        ("Polled", f"{polled} (every {duration_text(view['intervalSeconds'])})"),
        ("Prune", "on" if view["prune"] else "off"),
        ("Commit", _commit_text(view["commit"]) if view["commit"] else "none yet"),
        ("State", state_text(view)),
        ("To do", _install_advice(view)),
    )
    if view["stacks"]:
        yield from ("", *show_whole(stack_table(view["stacks"])))
    yield from (plain(f"Warning: {warning}") for stack in view["stacks"] for warning in stack.get("warnings", ()))


def plan_lines(plan: View) -> Iterator[str]:
    """The output of `source plan`."""
    yield from _facts(
        ("Branch", plan["branch"]),
        ("Commit", _commit_text(plan["commit"])),
        ("To do", _install_advice(plan)),
        *(("Note", note) for note in plan["notes"]),
    )
    yield ""
    for stack in plan["stacks"]:
        yield plain(f"stack/{stack['name']}: {stack['action']}")
        if stack["plan"]:
            yield from details(stack["plan"])
        yield from (INDENT + plain(fault) for fault in stack["faults"])
        notes = (*(stack["plan"]["notes"] if stack["plan"] else ()), *stack["notes"])
        yield from (f"{INDENT}Note: {plain(note)}" for note in notes)
    if not plan["stacks"]:
        yield "The commit has no stacks."


def _facts(*pairs: tuple[str, str]) -> list[str]:
    return [f"{name + ':':<8}{plain(value)}" for name, value in pairs if value]


def _commit_text(commit: View) -> str:
    return f"{short(commit['id'])} {commit['subject']}" + (f" ({commit['author']})" if commit["author"] else "")


def _install_advice(view: View) -> str:
    files = " and ".join(view["needsInstall"])
    return f"run `skep install` to apply this commit's {files}" if files else ""
