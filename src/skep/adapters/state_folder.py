"""Who may read a state directory: its owner alone, whoever copied or restored it. It holds values of Env and keys."""

import os
import pwd
import stat
from collections.abc import Iterator
from pathlib import Path

import structlog

from skep.model.errors import RefusedError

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
                f"other users may write to {folder}, which holds more than skep's state: chmod go-w {folder}, or "
                f"choose a folder of its own with {chosen_with}"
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
            f"{path} belongs to {_name(status.st_uid)}, and skep runs as {_name(user)}: run it as its owner, give the "
            f"folder to {_name(user)} (chown -R {user} {path}), or choose another with {chosen_with}"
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
        log.warning("other users could use it, and can't any more", path=str(path), mode=f"{mode:04o}")
