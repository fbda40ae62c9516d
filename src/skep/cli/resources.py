"""The commands that groups, workloads and stacks share. Their docstrings are templates for the help."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable

from skep.cli import tables
from skep.cli.api_requests import quoted
from skep.cli.apply import report_changes, with_query, with_reason
from skep.cli.client import Client
from skep.cli.output import Failure, Table, emit, plain, show, show_whole
from skep.cli.tables import View
from skep.model.errors import did_you_mean

NO_STACKS = "skep manages no stacks. Run `skep stack deploy -c FILE NAME`, with --adopt if the stack already runs."


def ls(client: Client, kind: str, form: str) -> None:
    """List all {kind}s.

    \b
    Examples:
      skep {kind} {command}
      skep {kind} {command} -o json
    """
    views = client.get(f"/v1/{kind}s?fresh=true")
    columns = tables.WIDE if form == "wide" else tables.BY_KIND[kind]
    nothing = NO_STACKS if kind == "stack" else f"There are no {kind}s."
    emit(views, form, lambda: show(tables.keys(views, columns), nothing))
    if kind == "stack" and form not in {"json", "yaml"}:
        from skep.cli.stacks import name_unmanaged  # noqa: PLC0415 - only stacks need it

        name_unmanaged(client)


def describe(client: Client, kind: str, name: str, form: str) -> None:
    """Show the status of a {kind} in detail.

    Shows the state and the conditions. For each member, shows the node, state, restarts, next action and last error.

    \b
    Example:
      skep {kind} {command} {name}
    """
    view = client.get(path_of(kind, name))
    emit(view, form, lambda: description(view, show_whole) + failure_output(client, view))


def failure_output(client: Client, view: View) -> list[str]:
    """The last lines of a workload's failed container. A healthy workload costs no second request."""
    is_rolled_back = any(one["type"] == "RolledBack" and one["status"] for one in view["conditions"])
    has_errors = is_rolled_back or any(member["lastError"] for member in view["members"])
    if view["kind"] != "workload" or (view["converged"] and not has_errors):
        return []
    from skep.cli.workload_logs import last_output  # noqa: PLC0415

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
    from skep.cli.volumes import table  # noqa: PLC0415 - most objects have no volume

    return [table(view["volumes"])]


def inspect(client: Client, kind: str, name: str, form: str) -> None:
    """Print the stored spec of a {kind}.

    \b
    Examples:
      skep {kind} {command} {name}
      skep {kind} {command} {name} -o yaml > {name}.yaml
    """
    emit(client.get(path_of(kind, name) + "/spec"), form, list)


def scale(
    client: Client,
    kind: str,
    name: str,
    count: int,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
) -> None:
    """Set the number of {members} in a {kind}.

    The rest of the spec stays the same. Scaling also works while rollouts are paused.

    \b
    Example:
      skep {kind} {command} {name} 3 --wait
    """
    change = client.post(path_of(kind, name) + "/scale", with_reason({"count": count}, why, if_generation))
    report_changes(client, [change], wait, timeout_s, form, count=True)


def retry(client: Client, kind: str, name: str, why: str, wait: bool, timeout_s: float, form: str) -> None:
    """Retry a failed {kind} now and reset its back-off.

    \b
    Example:
      skep {kind} {command} {name} --wait
    """
    report_changes(client, [client.post(with_query(path_of(kind, name) + "/retry", why))], wait, timeout_s, form)


def history(client: Client, kind: str, name: str, form: str) -> None:
    """List the revisions of a {kind}.

    Shows the time, changes, reason and author of each revision, newest first.

    \b
    Example:
      skep {kind} {command} {name}
    """
    found = client.get(path_of(kind, name) + "/history")
    emit(found, form, lambda: show(tables.history(found)))


def pause(client: Client, kind: str, name: str, why: str, form: str) -> None:
    """Pause the rollouts of a {kind}.

    Failed {members} are still replaced, from the previous template, and you can still scale. Other changes wait until
    you resume.

    \b
    Example:
      skep {kind} {command} {name} --why "the new version is slow"
    """
    change = client.post(with_query(path_of(kind, name) + "/pause", why))
    report_changes(client, [change], False, 0.0, form)


def resume(client: Client, kind: str, name: str, why: str, wait: bool, timeout_s: float, form: str) -> None:
    """Resume the rollouts of a {kind}.

    \b
    Example:
      skep {kind} {command} {name} --wait
    """
    report_changes(client, [client.post(with_query(path_of(kind, name) + "/resume", why))], wait, timeout_s, form)


def rollback(
    client: Client,
    kind: str,
    name: str,
    to: int | None,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
) -> None:
    """Roll a {kind} back to an earlier revision.

    Applies the earlier spec as a new revision, but keeps the current number of {members}. Without --to, undoes the last
    change that skep has not already rolled back. `skep {kind} history` lists the revisions.

    \b
    Examples:
      skep {kind} {command} {name} --wait
      skep {kind} {command} {name} --to 3 --why "revision 4 loses orders"
    """
    body = with_reason({} if to is None else {"to": to}, why, if_generation)
    change = client.post(path_of(kind, name) + "/rollback", body)
    report_changes(client, [change], wait, timeout_s, form)


def free(client: Client, kind: str, name: str, why: str, wait: bool, timeout_s: float, form: str) -> None:
    """Stop managing a {kind} and leave it running.

    The {members} stay as they are. Apply the spec again to take them back.

    \b
    Example:
      skep {kind} {command} {name}
    """
    report_changes(client, [client.post(with_query(path_of(kind, name) + "/free", why))], wait, timeout_s, form)


def delete(
    client: Client,
    kind: str,
    name: str,
    cascade: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
    dissolve: bool = False,
) -> None:
    """Delete a {kind} and all its {members}.{kept}

    \b
    Example:
      skep {kind} {command} {name} --wait
    """
    condition = "" if if_generation is None else f"if_generation={if_generation}"
    switches = ("cascade=true" * cascade, "dissolve=true" * dissolve)
    changes = client.delete(with_query(path_of(kind, name), why, *switches, condition))
    report_changes(client, changes, wait, timeout_s, form)


def _views(client: Client) -> Iterable[View]:
    return tables.objects(client.get("/v1/status"))


def full_key(client: Client, text: str) -> str:
    """Expand `web` to `workload/web`. Raises Failure if the name is unknown or ambiguous."""
    if "/" in text:
        return validate_key(text)
    views = _views(client)
    found = key_named(views, text)
    if not found:
        hint = similar_name(views, text) or "; list them with `skep status`"
        raise Failure(f"no group, workload or stack is named {text}{hint}")
    return found


def event_key(client: Client, text: str) -> str:
    """Like `full_key`, for `skep logs`: accepts clusters, and names the right command for a replica."""
    kind, slash, name = text.partition("/")
    if slash:
        if kind not in {"group", "workload", "stack", "cluster"} or not name:
            raise Failure(f"{text} is not a valid key: use group/ID, workload/NAME, stack/NAME or cluster/NAME")
        return text
    views = _views(client) if "." in text else ()
    if not key_named(views, text) and any(f"workload/{text}".startswith(f"{view['key']}.") for view in views):
        raise Failure(f"for the output of a replica, run `skep workload logs {text}`")
    return full_key(client, text)


def similar_name(views: Iterable[View], text: str) -> str:
    """The suggestion for an unknown name or key, or an empty string."""
    kind, _, name = text.rpartition("/")
    return did_you_mean(name, (view["name"] for view in views if kind in ("", view["kind"])))


def warn_if_misspelt(client: Client, key: str) -> bool:
    """Warn and return True if an unknown key resembles a known one. It is no error: it may name a deleted object."""
    views = _views(client)
    if all(view["key"] != key for view in views) and (hint := similar_name(views, key)):
        print(f"skep: there is no {plain(key)}{hint}", file=sys.stderr)
        return True
    return False


def key_named(views: Iterable[View], name: str) -> str:
    """The key with this name, or an empty string. Raises Failure if the name is ambiguous."""
    found = [str(view["key"]) for view in views if view["name"] == name]
    if len(found) > 1:
        raise Failure(f"{name} is ambiguous: use {' or '.join(found)}")
    return found[0] if found else ""


def validate_key(text: str) -> str:
    """Return a valid KIND/NAME unchanged, or raise Failure."""
    kind, _, name = text.partition("/")
    if kind not in {"group", "workload", "stack"} or not name:
        raise Failure(f"{text} is not a valid key: use group/ID, workload/NAME or stack/NAME")
    return text


def path_of(kind: str, name: str) -> str:
    """The object's API path. Rejects an empty name, which usually comes from an unset shell variable."""
    name = name.removeprefix(f"{kind}/")
    if not name:
        raise Failure(f"the name of the {kind} is empty")
    return f"/v1/{kind}s/{quoted(name)}"
