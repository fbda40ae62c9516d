"""Notices that a database may have been emptied, and keeps its last good backup.

Each saved dump is compared with the largest of the last day, so a deletion that spans several backups counts too.
After a *fall* to less than half of that size, the small dump is the new measure. So a dump that stays small falls once.

The sizes are in the stack's document, and are written together with the step that saves a dump. They outlast the
history, a restart and a change of leader. All times are wall times.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from skep.model import suggest
from skep.model.formats.durations import time_text
from skep.model.formats.sizes import size_text
from skep.model.spec import Kind
from skep.model.stack_backups.shrunk_dumps import DUMP_SHRUNK, DumpSizes, Shrinkage, SizedDump, has_shrunk
from skep.model.stack_backups.stack_transfers import (
    StackPartView,
    StackTransfer,
    StackTransferKind,
    StoredStackTransfer,
    StoredStackTransfers,
)
from skep.model.views.overview import Attention, ProblemView
from skep.model.volume_backups.transfers import TransferState
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volume_backups.reports import ID_SHOWN

DAY_S = 86_400.0

KEPT_S = 7 * DAY_S
"""How long the backups before a fall stay, whatever `keep` says."""

SHOWN_S = 3 * DAY_S
"""How long a fall is a problem. That covers a weekend, and a user who has deleted rows on purpose need not act."""

PEAK_S = 26 * 3600.0
"""How long the largest dump is the measure: until the next nightly backup, also on a day of 25 hours."""

FULL_SHARE = 0.9
"""A dump with this share of a size counts as that large. Sessions and caches make the size of a dump waver."""

ROUTINE_APART_S = DAY_S / 2
"""A routine fall this soon after another keeps no further backup. With a job that empties a table every few minutes,
`keep` would otherwise have no effect."""


# --- Noting the sizes


def with_dump_sizes(
    document: StoredStackTransfers, before: StoredStackTransfer, after: StoredStackTransfer
) -> tuple[tuple[DumpSizes, ...], StoredStackTransfer]:
    """The stack's sizes after a change of a transfer, and that transfer with a warning for each fall."""
    transfer = after.transfer
    known = {sizes.volume: sizes for sizes in _restorable(document)}
    if not before.transfer.is_active:
        return tuple(known.values()), after
    noted = {part.volume for part in before.saved_dumps}
    for part in (part for part in after.saved_dumps if part.volume not in noted):
        sizes = known.get(part.volume) or _from_history(document, part.volume)
        known[part.volume], fall = _with_dump(sizes, transfer, part)
        if fall:
            after = after.with_warning(_warning(transfer.stack, part.service, fall))
    if transfer.state is TransferState.SUCCEEDED and transfer.kind is StackTransferKind.RESTORE:
        loaded = (part for part in transfer.parts if part.service and not transfer.source_stack)
        known |= {part.volume: _with_restore(known.get(part.volume), transfer, part) for part in loaded}
    if transfer.is_complete and transfer.kind is StackTransferKind.BACKUP:
        # A database that has left the stack, or is saved as files, must not keep its last dump for ever.
        known = {volume: sizes for volume, sizes in known.items() if _is_recent(sizes, transfer.set_s)}
    return tuple(known.values()), after


def _restorable(document: StoredStackTransfers) -> list[DumpSizes]:
    """The stack's sizes, without those whose dumps were lost with their repository."""
    if not (document.lost_with and document.last_good):
        return [*document.dump_sizes]
    lost = document.last_good.repository
    saved_since = {dump.volume for dump in document.newer_dumps}
    return [sizes for sizes in document.dump_sizes if sizes.last.repository != lost or sizes.volume in saved_since]


def _from_history(document: StoredStackTransfers, volume: str) -> DumpSizes | None:
    """The sizes of a volume whose last dump was saved by a version of skep that noted none."""
    transfers = (stored.transfer for stored in document.transfers)
    backups = (transfer for transfer in transfers if transfer.kind is StackTransferKind.BACKUP)
    good = next((backup for backup in backups if backup.state is TransferState.SUCCEEDED), None)
    if good is None or document.lost_with:
        return None
    return next((_first(good, part) for part in good.parts if part.volume == volume and part.service), None)


def _sized(transfer: StackTransfer, part: StackPartView) -> SizedDump:
    set_id = part.set_id or transfer.set_id
    return SizedDump(transfer.repository, set_id, part.set_s or transfer.set_s, part.size_bytes or 0)


def _first(transfer: StackTransfer, part: StackPartView, shrinkages: Sequence[Shrinkage] = ()) -> DumpSizes:
    """The sizes with this dump as their only measure."""
    dump = _sized(transfer, part)
    return DumpSizes(transfer.cluster, part.volume, part.service, part.recipe, dump, dump, dump, tuple(shrinkages))


def _is_as_large(dump: SizedDump, measure: SizedDump) -> bool:
    return dump.size_bytes >= FULL_SHARE * measure.size_bytes


def _with_dump(
    sizes: DumpSizes | None, backup: StackTransfer, part: StackPartView
) -> tuple[DumpSizes, Shrinkage | None]:
    """The sizes after a new dump, and its fall if it has shrunk."""
    if sizes is None or sizes.cluster != backup.cluster:
        return _first(backup, part), None
    new = _sized(backup, part)
    falls = [fall for fall in sizes.shrinkages if _is_kept(fall, new.set_s)]
    if sizes.recipe != part.recipe:
        return _first(backup, part, falls), None
    falls = [replace(fall, has_recovered=True) if _is_as_large(new, fall.good) else fall for fall in falls]
    if new.set_s - sizes.peak.set_s > PEAK_S:
        sizes = replace(sizes, peak=sizes.last, good=sizes.last)
    if has_shrunk(sizes.peak.size_bytes, new.size_bytes):
        fall = Shrinkage(sizes.good, sizes.last, new)
        return _first(backup, part, _with_fall(falls, fall)), fall
    if new.size_bytes >= sizes.peak.size_bytes:
        return _first(backup, part, falls), None
    good = new if _is_as_large(new, sizes.peak) else sizes.good
    return replace(sizes, service=part.service, good=good, last=new, shrinkages=tuple(falls)), None


def _with_fall(falls: Sequence[Shrinkage], new: Shrinkage) -> list[Shrinkage]:
    """Add a fall. A user who has undone an earlier one by a restore has shown that it was no routine."""
    recent = (fall for fall in falls if not fall.is_restored and new.small.set_s - fall.small.set_s < SHOWN_S)
    alike = [fall for fall in recent if not _is_worse(new, fall)]
    if any(new.small.set_s - fall.small.set_s < ROUTINE_APART_S for fall in alike if fall.is_routine):
        return [*falls]
    return [*falls, replace(new, is_routine=bool(alike))]


def _is_worse(new: Shrinkage, earlier: Shrinkage) -> bool:
    """Whether a fall ends far lower than an earlier one, and also leaves a far smaller share of the data."""
    # The size at which the new fall would have ended, had it been as steep as the earlier one
    expected_bytes = new.good.size_bytes * earlier.small.size_bytes // earlier.good.size_bytes
    return has_shrunk(min(earlier.small.size_bytes, expected_bytes), new.small.size_bytes)


def _with_restore(sizes: DumpSizes | None, restore: StackTransfer, part: StackPartView) -> DumpSizes:
    """The sizes after a restore. Its dump is the new measure, since an older backup may well be a smaller one."""
    loaded = _sized(restore, part)
    falls = sizes.shrinkages if sizes else ()
    marked = (replace(fall, has_recovered=True, is_restored=True) if _undoes(loaded, fall) else fall for fall in falls)
    return _first(restore, part, [*marked])


def _undoes(loaded: SizedDump, fall: Shrinkage) -> bool:
    """Whether a dump is from before the fall. A seal has a rounded time, so the ID decides for the small dump."""
    return loaded.set_s < fall.small.set_s and loaded.set_id != fall.small.set_id


# --- Retention


def _is_kept(fall: Shrinkage, now_s: float) -> bool:
    return now_s - fall.small.set_s < KEPT_S


def _is_recent(sizes: DumpSizes, now_s: float) -> bool:
    return now_s - sizes.last.set_s < KEPT_S or any(_is_kept(fall, now_s) for fall in sizes.shrinkages)


def backups_to_keep(document: StoredStackTransfers, now_s: float) -> set[str]:
    """The IDs of the backups before the falls of the last week, and of those that the next fall would need."""
    dumps: list[SizedDump] = []
    for sizes in document.dump_sizes:
        dumps += (sizes.good, sizes.last)
        for fall in sizes.shrinkages:
            if _is_kept(fall, now_s):
                dumps += (fall.good, fall.previous)
    return {dump.set_id for dump in dumps}


# --- Reports


def _cause(stack: str, service: str, fall: Shrinkage) -> str:
    before = size_text(fall.good.size_bytes)
    after = size_text(fall.small.size_bytes)
    return f"database {stack}_{service} may have lost data: its dump has shrunk from {before} to {after}"


def _restore_command(stack: str, service: str, dump: SizedDump) -> str:
    """The command that loads this dump, and leaves the volumes of other services alone."""
    return suggest.restore_stack(stack, [service], at=dump.set_id[:ID_SHOWN], repository=dump.repository, wait=True)


def _warning(stack: str, service: str, fall: Shrinkage) -> str:
    command = _restore_command(stack, service, fall.good)
    return f"{_cause(stack, service, fall)}. `{command}` restores the last good one"


def shrinkage_problems(document: StoredStackTransfers, covered: CoveredStack, now_s: float) -> Iterator[ProblemView]:
    """A problem for each recent fall that is no routine, until its database has its size again."""
    members = {member.volume for member in covered.members}
    for sizes in (sizes for sizes in _restorable(document) if sizes.volume in members):
        for fall in sizes.shrinkages:
            if not (fall.is_routine or fall.has_recovered) and abs(now_s - fall.small.set_s) < SHOWN_S:
                yield _problem(document.stack, sizes, fall)


def _problem(stack: str, sizes: DumpSizes, fall: Shrinkage) -> ProblemView:
    good = fall.good
    command = _restore_command(stack, sizes.service, good)
    return ProblemView(
        id=f"{Kind.STACK}/{stack}/{DUMP_SHRUNK}/{sizes.volume}/{fall.small.set_id[:ID_SHOWN]}",
        attention=Attention.NEEDS_YOU,
        kind=Kind.STACK.value,
        subject=stack,
        name=stack,
        reason=DUMP_SHRUNK,
        cause=_cause(stack, sizes.service, fall),
        cluster=sizes.cluster,
        since_s=fall.small.set_s,
        advice=(
            f"The last good backup is {good.set_id[:ID_SHOWN]}, of {time_text(good.set_s)}. It stays at least until "
            f"{time_text(fall.small.set_s + KEPT_S)}. To restore it, and undo what was written to {sizes.service} "
            f"since: `{command}`. If the data was deleted on purpose, do nothing: this problem ends after 3 days."
        ),
        command=f"skep stack backups {stack}",
    )
