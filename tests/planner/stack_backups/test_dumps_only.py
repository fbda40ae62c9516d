"""The one stop of a day, and the retention and problems of backups that have only dumps."""

from dataclasses import replace
from itertools import islice, pairwise
from typing import Any

import pytest

from skep.model.backup_policy import BackupPolicy
from skep.model.formats.timetable import timetable
from skep.model.stack_backups.stack_transfers import (
    StackPartView,
    StackTransferKind,
    StackTransferRecord,
    StackTransferRequest,
    StoredStackTransfer,
    StoredStackTransfers,
)
from skep.model.volume_backups.transfers import (
    StoredJob,
    StoredTransfer,
    Transfer,
    TransferItem,
    TransferKind,
    TransferStep,
    VolumesRequest,
)
from skep.planner.stack_backups.due_times import schedules_of
from skep.planner.stack_backups.dumps_only import why_given_up
from skep.planner.stack_backups.problems import stack_problems
from skep.planner.stack_backups.records import with_change
from skep.planner.stack_backups.retention import Retention, snapshots_to_forget
from skep.planner.volume_backups.freezes import may_stop
from tests.planner.stack_backups.test_problems import DAY, POLICY, SHOP, record_of
from tests.planner.stack_backups.test_retention import BROKEN, LAST, NOW_S, listing, transfer


@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/Santiago", "America/Nuuk"])
@pytest.mark.parametrize("schedule", ["30 0 * * *", "30 2 * * *", "47 3 * * *", "30 23 * * *"])
def test_a_nightly_backup_may_stop_on_each_day_of_a_year(zone: str, schedule: str) -> None:
    for last_s, due_s in pairwise(islice(timetable(schedule, zone).after(NOW_S), 366)):
        assert may_stop(due_s, last_s, BackupPolicy("offsite", schedule, zone))


@pytest.mark.parametrize(
    ("ages", "gone"),
    [({2: {}}, []), ({0: {}}, ["part-a"]), ({0: BROKEN}, []), ({-9: {}}, []), ({0: {"origin": "namesake"}}, [])],
)
def test_a_dump_stays_until_a_newer_set_is_whole(ages: Any, gone: list[str]) -> None:
    found = listing({1: {"dumps_only": True, "seals": ()}, **ages})
    found = replace(found, dumps=found.sets[:1], sets=found.sets[1:])
    rules = Retention("prod", "shop", LAST, (), [transfer("a", state="failed")])
    assert snapshots_to_forget(found, rules, NOW_S) == gone


def reasons(record: StackTransferRecord, newest: str, day: float, **fields: Any) -> list[str]:
    """The problems of an hourly policy after one more backup, which could not freeze."""
    covered = replace(SHOP, policy=replace(POLICY, schedule="@hourly", drill=""))
    unfrozen = replace(record_of(f"backup {newest}").transfers[0], dumps_only=True, freeze_fault="no room", **fields)
    record = replace(record, transfers=(unfrozen, *record.transfers))
    return [problem.reason for problem in stack_problems(record, covered, schedules_of(covered, record), day * DAY)]


@pytest.mark.parametrize(
    ("newest", "day", "expected"),
    [
        ("succeeded 1.5", 1.51, []),
        ("skipped 1.5", 1.51, []),
        ("succeeded 2", 2.05, []),
        ("succeeded 1.5", 1.6, ["BackupOverdue"]),
        ("succeeded 2.125", 2.13, ["BackupOverdue"]),
    ],
)
def test_dumps_serve_a_schedule_for_a_day(newest: str, day: float, expected: list[str]) -> None:
    assert reasons(record_of("backup succeeded 1"), newest, day) == expected


def test_dumps_do_not_hide_a_failure_of_the_files() -> None:
    at_dump = record_of("backup succeeded 1, backup failed 1.25")
    at_files = replace(at_dump, transfers=(replace(at_dump.transfers[0], dumps_only=True), at_dump.transfers[1]))
    assert reasons(at_dump, "succeeded 1.5", 1.51) == []
    assert reasons(at_dump, "succeeded 1.5", 1.51, due_s=0.0, release=2) == ["BackupFailed"]
    assert reasons(at_files, "succeeded 1.5", 1.51) == ["BackupFailed"]


def test_a_nightly_backup_that_gave_way_is_overdue_that_morning() -> None:
    covered = replace(SHOP, policy=replace(POLICY, drill=""))
    record = record_of("backup succeeded 1")
    partial = replace(record_of("backup succeeded 2").transfers[0], dumps_only=True)
    record = replace(record, transfers=(partial, *record.transfers))
    [problem] = stack_problems(record, covered, schedules_of(covered, record), 2.1 * DAY)
    assert problem.reason == "BackupOverdue"


@pytest.mark.parametrize(("stopped", "spent_s"), [((), 0), (("shop_web",), DAY)])
def test_only_a_real_stop_uses_up_that_of_the_day(stopped: tuple[str, ...], spent_s: float) -> None:
    backup = replace(transfer("a", state="running"), due_s=DAY, freeze_fault="no room", services=stopped)
    stored = StoredStackTransfer(backup, volumes=VolumesRequest(TransferKind.BACKUP, "shop", "prod", "offsite", ()))
    assert with_change(StoredStackTransfers("shop", (stored,)), stored).unfrozen_due_s == spent_s


@pytest.mark.parametrize(("total_gb", "is_given_up"), [(5, False), (7, True)])
def test_a_finished_volume_is_no_new_data_for_a_releases_estimate(total_gb: int, is_given_up: bool) -> None:
    parts = tuple(StackPartView(volume, "A", size_bytes=gb * 10**9) for volume, gb in (("done", 3), ("open", 2)))
    last = replace(transfer("last"), repository="offsite", parts=parts)
    files = Transfer("id", TransferKind.BACKUP, "done", "prod", "offsite", step=TransferStep.BACKUP, created_s=NOW_S)
    files = replace(files, bytes_done=4 * 10**9, bytes_total=total_gb * 10**9)
    running = StoredTransfer(files, jobs=(StoredJob("job", TransferStep.BACKUP, "open", "A"),))
    running = running.with_items([TransferItem("done", is_done=True), TransferItem("open")])
    request = StackTransferRequest(StackTransferKind.BACKUP, "shop", "ann", must_be_quick=True)
    assert bool(why_given_up(StoredStackTransfer(last, request=request), running, last, NOW_S)) == is_given_up
