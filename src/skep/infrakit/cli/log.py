"""Output of `infrakit`: results on stdout, and log lines in logrus format on stderr (infrakit-compat.md 1.2)."""

import os
import sys
import time
from collections.abc import Callable

from skep.model.errors import SkepError

FATAL = 1
WARNING = 3
DEBUG = 5
LEVEL_MAX = 5
LEVEL_DEFAULT = 4
NAMES = {FATAL: "fatal", WARNING: "warning", DEBUG: "debug"}
COLOURS = {FATAL: 31, WARNING: 33, DEBUG: 37}

BARE = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-.")
"""Values made only of these characters need no quotes."""
ESCAPES = {
    '"': '\\"',
    "\\": "\\\\",
    "\a": "\\a",
    "\b": "\\b",
    "\f": "\\f",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\v": "\\v",
}
LAYOUT = frozenset("\u2028\u2029\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069")
"""Line separators, and characters that change the direction of text."""


class Log:
    """Writes messages up to `level`: 0 is silent, 5 is everything."""

    def __init__(self) -> None:
        self.level = LEVEL_DEFAULT

    def set_level(self, level: int) -> None:
        """Set the level from `--log`, clamped to the valid range."""
        self.level = max(0, min(level, LEVEL_MAX))

    def fatal(self, message: str) -> None:
        self._write(FATAL, message)

    def warning(self, message: str) -> None:
        self._write(WARNING, message)

    def debug(self, message: str) -> None:
        """Write a debug line. Never log RPC bodies: they may contain join tokens."""
        self._write(DEBUG, message)

    def _write(self, level: int, message: str) -> None:
        if level <= self.level:
            format_line = _for_terminals if sys.stderr.isatty() else _for_files
            sys.stderr.write(format_line(level, message))


def _for_files(level: int, message: str) -> str:
    return f"time={quoted(_now())} level={NAMES[level]} msg={quoted(message)} \n"


def _for_terminals(level: int, message: str) -> str:
    """The short format, without control characters from the message."""
    name = NAMES[level][:4].upper()
    if not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb":
        name = f"\x1b[{COLOURS[level]}m{name}\x1b[0m"
    shown = "".join(char if char.isprintable() or char == "\n" else " " for char in message)
    return f"{name}[0000] {shown:<44} \n"


def _now() -> str:
    """Local time in RFC 3339 format."""
    zone = time.strftime("%z")
    text = time.strftime("%Y-%m-%dT%H:%M:%S")
    return f"{text}Z" if zone in {"", "+0000"} else f"{text}{zone[:3]}:{zone[3:]}"


def quoted(text: str) -> str:
    """Quote a value as logrus does, with Go's %q."""
    if BARE.issuperset(text):
        return text
    return f'"{"".join(map(_character, text))}"'


def escaped(text: str) -> str:
    """A plugin's text with its control characters escaped, so that it cannot add rows or command a terminal."""
    if text.isprintable():
        return text
    return "".join(_character(char) if _is_control(char) else char for char in text)


def _is_control(char: str) -> bool:
    return char < " " or "\x7f" <= char <= "\x9f" or char in LAYOUT


def _character(char: str) -> str:
    """Escape one character as Go's %q does."""
    if char in ESCAPES or char.isprintable():
        return ESCAPES.get(char, char)
    number = ord(char)
    if number < 0x80:
        return f"\\x{number:02x}"
    return f"\\u{number:04x}" if number < 0x10000 else f"\\U{number:08x}"


# --- Errors and stdout


class FatalError(SkepError):
    """An error that is printed as a fatal log line. The command exits 1."""


def say(*lines: str) -> None:
    """Print lines. On a terminal, control characters other than tab and newline become spaces."""
    if sys.stdout.isatty():
        lines = tuple("".join(char if char.isprintable() or char in "\t\n" else " " for char in line) for line in lines)
    _printing(lambda: sys.stdout.writelines(f"{line}\n" for line in lines))


def flush() -> None:
    """Flush stdout. Raises FatalError if it is full or closed."""
    _printing(sys.stdout.flush)


def _printing(act: Callable[[], None]) -> None:
    """Run a write to stdout, and turn any failure but a broken pipe into FatalError."""
    try:
        act()
    except BrokenPipeError:
        raise
    except OSError as error:
        drop_output()
        raise FatalError(f"write /dev/stdout: {(error.strerror or str(error)).lower()}") from error


def drop_output() -> None:
    """Discard pending output, so that the interpreter's final flush cannot fail."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
