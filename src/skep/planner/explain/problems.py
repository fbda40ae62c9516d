"""Derives the problems of nodes and clusters, and merges all problems so that each cause is reported once.

A cluster's outage explains its unreachable objects and managers. A node's problem explains the services that lost
replicas there, and its group's repair. `Causes` does the merging: it takes each object's main problem as a
`Symptom`, and attributes it to an outage or to a node's `Incident`, if one explains it.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.phrases import LIVES_ELSEWHERE
from skep.model.state import Life, Role
from skep.model.suggest import SiteKind
from skep.model.swarm.nodes import DataDrain, Drain
from skep.model.views.overview import Attention, ClusterSummary, NodeState, NodeSummary, ProblemView, Remedy
from skep.planner.explain.object_problems import NO_STEP, AutomaticStep, Shortfall, listing, soonest
from skep.planner.explain.reasons import ELSEWHERE, NEVER, TAKE_LEAD, advice_for, grace_s
from skep.planner.explain.swarm_outage import SwarmOutage

RECOVERY_S = 20.0
"""A node's problem lasts at least this long, because a Swarm reports the node's lost replicas with a delay."""

JITTER_S = 1.0
"""A step whose time moves by less than this keeps its time, so that the problem does not count as changed."""

_OUTAGE_SYMPTOMS = frozenset(
    {
        "LookFailed",
        "Pending",
        "SourceSilent",
        "Unreachable",
        "PartitionSuspected",
        "Held",
        "WaitingForQuorum",
        "NotReady",
        "HostDown",
        "Repairing",
    }
)
_SERVICE_SYMPTOMS = frozenset({"Repairing", "SourceSilent", "Unplaceable"})
_GROUP_SYMPTOMS = frozenset({"Repairing", "NotReady", "WaitingForQuorum", "Unreachable", "HostDown"})
_DELIBERATE = frozenset({"NodeDraining", "NodeDrained", "NodeMaintained", "NodePaused"})
"""The reasons of a node's problem that are no failures: somebody has drained or paused it."""
_COVERS_MACHINES = frozenset({"RemediationRestricted", "FailedCreate", "FailedStart", "FailedDelete"})
"""Reasons for which a group cannot repair its failed machines."""

_PAST: Mapping[str, str] = {
    "MachineStopped": "machine had stopped",
    "MachineLost": "machine was lost",
    "MachineUnhealthy": "machine was unhealthy",
    "MachineNotReady": "machine was not ready",
    "HostDown": "host was down",
    "HostRebooting": "host was down for maintenance",
    "EngineUnreachable": "engine was unreachable",
    "EngineLost": "engine was lost",
}
"""The cause to show once a node's failure is over, by reason."""


# --- Nodes


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """The inputs for one node.

    life: the state of its machine, or None if skep does not manage one.
    step, then: the next steps for the machine or engine.
    overdue: the machine has been joining, or of unknown health, for too long.
    is_host: its machine is somebody's own host, which skep cannot start or replace.
    volumes: the volumes that are pinned to it.
    """

    node: NodeSummary
    life: Life | None = None
    error: str = ""
    since_s: float = 0.0
    step: AutomaticStep = NO_STEP
    then: AutomaticStep = NO_STEP
    drain: Drain | None = None
    overdue: bool = False
    is_host: bool = False
    volumes: tuple[str, ...] = ()

    @property
    def is_maintained(self) -> bool:
        return self.drain is not None and self.drain.is_maintenance


def node_problem(facts: NodeFacts, site: SiteKind = SiteKind.PLAIN) -> ProblemView | None:
    """Return the node's problem, if it has one. Ordinary joins and removals belong to the group's rollout."""
    node = facts.node
    is_drained = node.availability == "drain"
    is_down = node.state in (NodeState.DOWN, NodeState.LOST)
    if facts.life is not None and (is_down or facts.overdue):
        return _machine_problem(facts, site)
    if is_down and not is_drained:
        return _unmanaged_problem(facts)
    if node.state is not NodeState.LEAVING and node.availability in ("drain", "pause"):
        return _drain_problem(facts)
    return None


def _on_node(facts: NodeFacts, attention: Attention, reason: str, cause: str, advice: str, command: str) -> ProblemView:
    node = facts.node
    return ProblemView(
        id=f"node/{node.id}",
        attention=attention,
        kind="node",
        subject=node.id,
        name=node.name,
        reason=reason,
        cause=cause,
        cluster=node.cluster,
        error=facts.error,
        since_s=facts.since_s,
        next=facts.step.text,
        next_at_s=facts.step.at_s,
        then=facts.then.text,
        then_at_s=facts.then.at_s,
        advice=advice,
        command=command,
        nodes=(node.id,),
    )


def _machine_problem(facts: NodeFacts, site: SiteKind) -> ProblemView:
    """The problem of a node whose machine or host belongs to a group."""
    command = f"skep group describe {facts.node.group}"
    if facts.is_host and facts.is_maintained:
        waiting = replace(facts, step=AutomaticStep("skep waits for it to return"))
        command = f"skep maintain {facts.node.cluster}"
        return _on_node(waiting, Attention.UNDER_WAY, "HostRebooting", "host is down for maintenance", "", command)
    if facts.is_host and facts.node.state is not NodeState.LOST:
        advice = advice_for("HostDown", site, name=facts.node.group)
        cause = "host is down, and skep does not replace hosts"
        waiting = replace(facts, step=AutomaticStep("skep waits for it to return"))
        return _on_node(waiting, Attention.UNDER_WAY, "HostDown", cause, advice, command)
    if facts.node.state is NodeState.JOINING:
        advice = "Check its init script and its network."
        return _on_node(facts, Attention.NEEDS_YOU, "MachineNotReady", "machine is still not ready", advice, command)
    if facts.node.state is NodeState.LOST:
        word = "lost"
    elif facts.life is Life.STOPPED:
        word = "stopped"
    else:
        word = "unhealthy"
    return _on_node(facts, Attention.UNDER_WAY, f"Machine{word.title()}", f"machine {word}", "", command)


def _unmanaged_problem(facts: NodeFacts) -> ProblemView:
    """The problem of a node or engine that is down and belongs to no group."""
    node = facts.node
    command = f"skep cluster describe {node.cluster}"
    if node.node_id:
        demotion = f"`docker node demote {node.node_id}` and " if node.role == Role.MANAGER else ""
        advice = f"Start its machine, or remove the node with {demotion}`docker node rm {node.node_id}`."
        if facts.volumes:
            advice = f"Start its machine: it holds the data of {listing([*facts.volumes])}."
        return _on_node(
            facts, Attention.NEEDS_YOU, "NodeDown", "node is down, and no group replaces it", advice, command
        )
    advice = "Start the engine, or remove it from the cluster."
    if node.state is NodeState.LOST:
        return _on_node(facts, Attention.NEEDS_YOU, "EngineLost", "engine lost", advice, command)
    attention = Attention.UNDER_WAY if facts.step.text else Attention.NEEDS_YOU
    return _on_node(facts, attention, "EngineUnreachable", "engine unreachable", advice, command)


def _drain_problem(facts: NodeFacts) -> ProblemView:
    """The problem of a node that is paused, drained or being drained."""
    node = facts.node
    drain = facts.drain
    by = "outside skep"
    if drain:
        by = f"by {drain.who}: {drain.why}" if drain.why else f"by {drain.who}"
    facts = NodeFacts(node, since_s=float(drain.since_s) if drain else 0.0)
    command = f"skep maintain {node.cluster}"
    if drain and not drain.done:
        facts = replace(facts, step=AutomaticStep("skep moves its replicas to other nodes"))
        advice = "To cancel the drain, activate the node."
        draining = _on_node(facts, Attention.UNDER_WAY, "NodeDraining", f"being drained {by}", advice, command)
        return draining if drain.is_maintenance else _with_activation(draining)
    word = "drained" if node.availability == "drain" else "paused"
    if drain and drain.is_maintenance:
        advice = "It gets no new replicas until its maintenance is over."
        return _on_node(facts, Attention.ON_PURPOSE, "NodeMaintained", f"{word} {by}", advice, command)
    advice = "It gets no new replicas until you activate it."
    return _with_activation(_on_node(facts, Attention.ON_PURPOSE, f"Node{word.title()}", f"{word} {by}", advice, ""))


def _with_activation(problem: ProblemView) -> ProblemView:
    return replace(problem, command=f"skep activate {problem.name}", remedy=Remedy("activate", "node", problem.subject))


def with_rounds(problem: ProblemView, others: Iterable[ProblemView]) -> ProblemView:
    """The node's problem, changed to NodeLeftDrained if no round of maintenance is among the `others`.

    Nobody would activate a node whose round is gone, as after a restore of skep's state.
    """
    if problem.reason not in ("NodeMaintained", "HostRebooting"):
        return problem
    rounds = (other for other in others if other.reason in ("Maintaining", "MaintenanceStopped"))
    if any(round.cluster == problem.cluster for round in rounds):
        return problem
    return replace(
        _with_activation(problem),
        attention=Attention.UNDER_WAY,
        reason="NodeLeftDrained",
        cause="drained for a round of maintenance that skep does not know",
        since_s=0.0,
        next="",
        advice="Check its host, and activate the node.",
    )


def data_drain_problem(drain: DataDrain) -> ProblemView:
    """Describe a node whose volumes move before its drain. A copy may take hours, so it never needs a user."""
    node = NodeSummary(f"{drain.cluster}/{drain.node_id}", drain.node, NodeState.READY, drain.cluster)
    step = "skep moves its volumes to other nodes, and then its replicas"
    draining = _drain_problem(NodeFacts(node, drain=drain.drain))
    return replace(draining, id=f"{draining.id}/NodeMovingData", reason="NodeMovingData", next=step)


# --- Clusters


def cluster_problem(cluster: ClusterSummary, swarm: SwarmOutage | None, site: SiteKind) -> ProblemView:
    """Describe the outage of a stale cluster. `swarm` is None until a search for a manager has failed."""
    is_swarm = cluster.kind == "swarm"
    outage = ProblemView(
        id=f"cluster/{cluster.id}",
        attention=Attention.UNDER_WAY,
        kind="cluster",
        subject=cluster.id,
        name=cluster.id,
        reason="ClusterUnreachable",
        cause="skep cannot read the Swarm" if is_swarm else "most or all of its engines are unreachable",
        cluster=cluster.id,
        error=cluster.error,
        next="skep continues when the cluster responds",
        advice=advice_for("ClusterUnreachable", site, members="managers" if is_swarm else "engines"),
        command=f"skep cluster describe {cluster.id}",
    )
    if swarm and swarm.other_swarm:
        return replace(
            outage,
            attention=Attention.NEEDS_YOU,
            reason="OtherSwarm",
            cause="only a manager of another Swarm responds",
            next="skep continues when its own Swarm responds",
            advice="Bring back the Swarm's managers. If they are gone for good, accept the new Swarm.",
            command=f"skep cluster accept {cluster.id} {swarm.other_swarm}",
        )
    if not LIVES_ELSEWHERE.find(cluster.error):
        if swarm is None:
            return outage
        return replace(outage, cause=swarm.cause, advice=outage.advice if site.is_installed else swarm.advice)
    told = replace(outage, cause=ELSEWHERE.cause, advice=ELSEWHERE.advice, command=TAKE_LEAD)
    return replace(told, attention=Attention.NEEDS_YOU, next=ELSEWHERE.next or "")


# --- Merging


@dataclass(frozen=True, slots=True)
class Symptom:
    """An object and its main problem. That is None if its reconcile has not noticed a failed node or cluster yet."""

    kind: str
    name: str
    cluster: str
    problem: ProblemView | None
    shortfalls: tuple[Shortfall, ...] = ()


@dataclass(frozen=True, slots=True)
class Incident:
    """A node's problem. It outlives the node's failure until the replicas and the group have recovered.

    is_maintained: a round of maintenance has planned the node's outages, and needs the user itself if it stops.
    """

    node: NodeSummary
    problem: ProblemView
    is_maintained: bool = False


class Causes:
    """Collects the problems of one moment. Call `add` for each symptom, then `problems`.

    `current` are the incidents of nodes that are in trouble now, and `earlier` those of the previous moment.
    `swarms` explains the outages of Swarms, by cluster.
    """

    def __init__(
        self,
        outages: Iterable[ClusterSummary],
        current: Sequence[Incident],
        earlier: Sequence[Incident],
        wall_s: float,
        swarms: Mapping[str, SwarmOutage] | None = None,
        site: SiteKind = SiteKind.PLAIN,
    ) -> None:
        self._outages = {one.id: cluster_problem(one, (swarms or {}).get(one.id), site) for one in outages}
        self._current = {incident.node.id for incident in current}
        self._wall_s = wall_s
        before = {one.node.id: one.problem for one in earlier}
        self._incidents = {one.node.id: one for one in earlier if one.problem.reason not in _DELIBERATE} | {
            one.node.id: replace(one, problem=aged(one.problem, before.get(one.node.id), wall_s)) for one in current
        }
        self._own: dict[str, ProblemView] = {}
        """The problems of objects that no node or cluster explains, by ID."""
        self._explained: dict[str, list[Symptom]] = {}
        """The symptoms that each problem of a node or cluster explains, by its ID."""
        self._repairs: dict[str, ProblemView] = {}
        """The main problems of the groups that have a failed machine."""

    def add(self, symptom: Symptom) -> None:
        """Attribute a symptom to a cluster or to nodes, or keep it as a problem of its own. Add groups first."""
        problem = symptom.problem
        reason = problem.reason if problem else "Repairing"
        outage = self._outages.get(symptom.cluster)
        has_failed_machine = symptom.kind == "group" and any(
            incident.node.group == symptom.name and incident.problem.reason not in _DELIBERATE
            for incident in self._incidents.values()
        )
        if has_failed_machine and problem and reason not in ("Updating", "Removing", "HoldsData"):
            self._repairs[symptom.name] = problem
        if outage and reason in _OUTAGE_SYMPTOMS:
            self._explained.setdefault(outage.id, []).append(symptom)
        elif causes := self._causes(symptom, reason):
            for node in causes:
                self._explained.setdefault(f"node/{node}", []).append(symptom)
        elif problem and not (has_failed_machine and reason in _GROUP_SYMPTOMS):
            self._own[problem.id] = problem
            # A rollout stays a problem of its own, even if a failed node has set it back.
            if reason == "Updating":
                for node in {shortfall.origin for shortfall in symptom.shortfalls} & self._current:
                    self._explained.setdefault(f"node/{node}", []).append(symptom)

    def _causes(self, symptom: Symptom, reason: str) -> set[str]:
        """Return the nodes that explain all of a service's missing replicas, or none."""
        if symptom.kind != "workload" or reason not in _SERVICE_SYMPTOMS:
            return set()
        if not symptom.shortfalls:
            wanted = ("EngineUnreachable", "EngineLost") if reason == "SourceSilent" else ("NodeDraining",)
            here = (one for one in self._incidents.values() if one.node.cluster == symptom.cluster)
            return {one.node.id for one in here if one.problem.reason in wanted}
        nodes = {one.origin if one.origin in self._incidents else one.node for one in symptom.shortfalls}
        return nodes if all(self._explains(node, reason) for node in nodes) else set()

    def _explains(self, node: str, reason: str) -> bool:
        incident = self._incidents.get(node)
        if incident is None:
            return False
        if reason == "Unplaceable":
            return self._is_open(incident)
        return incident.problem.reason != "NodePaused"

    def _is_open(self, incident: Incident) -> bool:
        """Whether the node is still in trouble, its group is being repaired, or its trouble has only just begun."""
        is_recent = 0 <= self._wall_s - incident.problem.since_s < RECOVERY_S
        node = incident.node
        return node.id in self._current or node.group in self._repairs or (is_recent and bool(node.node_id))

    def incidents(self) -> list[Incident]:
        """Return the incidents that are not over."""
        return [
            incident
            for incident in self._incidents.values()
            if self._is_open(incident) or incident.problem.id in self._explained
        ]

    def problems(self) -> list[ProblemView]:
        """Return one problem for each cause."""
        found = self._own | {p.id: replace(p, services=self._services(p.id)) for p in self._outages.values()}
        parts: dict[str, list[ProblemView]] = {}
        for incident in self.incidents():
            problem = self._with_effects(incident)
            if wider := self._wider_cause(incident):
                parts.setdefault(wider, []).append(problem)
            else:
                found[problem.id] = problem
        unknown = {id for id, incident in self._incidents.items() if incident.node.state is NodeState.UNKNOWN}
        return [_including(p, parts[p.id], unknown) if p.id in parts else p for p in found.values()]

    def _services(self, problem: str) -> tuple[str, ...]:
        return tuple(sorted(symptom.name for symptom in self._explained.get(problem, ()) if symptom.kind == "workload"))

    def _wider_cause(self, incident: Incident) -> str:
        """Return the ID of the cluster's or group's problem that covers this node, or ""."""
        node = incident.node
        group = self._repairs.get(incident.node.group)
        if incident.problem.reason in _DELIBERATE:
            return ""
        if node.cluster in self._outages and (node.role != Role.WORKER or node.state is NodeState.UNKNOWN):
            return self._outages[node.cluster].id
        return group.id if group and group.id in self._own and group.reason in _COVERS_MACHINES else ""

    def _with_effects(self, incident: Incident) -> ProblemView:
        """The node's problem, with the services that it affects and their next step."""
        problem = replace(incident.problem, services=self._services(incident.problem.id))
        symptoms = self._explained.get(problem.id, [])
        steps = [
            shortfall.step
            for s in symptoms
            for shortfall in s.shortfalls
            if incident.node.id in (shortfall.origin, shortfall.node)
        ]
        if incident.node.id not in self._current:
            return _recovering(problem, self._repairs.get(incident.node.group), soonest(steps))
        stuck = next((s.problem for s in symptoms if s.problem and s.problem.reason == "Unplaceable"), None)
        if stuck and (problem.reason in _DELIBERATE or not incident.node.group):
            problem = replace(problem, cause=f"{problem.cause}; {stuck.cause}", error=stuck.error)
            advice = "Bring this node back, or make room on another one."
            return problem if incident.is_maintained else replace(problem, attention=Attention.NEEDS_YOU, advice=advice)
        step = soonest(steps)
        return problem if problem.next else replace(problem, next=step.text, next_at_s=step.at_s)


def _recovering(problem: ProblemView, repair: ProblemView | None, step: AutomaticStep) -> ProblemView:
    """Describe a node whose failure is over, while its replicas or its group are still recovering.

    The cause names only the failure, because it is shown again once the problem is resolved.
    """
    step = AutomaticStep(repair.next, repair.next_at_s) if repair and repair.next else step
    return replace(
        problem,
        attention=Attention.UNDER_WAY,
        reason="NodeRecovering",
        cause=_PAST.get(problem.reason, "node was down"),
        error="",
        next=step.text or "skep waits for the recovery to finish",
        next_at_s=step.at_s,
        then="",
        then_at_s=0.0,
        advice="",
    )


def _including(problem: ProblemView, parts: Sequence[ProblemView], unknown: Collection[str]) -> ProblemView:
    """Add the problems of nodes to the problem that covers them. Restarting a manager needs no quorum.

    The `unknown` nodes may be well: only their Swarm could tell.
    """
    failed = sorted(part.name for part in parts if part.subject not in unknown)
    restart = next((p for p in parts if p.reason == "MachineStopped" and problem.kind == "cluster"), problem)
    if restart is not problem:
        advice = "If a machine does not start, fix its error."
        problem = replace(problem, advice=advice, command=restart.command, error=restart.error or problem.error)
    return replace(
        problem,
        cause=f"{problem.cause} (failed: {listing(failed)})" if failed else problem.cause,
        next=f"{restart.name}: {restart.next}" if restart in parts else problem.next,
        next_at_s=restart.next_at_s,
        services=tuple(sorted({name for p in (problem, *parts) for name in p.services})),
        nodes=tuple(sorted(p.subject for p in parts)),
    )


# --- Time


def aged(problem: ProblemView, before: ProblemView | None, wall_s: float) -> ProblemView:
    """Continue a problem from its previous state, and hand it to the user once waiting has not helped."""
    since_s = problem.since_s or wall_s
    next_at_s = problem.next_at_s
    then_at_s = problem.then_at_s
    if before is not None and is_same_cause(problem, before):
        since_s = before.since_s
        next_at_s = before.next_at_s if abs(next_at_s - before.next_at_s) < JITTER_S else next_at_s
        then_at_s = before.then_at_s if abs(then_at_s - before.then_at_s) < JITTER_S else then_at_s
    is_overdue = wall_s - since_s >= grace_s(problem.reason)
    attention = Attention.NEEDS_YOU if is_overdue else problem.attention
    kept = (problem.attention, problem.since_s, problem.next_at_s, problem.then_at_s)
    if (attention, since_s, next_at_s, then_at_s) == kept:
        return problem
    return replace(problem, attention=attention, since_s=since_s, next_at_s=next_at_s, then_at_s=then_at_s)


def can_become_overdue(problem: ProblemView) -> bool:
    """Whether time alone can hand the problem to the user."""
    if problem.reason == "InterruptedByMaintenance":  # its excuse runs out
        return True
    return problem.attention is Attention.UNDER_WAY and grace_s(problem.reason) < NEVER


def is_same_cause(problem: ProblemView, before: ProblemView) -> bool:
    """Whether a problem continues an earlier one with the same ID."""
    if problem.kind == "node":
        return (problem.reason in _DELIBERATE) == (before.reason in _DELIBERATE)
    return problem.reason == before.reason and (problem.reason != "Updating" or problem.cause == before.cause)


def by_urgency(problems: Iterable[ProblemView]) -> tuple[ProblemView, ...]:
    """Sort by who acts next, then outages first, then oldest first."""
    rank = {attention: number for number, attention in enumerate(Attention)}
    return tuple(sorted(problems, key=lambda p: (rank[p.attention], not (p.outage or p.domains), p.since_s, p.id)))
