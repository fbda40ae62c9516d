"""Turns a request for a stack's volumes into one transfer and its plan. `plans.py` does that for a single volume.

All volumes share one transfer, so that they are copied within the same stop, and are undone together. A volume's *home*
is the node that its pin names. The dumps and the seal that complete a stack's backup belong to
`planner/stack_backups/`.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from skep.model import suggest
from skep.model.docker.engine import Node
from skep.model.errors import RefusedError
from skep.model.formats.durations import duration_text
from skep.model.formats.sizes import size_text
from skep.model.restic.restic import JobFailure, Space
from skep.model.volume_backups.transfers import (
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
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups import freezes, plans, swaps
from skep.planner.volume_backups.database_files import with_images
from skep.planner.volume_backups.dependency_order import in_start_order
from skep.planner.volume_backups.observation import TransferObservation, given_up, guarded_volumes
from skep.planner.volume_backups.parents import with_parent
from skep.planner.volume_backups.reports import ID_SHOWN, describe_step
from skep.planner.volume_backups.safeguards import needs_saving
from skep.planner.volume_backups.targets import after_move
from skep.planner.volume_backups.transitions import steps_of
from skep.planner.volumes.changes import VolumeSurvey, volumes_sharing_node
from skep.planner.volumes.pins import UnplacedVolume, VolumePresence, first_node, linked
from skep.planner.volumes.sites import SwarmData

READ_BYTES_PER_S = 100e6
"""The speed of a slow disk, for a first estimate of a stop. restic alone reads 250 MB in a second of CPU time."""

READ_FILES_PER_S = 1800
"""The small files that restic reads in a second on two busy cores, for the same estimate."""

RESTART_S = 5.0
"""The time to stop and start one service, up to its first health check, for the same estimate."""


# --- Nodes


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


def with_homes(items: Iterable[TransferItem], survey: VolumeSurvey) -> tuple[TransferItem, ...]:
    """Give the items their present nodes, their labels, and the images of their databases."""
    pairs = ((item, plans.item_with_home(survey, item.volume)) for item in items)
    placed = (replace(item, home_id=now.home_id, home=now.home, labels=now.labels) for item, now in pairs)
    return tuple(with_images(item, survey) for item in placed)


def with_targets(
    request: StackVolumesRequest, survey: VolumeSurvey, named: Node | None, presence: Mapping[str, VolumePresence]
) -> tuple[tuple[TransferItem, ...], list[str]]:
    """Give each item of a restore the node that gets it. Also returns the refusals.

    Volumes that share a service form a group, which gets one node. `named` is the node of the request, and `presence`
    says which nodes have each volume.
    """
    items = {item.volume: item for item in request.items}
    refusals: list[str] = []
    data = survey.data
    for group in dict.fromkeys(tuple(sorted(volumes_sharing_node(survey, volume))) for volume in items):
        members = [items[volume] for volume in group if volume in items]
        try:
            node = _given_node(survey, group, members, named) or _free_node(survey, data, members, presence)
        except RefusedError as error:
            refusals.append(str(error))
            continue
        refusals += _target_refusals(request, survey, group, node)
        data = after_move(data, group, members[0].home_id, node.id)  # the next group must fit beside this one
        for item in members:
            is_new = node.id in presence[item.volume].lacks
            has_home = data.node(item.home_id) is not None
            items[item.volume] = replace(
                item, target_id=node.id, target=node.name, is_new=is_new, has_fallback=has_home
            )
    if named and not refusals and all(item.target_id != named.id for item in items.values()):
        refusals.append("--node is for volumes that have lost their node, and none has. See `skep volume move`")
    return tuple(items.values()), refusals


def _given_node(
    survey: VolumeSurvey, group: Sequence[str], members: Sequence[TransferItem], named: Node | None
) -> Node | None:
    """The node for a group of volumes: its earlier target, or its home, or the `named` one. None if skep may choose."""
    if planned := next((item for item in members if item.target_id), None):
        if node := survey.data.node(planned.target_id):
            return node
        raise RefusedError(f"the node that was to get volume {planned.volume} has left the Swarm")
    homes = {volume: node for volume in group if (node := survey.site(volume).node)}
    node = next((home for home in homes.values() if not plans.why_closed(home)), named)
    if node is None and homes:
        # A node that is down may return with newer data, so only a user takes its volumes elsewhere.
        volume, home = next(iter(homes.items()))
        raise RefusedError(f"volume {volume} is on node {home.name}, which {plans.why_closed(home)}. {plans.ADD_NODE}")
    return node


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
    service = next((spec.stack.body for spec in sharers if spec.stack), {})
    new = UnplacedVolume(item.volume, service, sharers, (), was_deployed=False, declared=survey.specs)
    found = first_node(new, data, presence)
    if not isinstance(found, Node):
        raise RefusedError(f"{found.cause}. {plans.ADD_NODE}")
    namesakes = (node for node in data.nodes if node.name == item.target and not presence.has)
    preferred = (first_node(replace(new, beside={node.id}), data, presence) for node in namesakes)
    return next((node for node in preferred if isinstance(node, Node)), found)


def _target_refusals(
    request: StackVolumesRequest, survey: VolumeSurvey, group: Sequence[str], node: Node
) -> Iterator[str]:
    """Why the group cannot be restored on this node. A volume of it that the set lacks must be there already."""
    members = {item.volume for item in request.items}
    for volume in group:
        pin = survey.site(volume).pin
        if volume in members:
            if why := plans.why_unpinnable(survey.specs, volume):
                yield f"skep cannot restore into volume {volume}: {why}"
            yield from filter(None, [plans.why_no_single_copy(survey, volume)])
        elif pin and not pin.exempt and pin.node_id != node.id:
            stop = f"skep stack stop {request.stack} --wait"
            restore = suggest.restore_volume(volume, node=node.name, wait=True)
            yield (
                f"volume {volume} is not in the backup, and would keep its services on node {pin.node_name}. "
                f"First run `{suggest.chain(stop, restore)}`"
            )
    if why := plans.why_closed(node):
        yield f"node {node.name} {why}"
    elif any(survey.site(volume).node != node for volume in members.intersection(group)):
        yield from plans.placement_faults(survey, group, node)


def with_space(
    stored: StoredTransfer, spaces: Mapping[str, Space | JobFailure], *, ignore_space: bool = False
) -> tuple[StoredTransfer, dict[str, int], list[str]]:
    """Note which of a restore's volumes exist and must be saved. Also returns the free bytes after it, and notes.

    `spaces` are the measurements on the targets, by volume. A new volume needs none if another volume on its node has
    one, which gives the free space. The free bytes are by node ID. Raises RefusedError if the data cannot fit,
    unless the user asks to `ignore_space`.
    """
    items = {item.volume: item for item in stored.items}
    for volume, space in spaces.items():
        if isinstance(space, Space):
            items[volume] = replace(items[volume], is_new=not space.exists, must_save=needs_saving(stored, space))
        else:  # without a measurement, any volume that may exist is saved
            items[volume] = replace(items[volume], must_save=not items[volume].is_new)
    free = {}
    notes = []
    shortages = []
    for id, name in dict(map(stored.target_of, stored.items)).items():
        here = [item for item in stored.items if item.target_id == id]
        outcomes = [spaces[item.volume] for item in here if item.volume in spaces]
        if failure := next((outcome for outcome in outcomes if isinstance(outcome, JobFailure)), None):
            notes.append(f"skep has not checked the space on {name}: {failure.message}")
            continue
        measured = [outcome for outcome in outcomes if isinstance(outcome, Space)]
        available = min(space.free_bytes for space in measured)
        needed = _size(here) - sum(space.size_bytes for space in measured)  # the data that is replaced makes room
        if needed > available:
            shortages.append(f"{name} has {size_text(available)} free, and the data needs {size_text(needed)}")
        free[id] = max(0, available - max(0, needed))
    notes += plans.waived(shortages, stored.transfer, ignore_space=ignore_space)
    return stored.with_items(items.values()), free, notes


def _size(items: Iterable[TransferItem]) -> int:
    return sum(item.size_bytes or 0 for item in items)


# --- The transfer


def transfer_id(stack: str, id: str) -> str:
    """The ID of the transfer for a request. It names the stack, as a volume's own transfers may have that `id` too."""
    return f"{stack}-{id}"


def new_transfer(request: StackVolumesRequest, records: Mapping[str, TransferRecord], now_s: float) -> StoredTransfer:
    """Build the first state of the transfer, from a request whose items have their nodes.

    A backup leaves out the volumes that are dumped: its caller saves their dumps.
    """
    is_backup = request.kind is TransferKind.BACKUP
    items = tuple(
        replace(
            item,
            was_partial=plans.was_partial(item, item.target_id, records[item.volume]),
            has_fallback=item.has_fallback and not records[item.volume].damage,
        )
        for item in request.items
        if not (is_backup and item.is_dump)
    )
    items = tuple(
        with_parent(item, records[item.volume], request.repository, now_s, defers_full_read=request.defers_full_read)
        for item in items
    )
    transfer = Transfer(
        transfer_id(request.stack, request.id),
        request.kind,
        (items or request.items)[0].volume,
        request.cluster,
        request.repository,
        volumes=tuple(item.volume for item in items),
        source=", ".join(sorted({item.home for item in items} - {""})),
        target=", ".join(sorted({item.target for item in items} - {""})),
        who=request.who,
        why=request.why,
        created_s=now_s,
        size_bytes=None if is_backup else _size(items),
        stack=request.stack,
    )
    stored = StoredTransfer(
        replace(transfer, message=describe_step(transfer)),
        items,
        steps=freezes.copy_steps(items) if is_backup else _restore_steps(items, saves=not request.no_save),
        since_s=now_s,
        stop_s=request.stop_s,
        set_id=request.set_id,
        source_stack=request.source_stack,
        may_stop=request.may_stop,
        selected=request.selected,
        awaits_dumps=request.awaits_dumps,
        is_frequent=request.is_frequent,
    )
    return swaps.with_swap(stored) if any(item.aside for item in items) and swaps.is_suited(stored) else stored


def _restore_steps(items: Sequence[TransferItem], *, saves: bool) -> tuple[TransferStep, ...]:
    """The steps of a restore, with a wait for the dumps that are loaded straight into their volumes."""
    steps = steps_of(TransferKind.RESTORE, saves=saves)
    if not any(item.loads_in_place for item in items):
        return steps
    if all(item.is_new for item in items):  # nothing is overwritten, so the snapshots are restored during the load
        writes = (TransferStep.RESTORE, TransferStep.LOAD)
    else:  # the dump may turn out to be bad, so data is overwritten only after its load
        writes = (TransferStep.LOAD, TransferStep.RESTORE)
    index = steps.index(TransferStep.RESTORE)
    return (*steps[:index], TransferStep.MARK, *writes, *steps[index + 1 :])


# --- The plan


def release_refusals(stored: StoredTransfer, observed: TransferObservation) -> Iterator[str]:
    """Refuse a restore during an unfinished release. A backup waits for the release instead.

    The start after the restore would run the newest spec, even one that Swarm has rolled back.
    """
    stack = stored.transfer.stack
    names = sorted(user.name for user in observed.users if user.is_releasing)
    if names and stored.transfer.kind is TransferKind.RESTORE:
        yield (
            f"the release of {listing(names)} has not succeeded, and the start after the restore would repeat it. "
            f"Wait for it, or run `{suggest.roll_back(stack)}`. To restore the data for that release, run "
            f"`skep stack stop {stack} --wait` first"
        )


def last_outage_s(stored: StoredTransfer, earlier: Iterable[StoredTransfer]) -> float:
    """The outage of the last backup that stopped for the same volumes, and finished or ran out of time, or 0."""

    def is_comparable(other: StoredTransfer) -> bool:
        transfer = other.transfer
        stopped = {item.volume for item in other.items if item.is_stopped}
        is_complete = transfer.state is TransferState.SUCCEEDED or transfer.outage_s >= other.stop_s
        return transfer.kind is TransferKind.BACKUP and is_complete and stopped == {*guarded_volumes(stored)}

    backups = (other.transfer for other in earlier if other.transfer.outage_s and is_comparable(other))
    last = max(backups, key=lambda backup: (backup.created_s, backup.outage_s), default=None)
    return last.outage_s if last else 0.0


def stop_notes(
    items: Sequence[TransferItem], stop_s: float, services: int, last_s: float, files: Mapping[str, int] | None = None
) -> Iterator[str]:
    """The plan's estimate of a backup's stop, and a warning if that would pass the deadline `stop_s`.

    `last_s` is the last such outage, or 0. Without one, the estimate goes by the number of `services`, and by the node
    with the most to read, because nodes read their volumes at the same time. `files` has the number of files in each
    volume. Without it, the estimate is only a lower bound.
    """
    stopped = [item for item in items if item.is_stopped]
    if not last_s and (unknown := [item.volume for item in stopped if item.size_bytes is None]):
        yield f"skep cannot estimate the stop, because it could not measure {listing(unknown)}"
        return
    counts = {item.volume: (files or {}).get(item.volume, 0) for item in stopped}
    read_s = defaultdict[str, float](float)
    for item in stopped:
        read_s[item.home_id] += (item.size_bytes or 0) / READ_BYTES_PER_S + counts[item.volume] / READ_FILES_PER_S
    estimate_s = last_s or services * RESTART_S + max(read_s.values())
    length = duration_text(max(1, round(estimate_s)))
    data = f"{size_text(_size(stopped))} of data"
    slow_service = "A service that stops or starts slowly adds its own time"
    if last_s:
        yield f"the stop takes about {length}, as the last one did"
    elif files is None:
        per_file = f"and 1s more for each {READ_FILES_PER_S:,} files"
        yield f"the stop takes about {length} for {data}, {per_file}. {slow_service}"
    else:
        yield f"the stop takes about {length}, judging by {data} in {sum(counts.values()):,} files. {slow_service}"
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
    is_backup = stored.transfer.kind is TransferKind.BACKUP
    lines_of = _backup_lines if is_backup else swaps.plan_lines if stored.is_swap else _restore_lines
    return replace(view, steps=tuple(lines_of(stored, order)))


def _backup_lines(stored: StoredTransfer, order: Sequence[str]) -> Iterator[str]:
    """The plan's sentences for a backup. `order` has the services that it stops, in the order of their start."""

    def copies(items: Iterable[TransferItem], when: str) -> Iterator[str]:
        for item in items:
            yield f"copy volume {item.volume} from {item.home} to repository {stored.transfer.repository}{when}"

    yield from copies((item for item in stored.items if item.is_stopped), " before the stop" if order else "")
    if order:
        yield f"stop {', '.join(reversed(order))} for at most {duration_text(stored.stop_s)}"
        yield "read every file again, and copy the changes"
        yield f"start {', '.join(order)}"
    yield from freezes.plan_lines(stored)
    yield from copies((item for item in stored.items if item.is_running), " while its services run")


def _restore_lines(stored: StoredTransfer, order: Sequence[str]) -> Iterator[str]:
    """The plan's sentences for a restore. `order` has the services that it stops, in the order of their start."""
    overwritten = plans.overwritten_items(stored)
    yield from (f"check that the snapshot of {item.volume} can be read" for item in overwritten if not item.is_dump)
    if TransferStep.SAVE in stored.steps:
        for item in overwritten:
            yield f"save the current data of {item.volume} on {item.target}, and read it back"
    if order:
        yield from plans.restore_stop_lines(stored, ", ".join(reversed(order)))
    for item in stored.items:
        of_dump = "load the dump" if item.is_new else "copy the loaded files"
        action = of_dump if item.is_dump else f"restore snapshot {item.snapshot[:ID_SHOWN]}"
        yield f"{action} into volume {item.volume} on {item.target}"
    for item in stored.items:
        if item.home_id != item.target_id:
            yield f"pin volume {item.volume} to node {item.target}"
    if order:
        yield f"start {', '.join(order)}"
