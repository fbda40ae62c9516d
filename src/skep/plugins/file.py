"""Instance plugin `file`."""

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
from functools import lru_cache
from pathlib import Path

import msgspec
import structlog

from skep.model.errors import Fault, InvalidError, UnavailableError
from skep.model.json import RawJson
from skep.model.machine import Attachment, InstanceDescription, InstanceSpec
from skep.model.state import Life
from skep.plugins.registry import REQUEST_TAG, numbered_name
from skep.specs.go_json import go_escape, go_string
from skep.specs.json_reader import read_json
from skep.specs.schema import Properties, RawProperties, read

# --- A machine of the plugin `file` as text, byte for byte as InfraKit writes it (infrakit-compat.md 5.2), and back.

_HTML = re.compile("[<>&\u2028\u2029]")

_TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[{}\[\],:]|[^\s{}\[\],:"]+')
_STEP = "  "
_DEEPER = ("\n  ", "\n    ", "\n      ")
"""Line breaks with Go's prefix, and what stands before the closing brace of each level."""


class _Kept(Properties):
    """Whatever was written: it means nothing to this plugin, and is kept for who reads the file."""

    properties: RawProperties = "null"


class _File(msgspec.Struct):
    """What a description is made of; all else in the file is passed over."""

    tags: dict[str, str] | None = msgspec.field(name="Tags", default=None)
    logical_id: str | None = msgspec.field(name="LogicalID", default=None)


def kept(properties: RawJson) -> str:
    """The properties as they go into the file: spelled as written, white space left out. InvalidError for no JSON.

    A key may be there twice, as in Go (infrakit-compat.md 1.3): specs in which one is are refused before they get here.
    """
    if faults := read_json(properties.decode(errors="surrogateescape")).faults:
        raise InvalidError([replace(fault, line=0) for fault in faults])  # what ends too soon could pass below
    return read(RawJson(b'{"Properties":' + properties + b"}"), _Kept, lenient=True).properties


def encoded(name: str, spec: InstanceSpec, properties: str) -> str:
    """What Go's `json.MarshalIndent(v, "  ", "  ")` prints of ID, LogicalID, Tags and Spec."""
    logical_id = "null" if spec.logical_id is None else go_string(spec.logical_id)
    inner = {
        "Properties": _laid_out(properties, _DEEPER[2]),
        "Tags": _tags(spec.tags, _DEEPER[2]),
        "Init": go_string(spec.init),
        "LogicalID": logical_id,
        "Attachments": _attachments(spec.attachments, _DEEPER[2]),
    }
    outer = {
        "ID": go_string(name),
        "LogicalID": logical_id,
        "Tags": _tags(spec.tags, _DEEPER[1]),
        "Spec": _object(inner, _DEEPER[1]),
    }
    return _object(outer, _DEEPER[0])


def decoded(text: bytes) -> tuple[Mapping[str, str], str | None]:
    """Tags and logical ID; ValueError for what is no machine."""
    try:
        file = msgspec.json.decode(text, type=_File)
    except msgspec.DecodeError as error:
        raise ValueError(str(error)) from error
    return file.tags or {}, file.logical_id


def _object(fields: Mapping[str, str], newline: str) -> str:
    return _wrapped("{", [f'"{name}": {value}' for name, value in fields.items()], "}", newline)


def _wrapped(opening: str, parts: Sequence[str], closing: str, newline: str) -> str:
    inner = newline + _STEP
    return f"{opening}{inner}{f',{inner}'.join(parts)}{newline}{closing}"


def _tags(tags: Mapping[str, str], newline: str) -> str:
    """In byte order of their names; null for none, as Go writes a map that was never made."""
    names = sorted(tags, key=lambda name: name.encode(errors="replace"))
    return _object({go_string(name)[1:-1]: go_string(tags[name]) for name in names}, newline) if tags else "null"


def _attachments(attachments: tuple[Attachment, ...], newline: str) -> str:
    items = [_object({"ID": go_string(a.id), "Type": go_string(a.type)}, newline + _STEP) for a in attachments]
    return _wrapped("[", items, "]", newline) if attachments else "null"


@lru_cache(maxsize=256)
def _laid_out(text: str, newline: str) -> str:
    """JSON that somebody wrote, over several lines; empty objects and lists stay on one."""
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


# --- What happens in a folder, as the kernel tells it (inotify): nothing runs while nothing happens.

_CLOSE_WRITE, _MOVED_FROM, _MOVED_TO, _DELETE = 0x8, 0x40, 0x80, 0x200
_DELETE_SELF, _MOVE_SELF, _OVERFLOW, _IGNORED = 0x400, 0x800, 0x4000, 0x8000
_WATCHED = _CLOSE_WRITE | _MOVED_FROM | _MOVED_TO | _DELETE | _DELETE_SELF | _MOVE_SELF
_OVER = _DELETE_SELF | _MOVE_SELF | _IGNORED
"""The folder itself is gone."""

_HEADER = struct.Struct("iIII")
_READ_BYTES = 64 * 1024
"""Some thousand events at once: who makes many files is told of them together."""


class FolderWatch:
    """Watches from its making on. A context; UnavailableError where the folder can't be watched."""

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
        """Names of files that were written, came or went; none when any may have. Ends with the folder."""
        loop, readable = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(self._fd, readable.set)
        try:
            while True:
                await readable.wait()
                readable.clear()
                mask, names = _read(self._fd)
                if names or mask & (_OVER | _OVERFLOW):
                    yield frozenset() if mask & (_OVER | _OVERFLOW) else names
                if mask & _OVER:
                    return
        finally:
            loop.remove_reader(self._fd)


def _read(fd: int) -> tuple[int, frozenset[str]]:
    """All masks together, and all names; nothing where nothing is waiting."""
    try:
        data = os.read(fd, _READ_BYTES)
    except BlockingIOError:
        return 0, frozenset()
    together, names, at = 0, set(), 0
    while at < len(data):
        _, mask, _, length = _HEADER.unpack_from(data, at)
        at += _HEADER.size
        name = os.fsdecode(data[at : at + length].rstrip(b"\0"))
        at += length
        together |= mask
        if name:
            names.add(name)
    return together, frozenset(names)


# --- Instance plugin `file`: a machine is a file that tells what was asked for, and nothing runs (infrakit-compat.md
# 5.2).
#
# For looking at what a group would make, and for programs that make machines out of such files.

log = structlog.get_logger()

GROUP_TAG = "infrakit.group"

_NAME = re.compile(r"instance-[A-Za-z0-9._-]+")
"""What a machine may be called: a name in the folder and never a way out of it."""

_UNFINISHED = re.compile(r"\.instance-[A-Za-z0-9._-]+\.new")
LEFTOVER_S = 60.0
"""A file is written in a moment: one that is unfinished for so long was left by a process that died."""


@dataclass(frozen=True, slots=True)
class _Known:
    """What a file said when it looked like `mark`; None for what is no machine."""

    mark: tuple[int, int, int]
    description: InstanceDescription | None


class FileInstances:
    """Implements ports.InstancePlugin and ports.Watchable. Calls are short and block; none waits in between.

    Files are 0600 and the folder, where this makes it, 0700: Init may hold a join token. A file appears whole or not
    at all, and is read again only when it changed. What a power loss takes is missing, and is made again.
    """

    def __init__(self, folder: Path) -> None:
        """The folder is made with the first machine; files that InfraKit made in it are machines too."""
        self._folder = folder
        self._known: dict[str, _Known] = {}
        self._there = asyncio.Event()
        """The folder was there when it was last looked at."""

    async def validate(self, properties: RawJson) -> None:
        _properties(properties)

    async def provision(self, spec: InstanceSpec) -> str:
        properties = _properties(spec.properties)
        name = numbered_name("instance", spec.tags.get(REQUEST_TAG, ""))
        try:
            if self._look(name) is None:
                self._write(name, spec, encoded(name, spec, properties))
        except OSError as error:
            raise UnavailableError(f"could not write machine {name} into {self._folder}: {error.strerror}") from error
        return name

    def _write(self, name: str, spec: InstanceSpec, text: str) -> None:
        fresh = self._folder / f".{name}.new"
        fresh.unlink(missing_ok=True)  # of a process that died
        descriptor = self._open_new(fresh)
        try:
            with os.fdopen(descriptor, "wb") as file:
                file.write(text.encode())
                file.flush()
                status = os.fstat(descriptor)
            fresh.replace(self._folder / name)
            self._there.set()
        except BaseException:
            fresh.unlink(missing_ok=True)
            raise
        self._known[name] = _Known(_mark(status), _description(name, dict(spec.tags), spec.logical_id, status))

    def _open_new(self, path: Path) -> int:
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
        with suppress(FileNotFoundError):
            return os.open(path, flags, 0o600)
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        return os.open(path, flags, 0o600)

    async def destroy(self, instance: str) -> None:
        """What can't be the name of a machine is none, so that no file outside or beside is ever touched."""
        if _NAME.fullmatch(instance):
            try:
                (self._folder / instance).unlink(missing_ok=True)
            except OSError as error:
                raise UnavailableError(f"could not destroy machine {instance}: {error}") from error

    async def remove_everything(self) -> tuple[str, ...]:
        """All machines, and the folder unless something else is in it. Says what it removed: `file NAME`."""
        machines = await self.describe({})
        for machine in machines:
            await self.destroy(machine.id)
        with suppress(OSError):
            self._folder.rmdir()
        return tuple(f"file {machine.id}" for machine in machines)

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        """In the order of the names. Files that are no machines are passed over, with a warning when they change."""
        try:
            found = self._scan()
        except OSError as error:
            raise UnavailableError(f"could not list the machines in {self._folder}: {error.strerror}") from error
        return [item for item in found if tags.items() <= item.tags.items()]

    def _scan(self) -> list[InstanceDescription]:
        before, self._known = self._known, {}
        try:
            entries = sorted(os.scandir(self._folder), key=lambda entry: entry.name)
        except FileNotFoundError:
            self._there.clear()
            return []
        self._there.set()
        for entry in entries:
            with suppress(FileNotFoundError):  # removed meanwhile
                if _NAME.fullmatch(entry.name):
                    status = entry.stat(follow_symlinks=False)
                    self._known[entry.name] = self._current(entry.name, status, before.get(entry.name))
                elif _is_leftover(entry):
                    (self._folder / entry.name).unlink()
        return [known.description for known in self._known.values() if known.description is not None]

    def _look(self, name: str) -> InstanceDescription | None:
        """One machine as its file says now; None where there is none."""
        try:
            status = os.lstat(self._folder / name)
            known = self._known[name] = self._current(name, status, self._known.get(name))
        except FileNotFoundError:
            self._known.pop(name, None)
            return None
        return known.description

    def _current(self, name: str, status: os.stat_result, known: _Known | None) -> _Known:
        mark = _mark(status)
        if known is not None and known.mark == mark:
            return known
        try:
            if not stat.S_ISREG(status.st_mode):
                raise ValueError("not a regular file")
            return _Known(mark, _description(name, *decoded(self._read(name)), status))
        except ValueError as error:
            log.warning("ignoring an invalid machine file", file=str(self._folder / name), error=str(error))
        return _Known(mark, None)

    def _read(self, name: str) -> bytes:
        """ValueError for what can't be read. A link is not followed, for what it leads to is not ours."""
        try:
            with os.fdopen(os.open(self._folder / name, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC), "rb") as file:
                return file.read()
        except FileNotFoundError:
            raise
        except OSError as error:
            raise ValueError(error.strerror) from error

    async def changes(self) -> AsyncIterator[str]:
        await self._there.wait()
        with FolderWatch(self._folder) as watch:
            yield ""
            async for names in watch.changes():
                for group in self._groups(names):
                    yield group

    def _groups(self, names: frozenset[str]) -> set[str]:
        """Whose machines these are or were; empty text for what nobody knows, and for any that may have changed."""
        if not names:
            return {""}
        machines = [name for name in names if _NAME.fullmatch(name)]
        before = [known.description for name in machines if (known := self._known.get(name))]
        after = [self._look(name) for name in machines]
        groups = {item.tags.get(GROUP_TAG, "") for item in (*before, *after) if item is not None}
        return groups or ({""} if machines else set())


def _is_leftover(entry: os.DirEntry[str]) -> bool:
    """Whether it is a file that nobody will finish; a folder or link of that name is somebody else's."""
    if not _UNFINISHED.fullmatch(entry.name) or not entry.is_file(follow_symlinks=False):
        return False
    return entry.stat(follow_symlinks=False).st_mtime < time.time() - LEFTOVER_S


@lru_cache(maxsize=1024)
def _properties(properties: RawJson) -> str:
    """Any object, as InfraKit's takes it, or null. InvalidError has every fault."""
    try:
        text = kept(properties)
    except InvalidError as error:
        raise InvalidError(
            [replace(f, path=f.path.removeprefix("Properties").lstrip(".")) for f in error.faults]
        ) from error
    if not text.startswith("{") and text != "null":
        raise InvalidError([Fault("must be an object")])
    return text


def _mark(status: os.stat_result) -> tuple[int, int, int]:
    """Another one for every file that is put in its place, and for every change but a very quick one."""
    return status.st_ino, status.st_size, status.st_mtime_ns


def _description(
    name: str, tags: Mapping[str, str], logical_id: str | None, status: os.stat_result
) -> InstanceDescription:
    return InstanceDescription(name, logical_id, tags, Life.RUNNING, created_s=status.st_mtime)
