"""Declares schemas, and builds their validators from the annotations.

pydantic-core validates. pydantic would build the same validators, but its import would double a plugin's start-up time.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import cache
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin

import msgspec
from pydantic_core import CoreConfig, CoreSchema, SchemaValidator, core_schema

from skep.model.errors import Fault
from skep.model.json import Json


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


@cache
def validator(model: type[Properties]) -> SchemaValidator:
    """Converts a dict with documented names to a `model`, or raises ValidationError with all findings."""
    return SchemaValidator(_schema(model), _STRICT)


_STRICT = CoreConfig(strict=True, allow_inf_nan=False)
_SCALARS = {str: "str", int: "int", float: "float", bool: "bool"}
_LIMITS = ("gt", "ge", "lt", "le", "min_length", "max_length", "pattern")


def _schema(annotation: object) -> CoreSchema:
    base, *marks = get_args(annotation) if get_origin(annotation) is Annotated else (annotation,)
    schema: Any = _unmarked(base)
    for limits in (mark for mark in marks if isinstance(mark, msgspec.Meta)):
        schema |= {name: getattr(limits, name) for name in _LIMITS if getattr(limits, name) is not None}
    for mark in marks:
        if isinstance(mark, Before):
            schema = core_schema.no_info_before_validator_function(mark.convert, schema)
        elif isinstance(mark, After):
            schema = core_schema.no_info_after_validator_function(mark.convert, schema)
        elif isinstance(mark, Around):
            schema = core_schema.no_info_wrap_validator_function(mark.convert, schema)
        elif not isinstance(mark, msgspec.Meta | Opaque | Short):
            raise TypeError(f"schemas do not support the mark {mark!r}")
    return schema


def _unmarked(annotation: Any) -> object:
    origin, args = get_origin(annotation), get_args(annotation)
    if origin in (Union, UnionType):
        choices = [_schema(arg) for arg in args if arg is not NoneType]
        either = choices[0] if len(choices) == 1 else core_schema.union_schema([*choices])
        return core_schema.nullable_schema(either) if NoneType in args else either
    if origin is Literal:
        return core_schema.literal_schema(list(args))
    if origin is tuple:
        return core_schema.tuple_variable_schema(_schema(args[0]))
    if origin is dict:
        return core_schema.dict_schema(_schema(args[0]), _schema(args[1]))
    if annotation in _SCALARS:
        return {"type": _SCALARS[annotation]}
    if isinstance(annotation, type) and issubclass(annotation, Properties):
        return _object(annotation)
    raise TypeError(f"schemas do not support the type {annotation!r}")


def _object(model: type[Properties]) -> CoreSchema:
    fields = {
        one.name: core_schema.typed_dict_field(
            _schema(one.type), required=one.required, validation_alias=documented(one.name)
        )
        for one in msgspec.structs.fields(model)
    }
    given = core_schema.typed_dict_schema(fields, extra_behavior="forbid", config=_STRICT)
    return core_schema.no_info_after_validator_function(lambda values: model(**values), given)
