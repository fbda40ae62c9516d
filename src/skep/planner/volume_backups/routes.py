"""Gives the volumes of a request their nodes, or refuses them. That is the first step of `plans.py`.

A volume's *home* is the node that its pin names, and so the node of its services. Its *target* is the node that gets it
in a restore or move. Volumes that share a service must be on one node, so they form a *group*, which has one target.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model import suggest
from skep.model.docker.engine import Node
from skep.model.errors import NotFoundError, RefusedError, did_you_mean
from skep.model.json import list_at, number_at, object_at
from skep.model.runs.runs import RUN_LABEL
from skep.model.spec import WorkloadSpec
from skep.model.swarm.service_stop import without_stop
from skep.model.volume_backups.transfers import (
    StoredTransfer,
    StoredTransfers,
    Transfer,
    TransferItem,
    TransferKind,
    TransferStep,
    VolumesRequest,
)
from skep.model.volumes.volumes import (
    VolumeState,
    is_single,
    kept_volumes,
    local_volumes,
    pins_of,
    without_pins,
)
from skep.planner.explain.object_problems import listing
from skep.planner.explain.scheduler import Scheduler
from skep.planner.volume_backups.database_files import with_images, writing_image
from skep.planner.volume_backups.policy_checks import why_unsuited
from skep.planner.volume_backups.targets import after_move
from skep.planner.volumes import changes
from skep.planner.volumes.changes import VolumeSurvey, volumes_sharing_node
from skep.planner.volumes.mounting_services import MountingService, mounting_services
from skep.planner.volumes.pins import UnplacedVolume, VolumePresence, first_node, linked, unmet_constraints
from skep.planner.volumes.sites import SwarmData, site_of

ADD_NODE = "Add --node with the node that shall get the data"
"""The advice for a restore whose node skep cannot choose."""


def why_closed(node: Node) -> str:
    """Why the node takes no job, or ""."""
    if node.state == "down":
        return "is down"
    return {"drain": "is drained", "pause": "is paused"}.get(node.availability, "")


def on_swarm(
    request: VolumesRequest, survey: VolumeSurvey, named: Node | None, presence: Mapping[str, VolumePresence]
) -> tuple[TransferItem, ...]:
    """The items of a request in a Swarm, with their nodes. Raises RefusedError with a line for each refusal.

    `named` is the node of the request. For a restore, `presence` says which nodes have each volume.
    """
    _require_known(request, survey)
    request = request.with_items(_with_home(item, survey) for item in request.items)
    items = request.items
    if request.kind is TransferKind.BACKUP:
        refusals = [why for item in items for why in _source_refusals(survey, item.volume, request.stack)]
    else:
        items, refusals = _with_targets(request, survey, named, presence)
    if refusals:
        raise RefusedError("\n".join(dict.fromkeys(refusals)))
    return items


def _require_known(request: VolumesRequest, survey: VolumeSurvey) -> None:
    """Check the name that a user has typed. Those of a stack's volumes come from its file."""
    volume = request.items[0].volume
    if request.kind is not TransferKind.RESTORE and not request.stack and volume not in survey.sites:
        advice = did_you_mean(volume, survey.sites) or ": see `skep volume ls`"
        raise NotFoundError(f"skep keeps no volume named {volume}{advice}")


def why_taken(volume: str, stack: str, users: Iterable[MountingService]) -> str:
    """Why a volume cannot get the data of another volume or stack, or "". Only its own `stack` may mount it."""
    others = {user.name for user in users if volume in user.volumes and not (stack and user.stack == stack)}
    if not others:
        return ""
    advice = "Choose another name for --as"
    if stack:
        advice = f"Give stack {stack} a volume of its own, without `name` or `external`, and deploy it"
    return f"the restore would replace the live data of {listing(sorted(others))}, in volume {volume}. {advice}"


# --- Homes


def _with_home(item: TransferItem, survey: VolumeSurvey) -> TransferItem:
    """Give an item its home, its database's images, and the labels with which its service would have created it."""
    volume = item.volume
    labels = _declared_labels(survey.specs, volume)
    # A workload's fields lack the labels of Docker and skep, and a stack's service may not exist yet.
    bodies = [spec.stack.body for spec in survey.specs if spec.stack]
    for body in (*bodies, *(service.spec for service in survey.data.users(volume))):
        for mount in map(object_at, list_at(body, "TaskTemplate", "ContainerSpec", "Mounts")):
            if mount.get("Source") == volume:
                labels |= {name: str(value) for name, value in object_at(mount, "VolumeOptions", "Labels").items()}
    if pin := survey.site(volume).pin:
        item = replace(item, home_id=pin.node_id, home=pin.node_name)
    else:
        item = replace(item, home_id="", home="")
    return with_images(replace(item, labels=tuple(sorted(labels.items()))), survey)


def _declared_labels(specs: Sequence[WorkloadSpec], volume: str) -> dict[str, str]:
    mounts = (mount for spec in specs for mount in spec.mounts if mount.source == volume)
    return {name: value for mount in mounts for name, value in mount.labels}


def is_unused(survey: VolumeSurvey, document: StoredTransfers, presence: VolumePresence) -> bool:
    """Whether a volume has certainly never had data, like that of a job before its first run."""
    site = survey.site(document.volume)
    data = survey.data
    has_run = any(task.container_id for service in data.users(site.volume) for task in data.tasks_of(service))
    has_backup = bool(document.search and document.search.snapshot_s)
    had_data = document.size_bytes is not None or bool(document.damage) or has_backup
    possible_homes = {site.pin.node_id} if site.pin else {node.id for node in data.nodes}
    is_nowhere = possible_homes <= presence.lacks and not presence.has
    return is_nowhere and not has_run and not had_data


def _why_unpinnable(specs: Sequence[WorkloadSpec], volume: str) -> str:
    """Why the volume gets no pin, or "".

    Without a pin, skep could neither see all writers stop, nor start them on the new copy.
    """
    if any(volume in kept_volumes(spec) for spec in specs):
        return ""
    mounts = (mount for spec in specs for mount in spec.mounts if mount.type == "volume" and mount.source == volume)
    return next(map(why_unsuited, mounts), "")


def _why_no_single_copy(survey: VolumeSurvey, volume: str) -> str:
    """Why the volume's data is not a single copy on one node, or ""."""
    site = survey.site(volume)
    if site.state is VolumeState.REMOTE:
        return f"volume {volume} is not on a node's disk"
    is_spread = site.pin is None and any(not is_single(service.spec) for service in survey.data.users(volume))
    if site.state is VolumeState.SPLIT or (is_spread and site.state is not VolumeState.LOST):
        return f"several nodes each have their own volume {volume}. Choose one with `skep volume pin {volume} NODE`"
    return changes.two_copies(survey, site) if site.pin and site.pin.strayed_to else ""


def _source_refusals(survey: VolumeSurvey, volume: str, stack: str = "") -> Iterator[str]:
    """Why the volume cannot be read, alone or for the backup of a `stack`."""
    site = survey.site(volume)
    if why := _why_no_single_copy(survey, volume):
        yield why
    elif site.state is VolumeState.LOST:
        command = suggest.restore_stack(stack) if stack else suggest.restore_volume(volume)
        yield f"the node of volume {volume} has left the Swarm. Restore it with `{command}`"
    elif site.node is None:
        yield f"the node of volume {volume} is unknown. Name it with `skep volume pin {volume} NODE`"
    elif why := why_closed(site.node):
        way = "" if site.node.state == "down" else f", and takes no job. Run `skep activate {site.node.name}` first"
        yield f"volume {volume} is on node {site.node.name}, which {why}{way}"


# --- Targets


def _with_targets(
    request: VolumesRequest, survey: VolumeSurvey, named: Node | None, presence: Mapping[str, VolumePresence]
) -> tuple[tuple[TransferItem, ...], list[str]]:
    """Give each item of a restore or move the node that gets it. Also returns the refusals."""
    items = {item.volume: item for item in request.items}
    refusals: list[str] = []
    data = survey.data
    for group in dict.fromkeys(tuple(sorted(volumes_sharing_node(survey, volume))) for volume in items):
        members = [items[volume] for volume in group if volume in items]
        try:
            node = _given_node(request, survey, members, named) or _free_node(survey, data, members, presence)
        except RefusedError as error:
            refusals.append(str(error))
            continue
        members += _followers(request, survey, group, node)
        refusals += _target_refusals(request, survey, group, [item.volume for item in members], node)
        data = after_move(data, group, members[0].home_id, node.id)  # the next group must fit beside this one
        for item in members:
            is_new = node.id in presence.get(item.volume, VolumePresence()).lacks
            has_home = data.node(item.home_id) is not None
            items[item.volume] = replace(
                item, target_id=node.id, target=node.name, is_new=is_new, has_fallback=has_home
            )
    if named and not refusals and all(item.target_id != named.id for item in items.values()):
        refusals.append("--node is for volumes that have lost their node, and none has. See `skep volume move`")
    return tuple(items.values()), refusals


def _given_node(
    request: VolumesRequest, survey: VolumeSurvey, members: Sequence[TransferItem], named: Node | None
) -> Node | None:
    """The node for a group's `members`: their earlier target, or a home, or the `named` one. None if skep may choose.

    A single volume goes to the named node in any case. A copy under another name may lie beside its original.
    """
    if planned := next((item for item in members if item.target_id), None):
        if node := survey.data.node(planned.target_id):
            return node
        raise RefusedError(f"the node that was to get volume {planned.volume} has left the Swarm")
    if named and not request.stack:
        return named
    if request.kind is TransferKind.MOVE:
        raise RefusedError("a move needs a node")
    volumes = volumes_sharing_node(survey, members[0].volume)
    if request.original:
        volumes += volumes_sharing_node(survey, request.original)
    homes = {volume: node for volume in volumes if (node := survey.site(volume).node)}
    if not request.stack and volumes[0] in homes:  # a single volume leaves its home only for the named node
        homes = {volumes[0]: homes[volumes[0]]}
    node = next((home for home in homes.values() if not why_closed(home)), named)
    if node is None and homes:
        # A node that is down may return with newer data, so only a user takes its volumes elsewhere.
        volume, home = next(iter(homes.items()))
        raise RefusedError(f"volume {volume} is on node {home.name}, which {why_closed(home)}. {ADD_NODE}")
    if node is None and not request.stack:
        _require_services(survey, request.original or members[0].volume)
    return node


def _require_services(survey: VolumeSurvey, volume: str) -> None:
    """Refuse to choose among several nodes for a volume whose future services are unknown."""
    open_nodes = [node for node in survey.data.nodes if not why_closed(node)]
    if len(open_nodes) > 1 and not survey.site(volume).services:
        raise RefusedError(f"no service mounts volume {volume} yet, so skep cannot choose its node. {ADD_NODE}")


def _free_node(
    survey: VolumeSurvey, data: SwarmData, members: Sequence[TransferItem], seen: Mapping[str, VolumePresence]
) -> Node:
    """Choose a node for a group of volumes as a deploy would.

    A node with the name in the item's `target` is preferred, unless some node has one of the volumes already.
    """
    unpinned = [item for item in members if not item.home_id]
    item = max(unpinned, key=lambda item: len(seen[item.volume].has), default=members[0])
    presence = seen[item.volume] if unpinned else VolumePresence()
    _, sharers = linked(item.volume, survey.specs)
    declared = [spec.stack.body for spec in sharers if spec.stack]
    live = [without_pins(without_stop(service.spec, 1)) for service in data.users(item.volume)]
    service = next(iter((*declared, *live)), {})
    new = UnplacedVolume(item.volume, service, sharers, (), was_deployed=False, declared=survey.specs)
    found = first_node(new, data, presence)
    if not isinstance(found, Node):
        raise RefusedError(f"{found.cause}. {ADD_NODE}")
    namesakes = (node for node in data.nodes if node.name == item.target and not presence.has)
    preferred = (first_node(replace(new, beside={node.id}), data, presence) for node in namesakes)
    return next((node for node in preferred if isinstance(node, Node)), found)


def _followers(request: VolumesRequest, survey: VolumeSurvey, group: Sequence[str], node: Node) -> list[TransferItem]:
    """The other volumes of the group, if a single one takes its services to this node. A stack's have no followers."""
    first = request.items[0]
    changes_node = request.kind is TransferKind.MOVE or first.home_id not in ("", node.id)
    if request.stack or not changes_node:
        return []
    return [_with_home(TransferItem(volume), survey) for volume in group if volume != first.volume]


def _target_refusals(
    request: VolumesRequest, survey: VolumeSurvey, group: Sequence[str], members: Sequence[str], node: Node
) -> Iterator[str]:
    """Why the `members` of a group cannot go to this node."""
    if request.kind is TransferKind.MOVE:
        yield from (why for volume in members for why in _source_refusals(survey, volume))
        yield from _move_refusals(survey, members, node)
    else:
        is_foreign = request.original or request.source_stack
        users = mounting_services(survey.specs, survey.data.services) if is_foreign else []
        for volume in members:
            if why := _why_unpinnable(survey.specs, volume):
                yield f"skep cannot restore into volume {volume}: {why}"
            yield from filter(None, [_why_no_single_copy(survey, volume), why_taken(volume, request.stack, users)])
    if request.stack:
        yield from _left_behind(request.stack, survey, [name for name in group if name not in members], node)
    if why := why_closed(node):
        yield f"node {node.name} {why}"
    elif any(survey.site(volume).node != node for volume in members):
        yield from _placement_faults(survey, group, node)


def _left_behind(stack: str, survey: VolumeSurvey, volumes: Sequence[str], node: Node) -> Iterator[str]:
    """Refuse the volumes of a group that the stack's backup lacks, unless they are on the node already."""
    for volume in volumes:
        pin = survey.site(volume).pin
        if pin and not pin.exempt and pin.node_id != node.id:
            stop = f"skep stack stop {stack} --wait"
            restore = suggest.restore_volume(volume, node=node.name, wait=True)
            yield (
                f"volume {volume} is not in the backup, and would keep its services on node {pin.node_name}. "
                f"First run `{suggest.chain(stop, restore)}`"
            )


def _move_refusals(survey: VolumeSurvey, volumes: Sequence[str], target: Node) -> Iterator[str]:
    """Why these volumes cannot move to the target together, or why a service would not follow them."""
    home_ids = {pin.node_id for volume in volumes if (pin := survey.site(volume).pin)}
    if len(home_ids) > 1:
        yield f"the volumes {', '.join(volumes)} share their services, but are on different nodes"
    elif target.id in home_ids:
        yield f"volume {volumes[0]} is on node {target.name} already"
    for service in survey.data.services:
        written = {*local_volumes(service.spec, written=True)}.intersection(volumes)
        unpinned = written.difference(pins_of(service.spec))
        if unpinned and not is_single(service.spec):
            volume = min(unpinned)
            yield f"{service.name} writes volume {volume} with several replicas and no pin, and would not follow it"


def _placement_faults(survey: VolumeSurvey, volumes: Sequence[str], node: Node) -> list[str]:
    """Why the services of these volumes could not run on the node: their constraints, or a lack of room."""
    data = survey.data
    excluded = changes.excluded(survey, volumes, node)
    faults = [f"node {node.name} does not meet {which} of {name}" for name, which in excluded.items()]
    users = (service for service in data.services if {*local_volumes(service.spec)}.intersection(volumes))
    following = (service for service in users if is_single(service.spec) or pins_of(service.spec))
    moving = [service for service in following if service.name not in excluded and RUN_LABEL not in service.labels]
    moving_ids = {service.id for service in moving}
    running_ids = {task.service_id for task in data.tasks if task.desired_state == "running"}
    # Each running service is placed on the node in turn, without its present tasks, pins or stop.
    scheduler = Scheduler([node], data.services, [task for task in data.tasks if task.service_id not in moving_ids])
    for service in (service for service in moving if service.id in running_ids):
        spec = without_pins(without_stop(service.spec, 1))
        slots = range(1, max(1, number_at(spec, "Mode", "Replicated", "Replicas")) + 1)
        if obstacle := scheduler.place(replace(service, spec=spec), {*slots}):
            faults.append(f"{service.name} does not fit on node {node.name}: {obstacle}")
    return faults


# --- Changes since the plan


def node_changes(stored: StoredTransfer) -> list[Transfer]:
    """A copy of the transfer for each node to which it has yet to move services, with the volumes that go there."""
    if stored.outcome or TransferStep.PIN not in stored.remaining_steps:
        return []
    targets = {item.volume: stored.target_of(item) for item in stored.items}
    new_nodes = {targets[item.volume] for item in stored.items if item.home_id not in ("", targets[item.volume][0])}
    shares = []
    for id, name in sorted(new_nodes):
        volumes = tuple(volume for volume, (target_id, _) in targets.items() if target_id == id)
        shares.append(replace(stored.transfer, target_id=id, target=name, volumes=volumes))
    return shares


def late_placement_fault(transfer: Transfer, data: SwarmData, specs: Sequence[WorkloadSpec]) -> str:
    """Why the services could not start on the target after all, or "". A deploy may have come since the plan."""
    target = data.node(transfer.target_id)
    for volume in transfer.volumes:
        if why := _why_unpinnable(specs, volume):
            return f"volume {volume} can no longer be pinned: {why}"
    moving = (spec for spec in specs if spec.mode == "replicated" and {*kept_volumes(spec)} & {*transfer.volumes})
    for spec in moving:
        if target and (constraints := unmet_constraints(spec, target)):
            return f"node {transfer.target} no longer meets {', '.join(constraints)} of {spec.name}"
        other_pins = (site_of(data, volume).pin for volume in kept_volumes(spec) if volume not in transfer.volumes)
        for pin in other_pins:
            if pin and not pin.exempt and pin.node_id != transfer.target_id:
                return f"{spec.name} now also mounts volume {pin.volume}, which would stay on node {pin.node_name}"
    return ""


# --- Plain Engines


@dataclass(frozen=True, slots=True)
class EngineVolumes:
    """A plain Engine with the names of its volumes, or else the `error` that hides them."""

    source: str
    name: str
    volumes: Collection[str] = ()
    error: str = ""


def on_engines(
    request: VolumesRequest, engines: Sequence[EngineVolumes], specs: Sequence[WorkloadSpec]
) -> TransferItem:
    """The one item of a request on plain Engines, with its engine.

    Nothing pins a volume there, so a restore goes to the engine that has the volume, if any does.
    """
    [item] = request.items
    volume = item.volume
    if request.kind is TransferKind.MOVE:
        raise RefusedError("only a Swarm's volumes can move. On plain Engines, back up and restore")
    if request.original and (why := why_taken(volume, "", mounting_services(specs))):
        raise RefusedError(why)
    engine = _engine_for(request.original or volume, request.node, engines)
    labels = tuple(sorted(_declared_labels(specs, volume).items()))
    image = writing_image(volume, specs, {}, {})
    item = replace(item, home_id=engine.source, home=engine.name, labels=labels, image=image)
    item = replace(item, is_frozen=False)  # a plain Engine calls a frozen container unhealthy, which would replace it
    is_new = volume not in engine.volumes
    if request.kind is TransferKind.RESTORE:
        return replace(item, target_id=engine.source, target=engine.name, is_new=is_new)
    if is_new:
        raise NotFoundError(f"engine {engine.name} has no volume {volume}{did_you_mean(volume, engine.volumes)}")
    return item


def _engine_for(volume: str, node: str, engines: Sequence[EngineVolumes]) -> EngineVolumes:
    """The only engine that a request for this volume and `node` can mean.

    Refuses if a candidate does not respond, since it may have the volume.
    """
    named = [engine for engine in engines if node in ("", engine.source, engine.name)]
    if not named:
        raise NotFoundError(f"there is no engine {node}{did_you_mean(node, (e.name for e in engines))}")
    if silent := next((engine for engine in named if engine.error), None):
        raise RefusedError(f"cannot look for volume {volume} on engine {silent.name}: {silent.error}")
    found = [engine for engine in named if volume in engine.volumes] or named
    if len(found) > 1:
        has = "each have a" if volume in found[0].volumes else "have no"
        raise RefusedError(
            f"the engines {listing([engine.name for engine in found])} {has} volume {volume}. Add --node"
        )
    return found[0]
