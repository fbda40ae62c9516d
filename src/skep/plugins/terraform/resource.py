"""Encodes machines as Terraform resources, and decodes them from files and from the state. No I/O.

The layout is InfraKit's: `{"resource":{TYPE:{NAME:VALUE}}}`. Clouds may alter tags, so the exact tags and logical ID
are also stored in a `//` comment, which Terraform ignores (infrakit-compat.md 5.3).
"""

import base64
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

import msgspec

from skep.model.errors import RejectedError
from skep.model.machine import InstanceSpec
from skep.plugins.cloud.tags import labelled, readable, unpacked
from skep.plugins.registry import GROUP_TAG

LOGICAL_ID_TAG = "LogicalID"
NAME_TAG = "Name"

Fields = dict[str, msgspec.Raw]
"""An object whose values stay as they were written."""

_Tags = dict[str, str | int | float | bool] | list[str]


@dataclass(frozen=True, slots=True)
class Wanted:
    """Parsed properties: the resource's type and arguments."""

    type: str
    value: Mapping[str, msgspec.Raw]


@dataclass(frozen=True, slots=True)
class Machine:
    """A resource that is a machine of this plugin."""

    name: str
    type: str
    tags: Mapping[str, str]
    logical_id: str | None = None

    @property
    def address(self) -> str:
        """The resource's Terraform address."""
        return f"{self.type}.{self.name}"


class _Note(msgspec.Struct):
    """A machine's exact tags and logical ID, stored in the file's `//` comment."""

    tags: dict[str, str] = msgspec.field(name="Tags", default_factory=dict)
    logical_id: str | None = msgspec.field(name="LogicalID", default=None)
    converted: dict[str, str] = msgspec.field(name="Converted", default_factory=dict)
    """The user's tags as written, if they had to be converted to labels."""


class _Comment(msgspec.Struct):
    skep: _Note | None = None


class _File(msgspec.Struct):
    resource: dict[str, dict[str, dict[str, msgspec.Raw]]]
    comment: msgspec.Raw = msgspec.field(name="//", default=msgspec.Raw(b"null"))


# --- Resource types


def _map(given: Mapping[str, str], tags: Mapping[str, str]) -> object:
    return {**given, **tags}


def _pairs(given: Mapping[str, str], tags: Mapping[str, str]) -> object:
    """Format tags as a list of `name:value`, as InfraKit writes them for SoftLayer."""
    return [f"{name}:{value}" if value else name for name, value in {**given, **tags}.items()]


def _labels(given: Mapping[str, str], tags: Mapping[str, str]) -> object:
    return {**given, **labelled(tags)}


def _label_pairs(given: Mapping[str, str], tags: Mapping[str, str]) -> object:
    return _pairs({**given, **labelled(tags)}, {})


@dataclass(frozen=True, slots=True)
class Kind:
    """Where a resource type takes tags and Init, as paths of attributes.

    `write` merges the user's tags and the machine's into the provider's format. `is_base64`: the provider expects
    Init in Base64. `packs`: the provider restricts tags, so they are packed (cloud/tags.py). `hostname`: the
    machine's name is also set as its hostname.
    """

    tags: tuple[str, ...]
    init: tuple[str, ...]
    write: Callable[[Mapping[str, str], Mapping[str, str]], object] = _map
    packs: bool = False
    is_base64: bool = False
    hostname: bool = False


_SOFTLAYER = Kind(("tags",), ("user_metadata",), _pairs, hostname=True)

KINDS: Mapping[str, Kind] = {
    "aws_instance": Kind(("tags",), ("user_data",)),
    "azurerm_linux_virtual_machine": Kind(("tags",), ("custom_data",), is_base64=True),
    "azurerm_virtual_machine": Kind(("tags",), ("os_profile", "custom_data")),
    "digitalocean_droplet": Kind(("tags",), ("user_data",), _label_pairs, packs=True),
    "google_compute_instance": Kind(("labels",), ("metadata_startup_script",), _labels, packs=True),
    "hcloud_server": Kind(("labels",), ("user_data",), _labels, packs=True),
    "ibm_compute_vm_instance": _SOFTLAYER,
    "openstack_compute_instance_v2": Kind(("metadata",), ("user_data",)),
    "softlayer_virtual_guest": _SOFTLAYER,
    "terraform_data": Kind(("input", "tags"), ("input", "init")),
}
"""Formats of current providers. DigitalOcean and Google reject the tag map that InfraKit wrote."""

_ADDRESSES: Mapping[str, tuple[str, ...]] = {
    "aws_instance": ("public_ip", "private_ip"),
    "azurerm_linux_virtual_machine": ("public_ip_address", "private_ip_address"),
    "digitalocean_droplet": ("ipv4_address", "ipv4_address_private"),
    "google_compute_instance": ("network_interface.access_config.nat_ip", "network_interface.network_ip"),
    "hcloud_server": ("ipv4_address", "network.ip"),
    "ibm_compute_vm_instance": ("ipv4_address", "ipv4_address_private"),
    "openstack_compute_instance_v2": ("access_ip_v4",),
    "softlayer_virtual_guest": ("ipv4_address", "ipv4_address_private"),
    "terraform_data": ("input.value.address",),
}
"""The attributes that hold a machine's address, the preferred one first."""


# --- Encoding


def encoded(name: str, wanted: Wanted, spec: InstanceSpec) -> bytes:
    """Return a machine's file. Raise RejectedError if Init or tags cannot be added to the user's properties."""
    kind = KINDS.get(wanted.type)
    value = dict(wanted.value)
    tags = _all_tags(name, spec)
    note: dict[str, object] = {"Tags": dict(spec.tags), "LogicalID": spec.logical_id}
    if kind is not None:
        if converted := _put_tags(value, kind, tags):
            note["Converted"] = converted
        _put_init(value, kind, spec.init)
        if kind.hostname:
            value["hostname"] = _raw(name)
    elif spec.init:
        kinds = ", ".join(KINDS)
        raise RejectedError(f"resource type {wanted.type} does not support Init; supported types: {kinds}")
    return msgspec.json.encode({"//": {"skep": note}, "resource": {wanted.type: {name: value}}})


def _all_tags(name: str, spec: InstanceSpec) -> dict[str, str]:
    """Add InfraKit's two extra tags: the logical ID and a default Name."""
    tags = {NAME_TAG: name, **spec.tags}
    return tags if spec.logical_id is None else {**tags, LOGICAL_ID_TAG: spec.logical_id}


def _put_tags(value: Fields, kind: Kind, tags: Mapping[str, str]) -> dict[str, str]:
    """Add the tags. If the provider uses labels, convert and return the `tags` map that InfraKit's specs contain."""
    is_converted = kind.tags == ("labels",) and _is_object(value.get("tags"))
    converted = _given_tags(value.pop("tags"), kind) if is_converted else {}
    given = _given_tags(_get(value, kind.tags), kind) | readable(converted)
    safe = tags if kind.packs else {_plain(name): _plain(text) for name, text in tags.items()}
    _set(value, kind.tags, lambda _: _raw(kind.write(given, safe)))
    return converted


def _given_tags(raw: msgspec.Raw | None, kind: Kind) -> dict[str, str]:
    """Return the user's tags. Raise RejectedError for a value that cannot be extended, such as an expression."""
    if raw is None or bytes(raw).strip() == b"null":
        return {}
    try:
        given = msgspec.json.decode(raw, type=_Tags)
    except msgspec.DecodeError as error:
        raise RejectedError(
            f"tags can't be added to {'.'.join(kind.tags)}: it must be a map or a list of strings"
        ) from error
    return _as_tags(given)


def _put_init(value: Fields, kind: Kind, init: str) -> None:
    """Append Init to the user's value, on a new line."""
    if not init:
        return

    def joined(before: msgspec.Raw | None) -> msgspec.Raw:
        text = msgspec.json.decode(before, type=str | None) if before is not None else None
        if not kind.is_base64:
            return _raw(f"{text}\n{_plain(init)}" if text else _plain(init))
        first = base64.b64decode(text) + b"\n" if text else b""
        return _raw(base64.b64encode(first + init.encode()).decode())

    try:
        _set(value, kind.init, joined)
    except (msgspec.DecodeError, ValueError) as error:
        raise RejectedError(
            f"Init can't be added to {'.'.join(kind.init)}: the existing value is not a valid string"
        ) from error


def _plain(text: str) -> str:
    """Escape Terraform's template syntax."""
    return text.replace("${", "$${").replace("%{", "%%{")


def _raw(value: object) -> msgspec.Raw:
    return msgspec.Raw(msgspec.json.encode(value))


def _is_object(raw: msgspec.Raw | None) -> bool:
    return raw is not None and bytes(raw).lstrip().startswith(b"{")


def _get(value: Mapping[str, msgspec.Raw], path: tuple[str, ...]) -> msgspec.Raw | None:
    raw = value.get(path[0])
    if len(path) == 1:
        return raw
    if not _is_object(raw):
        return None
    assert raw is not None
    return _get(msgspec.json.decode(raw, type=dict[str, msgspec.Raw]), path[1:])


def _set(value: Fields, path: tuple[str, ...], change: Callable[[msgspec.Raw | None], msgspec.Raw]) -> None:
    """Change the value at the path, creating missing objects. A block may be a list of one object."""
    name = path[0]
    raw = value.get(path[0])
    if len(path) == 1:
        value[name] = change(raw)
        return
    is_list = raw is not None and bytes(raw).lstrip().startswith(b"[")
    try:
        [inner] = msgspec.json.decode(raw, type=list[Fields]) if raw is not None and is_list else [_fields(raw)]
    except (msgspec.DecodeError, ValueError) as error:
        raise RejectedError(
            f"{name} in the properties must be an object, because tags and Init are added to it"
        ) from error
    _set(inner, path[1:], change)
    value[name] = _raw([inner] if is_list else inner)


def _fields(raw: msgspec.Raw | None) -> Fields:
    return msgspec.json.decode(raw, type=Fields) if raw is not None else {}


# --- Decoding


def decoded(name: str, text: bytes) -> Machine:
    """Decode a machine file of skep or InfraKit, with the tags in its properties. Raise ValueError if it is invalid."""
    try:
        file = msgspec.json.decode(text, type=_File)
        comment = msgspec.convert(msgspec.json.decode(file.comment), _Comment) if _is_object(file.comment) else None
    except (msgspec.DecodeError, msgspec.ValidationError) as error:
        raise ValueError(str(error)) from error
    found = [(type, resources[name]) for type, resources in file.resource.items() if name in resources]
    if len(found) != 1 or sum(map(len, file.resource.values())) != 1:
        raise ValueError(f"the file must contain exactly one resource, named {name}")
    [(type, value)] = found
    kind = KINDS.get(type)
    written = _tags_in(_get(value, kind.tags if kind else ("tags",)))
    note = None if comment is None else comment.skep
    if note is None:  # InfraKit wrote this file
        tags = _tags_in(value.get("tags")) or written
        return Machine(name, type, tags, tags.get(LOGICAL_ID_TAG))
    # Replace the tags that `encoded` added or converted with their exact form from the note.
    added = _all_tags(name, InstanceSpec(tags=note.tags, logical_id=note.logical_id)) if kind else {}
    own = _without(written, labelled(added) if kind and kind.packs else map(_plain, added))
    return Machine(name, type, _without(own, readable(note.converted)) | note.converted | note.tags, note.logical_id)


def _without(tags: Mapping[str, str], names: Iterable[str]) -> dict[str, str]:
    dropped = set(names)
    return {name: text for name, text in tags.items() if name not in dropped}


def init_in(machine: Machine, text: bytes) -> str:
    """Return the file's user data, which ends with Init, or "" if it is unknown."""
    kind = KINDS.get(machine.type)
    if kind is None:
        return ""
    try:
        value = msgspec.json.decode(text, type=_File).resource[machine.type][machine.name]
        raw = _get(value, kind.init)
        init = msgspec.json.decode(raw, type=str | None) if raw is not None else None
        return base64.b64decode(init or "").decode() if kind.is_base64 else _unescaped(init or "")
    except (msgspec.DecodeError, KeyError, ValueError):
        return ""


def _unescaped(text: str) -> str:
    return text.replace("$${", "${").replace("%%{", "%{")


def of_state(type: str, name: str, attributes: Mapping[str, msgspec.Raw]) -> Machine | None:
    """Build a machine from a resource's tags in the state. Return None without a group tag.

    With a shared state, this finds machines whose files are on another host (infrakit-compat.md 7, 20).
    """
    kind = KINDS.get(type)
    if kind is None:
        return None
    path = ("input", "value", "tags") if kind.tags == ("input", "tags") else kind.tags
    written = _tags_in(_get(attributes, path))
    tags = unpacked(written) if kind.packs else written
    if GROUP_TAG not in tags:
        return None
    if kind.packs:
        tags = _without(written, labelled(tags)) | tags
    logical_id = tags.pop(LOGICAL_ID_TAG, None)
    if tags.get(NAME_TAG) == name:
        del tags[NAME_TAG]
    return Machine(name, type, tags, logical_id)


def address_in(type: str, attributes: Mapping[str, msgspec.Raw]) -> str:
    """Return a resource's public address from the state, or else its private one, or ""."""
    for path in _ADDRESSES.get(type, ()):
        first, *rest = path.split(".")
        value = msgspec.json.decode(attributes[first]) if first in attributes else None
        for name in rest:
            block = value[0] if isinstance(value, list) and value else value
            value = block.get(name) if isinstance(block, dict) else None
        if isinstance(value, str) and value:
            return value
    return ""


def _tags_in(raw: msgspec.Raw | None) -> dict[str, str]:
    """Read tags from a map or a list of `name:value`. Other values give no tags."""
    try:
        return _as_tags(msgspec.json.decode(raw, type=_Tags)) if raw is not None else {}
    except msgspec.DecodeError:
        return {}


def _as_tags(given: _Tags) -> dict[str, str]:
    if isinstance(given, list):
        return {name: text for name, _, text in (pair.partition(":") for pair in given)}
    return {name: text if isinstance(text, str) else str(text).lower() for name, text in given.items()}
