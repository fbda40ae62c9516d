"""Listens on Unix sockets and identifies their clients, for the API and for plugins."""

import fcntl
import os
import pwd
import re
import socket
import stat
import struct
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import lru_cache
from pathlib import Path

from skep.model.errors import RefusedError, UnavailableError
from skep.system.server_socket import SUDO_NAME

PATH_BYTES_MAX = 107
"""sockaddr_un of Linux, without its closing NUL."""

BACKLOG = 4096
"""Measured: a thousand clients that connect at once are all answered."""

_PEER = struct.Struct("3i")  # struct ucred: pid, uid, gid


def peer_of(connection: socket.socket) -> tuple[int, int]:
    """The PID and user ID of the peer process, from the kernel."""
    pid, uid, _ = _PEER.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _PEER.size))
    return pid, uid


def caller_uid(connection: socket.socket) -> int:
    """The peer's user, or the user for whom root's relay connects under sudo. Only root may name another user."""
    _, uid = peer_of(connection)
    named = re.match(SUDO_NAME + rb"(\d{1,10})/", os.fsencode(connection.getpeername()))
    return int(named[1]) if named and uid == 0 else uid


def listen_unix(path: Path, flag: str = "--socket") -> socket.socket:
    """Listen at `path` with mode 0600, replacing a stale socket.

    Raises RefusedError if the path is in use, is not a socket or is too long. The error suggests `flag`.
    """
    if len(os.fsencode(path)) > PATH_BYTES_MAX:
        raise RefusedError(f"the socket path {path} is longer than {PATH_BYTES_MAX} bytes: set {flag}")
    try:
        with _directory_lock(path.parent):
            _remove_stale_socket(path, flag)
            return _bind(path)
    except OSError as error:
        raise UnavailableError(f"can't listen on {path}: {error}") from error


@contextmanager
def _directory_lock(folder: Path) -> Iterator[None]:
    """Keep two processes from replacing the same stale socket: the second would remove the first one's new socket.

    Locking the directory itself leaves no lock file. If that fails (NFS, no read access), continue without the lock.
    """
    with ExitStack() as stack:
        with suppress(OSError):
            descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            stack.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield


def _remove_stale_socket(path: Path, flag: str) -> None:
    """Remove a socket on which no process listens. Raises RefusedError if anything else is at the path."""
    try:
        mode = path.lstat().st_mode
    except FileNotFoundError:
        return
    if not stat.S_ISSOCK(mode):
        raise RefusedError(f"{path} exists and is not a socket: move it away, or set {flag}")
    holder = _holder(path)
    if holder:
        raise RefusedError(f"{holder} is already listening on {path}: stop it, or set {flag}")
    path.unlink()


def _holder(path: Path) -> str:
    """A description of the listening process, or an empty string for a stale socket."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
        try:
            probe.connect(str(path))
        except ConnectionRefusedError:
            return ""
        except BlockingIOError:  # the backlog is full: the listener is alive, but its PID is unknown
            return "another process"
        return f"process {peer_of(probe)[0]}"


def _bind(path: Path) -> socket.socket:
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    before = os.umask(0o177)  # the socket has mode 0600 from its first moment
    try:
        listener.bind(str(path))
        listener.listen(BACKLOG)
    except BaseException:
        listener.close()
        raise
    finally:
        os.umask(before)
    listener.setblocking(False)
    return listener


@contextmanager
def removed_at_exit(path: Path) -> Iterator[None]:
    """Unlinks the socket, unless another one has taken its place."""
    ours = _file_identity(path)
    try:
        yield
    finally:
        if _file_identity(path) == ours:
            path.unlink()


def _file_identity(path: Path) -> tuple[int, ...] | None:
    """Identifies the socket file, or None if it is missing. Includes the mtime, because a new socket often reuses the
    inode of the old one, which is closed while the last requests finish."""
    try:
        status = path.lstat()
    except FileNotFoundError:
        return None
    return status.st_dev, status.st_ino, status.st_mtime_ns


SEND_BYTES = 2 * 1024 * 1024
"""The send buffer of a Unix socket; the kernel doubles it. A list of 10,000 workloads is 3 MB. With the default of 208
KiB it takes 30 writes, and a reconcile runs after each."""

SO_SNDBUFFORCE = 32
"""asm-generic/socket.h: as SO_SNDBUF, but beyond net.core.wmem_max, for root."""


def enlarge_send_buffer(connection: socket.socket) -> None:
    """Enlarge the send buffer as far as the kernel allows."""
    try:
        connection.setsockopt(socket.SOL_SOCKET, SO_SNDBUFFORCE, SEND_BYTES)
    except OSError:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BYTES)


@lru_cache(maxsize=256)
def user(uid: int) -> str:
    """A user's name in events: `uid 0 (root)`, or `uid 4711` where the host has no name for it."""
    try:
        return f"uid {uid} ({pwd.getpwuid(uid).pw_name})"
    except KeyError:
        return f"uid {uid}"
