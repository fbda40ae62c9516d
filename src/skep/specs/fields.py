"""Field types that schemas share: file modes, sizes, durations, names and lists without duplicates."""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Annotated

from pydantic import AfterValidator, BeforeValidator, Field

from skep.durations import parse_duration
from skep.model.errors import Fault
from skep.specs.json_reader import Node, Shape
from skep.specs.short_forms import duplicates, image_fault, name_fault

# --- File modes of secrets and configs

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
    """A mode in octal, such as `0400`. Specs accept this form."""
    return f"{mode:04o}"


def with_octal_modes(canonical: str) -> str:
    """The canonical text for display, with `"0400"` in place of 256."""
    spec = json.loads(canonical)
    files = [file for name in _FILES for file in spec.get(name.capitalize(), ()) if "Mode" in file]
    for file in files:
        file["Mode"] = shown(file["Mode"])
    return json.dumps(spec, ensure_ascii=False, separators=(",", ":")) if files else canonical


def ambiguous_modes(document: Node) -> Iterator[Fault]:
    """Report decimal modes that were probably meant as octal: 400 is 0620. Only the source text shows this."""
    for field in document.fields:
        if field.name.casefold() in _FILES:
            for index, item in enumerate(field.node.items):
                yield from _ambiguous(item, f"{field.name.capitalize()}[{index}].Mode")


def _ambiguous(item: Node, path: str) -> Iterator[Fault]:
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


# --- Sizes and durations

_SIZE = re.compile(r"([0-9]{1,18})(?:\.([0-9]{1,9}))? ?([kmgtp]?)i?b?", re.IGNORECASE)
_UNIT_BYTES = {"": 1, "k": 1024, "m": 1024**2, "g": 1024**3, "t": 1024**4, "p": 1024**5}

INT64_MAX = 2**63 - 1
"""The engine's sizes are signed 64-bit numbers of bytes."""

SECONDS_MAX = 9_000_000_000
"""The engine's durations are signed 64-bit numbers of nanoseconds: some 292 years."""


def size_bytes(given: object) -> object:
    """Convert `512MiB`, `1g` or `1.5GB` to bytes, in units of 1024 as Docker does.

    Raises ValueError for other strings. Values of other types are returned unchanged.
    """
    if not isinstance(given, str):
        return given
    match = _SIZE.fullmatch(given)
    if match is None:
        raise ValueError("must be a number of bytes or a size such as 512MiB or 1g")
    unit = _UNIT_BYTES[match[3].lower()]
    fraction = match[2] or ""
    return int(match[1]) * unit + int(fraction or 0) * unit // 10 ** len(fraction)


def duration_s(given: object) -> object:
    """Seconds of `10s`, `1m30s`, `500ms`. Numbers are seconds already; raises ValueError for other text."""
    if not isinstance(given, str):
        return given
    if (seconds := parse_duration(given)) is None:
        raise ValueError("must be a number of seconds or a duration such as 10s or 1m30s")
    return seconds


ByteSize = Annotated[int, BeforeValidator(size_bytes), Field(ge=0, le=INT64_MAX)]
"""Bytes, not negative: a whole number, or text such as `512MiB`."""

Duration = Annotated[float, BeforeValidator(duration_s), Field(ge=0, le=SECONDS_MAX)]
"""Seconds, not negative: a number, or text such as `1m30s`."""


# --- Names, counts and lists

COUNT_MAX = 10_000
"""Members per object. InfraKit and Swarm have no limit. This one exceeds any measured size, and still catches a typo
such as Count: 50000000."""


def validated_by(fault: Callable[[str], str]) -> AfterValidator:
    """A validator from a function that returns an error message, or an empty string for a valid value."""

    def check(text: str) -> str:
        if message := fault(text):
            raise ValueError(message)
        return text

    return AfterValidator(check)


Name = Annotated[str, validated_by(name_fault)]
Image = Annotated[str, validated_by(image_fault)]


def twice(given: Mapping[str, object], field: str, values: Iterable[object] | None = None) -> Iterator[Fault]:
    """A fault for each duplicate in a list field. Compares `values` if given, otherwise the items."""
    items = given.get(field)
    compared = items if values is None else tuple(values)
    if isinstance(compared, tuple):
        for index, first in duplicates(compared):
            yield Fault(f"is the same as {field}[{first}]", f"{field}[{index}]")


def objects(given: Mapping[str, object], field: str) -> Sequence[Mapping[str, object]]:
    """The items of a list field. Items that are not objects become empty ones, to preserve indices."""
    items = given.get(field)
    return [item if isinstance(item, Mapping) else {} for item in items] if isinstance(items, tuple) else []
