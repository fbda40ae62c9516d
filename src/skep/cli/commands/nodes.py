"""The commands `node ls`, `drain` and `activate`."""

import math
import time
from collections.abc import Sequence
from http import HTTPStatus
from itertools import chain

from skep.cli.connection.api_requests import quoted
from skep.cli.connection.client import Client
from skep.cli.connection.polling import poll
from skep.cli.responses import DrainEffectView, DrainMove, NodeChangeView, NodeListView, NodeView, Problem
from skep.cli.terminal.errors import CommandError, ServerRefusalError
from skep.cli.terminal.output import Table, emit, flush, plain, say, show_whole, tell
from skep.cli.views import tables
from skep.cli.waits.wait import PlainProgress, check_detach
from skep.model import suggest
from skep.model.formats.durations import duration_text

OUTAGE_S_MAX = 60.0
"""Time allowed for a server restart or a leader election while waiting for a drain."""

MEASURE_S = 900.0
"""Time for the plan of --move-data, whose jobs measure each volume and its target."""


def ls(client: Client, cluster: str, form: str) -> None:
    """List the nodes of all Swarms, with their machines.

    Exits 1 if a Swarm is unreachable, after listing the nodes of the others.

    \b
    Examples:
      skep node ls
      skep node ls --cluster production -o wide
    """
    found = client.get(f"/v1/nodes?cluster={quoted(cluster)}", returns=NodeListView)
    nodes = found["nodes"]
    errors = found["errors"]
    nothing = [] if errors else ["There are no Swarm nodes. To list plain Engines, use `skep cluster describe NAME`."]
    table = tables.nodes(nodes, form == "wide")
    emit(nodes, form, lambda: show_whole(table, "MACHINE", "GROUP") if nodes else nothing)
    if errors:
        flush()
        raise CommandError("\n".join(map(plain, errors)))


def drain(
    client: Client,
    name: str,
    cluster: str,
    why: str,
    dry_run: bool,
    force: bool,
    losses: tuple[str, ...],
    move_data: bool,
    repository: str,
    detach: bool,
    wait: bool,
    timeout_s: float,
    form: str,
) -> None:
    """Move all replicas off a node, for maintenance.

    NODE is a node's hostname, ID or address, or a machine's ID or logical ID. Replicas move at the pace of their
    workload's rollouts. A drain that would take a service down or leave a replica without a node needs --force.
    One that would start a service without its data needs --accept-loss.
    A service with a pinned volume waits until the node is active again. With --move-data, its volume moves to
    another node first, and it stops only for the last pass of that copy.

    Waits until the node is empty. After Ctrl-C or a timeout, the drain continues. To cancel it, or to use the node
    again, run `skep activate`.

    \b
    Examples:
      skep drain worker-2 --dry-run
      skep drain worker-2 --why "kernel update"
      skep drain worker-2 --move-data
      skep drain 10.20.0.12 --cluster production --timeout 5m
    """
    check_detach(detach, wait)
    body = {"cluster": cluster, "why": why, "force": force, "acceptLoss": losses, "dryRun": dry_run}
    change = _request_drain(client, name, body, repository, move_data=move_data)
    node = change["node"]
    effects = change["effects"]
    name = plain(node["name"])
    if form == "table":
        _show_plan(change)
    if dry_run:
        emit(change, form, lambda: [("" if effects else f"No replicas run on {name}. ") + "Nothing was changed."])
        _refuse_harm(name, effects, force=force)
    elif detach and node["availability"] == "draining":
        emit(change, form, lambda: [f"Node {name} is draining. To see its progress, run: skep node ls"])
    else:
        state = "already drained" if node["availability"] == "drained" and not change["changed"] else "drained"
        change = {**change, "node": _wait_until_drained(client, node, timeout_s)}
        emit(change, form, lambda: [f"Node {name} is {state}. To use it again, run: skep activate {name}"])
        if change["node"]["detail"] and node["availability"] == "draining":
            flush()
            problem = f"{plain(change['node']['detail'])}: see `skep status`"
            if not force:
                raise CommandError(problem)
            tell(f"skep: {problem}")


def activate(client: Client, name: str, cluster: str, why: str, form: str) -> None:
    """Let a drained or paused node take replicas again.

    Cancels a drain in progress. Global services start on the node again. Other replicas stay where they are until
    their next rollout.

    \b
    Example:
      skep activate worker-2 --why "kernel updated"
    """
    change = client.post(_path(name, "activate"), {"cluster": cluster, "why": why}, returns=NodeChangeView)
    node = change["node"]
    state = "active" if change["changed"] else "already active"
    warning = "" if node["state"] == "ready" else f", but its state is {node['state']}"
    emit(change, form, lambda: [plain(f"Node {node['name']} is {state}{warning}.")])


def _path(name: str, action: str) -> str:
    name = name.removeprefix("node/")
    if not name or "/" in name:
        raise CommandError(f"{name!r} is not a node's hostname, ID or address. List the nodes with `skep node ls`")
    return f"/v1/nodes/{quoted(name)}/{action}"


def _refuse_harm(name: str, effects: Sequence[DrainEffectView], *, force: bool) -> None:
    """Raise CommandError if the server would refuse a drain with these effects."""
    flush()
    lacks_force = not force and any(effect["needsForce"] for effect in effects)
    if losing := [effect["service"] for effect in effects if effect["losesFiles"] and not effect["isUnseen"]]:
        flags = plain(suggest.accept_loss(*losing)) + (" --force" if lacks_force else "")
        raise CommandError(f"draining node {name} would give data up. To accept that, add {flags}")
    if any(effect["isUnseen"] for effect in effects):
        raise CommandError(f"skep could not search node {name} for data outside volumes. Try again")
    if lacks_force:
        flags = "--move-data or --force" if any(effect["pinned"] for effect in effects) else "--force"
        raise CommandError(f"draining node {name} needs {flags}")


def _request_drain(
    client: Client, name: str, body: dict[str, object], repository: str, *, move_data: bool
) -> NodeChangeView:
    """Request the drain or its plan."""
    if repository and not move_data:
        raise CommandError("--to is used only with --move-data")
    if not move_data:
        return client.post(_path(name, "drain"), body, returns=NodeChangeView)
    client.announces_waits = False  # a healthy server needs seconds for each volume
    body = {**body, "moveData": True, "repository": repository}
    return client.post(_path(name, "drain"), body, MEASURE_S, returns=NodeChangeView)


def _show_plan(change: NodeChangeView) -> None:
    """Print the moves of volumes and the effects on services."""
    if moves := change["moves"]:
        notes = (plain(f"{move['volumes'][0]}: {note}") for move in moves for note in move["notes"])
        say(*show_whole(_moves_table(moves), "STOPS"), *notes, "")
    if change["effects"]:
        say(*show_whole(effects_table(change["effects"])), "")
    flush()


def _moves_table(moves: list[DrainMove]) -> Table:
    def outage(move: DrainMove) -> str:
        return f"{', '.join(move['stops'])}, for at most {duration_text(move['stopSeconds'])}" if move["stops"] else "-"

    rows = tuple((", ".join(move["volumes"]), move["target"], move["repository"], outage(move)) for move in moves)
    return Table(("VOLUME", "MOVES TO", "REPOSITORY", "STOPS"), rows)


def effects_table(effects: list[DrainEffectView]) -> Table:
    """A line for each service that a drain affects."""
    rows = tuple(
        (
            effect["service"],
            f"{effect['replicas']} of {effect['running']}",
            effect["effect"] + (" (unsafe)" if effect["needsForce"] or effect["losesFiles"] else ""),
            effect["detail"],
        )
        for effect in effects
    )
    return Table(("SERVICE", "REPLICAS", "EFFECT", "DETAIL"), rows)


def _wait_until_drained(client: Client, node: NodeView, timeout_s: float) -> NodeView:
    """Return the drained node. Raises CommandError if the drain is cancelled or the time runs out."""
    name = plain(node["name"])
    progress = PlainProgress()
    advice = f"The drain continues. To cancel it, run: skep activate {name}"
    deadline_s = time.monotonic() + (timeout_s or math.inf)
    polls = poll(
        client, lambda: _read(client, node), progress.say, advice, outage_s=OUTAGE_S_MAX, deadline_s=deadline_s
    )
    try:
        for current in chain([node], polls):
            if current is None:
                raise CommandError(f"node {name} has left the Swarm")
            state = current["availability"]
            detail = plain(current["detail"])
            if state == "drained":
                return current
            if state != "draining":
                why = f"{detail}. To drain it anyway, use --force" if detail else "see `skep events`"
                raise CommandError(f"node {name} is {state} again: {why}")
            if detail:
                progress.say(detail)
    except KeyboardInterrupt:
        progress.say(advice)
        raise
    raise CommandError(f"node {name} is not drained after {duration_text(timeout_s)}. {advice}")


def _read(client: Client, node: NodeView) -> NodeView | None:
    """Fetch the node again, if its Swarm still has it. A Swarm that does not respond is an outage."""
    found = client.get(f"/v1/nodes?cluster={quoted(node['cluster'])}", returns=NodeListView)
    if found["errors"]:
        problem = Problem(error=found["errors"][0], reason="Unavailable", faults=[], incident="")
        raise ServerRefusalError(HTTPStatus.SERVICE_UNAVAILABLE, problem)
    return next((listed for listed in found["nodes"] if listed["id"] == node["id"]), None)
