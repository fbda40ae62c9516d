"""The cause and the remedy of a freeze that would take too long."""

import pytest

from skep.model.volume_backups.freezes import LongFreeze
from skep.planner.volume_backups.long_freezes import cause_text, remedy_text

MIB = 2**20


@pytest.mark.parametrize(
    ("size", "files", "copied", "cause", "remedy"),
    [
        (957 * MIB, 20_000, 960 * MIB, "to copy the busy file a.db (957MiB) of volume data", "Give a database"),
        (
            16 * MIB,
            900,
            960 * MIB,
            "to copy 960MiB of volume data, such as the busy file a.db (16MiB)",
            "Give a database",
        ),
        (MIB, 500_000, 5 * MIB, "for the 500,000 files of volume data", "Give volume data `while: running`"),
    ],
)
def test_the_largest_cost_is_named(size: int, files: int, copied: int, cause: str, remedy: str) -> None:
    freeze = LongFreeze(10.2, "data", "a.db", size, files, copied)
    assert cause_text(freeze) == f"a freeze would take about 11s, {cause}"
    assert remedy_text(freeze).startswith(remedy)


@pytest.mark.parametrize(
    ("freeze", "cause"),
    [
        (LongFreeze(3, "data", "a", 4096, 900, 4096, folder_count=25_000, copied_count=1), "for the 25,000 folders"),
        (LongFreeze(3, "data", "a", 4096, 12_000, 47 * MIB, copied_count=12_000), "to copy 12,000 files"),
        (LongFreeze(3, "data", "", 0, 3, 300 * MIB, copied_count=3), "to copy 300MiB"),
    ],
)
def test_no_file_is_blamed_for_the_cost_of_others(freeze: LongFreeze, cause: str) -> None:
    assert cause_text(freeze) == f"a freeze would take about 3s, {cause} of volume data"
