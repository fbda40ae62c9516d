"""Styled lines, measured in terminal columns, and the formats of times and amounts."""

import math
import re
import time
from collections.abc import Iterable, Sequence
from functools import lru_cache
from itertools import zip_longest
from operator import itemgetter

from skep.cli.terminal.output import cut, display_width
from skep.installation.selection import with_site_commands

Span = tuple[str, str]
"""A style in prompt_toolkit's notation, and a text."""
Line = list[Span]

# Mid-tones of the 256-colour palette, which are readable on both light and dark backgrounds.
GREY = "#808080"
GREEN = "#5f875f"
RED = "#d75f5f"
BLUE = "#0087d7"
AMBER = "#af8700"
BOLD = "bold"
SELECTED = "bold reverse"

_text = itemgetter(1)
_width = lru_cache(maxsize=4096)(display_width)
_ASCII = str.maketrans("▪▫■□◧◌⊘✖✓▲◷‖●━─→←↑↓…×≥·", "#o#o+._Xv!~=*=-><^v~x> ")


def to_ascii(text: str) -> str:
    """Replace all characters outside ASCII, without changing the width."""
    text = text.translate(_ASCII)
    return text if text.isascii() else "".join(char if char.isascii() else "?" * display_width(char) for char in text)


def text_of(line: Line) -> str:
    """The line without styles."""
    return "".join(map(_text, line))


def width_of(line: Line) -> int:
    """The number of columns that the line takes."""
    return sum(map(_width, map(_text, line)))


def fit(line: Line, width: int) -> Line:
    """Pad the line to `width`, or truncate it with an ellipsis."""
    spare = width - width_of(line)
    if spare >= 0:
        return [*line, ("", " " * spare)] if spare else line
    if width <= 0:
        return []
    kept: Line = []
    for style, text in line:
        if _width(text) >= width:
            return kept + fit([(style, cut(f"{text} ", width))], width)
        kept.append((style, text))
        width -= _width(text)
    return kept


def spread(left: Line, right: Line, width: int) -> Line:
    """Align two parts with the two ends of a line. The left part is truncated first."""
    return fit([*fit(left, width - width_of(right) - 1), ("", " "), *right] if right else left, width)


def join(parts: Iterable[Line], separator: str) -> Line:
    """Join the parts that are not empty."""
    return [span for part in parts if part for span in ((GREY, separator), *part)][1:]


def flow(parts: Iterable[Line], width: int, separator: str = "   ") -> list[Line]:
    """Put as many whole parts on each line as fit."""
    lines: list[Line] = []
    for part in parts:
        if lines and width_of(lines[-1]) + len(separator) + width_of(part) <= width:
            lines[-1] += [("", separator), *part]
        else:
            lines.append(list(part))
    return lines


def wrap(line: Line, width: int) -> list[Line]:
    """Break the line between words, and inside words that are longer than a line. Suggested commands get -C."""
    line = [(style, with_site_commands(text)) for style, text in line]
    if width_of(line) <= width:
        return [line] if line else []
    lines: list[Line] = [[]]
    used = 0
    for style, text in line:
        for word in re.findall(r"\S+|\s+", text):
            for piece in [word] if _width(word) <= width else word:
                if used and used + _width(piece) > width:
                    lines.append([])
                    used = 0
                if used or len(lines) == 1 or not piece.isspace():
                    lines[-1].append((style, piece))
                    used += _width(piece)
    return [wrapped for wrapped in lines if wrapped]


def hang(label: Line, text: Line, width: int) -> list[Line]:
    """Wrap the text beside its label, or below it if there is little room."""
    indent = width_of(label)
    if width - indent < min(24, width_of(text)):
        return [*wrap(label, width), *([("", "  "), *line] for line in wrap(text, width - 2))]
    first, *rest = wrap(text, width - indent) or [[]]
    return [label + first, *([("", " " * indent), *line] for line in rest)]


def beside(columns: Sequence[tuple[Sequence[Line], int]], gap: int = 1) -> list[Line]:
    """Place blocks of lines side by side, each with its width."""
    space = ("", " " * gap)
    rows = []
    for row in zip_longest(*(lines for lines, _ in columns)):
        spans: Line = []
        for line, (_, width) in zip(row, columns, strict=True):
            spans += fit(line or [], width)
            spans.append(space)
        rows.append(spans[:-1])
    return rows


def elapsed(seconds: float) -> str:
    """Format as `96 s`, `12 min`, `3 h` or `9 d`."""
    for unit, size in (("d", 86400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * size:
            return f"{int(seconds // size)} {unit}"
    return f"{max(0, int(seconds))} s"


def countdown(at_s: float, now_s: float) -> str:
    """Format as `in 1:18`, or from an hour on as `at 14:05 CET`."""
    left_s = math.ceil(at_s - now_s)
    if left_s >= 3600:
        return time.strftime("at %H:%M %Z" if left_s < 86400 else "on %b %d at %H:%M %Z", time.localtime(at_s))
    return f"in {left_s // 60}:{left_s % 60:02}" if left_s > 0 else "now"


def counted(count: int, noun: str) -> str:
    """Format as `1 node` or `2 nodes`."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def amount(value: float) -> str:
    """Format with fewer decimals for larger values: `0.25`, `1.5`, `24`."""
    if value < 1:
        decimals = 2
    elif value < 10:
        decimals = 1
    else:
        decimals = 0
    return f"{round(value, decimals):g}"
