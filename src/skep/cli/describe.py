"""The output of `describe`, which `top` shows too."""

from collections.abc import Callable

from skep.cli import tables
from skep.cli.client import Client
from skep.cli.last_output import last_output
from skep.cli.output import Table
from skep.cli.tables import View


def failure_output(client: Client, view: View) -> list[str]:
    """The last lines of a workload's failed container. A healthy workload costs no second request."""
    is_rolled_back = any(one["type"] == "RolledBack" and one["status"] for one in view["conditions"])
    has_errors = is_rolled_back or any(member["lastError"] for member in view["members"])
    if view["kind"] != "workload" or (view["converged"] and not has_errors):
        return []
    return last_output(client, view["name"])


def description(view: View, whole: Callable[[Table], list[str]]) -> list[str]:
    """The output of `describe`. `whole` formats a table without truncation."""
    lines = tables.facts(view)
    for table in (tables.conditions(view), tables.volumes(view.get("volumes", ())), tables.replicas(view)):
        lines += ["", *whole(table)] if table.rows else []
    return lines
