"""The last lines about a stack's failed release: which of its domains answer, and the commands that lead back."""

from collections.abc import Iterable, Iterator, Mapping

from skep.cli.api_requests import quoted
from skep.cli.client import Client
from skep.cli.domain_lines import domains
from skep.cli.errors import CommandError
from skep.cli.output import plain
from skep.cli.tables import View, rollback_detail

HISTORY_TIMEOUT_S = 2.0
"""The history only adds to a report, so it must not hold that report up."""


def aftermath(client: Client, failed: Iterable[View], views: Mapping[str, View]) -> Iterator[str]:
    """The lines for the stacks among the `failed` objects. `views` has all objects, by key."""
    for stack in (view for view in failed if view["kind"] == "stack"):
        reasons = {condition["reason"] for condition in stack["conditions"]}
        is_undone = bool(rollback_detail(stack))
        if "DeployHeld" in reasons or not (is_undone or "DeployFailed" in reasons):
            continue
        workloads = (views.get(f"workload/{member['id']}", {}) for member in stack["members"])
        for domain in domains(workloads):
            yield plain(f"{'After the rollback' if is_undone else 'Now'}, {domain.name} {domain.result}.")
        if not is_undone:
            yield from ways_back(client, [stack])


def ways_back(client: Client, stacks: Iterable[View]) -> Iterator[str]:
    """The commands that roll each stack back, if an earlier deploy of it has succeeded."""
    for stack in stacks:
        try:
            history = client.get(f"/v1/stacks/{quoted(stack['name'])}/history", HISTORY_TIMEOUT_S)
        except CommandError:
            continue
        if any(revision.get("result") == "succeeded" and revision.get("restorable") for revision in history[1:]):
            command = plain(f"skep stack rollback {stack['name']}")
            yield f"To see what a rollback would change, run `{command} --dry-run`. It restores no data."
            yield f"To roll back, run `{command} --wait`."
