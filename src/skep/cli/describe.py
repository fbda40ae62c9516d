"""The output of `describe`, which `top` shows too."""

from __future__ import annotations

from collections.abc import Callable

from skep.cli import tables
from skep.cli.client import Client
from skep.cli.output import Table
from skep.cli.tables import View


def failure_output(client: Client, view: View) -> list[str]:
    """The last lines of a workload's failed container. A healthy workload costs no second request."""
    is_rolled_back = any(one["type"] == "RolledBack" and one["status"] for one in view["conditions"])
    has_errors = is_rolled_back or any(member["lastError"] for member in view["members"])
    if view["kind"] != "workload" or (view["converged"] and not has_errors):
        return []
    from skep.cli.last_output import last_output  # noqa: PLC0415

    return last_output(client, view["name"])


def description(view: View, whole: Callable[[Table], list[str]]) -> list[str]:
    """The output of `describe`. `whole` formats a table without truncation."""
    lines = tables.facts(view)
    for table in (tables.conditions(view), *volume_tables(view), tables.replicas(view)):
        lines += ["", *whole(table)] if table.rows else []
    return lines


def volume_tables(view: View) -> list[Table]:
    """The table of an object's volumes, if it has any. An older server reports none."""
    if not view.get("volumes"):
        return []
    from skep.cli.commands.volumes import table  # noqa: PLC0415 - most objects have no volume

    return [table(view["volumes"])]
