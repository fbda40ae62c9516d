"""A machine's record, folder, properties."""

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
import structlog
from pydantic import AfterValidator, Field, StringConstraints

from skep.model.errors import BugError, Fault, InvalidError, RejectedError
from skep.model.json import NULL, RawJson
from skep.model.machine import InstanceSpec
from skep.specs.fields import ByteSize
from skep.specs.go_json import GoDecodeError, fields
from skep.specs.redaction import redacted
from skep.specs.schema import Properties, read

# --- What the plugin keeps of a machine: names made from its request, and the record on its volume.

CONTROLLER_LABEL = "skep.controller"
LOGICAL_ID_LABEL = "skep.logical-id"
RECORD_LABEL = "skep.machine"
GROUP_TAG = "infrakit.group"
REQUEST_TAG = "skep.request"

SHORT_DIGITS = 12
"""48 bits of a hash: machines of one controller never meet in them."""
HOSTNAME_MAX = 63
HOME_TAG = "skep.state-dir"
"""Which state directory a machine's private folder is in, and whose server therefore keeps it."""


class Machine(msgspec.Struct, frozen=True):
    """All that it takes to make the machine's container again. `memory` in bytes and `cpus` in cores; 0 is no limit."""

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
        """The same for its container and its volume: everything of ours is found by them."""
        logical = {} if self.logical_id is None else {LOGICAL_ID_LABEL: self.logical_id}
        own = {CONTROLLER_LABEL: controller, RECORD_LABEL: msgspec.json.encode(self).decode()}
        return self.tags | logical | own


def machine_of(labels: Mapping[str, str]) -> Machine | None:
    """The machine whose labels these are; None for what is none. BugError for a record that can't be read."""
    record = labels.get(RECORD_LABEL)
    if record is None:
        return None
    try:
        return msgspec.json.decode(record, type=Machine)
    except msgspec.MsgspecError as error:
        raise BugError(f"the label {RECORD_LABEL} of a machine can't be read: {error}") from error


def short_of(request: str) -> str:
    """The digits of a request that names, folders and hostnames are made of."""
    return hashlib.sha256(request.encode()).hexdigest()[:SHORT_DIGITS]


def name_of(controller: str, request: str) -> str:
    """The machine's ID: the name of its container and of its volume."""
    return f"skep-{controller}-{short_of(request)}"


def hostname_of(spec: InstanceSpec, name: str, *, logical_is_address: bool) -> str:
    """The logical ID where it is a name, else `GROUP-XXXXXX` of the machine's own digits."""
    digits = name[-SHORT_DIGITS:][:6]
    base = spec.logical_id if spec.logical_id and not logical_is_address else ""
    text = base or f"{spec.tags.get(GROUP_TAG, 'machine')}-{digits}"
    cleaned = re.sub(r"[^A-Za-z0-9-]+", "-", text).strip("-")
    return cleaned[:HOSTNAME_MAX].strip("-") or f"machine-{digits}"


# --- A machine's private folder on this host, and the tags that came after it was made. Blocking, and short.

log = structlog.get_logger()

SOCKET_PATH_MAX = 107
"""Bytes in the path of a unix socket on Linux."""

TAGS_SUFFIX = ".tags.json"

_OURS = re.compile(rf"\.?([0-9a-f]{{{SHORT_DIGITS}}})({re.escape(TAGS_SUFFIX)}(\.new)?)?")
"""What a machine leaves in STATE/m: its folder, its tags, and the draft of those where a process was killed."""


@dataclass(frozen=True, slots=True)
class Folder:
    """STATE/m/<digits>, mounted into the machine; its tags lie beside it, where the machine can't reach them."""

    path: Path

    @classmethod
    def of(cls, state_dir: Path, machine: str) -> "Folder":
        """RejectedError where the engine's socket would have too long a path."""
        folder = cls(state_dir / "m" / machine[-SHORT_DIGITS:])
        if len(os.fsencode(folder.socket)) > SOCKET_PATH_MAX:
            raise RejectedError(
                f"the state directory's path is too long: {folder.socket} has more than {SOCKET_PATH_MAX} bytes"
            )
        return folder

    @classmethod
    def all(cls, state_dir: Path) -> "set[Folder]":
        """Those that there are, and those of which only the tags, or a draft of them, are left."""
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
        """What a failed Init said, in words and without the secrets of its script; empty when none failed.

        Without the script, only the exit code and the file with the whole output are named.
        """
        with contextlib.suppress(OSError):
            code, _, line = (self.path / "failed").read_text(errors="replace").partition("\n")
            if script is None:
                return f"Init failed with exit code {code}; its output is in {self.path / 'init.log'}"
            return f"Init failed with exit code {code}: {redacted(line.strip(), [script])}"
        return ""

    def make(self) -> None:
        """0700, and nothing left in it of an earlier run of the machine."""
        self.path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        self.path.mkdir(exist_ok=True, mode=0o700)
        for name in ("done", "failed", "e.sock"):
            (self.path / name).unlink(missing_ok=True)

    def write_init(self, script: str) -> None:
        """Seen whole or not at all; 0600, since it may hold a join token."""
        (self.path / "failed").unlink(missing_ok=True)
        _write(self.path / "init", script.encode())

    def forget_init(self) -> None:
        (self.path / "init").unlink(missing_ok=True)

    @property
    def _tags_file(self) -> Path:
        return self.path.with_suffix(TAGS_SUFFIX)

    def write_tags(self, tags: Mapping[str, str]) -> None:
        _write(self._tags_file, msgspec.json.encode(dict(tags)))

    def tags(self) -> Mapping[str, str]:
        """Those that came after the machine was made; none where the file is gone, or broken: then it goes too."""
        try:
            return msgspec.json.decode(self._tags_file.read_bytes(), type=dict[str, str])
        except FileNotFoundError:
            return {}
        except ValueError as error:
            log.warning("discarding the corrupt tags file of a machine", file=str(self._tags_file), error=str(error))
            with contextlib.suppress(OSError):  # removed, so that it is told once
                self._tags_file.unlink()
            return {}

    def remove(self) -> None:
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(self.path)
        for file in (self._tags_file, _draft(self._tags_file)):
            file.unlink(missing_ok=True)


def _draft(path: Path) -> Path:
    return path.with_name(f".{path.name}.new")


def _write(path: Path, data: bytes) -> None:
    fresh = _draft(path)
    fresh.unlink(missing_ok=True)
    try:
        descriptor = os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(data)
            file.flush()
            os.fsync(descriptor)  # or a power failure leaves an empty file under the new name
        fresh.replace(path)
    finally:
        fresh.unlink(missing_ok=True)  # where the disk is full


# --- What an instance of the plugin `docker` may be told.

MEMORY_MIN_BYTES = 128 * 1024**2
"""The machine's own engine and containerd take some 100 MiB."""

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
    """The Docker network that machines are on: made where it is not there. Without a subnet, a free one is taken."""

    name: Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$")] | None = None
    subnet: Annotated[str, AfterValidator(_subnet)] | None = None


class _Docker(Properties):
    """Everything has a default. `memory` and `cpus` bound all that runs in the machine; 0 is no limit."""

    image: Annotated[str, StringConstraints(min_length=1)] | None = None
    network: _Network = _Network()
    memory: Annotated[ByteSize, AfterValidator(_memory)] = 0
    cpus: Annotated[float, Field(ge=0, le=4096)] = 0


@dataclass(frozen=True, slots=True)
class WantedNetwork:
    """A Docker network. Without a subnet: that which it has, or a free one when it is made."""

    name: str
    subnet: IPv4Network | None = None


@dataclass(frozen=True, slots=True)
class Wanted:
    """An instance's properties, parsed. `image` is empty for the plugin's own choice; 0 is no limit."""

    image: str
    network: WantedNetwork
    memory: int
    cpus: float


def _refuse_infrakits(properties: RawJson) -> None:
    """InfraKit's own plugin of this name makes the very container that `Config` tells of, which it requires
    (infrakit-compat.md 5.4). InvalidError for that: its groups would silently get machines of another kind."""
    try:
        given = fields(properties, ("Config",)).get("Config", NULL)
    except GoDecodeError:
        return  # `read` says better what is wrong
    if given != NULL:
        raise InvalidError([Fault(f"{_NO_CONTAINERS} Use Image, Network, Memory and Cpus", "Config")])


def wanted(properties: RawJson, default_network: str, *, lenient: bool = False) -> Wanted:
    """InvalidError lists every fault. `lenient` ignores unknown fields, if none of them asks for other machines."""
    if lenient:
        _refuse_infrakits(properties)
    parsed = read(properties, _Docker, lenient=lenient)
    subnet = IPv4Network(parsed.network.subnet) if parsed.network.subnet else None
    network = WantedNetwork(parsed.network.name or default_network, subnet)
    return Wanted(parsed.image or "", network, parsed.memory, parsed.cpus)
