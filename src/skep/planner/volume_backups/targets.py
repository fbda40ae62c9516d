"""Chooses the node to which pinned volumes can move, as when their node is drained or its machine is removed."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from skep.model.docker.engine import Node, Service, is_global
from skep.model.runs.runs import RUN_LABEL
from skep.model.spec import WorkloadSpec
from skep.model.volumes.volumes import kept_volumes, local_volumes, volumes_on, with_volumes, without_pins
from skep.planner.explain.scheduler import Scheduler
from skep.planner.render.constraints import is_open
from skep.planner.volumes.changes import VolumeSurvey, volumes_sharing_node
from skep.planner.volumes.pins import is_stranded, linked, pinned_by, stack_mates, stack_rank, unmet_constraints
from skep.planner.volumes.sites import SwarmData


def movable(survey: VolumeSurvey, node_id: str) -> Iterator[tuple[str, ...]]:
    """The volumes that are pinned to a node. Those that share a service must stay together, and form one tuple."""
    pins = (site.pin for site in survey.sites.values())
    left = [pin.volume for pin in pins if pin and pin.node_id == node_id and not pin.exempt]
    while left:
        volumes = tuple(volumes_sharing_node(survey, left[0]))
        left = [volume for volume in left if volume not in volumes]
        yield volumes


def targets(survey: VolumeSurvey, volumes: Sequence[str], source: Node | None) -> tuple[list[Node], str]:
    """The other nodes that suit all services of the volumes, the best first, or else the reason why there is none.

    The node of their stack's other volumes comes first. Then come the nodes with the source's role, manager or worker,
    and among them those with the fewest pinned volumes. `source` is None if it has left the Swarm.
    """
    data = survey.data
    source_id = source.id if source else ""
    nodes = [node for node in data.nodes if node.id != source_id and node.state == "ready" and is_open(node)]
    if not nodes:
        return [], "there is no other active node"
    users = [replace(service, spec=without_pins(service.spec, volumes)) for service in _followers(data, volumes)]
    for user in users:
        nodes, obstacle = Scheduler(nodes, data.services, data.tasks, "other ").fitting(user)
        if obstacle:
            return [], f"{obstacle} for {user.name}"
    _, declared = linked(volumes[0], survey.specs)  # a workload may have no service now, like a scheduled job
    nodes = [
        node
        for node in nodes
        if not any(unmet_constraints(spec, node) for spec in declared) and _takes_all(data, node, users)
    ]
    if not nodes:
        names = {service.name for service in users} | {spec.name for spec in declared}
        return [], f"no other active node suits {', '.join(sorted(names))}"
    mates = stack_mates(volumes, survey.specs)

    def rank(node: Node) -> tuple[object, ...]:
        has_other_role = source is not None and node.role != source.role
        return stack_rank(node, mates, data.pins), has_other_role, len(volumes_on(node))

    return sorted(nodes, key=rank), ""


def spare_node(survey: VolumeSurvey, spec: WorkloadSpec) -> str:
    """The best node on which to restore the workload's stranded volumes, as a word for a command. "" if none fits.

    The restore of a stack gives one node all its stranded volumes, so a node that suits them all comes first.
    """
    own = [volume for volume in kept_volumes(spec) if is_stranded(survey.site(volume))]
    others = {volume for mate in stack_mates(own, survey.specs) for volume in pinned_by(mate)}.difference(own)
    together = [*own, *sorted(volume for volume in others if is_stranded(survey.site(volume)))]
    for volumes in (together, own) if own else ():
        if nodes := targets(survey, volumes, survey.site(own[0]).node)[0]:
            return name_of(nodes[0], survey.data.nodes)
    return ""


def _followers(data: SwarmData, volumes: Collection[str]) -> list[Service]:
    """The services that move with the volumes."""
    lasting = (service for service in data.services if RUN_LABEL not in service.labels)
    return [
        service
        for service in lasting
        if not is_global(service.spec) and {*local_volumes(service.spec)}.intersection(volumes)
    ]


def _takes_all(data: SwarmData, node: Node, users: Sequence[Service]) -> bool:
    """Whether services that each fit the node also fit it together."""
    if len(users) < 2:
        return True
    scheduler = Scheduler([node], data.services, data.tasks)
    # No task has slot -1, so each service is placed as one more replica. `place` returns "" if that fits.
    return not any(scheduler.place(service, {-1}) for service in users)


def after_move(data: SwarmData, volumes: Collection[str], source_id: str, target_id: str) -> SwarmData:
    """The nodes and tasks as they are once the volumes have moved."""
    moved = {service.id for service in _followers(data, volumes)}

    def relabelled(node: Node) -> Node:
        pinned = {*volumes_on(node)}
        return with_volumes(node, pinned.union(volumes) if node.id == target_id else pinned.difference(volumes))

    nodes = [relabelled(node) for node in data.nodes]
    tasks = [
        replace(task, node_id=target_id) if task.service_id in moved and task.node_id == source_id else task
        for task in data.tasks
    ]
    return replace(data, nodes=nodes, tasks=tasks)


def name_of(node: Node, nodes: Sequence[Node]) -> str:
    """The word that selects the node in a command: its name if that is unique, and else its ID."""
    namesakes = [other for other in nodes if other.name == node.name and other.state != "down"]
    return node.name if len(namesakes) == 1 else node.id
