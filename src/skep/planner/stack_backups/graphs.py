"""Lays out the steps of a stack transfer, and writes the *orders* that describe their jobs.

A step starts when those that it follows are done, so independent steps overlap. Between QUEUED and CLEAN:

- A backup: DUMP each database, SAVE each dump, save the other VOLUMES, and SEAL the set.
- A restore: FETCH each dump, and load it. PREPARE the real volumes meanwhile, and then fill these VOLUMES.
- A drill: FETCH each part, and load each dump. A service with `verify` and no dump gets a COPY on the fetched files.
- If the stack has BUILDS, a backup then saves them, and a drill reads them.

To load is to start a COPY of the service, LOAD the dump into it, VERIFY it if it has that command, and FINISH it
with a clean stop. The copy writes to a scratch volume. Only if a restore finds no real volume on the node does it
write straight to that: a load *in place*.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from skep.model.app_jobs import AppOrder, AppRole, scratch_name
from skep.model.restic import restic
from skep.model.restic.backup_sets import BackupSet, Part, SetName, SetReason
from skep.model.restic.restic import BatchPlace, Order
from skep.model.spec import WorkloadSpec
from skep.model.stack import ServiceOptions
from skep.model.stack_backups.stack_transfers import (
    StackPartView,
    StackStep,
    StackTransferKind,
    StoredStackTransfer,
    StoredStep,
)
from skep.planner.volume_backups.records import mounted

RESTIC_STEPS = (StackStep.FETCH, StackStep.INIT, StackStep.SAVE, StackStep.SEAL)
"""The steps that create a restic job."""
APP_STEPS = (StackStep.DUMP, StackStep.COPY, StackStep.LOAD, StackStep.VERIFY)
"""The steps that create a job from the image of a service."""


class Graph:
    """Builds a list of steps, each of which names the earlier ones that it follows."""

    def __init__(self, steps: Sequence[StoredStep] = ()) -> None:
        self.steps = tuple(steps)

    def add(
        self, kind: StackStep, after: Iterable[int] = (), part: StackPartView | None = None, mounts: Iterable[str] = ()
    ) -> int:
        """Add a step for `part`, or for the whole stack, that follows the steps `after`. Returns its number."""
        part = part or StackPartView("", "")
        number = len(self.steps)
        self.steps += (StoredStep(number, kind, tuple(after), part.volume, part.service, part.node_id, tuple(mounts)),)
        return number

    def add_last(self, kind: StackStep, part: StackPartView | None = None) -> int:
        """Add a step that follows all others."""
        return self.add(kind, range(len(self.steps)), part)


def options_of(spec: WorkloadSpec) -> ServiceOptions:
    """The `x-skep` settings of a stack's workload."""
    return spec.stack.options if spec.stack else ServiceOptions()


def with_steps(
    stored: StoredStackTransfer, services: Mapping[str, WorkloadSpec], *, has_builds: bool = False
) -> StoredStackTransfer:
    """Add the steps of a transfer in which nothing fails. `services` go by their short names."""
    graph = Graph()
    begin = graph.add(StackStep.QUEUED)
    match stored.transfer.kind:
        case StackTransferKind.BACKUP:
            _backup(graph, begin, stored)
        case StackTransferKind.RESTORE:
            _restore(graph, begin, stored, services)
        case StackTransferKind.DRILL:
            _drill(graph, begin, stored.transfer.parts, services)
    if has_builds:
        graph.add_last(StackStep.BUILDS)
    graph.add_last(StackStep.CLEAN)
    queued, *rest = (_with_batch(step, graph.steps) for step in graph.steps)
    return replace(stored, steps=(replace(queued, state="started"), *rest))


def _with_batch(step: StoredStep, steps: Sequence[StoredStep]) -> StoredStep:
    """Have the fetches of a node share one job. They all start at once, and none is ever repeated."""
    fetches = tuple(other.number for other in steps if other.kind is StackStep.FETCH and other.node == step.node)
    return replace(step, batch=fetches) if step.number in fetches and len(fetches) > 1 else step


def _backup(graph: Graph, begin: int, stored: StoredStackTransfer) -> None:
    """Add the steps of a backup.

    The dumps come before the files, so that each row of a database finds the upload that it names. They reach the
    repository first, one by one, so that no wait or failure of the files can cost them.

    If the volume transfer `awaits_dumps`, it starts at once, and keeps the first rule itself. `steps.py` then keeps the
    second: it takes no outcome of the files until the dumps are saved.
    """
    parts = stored.transfer.parts
    dumps = {graph.add(StackStep.DUMP, [begin], part): part for part in parts if part.service}
    last_save = begin
    for dumped, part in dumps.items():
        last_save = graph.add(StackStep.SAVE, [last_save, dumped], part)
    if stored.has_files_beside_dumps:
        graph.add(StackStep.VOLUMES, [begin])
    elif any(not item.is_dump for item in stored.items_by_volume.values()):
        graph.add_last(StackStep.VOLUMES)
    if not stored.transfer.dumps_only:
        graph.add_last(StackStep.SEAL, parts[0])


def _restore(graph: Graph, begin: int, stored: StoredStackTransfer, services: Mapping[str, WorkloadSpec]) -> None:
    """Add the steps of a restore. The volume transfer stops the services only after the loads."""
    before_volumes = [begin]
    items = stored.items_by_volume
    overwrites_data = any(item.must_save for item in items.values())
    dumps = [part for part in stored.transfer.parts if part.service]
    for part in dumps:
        fetched = graph.add(StackStep.FETCH, [begin], part)
        loaded = _add_load(graph, begin, fetched, part, services[part.service])
        if items[part.volume].scratch:
            before_volumes.append(loaded)
        elif overwrites_data:
            # A load in place runs during the volume transfer. Nothing is overwritten until its dump is at hand.
            before_volumes.append(fetched)
    if stored.volumes and stored.volumes.awaits_dumps:
        before_volumes.append(graph.add(StackStep.PREPARE, [begin]))
    graph.add(StackStep.VOLUMES, before_volumes)


def _drill(graph: Graph, begin: int, parts: Sequence[StackPartView], services: Mapping[str, WorkloadSpec]) -> None:
    """Add the steps of a drill, which all work on scratch volumes."""
    fetched = {part.volume: graph.add(StackStep.FETCH, [begin], part) for part in parts}
    for name, spec in services.items():
        files = [part for part in parts if part.volume in mounted(spec) and not part.service]
        if dump := next((part for part in parts if part.service == name), None):
            _add_load(graph, begin, fetched[dump.volume], dump, spec)
        elif files and options_of(spec).verify:
            volumes = [part.volume for part in files]
            part = replace(files[0], service=name)
            copy = graph.add(StackStep.COPY, (fetched[volume] for volume in volumes), part, volumes)
            graph.add(StackStep.VERIFY, [copy], part)


def _add_load(graph: Graph, begin: int, fetched: int, part: StackPartView, spec: WorkloadSpec) -> int:
    """Add the steps that turn a dump into a database's files. Returns the number of the last."""
    copy = graph.add(StackStep.COPY, [begin], part, [part.volume])
    last = graph.add(StackStep.LOAD, [fetched, copy], part)
    if options_of(spec).verify:
        last = graph.add(StackStep.VERIFY, [last], part)
    return graph.add(StackStep.FINISH, [last], part)


def is_in_place(stored: StoredStackTransfer, step: StoredStep) -> bool:
    """Whether the step is for a dump that is loaded straight into a real volume."""
    item = stored.items_by_volume.get(step.volume)
    return stored.transfer.kind is StackTransferKind.RESTORE and item is not None and item.loads_in_place


def copies_on_real_volumes(stored: StoredStackTransfer) -> list[StoredStep]:
    """The COPY steps that may have started a container on a real volume."""
    copies = (step for step in stored.steps if step.kind is StackStep.COPY and step.state not in ("waiting", "skipped"))
    return [step for step in copies if is_in_place(stored, step)]


def finished_on_scratch(stored: StoredStackTransfer) -> list[StoredStep]:
    """The steps whose jobs have done all their work, and whose ended containers still hold a scratch volume."""
    done = [step for step in stored.steps if step.state == "done"]
    numbers = {step.number for step in done}
    stopped = {step.service for step in done if step.kind is StackStep.FINISH and not is_in_place(stored, step)}
    with_dumps = (StackStep.DUMP, StackStep.SAVE, StackStep.FETCH, StackStep.LOAD)
    commands = [step for step in done if step.kind in with_dumps and numbers.issuperset(step.batch)]
    return commands + [step for step in done if step.kind is StackStep.COPY and step.service in stopped]


# --- Names and orders. Those of a step change only with its `tries`, so a repeated request finds the same job.


def job_name(stored: StoredStackTransfer, step: StoredStep) -> str:
    """The name of the Swarm service that runs the step's job."""
    number = min(step.batch, default=step.number)
    return f"skep-{step.kind}-{stored.owner}-{number}" + (f"-{step.tries}" if step.tries else "")


def _part_scratch(stored: StoredStackTransfer, volume: str) -> str:
    """The name of the scratch volume for a part as the repository has it: a dump, or a volume's fetched files."""
    return scratch_name(stored.owner, f"part{list(stored.items_by_volume).index(volume)}")


def scratch_volumes(stored: StoredStackTransfer) -> list[tuple[str, str]]:
    """The node's ID and the name of each scratch volume that may exist."""
    items = stored.items_by_volume
    of_parts = []
    of_copies = []
    for step in stored.steps:
        if step.state == "skipped":
            continue
        if step.kind in (StackStep.DUMP, StackStep.FETCH):
            of_parts.append((step.node, _part_scratch(stored, step.volume)))
        elif step.kind is StackStep.COPY and items[step.volume].scratch:
            of_copies.append((step.node, items[step.volume].scratch))
    return of_parts + of_copies


def app_order(stored: StoredStackTransfer, step: StoredStep) -> AppOrder:
    """The order of a dump, copy, load or verification. FINISH has no job of its own, and gets that of its copy."""
    transfer = stored.transfer
    images = dict(stored.request.images if stored.request else ())
    copies = (other for other in stored.steps if other.kind is StackStep.COPY and other.service == step.service)
    copy = next(copies, step)
    if step.kind is StackStep.FINISH:
        step = copy
    room_bytes = dict(stored.room_bytes).get(step.node, 0)
    return AppOrder(
        job_name(stored, step),
        transfer.cluster,
        step.node,
        AppRole(step.kind),
        stored.owner,
        transfer.stack,
        step.service,
        images.get(step.service, ""),
        dump=_part_scratch(stored, step.volume) if step.kind in (StackStep.DUMP, StackStep.LOAD) else "",
        copy=job_name(stored, copy) if copy != step else "",
        volumes=tuple((volume, _mounted_by_copy(stored, volume)) for volume in step.mounts),
        recipe=next((part.recipe for part in transfer.parts if part.volume == step.volume), ""),
        measured=step.volume if room_bytes else "",
        room_bytes=room_bytes,
    )


def _mounted_by_copy(stored: StoredStackTransfer, volume: str) -> str:
    """The volume that a copy mounts for this one of its service. For a load in place, that is the real one."""
    item = stored.items_by_volume[volume]
    if item.is_dump:
        return item.scratch or item.volume
    return _part_scratch(stored, item.volume)


def restic_order(stored: StoredStackTransfer, step: StoredStep, labels: Mapping[str, str]) -> Order:
    """The order of a step's restic job. `labels` go on the scratch volume that a FETCH creates."""
    transfer = stored.transfer
    volume = step.volume
    name = SetName(stored.transfer.stack, stored.transfer.set_id)
    action: restic.Action
    if step.kind is StackStep.FETCH:
        item = stored.items_by_volume[volume]
        is_drill = transfer.kind is StackTransferKind.DRILL  # it reads past the cache, which would hide lost data
        source = item.source or volume
        action = restic.Restore(_part_scratch(stored, volume), item.snapshot, source, read_all=True, labels=labels)
        action = replace(action, is_dump=item.is_dump, no_cache=is_drill)
    elif step.kind is StackStep.SAVE:
        action = restic.Backup(_part_scratch(stored, volume), read_all=True, part_of=name, dump_of=volume)
        action = replace(action, manifest=_dump_manifest(stored, volume))
    elif step.kind is StackStep.SEAL:
        action = restic.Seal(_manifest(stored))
    else:
        action = restic.Init()
    job = job_name(stored, step)
    # The jobs of one lane never overlap on a node, so each may remove the locks that a killed one has left.
    lane = "" if step.kind is StackStep.FETCH else volume
    place = BatchPlace(step.number, len(step.batch)) if step.batch else None
    return Order(job, transfer.cluster, step.node, transfer.repository, action, lane, owner=stored.owner, place=place)


def _dump_manifest(stored: StoredStackTransfer, volume: str) -> BackupSet:
    """The description of a backup's set with only the dump of this volume, as it is known before that is saved."""
    backup = _manifest(stored)
    part = next(part for part in backup.parts if part.volume == volume)
    return replace(backup, parts=(replace(part, snapshot="", size_bytes=0, uploaded_bytes=None),))


def _manifest(stored: StoredStackTransfer) -> BackupSet:
    """The description of a backup's set, which its seal records."""
    transfer = stored.transfer
    sizes = dict(stored.volume_bytes)
    parts = tuple(
        Part(
            part.volume,
            stored.items_by_volume[part.volume].snapshot,
            part.node,
            part.size_bytes or 0,
            f"{transfer.stack}_{part.service}" if part.service else "",
            sizes.get(part.volume, 0),
            part.recipe,
            mount=dict(stored.mount_points).get(part.volume, ""),
            uploaded_bytes=stored.items_by_volume[part.volume].uploaded_bytes,
        )
        for part in transfer.parts
    )
    if transfer.release:
        reason = SetReason.RELEASE
    elif transfer.is_frequent:
        reason = SetReason.FREQUENT
    elif transfer.due_s:
        reason = SetReason.SCHEDULE
    else:
        reason = SetReason.MANUAL
    backup = BackupSet(transfer.set_id, transfer.stack, transfer.set_s, parts, reason, stored.revision)
    return replace(backup, images=dict(stored.images), is_test_data=stored.is_test_data)
