"""Packs tags into the labels of clouds that restrict them.

Some clouds forbid upper case, dots and `=` in labels, but InfraKit's tags contain them. On these clouds, all tags are
packed losslessly into dedicated labels. Each also gets a simplified label for people (infrakit-compat.md 7, 22).
"""

import base64
import binascii
import re
from collections.abc import Mapping

import msgspec

PREFIX = "skep-tags-"
CHUNK_CHARS = 60
"""Length of a packed label's value. The strictest clouds limit label values to 63 characters."""

_FORBIDDEN = re.compile(r"[^a-z0-9_-]")


def packed(tags: Mapping[str, str]) -> dict[str, str]:
    """Encode tags as Base32 in the labels `skep-tags-00`, `skep-tags-01`, and so on.

    Their names and values have only lower case letters, digits and dashes.
    """
    text = msgspec.json.encode(dict(sorted(tags.items())))
    code = base64.b32encode(text).decode().rstrip("=").lower()
    chunks = [code[start : start + CHUNK_CHARS] for start in range(0, len(code), CHUNK_CHARS)]
    return {f"{PREFIX}{number:02}": chunk for number, chunk in enumerate(chunks)}


def unpacked(labels: Mapping[str, str]) -> dict[str, str]:
    """Decode packed tags. Return no tags if the labels are missing or incomplete."""
    code = "".join(labels[name] for name in sorted(labels) if name.startswith(PREFIX)).upper()
    try:
        text = base64.b32decode(code + "=" * (-len(code) % 8))
        return msgspec.json.decode(text, type=dict[str, str])
    except (binascii.Error, ValueError, msgspec.DecodeError):
        return {}


def readable(tags: Mapping[str, str]) -> dict[str, str]:
    """Convert tags to labels for display only. Forbidden characters become dashes."""
    labels = {_plain(name): _plain(value) for name, value in tags.items()}
    return {name: value for name, value in labels.items() if name and not name.startswith(PREFIX)}


def _plain(text: str) -> str:
    """Sanitise a label. The result is empty or starts with a letter, as label names must."""
    return _FORBIDDEN.sub("-", text.lower()).lstrip("0123456789_-")[:63].rstrip("_-")


def labelled(tags: Mapping[str, str]) -> dict[str, str]:
    """Return the readable and the packed labels together."""
    return readable(tags) | packed(tags)
