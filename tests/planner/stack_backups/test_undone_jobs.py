"""The rules that mark a job as undone, and those that end the mark."""

from dataclasses import replace
from typing import Any

import pytest

from skep.model.docker.engine import Task
from skep.model.runs.runs import Run, RunState
from skep.model.stack_backups.undone_jobs import RestoredBackup
from skep.model.volume_backups.transfers import StoredTransfer, Transfer, TransferItem, TransferKind
from skep.planner.stack_backups.undone_jobs import (
    JobFacts,
    after_restore,
    after_runs,
    after_undos,
    older_files_note,
    undoes,
)


def task(created_s: float, state: str = "complete") -> Task:
    return Task("t", "s", "n", 1, state, "shutdown", "", "", "c", 1, created_s=created_s)


def run(started_s: float, state: RunState = RunState.SUCCEEDED) -> Run:
    return Run("r", "job", state, started_s=started_s, ended_s=started_s + 20)


def fill(id: str, kind: TransferKind = TransferKind.RESTORE, **item: Any) -> StoredTransfer:
    return StoredTransfer(Transfer(id, kind, "db", "c", "offsite"), (TransferItem("db", fill="pinned", **item),))


JOB = JobFacts("job", "app:1@sha256:a", databases=frozenset({"db"}), has_completed=True, tasks=[task(100)])
LATER = RestoredBackup("restore", "c", 200, (("job", JOB.image),))
EARLIER = replace(LATER, set_s=50)
PARTIAL = replace(EARLIER, is_partial=True)
IN_PLACE = fill("restore", home_id="old", target_id="old", saved="before")
ELSEWHERE = fill("restore", home_id="old", target_id="new")
MARKS = after_restore((), JOB, EARLIER, IN_PLACE, 300)


@pytest.mark.parametrize(
    ("backup", "job", "is_undone"),
    [
        (LATER, JOB, False),
        (EARLIER, JOB, True),
        (replace(LATER, images=()), JOB, True),
        (LATER, replace(JOB, image="app:1@sha256:b"), True),
        (LATER, replace(JOB, image="app:2"), True),
        (LATER, replace(JOB, image="app:1"), False),
        (LATER, replace(JOB, runs=[run(190)]), True),
        (LATER, replace(JOB, tasks=(), changed_s=250), True),
        (EARLIER, replace(JOB, tasks=[task(100, "pending")], has_completed=False), False),
        (PARTIAL, JOB, True),
        (PARTIAL, replace(JOB, databases=frozenset({"db", "other"})), False),
        (PARTIAL, replace(JOB, databases=frozenset()), False),
        (PARTIAL, replace(JOB, databases=frozenset(), volumes=frozenset({"db"})), True),
    ],
)
def test_a_restore_undoes_the_jobs_whose_work_it_lacks(backup: RestoredBackup, job: JobFacts, is_undone: bool) -> None:
    assert undoes(backup, ["db"], job, ()) == is_undone


def test_a_backup_of_restored_data_lacks_the_work_too() -> None:
    assert undoes(replace(LATER, set_s=400), ["db"], JOB, MARKS)
    assert not undoes(LATER, ["db"], JOB, MARKS)


def test_a_restore_of_other_volumes_leaves_the_mark() -> None:
    assert after_restore(MARKS, replace(JOB, databases=frozenset({"other"})), PARTIAL, IN_PLACE, 400) == MARKS


@pytest.mark.parametrize(
    ("job", "stays"),
    [
        (JOB, True),
        (replace(JOB, tasks=[task(290)]), False),  # the Swarm's clock is behind
        (replace(JOB, tasks=[task(400), task(400, "failed")], has_completed=False), True),
        (replace(JOB, runs=[run(400)]), False),
        (replace(JOB, runs=[run(400, RunState.FAILED)]), True),
        (replace(JOB, runs=[run(290)]), True),
    ],
)
def test_a_success_on_the_restored_data_ends_the_mark(job: JobFacts, stays: bool) -> None:
    assert bool(after_runs(MARKS, job)) == stays


@pytest.mark.parametrize(
    ("restore", "last", "home", "stays"),
    [
        (IN_PLACE, IN_PLACE, "old", True),
        (IN_PLACE, fill("undo", snapshot="before"), "old", False),
        (IN_PLACE, fill("other", snapshot="other"), "old", True),
        (ELSEWHERE, ELSEWHERE, "new", True),
        (ELSEWHERE, ELSEWHERE, "old", False),
        (ELSEWHERE, fill("move", TransferKind.MOVE), "old", True),
    ],
)
def test_the_replaced_data_ends_the_mark(restore: StoredTransfer, last: StoredTransfer, home: str, stays: bool) -> None:
    marks = after_restore((), JOB, EARLIER, restore, 300)
    assert bool(after_undos(marks, {"db": last}, {"db": home})) == stays


@pytest.mark.parametrize(("files_s", "is_named"), [(50, True), (150, False)])
def test_a_job_is_named_if_only_the_restored_files_lack_its_work(files_s: float, is_named: bool) -> None:
    job = replace(JOB, volumes=frozenset({"static"}))
    times_s = {"db": 200, "static": files_s}
    assert not undoes(LATER, times_s, job, ())
    assert ("files of static" in older_files_note(job, times_s)) == is_named
