"""Lays out the steps of a stack transfer, and writes the orders of their jobs. Independent steps overlap."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from skep.model import restic
from skep.model.app_jobs import AppOrder, AppRole, scratch_name
from skep.model.backup_sets import BackupSet, Part, SetName, SetReason
from skep.model.restic import Order
from skep.model.sets import StackPartView, StackStep, StackTransferKind, StoredStackTransfer, StoredStep
from skep.model.spec import WorkloadSpec
from skep.model.stack import ServiceOptions
from skep.planner.backups.records import mounted

RESTIC_STEPS = (StackStep.FETCH, StackStep.INIT, StackStep.SAVE, StackStep.SEAL)
APP_STEPS = (StackStep.DUMP, StackStep.COPY, StackStep.LOAD, StackStep.VERIFY)
"""The steps that create a job from the image of a service."""


class Graph:
    """A list of steps that grows."""

    def __init__(self, steps: Sequence[StoredStep] = ()) -> None:
        self.steps = tuple(steps)

    def add(
        self, kind: StackStep, after: Iterable[int] = (), part: StackPartView | None = None, mounts: Iterable[str] = ()
    ) -> int:
        """Returns the number of the new step."""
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


def with_steps(stored: StoredStackTransfer, services: Mapping[str, WorkloadSpec]) -> StoredStackTransfer:
    """Add the steps of a transfer in which nothing fails. `services` go by their short names."""
    graph = Graph()
    begin = graph.add(StackStep.QUEUED)
    match stored.transfer.kind:
        case StackTransferKind.BACKUP:
            _backup(graph, begin, stored.transfer.parts)
        case StackTransferKind.RESTORE:
            _restore(graph, begin, stored, services)
        case StackTransferKind.DRILL:
            _drill(graph, begin, stored.transfer.parts, services)
    graph.add_last(StackStep.CLEAN)
    return replace(stored, steps=(replace(graph.steps[0], state="started"), *graph.steps[1:]))


def _backup(graph: Graph, begin: int, parts: Sequence[StackPartView]) -> None:
    """The dumps come first, so that each row has its upload. They are saved after the stop, to keep that short."""
    dumps = [part for part in parts if part.service]
    for part in dumps:
        graph.add(StackStep.DUMP, [begin], part)
    if len(dumps) < len(parts):
        graph.add_last(StackStep.VOLUMES)
    for part in dumps:
        graph.add_last(StackStep.SAVE, part)
    graph.add_last(StackStep.SEAL, parts[0])


def _restore(graph: Graph, begin: int, stored: StoredStackTransfer, services: Mapping[str, WorkloadSpec]) -> None:
    """A load in place runs during the transfer of the volumes. If that replaces data, it waits for the dump."""
    before = [begin]
    replaces = any(cargo.must_save for cargo in stored.items_by_volume.values())
    for part in (part for part in stored.transfer.parts if part.service):
        fetched = graph.add(StackStep.FETCH, [begin], part)
        loaded = _load(graph, begin, fetched, part, services[part.service])
        before += [loaded] if stored.items_by_volume[part.volume].scratch else [fetched] * replaces
    graph.add(StackStep.VOLUMES, before)


def _drill(graph: Graph, begin: int, parts: Sequence[StackPartView], services: Mapping[str, WorkloadSpec]) -> None:
    fetched = {part.volume: graph.add(StackStep.FETCH, [begin], part) for part in parts}
    for name, spec in services.items():
        files = [part for part in parts if part.volume in mounted(spec) and not part.service]
        if dump := next((part for part in parts if part.service == name), None):
            _load(graph, begin, fetched[dump.volume], dump, spec)
        elif files and options_of(spec).verify:
            part, volumes = replace(files[0], service=name), [part.volume for part in files]
            copy = graph.add(StackStep.COPY, (fetched[volume] for volume in volumes), part, volumes)
            graph.add(StackStep.VERIFY, [copy], part)


def _load(graph: Graph, begin: int, fetched: int, part: StackPartView, spec: WorkloadSpec) -> int:
    copy = graph.add(StackStep.COPY, [begin], part, [part.volume])
    last = graph.add(StackStep.LOAD, [fetched, copy], part)
    if options_of(spec).verify:
        last = graph.add(StackStep.VERIFY, [last], part)
    return graph.add(StackStep.FINISH, [last], part)


def is_in_place(stored: StoredStackTransfer, step: StoredStep) -> bool:
    """Whether the step belongs to the load of a real volume."""
    cargo = stored.items_by_volume.get(step.volume)
    return stored.transfer.kind is StackTransferKind.RESTORE and cargo is not None and cargo.loads_in_place


def writers(stored: StoredStackTransfer) -> list[StoredStep]:
    """The copies that may have been started on real volumes."""
    copies = (step for step in stored.steps if step.kind is StackStep.COPY and step.state not in ("waiting", "skipped"))
    return [step for step in copies if is_in_place(stored, step)]


# --- Names and orders. Those of a step change only with its `tries`.


def job_name(stored: StoredStackTransfer, step: StoredStep) -> str:
    """The name of the step's service."""
    return f"skep-{step.kind}-{stored.owner}-{step.number}" + (f"-{step.tries}" if step.tries else "")


def _part_scratch(stored: StoredStackTransfer, volume: str) -> str:
    """The scratch volume with a part as the repository has it."""
    return scratch_name(stored.owner, f"part{list(stored.items_by_volume).index(volume)}")


def scratch_volumes(stored: StoredStackTransfer) -> list[tuple[str, str]]:
    """The node's ID and the name of each scratch volume that may exist."""
    begun = [step for step in stored.steps if step.state != "skipped"]
    parts = (step for step in begun if step.kind in (StackStep.DUMP, StackStep.FETCH))
    loaded = ((step.node, stored.items_by_volume[step.volume].scratch) for step in begun if step.kind is StackStep.COPY)
    return [(step.node, _part_scratch(stored, step.volume)) for step in parts] + [pair for pair in loaded if pair[1]]


def app_order(stored: StoredStackTransfer, step: StoredStep) -> AppOrder:
    """The order of a dump, copy, load or verification. That of `finish` is its copy's."""
    transfer = stored.transfer
    images = dict(stored.request.images if stored.request else ())
    copy = next(
        (other for other in stored.steps if (other.kind, other.service) == (StackStep.COPY, step.service)), step
    )
    step = copy if step.kind is StackStep.FINISH else step
    mounts = (stored.items_by_volume[volume] for volume in step.mounts)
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
        volumes=tuple(
            (cargo.volume, cargo.scratch or cargo.volume if cargo.is_dump else _part_scratch(stored, cargo.volume))
            for cargo in mounts
        ),
    )


def restic_order(stored: StoredStackTransfer, step: StoredStep, labels: Mapping[str, str]) -> Order:
    """`labels` are those of a scratch volume."""
    transfer = stored.transfer
    volume = step.volume
    name = SetName(stored.transfer.stack, stored.transfer.set_id)
    action: restic.Action
    if step.kind is StackStep.FETCH:
        cargo = stored.items_by_volume[volume]
        is_drill = transfer.kind is StackTransferKind.DRILL
        action = restic.Restore(_part_scratch(stored, volume), cargo.snapshot, volume, read_all=True, labels=labels)
        action = replace(action, is_dump=cargo.is_dump, no_cache=is_drill)
    elif step.kind is StackStep.SAVE:
        action = restic.Backup(_part_scratch(stored, volume), read_all=True, part_of=name, dump_of=volume)
    elif step.kind is StackStep.SEAL:
        action = restic.Seal(_manifest(stored))
    else:
        action = restic.Init()
    job = job_name(stored, step)
    lane = "" if step.kind is StackStep.FETCH else volume
    return Order(job, transfer.cluster, step.node, transfer.repository, action, lane, owner=stored.owner)


def _manifest(stored: StoredStackTransfer) -> BackupSet:
    transfer = stored.transfer
    sizes = dict(stored.volume_bytes)
    parts = tuple(
        Part(
            part.volume,
            stored.items_by_volume[part.volume].snapshot,
            part.node,
            part.size_bytes or 0,
            part.service and f"{transfer.stack}_{part.service}",
            sizes.get(part.volume, 0),
        )
        for part in transfer.parts
    )
    reason = SetReason.RELEASE if transfer.release else SetReason.SCHEDULE if transfer.due_s else SetReason.MANUAL
    return BackupSet(
        transfer.set_id, transfer.stack, transfer.set_s, parts, reason, stored.revision, dict(stored.images)
    )
