"""Adds up the progress of a step's jobs, so that what users see never goes back.

The jobs' own numbers do: a volume that is done has no job any more, one that waits for its turn reports nothing, and
each run of restic within a read counts from 0.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from skep.model.restic.restic import JobState
from skep.model.volume_backups.transfers import StoredTransfer, TransferStep
from skep.planner.volume_backups import batches

_OF_SNAPSHOT = (TransferStep.READ, TransferStep.STAGE, TransferStep.FIRST_RESTORE, TransferStep.RESTORE)
"""The steps whose total is the snapshot's size. A read reports none, and that of a restore grows as it compares."""


@dataclass(frozen=True, slots=True)
class Count:
    """The bytes of one volume, or of all. `total` is 0 while it is unknown."""

    done: int = 0
    total: int = 0


@dataclass(frozen=True, slots=True)
class StepCounts:
    """The highest count of each volume in one step, which has begun at the wall time `since_s`."""

    step: TransferStep | None = None
    since_s: float = 0.0
    by_volume: Mapping[str, Count] = field(default_factory=dict)


def counted(before: StepCounts, stored: StoredTransfer, jobs: Mapping[str, JobState | None]) -> StepCounts:
    """The counts after another look at the jobs, which go by volume."""
    step = stored.transfer.step
    counts = dict(before.by_volume) if (before.step, before.since_s) == (step, stored.since_s) else {}
    for volume in jobs:
        count = counts.get(volume, Count())
        state = jobs[volume] or JobState()
        size = (stored.item_of(volume).size_bytes or 0) if step in _OF_SNAPSHOT else 0
        counts[volume] = Count(max(count.done, state.done_bytes), max(count.total, state.total_bytes, size))
    return StepCounts(step, stored.since_s, counts)


def sum_of(counts: StepCounts, stored: StoredTransfer) -> Count:
    """The progress of the whole step. It has a total only once each unfinished volume has one."""
    pending = {item.volume for item in batches.pending_items(stored)} if counts.by_volume else set()
    running = [counts.by_volume.get(volume, Count()) for volume in pending]
    finished = sum(max(count.done, count.total) for volume, count in counts.by_volume.items() if volume not in pending)
    done = finished + sum(min(count.done, count.total or count.done) for count in running)
    is_total_known = all(count.total for count in running)
    return Count(done, finished + sum(count.total for count in running) if is_total_known else 0)
