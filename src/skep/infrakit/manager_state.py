"""Its document, stores and leadership."""

import asyncio
import base64
import binascii
import os
import zlib
from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec

from skep.files import LOCK_WAIT_S, alone_in
from skep.infrakit.ports import NO_KEYS, GroupDocument, LeaderStatus, StoredGroup
from skep.model.errors import ConflictError, Fault, InvalidError, RefusedError, UnavailableError
from skep.model.json import NULL, RawJson
from skep.model.machine import CommittedGroup
from skep.ports import Engine

# --- The document of a manager as InfraKit's managers write it (infrakit-compat.md 3.9), and back.
#
# Groups that are being destroyed stand under `Destroying`, which InfraKit's own managers pass over: none of them brings
# such a group back.

_Keys = dict[str, RawJson]


def read_document(text: bytes, place: str) -> GroupDocument:
    """The document in `text`; InvalidError names the `place` that it was read from, and tells nothing that is in it.

    Keys are read as Go reads them, whatever their case. A group that makes no sense is kept as it is, with nothing for
    its properties: whoever commits it is told so, and no other group suffers.
    """
    try:
        known, other = _split(text, "Groups", "Destroying")
        groups, destroying = (_keys(known[name]) for name in ("Groups", "Destroying"))
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        message = f"holds no document of groups: {error or 'it is empty'}; mend it, or remove it to begin with none"
        raise InvalidError([Fault(f"{place} {message}")]) from error
    return GroupDocument(_groups(groups), _groups(destroying), other)


def written_document(document: GroupDocument) -> bytes:
    """As JSON on several lines, numbers and keys of groups as they were written."""
    keys = {**document.other, "Groups": _entries(document.groups)}
    if document.destroying:
        keys["Destroying"] = _entries(document.destroying)
    return msgspec.json.format(_encoded(keys), indent=2)


def _groups(entries: Mapping[str, RawJson]) -> Mapping[str, StoredGroup]:
    return {id: _stored(id, entry) for id, entry in entries.items()}


def _stored(id: str, entry: RawJson) -> StoredGroup:
    """The key is the ID: InfraKit writes the same in the properties."""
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
    """The values of `names`, null for those that are not there, and all other keys."""
    wanted = {name.lower(): name for name in names}
    known, other = dict.fromkeys(names, NULL), {}
    for key, value in _keys(text).items():
        if key.lower() in wanted:
            known[wanted[key.lower()]] = value
        else:
            other[key] = value
    return known, other or dict(NO_KEYS)


def _keys(text: bytes) -> _Keys:
    """An object's values as they were written; null has none."""
    found = msgspec.json.decode(text, type=dict[str, msgspec.Raw] | None) or {}
    return {key: RawJson(bytes(value)) for key, value in found.items()}


def _encoded(value: object) -> RawJson:
    """`value` is text, or keys with JSON for their values."""
    raw = {key: msgspec.Raw(text) for key, text in value.items()} if isinstance(value, dict) else value
    return RawJson(msgspec.json.encode(raw))


# --- The document of a manager in a label of its Swarm, where InfraKit's managers look for it (infrakit-compat.md 3.9).

LABEL = "infrakit"
LABEL_BYTES_MAX = 1024 * 1024
"""What Swarm's raft was measured to take in one object; it carries the whole cluster object to every manager with each
change."""
DOCUMENT_BYTES_MAX = 64 * 1024 * 1024
"""More than a label can hold of any real document: what unpacks to more was not written by a manager."""
WRITES_MAX = 10
"""The Swarm's object changes when somebody updates the Swarm or rotates its tokens: seldom twice in a row."""
_FIRST = "the label of the Swarm that keeps the groups"


class SwarmGroupStore:
    """Implements ports.GroupStore with the label `infrakit` of the Swarm that `engine` manages.

    Written with compare-and-set against the version that was read; everything else of the Swarm's spec stays.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._writing = asyncio.Lock()

    async def load(self) -> GroupDocument:
        return _unpacked((await self._engine.swarm_labels()).labels.get(LABEL, ""))

    async def change(self, edit: Callable[[GroupDocument], GroupDocument]) -> GroupDocument:
        async with self._writing:  # commits of many groups at once would only get into each other's way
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
            f"could not write {_FIRST}, on {self._engine.endpoint}: the Swarm was changed by somebody else "
            f"{WRITES_MAX} times meanwhile"
        )


def _packed(document: GroupDocument) -> str:
    label = base64.b64encode(zlib.compress(written_document(document))).decode()
    if len(label) > LABEL_BYTES_MAX:
        raise RefusedError(
            f"{_FIRST} would have {len(label)} bytes, and {LABEL_BYTES_MAX} are what a Swarm takes: nothing was "
            "stored; make the groups' properties smaller, or keep them in files (infrakit-manager os)"
        )
    return label


def _unpacked(label: str) -> GroupDocument:
    """Empty where there is no label yet."""
    if not label:
        return GroupDocument()
    try:
        unpacking = zlib.decompressobj()
        text = unpacking.decompress(base64.b64decode(label, validate=True), DOCUMENT_BYTES_MAX)
    except (binascii.Error, ValueError, zlib.error) as error:
        raise InvalidError([Fault(f"{_FIRST} ({LABEL}) is no base64 of zlib: {error}")]) from error
    if not unpacking.eof:
        raise InvalidError(
            [Fault(f"{_FIRST} ({LABEL}) is cut off, or unpacks to more than {DOCUMENT_BYTES_MAX} bytes")]
        )
    return read_document(text, f"{_FIRST} ({LABEL})")


# --- The document of a manager in a file that InfraKit's managers read as well (infrakit-compat.md 3.9).

FILE_NAME = "global.config"


class FileGroupStore:
    """Implements ports.GroupStore with `FOLDER/global.config` (0600), made with its folder (0700) by the first write.

    A new file replaces the old one as a whole: a crash or a full disk leaves the old one. Managers that share the
    folder write one after the other.
    """

    def __init__(self, folder: Path, lock_wait_s: float = LOCK_WAIT_S) -> None:
        """`lock_wait_s`: how long another manager's write is waited for."""
        self._path = folder / FILE_NAME
        self._lock_wait_s = lock_wait_s
        self._writing = asyncio.Lock()

    async def load(self) -> GroupDocument:
        return await asyncio.to_thread(self._load)

    async def change(self, edit: Callable[[GroupDocument], GroupDocument]) -> GroupDocument:
        async with self._writing:  # a lock of the file is its process's own: it does not part its threads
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
            with alone_in(self._path.parent, self._lock_wait_s):
                before = self._load()
                after = edit(before)
                if after != before:
                    _replace(self._path.resolve(), written_document(after))
                return after
        except OSError as error:
            raise UnavailableError(f"could not write the groups to {self._path}: {error.strerror}") from error


def _replace(path: Path, data: bytes) -> None:
    """It is on the disk when this returns."""
    draft = path.with_name(f".{path.name}.new")
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    with os.fdopen(descriptor, "wb") as file:
        os.fchmod(descriptor, 0o600)
        file.write(data)
        file.flush()
        os.fsync(descriptor)
    draft.replace(path)
    folder = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


# --- Who leads, as Swarm's raft says (infrakit-compat.md 3.9, mode `swarm`).


class SwarmLeadership:
    """Implements ports.Leadership: whoever sits on the leading manager of the Swarm leads. `engine` is that of this
    host, not one that forwards."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def status(self) -> LeaderStatus:
        """A worker can't know; nor can a manager without a quorum."""
        own = (await self._engine.info()).node_id
        if not own:
            raise UnavailableError(f"could not ask who leads: {self._engine.endpoint} is in no Swarm")
        leader = next((node for node in await self._engine.nodes({"role": ["manager"]}) if node.leader), None)
        if leader is None:
            return LeaderStatus(leads=False)
        address = f" ({leader.addr})" if leader.addr else ""
        return LeaderStatus(leader.id == own, f"{leader.hostname}{address}")


# --- Who leads, as a file says that the operator writes (infrakit-compat.md 3.9, mode `os`).


class FileLeadership:
    """Implements ports.Leadership: whoever's name is in the file leads, blanks and newlines around it aside."""

    def __init__(self, path: Path, name: str) -> None:
        self._path, self._name = path, name

    async def status(self) -> LeaderStatus:
        try:
            leader = (await asyncio.to_thread(self._path.read_text, encoding="utf-8", errors="replace")).strip()
        except OSError as error:
            raise UnavailableError(
                f"could not read who leads from {self._path}: {error.strerror}; write the leading manager's name, "
                f"such as {self._name}, into it"
            ) from error
        return LeaderStatus(leads=bool(leader) and leader == self._name, leader=leader)
