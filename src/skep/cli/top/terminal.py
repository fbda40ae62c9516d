"""Keys, signals and drawing on a terminal.

prompt_toolkit decodes keys and writes escape sequences. Its own renderer compares cells, which is too slow for large
windows, so this module compares lines.
"""

# Only a terminal needs prompt_toolkit.
# ruff: noqa: PLC0415
import locale
import os
import select
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache

from skep.cli.terminal.output import is_colourful, is_utf8
from skep.cli.top.text import Line, to_ascii

ESCAPE_S = 0.015
"""If nothing follows an escape character within this time, it is the Esc key."""
UPDATE_S = 0.1
"""The shortest time between two frames that no key caused."""
PASTE = "<bracketed-paste>"
"""Pasted text arrives as one key with this prefix."""
KEY_NAMES = {"c-m": "enter", "c-j": "enter", "c-i": "tab", "c-h": "backspace"}
SIGNAL_KEYS: dict[int, str] = {signal.SIGTSTP: "c-z", signal.SIGWINCH: "c-l", signal.SIGCONT: "c-l"}
SAVE_TITLE = "\x1b[22;0t"
RESTORE_TITLE = "\x1b[23;0t"
# Terminals that support synchronized output show all between these two at once.
BEGIN_FRAME = "\x1b[?2026h"
END_FRAME = "\x1b[?2026l"


def supports_unicode() -> bool:
    """Python writes UTF-8 even with LC_ALL=C, so the locale counts too."""
    return is_utf8() and locale.getencoding().lower() in {"utf-8", "utf8"}


class Printer:
    """Writes styled lines to the terminal on stdout."""

    def __init__(self) -> None:
        from prompt_toolkit.output import ColorDepth
        from prompt_toolkit.output.vt100 import Vt100_Output
        from prompt_toolkit.styles import Style

        self.output = Vt100_Output.from_pty(sys.stdout, term=os.environ.get("TERM"))
        self._depth = self.output.get_default_color_depth() if is_colourful() else ColorDepth.MONOCHROME
        self._attributes = cache(Style([]).get_attrs_for_style_str)
        self._unicode = supports_unicode()

    def write(self, line: Line) -> None:
        current = ""
        for style, text in line:
            is_blank = text.isspace() and "reverse" not in style + current
            if style != current and not is_blank:
                self.output.set_attributes(self._attributes(style), self._depth)
                current = style
            self.output.write(text if self._unicode else to_ascii(text))
        self.output.reset_attributes()

    def print(self, *lines: Line) -> None:
        for line in lines:
            self.write(line)
            self.output.write("\n")
        self.output.flush()


class Terminal(Printer):
    """The interactive terminal. `full_screen` and `raw_keys` restore it however their block ends."""

    def __init__(self) -> None:
        from prompt_toolkit.input.vt100 import Vt100Input

        super().__init__()
        self._input = Vt100Input(sys.stdin)
        self._wake_read, self._wake_write = os.pipe()
        os.set_blocking(self._wake_write, False)
        self._signal_keys: list[str] = []
        self._may_hold_escape = False
        self._drawn: list[Line] = []
        self._title = ""
        signal.set_wakeup_fd(self._wake_write, warn_on_full_buffer=False)
        for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
            signal.signal(number, lambda number, _: sys.exit(128 + number))

    def wake(self) -> None:
        """Make `read_keys` return. Any thread may call this."""
        with suppress(BlockingIOError):
            os.write(self._wake_write, b"\0")

    def _on_signal(self, number: int, frame: object) -> None:
        self._signal_keys.append(SIGNAL_KEYS[number])

    def size(self) -> tuple[int, int]:
        size = self.output.get_size()
        return size.columns, size.rows

    @contextmanager
    def raw_keys(self) -> Iterator[None]:
        """Read single keys without echo. Signals to suspend and to redraw arrive as Ctrl-Z and Ctrl-L."""
        with ExitStack() as stack:
            for number in SIGNAL_KEYS:
                previous = signal.signal(number, self._on_signal)
                stack.callback(signal.signal, number, previous)
            stack.enter_context(self._input.raw_mode())
            yield

    @contextmanager
    def full_screen(self) -> Iterator[None]:
        output = self.output
        self._drawn = []
        self._title = ""
        with self.raw_keys():
            try:
                output.write_raw(SAVE_TITLE)
                output.enter_alternate_screen()
                output.hide_cursor()
                output.disable_autowrap()
                output.enable_bracketed_paste()
                yield
            finally:
                output.write_raw(END_FRAME)
                output.reset_attributes()
                output.disable_bracketed_paste()
                output.enable_autowrap()
                output.show_cursor()
                output.quit_alternate_screen()
                output.clear_title()
                output.write_raw(RESTORE_TITLE)
                with suppress(OSError):  # the terminal may be gone
                    output.flush()

    def read_keys(self, timeout_s: float | None) -> list[str]:
        """Wait for keys, a call of `wake` or the timeout. Only keys end the wait before UPDATE_S has passed."""
        start_s = time.monotonic()
        keys: list[str] = []
        while time.monotonic() < start_s + UPDATE_S:
            if keys := self._read(ESCAPE_S):
                return keys
        if not self._may_hold_escape:
            left_s = None if timeout_s is None else max(0.0, start_s + timeout_s - time.monotonic())
            if self._wake_read in select.select([self._input.fileno(), self._wake_read], [], [], left_s)[0]:
                os.read(self._wake_read, 1 << 16)
            keys = self._read(0)
        while not keys and self._may_hold_escape:
            keys = self._read(ESCAPE_S)
        return keys

    def _read(self, timeout_s: float) -> list[str]:
        """The keys and signals that arrive within the timeout.

        The parser holds back an escape character until more input or a flush decides its meaning.
        """
        keyboard = self._input.fileno()
        ready, _, _ = select.select([keyboard], [], [], timeout_s)
        self._may_hold_escape = bool(ready)
        presses = self._input.read_keys() if ready else self._input.flush_keys()
        if self._input.closed or not os.isatty(keyboard):
            sys.exit(128 + signal.SIGHUP)
        keys = self._signal_keys
        self._signal_keys = []
        for press in presses:
            name = getattr(press.key, "value", press.key)
            keys.append(PASTE + press.data if name == PASTE else KEY_NAMES.get(name, name))
        if "c-l" in keys:
            self._drawn = []
        return keys

    def draw(self, lines: list[Line], title: str) -> None:
        """Overwrite the lines that have changed. Nothing is erased first, so nothing flickers."""
        if title != self._title:
            self.output.set_title(title)
        if lines != self._drawn:
            self.output.write_raw(BEGIN_FRAME)
            for row, line in enumerate(lines):
                if [line] != self._drawn[row : row + 1]:
                    self.output.cursor_goto(row + 1, 1)
                    self.write(line)
            self.output.write_raw(END_FRAME)
        self._drawn = lines
        self._title = title
        self.output.flush()
