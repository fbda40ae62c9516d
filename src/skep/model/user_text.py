"""Decodes the files that users write, and finds the no-break spaces that come with text copied from web pages."""

from __future__ import annotations

import re

_MARKS = ((b"\xff\xfe\0\0", "utf-32"), (b"\0\0\xfe\xff", "utf-32"), (b"\xff\xfe", "utf-16"), (b"\xfe\xff", "utf-16"))

NO_BREAK_SPACES = "\xa0\u2007\u202f"
REPLACE_SPACE = "replace the no-break space with a space"
REPLACE_OR_QUOTE = f"{REPLACE_SPACE}, or put the text in quotes"


def decode(content: bytes, errors: str = "strict") -> str:
    """The text of UTF-8, UTF-16 or UTF-32, without its byte order mark. PowerShell's `>` writes UTF-16.

    UTF-16 without a mark must begin with two ASCII characters. Raises UnicodeDecodeError.
    """
    # Without a mark, the zeros among the first four bytes give the byte order.
    unmarked = {(True, False, True, False): "utf-16-le", (False, True, False, True): "utf-16-be"}
    encoding = next((name for mark, name in _MARKS if content.startswith(mark)), "")
    encoding = encoding or unmarked.get(tuple(map(bool, content[:4])), "utf-8")  # type: ignore[arg-type]
    return content.decode(encoding, errors).removeprefix("\ufeff")


def plain(text: str) -> str:
    """Reduce untrusted text to one line without control characters."""
    return " ".join("".join(character if character.isprintable() else " " for character in text).split())


def printable(text: str) -> str:
    """Untrusted text as one line without control characters. Unlike `plain`, it keeps each space of a path."""
    return "".join(character if character.isprintable() else "?" for character in text)


def no_break_line(text: str) -> int:
    """The first line with a no-break space outside quotes and comments that touches no word on one side, or 0.

    This only guesses at the syntax, so use it to explain a syntax error.
    """
    odd = f"[{NO_BREAK_SPACES}]"
    tokens = re.finditer(rf"""(?P<space>(?<!\w){odd}|{odd}(?!\w))|"[^"\n]*+"|'[^'\n]*+'|(?<!\S)#.*""", text)
    return next((text.count("\n", 0, token.start()) + 1 for token in tokens if token["space"]), 0)


def is_next_to(text: str, space_line: int, error_line: int) -> bool:
    """Whether a no-break space is in the line of a YAML error, or in the last line with content above it."""
    between = text.split("\n")[space_line : error_line - 1]
    return 0 < space_line <= error_line and all(line.strip()[:1] in ("", "#") for line in between)


def has_misplaced_space(scalar: str) -> bool:
    """Whether an unquoted YAML scalar has a no-break space where a space would indent, separate or start a comment.

    YAML takes it for a letter, and would silently read another key or value.
    """
    return not scalar.isascii() and any(
        scalar.startswith((space, f"-{space}"))
        or scalar.endswith(space)
        or f":{space}" in scalar
        or f"{space}#" in scalar
        for space in NO_BREAK_SPACES
    )


def space_hint(text: str) -> str:
    """A suffix for the message of a syntax error, or an empty string."""
    line = no_break_line(text)
    return f"; in line {line}, {REPLACE_SPACE}" if line else ""
