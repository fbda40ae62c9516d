"""Which files the jobs of a frozen backup read, and which snapshot becomes the next parent."""

from dataclasses import replace

import pytest

from skep.model.restic.restic import Cause, JobFailure, JobState, Snapshot, SnapshotKind
from skep.model.volume_backups.freezes import FreezeReport, FreezeState
from skep.model.volume_backups.transfers import (
    Parent,
    StoredTransfers,
    TransferItem,
    TransferKind,
    TransferRecord,
    VolumesRequest,
)
from skep.planner.volume_backups import freezes, orders, plans, steps, transitions
from skep.planner.volume_backups.observation import TransferObservation
from skep.planner.volume_backups.parents import DAY_S
from skep.planner.volume_backups.records import with_progress
from skep.planner.volume_backups.restic_requests import JobInputs, container_body

NOW_S = 100 * DAY_S
PARENT = Parent("offsite", "node", "last", "owner", NOW_S - DAY_S)
ITEM = TransferItem("data", "node", "node", is_frozen=True)
REQUEST = VolumesRequest(TransferKind.BACKUP, "shop", "main", "offsite", (ITEM,), set_id="set")
VOUCHED = FreezeReport(FreezeState.DONE, changed_bytes={"data": 5})
TOO_LONG = {"freeze 1": FreezeReport(FreezeState.FAILED)}
CHANGES = "--ignore-ctime --parent=last"
ALL = "--force"


def back_up(parent=PARENT, faults=None, **fields):
    """Returns the options of each job, and the parents afterwards. `faults` go by action and attempt, or by job."""
    faults = faults or {}
    records = {"data": TransferRecord("main", "data", parents=(parent,))}
    stored = plans.new_transfer(replace(REQUEST, **fields), records, NOW_S)
    document = StoredTransfers("main", "data", parents=(parent,))
    facts = transitions.TransferFacts(NOW_S, observed=TransferObservation(nodes={"node": ""}))
    options = []
    while stored.transfer.is_active:
        document = with_progress(stored, stored.items[0], document)
        jobs = {}
        for job in stored.jobs:
            words = container_body(JobInputs([orders.order_of(stored, job)], None, "", "", {}))["Cmd"]
            options.append(" ".join(word for word in words[2:] if not word.startswith(("--tag", "--host"))))
            name = f"job{len(options)}"
            jobs[job.volume] = JobState(faults.get(name, Snapshot(name, "data", SnapshotKind.DRAFT, NOW_S)))
        due = freezes.due_orders(stored).items()
        reports = {id: faults.get(f"{order.action} {order.attempt}", VOUCHED) for id, order in due}
        decision = steps.advance(stored, replace(facts, jobs=jobs, reports=reports))
        if isinstance(decision, transitions.Wait):
            facts = replace(facts, now_s=facts.now_s + 30, idle_s=facts.now_s - stored.since_s)
        else:
            stored = decision
    return options, document.parents


@pytest.mark.parametrize(
    ("days", "defers", "expected"),
    [(6.1, False, CHANGES), (6.9, False, ALL), (7.5, True, CHANGES), (8, True, ALL), (-1, False, ALL)],
)
def test_one_backup_a_week_reads_every_file(days, defers, expected):
    last_s = NOW_S - days * DAY_S
    options, [parent] = back_up(replace(PARENT, full_read_s=last_s), defers_full_read=defers)
    assert options == [expected]
    assert parent.snapshot == "job1"
    assert parent.full_read_s == (NOW_S if expected == ALL else last_s)


@pytest.mark.parametrize(("other", "kept"), [({"node_id": "old"}, ["job1"]), ({"repository": "b"}, ["last", "job1"])])
def test_a_parent_belongs_to_its_node_and_repository(other, kept):
    options, parents = back_up(replace(PARENT, **other))
    assert options == [ALL]
    assert [parent.snapshot for parent in parents] == kept


def test_the_host_must_vouch_for_the_parent_in_each_attempt():
    faults = {"freeze 1": FreezeReport(FreezeState.DISTURBED), "watch 2": FreezeReport(FreezeState.DONE)}
    assert back_up(faults=faults)[0] == [CHANGES, ALL]


BUSY = replace(VOUCHED, busy=("data",))
STAGED = replace(VOUCHED, staged=("data",))
WITH_DRAFT = [CHANGES, "--ignore-ctime --parent=job1"]
BUSY_VOLUMES = {
    "few changes": ({}, [CHANGES]),
    "a copy that looks like the parent's file": ({"freeze 1": replace(STAGED, changed_bytes={})}, [ALL]),
    "a lost parent": ({"job1": JobFailure(Cause.OTHER, "")}, [CHANGES, ALL]),
    "many changes": ({"watch 1": replace(BUSY, changed_bytes={"data": 10**9})}, WITH_DRAFT),
    "a second attempt": ({"freeze 1": FreezeReport(FreezeState.DISTURBED)}, WITH_DRAFT),
    "a stop": (TOO_LONG, [CHANGES, "--parent=job1"]),
}


@pytest.mark.parametrize(("faults", "expected"), BUSY_VOLUMES.values(), ids=BUSY_VOLUMES)
def test_a_busy_volume_needs_no_draft_while_its_parent_holds(faults, expected):
    reports = {"watch 1": BUSY, "freeze 1": STAGED, "watch 2": BUSY, "freeze 2": STAGED}
    options, [parent] = back_up(faults=reports | faults)
    assert (options, parent.snapshot) == (expected, f"job{len(expected)}")


def test_the_draft_of_a_failed_backup_is_no_parent():
    assert back_up(faults=TOO_LONG, may_stop=False) == ([CHANGES], (PARENT,))


def test_a_job_is_repeated_once_without_its_parent():
    failure = JobFailure(Cause.OTHER, "")
    assert back_up(faults={"job1": failure, "job2": failure}) == ([CHANGES, ALL], (PARENT,))
    assert back_up(faults={**TOO_LONG, "job3": failure})[0][2:] == ["--parent=job2", ALL]


def test_a_stop_compares_ctimes_with_a_new_draft():
    options, [parent] = back_up(faults=TOO_LONG)
    assert options == [CHANGES, CHANGES, "--parent=job2"]
    assert parent.snapshot == "job3"
    assert parent.full_read_s == PARENT.full_read_s


@pytest.mark.parametrize(
    ("action", "state"),
    [
        ("watch 1", "failed"),
        ("freeze 1", "unreachable"),
        *(("watch 2", state) for state in ("disturbed", "unreachable", "running")),
        *(("settle 2", state) for state in ("disturbed", "unreachable", "running", "done")),
    ],
)
def test_a_stop_reads_every_file_unless_its_host_vouches(action, state):
    options, parents = back_up(faults={**TOO_LONG, action: FreezeReport(FreezeState(state))})
    assert options[-1] == ALL
    assert parents == (PARENT,)
