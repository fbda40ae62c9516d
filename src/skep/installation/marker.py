"""Finds and reads the marker: `installation.json`, the file that makes a folder an installation.

Every command looks for it, so this module imports little.
"""

import json
import os
import re
import stat
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from skep.model.defaults import OLD_DEFAULTS, Defaults, defaults_in
from skep.model.errors import Fault, InvalidError, RefusedError
from skep.model.folder import DEFAULTS_FORMAT, FIRST_FORMAT, FORMAT, KIND, MACHINES_FILE, MARKER_FILE
from skep.model.user_text import decode
from skep.system.files import read_limited, unreadable

_PATTERNS = {
    "id": r"[\w-]+",
    "name": r"\w[\w.-]*",
    "recipient": r"age1\w+",
    "swarm_id": r"[\w-]*",
    "change": r"\w*",
    "controller": r"\w[\w.-]*",
    "old_keys": r"[\w+/=]*",
}
_RESTORE = "skep writes this file: restore it from version control. In a merge, take the side with the higher serial"


@dataclass(frozen=True, slots=True)
class Marker:
    """The identity of an installation. The field names are the stored format.

    id: random. name: also that of the cluster and of the managers' group. recipient: the public half of the key.
    swarm_id: empty until the Swarm is known. serial: rises with each change that an install or a deploy makes.
    change: random for each serial, which two copies of the folder may reach apart.
    controller: the servers' controller name, which an adopted server brings along.
    hosts: the `ssh://` logins by address, so that a host is still found once machines.yaml has dropped it.
    format: the oldest format that describes the folder.
    defaults: those of its stacks. They are stored by name, and the old ones not at all.
    old_keys: the keys that `recipient` has replaced, encrypted for it. Stored only after a rotation.
    """

    id: str
    name: str
    recipient: str
    swarm_id: str = ""
    serial: int = 0
    change: str = ""
    controller: str = "skep"
    hosts: Mapping[str, str] = field(default_factory=dict)
    format: int = FIRST_FORMAT
    defaults: Defaults = OLD_DEFAULTS
    old_keys: str = ""

    def with_defaults(self, defaults: Defaults) -> "Marker":
        """The marker with these defaults, and with a format that keeps out a skep that would ignore them."""
        needed = DEFAULTS_FORMAT if defaults.name else FIRST_FORMAT
        return replace(self, defaults=defaults, format=max(self.format, needed))

    def encode(self) -> bytes:
        fields = {"kind": KIND, "format": self.format, **asdict(self), "defaults": self.defaults.name}
        if not self.defaults.name:
            del fields["defaults"]
        if not self.old_keys:
            del fields["old_keys"]
        return json.dumps(fields, indent=2).encode() + b"\n"


def find_marker(start: Path) -> tuple[Path, Marker] | None:
    """The nearest folder with a marker, from `start` upwards. Raises as `read_marker` does."""
    try:
        start = start.resolve()
    except OSError:  # the working directory has been removed
        return None
    for folder in (start, *start.parents):
        if not _is_planted(folder) and (marker := read_marker(folder)):
            return folder, marker
    return None


def _is_planted(folder: Path) -> bool:
    """Whether anyone may write to the folder, and its marker belongs to neither this user nor the folder's owner.

    Another user's marker in a place such as /tmp would send this user's stacks and secrets to that user's hosts.
    """
    try:
        owner = (folder / MARKER_FILE).lstat().st_uid
        status = folder.stat()
    except OSError:
        return False
    return bool(status.st_mode & stat.S_IWOTH) and owner not in (os.geteuid(), status.st_uid)


def read_marker(folder: Path) -> Marker | None:
    """Read the folder's marker, or return None if it has none.

    Raises InvalidError for a damaged one, and RefusedError for a newer format. An unreadable file may be another
    program's, so it is an error only beside a machines.yaml, or if its text has skep's `KIND`.
    """
    path = folder / MARKER_FILE
    # pathlib raises for a folder that may not be entered.
    has_marker = os.path.isfile(path)  # noqa: PTH113
    has_machines = os.path.isfile(folder / MACHINES_FILE)  # noqa: PTH113
    if not has_marker:
        return None
    try:
        text = decode(read_limited(path), "replace")
        fields = json.loads(text)
    except OSError as error:
        if has_machines:
            raise InvalidError([Fault(unreadable("file", str(path), error))]) from error
        return None
    except (ValueError, RecursionError) as error:
        if has_machines or KIND in text:
            raise InvalidError([Fault(f"is not JSON ({error}). {_RESTORE}", file=str(path))]) from error
        return None
    return _marker(fields, path) if isinstance(fields, dict) and fields.get("kind") == KIND else None


def _marker(fields: dict[str, object], path: Path) -> Marker:
    """Check the fields of the file at `path`, and build the marker from them."""
    fields = {"old_keys": "", **fields}
    numbers = {name: value for name, value in fields.items() if type(value) is int and value >= 0}
    if numbers.get("format", 0) > FORMAT:
        raise RefusedError(f"{path} has format {numbers['format']}, and this skep reads up to {FORMAT}: upgrade skep")
    texts = {
        name: value
        for name, pattern in _PATTERNS.items()
        if isinstance(value := fields.get(name), str) and re.fullmatch(pattern, value, re.ASCII)
    }
    wrong = [*(_PATTERNS.keys() - texts.keys()), *({"format", "serial"} - numbers.keys())]
    hosts = fields.get("hosts")
    if wrong or not isinstance(hosts, dict):
        raise damaged(path, ", ".join(sorted(wrong)) or "hosts")
    marker = Marker(**texts, serial=numbers["serial"], hosts=hosts, format=numbers["format"], defaults=OLD_DEFAULTS)
    return marker.with_defaults(defaults_in(fields, str(path)))


def damaged(path: Path, fields: str) -> InvalidError:
    """The error for these fields of the marker at `path`."""
    return InvalidError([Fault(f"missing or invalid. {_RESTORE}", fields, str(path))])
