"""The canonical JSON of a spec: the text that is stored, compared and shown.

A workload is written from its schema, in the schema's order and without defaults. A new field needs no code here if the
dataclass uses the same name as the schema, with or without the suffix `_s`. Plugin Properties are kept as written.
"""

import json
from dataclasses import fields
from functools import cache
from typing import Any

from skep.model.errors import Fault, InvalidError
from skep.model.json import NULL
from skep.model.spec import Device, Gpus, GroupSpec, PluginRef, Resources, Spec, WorkloadSpec
from skep.specs.json_reader import Shape, read_json
from skep.specs.parse import spec_of
from skep.specs.schema import Form, Properties, documented, forms
from skep.specs.workload import NANO, WorkloadDocument

_RENAMED = {"max_attempts": "attempts_max", "max_failure_ratio": "failure_ratio_max", "device_ids": "ids"}
"""Schema fields that have a different name in their dataclass."""

_GROUP = b'{"ID":'
_encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


def to_json(spec: Spec) -> bytes:
    """The spec as compact JSON. Equal specs give equal bytes."""
    return (_group(spec) if isinstance(spec, GroupSpec) else _encode(_object(spec, WorkloadDocument))).encode()


def from_json(text: bytes) -> Spec:
    """Read a spec that `to_json` wrote. Raises InvalidError for an invalid text."""
    reading = read_json(text.decode(errors="surrogateescape"))
    if reading.faults:
        raise InvalidError(reading.faults)
    if len(reading.documents) != 1:
        raise InvalidError([Fault("must be one document")])
    return spec_of(reading.documents[0])


def is_same(one: bytes, other: bytes) -> bool:
    """Whether two canonical texts are equal, ignoring key order and JSON spelling in plugin Properties."""
    return one == other or (one.startswith(_GROUP) and other.startswith(_GROUP) and _meaning(one) == _meaning(other))


def _meaning(text: bytes) -> str:
    return json.dumps(json.loads(text, parse_int=float), sort_keys=True)


# --- Groups


def _group(spec: GroupSpec) -> str:
    ids = spec.allocation.logical_ids
    amounts = {"MaxSurge": spec.updating.max_surge, "MaxUnavailable": spec.updating.max_unavailable}
    updating = {name: amount for name, amount in amounts.items() if amount is not None}
    properties = _join(
        Allocation=_encode({"LogicalIDs": ids} if ids else {"Size": spec.allocation.size}),
        Instance=_plugin(spec.instance),
        Flavor=_plugin(spec.flavor),
        Images=_encode(spec.images) if spec.images else "",
        Updating=_encode(updating) if updating else "",
    )
    return _join(ID=_encode(spec.id), Properties=properties)


def _plugin(ref: PluginRef) -> str:
    return _join(Plugin=_encode(ref.plugin), Properties="" if ref.properties == NULL else ref.properties.decode())


def _join(**texts: str) -> str:
    """A JSON object of values that are already JSON. Empty texts are left out."""
    return "{" + ",".join(f'"{name}":{text}' for name, text in texts.items() if text) + "}"


# --- Workloads


def _object(part: Any, schema: type[Properties]) -> dict[str, object]:
    """The fields of a dataclass that differ from their defaults, by documented name."""
    if isinstance(part, Resources):
        return _resources(part)
    written = {
        name: _value(value, form)
        for name, attribute, default, form in _layout(part.__class__, schema)
        if (value := getattr(part, attribute)) is not default and value != default
    }
    match part:
        case WorkloadSpec(mode="global"):  # Mode takes the position of Count
            del written["Count"]
            return {"Name": part.name, "Image": part.image, "Mode": part.mode} | written
        case Device() if part.target == part.source:
            del written["Target"]
        case Gpus() if part.count < 0:
            written["Count"] = "all"
    return written


@cache
def _layout(kind: type, schema: type[Properties]) -> list[tuple[str, str, object, Form]]:
    """Documented name, dataclass attribute, default and form of each field. KeyError if the dataclass lacks one."""
    defaults = {field.name: field.default for field in fields(kind)}
    layout = []
    for name, form in forms(schema).items():
        if (kind, name) != (WorkloadSpec, "kind"):
            attribute = name if name in defaults else _RENAMED.get(name, f"{name}_s")
            layout.append((documented(name), attribute, defaults[attribute], form))
    return layout


def _value(value: Any, form: Form) -> object:
    if form.model:
        return _object(value, form.model)
    if form.inner and form.native is Shape.OBJECT:
        return {name: _value(item, form.inner) for name, item in value}
    if form.inner:
        return [_value(item, form.inner) for item in value]
    return _number(value) if isinstance(value, float) else value


def _resources(part: Resources) -> dict[str, object]:
    """The dataclass is flat and counts nano-CPUs. The division is reversible below 2^53, or nine million cores."""
    limits = _nonzero(Cpus=_number(part.limit_nano_cpus / NANO), Memory=part.limit_memory_bytes, Pids=part.limit_pids)
    reservations = _nonzero(Cpus=_number(part.reserve_nano_cpus / NANO), Memory=part.reserve_memory_bytes)
    return _nonzero(Limits=limits, Reservations=reservations)


def _nonzero(**values: object) -> dict[str, object]:
    return {name: value for name, value in values.items() if value}


def _number(amount: float) -> float:
    """Whole numbers are written without a fraction."""
    return int(amount) if amount.is_integer() else amount
