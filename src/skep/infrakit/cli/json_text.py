"""Reads and writes JSON as Go does, keeping key order and the spelling of numbers and strings.

Syntax errors have the texts of Go's encoding/json, which InfraKit prints (infrakit-compat.md 1.2).
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from json import JSONDecoder
from typing import Any

from skep.infrakit.cli.log import FatalError, quoted

WHITE = " \t\r\n"
NULL = "null"
ESCAPES = {'"': '\\"', "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t"}
HTML = {one: f"\\u{ord(one):04x}" for one in "<>&\u2028\u2029"}
"""Characters that Go escapes to make JSON safe in HTML."""


class Number(str):
    """A number as it was written."""

    __slots__ = ()


def _refuse(name: str) -> object:
    raise ValueError(f"{name} is no JSON")


_scan = JSONDecoder(parse_float=Number, parse_int=Number, parse_constant=_refuse).raw_decode


def read(text: str) -> Any:
    """Parse JSON, with each number as a Number. Raises FatalError with Go's text."""
    with suppress(ValueError, RecursionError):
        value, end = _scan(text, _skip_white(text, 0))
        if _skip_white(text, end) == len(text):
            return value
    raise FatalError(syntax_error(text) or "exceeded max depth")


def members(text: str) -> dict[str, str]:
    """The raw values of a valid JSON object by lower-case name. As in Go, the last duplicate wins."""
    found = {}
    at = _skip_white(text, 0) + 1
    while text[at := _skip_white(text, at)] != "}":
        name, at = _scan(text, at)
        colon = _skip_white(text, at)
        at = _skip_white(text, colon + 1)
        _, end = _scan(text, at)
        found[name.lower()] = text[at:end]
        at = _skip_white(text, end)
        if text[at] == ",":
            at += 1
    return found


def elements(text: str) -> list[str]:
    """The raw elements of a valid JSON array."""
    found = []
    at = _skip_white(text, 0) + 1
    while text[at := _skip_white(text, at)] != "]":
        _, end = _scan(text, at)
        found.append(text[at:end])
        at = _skip_white(text, end)
        if text[at] == ",":
            at += 1
    return found


def _skip_white(text: str, at: int) -> int:
    """The position of the first character from `at` on that is not white space."""
    while text[at : at + 1] in WHITE and at < len(text):
        at += 1
    return at


def string(text: str) -> str:
    """Quote a string as Go does."""
    return f'"{"".join(map(_character, text))}"'


def _character(char: str) -> str:
    if char in ESCAPES or char in HTML:
        return ESCAPES.get(char) or HTML[char]
    if "\ud800" <= char <= "\udfff":
        return "\ufffd"
    return char if char >= " " else f"\\u{ord(char):04x}"


def strings(given: dict[str, str]) -> str:
    """A JSON object of strings, sorted by key."""
    return f"{{{','.join(f'{string(name)}:{string(given[name])}' for name in sorted(given))}}}"


def compact(text: str) -> str:
    """Remove white space, as Go does for a RawMessage."""
    return "".join(_tokens(text))


def indented(text: str, prefix: str, step: str) -> str:
    """Indent JSON as Go's MarshalIndent does: `prefix` begins each line but the first."""
    written: list[str] = []
    depth = 0
    last = ""
    for token in _tokens(text):
        opened = last in {"{", "["}
        closes = token in {"}", "]"}
        if opened:
            depth += 1
        if closes:
            depth -= 1
        if last == "," or opened != closes:  # an empty object or array stays on one line
            written.append(f"\n{prefix}{step * depth}")
        written.append(": " if token == ":" else token)
        last = token
    return "".join(written)


def _tokens(text: str) -> Iterator[str]:
    at = 0
    while at < len(text):
        char = text[at]
        if char in WHITE:
            at += 1
            continue
        if char in "{}[],:":
            end = at + 1
        elif char == '"':
            end = _string_end(text, at)
        else:
            end = _scalar_end(text, at)
        yield _without_html(text[at:end]) if char == '"' else text[at:end]
        at = end


def _scalar_end(text: str, at: int) -> int:
    while at < len(text) and text[at] not in ",]}: \t\r\n":
        at += 1
    return at


def _string_end(text: str, at: int) -> int:
    while True:
        at = text.index('"', at + 1)
        before = at
        while text[before - 1] == "\\":
            before -= 1
        if (at - before) % 2 == 0:  # an odd number of backslashes escapes the quote
            return at + 1


def _without_html(token: str) -> str:
    for char, escape in HTML.items():
        if char in token:
            token = token.replace(char, escape)
    return token


# --- Go's syntax errors

WHITE_BYTES = b" \t\r\n"
DIGITS = b"0123456789"
HEXADECIMAL = b"0123456789abcdefABCDEF"
LITERALS = {ord("t"): b"true", ord("f"): b"false", ord("n"): b"null"}
VALUE = "looking for beginning of value"
KEY = "looking for beginning of object key string"


class _GoSyntaxError(Exception):
    """A syntax error with Go's text."""


def syntax_error(text: str) -> str:
    """The first syntax error, or an empty string for valid JSON."""
    scan = _Scan(text.encode(errors="replace"))
    try:
        scan.value()
        scan.white()
        if scan.position < len(scan.raw):
            scan.fail("after top-level value")
    except _GoSyntaxError as error:
        return str(error)
    except RecursionError:
        return "exceeded max depth"
    return ""


class _Scan:
    """A JSON scanner that only finds the first syntax error. It reads bytes, because Go's errors name a byte."""

    def __init__(self, raw: bytes) -> None:
        self.raw = raw
        self.position = 0

    def fail(self, where: str) -> None:
        raise _GoSyntaxError(f"invalid character {_shown(self.look())} {where}")

    def look(self) -> int:
        """Peek at the next byte, which must exist."""
        if self.position >= len(self.raw):
            raise _GoSyntaxError("unexpected end of JSON input")
        return self.raw[self.position]

    def white(self) -> None:
        while self.position < len(self.raw) and self.raw[self.position] in WHITE_BYTES:
            self.position += 1

    def next(self) -> int:
        """Skip white space and peek at the next byte."""
        self.white()
        return self.look()

    def step(self, allowed: bytes, where: str) -> int:
        """Consume and return the next byte, which must be allowed."""
        found = self.look()
        if found not in allowed:
            self.fail(where)
        self.position += 1
        return found

    def value(self) -> None:
        first = self.next()
        if first == ord("{"):
            self._many(ord("}"), self._pair, "after object key:value pair")
        elif first == ord("["):
            self._many(ord("]"), self.value, "after array element")
        elif first == ord('"'):
            self._string()
        elif first in LITERALS:
            self._literal(LITERALS[first])
        elif first in b"-0123456789":
            self._number()
        else:
            self.fail(VALUE)

    def _many(self, end: int, scan_item: Callable[[], None], where: str) -> None:
        """Scan an object or array up to the byte `end`, with `scan_item` for each of its items."""
        self.position += 1
        if self.next() == end:
            self.position += 1
            return
        while True:
            scan_item()
            self.next()
            if self.step(bytes((ord(","), end)), where) == end:
                return

    def _pair(self) -> None:
        if self.next() != ord('"'):
            self.fail(KEY)
        self._string()
        self.next()
        self.step(b":", "after object key")
        self.value()

    def _string(self) -> None:
        self.position += 1
        while True:
            found = self.look()
            if found < 0x20:
                self.fail("in string literal")
            self.position += 1
            if found == ord('"'):
                return
            if found == ord("\\"):
                self._escape()

    def _escape(self) -> None:
        if self.step(b'bfnrt\\/"u', "in string escape code") == ord("u"):
            for _ in range(4):
                self.step(HEXADECIMAL, "in \\u hexadecimal character escape")

    def _literal(self, word: bytes) -> None:
        self.position += 1
        for byte in word[1:]:
            self.step(bytes((byte,)), f"in literal {word.decode()} (expecting {_shown(byte)})")

    def _number(self) -> None:
        if self.look() == ord("-"):
            self.position += 1
        if self.step(DIGITS, "in numeric literal") != ord("0"):
            self._digits()
        if self._follows(b"."):
            self.step(DIGITS, "after decimal point in numeric literal")
            self._digits()
        if self._follows(b"eE"):
            self._follows(b"+-")
            self.step(DIGITS, "in exponent of numeric literal")
            self._digits()

    def _digits(self) -> None:
        while self._follows(DIGITS):
            pass

    def _follows(self, allowed: bytes) -> bool:
        """Consume the next byte if it is allowed."""
        found = self.position < len(self.raw) and self.raw[self.position] in allowed
        if found:
            self.position += 1
        return found


def _shown(byte: int) -> str:
    """Quote a byte as Go does, even if it is only the start of a character."""
    if byte in b"'\"":
        return "'\\''" if byte == ord("'") else "'\"'"
    return f"'{quoted('/' + chr(byte))[2:-1]}'"
