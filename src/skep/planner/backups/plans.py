"""Turns a request into a transfer and its plan: the nodes, the snapshot, the outage, and every refusal."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from itertools import count

from skep.model.backup_policy import STOP_DEADLINE_S, BackupPolicy
from skep.model.backup_sets import SetName
from skep.model.copy_marks import TRIAL_S
from skep.model.durations import duration_text, time_text
from skep.model.engine import Node
from skep.model.errors import NotFoundError, RefusedError, did_you_mean
from skep.model.json import list_at, object_at
from skep.model.restic import JobFailure, Listing, Repository, Snapshot, SnapshotKind, Space
from skep.model.runs import RUN_LABEL
from skep.model.service_stop import without_stop
from skep.model.sets import StackTransfer, StackTransferKind, StackTransferRequest
from skep.model.sizes import size_text
from skep.model.spec import WorkloadSpec
from skep.model.transfers import (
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
from skep.model.volumes import (
    VolumeState,
    is_single,
    kept_volumes,
    local_volumes,
    pins_of,
    volumes_on,
    without_pins,
)
from skep.planner.backups.observation import TransferObservation, stopped_services
from skep.planner.backups.policy_checks import why_unsuited
from skep.planner.backups.records import mounted, unloaded
from skep.planner.backups.reports import ID_SHOWN, describe_step, noun_and_name, subject_of
from skep.planner.backups.steps import is_live, is_worth_saving, steps_of, unmanaged_refusal
from skep.planner.explain.object_problems import listing
from skep.planner.explain.scheduler import Scheduler
from skep.planner.volumes import changes
from skep.planner.volumes.changes import VolumeSurvey
from skep.planner.volumes.pins import unmet
from skep.planner.volumes.sites import SwarmData, site_of

BACKUP = TransferKind.BACKUP
RESTORE = TransferKind.RESTORE
MOVE = TransferKind.MOVE

ADD_NODE = "Add --node with the node that shall get the data"


@dataclass(frozen=True, slots=True)
class Route:
    """The volumes of a request with their present nodes, and the node that gets them. A backup has no target."""

    items: tuple[TransferItem, ...]
    target_id: str = ""
    target: str = ""
    on_swarm: bool = True
    refusals: tuple[str, ...] = ()


def repository_for(
    request: TransferRequest | StackTransferRequest, policy: BackupPolicy | None, known: Collection[str]
) -> str:
    """The named repository, or that of the policy, or the only one."""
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
    """Where else a restore looks for a volume's backups. The last one may have gone elsewhere, as with a move."""
    names = (policy.to if policy else "", record.last_good.repository if record.last_good else "")
    return [] if request.repository and record.volume == request.volume else [one for one in names if one in known]


# --- Routes on a Swarm


def closed_why(node: Node) -> str:
    """Why the node takes no job, or ""."""
    if node.state == "down":
        return "is down"
    return {"drain": "is drained", "pause": "is paused"}.get(node.availability, "")


def route_on_swarm(request: TransferRequest, survey: VolumeSurvey, named: Node | None) -> Route:
    """`named` is the node of the request, if it has one."""
    volume = request.as_name or request.volume
    site = survey.site(volume)
    if request.kind is not RESTORE and volume not in survey.sites:
        advice = did_you_mean(volume, survey.sites) or ": see `skep volume ls`"
        raise NotFoundError(f"skep keeps no volume named {volume}{advice}")
    if request.kind is BACKUP:
        return Route((cargo_of(survey, volume),), refusals=tuple(source_refusals(survey, volume)))
    if request.kind is RESTORE and (why := why_unpinnable(survey.specs, volume)):
        raise RefusedError(f"skep cannot restore into volume {volume}: {why}")
    if request.as_name and site.services:
        raise RefusedError(f"{listing(list(site.services))} mounts volume {volume}. Choose another name for --as")
    target = named or _default_target(request, survey)
    is_in_place = site.pin is None or site.pin.node_id == target.id
    volumes = [volume] if request.kind is RESTORE and is_in_place else changes.together(survey, volume)
    if request.kind is MOVE:
        refusals = [why for one in volumes for why in source_refusals(survey, one)]
        refusals += _move_refusals(survey, volumes, target)
    else:
        refusals = list(filter(None, (why_no_single_copy(survey, one) for one in volumes)))
    if why := closed_why(target):
        refusals.append(f"node {target.name} {why}")
    elif not (site.node and is_in_place):
        refusals += placement_faults(survey, volumes, target)
    cargo = tuple(cargo_of(survey, one) for one in volumes)
    return Route(cargo, target.id, target.name, refusals=tuple(dict.fromkeys(refusals)))


def cargo_of(survey: VolumeSurvey, volume: str) -> TransferItem:
    """A restored volume gets the labels with which its service would have created it."""
    pin = survey.site(volume).pin
    labels = _declared_labels(survey.specs, volume)
    for service in survey.data.users(volume):
        for mount in map(object_at, list_at(service.spec, "TaskTemplate", "ContainerSpec", "Mounts")):
            if mount.get("Source") == volume:
                labels |= {name: str(value) for name, value in object_at(mount, "VolumeOptions", "Labels").items()}
    return TransferItem(volume, pin.node_id if pin else "", pin.node_name if pin else "", tuple(sorted(labels.items())))


def _declared_labels(specs: Sequence[WorkloadSpec], volume: str) -> dict[str, str]:
    return {name: value for spec in specs for one in spec.mounts if one.source == volume for name, value in one.labels}


def why_unpinnable(specs: Sequence[WorkloadSpec], volume: str) -> str:
    """Without a pin, skep could neither see all writers stop, nor start them on the new copy."""
    mounts = [one for spec in specs for one in spec.mounts if one.type == "volume" and one.source == volume]
    return "" if any(volume in kept_volumes(one) for one in specs) else next(map(why_unsuited, mounts), "")


def why_no_single_copy(survey: VolumeSurvey, volume: str) -> str:
    """Why no one copy on a node is the volume's data, or ""."""
    site = survey.site(volume)
    if site.state is VolumeState.REMOTE:
        return f"volume {volume} is not on a node's disk"
    is_spread = site.pin is None and any(not is_single(one.spec) for one in survey.data.users(volume))
    if site.state is VolumeState.SPLIT or (is_spread and site.state is not VolumeState.LOST):
        return f"several nodes each have their own volume {volume}. Choose one with `skep volume pin {volume} NODE`"
    return changes.two_copies(site) if site.pin and site.pin.strayed_to else ""


def source_refusals(survey: VolumeSurvey, volume: str, stack: str = "") -> Iterator[str]:
    """Why the volume cannot be read, alone or for the backup of a `stack`."""
    site = survey.site(volume)
    if why := why_no_single_copy(survey, volume):
        yield why
    elif site.state is VolumeState.LOST:
        command = f"skep stack restore {stack}" if stack else f"skep volume restore {volume}"
        yield f"the node of volume {volume} has left the Swarm. Restore it with `{command}`"
    elif site.node is None:
        yield f"the node of volume {volume} is unknown. Name it with `skep volume pin {volume} NODE`"
    elif why := closed_why(site.node):
        way = "" if site.node.state == "down" else f", and takes no job. Run `skep activate {site.node.name}` first"
        yield f"volume {volume} is on node {site.node.name}, which {why}{way}"


def _move_refusals(survey: VolumeSurvey, volumes: Sequence[str], target: Node) -> Iterator[str]:
    homes = {one: pin.node_id for one in volumes if (pin := survey.site(one).pin)}
    if len({*homes.values()}) > 1:
        yield f"the volumes {', '.join(volumes)} share their services, but are on different nodes"
    elif target.id in homes.values():
        yield f"volume {volumes[0]} is on node {target.name} already"
    for service in survey.data.services:
        loose = {*local_volumes(service.spec, written=True)}.intersection(volumes).difference(pins_of(service.spec))
        if loose and not is_single(service.spec):
            yield f"{service.name} writes volume {min(loose)} with several replicas and no pin, and would not follow it"


def placement_faults(survey: VolumeSurvey, volumes: Sequence[str], node: Node) -> list[str]:
    """Why the services of these volumes could not run on the node."""
    excluded = changes.excluded(survey, volumes, node)
    data = survey.data
    found = [f"node {node.name} does not meet {which} of {name}" for name, which in excluded.items()]
    users = [one for one in data.services if {*local_volumes(one.spec)}.intersection(volumes) and is_single(one.spec)]
    users = [one for one in users if one.name not in excluded and RUN_LABEL not in one.labels]
    running = {task.service_id for task in data.tasks if task.desired_state == "running"}
    others = [task for task in data.tasks if task.service_id not in {one.id for one in users}]
    scheduler = Scheduler([node], data.services, others)
    for service in (one for one in users if one.id in running):
        if obstacle := scheduler.place(replace(service, spec=without_pins(without_stop(service.spec, 1))), {1}):
            found.append(f"{service.name} does not fit on node {node.name}: {obstacle}")
    return found


def node_changes(stored: StoredTransfer) -> list[Transfer]:
    """The transfer's share for each node to which it has yet to take services."""
    transfer = stored.transfer
    if stored.outcome or TransferStep.PIN not in (transfer.step, *stored.steps):
        return []
    targets = {cargo.volume: stored.target_of(cargo) for cargo in stored.items}
    new = {targets[cargo.volume] for cargo in stored.items if cargo.home_id not in ("", targets[cargo.volume][0])}
    return [
        replace(transfer, target_id=id, target=name, volumes=tuple(v for v in targets if targets[v][0] == id))
        for id, name in sorted(new)
    ]


def late_placement_fault(transfer: Transfer, data: SwarmData, specs: Sequence[WorkloadSpec]) -> str:
    """Why the services could not start on the target after all, or "". A deploy may have come since the plan."""
    target = data.node(transfer.target_id)
    for volume in transfer.volumes:
        if why := why_unpinnable(specs, volume):
            return f"volume {volume} can no longer be pinned: {why}"
    for spec in (one for one in specs if one.mode == "replicated" and {*kept_volumes(one)} & {*transfer.volumes}):
        if target and (constraints := unmet(spec, target)):
            return f"node {transfer.target} no longer meets {', '.join(constraints)} of {spec.name}"
        others = (site_of(data, one).pin for one in kept_volumes(spec) if one not in transfer.volumes)
        if pin := next((one for one in others if one and not one.exempt and one.node_id != transfer.target_id), None):
            return f"{spec.name} now also mounts volume {pin.volume}, which would stay on node {pin.node_name}"
    return ""


def _default_target(request: TransferRequest, survey: VolumeSurvey) -> Node:
    """The volume's own node. If it has none, the node of its companions, or the best one for its services."""
    volume = request.volume
    data = survey.data
    site = survey.site(volume)
    if request.kind is MOVE:
        raise RefusedError("a move needs a node")
    if request.as_name and (own := survey.site(request.as_name).node):
        return own
    if site.pin and site.pin.strayed_to and not request.as_name:
        raise RefusedError(changes.two_copies(site))
    if site.node and (why := closed_why(site.node)):
        raise RefusedError(f"volume {volume} is on node {site.node.name}, which {why}. {ADD_NODE}")
    volumes = changes.together(survey, volume)
    if beside := next((node for one in volumes if (node := survey.site(one).node)), None):
        return beside
    fitting = [node for node in data.nodes if not closed_why(node) and not placement_faults(survey, volumes, node)]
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
) -> Route:
    """Nothing pins a volume on plain Engines, so a restore goes to the engine that has the volume, if any does."""
    volume = request.as_name or request.volume
    if request.kind is MOVE:
        raise RefusedError("only a Swarm's volumes can move. On plain Engines, back up and restore")
    if request.as_name and (users := [one.name for one in specs if volume in mounted(one)]):
        raise RefusedError(f"{listing(users)} mounts volume {volume}. Choose another name for --as")
    engine = _engine_for(request, engines)
    if request.kind is BACKUP and volume not in engine.volumes:
        advice = did_you_mean(volume, engine.volumes)
        raise NotFoundError(f"engine {engine.name} has no volume {volume}{advice}")
    cargo = TransferItem(volume, engine.source, engine.name, tuple(sorted(_declared_labels(specs, volume).items())))
    return Route((cargo,), *((engine.source, engine.name) if request.kind is RESTORE else ("", "")), on_swarm=False)


def _engine_for(request: TransferRequest, engines: Sequence[EngineVolumes]) -> EngineVolumes:
    named = [one for one in engines if request.node in ("", one.source, one.name)]
    if not named:
        raise NotFoundError(f"there is no engine {request.node}{did_you_mean(request.node, (e.name for e in engines))}")
    if silent := next((one for one in named if one.error), None):
        raise RefusedError(f"cannot look for volume {request.volume} on engine {silent.name}: {silent.error}")
    found = [one for one in named if request.volume in one.volumes] or named
    if len(found) > 1:
        has = "each have a" if request.volume in found[0].volumes else "have no"
        raise RefusedError(
            f"the engines {listing([one.name for one in found])} {has} volume {request.volume}. Add --node"
        )
    return found[0]


# --- The transfer


def new_id(request: TransferRequest | StackTransferRequest, taken: Collection[str], now_s: float) -> str:
    """`backup-20260102-030000`, in UTC."""
    stem = f"{request.kind}-{datetime.fromtimestamp(request.due_s or now_s, UTC):%Y%m%d-%H%M%S}"
    return request.id or next(id for n in count(1) if (id := stem if n == 1 else f"{stem}-{n}") not in taken)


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


def new_transfer(
    bare: Transfer,
    request: TransferRequest,
    route: Route,
    policy: BackupPolicy | None,
    records: Mapping[str, TransferRecord],
) -> StoredTransfer:
    """`records` has the record of each volume of the route."""

    first = route.items[0]
    during = request.during or (policy.while_ if policy else "stopped")
    transfer = replace(
        bare,
        volumes=tuple(one.volume for one in route.items),
        source=first.home,
        source_id=first.home_id,
        target=route.target,
        target_id=route.target_id,
    )
    return StoredTransfer(
        replace(transfer, message=describe_step(transfer)),
        tuple(replace(one, was_partial=was_partial(one, route.target_id, records[one.volume])) for one in route.items),
        route.on_swarm,
        steps_of(request.kind, stops=request.kind is not BACKUP or during == "stopped", saves=not request.no_save),
        since_s=bare.created_s,
        stop_s=policy.stop_deadline_s if policy else STOP_DEADLINE_S,
    )


def was_partial(cargo: TransferItem, target_id: str, record: TransferRecord) -> bool:
    """Whether the target's copy is incomplete."""
    is_damaged = bool(record.damage) and cargo.home_id in ("", target_id)
    return is_damaged or any(copy.node_id == target_id and not copy.is_whole for copy in record.old_copies)


def busy_refusal(active: Transfer | StackTransfer | Reservation) -> str:
    """The refusal of any change to a volume or stack that has this transfer."""
    noun, name = noun_and_name(active)
    wait = wait_command(noun, name, active.kind)
    return f"{subject_of(active)} is running. Run `{wait}` or `skep {noun} cancel {name}` first"


def refusals(
    stored: StoredTransfer, observed: TransferObservation, records: Mapping[str, TransferRecord], repository: Repository
) -> Iterator[str]:
    """The refusals that do not depend on the route."""
    if stored.transfer.kind is not RESTORE:
        yield from (one.damage for one in records.values() if one.damage)
    if TransferStep.STOP not in stored.steps:
        return
    if unmanaged := unmanaged_refusal(observed):
        way = ", or give its volume `while: running`" if stored.transfer.stack else ", or add `--while running`"
        yield unmanaged + (way if stored.transfer.kind is BACKUP else "")
    host = re.search(r"//(?:[^/]*@)?(?:tasks\.)?([^:/]+)", repository.url) if repository.network else None
    for name in (one.name for one in observed.users if host and host[1] in (one.name, one.name.partition("_")[2])):
        yield f"{name} serves repository {repository.name}, and would be stopped for the copy. Use another repository"


# --- Snapshots and space


def with_snapshots(
    stored: StoredTransfer, request: TransferRequest, read: Sequence[Mapping[str, Listing]], *, is_stopped: bool = False
) -> tuple[StoredTransfer, list[str]]:
    """Choose the snapshots of a restore from each volume's listings, by repository. Also returns the notes on them.

    If a user has stopped the services, a dumped volume may follow without its data. Its stack is restored next.
    """
    transfer = stored.transfer
    listings = [*map(_merged, read)]
    first = _chosen(transfer, request, listings[0], f"repository {' or '.join(read[0])}")
    chosen: list[Snapshot | None] = [first]
    for one in listings[1:]:
        backups = _backups(transfer, one, request.at_s)
        same_set = [snapshot for snapshot in one.snapshots if _are_of_one_set(snapshot, first)]
        chosen.append(min(same_set or backups, key=lambda snapshot: abs(snapshot.time_s - first.time_s), default=None))
    dumps = [found for found in chosen[1:] if is_stopped and found and found.kind is SnapshotKind.DUMP]
    chosen = [None if found in dumps else found for found in chosen]
    of_sets = [_note_on_part(snapshot, snapshot.part_of) for snapshot in chosen if snapshot and snapshot.part_of]
    cargo = tuple(_with_snapshot(one, found) if found else one for one, found in zip(stored.items, chosen, strict=True))
    moved = {item.volume for item in cargo if item.home_id != transfer.target_id}
    loads = {dump.volume: _restore_command(dump) for dump in dumps if dump.volume in moved}
    cargo = tuple(replace(item, awaits=loads.get(item.volume, "")) for item in cargo)
    size = sum(one.size_bytes or 0 for one in cargo)
    transfer = replace(
        transfer, repository=first.repository, snapshot=first.id, snapshot_s=first.time_s, size_bytes=size
    )
    notes = [*dict.fromkeys(of_sets)]
    if first.origin != listings[0].origin:
        notes.append(f"another cluster named {first.cluster} took the snapshot, or this one before it was rebuilt")
    unnamed = () if request.snapshot else zip(chosen, listings, strict=True)
    passed = [note for found, listed in unnamed if found for note in _passed_over(found, listed)]
    passed += (unloaded(item) for item in cargo if item.awaits)
    notes += passed
    transfer = replace(transfer, warning="; ".join(passed))  # a script may never see the plan
    if any(snapshot and not _are_of_one_set(snapshot, first) for snapshot in chosen[1:]):
        notes.append("the volumes were backed up one by one, so their snapshots may not match")
    return replace(stored, transfer=transfer, cargo=cargo), notes


def _are_of_one_set(snapshot: Snapshot, other: Snapshot) -> bool:
    return snapshot.kind.is_backup and snapshot.part_of is not None and snapshot.part_of == other.part_of


def _note_on_part(part: Snapshot, name: SetName) -> str:
    """RefusedError for a dump."""
    if part.kind is SnapshotKind.DUMP:
        raise RefusedError(
            f"the backup of volume {part.volume} of {time_text(part.time_s)} is a dump, which must be loaded. Run "
            f"{_restore_command(part)}, or choose a snapshot of its files from `skep volume history {part.volume}`"
        )
    return (
        f"the snapshot is part of a backup of stack {name.stack}, whose other volumes stay as they are. To restore "
        f"all, run `skep stack restore {name.stack} --at {name.id[:ID_SHOWN]}`"
    )


def _restore_command(snapshot: Snapshot) -> str:
    if snapshot.kind is SnapshotKind.DUMP and snapshot.part_of:
        return f"`skep stack restore {snapshot.part_of.stack} --at {snapshot.part_of.id[:ID_SHOWN]}`"
    return f"`skep volume restore {snapshot.volume} --at {snapshot.id[:ID_SHOWN]}`"


def _passed_over(chosen: Snapshot, found: Listing) -> Iterator[str]:
    """Name the last backup of each earlier Swarm. A rebuilt one may have backed up an empty volume since."""
    backups = (other for other in found.snapshots if other.kind.is_backup and other.cluster == chosen.cluster)
    for origin, last in {other.origin: other for other in sorted(backups, key=lambda other: other.time_s)}.items():
        if origin not in (chosen.origin, found.origin):
            yield (
                f"this passes over the backups of {chosen.volume} from before cluster {chosen.cluster} was rebuilt, or "
                f"from a namesake. Their last is of {time_text(last.time_s)} and has {size_text(last.size_bytes)}, "
                f"against {size_text(chosen.size_bytes)}. To take it, run {_restore_command(last)}"
            )


def _with_snapshot(cargo: TransferItem, found: Snapshot) -> TransferItem:
    return replace(
        cargo, snapshot=found.id, snapshot_s=found.time_s, size_bytes=found.size_bytes, repository=found.repository
    )


def _merged(listings: Mapping[str, Listing]) -> Listing:
    """A repository that does not exist yet has no origin."""
    found = {one.id: replace(one, repository=name) for name, each in listings.items() for one in each.snapshots}
    return Listing(tuple(found.values()), max(one.origin for one in listings.values()))


def _backups(transfer: Transfer, found: Listing, at_s: float) -> list[Snapshot]:
    """Those of a namesake count only if this cluster has none. A time is given in whole seconds."""
    backups = [one for one in found.snapshots if one.kind.is_backup and one.cluster == transfer.cluster]
    backups = [one for one in backups if not at_s or int(one.time_s) <= at_s]
    return [one for one in backups if one.origin == found.origin] or backups


def _chosen(transfer: Transfer, request: TransferRequest, found: Listing, place: str) -> Snapshot:
    volume = transfer.volume
    usable = [one for one in found.snapshots if one.kind is not SnapshotKind.DRAFT]
    if request.snapshot:
        named = [one for one in usable if one.id.startswith(request.snapshot)]
        if len(named) > 1:
            raise RefusedError(f"{len(named)} snapshots start with {request.snapshot}. Give more of the ID")
        if not named:
            missing = f"{place} has no snapshot {request.snapshot} of volume {volume}"
            raise NotFoundError(f"{missing}: see `skep volume history {volume}`")
        return named[0]
    if backups := _backups(transfer, found, request.at_s):
        return max(backups, key=lambda one: one.time_s)
    missing = f"{place} has no backup of volume {volume}"
    if later := _backups(transfer, found, 0.0):
        oldest = time_text(min(one.time_s for one in later))
        raise NotFoundError(f"{missing} up to {time_text(request.at_s)}. The oldest is of {oldest}")
    if foreign := [one for one in usable if one.kind.is_backup]:
        last = max(foreign, key=lambda one: one.time_s)
        way = f"For the newest of cluster {last.cluster}, add --at {last.id[:ID_SHOWN]}"
        raise NotFoundError(f"{missing} of cluster {transfer.cluster}. {way}")
    raise NotFoundError(missing)


def with_space(
    stored: StoredTransfer, sources: Sequence[Space | JobFailure], targets: Sequence[Space | JobFailure]
) -> tuple[StoredTransfer, list[str]]:
    """Add the measures of each volume, and return notes. A restore has no `sources`. RefusedError if it cannot fit."""
    transfer = stored.transfer
    cargo = list(stored.items)
    for number, source in enumerate(sources):
        if isinstance(source, Space) and not source.exists:
            raise RefusedError(f"node {transfer.source} has no volume {cargo[number].volume}: no service has run yet")
        cargo[number] = replace(cargo[number], size_bytes=source.size_bytes if isinstance(source, Space) else None)
    for number, target in enumerate(targets):
        cargo[number] = replace(cargo[number], must_save=isinstance(target, JobFailure) or not _is_empty(target))
    size = sum(one.size_bytes or 0 for one in cargo)
    stored = replace(stored, cargo=tuple(cargo), transfer=replace(transfer, size_bytes=size))
    if failure := next((one for one in (*sources, *targets) if isinstance(one, JobFailure)), None):
        return stored, [f"skep has not checked the space on {transfer.target}: {failure.message}"]
    spaces = [one for one in targets if isinstance(one, Space)]
    needed = size - sum(one.size_bytes for one in spaces)
    free = min(one.free_bytes for one in spaces)
    if needed > free:
        raise RefusedError(f"{transfer.target} has {size_text(free)} free, and the data needs {size_text(needed)}")
    return stored, [f"the data takes {size_text(size)}, and {transfer.target} has {size_text(free)} free"]


def require_whole(stored: StoredTransfer) -> None:
    """A volume that a restore has no snapshot of is used as it is on the target."""
    target = stored.transfer.target
    for one in (one for one in stored.items if not (one.snapshot or one.awaits) and one.was_partial and one.must_save):
        raise RefusedError(
            f"volume {one.volume} has no backup, and its copy on {target} is incomplete. Choose another node, or "
            f"delete that copy with `skep volume rm {one.volume} --node {target}`"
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
        steps=tuple(_steps(stored, ", ".join(stops))),
        stops=stops,
        stop_s=stored.stop_s if stops and transfer.kind is not RESTORE else 0.0,
        losses=tuple(_losses(stored)),
        notes=(*notes, *_notes(stored, observed)),
    )


def with_constraints_first(stored: StoredTransfer, observed: TransferObservation) -> StoredTransfer:
    """A move of a volume whose services Swarm could start on the unfinished copy begins with their pin."""
    is_loose = stored.transfer.kind is MOVE and bool(observed.loose)
    return replace(stored, steps=(TransferStep.CONSTRAIN, *stored.steps)) if is_loose else stored


def _steps(stored: StoredTransfer, services: str) -> Iterator[str]:
    transfer = stored.transfer
    kind = stored.transfer.kind
    volumes = f"volume{'s' * (len(transfer.volumes) > 1)} {', '.join(transfer.volumes)}"
    way = f"from {transfer.source} to " + (f"{transfer.target} through " if kind is MOVE else "")
    way += f"repository {transfer.repository}"
    filled = [cargo for cargo in stored.items if cargo.must_save and is_worth_saving(stored, cargo)]
    saved = [cargo.volume for cargo in filled if TransferStep.SAVE in stored.steps]
    saves = [f"save the present data of {volume} on {transfer.target}, and read it back" for volume in saved]
    if kind is RESTORE:
        yield from (
            f"check that snapshot {cargo.snapshot[:ID_SHOWN]} can be read" for cargo in filled if cargo.snapshot
        )
        yield from [f"stop {services}"] if services else ()
        yield from saves
        for one in (one for one in stored.items if one.snapshot):
            snapshot = f"snapshot {one.snapshot[:ID_SHOWN]} of {time_text(one.snapshot_s)}"
            yield f"restore {snapshot} from repository {one.repository} into volume {one.volume} on {transfer.target}"
    else:
        if TransferStep.CONSTRAIN in stored.steps:
            yield f"pin {volumes} to node {transfer.source} first, which may restart its services"
        yield from saves
        yield f"copy {volumes} {way}" + (f" while {services} runs" if services else "")
        if services:
            yield f"stop {services} for at most {duration_text(stored.stop_s)}"
            yield "read every file again, and copy the changes"
    if stored.on_swarm and transfer.target_id not in ("", transfer.source_id):
        yield f"pin {volumes} to node {transfer.target}"
    if services:
        yield f"start {services}" + (f" on {transfer.target}" if transfer.target else "")


def _losses(stored: StoredTransfer) -> Iterator[str]:
    for one in stored.items if stored.transfer.kind is RESTORE else ():
        volume = one.volume
        since = time_text(one.snapshot_s)
        target = stored.target_of(one)[1]
        has_backup = one.snapshot or one.is_dump
        if has_backup and one.must_save and TransferStep.SAVE not in stored.steps:
            yield f"the present data of volume {volume} on {target} is not saved, so nothing can bring it back"
        if one.awaits:
            yield f"volume {volume} goes to {target} without its data"
        elif not has_backup:
            copy = "its old copy" if one.must_save else "an empty volume"
            yield f"volume {volume} has no backup, and its services will run on {copy} on {target}"
        elif not is_live(stored, one):
            yield f"volume {volume} returns to its state of {since}, without the newer data on {one.home}"
        elif one.must_save:
            yield f"the data of volume {volume} on {target} is replaced by that of {since}"


def _notes(stored: StoredTransfer, observed: TransferObservation) -> Iterator[str]:
    transfer = stored.transfer
    writers = [one.name for one in observed.users if one.is_up]
    if writers and TransferStep.STOP not in stored.steps and not transfer.stack:
        yield f"{listing(writers)} goes on writing, so the snapshot of a database's files may be useless"
    if busy := [one.name for one in observed.users if one.is_busy]:
        yield f"it first waits until {listing(busy)} has ended"
    if TransferStep.STOP in stored.steps and transfer.kind is not RESTORE:
        yield from (f"it first waits for the release of {one.name}" for one in observed.users if one.is_releasing)
    for one in stored.items:
        if transfer.kind is MOVE and one.must_save and is_worth_saving(stored, one):
            yield f"{transfer.target} may have an old copy of volume {one.volume}. It is saved, and then replaced"
        if stored.target_of(one)[0] not in ("", one.home_id) and one.home_id in observed.nodes:
            yield (
                f"the old copy stays until `skep volume rm {one.volume} --node {one.home}`, or until a group removes "
                f"its machine. A group waits until the services have run for {duration_text(TRIAL_S)}"
            )
