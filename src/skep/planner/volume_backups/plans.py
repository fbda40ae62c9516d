"""Turns a request for a backup, restore or move into a transfer, or refuses it.

A request has an item for each volume: one for `skep volume`, and all that a stack's set covers for `skep stack`. These
share one transfer, so that they are copied within the same stop, and are undone together. The dumps and the seal that
complete a stack's backup belong to `planner/stack_backups/`.

`controller/volume_backups/plans.py` takes each request through these steps, and looks at the cluster in between:

1. `routes.py` gives the items their nodes.
2. `new_transfer` builds the first state, and `refusals` checks it against the users of the volumes.
3. `with_space` checks that the data fits.
4. `plan_views.py` describes the steps, and the losses to which the user must agree.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from itertools import count

from skep.model import suggest
from skep.model.backup_policy import STOP_DEADLINE_S, BackupPolicy
from skep.model.errors import NotFoundError, RefusedError, did_you_mean
from skep.model.formats.sizes import size_text
from skep.model.restic.restic import JobFailure, Repository, Space
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind, StackTransferRequest
from skep.model.volume_backups.transfers import (
    Reservation,
    StoredTransfer,
    Transfer,
    TransferItem,
    TransferKind,
    TransferRecord,
    TransferRequest,
    TransferStep,
    VolumesRequest,
    wait_command,
)
from skep.planner.volume_backups import freezes, swaps
from skep.planner.volume_backups.observation import TransferObservation, VolumeUser, names_of
from skep.planner.volume_backups.parents import with_parent
from skep.planner.volume_backups.reports import describe_step, noun_and_name, subject_of
from skep.planner.volume_backups.safeguards import needs_saving, unmanaged_refusal
from skep.planner.volume_backups.transitions import steps_of

BACKUP = TransferKind.BACKUP
RESTORE = TransferKind.RESTORE
MOVE = TransferKind.MOVE


# --- Requests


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


def volume_request(
    request: TransferRequest, cluster: str, repository: str, policy: BackupPolicy | None, record: TransferRecord
) -> VolumesRequest:
    """The request with one item that stands for a user's or a schedule's. The policy and record are the volume's."""
    item = TransferItem(request.as_name or request.volume)
    if request.kind is BACKUP:
        during = request.during or (policy.while_ if policy else "stopped")
        if during == "stopped" and freezes.is_implied(request.due_s, policy):
            during = "frozen"
        item = replace(item, is_running=during == "running", is_frozen=during == "frozen")
    return VolumesRequest(
        request.kind,
        "",
        cluster,
        repository,
        (item,),
        who=request.who,
        why=request.why,
        node=request.node,
        stop_s=policy.stop_deadline_s if policy else STOP_DEADLINE_S,
        no_save=request.no_save,
        ignore_space=request.ignore_space,
        may_stop=freezes.may_stop(request.due_s, record.unfrozen_due_s, policy),
        original=request.volume if request.as_name else "",
        due_s=request.due_s,
    )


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


def transfer_id(stack: str, id: str) -> str:
    """The ID of the transfer for a stack's request. It names the stack, as a volume's own may have that `id` too."""
    return f"{stack}-{id}"


def bare_transfer(request: VolumesRequest, now_s: float) -> Transfer:
    """The part of a transfer that users see, without its nodes. A single volume's gets its ID when it is stored."""
    first = request.items[0].volume
    return Transfer(
        transfer_id(request.stack, request.id) if request.stack else "",
        request.kind,
        request.original or first,
        request.cluster,
        request.repository,
        volumes=(first,),
        as_name=first if request.original else "",
        who=request.who,
        why=request.why,
        due_s=request.due_s,
        created_s=now_s,
        stack=request.stack,
    )


def new_transfer(
    request: VolumesRequest, records: Mapping[str, TransferRecord], now_s: float, *, on_swarm: bool = True
) -> StoredTransfer:
    """Build the first state of a transfer, from a request whose items have their nodes, and their `records`.

    A backup leaves out the volumes that are dumped: its caller saves their dumps.
    """
    copied = (item for item in request.items if not (request.kind is BACKUP and item.is_dump))
    items = tuple(_with_record(item, records[item.volume], request, now_s) for item in copied)
    transfer = replace(
        bare_transfer(request.with_items(items or request.items), now_s),
        volumes=tuple(item.volume for item in items),
        source=", ".join(sorted({item.home for item in items} - {""})),
        target=", ".join(sorted({item.target for item in items} - {""})),
        size_bytes=None if request.kind is BACKUP else total_size(items),
    )
    if not request.stack:
        transfer = replace(transfer, source=items[0].home, source_id=items[0].home_id, target_id=items[0].target_id)
    stored = StoredTransfer(
        replace(transfer, message=describe_step(transfer)),
        items,
        on_swarm,
        _steps(request, items),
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


def _with_record(item: TransferItem, record: TransferRecord, request: VolumesRequest, now_s: float) -> TransferItem:
    """Give an item the state in which earlier transfers have left its copies, and the parent of its backup."""
    is_damaged = bool(record.damage) and item.home_id in ("", item.target_id)
    has_partial_old_copy = any(copy.node_id == item.target_id and not copy.is_whole for copy in record.old_copies)
    item = replace(
        item, was_partial=is_damaged or has_partial_old_copy, has_fallback=item.has_fallback and not record.damage
    )
    return with_parent(item, record, request.repository, now_s, defers_full_read=request.defers_full_read)


def _steps(request: VolumesRequest, items: Sequence[TransferItem]) -> tuple[TransferStep, ...]:
    """The steps of a transfer in which nothing fails. A restore waits for the dumps that are loaded in place."""
    if request.kind is BACKUP and request.stack:  # its snapshots are confirmed by the seal of their set
        return freezes.copy_steps(items)
    steps = steps_of(request.kind, item=items[0], saves=not request.no_save)
    if not any(item.loads_in_place for item in items):
        return steps
    if all(item.is_new for item in items):  # nothing is overwritten, so the snapshots are restored during the load
        writes = (TransferStep.RESTORE, TransferStep.LOAD)
    else:  # the dump may turn out to be bad, so data is overwritten only after its load
        writes = (TransferStep.LOAD, TransferStep.RESTORE)
    index = steps.index(TransferStep.RESTORE)
    return (*steps[:index], TransferStep.MARK, *writes, *steps[index + 1 :])


def with_constraints_first(stored: StoredTransfer, observed: TransferObservation) -> StoredTransfer:
    """Begin a move by pinning unconstrained services to the source, so that none starts on the unfinished copy."""
    if stored.transfer.kind is MOVE and observed.unconstrained:
        return replace(stored, steps=(TransferStep.CONSTRAIN, *stored.steps))
    return stored


# --- Refusals


def busy_refusal(active: Transfer | StackTransfer | Reservation) -> str:
    """The refusal of any change to a volume or stack that has this transfer."""
    noun, name = noun_and_name(active)
    wait = wait_command(noun, name, active.kind)
    return f"{subject_of(active)} is running. Run `{wait}` or `skep {noun} cancel {name}` first"


def require_consent(losses: Sequence[str], *, is_given: bool, way: str = "use --yes") -> None:
    """Raise RefusedError if a plan has losses, unless the user has agreed to them. `way` says how to agree."""
    if losses and not is_given:
        raise RefusedError(f"{'; '.join(losses)}. To go ahead, {way}")


def refusals(
    stored: StoredTransfer, observed: TransferObservation, records: Mapping[str, TransferRecord], repository: Repository
) -> Iterator[str]:
    """The refusals that do not depend on the route: a half-restored volume, or a service that must not stop."""
    transfer = stored.transfer
    if transfer.kind is not RESTORE:  # a half-restored copy must not become a backup, or the copy on another node
        yield from (record.damage for record in records.values() if record.damage)
    if TransferStep.STOP not in stored.steps:
        return
    if unmanaged := unmanaged_refusal(observed):
        if transfer.kind is BACKUP:
            unmanaged += ", or give its volume `while: running`" if transfer.stack else ", or add `--while running`"
        yield unmanaged
    if transfer.kind is RESTORE:  # a backup or move waits for the release instead
        yield from _release_refusals(observed)
    for name in (user.name for user in observed.users if _serves(user.name, repository)):
        yield f"{name} serves repository {repository.name}, and would be stopped for the copy. Use another repository"


def _release_refusals(observed: TransferObservation) -> Iterator[str]:
    """Refuse a stop during an unfinished release. The start would run the newest spec, even a rolled-back one."""
    releasing = defaultdict[tuple[str, str], list[VolumeUser]](list)
    for user in (user for user in observed.users if user.is_releasing):
        releasing[("stack", user.stack) if user.stack else ("workload", user.name)].append(user)
    for (kind, name), users in releasing.items():
        yield (
            f"the release of {names_of(users)} has not succeeded, and the start after the restore would repeat it. "
            f"Wait for it, or run `{suggest.roll_back(name, kind)}`. To restore the data for that release, run "
            f"`skep {kind} stop {name} --wait` first"
        )


def _serves(service: str, repository: Repository) -> bool:
    """Whether the repository runs in the cluster, and its URL names this service, with or without its stack."""
    host = re.search(r"//(?:[^/]*@)?(?:tasks\.)?([^:/]+)", repository.url) if repository.network else None
    return host is not None and host[1] in (service, service.partition("_")[2])


# --- Space


def with_space(
    stored: StoredTransfer,
    targets: Mapping[str, Space | JobFailure],
    sources: Mapping[str, Space | JobFailure],
    *,
    ignore_space: bool = False,
) -> tuple[StoredTransfer, dict[str, int], list[str]]:
    """Note which volumes exist on their targets, and must be saved. Also returns the free bytes by node ID, and notes.

    Raises RefusedError if the data cannot fit, unless the user asks to `ignore_space`.

    targets: the measurements by volume. A new volume needs none if another volume on its node has one.
    sources: the measurements of a move's volumes at their homes, which give their sizes.
    """
    stored = stored.with_items(
        _measured(stored, item, targets.get(item.volume), sources.get(item.volume)) for item in stored.items
    )
    stored = replace(stored, transfer=replace(stored.transfer, size_bytes=total_size(stored.items)))
    free = {}
    notes = []
    shortages = []
    for id, name in dict(map(stored.target_of, stored.items)).items():
        here = [item for item in stored.items if item.target_id == id]
        outcomes = [targets[item.volume] for item in here if item.volume in targets]
        failures = (outcome for outcome in (*sources.values(), *outcomes) if isinstance(outcome, JobFailure))
        if failure := next(failures, None):
            notes.append(f"skep has not checked the space on {name}: {failure.message}")
            continue
        measured = {item.volume: space for item in here if isinstance(space := targets.get(item.volume), Space)}
        available = min(space.free_bytes for space in measured.values())
        needed = sum(_growth_bytes(item, measured.get(item.volume)) for item in here)
        if needed > available:
            shortages.append(f"{name} has {size_text(available)} free, and the data needs {size_text(needed)}")
        elif not stored.transfer.stack:  # a stack also needs room for its dumps
            notes.append(f"the data takes {size_text(total_size(here))}, and {name} has {size_text(available)} free")
        free[id] = max(0, available - needed)
    notes += waived(shortages, stored.transfer, ignore_space=ignore_space)
    return stored, free, notes


def _growth_bytes(item: TransferItem, replaced: Space | None) -> int:
    """The room that a volume needs beyond its present data. One that shrinks frees none, as it may be written last."""
    return max(0, (item.size_bytes or 0) - (replaced.size_bytes if replaced else 0))


def _measured(
    stored: StoredTransfer, item: TransferItem, target: Space | JobFailure | None, source: Space | JobFailure | None
) -> TransferItem:
    """Give an item the results of its measurements."""
    if isinstance(source, Space):
        if not source.exists:
            raise RefusedError(f"node {item.home} has no volume {item.volume}: no service has run yet")
        item = replace(item, size_bytes=source.size_bytes)
    if not isinstance(target, Space):  # without a measurement, any volume that may exist is saved
        return replace(item, must_save=not item.is_new)
    # A new volume is pinned only once it is written. One that follows its group without any data needs its pin too.
    gets_data = bool(item.snapshot) or item.is_dump
    return replace(item, is_new=gets_data and not target.exists, must_save=needs_saving(stored, target))


def total_size(items: Iterable[TransferItem]) -> int:
    """The bytes of those items whose size is known."""
    return sum(item.size_bytes or 0 for item in items)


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
