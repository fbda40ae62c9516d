"""The checks that a round's plan makes for all nodes, and that its steps repeat for each one."""

import math
import re
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from skep.model import suggest
from skep.model.docker.engine import ALIVE_STATES, WANTED_STATES, Node, Service, is_global, is_job
from skep.model.doctor.doctor import PROBE_LABEL
from skep.model.json import number_at, value_at
from skep.model.maintenance import NodeOutage
from skep.model.runs.runs import RUN_LABEL
from skep.model.swarm.nodes import Availability, availability_of, serves
from skep.model.swarm.service_drain import is_settled
from skep.model.swarm.service_update import may_complete
from skep.model.views.views import DrainEffectView
from skep.planner.explain.scheduler import Scheduler
from skep.planner.quorum import majority
from skep.planner.stacks.objects import references
from skep.planner.volumes.sites import SwarmData

ROLES = ("manager", "leader", "worker")
"""The roles in the order of a round. With the leader last among the managers, the Swarm elects only once."""

PAUSED = "it is paused, so its pinned services would not start again"

OTHER_ENCRYPTION = re.compile(r"29\.(?:[01]|2\.0)(?![0-9])")
"""The Engine versions whose encrypted overlays pass nothing to all others, earlier or later."""


def role_of(node: Node) -> str:
    """The node's role in a round: one of ROLES."""
    if node.leader:
        return "leader"
    return "manager" if node.reachability else "worker"


def rank_of(node: Node) -> int:
    """The place of the node's role in a round."""
    return ROLES.index(role_of(node))


def is_paused(node: Node) -> bool:
    """Whether the node is paused for good. A drain pauses its node too."""
    return availability_of(node) is Availability.PAUSED


def down_fault(nodes: Iterable[Node], ignored: Collection[str]) -> str:
    """Name the nodes that are not up, or return ""."""
    down = sorted((node.name, node.state) for node in nodes if node.id not in ignored and not serves(node))
    words = {"ready": "is unreachable", "unknown": "has not reported to the Swarm's leader yet"}
    return ", ".join(f"node {name} {words.get(state, f'is {state}')}" for name, state in down)


def quorum_fault(node: Node, nodes: Sequence[Node]) -> str:
    """Why the managers cannot spare this node, although a Swarm of their number could. No force overrules that."""
    managers = [other for other in nodes if other.reachability]
    others = [other for other in managers if other.id != node.id]
    missing = sorted(other.name for other in others if not serves(other))
    if not node.reachability or not missing or len(others) - len(missing) >= majority(len(managers)):
        return ""
    if is_after_election(others):
        return f"waiting for {', '.join(missing)} to report to the Swarm's new leader"
    verb = "is" if len(missing) == 1 else "are"
    return f"the Swarm would lose its quorum without manager {node.name}, because {', '.join(missing)} {verb} not up"


def is_after_election(nodes: Iterable[Node]) -> bool:
    """Whether all managers vote, although some are unknown: a new leader marks each node so until it has reported."""
    missing = [node for node in nodes if node.reachability and not serves(node)]
    return bool(missing) and all((node.state, node.reachability) == ("unknown", "reachable") for node in missing)


def outages_of(node: Node, swarm: SwarmData, effects: Sequence[DrainEffectView]) -> tuple[NodeOutage, ...]:
    """The outages while the node is out, given the `effects` of its drain.

    A round waits for the jobs that are running. Their future runs have an outage if they need a volume of the node.
    """
    jobs = {service.name for service in swarm.services if is_finite_job(service)}
    why = no_spare(node, swarm.nodes)
    own = [NodeOutage("", why)] if why else []
    lasting = [effect for effect in effects if effect.service not in jobs]
    idle = (effect for effect in effects if effect.service in jobs and effect.pinned and not effect.replicas)
    lasting += (replace(effect, detail=f"its runs wait for volume {', '.join(effect.volumes)}") for effect in idle)
    short = short_services(swarm)
    sound = {service.name for service in swarm.services if is_settled(service) and service.id not in short}
    return (
        *own,
        *(_outage(one, is_sound=one.service in sound) for one in lasting if one.needs_force or one.loses_files),
    )


def no_spare(node: Node, nodes: Sequence[Node]) -> str:
    """Why the managers are too few to work without this node, or ""."""
    if not node.reachability:
        return ""
    managers = sum(bool(other.reachability) for other in nodes)
    return _NO_SPARE.get(managers, "")


def _outage(effect: DrainEffectView, *, is_sound: bool) -> NodeOutage:
    """`is_sound`: the service has all of its replicas and a finished rollout, so a replacement is likely to start."""
    if effect.loses_files:
        return NodeOutage(effect.service, effect.detail, leaves_data=True, loses_files=True, is_unseen=effect.is_unseen)
    stays = effect.effect == "stop"
    if is_sound and not stays:
        return NodeOutage(effect.service, effect.detail, needs_force=False, is_brief=True)
    return NodeOutage(effect.service, effect.detail, not (effect.pinned and stays), bool(effect.volumes) and not stays)


_NO_SPARE = {
    1: "it is the only manager, so the Swarm can neither be changed nor heal while it is down",
    2: "it is one of two managers, so the Swarm can neither be changed nor heal while it is down",
}


def is_finite_job(service: Service) -> bool:
    """Whether the service is a job, whose tasks a drain would interrupt for good."""
    runs_once = value_at(service.spec, "TaskTemplate", "RestartPolicy", "Condition") == "none"
    is_own = RUN_LABEL in service.labels or PROBE_LABEL in service.labels
    return is_own or is_job(service.spec) or (runs_once and not is_global(service.spec))


def jobs_on(node: Node, swarm: SwarmData, until_s: float = math.inf, down: Collection[str] = ()) -> list[str]:
    """Name the active jobs on the node, and the runs that may use the services which go `down` with it.

    Runs that were created after the wall time `until_s` are left out.
    """
    clients = {service.id for service in _clients(swarm, down)}
    jobs = {service.id: service.name for service in swarm.services if is_finite_job(service)}
    tasks = (t for t in swarm.tasks if t.service_id in jobs)
    tasks = (t for t in tasks if t.node_id == node.id or (t.run and t.service_id in clients))
    tasks = (t for t in tasks if t.created_s <= until_s or not t.run)
    return sorted(
        {t.run or jobs[t.service_id] for t in tasks if t.desired_state in WANTED_STATES and t.state in ALIVE_STATES}
    )


def dependants(node: Node, swarm: SwarmData, down: Collection[str]) -> set[str]:
    """Name the services whose runs need the node itself, its vote, or the services that go `down` with it."""
    scheduler = Scheduler([other for other in swarm.nodes if other.id != node.id], swarm.services, ())
    halts = no_spare(node, swarm.nodes)
    tied = (service for service in swarm.services if halts or is_global(service.spec) or scheduler.fitting(service)[1])
    return {service.name for service in (*tied, *_clients(swarm, down)) if RUN_LABEL not in service.labels} | {*down}


def sound_clients(swarm: SwarmData, down: Collection[str]) -> dict[str, str]:
    """The services that lack no replica now, and may crash while those that go `down` are away. Names, by ID."""
    short = short_services(swarm)
    clients = (service for service in _clients(swarm, down) if not is_finite_job(service))
    return {service.id: service.name for service in clients if service.id not in short}


def _clients(swarm: SwarmData, servers: Collection[str]) -> list[Service]:
    """The services that share a network with these."""
    used = (ref for service in swarm.services if service.name in servers for ref in references(service.spec))
    networks = {ref for ref in used if ref[0] == "network"}
    return [service for service in swarm.services if networks.intersection(references(service.spec))]


def short_services(swarm: SwarmData) -> dict[str, str]:
    """The names of the services that lack a replica, by ID. Replicas that may complete count until they have."""
    up = {node.id for node in swarm.nodes if node.state != "down"}
    running = {(t.service_id, t.slot or t.node_id) for t in swarm.tasks if t.runs and t.node_id in up}
    coming = (t for t in swarm.tasks if t.desired_state in WANTED_STATES and t.state != "complete")
    starting = {t.service_id for t in coming if (t.service_id, t.slot or t.node_id) not in running}
    counts = Counter(id for id, _ in running)
    scheduler = Scheduler(swarm.nodes, swarm.services, ())

    def is_short(service: Service) -> bool:
        if may_complete(service):
            return service.id in starting
        if is_global(service.spec):
            return any((service.id, node.id) not in running for node in scheduler.fitting(service)[0])
        return counts[service.id] < number_at(service.spec, "Mode", "Replicated", "Replicas")

    return {service.id: service.name for service in swarm.services if not is_finite_job(service) and is_short(service)}


def version_warning(names: Sequence[str], before: str, after: str, *, is_past: bool = False) -> str:
    """The warning if the Engine's major version or its encryption changes on these nodes, or ""."""
    old = before.partition(".")[0]
    new = after.partition(".")[0]
    if not (old.isdecimal() and new.isdecimal()):
        return ""
    change = f"the Engine of {', '.join(names)} {'has changed' if is_past else 'may change'} from {before} to {after}"
    if bool(OTHER_ENCRYPTION.match(before)) != bool(OTHER_ENCRYPTION.match(after)):
        return f"{change}. Encrypted overlay networks pass no traffic between Engines 29.0 to 29.2.0 and all others"
    return f"{change}, another major version. Read its release notes" if old != new else ""


def losses_of(outages: Sequence[NodeOutage], way: str) -> str:
    """Describe the outages that give data up, or return "". `way` begins the sentence that says how to accept them."""
    losing = [outage for outage in outages if outage.loses_files]
    flags = suggest.accept_loss(*(outage.service for outage in losing if not outage.is_unseen))
    details = "; ".join(map(str, losing))
    return f"{details}. {way} `{flags}`" if flags else details


def skip_reason(outages: Sequence[NodeOutage], *, are_allowed: bool) -> str:
    """Why a scheduled round skips a node with these outages, or ""."""
    if strays := [str(outage) for outage in outages if outage.leaves_data]:
        return f"a service would leave its data behind ({'; '.join(strays)})"
    unallowed = "" if are_allowed else "; ".join(map(str, outages))
    return f"its group does not set AllowOutages ({unallowed})" if unallowed else ""
