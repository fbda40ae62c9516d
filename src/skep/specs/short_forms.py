"""Validates Docker's names and expands its short forms, such as `8080:80`.

Each `*_fault` function returns an error message, or an empty string for a valid value. The expanding functions raise
ValueError for invalid text.
"""

import re
import shlex
from collections.abc import Iterator, Sequence

from skep.model.errors import Fault, InvalidError
from skep.model.json import Json

# --- Names

_NAME = re.compile(r"[a-zA-Z0-9](?:[-_.a-zA-Z0-9]*[a-zA-Z0-9])?")
NAME_MAX = 63
"""Swarm's limit of a service's name (SwarmKit, validateAnnotations); a hostname's label has the same."""

_HOST = r"(?:[a-zA-Z0-9]|[a-zA-Z0-9][a-zA-Z0-9-]*[a-zA-Z0-9])"
_DOMAIN = rf"(?:{_HOST}(?:\.{_HOST})*|\[[a-fA-F0-9:]+\])(?::[0-9]+)?"
_COMPONENT = r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*"
_IMAGE = re.compile(
    rf"(?:{_DOMAIN}/)?{_COMPONENT}(?:/{_COMPONENT})*(?::[a-zA-Z0-9_][a-zA-Z0-9_.-]{{0,127}})?"
    r"(?:@[A-Za-z][A-Za-z0-9]*(?:[-_+.][A-Za-z][A-Za-z0-9]*)*:[0-9a-fA-F]{32,})?"
)
"""The grammar of distribution/reference, without its rule that 64 hex digits alone are an ID."""

IMAGE_MAX = 400
"""Registries allow 255 characters for the name. The rest leaves room for a tag or a digest."""

_NETWORK = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]*")
_CONSTRAINT = re.compile(r"\s*([a-zA-Z_][-a-zA-Z0-9_.]*)\s*(==|!=)\s*(\S(?:.*\S)?)\s*")
_CONSTRAINT_KEYS = re.compile(
    r"node\.(?:id|ip|hostname|role|platform\.os|platform\.arch)|(?:node|engine)\.labels\.[-a-z0-9_.]+", re.IGNORECASE
)
_LABEL_OF_STATE = "swarm.cluster.state"

VARIABLE = re.compile(r"[^=\0]+")


def name_fault(name: str) -> str:
    """Validate the name of a group or workload."""
    if not name:
        return "must not be empty"
    if len(name) > NAME_MAX:
        return f"must have at most {NAME_MAX} characters"
    if not _NAME.fullmatch(name):
        return "must have only letters, digits and - _ . and must start and end with a letter or digit"
    return ""


def image_fault(image: str) -> str:
    """Validate an image reference."""
    if not image:
        return "must not be empty"
    if len(image) > IMAGE_MAX:
        return f"must have at most {IMAGE_MAX} characters"
    if _IMAGE.fullmatch(image):
        return ""
    if _IMAGE.fullmatch(image.lower()):
        return "is not a valid image reference: the name must be lower case"
    return "must be an image reference such as nginx, nginx:1.27 or registry.example.com:5000/team/web:1"


def network_fault(name: str) -> str:
    """Validate the name of a network."""
    return "" if _NETWORK.fullmatch(name) else "must be the name of a network: letters, digits and - _ ."


def constraint_fault(constraint: str) -> str:
    """Validate a placement constraint by SwarmKit's rules."""
    match = _CONSTRAINT.fullmatch(constraint)
    if match is None:
        return "must look like node.role==worker or node.labels.zone!=a"
    if not _CONSTRAINT_KEYS.fullmatch(match[1]):
        return (
            "must start with node.id, node.ip, node.hostname, node.role, node.platform.os, node.platform.arch,"
            " node.labels.NAME or engine.labels.NAME"
        )
    if match[1].lower() == "node.role" and match[3].lower() not in ("manager", "worker"):
        return "node.role must be manager or worker"
    return ""


def label_fault(name: str) -> str:
    """Validate the name of a workload's label."""
    if not name:
        return "a label needs a name"
    if name.startswith("skep.") or name == _LABEL_OF_STATE:
        return "is reserved for skep"
    if name.startswith("com.docker."):
        return "is reserved for Docker"
    return ""


def scoped_label_fault(name: str) -> str:
    """Validate a label of only the service or only its containers. Docker's add-ons read `com.docker.*` there."""
    is_add_on = name.startswith("com.docker.") and not name.startswith(("com.docker.stack.", "com.docker.swarm."))
    return "" if is_add_on else label_fault(name)


def duplicates(values: tuple[object, ...]) -> Iterator[tuple[int, int]]:
    """The index of each repeated string, and the index of its first occurrence."""
    seen: dict[object, int] = {}
    for index, value in enumerate(values):
        if isinstance(value, str) and seen.setdefault(value, index) != index:
            yield index, seen[value]


# --- Short forms

LINE_MAX = 16 * 1024
"""The longest command that is split into words. The time is quadratic in the length of a word."""

_PORT = re.compile(r"(?:([0-9]{1,5}):)?([0-9]{1,5})(?:/(tcp|udp|sctp))?")
_MOUNT_FLAGS = {"ro": True, "rw": False}


def words(given: Json) -> object:
    """Split a command such as `sleep "1 h"` as a shell would."""
    if not isinstance(given, str):
        return given
    if len(given) > LINE_MAX:
        raise ValueError(f"must have at most {LINE_MAX} characters as one line; write it as a list")
    try:
        return tuple(shlex.split(given))
    except ValueError as error:
        raise ValueError(f"can't be split into words: {error}") from error


def port(given: Json) -> object:
    """Expand a port: `80`, `8080:80` or `8080:80/udp`."""
    if isinstance(given, int) and not isinstance(given, bool):
        return {"Target": given}
    if not isinstance(given, str):
        return given
    match = _PORT.fullmatch(given)
    if match is None:
        raise ValueError(
            'must look like 80, "8080:80" or "8080:80/udp"; host addresses and port ranges are not supported'
        )
    return {"Target": int(match[2]), "Published": int(match[1] or 0), "Protocol": match[3] or "tcp"}


def mount(given: Json) -> object:
    """Expand a mount: `/data`, `volume:/data` or `/directory:/data:ro`."""
    if not isinstance(given, str):
        return given
    parts = given.split(":")
    flags = parts.pop() if len(parts) == 3 else "rw"
    if len(parts) > 2 or flags not in _MOUNT_FLAGS or not all(parts):
        raise ValueError("must look like /data, volume:/data or /directory:/data:ro")
    source = parts[0] if len(parts) == 2 else ""
    return {"Source": source, "Target": parts[-1], "ReadOnly": _MOUNT_FLAGS[flags]}


def file_ref(given: Json) -> object:
    """Expand the bare name of a secret or config."""
    return {"Source": given} if isinstance(given, str) else given


def network(given: Json) -> object:
    """Expand the bare name of a network."""
    if isinstance(given, str) and (message := network_fault(given)):
        raise ValueError(message)
    return {"Name": given} if isinstance(given, str) else given


def restart(given: Json) -> object:
    """Expand a bare restart policy."""
    return {"Policy": given} if isinstance(given, str) else given


def health_test(given: Json) -> object:
    """Expand a health test: a shell command, or NONE in upper or lower case, as in a Dockerfile."""
    if not isinstance(given, str):
        return given
    return ("NONE",) if given.strip().upper() == "NONE" else ("CMD-SHELL", given)


def env(given: Json) -> object:
    """Expand a list of `NAME=value` to a map."""
    return _pairs(given, "must look like NAME=value", bare=False)


def labels(given: Json) -> object:
    """Expand a list of `name=value` to a map. A name alone has an empty value."""
    return _pairs(given, "must look like name=value", bare=True)


def _pairs(given: Json, wanted: str, *, bare: bool) -> object:
    """Expand a list of pairs. `wanted` is the message for a bad item, and `bare` allows a name without `=`."""
    if not isinstance(given, Sequence) or isinstance(given, str):
        return given
    pairs: dict[str, str] = {}
    faults: list[Fault] = []
    for index, item in enumerate(given):
        name, equals, value = item.partition("=") if isinstance(item, str) else ("", "", "")
        if not VARIABLE.fullmatch(name) or not (equals or bare):
            faults.append(Fault(wanted, f"[{index}]"))
        elif name in pairs:
            faults.append(Fault("duplicate name", f"[{index}]"))
        pairs[name] = value
    if faults:
        raise InvalidError(faults)
    return pairs
