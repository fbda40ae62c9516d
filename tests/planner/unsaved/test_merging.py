"""The entries that a volume gets from several containers, and those that it is known to lack."""

import pytest

from skep.model.unsaved import SQLITE_HEADER
from skep.planner.unsaved.merging import EntryKind, Merge, MergeEntry, kind_of_file


def merged(*parts: str) -> tuple[str, str]:
    """The names that the last part adds, and those that it leaves out.

    `a/` is a folder, `a*` a file with SQLite's header, and `a=` a file that is the same in all parts.
    """
    merge = Merge()
    for number, part in enumerate(parts):
        names = [word.rstrip("/*=") for word in part.split()]
        for name, word in zip(names, part.split(), strict=True):
            start = SQLITE_HEADER if word.endswith("*") else b"text"
            kind = EntryKind.FOLDER if word.endswith("/") else kind_of_file(name, start)
            merge.add(name, MergeEntry(kind, b"" if word.endswith("=") else bytes(number + 1)))
        added = [*filter(merge.has_taken, names)]
        left_out = merge.end_part()
    return " ".join(added), " ".join(left_out)


@pytest.mark.parametrize(
    ("first", "second", "added", "left_out"),
    [
        ("a b=", "a b= c", "c", "a"),
        ("d/ d/a", "d/ d/a d/b", "d/b", "d/a"),
        ("d", "d/ d/a d/e/ d/e/b dd", "dd", "d/a d/e/b"),
        ("d/ d/a", "d", "", "d"),
        ("wine", "wine-journal wine-shm wine-wal", "wine-journal wine-shm wine-wal", ""),
        ("wine-journal", "wine", "wine", ""),
        ("wine/", "wine-journal", "wine-journal", ""),
        ("rows*", "rows* rows-journal rows-shm rows-wal", "", "rows rows-journal rows-shm rows-wal"),
        ("rows*", "rows-wal/ rows-wal/a", "", "rows-wal/a"),
        ("encrypted.db", "encrypted.db-wal", "", "encrypted.db-wal"),
        ("rows-wal", "rows* rows-shm", "", "rows rows-shm"),
        ("a", "rows* rows-wal", "rows rows-wal", ""),
    ],
)
def test_a_later_part_adds_what_is_missing_and_harmless(first: str, second: str, added: str, left_out: str) -> None:
    assert merged(first, second) == (added, left_out)


def test_a_third_part_meets_the_entries_of_both_others() -> None:
    assert merged("d", "d/ d/a rows*", "d/ d/b rows-wal c") == ("c", "d/b rows-wal")
