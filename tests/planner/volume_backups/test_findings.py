"""When a repository counts as damaged or lost, and when it shows that the store has gone back in time."""

from dataclasses import replace

import pytest

from skep.model.restic.restic import Check, Done, Repository
from skep.model.restic.upkeep import Chore, Loss
from skep.model.volume_backups.transfers import StoredTransfer, StoredTransfers, TransferItem
from skep.planner.volume_backups.problems import loss_problems
from skep.planner.volume_backups.repository_health import address_of, lost_id, with_damage
from skep.planner.volume_backups.upkeep import (
    DAY_S,
    UpkeepTask,
    has_gone_back,
    next_task,
    orders,
    with_outcome,
    without_obsolete,
)
from tests.planner.volume_backups.test_upkeep import DATA, GOOD, NEW, NOW_S, OFFSITE, USE

FOLDER = replace(OFFSITE, url="/backups")


@pytest.mark.parametrize(
    ("repository", "on_swarms", "on_engines"),
    [(OFFSITE, 1, 1), (FOLDER, 3, 3), (replace(OFFSITE, network="backups"), 2, 3), (replace(OFFSITE, url=""), 2, 3)],
)
def test_nodes_that_may_reach_other_storage_have_other_addresses(repository: Repository, on_swarms, on_engines):
    places = (("prod", "a"), ("prod", "b"), ("test", "c"))
    counts = [len({address_of(repository, *place, is_plain=plain) for place in places}) for plain in (False, True)]
    assert counts == [on_swarms, on_engines]


def test_a_folder_on_an_unknown_node_has_no_address() -> None:
    assert address_of(FOLDER, "prod", "", is_plain=False) == ""


LOSSES = {
    "first use": ({}, "", False, ""),
    "the same": ({"here": "x"}, "x", True, ""),
    "emptied": ({"here": "x"}, "", False, "x"),
    "made anew by others": ({"here": "x"}, "y", True, "x"),
    "made anew after the loss": ({"here": ""}, "y", True, ""),
    "a new address": ({"there": "x"}, "", True, ""),
    "after an upgrade": ({}, "x", True, ""),
    "emptied after an upgrade": ({}, "", True, "unknown"),
}


@pytest.mark.parametrize(("ids", "found", "has_backups", "lost"), LOSSES.values(), ids=LOSSES)
def test_only_a_repository_that_was_there_is_lost(ids, found, has_backups, lost) -> None:
    assert lost_id(replace(NEW, ids=ids), "here", found, has_backups=has_backups) == lost


@pytest.mark.parametrize(("volumes", "age_s", "count"), [([], DAY_S - 1, 1), ([], DAY_S, 0), (["data"], 9 * DAY_S, 1)])
def test_a_loss_lasts_a_day_and_until_each_volume_has_a_backup(volumes, age_s, count) -> None:
    assert len(loss_problems(replace(NEW, losses={"here": Loss("x", NOW_S)}), volumes, NOW_S + age_s)) == count


def test_damage_ends_retention_even_without_scheduled_checks() -> None:
    unchecked = replace(OFFSITE, check="")
    record = without_obsolete(unchecked, with_damage(NEW, "pack 1 is missing", NOW_S), [DATA])
    task = next_task(unchecked, record, [USE], NOW_S)
    assert task is not None
    assert (orders(unchecked, record, task)[0][0].action, task.due_s) == (Check(100), NOW_S + DAY_S)


def test_a_check_of_a_sample_that_was_running_does_not_end_damage() -> None:
    record = with_damage(NEW, "pack 1 is missing", NOW_S)
    assert with_outcome(record, UpkeepTask(Chore.CHECK, (USE,), NOW_S), Done(), NOW_S).is_damaged


BACKUPS = {
    "older than the last one": (50, 40, 0, False),
    "a stored draft": (50, 70, 0, False),
    "unknown and newer": (50, 60, 0, True),
    "from the future": (50, 9000, 0, False),
    "from before a known restore": (50, 60, 65, False),
    "from before the deploy into a new store": (None, 10, 0, False),
    "the first, and forgotten": (None, 30, 0, True),
}


@pytest.mark.parametrize(("good_s", "found_s", "restored_s", "expected"), BACKUPS.values(), ids=BACKUPS)
def test_a_forgotten_backup_reveals_an_older_store(good_s, found_s, restored_s, expected) -> None:
    draft = StoredTransfer(GOOD, (TransferItem("data", snapshot_s=70),))
    document = StoredTransfers("prod", "data", (draft,), last_good=good_s and replace(GOOD, snapshot_s=good_s))
    record, covered = replace(NEW, restored_s=restored_s), replace(DATA, changed_s=20)
    assert has_gone_back(record, covered, [document], [found_s], 100) is expected
