"""What a spec says other than another: each field with its old and new value, of secrets the name alone."""

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from skep.control.documents import spec_of
from skep.model.errors import InvalidError
from skep.model.spec import WorkloadSpec
from skep.model.view import FieldView
from skep.planning.explain import explain_field
from skep.specs.canonical import to_json
from skep.specs.hiding import looks_secret
from skep.specs.modes import with_octal_modes

_NOTHING = object()

_PLUGIN = re.compile(r"Properties\.(Instance|Flavor)\.Properties\b")
"""What only a plugin understands."""

_FREE = re.compile(r"(Args|Command|Labels|HealthCheck)\b")
"""Fields of a workload in which people may write a secret."""


def changes(before: bytes, after: bytes, *, hidden: bool = False) -> tuple[str, ...]:
    """The same in words: `Image web:1 -> web:2`."""
    return tuple(explain_field(field) for field in fields(before, after, hidden=hidden))


def fields(before: bytes, after: bytes, *, hidden: bool = False) -> tuple[FieldView, ...]:
    """In the order of the newer spec, then what is in the older one alone. hidden: for viewers, who read no Properties
    of plugins."""
    try:
        one, other = spec_of(before), spec_of(after)
    except InvalidError:  # a stored one that can't be read
        return ()
    old, new = (json.loads(with_octal_modes(to_json(spec).decode())) for spec in (one, other))
    found = tuple(_differences(old, new, "", hidden))
    if found or not (isinstance(one, WorkloadSpec) and isinstance(other, WorkloadSpec)) or one.env == other.env:
        return found
    return (FieldView("Env", "changed", secret=True),)


def _differences(before: Any, after: Any, path: str, hidden: bool) -> Iterator[FieldView]:
    if _is_same(before, after):
        return
    if _is_object(before) and _is_object(after):
        old, new = ({} if value is _NOTHING else value for value in (before, after))
        for name in dict.fromkeys((*new, *old)):
            inner = f"{path}.{name}" if path else name
            yield from _differences(old.get(name, _NOTHING), new.get(name, _NOTHING), inner, hidden)
        return
    change = "added" if before is _NOTHING else "removed" if after is _NOTHING else "changed"
    old, new = _text(before), _text(after)
    if old == new and change == "changed":  # a number that was text, or the other way round
        old, new = (json.dumps(value) for value in (before, after))
    if _is_secret(path, old, new) or (hidden and _PLUGIN.match(path)):
        yield FieldView(path, change, secret=True)
    else:
        yield FieldView(path, change, old, new)


def _is_same(before: Any, after: Any) -> bool:
    """As JSON, where 1 is not true."""
    if before is _NOTHING or after is _NOTHING:
        return before is after
    return json.dumps(before, sort_keys=True) == json.dumps(after, sort_keys=True)


def _is_object(value: Any) -> bool:
    return isinstance(value, Mapping) or value is _NOTHING


def _text(value: Any) -> str:
    if value is _NOTHING:
        return ""
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def _is_secret(path: str, *texts: str) -> bool:
    if path.startswith("Env."):
        return True
    if not (_PLUGIN.match(path) or _FREE.match(path)):
        return False
    return looks_secret(path, *texts)
