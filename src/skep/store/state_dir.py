"""State dir."""

import fcntl
import hashlib
import hmac
import json
import os
import pwd
import secrets
import stat
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import structlog

from skep.model.errors import ConflictError, RefusedError, UnavailableError
from skep.ports import Store

# --- Who may read a state directory: its owner alone, whoever copied or restored it. It holds values of Env and keys.

log = structlog.get_logger()

PRIVATE = 0o077
"""What the group and all others may do: nothing."""

OTHERS_WRITE = 0o022

OURS = frozenset({"certs", "engine", "instances", "lock", "m", "secret.key", "skep.log", "skep.sock", "skep.toml"})
"""What else than the store and drafts there may be in a folder that is a state directory and nothing else."""

_INNER = ("m", "m/*", "secret.key")
"""Sockets of machines' engines, their tags, and the key of earlier releases."""

_KEYS = ("certs/ca-key.pem", "certs/*/key.pem", "instances")
"""Private keys, and machines of the file plugin with their Init. A key may have been given to another user."""


def make_private(store: Path, chosen_with: str = "--state-dir") -> None:
    """Take from others what they may do with the state directory and with what skep keeps in it.

    RefusedError for what is not ours to change, with the command that helps. `chosen_with`: the flag or variable that
    names another folder.
    """
    folder = store.parent
    status = _owned(folder, chosen_with)
    if stat.S_IMODE(status.st_mode) & PRIVATE:
        if _is_ours_alone(folder, store.name):
            _close(folder, status)
        elif stat.S_IMODE(status.st_mode) & OTHERS_WRITE:
            raise RefusedError(
                f"other users may write to {folder}, which is not used by skep alone: run chmod go-w {folder}, or "
                f"choose a dedicated directory with {chosen_with}"
            )
    for path in _inner(folder, store.name):
        _close(path, _owned(path, chosen_with))
    for path in (path for pattern in _KEYS for path in folder.glob(pattern)):
        if not path.is_symlink() and path.stat().st_uid == os.geteuid() and os.access(path.parent, os.W_OK):
            _close(path, path.stat())


def _inner(folder: Path, store: str) -> Iterator[Path]:
    """What is private below the folder; sockets and links are who made them's business."""
    for pattern in (f"{store}*", *_INNER):
        yield from (p for p in folder.glob(pattern) if not p.is_symlink() and (p.is_file() or p.is_dir()))


def _owned(path: Path, chosen_with: str) -> os.stat_result:
    status, user = path.stat(), os.geteuid()
    if status.st_uid != user:
        raise RefusedError(
            f"{path} belongs to {_name(status.st_uid)}, but skep runs as {_name(user)}: run skep as the owner, "
            f"change the owner (chown -R {user} {path}), or choose another directory with {chosen_with}"
        )
    return status


def _name(user: int) -> str:
    try:
        return pwd.getpwuid(user).pw_name
    except KeyError:
        return f"uid {user}"


def _is_ours_alone(folder: Path, store: str) -> bool:
    names = {path.name for path in folder.iterdir()}
    return all(name in OURS or name.startswith((store, ".")) for name in names)


def _close(path: Path, status: os.stat_result) -> None:
    mode = stat.S_IMODE(status.st_mode)
    if mode & PRIVATE:
        path.chmod(mode & ~PRIVATE)
        log.warning("removed access for other users", path=str(path), mode=f"{mode:04o}")


# --- One holder for a state directory at a time.


class StateLock:
    """An flock on `FOLDER/lock`, which tells who holds it. The kernel lets go of it however the process ends."""

    def __init__(self, folder: Path, chosen_with: str = "--state-dir") -> None:
        """Take it; RefusedError says which process has it, and since when. `chosen_with`: the flag or variable of this
        program that names another."""
        self._fd = os.open(folder / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(self._fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            holder = _describe(os.pread(self._fd, 4096, 0))
            os.close(self._fd)
            raise RefusedError(
                f"{folder} is in use by {holder}: stop it, or choose another state directory with {chosen_with}"
            ) from error
        os.ftruncate(self._fd, 0)
        os.pwrite(self._fd, json.dumps({"pid": os.getpid(), "since": time.time()}).encode(), 0)

    def release(self) -> None:
        """Let go; the file stays, for removing it would let two processes lock two files of one name."""
        os.close(self._fd)


def holder_of(folder: Path) -> str:
    """Who holds this folder now, in words; empty where nobody does."""
    try:
        descriptor = os.open(folder / "lock", os.O_RDONLY | os.O_CLOEXEC)
    except (FileNotFoundError, NotADirectoryError):
        return ""
    except PermissionError:
        return "another user (the lock file is not readable)"
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return _describe(os.pread(descriptor, 4096, 0))
    finally:
        os.close(descriptor)
    return ""


def check_alone(controller: str, homes: Iterable[str]) -> None:
    """Two of one name on one engine would undo each other's machines: RefusedError while one of the other `homes`, the
    state directories that they are kept from, has a holder."""
    for home in homes:
        if holder := holder_of(Path(home)):
            raise RefusedError(
                f"the machines of controller {controller} on this engine are managed from {home} by {holder}: "
                "stop that server first, or give this one another name with --controller"
            )


def _describe(text: bytes) -> str:
    try:
        held = json.loads(text)
        since = datetime.fromtimestamp(held["since"], UTC)
        return f"process {held['pid']}, since {since:%Y-%m-%d %H:%M:%S} UTC"
    except (ValueError, KeyError, TypeError):  # the holder is between locking and writing
        return "another process"


# --- Keyed hashes with a key of this state directory.

KEY_BYTES = 32
"""As long as the hash it keys (RFC 2104)."""

KEY_DOCUMENT = "secret/key"
"""Where the store keeps the key, so that a copy of the store is whole."""

KEY_FILE = "secret.key"
"""Where releases up to 0.1.0 kept it: beside the store."""


class StoredSecrets:
    """Implements ports.Secrets with a key that is made at the first use and never replaced."""

    def __init__(self, key: bytes) -> None:
        self._key = key

    @classmethod
    async def of(cls, store: Store, file: Path) -> "StoredSecrets":
        """With the key of the store, which takes over that of an earlier release in `file`.

        UnavailableError: the disk says no. RefusedError: the key is damaged.
        """
        stored = await store.get(KEY_DOCUMENT)
        if stored is not None:
            return cls(stored.value)
        key = _read(file) or secrets.token_bytes(KEY_BYTES)
        with suppress(ConflictError):
            await store.put(KEY_DOCUMENT, key, version=0)
        return cls(key)

    def keyed_hash(self, value: str) -> str:
        """64 hex digits of HMAC-SHA-256."""
        return hmac.new(self._key, value.encode(), hashlib.sha256).hexdigest()


def _read(file: Path) -> bytes | None:
    """None where there is no such file."""
    try:
        key = file.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise UnavailableError(f"the key {file} can't be used: {error}") from error
    if len(key) != KEY_BYTES:
        raise RefusedError(
            f"the key {file} is damaged: it has {len(key)} bytes instead of {KEY_BYTES}. Restore the state directory "
            "from a backup, or remove the file to generate a new key"
        )
    return key
