"""The commands `status`, `events`, `logs`, `cluster`, `recover`, `version` and `image`."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Sequence
from typing import Any

import skep
from skep.cli import tables
from skep.cli.api_requests import quoted
from skep.cli.client import Client
from skep.cli.output import (
    Failure,
    NoAccess,
    NoServer,
    Refusal,
    Table,
    age,
    emit,
    flush,
    is_utf8,
    moment,
    plain,
    printable_json,
    say,
    show,
    soon,
)
from skep.cli.tables import View
from skep.model.errors import did_you_mean

# --- cluster, recover


def cluster_ls(client: Client, form: str) -> None:
    """List all clusters.

    A cluster is either declared in the settings or formed by a group of managers.

    \b
    Examples:
      skep cluster ls
      skep cluster ls -o json
    """
    views = client.get("/v1/clusters")
    nothing = "There are no clusters: add one with `skep serve --cluster NAME=URL`, or apply a group of managers."
    emit(views, form, lambda: show(clusters(views, _nodes(client)["nodes"]), nothing))


def cluster_describe(client: Client, name: str, form: str) -> None:
    """Show a cluster, its engines and its nodes.

    \b
    Example:
      skep cluster describe production
    """
    views = client.get("/v1/clusters")
    found = [view for view in views if view["name"] == name]
    if not found:
        names = [view["name"] for view in views]
        hint = did_you_mean(name, names) or f"; known: {', '.join(names) or 'none'}"
        raise Failure(f"there is no cluster {name}{hint}")
    cluster = found[0]
    if cluster["kind"] == "swarm":
        listed = _nodes(client, name)
        cluster |= {"nodes": listed["nodes"], "nodesError": "; ".join(listed["errors"])}
    emit(cluster, form, lambda: [*_description(cluster), *_node_lines(cluster)])


def cluster_accept(client: Client, name: str, swarm: str, why: str, form: str) -> None:
    """Run a cluster's workloads and stacks on a new Swarm.

    skep remembers the ID of each Swarm in its settings, and waits if only another one responds. `skep status` then
    prints this command with the new ID. Volumes and secrets do not move to the new Swarm.

    \b
    Example:
      skep cluster accept prod 8x1kq3v0m2ehw7n4c5dzr9tfa
    """
    view = client.post(f"/v1/clusters/{quoted(name)}/accept", {"swarm": swarm, "why": why})
    emit(view, form, lambda: [plain(f"Cluster {name} is now Swarm {swarm}. skep creates its services there.")])


def cluster_export(client: Client, name: str) -> None:
    """Print a Swarm's nodes as groups of hosts.

    Apply the file with --adopt to manage the nodes over SSH. Nothing restarts.

    \b
    Example:
      skep cluster export prod > machines.yaml
      skep apply -f machines.yaml --adopt
    """
    say(*client.get(f"/v1/clusters/{quoted(name)}/export")["text"].splitlines())


def _nodes(client: Client, cluster: str = "") -> View:
    """List the nodes. A refusal, as from an older server, becomes an error in the list."""
    try:
        listed: View = client.get(f"/v1/nodes?cluster={quoted(cluster)}")
    except Refusal as refusal:
        return {"nodes": [], "errors": [f"cannot list the nodes: {refusal}"]}
    return listed


def _node_lines(cluster: View) -> list[str]:
    if "nodes" not in cluster:
        return []
    return ["", plain(cluster["nodesError"])] if cluster["nodesError"] else ["", *show(tables.nodes(cluster["nodes"]))]


RECOVER_S = 120.0
"""Managers without a leader block requests for up to 20 s, and the surviving manager must stop its tasks."""


def recover(client: Client, name: str, manager: str, confirmed: bool, why: str, form: str) -> None:
    """Recover a Swarm that has lost its quorum.

    A Swarm accepts no changes without a majority of its managers, though its containers keep running. If the lost
    managers still have their disks, start them instead: the Swarm then recovers by itself.

    This command makes one surviving manager the only manager. Its group then creates new ones. Without --yes, it only
    shows the plan. It fails if the Swarm still has a quorum.

    \b
    Examples:
      skep recover managers
      skep recover managers --from 10.20.0.11 --yes
    """
    body = {"manager": manager, "confirmed": confirmed, "why": why}
    view = client.post(f"/v1/clusters/{quoted(name)}/recover", body, RECOVER_S)
    emit(view, form, lambda: _recovery(view))


def _recovery(view: View) -> list[str]:
    cluster, manager, group = plain(view["cluster"]), plain(view["manager"]), plain(view["group"])
    if view["recovered"]:
        then = f"{group} creates new managers: skep wait {group}" if group else JOIN_BY_HAND
        return [f"The Swarm {cluster} was recovered from {manager}. {then}"]
    return [
        f"The Swarm {cluster} has lost the majority of its {view['managers']} managers. Recovery from {manager}:",
        f"- {f'{group} creates new managers, one after the other' if group else JOIN_BY_HAND}",
        "- workers, services, networks, secrets and configs stay, and containers on workers keep running",
        f"- containers of services on {manager} are replaced",
        f"- the last changes are lost if {manager} did not receive them",
        "If a lost manager still has its disk, start its machine instead: the Swarm then recovers by itself.",
        f"Nothing was changed. To recover, run: skep recover {cluster} --from {manager} --yes",
    ]


JOIN_BY_HAND = "other managers have to join again: docker swarm leave --force, then docker swarm join"
"""For a Swarm from the settings, which has no group that creates managers."""


def clusters(views: list[View], nodes: list[View]) -> Table:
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


def state_of(view: View) -> str:
    """The worst state among the engines, with a count if their states differ."""
    if view["partitioned"]:
        return "partitioned"
    found = [engine["state"] for engine in view["engines"]]
    for word in ("lost", "silent", "unknown", "answering"):
        if word in found:
            return word if found.count(word) == len(found) else f"{word} {found.count(word)}/{len(found)}"
    return "unknown"


PARTITIONED = "most engines became unreachable at once; assuming a network partition, so no more are declared lost"


def _description(view: View) -> list[str]:
    state = state_of(view)
    pairs = (
        ("Name", view["name"]),
        ("Kind", view["kind"]),
        ("Origin", view["origin"]),
        ("State", f"{state}: {PARTITIONED}" if view["partitioned"] else state),
    )
    table = engines(view)
    return [f"{name + ':':<12}{plain(value)}" for name, value in pairs] + (["", *show(table)] if table.rows else [])


def engines(view: View) -> Table:
    """A line for each engine of a cluster."""
    rows = tuple(
        (
            one["name"],
            one["endpoint"],
            one["kind"],
            one["hostname"],
            one["version"],
            one["apiVersion"],
            one["operatingSystem"],
            one["state"],
            one["error"],
        )
        for one in view["engines"]
    )
    return Table(("ENGINE", "ENDPOINT", "KIND", "HOSTNAME", "VERSION", "API", "SYSTEM", "STATE", "DETAIL"), rows)


# --- events, logs


def events(client: Client, follow: bool, since: tuple[int, float], form: str) -> None:
    """List events, oldest first.

    \b
    Examples:
      skep events --since 10m
      skep events --follow
      skep events --since 120 -o json
    """
    if follow:
        _follow(client, "", since, form)
        return
    found = _read(client, "", since)
    emit(found, form, lambda: show(tables.events(found), "No events found."))


def logs(client: Client, key: str, follow: bool, since: tuple[int, float], form: str) -> None:
    """Show skep's decisions and their reasons.

    Prints one line per event, oldest first. KEY selects one object: group/ID, workload/NAME, stack/NAME,
    cluster/NAME, or a unique name. For the output of containers, use `skep workload logs` or `skep stack logs`.

    \b
    Examples:
      skep logs workload/web
      skep logs web --follow
      skep logs --since 10m
    """
    from skep.cli.resources import event_key, warn_if_misspelt  # noqa: PLC0415

    named = event_key(client, key) if key else ""
    found = [] if follow else _read(client, named, since)
    is_misspelt = not follow and not found and "/" in key and warn_if_misspelt(client, key)
    needs_hint = named.startswith(("workload/", "stack/")) if named else sys.stdout.isatty() and sys.stderr.isatty()
    if form == "table" and needs_hint and not is_misspelt:
        command = "skep " + plain(named or "workload/NAME").replace("/", " logs ", 1)
        sys.stderr.write(f"These are skep's decisions. For the output of containers, run `{command}`.\n")
    if follow:
        _follow(client, named, since, form)
        return
    emit(found, form, lambda: _EventColumns().lines(found))


def _read(client: Client, key: str, since: tuple[int, float]) -> list[dict[str, Any]]:
    number, ago_s = since
    earliest_s = time.time() - ago_s if ago_s else 0.0
    return [one for one in _select(client, key, client.get(_query(key, number))) if one["atSeconds"] >= earliest_s]


def _follow(client: Client, key: str, since: tuple[int, float], form: str) -> None:
    """Print events as they happen, until interrupted."""
    from skep.cli.event_polls import poll_events  # noqa: PLC0415 - only --follow needs it

    columns, (number, ago_s) = _EventColumns(), since
    earliest_s = time.time() - ago_s if ago_s else 0.0
    for polled in poll_events(client, number, lambda after: _query(key, after), lambda all: _select(client, key, all)):
        batch = [found for found in polled if found["atSeconds"] >= earliest_s]
        for found, line in zip(batch, columns.lines(batch), strict=True):
            if form == "json":
                say(printable_json(json.dumps(found, ensure_ascii=False), ascii_only=not is_utf8()))
            elif form == "yaml":
                say("---")
                emit(found, form, list)
            else:
                say(line)
        flush()


def _query(key: str, number: int) -> str:
    return f"/v1/events?since={number}" + (f"&key={quoted(key)}" if key and not key.startswith("stack/") else "")


def _select(client: Client, key: str, found: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """For a stack, keep its own events and those of its present and former services. The server filters other keys."""
    kind, _, name = key.partition("/")
    if kind != "stack":
        return found
    others = {view["key"] for view in client.get("/v1/workloads") if view["stack"] != name}
    services = {one["key"] for one in found if one["key"].startswith(f"workload/{name}_")} - others
    return [one for one in found if one["key"] == key or one["key"] in services]


class _EventColumns:
    """Aligns events. With --follow, a later event can widen a column, which then stays wide."""

    def __init__(self) -> None:
        self._widths = {"key": 24, "reason": len("RevisionFailed")}

    def lines(self, found: list[dict[str, Any]]) -> list[str]:
        for column, width in self._widths.items():
            self._widths[column] = max([width, *(len(one[column]) for one in found)])
        return [self._line(one) for one in found]

    def _line(self, event: dict[str, Any]) -> str:
        padded = (event[column].ljust(width) for column, width in self._widths.items())
        return "  ".join((moment(event["atSeconds"]), *padded, plain(event["message"])))


# --- status, version, image

IMAGE_S = 900.0
"""A node image is built in seconds from the host's own engine; a pull over a slow line takes minutes."""


def status(client: Client, form: str) -> None:
    """Show the status of all groups, stacks and workloads.

    Problems follow the table, sorted by who acts next, each with its cause and its next step.

    With -o wide, also lists all machines. To list the containers of a workload, use `skep workload describe`.

    \b
    Examples:
      skep status
      skep status -o wide
      skep status -o json
    """
    found = client.get("/v1/status?fresh=true")
    emit(found, form, lambda: _status_lines(found, wide=form == "wide"))


def _status_lines(found: View, wide: bool) -> list[str]:
    server = found["server"]
    views = tables.objects(found)
    engine = server["engine"] or "none on this host"
    head = [f"skep {server['version']}, controller {server['controller']}, engine {engine}", ""]
    ready = {view["name"] for view in found["workloads"] if view["converged"]}
    problems = _problem_lines(found.get("problems", ()), ready, wide)  # an older server reports none
    if not views:
        return [*head, "No groups or workloads yet. Create some with `skep apply -f FILE`.", *problems]
    lines = [*head, *show(tables.keys(views, tables.WIDE if wide else tables.STATUS))]
    members = tables.members(found["groups"])
    return [*lines, "", *show(members), *problems] if wide and members.rows else lines + problems


HEADINGS = {"needs-you": "Needs you", "under-way": "Under way", "on-purpose": "On purpose"}

SHOWN = 10
"""Problems under each heading, and services of each problem, unless the output is wide."""


NODE_IS_UP = ("NodeDraining", "NodeDrained", "NodePaused", "NodeRecovering")
"""Problems that affect services without making their replicas unreachable."""


def _problem_lines(problems: Sequence[View], ready: set[str], wide: bool) -> list[str]:
    lines, limit = [], None if wide else SHOWN
    for attention, heading in HEADINGS.items():
        if found := [problem for problem in problems if problem["attention"] == attention]:
            lines += ["", f"{heading}:", *(line for one in found[:limit] for line in _problem(one, ready, limit))]
            if limit and len(found) > limit:
                lines.append(f"  and {len(found) - limit} more: skep status -o wide")
    return lines


def _problem(problem: View, ready: set[str], limit: int | None) -> list[str]:
    """`ready` names the workloads that the table shows as Ready. A Swarm notices a failed machine later than skep."""
    now_s = time.time()
    services = [] if problem["kind"] == "workload" else problem["services"]
    more = f" and {len(services) - limit} more" if limit and len(services) > limit else ""
    if ready.intersection(services) and problem["reason"] not in NODE_IS_UP:
        more += " (READY above still counts the unreachable replicas)"
    is_yours = problem["attention"] != "under-way"
    pairs = (
        ("Detail", problem["error"]),
        ("Affects", ", ".join(services[:limit]) + more),
        ("Next", _step(problem["next"], problem["nextAtSeconds"], now_s)),
        ("Then", _step(problem["then"], problem["thenAtSeconds"], now_s)),
        ("To do", problem["advice"] if is_yours else ""),
        ("Command", problem["command"] if is_yours else ""),
    )
    lasted = age(max(0.0, now_s - problem["sinceSeconds"]))
    title = plain(f"{problem['kind']}/{problem['name']}: {problem['cause']} (for {lasted})")
    return [f"  {title}", *(f"    {name + ':':<9}{plain(value)}" for name, value in pairs if value)]


def _step(text: str, at_s: float, now_s: float) -> str:
    return f"{text} {soon(at_s - now_s, at_s)}" if at_s > now_s else text


def version(client: Client, form: str) -> None:
    """Show the versions of client and server.

    \b
    Example:
      skep version
    """
    try:
        server = client.get("/v1/status")["server"]["version"]
    except NoServer:
        server = ""
    except NoAccess as error:
        error.show()
        server = ""
    rows = (("client", skep.__version__), ("server", server))
    emit(dict(rows), form, lambda: show(Table(("COMPONENT", "VERSION"), rows)))


def image(client: Client, which: str, form: str) -> None:
    """Build the node or example image without a registry.

    The image is built on this host's engine. `node` is the image for machines and contains a Docker Engine. `example`
    is the web server that the examples use.

    \b
    Example:
      skep image node
    """
    made = client.post(f"/v1/images/{which}", timeout_s=IMAGE_S)
    emit(made, form, lambda: show(Table(("IMAGE",), ((made["image"],),))))
