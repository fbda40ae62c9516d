"""Formats the state of the source, the git branch from which an installation deploys.

A commit's texts are untrusted, so all pass `plain`.
"""

from collections.abc import Sequence

from skep.cli.responses import SourceStackView, SourceView
from skep.cli.terminal.output import Table, moment, plain

_UNDER_WAY = ("pending", "waiting", "deploying", "removing")

PATH = "/v1/source"

PLAN_S = 600.0
"""The timeout of a plan, for which the server fetches the branch and asks the registries."""


def short(commit: str) -> str:
    """Abbreviate a commit's ID, as events do."""
    return commit[:8]


def state_text(view: SourceView) -> str:
    """The state of the source, with its explanation."""
    if pause := view.get("paused"):
        return _explained(f"paused by {pause['who']} since {moment(pause['sinceSeconds'])}", pause["why"])
    return _explained(view["state"], view["detail"])


def _explained(state: str, detail: str) -> str:
    return plain(f"{state}: {detail}" if detail else state)


def summary(view: SourceView) -> str:
    """The line in `skep status`. Problems have the details, but a source that awaits an install has none."""
    state = state_text(view) if view["state"] in ("syncing", "synced") else view["state"]
    return plain(f"source {view['url']}, {_position(view)}: {state}")


def progress_text(view: SourceView) -> str:
    """The progress of a sync as one line, which changes only when the work advances."""
    under_way = (stack for stack in view["stacks"] if stack["state"] in _UNDER_WAY)
    busy = [f"{stack['name']} is {_explained(stack['state'], stack['detail'])}" for stack in under_way]
    progress = "; ".join(busy) if busy and view["state"] == "syncing" else state_text(view)
    return plain(f"{_position(view)}: {progress}")


def _position(view: SourceView) -> str:
    return f"branch {view['branch']}" + (f" at {short(view['commit']['id'])}" if view["commit"] else "")


def stack_table(stacks: Sequence[SourceStackView]) -> Table:
    """A line for each stack, with the commit that last changed it."""
    rows = tuple((stack["name"], stack["state"], short(stack["commit"]), stack["detail"]) for stack in stacks)
    return Table(("STACK", "STATE", "COMMIT", "DETAIL"), rows)
