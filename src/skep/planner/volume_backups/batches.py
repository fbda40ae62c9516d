"""Finds the volumes for which a transfer's step has work, and puts that work into as few jobs as possible.

A node gets one job, a *batch*, for all its volumes. The batch also does the following steps, up to the first that needs
a decision of the leader. So a restore that swaps has two jobs on each node:

1. While the services run: test the lock, and restore the wanted snapshots beside the live data.
2. After the swap: save the old data, and read it back.

A restore that writes in place has three:

1. While the services run: test the lock, read the wanted snapshots, save drafts of the volumes, and read them back.
2. After the stop: save the current data again, and read its changes back.
3. Once the IDs of those snapshots are stored, and the volumes are marked as partial: write the volumes.

`job_steps.py` still takes the outcomes step by step and volume by volume, with its checks before each. Only steps that
write no live volume run ahead, so their work can be dropped at any time. `restic_batches.py` has the script of a batch.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import takewhile

from skep.model.restic.restic import BatchPlace
from skep.model.volume_backups.transfers import StoredJob, StoredTransfer, TransferItem, TransferKind, TransferStep
from skep.planner.volume_backups.observation import guarded_volumes
from skep.planner.volume_backups.orders import READ_BACKS, owner_of, repository_of, unnamed_job
from skep.planner.volume_backups.safeguards import is_worth_saving, writes_live_copy

_SEQUENCES = (
    (TransferStep.LOCK, TransferStep.STAGE, TransferStep.READ, TransferStep.FIRST_SAVE, TransferStep.FIRST_READ_BACK),
    (TransferStep.START, TransferStep.SAVE, TransferStep.READ_BACK),
)
"""The steps that one batch may do after each other."""


def pending_items(stored: StoredTransfer) -> list[TransferItem]:
    """The volumes for which the present step has yet to succeed."""
    return [item for item in stored.items if not item.is_done and _has_work(stored, stored.transfer.step, item)]


def _has_work(stored: StoredTransfer, step: TransferStep, item: TransferItem) -> bool:
    """Whether a step has anything to do for this volume."""
    transfer = stored.transfer
    comes_from_snapshot = bool(item.snapshot) and not item.is_dump
    gets_data = bool(item.snapshot) or item.is_dump or transfer.kind is TransferKind.MOVE
    overwrites_data = item.must_save and is_worth_saving(stored, item)
    is_half_written = writes_live_copy(stored, item) and item.fill == "partial"
    has_whole_save = bool(item.saved) and not item.was_partial
    is_saved_anyway = transfer.kind is TransferKind.RESTORE and item.must_save
    by_step = {
        TransferStep.INIT: not stored.has_repository,
        TransferStep.LOCK: item.must_save and item is _first_to_save(stored, stored.target_of(item)[0]),
        TransferStep.READ: comes_from_snapshot and overwrites_data and not item.is_read,
        TransferStep.STAGE: comes_from_snapshot,
        TransferStep.FIRST_SAVE: overwrites_data,
        TransferStep.FIRST_READ_BACK: bool(item.first_saved),
        TransferStep.MEASURE: gets_data and is_worth_saving(stored, item) and not is_saved_anyway,
        TransferStep.SAVE: overwrites_data,
        TransferStep.READ_BACK: bool(item.saved) and not item.is_read_back,
        TransferStep.KEEP: bool(item.saved),
        TransferStep.FIRST_RESTORE: bool(item.snapshot),
        TransferStep.FIRST_BACKUP: item.is_stopped,
        TransferStep.DRAFT: (item.is_frozen or item.is_watched) and not item.skips_draft,
        TransferStep.STAGED_BACKUP: item.is_staged or (item.is_frozen and item.skips_draft),
        # A stack has this step twice: for its stopped volumes, and then for its running ones.
        TransferStep.BACKUP: not transfer.stack or item.volume in guarded_volumes(stored),
        TransferStep.RESTORE: comes_from_snapshot or bool(item.scratch),
        TransferStep.UNDO: is_half_written and has_whole_save,
        TransferStep.TIDY: stored.has_drafts,
    }
    return by_step.get(step, True)


def _first_to_save(stored: StoredTransfer, node_id: str) -> TransferItem:
    """The volume that stands for all of a node in the test of the lock."""
    return next(item for item in stored.items if item.must_save and stored.target_of(item)[0] == node_id)


def with_new_jobs(stored: StoredTransfer, items: Sequence[TransferItem]) -> StoredTransfer:
    """Add the jobs that do the present step for these volumes, and the following steps as far as they can."""
    batches: list[list[StoredJob]] = []
    shared: dict[tuple[str, str], list[StoredJob]] = defaultdict(list)
    for item in items:
        job = unnamed_job(stored, stored.transfer.step, item)
        if _must_run_alone(stored, item):
            batches.append([job])
        else:
            shared[_batch_key(stored, job)].append(job)
    batches += (_with_following_steps(stored, batch) for batch in shared.values())
    for batch in batches:
        serial = stored.serial + 1
        name = f"skep-{stored.transfer.kind}-{owner_of(stored)}-{serial}"
        stored = replace(stored, jobs=(*stored.jobs, *_named(batch, name)), serial=serial)
    return stored


def with_next_jobs(stored: StoredTransfer) -> StoredTransfer:
    """Add the jobs of the next step, which then run during the present one."""
    ahead = replace(stored, transfer=replace(stored.transfer, step=stored.steps[0]), steps=stored.steps[1:])
    ahead = with_new_jobs(ahead, pending_items(ahead))
    return replace(stored, jobs=ahead.jobs, serial=ahead.serial)


def _must_run_alone(stored: StoredTransfer, item: TransferItem) -> bool:
    """Whether the volume needs a job of its own, because it may be missing or has met a lock.

    Docker refuses to start a batch with a missing volume. And only a volume's own job is sure to remove the lock that
    its killed job has left: a batch has the host name of one volume, and its shells may have the lock's process ID.
    """
    is_expected = not item.is_new and item.home_id == stored.target_of(item)[0]
    may_be_missing = stored.is_unbatched or (stored.transfer.step is TransferStep.MEASURE and not is_expected)
    return may_be_missing or bool(stored.transfer.lock)


def _batch_key(stored: StoredTransfer, job: StoredJob) -> tuple[str, str]:
    """The node and the repository, which all work of one batch has in common."""
    return job.node, repository_of(stored, job)


def _following_steps(stored: StoredTransfer) -> list[TransferStep]:
    """The next steps, as far as a batch of the present one may do them."""
    sequence = next((steps for steps in _SEQUENCES if stored.transfer.step in steps), ())
    return list(takewhile(lambda step: step in sequence, stored.steps))


def _with_following_steps(stored: StoredTransfer, present: Sequence[StoredJob]) -> list[StoredJob]:
    """Add to a batch the work of the next steps on its node, unless another batch has that already."""
    batch = list(present)
    for step in _following_steps(stored):
        for item in stored.items:
            job = unnamed_job(stored, step, item)
            is_due = _includes(batch, READ_BACKS[step], item) if step in READ_BACKS else _has_work(stored, step, item)
            fits = _batch_key(stored, job) == _batch_key(stored, batch[0])
            if is_due and fits and not _includes((*stored.jobs, *batch), step, item):
                batch.append(job)
    return batch


def _includes(jobs: Iterable[StoredJob], step: TransferStep, item: TransferItem) -> bool:
    return any((job.step, job.volume) == (step, item.volume) for job in jobs)


def _named(batch: Sequence[StoredJob], name: str) -> list[StoredJob]:
    """Give the work of one job its name and its places. Each step is a stage."""
    if len(batch) == 1:
        return [replace(batch[0], name=name)]
    steps = list(dict.fromkeys(job.step for job in batch))
    places = (BatchPlace(number, len(batch), steps.index(job.step)) for number, job in enumerate(batch))
    return [replace(job, name=name, place=place) for job, place in zip(batch, places, strict=True)]


def go_on(stored: StoredTransfer) -> bool:
    """Whether the jobs outlast the present step. They do not if a failure has cut it or the next ones short."""
    following = _following_steps(stored)
    return all(job.step in following for job in stored.jobs)


def by_name(jobs: Iterable[StoredJob]) -> dict[str, list[StoredJob]]:
    """Group records by the job that they belong to."""
    groups = defaultdict(list)
    for job in jobs:
        groups[job.name].append(job)
    return groups
