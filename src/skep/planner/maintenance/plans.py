"""Plans a round: the order of its nodes, their outages, and what keeps it from starting."""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model.docker.engine import Node, Task
from skep.model.domains.urls import UrlView
from skep.model.hosts.hosts import EngineVersions, HostBoot
from skep.model.maintenance import DomainOutage, NodeProgress, RoundNode, RoundPlan, RoundRequest
from skep.model.swarm.nodes import is_maintained
from skep.model.views.views import DrainEffectView
from skep.planner.domains.proxies import proxies_of
from skep.planner.explain.scheduler import Scheduler
from skep.planner.maintenance import checks
from skep.planner.maintenance.domains import domain_outages
from skep.planner.unsaved.reports import MountReport
from skep.planner.volumes.sites import SwarmData

Predict = Callable[[Node, SwarmData], Sequence[DrainEffectView]]
"""Predicts the effects of a node's drain in such a Swarm."""

IGNORED = "it is ignored"

NO_PROBE = (
    "the manager neither has the image of the setting backup_image nor can pull it. Unless the nodes have it, the "
    "overlay test will stop the round after its first node"
)


@dataclass(frozen=True, slots=True)
class HostSurvey:
    """A host before a round."""

    boot: HostBoot
    versions: EngineVersions
    autolock: bool


@dataclass(frozen=True, slots=True)
class RoundSurvey:
    """A Swarm before a round. All keys are the IDs of nodes.

    chosen: the nodes that the request is about.
    machines: the group of each node whose machine skep has created.
    faults: why skep cannot work on a host.
    can_probe: the image for the test of an overlay is available.
    urls: those of the cluster. Only a preview needs them.
    """

    swarm: SwarmData
    predict: Predict
    chosen: Collection[str]
    ignored: Collection[str] = ()
    machines: Mapping[str, str] = field(default_factory=dict)
    faults: Mapping[str, str] = field(default_factory=dict)
    hosts: Mapping[str, HostSurvey] = field(default_factory=dict)
    can_probe: bool = True
    mounts: MountReport = field(default_factory=MountReport)
    urls: Sequence[UrlView] = ()


def left_out(node: Node, survey: RoundSurvey) -> str:
    """Why no round touches the node, or ""."""
    if node.id in survey.ignored:
        return IGNORED
    if node.id in survey.machines:
        return f"group {survey.machines[node.id]} updates its machines by replacing them"
    return checks.PAUSED if checks.is_paused(node) else ""


def plan(request: RoundRequest, survey: RoundSurvey) -> RoundPlan:
    """The nodes of a round in their order, with its warnings and the obstacles to its start.

    A scheduled round has no obstacles. It skips the nodes that it must not take, and stops if one is down.
    """
    chosen = [node for node in survey.swarm.nodes if node.id in survey.chosen]
    swarm = survey.swarm
    nodes = []
    strays: dict[str, str] = {}
    down: list[DomainOutage] = []
    for node in sorted(chosen, key=lambda one: _place(one, survey)):
        effects = survey.predict(node, swarm)
        planned = _planned(request, survey, node, effects)
        nodes.append(planned)
        if planned.state is NodeProgress.PENDING:
            strays = {one.service: one.detail for one in effects if one.volumes and one.effect != "stop"} | strays
            down += domain_outages(node.name, planned.outages, swarm, survey.urls)
            swarm = replace(swarm, tasks=_after_drain(node, swarm))
    taken = [one for one in nodes if one.state is NodeProgress.PENDING]
    hosts = {node.name: survey.hosts[node.id] for node in taken if node.id in survey.hosts}
    warnings = tuple(f"{name}: {detail}" for name, detail in strays.items())
    warnings += (*_restart_warnings(hosts), *_version_warnings(hosts))
    if taken and len(swarm.nodes) > 1 and not survey.can_probe:
        warnings += (NO_PROBE,)
    warnings += tuple(dict.fromkeys(note for node in taken for note in survey.mounts.of(node_id=node.id).notes))
    obstacles = () if request.group else tuple(_obstacles(request, survey, taken))
    proxy_nodes = tuple(proxy.node for proxy in proxies_of(survey.swarm))
    return RoundPlan(request.cluster, tuple(nodes), warnings, obstacles, tuple(survey.urls), tuple(down), proxy_nodes)


def _place(node: Node, survey: RoundSurvey) -> tuple[int, int, str, str]:
    """The key for the order of the nodes.

    Within a role, the nodes with brief outages go last. Swarm prefers an emptied node for their replicas, which then
    need not move a second time.
    """
    outages = checks.outages_of(node, survey.swarm, survey.predict(node, survey.swarm))
    return checks.rank_of(node), sum(outage.is_brief for outage in outages), node.name, node.id


def _planned(request: RoundRequest, survey: RoundSurvey, node: Node, effects: Sequence[DrainEffectView]) -> RoundNode:
    """One node of the plan: skipped with a reason, or pending with its outages."""
    planned = RoundNode(node.id, node.name, checks.role_of(node))
    outages = checks.outages_of(node, survey.swarm, effects)
    why = left_out(node, survey)
    if request.group:
        why = why or survey.faults.get(node.id, "") or checks.skip_reason(outages, are_allowed=request.force)
    if why:
        return replace(planned, state=NodeProgress.SKIPPED, note=why)
    if node.availability == "drain" and not is_maintained(node):
        return replace(planned, note="it stays drained", outages=outages)
    jobs = checks.jobs_on(node, survey.swarm)
    return replace(planned, note=f"the round waits for job {', '.join(jobs)}" if jobs else "", outages=outages)


def _after_drain(node: Node, swarm: SwarmData) -> Sequence[Task]:
    """The tasks once the node is back. Replicas that have moved share a later node, and may stop together there."""
    scheduler = Scheduler([peer for peer in swarm.nodes if peer.id != node.id], swarm.services, swarm.tasks)
    services = {service.id: service for service in swarm.services if not checks.is_finite_job(service)}
    counts = Counter((task.service_id, task.node_id) for task in swarm.tasks)
    tasks = []
    for task in swarm.tasks:
        is_moved = task.node_id == node.id and task.slot and task.service_id in services
        fitting = scheduler.fitting(services[task.service_id])[0] if is_moved else []
        if not fitting:
            tasks.append(task)
            continue
        loads = [counts[task.service_id, other.id] for other in fitting]
        target = fitting[loads.index(min(loads))]
        tasks.append(replace(task, node_id=target.id))
        counts[task.service_id, target.id] += 1
    return tasks


def _restart_warnings(hosts: Mapping[str, HostSurvey]) -> Iterator[str]:
    """Warn of settings that keep a node from returning. They matter without a reboot: a command may restart Docker."""
    if names := [name for name, host in hosts.items() if host.boot.has_live_restore]:
        yield (
            f"Docker will not start again on {', '.join(names)}, because live-restore does not work in a Swarm. "
            "Remove it from /etc/docker/daemon.json"
        )
    if names := [name for name, host in hosts.items() if host.autolock]:
        yield (
            f"the Swarm has autolock, so {', '.join(names)} will not return from a reboot or a restart of Docker "
            "until you run `docker swarm unlock` there. Have the key ready: `docker swarm unlock-key`"
        )


def _version_warnings(hosts: Mapping[str, HostSurvey]) -> Iterator[str]:
    alike: dict[EngineVersions, list[str]] = {}
    for name, host in hosts.items():
        alike.setdefault(host.versions, []).append(name)
    return filter(None, (checks.version_warning(names, one.installed, one.candidate) for one, names in alike.items()))


def _obstacles(request: RoundRequest, survey: RoundSurvey, taken: Sequence[RoundNode]) -> Iterator[str]:
    """The reasons why a round that a user asks for cannot start. `taken` are the nodes that it would not skip."""
    nodes = survey.swarm.nodes
    ids = {one.id for one in taken}
    if not taken:
        yield "all of its nodes would be skipped"
    if down := checks.down_fault(nodes, survey.ignored):
        yield f"{down}. To go on without a node, use --ignore NODE"
    if quorum := next(filter(None, (checks.quorum_fault(one, nodes) for one in nodes if one.id in ids)), ""):
        advice = "Bring back or remove each missing manager, or name only workers with --node"
        yield f"{quorum}. {'Try again in a moment' if checks.is_after_election(nodes) else advice}"
    for node in taken:
        if node.id in survey.faults:
            yield f"node {node.name}: {survey.faults[node.id]}"
        if losses := checks.losses_of(node.outages, "To give the data up and go on, use"):
            yield f"node {node.name}: {losses}. To go on without the node, use --ignore {node.name}"
        harm = [str(outage) for outage in node.outages if outage.needs_force and not outage.loses_files]
        if harm and not request.force:
            yield f"node {node.name} needs --force: {'; '.join(harm)}"
