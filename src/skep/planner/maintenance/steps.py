"""Decides the next state of a round of maintenance from what has just been observed.

Each node passes CHECK, DRAIN, RUN, REBOOT, RETURN, ACTIVATE, TEST and SETTLE. After the last node, SPREAD and
MOVE alternate until the replicas are spread. `_STEPS` has the function of each step, and `advance` calls it. It
returns the next state to store, or a `Wait`, which may ask for an `Act`.

A step never assumes that an act has happened. It asks for the act until the facts show its result, so a round
continues from the store after any crash.
"""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto

from skep.model.docker.engine import EngineInfo, Node
from skep.model.doctor.doctor import Check, CheckResult, Finding
from skep.model.domains.urls import UrlState, UrlView
from skep.model.formats.durations import duration_text
from skep.model.hosts.hosts import CommandState, HostBoot, HostCommand
from skep.model.maintenance import (
    Move,
    NodeOutage,
    NodeProgress,
    PublishedPort,
    Round,
    RoundNode,
    RoundState,
    RoundStep,
    StoredRound,
    Turn,
    Visit,
)
from skep.model.swarm.nodes import drain_of, is_maintained, serves
from skep.model.swarm.service_drain import excluded_nodes
from skep.planner.explain.object_problems import listing
from skep.planner.maintenance import checks, domains, published_ports, spreading
from skep.planner.maintenance.blocks import RECOVERY_S
from skep.planner.maintenance.checks import rank_of
from skep.planner.maintenance.plans import IGNORED, Predict
from skep.planner.volumes.sites import SwarmData

STEADY_S = 3.0
"""A good state counts once it has lasted this long. A release that waits for its turn looks every 2 s."""

MONITOR_S = 5.0
"""How long a moved replica must run, as in a drain."""

MISSING_S = 30.0
"""A node has left once it is missing for this long. Right after an election, a list of the nodes may lack one."""

GRACE_S = 120.0
"""The usual limit of a wait. Elections, restarts of Docker and brief network faults are over by then."""

REPLICAS_S = 600.0
"""The time for replicas to start, which is the default progress deadline."""

PORTS_S = 300.0
"""The time for a port or URL to answer again. Without a health check, a task runs before its program listens."""

TURN_S = 3600.0
"""The longest wait for jobs, transfers, releases and other drains. A drain has shorter limits of its own."""


class Act(Enum):
    """A change outside the store. Each can be repeated."""

    DRAIN = auto()
    START = auto()
    REBOOT = auto()
    ACTIVATE = auto()
    MOVE = auto()
    END_MOVE = auto()


@dataclass(frozen=True, slots=True)
class Wait:
    """A decision to stay in the present state, and to perform `act` meanwhile, if any.

    If the round still waits after `limit_s`, its next state is `then`. Without `then`, it stops.
    """

    why: str
    limit_s: float
    act: Act | None = None
    then: StoredRound | None = None


@dataclass(frozen=True, slots=True)
class RoundFacts:
    """An observation. A field is None if the step does not need it, or if reading it has failed with `error`.

    swarm: has the tasks that should run. `tasks_here` counts all that are alive on the round's node.
    busy, releasing: the drains or rollouts of groups, and the releases, that have their turn.
    transfers: describes the transfer that needs a node, by the node's ID.
    trouble: the progress or failure of the node's drain, or the failure of a move.
    ports: those of `ports_to_try`, with their replies.
    urls: those of the cluster, just probed.
    """

    now_s: float
    error: str = ""
    swarm: SwarmData | None = None
    predict: Predict = lambda node, swarm: ()
    tasks_here: int = 0
    busy: str = ""
    releasing: str = ""
    transfers: Mapping[str, str] = field(default_factory=dict)
    trouble: str = ""
    endpoint: str = ""
    boot: HostBoot | None = None
    command: HostCommand | None = None
    engine: EngineInfo | None = None
    network: Finding | None = None
    ports: Sequence[PublishedPort] | None = None
    urls: Sequence[UrlView] | None = None


Next = StoredRound | Wait


class WaitTimer:
    """Measures how long a round has waited in one state.

    There is a timer for each limit. A wait resets those of shorter limits only, so a flapping state still meets its
    longest limit.
    """

    def __init__(self) -> None:
        self._since_s: dict[float, float] = {}

    def outcome(self, stored: StoredRound, wait: Wait, facts: RoundFacts, monotonic_s: float) -> Next:
        """The wait itself, or the state that follows once it has lasted for its limit."""
        self._since_s = {limit_s: at_s for limit_s, at_s in self._since_s.items() if limit_s >= wait.limit_s}
        if monotonic_s - self._since_s.setdefault(wait.limit_s, monotonic_s) < wait.limit_s:
            return wait
        return wait.then or stopped(stored, f"{wait.why}, for {duration_text(wait.limit_s)}", facts.now_s)


def advance(stored: StoredRound, facts: RoundFacts) -> Next:
    """The next state of a running round, or what it waits for."""
    round = stored.round
    if round.node_id and facts.swarm and facts.swarm.node(round.node_id) is None:
        return _skip_missing(_end_turn(stored, NodeProgress.SKIPPED), round.node_id)
    return _STEPS[round.step](stored, facts)


def turn_of(round: Round) -> Turn | None:
    """The round's claim on the cluster, for which other work waits; None if it has none.

    Between two nodes, and once it has stopped, a round delays nothing.
    """
    if round.state is not RoundState.RUNNING or round.step in (RoundStep.CHECK, RoundStep.SPREAD):
        return None
    work = f"node {round.node.name} is being maintained" if round.node else "replicas are being spread again"
    return Turn(f"{work} (see `skep maintain {round.cluster}`)", round.node_id, round.step is RoundStep.DRAIN)


def expected_silence(round: Round) -> str:
    """Say what the round waits for if its own work explains errors of the host, the managers or the store, or "".

    The store may be in the Swarm, whose managers hold an election when their leader goes down.
    """
    node = round.node
    if node is None or round.state is not RoundState.RUNNING:
        return ""
    if round.step in (RoundStep.REBOOT, RoundStep.RETURN):
        return f"waiting for node {node.name} to return"
    if round.step is RoundStep.RUN and node.role != "worker":
        return f"running the command on node {node.name}"
    return ""


def command_id(round: Round, attempt: int) -> str:
    """The ID of an attempt at the command. A host runs the command once for each ID."""
    return f"{round.id}-{round.node_id}-{attempt}"


def ports_to_try(stored: StoredRound, swarm: SwarmData) -> list[PublishedPort]:
    """The published ports whose replies the present step needs."""
    round = stored.round
    visit = stored.visit
    if visit.has_tried_ports or round.cancelled_by:
        return []
    if round.step is RoundStep.DRAIN and not visit.endpoint:
        return published_ports.before_turn(swarm, round.node_id, stored.ports)
    if round.step in (RoundStep.SETTLE, RoundStep.SPREAD) and not (
        visit.is_forced or _short_of_replicas(stored, swarm)
    ):
        return published_ports.after_turn(swarm, round.ignored, stored.ports)
    return []


def needs_urls(stored: StoredRound, swarm: SwarmData) -> bool:
    """Whether the present step needs the URLs to be probed.

    URLs are probed before a drain, and once the node is active again: it may hold their proxy or database.
    """
    round = stored.round
    visit = stored.visit
    if round.step is RoundStep.DRAIN:
        return not visit.endpoint
    is_awaited = round.step in (RoundStep.SETTLE, RoundStep.SPREAD) and bool(stored.urls or stored.routes)
    return is_awaited and not (
        visit.has_tried_ports or visit.is_forced or round.cancelled_by or _short_of_replicas(stored, swarm)
    )


# --- Changes of the state


def _with_round(stored: StoredRound, **fields: object) -> StoredRound:
    """Change fields of the round."""
    return replace(stored, round=replace(stored.round, **fields))  # type: ignore[arg-type]


def _with_visit(stored: StoredRound, **fields: object) -> StoredRound:
    """Change fields of the visit, which is the progress on the present node."""
    return replace(stored, visit=replace(stored.visit, **fields))  # type: ignore[arg-type]


def _at_step(stored: StoredRound, step: RoundStep) -> StoredRound:
    """Go to another step.

    A user's force is spent on one obstacle. The checks and the drain of a node count as one.
    """
    is_forced = stored.visit.is_forced and step is RoundStep.DRAIN
    return _with_visit(_with_round(stored, step=step), is_forced=is_forced, has_tried_ports=False)


def _warned(stored: StoredRound, warning: str) -> StoredRound:
    return _with_round(stored, warnings=tuple(dict.fromkeys(filter(None, (*stored.round.warnings, warning)))))


def _marked(stored: StoredRound, id: str, state: NodeProgress, note: str = "") -> StoredRound:
    """Set the state and the note of one node."""
    nodes = (replace(node, state=state, note=note) if node.id == id else node for node in stored.round.nodes)
    return _with_round(stored, nodes=tuple(nodes))


def _end_turn(stored: StoredRound, state: NodeProgress, note: str = "") -> StoredRound:
    """End the present node's turn in this state, and go on to choose the next node."""
    marked = _marked(stored, stored.round.node_id, state, note)
    return replace(_with_round(marked, step=RoundStep.CHECK, node_id="", output=""), visit=Visit())


def _recovering(stored: StoredRound, now_s: float) -> StoredRound:
    """Give the clients of the node's services RECOVERY_S from now to stay up."""
    if not stored.visit.clients:
        return stored
    earlier = stored.recovering if now_s < stored.recovered_s else ()
    recovering = tuple(sorted({*earlier, *stored.visit.clients}))
    return replace(stored, recovering=recovering, recovered_s=now_s + RECOVERY_S)


def stopped(stored: StoredRound, error: str, now_s: float) -> StoredRound:
    """The round after a failure, which waits for a user.

    A failure during a cancellation stops the round too, and the user decides anew.
    """
    return _with_round(stored, state=RoundState.STOPPED, error=error, cancelled_by="", ended_s=now_s)


def ended(stored: StoredRound, now_s: float) -> StoredRound:
    """The round after its last step."""
    state = RoundState.CANCELLED if stored.round.cancelled_by else RoundState.SUCCEEDED
    return _with_round(stored, state=state, node_id="", ended_s=now_s)


def resumed(stored: StoredRound, ignored: Collection[str], losses: Collection[str] = (), *, force: bool) -> StoredRound:
    """The round after `--resume`.

    A round that has been stopped checks the Swarm and drains its node again, before it touches the host.
    """
    round = stored.round
    after = _with_round(stored, ignored=tuple(sorted({*round.ignored, *ignored})))
    after = _with_round(after, losses=tuple(sorted({*round.losses, *losses})))
    if round.state is RoundState.STOPPED:
        after = _with_round(after, state=RoundState.RUNNING, error="", ended_s=0.0, window_end_s=0.0)
        if round.node_id in ignored:
            return _with_visit(_at_step(after, RoundStep.ACTIVATE), is_given_up=True)
        if round.step in (RoundStep.DRAIN, RoundStep.RUN, RoundStep.REBOOT, RoundStep.RETURN):
            after = _with_visit(_with_round(after, step=RoundStep.CHECK), is_queued=False)
    return _with_visit(after, is_forced=force)


def cancelled(stored: StoredRound, by: str, *, force: bool) -> StoredRound:
    """The round after `--cancel`.

    A round first lets its command or reboot end, so that no replica starts on a host that is going down.
    """
    round = stored.round
    is_idle = round.state is RoundState.STOPPED and not (round.step is RoundStep.RUN and stored.visit.awaits_command)
    after = _with_round(stored, state=RoundState.RUNNING, cancelled_by=round.cancelled_by or by, error="", ended_s=0.0)
    if round.node_id and (force or is_idle or round.step in (RoundStep.CHECK, RoundStep.DRAIN)):
        return _with_visit(_at_step(after, RoundStep.ACTIVATE), is_given_up=True)
    return after


# --- Choosing a node


def _check(stored: StoredRound, facts: RoundFacts) -> Next:
    """Step CHECK: skip the nodes that must not be taken, and choose the next one."""
    round = stored.round
    pending = [round.node] if round.node else [node for node in round.nodes if node.state is NodeProgress.PENDING]
    if round.cancelled_by:
        return ended(stored, facts.now_s)
    if not pending:
        return _at_step(stored, RoundStep.SPREAD)
    for node in pending:
        if why := _why_skipped(round, node, facts):
            return _skipped(stored, node.id, why)
    return _await_turn(stored, facts, facts.swarm, pending) if facts.swarm else _await_facts(facts)


def _await_turn(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, pending: Sequence[RoundNode]) -> Next:
    """Wait until all nodes are up and no other work has its turn. Then choose a node."""
    round = stored.round
    if gone := next((one for one in pending if swarm.node(one.id) is None), None):
        return _skip_missing(stored, gone.id)
    if down := checks.down_fault(swarm.nodes, round.ignored):
        return Wait(down, GRACE_S)
    ids = [one.id for one in pending]
    nodes = sorted((one for one in swarm.nodes if one.id in ids), key=lambda one: (rank_of(one), ids.index(one.id)))
    # A release that needs a node which is already drained would wait for the round.
    may_pass = stored.visit.is_forced or (round.node and nodes[0].availability == "drain")
    releasing = "" if may_pass else facts.releasing
    if busy := facts.busy or releasing:
        return Wait(f"waiting for its turn: {busy}", _turn_s(round))
    return _choose(stored, facts, swarm, nodes)


def _turn_s(round: Round) -> float:
    """The longest wait for the round's turn.

    A scheduled round waits until its window closes, and then skips the rest. A stop would block the next one.
    """
    return math.inf if round.window_end_s and not round.node_id else TURN_S


def _why_skipped(round: Round, planned: RoundNode, facts: RoundFacts) -> str:
    if planned.id in round.ignored:
        return IGNORED
    if not round.node_id and 0 < round.window_end_s <= facts.now_s:
        return "the window had closed"
    node = facts.swarm.node(planned.id) if facts.swarm else None
    return checks.PAUSED if node and checks.is_paused(node) else ""


def _skipped(stored: StoredRound, id: str, why: str) -> StoredRound:
    """Skip a node. If its turn has begun, it is activated first."""
    if id == stored.round.node_id:
        return _with_visit(_at_step(_marked(stored, id, NodeProgress.BEGUN, why), RoundStep.ACTIVATE), is_given_up=True)
    return _marked(stored, id, NodeProgress.SKIPPED, why)


def _choose(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, nodes: Sequence[Node]) -> Next:
    """Begin with the first of the `nodes` that no job or transfer needs.

    A node that is busy lets the others go first: those of its role at once, and the rest after a while.
    """
    visit = stored.visit
    allowed = nodes if visit.is_impatient else [other for other in nodes if rank_of(other) == rank_of(nodes[0])]
    if node := next((other for other in allowed if not _work_on(other, stored, facts, swarm)), None):
        return _begin(stored, facts, swarm, node)
    why = f"waiting for {_work_on(nodes[0], stored, facts, swarm)}, which needs node {nodes[0].name}"
    if visit.is_impatient:
        return Wait(why, _turn_s(stored.round))
    return Wait(why, REPLICAS_S, then=_with_visit(stored, is_impatient=True))


def _work_on(node: Node, stored: StoredRound, facts: RoundFacts, swarm: SwarmData) -> str:
    """Name the transfer or the jobs that need the node, or return "".

    Short runs may follow each other for ever. A drain keeps new ones away, so they are left to it after a while.
    """
    if stored.visit.is_forced:
        return ""
    until_s = facts.now_s - REPLICAS_S if stored.visit.is_impatient else math.inf
    down = _harmed(node, facts, swarm) if any(task.run for task in swarm.tasks) else ()
    jobs = checks.jobs_on(node, swarm, until_s, down)
    return facts.transfers.get(node.id) or (f"job {listing(jobs)}" if jobs else "")


def _harmed(node: Node, facts: RoundFacts, swarm: SwarmData) -> set[str]:
    """The services that would have an outage without the node."""
    return {outage.service for outage in checks.outages_of(node, swarm, facts.predict(node, swarm)) if outage.service}


def _begin(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, node: Node) -> Next:
    """Check the quorum and the outages, and go on to the drain once that check has held for STEADY_S."""
    visit = stored.visit
    if fault := checks.quorum_fault(node, swarm.nodes):
        return Wait(fault, GRACE_S)
    outages = checks.outages_of(node, swarm, facts.predict(node, swarm))
    if not visit.is_forced and (wait := _unaccepted(stored, node, outages, facts.now_s)):
        return wait
    here = {task.service_id for task in swarm.tasks if task.node_id == node.id and task.runs}
    accepted = sorted({one.service for one in outages if one.service}.union(visit.accepted))
    brief = sorted({one.service for one in outages if one.is_brief}.union(visit.brief))
    clients = checks.sound_clients(swarm, accepted)
    watched = sorted(here.difference(checks.short_services(swarm)).union(visit.watched, clients))
    begun = _with_round(_marked(stored, node.id, NodeProgress.BEGUN), node_id=node.id)
    version = visit.version or node.engine_version
    begun = _with_visit(begun, endpoint="", version=version, watched=tuple(watched), accepted=tuple(accepted))
    begun = _with_visit(begun, brief=tuple(brief), clients=tuple(sorted({*clients.values(), *visit.clients})))
    dependants = tuple(sorted(checks.dependants(node, swarm, accepted)))
    begun = _with_visit(begun, may_halt_swarm=bool(checks.no_spare(node, swarm.nodes)), dependants=dependants)
    return Wait(f"checking the Swarm before node {node.name}", STEADY_S, then=_at_step(begun, RoundStep.DRAIN))


def _unaccepted(stored: StoredRound, node: Node, outages: Sequence[NodeOutage], now_s: float) -> Wait | None:
    """The wait for outages that the user has not accepted; None if there are none.

    An outage that the plan did not have may pass: a replica may be about to start.
    """
    round = stored.round
    if round.group and (note := checks.skip_reason(outages, are_allowed=round.force)):
        why = f"node {node.name} would cause an outage: {'; '.join(map(str, outages))}"
        return Wait(why, GRACE_S, then=_skipped(stored, node.id, note))
    if losses := checks.losses_of(outages, "To give the data up, resume with"):
        why = f"node {node.name}: {'; '.join(str(outage) for outage in outages if outage.loses_files)}"
        return Wait(why, REPLICAS_S, then=stopped(stored, f"node {node.name}: {losses}", now_s))
    harm = "; ".join(str(outage) for outage in outages if outage.needs_force and not round.force)
    return _needs_force(stored, node, harm, REPLICAS_S, now_s) if harm else None


def _needs_force(stored: StoredRound, node: Node, harm: str, limit_s: float, now_s: float) -> Wait:
    why = f"node {node.name} would cause an outage: {harm}"
    return Wait(why, limit_s, then=stopped(stored, f"{why}. To accept it, resume with --force", now_s))


def _missing(name: str, then: StoredRound) -> Wait:
    return Wait(f"the Swarm does not list node {name}", MISSING_S, then=then)


def _skip_missing(stored: StoredRound, id: str) -> Wait:
    nodes = stored.round.nodes
    node = next(other for other in nodes if other.id == id)
    gone = replace(node, state=NodeProgress.SKIPPED, note="it has left the Swarm", has_left=True)
    return _missing(node.name, _with_round(stored, nodes=tuple(gone if other is node else other for other in nodes)))


def _await_facts(facts: RoundFacts, limit_s: float = GRACE_S) -> Wait:
    """The wait for facts that could not be read."""
    return Wait(f"waiting for a response: {facts.error}", limit_s)


# --- The steps of a node


def _node(stored: StoredRound, facts: RoundFacts) -> Node | None:
    return facts.swarm.node(stored.round.node_id) if facts.swarm else None


def _name(stored: StoredRound) -> str:
    return stored.round.node.name if stored.round.node else ""


def _drain(stored: StoredRound, facts: RoundFacts) -> Next:
    """Step DRAIN: note the state before the turn, drain the node, and wait for its replicas to run elsewhere."""
    visit = stored.visit
    node = _node(stored, facts)
    if facts.swarm is None or node is None or not (visit.endpoint or facts.boot):
        return _await_facts(facts)
    if not visit.endpoint:
        return _prepare(stored, facts)
    drain = drain_of(node)
    if drain is None and node.availability != "drain":
        return _request_drain(stored, facts, facts.swarm, node)
    if not visit.is_queued:
        return _with_visit(stored, is_queued=True)
    if drain and not drain.done:
        detail = f": {facts.trouble}" if facts.trouble else ""
        return Wait(f"draining node {node.name}{detail}", TURN_S)
    return _await_replacements(stored, facts, facts.swarm, node)


def _prepare(stored: StoredRound, facts: RoundFacts) -> Next:
    """Note the host's login, the replies of its ports, the working routes, and the URLs that answer.

    A URL also counts if it has answered until a backup.
    """
    if facts.ports is None or facts.urls is None:
        return _await_facts(facts)
    up = (
        url for url in facts.urls if url.state is UrlState.ANSWERING or (url.state is UrlState.HALTED and url.confirmed)
    )
    urls = tuple(sorted({*stored.urls, *(url.service for url in up)}))
    routes = tuple(sorted(domains.working_routes(facts.urls).union(stored.routes)))
    noted = replace(stored, ports=(*stored.ports, *facts.ports), urls=urls, routes=routes)
    noted = _with_visit(noted, endpoint=facts.endpoint)
    if not facts.ports or any(port.reply.rank for port in noted.ports if port.node_id == stored.round.node_id):
        return noted
    return _warned(noted, f"skep reaches no published port of node {_name(stored)} from outside, so it tests none")


def _await_answers(stored: StoredRound, facts: RoundFacts, swarm: SwarmData) -> Next | None:
    """Wait until the ports and URLs answer as before; None if nothing is left to test."""
    if not (ports_to_try(stored, swarm) or needs_urls(stored, swarm)):
        return None
    if facts.ports is None:
        return _await_facts(facts)
    if fault := published_ports.fault(swarm, stored.ports, facts.ports):
        error = f"{fault}. Check the host's firewall, and run `skep doctor {stored.round.cluster}`"
        return Wait(fault, PORTS_S, then=stopped(stored, error, facts.now_s))
    return _await_urls(stored, facts, swarm) or _with_visit(stored, has_tried_ports=True)


def _await_urls(stored: StoredRound, facts: RoundFacts, swarm: SwarmData) -> Wait | None:
    """The wait for URLs and routes that no longer answer, or None. A stopped or removed URL is not awaited."""
    if facts.urls is None:
        return _await_facts(facts) if stored.urls or stored.routes else None
    awaited = [url for url in facts.urls if url.service in stored.urls]
    if lost := [f"{url.url} ({url.detail})" for url in awaited if url.state in (UrlState.FAILING, UrlState.UNKNOWN)]:
        return Wait(f"{listing(lost)} no longer {'answer' if len(lost) > 1 else 'answers'}", PORTS_S)
    if fault := domains.route_fault(stored.routes, facts.urls, swarm, stored.round.ignored):
        return Wait(fault, PORTS_S)
    if halted := [url.url for url in awaited if url.state is UrlState.HALTED]:
        return Wait(f"waiting for the backup, restore or move that has stopped {listing(halted)}", TURN_S)
    return None


def _await_replacements(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, node: Node) -> Next:
    """Wait until the node is empty and its replicas run elsewhere. A drain also ends when its time is up.

    The clients of a stopped database are not awaited: they may be unable to start until the node is back.
    """
    visit = stored.visit
    if facts.tasks_here:
        return Wait(f"containers are still running on node {node.name}", REPLICAS_S)
    short = [name for name in _short_of_replicas(stored, swarm) if name not in (*visit.accepted, *visit.clients)]
    if short and not visit.is_forced:
        return Wait(f"{listing(short)} lacks replicas that were on node {node.name}", REPLICAS_S)
    return _at_step(stored, RoundStep.RUN)


def _request_drain(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, node: Node) -> Next:
    """Ask for the drain. If new work or a new outage has appeared since the check, check again."""
    if stored.visit.is_queued:
        why = facts.trouble or "somebody has ended its drain"
        return stopped(stored, f"node {node.name} was not drained: {why}", facts.now_s)
    outages = [outage for outage in checks.outages_of(node, swarm, facts.predict(node, swarm)) if outage.service]
    is_accepted = stored.visit.is_forced or all(outage.service in stored.visit.accepted for outage in outages)
    is_new = _work_on(node, stored, facts, swarm) or not is_accepted or any(one.loses_files for one in outages)
    if is_new or checks.is_paused(node):
        return _with_round(stored, step=RoundStep.CHECK)
    if stored.visit.dependants and not stored.visit.has_awaited_runs:
        return Wait(f"draining node {node.name}", STEADY_S, then=_with_visit(stored, has_awaited_runs=True))
    return Wait(f"draining node {node.name}", GRACE_S, Act.DRAIN)


def _short_of_replicas(stored: StoredRound, swarm: SwarmData) -> list[str]:
    """The names of the watched services that lack replicas."""
    return sorted(name for id, name in checks.short_services(swarm).items() if id in stored.visit.watched)


def _unsafe(stored: StoredRound, facts: RoundFacts) -> Next | None:
    """Why the host must not be touched now. The command may restart Docker, so it needs the same care as a reboot.

    A container that was created before a reboot starts without /run/secrets after it, so the node must have none.
    """
    node = _node(stored, facts)
    if facts.swarm is None or node is None:
        return _await_facts(facts)
    if node.availability != "drain":
        return stopped(stored, f"somebody has activated node {node.name} during its maintenance", facts.now_s)
    if facts.tasks_here:
        return Wait(f"containers are still running on node {node.name}", REPLICAS_S)
    if fault := checks.quorum_fault(node, facts.swarm.nodes):
        return Wait(fault, GRACE_S)
    harm = "" if stored.round.force or stored.visit.may_halt_swarm else checks.no_spare(node, facts.swarm.nodes)
    return _needs_force(stored, node, harm, GRACE_S, facts.now_s) if harm else None


def _run(stored: StoredRound, facts: RoundFacts) -> Next:
    """Step RUN: start the user's command on the host, and follow it."""
    round = stored.round
    visit = stored.visit
    command = facts.command
    if visit.has_run or not round.work.run:
        return _at_step(stored, RoundStep.REBOOT)
    if command is None:
        return _await_facts(facts, round.work.timeout_s if visit.is_started else GRACE_S)
    why = f"running the command on node {_name(stored)}"
    if command.state is CommandState.ABSENT and not visit.is_started:
        if round.cancelled_by:
            return _with_visit(_at_step(stored, RoundStep.ACTIVATE), is_given_up=True)
        return _unsafe(stored, facts) or Wait(why, GRACE_S, Act.START)
    return _follow_command(stored, facts, command, why)


def _follow_command(stored: StoredRound, facts: RoundFacts, command: HostCommand, why: str) -> Next:
    """Wait for the command's end, and stop the round if it has failed.

    Only a command that has failed gets a new ID. A resumed round goes on waiting for one that was too slow.
    """
    round = stored.round
    visit = stored.visit
    told = _with_round(stored, output=command.output)
    if command.state is CommandState.RUNNING:
        late = f"the command is still running on node {_name(stored)} after {duration_text(round.work.timeout_s)}"
        wait = Wait(why, round.work.timeout_s, then=stopped(told, late, facts.now_s))
        return wait if visit.is_started else _with_visit(stored, is_started=True)
    if command.exit_code == 0:
        return _at_step(_with_visit(told, has_run=True), RoundStep.REBOOT)
    failed = _with_visit(told, attempt=visit.attempt + 1, is_started=False)
    end = _ENDS[command.state].format(code=command.exit_code)
    return stopped(failed, f"the command on node {_name(stored)} {end}", facts.now_s)


_ENDS = {
    CommandState.EXITED: "exited with code {code}",
    CommandState.CUT_OFF: "was ended by a reboot or a kill",
    CommandState.ABSENT: "has left no result, because its files were removed",
}


def _reboot(stored: StoredRound, facts: RoundFacts) -> Next:
    """Step REBOOT: decide whether the host reboots. Its boot ID is stored before the request."""
    round = stored.round
    visit = stored.visit
    boot = facts.boot
    if visit.boot_id:
        return _follow_reboot(stored, facts)
    if boot is None:
        return _await_facts(facts)
    if round.work.reboot == "never" or (round.work.reboot == "if-required" and not boot.reboot_reason):
        return _at_step(_with_visit(stored, reboot_reason=boot.reboot_reason), RoundStep.RETURN)
    if round.cancelled_by:
        return _with_visit(_at_step(stored, RoundStep.RETURN), is_given_up=True)
    return _unsafe(stored, facts) or _with_visit(stored, boot_id=boot.boot_id)


def _follow_reboot(stored: StoredRound, facts: RoundFacts) -> Next:
    """Ask for the reboot until the host shows another boot ID."""
    visit = stored.visit
    boot = facts.boot
    name = _name(stored)
    limit_s = stored.round.work.reboot_timeout_s
    if boot is None:
        late = f"node {name} has not returned from its reboot within {duration_text(limit_s)}: {facts.error}"
        return Wait(f"waiting for node {name} to return", limit_s, then=stopped(stored, late, facts.now_s))
    if boot.boot_id != visit.boot_id:
        return _at_step(_with_visit(stored, has_rebooted=True, reboot_reason=boot.reboot_reason), RoundStep.RETURN)
    late = f"node {name} has not rebooted within {duration_text(limit_s)}"
    wait = Wait(f"rebooting node {name}", limit_s, Act.REBOOT, stopped(stored, late, facts.now_s))
    unsafe = _unsafe(stored, facts)
    if isinstance(unsafe, Wait):
        return replace(unsafe, limit_s=limit_s)
    return unsafe or wait


def _return(stored: StoredRound, facts: RoundFacts) -> Next:
    """Step RETURN: wait until the node is ready in its Swarm again.

    The managers may not have noticed a short absence, so the node's own Engine must confirm that it is back.
    """
    round = stored.round
    node = _node(stored, facts)
    engine = facts.engine
    why = f"waiting for node {_name(stored)} to be ready"
    limit_s = round.work.reboot_timeout_s
    if node is None or engine is None:
        return Wait(f"{why}: {facts.error}", limit_s)
    if engine.swarm_state == "locked":
        return Wait(f"{why}: its Swarm is locked; run `docker swarm unlock` on it", limit_s)
    is_member = engine.swarm_state == "active" and engine.node_id == node.id
    if not (is_member and serves(node)) or (node.reachability and not engine.control):
        return Wait(why, limit_s)
    if stored.visit.has_rebooted and node.availability != "drain" and not round.cancelled_by:
        error = f"somebody has activated node {node.name} during its reboot, so containers there may lack their secrets"
        return stopped(stored, error, facts.now_s)
    warning = checks.version_warning([node.name], stored.visit.version, engine.version, is_past=True)
    return Wait(why, min(STEADY_S, limit_s / 2), then=_at_step(_warned(stored, warning), RoundStep.ACTIVATE))


def _activate(stored: StoredRound, facts: RoundFacts) -> Next:
    """Step ACTIVATE: let the node take replicas again.

    Only a drain of maintenance is undone. A user's drain of the same node replaces that.
    """
    round = stored.round
    node = _node(stored, facts)
    if facts.swarm is None or node is None or round.node is None:
        return _await_facts(facts)
    if error := _unfinished(stored, facts, facts.swarm, node):
        return stopped(stored, error, facts.now_s)
    if is_maintained(node):
        return Wait(f"activating node {node.name}", GRACE_S, Act.ACTIVATE)
    stored = _recovering(stored, facts.now_s)
    if stored.visit.is_given_up:
        why = "the round was cancelled" if round.cancelled_by else round.node.note or IGNORED
        return _end_turn(stored, NodeProgress.SKIPPED, "; ".join((why, *_describe_work(stored.visit))))
    if node.availability != "active":
        return _done(stored, "it stays drained" if node.availability == "drain" else "it stays paused")
    return _done(stored, "its overlay was not tested") if round.cancelled_by else _at_step(stored, RoundStep.TEST)


def _unfinished(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, node: Node) -> str:
    """Why the round cannot go on without this manager: its command may restart Docker while the next one is down."""
    round = stored.round
    has_ended = facts.command is not None and facts.command.state is not CommandState.RUNNING
    if round.cancelled_by or has_ended or not (stored.visit.awaits_command and node.reachability and serves(node)):
        return ""
    pending = {other.id for other in round.nodes if other.state is NodeProgress.PENDING}.difference(round.ignored)
    without = [replace(other, state="down") if other.id == node.id else other for other in swarm.nodes]
    risky = sorted(other.name for other in without if other.id in pending and checks.quorum_fault(other, without))
    if not risky:
        return ""
    return (
        f"the command {'is still' if facts.command else 'may still be'} running on manager {node.name}, so the quorum "
        f"cannot spare {listing(risky)}. End the command on its host, or ignore those nodes too"
    )


def _describe_work(visit: Visit) -> list[str]:
    """Describe what was done on the host."""
    work = []
    if visit.has_run:
        work.append("the command succeeded")
    elif visit.awaits_command:
        work.append("the command's end was not seen")
    elif visit.attempt:
        work.append("the command failed")
    if visit.has_rebooted:
        work.append("rebooted")
    return work


def _done(stored: StoredRound, remark: str = "") -> StoredRound:
    """End the node's turn as a success, with a note of what was done."""
    work = _describe_work(stored.visit)
    if not stored.visit.has_rebooted:
        work.append("not rebooted")
    if reason := stored.visit.reboot_reason:
        work.append(f"it still needs a reboot: {reason}")
    return _end_turn(stored, NodeProgress.DONE, "; ".join(filter(None, (*work, remark))))


def _test(stored: StoredRound, facts: RoundFacts) -> Next:
    """Step TEST: stop the round if the node's network fails its test."""
    round = stored.round
    finding = facts.network
    if round.cancelled_by or stored.visit.is_forced:
        remark = "its overlay has not passed the test"
        return _at_step(_marked(stored, round.node_id, NodeProgress.BEGUN, remark), RoundStep.SETTLE)
    if finding is None:
        return _await_facts(facts)
    if not finding.result.fails:
        return _at_step(stored, RoundStep.SETTLE)
    verdict = "has failed its test" if finding.result is CheckResult.FAILED else "could not be tested"
    told = "; ".join(filter(None, (finding.detail, finding.advice)))
    subject = "network" if finding.check is Check.FORWARDING else "overlay"
    return stopped(stored, f"the {subject} of node {_name(stored)} {verdict}: {told}", facts.now_s)


def _settle(stored: StoredRound, facts: RoundFacts) -> Next:
    """Step SETTLE: wait until the node's services run again, and ports and URLs answer, before the next node goes."""
    round = stored.round
    done = _done(_recovering(stored, facts.now_s), round.node.note if round.node else "")
    if round.cancelled_by or stored.visit.is_forced:
        awaited = []
        if stored.ports:
            awaited.append("published ports")
        if stored.urls or stored.routes:
            awaited.append("URLs")
        untested = f"the {' and '.join(awaited)} have not passed their test after node {_name(stored)}"
        is_untested = awaited and not stored.visit.has_tried_ports
        return _warned(replace(done, ports=(), urls=(), routes=()), untested) if is_untested else done
    if facts.swarm is None:
        return _await_facts(facts)
    if short := _short_of_replicas(stored, facts.swarm):
        return Wait(f"{listing(short)} lacks replicas since node {_name(stored)} is back", REPLICAS_S)
    steady = Wait(f"checking the services of node {_name(stored)}", STEADY_S, then=done)
    return _await_answers(stored, facts, facts.swarm) or steady


# --- Spreading


def _spread(stored: StoredRound, facts: RoundFacts) -> Next:
    """Step SPREAD: choose a replica that returns to an emptied node, or end the round."""
    round = stored.round
    emptied = [node.id for node in round.nodes if node.state is NodeProgress.DONE]
    if round.cancelled_by or stored.visit.is_forced or not emptied:
        return ended(stored, facts.now_s)
    if facts.swarm is None:
        return _await_facts(facts)
    return _await_answers(stored, facts, facts.swarm) or _choose_move(stored, facts, facts.swarm, emptied)


def _choose_move(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, emptied: Sequence[str]) -> Next:
    if (move := spreading.next_move(swarm, emptied, stored.unmoved)) is None:
        return ended(stored, facts.now_s)
    if down := checks.down_fault(swarm.nodes, stored.round.ignored):
        return Wait(down, GRACE_S)
    if busy := facts.busy or facts.releasing or facts.transfers.get(move.source_id):
        return Wait(f"waiting for its turn to spread the replicas: {busy}", TURN_S)
    return Wait("spreading the replicas", STEADY_S, then=replace(_at_step(stored, RoundStep.MOVE), move=move))


def _move(stored: StoredRound, facts: RoundFacts) -> Next:
    """Step MOVE: move one replica off its node.

    As in a drain, the source is paused, and a constraint keeps the service off it. Both end after one replica.
    """
    move = stored.move
    swarm = facts.swarm
    if swarm is None or move is None:
        return _await_facts(facts)
    after = replace(_at_step(stored, RoundStep.SPREAD), move=None)
    if (node := swarm.node(move.source_id)) is None:
        return _missing(move.source, after)
    if not move.is_over:
        return _follow_move(stored, facts, swarm, move, node)
    if checks.is_paused(node) or any(node.id in excluded_nodes(service.spec) for service in swarm.services):
        return Wait(_moving(move), GRACE_S, Act.END_MOVE)
    return stopped(after, move.failure, facts.now_s) if move.failure else after


def _follow_move(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, move: Move, node: Node) -> Next:
    """Ask for the move, and wait until a replica has left the source.

    A service is spread no further once a move has gone otherwise than predicted.
    """

    def over(failure: str = "") -> StoredRound:
        ended = replace(move, is_over=True, failure=failure)
        return replace(stored, move=ended, unmoved=(*stored.unmoved, move.service_id))

    service = next((one for one in swarm.services if one.id == move.service_id), None)
    if service is None or drain_of(node) or node.availability == "drain" or stored.round.cancelled_by:
        return over()
    if facts.trouble:
        return over(facts.trouble)
    if spreading.has_left(move, swarm):
        moved = _with_round(over(), moved=stored.round.moved + 1)
        unmoved = stored.unmoved if spreading.has_arrived(move, swarm) else moved.unmoved
        return Wait(_moving(move), MONITOR_S, then=replace(moved, unmoved=unmoved))
    late = f"no replica of {move.service} has moved off node {move.source} within {duration_text(REPLICAS_S)}"
    act = None if node.id in excluded_nodes(service.spec) else Act.MOVE
    return Wait(_moving(move), REPLICAS_S, act, then=over(late))


def _moving(move: Move) -> str:
    return f"moving a replica of {move.service} off node {move.source}"


_STEPS: Mapping[RoundStep, Callable[[StoredRound, RoundFacts], Next]] = {
    RoundStep.CHECK: _check,
    RoundStep.DRAIN: _drain,
    RoundStep.RUN: _run,
    RoundStep.REBOOT: _reboot,
    RoundStep.RETURN: _return,
    RoundStep.ACTIVATE: _activate,
    RoundStep.TEST: _test,
    RoundStep.SETTLE: _settle,
    RoundStep.SPREAD: _spread,
    RoundStep.MOVE: _move,
}
