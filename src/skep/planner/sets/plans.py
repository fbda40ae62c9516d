"""Turns a request into a stack transfer and its plan: the parts, a drill's nodes, the space, and the notes."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from skep.model.app_jobs import scratch_name
from skep.model.backup_sets import BackupSet, Part, new_set_id
from skep.model.durations import time_text
from skep.model.engine import Node
from skep.model.errors import RefusedError
from skep.model.images import same_image
from skep.model.restic import JobFailure, Listing, Space
from skep.model.sets import (
    Proof,
    StackPartView,
    StackStep,
    StackTransfer,
    StackTransferPlanView,
    StackTransferRequest,
    StoredStackTransfer,
)
from skep.model.sizes import size_text
from skep.model.transfers import StackVolumesRequest, TransferItem, TransferKind, TransferPlanView
from skep.planner.backups.members import CoveredStack
from skep.planner.backups.plans import closed_why
from skep.planner.backups.reports import ID_SHOWN
from skep.planner.explain.object_problems import listing
from skep.planner.sets.app_requests import next_image
from skep.planner.sets.choice import sets_of
from skep.planner.sets.graphs import is_in_place, options_of, with_steps
from skep.planner.sets.observation import StackObservation
from skep.planner.sets.reports import describe_step
from skep.planner.sets.steps import BACKUP, DRILL, proof_of, unloaded_dumps
from skep.planner.volumes.pins import linked, unmet
from skep.planner.volumes.sites import site_of

HEADROOM = 1.25
"""Scratch data must fit this many times. A dump grows, a load writes a journal, and the live services write on."""


def bare_transfer(request: StackTransferRequest, cluster: str, repository: str, now_s: float) -> StoredStackTransfer:
    """The transfer of a request, without its ID, parts and steps."""
    owner = new_set_id(cluster, request.stack, f"{request.kind} {request.id}", now_s)
    transfer = StackTransfer(
        "",
        request.kind,
        request.stack,
        cluster,
        repository,
        who=request.who,
        why=request.why,
        release=request.release,
        due_s=request.due_s,
        created_s=now_s,
    )
    return StoredStackTransfer(transfer, owner, request)


def with_set(stored: StoredStackTransfer, backup: BackupSet, warnings: Sequence[str]) -> StoredStackTransfer:
    """Name the set that is read. The transfer keeps the warnings, because a script may never see the plan."""
    transfer = replace(stored.transfer, set_id=backup.id, set_s=backup.time_s, warning="; ".join(warnings))
    return replace(stored, transfer=transfer)


def cargo_request(
    stored: StoredStackTransfer, stack: CoveredStack, cargo: Sequence[TransferItem]
) -> StackVolumesRequest:
    """The request for the inner transfer. A drill starts none, and only keeps its cargo there."""
    transfer = stored.transfer
    request = stored.request
    assert request is not None
    return StackVolumesRequest(
        TransferKind.BACKUP if transfer.kind is BACKUP else TransferKind.RESTORE,
        transfer.stack,
        transfer.cluster,
        transfer.repository,
        tuple(cargo),
        stored.owner,
        transfer.who,
        transfer.why,
        transfer.set_id or stored.owner,
        request.node,
        stack.policy.stop_deadline_s,
        request.no_save or bool(request.fill),
    )


def with_cargo(
    stored: StoredStackTransfer, stack: CoveredStack, cargo: Sequence[TransferItem], backup: BackupSet | None = None
) -> StoredStackTransfer:
    """Add the parts and the steps, for cargo that has its nodes."""
    loaders = _loaders(stack)
    sizes = {part.volume: part.size_bytes for part in backup.parts} if backup else {}
    parts = tuple(
        StackPartView(
            item.volume,
            item.target or item.home,
            loaders.get(item.volume, "") if item.is_dump else "",
            sizes.get(item.volume),
            node_id=item.target_id or item.home_id,
        )
        for item in cargo
    )
    cargo = [
        replace(item, scratch=scratch_name(stored.owner, f"data{number}"))
        if backup and item.is_dump and not item.is_new
        else item
        for number, item in enumerate(cargo)
    ]
    volumes = cargo_request(stored, stack, cargo)
    size = sum(part.size_bytes or 0 for part in parts) if backup else None
    transfer = replace(stored.transfer, set_id=volumes.set_id, parts=parts, size_bytes=size, message="about to start")
    return with_steps(replace(stored, transfer=transfer, volumes=volumes), stack.services)


def _loaders(stack: CoveredStack) -> dict[str, str]:
    return {member.volume: member.dumped_by for member in stack.members}


# --- Backups


def backup_cargo(observed: StackObservation) -> list[TransferItem]:
    """Raises RefusedError if there is none."""
    if not observed.saved:
        refusal = f"stack {observed.stack.name} has no volume that a set can hold"
        raise RefusedError("\n".join((refusal, *_outsiders(observed.stack))))
    return [
        TransferItem(member.volume, is_running=member.while_ == "running", is_dump=bool(member.dumped_by))
        for member in observed.saved
    ]


def _outsiders(stack: CoveredStack) -> Iterator[str]:
    return (f"{outsider.title} stays outside: {outsider.reason.text}" for outsider in stack.outside)


def backup_notes(observed: StackObservation) -> Iterator[str]:
    """What the set will lack, and what the backup waits for."""
    stack = observed.stack
    yield from _outsiders(stack)
    for member in (member for member in stack.members if member.dumped_by):
        name = stack.services[member.dumped_by].name
        if member.dumped_by in observed.stopped:
            yield f"{name} is stopped, so the set gets the files of volume {member.volume} in place of a dump"
            continue
        yield f"the dump of {name} stands for volume {member.volume}, whose other files are not saved"
        if not observed.is_up(member.dumped_by):
            yield f"it first waits until {name} runs and is healthy"
    if observed.is_deploying:
        yield "it first waits until the deploy has ended"


def dump_bytes(stored: StoredStackTransfer, last: StackTransfer | None) -> dict[str, int]:
    """By volume, the expected size of each dump: that of the last one, or else that of its volume."""
    earlier = {part.volume: part.size_bytes for part in (last.parts if last else ()) if part.service}
    dumps = (part.volume for part in stored.transfer.parts if part.service)
    sizes = dict(stored.volume_bytes)
    return {volume: earlier.get(volume) or sizes.get(volume, 0) for volume in dumps}


# --- Restores and drills


def read_cargo(request: StackTransferRequest, stack: CoveredStack, backup: BackupSet) -> list[TransferItem]:
    """A drill reads all parts, and a restore those of the stack's present members. Raises RefusedError."""
    loaders = _loaders(stack)
    fill = dict(request.fill)
    name = f"set {backup.id[:ID_SHOWN]}"
    parts = [part for part in backup.parts if request.kind is DRILL or part.volume in (fill or loaders)]
    refusals = [f"{name} has no volume {volume}" for volume in sorted(fill.keys() - {part.volume for part in parts})]
    refusals += (
        f"{name} has a dump in place of volume {part.volume}, and no service has a `load` for it. Deploy the stack "
        f"with the `x-skep` commands of {part.dumped_by} first"
        for part in parts
        if part.is_dump and part.volume in (fill or loaders) and not loaders.get(part.volume)
    )
    if refusals or not parts:
        volumes = listing([part.volume for part in backup.parts])
        raise RefusedError("\n".join(refusals) or f"stack {stack.name} has none of the volumes of {name}: {volumes}")
    return [_cargo_of(part, backup, fill.get(part.volume, "")) for part in parts]


def _cargo_of(part: Part, backup: BackupSet, node_id: str) -> TransferItem:
    size = part.volume_bytes or part.size_bytes
    cargo = TransferItem(
        part.volume, snapshot=part.snapshot, snapshot_s=backup.time_s, size_bytes=size, is_dump=part.is_dump
    )
    return replace(cargo, target_id=node_id, target=part.node)


def require_missing(cargo: Sequence[TransferItem]) -> None:
    """A rebuild overwrites nothing but its own remains."""
    if full := [item for item in cargo if item.must_save and not item.was_partial]:
        lines = (
            f"node {item.target} may have data in volume {item.volume}, which a rebuild never replaces" for item in full
        )
        raise RefusedError("\n".join(lines))


def unmatched(stack: CoveredStack, backup: BackupSet) -> Iterator[str]:
    """Name the volumes that only the stack has, or only the set."""
    members = _loaders(stack)
    parts = {part.volume for part in backup.parts}
    for volume in (volume for volume in members if volume not in parts):
        yield f"the set has no volume {volume}, which stays as it is, and may not match the others"
    for volume in sorted(parts.difference(members)):
        yield f"volume {volume} of the set is not restored, because the stack's sets no longer hold it"


def image_notes(observed: StackObservation, backup: BackupSet) -> Iterator[str]:
    """A stopped service counts with the image of its next start, and a renamed one is known by its dump."""
    services = observed.stack.services
    loaders = _loaders(observed.stack)
    then = {**backup.images}
    now = {**observed.images}
    for part in (part for part in backup.parts if loaders.get(part.volume) and part.dumped_by in backup.images):
        then[services[loaders[part.volume]].name] = backup.images[part.dumped_by]
    for name, spec in services.items():
        if name in observed.stopped or spec.name not in now:
            now[spec.name] = next_image(now.get(spec.name, ""), spec.image)
    return image_changes(replace(backup, images=then), now)


def image_changes(backup: BackupSet, running: Mapping[str, str]) -> Iterator[str]:
    """Digests are compared if both references have one, and otherwise the tags."""
    for name, image in running.items():
        tag, _, digest = image.partition("@")
        old_tag, _, old_digest = backup.images.get(name, image).partition("@")
        if digest != old_digest if digest and old_digest else not same_image(tag, old_tag):
            now, then = (tag, old_tag) if tag != old_tag else (image, backup.images[name])
            yield f"{name} runs {now}, but the set was taken with {then}, in revision {backup.revision}"


def restore_notes(stored: StoredStackTransfer, stack: CoveredStack) -> Iterator[str]:
    """What a restore does not bring back."""
    for item in (item for item in stored.items_by_volume.values() if item.is_dump):
        yield f"volume {item.volume} is made anew from the dump, without any database, user or setting that this lacks"
    yield from _outsiders(stack)
    yield "the restore changes no image and runs no job, such as a migration"


def require_newest(found: Listing, chosen: BackupSet, last: StackTransfer | None) -> None:
    """A drill must not prove an older set in place of one that is broken or gone. `last` went to this repository."""
    own = [backup for backup in sets_of(found, chosen.cluster, chosen.stack) if backup.origin == chosen.origin]
    newest = f"the newest backup of stack {chosen.stack}"
    if not own[-1].is_whole:
        raise RefusedError(f"{newest}, of {time_text(own[-1].time_s)}, cannot be restored: {own[-1].fault}")
    if last and last.set_s > chosen.time_s and last.set_id not in (backup.id for backup in found.sets):
        raise RefusedError(f"{newest}, of {time_text(last.set_s)}, is no longer in repository {last.repository}")


def drill_places(
    observed: StackObservation, cargo: Sequence[TransferItem], node_id: str = ""
) -> list[tuple[TransferItem, ...]]:
    """The places of a drill, best first: beside the live volumes, whose nodes have the images, or on one node."""
    data = observed.data
    specs = list(observed.stack.services.values())
    nodes = [node for node in sorted(data.nodes, key=lambda node: node.name) if not closed_why(node)]

    def suited(volume: str) -> list[Node]:
        if node_id:
            return [node for node in nodes if node.id == node_id]
        volumes, sharers = linked(volume, specs)
        homes = [home for name in sorted(volumes) if (home := site_of(data, name).node) and home in nodes]
        return [*homes, *(node for node in nodes if not any(unmet(spec, node) for spec in sharers))]

    choices = [suited(item.volume) for item in cargo]
    if (named := data.node(node_id)) and closed_why(named):
        raise RefusedError(f"node {named.name} {closed_why(named)}")
    if homeless := [item.volume for item, choice in zip(cargo, choices, strict=True) if not choice]:
        raise RefusedError(f"no node that takes jobs suits the services of {listing(homeless)}. Add --node")
    ways = ([node if node and node in choice else choice[0] for choice in choices] for node in (None, *nodes))
    pairs = (zip(cargo, way, strict=True) for way in ways)
    return [*dict.fromkeys(tuple(replace(item, target_id=at.id, target=at.name) for item, at in way) for way in pairs)]


def drill_notes(stored: StoredStackTransfer, stack: CoveredStack) -> Iterator[str]:
    """What a drill does not show."""
    verified = {step.service for step in stored.steps if step.kind is StackStep.VERIFY}
    if dumps := unloaded_dumps(stored):
        yield f'no service loads the dump of {listing(dumps)}, so the drill can only report "{Proof.FILES}"'
    elif proof_of(stored) is Proof.FILES:
        names = [
            stack.services[name].name
            for part in stored.transfer.parts
            if (name := part.service) and name not in verified
        ]
        lack = f"{listing(names)} has no" if names else "no service of its volumes has a"
        yield f'{lack} `verify` command, so the drill can only report "{Proof.FILES}"'
    for name, spec in stack.services.items():
        if options_of(spec).verify and name not in verified:
            yield f"{spec.name} is not verified, because the set has none of its volumes"


# --- Space


def scratch_bytes(stored: StoredStackTransfer) -> dict[str, int]:
    """By volume, the scratch data of a restore or drill: the fetched part, and the database that is loaded from it."""
    fetched = {step.volume for step in stored.steps if step.kind is StackStep.FETCH}
    cargo = stored.items_by_volume
    return {
        part.volume: (part.size_bytes or 0) + (cargo[part.volume].size_bytes or 0) * bool(cargo[part.volume].scratch)
        for part in stored.transfer.parts
        if part.volume in fetched
    }


def check_space(
    stored: StoredStackTransfer, sizes: Mapping[str, int], free: Mapping[str, int | JobFailure]
) -> tuple[list[str], list[str]]:
    """The shortages and the notes for scratch data of these `sizes`, by volume. `free` goes by node ID."""
    needs = Counter[tuple[str, str]]()
    shortages: list[str] = []
    notes: list[str] = []
    for part in (part for part in stored.transfer.parts if part.volume in sizes and part.node_id in free):
        needs[part.node_id, part.node] += round(sizes[part.volume] * HEADROOM)
    for (id, name), needed in needs.items():
        if isinstance(room := free[id], JobFailure):
            notes.append(f"skep has not checked the space on {name}: {room.message}")
        else:
            line = f"the scratch volumes need about {size_text(needed)} on {name}, which has {size_text(room)} free"
            (shortages if needed > room else notes).append(line)
    return shortages, notes


def free_bytes(measure: Space | JobFailure) -> int | JobFailure:
    """A measure as `check_space` takes it."""
    return measure.free_bytes if isinstance(measure, Space) else measure


# --- The plan


def plan_view(
    stored: StoredStackTransfer, inner: TransferPlanView | None, notes: Sequence[str], losses: Sequence[str] = ()
) -> StackTransferPlanView:
    """`inner` is the plan of the transfer of the volumes. A backup's set has no ID before it starts."""
    transfer = stored.transfer
    lines: list[str] = []
    for step in stored.steps:
        if inner and step.kind is StackStep.VOLUMES:
            lines += inner.steps
        elif not (is_in_place(stored, step) and step.kind is not StackStep.FETCH):
            lines.append(describe_step(stored, step, in_plan=True))
    return StackTransferPlanView(
        transfer.kind,
        transfer.stack,
        transfer.cluster,
        transfer.repository,
        "" if transfer.kind is BACKUP else transfer.set_id,
        transfer.set_s,
        transfer.parts,
        steps=tuple(filter(None, lines)),
        stops=inner.stops if inner else (),
        stop_s=inner.stop_s if inner else 0.0,
        losses=(*(inner.losses if inner else ()), *losses),
        notes=(*notes, *(inner.notes if inner else ())),
    )


def require_consent(stored: StoredStackTransfer, plan: StackTransferPlanView) -> None:
    """Raise RefusedError if the plan has losses, and its request no `force`."""
    if plan.losses and not (stored.is_rebuild or (stored.request and stored.request.force)):
        way = f"run `skep stack backup {plan.stack} --yes`" if plan.kind is BACKUP else "use --yes"
        raise RefusedError(f"{'; '.join(plan.losses)}. To go ahead, {way}")
