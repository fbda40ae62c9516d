"""Decides when a backup does without the stack's files, and saves only its dumps.

For example, a shop has a small database and 50 GB of uploads. The backup before a release is there in case a migration
damages the database, and the release should not wait an hour for the uploads. So with `before_release: auto`, the files
are left out if they should take a minute or more, and given up after three. Likewise, a backup with `every: 15m` leaves
out files whose backup would stop a service, since that would be an outage four times an hour.

Such a backup gets no *seal*, the last snapshot that marks a backup as complete. So it never counts as a set. If the
stack has no dump, nothing is left to save: a frequent backup is then skipped, and a release waits for the files.
"""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence

from skep.model.errors import RefusedError
from skep.model.formats.durations import duration_text
from skep.model.stack_backups.stack_transfers import StackStep, StackTransfer, StoredStackTransfer
from skep.model.volume_backups.transfers import StoredTransfer, TransferKind, TransferState, TransferStep
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups.stop_estimates import READ_BYTES_PER_S

QUICK_S = 60.0
"""With `before_release: auto`, a release takes the files only if they should take less than this."""

PATIENCE_S = 3 * QUICK_S
"""Such a release waits this long for the files of its own backup, or of one that is already running."""

UPLOAD_BYTES_PER_S = 10e6
"""The assumed speed for data that the repository lacks: a link of 100 Mbit/s."""

COMPARED = 3
"""The number of recent backups whose fastest predicts the next. A single one may have waited, or uploaded much."""


class NothingToSaveError(RefusedError):
    """A backup must do without its files, and has no dump. The caller records it as skipped."""


def why_stopping(stops: Sequence[str]) -> str:
    """The reason to leave out files whose backup would stop these services, or "" if there are none."""
    return f"a backup of the files would stop {listing(list(stops))}" if stops else ""


def why_slow(estimate_s: float) -> str:
    """The reason to leave out files whose backup should take this long, or "" if that is quick."""
    if estimate_s < QUICK_S:
        return ""
    return f"a backup of the files would take about {duration_text(round(estimate_s))}"


def recent_duration_s(
    earlier: Iterable[StoredTransfer], volumes: Iterable[str], with_parents: Collection[str]
) -> float:
    """The time of the fastest recent backup of these volumes, or 0. Unlike sizes, it reflects many small files.

    The next backup reads only the changes of the volumes `with_parents`, so a full read of these predicts nothing.
    """
    wanted = (TransferKind.BACKUP, TransferState.SUCCEEDED, set(volumes))
    backups = (one for one in earlier if (one.transfer.kind, one.transfer.state, {*one.transfer.volumes}) == wanted)
    alike = (one for one in backups if all(one.item_of(volume).changed_bytes is not None for volume in with_parents))
    recent = sorted(alike, key=lambda backup: backup.transfer.created_s)[-COMPARED:]
    return min((backup.transfer.ended_s - backup.unhindered_s for backup in recent), default=0.0)


def copy_duration_s(sizes: Mapping[str, int], last_good: StackTransfer | None, repository: str) -> float:
    """The time to read volumes of these sizes once, and to upload what they have gained since the last set."""
    last_sizes = _last_sizes(last_good, repository)
    new_bytes = sum(max(0, size - last_sizes.get(volume, 0)) for volume, size in sizes.items())
    return _duration_s(sum(sizes.values()), new_bytes)


def were_quick(volumes: Iterable[str], last_good: StackTransfer | None, repository: str) -> bool:
    """Whether the last set shows these volumes to be small. No job measures them then: restic's own scan does."""
    last_sizes = _last_sizes(last_good, repository)
    return _duration_s(sum(last_sizes.get(volume, math.inf) for volume in volumes), 0) < QUICK_S


def _scanned_duration_s(volume_transfer: StoredTransfer, last_good: StackTransfer | None) -> float:
    """The time that the running jobs still need for the bytes that they have found. 0 if the plan has measured."""
    files = volume_transfer.transfer
    without_parents = (item.volume for item in volume_transfer.items if not item.may_use_parent)
    is_measured = not were_quick(without_parents, last_good, files.repository)
    if is_measured or files.step not in (TransferStep.DRAFT, TransferStep.BACKUP):
        return 0.0
    last_sizes = _last_sizes(last_good, files.repository)
    finished = {item.volume for item in volume_transfer.items if item.is_done}  # the total includes them
    counted = finished.union(job.volume for job in volume_transfer.jobs)
    new_bytes = max(0, files.bytes_total - sum(last_sizes.get(volume, 0) for volume in counted))
    left_bytes = max(0, files.bytes_total - files.bytes_done)
    # restic's progress includes the unchanged files, which it does not read.
    items = [volume_transfer.item_of(job.volume) for job in volume_transfer.jobs]
    read_bytes = sum(item.changed_bytes or 0 for item in items)
    if read_whole := [item.volume for item in items if item.changed_bytes is None]:
        read_bytes += new_bytes + sum(last_sizes.get(volume, 0) for volume in read_whole)
    left_bytes = min(left_bytes, read_bytes)
    return _duration_s(left_bytes, min(new_bytes, left_bytes))


def _last_sizes(last_good: StackTransfer | None, repository: str) -> dict[str, int]:
    """By volume, the size of its files in the last set, if that is in this repository."""
    parts = last_good.parts if last_good and last_good.repository == repository else ()
    return {part.volume: part.size_bytes or 0 for part in parts if not part.service}


def _duration_s(read_bytes: float, new_bytes: int) -> float:
    return read_bytes / READ_BYTES_PER_S + new_bytes / UPLOAD_BYTES_PER_S


def has_had_its_time(
    running: StoredStackTransfer, volume_transfer: StoredTransfer | None, now_s: float, *, follows_failure: bool
) -> bool:
    """Whether a release stops waiting for the files of this running backup.

    It waits for a backup by hand, unless it follows a failed release: that backup may wait for this very release.
    """
    if volume_transfer is None or volume_transfer.outcome or running.transfer.step is not StackStep.VOLUMES:
        return False
    files = volume_transfer.transfer
    is_slow = (
        files.kind is TransferKind.BACKUP and files.is_active and now_s - volume_transfer.unhindered_s >= PATIENCE_S
    )
    return is_slow and (follows_failure or not running.transfer.is_by_hand)


def why_given_up(
    stored: StoredStackTransfer, volume_transfer: StoredTransfer, last_good: StackTransfer | None, now_s: float
) -> str:
    """Why a backup ends without the files that it has begun to save, and without a failure, or ""."""
    files = volume_transfer.transfer
    has_failed = volume_transfer.outcome is TransferState.FAILED
    needs_stop = files.freeze_fault and stored.volumes and not stored.volumes.may_stop
    if has_failed and needs_stop and not (stored.request and stored.request.needs_files):
        return f"the files need a stop, which this backup may not make: {files.freeze_fault}"
    if not (stored.request and stored.request.must_be_quick):
        return ""
    if has_failed and stored.saved_dumps:
        return f"the backup of the files failed: {files.error}"
    if not files.is_active or volume_transfer.outcome:
        return ""
    if now_s - volume_transfer.unhindered_s >= PATIENCE_S:
        return f"the backup of the files took more than {duration_text(PATIENCE_S)}"
    return why_slow(_scanned_duration_s(volume_transfer, last_good))
