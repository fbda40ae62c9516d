"""Undoes the quoting that engines, plugins and shells apply to a value, and remembers where each character was."""

import html
import json
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from urllib.parse import unquote

READINGS_MAX = 64
"""The most ways to read a text. Each layer of quoting multiplies them. Errors of engines have fewer than ten."""

_CONTROLS = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))


def _after_backslash(escape: str) -> str:
    """Decode one backslash escape, or a run of numeric ones."""
    if len(escape) == len("\\n"):
        return _CONTROLS.get(escape[1], escape[1])
    if escape[1] == "x":
        raw = bytes.fromhex(escape.replace("\\x", ""))
        return raw.decode("latin-1" if "\ufffd" in raw.decode(errors="replace") else "utf-8")
    return str(json.loads(f'"{escape}"')) if escape[1] == "u" else chr(int(escape[2:], 16))


_DIALECTS: tuple[tuple[re.Pattern[str], Callable[[str], str]], ...] = (
    (re.compile(r"(?:\\u[\da-fA-F]{4})+|(?:\\x[\da-f]{2})+|\\U000[\da-f]{5}|\\.", re.ASCII), _after_backslash),
    (re.compile(r"(?:%[\da-fA-F]{2})+", re.ASCII), unquote),
    (re.compile(r"(?:%[\da-fA-F]{2})+|\+", re.ASCII), lambda escape: " " if escape == "+" else unquote(escape)),
    (re.compile(r"&(?:#\d{2,3}|quot|amp|lt|gt|apos|#x27);"), html.unescape),
    (re.compile(r"""'\\''|'"'"'"""), lambda escape: "'"),
    (re.compile(r'{{"{{"}}'), lambda escape: "{{"),
)
"""The pattern and decoder of escapes in: Go, JSON and Python; URLs; forms; HTML and XML; shells; Go templates."""


@dataclass(frozen=True, slots=True)
class Reading:
    """A text with some quoting undone. `places` has the position in the original of each character, and of the end."""

    text: str
    places: Sequence[int]


def readings(text: str) -> list[Reading]:
    """The text itself, and each result of undoing layers of quoting. Empty if there are more than READINGS_MAX."""
    found = [Reading(text, range(len(text) + 1))]
    known = {text}
    for reading in found:  # the list grows, so each new reading is unquoted in turn
        for escapes, meaning in _DIALECTS:
            if escapes.search(reading.text) and (undone := _undone(reading, escapes, meaning)).text not in known:
                known.add(undone.text)
                found.append(undone)
        if len(found) > READINGS_MAX:
            return []
    return found


def _undone(reading: Reading, escapes: re.Pattern[str], meaning: Callable[[str], str]) -> Reading:
    """Undo one layer of one kind of quoting."""
    parts: list[str] = []
    places: list[int] = []
    end = 0
    for escape in escapes.finditer(reading.text):
        meant = meaning(escape[0])
        parts += (reading.text[end : escape.start()], meant)
        places += reading.places[end : escape.start()]
        places += [reading.places[escape.start()]] * len(meant)  # all decoded characters point at the escape
        end = escape.end()
    return Reading("".join((*parts, reading.text[end:])), [*places, *reading.places[end:]])
