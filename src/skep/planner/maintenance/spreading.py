"""Chooses the replicas that return to the nodes which a round has emptied. Swarm itself never moves one."""

from collections import Counter
from collections.abc import Collection, Iterator

from skep.model.docker.engine import Service
from skep.model.json import list_at, number_at
from skep.model.maintenance import Move
from skep.model.swarm.service_drain import excluded_nodes, is_paced, is_settled, may_start_first, written_mounts
from skep.model.swarm.service_update import may_complete, with_earlier_login
from skep.planner.explain.scheduler import Scheduler
from skep.planner.maintenance.checks import is_finite_job, short_services
from skep.planner.render.constraints import is_open
from skep.planner.volumes.sites import SwarmData


def next_move(swarm: SwarmData, emptied: Collection[str], unmoved: Collection[str]) -> Move | None:
    """The move to one of the `emptied` nodes that evens the Swarm out most, or None if none does.

    Each move evens out its service, or else the nodes' totals without harm to the service. So the moves come to an end.
    """
    short = short_services(swarm)
    services = [one for one in swarm.services if one.id not in (*unmoved, *short) and _may_move(one, swarm)]
    ranked = [pair for service in sorted(services, key=lambda s: s.name) for pair in _moves(service, swarm, emptied)]
    return max(ranked, key=lambda pair: pair[0])[1] if ranked else None


def _may_move(service: Service, swarm: SwarmData) -> bool:
    """Whether moving a replica leaves no data behind, causes no outage, and replaces no other replica."""
    has_spare = is_paced(service) and number_at(service.spec, "Mode", "Replicated", "Replicas") > 1
    tasks = swarm.tasks_of(service)
    return (
        (may_start_first(service) or has_spare)
        and is_settled(service)
        and not (
            written_mounts(service) or excluded_nodes(service.spec) or is_finite_job(service) or may_complete(service)
        )
        and not list_at(service.spec, "TaskTemplate", "Placement", "Preferences")
        and not with_earlier_login(service, tasks)
        and all(task.runs and task.template in ("", service.template) for task in tasks)
    )


def _moves(service: Service, swarm: SwarmData, emptied: Collection[str]) -> Iterator[tuple[tuple[int, int], Move]]:
    """The useful moves of a service, each with its gain: the difference in its replicas, and in all tasks.

    Swarm chooses the target: the node with the fewest replicas of the service, and then the fewest of all.
    """
    own = Counter(t.node_id for t in swarm.tasks_of(service))
    totals = Counter(t.node_id for t in swarm.tasks)
    fitting = [node.id for node in Scheduler(swarm.nodes, swarm.services, swarm.tasks).fitting(service)[0]]
    for source in sorted((one for one in swarm.nodes if own[one.id] and is_open(one)), key=lambda one: one.name):
        loads = {id: (own[id], totals[id]) for id in fitting if id != source.id}
        least = min(loads.values(), default=(0, 0))
        targets = tuple(sorted(id for id, load in loads.items() if load == least))
        gain = (own[source.id] - least[0], totals[source.id] - least[1])
        if gain >= (1, 2) and any(id in emptied for id in targets):
            there = least[0] * len(targets)
            yield gain, Move(service.id, service.name, source.id, source.name, own[source.id], targets, there)


def has_left(move: Move, swarm: SwarmData) -> bool:
    """Whether a replica has left the source, and the service has all of its replicas."""
    tasks = [task for task in swarm.tasks if task.service_id == move.service_id]
    is_whole = all(task.runs for task in tasks) and move.service_id not in short_services(swarm)
    return is_whole and sum(task.node_id == move.source_id for task in tasks) < move.replicas


def has_arrived(move: Move, swarm: SwarmData) -> bool:
    """Whether Swarm has chosen a target as predicted."""
    there = sum(task.service_id == move.service_id and task.node_id in move.target_ids for task in swarm.tasks)
    return there > move.replicas_there
