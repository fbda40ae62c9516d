"""Every field of a group or workload is read back from the store as it was written.

The cases are generated from the fields and types of the dataclasses, so a new field is tested automatically. Each field
gets sample values of its type. The schema may reject some of them, but it must accept one and change none.
"""

from collections.abc import Iterator, Mapping
from dataclasses import MISSING, fields, is_dataclass, replace
from enum import Enum
from itertools import product
from types import NoneType, UnionType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

import pytest

from skep.model.json import RawJson
from skep.model.spec import (
    Device,
    ExtraHost,
    Gpus,
    GroupSpec,
    HealthCheck,
    Mount,
    NetworkAttachment,
    Port,
    Spec,
    Ulimit,
    Updating,
    WorkloadSpec,
)
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument, decode_spec, encode, spec_of

SAMPLES: Mapping[object, tuple[object, ...]] = {
    NoneType: (),
    bool: (False, True),
    int: (0, 3, 2**23),
    float: (0.0, 0.5, 7.25),
    str: (
        "one",
        "two",
        "/a/path",
        "1000",
        "25%",
        "rw",
        "NONE",
        "node.role==worker",
        *("10.0.0.1", "SIGINT", "CAP_KILL", "nofile", "node.labels.zone", "no-new-privileges"),
    ),
    RawJson: (b'{"b":1e3,"a":[null]}',),
}

BASES: Mapping[object, tuple[object, ...]] = {
    Port: (Port(80),),
    Mount: (
        Mount("volume", "/data"),
        Mount("volume", "/data", "data"),
        Mount("bind", "/data", "/srv"),
        Mount("tmpfs", "/data"),
    ),
    NetworkAttachment: (NetworkAttachment("back", ("db",)),),
    ExtraHost: (ExtraHost("db", "::1"),),
    Ulimit: (Ulimit(1, 9),),
    Device: (Device("/dev/a", "/dev/a"),),
    HealthCheck: (HealthCheck(("CMD", "true")),),
    Gpus: (Gpus(), Gpus(count=1)),  # takes either a count or IDs
    Updating: (Updating(max_unavailable=1),),  # MaxSurge 0 implies it
}
"""Objects in which one field is varied. A class that is not listed gets the first sample for each required field."""


def bases(kind: Any) -> tuple[Any, ...]:
    hints = get_type_hints(kind)
    required = [field.name for field in fields(kind) if field.default is MISSING and field.default_factory is MISSING]
    return BASES.get(kind) or (kind(**{name: first(hints[name]) for name in required}),)


def first(kind: Any) -> object:
    return bases(kind)[0] if is_dataclass(kind) else samples(kind, ())[0]


def paths(kind: Any) -> Iterator[tuple[str, ...]]:
    """The path of each field below a type, through nested dataclasses, tuples and unions."""
    if is_dataclass(kind):
        for name, hint in get_type_hints(kind).items():
            if name != "stack":  # stored in place of the other fields: see test_stack_service.py
                yield from ((name, *rest) for rest in [*paths(hint)] or [()])
    for inner in get_args(kind):
        yield from paths(inner)


def samples(kind: Any, path: tuple[str, ...]) -> list[Any]:
    """Values of a type in which the field at `path` differs from its base and from its default."""
    origin, inner = get_origin(kind), get_args(kind)
    if is_dataclass(kind):
        (field,) = [field for field in fields(kind) if field.name == path[0]]
        return [
            replace(base, **{field.name: value})
            for base in bases(kind)
            for value in samples(get_type_hints(kind)[field.name], path[1:])
            if value not in (field.default, getattr(base, field.name))
        ]
    if origin in (Union, UnionType):
        return [value for one in inner for value in samples(one, path)]
    if origin is tuple:
        return [*product(*(samples(one, path) for one in inner if one is not ...))]
    if origin is Literal:
        return [*inner]
    if isinstance(kind, type) and issubclass(kind, Enum):
        return [*kind]
    assert kind in SAMPLES, f"add values of type {kind} to SAMPLES"
    return [*SAMPLES[kind]]


def with_networks(spec: Spec) -> Spec:
    """An attachment belongs to one of the workload's networks."""
    if isinstance(spec, WorkloadSpec) and spec.attachments:
        return replace(spec, networks=tuple(one.name for one in spec.attachments))
    return spec


def stored_and_read(spec: Spec) -> SpecDocument:
    return decode_spec(spec.key, encode(SpecDocument(spec.key, "uid", 1, False, to_json(spec), ())))


FIELDS = {".".join((kind.__name__, *path)): (kind, path) for kind in (GroupSpec, WorkloadSpec) for path in paths(kind)}


@pytest.mark.parametrize("field", FIELDS)
def test_field_survives_storage(field: str) -> None:
    results = [(spec, stored_and_read(spec)) for spec in map(with_networks, samples(*FIELDS[field]))]
    accepted = [(spec, document) for spec, document in results if not document.fault]
    faults = {document.fault for _, document in results}
    assert accepted, f"the schema rejects every sample of {field}; fix the schema or extend SAMPLES: {faults}"
    for spec, document in accepted:
        assert spec_of(document.spec) == spec, f"{field} is lost: check its schema, spec() and specs/canonical.py"


def test_fields_of_nested_optional_and_listed_parts_are_covered() -> None:
    assert {"GroupSpec.flavor.properties", "WorkloadSpec.gpus.driver", "WorkloadSpec.ports.mode"} <= FIELDS.keys()
