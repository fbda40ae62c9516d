"""Every field of a group, workload or stack is read back from the store as it was written.

The cases are generated from the fields and types of the dataclasses, so a new field is tested automatically. Each field
gets sample values of its type. The schema may reject some of them, but it must accept one and change none.
"""

from collections.abc import Iterator, Mapping
from dataclasses import MISSING, fields, is_dataclass, replace
from enum import Enum
from itertools import product
from types import NoneType, UnionType
from typing import Any, Literal, Union, get_args, get_origin

import pytest
import trustme

from skep.model.defaults import DEFAULTS, Defaults
from skep.model.domains.passwords import password_digest
from skep.model.json import JsonObject, RawJson
from skep.model.maintenance import MaintenancePolicy, Work
from skep.model.spec import (
    Device,
    ExtraHost,
    Gpus,
    HealthCheck,
    Mount,
    NetworkAttachment,
    Port,
    Spec,
    StackSpec,
    Ulimit,
    Updating,
    WorkloadSpec,
)
from skep.model.stack import NAMESPACE_LABEL, Dependency, StackContents, StackService
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument, decode_spec, encode, spec_of

SAMPLES: Mapping[object, tuple[object, ...]] = {
    NoneType: (),
    bool: (False, True),
    int: (0, 3, 401, 2**23),
    float: (0.0, 0.5, 7.25, 900.0),
    str: (
        "one",
        "two",
        "/a/path",
        "1000",
        "25%",
        "rw",
        "NONE",
        "node.role==worker",
        *("10.0.0.1", "SIGINT", "CAP_KILL", "nofile", "node.labels.zone", "no-new-privileges", "@daily", "Asia/Tokyo"),
        "https://shop.example.org/health",
        password_digest("correct horse battery"),
        trustme.CA().cert_pem.bytes().decode(),
    ),
    RawJson: (b'{"b":1e3,"a":[null]}',),
    JsonObject: ({}, {"Privileged": True}),
    Defaults: tuple(DEFAULTS.values()),  # stored by name, so no other values exist
}

BASES: Mapping[object, tuple[object, ...]] = {
    Port: (Port(80),),
    Work: (Work("true"), Work(reboot="always")),  # needs a command or a reboot
    MaintenancePolicy: (MaintenancePolicy("@hourly", Work("true")),),
    Dependency: (Dependency("db"),),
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


NOT_STORED = {
    "stack",  # stored in place of a workload's other fields: see test_stack_service.py
    "content",  # of a config or secret: see test_stack_documents.py
}


def field_types(kind: Any) -> dict[str, Any]:
    """The declared types. `get_type_hints` cannot resolve the recursive `JsonObject`."""
    return {field.name: field.type for field in fields(kind)}


def bases(kind: Any) -> tuple[Any, ...]:
    hints = field_types(kind)
    required = [field.name for field in fields(kind) if field.default is MISSING and field.default_factory is MISSING]
    return BASES.get(kind) or (kind(**{name: first(hints[name]) for name in required}),)


def first(kind: Any) -> object:
    return bases(kind)[0] if is_dataclass(kind) else samples(kind, ())[0]


def paths(kind: Any) -> Iterator[tuple[str, ...]]:
    """The path of each field below a type, through nested dataclasses, tuples and unions."""
    if is_dataclass(kind) and kind not in SAMPLES:
        for name, hint in field_types(kind).items():
            if name not in NOT_STORED:
                yield from ((name, *rest) for rest in [*paths(hint)] or [()])
    for inner in get_args(kind):
        yield from paths(inner)


def samples(kind: Any, path: tuple[str, ...]) -> list[Any]:
    """Values of a type in which the field at `path` differs from its base and from its default."""
    origin, inner = get_origin(kind), get_args(kind)
    if is_dataclass(kind) and kind not in SAMPLES:
        (field,) = [field for field in fields(kind) if field.name == path[0]]
        return [
            replace(base, **{field.name: value})
            for base in bases(kind)
            for value in samples(field_types(kind)[field.name], path[1:])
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


def completed_contents(stack: StackSpec) -> StackContents:
    """Add the services that others depend on, and give each body its name and the stack's label."""

    def named(body: JsonObject, name: str) -> JsonObject:
        return {**body, "Name": name, "Labels": {NAMESPACE_LABEL: stack.name}}

    contents = stack.contents
    jobs = [StackService(d.service, {"Mode": {"GlobalJob": {}}}) for one in contents.services for d in one.depends_on]
    idle = [replace(one, body={"Mode": {"GlobalJob": {}}}) for one in contents.services if one.options.schedule]
    services = {one.name: one for one in (*jobs, *contents.services, *idle)}
    return replace(
        contents,
        services=tuple(replace(s, body=named(s.body, f"{stack.name}_{name}")) for name, s in sorted(services.items())),
        networks=tuple(named(body, "back") for body in contents.networks),
        configs=tuple(replace(one, body=named(one.body, one.name)) for one in contents.configs),
        secrets=tuple(replace(one, body=named(one.body, one.name)) for one in contents.secrets),
    )


def completed(spec: Spec) -> Spec:
    """Add the parts that a sample requires, such as the network of an attachment."""
    if isinstance(spec, StackSpec):
        return replace(spec, contents=completed_contents(spec))
    if isinstance(spec, WorkloadSpec) and spec.attachments:
        return replace(spec, networks=tuple(one.name for one in spec.attachments))
    return spec


def stored_and_read(spec: Spec) -> SpecDocument:
    return decode_spec(spec.key, encode(SpecDocument(spec.key, "uid", 1, False, to_json(spec), ())))


FIELDS = {".".join((kind.__name__, *path)): (kind, path) for kind in get_args(Spec) for path in paths(kind)}


@pytest.mark.parametrize("field", FIELDS)
def test_field_survives_storage(field: str) -> None:
    results = [(spec, stored_and_read(spec)) for spec in map(completed, samples(*FIELDS[field]))]
    accepted = [(spec, document) for spec, document in results if not document.fault]
    faults = {document.fault for _, document in results}
    assert accepted, f"the schema rejects every sample of {field}; fix the schema or extend SAMPLES: {faults}"
    for spec, document in accepted:
        assert spec_of(document.spec) == spec, f"{field} is lost: check its schema, spec() and specs/canonical.py"


def test_fields_of_nested_optional_and_listed_parts_are_covered() -> None:
    assert {"GroupSpec.flavor.properties", "WorkloadSpec.gpus.driver", "WorkloadSpec.ports.mode"} <= FIELDS.keys()
    assert "StackSpec.contents.services.depends_on.required" in FIELDS
