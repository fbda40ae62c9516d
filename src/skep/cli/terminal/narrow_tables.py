"""Fits a table with many columns into a terminal, so that no row wraps. A pipe gets the whole table."""

import sys
from collections.abc import Collection, Iterator, Sequence
from shutil import get_terminal_size

from skep.cli.terminal.output import INDENT, Table, display_width, is_colourful, plain

_UNLABELLED = frozenset({"CHANGE", "DETAIL"})
"""The columns whose texts need no label below their row."""


def narrowed(table: Table, *, below: Sequence[str] = (), spare: Sequence[str] = ()) -> list[str]:
    """The lines of a table for stdout.

    A table that is too wide first loses its empty columns. Then the columns of `below` move under their rows, and
    then those of `spare` are hidden, each in this order, until the rest fits. A last line names the hidden ones.
    """
    if not sys.stdout.isatty():
        return table.lines()
    if not _fits(table):
        table = table.without_empty(*table.columns)
    removed: list[str] = []
    for name in (*below, *spare):
        if name in table.columns and not _fits(_without(table, removed)):
            removed.append(name)
    moved = [name for name in removed if name in below]
    hidden = [name for name in removed if name in spare]
    header, *rows = _without(table, removed).lines(colour=is_colourful())
    lines = [header]
    for line, cells in zip(rows, table.rows, strict=True):
        lines += [line, *_details(table.columns, cells, moved)]
    if hidden:
        lines.append(f"No room for {', '.join(hidden)}. To see all columns, add `| cat`.")
    return lines


def _fits(table: Table) -> bool:
    return max(map(display_width, table.lines())) <= get_terminal_size().columns


def _without(table: Table, names: Collection[str]) -> Table:
    kept = [index for index, name in enumerate(table.columns) if name not in names]
    columns, *rows = (tuple(row[index] for index in kept) for row in (table.columns, *table.rows))
    return Table(columns, tuple(rows))


def _details(columns: Sequence[str], cells: Sequence[str], moved: Collection[str]) -> Iterator[str]:
    """A line for each of a row's `moved` cells that has a text."""
    for name, cell in zip(columns, cells, strict=True):
        if name in moved and cell:
            label = "" if name in _UNLABELLED else f"{name.lower()}: "
            yield INDENT + label + plain(cell)
