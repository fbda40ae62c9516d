"""Finds the state directory and the plugins (infrakit-compat.md 1.4, 2.1).

Servers and command lines share this module, so it avoids slow imports such as pathlib.
"""

# ruff: noqa: PTH111, PTH118, PTH208

from __future__ import annotations

import os
from stat import S_ISDIR, S_ISSOCK

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

SYSTEM_STATE_DIR = "/var/lib/skep"

LISTEN = ".listen"
"""Suffix of a file that contains the address of a remote plugin, such as `tcp://HOST:PORT`."""
LISTEN_BYTES_MAX = 4096


class NoHomeError(Exception):
    """A default path needs a home folder, and the user has none. This can happen in containers."""


def home_folder(instead: str) -> str:
    """The user's home folder. Raises NoHomeError, which suggests setting `instead`."""
    home = os.path.expanduser("~")
    if home == "~":
        raise NoHomeError(f"user {os.getuid()} has no home directory: set HOME or {instead}")
    return home


def default_state_dir(environ: Mapping[str, str], uid: int) -> str:
    """/var/lib/skep for root, otherwise `$XDG_STATE_HOME/skep`. Raises NoHomeError."""
    if uid == 0:
        return SYSTEM_STATE_DIR
    if environ.get("XDG_STATE_HOME"):
        return os.path.join(environ["XDG_STATE_HOME"], "skep")
    return os.path.join(environ.get("HOME") or home_folder("--state-dir"), ".local", "state", "skep")


def plugins_folder(environ: Mapping[str, str]) -> str:
    """`$INFRAKIT_PLUGINS_DIR`, otherwise `~/.infrakit/plugins`. Raises NoHomeError."""
    return environ.get("INFRAKIT_PLUGINS_DIR") or os.path.join(home_folder("INFRAKIT_PLUGINS_DIR"), ".infrakit/plugins")


class Endpoint:
    """A plugin's name and address: a socket path or a URL. `mark` changes when its file is replaced."""

    def __init__(self, name: str, address: str, mark: tuple[int, ...] = (), *, is_local: bool = True) -> None:
        self.name, self.address, self.mark, self.is_local = name, address, mark, is_local


def find_plugin(folder: str, name: str, on_invalid: Callable[[str], None] = lambda _: None) -> Endpoint | None:
    """Look for the socket `name`, then for `name.listen`. Calls `on_invalid` with the path of an unusable file."""
    return (_endpoint(folder, name, on_invalid) or _endpoint(folder, name + LISTEN, on_invalid)) if name else None


def list_plugins(folder: str, on_invalid: Callable[[str], None] = lambda _: None) -> list[Endpoint]:
    """All plugins, sorted by name. Raises OSError if the folder cannot be read."""
    names = sorted({file.removesuffix(LISTEN) for file in os.listdir(folder)})
    return [found for name in names if (found := find_plugin(folder, name, on_invalid))]


def _endpoint(folder: str, file: str, on_invalid: Callable[[str], None]) -> Endpoint | None:
    """As in InfraKit, a symbolic link to a socket is not a plugin."""
    path, name = os.path.join(folder, file), file.removesuffix(LISTEN)
    try:
        status = os.lstat(path)
    except (OSError, ValueError):
        return None
    mark = (status.st_dev, status.st_ino, status.st_ctime_ns)
    if S_ISSOCK(status.st_mode):
        return Endpoint(name, path, mark)
    if S_ISDIR(status.st_mode):
        return None
    if file != name and (found := _remote_endpoint(name, path)):
        return found
    on_invalid(path)
    return None


def _remote_endpoint(name: str, path: str) -> Endpoint | None:
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)  # a named pipe must not block
        try:
            url, mark = os.read(descriptor, LISTEN_BYTES_MAX).decode().strip(), (os.fstat(descriptor).st_mtime_ns,)
        finally:
            os.close(descriptor)
    except (OSError, ValueError):
        return None
    is_url = url.lower().startswith(("tcp://", "http://", "https://"))
    return Endpoint(name, url, mark, is_local=False) if is_url else None
