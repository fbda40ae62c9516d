"""Tables that are too wide for the terminal."""

import sys

import pytest

from skep.cli.terminal.narrow_tables import narrowed
from skep.cli.terminal.output import Table

TABLE = Table(
    ("NAME", "PORTS", "BUILD", "ERROR"),
    (("web", "", "4636287d6a04", "exited with code 1"), ("db", "", "0575e941ff11", "")),
)


@pytest.mark.parametrize(
    ("columns", "expected"),
    [
        (45, TABLE.lines()),
        (44, ["NAME  BUILD         ERROR", "web   4636287d6a04  exited with code 1", "db    0575e941ff11  -"]),
        (18, ["NAME  BUILD", "web   4636287d6a04", "  error: exited with code 1", "db    0575e941ff11"]),
        (
            17,
            ["NAME", "web", "  error: exited with code 1", "db", "No room for BUILD. To see all columns, add `| cat`."],
        ),
    ],
)
def test_table_gives_up_no_more_than_it_must(
    columns: int, expected: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", str(columns))
    monkeypatch.setattr(sys.stdout, "isatty", lambda: False)
    assert narrowed(TABLE, below=["ERROR"], spare=["BUILD"]) == TABLE.lines()
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert narrowed(TABLE, below=["ERROR"], spare=["BUILD"]) == expected
