"""Reads a secret value from standard input, or from a prompt without echo."""

import os
import select
import sys
import termios
import tty
from contextlib import suppress

from skep.cli.terminal.errors import CommandError
from skep.installation.secrets import VALUE_BYTES_MAX
from skep.model.user_text import decode

PROMPT_BYTES_MAX = 1023
"""The length at which a terminal may silently cut a line: this on macOS, and 4095 bytes on Linux."""

PASTE_S = 0.1
"""Input that follows a line this quickly was pasted with it."""


def read_value(name: str, *, command: str, raw: bool = False, is_text: bool = False) -> bytes:
    """The value of `name`, for `command`. Unless `raw`, a single line loses its end. Raises CommandError.

    A value that `is_text` becomes UTF-8.
    """
    if sys.stdin is None:
        raise CommandError("standard input is closed")
    try:
        value = _prompted(name, command) if sys.stdin.isatty() else sys.stdin.buffer.read(VALUE_BYTES_MAX + 1)
    except (OSError, termios.error) as error:
        raise CommandError("cannot read the value; nothing was changed") from error
    if len(value) > VALUE_BYTES_MAX:
        raise CommandError(f"a secret may have at most {VALUE_BYTES_MAX} bytes, as in a Swarm")
    if is_text:
        with suppress(UnicodeDecodeError):  # the caller refuses such bytes
            value = decode(value).encode()
    if not raw:
        value = _without_line_end(value)
    if not value:  # usually from a failed command before the pipe
        raise CommandError("the value is empty; nothing was changed")
    return value


def read_words(subject: str, *names: str) -> list[str]:
    """One word for each name: from a prompt each, or from a line each of standard input. Raises CommandError.

    `subject` names all of them in an error.
    """
    if sys.stdin is None:
        raise CommandError("standard input is closed")
    try:
        if sys.stdin.isatty():
            lines = [decode(_hidden_input(f"{name}: ")) for name in names]
        else:
            lines = decode(sys.stdin.buffer.read(VALUE_BYTES_MAX)).strip().splitlines()
    except (OSError, termios.error, UnicodeDecodeError) as error:
        raise CommandError("cannot read the values; nothing was changed") from error
    words = [line.strip() for line in lines]
    if len(words) != len(names) or not all(map(_is_word, words)):
        way = "as one word at each prompt" if sys.stdin.isatty() else "on standard input, each alone on its line"
        raise CommandError(f"nothing was changed. Give {subject} {way}: {', '.join(names)}")
    return words


def read_optional(prompt: str) -> str:
    """One line from the terminal, which may be empty. Raises CommandError."""
    try:
        return decode(_hidden_input(prompt)).strip()
    except (OSError, termios.error, UnicodeDecodeError) as error:
        raise CommandError("cannot read the value; nothing was changed") from error


def _is_word(text: str) -> bool:
    return 0 < len(text) < PROMPT_BYTES_MAX and text.isprintable() and " " not in text


def _prompted(name: str, command: str) -> bytes:
    value = _hidden_input(f"Value of {name}: ")
    if value != _hidden_input("Repeat it: "):
        raise CommandError("the values differ; nothing was changed")
    if len(value) >= PROMPT_BYTES_MAX or b"\n" in value:
        raise CommandError(f"the prompt takes one short line: run `{command} < FILE`")
    return value


def _hidden_input(prompt: str) -> bytes:
    """Read a line without echo, and the rest of a paste.

    getpass would drop that rest, and the secret would be its first line.
    """
    terminal = sys.stdin.fileno()
    usual = termios.tcgetattr(terminal)
    hidden = termios.tcgetattr(terminal)
    hidden[tty.LFLAG] &= ~termios.ECHO
    try:
        termios.tcsetattr(terminal, termios.TCSAFLUSH, hidden)
        print(prompt, end="", file=sys.stderr, flush=True)
        value = os.read(terminal, VALUE_BYTES_MAX)
        tty.setcbreak(terminal, termios.TCSANOW)  # a paste's last line may have no end
        while select.select([terminal], [], [], PASTE_S)[0] and (rest := os.read(terminal, VALUE_BYTES_MAX)):
            value += rest
    finally:
        termios.tcsetattr(terminal, termios.TCSAFLUSH, usual)
        sys.stderr.write("\n")
    return value.rstrip(b"\r\n")


def _without_line_end(value: bytes) -> bytes:
    """Remove the line end of a single line of text. Any other value stays as it is.

    Files such as SSH keys need their last line end, and a binary key may end with that byte by chance.
    """
    line = value.removesuffix(b"\r\n" if value.endswith(b"\r\n") else b"\n")
    is_text = "".join(line.decode(errors="surrogateescape").split()).isprintable()
    return line if is_text and b"\n" not in line else value
