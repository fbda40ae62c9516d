"""Formats a stack's plan, services and replicas."""

from __future__ import annotations

from skep.cli import tables
from skep.cli.output import INDENT, Table, localised, plain

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from skep.cli.tables import View


# --- Plans

SERVICE_CHANGES = ("created", "configured", "adopted", "removed", "unchanged", "orphaned")


def plan_lines(plan: View) -> list[str]:
    """A row for each service and each changed object, with its fields below it. The totals come last."""
    objects = [one for one in plan["objects"] if one["change"] != "unchanged"]
    rows = (
        *((one["kind"], one["name"], one["change"], _object_effect(one)) for one in objects),
        *(("service", one["name"], one["change"], _service_effect(one)) for one in plan["services"]),
    )
    _, *aligned = Table(("", "", "", ""), rows).lines()
    lines = []
    for row, one in zip(aligned, (*objects, *plan["services"]), strict=True):
        lines += [row.removesuffix("  -").rstrip(), *(INDENT + plain(_field(field)) for field in one["fields"])]
    return [INDENT + line for line in (*lines, *(f"Note: {plain(note)}" for note in plan["notes"]), _totals(plan))]


def has_changes(plan: View) -> bool:
    """Whether the deploy would change anything on the cluster."""
    return any(one["change"] not in {"unchanged", "orphaned", "differs"} for one in plan["services"] + plan["objects"])


def _object_effect(one: View) -> str:
    name = "" if one["deployedAs"] in {"", one["name"]} else f"deployed as {one['deployedAs']}"
    return "; ".join(filter(None, (name, one["note"])))


def _service_effect(one: View) -> str:
    effect = "no restart" if one["change"] in {"configured", "adopted"} else ""
    if one["restarts"]:
        effect = f"restarts {_counted(one['restarts'], 'replica')}"
    elif one["change"] == "removed" and one["replicas"]:
        effect = f"stops {_counted(one['replicas'], 'replica')}"
    return "; ".join(filter(None, (effect, one["note"])))


def _field(field: View) -> str:
    if field["secret"] or not (field["old"] or field["new"]):
        return f"{field['field']} {field['change']}"
    if field["change"] == "changed":
        return f"{field['field']}: {field['old'] or '(none)'} -> {field['new'] or '(none)'}"
    return f"{field['field']} {field['change']}: {field['new'] or field['old']}"


def _totals(plan: View) -> str:
    """`14 services adopted, 0 restart`."""
    totals = plan["totals"]
    changes = [change for change in SERVICE_CHANGES if totals[change]]
    if not changes:
        return "no services"
    parts = [f"{_counted(totals[changes[0]], 'service')} {changes[0]}", *(f"{totals[c]} {c}" for c in changes[1:])]
    if totals["restarted"]:
        verb = "restarts" if totals["restarted"] == 1 else "restart"
        parts.append(f"{totals['restarted']} {verb} ({_counted(totals['restarts'], 'replica')})")
    elif totals["configured"] or totals["adopted"]:
        parts.append("0 restart")
    return ", ".join(parts)


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"


# --- Status


def services(found: Sequence[View]) -> Table:
    """A line for each service of a stack."""
    rows = tuple(
        (
            one["name"],
            one["image"],
            f"{one['ready']}/{one['desired']}",
            one["state"].capitalize(),
            ",".join(dict.fromkeys(endpoint.rpartition(":")[2] for endpoint in one["endpoints"])),
            localised(one["detail"]),
        )
        for one in found
    )
    return Table(("NAME", "IMAGE", "READY", "STATE", "PORTS", "DETAIL"), rows)


def replicas(found: Sequence[View]) -> Table:
    """A line for each replica, as in `workload describe`."""
    return tables.replicas({"kind": "workload", "conditions": (), "members": [{**one, "machine": ""} for one in found]})
