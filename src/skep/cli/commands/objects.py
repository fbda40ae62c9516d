"""The commands that groups, workloads and stacks share. Their docstrings are templates for the help."""

from skep.cli.commands.stacks import name_unmanaged
from skep.cli.connection.api_requests import loss_query, path_of, with_query, with_reason
from skep.cli.connection.client import Client
from skep.cli.reports.changes import report_changes, report_dry_run, report_plans
from skep.cli.responses import ChangeView, DescriptionView, KeyView, PlanView, RevisionView
from skep.cli.terminal.narrow_tables import narrowed
from skep.cli.terminal.output import emit, show, show_whole
from skep.cli.views import tables
from skep.cli.views.describe import description, failure_output, fetch_advice

NO_STACKS = "skep manages no stacks. Run `skep stack deploy -c FILE NAME`, with --adopt if the stack already runs."


def ls(client: Client, kind: str, form: str) -> None:
    """List all {kind}s.

    \b
    Examples:
      skep {kind} {command}
      skep {kind} {command} -o json
    """
    views = client.get(f"/v1/{kind}s?fresh=true", returns=list[KeyView])
    columns = tables.WIDE if form == "wide" else tables.BY_KIND[kind]
    nothing = NO_STACKS if kind == "stack" else f"There are no {kind}s."
    table = tables.keys(views, columns)
    if columns is tables.WORKLOADS and views:
        emit(views, form, lambda: narrowed(table, below=("DETAIL",), spare=("BUILD", "CLUSTER", "OUTDATED")))
    else:
        emit(views, form, lambda: show(table, nothing))
    if kind == "stack" and form not in {"json", "yaml"}:
        name_unmanaged(client)


def describe(client: Client, kind: str, name: str, form: str) -> None:
    """Show the status of a {kind} in detail.

    Shows the state and the conditions. For each member, shows the node, state, restarts, next action and last error.

    \b
    Example:
      skep {kind} {command} {name}
    """
    view = client.get(path_of(kind, name), returns=DescriptionView)
    emit(view, form, lambda: description(view, show_whole, fetch_advice(client, view)) + failure_output(client, view))


def inspect(client: Client, kind: str, name: str, form: str) -> None:
    """Print the stored spec of a {kind}.

    \b
    Examples:
      skep {kind} {command} {name}
      skep {kind} {command} {name} -o yaml > {name}.yaml
    """
    emit(client.get(path_of(kind, name) + "/spec", returns=object), form, list)


def scale(
    client: Client,
    kind: str,
    name: str,
    count: int,
    dry_run: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
    losses: tuple[str, ...] = (),
) -> None:
    """Set the number of {members} in a {kind}.

    The rest of the spec stays the same. Scaling also works while rollouts are paused.

    \b
    Example:
      skep {kind} {command} {name} 3 --wait
    """
    path = path_of(kind, name) + "/scale"
    body = with_reason({"count": count, "acceptLoss": losses}, why, if_generation)
    if dry_run:
        report_dry_run([client.post(f"{path}/plan", body, returns=PlanView)], form)
    else:
        report_changes(client, [client.post(path, body, returns=ChangeView)], wait, timeout_s, form, count=True)


def _plan_or_change(
    client: Client, path: str, dry_run: bool, why: str, wait: bool, timeout_s: float, form: str
) -> None:
    """Post a change that has no body, or with `dry_run` ask for its plan.

    A plan has a route of its own, so a server that lacks it cannot take it for the change.
    """
    if dry_run:
        report_plans([client.post(f"{path}/plan", returns=PlanView)], form)
    else:
        report_changes(client, [client.post(with_query(path, why), returns=ChangeView)], wait, timeout_s, form)


def retry(
    client: Client, kind: str, name: str, dry_run: bool, why: str, wait: bool, timeout_s: float, form: str
) -> None:
    """Retry a failed {kind} now and reset its back-off.

    \b
    Example:
      skep {kind} {command} {name} --wait
    """
    _plan_or_change(client, path_of(kind, name) + "/retry", dry_run, why, wait, timeout_s, form)


def history(client: Client, kind: str, name: str, form: str) -> None:
    """List the revisions of a {kind}.

    Shows the time, changes, reason and author of each revision, newest first.

    \b
    Example:
      skep {kind} {command} {name}
    """
    found = client.get(path_of(kind, name) + "/history", returns=list[RevisionView])
    emit(found, form, lambda: tables.history_lines(tables.history(found)))


def pause(client: Client, kind: str, name: str, dry_run: bool, why: str, form: str) -> None:
    """Pause the rollouts of a {kind}.

    Failed {members} are still replaced, from the previous template, and you can still scale. Other changes wait until
    you resume.

    \b
    Example:
      skep {kind} {command} {name} --why "the new version is slow"
    """
    _plan_or_change(client, path_of(kind, name) + "/pause", dry_run, why, False, 0.0, form)


def resume(
    client: Client, kind: str, name: str, dry_run: bool, why: str, wait: bool, timeout_s: float, form: str
) -> None:
    """Resume the rollouts of a {kind}.

    \b
    Example:
      skep {kind} {command} {name} --wait
    """
    _plan_or_change(client, path_of(kind, name) + "/resume", dry_run, why, wait, timeout_s, form)


def rollback(
    client: Client,
    kind: str,
    name: str,
    to: int | None,
    dry_run: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
    losses: tuple[str, ...] = (),
) -> None:
    """Roll a {kind} back to an earlier revision.

    Applies the earlier spec as a new revision, but keeps the current number of {members}. Without --to, undoes the last
    change that skep has not already rolled back. `skep {kind} history` lists the revisions.

    \b
    Examples:
      skep {kind} {command} {name} --dry-run
      skep {kind} {command} {name} --wait
      skep {kind} {command} {name} --to 3 --why "revision 4 loses orders"
    """
    path = path_of(kind, name) + "/rollback"
    body = with_reason({"to": to, "acceptLoss": losses}, why, if_generation)
    if dry_run:
        report_dry_run([client.post(f"{path}/plan", body, returns=PlanView)], form)
    else:
        report_changes(client, [client.post(path, body, returns=ChangeView)], wait, timeout_s, form)


def free(client: Client, kind: str, name: str, why: str, wait: bool, timeout_s: float, form: str) -> None:
    """Stop managing a {kind} and leave it running.

    The {members} stay as they are. Apply the spec again to manage them again.

    \b
    Example:
      skep {kind} {command} {name}
    """
    change = client.post(with_query(path_of(kind, name) + "/free", why), returns=ChangeView)
    report_changes(client, [change], wait, timeout_s, form)


def delete(
    client: Client,
    kind: str,
    name: str,
    cascade: bool,
    losses: tuple[str, ...],
    dry_run: bool,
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
    switches = ("cascade=true" if cascade else "", "dissolve=true" if dissolve else "", loss_query(losses))
    if dry_run:
        path = with_query(f"{path_of(kind, name)}/delete/plan", "", *switches, condition)
        report_dry_run(client.post(path, {}, returns=list[PlanView]), form)
    else:
        changes = client.delete(with_query(path_of(kind, name), why, *switches, condition), returns=list[ChangeView])
        report_changes(client, changes, wait, timeout_s, form)
