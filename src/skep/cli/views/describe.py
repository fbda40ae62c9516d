"""The output of `describe`, which `top` shows too, and the server's advice for one object."""

from collections.abc import Callable, Sequence

from skep.cli.connection.client import Client
from skep.cli.responses import DescriptionView, KeyView, ProblemView, Status
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import Table
from skep.cli.views import tables
from skep.cli.views.domain_lines import domain_lines, domains
from skep.cli.views.last_output import last_output
from skep.cli.views.volume_tables import volume_lines


def failure_output(client: Client, view: KeyView) -> list[str]:
    """The last lines of a workload's failed container. A healthy workload costs no second request."""
    is_rolled_back = any(condition["type"] == "RolledBack" and condition["status"] for condition in view["conditions"])
    has_errors = is_rolled_back or any(member["lastError"] for member in view["members"])
    if view["kind"] != "workload" or (view["converged"] and not has_errors):
        return []
    return last_output(client, view["name"], view.get("stack", ""))


def description(view: DescriptionView, whole: Callable[[Table], list[str]], advice: str = "") -> list[str]:
    """The output of `describe`. `whole` formats a table without truncation."""
    lines = head(view, advice)
    return (
        lines
        + _below(tables.conditions(view), whole)
        + volumes_of(view, whole)
        + _below(tables.replicas(view["members"], view["kind"], view["conditions"]), whole)
    )


def head(view: KeyView, advice: str) -> list[str]:
    """The facts at the top of `describe`, and the object's domains."""
    listed = domain_lines([view])
    return tables.facts(view, advice) + (["", *listed] if listed else [])


def _below(table: Table, whole: Callable[[Table], list[str]]) -> list[str]:
    return ["", *whole(table)] if table.rows else []


def volumes_of(view: DescriptionView, whole: Callable[[Table], list[str]]) -> list[str]:
    """The part of a description with the object's volumes, if it has any."""
    return ["", *volume_lines(view["volumes"], whole)] if view.get("volumes") else []


def fetch_advice(client: Client, view: KeyView) -> str:
    """The advice that `skep status` gives for the object. A healthy object costs no second request."""
    if tables.shown_state(view).word == "Ready":
        return ""
    try:
        return advice_for(view, client.get("/v1/status", returns=Status)["problems"])
    except CommandError as error:  # the description is worth printing without it
        return f"Run `skep status`. The advice could not be fetched: {error}"


def advice_for(view: KeyView, problems: Sequence[ProblemView]) -> str:
    """The advice for the object's most urgent problem, or else for a problem elsewhere that explains its state."""
    given = {domain.advice for domain in domains([view]) if domain.advice}  # it stands below the domains
    problems = [candidate for candidate in problems if candidate["advice"] not in given]
    advised = [candidate for candidate in problems if candidate["advice"] or candidate["attention"] == "needs-you"]
    own = [
        candidate for candidate in advised if (candidate["kind"], candidate["subject"]) == (view["kind"], view["name"])
    ]
    causes = [candidate for candidate in advised if candidate not in own and _explains(candidate, view)]
    for problem in sorted(own + causes, key=lambda candidate: candidate["attention"] == "on-purpose"):
        is_useful = problem["command"] not in ("", f"skep {view['kind']} describe {view['name']}")
        command = f"Command: `{problem['command']}`" if is_useful else ""
        if text := " ".join(filter(None, (problem["advice"], command))):
            return text if problem in own else f"{problem['kind']}/{problem['name']}: {problem['cause']}. {text}"
    return ""


def _explains(problem: ProblemView, view: KeyView) -> bool:
    """Whether a problem of another object explains this object's state.

    The server reports each cause once: at the cluster, node, stack or service that has it.
    """
    if problem["kind"] == "cluster":
        return problem["subject"] == view["cluster"]
    if view["kind"] == "group":
        is_node = problem["kind"] == "node" and problem["cluster"] == view["cluster"]
        return is_node and any(
            problem["name"] in (member["node"], member["slot"], member["id"]) for member in view["members"]
        )
    if view["kind"] == "stack":
        return any(member["id"] in problem["services"] for member in view["members"])
    return view["name"] in problem["services"] or problem["id"] == f"stack/{view.get('stack')}"
