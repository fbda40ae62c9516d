"""The canonical JSON of a spec: the text that is stored, compared and shown.

A workload is written from its schema, in the schema's order and without defaults. A new field needs no code here if the
dataclass uses the same name as the schema, with or without the suffix `_s`. Plugin Properties are kept as written.

A stack's service is stored as its Engine API body, because Docker accepts more than the workload schema does. Its
fields are derived when it is read. Users see these fields, and never the body.
"""

import json
import math
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import fields, replace
from functools import cache
from typing import Any

from skep.model.domains.routers import implied_labels
from skep.model.errors import Fault, InvalidError
from skep.model.json import NULL, RawJson
from skep.model.maintenance import MaintenancePolicy
from skep.model.spec import (
    Device,
    Gpus,
    GroupSpec,
    HealthCheck,
    Pairs,
    PluginRef,
    Resources,
    Restart,
    Spec,
    StackSpec,
    WorkloadSpec,
)
from skep.model.stack import StackOrigin, StackService
from skep.specs import stack
from skep.specs.hidden_values import NO_VALUES, PUBLIC_FIELDS, HiddenValues, looks_secret
from skep.specs.json_reader import Shape, read_json
from skep.specs.maintenance_policy import maintenance_document
from skep.specs.parse import ParsedSpec, spec_of
from skep.specs.schema import Properties, documented
from skep.specs.stack_service import workload_of
from skep.specs.urls import shown_settings
from skep.specs.validation import Form, forms
from skep.specs.workload import FOREVER, INHERIT, NANO, NetworkPart, WorkloadDocument

_RENAMED = {"max_attempts": "attempts_max", "max_failure_ratio": "failure_ratio_max", "device_ids": "ids"}
"""Schema fields that have a different name in their dataclass."""

_GROUP = b'{"ID":'
_STACK_SERVICE = b'{"StackService":'
_encode = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


def to_json(spec: Spec) -> bytes:
    """The spec as compact JSON. Equal specs give equal bytes."""
    if isinstance(spec, WorkloadSpec) and spec.stack:
        return _stack_service(spec, spec.stack)
    if isinstance(spec, StackSpec):
        return stack.compact(stack.document(spec)).encode()
    if isinstance(spec, GroupSpec):
        return _group(spec).encode()
    return _encode(_object(spec, WorkloadDocument)).encode()


def shown_text(spec: Spec) -> str:
    """The text that users see. It differs from the stored text only for a stack's service."""
    if isinstance(spec, WorkloadSpec) and spec.stack:
        origin = {"Name": spec.stack.stack, "Service": spec.stack.service, "ResolveImage": spec.stack.resolve_image}
        return _encode(_object(spec, WorkloadDocument) | {"Stack": origin})
    return to_json(spec).decode()


def from_json(text: bytes) -> Spec:
    """Read a spec that `to_json` wrote. Raises InvalidError for an invalid text."""
    if text.startswith(_STACK_SERVICE):
        return _read_stack_service(text)
    reading = read_json(text.decode(errors="surrogateescape"))
    if reading.faults:
        raise InvalidError(reading.faults)
    if len(reading.documents) != 1:
        raise InvalidError([Fault("must be one document")])
    return spec_of(reading.documents[0])


def is_same(one: bytes, other: bytes) -> bool:
    """Whether two canonical texts are equal, ignoring key order and JSON spelling in plugin Properties."""
    if one == other:
        return True
    are_groups = one.startswith(_GROUP) and other.startswith(_GROUP)
    return are_groups and _normalised(one) == _normalised(other)


def _normalised(text: bytes) -> str:
    """The text with sorted keys and one spelling for each number, for comparisons."""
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
        Maintenance=_maintenance(spec.maintenance) if spec.maintenance else "",
    )
    return _join(ID=_encode(spec.id), Properties=properties)


def _maintenance(policy: MaintenancePolicy) -> str:
    values = maintenance_document(policy).items()
    return _encode({name: _number(value) if isinstance(value, float) else value for name, value in values})


def _plugin(ref: PluginRef) -> str:
    return _join(Plugin=_encode(ref.plugin), Properties="" if ref.properties == NULL else ref.properties.decode())


def _join(**texts: str) -> str:
    """A JSON object of values that are already JSON. Empty texts are left out."""
    return "{" + ",".join(f'"{name}":{text}' for name, text in texts.items() if text) + "}"


# --- Services of stacks


def _stack_service(spec: WorkloadSpec, origin: StackOrigin) -> bytes:
    stored = {
        "Stack": origin.stack,
        "Service": origin.service,
        "Cluster": spec.cluster,
        "Count": spec.count,
        "ResolveImage": origin.resolve_image,
        "Body": origin.body,
        "EngineOnly": origin.engine_only,
    }
    if options := stack.options_document(origin.options):
        stored["Options"] = options
    return json.dumps({"StackService": stored}, sort_keys=True, separators=(",", ":")).encode()


def _read_stack_service(text: bytes) -> WorkloadSpec:
    try:
        stored = json.loads(text)["StackService"]
        options = stack.options_of(stored.get("Options", {}))
        service = StackService(stored["Service"], stored["Body"], (), stored["EngineOnly"], options)
        spec = workload_of(service, stored["Stack"], stored["Cluster"], stored["ResolveImage"])
        return replace(spec, count=int(stored["Count"]))
    except (ValueError, KeyError, TypeError) as error:
        raise InvalidError([Fault("is not a valid service of a stack")]) from error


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
    if isinstance(part, WorkloadSpec) and part.attachments:
        attached = {attachment.name: _object(attachment, NetworkPart) for attachment in part.attachments}
        written["Networks"] = [attached.get(name, name) for name in part.networks]
    match part:
        case WorkloadSpec(mode="global"):  # Mode takes the position of Count
            del written["Count"]
            return {"Name": part.name, "Image": part.image, "Mode": part.mode} | written
        case Device() if part.target == part.source:
            del written["Target"]
        case Gpus() if part.count < 0:
            written["Count"] = "all"
        case HealthCheck(test=()):
            written["Test"] = INHERIT
        case Restart(window_s=math.inf):
            written["Window"] = FOREVER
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
    """The JSON value of a field, by the form that its schema declares."""
    if form.model and not isinstance(value, str):  # a network without options is written as its name
        return _object(value, form.model)
    if form.inner and form.native is Shape.OBJECT:
        return {name: _value(item, form.inner) for name, item in value}
    if form.inner:
        return [_value(item, form.inner) for item in value]
    return _number(value) if isinstance(value, float) else value


def _resources(part: Resources) -> dict[str, object]:
    """Write `Resources` in its nested form, with CPUs in cores.

    The dataclass is flat and counts nano-CPUs. The division is reversible below 2^53, or nine million cores.
    """
    limits = _nonzero(Cpus=_number(part.limit_nano_cpus / NANO), Memory=part.limit_memory_bytes, Pids=part.limit_pids)
    reservations = _nonzero(
        Cpus=_number(part.reserve_nano_cpus / NANO),
        Memory=part.reserve_memory_bytes,
        Generic=dict(part.reserve_generic),
    )
    return _nonzero(Limits=limits, Reservations=reservations)


def _nonzero(**values: object) -> dict[str, object]:
    return {name: value for name, value in values.items() if value}


def _number(amount: float) -> float:
    """Convert a whole number to an int, so that it is written without a fraction."""
    return int(amount) if amount.is_integer() else amount


# --- The text that viewers see
#
# Replaces sensitive spec values with hashes for viewers, and rejects these hashes as input.

_HIDDEN = re.compile(r"\s*hmac:[0-9a-f]{12}\s*", re.IGNORECASE)

_Json = None | bool | str | list["_Json"] | dict[str, "_Json"]
"""JSON whose numbers are kept as they were written."""


def hidden_text(spec: Spec, keyed_hash: Callable[[str], str], others: HiddenValues = NO_VALUES) -> str:
    """The canonical text of a spec for viewers: a keyed hash for each value of Env and of the plugins' Properties.

    The options of log, volume and network drivers are hidden too. Commands, health checks and labels are hidden if
    they look like a password or a login, or contain a hidden value of this spec or of `others`.
    Equal values have equal hashes, so that viewers can tell that a value was changed.
    """

    def hide(value: str) -> str:
        return f"hmac:{keyed_hash(value)[:12]}"

    if isinstance(spec, StackSpec):
        return stack.compact(stack_summary(spec, hide, others | HiddenValues.of(spec)))
    if isinstance(spec, GroupSpec):
        hidden: Spec = _hidden_group(spec, hide)
    else:
        hidden = _hidden_workload(spec, hide, others)
    return shown_text(hidden)


def stack_summary(
    spec: StackSpec, hide: Callable[[str], str] | None = None, others: HiddenValues = NO_VALUES
) -> dict[str, Any]:
    """A stack with its services in the form of workload specs, for viewers and for comparing revisions.

    Engine API bodies can have credentials anywhere, so `hide` replaces every value in those of the other objects.
    """
    summary: dict[str, Any] = json.loads(to_json(spec))
    for service in spec.contents.services:
        workload = workload_of(service, spec.name, "", spec.resolve_image)
        implied = implied_labels(workload.name, service.options).items()
        workload = replace(workload, service_labels=tuple(one for one in workload.service_labels if one not in implied))
        order = summary["Services"][service.name].get("DependsOn")
        shown = _object(_hidden_workload(workload, hide, others) if hide else workload, WorkloadDocument)
        shown |= shown_settings(service.options) | stack.set_settings(service.options, hide)
        if service.options.rollback == "keep":
            shown["OnRollback"] = "keep"
        if order:
            shown["DependsOn"] = order
        summary["Services"][service.name] = shown
    for section in ("Networks", "Configs", "Secrets"):
        for body in summary.get(section, {}).values():
            body |= {
                name: _hidden_scalars(part, hide) for name, part in body.items() if hide and name not in PUBLIC_FIELDS
            }
    return summary


def _hidden_workload(spec: WorkloadSpec, hide: Callable[[str], str], others: HiddenValues) -> WorkloadSpec:
    """The workload with `hide` applied to its sensitive values."""
    known = others | HiddenValues.of(spec)

    def is_secret(name: str, *words: str) -> bool:
        return looks_secret(name, " ".join(words)) or known.are_in(" ".join(words))

    if is_secret("", *spec.command, *spec.args):
        spec = replace(spec, command=tuple(map(hide, spec.command)), args=tuple(map(hide, spec.args)))
    check = spec.health_check
    if check is not None and is_secret("", *check.test):
        spec = replace(spec, health_check=replace(check, test=(check.test[0], *map(hide, check.test[1:]))))

    def values(pairs: Pairs) -> Pairs:
        return tuple((name, hide(value)) for name, value in pairs)

    def labels(pairs: Pairs) -> Pairs:
        return tuple((name, hide(value) if is_secret(name, value) else value) for name, value in pairs)

    return replace(
        spec,
        env=values(spec.env),
        labels=labels(spec.labels),
        service_labels=labels(spec.service_labels),
        container_labels=labels(spec.container_labels),
        logging=replace(spec.logging, options=values(spec.logging.options)),
        mounts=tuple(replace(part, options=values(part.options), labels=labels(part.labels)) for part in spec.mounts),
        attachments=tuple(replace(part, options=values(part.options)) for part in spec.attachments),
    )


def _hidden_group(spec: GroupSpec, hide: Callable[[str], str]) -> GroupSpec:
    policy = spec.maintenance
    if policy and policy.work.run:
        policy = replace(policy, work=replace(policy.work, run=hide(policy.work.run)))
    instance = _hidden_plugin(spec.instance, hide)
    flavor = _hidden_plugin(spec.flavor, hide)
    return replace(spec, instance=instance, flavor=flavor, maintenance=policy)


def _hidden_plugin(ref: PluginRef, hide: Callable[[str], str]) -> PluginRef:
    hidden = json.dumps(_hidden_scalars(_read(ref.properties), hide), ensure_ascii=False, separators=(",", ":"))
    return PluginRef(ref.plugin, RawJson(hidden.encode(errors="surrogateescape")))


def _read(properties: RawJson) -> _Json:
    value: _Json = json.loads(properties.decode(errors="surrogateescape"), parse_int=str, parse_float=str)
    return value


def _hidden_scalars(value: _Json, hide: Callable[[str], str]) -> _Json:
    """The value with `hide` applied to every scalar but null."""
    match value:
        case None:
            return None
        case dict():
            return {name: _hidden_scalars(part, hide) for name, part in value.items()}
        case list():
            return [_hidden_scalars(part, hide) for part in value]
        case _:
            return hide(str(value))


def hidden_faults(parsed: ParsedSpec) -> tuple[Fault, ...]:
    """A fault for each hashed value. Storing the hash would overwrite the real value."""
    return tuple(
        Fault(
            "is the hash that viewers see in place of a hidden value: write the real value, or run `inspect` "
            "as an admin to get the full spec",
            path,
            parsed.file,
            parsed.line_of(path),
        )
        for path, text in _texts(parsed.spec)
        if _HIDDEN.fullmatch(text)
    )


def _texts(spec: Spec) -> Iterator[tuple[str, str]]:
    """The path and value of each string that `hidden_text` may hide."""
    if isinstance(spec, GroupSpec):
        yield from _leaves(_read(spec.instance.properties), "Properties.Instance.Properties")
        yield from _leaves(_read(spec.flavor.properties), "Properties.Flavor.Properties")
        yield from _leaves(spec.maintenance.work.run if spec.maintenance else None, "Properties.Maintenance.Run")
    elif isinstance(spec, StackSpec):
        for name, part in json.loads(to_json(spec)).items():
            yield from _leaves(part, name)
    else:
        yield from ((f"Env.{name}", value) for name, value in spec.env)
        yield from ((f"Labels.{name}", value) for name, value in spec.labels)
        yield from _leaves(dict(spec.service_labels), "ServiceLabels")
        yield from _leaves(dict(spec.container_labels), "ContainerLabels")
        yield from _leaves(dict(spec.logging.options), "Logging.Options")
        yield from _leaves([{"Options": dict(m.options), "Labels": dict(m.labels)} for m in spec.mounts], "Mounts")
        for network in spec.attachments:
            yield from _leaves(dict(network.options), f"Networks[{spec.networks.index(network.name)}].Options")
        yield from _leaves([*spec.command], "Command")
        yield from _leaves([*spec.args], "Args")
        yield from _leaves([*spec.health_check.test] if spec.health_check else None, "HealthCheck.Test")


def _leaves(value: _Json, path: str) -> Iterator[tuple[str, str]]:
    """The path and text of each string in a value."""
    if isinstance(value, Mapping):
        for name, part in value.items():
            yield from _leaves(part, f"{path}.{name}")
    elif isinstance(value, str):
        yield path, value
    elif isinstance(value, Sequence):
        for index, part in enumerate(value):
            yield from _leaves(part, f"{path}[{index}]")
