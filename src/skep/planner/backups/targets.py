"""Chooses the node to which a pinned volume can move."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from skep.model.engine import Node, Service, is_global
from skep.model.runs import RUN_LABEL
from skep.model.volumes import local_volumes, volumes_on, with_volumes, without_pins
from skep.planner.explain.scheduler import Scheduler
from skep.planner.render.constraints import is_open
from skep.planner.volumes.changes import VolumeSurvey, together
from skep.planner.volumes.pins import linked, unmet
from skep.planner.volumes.sites import SwarmData


def movable(survey: VolumeSurvey, node_id: str) -> Iterator[tuple[str, ...]]:
    """The volumes of a node. Those that must stay together form one tuple."""
    pins = (site.pin for site in survey.sites.values())
    left = [pin.volume for pin in pins if pin and pin.node_id == node_id and not pin.exempt]
    while left:
        volumes = tuple(together(survey, left[0]))
        left = [one for one in left if one not in volumes]
        yield volumes


def targets(survey: VolumeSurvey, volumes: Sequence[str], source: Node) -> tuple[list[Node], str]:
    """The other nodes that suit all services of the volumes, the best first, or else the reason why there is none.

    A node of the source's role comes first. Volumes are spread, as new ones are.
    """
    data = survey.data
    nodes = [one for one in data.nodes if one.id != source.id and one.state == "ready" and is_open(one)]
    if not nodes:
        return [], "there is no other active node"
    users = [replace(one, spec=without_pins(one.spec, volumes)) for one in _followers(data, volumes)]
    for user in users:
        nodes, obstacle = Scheduler(nodes, data.services, data.tasks, "other ").fitting(user)
        if obstacle:
            return [], f"{obstacle} for {user.name}"
    declared = linked(volumes[0], survey.specs)[1]
    nodes = [one for one in nodes if not any(unmet(spec, one) for spec in declared) and _takes_all(data, one, users)]
    if not nodes:
        names = {one.name for one in users} | {one.name for one in declared}
        return [], f"no other active node suits {', '.join(sorted(names))}"
    return sorted(nodes, key=lambda one: (one.role != source.role, len(volumes_on(one)))), ""


def _followers(data: SwarmData, volumes: Collection[str]) -> list[Service]:
    """The services that move with the volumes."""
    lasting = (one for one in data.services if RUN_LABEL not in one.labels)
    return [one for one in lasting if not is_global(one.spec) and {*local_volumes(one.spec)}.intersection(volumes)]


def _takes_all(data: SwarmData, node: Node, users: Sequence[Service]) -> bool:
    """Whether services that each fit the node also fit it together."""
    if len(users) < 2:
        return True
    scheduler = Scheduler([node], data.services, data.tasks)
    return not any(scheduler.place(one, {-1}) for one in users)


def after_move(data: SwarmData, volumes: Collection[str], source_id: str, target_id: str) -> SwarmData:
    """The nodes and tasks as they are once the volumes have moved."""
    moved = {one.id for one in _followers(data, volumes)}
    nodes = [
        with_volumes(one, {*volumes_on(one), *volumes} if one.id == target_id else {*volumes_on(one)} - {*volumes})
        for one in data.nodes
    ]
    tasks = [
        replace(one, node_id=target_id) if one.service_id in moved and one.node_id == source_id else one
        for one in data.tasks
    ]
    return replace(data, nodes=nodes, tasks=tasks)


def name_of(node: Node, nodes: Sequence[Node]) -> str:
    """A name that selects the node in a command."""
    return node.name if sum(one.name == node.name and one.state != "down" for one in nodes) == 1 else node.id
