"""When a repository gets retention, pruning and checks, and what their failures report."""

from dataclasses import replace
from datetime import UTC, datetime

from skep.model.backup_policy import BackupPolicy, CoveredVolume, Keep
from skep.model.restic.restic import Cause, Check, Done, JobFailure, Outcome, Repository
from skep.model.restic.upkeep import Chore, UpkeepRecord
from skep.model.views.overview import Attention
from skep.model.volume_backups.transfers import Transfer, TransferKind
from skep.planner.volume_backups.problems import repository_problems
from skep.planner.volume_backups.upkeep import (
    DAY_S,
    RepositoryUse,
    UpkeepTask,
    next_task,
    orders,
    with_outcome,
    without_obsolete,
)

NOW_S = datetime(2026, 6, 1, 12, tzinfo=UTC).timestamp()
OFFSITE = Repository("offsite", "rest:http://backups.test", check="0 12 * * 0", check_percent=5)
DATA = CoveredVolume("prod", "data", BackupPolicy("offsite", "@daily", keep=Keep(last=2)))
GOOD = Transfer("b1", TransferKind.BACKUP, "data", "prod", "offsite", source_id="n1", ended_s=NOW_S)
USE, NEW = RepositoryUse(DATA, GOOD), UpkeepRecord("offsite", NOW_S)


def task_of(record: UpkeepRecord, use: RepositoryUse = USE, now_s: float = NOW_S) -> UpkeepTask:
    task = next_task(OFFSITE, record, [use], now_s)
    assert task is not None
    return task


def play(
    record: UpkeepRecord, *outcomes: Outcome, use: RepositoryUse = USE
) -> tuple[UpkeepRecord, list[tuple[Chore, float]]]:
    """Do each task when it is due. Returns the record, and the chores with their times from NOW_S."""
    now_s, done = NOW_S, []
    for outcome in outcomes:
        task = task_of(record, use, now_s)
        now_s = max(now_s, task.due_s)
        record = with_outcome(record, task, outcome, now_s)
        done.append((task.chore, now_s - NOW_S))
    return record, done


def test_a_backup_is_followed_by_its_retention_and_at_most_one_prune_a_day() -> None:
    record, done = play(NEW, Done(), Done())
    assert done == [(Chore.RETAIN, 0), (Chore.PRUNE, 0)]
    _, done = play(record, *[Done()] * 4, use=RepositoryUse(DATA, replace(GOOD, id="b2")))
    assert done == [(Chore.RETAIN, 0), (Chore.PRUNE, DAY_S), (Chore.CHECK, 6 * DAY_S), (Chore.CHECK, 13 * DAY_S)]


def test_nothing_is_deleted_without_keep_or_before_the_first_backup_under_it() -> None:
    for covered in (replace(DATA, policy=BackupPolicy("offsite")), replace(DATA, changed_s=NOW_S + 1)):
        assert task_of(NEW, RepositoryUse(covered, GOOD)).chore is Chore.CHECK
        assert next_task(replace(OFFSITE, check=""), NEW, [RepositoryUse(covered, GOOD)], NOW_S) is None


def test_a_failed_retention_is_repeated_and_reported_until_it_succeeds_or_keep_is_gone() -> None:
    record, done = play(NEW, *[JobFailure(Cause.UNREACHABLE, "no route")] * 3)
    assert done == [(Chore.RETAIN, 0), (Chore.RETAIN, 60), (Chore.RETAIN, 180)]
    [problem] = repository_problems(record)
    assert (problem.reason, problem.error, problem.since_s) == ("RetentionFailed", "no route", NOW_S)
    assert repository_problems(play(record, Done())[0]) == []
    assert repository_problems(without_obsolete(OFFSITE, record, [replace(DATA, policy=BackupPolicy("offsite"))])) == []


def test_a_lock_is_a_problem_only_after_an_hour() -> None:
    locked = JobFailure(Cause.LOCKED, "locked")
    assert [len(repository_problems(play(NEW, *[locked] * tries)[0])) for tries in (6, 7)] == [0, 1]


def test_damage_stops_all_deletion_until_a_check_of_all_data_passes() -> None:
    record = with_outcome(
        NEW, UpkeepTask(Chore.CHECK, (USE,), NOW_S), JobFailure(Cause.DAMAGED, "pack 1 is missing"), NOW_S
    )
    assert orders(OFFSITE, record, task_of(record))[0][0].action == Check(100)
    record, done = play(record, JobFailure(Cause.UNREACHABLE, "no route"))
    [problem] = repository_problems(record)
    assert (done, problem.reason) == ([(Chore.CHECK, DAY_S)], "RepositoryDamaged")
    assert problem.attention is Attention.NEEDS_YOU
    record, done = play(replace(record, setbacks=()), Done(), Done())
    assert ([chore for chore, _ in done], repository_problems(record)) == ([Chore.CHECK, Chore.RETAIN], [])


def test_a_clock_that_was_far_ahead_does_not_suspend_the_checks() -> None:
    record = replace(NEW, checked_s=NOW_S + 400 * DAY_S, retained={DATA.name: GOOD.id})
    assert task_of(record).due_s <= NOW_S


def test_only_a_server_is_checked_from_any_node() -> None:
    uses = (USE, RepositoryUse(replace(DATA, volume="logs"), replace(GOOD, source_id="n0", target_id="n2")))

    def nodes(repository: Repository, task: UpkeepTask) -> list[list[str]]:
        return [[order.node for order in job] for job in orders(repository, NEW, task)]

    assert nodes(OFFSITE, UpkeepTask(Chore.CHECK, uses, 0)) == [["n1", ""]]
    assert nodes(replace(OFFSITE, url="/backups"), UpkeepTask(Chore.CHECK, uses, 0)) == [["n1"], ["n2"]]
    assert nodes(OFFSITE, UpkeepTask(Chore.RETAIN, uses[1:], 0)) == [["n2"]]


def test_a_new_keep_waits_for_the_next_backup_even_if_a_retention_has_failed() -> None:
    record, _ = play(NEW, JobFailure(Cause.LOCKED, "locked"))
    redeployed = replace(DATA, changed_s=NOW_S + 1)
    mistyped = replace(redeployed, policy=replace(DATA.policy, keep=Keep(last=1)))
    chores = [
        task_of(without_obsolete(OFFSITE, record, [one]), RepositoryUse(one, GOOD)).chore
        for one in (redeployed, mistyped)
    ]
    assert chores == [Chore.RETAIN, Chore.CHECK]
