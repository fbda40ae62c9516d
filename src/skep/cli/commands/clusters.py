"""The `cluster` commands, and `recover`."""

import click

from skep.cli.connection.api_requests import quoted
from skep.cli.connection.client import Client
from skep.cli.connection.only_cluster import named_or_only
from skep.cli.responses import ClusterView, ExportView, NodeListView, NodeView, RecoveryView
from skep.cli.terminal.errors import CommandError, ServerRefusalError
from skep.cli.terminal.output import Table, emit, plain, print_data, show, show_whole
from skep.cli.views import tables
from skep.cli.views.tables import engines
from skep.installation.selection import site_command
from skep.model.errors import did_you_mean


def cluster_ls(client: Client, form: str) -> None:
    """List all clusters.

    A cluster is either declared in the settings or formed by a group of managers.

    \b
    Examples:
      skep cluster ls
      skep cluster ls -o json
    """
    views = client.get("/v1/clusters", returns=list[ClusterView])
    nothing = "There are no clusters: add one with `skep serve --cluster NAME=URL`, or apply a group of managers."
    emit(views, form, lambda: show_whole(clusters(views, _nodes(client)["nodes"]), "ENDPOINTS") if views else [nothing])


def cluster_describe(client: Client, name: str | None, form: str) -> None:
    """Show a cluster, its engines and its nodes.

    CLUSTER defaults to the only cluster.

    \b
    Example:
      skep cluster describe production
    """
    name = named_or_only(client, name)
    views = client.get("/v1/clusters", returns=list[ClusterView])
    found = [view for view in views if name in (view["name"], *view.get("secondNames", ()))]
    if not found:
        names = [view["name"] for view in views]
        hint = did_you_mean(name, names) or f"; known: {', '.join(names) or 'none'}"
        raise CommandError(f"there is no cluster {name}{hint}")
    cluster = found[0]
    if cluster["kind"] != "swarm":
        emit(cluster, form, lambda: _description(cluster))
        return
    listed = _nodes(client, name)
    error = "; ".join(listed["errors"])
    node_lines = [plain(error)] if error else show(tables.nodes(listed["nodes"]))
    described = {**cluster, "nodes": listed["nodes"], "nodesError": error}
    emit(described, form, lambda: [*_description(cluster), "", *node_lines])


def cluster_accept(client: Client, name: str, swarm: str, why: str, form: str) -> None:
    """Run a cluster's workloads and stacks on a new Swarm.

    skep remembers the ID of each Swarm in its settings, and waits if only another one responds. `skep status` then
    prints this command with the new ID. Volumes and secrets do not move to the new Swarm.

    If the engines have left their Swarm on purpose, the ID `none` makes them a cluster of plain Engines.

    \b
    Example:
      skep cluster accept prod 8x1kq3v0m2ehw7n4c5dzr9tfa
    """
    view = client.post(f"/v1/clusters/{quoted(name)}/accept", {"swarm": swarm, "why": why}, returns=ClusterView)
    result = f"Cluster {name} is now Swarm {swarm}. skep creates its services there."
    if view["kind"] != "swarm":
        result = f"Cluster {name} is no longer a Swarm. Delete its stacks and workloads, and apply them again."
    emit(view, form, lambda: [plain(result)])


def cluster_export(client: Client, name: str | None) -> None:
    """Print a Swarm's nodes as groups of hosts.

    Apply the file with --adopt to manage the nodes over SSH. Nothing restarts. CLUSTER defaults to the only cluster.

    \b
    Example:
      skep cluster export prod > machines.yaml
      skep apply -f machines.yaml --adopt
    """
    exported = client.get(f"/v1/clusters/{quoted(named_or_only(client, name))}/export", returns=ExportView)
    print_data(*exported["text"].splitlines())


def _nodes(client: Client, cluster: str = "") -> NodeListView:
    """List the nodes. A refusal becomes an error in the list."""
    try:
        return client.get(f"/v1/nodes?cluster={quoted(cluster)}", returns=NodeListView)
    except ServerRefusalError as refusal:
        return {"nodes": [], "errors": [f"cannot list the nodes: {refusal}"]}


RECOVER_S = 120.0
"""The timeout of a recovery.

Managers without a leader block requests for up to 20 s, and the surviving manager must stop its tasks.
"""


def recover(
    client: Client, name: str | None, manager: str, dry_run: bool, confirmed: bool, why: str, form: str
) -> None:
    """Recover a Swarm that has lost its quorum.

    A Swarm accepts no changes without a majority of its managers, though its containers keep running. If the lost
    managers still have their disks, start them instead: the Swarm then recovers by itself.

    This command makes one surviving manager the only manager. Its group then replaces the lost managers that it
    created, or waits for your own hosts. Without --yes, it only shows the plan. It fails if the Swarm still has a
    quorum.

    In an installation's folder, CLUSTER is optional, and the command needs no server.

    \b
    Examples:
      skep recover --from 10.20.0.11 --yes
      skep recover managers
      skep recover managers --from 10.20.0.11 --yes
    """
    confirmed = confirmed and not dry_run
    if client.installation and name in (None, client.installation):
        from skep.cli.install.recovery import recover_installation  # noqa: PLC0415 - asyncio and the hosts' scripts

        recover_installation(manager, why, form, confirmed=confirmed)
        return
    if name is None:
        raise click.UsageError(
            "Missing argument 'CLUSTER'. Name it, or run `skep recover` in an installation's folder."
        )
    body = {"manager": manager, "confirmed": confirmed, "why": why}
    view = client.post(f"/v1/clusters/{quoted(name)}/recover", body, RECOVER_S, returns=RecoveryView)
    emit(view, form, lambda: _recovery(view))


def _recovery(view: RecoveryView) -> list[str]:
    cluster = plain(view["cluster"])
    manager = plain(view["manager"])
    group = plain(view["group"])
    if view["recovered"]:
        then = f"{group} {REFILLS}: " + site_command(f"skep wait {group}") if group else JOIN_BY_HAND
        return [f"The Swarm {cluster} was recovered from {manager}. {then}"]
    return [
        f"The Swarm {cluster} has lost the majority of its {view['managers']} managers. Recovery from {manager}:",
        f"- {f'{group} {REFILLS}' if group else JOIN_BY_HAND}",
        "- workers, services, networks, secrets and configs stay, and containers on workers keep running",
        f"- containers of services on {manager} are replaced",
        f"- the last changes are lost if {manager} did not receive them",
        "- a --data-path-addr or --listen-addr is lost: to keep it, use docker swarm init --force-new-cluster instead",
        "- with autolock, the recovery fails and stops the manager, until you restart Docker and unlock it",
        "If a lost manager still has its disk, start its machine instead: the Swarm then recovers by itself.",
        f"Nothing was changed. To recover, run: skep recover {cluster} --from {manager} --yes",
    ]


REFILLS = "replaces the lost managers that it created, or waits for your own hosts"
JOIN_BY_HAND = "other managers have to join again: docker swarm leave --force, then docker swarm join"
"""For a Swarm from the settings, which has no group that creates managers."""


def clusters(views: list[ClusterView], nodes: list[NodeView]) -> Table:
    """A line for each cluster."""
    rows = tuple(
        (
            view["name"],
            view["kind"],
            ",".join(engine["endpoint"] for engine in view["engines"]),
            state_of(view),
            _node_count([node["availability"] for node in nodes if node["cluster"] == view["name"]]),
            ",".join(dict.fromkeys(engine["version"] for engine in view["engines"] if engine["version"])),
        )
        for view in views
    )
    return Table(("NAME", "KIND", "ENDPOINTS", "STATE", "NODES", "VERSION"), rows)


def _node_count(availabilities: list[str]) -> str:
    """Format as `3` or `3 (1 drained)`."""
    others = ", ".join(f"{availabilities.count(word)} {word}" for word in sorted(set(availabilities) - {"active"}))
    return f"{len(availabilities)} ({others})" if others else str(len(availabilities) or "")


def state_of(view: ClusterView) -> str:
    """The worst state among the engines, with a count if their states differ."""
    if view["partitioned"]:
        return "partitioned"
    found = [engine["state"] for engine in view["engines"]]
    for word in ("lost", "silent", "unknown", "answering"):
        if word in found:
            return word if found.count(word) == len(found) else f"{word} {found.count(word)}/{len(found)}"
    return "unknown"


PARTITIONED = "most engines became unreachable at once; assuming a network partition, so no more are declared lost"


def _description(view: ClusterView) -> list[str]:
    state = state_of(view)
    pairs = (
        ("Name", view["name"]),
        ("Kind", view["kind"]),
        ("Origin", view["origin"]),
        ("State", f"{state}: {PARTITIONED}" if view["partitioned"] else state),
    )
    table = engines(view)
    return [f"{name + ':':<12}{plain(value)}" for name, value in pairs] + (["", *show(table)] if table.rows else [])
