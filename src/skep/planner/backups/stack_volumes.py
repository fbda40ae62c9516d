"""Turns a request for a stack's volumes into one transfer and its plan. `plans.py` does that for a single volume."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from skep.model.durations import duration_text
from skep.model.engine import Node
from skep.model.errors import RefusedError
from skep.model.restic import JobFailure, Space
from skep.model.sizes import size_text
from skep.model.transfers import (
    StackVolumesRequest,
    StoredTransfer,
    StoredTransfers,
    Transfer,
    TransferItem,
    TransferKind,
    TransferPlanView,
    TransferRecord,
    TransferState,
    TransferStep,
)
from skep.planner.backups import plans
from skep.planner.backups.observation import TransferObservation, given_up, guarded_volumes
from skep.planner.backups.reports import ID_SHOWN, describe_step
from skep.planner.backups.steps import is_worth_saving, needs_saving, steps_of
from skep.planner.backups.targets import after_move
from skep.planner.backups.turns import in_start_order
from skep.planner.explain.object_problems import listing
from skep.planner.volumes.changes import VolumeSurvey, together
from skep.planner.volumes.pins import Newcomer, VolumePresence, first_node, linked
from skep.planner.volumes.sites import SwarmData

READ_BYTES_PER_S = 100e6
"""For a first estimate of a stop: a slow disk. restic alone reads 250 MB in a second of CPU time."""

RESTART_S = 5.0
"""For the same estimate: the stop and start of one service, up to its first health check."""


# --- Nodes


def is_unused(survey: VolumeSurvey, document: StoredTransfers, seen: VolumePresence) -> bool:
    """Whether a volume has never had data, like that of a job before its first run."""
    site = survey.site(document.volume)
    data = survey.data
    has_run = any(task.container_id for service in data.users(site.volume) for task in data.tasks_of(service))
    had_data = document.size_bytes is not None or document.damage or (document.search and document.search.snapshot_s)
    places = {site.pin.node_id} if site.pin else {node.id for node in data.nodes}
    return places <= seen.lacks and not (has_run or had_data or seen.has)


def with_homes(cargo: Iterable[TransferItem], survey: VolumeSurvey) -> tuple[TransferItem, ...]:
    """The cargo with its present nodes and its labels."""
    pairs = ((item, plans.cargo_of(survey, item.volume)) for item in cargo)
    return tuple(replace(item, home_id=now.home_id, home=now.home, labels=now.labels) for item, now in pairs)


def with_targets(
    request: StackVolumesRequest, survey: VolumeSurvey, named: Node | None, seen: Mapping[str, VolumePresence]
) -> tuple[tuple[TransferItem, ...], list[str]]:
    """The cargo of a restore with the nodes that get it, and the refusals. Volumes that share a service share one."""
    cargo = {item.volume: item for item in request.items}
    refusals: list[str] = []
    data = survey.data
    for group in dict.fromkeys(tuple(sorted(together(survey, volume))) for volume in cargo):
        members = [cargo[volume] for volume in group if volume in cargo]
        try:
            node = _given_node(survey, group, members, named) or _free_node(survey, data, members, seen)
        except RefusedError as error:
            refusals.append(str(error))
            continue
        refusals += _target_refusals(request, survey, group, node)
        data = after_move(data, group, members[0].home_id, node.id)
        for item in members:
            is_new = node.id in seen[item.volume].lacks
            has_home = data.node(item.home_id) is not None
            cargo[item.volume] = replace(
                item, target_id=node.id, target=node.name, is_new=is_new, has_fallback=has_home
            )
    if named and not refusals and all(item.target_id != named.id for item in cargo.values()):
        refusals.append("--node is for volumes that have lost their node, and none has. See `skep volume move`")
    return tuple(cargo.values()), refusals


def _given_node(
    survey: VolumeSurvey, group: Sequence[str], members: Sequence[TransferItem], named: Node | None
) -> Node | None:
    """A node that is down may return with newer data, so only a user takes its volumes elsewhere."""
    for item in (item for item in members if item.target_id):
        if node := survey.data.node(item.target_id):
            return node
        raise RefusedError(f"the node that was to get volume {item.volume} has left the Swarm")
    homes = {volume: node for volume in group if (node := survey.site(volume).node)}
    node = next((home for home in homes.values() if not plans.closed_why(home)), named)
    for volume, home in () if node else homes.items():
        raise RefusedError(f"volume {volume} is on node {home.name}, which {plans.closed_why(home)}. {plans.ADD_NODE}")
    return node


def _free_node(
    survey: VolumeSurvey, data: SwarmData, members: Sequence[TransferItem], seen: Mapping[str, VolumePresence]
) -> Node:
    """The node that a deploy would choose. The preferred one comes first, unless another has one of the volumes."""
    unpinned = [item for item in members if not item.home_id]
    item = max(unpinned, key=lambda item: len(seen[item.volume].has), default=members[0])
    presence = seen[item.volume] if unpinned else VolumePresence()
    _, sharers = linked(item.volume, survey.specs)
    new = Newcomer(item.volume, next((spec.stack.body for spec in sharers if spec.stack), {}), sharers, (), False)
    found = first_node(new, data, presence)
    if not isinstance(found, Node):
        raise RefusedError(f"{found.cause}. {plans.ADD_NODE}")
    namesakes = (node for node in data.nodes if node.name == item.target and not presence.has)
    preferred = (first_node(replace(new, beside={node.id}), data, presence) for node in namesakes)
    return next((node for node in preferred if isinstance(node, Node)), found)


def _target_refusals(
    request: StackVolumesRequest, survey: VolumeSurvey, group: Sequence[str], node: Node
) -> Iterator[str]:
    members = {item.volume for item in request.items}
    for volume in group:
        pin = survey.site(volume).pin
        if volume in members:
            if why := plans.why_unpinnable(survey.specs, volume):
                yield f"skep cannot restore into volume {volume}: {why}"
            yield from filter(None, [plans.why_no_single_copy(survey, volume)])
        elif pin and not pin.exempt and pin.node_id != node.id:
            yield (
                f"volume {volume} is not in the set, and would keep its services on node {pin.node_name}. Run `skep "
                f"stack stop {request.stack}` and `skep volume restore {volume} --node {node.name}` first"
            )
    if why := plans.closed_why(node):
        yield f"node {node.name} {why}"
    elif any(survey.site(volume).node != node for volume in members.intersection(group)):
        yield from plans.placement_faults(survey, group, node)


def with_space(
    stored: StoredTransfer, spaces: Mapping[str, Space | JobFailure]
) -> tuple[StoredTransfer, dict[str, int], list[str]]:
    """Add the measures of a restore's volumes. Also returns the bytes that stay free, by node, and notes.

    A new volume needs no measure if another one shows its node's disk. Raises RefusedError if the data cannot fit.
    """
    cargo = {item.volume: item for item in stored.items}
    free = {}
    notes = []
    refusals = []
    for volume, space in spaces.items():
        if isinstance(space, Space):
            cargo[volume] = replace(cargo[volume], is_new=not space.exists, must_save=needs_saving(stored, space))
        else:
            cargo[volume] = replace(cargo[volume], must_save=not cargo[volume].is_new)
    for id, name in dict(map(stored.target_of, stored.items)).items():
        here = [item for item in stored.items if item.target_id == id]
        outcomes = [spaces[item.volume] for item in here if item.volume in spaces]
        if failure := next((outcome for outcome in outcomes if isinstance(outcome, JobFailure)), None):
            notes.append(f"skep has not checked the space on {name}: {failure.message}")
            continue
        found = [outcome for outcome in outcomes if isinstance(outcome, Space)]
        free[id] = min(space.free_bytes for space in found)
        if (needed := _size(here) - sum(space.size_bytes for space in found)) > free[id]:
            refusals.append(f"{name} has {size_text(free[id])} free, and the data needs {size_text(needed)}")
        free[id] -= max(0, needed)
    if refusals:
        raise RefusedError("\n".join(refusals))
    return replace(stored, cargo=tuple(cargo.values())), free, notes


def _size(cargo: Iterable[TransferItem]) -> int:
    return sum(item.size_bytes or 0 for item in cargo)


# --- The transfer


def transfer_id(stack: str, id: str) -> str:
    """The volume's own transfers may have the ID of the request too."""
    return f"{stack}-{id}"


def new_transfer(request: StackVolumesRequest, records: Mapping[str, TransferRecord], now_s: float) -> StoredTransfer:
    """The request's cargo has its nodes. A backup leaves the dumps to its caller."""
    is_backup = request.kind is TransferKind.BACKUP
    cargo = tuple(
        replace(
            item,
            was_partial=plans.was_partial(item, item.target_id, records[item.volume]),
            has_fallback=item.has_fallback and not records[item.volume].damage,
        )
        for item in request.items
        if not (is_backup and item.is_dump)
    )
    transfer = Transfer(
        transfer_id(request.stack, request.id),
        request.kind,
        (cargo or request.items)[0].volume,
        request.cluster,
        request.repository,
        volumes=tuple(item.volume for item in cargo),
        source=", ".join(sorted({item.home for item in cargo} - {""})),
        target=", ".join(sorted({item.target for item in cargo} - {""})),
        who=request.who,
        why=request.why,
        created_s=now_s,
        size_bytes=None if is_backup else _size(cargo),
        stack=request.stack,
    )
    return StoredTransfer(
        replace(transfer, message=describe_step(transfer)),
        cargo,
        steps=_backup_steps(cargo) if is_backup else _restore_steps(cargo, saves=not request.no_save),
        since_s=now_s,
        stop_s=request.stop_s,
        set_id=request.set_id,
    )


def _backup_steps(cargo: Sequence[TransferItem]) -> tuple[TransferStep, ...]:
    """The running volumes come last: they add nothing to the stop, and have every file that the others refer to."""
    stopped = (TransferStep.FIRST_BACKUP, TransferStep.WAIT, TransferStep.STOP, TransferStep.BACKUP, TransferStep.START)
    modes = {item.is_running for item in cargo}
    return (*(stopped if False in modes else ()), *((TransferStep.WAIT, TransferStep.BACKUP) if True in modes else ()))


def _restore_steps(cargo: Sequence[TransferItem], *, saves: bool) -> tuple[TransferStep, ...]:
    """A load in place runs beside the other copies, unless those overwrite data. The dump may turn out to be bad."""
    steps = steps_of(TransferKind.RESTORE, saves=saves)
    if not any(item.loads_in_place for item in cargo):
        return steps
    fills = (
        (TransferStep.RESTORE, TransferStep.LOAD)
        if all(item.is_new for item in cargo)
        else (TransferStep.LOAD, TransferStep.RESTORE)
    )
    place = steps.index(TransferStep.RESTORE)
    return (*steps[:place], TransferStep.MARK, *fills, *steps[place + 1 :])


# --- The plan


def release_refusals(stored: StoredTransfer, observed: TransferObservation) -> Iterator[str]:
    """A start runs the newest spec, even one that Swarm has rolled back. A backup waits for the release instead."""
    stack = stored.transfer.stack
    names = sorted(user.name for user in observed.users if user.is_releasing)
    if names and stored.transfer.kind is TransferKind.RESTORE:
        yield (
            f"the release of {listing(names)} has not succeeded, and the start after the restore would repeat it. "
            f"Wait for it, or run `skep stack rollback {stack}`. To restore the data for that release, run "
            f"`skep stack stop {stack} --wait` first"
        )


def last_outage_s(stored: StoredTransfer, earlier: Iterable[StoredTransfer]) -> float:
    """The outage of the last backup that stopped for the same volumes, and finished or ran out of time, or 0."""

    def counts(other: StoredTransfer) -> bool:
        transfer = other.transfer
        stopped = {item.volume for item in other.items if not item.is_running}
        is_complete = transfer.state is TransferState.SUCCEEDED or transfer.outage_s >= other.stop_s
        return transfer.kind is TransferKind.BACKUP and is_complete and stopped == {*guarded_volumes(stored)}

    outages = (other.transfer for other in earlier if other.transfer.outage_s and counts(other))
    return max(((transfer.created_s, transfer.outage_s) for transfer in outages), default=(0.0, 0.0))[1]


def stop_notes(cargo: Sequence[TransferItem], stop_s: float, services: int, last_s: float) -> Iterator[str]:
    """Estimate the stop of a backup. Nodes read their volumes at the same time."""
    stopped = [item for item in cargo if not item.is_running]
    if not last_s and (unknown := [item.volume for item in stopped if item.size_bytes is None]):
        yield f"skep cannot estimate the stop, because it could not measure {listing(unknown)}"
        return
    most = max(_size(item for item in stopped if item.home_id == other.home_id) for other in stopped)
    estimate_s = last_s or services * RESTART_S + most / READ_BYTES_PER_S
    basis = "as the last one did" if last_s else f"judging by {size_text(_size(stopped))} of data"
    yield f"the stop takes about {duration_text(max(1, round(estimate_s)))}, {basis}"
    if estimate_s >= stop_s:
        yield (
            f"the stop would pass its deadline of {duration_text(stop_s)}, which fails the backup. Raise "
            "`stop_deadline`, give the database a `dump`, or give large volumes `while: running`"
        )


def plan_view(stored: StoredTransfer, observed: TransferObservation, notes: Sequence[str]) -> TransferPlanView:
    """The plan of the transfer, which its caller completes with the steps for dumps."""
    ended = (
        f"{name} has ended, and runs again only after a deploy of its stack" for name in given_up(stored, observed)
    )
    view = plans.plan_view(stored, observed, [*ended, *notes])
    order = in_start_order(view.stops, observed.dependants)
    lines = _backup_lines if stored.transfer.kind is TransferKind.BACKUP else _restore_lines
    return replace(view, steps=tuple(lines(stored, order)))


def _backup_lines(stored: StoredTransfer, order: Sequence[str]) -> Iterator[str]:
    def copies(*, is_running: bool, when: str) -> Iterator[str]:
        for item in (item for item in stored.items if item.is_running == is_running):
            yield f"copy volume {item.volume} from {item.home} to repository {stored.transfer.repository}{when}"

    yield from copies(is_running=False, when=" before the stop" if order else "")
    if order:
        yield f"stop {', '.join(reversed(order))} for at most {duration_text(stored.stop_s)}"
        yield "read every file again, and copy the changes"
        yield f"start {', '.join(order)}"
    yield from copies(is_running=True, when=" while its services run")


def _restore_lines(stored: StoredTransfer, order: Sequence[str]) -> Iterator[str]:
    filled = [item for item in stored.items if item.must_save and is_worth_saving(stored, item)]
    yield from (f"check that the snapshot of {item.volume} can be read" for item in filled if not item.is_dump)
    yield from [f"stop {', '.join(reversed(order))}"] if order else ()
    for item in filled if TransferStep.SAVE in stored.steps else ():
        yield f"save the present data of {item.volume} on {item.target}, and read it back"
    for item in stored.items:
        of_dump = "load the dump" if item.is_new else "copy the loaded files"
        action = of_dump if item.is_dump else f"restore snapshot {item.snapshot[:ID_SHOWN]}"
        yield f"{action} into volume {item.volume} on {item.target}"
    for item in (item for item in stored.items if item.home_id != item.target_id):
        yield f"pin volume {item.volume} to node {item.target}"
    yield from [f"start {', '.join(order)}"] if order else ()
