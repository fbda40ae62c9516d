"""Group storage and leader detection for infrakit-manager, in files or in a Swarm (infrakit-compat.md 3.9).

The document has InfraKit's format and location. Groups that are being destroyed are under `Destroying`. InfraKit's
managers ignore that key, so they do not recreate those groups.
"""

import asyncio
import base64
import binascii
import os
import zlib
from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec

from skep.infrakit.ports import NO_KEYS, GroupDocument, LeaderStatus, StoredGroup
from skep.model.errors import ConflictError, Fault, InvalidError, RefusedError, UnavailableError
from skep.model.json import NULL, RawJson
from skep.model.machine import CommittedGroup
from skep.ports import Engine
from skep.system.files import LOCK_WAIT_S, lock_folder, write_atomically

# --- The document

_Keys = dict[str, RawJson]


def read_document(text: bytes, place: str) -> GroupDocument:
    """Decodes the document. InvalidError names `place` and does not quote the contents.

    Keys ignore case, as in Go. A malformed group is preserved and gets null properties, so only its own commit fails.
    """
    try:
        known, other = _split(text, "Groups", "Destroying")
        groups = _keys(known["Groups"])
        destroying = _keys(known["Destroying"])
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        message = f"is not a valid group document: {error or 'it is empty'}; fix it, or remove it to start empty"
        raise InvalidError([Fault(f"{place} {message}")]) from error
    return GroupDocument(_groups(groups), _groups(destroying), other)


def written_document(document: GroupDocument) -> bytes:
    """Encodes the document as indented JSON, preserving the numbers and keys of groups."""
    keys = {**document.other, "Groups": _entries(document.groups)}
    if document.destroying:
        keys["Destroying"] = _entries(document.destroying)
    return msgspec.json.format(_encoded(keys), indent=2)


def _groups(entries: Mapping[str, RawJson]) -> Mapping[str, StoredGroup]:
    return {id: _stored(id, entry) for id, entry in entries.items()}


def _stored(id: str, entry: RawJson) -> StoredGroup:
    """Decodes one group's entry. The ID comes from the key, although InfraKit repeats it in the properties."""
    try:
        known, other = _split(entry, "Plugin", "Properties")
        spec, _ = _split(known["Properties"], "ID", "Properties")
        plugin = msgspec.json.decode(known["Plugin"], type=str | None) or ""
    except msgspec.DecodeError:
        return StoredGroup(CommittedGroup(id), written=entry)
    return StoredGroup(CommittedGroup(id, spec["Properties"]), plugin, other, entry)


def _entries(groups: Mapping[str, StoredGroup]) -> RawJson:
    return _encoded({id: _entry(stored) for id, stored in groups.items()})


def _entry(stored: StoredGroup) -> RawJson:
    if stored.written:
        return RawJson(stored.written)
    spec = _encoded({"ID": _encoded(stored.group.id), "Properties": stored.group.properties})
    return _encoded({"Plugin": _encoded(stored.plugin), "Properties": spec, **stored.other})


def _split(text: bytes, *names: str) -> tuple[_Keys, _Keys]:
    """The values of `names` (null if missing), and all other keys."""
    wanted = {name.lower(): name for name in names}
    known = dict.fromkeys(names, NULL)
    other = {}
    for key, value in _keys(text).items():
        if key.lower() in wanted:
            known[wanted[key.lower()]] = value
        else:
            other[key] = value
    return known, other or dict(NO_KEYS)


def _keys(text: bytes) -> _Keys:
    """An object's raw values; empty for null."""
    found = msgspec.json.decode(text, type=dict[str, msgspec.Raw] | None) or {}
    return {key: RawJson(bytes(value)) for key, value in found.items()}


def _encoded(value: object) -> RawJson:
    """Encodes a string, or a dict of raw JSON values."""
    raw = {key: msgspec.Raw(text) for key, text in value.items()} if isinstance(value, dict) else value
    return RawJson(msgspec.json.encode(raw))


# --- Storage in a Swarm label

LABEL = "infrakit"
LABEL_BYTES_MAX = 1024 * 1024
"""Maximum size of the label, which Swarm's raft was measured to accept.

Each change sends the whole object to every manager.
"""
DOCUMENT_BYTES_MAX = 64 * 1024 * 1024
"""Limits decompression. No real document that fits in a label is this large."""
WRITES_MAX = 10
"""Attempts after a conflict. Swarm updates and token rotations rarely cause two in a row."""
_SUBJECT = "the Swarm label that stores the groups"


class SwarmGroupStore:
    """Implements ports.GroupStore with the Swarm's `infrakit` label.

    Writes use compare-and-set, and preserve the rest of the Swarm's spec.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._writing = asyncio.Lock()

    async def load(self) -> GroupDocument:
        return _unpacked((await self._engine.swarm_labels()).labels.get(LABEL, ""))

    async def change(self, edit: Callable[[GroupDocument], GroupDocument]) -> GroupDocument:
        async with self._writing:  # concurrent writes would conflict
            return await self._change(edit)

    async def _change(self, edit: Callable[[GroupDocument], GroupDocument]) -> GroupDocument:
        for _ in range(WRITES_MAX):
            found = await self._engine.swarm_labels()
            before = _unpacked(found.labels.get(LABEL, ""))
            after = edit(before)
            if after == before:
                return after
            try:
                await self._engine.update_swarm_labels(found.version, {**found.labels, LABEL: _packed(after)})
            except ConflictError:
                continue
            return after
        raise UnavailableError(
            f"could not write {_SUBJECT}, on {self._engine.endpoint}: another client changed the Swarm "
            f"{WRITES_MAX} times in a row"
        )


def _packed(document: GroupDocument) -> str:
    """Encodes the document as a label: zlib in Base64. Raises RefusedError if it is too large."""
    label = base64.b64encode(zlib.compress(written_document(document))).decode()
    if len(label) > LABEL_BYTES_MAX:
        raise RefusedError(
            f"{_SUBJECT} would have {len(label)} bytes, but the limit is {LABEL_BYTES_MAX}: nothing was "
            "stored. Make the groups' properties smaller, or store them in files with `infrakit-manager os`"
        )
    return label


def _unpacked(label: str) -> GroupDocument:
    """Decodes the label. A missing label is an empty document."""
    if not label:
        return GroupDocument()
    try:
        unpacking = zlib.decompressobj()
        text = unpacking.decompress(base64.b64decode(label, validate=True), DOCUMENT_BYTES_MAX)
    except (binascii.Error, ValueError, zlib.error) as error:
        raise InvalidError([Fault(f"{_SUBJECT} ({LABEL}) is not base64-encoded zlib data: {error}")]) from error
    if not unpacking.eof:
        raise InvalidError(
            [Fault(f"{_SUBJECT} ({LABEL}) is cut off, or unpacks to more than {DOCUMENT_BYTES_MAX} bytes")]
        )
    return read_document(text, f"{_SUBJECT} ({LABEL})")


# --- Storage in a file

FILE_NAME = "global.config"


class FileGroupStore:
    """Implements ports.GroupStore with `FOLDER/global.config` (0600). The first write creates the folder (0700).

    Writes are atomic, so a crash or a full disk keeps the old file. A lock serialises managers that share the folder.
    `lock_wait_s` is how long to wait for another manager's write.
    """

    def __init__(self, folder: Path, lock_wait_s: float = LOCK_WAIT_S) -> None:
        self._path = folder / FILE_NAME
        self._lock_wait_s = lock_wait_s
        self._writing = asyncio.Lock()

    async def load(self) -> GroupDocument:
        return await asyncio.to_thread(self._load)

    async def change(self, edit: Callable[[GroupDocument], GroupDocument]) -> GroupDocument:
        async with self._writing:  # one writer thread at a time
            return await asyncio.to_thread(self._change, edit)

    def _load(self) -> GroupDocument:
        try:
            return read_document(self._path.read_bytes(), str(self._path))
        except FileNotFoundError:  # the first commit makes it
            return GroupDocument()
        except OSError as error:
            raise UnavailableError(f"could not read the groups in {self._path}: {error.strerror}") from error

    def _change(self, edit: Callable[[GroupDocument], GroupDocument]) -> GroupDocument:
        try:
            self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with lock_folder(self._path.parent, self._lock_wait_s):
                before = self._load()
                after = edit(before)
                if after != before:
                    _replace(self._path.resolve(), written_document(after))
                return after
        except OSError as error:
            raise UnavailableError(f"could not write the groups to {self._path}: {error.strerror}") from error


def _replace(path: Path, data: bytes) -> None:
    """Replaces the file atomically and syncs it to disk."""
    write_atomically(path, data, sync=True)
    folder = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


# --- Leadership


class SwarmLeadership:
    """Implements ports.Leadership by following the Swarm's leader. `engine` must be this host's, not a proxy."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def status(self) -> LeaderStatus:
        """Asks the Swarm for its leader. Raises UnavailableError on a worker, or without a quorum."""
        own = (await self._engine.info()).node_id
        if not own:
            raise UnavailableError(f"could not find the leader: {self._engine.endpoint} is not in a Swarm")
        leader = next((node for node in await self._engine.nodes({"role": ["manager"]}) if node.leader), None)
        if leader is None:
            return LeaderStatus(leads=False)
        address = f" ({leader.addr})" if leader.addr else ""
        return LeaderStatus(leader.id == own, f"{leader.hostname}{address}")


class FileLeadership:
    """Implements ports.Leadership with a file that contains the leader's name. Surrounding whitespace is ignored."""

    def __init__(self, path: Path, name: str) -> None:
        self._path = path
        self._name = name

    async def status(self) -> LeaderStatus:
        try:
            leader = (await asyncio.to_thread(self._path.read_text, encoding="utf-8", errors="replace")).strip()
        except OSError as error:
            raise UnavailableError(
                f"could not read the leader file {self._path}: {error.strerror}. "
                f"It must contain the leader's name, such as {self._name}"
            ) from error
        return LeaderStatus(leads=bool(leader) and leader == self._name, leader=leader)
