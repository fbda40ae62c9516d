"""Prints the plan and the progress of an install, and asks its question."""

import getpass
import os
import signal
import socket
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial

from skep.cli.errors import CommandError
from skep.cli.output import flush, plain, say, without_controls
from skep.cli.question import ask


class Terminal:
    """Implements Console. The plan goes to stdout, and the rest to stderr."""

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
        if self._shown.get(address) != text:
            self._shown[address] = text
            line = plain(f"{address}: {text}" if address else text)
            print(f"{time.monotonic() - self._began_s:5.1f}s {line}", file=sys.stderr, flush=True)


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


def lock_holder(command: str) -> str:
    """Names this command, user and computer to others who find a host locked."""
    try:
        user = getpass.getuser()
    except (KeyError, OSError):
        user = str(os.getuid())
    return f"`skep {command}` of {user}@{socket.gethostname()}"
