"""`apply`, `plan`, `delete` and `group commit`: what works on files."""

from __future__ import annotations

from skep.cli import tables
from skep.cli.changes import details, reasoned, report_changes, total
from skep.cli.files import read_files
from skep.cli.output import emit, show

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from skep.cli.client import Client


def apply(
    client: Client,
    names: tuple[str, ...],
    adopt: bool,
    resolve: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
) -> None:
    """Make it as the files say.

    Groups of machines and workloads may come at once and in any order. It returns once all is stored;
    --wait stays until all is done.

    \b
    Examples:
      skep apply -f quickstart.yaml --wait
      skep apply -f groups/ -f web.json --why "more room for the sale"
      cat web.yaml | skep apply -f -
      skep apply -f web.yaml --if-generation 4
    """
    body = {"files": read_files(names), "adopt": adopt, "resolve": resolve}
    changes = client.post("/v1/apply", reasoned(body, why, if_generation))
    report_changes(client, changes, wait, timeout_s, form, summed=True)


def plan(client: Client, names: tuple[str, ...], adopt: bool, resolve: bool, form: str) -> int:
    """Show what apply would do, to what and why. Changes nothing.

    Exits 0 when nothing would change, 1 when something would, 255 on errors.

    \b
    Examples:
      skep plan -f quickstart.yaml
      skep plan -f groups/ -o json
      skep plan -f web.yaml --adopt
    """
    plans = _planned(client, {"files": read_files(names), "adopt": adopt, "resolve": resolve}, form)
    return 1 if any(one["change"] != "unchanged" or one["actions"] for one in plans) else 0


def delete(
    client: Client,
    names: tuple[str, ...],
    cascade: bool,
    orphan: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
) -> None:
    """Remove what the files name.

    Workloads go first, then workers, then managers. With --orphan their members stay as they are, and nobody keeps them
    from then on: free does the same for one name.

    \b
    Examples:
      skep delete -f quickstart.yaml --wait
      skep delete -f managers.yaml --cascade
      skep delete -f web.yaml --orphan
    """
    body = {"files": read_files(names), "cascade": cascade, "orphan": orphan}
    changes = client.post("/v1/delete", reasoned(body, why, if_generation))
    nothing = "There was nothing to remove: none of what the files name is there."
    report_changes(client, changes, wait, timeout_s, form, nothing)


def commit(
    client: Client,
    kind: str,
    file: str,
    pretend: bool,
    adopt: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
) -> None:
    """Make groups of machines as a file says.

    As apply, but of one file or - for stdin, that holds nothing but groups. --pretend shows what it would do.

    \b
    Examples:
      skep group commit workers.json --pretend
      skep group commit workers.json --wait
    """
    body = {"files": read_files([file]), "kind": kind}
    store(client, body, pretend, adopt, if_generation, why, wait, timeout_s, form)


def store(
    client: Client,
    body: dict[str, Any],
    pretend: bool,
    adopt: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
) -> None:
    """Apply the body's files, or only print the plan of that."""
    if pretend:
        _planned(client, {**body, "adopt": adopt}, form)
        return
    changes = client.post("/v1/apply", reasoned({**body, "adopt": adopt}, why, if_generation))
    report_changes(client, changes, wait, timeout_s, form, summed=True)


def _planned(client: Client, body: dict[str, Any], form: str) -> list[dict[str, Any]]:
    # A server of release 0.1.0 refuses `adopt` and `resolve` here, even when they are false.
    plans: list[dict[str, Any]] = client.post("/v1/plan", {k: v for k, v in body.items() if v is not False})
    emit(plans, form, lambda: _with_details(plans))
    return plans


def _with_details(plans: list[dict[str, Any]]) -> list[str]:
    """Below the lines of each key what changes of it, and the totals at the end."""
    header, *rows = show(tables.plans(plans), "Nothing would change: the files hold no spec.")
    lines = [header]
    for one in plans:
        count = max(1, len(one["actions"]) + len(one["notes"]))
        lines += [*rows[:count], *details(one)]
        rows = rows[count:]
    return [*lines, total(plans)] if plans else lines
