"""Turns a request for a backup, restore or move of one volume into a transfer and its plan, or refuses it.

`controller/volume_backups/transfers.py` calls these functions in this order, and looks at the cluster in between:

1. `route_on_swarm` or `route_on_engines` finds the volumes, their nodes and the target.
2. `new_transfer` builds the first state, and `refusals` checks it against the users of the volumes.
3. `with_snapshots` chooses what a restore reads, and `with_space` checks that the data fits.
4. `plan_view` describes the steps, and the losses to which the user must agree.

A volume's *home* is the node that its pin names, and so the node of its services. Volumes that share a service must be
on one node, so they move together.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from itertools import count

from skep.model import suggest
from skep.model.backup_policy import STOP_DEADLINE_S, BackupPolicy
from skep.model.docker.engine import Node
from skep.model.errors import NotFoundError, RefusedError, did_you_mean
from skep.model.formats.durations import duration_text, time_text
from skep.model.formats.sizes import size_text
from skep.model.json import list_at, object_at
from skep.model.restic.backup_sets import SetName
from skep.model.restic.restic import JobFailure, Listing, Repository, Snapshot, SnapshotKind, Space
from skep.model.runs.runs import RUN_LABEL
from skep.model.spec import WorkloadSpec
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind, StackTransferRequest
from skep.model.swarm.service_stop import without_stop
from skep.model.volume_backups.transfers import (
    Reservation,
    StoredTransfer,
    Transfer,
    TransferItem,
    TransferKind,
    TransferPlanView,
    TransferRecord,
    TransferRequest,
    TransferStep,
    wait_command,
)
from skep.model.volumes.copy_marks import TRIAL_S
from skep.model.volumes.volumes import (
    VolumeState,
    is_single,
    kept_volumes,
    local_volumes,
    pins_of,
    volumes_on,
    without_pins,
)
from skep.planner.explain.object_problems import listing
from skep.planner.explain.scheduler import Scheduler
from skep.planner.volume_backups import freezes, swaps
from skep.planner.volume_backups.choices import choice_refusal
from skep.planner.volume_backups.clocks import future_refusal, is_future
from skep.planner.volume_backups.database_files import with_images, writing_image
from skep.planner.volume_backups.observation import TransferObservation, stopped_services
from skep.planner.volume_backups.parents import with_parent
from skep.planner.volume_backups.policy_checks import why_unsuited
from skep.planner.volume_backups.records import awaits_dump_text, mounted
from skep.planner.volume_backups.reports import ID_SHOWN, describe_step, last_scheduled_notes, noun_and_name, subject_of
from skep.planner.volume_backups.safeguards import is_worth_saving, unmanaged_refusal, writes_live_copy
from skep.planner.volume_backups.transitions import steps_of
from skep.planner.volumes import changes
from skep.planner.volumes.changes import VolumeSurvey
from skep.planner.volumes.pins import unmet_constraints
from skep.planner.volumes.sites import SwarmData, site_of

BACKUP = TransferKind.BACKUP
RESTORE = TransferKind.RESTORE
MOVE = TransferKind.MOVE

ADD_NODE = "Add --node with the node that shall get the data"
"""The advice for a restore whose node skep cannot choose."""
LATE_WRITES = "the services run on while the restore prepares, which can take minutes, and it replaces these writes too"


@dataclass(frozen=True, slots=True)
class TransferRoute:
    """The volumes of a request with their present nodes, and the node that gets them. A backup has no target.

    refusals: the reasons against this route. They are reported together with all others.
    """

    items: tuple[TransferItem, ...]
    target_id: str = ""
    target: str = ""
    on_swarm: bool = True
    refusals: tuple[str, ...] = ()


def repository_for(
    request: TransferRequest | StackTransferRequest, policy: BackupPolicy | None, known: Collection[str]
) -> str:
    """Choose the repository of a request: the named one, or that of the policy, or the only one."""
    name = request.repository or (policy.to if policy else "")
    if name and name not in known:
        raise NotFoundError(f"the settings have no [repositories.{name}]{did_you_mean(name, known)}")
    if not known:
        raise RefusedError(f"a {request.kind} needs a repository. Add [repositories.NAME] to the server's settings")
    if not name and len(known) > 1:
        flag = "--to" if request.kind in (BACKUP, MOVE, StackTransferKind.BACKUP) else "--from"
        owner = f"volume {request.volume}" if isinstance(request, TransferRequest) else f"stack {request.stack}"
        raise RefusedError(f"{owner} has no backup policy. Add {flag} with {' or '.join(sorted(known))}")
    return name or min(known)


def repositories_with(
    request: TransferRequest, policy: BackupPolicy | None, record: TransferRecord, known: Collection[str]
) -> list[str]:
    """The further repositories that a restore searches: that of the volume's policy, and that of its last backup."""
    if request.repository and record.volume == request.volume:  # the user has decided for this volume
        return []
    of_policy = policy.to if policy else ""
    of_last_backup = record.last_good.repository if record.last_good else ""
    return [name for name in (of_policy, of_last_backup) if name in known]


# --- Routes on a Swarm


def why_closed(node: Node) -> str:
    """Why the node takes no job, or ""."""
    if node.state == "down":
        return "is down"
    return {"drain": "is drained", "pause": "is paused"}.get(node.availability, "")


def route_on_swarm(request: TransferRequest, survey: VolumeSurvey, named: Node | None) -> TransferRoute:
    """Find the volumes and nodes of a request in a Swarm. `named` is the node of the request, if it has one."""
    volume = request.as_name or request.volume
    site = survey.site(volume)
    if request.kind is not RESTORE and volume not in survey.sites:
        advice = did_you_mean(volume, survey.sites) or ": see `skep volume ls`"
        raise NotFoundError(f"skep keeps no volume named {volume}{advice}")
    if request.kind is BACKUP:
        return TransferRoute((item_with_home(survey, volume),), refusals=tuple(source_refusals(survey, volume)))
    if request.kind is RESTORE and (why := why_unpinnable(survey.specs, volume)):
        raise RefusedError(f"skep cannot restore into volume {volume}: {why}")
    if request.as_name and site.services:
        raise RefusedError(f"{listing(list(site.services))} mounts volume {volume}. Choose another name for --as")
    target = named or _default_target(request, survey)
    is_in_place = site.pin is None or site.pin.node_id == target.id
    # If the services change their node, all of their volumes must follow.
    volumes = [volume] if request.kind is RESTORE and is_in_place else changes.volumes_sharing_node(survey, volume)
    if request.kind is MOVE:
        refusals = [why for name in volumes for why in source_refusals(survey, name)]
        refusals += _move_refusals(survey, volumes, target)
    else:
        refusals = [why for name in volumes if (why := why_no_single_copy(survey, name))]
    has_services_there = site.node is not None and is_in_place
    if why := why_closed(target):
        refusals.append(f"node {target.name} {why}")
    elif not has_services_there:
        refusals += placement_faults(survey, volumes, target)
    items = tuple(item_with_home(survey, name) for name in volumes)
    return TransferRoute(items, target.id, target.name, refusals=tuple(dict.fromkeys(refusals)))


def item_with_home(survey: VolumeSurvey, volume: str) -> TransferItem:
    """The item for a volume, with its home, and the labels with which its service would have created it."""
    pin = survey.site(volume).pin
    labels = _declared_labels(survey.specs, volume)
    # A workload's fields lack the labels of Docker and skep, and a stack's service may not exist yet.
    bodies = [spec.stack.body for spec in survey.specs if spec.stack]
    for body in (*bodies, *(service.spec for service in survey.data.users(volume))):
        for mount in map(object_at, list_at(body, "TaskTemplate", "ContainerSpec", "Mounts")):
            if mount.get("Source") == volume:
                labels |= {name: str(value) for name, value in object_at(mount, "VolumeOptions", "Labels").items()}
    item = TransferItem(volume, pin.node_id if pin else "", pin.node_name if pin else "", tuple(sorted(labels.items())))
    return with_images(item, survey)


def _declared_labels(specs: Sequence[WorkloadSpec], volume: str) -> dict[str, str]:
    mounts = (mount for spec in specs for mount in spec.mounts if mount.source == volume)
    return {name: value for mount in mounts for name, value in mount.labels}


def why_unpinnable(specs: Sequence[WorkloadSpec], volume: str) -> str:
    """Why the volume gets no pin, or "".

    Without a pin, skep could neither see all writers stop, nor start them on the new copy.
    """
    if any(volume in kept_volumes(spec) for spec in specs):
        return ""
    mounts = (mount for spec in specs for mount in spec.mounts if mount.type == "volume" and mount.source == volume)
    return next(map(why_unsuited, mounts), "")


def why_no_single_copy(survey: VolumeSurvey, volume: str) -> str:
    """Why the volume's data is not a single copy on one node, or ""."""
    site = survey.site(volume)
    if site.state is VolumeState.REMOTE:
        return f"volume {volume} is not on a node's disk"
    is_spread = site.pin is None and any(not is_single(service.spec) for service in survey.data.users(volume))
    if site.state is VolumeState.SPLIT or (is_spread and site.state is not VolumeState.LOST):
        return f"several nodes each have their own volume {volume}. Choose one with `skep volume pin {volume} NODE`"
    return changes.two_copies(site) if site.pin and site.pin.strayed_to else ""


def source_refusals(survey: VolumeSurvey, volume: str, stack: str = "") -> Iterator[str]:
    """Why the volume cannot be read, alone or for the backup of a `stack`."""
    site = survey.site(volume)
    if why := why_no_single_copy(survey, volume):
        yield why
    elif site.state is VolumeState.LOST:
        command = suggest.restore_stack(stack) if stack else suggest.restore_volume(volume)
        yield f"the node of volume {volume} has left the Swarm. Restore it with `{command}`"
    elif site.node is None:
        yield f"the node of volume {volume} is unknown. Name it with `skep volume pin {volume} NODE`"
    elif why := why_closed(site.node):
        way = "" if site.node.state == "down" else f", and takes no job. Run `skep activate {site.node.name}` first"
        yield f"volume {volume} is on node {site.node.name}, which {why}{way}"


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


def placement_faults(survey: VolumeSurvey, volumes: Sequence[str], node: Node) -> list[str]:
    """Why the services of these volumes could not run on the node: their constraints, or a lack of room."""
    data = survey.data
    excluded = changes.excluded(survey, volumes, node)
    faults = [f"node {node.name} does not meet {which} of {name}" for name, which in excluded.items()]
    users = (service for service in data.services if {*local_volumes(service.spec)}.intersection(volumes))
    moving = [
        service
        for service in users
        if is_single(service.spec) and service.name not in excluded and RUN_LABEL not in service.labels
    ]
    moving_ids = {service.id for service in moving}
    running_ids = {task.service_id for task in data.tasks if task.desired_state == "running"}
    # Each running service is placed on the node in turn, without its present tasks, pins or stop.
    scheduler = Scheduler([node], data.services, [task for task in data.tasks if task.service_id not in moving_ids])
    for service in (service for service in moving if service.id in running_ids):
        if obstacle := scheduler.place(replace(service, spec=without_pins(without_stop(service.spec, 1))), {1}):
            faults.append(f"{service.name} does not fit on node {node.name}: {obstacle}")
    return faults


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
        if why := why_unpinnable(specs, volume):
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


def _default_target(request: TransferRequest, survey: VolumeSurvey) -> Node:
    """Choose the node for a restore that names none.

    That is the volume's home. If it has none, it is the node of the volumes that share its services, or else the node
    with the fewest volumes among those that can run these services.
    """
    volume = request.volume
    data = survey.data
    site = survey.site(volume)
    if request.kind is MOVE:
        raise RefusedError("a move needs a node")
    if request.as_name and (own := survey.site(request.as_name).node):
        return own
    if site.pin and site.pin.strayed_to and not request.as_name:
        raise RefusedError(changes.two_copies(site))
    if site.node and (why := why_closed(site.node)):  # it may return with newer data, so the user must decide
        raise RefusedError(f"volume {volume} is on node {site.node.name}, which {why}. {ADD_NODE}")
    volumes = changes.volumes_sharing_node(survey, volume)
    if beside := next((node for name in volumes if (node := survey.site(name).node)), None):
        return beside
    fitting = [node for node in data.nodes if not why_closed(node) and not placement_faults(survey, volumes, node)]
    if not fitting:
        raise RefusedError(f"no node can run {listing(list(site.services)) or 'a job'}. Add a node first")
    if len(fitting) > 1 and not site.services:
        raise RefusedError(f"no service mounts volume {volume} yet, so skep cannot choose its node. {ADD_NODE}")
    return min(fitting, key=lambda node: (len(volumes_on(node)), node.role == "manager", node.name))


# --- Routes on plain Engines


@dataclass(frozen=True, slots=True)
class EngineVolumes:
    """A plain Engine with the names of its volumes, or else the `error` that hides them."""

    source: str
    name: str
    volumes: Collection[str] = ()
    error: str = ""


def route_on_engines(
    request: TransferRequest, engines: Sequence[EngineVolumes], specs: Sequence[WorkloadSpec]
) -> TransferRoute:
    """Find the engine of a request among plain Engines.

    Nothing pins a volume there, so a restore goes to the engine that has the volume, if any does.
    """
    volume = request.as_name or request.volume
    if request.kind is MOVE:
        raise RefusedError("only a Swarm's volumes can move. On plain Engines, back up and restore")
    if request.as_name and (users := [spec.name for spec in specs if volume in mounted(spec)]):
        raise RefusedError(f"{listing(users)} mounts volume {volume}. Choose another name for --as")
    engine = _engine_for(request, engines)
    if request.kind is BACKUP and volume not in engine.volumes:
        advice = did_you_mean(volume, engine.volumes)
        raise NotFoundError(f"engine {engine.name} has no volume {volume}{advice}")
    item = TransferItem(volume, engine.source, engine.name, tuple(sorted(_declared_labels(specs, volume).items())))
    item = replace(item, image=writing_image(volume, specs, {}, {}))
    if request.kind is RESTORE:
        return TransferRoute((item,), engine.source, engine.name, on_swarm=False)
    return TransferRoute((item,), on_swarm=False)


def _engine_for(request: TransferRequest, engines: Sequence[EngineVolumes]) -> EngineVolumes:
    """The only engine that the request can mean. Refuses if a candidate does not respond: it may have the volume."""
    named = [engine for engine in engines if request.node in ("", engine.source, engine.name)]
    if not named:
        raise NotFoundError(f"there is no engine {request.node}{did_you_mean(request.node, (e.name for e in engines))}")
    if silent := next((engine for engine in named if engine.error), None):
        raise RefusedError(f"cannot look for volume {request.volume} on engine {silent.name}: {silent.error}")
    found = [engine for engine in named if request.volume in engine.volumes] or named
    if len(found) > 1:
        has = "each have a" if request.volume in found[0].volumes else "have no"
        raise RefusedError(
            f"the engines {listing([engine.name for engine in found])} {has} volume {request.volume}. Add --node"
        )
    return found[0]


# --- The transfer


def new_id(request: TransferRequest | StackTransferRequest, taken: Collection[str], now_s: float) -> str:
    """The request's own ID, or else one such as `backup-20260102-030000`, in UTC. If taken, it gets `-2` or more."""
    if request.id:
        return request.id
    stem = f"{request.kind}-{datetime.fromtimestamp(request.due_s or now_s, UTC):%Y%m%d-%H%M%S}"
    if stem not in taken:
        return stem
    numbered = (f"{stem}-{number}" for number in count(2))
    return next(id for id in numbered if id not in taken)


def bare_transfer(request: TransferRequest, cluster: str, repository: str, now_s: float) -> Transfer:
    """The transfer of a request, without its ID and nodes."""
    return Transfer(
        "",
        request.kind,
        request.volume,
        cluster,
        repository,
        volumes=(request.as_name or request.volume,),
        as_name=request.as_name,
        who=request.who,
        why=request.why,
        due_s=request.due_s,
        created_s=now_s,
    )


def with_while(request: TransferRequest, route: TransferRoute, policy: BackupPolicy | None) -> Sequence[TransferItem]:
    """The route's items, with the state of their writers during a backup.

    A plain Engine calls a frozen container unhealthy, so that it would be replaced. It gets a stop instead.
    """
    if request.kind is not BACKUP:
        return route.items
    during = request.during or (policy.while_ if policy else "stopped")
    if during == "stopped" and freezes.is_implied(request.due_s, policy):
        during = "frozen"
    is_frozen = during == "frozen" and route.on_swarm
    return [replace(item, is_running=during == "running", is_frozen=is_frozen) for item in route.items]


def new_transfer(
    bare: Transfer,
    request: TransferRequest,
    route: TransferRoute,
    policy: BackupPolicy | None,
    records: Mapping[str, TransferRecord],
) -> StoredTransfer:
    """Build the first state of a transfer from its route. `records` has the record of each volume of the route."""
    first = route.items[0]
    transfer = replace(
        bare,
        volumes=tuple(item.volume for item in route.items),
        source=first.home,
        source_id=first.home_id,
        target=route.target,
        target_id=route.target_id,
    )
    items = (
        replace(item, was_partial=was_partial(item, route.target_id, records[item.volume])) for item in route.items
    )
    return StoredTransfer(
        replace(transfer, message=describe_step(transfer)),
        tuple(with_parent(item, records[item.volume], bare.repository, bare.created_s) for item in items),
        route.on_swarm,
        steps_of(request.kind, item=first, saves=not request.no_save),
        since_s=bare.created_s,
        stop_s=policy.stop_deadline_s if policy else STOP_DEADLINE_S,
        may_stop=freezes.may_stop(request.due_s, records[first.volume].unfrozen_due_s, policy),
    )


def was_partial(item: TransferItem, target_id: str, record: TransferRecord) -> bool:
    """Whether an earlier transfer has left the target's copy incomplete, as the live copy or as an old one."""
    is_damaged = bool(record.damage) and item.home_id in ("", target_id)
    return is_damaged or any(copy.node_id == target_id and not copy.is_whole for copy in record.old_copies)


def busy_refusal(active: Transfer | StackTransfer | Reservation) -> str:
    """The refusal of any change to a volume or stack that has this transfer."""
    noun, name = noun_and_name(active)
    wait = wait_command(noun, name, active.kind)
    return f"{subject_of(active)} is running. Run `{wait}` or `skep {noun} cancel {name}` first"


def refusals(
    stored: StoredTransfer, observed: TransferObservation, records: Mapping[str, TransferRecord], repository: Repository
) -> Iterator[str]:
    """The refusals that do not depend on the route: a half-restored volume, or a service that must not be stopped."""
    transfer = stored.transfer
    if transfer.kind is not RESTORE:  # a half-restored copy must not become a backup, or the copy on another node
        yield from (record.damage for record in records.values() if record.damage)
    if TransferStep.STOP not in stored.steps:
        return
    if unmanaged := unmanaged_refusal(observed):
        if transfer.kind is BACKUP:
            unmanaged += ", or give its volume `while: running`" if transfer.stack else ", or add `--while running`"
        yield unmanaged
    for name in (user.name for user in observed.users if _serves(user.name, repository)):
        yield f"{name} serves repository {repository.name}, and would be stopped for the copy. Use another repository"


def _serves(service: str, repository: Repository) -> bool:
    """Whether the repository runs in the cluster, and its URL names this service, with or without its stack."""
    host = re.search(r"//(?:[^/]*@)?(?:tasks\.)?([^:/]+)", repository.url) if repository.network else None
    return host is not None and host[1] in (service, service.partition("_")[2])


# --- Snapshots and space


def with_snapshots(
    stored: StoredTransfer, request: TransferRequest, read: Sequence[Mapping[str, Listing]], *, is_stopped: bool = False
) -> tuple[StoredTransfer, list[str]]:
    """Choose the snapshots of a restore. Also returns the notes on them for the plan.

    The request selects the snapshot of the first volume. The others follow it to its node, and get matching ones.

    read: for each item, the listings of its snapshots by repository.
    is_stopped: a user has stopped the services. A volume whose backup is a dump may then follow without its data,
        because its stack is restored next. Otherwise a dump is refused.
    """
    transfer = stored.transfer
    listings = [*map(_merged, read)]
    first = _requested_snapshot(transfer, request, listings[0], f"repository {' or '.join(read[0])}")
    others = [_matching_snapshot(transfer, first, listed, request.at_s) for listed in listings[1:]]
    dumps = [snapshot for snapshot in others if is_stopped and snapshot and snapshot.kind is SnapshotKind.DUMP]
    chosen = [None if snapshot in dumps else snapshot for snapshot in (first, *others)]
    notes = _notes_on_sets(filter(None, chosen))
    if not (request.snapshot or request.at_s):
        notes += last_scheduled_notes(first, _backups(transfer, listings[0], 0.0))
    if first.origin != listings[0].origin:
        notes.append(f"another cluster named {first.cluster} took the snapshot, or this one before it was rebuilt")

    moved = {item.volume for item in stored.items if item.home_id != transfer.target_id}
    load_commands = {dump.volume: _restore_command(dump) for dump in dumps if dump.volume in moved}
    stored = stored.with_items(
        replace(_with_snapshot(item, snapshot), awaits=load_commands.get(item.volume, ""))
        for item, snapshot in zip(stored.items, chosen, strict=True)
    )

    warnings: list[str] = []
    for snapshot, listed in zip(chosen, listings, strict=True):
        if snapshot and not request.snapshot:  # a user who names the snapshot has made the choice
            warnings += _passed_over(snapshot, listed)
    warnings += (awaits_dump_text(item) for item in stored.items if item.awaits)
    notes += warnings
    if any(snapshot and not _are_of_one_set(snapshot, first) for snapshot in chosen[1:]):
        notes.append("the volumes were backed up one by one, so their snapshots may not match")
    transfer = replace(
        transfer,
        repository=first.repository,
        snapshot=first.id,
        snapshot_s=first.time_s,
        size_bytes=sum(item.size_bytes or 0 for item in stored.items),
        warning="; ".join(warnings),  # a script may never see the plan
    )
    return replace(stored, transfer=transfer), notes


def refusal_without_at(transfer: Transfer, read: Mapping[str, Listing]) -> RefusedError:
    """The refusal of a restore that may not take the newest snapshot unasked. `read` has its volume's listings."""
    volume = transfer.volume
    files = (backup for backup in _backups(transfer, _merged(read), 0.0) if backup.kind is not SnapshotKind.DUMP)
    return choice_refusal(f"volume {volume}", files, transfer.created_s, f"skep volume history {volume}")


def _matching_snapshot(transfer: Transfer, first: Snapshot, listed: Listing, at_s: float) -> Snapshot | None:
    """The snapshot of another volume that fits `first` best: one of the same set, or the backup nearest in time."""
    of_same_set = [snapshot for snapshot in listed.snapshots if _are_of_one_set(snapshot, first)]
    candidates = of_same_set or _backups(transfer, listed, at_s)
    return min(candidates, key=lambda snapshot: abs(snapshot.time_s - first.time_s), default=None)


def _are_of_one_set(snapshot: Snapshot, other: Snapshot) -> bool:
    return snapshot.kind.is_backup and snapshot.part_of is not None and snapshot.part_of == other.part_of


def _notes_on_sets(snapshots: Iterable[Snapshot]) -> list[str]:
    """A note on each set, or backup of a whole stack, to which any of the snapshots belongs."""
    return [*dict.fromkeys(_note_on_part(snapshot, snapshot.part_of) for snapshot in snapshots if snapshot.part_of)]


def _note_on_part(part: Snapshot, name: SetName) -> str:
    """Say that only one part of a set is restored. Raises RefusedError for a dump, which only its stack can load."""
    if part.kind is SnapshotKind.DUMP:
        raise RefusedError(
            f"the backup of volume {part.volume} of {time_text(part.time_s)} is a dump, which must be loaded. Run "
            f"{_restore_command(part)}, or choose a snapshot of its files from `skep volume history {part.volume}`"
        )
    return (
        f"the snapshot is part of a backup of stack {name.stack}, whose other volumes stay as they are. To restore "
        f"all, run `{suggest.restore_stack(name.stack, at=name.id[:ID_SHOWN])}`"
    )


def _restore_command(snapshot: Snapshot) -> str:
    if snapshot.kind is SnapshotKind.DUMP and snapshot.part_of:
        return f"`{suggest.restore_stack(snapshot.part_of.stack, at=snapshot.part_of.id[:ID_SHOWN])}`"
    return f"`{suggest.restore_volume(snapshot.volume, at=snapshot.id[:ID_SHOWN])}`"


def _passed_over(chosen: Snapshot, listed: Listing) -> Iterator[str]:
    """Warn of the last backup of each other Swarm with this cluster's name, such as the one before a rebuild.

    The user may want that backup: the rebuilt Swarm may have backed up an empty volume since.
    """
    backups = (other for other in listed.snapshots if other.kind.is_backup and other.cluster == chosen.cluster)
    last_by_origin = {other.origin: other for other in sorted(backups, key=lambda other: other.time_s)}
    for origin, last in last_by_origin.items():
        if origin not in (chosen.origin, listed.origin):
            yield (
                f"this skips the backups of {chosen.volume} from before cluster {chosen.cluster} was rebuilt, or "
                f"from a namesake. Their last is of {time_text(last.time_s)} and has {size_text(last.size_bytes)}, "
                f"against {size_text(chosen.size_bytes)}. To take it, run {_restore_command(last)}"
            )


def _with_snapshot(item: TransferItem, found: Snapshot | None) -> TransferItem:
    if found is None:
        return item
    return replace(
        item, snapshot=found.id, snapshot_s=found.time_s, size_bytes=found.size_bytes, repository=found.repository
    )


def _merged(listings: Mapping[str, Listing]) -> Listing:
    """Join the listings of several repositories, and note in each snapshot where it is."""
    by_id = {
        snapshot.id: replace(snapshot, repository=name)
        for name, listed in listings.items()
        for snapshot in listed.snapshots
    }
    # A listing's origin is the ID of this Swarm or Engine, or "" if its repository does not exist. `max` skips the "".
    return Listing(tuple(by_id.values()), max(listed.origin for listed in listings.values()))


def _backups(transfer: Transfer, listed: Listing, at_s: float) -> list[Snapshot]:
    """The cluster's backups up to `at_s`, which is in whole seconds, or 0 for all.

    Those of another Swarm with the cluster's name, as before a rebuild, count only if this one has none.
    """
    of_name = [backup for backup in listed.snapshots if backup.kind.is_backup and backup.cluster == transfer.cluster]
    in_time = [backup for backup in of_name if not at_s or int(backup.time_s) <= at_s]
    return [backup for backup in in_time if backup.origin == listed.origin] or in_time


def _requested_snapshot(transfer: Transfer, request: TransferRequest, listed: Listing, place: str) -> Snapshot:
    """The snapshot with the request's ID, or else the newest backup up to its time. A draft is never restored.

    If there is none, the error says what there is instead. `place` names the repositories for that.
    """
    volume = transfer.volume
    usable = [snapshot for snapshot in listed.snapshots if snapshot.kind is not SnapshotKind.DRAFT]
    if request.snapshot:
        named = [snapshot for snapshot in usable if snapshot.id.startswith(request.snapshot)]
        if len(named) > 1:
            raise RefusedError(f"{len(named)} snapshots start with {request.snapshot}. Give more of the ID")
        if not named:
            missing = f"{place} has no snapshot {request.snapshot} of volume {volume}"
            raise NotFoundError(f"{missing}: see `skep volume history {volume}`")
        return named[0]
    if backups := _backups(transfer, listed, request.at_s):
        newest = max(backups, key=lambda snapshot: snapshot.time_s)
        if not request.at_s and is_future(newest.time_s, transfer.created_s):
            raise future_refusal(f"volume {volume}", backups, transfer.created_s, f"skep volume history {volume}")
        return newest
    missing = f"{place} has no backup of volume {volume}"
    if later := _backups(transfer, listed, 0.0):
        oldest = time_text(min(snapshot.time_s for snapshot in later))
        raise NotFoundError(f"{missing} up to {time_text(request.at_s)}. The oldest is of {oldest}")
    if foreign := [snapshot for snapshot in usable if snapshot.kind.is_backup]:
        last = max(foreign, key=lambda snapshot: snapshot.time_s)
        way = f"For the newest of cluster {last.cluster}, add --at {last.id[:ID_SHOWN]}"
        raise NotFoundError(f"{missing} of cluster {transfer.cluster}. {way}")
    raise NotFoundError(missing)


def with_space(
    stored: StoredTransfer,
    sources: Sequence[Space | JobFailure],
    targets: Sequence[Space | JobFailure],
    *,
    ignore_space: bool = False,
) -> tuple[StoredTransfer, list[str]]:
    """Add each volume's size, and whether its target has data to save. Also returns the notes for the plan.

    `sources` and `targets` have a measurement for each item, but a restore has no `sources`. Raises RefusedError if the
    data cannot fit, unless the user asks to `ignore_space`.
    """
    transfer = stored.transfer
    items = list(stored.items)
    for index, source in enumerate(sources):
        if isinstance(source, Space) and not source.exists:
            raise RefusedError(f"node {transfer.source} has no volume {items[index].volume}: no service has run yet")
        items[index] = replace(items[index], size_bytes=source.size_bytes if isinstance(source, Space) else None)
    for index, target in enumerate(targets):
        may_have_data = isinstance(target, JobFailure) or not _is_empty(target)
        items[index] = replace(items[index], must_save=may_have_data)
    size = sum(item.size_bytes or 0 for item in items)
    stored = replace(stored.with_items(items), transfer=replace(transfer, size_bytes=size))
    if failure := next((outcome for outcome in (*sources, *targets) if isinstance(outcome, JobFailure)), None):
        return stored, [f"skep has not checked the space on {transfer.target}: {failure.message}"]
    spaces = [target for target in targets if isinstance(target, Space)]
    needed = size - sum(space.size_bytes for space in spaces)  # the data that is replaced makes room
    free = min(space.free_bytes for space in spaces)
    if needed > free:
        shortage = f"{transfer.target} has {size_text(free)} free, and the data needs {size_text(needed)}"
        return stored, waived([shortage], transfer, ignore_space=ignore_space)
    return stored, [f"the data takes {size_text(size)}, and {transfer.target} has {size_text(free)} free"]


def waived(shortages: Sequence[str], transfer: Transfer | StackTransfer, *, ignore_space: bool) -> list[str]:
    """The plan's notes on a lack of space that the user accepts. Raises RefusedError unless the user does."""
    if shortages and not ignore_space:
        noun, name = noun_and_name(transfer)
        way = (
            "Free some space. The need is an estimate: to try anyway, and risk a full disk, "
            f"run `skep {noun} {transfer.kind} {name}` with --ignore-space"
        )
        raise RefusedError("\n".join((*dict.fromkeys(shortages), way)))
    return [f"the disk may fill up, which harms all services of its node: {shortage}" for shortage in shortages]


def require_whole(stored: StoredTransfer) -> None:
    """Refuse a restore that would start services on an incomplete copy.

    A volume of which the restore has no snapshot is used as it is on the target.
    """
    target = stored.transfer.target
    for item in stored.items:
        is_used_as_it_is = not (item.snapshot or item.awaits)
        if is_used_as_it_is and item.was_partial and item.must_save:
            raise RefusedError(
                f"volume {item.volume} has no backup, and its copy on {target} is incomplete. Choose another node, or "
                f"delete that copy with `skep volume rm {item.volume} --node {target}`"
            )


def _is_empty(space: Space) -> bool:
    return space.is_empty or not space.exists


# --- The plan


def plan_view(stored: StoredTransfer, observed: TransferObservation, notes: Sequence[str]) -> TransferPlanView:
    """The plan of a new transfer. `notes` are those on its snapshots and space."""
    transfer = stored.transfer
    stops = stopped_services(stored, observed)
    return TransferPlanView(
        transfer.kind,
        transfer.volume,
        transfer.cluster,
        transfer.repository,
        transfer.volumes,
        transfer.source,
        transfer.target,
        transfer.snapshot,
        transfer.snapshot_s,
        steps=tuple(swaps.plan_lines(stored, stops) if stored.is_swap else _step_lines(stored, ", ".join(stops))),
        stops=stops,
        stop_s=stored.stop_s if stops and transfer.kind is not RESTORE else 0.0,
        losses=tuple(_losses(stored)),
        notes=(*notes, *_notes(stored, observed)),
    )


def with_constraints_first(stored: StoredTransfer, observed: TransferObservation) -> StoredTransfer:
    """Begin a move by pinning unconstrained services to the source, so that none starts on the unfinished copy."""
    if stored.transfer.kind is MOVE and observed.unconstrained:
        return replace(stored, steps=(TransferStep.CONSTRAIN, *stored.steps))
    return stored


def _step_lines(stored: StoredTransfer, services: str) -> Iterator[str]:
    """The plan's sentence for each step. `services` names those that are stopped."""
    transfer = stored.transfer
    if transfer.kind is RESTORE:
        yield from _restore_lines(stored, services)
    elif any(item.is_frozen for item in stored.items):
        yield from freezes.plan_lines(stored)
    else:
        yield from _copy_lines(stored, services)
    if stored.on_swarm and transfer.target_id not in ("", transfer.source_id):
        yield f"pin {_volumes_text(transfer)} to node {transfer.target}"
    if services:
        yield f"start {services}" + (f" on {transfer.target}" if transfer.target else "")


def _restore_lines(stored: StoredTransfer, services: str) -> Iterator[str]:
    target = stored.transfer.target
    for item in overwritten_items(stored):
        if item.snapshot:
            yield f"check that snapshot {item.snapshot[:ID_SHOWN]} can be read"
    yield from _save_lines(stored)
    if services:
        yield from restore_stop_lines(stored, services)
    for item in stored.items:
        if item.snapshot:
            snapshot = f"snapshot {item.snapshot[:ID_SHOWN]} of {time_text(item.snapshot_s)}"
            yield f"restore {snapshot} from repository {item.repository} into volume {item.volume} on {target}"


def restore_stop_lines(stored: StoredTransfer, services: str) -> Iterator[str]:
    """The plan's sentences for the stop of a restore, up to its first write."""
    yield f"stop {services}"
    if TransferStep.SAVE in stored.steps and overwritten_items(stored):
        yield "save that data again, and read back the changes"


def _copy_lines(stored: StoredTransfer, services: str) -> Iterator[str]:
    """The sentences of a backup or move, up to the last pass."""
    transfer = stored.transfer
    volumes = _volumes_text(transfer)
    if TransferStep.CONSTRAIN in stored.steps:
        yield f"pin {volumes} to node {transfer.source} first, which may restart its services"
    yield from _save_lines(stored)
    destination = f"repository {transfer.repository}"
    if transfer.kind is MOVE:
        destination = f"{transfer.target} through {destination}"
    yield f"copy {volumes} from {transfer.source} to {destination}" + (f" while {services} runs" if services else "")
    if services:
        yield f"stop {services} for at most {duration_text(stored.stop_s)}"
        yield "read every file again, and copy the changes"


def _save_lines(stored: StoredTransfer) -> Iterator[str]:
    if TransferStep.SAVE in stored.steps:
        for item in overwritten_items(stored):
            yield f"save the current data of {item.volume} on {stored.transfer.target}, and read it back"


def _volumes_text(transfer: Transfer) -> str:
    noun = "volumes" if len(transfer.volumes) > 1 else "volume"
    return f"{noun} {', '.join(transfer.volumes)}"


def overwritten_items(stored: StoredTransfer) -> list[TransferItem]:
    """The items whose target has data that matters, or may have."""
    return [item for item in stored.items if item.must_save and is_worth_saving(stored, item)]


def _losses(stored: StoredTransfer) -> Iterator[str]:
    """The consequences of a restore to which the user must agree. A backup or move loses nothing."""
    if stored.transfer.kind is not RESTORE:
        return
    for item in stored.items:
        volume = item.volume
        since = time_text(item.snapshot_s)
        target = stored.target_of(item)[1]
        has_backup = item.snapshot or item.is_dump
        if has_backup and item.must_save and TransferStep.SAVE not in stored.steps:
            yield f"the current data of volume {volume} on {target} is not saved, so nothing can bring it back"
        if item.awaits:
            yield f"volume {volume} goes to {target} without its data"
        elif not has_backup:
            copy = "its old copy" if item.must_save else "an empty volume"
            yield f"volume {volume} has no backup, and its services will run on {copy} on {target}"
        elif not writes_live_copy(stored, item):
            yield f"volume {volume} returns to its state of {since}, without the newer data on {item.home}"
        elif item.must_save:
            yield f"the data of volume {volume} on {target} is replaced by that of {since}"


def _notes(stored: StoredTransfer, observed: TransferObservation) -> Iterator[str]:
    """The plan's remarks on writers that go on, on what the transfer waits for, and on old copies."""
    transfer = stored.transfer
    will_stop = TransferStep.STOP in stored.steps
    writers = [user.name for user in observed.users if user.is_up]
    if writers and not transfer.stack and stored.items[0].is_running:
        yield f"{listing(writers)} goes on writing, so the snapshot of a database's files may be useless"
    if writers and not transfer.stack and transfer.kind is RESTORE:
        yield f"{LATE_WRITES}. To accept none, first stop {listing(writers)}"
    if busy := [user.name for user in observed.users if user.is_busy]:
        yield f"it first waits until {listing(busy)} has ended"
    if will_stop and transfer.kind is not RESTORE:
        yield from (f"it first waits for the release of {user.name}" for user in observed.users if user.is_releasing)
    has_old_copies = False
    for item in stored.items:
        if transfer.kind is MOVE and item.must_save and is_worth_saving(stored, item):
            yield f"{transfer.target} may have an old copy of volume {item.volume}. It is saved, and then replaced"
        leaves_home = stored.target_of(item)[0] not in ("", item.home_id)
        if leaves_home and item.home_id in observed.nodes:
            has_old_copies = True
            yield f"the old copy stays until `skep volume rm {item.volume} --node {item.home}`"
    if has_old_copies:
        yield (
            "skep never erases your own hosts. If it has created the old machine, its group may remove that once the "
            f"services have run for {duration_text(TRIAL_S)}"
        )
