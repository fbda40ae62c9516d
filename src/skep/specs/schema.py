"""Declares schemas, and checks values against their annotations.

It reports all errors, whereas msgspec stops at the first. Findings have the form of pydantic's errors, so that specs
and the API's requests share their messages.

`validator` compiles a schema once into nested `Check` functions. A mark is an entry of `Annotated`, such as `Before`.
"""

import math
import operator
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import cache, partial
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, dataclass_transform, get_args, get_origin

import msgspec

from skep.model.errors import Fault
from skep.model.json import Json


@dataclass_transform(frozen_default=True, field_specifiers=(msgspec.field,))
class Properties(msgspec.Struct, frozen=True):
    """Base class of schemas: strict types, no unknown fields, immutable.

    Fields are written in snake_case and documented in PascalCase. Declare lists as `tuple[X, ...]`, maps as `dict[str,
    X]` and opaque parts as `RawProperties`. A null field counts as absent. Annotate a field with `msgspec.Meta` for
    limits, and with the marks below.
    """

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        """Check rules that span several fields. Paths are relative to this object.

        `given` has documented names. Its values are not validated yet and may have any type.
        """
        yield from ()

    def __repr__(self) -> str:
        """Omits the values, which may be secrets."""
        return f"{type(self).__name__}(…)"


class Opaque:
    """Marks a str field that takes any JSON value, as its text."""


class Short(msgspec.Struct, frozen=True):
    """Marks a field that has a short form. `expand` returns the long form, or its argument if that is no short form.

    `expand` raises ValueError, or InvalidError for several faults with paths relative to the field.
    """

    expand: Callable[[Json], object]


class Before(msgspec.Struct, frozen=True):
    """Converts or checks a value before its type and limits are checked. `convert` may raise ValueError."""

    convert: Callable[[Any], object]


class After(msgspec.Struct, frozen=True):
    """Converts or checks a value that has the right type. `convert` may raise ValueError."""

    convert: Callable[[Any], object]


class Around(msgspec.Struct, frozen=True):
    """Converts a value, and may call its second argument to apply the type and the earlier marks."""

    convert: Callable[[Any, Any], object]


_ACRONYMS = {word.lower(): word for word in ("ID", "IDs", "GPUs", "UID", "GID", "IP", "URL", "DNS", "TTY")}


@cache
def documented(name: str) -> str:
    """The documented name of a Python field: `logical_ids` is `LogicalIDs`."""
    return "".join(_ACRONYMS.get(word, word.capitalize()) for word in name.split("_"))


Check = Callable[[Any], Any]
"""A function that returns the typed value, or raises MismatchError."""

Finding = Mapping[str, Any]
"""One validation error. `type` names the rule, `loc` the place, `input` the value, and `ctx` the rule's arguments."""


class MismatchError(Exception):
    """A value does not fit its annotation."""

    def __init__(self, findings: list[Finding]) -> None:
        self.findings = findings
        super().__init__()


def _mismatch(rule: str, given: object, **arguments: object) -> MismatchError:
    return MismatchError([{"type": rule, "loc": (), "input": given, "ctx": arguments}])


@cache
def validator(model: type[Properties]) -> Check:
    """Build the check that converts a dict with documented names to a `model`."""
    fields = [
        (field.name, documented(field.name), _check(field.type), field.required)
        for field in msgspec.structs.fields(model)
    ]

    def check(given: Any) -> Properties:
        _typed(dict, "dict_type", given)
        wanted = [(name, key, inner) for name, key, inner, is_required in fields if is_required or key in given]
        values = _all([(key, inner if key in given else _missing, given.get(key)) for _, key, inner in wanted])
        return model(**{name: value for (name, _, _), value in zip(wanted, values, strict=True)})

    return check


def _check(annotation: object) -> Check:
    """Build the check for an annotation.

    Limits apply to the bare type. Each other mark wraps all earlier ones.
    """
    base, *marks = get_args(annotation) if get_origin(annotation) is Annotated else (annotation,)
    check = _unmarked(base)
    for limits in (mark for mark in marks if isinstance(mark, msgspec.Meta)):
        check = partial(_limited, limits, check)
    for mark in marks:
        if isinstance(mark, Before | After | Around):
            check = partial(_converted, mark, check)
        elif not isinstance(mark, msgspec.Meta | Opaque | Short):
            raise TypeError(f"schemas do not support the mark {mark!r}")
    return check


def _unmarked(annotation: Any) -> Check:
    """Build the check for a type without marks."""
    origin = get_origin(annotation)
    args = get_args(annotation)
    if origin in (Union, UnionType):
        choices = [_check(arg) for arg in args if arg is not NoneType]
        return lambda given: None if given is None and NoneType in args else _either(choices, given)
    if origin is Literal:
        return partial(_one_of, args)
    if origin is tuple:
        return partial(_items, _check(args[0]))
    if origin is dict:
        return partial(_entries, _check(args[0]), _check(args[1]))
    if annotation in _SCALARS:
        return _number if annotation is float else partial(_typed, annotation, _SCALARS[annotation])
    if isinstance(annotation, type) and issubclass(annotation, Properties):
        return validator(annotation)
    raise TypeError(f"schemas do not support the type {annotation!r}")


_SCALARS = {str: "string_type", int: "int_type", float: "float_type", bool: "bool_type"}

_BOUNDS = {"le": "less_than_equal", "lt": "less_than", "ge": "greater_than_equal", "gt": "greater_than"}


def _typed(kind: type, rule: str, given: Any) -> Any:
    if not isinstance(given, kind) or (isinstance(given, bool) and kind is not bool):
        raise _mismatch(rule, given)
    return given


def _number(given: Any) -> float:
    if type(given) not in (int, float):
        raise _mismatch("float_type", given)
    with suppress(OverflowError):
        if math.isfinite(given):
            return float(given)
    raise _mismatch("finite_number", given)


def _one_of(choices: tuple[str, ...], given: Any) -> Any:
    if given not in choices:
        raise _mismatch(
            "literal_error", given, expected=" or ".join(filter(None, (", ".join(choices[:-1]), choices[-1])))
        )
    return given


def _missing(given: None) -> None:
    raise _mismatch("missing", given)


def _either(choices: list[Check], given: Any) -> Any:
    """Return the result of the first check that passes, or raise the findings of the last."""
    for choice in choices[:-1]:
        with suppress(MismatchError):
            return choice(given)
    return choices[-1](given)


def _items(item: Check, given: Any) -> tuple[object, ...]:
    return tuple(_all([(index, item, value) for index, value in enumerate(_typed(tuple, "tuple_type", given))]))


def _entries(key: Check, item: Check, given: Any) -> dict[object, object]:
    entries = _typed(dict, "dict_type", given).items()
    both = _all([part for name, value in entries for part in ((name, key, name), (name, item, value))])
    return dict(zip(both[::2], both[1::2], strict=True))  # keys and values alternate


def _all(parts: list[tuple[str | int, Check, object]]) -> list[object]:
    """Checks each value. Raises the findings of all, each below its name or index."""
    values: list[object] = []
    findings: list[Finding] = []
    for place, check, given in parts:
        try:
            values.append(check(given))
        except MismatchError as error:
            findings += [{**finding, "loc": (place, *finding["loc"])} for finding in error.findings]
    if findings:
        raise MismatchError(findings)
    return values


def _limited(limits: msgspec.Meta, check: Check, given: Any) -> Any:
    """Apply `check` and the limits of a `Meta`. A list that is too long gets no findings for its items."""
    if limits.max_length is not None and isinstance(given, str | tuple | dict) and len(given) > limits.max_length:
        raise _mismatch("too_long", given, max_length=limits.max_length)
    value = check(given)
    if limits.min_length is not None and len(value) < limits.min_length:
        raise _mismatch("too_short", given)
    if limits.pattern is not None and not re.fullmatch(limits.pattern, value):
        raise _mismatch("value_error", given, error=f"String should match pattern '{limits.pattern}'")
    for name, rule in _BOUNDS.items():
        bound = getattr(limits, name)
        if bound is not None and not getattr(operator, name)(value, bound):
            raise _mismatch(rule, given, **{name: bound})
    return value


def _converted(mark: Before | After | Around, check: Check, given: Any) -> Any:
    """Apply `check` and a mark's conversion, in the mark's order. A ValueError becomes a finding."""
    try:
        if isinstance(mark, Around):
            return mark.convert(given, check)
        return check(mark.convert(given)) if isinstance(mark, Before) else mark.convert(check(given))
    except ValueError as error:
        raise _mismatch("value_error", given, error=error) from error
