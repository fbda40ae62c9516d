"""Protects the state directory: file permissions, the process lock and the key for keyed hashes.

The directory contains Env values and private keys. Only its owner may read it, even after a copy or a restore.
"""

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

from skep.model.errors import ConflictError, RefusedError, UnavailableError
from skep.ports import Store
from skep.system.files import lock_folder, write_atomically
from skep.system.logs import log

PRIVATE = 0o077
"""The permission bits of group and others, which must be clear."""

OTHERS_WRITE = 0o022

_WEB = ("web-key.json", "web-open.html")
"""The secret of the web page's keys, and the link that `skep open` passes to a browser."""

HOST_FILE = "host-id"

OWN_ENTRIES = frozenset(
    {HOST_FILE, "certs", "engine", "instances", "lock", "m", "secret.key", "skep.log", "skep.sock", "skep.toml", *_WEB}
)
"""The entries of a dedicated state directory, besides the store and temporary files."""

_INNER = ("m", "m/*", "secret.key", *_WEB)
"""Sockets of machines' engines, their tags, the key of earlier releases, and the web page's keys."""

_KEYS = ("certs/ca-key.pem", "certs/*/key.pem", "instances")
"""Private keys, and machines of the file plugin with their Init. A key may have been given to another user."""


def make_private(store: Path, chosen_with: str = "--state-dir") -> None:
    """Remove other users' access to the state directory and to skep's files in it.

    Raises RefusedError if skep may not fix the permissions. For `chosen_with`, see StateLock.
    """
    folder = store.parent
    status = _stat_if_owned(folder, chosen_with)
    if stat.S_IMODE(status.st_mode) & PRIVATE:
        if _is_dedicated(folder, store.name):
            _restrict(folder, status)
        elif stat.S_IMODE(status.st_mode) & OTHERS_WRITE:
            raise RefusedError(
                f"other users may write to {folder}, which is not used by skep alone: run chmod go-w {folder}, or "
                f"choose a dedicated directory with {chosen_with}"
            )
    for path in _private_paths(folder, store.name):
        _restrict(path, _stat_if_owned(path, chosen_with))
    for path in (path for pattern in _KEYS for path in folder.glob(pattern)):
        is_own_file = not path.is_symlink() and path.stat().st_uid == os.geteuid()
        if is_own_file and os.access(path.parent, os.W_OK):
            _restrict(path, path.stat())


def _private_paths(folder: Path, store: str) -> Iterator[Path]:
    """The private files and folders. Sockets and symlinks are left to their creators."""
    for pattern in (f"{store}*", *_INNER):
        yield from (p for p in folder.glob(pattern) if not p.is_symlink() and (p.is_file() or p.is_dir()))


def _stat_if_owned(path: Path, chosen_with: str) -> os.stat_result:
    """The status of a path. Raises RefusedError if another user owns it."""
    status = path.stat()
    user = os.geteuid()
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


def _is_dedicated(folder: Path, store: str) -> bool:
    """Whether the directory holds only skep's own entries and hidden files."""
    names = {path.name for path in folder.iterdir()}
    return all(name in OWN_ENTRIES or name.startswith((store, ".")) for name in names)


def _restrict(path: Path, status: os.stat_result) -> None:
    mode = stat.S_IMODE(status.st_mode)
    if mode & PRIVATE:
        path.chmod(mode & ~PRIVATE)
        log.warning("removed access for other users", path=str(path), mode=f"{mode:04o}")


# --- The lock


class StateLock:
    """An flock on `FOLDER/lock`. The file names the holder. The kernel releases the lock when the process exits."""

    def __init__(self, folder: Path, chosen_with: str = "--state-dir") -> None:
        """Take the lock, or raise RefusedError. The error suggests `chosen_with`, the flag or variable that selects
        another directory."""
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
        """Unlock. The file stays: removing it would let two processes lock different files of the same name."""
        os.close(self._fd)


def holder_of(folder: Path) -> str:
    """A description of the process that holds the lock, or an empty string."""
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
    """Raise RefusedError if a server runs on one of the other state directories in `homes`. Two controllers with the
    same name on one engine would destroy each other's machines."""
    for home in homes:
        if holder := holder_of(Path(home)):
            raise RefusedError(
                f"the machines of controller {controller} on this engine are managed from {home} by {holder}: "
                "stop that server first, or give this one another name in SKEP_CONTROLLER"
            )


def _describe(text: bytes) -> str:
    """Describe the lock's holder from the content of the lock file."""
    try:
        held = json.loads(text)
        since = datetime.fromtimestamp(held["since"], UTC)
        return f"process {held['pid']}, since {since:%Y-%m-%d %H:%M:%S} UTC"
    except (ValueError, KeyError, TypeError):  # the holder is between locking and writing
        return "another process"


# --- The host's ID


def host_id(folder: Path) -> str:
    """The random ID of this state directory, created on first use. Raises UnavailableError for I/O errors."""
    path = folder / HOST_FILE
    try:
        with lock_folder(folder):
            if not path.exists() or not path.read_bytes().strip():
                write_atomically(path, f"{secrets.token_hex(16)}\n".encode(), sync=True)
            return path.read_text(errors="replace").strip()
    except OSError as error:
        raise UnavailableError(f"cannot use {path}: {error.strerror}") from error


# --- Keyed hashes

KEY_BYTES = 32
"""As long as the hash it keys (RFC 2104)."""

KEY_DOCUMENT = "secret/key"
"""The key is kept in the store, so that a copy of the store is complete."""

PEERS_DOCUMENT = "secret/peers"
"""The secret with which the servers of a shared store authenticate each other."""

KEY_FILE = "secret.key"
"""Releases up to 0.1.0 kept the key in this file, next to the store."""


class StoredSecrets:
    """Keyed hashes and the SSH seed, from a key that is made at the first use and never replaced.

    Implements `ports.Secrets`.
    """

    def __init__(self, key: bytes) -> None:
        self._key = key

    @classmethod
    async def of(cls, store: Store, file: Path) -> "StoredSecrets":
        """Load the key from the store. If it has none, import the key of an earlier release from `file`, or create one.

        Raises UnavailableError for I/O errors, and RefusedError for a damaged key.
        """
        stored = await store.get(KEY_DOCUMENT)
        if stored is not None:
            return cls(stored.value)
        key = _read(file) or secrets.token_bytes(KEY_BYTES)
        with suppress(ConflictError):
            await store.put(KEY_DOCUMENT, key, version=0)
        return cls(key)

    def ssh_seed(self) -> bytes:
        """The secret of skep's SSH key. Its input is not valid UTF-8, so no `keyed_hash` can equal it."""
        return hmac.digest(self._key, b"\xffssh", "sha256")

    def keyed_hash(self, value: str) -> str:
        """64 hex digits of HMAC-SHA-256."""
        return hmac.new(self._key, value.encode(), hashlib.sha256).hexdigest()


def _read(file: Path) -> bytes | None:
    """The key, or None if the file does not exist."""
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
