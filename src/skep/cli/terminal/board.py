"""Shows progress on a terminal as rows that update in place.

The board is always the last thing on the screen. Any other output first settles it: its rows stay as they are, and
later progress begins below. So a redraw never erases a warning or a question. No mode of the terminal changes, and a
killed command leaves nothing to restore.
"""

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from contextvars import ContextVar
from io import TextIOBase
from typing import TextIO, cast

from skep.cli.terminal.output import cut, tell
from skep.cli.terminal.wrapping import fitted
from skep.installation.selection import with_site_commands

STATUS = ""
"""The subject of a row about the command as a whole. It lasts only until the next news."""

_USUAL_SIZE = os.terminal_size((80, 24))
"""For a terminal that reports no size, such as a serial line."""

_active: ContextVar["Board | None"] = ContextVar("board", default=None)


class Board:
    """A row for each subject, such as a host or a service. The texts must have no control characters.

    `transcript` has all output that stays on the screen, also that of the standard streams.
    """

    def __init__(self, screen: TextIO) -> None:
        self.transcript = ""
        self._screen = screen
        self._rows: dict[str, str] = {}
        self._by_age: list[str] = []
        self._drawn: Sequence[str] = ()

    @property
    def subjects(self) -> list[str]:
        return [*self._rows]

    def update(self, subject: str, text: str) -> None:
        """Change one row, or add it at the end."""
        self.show({**self._lasting(), subject: text})

    def show(self, rows: Mapping[str, str]) -> None:
        """Replace all rows."""
        rows = {subject: with_site_commands(text) for subject, text in rows.items()}
        changed = [subject for subject, text in rows.items() if self._rows.get(subject) != text]
        self._by_age = [subject for subject in self._by_age if subject in rows and subject not in changed] + changed
        self._rows = dict(rows)
        self._draw()

    def print_above(self, line: str) -> None:
        """Print a line that stays, while the rows go on updating."""
        self._draw([with_site_commands(line)])

    def settle(self) -> None:
        """Leave all rows on the screen at their full length, and empty the board."""
        lines = [*self._lasting().values()]
        self._rows = {}
        self._by_age = []
        self._draw(lines)

    def _lasting(self) -> dict[str, str]:
        return {subject: text for subject, text in self._rows.items() if subject != STATUS}

    def _draw(self, above: Sequence[str] = ()) -> None:
        lines = self._visible_rows() if self._rows else []
        if not above and lines == [*self._drawn]:
            return
        erase = f"\r\x1b[{len(self._drawn)}A\x1b[J" if self._drawn else ""
        self._drawn = ()  # after Ctrl-C in the write, a repeated row is better than an erased warning
        self._screen.write(erase + "".join(f"{line}\n" for line in (*fitted(above, self._screen), *lines)))
        self._screen.flush()
        self.transcript += "".join(f"{line}\n" for line in above)
        self._drawn = lines

    def _visible_rows(self) -> list[str]:
        """The rows within the screen's size, since the cursor cannot follow one that wraps or scrolls away.

        A short screen has the rows that have changed last.
        """
        size = os.get_terminal_size(self._screen.fileno())
        width = max((size.columns or _USUAL_SIZE.columns) - 1, 1)
        height = max((size.lines or _USUAL_SIZE.lines) - 1, 1)
        lines = [*self._rows.values()]
        if len(lines) > height:
            hidden = self._by_age[: len(lines) - height + 1]
            lines = [text for subject, text in self._rows.items() if subject not in hidden]
            lines.append(f"and {len(hidden)} more")
        return [cut(line, width) for line in lines]


class _SettlingStream(TextIOBase):
    """A standard stream that settles the board before each write."""

    def __init__(self, stream: TextIO, board: Board) -> None:
        self._stream = stream
        self._board = board

    def write(self, text: str) -> int:
        self._board.settle()
        self._board.transcript += text
        written = self._stream.write(text)
        self._stream.flush()
        return written

    def isatty(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._stream.fileno()


def active_board() -> Board | None:
    """The board of the surrounding `brief_progress`. None if the full progress is wanted."""
    return _active.get()


def tell_above(*lines: str) -> None:
    """Like `tell`, but the rows of an active board go on updating below the lines."""
    if board := active_board():
        for line in lines:
            board.print_above(line)
    else:
        tell(*lines)


def is_brief(*, verbose: bool) -> bool:
    """Whether progress goes on a board: the command is not `verbose`, and has a terminal that can redraw.

    Both streams must be the terminal: behind a pipe, a program such as `tee` would write between the rows.
    """
    return not verbose and sys.stdout.isatty() and sys.stderr.isatty() and os.environ.get("TERM") != "dumb"


@contextmanager
def brief_progress(*, verbose: bool) -> Iterator[None]:
    """Put the block's progress on a board, if it `is_brief`."""
    if not is_brief(verbose=verbose):
        yield
        return
    with drawing_board() as board:
        token = _active.set(board)
        try:
            yield
        finally:
            _active.reset(token)


@contextmanager
def drawing_board() -> Iterator[Board]:
    """A board on standard error, which must be a terminal. Other output on that terminal settles it."""
    board = Board(sys.stderr)
    output = cast("TextIO", _SettlingStream(sys.stdout, board)) if sys.stdout.isatty() else sys.stdout
    errors = cast("TextIO", _SettlingStream(sys.stderr, board))
    try:
        with redirect_stdout(output), redirect_stderr(errors):
            yield board
    finally:
        board.settle()
