"""The problems of backups, and the advice for volumes whose node is gone."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from skep.model.backup_policy import BackupPolicy
from skep.model.views.overview import Attention, ProblemView
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRecord, TransferState
from skep.planner.volume_backups.lost_nodes import restore_commands, with_backups
from skep.planner.volume_backups.problems import volume_problems
from skep.planner.volumes.pins import waiting

HOUR_S, DAY_S = 3600, 86_400
MONDAY_S = datetime(2026, 6, 1, 3, tzinfo=UTC).timestamp()
NIGHTLY = BackupPolicy("offsite", "0 3 * * *")
BACKUP, MOVE, RESTORE = TransferKind.BACKUP, TransferKind.MOVE, TransferKind.RESTORE
GOOD, FAILED, RUNNING = TransferState.SUCCEEDED, TransferState.FAILED, TransferState.RUNNING


def at(day: float, state: TransferState = GOOD, kind: TransferKind = BACKUP) -> Transfer:
    time_s = MONDAY_S + day * DAY_S
    return Transfer(
        f"t{day}",
        kind,
        "data",
        "prod",
        "offsite",
        state,
        created_s=time_s,
        ended_s=time_s + 60,
        error="no",
        snapshot="5e7a0000ff",
    )


def record(*oldest_first: Transfer) -> TransferRecord:
    transfers = oldest_first[::-1]
    good = next((one for one in transfers if one.state is GOOD and one.kind is not RESTORE), None)
    return TransferRecord("prod", "data", transfers, last_good=good)


def reasons(one: TransferRecord, day: float, policy: BackupPolicy | None = NIGHTLY, since_day: float = -9) -> list[str]:
    problems = volume_problems(one, policy, MONDAY_S + since_day * DAY_S, MONDAY_S + day * DAY_S)
    assert all(problem.attention is Attention.NEEDS_YOU for problem in problems)
    return [problem.reason for problem in problems]


@pytest.mark.parametrize(
    ("schedule", "good_day", "overdue_day"),
    [
        ("0 3 * * *", 0, 2),
        ("0 3 * * 1-5", 3, 7),
        ("0 3 * * 1-5", 4, 8),
        ("0 3,4 * * *", 0, 1),
        ("0 3 1 * *", 0, 61),
    ],
)
def test_a_backup_is_overdue_after_its_second_due_time(schedule: str, good_day: int, overdue_day: int) -> None:
    policy, one = BackupPolicy("offsite", schedule), record(at(good_day))
    assert (reasons(one, overdue_day, policy), reasons(one, overdue_day + 0.001, policy)) == ([], ["BackupOverdue"])


def test_a_new_volume_has_two_due_times_for_its_first_backup() -> None:
    assert [reasons(record(), day, since_day=0.5) for day in (1.9, 2.1)] == [[], ["BackupOverdue"]]


def test_a_running_backup_excuses_the_second_due_time_only_for_a_while() -> None:
    assert [reasons(record(at(0), at(2, RUNNING)), day) for day in (2.01, 2.1)] == [[], ["BackupOverdue"]]
    assert reasons(record(at(0), at(3, RUNNING)), 3.01) == ["BackupOverdue"]


def test_a_failure_stands_until_a_backup_succeeds() -> None:
    failed = (at(0), at(1, FAILED))
    for state in (RUNNING, TransferState.CANCELLED, TransferState.SKIPPED, FAILED):
        assert reasons(record(*failed, at(2, state)), 2.5) == ["BackupFailed"]
    assert reasons(record(*failed, at(2)), 2.5) == reasons(record(*failed, at(2, GOOD, MOVE)), 2.5) == []
    assert reasons(replace(record(*failed), last_good=at(2, GOOD, MOVE)), 2.5) == []


def test_a_failure_without_a_policy_lasts_a_day() -> None:
    one = record(at(0, FAILED))
    assert [reasons(one, day, None) for day in (0.9, 1.1)] == [["BackupFailed"], []]
    assert reasons(one, 30, BackupPolicy("offsite")) == ["BackupFailed"]


def test_a_failed_move_ends_with_the_next_success_or_after_a_day() -> None:
    failed = at(0, FAILED, MOVE)
    assert [reasons(record(failed, at(0.1)), day) for day in (0.9, 1.1)] == [["MoveFailed"], []]
    assert reasons(record(failed, at(0.1, RUNNING, MOVE)), 0.2, None) == ["MoveFailed"]
    assert reasons(record(failed, at(0.1, TransferState.SUCCEEDED, MOVE)), 0.2, None) == []


def test_only_a_restore_of_the_live_data_makes_a_failed_restore_good() -> None:
    failed = at(0, FAILED, RESTORE)
    restore = at(0.1, GOOD, RESTORE)
    later = (at(0.1, GOOD, MOVE), replace(restore, as_name="copy"), restore)
    assert [reasons(record(failed, change), 0.5, None) for change in later] == [["RestoreFailed"]] * 2 + [[]]
    assert reasons(record(replace(failed, as_name="copy"), later[1]), 0.5, None) == []


def test_a_half_restored_volume_is_one_lasting_problem() -> None:
    failed = record(at(0, FAILED, RESTORE))
    assert reasons(failed, 0.5, None) == ["RestoreFailed"]
    cancelled = at(0.1, TransferState.CANCELLED, RESTORE)
    assert reasons(record(at(0, FAILED, RESTORE), cancelled), 0.5, None) == ["RestoreFailed"]
    assert [reasons(replace(failed, damage="half"), day, None) for day in (0.5, 9)] == [["VolumeDamaged"]] * 2


@pytest.mark.parametrize(
    ("stack", "command"),
    [("", "volume restore a"), ("store", "stack restore store"), ("shop", "stack restore store --stack shop")],
)
def test_one_command_restores_the_volumes_of_a_waiting_service(stack: str, command: str) -> None:
    trouble = replace(waiting("", ""), stranded=("a", "b"), stack="store", spare_node="w2")
    good = dict.fromkeys("ab", replace(at(0), stack=stack))
    assert restore_commands("ab", good, [trouble]) == [f"skep {command} --from offsite --node w2 --at 5e7a0000 --wait"]


def test_a_shared_volume_is_restored_with_the_stack_that_backs_it_up() -> None:
    troubles = [replace(waiting("", ""), stranded=("a",), stack=stack, spare_node="w2") for stack in ("files", "shop")]
    good = {"a": replace(at(0), stack="shop")}
    assert restore_commands("a", good, troubles) == [
        "skep stack restore shop --from offsite --node w2 --at 5e7a0000 --wait"
    ]


TO_RESTORE = "To restore elsewhere, and lose newer writes:"


@pytest.mark.parametrize(
    ("volumes", "advice"),
    [
        (
            "a",
            f"The last backup of a is 5 h old. {TO_RESTORE} "
            "`skep volume restore a --from offsite --node NODE --at 5e7a0000 --wait`.",
        ),
        ("x", "skep knows of no backup of x."),
        (
            "abx",
            f"The last backup of a is 5 h old, of b is 4 days old. {TO_RESTORE} "
            "`skep volume restore a --from offsite --node NODE --at 5e7a0000 --wait` and "
            "`skep volume restore b --from offsite --node NODE --at 5e7a0000 --wait`. skep knows of no backup of x.",
        ),
    ],
)
def test_the_advice_for_a_lost_node_names_the_last_backups(volumes: str, advice: str) -> None:
    problem = ProblemView("node/n", Attention.NEEDS_YOU, "node", "n", "n", "NodeDown", "down", advice="Start it.")
    told = with_backups(problem, volumes, {"a": at(0), "b": at(-3)}, MONDAY_S + 5 * HOUR_S)
    assert told.advice == f"Start it. {advice}"
