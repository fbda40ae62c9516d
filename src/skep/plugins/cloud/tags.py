"""Translates tags and user data into the `ex_…` arguments of each libcloud driver, and reads tags back.

Some clouds forbid upper case, dots and `=` in labels, but InfraKit's tags contain them. On these clouds, all tags are
packed losslessly into dedicated labels. Each also gets a simplified label for people (infrakit-compat.md 7, 22).
"""

import base64
import binascii
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, Protocol

import msgspec

# --- Packed tags

PREFIX = "skep-tags-"
CHUNK_CHARS = 60
"""The strictest clouds limit label values to 63 characters."""

_FORBIDDEN = re.compile(r"[^a-z0-9_-]")


def packed(tags: Mapping[str, str]) -> dict[str, str]:
    """Labels `skep-tags-00`, `skep-tags-01`, …: lower case letters, digits and dashes in names and values."""
    text = msgspec.json.encode(dict(sorted(tags.items())))
    code = base64.b32encode(text).decode().rstrip("=").lower()
    chunks = [code[start : start + CHUNK_CHARS] for start in range(0, len(code), CHUNK_CHARS)]
    return {f"{PREFIX}{number:02}": chunk for number, chunk in enumerate(chunks)}


def unpacked(labels: Mapping[str, str]) -> dict[str, str]:
    """Decode packed tags. Return no tags if the labels are missing or incomplete."""
    code = "".join(labels[name] for name in sorted(labels) if name.startswith(PREFIX)).upper()
    try:
        text = base64.b32decode(code + "=" * (-len(code) % 8))
        return msgspec.json.decode(text, type=dict[str, str])
    except (binascii.Error, ValueError, msgspec.DecodeError):
        return {}


def readable(tags: Mapping[str, str]) -> dict[str, str]:
    """Convert tags to labels for display only. Forbidden characters become dashes."""
    labels = {_plain(name): _plain(value) for name, value in tags.items()}
    return {name: value for name, value in labels.items() if name and not name.startswith(PREFIX)}


def _plain(text: str) -> str:
    """Sanitise a label. The result is empty or starts with a letter, as label names must."""
    return _FORBIDDEN.sub("-", text.lower()).lstrip("0123456789_-")[:63].rstrip("_-")


def labelled(tags: Mapping[str, str]) -> dict[str, str]:
    """Return the readable and the packed labels together."""
    return readable(tags) | packed(tags)


# --- Provider dialects

Options = dict[str, Any]
"""Arguments of a driver's create_node."""


class Node(Protocol):
    """A libcloud node. `extra` is provider-specific."""

    id: Any
    name: str
    state: Any
    extra: dict[str, Any]
    created_at: Any


class Driver(Protocol):
    """The subset of libcloud's NodeDriver that skep uses."""

    def list_nodes(self, **options: Any) -> Sequence[Node]: ...
    def list_sizes(self) -> Sequence[Any]: ...
    def list_locations(self) -> Sequence[Any]: ...
    def create_node(self, name: str, size: Any, image: Any, **options: Any) -> Node: ...
    def destroy_node(self, node: Any) -> bool: ...


@dataclass(frozen=True, slots=True)
class Request:
    """A new machine's tags, user data (may be empty) and idempotency token."""

    tags: Mapping[str, str]
    init: str
    token: str


@dataclass(frozen=True, slots=True)
class Dialect:
    """A provider's conventions. `options` turns a request into arguments, and `tags` reads a node's tags.

    by_name: sizes, images and locations are passed as written, without a lookup.
    objects: arguments that the driver expects as objects with an ID or name.
    everywhere: arguments for listing machines in all locations that `create_node` can reach.
    """

    options: Callable[[Request], Options]
    tags: Callable[[Node], Mapping[str, str]]
    by_name: bool = False
    objects: frozenset[str] = frozenset()
    everywhere: Mapping[str, Any] = field(default_factory=dict)


def _ec2(request: Request) -> Options:
    return {"ex_metadata": dict(request.tags), "ex_userdata": request.init, "ex_clienttoken": request.token}


def _openstack(request: Request) -> Options:
    return {"ex_metadata": dict(request.tags), "ex_userdata": request.init}


def _azure(request: Request) -> Options:
    return {"ex_tags": dict(request.tags), "ex_customdata": request.init}


def _google(request: Request) -> Options:
    """Labels take neither upper case nor `=`."""
    script = [{"key": "startup-script", "value": request.init}] if request.init else []
    return {"ex_labels": labelled(request.tags), "ex_metadata": {"items": script}}


def _digitalocean(request: Request) -> Options:
    """DigitalOcean's tags are single words, which may contain a colon."""
    tags = [f"{name}:{value}" for name, value in labelled(request.tags).items()]
    return {"ex_create_attr": {"tags": tags}, "ex_user_data": request.init}


def _extra(name: str) -> Callable[[Node], Mapping[str, str]]:
    return lambda node: dict(node.extra.get(name) or {})


def _packed(node: Node) -> Mapping[str, str]:
    return unpacked(dict(node.extra.get("labels") or {}))


def _packed_pairs(node: Node) -> Mapping[str, str]:
    pairs = (str(tag).partition(":") for tag in node.extra.get("tags") or ())
    return unpacked({name: value for name, _, value in pairs})


DIALECTS: Mapping[str, Dialect] = {
    "azure_arm": Dialect(_azure, _extra("tags")),
    "digitalocean": Dialect(_digitalocean, _packed_pairs),
    "ec2": Dialect(_ec2, _extra("tags"), objects=frozenset({"ex_subnet"})),
    "gce": Dialect(_google, _packed, by_name=True, everywhere={"ex_zone": "all"}),
    "openstack": Dialect(_openstack, _extra("metadata"), objects=frozenset({"networks", "ex_security_groups"})),
}
"""By libcloud provider name. libcloud cannot set tags on other providers, so skep could not find its machines."""


def merged(given: Mapping[str, Any], own: Options, objects: frozenset[str]) -> Options:
    """Merge the user's arguments with skep's. Maps, lists and strings are joined; otherwise skep's value wins."""
    wrapped = {name: _object(value) if name in objects else value for name, value in given.items()}
    return wrapped | {name: _joined(wrapped.get(name), value) for name, value in own.items()}


def _joined(given: Any, own: Any) -> Any:
    if isinstance(given, dict) and isinstance(own, dict):
        return given | {name: _joined(given.get(name), value) for name, value in own.items()}
    if isinstance(given, list) and isinstance(own, list):
        return [*given, *own]
    if isinstance(given, str) and isinstance(own, str) and given:
        return f"{given}\n{own}" if own else given
    return own


def _object(value: Any) -> Any:
    return [_object(item) for item in value] if isinstance(value, list) else SimpleNamespace(id=value, name=value)
