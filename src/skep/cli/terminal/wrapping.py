"""Breaks messages between words, where a terminal would break them inside one.

A command that users copy is never broken: pasted with a line break, its first half would run by itself.
"""

import re
from collections.abc import Iterable, Iterator
from shutil import get_terminal_size
from typing import TextIO
from unicodedata import combining, east_asian_width

INDENT = "  "
"""The indentation of details, and of the rest of a broken line."""

_WORD = re.compile(r" *(?:(?<=\brun: )[^`].*|(?<=\buse )skep [^`;]+;?|(?:`[^`]*`|(?<=-\d\d) (?=\d\d:\d\d)|[^ ])+)")
"""A word with the spaces before it. A command is one word if it is in backticks, or follows `run:` or `use`.

So is a day with its time, which users copy into `--at`.
"""

_TO_COPY = re.compile(r" +(?:skep|sudo|docker|ssh|git|-) ")
"""The start of a line that is a command, or an item for a YAML file."""

_COLOUR = re.compile(r"\x1b\[[0-9;]*m")


def fitted(lines: Iterable[str], stream: TextIO) -> list[str]:
    """The lines at the terminal's width. If the stream is a pipe or a file, they stay as they are."""
    if not stream.isatty():
        return [*lines]
    width = get_terminal_size().columns
    return [part for text in lines for line in text.split("\n") for part in broken(line, width)]


def broken(line: str, width: int) -> Iterator[str]:
    """The parts of one line, with a hanging indent. A word that is wider than `width` gets a part of its own."""
    if _shown_width(line) <= width or _TO_COPY.match(line):
        yield line
        return
    indent = line.removesuffix(line.lstrip()) + INDENT
    part = ""
    for word in _WORD.findall(line):
        if part and _shown_width(part + word) > width:
            yield part
            part = indent + word.lstrip()
        else:
            part += word
    yield part


def display_width(text: str) -> int:
    """Display width in terminal columns."""
    if text.isascii():
        return len(text)
    return sum(2 if east_asian_width(char) in "WF" else 1 for char in text if not combining(char))


def _shown_width(text: str) -> int:
    return display_width(_COLOUR.sub("", text))
