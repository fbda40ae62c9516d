"""Series of dumps: which of them raise a problem, and which backups stay."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from skep.model.stack_backups.stack_transfers import (
    StackPartView,
    StackStep,
    StackTransfer,
    StackTransferKind,
    StoredStackTransfer,
    StoredStackTransfers,
    StoredStep,
)
from skep.model.volume_backups.transfers import TransferState
from skep.planner.stack_backups.records import with_change, with_transfer
from skep.planner.stack_backups.shrunk_dumps import DAY_S, backups_to_keep, shrinkage_problems

HOUR_S = 3600
SHOP = SimpleNamespace(members=[SimpleNamespace(volume="shop_data")])


class Series:
    """A stack whose backups have their numbers as IDs. `named` has the backup that each problem has advised."""

    def __init__(self, every_s: float, *sizes: int) -> None:
        self.document = StoredStackTransfers("shop")
        self.every_s, self.count = every_s, 0
        self.named: dict[str, int] = {}
        for size in sizes:
            self.back_up(size)

    @property
    def now_s(self) -> float:
        return self.count * self.every_s

    def back_up(self, size: int, recipe: str = "postgres/1", end: TransferState = TransferState.SUCCEEDED) -> None:
        self.count += 1
        self._transfer(StackTransferKind.BACKUP, self.count, size, recipe, end)

    def restore(self, number: int, size: int) -> None:
        self._transfer(StackTransferKind.RESTORE, number, size, "postgres/1", TransferState.SUCCEEDED)

    def _transfer(self, kind: StackTransferKind, number: int, size: int, recipe: str, end: TransferState) -> None:
        part = StackPartView("shop_data", "a", "db", size, recipe=recipe)
        transfer = StackTransfer(f"{kind}{self.count}", kind, "shop", "prod", "offsite", parts=(part,))
        stored = StoredStackTransfer(replace(transfer, set_id=str(number), set_s=number * self.every_s))
        self.document = with_transfer(self.document, stored)
        if kind is StackTransferKind.BACKUP:
            saved = StoredStep(0, StackStep.SAVE, volume="shop_data", state="done")
            self.document = with_change(self.document, replace(stored, steps=(saved,)))
        ended = replace(self.document.transfers[0].transfer, state=end, ended_s=self.now_s)
        self.document = with_change(self.document, StoredStackTransfer(ended))
        self.named |= {problem.id: int(problem.advice.split("--at ")[1].split()[0]) for problem in self.problems()}

    def problems(self):
        return [*shrinkage_problems(self.document, SHOP, self.now_s)]

    def kept(self) -> list[int]:
        return sorted(map(int, backups_to_keep(self.document, self.now_s)))


SERIES = {
    "growing": (DAY_S, [100, 200, 400], [], [3]),
    "exactly half": (DAY_S, [100, 50], [], [1, 2]),
    "slowly smaller": (DAY_S, [100, 70, 49, 35, 25], [], [4, 5]),
    "emptied": (DAY_S, [500, 579, 3], [2], [2, 3]),
    "stays small": (DAY_S, [579, *[3] * 7], [1], [1, 8]),
    "a week later": (DAY_S, [579, *[3] * 8], [1], [9]),
    "wavering before the loss": (300, [100, 99, 97, 3], [3], [3, 4]),
    "emptied over several backups": (300, [100, 100, 75, 55, 40, 25], [2], [2, 4, 5, 6]),
    "shrinks twice": (HOUR_S, [1000, 400, 400, 3], [1, 3], [1, 3, 4]),
    "shrinks every day": (DAY_S, [10_000, 4000, 1600, 640, 256], [1], [1, 2, 3, 4, 5]),
    "purged every night": (DAY_S / 2, [100, 30, 200, 33, 90, 28, 100, 30], [1], [1, 3, 5, 7, 8]),
    "purged every night, then emptied": (DAY_S / 2, [100, 30, 100, 30, 100, 3], [1, 5], [1, 3, 5, 6]),
    "purged every ten minutes": (300, [100, 30] * 50, [1], [1, 3, 100]),
    "emptied again days later": (DAY_S, [100, 3, 100, 100, 100, 3], [1, 5], [1, 5, 6]),
}


@pytest.mark.parametrize(("every_s", "sizes", "named", "kept"), SERIES.values(), ids=SERIES)
def test_series_of_sizes(every_s: float, sizes: list[int], named: list[int], kept: list[int]) -> None:
    series = Series(every_s, *sizes)
    assert ([*series.named.values()], series.kept()) == (named, kept)


def test_a_nightly_purge_is_one_problem_in_a_month() -> None:
    series = Series(DAY_S / 2, *[100, 30] * 30)
    assert len(series.named) == 1
    assert len(series.kept()) == 8


def test_the_problem_ends_only_with_about_the_full_size() -> None:
    series = Series(300, 100, 3, 60)
    assert series.problems()
    series.back_up(95)
    assert (series.problems(), series.kept()) == ([], [1, 4])


def test_the_dump_of_a_failed_backup_counts() -> None:
    series = Series(DAY_S, 100)
    series.back_up(110, end=TransferState.FAILED)
    series.back_up(3, end=TransferState.FAILED)
    assert [*series.named.values()] == [2]


def test_the_dumps_of_two_recipes_do_not_compare() -> None:
    series = Series(DAY_S, 100)
    series.back_up(3, recipe="")
    assert not series.named


def test_the_restore_of_a_smaller_backup_is_no_loss() -> None:
    series = Series(DAY_S, 10, 100)
    series.restore(1, 10)
    series.back_up(10)
    assert not series.named


def test_the_first_dump_after_an_upgrade_has_a_measure() -> None:
    series = Series(DAY_S, 100)
    series.document = replace(series.document, dump_sizes=())
    series.back_up(3)
    assert [*series.named.values()] == [1]


def test_no_backup_of_a_lost_repository_is_advised() -> None:
    series = Series(300, 100, 3)
    series.document = replace(series.document, lost_with="1a2b")
    assert not series.problems()
    series.back_up(3)
    assert (series.problems(), series.kept()) == ([], [3])
