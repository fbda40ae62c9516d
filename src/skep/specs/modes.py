"""Modes of secrets and configs: octal numbers, which files write in several ways."""

import json
import re
from collections.abc import Iterator

from skep.model.errors import Fault
from skep.specs.node import Node, Shape

OCTAL = re.compile(r"0?o?[0-7]{3,4}")
"""`0o400`, `0400`, `400`, as text."""

_BARE = re.compile(r"[1-7]?([4-7])([0145-7])([0145-7])")
"""Digits that are a usual mode when they are read as octal."""

_DECIMAL = frozenset({0o776, 0o777})
"""Written in decimal, 510 and 511: the only such modes whose digits are a usual octal mode as well."""

_FILES = ("secrets", "configs")


def is_file_mode(keys: tuple[str, ...]) -> bool:
    """Whether these keys, from the document down, lead to the mode of a secret or config."""
    return len(keys) == 2 and keys[0].casefold() in _FILES and keys[1].casefold() == "mode"


def shown(mode: int) -> str:
    """`0400`: as docker and `ls` write it, and as a spec may have it."""
    return f"{mode:04o}"


def with_octal_modes(canonical: str) -> str:
    """The canonical text of a spec for people: `"0400"` where the store has 256."""
    spec = json.loads(canonical)
    files = [file for name in _FILES for file in spec.get(name.capitalize(), ()) if "Mode" in file]
    for file in files:
        file["Mode"] = shown(file["Mode"])
    return json.dumps(spec, ensure_ascii=False, separators=(",", ":")) if files else canonical


def doubtful_modes(document: Node) -> Iterator[Fault]:
    """Bare decimal numbers that were meant as octal: 400 is 0620. The text tells them apart, the number does not."""
    for field in document.fields:
        if field.name.casefold() in _FILES:
            for index, item in enumerate(field.node.items):
                yield from _doubtful(item, f"{field.name.capitalize()}[{index}].Mode")


def _doubtful(item: Node, path: str) -> Iterator[Fault]:
    for field in item.fields:
        text = field.node.text
        if field.name.casefold() == "mode" and field.node.shape is Shape.NUMBER and _is_meant_as_octal(text):
            told = f'{text} is {shown(int(text))} in octal; for {text.zfill(4)} write "{text.zfill(4)}" in quotes'
            yield Fault(told, path, line=field.line)


def _is_meant_as_octal(text: str) -> bool:
    match = _BARE.fullmatch(text)
    if match is None or int(text) in _DECIMAL:
        return False
    owner, group, others = (int(digit) for digit in match.groups())
    return group | owner == owner and (others | group == group or (not group and others in (4, owner & 5)))
