"""Decides the next state of a round from what has just been observed.

A step never assumes that an act has happened. It asks for the act until the facts show its result, so a round
continues from the store after any crash.
"""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto

from skep.model.doctor import Check, CheckResult, Finding
from skep.model.durations import duration_text
from skep.model.engine import EngineInfo, Node
from skep.model.hosts import CommandState, HostBoot, HostCommand
from skep.model.maintenance import (
    Move,
    NodeProgress,
    Outage,
    PublishedPort,
    Round,
    RoundNode,
    RoundState,
    RoundStep,
    StoredRound,
    Turn,
    Visit,
)
from skep.model.nodes import drain_of, is_maintained, serves
from skep.model.service_drain import nodes_left
from skep.model.urls import UrlState, UrlView
from skep.planner.explain.object_problems import listing
from skep.planner.maintenance import checks, published_ports, spreading
from skep.planner.maintenance.checks import rank_of
from skep.planner.maintenance.plans import IGNORED, Predict
from skep.planner.volumes.sites import SwarmData

STEADY_S = 3.0
"""A good state counts once it has lasted this long. A release that waits for its turn looks every 2 s."""

MONITOR_S = 5.0
"""How long a moved replica must run, as in a drain."""

MISSING_S = 30.0
"""Right after an election, a list of the nodes may lack one. A node has left once it is missing for this long."""

GRACE_S = 120.0
"""Elections, restarts of Docker and brief network faults are over by then."""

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
    """The state stays. If it still does after `limit_s`, the next one is `then`, or else the round stops."""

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
    """Times the waits of one state. A wait ends the shorter ones, so a flapping state still meets its longest limit."""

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
        return _skip_missing(_left(stored, NodeProgress.SKIPPED), round.node_id)
    return _STEPS[round.step](stored, facts)


def turn_of(round: Round) -> Turn | None:
    """Between two nodes, and once it has stopped, a round delays nothing."""
    if round.state is not RoundState.RUNNING or round.step in (RoundStep.CHECK, RoundStep.SPREAD):
        return None
    work = f"node {round.node.name} is being maintained" if round.node else "replicas are being spread again"
    return Turn(f"{work} (see `skep maintain {round.cluster}`)", round.node_id, round.step is RoundStep.DRAIN)


def command_id(round: Round, attempt: int) -> str:
    """A host runs the command once for each ID."""
    return f"{round.id}-{round.node_id}-{attempt}"


def ports_to_try(stored: StoredRound, swarm: SwarmData) -> list[PublishedPort]:
    """The published ports whose replies the present step needs."""
    round = stored.round
    visit = stored.visit
    if visit.has_tried_ports or round.cancelled_by:
        return []
    if round.step is RoundStep.DRAIN and not visit.endpoint:
        return published_ports.before_turn(swarm, round.node_id, stored.ports)
    if round.step in (RoundStep.SETTLE, RoundStep.SPREAD) and not (visit.is_forced or _short(stored, swarm)):
        return published_ports.after_turn(swarm, round.ignored, stored.ports)
    return []


def needs_urls(stored: StoredRound, swarm: SwarmData) -> bool:
    """URLs are probed before a drain, and once the node is active again: it may hold their proxy or database."""
    round = stored.round
    visit = stored.visit
    if round.step is RoundStep.DRAIN:
        return not visit.endpoint
    is_awaited = round.step in (RoundStep.SETTLE, RoundStep.SPREAD) and bool(stored.urls)
    return is_awaited and not (visit.has_tried_ports or visit.is_forced or round.cancelled_by or _short(stored, swarm))


# --- Changes of the state


def _with(stored: StoredRound, **fields: object) -> StoredRound:
    return replace(stored, round=replace(stored.round, **fields))  # type: ignore[arg-type]


def _noted(stored: StoredRound, **fields: object) -> StoredRound:
    return replace(stored, visit=replace(stored.visit, **fields))  # type: ignore[arg-type]


def _at(stored: StoredRound, step: RoundStep) -> StoredRound:
    """A user's force is spent on one obstacle. The checks and the drain of a node count as one."""
    is_forced = stored.visit.is_forced and step is RoundStep.DRAIN
    return _noted(_with(stored, step=step), is_forced=is_forced, has_tried_ports=False)


def _warned(stored: StoredRound, warning: str) -> StoredRound:
    return _with(stored, warnings=tuple(dict.fromkeys(filter(None, (*stored.round.warnings, warning)))))


def _marked(stored: StoredRound, id: str, state: NodeProgress, note: str = "") -> StoredRound:
    nodes = (replace(one, state=state, note=note) if one.id == id else one for one in stored.round.nodes)
    return _with(stored, nodes=tuple(nodes))


def _left(stored: StoredRound, state: NodeProgress, note: str = "") -> StoredRound:
    marked = _marked(stored, stored.round.node_id, state, note)
    return replace(_with(marked, step=RoundStep.CHECK, node_id="", output=""), visit=Visit())


def stopped(stored: StoredRound, error: str, now_s: float) -> StoredRound:
    """A failure during a cancellation stops the round too, and the user decides anew."""
    return _with(stored, state=RoundState.STOPPED, error=error, cancelled_by="", ended_s=now_s)


def ended(stored: StoredRound, now_s: float) -> StoredRound:
    """The round after its last step."""
    state = RoundState.CANCELLED if stored.round.cancelled_by else RoundState.SUCCEEDED
    return _with(stored, state=state, node_id="", ended_s=now_s)


def resumed(stored: StoredRound, ignored: Collection[str], *, force: bool) -> StoredRound:
    """A round that has been stopped checks the Swarm and drains its node again, before it touches the host."""
    round = stored.round
    after = _with(stored, ignored=tuple(sorted({*round.ignored, *ignored})))
    if round.state is RoundState.STOPPED:
        after = _with(after, state=RoundState.RUNNING, error="", ended_s=0.0, window_end_s=0.0)
        if round.node_id in ignored:
            return _noted(_at(after, RoundStep.ACTIVATE), is_given_up=True)
        if round.step in (RoundStep.DRAIN, RoundStep.RUN, RoundStep.REBOOT, RoundStep.RETURN):
            after = _noted(_with(after, step=RoundStep.CHECK), is_queued=False)
    return _noted(after, is_forced=force)


def cancelled(stored: StoredRound, by: str, *, force: bool) -> StoredRound:
    """A round first lets its command or reboot end, so that no replica starts on a host that is going down."""
    round = stored.round
    is_idle = round.state is RoundState.STOPPED and not (round.step is RoundStep.RUN and stored.visit.awaits_command)
    after = _with(stored, state=RoundState.RUNNING, cancelled_by=round.cancelled_by or by, error="", ended_s=0.0)
    if round.node_id and (force or is_idle or round.step in (RoundStep.CHECK, RoundStep.DRAIN)):
        return _noted(_at(after, RoundStep.ACTIVATE), is_given_up=True)
    return after


# --- Choosing a node


def _check(stored: StoredRound, facts: RoundFacts) -> Next:
    round = stored.round
    pending = [round.node] if round.node else [one for one in round.nodes if one.state is NodeProgress.PENDING]
    if round.cancelled_by:
        return ended(stored, facts.now_s)
    if not pending:
        return _at(stored, RoundStep.SPREAD)
    for one in pending:
        if why := _why_skipped(round, one, facts):
            return _skipped(stored, one.id, why)
    return _await_turn(stored, facts, facts.swarm, pending) if facts.swarm else _unseen(facts)


def _await_turn(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, pending: Sequence[RoundNode]) -> Next:
    round = stored.round
    if gone := next((one for one in pending if swarm.node(one.id) is None), None):
        return _skip_missing(stored, gone.id)
    if down := checks.down_fault(swarm.nodes, round.ignored):
        return Wait(down, GRACE_S)
    ids = [one.id for one in pending]
    nodes = sorted((one for one in swarm.nodes if one.id in ids), key=lambda one: (rank_of(one), ids.index(one.id)))
    # A release that needs a node which is already drained would wait for the round.
    may_pass = stored.visit.is_forced or (round.node and nodes[0].availability == "drain")
    if busy := facts.busy or ("" if may_pass else facts.releasing):
        return Wait(f"waiting for its turn: {busy}", _turn_s(round))
    return _choose(stored, facts, swarm, nodes)


def _turn_s(round: Round) -> float:
    """A scheduled round waits until its window closes, and then skips the rest. A stop would block the next one."""
    return math.inf if round.window_end_s and not round.node_id else TURN_S


def _why_skipped(round: Round, planned: RoundNode, facts: RoundFacts) -> str:
    if planned.id in round.ignored:
        return IGNORED
    if not round.node_id and 0 < round.window_end_s <= facts.now_s:
        return "the window had closed"
    node = facts.swarm.node(planned.id) if facts.swarm else None
    return checks.PAUSED if node and checks.is_paused(node) else ""


def _skipped(stored: StoredRound, id: str, why: str) -> StoredRound:
    if id == stored.round.node_id:
        return _noted(_at(_marked(stored, id, NodeProgress.BEGUN, why), RoundStep.ACTIVATE), is_given_up=True)
    return _marked(stored, id, NodeProgress.SKIPPED, why)


def _choose(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, nodes: Sequence[Node]) -> Next:
    """A node that is busy lets the others go first: those of its role at once, and the rest after a while."""
    visit = stored.visit
    allowed = nodes if visit.is_impatient else [one for one in nodes if rank_of(one) == rank_of(nodes[0])]
    if node := next((one for one in allowed if not _work_on(one, stored, facts, swarm)), None):
        return _begin(stored, facts, swarm, node)
    why = f"waiting for {_work_on(nodes[0], stored, facts, swarm)}, which needs node {nodes[0].name}"
    if visit.is_impatient:
        return Wait(why, _turn_s(stored.round))
    return Wait(why, REPLICAS_S, then=_noted(stored, is_impatient=True))


def _work_on(node: Node, stored: StoredRound, facts: RoundFacts, swarm: SwarmData) -> str:
    """Short runs may follow each other for ever. A drain keeps new ones away, so they are left to it after a while."""
    if stored.visit.is_forced:
        return ""
    until_s = facts.now_s - REPLICAS_S if stored.visit.is_impatient else math.inf
    down = _harmed(node, facts, swarm) if any(task.run for task in swarm.tasks) else ()
    jobs = checks.jobs_on(node, swarm, until_s, down)
    return facts.transfers.get(node.id) or (f"job {listing(jobs)}" if jobs else "")


def _harmed(node: Node, facts: RoundFacts, swarm: SwarmData) -> set[str]:
    return {outage.service for outage in checks.outages_of(node, swarm, facts.predict(node, swarm)) if outage.service}


def _begin(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, node: Node) -> Next:
    visit = stored.visit
    if fault := checks.quorum_fault(node, swarm.nodes):
        return Wait(fault, GRACE_S)
    outages = checks.outages_of(node, swarm, facts.predict(node, swarm))
    if wait := None if visit.is_forced else _unaccepted(stored, node, outages, facts.now_s):
        return wait
    here = {task.service_id for task in swarm.tasks if task.node_id == node.id and task.runs}
    watched = sorted(here.difference(checks.short_services(swarm)).union(visit.watched))
    accepted = sorted({one.service for one in outages if one.service}.union(visit.accepted))
    begun = _with(_marked(stored, node.id, NodeProgress.BEGUN), node_id=node.id)
    version = visit.version or node.engine_version
    begun = _noted(begun, endpoint="", version=version, watched=tuple(watched), accepted=tuple(accepted))
    dependants = tuple(sorted(checks.dependants(node, swarm, accepted)))
    begun = _noted(begun, may_halt_swarm=bool(checks.no_spare(node, swarm.nodes)), dependants=dependants)
    return Wait(f"checking the Swarm before node {node.name}", STEADY_S, then=_at(begun, RoundStep.DRAIN))


def _unaccepted(stored: StoredRound, node: Node, outages: Sequence[Outage], now_s: float) -> Wait | None:
    """An outage that the plan did not have may pass: a replica may be about to start."""
    round = stored.round
    if round.group and (note := checks.avoidance(outages, are_allowed=round.force)):
        why = f"node {node.name} would cause an outage: {'; '.join(map(str, outages))}"
        return Wait(why, GRACE_S, then=_skipped(stored, node.id, note))
    harm = "; ".join(str(one) for one in outages if one.loses_files or (one.needs_force and not round.force))
    return _needs_force(stored, node, harm, REPLICAS_S, now_s) if harm else None


def _needs_force(stored: StoredRound, node: Node, harm: str, limit_s: float, now_s: float) -> Wait:
    why = f"node {node.name} would cause an outage: {harm}"
    return Wait(why, limit_s, then=stopped(stored, f"{why}. To accept it, resume with --force", now_s))


def _missing(name: str, then: StoredRound) -> Wait:
    return Wait(f"the Swarm does not list node {name}", MISSING_S, then=then)


def _skip_missing(stored: StoredRound, id: str) -> Wait:
    nodes = stored.round.nodes
    node = next(one for one in nodes if one.id == id)
    gone = replace(node, state=NodeProgress.SKIPPED, note="it has left the Swarm", has_left=True)
    return _missing(node.name, _with(stored, nodes=tuple(gone if one is node else one for one in nodes)))


def _unseen(facts: RoundFacts, limit_s: float = GRACE_S) -> Wait:
    return Wait(f"waiting for a response: {facts.error}", limit_s)


# --- The steps of a node


def _node(stored: StoredRound, facts: RoundFacts) -> Node | None:
    return facts.swarm.node(stored.round.node_id) if facts.swarm else None


def _name(stored: StoredRound) -> str:
    return stored.round.node.name if stored.round.node else ""


def _drain(stored: StoredRound, facts: RoundFacts) -> Next:
    visit = stored.visit
    node = _node(stored, facts)
    if facts.swarm is None or node is None or not (visit.endpoint or facts.boot):
        return _unseen(facts)
    if not visit.endpoint:
        return _prepare(stored, facts)
    drain = drain_of(node)
    if drain is None and node.availability != "drain":
        return _request_drain(stored, facts, facts.swarm, node)
    if not visit.is_queued:
        return _noted(stored, is_queued=True)
    if drain and not drain.done:
        return Wait(f"draining node {node.name}{f': {facts.trouble}' if facts.trouble else ''}", TURN_S)
    return _await_replacements(stored, facts, facts.swarm, node)


def _prepare(stored: StoredRound, facts: RoundFacts) -> Next:
    """Note the host's login, the replies of its ports, and the URLs that answer, or did until a backup."""
    if facts.ports is None or facts.urls is None:
        return _unseen(facts)
    up = (
        url for url in facts.urls if url.state is UrlState.ANSWERING or (url.state is UrlState.HALTED and url.confirmed)
    )
    urls = tuple(sorted({*stored.urls, *(url.service for url in up)}))
    noted = _noted(replace(stored, ports=(*stored.ports, *facts.ports), urls=urls), endpoint=facts.endpoint)
    if not facts.ports or any(port.reply.rank for port in noted.ports if port.node_id == stored.round.node_id):
        return noted
    return _warned(noted, f"skep reaches no published port of node {_name(stored)} from outside, so it tests none")


def _await_answers(stored: StoredRound, facts: RoundFacts, swarm: SwarmData) -> Next | None:
    if not (ports_to_try(stored, swarm) or needs_urls(stored, swarm)):
        return None
    if facts.ports is None:
        return _unseen(facts)
    if fault := published_ports.fault(swarm, stored.ports, facts.ports):
        error = f"{fault}. Check the host's firewall, and run `skep doctor {stored.round.cluster}`"
        return Wait(fault, PORTS_S, then=stopped(stored, error, facts.now_s))
    return _await_urls(stored, facts) or _noted(stored, has_tried_ports=True)


def _await_urls(stored: StoredRound, facts: RoundFacts) -> Wait | None:
    """A URL that a user has stopped or removed since is not awaited."""
    if facts.urls is None:
        return _unseen(facts) if stored.urls else None
    awaited = [url for url in facts.urls if url.service in stored.urls]
    if lost := [f"{url.url} ({url.detail})" for url in awaited if url.state in (UrlState.FAILING, UrlState.UNKNOWN)]:
        return Wait(f"{listing(lost)} no longer {'answer' if lost[1:] else 'answers'}", PORTS_S)
    halted = [url.url for url in awaited if url.state is UrlState.HALTED]
    return (
        Wait(f"waiting for the backup, restore or move that has stopped {listing(halted)}", TURN_S) if halted else None
    )


def _await_replacements(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, node: Node) -> Next:
    """A drain also ends when its time is up."""
    visit = stored.visit
    if facts.tasks_here:
        return Wait(f"containers are still running on node {node.name}", REPLICAS_S)
    short = [name for name in _short(stored, swarm) if name not in visit.accepted]
    if short and not visit.is_forced:
        return Wait(f"{listing(short)} lacks replicas that were on node {node.name}", REPLICAS_S)
    return _at(stored, RoundStep.RUN)


def _request_drain(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, node: Node) -> Next:
    if stored.visit.is_queued:
        why = facts.trouble or "somebody has ended its drain"
        return stopped(stored, f"node {node.name} was not drained: {why}", facts.now_s)
    outages = (outage for outage in checks.outages_of(node, swarm, facts.predict(node, swarm)) if outage.service)
    is_accepted = all(outage.service in stored.visit.accepted and not outage.loses_files for outage in outages)
    is_new = _work_on(node, stored, facts, swarm) or not (stored.visit.is_forced or is_accepted)
    if is_new or checks.is_paused(node):
        return _with(stored, step=RoundStep.CHECK)
    if stored.visit.dependants and not stored.visit.has_awaited_runs:
        return Wait(f"draining node {node.name}", STEADY_S, then=_noted(stored, has_awaited_runs=True))
    return Wait(f"draining node {node.name}", GRACE_S, Act.DRAIN)


def _short(stored: StoredRound, swarm: SwarmData) -> list[str]:
    return sorted(name for id, name in checks.short_services(swarm).items() if id in stored.visit.watched)


def _unsafe(stored: StoredRound, facts: RoundFacts) -> Next | None:
    """Why the host must not be touched now. The command may restart Docker, so it needs the same care as a reboot.

    A container that was created before a reboot starts without /run/secrets after it, so the node must have none.
    """
    node = _node(stored, facts)
    if facts.swarm is None or node is None:
        return _unseen(facts)
    if node.availability != "drain":
        return stopped(stored, f"somebody has activated node {node.name} during its maintenance", facts.now_s)
    if facts.tasks_here:
        return Wait(f"containers are still running on node {node.name}", REPLICAS_S)
    if fault := checks.quorum_fault(node, facts.swarm.nodes):
        return Wait(fault, GRACE_S)
    harm = "" if stored.round.force or stored.visit.may_halt_swarm else checks.no_spare(node, facts.swarm.nodes)
    return _needs_force(stored, node, harm, GRACE_S, facts.now_s) if harm else None


def _run(stored: StoredRound, facts: RoundFacts) -> Next:
    round = stored.round
    visit = stored.visit
    command = facts.command
    if visit.has_run or not round.work.run:
        return _at(stored, RoundStep.REBOOT)
    if command is None:
        return _unseen(facts, round.work.timeout_s if visit.is_started else GRACE_S)
    why = f"running the command on node {_name(stored)}"
    if command.state is CommandState.ABSENT and not visit.is_started:
        if round.cancelled_by:
            return _noted(_at(stored, RoundStep.ACTIVATE), is_given_up=True)
        return _unsafe(stored, facts) or Wait(why, GRACE_S, Act.START)
    return _follow_command(stored, facts, command, why)


def _follow_command(stored: StoredRound, facts: RoundFacts, command: HostCommand, why: str) -> Next:
    """Only a command that has failed gets a new ID. A resumed round goes on waiting for one that was too slow."""
    round = stored.round
    visit = stored.visit
    told = _with(stored, output=command.output)
    if command.state is CommandState.RUNNING:
        late = f"the command is still running on node {_name(stored)} after {duration_text(round.work.timeout_s)}"
        wait = Wait(why, round.work.timeout_s, then=stopped(told, late, facts.now_s))
        return wait if visit.is_started else _noted(stored, is_started=True)
    if command.exit_code == 0:
        return _at(_noted(told, has_run=True), RoundStep.REBOOT)
    failed = _noted(told, attempt=visit.attempt + 1, is_started=False)
    end = _ENDS[command.state].format(code=command.exit_code)
    return stopped(failed, f"the command on node {_name(stored)} {end}", facts.now_s)


_ENDS = {
    CommandState.EXITED: "exited with code {code}",
    CommandState.CUT_OFF: "was ended by a reboot or a kill",
    CommandState.ABSENT: "has left no result, because its files were removed",
}


def _reboot(stored: StoredRound, facts: RoundFacts) -> Next:
    round = stored.round
    visit = stored.visit
    boot = facts.boot
    if visit.boot_id:
        return _follow_reboot(stored, facts)
    if boot is None:
        return _unseen(facts)
    if round.work.reboot == "never" or (round.work.reboot == "if-required" and not boot.reboot_reason):
        return _at(_noted(stored, reboot_reason=boot.reboot_reason), RoundStep.RETURN)
    if round.cancelled_by:
        return _noted(_at(stored, RoundStep.RETURN), is_given_up=True)
    return _unsafe(stored, facts) or _noted(stored, boot_id=boot.boot_id)


def _follow_reboot(stored: StoredRound, facts: RoundFacts) -> Next:
    visit = stored.visit
    boot = facts.boot
    name = _name(stored)
    limit_s = stored.round.work.reboot_timeout_s
    if boot is None:
        late = f"node {name} has not returned from its reboot within {duration_text(limit_s)}: {facts.error}"
        return Wait(f"waiting for node {name} to return", limit_s, then=stopped(stored, late, facts.now_s))
    if boot.boot_id != visit.boot_id:
        return _at(_noted(stored, has_rebooted=True, reboot_reason=boot.reboot_reason), RoundStep.RETURN)
    late = f"node {name} has not rebooted within {duration_text(limit_s)}"
    wait = Wait(f"rebooting node {name}", limit_s, Act.REBOOT, stopped(stored, late, facts.now_s))
    unsafe = _unsafe(stored, facts)
    return replace(unsafe, limit_s=limit_s) if isinstance(unsafe, Wait) else unsafe or wait


def _return(stored: StoredRound, facts: RoundFacts) -> Next:
    """The managers may not have noticed a short absence, so the node's own Engine must confirm that it is back."""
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
    return Wait(why, min(STEADY_S, limit_s / 2), then=_at(_warned(stored, warning), RoundStep.ACTIVATE))


def _activate(stored: StoredRound, facts: RoundFacts) -> Next:
    """Only a drain of maintenance is undone. A user's drain of the same node replaces that."""
    round = stored.round
    node = _node(stored, facts)
    if facts.swarm is None or node is None or round.node is None:
        return _unseen(facts)
    if error := _unfinished(stored, facts, facts.swarm, node):
        return stopped(stored, error, facts.now_s)
    if is_maintained(node):
        return Wait(f"activating node {node.name}", GRACE_S, Act.ACTIVATE)
    if stored.visit.is_given_up:
        why = "the round was cancelled" if round.cancelled_by else round.node.note or IGNORED
        return _left(stored, NodeProgress.SKIPPED, "; ".join((why, *_deeds(stored.visit))))
    if node.availability != "active":
        return _done(stored, "it stays drained" if node.availability == "drain" else "it stays paused")
    return _done(stored, "its overlay was not tested") if round.cancelled_by else _at(stored, RoundStep.TEST)


def _unfinished(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, node: Node) -> str:
    """Why the round cannot go on without this manager: its command may restart Docker while the next one is down."""
    round = stored.round
    has_ended = facts.command is not None and facts.command.state is not CommandState.RUNNING
    if round.cancelled_by or has_ended or not (stored.visit.awaits_command and node.reachability and serves(node)):
        return ""
    pending = {one.id for one in round.nodes if one.state is NodeProgress.PENDING}.difference(round.ignored)
    without = [replace(one, state="down") if one.id == node.id else one for one in swarm.nodes]
    risky = sorted(one.name for one in without if one.id in pending and checks.quorum_fault(one, without))
    if not risky:
        return ""
    return (
        f"the command {'is still' if facts.command else 'may still be'} running on manager {node.name}, so the quorum "
        f"cannot spare {listing(risky)}. End the command on its host, or ignore those nodes too"
    )


def _deeds(visit: Visit) -> list[str]:
    unfinished = (
        "the command's end was not seen" if visit.awaits_command else "the command failed" * bool(visit.attempt)
    )
    ran = "the command succeeded" if visit.has_run else unfinished
    return [ran] * bool(ran) + ["rebooted"] * visit.has_rebooted


def _done(stored: StoredRound, remark: str = "") -> StoredRound:
    deeds = _deeds(stored.visit) + ["not rebooted"] * (not stored.visit.has_rebooted)
    if reason := stored.visit.reboot_reason:
        deeds.append(f"it still needs a reboot: {reason}")
    return _left(stored, NodeProgress.DONE, "; ".join(filter(None, (*deeds, remark))))


def _test(stored: StoredRound, facts: RoundFacts) -> Next:
    round = stored.round
    finding = facts.network
    if round.cancelled_by or stored.visit.is_forced:
        remark = "its overlay has not passed the test"
        return _at(_marked(stored, round.node_id, NodeProgress.BEGUN, remark), RoundStep.SETTLE)
    if finding is None:
        return _unseen(facts)
    if not finding.result.fails:
        return _at(stored, RoundStep.SETTLE)
    verdict = "has failed its test" if finding.result is CheckResult.FAILED else "could not be tested"
    told = "; ".join(filter(None, (finding.detail, finding.advice)))
    subject = "network" if finding.check is Check.FORWARDING else "overlay"
    return stopped(stored, f"the {subject} of node {_name(stored)} {verdict}: {told}", facts.now_s)


def _settle(stored: StoredRound, facts: RoundFacts) -> Next:
    """The services that waited for the node must run again, and ports and URLs answer, before the next node goes."""
    round = stored.round
    done = _done(stored, round.node.note if round.node else "")
    if round.cancelled_by or stored.visit.is_forced:
        awaited = " and ".join(["published ports"] * bool(stored.ports) + ["URLs"] * bool(stored.urls))
        untested = f"the {awaited} have not passed their test after node {_name(stored)}"
        is_untested = awaited and not stored.visit.has_tried_ports
        return _warned(replace(done, ports=(), urls=()), untested) if is_untested else done
    if facts.swarm is None:
        return _unseen(facts)
    if short := _short(stored, facts.swarm):
        return Wait(f"{listing(short)} lacks replicas since node {_name(stored)} is back", REPLICAS_S)
    steady = Wait(f"checking the services of node {_name(stored)}", STEADY_S, then=done)
    return _await_answers(stored, facts, facts.swarm) or steady


# --- Spreading


def _spread(stored: StoredRound, facts: RoundFacts) -> Next:
    round = stored.round
    emptied = [one.id for one in round.nodes if one.state is NodeProgress.DONE]
    if round.cancelled_by or stored.visit.is_forced or not emptied:
        return ended(stored, facts.now_s)
    if facts.swarm is None:
        return _unseen(facts)
    return _await_answers(stored, facts, facts.swarm) or _choose_move(stored, facts, facts.swarm, emptied)


def _choose_move(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, emptied: Sequence[str]) -> Next:
    if (move := spreading.next_move(swarm, emptied, stored.unmoved)) is None:
        return ended(stored, facts.now_s)
    if down := checks.down_fault(swarm.nodes, stored.round.ignored):
        return Wait(down, GRACE_S)
    if busy := facts.busy or facts.releasing or facts.transfers.get(move.source_id):
        return Wait(f"waiting for its turn to spread the replicas: {busy}", TURN_S)
    return Wait("spreading the replicas", STEADY_S, then=replace(_at(stored, RoundStep.MOVE), move=move))


def _move(stored: StoredRound, facts: RoundFacts) -> Next:
    """As in a drain, the source is paused, and a constraint keeps the service off it. Both end after one replica."""
    move = stored.move
    swarm = facts.swarm
    if swarm is None or move is None:
        return _unseen(facts)
    after = replace(_at(stored, RoundStep.SPREAD), move=None)
    if (node := swarm.node(move.source_id)) is None:
        return _missing(move.source, after)
    if not move.is_over:
        return _follow_move(stored, facts, swarm, move, node)
    if checks.is_paused(node) or any(node.id in nodes_left(one.spec) for one in swarm.services):
        return Wait(_moving(move), GRACE_S, Act.END_MOVE)
    return stopped(after, move.failure, facts.now_s) if move.failure else after


def _follow_move(stored: StoredRound, facts: RoundFacts, swarm: SwarmData, move: Move, node: Node) -> Next:
    """A service is spread no further once a move has gone otherwise than predicted."""

    def over(failure: str = "") -> StoredRound:
        ended = replace(move, is_over=True, failure=failure)
        return replace(stored, move=ended, unmoved=(*stored.unmoved, move.service_id))

    service = next((one for one in swarm.services if one.id == move.service_id), None)
    if service is None or drain_of(node) or node.availability == "drain" or stored.round.cancelled_by:
        return over()
    if facts.trouble:
        return over(facts.trouble)
    if spreading.has_left(move, swarm):
        moved = _with(over(), moved=stored.round.moved + 1)
        unmoved = stored.unmoved if spreading.has_arrived(move, swarm) else moved.unmoved
        return Wait(_moving(move), MONITOR_S, then=replace(moved, unmoved=unmoved))
    late = f"no replica of {move.service} has moved off node {move.source} within {duration_text(REPLICAS_S)}"
    return Wait(_moving(move), REPLICAS_S, None if node.id in nodes_left(service.spec) else Act.MOVE, over(late))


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
