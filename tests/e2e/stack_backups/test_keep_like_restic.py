"""`keep` means for scheduled backups what it means to restic."""

import json
from dataclasses import asdict
from datetime import datetime
from pathlib import Path

import pytest

from skep.model.backup_policy import Keep
from skep.model.restic.backup_sets import BackupSet, SetReason
from skep.model.restic.restic import Listing
from skep.planner.stack_backups.retention import Retention, snapshots_to_forget
from tests.engines import restic

TIMES = (
    "2023-01-03 03:00:00",
    "2024-01-03 03:00:00",  # the same hour, day, week and month of another year
    "2024-12-29 23:59:59",  # a Sunday
    "2024-12-30 00:00:00",  # in the first week of 2025
    "2025-01-01 03:00:00",
    "2025-02-01 03:00:00",
    "2025-02-01 04:00:00",
    "2025-02-01 04:59:59",
    "2023-01-03 03:30:00",  # so the oldest is the last of no period
)
KEEPS = (Keep(hourly=7), Keep(daily=7), Keep(weekly=5), Keep(monthly=5), Keep(yearly=4), Keep(last=2, weekly=3))


@pytest.mark.slow
def test_skep_forgets_what_restic_would(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TZ", "UTC")
    repository, sets = tmp_path / "repository", []
    restic.read(repository, "init")
    for time in sorted(TIMES):
        restic.read(repository, "backup", "--time", time, "--tag", time, __file__)
        time_s = datetime.fromisoformat(f"{time}Z").timestamp()
        sets.append(BackupSet(time, "shop", time_s, reason=SetReason.SCHEDULE, seals=(time,)))
    for keep in KEEPS:
        rules = (f"--keep-{rule}={count}" for rule, count in asdict(keep).items() if count)
        [group] = json.loads(restic.read(repository, "forget", "--dry-run", "--json", *rules))
        forgotten = snapshots_to_forget(Listing((), "", tuple(sets)), Retention("", "shop", keep), sets[-1].time_s)
        assert forgotten == [snapshot["tags"][0] for snapshot in group["remove"]], keep
