"""The command `maintain`, which starts and follows a *round*: one pass of patches and reboots over a Swarm's hosts.

Its progress goes to stderr.
"""

from collections.abc import Iterator, Mapping
from typing import TypedDict, Unpack

from skep.cli.connection.api_requests import path_of
from skep.cli.connection.client import Client
from skep.cli.connection.only_cluster import named_or_only
from skep.cli.connection.polling import poll
from skep.cli.responses import Round, RoundNode, RoundPlan
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import INDENT, Table, emit, flush, moment, plain, say, show_whole, without_controls
from skep.cli.views.domain_lines import domains_at, lines_of
from skep.cli.waits.wait import PlainProgress, check_detach

PLAN_S = 600.0
"""The timeout of a plan or a start, for which the server logs in to each host."""

UNCHANGED = "Nothing was changed."

_FLAGS = {
    "run": "--run",
    "reboot": "--reboot",
    "nodes": "--node",
    "timeout_s": "--timeout",
    "reboot_timeout_s": "--reboot-timeout",
    "dry_run": "--dry-run",
    "ignore": "--ignore",
    "losses": "--accept-loss",
    "force": "--force",
    "why": "--why",
    "resume": "--resume",
    "cancel": "--cancel",
}
_TAKES = {"resume": {"resume", "ignore", "losses", "force", "why"}, "cancel": {"cancel", "force", "why"}}
"""The options that --resume and --cancel accept."""


class _Options(TypedDict):
    """The values of the flags in `_FLAGS`."""

    run: str | None
    reboot: str | None
    nodes: tuple[str, ...]
    timeout_s: float | None
    reboot_timeout_s: float | None
    dry_run: bool
    ignore: tuple[str, ...]
    losses: tuple[str, ...]
    force: bool
    why: str
    resume: bool
    cancel: bool


def maintain(
    client: Client, name: str | None, detach: bool, wait: bool, form: str, **options: Unpack[_Options]
) -> None:
    """Patch and reboot a Swarm's hosts, one at a time.

    For each node, skep waits for its jobs, drains it, runs the command as root through SSH, reboots the host, activates
    the node and tests its overlay. Managers go first. In the end, skep spreads the replicas again.

    The plan names the domains that will be down. A pinned service stops last, and waits for its node. A single replica
    is down until its replacement has started. Any other outage, and a single manager, needs --force. The round stops
    at the first failure, and then waits for --resume or --cancel.

    Without --run and --reboot, the command shows the last round. It follows a running round, which continues after
    Ctrl-C. Exits 1 if the round stops, or if somebody else cancels it.

    CLUSTER defaults to the only cluster.

    \b
    Examples:
      skep maintain prod --run 'apt-get update && apt-get -y dist-upgrade' --reboot if-required
      skep maintain prod --reboot always --node worker-2 --dry-run
      skep maintain
      skep maintain prod --resume --ignore worker-2
    """
    check_detach(detach, wait)
    action = _action(options)
    path = f"{path_of('cluster', named_or_only(client, name))}/maintenance"
    if action == "start":
        round = _start(client, path, options, form)
    elif action:
        given = _TAKES[action] - {action}
        body = {"acceptLoss" if key == "losses" else key: value for key, value in options.items() if key in given}
        round = client.post(f"{path}/{action}", body, returns=Round)
    else:
        round = client.get(path, returns=Round)
    if round is None:
        return
    if not detach and round["state"] == "running":
        round = _follow(client, path, round)
    emit(round, form, lambda: [*_round_lines(round)])
    flush()
    if round["state"] == "stopped":
        raise CommandError(_stop_text(round))
    if round["state"] == "cancelled" and action != "cancel":
        raise CommandError(plain(f"the round was cancelled {round['cancelledBy']}"))


def _action(options: Mapping[str, object]) -> str:
    """The action that the options ask for: start, resume, cancel, or "" to show the round.

    Raises CommandError for flags that do not fit together.
    """
    given = [key for key in _FLAGS if options[key] is not None and options[key] is not False and options[key] != ()]
    given = [key for key in given if key != "why" or options[key]]
    if action := next((key for key in _TAKES if key in given), ""):
        if others := [_FLAGS[key] for key in given if key not in _TAKES[action]]:
            raise CommandError(f"--{action} cannot be combined with {', '.join(others)}")
        return action
    if options["run"] == "":
        raise CommandError("the command of --run is empty")
    if options["run"] or options["reboot"] not in (None, "never"):
        return "start"
    if given:
        raise CommandError("there is nothing to do on the hosts: add --run COMMAND, or --reboot always or if-required")
    return ""


def _start(client: Client, path: str, options: _Options, form: str) -> Round | None:
    """Show the plan, and return the round unless it is a dry run."""
    fields = {
        key: value for key, value in options.items() if key in ("run", "reboot", "nodes", "ignore", "force", "why")
    }
    fields |= {"timeoutSeconds": options["timeout_s"], "rebootTimeoutSeconds": options["reboot_timeout_s"]}
    fields |= {"acceptLoss": options["losses"]}
    body = {key: value for key, value in fields.items() if value is not None}
    client.announces_waits = False  # a healthy server needs seconds for its logins
    plan = client.post(f"{path}/plan", body, PLAN_S, returns=RoundPlan)
    if options["dry_run"] or plan["obstacles"]:
        emit(plan, form, lambda: [*_plan_lines(plan), UNCHANGED])
        flush()
        if plan["obstacles"]:
            raise CommandError("\n".join(map(plain, [f"cannot maintain {plan['cluster']}:", *plan["obstacles"]])))
        return None
    if form == "table":
        say(*_plan_lines(plan))
        flush()
    return client.post(path, body, PLAN_S, returns=Round)


def _domain_lines(plan: RoundPlan) -> Iterator[str]:
    """Whether each domain answers now, and when it will be down."""
    if not plan.get("urls"):
        return
    yield from (*lines_of(domains_at(plan["urls"])), "")
    rows = tuple(
        (outage["domain"], outage["node"], "down" if outage["isCertain"] else "may be down", outage["detail"])
        for outage in plan["domainOutages"]
    )
    if rows:
        yield from (*show_whole(Table(("DOMAIN", "TURN OF", "EFFECT", "CAUSE"), rows), "CAUSE"), "")
    else:
        yield "No turn stops the service, the database or the only proxy of a domain."
    yield "If a domain's DNS leads to one host alone, the domain is down during that host's turn."
    if len(plan["proxyNodes"]) > 1:
        yield plain(f"To avoid that, use a floating IP for the proxies on {', '.join(plan['proxyNodes'])}.")
    yield ""


def _plan_lines(plan: RoundPlan) -> Iterator[str]:
    yield from _domain_lines(plan)
    rows = tuple(
        (node["name"], node["role"], "skip" if node["state"] == "skipped" else "maintain", node["note"] or "-")
        for node in plan["nodes"]
    )
    yield from (*show_whole(Table(("NODE", "ROLE", "ACTION", "DETAIL"), rows)), "")
    outages = tuple(
        (node["name"], outage["service"] or "the managers", outage["detail"])
        for node in plan["nodes"]
        for outage in node["outages"]
    )
    if outages:
        yield from (*show_whole(Table(("NODE", "OUTAGE", "DETAIL"), outages)), "")
    if plan["warnings"]:
        yield from (*_warnings(plan), "")


def _warnings(view: Round | RoundPlan) -> list[str]:
    return [plain(f"Warning: {warning}") for warning in view["warnings"]]


def _follow(client: Client, path: str, round: Round) -> Round:
    """Return the round once it no longer runs. The server may be on a host that reboots, so it gets that much time."""
    progress = PlainProgress()
    outage_s = round["work"]["rebootTimeoutSeconds"]
    advice = plain(f"The round continues. To follow it, run: skep maintain {round['cluster']}")
    states = poll(
        client,
        lambda: client.get(path, returns=Round),
        progress.say,
        advice,
        outage_s=outage_s,
        explain=lambda: _silence(round),
    )
    try:
        for current in states:
            if current["id"] != round["id"]:
                raise CommandError("the round has ended, and another one has begun. For its result, see `skep events`")
            shown = _news(round)
            round = current
            if round["state"] != "running":
                break
            for text in (*_news(round), _activity(round)):
                if text and text not in shown:
                    progress.say(text)
    except KeyboardInterrupt:
        progress.say(advice)
        raise
    return round


def _silence(round: Round) -> str:
    """The line for an outage of skep or its store that the round's own work explains, or ""."""
    if round["step"] not in ("run", "reboot", "return"):
        return ""
    return plain(f"waiting for skep's servers, which the work on node {_node_name(round)} may interrupt")


def _news(round: Round) -> list[str]:
    """A line for each node that is done or skipped, and the warnings."""
    over = (node for node in round["nodes"] if node["state"] in ("done", "skipped"))
    return [*(plain(f"node {node['name']} is {node['state']}: {node['note']}") for node in over), *_warnings(round)]


def _node_name(round: Round) -> str:
    """The name of the node that the round is working on, or ""."""
    return next((node["name"] for node in round["nodes"] if node["id"] == round["nodeId"]), "")


def _activity(round: Round) -> str:
    """What the round is doing now. The test of an overlay is one long call, so the server sends no message for it."""
    return plain(f"testing the overlay of node {_node_name(round)}" if round["step"] == "test" else round["message"])


def _round_lines(round: Round) -> Iterator[str]:
    def row(node: RoundNode) -> tuple[str, ...]:
        if node["id"] != round["nodeId"]:
            return node["name"], node["role"], node["state"], node["note"] or "-"
        state = "failed" if round["state"] == "stopped" else node["state"]
        return node["name"], node["role"], state, round["error"] or _activity(round) or "-"

    yield from (*show_whole(Table(("NODE", "ROLE", "STATE", "DETAIL"), tuple(map(row, round["nodes"])))), "")
    yield from _warnings(round)
    if round["output"] and round["nodeId"]:
        yield plain(f"Last output of the command on node {_node_name(round)}:")
        yield from (INDENT + without_controls(line).expandtabs() for line in round["output"].splitlines())
        yield ""
    by = f"{round['who']} ({round['why']})" if round["why"] else round["who"]
    done_count = sum(node["state"] == "done" for node in round["nodes"])
    done = f"{done_count} of {len(round['nodes'])} nodes are done"
    moved = f", and {round['moved']} of the replicas moved to spread them again" if round["moved"] else ""
    is_idle = round["state"] == "succeeded" and not done_count
    state = "has ended" if is_idle else _STATES[round["state"]]
    yield plain(f"The round of {moment(round['createdSeconds'])} by {by} {state}: {done}{moved}.")
    if round["state"] == "running":
        yield plain(f"To follow it, run: skep maintain {round['cluster']}")


_STATES = {
    "running": "is running",
    "stopped": "has stopped",
    "succeeded": "has succeeded",
    "cancelled": "was cancelled",
}


_FORCIBLE = ("drain", "test", "settle", "spread")
"""The steps whose failures --force overrides. It never overrules a node that is down, or the quorum."""


def _stop_text(round: Round) -> str:
    """The error for a stopped round, with the commands that continue or end it."""
    command = f"skep maintain {round['cluster']}"
    node = _node_name(round)
    outages = (outage for entry in round["nodes"] if entry["id"] == round["nodeId"] for outage in entry["outages"])
    lasting = [outage["service"] for outage in outages if outage["service"] and not outage.get("isBrief")]
    down = lasting if round["step"] in ("run", "reboot", "return") else []
    lines = [round["error"]]
    if down:
        lines.append(f"The outage of {', '.join(down)} lasts until node {node} is active again.")
    lines.append(f"After you have fixed the cause, run: {command} --resume")
    if round["step"] in _FORCIBLE:
        lines.append(f"To override this check, run: {command} --resume --force")
    lines += [
        f"To go on without {'this' if node else 'a'} node, run: {command} --resume --ignore {node or 'NODE'}",
        f"To end the round, and activate the node that it has drained, run: {command} --cancel",
    ]
    return "\n".join(map(plain, lines))
