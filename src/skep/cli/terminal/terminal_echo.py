"""Turns the terminal's echo on again, after skep has killed an `ssh` that was asking for a passphrase.

ssh turns the echo off for its question, and on again when a signal interrupts its read. But it misses a signal that
arrives between the question and the read, and SIGKILL gives it no chance at all.
"""

import os
import termios
import tty
from collections.abc import Iterator
from contextlib import contextmanager, suppress


class TerminalEcho:
    """The echo flags that the controlling terminal had when this was created. Does nothing without a terminal."""

    def __init__(self) -> None:
        self._flags = 0
        with suppress(OSError, termios.error), _controlling_terminal() as terminal:
            self._flags = termios.tcgetattr(terminal)[tty.LFLAG] & (termios.ECHO | termios.ECHONL)

    def restore(self) -> None:
        """Set these flags again, and discard the typed part of a passphrase, which the shell would show."""
        with suppress(OSError, termios.error), _controlling_terminal() as terminal:
            modes = termios.tcgetattr(terminal)
            is_lost = modes[tty.LFLAG] & self._flags != self._flags
            # In the background, the terminal is another program's, and a change would suspend skep.
            is_foreground = os.tcgetpgrp(terminal) == os.getpgrp()
            if is_lost and is_foreground:
                modes[tty.LFLAG] |= self._flags
                termios.tcsetattr(terminal, termios.TCSAFLUSH, modes)


@contextmanager
def _controlling_terminal() -> Iterator[int]:
    descriptor = os.open("/dev/tty", os.O_RDWR)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
