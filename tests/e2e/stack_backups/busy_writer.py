"""Writes folders without a pause, in the ways that tear a plain copy. `check` judges a copy of such a folder.

Run as a program in a container, with the folders as its arguments. Each round writes its number in every way.
"""

import itertools
import mmap
import os
import sqlite3
import sys
import time
from contextlib import closing
from pathlib import Path

MODES = ("wal", "delete")
ROWS, PAGES, TOKENS = 200, 500, 20


def open_database(folder: Path, mode: str) -> sqlite3.Connection:
    database = sqlite3.connect(folder / f"{mode}.db")
    database.executescript(f"""
        pragma journal_mode={mode}; pragma synchronous=off; pragma cache_size=5;
        create table if not exists rows (id integer primary key, round, filler);
        create index if not exists by_filler on rows (filler)""")
    return database


def write_rounds(folder: Path):
    """Yields after each round."""
    databases = [open_database(folder, mode) for mode in MODES]
    descriptor = os.open(folder / "mapped", os.O_RDWR | os.O_CREAT)
    os.ftruncate(descriptor, PAGES * mmap.PAGESIZE)
    words = memoryview(mmap.mmap(descriptor, 0)).cast("q")
    if not (folder / "0").exists():
        (folder / "0").mkdir()
        (folder / "1").mkdir()
        for token in range(TOKENS):
            (folder / "0" / f"token-{token}").write_text(str(token))
    for round in itertools.count(words[0] + 1):
        for database in databases:
            with database:
                rows = ((id, round) for id in range(ROWS))
                database.executemany("replace into rows values (?, ?, randomblob(500))", rows)
        for page in range(PAGES):
            words[page * mmap.PAGESIZE // 8] = round
        for token in [*folder.glob("[01]/token-*")]:
            token.rename(folder / str(round % 2) / token.name)
        (folder / "round.new").write_text(str(round))
        (folder / "round.new").replace(folder / "round")
        yield


def check(folder: Path) -> int:
    """Assert that the folder is as after a crash of its writer. Returns its last complete round."""
    rounds = []
    for mode in MODES:
        with closing(sqlite3.connect(folder / f"{mode}.db")) as database:
            assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
            [(round, count)] = database.execute("select round, count(*) from rows group by round")
        assert count == ROWS
        rounds.append(round)
    rounds += memoryview((folder / "mapped").read_bytes()).cast("q")[:: mmap.PAGESIZE // 8]
    rounds.append(int((folder / "round").read_text()))
    assert rounds == sorted(rounds, reverse=True), "a later write is there without an earlier one"
    assert rounds[0] - rounds[-1] <= 1, "the files are of different times"
    assert sorted(int(token.read_text()) for token in folder.glob("[01]/token-*")) == [*range(TOKENS)]
    return rounds[-1]


if __name__ == "__main__":
    os.nice(10)
    for _ in zip(*(write_rounds(Path(folder)) for folder in sys.argv[1:]), strict=True):
        time.sleep(0.001)
