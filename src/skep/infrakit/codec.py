"""Encodes and decodes InfraKit's objects and JSON-RPC messages (infrakit-compat.md 2.1, 2.2, 2.4).

Encoders write every field. Decoders follow Go's rules and raise GoTypeError, in which `place` names the object.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from skep.model.errors import shortened
from skep.model.json import NULL, RawJson
from skep.model.machine import Attachment, CommittedGroup, GroupDescription, InstanceDescription, InstanceSpec
from skep.model.spec import Allocation
from skep.model.state import Health
from skep.specs.go_json import (
    GoDecodeError,
    GoTypeError,
    boolean,
    fields,
    first_value,
    if_plain,
    items,
    kind_of,
    list_of,
    object_of,
    optional_text,
    string,
    string_map,
    text,
    text_map,
    texts,
    truth,
    unsigned,
    written,
)

# --- Objects

_HEALTHS = (Health.UNKNOWN, Health.HEALTHY, Health.UNHEALTHY)


def instance_spec_to_wire(spec: InstanceSpec) -> RawJson:
    """Encodes an instance spec as `{"Properties":…,"Tags":…,"Init":…,"LogicalID":…,"Attachments":…}`.

    Empty tags and attachments are null.
    """
    attachments = [object_of(ID=string(item.id), Type=string(item.type)) for item in spec.attachments]
    return object_of(
        Properties=written(spec.properties),
        Tags=string_map(spec.tags),
        Init=string(spec.init),
        LogicalID=string(spec.logical_id),
        Attachments=list_of(attachments) if attachments else NULL,
    )


def instance_spec_from_wire(raw: RawJson, place: str = "Spec") -> InstanceSpec:
    """Decodes an instance spec."""
    found = fields(raw, ("Properties", "Tags", "Init", "LogicalID", "Attachments"), place)
    attachments = items(found.get("Attachments"), f"{place}.Attachments", "[]instance.Attachment")
    return InstanceSpec(
        properties=found.get("Properties", NULL),
        tags=text_map(found.get("Tags"), f"{place}.Tags"),
        init=text(found.get("Init"), f"{place}.Init"),
        logical_id=optional_text(found.get("LogicalID"), f"{place}.LogicalID"),
        attachments=tuple(_attachment(item, f"{place}.Attachments") for item in attachments),
    )


def _attachment(raw: RawJson, place: str) -> Attachment:
    found = fields(raw, ("ID", "Type"), place)
    return Attachment(text(found.get("ID"), f"{place}.ID"), text(found.get("Type"), f"{place}.Type"))


def description_to_wire(description: InstanceDescription) -> RawJson:
    """Encodes a machine as `{"ID":…,"LogicalID":…,"Tags":…}`. InfraKit has no field for the machine's state."""
    return object_of(
        ID=string(description.id), LogicalID=string(description.logical_id), Tags=string_map(description.tags)
    )


def description_from_wire(raw: RawJson, place: str = "Description") -> InstanceDescription:
    """Decodes a machine, which is assumed to be running."""
    found = fields(raw, ("ID", "LogicalID", "Tags"), place)
    return InstanceDescription(
        text(found.get("ID"), f"{place}.ID"),
        optional_text(found.get("LogicalID"), f"{place}.LogicalID"),
        text_map(found.get("Tags"), f"{place}.Tags"),
    )


class _Description(msgspec.Struct, forbid_unknown_fields=True):
    """A machine in its usual spelling. Long lists of these are converted in one step."""

    ID: str
    LogicalID: str | None = None
    Tags: dict[str, str] | None = None


_DESCRIPTIONS = msgspec.json.Decoder(list[_Description])


def descriptions_to_wire(descriptions: Sequence[InstanceDescription]) -> RawJson:
    """Encodes machines as a list, which is never null."""
    plain = if_plain(
        [_Description(machine.id, machine.logical_id, dict(machine.tags) or None) for machine in descriptions]
    )
    return plain or list_of([description_to_wire(machine) for machine in descriptions])


def descriptions_from_wire(raw: RawJson | None, place: str = "Descriptions") -> tuple[InstanceDescription, ...]:
    """Decodes a list of machines; empty for null."""
    try:
        usual = _DESCRIPTIONS.decode(raw or NULL)
    except msgspec.DecodeError:  # not the usual spelling: decode each machine by Go's rules
        return tuple(description_from_wire(machine, place) for machine in items(raw, place, "[]instance.Description"))
    return tuple(InstanceDescription(machine.ID, machine.LogicalID, machine.Tags or {}) for machine in usual)


def allocation_to_wire(allocation: Allocation) -> RawJson:
    """Encodes an allocation as `{"Size":…,"LogicalIDs":…}`.

    With logical IDs the size is 0. Without them, `LogicalIDs` is null.
    """
    names = allocation.logical_ids
    size = 0 if names else allocation.size
    return object_of(Size=str(size).encode(), LogicalIDs=list_of([string(name) for name in names]) if names else NULL)


def allocation_from_wire(raw: RawJson, place: str = "Allocation") -> Allocation:
    """Decodes an allocation, with both fields as sent. The caller checks whether both may be set."""
    found = fields(raw, ("Size", "LogicalIDs"), place)
    return Allocation(
        unsigned(found.get("Size"), f"{place}.Size"), texts(found.get("LogicalIDs"), f"{place}.LogicalIDs")
    )


def group_to_wire(group: CommittedGroup) -> RawJson:
    """Encodes a group as `{"ID":…,"Properties":…}`."""
    return object_of(ID=string(group.id), Properties=written(group.properties))


def group_from_wire(raw: RawJson, place: str = "Spec") -> CommittedGroup:
    """Decodes a group. Missing properties become null."""
    found = fields(raw, ("ID", "Properties"), place)
    return CommittedGroup(text(found.get("ID"), f"{place}.ID"), found.get("Properties", NULL))


def group_description_to_wire(description: GroupDescription) -> RawJson:
    """Encodes a group's description as `{"Instances":[…],"Converged":…}`.

    skep adds an optional `"Error"`, which InfraKit's programs ignore.
    """
    error = {"Error": string(description.error)} if description.error else {}
    instances = descriptions_to_wire(description.instances)
    return object_of(Instances=instances, Converged=boolean(description.converged), **error)


def group_description_from_wire(raw: RawJson, place: str = "Description") -> GroupDescription:
    """Decodes a group description. Null instances become empty."""
    found = fields(raw, ("Instances", "Converged", "Error"), place)
    return GroupDescription(
        descriptions_from_wire(found.get("Instances"), f"{place}.Instances"),
        truth(found.get("Converged"), f"{place}.Converged"),
        text(found.get("Error"), f"{place}.Error"),
    )


def health_to_wire(health: Health) -> RawJson:
    """Encodes a health as a number: 0 unknown, 1 healthy, 2 unhealthy."""
    return RawJson(str(_HEALTHS.index(health)).encode())


def health_from_wire(raw: RawJson | None) -> Health:
    """Decodes a health. Numbers above 2 mean unknown."""
    number = unsigned(raw, "HealthyResponse.Health")
    return _HEALTHS[number] if number < len(_HEALTHS) else Health.UNKNOWN


# --- JSON-RPC 2.0, without batches

SERVER_ERROR = -32000
"""Plugin errors and unknown methods."""

INVALID_REQUEST = -32600
"""A JSON-RPC version other than 2.0, or parameters of the wrong type."""

PARSE_ERROR = -32700
"""A field of the envelope has the wrong type."""

MESSAGE_MAX = 16_000
"""Maximum characters of an error, which may quote the output of a subprocess."""

_NAMES = ("jsonrpc", "method", "params", "id")


@dataclass(frozen=True, slots=True)
class Request:
    """A decoded JSON-RPC call.

    `id` stays raw JSON, so that numbers are echoed exactly. None means that no response is wanted.
    """

    id: bytes | None
    service_method: str
    params: RawJson


@dataclass(frozen=True, slots=True)
class Refusal:
    """The response to an invalid request; empty if the request has no ID."""

    body: bytes


class RpcError(Exception):
    """An error returned by the peer."""

    def __init__(self, code: int, message: str) -> None:
        self.code = code
        self.message = message
        super().__init__(message)


def decode_request(body: bytes) -> Request | Refusal:
    """Decodes a request. Invalid JSON, a batch, or an invalid call without an ID gives an empty Refusal."""
    try:
        found = fields(first_value(body), _NAMES)
    except GoDecodeError:
        return Refusal(b"")
    id = found.get("id", NULL)
    request_id = None if id == NULL else bytes(id)
    try:
        version = text(found.get("jsonrpc"), "serverRequest.jsonrpc")
        method = text(found.get("method"), "serverRequest.method")
    except GoTypeError as fault:
        return _refusal(request_id, PARSE_ERROR, str(fault), NULL)
    params = found.get("params", NULL)
    if version != "2.0":
        data = object_of(
            jsonrpc=string(version), method=string(method), params=written(params), id=written(RawJson(id))
        )
        return _refusal(request_id, INVALID_REQUEST, "jsonrpc must be 2.0", data)
    return Request(request_id, method, params)


def _refusal(id: bytes | None, code: int, message: str, data: RawJson) -> Refusal:
    return Refusal(b"" if id is None else error(id, code, message, data))


def result(id: bytes, value: RawJson) -> bytes:
    """Encodes a success response. `value` is sent unchanged."""
    return b'{"jsonrpc":"2.0","result":' + value + b',"id":' + id + b"}\n"


def error(id: bytes, code: int, message: str, data: RawJson = NULL) -> bytes:
    """Encodes an error response."""
    error_json = object_of(code=str(code).encode(), message=string(message), data=data)
    return b'{"jsonrpc":"2.0","error":' + error_json + b',"id":' + id + b"}\n"


def encode_request(service_method: str, params: RawJson, id: int) -> bytes:
    """Encodes the body of a call."""
    return object_of(jsonrpc=b'"2.0"', method=string(service_method), params=params, id=str(id).encode())


def decode_answer(body: bytes) -> RawJson:
    """Decodes a response, and returns its result.

    Raises RpcError for an error or a null result, and GoDecodeError for an invalid response.
    """
    found = fields(first_value(body), ("result", "error"))
    error_json = found.get("error", NULL)
    if error_json != NULL:
        raise _rpc_error(error_json)
    if found.get("result", NULL) == NULL:
        raise RpcError(SERVER_ERROR, "result is null")
    return found["result"]


def _rpc_error(error: RawJson) -> RpcError:
    """Decodes a response's error, shortened for terminals and logs.

    Any value other than an error object becomes the message.
    """
    try:
        found = fields(error, ("code", "message"))
        return RpcError(_code(found.get("code", NULL)), shortened(text(found.get("message")), MESSAGE_MAX))
    except GoDecodeError:
        return RpcError(SERVER_ERROR, shortened(error.decode(errors="replace"), MESSAGE_MAX))


def _code(raw: RawJson) -> int:
    is_small_integer = kind_of(raw) == "number" and raw.lstrip(b"-").isdigit() and len(raw) < 12
    return int(raw) if is_small_integer else SERVER_ERROR
