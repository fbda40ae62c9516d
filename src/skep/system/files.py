"""Limited reads, atomic writes, locks, messages for unreadable files, and detection of changed files."""

import errno
import fcntl
import os
import stat
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from time import monotonic, sleep
from typing import BinaryIO

from skep.model.errors import UnavailableError

LOCK_WAIT_S = 10.0
"""Writes are quick, so a process that holds the lock longer is hung or stopped."""
LOCK_POLL_S = 0.02

READ_MIB_MAX = 16
"""The size of the API's largest request. No spec, setting or key is larger."""


def open_input(path: Path, *, may_be_pipe: bool = False) -> BinaryIO:
    """Opens a user's file for reading. Raises OSError.

    A named pipe without a writer would block for ever. So only a path that the user has just named `may_be_pipe`.
    """
    if not may_be_pipe and stat.S_ISFIFO(path.stat().st_mode):
        raise OSError(errno.EINVAL, "it is a named pipe, not a file", str(path))
    return path.open("rb")


def read_limited(path: Path, *, may_be_pipe: bool = False) -> bytes:
    """The content of a user's file. Raises OSError as `open_input` does, and if it is larger than READ_MIB_MAX."""
    with open_input(path, may_be_pipe=may_be_pipe) as file:
        return read_stream(file, str(path))


def read_stream(stream: BinaryIO, name: str) -> bytes:
    """Like `read_limited`, for an open file."""
    bytes_max = READ_MIB_MAX * 1024 * 1024
    content = stream.read(bytes_max + 1)
    if len(content) > bytes_max:
        raise OSError(errno.EFBIG, f"it is larger than {READ_MIB_MAX} MiB", name)
    return content


def draft_of(path: Path) -> Path:
    """The temporary file of `write_atomically`. A crash can leave it behind."""
    return path.with_name(f".{path.name}.new")


def write_atomically(path: Path, data: bytes, *, sync: bool = False, mode: int = 0o600) -> os.stat_result:
    """Replaces a file in one step, and returns its status. Allows one writer at a time.

    Without `sync`, a power failure can leave the file empty.
    """
    draft = draft_of(path)
    draft.unlink(missing_ok=True)
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(data)
            file.flush()
            if sync:
                os.fsync(descriptor)
            status = os.fstat(descriptor)
        draft.replace(path)
    except BaseException:
        draft.unlink(missing_ok=True)
        raise
    return status


def sync_folder(folder: Path) -> None:
    """Makes the creations and renames in a directory outlast a power failure."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


@contextmanager
def lock_folder(folder: Path, wait_s: float = LOCK_WAIT_S) -> Iterator[None]:
    """Locks a directory against other processes. Raises UnavailableError on timeout.

    The kernel releases the lock if the process dies.
    """
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        end_s = monotonic() + wait_s
        while not try_lock(descriptor):
            if monotonic() >= end_s:
                raise UnavailableError(
                    f"another process has kept {folder} locked for {wait_s:g} s; find it with `lslocks`"
                )
            sleep(LOCK_POLL_S)
        yield
    finally:
        os.close(descriptor)


def try_lock(descriptor: int) -> bool:
    """Locks an open file or directory exclusively. Returns False if it is already locked."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def unreadable(what: str, path: str, error: OSError) -> str:
    """The message for a file that cannot be read.

    For example: `can't read the key /x/key.pem: Permission denied (mode 0600, uid 0; this process is uid 1000)`.
    """
    return f"can't read the {what} {path}: {error.strerror}{owner(path, error)}"


def owner(path: str, error: OSError) -> str:
    """A suffix for permission errors, with the file's mode and owner and this process's uid; otherwise empty."""
    if not isinstance(error, PermissionError):
        return ""
    try:
        found = Path(path).stat()
    except OSError:
        return f" (on a parent directory; this process is uid {os.geteuid()})"
    return f" (mode {found.st_mode & 0o7777:04o}, uid {found.st_uid}; this process is uid {os.geteuid()})"


Stamps = tuple[tuple[int, ...], ...]


def stamps(paths: Iterable[str]) -> Stamps:
    """Values that change when a file is written or replaced. A missing file's stamp is empty."""
    return tuple(map(_stamp, paths))


def _stamp(path: str) -> tuple[int, ...]:
    try:
        status = Path(path).stat()
    except OSError:
        return ()
    return status.st_mtime_ns, status.st_ino, status.st_size
