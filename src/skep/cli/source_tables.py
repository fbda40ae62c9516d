"""Formats the state of the source, the git branch from which an installation deploys.

A commit's texts are untrusted, so all pass `plain`.
"""

from collections.abc import Sequence

from skep.cli.output import Table, moment, plain
from skep.cli.tables import View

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
