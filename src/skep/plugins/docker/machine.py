"""The record, private folder and properties of a `docker` machine. File access blocks briefly."""

import contextlib
import hashlib
import os
import re
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path
from typing import Annotated

import msgspec
from msgspec import Meta

from skep.model.errors import BugError, Fault, InvalidError, RejectedError
from skep.model.json import NULL, RawJson
from skep.model.machine import InstanceSpec
from skep.plugins.registry import GROUP_TAG
from skep.specs.go_json import GoDecodeError, fields
from skep.specs.redaction import redacted
from skep.specs.schema import After, Properties
from skep.specs.validation import ByteSize, read
from skep.system.files import draft_of, write_atomically
from skep.system.logs import log

# --- Names, and the record on the volume

CONTROLLER_LABEL = "skep.controller"
LOGICAL_ID_LABEL = "skep.logical-id"
RECORD_LABEL = "skep.machine"

SHORT_DIGITS = 12
"""Hexadecimal digits of the hash in a machine's name. 48 bits avoid collisions within one controller."""
HOSTNAME_MAX = 63
HOME_TAG = "skep.state-dir"
"""The state directory that holds the machine's folder. It identifies the owning server."""


class Machine(msgspec.Struct, frozen=True):
    """The data needed to recreate a machine's container. `memory` is in bytes, `cpus` in cores; 0 is no limit."""

    name: str
    hostname: str
    image: str
    network: str
    subnet: str
    address: str
    memory: int = 0
    cpus: float = 0.0
    logical_id: str | None = None
    tags: dict[str, str] = {}

    def labels(self, controller: str) -> dict[str, str]:
        """Return the labels that identify the machine's container and volume."""
        logical = {} if self.logical_id is None else {LOGICAL_ID_LABEL: self.logical_id}
        own = {CONTROLLER_LABEL: controller, RECORD_LABEL: msgspec.json.encode(self).decode()}
        return self.tags | logical | own


def machine_of(labels: Mapping[str, str]) -> Machine | None:
    """Decode the machine record in the labels, if there is one. Raise BugError if it is corrupt."""
    record = labels.get(RECORD_LABEL)
    if record is None:
        return None
    try:
        return msgspec.json.decode(record, type=Machine)
    except msgspec.MsgspecError as error:
        raise BugError(f"the label {RECORD_LABEL} of a machine can't be read: {error}") from error


def short_of(request: str) -> str:
    """Return the request's short hash, used in names, folders and hostnames."""
    return hashlib.sha256(request.encode()).hexdigest()[:SHORT_DIGITS]


def name_of(controller: str, request: str) -> str:
    """The machine's ID: the name of its container and of its volume."""
    return f"skep-{controller}-{short_of(request)}"


def hostname_of(spec: InstanceSpec, name: str, *, logical_is_address: bool) -> str:
    """Return the logical ID if it is a name, or else `GROUP-XXXXXX` with the machine's hash."""
    digits = name[-SHORT_DIGITS:][:6]
    base = spec.logical_id if spec.logical_id and not logical_is_address else ""
    text = base or f"{spec.tags.get(GROUP_TAG, 'machine')}-{digits}"
    cleaned = re.sub(r"[^A-Za-z0-9-]+", "-", text).strip("-")
    return cleaned[:HOSTNAME_MAX].strip("-") or f"machine-{digits}"


# --- Private folder


SOCKET_PATH_MAX = 107
"""Bytes in the path of a unix socket on Linux."""

TAGS_SUFFIX = ".tags.json"

_OURS = re.compile(rf"\.?([0-9a-f]{{{SHORT_DIGITS}}})({re.escape(TAGS_SUFFIX)}(\.new)?)?")
"""A machine's entries in STATE/m: its folder, its tags file, and a temporary file left by a crash."""


@dataclass(frozen=True, slots=True)
class Folder:
    """A machine's private folder, STATE/m/<digits>, which is mounted into the machine.

    The tags file is next to it, out of the machine's reach.
    """

    path: Path

    @classmethod
    def of(cls, state_dir: Path, machine: str) -> "Folder":
        """Return a machine's folder. Raise RejectedError if the socket's path would be too long."""
        folder = cls(state_dir / "m" / machine[-SHORT_DIGITS:])
        if len(os.fsencode(folder.socket)) > SOCKET_PATH_MAX:
            raise RejectedError(
                f"the state directory's path is too long: {folder.socket} has more than {SOCKET_PATH_MAX} bytes"
            )
        return folder

    @classmethod
    def all(cls, state_dir: Path) -> "set[Folder]":
        """Return all folders, including removed folders that left a tags file behind."""
        place = state_dir / "m"
        found = [_OURS.fullmatch(path.name) for path in place.iterdir()] if place.is_dir() else []
        return {cls(place / ours[1]) for ours in found if ours}

    @property
    def socket(self) -> Path:
        return self.path / "e.sock"

    @property
    def is_done(self) -> bool:
        """Whether the machine has run its Init, and its engine has answered since it started."""
        return (self.path / "done").exists()

    def failure(self, script: str | None) -> str:
        """Return the redacted error of a failed Init, or "".

        Without the script its secrets are unknown, so only the exit code and the log file are named.
        """
        with contextlib.suppress(OSError):
            code, _, line = (self.path / "failed").read_text(errors="replace").partition("\n")
            if script is None:
                return f"Init failed with exit code {code}; its output is in {self.path / 'init.log'}"
            return f"Init failed with exit code {code}: {redacted(line.strip(), [script])}"
        return ""

    def make(self) -> None:
        """Create the folder with mode 0700, and clear the files of an earlier run."""
        self.path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        self.path.mkdir(exist_ok=True, mode=0o700)
        for name in ("done", "failed", "e.sock"):
            (self.path / name).unlink(missing_ok=True)

    def write_init(self, script: str) -> None:
        """Write the script atomically. The mode is 0600, because it may contain a join token."""
        (self.path / "failed").unlink(missing_ok=True)
        write_atomically(self.path / "init", script.encode(), sync=True)

    def forget_init(self) -> None:
        (self.path / "init").unlink(missing_ok=True)

    @property
    def _tags_file(self) -> Path:
        return self.path.with_suffix(TAGS_SUFFIX)

    def write_tags(self, tags: Mapping[str, str]) -> None:
        write_atomically(self._tags_file, msgspec.json.encode(dict(tags)), sync=True)

    def tags(self) -> Mapping[str, str]:
        """Return the tags added after creation. A corrupt file is removed and counts as empty."""
        try:
            return msgspec.json.decode(self._tags_file.read_bytes(), type=dict[str, str])
        except FileNotFoundError:
            return {}
        except ValueError as error:
            log.warning("discarding the corrupt tags file of a machine", file=str(self._tags_file), error=str(error))
            with contextlib.suppress(OSError):  # remove it to warn only once
                self._tags_file.unlink()
            return {}

    def remove(self) -> None:
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(self.path)
        for file in (self._tags_file, draft_of(self._tags_file)):
            file.unlink(missing_ok=True)


# --- Properties

MEMORY_MIN_BYTES = 128 * 1024**2
"""The lowest memory limit. The machine's own engine and containerd take some 100 MiB."""

_NO_CONTAINERS = "not supported: this plugin creates machines with their own engine, not arbitrary containers."


def _subnet(text: str) -> str:
    try:
        subnet = IPv4Network(text)
    except ValueError as error:
        raise ValueError("must be an IPv4 subnet such as 10.20.0.0/24, with no host bits set") from error
    if not 8 <= subnet.prefixlen <= 28:
        raise ValueError("must have a prefix length from 8 to 28")
    return text


def _memory(size: int) -> int:
    if 0 < size < MEMORY_MIN_BYTES:
        raise ValueError("must be at least 128MiB: the machine's own engine takes most of that")
    return size


class _Network(Properties):
    """The machines' Docker network, created if missing. The default subnet is a free one."""

    name: Annotated[str, Meta(pattern=r"^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$")] | None = None
    subnet: Annotated[str, After(_subnet)] | None = None


class _Docker(Properties):
    """The plugin's properties as written.

    All fields are optional. `memory` and `cpus` limit the whole machine; 0 is no limit.
    """

    image: Annotated[str, Meta(min_length=1)] | None = None
    network: _Network = _Network()
    memory: Annotated[ByteSize, After(_memory)] = 0
    cpus: Annotated[float, Meta(ge=0, le=4096)] = 0


@dataclass(frozen=True, slots=True)
class WantedNetwork:
    """A Docker network. Without `subnet`, an existing network keeps its own and a new one gets a free one."""

    name: str
    subnet: IPv4Network | None = None


@dataclass(frozen=True, slots=True)
class Wanted:
    """An instance's properties, parsed. `image` is empty for the plugin's own choice; 0 is no limit."""

    image: str
    network: WantedNetwork
    memory: int
    cpus: float


def _reject_config(properties: RawJson) -> None:
    """Reject `Config`, which InfraKit's `docker` plugin requires to describe an arbitrary container.

    Ignoring it would silently give such groups a different kind of machine (infrakit-compat.md 5.4).
    """
    try:
        given = fields(properties, ("Config",)).get("Config", NULL)
    except GoDecodeError:
        return  # `read` gives a better error
    if given != NULL:
        raise InvalidError([Fault(f"{_NO_CONTAINERS} Use Image, Network, Memory and Cpus", "Config")])


def wanted(properties: RawJson, default_network: str, *, lenient: bool = False) -> Wanted:
    """Parse the properties. InvalidError lists all faults. `lenient` ignores unknown fields except `Config`."""
    if lenient:
        _reject_config(properties)
    parsed = read(properties, _Docker, lenient=lenient)
    subnet = IPv4Network(parsed.network.subnet) if parsed.network.subnet else None
    network = WantedNetwork(parsed.network.name or default_network, subnet)
    return Wanted(parsed.image or "", network, parsed.memory, parsed.cpus)
