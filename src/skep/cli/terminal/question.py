"""Asks the user whether a plan may be carried out."""

import sys

from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import flush


def can_ask(form: str) -> bool:
    """Whether a user sees the plan and the question, and can answer."""
    return form == "table" and all(stream and stream.isatty() for stream in (sys.stdin, sys.stdout, sys.stderr))


def ask(otherwise: str = "nothing was changed") -> None:
    """Ask whether to go ahead. Raises CommandError with the text `otherwise` unless the user agrees."""
    flush()
    print("Go ahead? [y/N] ", end="", file=sys.stderr, flush=True)
    if sys.stdin.buffer.readline().strip().lower() not in (b"y", b"yes"):
        raise CommandError(otherwise)
