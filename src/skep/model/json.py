"""Types for parsed and raw JSON."""

from collections.abc import Callable, Mapping, Sequence
from typing import NewType

Json = None | bool | int | float | str | Sequence["Json"] | Mapping[str, "Json"]
JsonObject = Mapping[str, Json]

RawJson = NewType("RawJson", bytes)
"""One JSON value as UTF-8 text without surrounding white space. Numbers and key order stay as written."""

NULL = RawJson(b"null")

# A test for an abstract class takes several times as long, so the usual types come first.
_OBJECT = (dict, Mapping)
_ARRAY = (list, Sequence)


def value_at(value: Json, *path: str) -> Json:
    """The value at a path of keys, or None if the path does not exist."""
    for key in path:
        if value is None or not isinstance(value, _OBJECT):
            return None
        value = value.get(key)
    return value


def object_at(value: Json, *path: str) -> JsonObject:
    """The object at a path of keys, or an empty object if there is none."""
    found = value_at(value, *path)
    return found if found is not None and isinstance(found, _OBJECT) else {}


def list_at(value: Json, *path: str) -> Sequence[Json]:
    """The array at a path of keys, or an empty one if there is none."""
    found = value_at(value, *path)
    return found if found is not None and isinstance(found, _ARRAY) and not isinstance(found, str) else ()


def without(fields: JsonObject, *names: str) -> dict[str, Json]:
    """The object without these keys."""
    return {name: value for name, value in fields.items() if name not in names}


def map_strings(value: Json, change: Callable[[str], str]) -> Json:
    """Apply `change` to every string in a value, except the keys of objects."""
    if isinstance(value, str):
        return change(value)
    if isinstance(value, Mapping):
        return {key: map_strings(part, change) for key, part in value.items()}
    return [map_strings(part, change) for part in value] if isinstance(value, Sequence) else value


def number_at(value: Json, *path: str) -> int:
    """The integer at a path, or 0."""
    found = value_at(value, *path)
    return found if isinstance(found, int) else 0
