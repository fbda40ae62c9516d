"""Prints the plan and the progress of an install, and asks its question."""

import asyncio
import os
import signal
import sys
import tempfile
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from skep.cli.connection.polling import POLL_S
from skep.cli.terminal.board import active_board
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import flush, plain, say, tell, without_controls
from skep.cli.terminal.question import ask
from skep.installation.checkout import account_name, person_at
from skep.model.errors import SkepError

_TAIL_BYTES = 4096
"""The part of a build's log that is searched for its last line."""


class Terminal:
    """Implements Console. The plan goes to stdout, and the rest to stderr.

    Inside `brief_progress`, each host has one row of the board. Otherwise each change has a line.
    """

    def __init__(self, *, is_confirmed: bool) -> None:
        self._is_confirmed = is_confirmed
        self._began_s = time.monotonic()
        self._shown: dict[str, str] = {}

    def show(self, sections: Mapping[str, Sequence[str]], notes: Sequence[str]) -> None:
        for heading, lines in sections.items():
            if lines:
                say(f"{heading}:", *(f"  {without_controls(line)}" for line in lines))
        say(*map(plain, notes))
        flush()

    def confirm(self, otherwise: str = "nothing was changed") -> None:
        if self._is_confirmed:
            return
        if sys.stdin is None or not sys.stdin.isatty():
            raise CommandError(f"{otherwise}: there is no terminal to ask on. To go ahead, add --yes")
        ask(otherwise)
        self._began_s = time.monotonic()

    def progress(self, address: str, text: str) -> None:
        if board := active_board():
            board.update(address, self._line(address, text))
        else:
            self.note(address, text)

    def note(self, address: str, text: str) -> None:
        if self._shown.get(address) == text:
            return
        self._shown[address] = text
        if board := active_board():
            board.print_above(self._line(address, text))
        else:
            tell(self._line(address, text))

    def end_progress(self, done: Collection[str]) -> None:
        if board := active_board():
            board.show({address: self._line(address, "done") for address in done if address in board.subjects})
            board.settle()

    @contextmanager
    def build_log(self, address: str, text: str) -> Iterator[int | None]:
        self.progress(address, text)
        if not active_board():
            yield None
            return
        with tempfile.TemporaryFile() as log:
            follower = asyncio.create_task(self._follow(log.fileno(), address, text))
            try:
                yield log.fileno()
            except SkepError:
                self.progress(address, text)
                log.seek(0)
                sys.stderr.writelines(f"{_log_text(line)}\n" for line in log)
                raise
            finally:
                follower.cancel()
        self.end_progress(())

    async def _follow(self, log: int, address: str, text: str) -> None:
        """Keep the log's last line in the host's row, until cancelled."""
        while True:
            await asyncio.sleep(POLL_S)
            tail = os.pread(log, _TAIL_BYTES, max(os.fstat(log).st_size - _TAIL_BYTES, 0))
            if lines := tail.strip().splitlines():
                self.progress(address, f"{text}: {_log_text(lines[-1])}")

    def _line(self, address: str, text: str) -> str:
        line = plain(f"{address}: {text}" if address else text)
        return f"{time.monotonic() - self._began_s:5.1f}s {line}"


def _log_text(line: bytes) -> str:
    return without_controls(line.decode(errors="replace").rstrip())


@contextmanager
def interruptible() -> Iterator[None]:
    """Let Ctrl-C interrupt the block at once, also inside `asyncio.run`.

    asyncio replaces Python's own handler with one that would let the question and the API's waits run on.
    """
    # asyncio leaves any other handler in place, and `partial` makes this one count as another.
    before = signal.signal(signal.SIGINT, partial(signal.default_int_handler))
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)


def lock_holder(command: str, folder: Path) -> str:
    """Names this command, person and account to others who find a host locked.

    It avoids the form `skep deploy`, to which a reader's output would add the reader's own `-C`.
    """
    if person := person_at(folder):
        return f"the command `{command}` of {person} ({account_name()})"
    return f"the command `{command}` of {account_name()}"
