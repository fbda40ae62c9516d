"""Files."""

import fcntl
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from time import monotonic, sleep

from skep.model.errors import UnavailableError

# --- One writer in a folder at a time, among processes.

LOCK_WAIT_S = 10.0
"""Whoever writes is done in a moment: one that takes longer hangs, or was stopped."""
LOCK_POLL_S = 0.02


@contextmanager
def alone_in(folder: Path, wait_s: float = LOCK_WAIT_S) -> Iterator[None]:
    """Nobody else holds the folder's lock; the kernel lets go of it however the process ends. UnavailableError when
    somebody keeps it."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        end_s = monotonic() + wait_s
        while not _locked(descriptor):
            if monotonic() >= end_s:
                raise UnavailableError(
                    f"another process has kept {folder} locked for {wait_s:g} s; see who has it open"
                )
            sleep(LOCK_POLL_S)
        yield
    finally:
        os.close(descriptor)


def _locked(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


# --- Why a file can't be read, in words that let somebody mend it.


def unreadable(what: str, path: str, error: OSError) -> str:
    """`can't read the key /x/key.pem: Permission denied (mode 0600, uid 0; this process is uid 1000)`."""
    return f"can't read the {what} {path}: {error.strerror}{owner(path, error)}"


def owner(path: str, error: OSError) -> str:
    """Behind the error's own words: the file's mode and uid, and this process's; empty where it is not about rights."""
    if not isinstance(error, PermissionError):
        return ""
    try:
        found = Path(path).stat()
    except OSError:
        return f" (a folder above it; this process is uid {os.geteuid()})"
    return f" (mode {found.st_mode & 0o7777:04o}, uid {found.st_uid}; this process is uid {os.geteuid()})"


# --- Whether files were written since they were read.

Stamps = tuple[tuple[int, ...], ...]


def stamps(paths: Iterable[str]) -> Stamps:
    """Differ when a file was written or replaced; empty for one that is not there."""
    return tuple(map(_stamp, paths))


def _stamp(path: str) -> tuple[int, ...]:
    try:
        status = Path(path).stat()
    except OSError:
        return ()
    return status.st_mtime_ns, status.st_ino, status.st_size
