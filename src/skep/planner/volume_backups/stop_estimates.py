"""Estimates how long the backup of a stack stops its services."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from skep.model.formats.durations import duration_text
from skep.model.formats.sizes import size_text
from skep.model.volume_backups.transfers import (
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferState,
)
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups.observation import guarded_volumes
from skep.planner.volume_backups.plans import total_size

READ_BYTES_PER_S = 100e6
"""The speed of a slow disk, for a first estimate of a stop. restic alone reads 250 MB in a second of CPU time."""

READ_FILES_PER_S = 1800
"""The small files that restic reads in a second on two busy cores, for the same estimate."""

RESTART_S = 5.0
"""The time to stop and start one service, up to its first health check, for the same estimate."""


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
    data = f"{size_text(total_size(stopped))} of data"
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
