"""Instance plugin `file`: a machine is a file that contains its spec, and nothing runs.

Use it to inspect what a group would create, or to feed programs that create machines from these files. The format
matches InfraKit's byte for byte (infrakit-compat.md 5.2).
"""

import asyncio
import ctypes
import os
import re
import stat
import struct
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

from skep.model.errors import Fault, InvalidError, RejectedError, UnavailableError
from skep.model.json import NULL, RawJson
from skep.model.machine import Attachment, InstanceDescription, InstanceSpec
from skep.model.state import Life
from skep.model.text_cache import cache_recent
from skep.plugins.registry import GROUP_TAG, REQUEST_TAG, numbered_name
from skep.specs.go_json import fields, first_value, go_escape, go_string, object_of, written
from skep.specs.json_reader import raw, read_json
from skep.system.files import write_atomically
from skep.system.logs import log

# --- File format

_HTML = re.compile("[<>&\u2028\u2029]")

_TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[{}\[\],:]|[^\s{}\[\],:"]+')
_STEP = "  "
_NEWLINES = ("\n  ", "\n    ", "\n      ")
"""Line break, Go's prefix and the indentation of the closing brace, for each nesting level."""


class _File(msgspec.Struct):
    """The fields needed to describe a machine. Others are ignored."""

    tags: dict[str, str] | None = msgspec.field(name="Tags", default=None)
    logical_id: str | None = msgspec.field(name="LogicalID", default=None)


def compact_properties(properties: RawJson) -> str:
    """Return the properties as written, without white space. Raise InvalidError for invalid JSON.

    Duplicate keys are allowed, as in Go. Specs that contain them are rejected earlier (infrakit-compat.md 1.3).
    """
    reading = read_json(properties.decode(errors="surrogateescape"))
    if reading.faults:
        raise InvalidError([replace(fault, line=0) for fault in reading.faults])
    if len(reading.documents) != 1:
        raise InvalidError([Fault("must be one JSON value")])
    return raw(reading.documents[0]).decode()


def encoded(name: str, spec: InstanceSpec, properties: str) -> str:
    """Format ID, LogicalID, Tags and Spec like Go's `json.MarshalIndent(v, "  ", "  ")`."""
    logical_id = "null" if spec.logical_id is None else go_string(spec.logical_id)
    tags = _tags(spec.tags, _NEWLINES[1])
    inner = {
        "Properties": _indent_json(properties, _NEWLINES[2]),
        "Tags": tags.replace("\n", "\n" + _STEP),
        "Init": go_string(spec.init),
        "LogicalID": logical_id,
        "Attachments": _attachments(spec.attachments, _NEWLINES[2]),
    }
    outer = {
        "ID": go_string(name),
        "LogicalID": logical_id,
        "Tags": tags,
        "Spec": _object(inner, _NEWLINES[1]),
    }
    return _object(outer, _NEWLINES[0])


def decoded(text: bytes) -> tuple[Mapping[str, str], str | None]:
    """Return the tags and logical ID. Raise ValueError for an invalid machine file."""
    try:
        file = msgspec.json.decode(text, type=_File)
    except msgspec.DecodeError as error:
        raise ValueError(str(error)) from error
    return file.tags or {}, file.logical_id


def _object(values: Mapping[str, str], newline: str) -> str:
    return _wrapped("{", [f'"{name}": {value}' for name, value in values.items()], "}", newline)


def _wrapped(opening: str, parts: Sequence[str], closing: str, newline: str) -> str:
    inner = newline + _STEP
    return f"{opening}{inner}{f',{inner}'.join(parts)}{newline}{closing}"


def _tags(tags: Mapping[str, str], newline: str) -> str:
    """Format tags in byte order of their names. No tags give null, like a nil map in Go."""
    names = sorted(tags, key=lambda name: name.encode(errors="replace"))
    return _object({go_string(name)[1:-1]: go_string(tags[name]) for name in names}, newline) if tags else "null"


def _attachments(attachments: tuple[Attachment, ...], newline: str) -> str:
    items = [_object({"ID": go_string(a.id), "Type": go_string(a.type)}, newline + _STEP) for a in attachments]
    return _wrapped("[", items, "]", newline) if attachments else "null"


@cache_recent
def _indent_json(text: str, newline: str) -> str:
    """Indent the user's JSON. Empty objects and lists stay on one line."""
    parts: list[str] = []
    opened = False
    for token in _TOKEN.findall(_HTML.sub(go_escape, text)):
        if token in "}]":
            newline = newline[: -len(_STEP)]
            parts.append(token if opened else newline + token)
            opened = False
            continue
        if opened:
            parts.append(newline)
        opened = token in "{["
        if opened:
            newline += _STEP
        parts.append({",": f",{newline}", ":": ": "}.get(token, token))
    return "".join(parts)


# --- Watching the folder

# Event bits of inotify(7).
_CLOSE_WRITE = 0x8
_MOVED_FROM = 0x40
_MOVED_TO = 0x80
_DELETE = 0x200
_DELETE_SELF = 0x400
_MOVE_SELF = 0x800
_OVERFLOW = 0x4000
_IGNORED = 0x8000
_WATCHED = _CLOSE_WRITE | _MOVED_FROM | _MOVED_TO | _DELETE | _DELETE_SELF | _MOVE_SELF
_FOLDER_GONE = _DELETE_SELF | _MOVE_SELF | _IGNORED
"""The folder itself is gone."""

_HEADER = struct.Struct("iIII")
"""The start of `struct inotify_event`: watch, mask, cookie, and the length of the name that follows."""
_READ_BYTES = 64 * 1024
"""Size of one read from inotify. It has room for about a thousand events, so that bulk changes arrive together."""


class FolderWatch:
    """Context manager that watches a folder with inotify from construction on, or raises UnavailableError."""

    def __init__(self, folder: Path) -> None:
        libc = ctypes.CDLL(None, use_errno=True)
        if not hasattr(libc, "inotify_init1"):
            raise UnavailableError(f"cannot watch {folder} for changes: this system has no inotify")
        self._fd: int = libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        if self._fd < 0 or libc.inotify_add_watch(self._fd, os.fsencode(folder), _WATCHED) < 0:
            error = os.strerror(ctypes.get_errno())
            self.close()
            raise UnavailableError(f"cannot watch {folder} for changes: {error}")

    def __enter__(self) -> "FolderWatch":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
        self._fd = -1

    async def changes(self) -> AsyncIterator[frozenset[str]]:
        """Yield the names of changed files until the folder is gone. An empty set means any file may have changed."""
        loop = asyncio.get_running_loop()
        readable = asyncio.Event()
        loop.add_reader(self._fd, readable.set)
        try:
            while True:
                await readable.wait()
                readable.clear()
                mask, names = _read(self._fd)
                if mask & (_FOLDER_GONE | _OVERFLOW):
                    yield frozenset()
                elif names:
                    yield names
                if mask & _FOLDER_GONE:
                    return
        finally:
            loop.remove_reader(self._fd)


def _read(fd: int) -> tuple[int, frozenset[str]]:
    """Return the combined mask and the file names of pending events."""
    try:
        data = os.read(fd, _READ_BYTES)
    except BlockingIOError:
        return 0, frozenset()
    combined_mask = 0
    names = set()
    at = 0
    while at < len(data):
        _, mask, _, length = _HEADER.unpack_from(data, at)
        at += _HEADER.size
        name = os.fsdecode(data[at : at + length].rstrip(b"\0"))
        at += length
        combined_mask |= mask
        if name:
            names.add(name)
    return combined_mask, frozenset(names)


# --- Plugin


_NAME = re.compile(r"instance-[A-Za-z0-9._-]+")
"""Valid machine names. The pattern prevents path traversal."""

_UNFINISHED = re.compile(r"\.instance-[A-Za-z0-9._-]+\.new")
LEFTOVER_S = 60.0
"""Age at which a temporary file counts as left behind by a crashed process."""

FILE_BYTES_MAX = 16 * 1024 * 1024
"""Larger files are neither written nor read. A request to a plugin has the same limit."""


@dataclass(frozen=True, slots=True)
class _Cached:
    """A parsed file, valid while its inode, size, time and owner match `stamp`.

    `description` is None for an invalid file.
    """

    stamp: tuple[int, ...]
    description: InstanceDescription | None


class FileInstances:
    """Keeps each machine as a file in one folder. Implements ports.InstancePlugin, KeepsSpecs and Watchable.

    The folder is created with the first machine. InfraKit's files in it count as machines too. Calls block briefly
    and never interleave.

    Files have mode 0600 and a new folder 0700, because Init may contain a join token. Files are written atomically and
    reread only after a change. A machine lost in a power failure is created again.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._known: dict[str, _Cached] = {}
        self._folder_exists = asyncio.Event()
        """Set if the folder existed at the last check."""

    async def stays_on_host(self) -> bool:
        return True

    def runs_no_machines(self) -> None:
        """Marks the plugin as ports.RunsNoMachines."""

    async def validate(self, properties: RawJson) -> None:
        _properties(properties)

    async def provision(self, spec: InstanceSpec) -> str:
        properties = _properties(spec.properties)
        name = numbered_name("instance", spec.tags.get(REQUEST_TAG, ""))
        try:
            if self._find(name) is None:
                self._write(name, spec, encoded(name, spec, properties))
        except OSError as error:
            raise UnavailableError(f"could not write machine {name} into {self._folder}: {error.strerror}") from error
        return name

    def _write(self, name: str, spec: InstanceSpec, text: str) -> None:
        path = self._folder / name
        data = text.encode()
        if len(data) > FILE_BYTES_MAX:
            raise RejectedError(
                f"the file of machine {name} would be larger than 16 MiB: shorten its Init or Properties"
            )
        try:
            status = write_atomically(path, data)
        except FileNotFoundError:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            status = write_atomically(path, data)
        self._folder_exists.set()
        self._known[name] = _Cached(_stamp(status), _description(name, dict(spec.tags), spec.logical_id, status))

    async def destroy(self, instance: str) -> None:
        """Remove a machine's file. Invalid names and other users' files are ignored, so no other file is removed."""
        if _NAME.fullmatch(instance):
            try:
                if not self._is_foreign(os.lstat(self._folder / instance)):
                    (self._folder / instance).unlink()
            except FileNotFoundError:
                return
            except OSError as error:
                raise UnavailableError(f"could not destroy machine {instance}: {error}") from error

    async def remove_everything(self) -> tuple[str, ...]:
        """Remove all machines, and the folder if it is then empty. Return `file NAME` for each machine."""
        machines = await self.describe({})
        for machine in machines:
            await self.destroy(machine.id)
        with suppress(OSError):
            self._folder.rmdir()
        return tuple(f"file {machine.id}" for machine in machines)

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        """List machines by name. Invalid files are skipped, with one warning per change."""
        try:
            found = self._scan()
        except OSError as error:
            raise UnavailableError(f"could not list the machines in {self._folder}: {error.strerror}") from error
        return [item for item in found if tags.items() <= item.tags.items()]

    async def spec_of(self, instance: str) -> RawJson | None:
        if not _NAME.fullmatch(instance) or self._find(instance) is None:
            return None
        try:
            spec = fields(first_value(self._read(instance)), ("Spec",)).get("Spec", NULL)
            return written(object_of(**fields(spec, ("Properties", "Tags", "LogicalID", "Attachments"))))
        except (FileNotFoundError, ValueError):
            return None

    def _scan(self) -> list[InstanceDescription]:
        """Read all machines, refresh the cache, and remove abandoned temporary files."""
        before = self._known
        self._known = {}
        try:
            entries = sorted(os.scandir(self._folder), key=lambda entry: entry.name)
        except FileNotFoundError:
            self._folder_exists.clear()
            return []
        self._folder_exists.set()
        for entry in entries:
            try:
                if entry.name in before or _NAME.fullmatch(entry.name):
                    status = entry.stat(follow_symlinks=False)
                    self._known[entry.name] = self._current(entry.name, status, before.get(entry.name))
                elif _is_leftover(entry):
                    (self._folder / entry.name).unlink()
            except FileNotFoundError:  # removed meanwhile
                continue
        return [known.description for known in self._known.values() if known.description is not None]

    def _find(self, name: str) -> InstanceDescription | None:
        """Read one machine from its file, or return None."""
        try:
            status = os.lstat(self._folder / name)
            known = self._current(name, status, self._known.get(name))
            self._known[name] = known
        except FileNotFoundError:
            self._known.pop(name, None)
            return None
        return known.description

    def _current(self, name: str, status: os.stat_result, known: _Cached | None) -> _Cached:
        """Return `known` if the file is unchanged, and otherwise parse the file again."""
        stamp = _stamp(status)
        if known is not None and known.stamp == stamp:
            return known
        try:
            if not stat.S_ISREG(status.st_mode):
                raise ValueError("not a regular file")
            if self._is_foreign(status):
                raise ValueError("it belongs to another user, and everybody may write to the directory")
            return _Cached(stamp, _description(name, *decoded(self._read(name)), status))
        except ValueError as error:
            log.warning("ignoring an invalid machine file", file=str(self._folder / name), error=str(error))
        return _Cached(stamp, None)

    def _is_foreign(self, status: os.stat_result) -> bool:
        """Whether the file belongs to another user, in a directory that everybody may write to, such as /tmp.

        Elsewhere, every writer is trusted.
        """
        return status.st_uid != os.geteuid() and bool(self._folder.stat().st_mode & stat.S_IWOTH)

    def _read(self, name: str) -> bytes:
        """Read a machine's file, or raise ValueError if it is unreadable.

        Symlinks are not followed: skep does not own their targets.
        """
        try:
            flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
            with os.fdopen(os.open(self._folder / name, flags), "rb") as file:
                size = os.fstat(file.fileno()).st_size
                if size > FILE_BYTES_MAX:
                    raise ValueError("larger than 16 MiB")
                return file.read(size)
        except FileNotFoundError:
            raise
        except OSError as error:
            raise ValueError(error.strerror) from error

    async def changes(self) -> AsyncIterator[str]:
        await self._folder_exists.wait()
        with FolderWatch(self._folder) as watch:
            yield ""
            async for names in watch.changes():
                for group in self._groups(names):
                    yield group

    def _groups(self, names: frozenset[str]) -> set[str]:
        """Return the groups of these files, before and after the change. An empty name means any group."""
        if not names:
            return {""}
        machines = [name for name in names if _NAME.fullmatch(name)]
        before = [known.description for name in machines if (known := self._known.get(name))]
        after = [self._find(name) for name in machines]
        groups = {item.tags.get(GROUP_TAG, "") for item in (*before, *after) if item is not None}
        if machines and not groups:
            return {""}
        return groups


def _is_leftover(entry: os.DirEntry[str]) -> bool:
    """Whether the entry is an abandoned temporary file. Folders, symlinks and other users' files never are."""
    if not _UNFINISHED.fullmatch(entry.name) or not entry.is_file(follow_symlinks=False):
        return False
    status = entry.stat(follow_symlinks=False)
    return status.st_uid == os.geteuid() and status.st_mtime < time.time() - LEFTOVER_S


@cache_recent
def _properties(properties: RawJson) -> str:
    """Return the properties as compact JSON. Any object or null is valid, as in InfraKit.

    InvalidError lists all faults.
    """
    text = compact_properties(properties)
    if not text.startswith("{") and text != "null":
        raise InvalidError([Fault("must be an object")])
    return text


def _stamp(status: os.stat_result) -> tuple[int, ...]:
    """Return a stamp that changes when the file is replaced or modified. It can miss very quick edits."""
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_uid


def _description(
    name: str, tags: Mapping[str, str], logical_id: str | None, status: os.stat_result
) -> InstanceDescription:
    return InstanceDescription(name, logical_id, tags, Life.RUNNING, created_s=status.st_mtime)
