"""The progress of a step that copies several volumes."""

import json
from dataclasses import replace

from skep.model.logs.logs import LogLine
from skep.model.restic.restic import Backup, Order
from skep.model.volume_backups.transfers import StoredTransfer, Transfer, TransferItem, TransferKind, TransferStep
from skep.planner.volume_backups import restic_output
from skep.planner.volume_backups.progress import Count, StepCounts, counted, sum_of


def state(**status: int):
    log = [LogLine(0, False, json.dumps({"message_type": "status", **status}))] if status else []
    return restic_output.progress(Order("job", "prod", "A", "offsite", Backup("a")), None, "a", log)


def backup(*done: str) -> StoredTransfer:
    items = (TransferItem(volume, is_done=volume in done) for volume in "ab")
    transfer = Transfer("id", TransferKind.BACKUP, "a", "prod", "offsite", step=TransferStep.BACKUP)
    return StoredTransfer(transfer).with_items(items)


def test_progress_never_goes_back_within_a_step() -> None:
    whole = {"seconds_remaining": 9}
    looks = [
        # restic still scans, and the second volume waits for its turn.
        (backup(), {"a": state(bytes_done=8, total_bytes=10), "b": state()}, Count(8, 0)),
        (backup(), {"a": state(bytes_done=20, total_bytes=100, **whole), "b": state()}, Count(20, 0)),
        # Other lines have buried the status of the first.
        (backup(), {"a": state(), "b": state(bytes_done=5, total_bytes=50, **whole)}, Count(25, 150)),
        (backup("a"), {"b": state(bytes_done=49, total_bytes=50)}, Count(149, 150)),
        (replace(backup(), since_s=1.0), {"a": state(bytes_done=1, total_bytes=2), "b": None}, Count(1, 0)),
    ]
    counts = StepCounts()
    for stored, jobs, shown in looks:
        counts = counted(counts, stored, jobs)
        assert sum_of(counts, stored) == shown
