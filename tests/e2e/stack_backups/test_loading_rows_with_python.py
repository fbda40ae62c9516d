"""The manual's block that returns rows to SQLite, in its form for an image with Python, and from a newer laptop."""

import os
import sqlite3
import subprocess
from contextlib import closing

import pytest

from tests.e2e.guides import LOAD, commands
from tests.engines import conda

WITH_SQLITE3, PYTHON_LINE = commands("Deleted rows in SQLite", LOAD)
[SQLITE3_LINE] = (line for line in WITH_SQLITE3.splitlines() if "web -- sqlite3" in line)
WITH_PYTHON = WITH_SQLITE3.replace(SQLITE3_LINE, PYTHON_LINE.strip())
ROWS = [(41, "old"), (42, "it's $HOME\r\n\t\x1b[0m\\u0041"), (43, "new"), (44, b"\0\xff"), (45, 0.1 + 0.2)]


@pytest.mark.parametrize(
    ("block", "is_laptop_newer"),
    [(WITH_PYTHON, False), pytest.param(WITH_SQLITE3, True, marks=pytest.mark.slow)],
    ids=["python", "newer-laptop"],
)
def test_all_rows_return_exactly_or_none(tmp_path, block, is_laptop_newer):
    laptop = tmp_path / "folder"
    laptop.mkdir()
    (tmp_path / "data").mkdir()
    own_path = os.environ["PATH"]
    laptop_path = f"{conda.package(conda.SQLITE)}/bin:{own_path}" if is_laptop_newer else own_path

    def with_rows(name, *rows):
        with closing(sqlite3.connect(tmp_path / name, isolation_level=None)) as database:
            database.execute("CREATE TABLE IF NOT EXISTS orders (id INTEGER PRIMARY KEY, note)")
            database.executemany("INSERT INTO orders VALUES (?, ?)", rows)
            return database.execute("SELECT * FROM orders").fetchall()

    def paste(condition):
        script = block.replace("/data/", f"{tmp_path}/data/").replace("id = 42", condition)
        script = script.replace("skep exec shop web --", 'env PATH="$IN_CONTAINER"')
        env = {"PATH": laptop_path, "IN_CONTAINER": own_path}
        return subprocess.run(["sh", "-c", script], cwd=laptop, env=env, capture_output=True, check=False).returncode

    with_rows("app.db", *ROWS)
    with_rows("data/app.db", ROWS[2])
    assert paste("id <= 43") != 0
    assert paste("id = 7") != 0
    assert with_rows("data/app.db") == [ROWS[2]]
    assert paste("id IN (42, 44, 45)") == 0
    assert with_rows("data/app.db") == ROWS[1:]
    assert [path.name for path in (tmp_path / "data").iterdir()] == ["app.db"]
