"""Decodes the files that users write, and finds the no-break spaces that come with text copied from web pages."""

from __future__ import annotations

import json

_NO_BREAK_SPACES = "\xa0\u2007\u202f"
REPLACE_OR_QUOTE = "replace the no-break space with a space, or put the text in quotes"


def decode(content: bytes, errors: str = "strict") -> str:
    """The text of UTF-8, UTF-16 or UTF-32, without its byte order mark. PowerShell's `>` writes UTF-16.

    Raises UnicodeDecodeError.
    """
    return content.decode(json.detect_encoding(content), errors)


def plain(text: str) -> str:
    """Reduce untrusted text to one line without control characters."""
    return " ".join("".join(character if character.isprintable() else " " for character in text).split())


def printable(text: str) -> str:
    """Untrusted text as one line without control characters. Unlike `plain`, it keeps each space of a path."""
    return "".join(character if character.isprintable() else "?" for character in text)


def has_misplaced_space(scalar: str) -> bool:
    """Whether an unquoted YAML scalar has a no-break space where a space would indent, separate or start a comment.

    YAML takes it for a letter, and would silently read another key or value.
    """
    return not scalar.isascii() and any(
        scalar.startswith((space, f"-{space}"))
        or scalar.endswith(space)
        or f":{space}" in scalar
        or f"{space}#" in scalar
        for space in _NO_BREAK_SPACES
    )
