"""Chooses the snapshots for the restore of a single volume. A stack's restore takes those of one set instead."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from skep.model import suggest
from skep.model.backup_policy import BackupPolicy
from skep.model.errors import NotFoundError, RefusedError
from skep.model.formats.durations import time_text
from skep.model.formats.sizes import size_text
from skep.model.restic.backup_sets import SetName
from skep.model.restic.restic import Listing, Snapshot, SnapshotKind
from skep.model.volume_backups.transfers import (
    StoredTransfer,
    Transfer,
    TransferItem,
    TransferRecord,
    TransferRequest,
)
from skep.planner.volume_backups.choices import choice_refusal
from skep.planner.volume_backups.clocks import future_refusal, is_future
from skep.planner.volume_backups.records import awaits_dump_text
from skep.planner.volume_backups.reports import ID_SHOWN, last_scheduled_notes


def repositories_with(
    request: TransferRequest, policy: BackupPolicy | None, record: TransferRecord, known: Collection[str]
) -> list[str]:
    """The further repositories that a restore searches: that of the volume's policy, and that of its last backup."""
    if request.repository and record.volume == request.volume:  # the user has decided for this volume
        return []
    of_policy = policy.to if policy else ""
    of_last_backup = record.last_good.repository if record.last_good else ""
    return [name for name in (of_policy, of_last_backup) if name in known]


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
