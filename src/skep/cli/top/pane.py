"""A scrolling list with a selection. It draws only the visible rows, so its length does not matter."""

from collections.abc import Callable, Sequence
from functools import cache

from skep.cli.top.text import BOLD, GREY, Line, width_of

Row = Sequence[str]
"""The IDs of the items that stand side by side."""
Draw = Callable[[int, str], list[Line]]
"""Takes the number of a row and the ID to highlight, and returns the row's lines."""


class Pane:
    """Rows of items of one `kind`. The selection follows its item when rows are added, removed or reordered."""

    def __init__(self, kind: str) -> None:
        self.kind = kind
        self.rows: Sequence[Row] = ()
        self._draw: Draw = lambda row, selected: []
        self._height = 1
        self._above = 0
        self._below = 0
        self.rewind()

    def rewind(self) -> None:
        """Show the first rows, and keep showing them until the user moves."""
        self._row = 0
        self._column = 0
        self._top = 0
        self._offset = 0  # hidden lines of a selected row that is taller than the pane
        self._moved = False

    @property
    def selected(self) -> str:
        """The ID of the selected item, or "" in an empty pane."""
        if not self.rows:
            return ""
        row = self.rows[self._row]
        return row[min(self._column, len(row) - 1)]

    def fill(self, rows: Sequence[Row], draw: Draw) -> None:
        """Set the contents. If the selected item is gone, the item in its place is selected."""
        selected = self.selected
        before = self._row
        self.rows = rows
        self._draw = cache(draw)
        self._row = max(0, min(before, len(rows) - 1))
        if self.selected != selected:
            places = ((number, row.index(selected)) for number, row in enumerate(rows) if selected in row)
            self._row, self._column = next(places, (self._row, self._column))
        if self._top:
            self._top = max(0, self._top + self._row - before)

    def fill_text(self, lines: list[Line]) -> None:
        """Show a text that scrolls line by line."""
        self.fill([("",)] if lines else [], lambda row, selected: lines)

    def _size(self, row: int) -> int:
        return len(self._draw(row, ""))

    def height(self, limit: int) -> int:
        """The number of lines of all rows, up to `limit`."""
        total = 0
        for row in range(len(self.rows)):
            total += self._size(row)
            if total >= limit:
                return max(0, limit)
        return total

    def step(self, direction: int) -> bool:
        """Move down (1) or up (-1). Returns False at the end."""
        self._moved = True
        if self.rows and 0 <= self._offset + direction <= self._size(self._row) - self._height:
            self._offset += direction
        elif 0 <= self._row + direction < len(self.rows):
            self._row = self._row + direction
            self._offset = 0
        else:
            return False
        return True

    def page(self, direction: int) -> bool:
        """Move by the pane's height. Returns False at the end."""
        start = self._row
        lines = 0
        while lines < max(1, self._height - 1) and self.step(direction):
            size = self._size(self._row)
            lines += size if size <= self._height else 1
        self._top = max(0, self._top + self._row - start)
        return lines > 0

    def end(self) -> None:
        if self.rows:
            self._row = len(self.rows) - 1
            self._moved = True
            self._offset = max(0, self._size(self._row) - self._height)

    def sideways(self, direction: int) -> bool:
        """Move right (1) or left (-1). Moving right continues in the next row. Returns False at the end."""
        length = len(self.rows[self._row]) if self.rows else 0
        column = min(self._column, length - 1) + direction
        if column == length and self._row + 1 < len(self.rows):
            self._row = self._row + 1
            self._offset = 0
            column = 0
        elif not 0 <= column < length:
            return False
        self._column = column
        self._moved = True
        return True

    def lines(self, height: int, focused: bool) -> list[Line]:
        """Up to `height` lines that include the selected row."""
        self._height = max(1, height)
        self._above = 0
        self._below = 0
        if not self.rows:
            return []
        self._scroll()
        lines: list[Line] = []
        row = self._top
        end = self._offset + self._height
        while row < len(self.rows) and len(lines) < end:
            lines += self._draw(row, self.selected if focused and row == self._row else "")
            row += 1
        if len(self.rows) == 1:
            self._above = self._offset
            self._below = max(0, len(lines) - end)
        else:
            # A row that is cut off counts as hidden.
            first_whole = self._top + 1 if self._offset > 0 else self._top
            first_below = row - 1 if len(lines) > end else row
            self._above = sum(map(len, self.rows[:first_whole]))
            self._below = sum(map(len, self.rows[first_below:]))
        return lines[self._offset : end]

    def _scroll(self) -> None:
        """Scroll just enough to show the selected row, and to leave no free lines below the last row."""
        self._top = max(min(self._top, self._row), self._first_visible(self._row))
        if not self._moved and self._top:
            self.rewind()
        if self._top and len(self.rows) - self._top < self._height:
            self._top = min(self._top, self._first_visible(len(self.rows) - 1))
        self._offset = max(0, min(self._offset, self._size(self._row) - self._height))

    def _first_visible(self, last: int) -> int:
        """The first row that fits into the pane if `last` is at its bottom."""
        row = last
        used = self._size(last)
        while row:
            used += self._size(row - 1)
            if used > self._height:
                break
            row -= 1
        return row

    def rule(self, width: int) -> Line:
        """The line below the pane. It counts the items that the last call of `lines` could not show in full."""
        hidden = " ".join(f"{arrow} {count}" for arrow, count in (("↑", self._above), ("↓", self._below)) if count)
        note = [(GREY, "─"), (BOLD, f" {hidden} more ")] if hidden else []
        return [*note, (GREY, "─" * (width - width_of(note)))]
