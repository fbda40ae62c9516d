"""Tags and user data for each cloud."""

import base64
import binascii
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, Protocol

import msgspec

# --- Tags on clouds whose own are poorer than InfraKit's: `infrakit.config_sha=eZj4wR53…8C8I=` has upper case, a dot
# and an equals sign, which labels may not have (infrakit-compat.md 7, 22).
#
# All tags together are packed into labels of their own, from which they are read back as they were; beside them each is
# written as far as the cloud takes it, for people to look at.

PREFIX = "skep-tags-"
CHUNK_CHARS = 60
"""Values of labels have at most 63 characters on the clouds that forbid the most."""

_FORBIDDEN = re.compile(r"[^a-z0-9_-]")


def packed(tags: Mapping[str, str]) -> dict[str, str]:
    """Labels `skep-tags-00`, `skep-tags-01`, …: lower case letters, digits and dashes in names and values."""
    text = msgspec.json.encode(dict(sorted(tags.items())))
    code = base64.b32encode(text).decode().rstrip("=").lower()
    chunks = [code[start : start + CHUNK_CHARS] for start in range(0, len(code), CHUNK_CHARS)]
    return {f"{PREFIX}{number:02}": chunk for number, chunk in enumerate(chunks)}


def unpacked(labels: Mapping[str, str]) -> dict[str, str]:
    """The tags as they were; none where these labels hold none, or no longer all of them."""
    code = "".join(labels[name] for name in sorted(labels) if name.startswith(PREFIX)).upper()
    try:
        text = base64.b32decode(code + "=" * (-len(code) % 8))
        return msgspec.json.decode(text, type=dict[str, str])
    except (binascii.Error, ValueError, msgspec.DecodeError):
        return {}


def readable(tags: Mapping[str, str]) -> dict[str, str]:
    """Each tag as a label, what a label may not have replaced by a dash; not to be read back."""
    labels = {_plain(name): _plain(value) for name, value in tags.items()}
    return {name: value for name, value in labels.items() if name and not name.startswith(PREFIX)}


def _plain(text: str) -> str:
    """Starts with a letter or is empty, as names of labels have to."""
    return _FORBIDDEN.sub("-", text.lower()).lstrip("0123456789_-")[:63].rstrip("_-")


def labelled(tags: Mapping[str, str]) -> dict[str, str]:
    """Both, as one set of labels."""
    return readable(tags) | packed(tags)


# --- How clouds take tags and user data through libcloud, and give tags back: one row for each cloud.
#
# libcloud makes machines everywhere by one call, and leaves what belongs to one cloud to `ex_…` arguments of its
# driver.

Options = dict[str, Any]
"""Arguments of a driver's create_node."""


class Node(Protocol):
    """A machine as libcloud tells of it; `extra` is the cloud's own."""

    id: Any
    name: str
    state: Any
    extra: dict[str, Any]
    created_at: Any


class Driver(Protocol):
    """What is used of libcloud's NodeDriver."""

    def list_nodes(self, **options: Any) -> Sequence[Node]: ...
    def list_sizes(self) -> Sequence[Any]: ...
    def list_locations(self) -> Sequence[Any]: ...
    def create_node(self, name: str, size: Any, image: Any, **options: Any) -> Node: ...
    def destroy_node(self, node: Any) -> bool: ...


@dataclass(frozen=True, slots=True)
class Request:
    """What a machine is given: its tags, its user data (empty for none), and a token that is the same when repeated."""

    tags: Mapping[str, str]
    init: str
    token: str


@dataclass(frozen=True, slots=True)
class Dialect:
    """`options` puts a request into arguments; `tags` reads them from a node.

    by_name: sizes, images and locations are arguments as they are written, not things to be looked up.
    objects: arguments that hold things, of which the driver takes ID or name.
    everywhere: arguments of a listing that has the machines of all places that `create_node` can reach.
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
    """Tags are words there, in which a colon is allowed."""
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
"""By libcloud's name of the provider. The others keep no tags that libcloud can set, so nobody would know a machine."""


def merged(given: Mapping[str, Any], own: Options, objects: frozenset[str]) -> Options:
    """The user's arguments with ours, which win; maps and lists are joined."""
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
