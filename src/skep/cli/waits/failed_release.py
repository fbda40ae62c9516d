"""The last lines about a stack's failed release: which of its domains answer, and the commands that lead back."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from skep.cli.connection.api_requests import quoted
from skep.cli.connection.client import Client
from skep.cli.responses import KeyView, MemberView, RevisionView
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain
from skep.cli.views.domain_lines import Domain, domains
from skep.cli.views.tables import rollback_detail
from skep.cli.waits.url_wait import with_new_probes
from skep.model import suggest

HISTORY_TIMEOUT_S = 2.0
"""The history only adds to a report, so it must not hold that report up."""

_CANNOT_START = frozenset({"ImagePullFailed", "Unplaceable", "WaitingForVolume", "WaitingForMaintenance"})
"""The reasons of a service that is down whatever its data is."""


def aftermath(
    client: Client, failed: Iterable[KeyView], views: Mapping[str, KeyView], *, names_domains: bool
) -> Iterator[str]:
    """The lines for the stacks among the `failed` objects. `views` has all objects, by key.

    Without `names_domains`, the caller reports the state of the domains.
    """
    for stack in (view for view in failed if view["kind"] == "stack"):
        reasons = {condition["reason"] for condition in stack["conditions"]}
        is_undone = bool(rollback_detail(stack))
        if "DeployHeld" in reasons or not (is_undone or "DeployFailed" in reasons):
            continue
        found: Sequence[Domain] = ()
        if names_domains or _offered_ways(stack):
            try:  # the result in a workload's view may be older than the release
                found = domains(with_new_probes(client, workloads_of(stack["members"], views)))
            except CommandError as error:
                yield plain(f"Could not check whether the domains answer: {error}")
        if names_domains:
            when = "After the rollback" if is_undone else "Now"
            yield from (plain(f"{when}, {domain.name} {domain.result}.") for domain in found)
        if any(domain.is_down for domain in found) and (ways := ways_out(stack, views)):
            yield from ways
        elif "FillFailed" in reasons:
            yield way_to_fill(stack)
        elif not is_undone:
            yield from data_note(stack) if _may_have_changed_data(stack) else ()
            yield from ways_back(client, [stack])


def way_to_fill(stack: KeyView) -> str:
    """The advice after a failed fill. A rollback would save no file, and start no service."""
    return plain(f"Fix the cause, and run `skep stack retry {stack['name']} --wait`.")


def data_note(stack: KeyView) -> Iterator[str]:
    """The line that names the backup from before a failed release, if that has begun and may have changed data."""
    deploy = stack.get("deploy")
    has_begun = any(member["life"] not in ("waiting", "orphaned", "unmanaged") for member in stack["members"])
    if deploy and deploy["backupNote"] and has_begun and stack["generation"] > 1:
        yield plain(f"The release may have migrated data. {deploy['backupNote']}.")


def workloads_of(services: Iterable[MemberView], views: Mapping[str, KeyView]) -> list[KeyView]:
    """The workloads of these members of a stack. `views` has all objects by key, and may lack a new service."""
    keys = (f"workload/{service['id']}" for service in services)
    return [views[key] for key in keys if key in views]


def _may_have_changed_data(stack: KeyView) -> bool:
    deploy = stack.get("deploy")
    return bool(deploy and (deploy["cannotUndo"] or deploy["backupId"]))


def _offered_ways(stack: KeyView) -> list[str]:
    deploy = stack.get("deploy")
    return deploy["waysOut"] if deploy else []


def ways_out(stack: KeyView, views: Mapping[str, KeyView]) -> list[str]:
    """The advice for a stack whose domain is down, if its old version runs on the data of a later release."""
    workloads = workloads_of(stack["members"], views)
    reasons = {condition["reason"] for view in workloads for condition in view.get("conditions", ())}
    if reasons & _CANNOT_START:
        return []
    return [plain(sentence) for sentence in _offered_ways(stack)]


def ways_back(client: Client, stacks: Iterable[KeyView]) -> Iterator[str]:
    """The commands that roll each stack back, if an earlier deploy of it has succeeded.

    A rollback gets no such advice, because a second one could bring back the release that it has left.
    """
    for stack in stacks:
        history = _history(client, stack["name"])
        if history is None:
            command = plain(suggest.roll_back(stack["name"]))
            yield f"The history could not be read. To see whether a rollback would help, run `{command} --dry-run`."
        elif history and history[0].get("restores"):
            retry = plain(f"skep stack retry {stack['name']} --wait")
            yield f"To complete the rollback to generation {history[0]['restores']}, fix the cause, and run `{retry}`."
        elif _has_target(history):
            command = plain(suggest.roll_back(stack["name"]))
            yield f"To see what a rollback would change, run `{command} --dry-run`. It restores no data."
            yield f"To roll back, run `{command} --wait`."


def may_roll_back(client: Client, stack: str) -> bool:
    """Whether the stack has an earlier deploy that has succeeded. True if that is unknown: a rollback checks it."""
    history = _history(client, stack)
    return history is None or _has_target(history)


def _history(client: Client, stack: str) -> list[RevisionView] | None:
    """The stack's revisions, newest first. None if they cannot be read."""
    try:
        return client.get(f"/v1/stacks/{quoted(stack)}/history", HISTORY_TIMEOUT_S, returns=list[RevisionView])
    except CommandError:
        return None


def _has_target(history: Sequence[RevisionView]) -> bool:
    return any(revision.get("result") == "succeeded" and revision.get("restorable") for revision in history[1:])
