"""Finds the plugins in a folder, by their sockets and `.listen` files (infrakit-compat.md 1.4, 2.1)."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from stat import S_ISDIR, S_ISSOCK

LISTEN = ".listen"
"""Suffix of a file that contains the address of a remote plugin, such as `tcp://HOST:PORT`."""
LISTEN_BYTES_MAX = 4096


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A plugin's name and address: a socket path or a URL. `mark` changes when its file is replaced."""

    name: str
    address: str
    mark: tuple[int, ...] = ()
    is_local: bool = True


def find_plugin(folder: Path, name: str, on_invalid: Callable[[str], None] = lambda _: None) -> Endpoint | None:
    """Look for the socket `name`, then for `name.listen`. Calls `on_invalid` with the path of an unusable file."""
    if not name:
        return None
    return _endpoint(folder, name, on_invalid) or _endpoint(folder, name + LISTEN, on_invalid)


def list_plugins(folder: Path, on_invalid: Callable[[str], None] = lambda _: None) -> list[Endpoint]:
    """All plugins, sorted by name. Raises OSError if the folder cannot be read."""
    names = sorted({file.name.removesuffix(LISTEN) for file in folder.iterdir()})
    return [found for name in names if (found := find_plugin(folder, name, on_invalid))]


def _endpoint(folder: Path, file: str, on_invalid: Callable[[str], None]) -> Endpoint | None:
    """The plugin behind one file of the folder, or None. As in InfraKit, a symbolic link to a socket is none."""
    path = str(folder / file)
    name = file.removesuffix(LISTEN)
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
    """The plugin whose URL is in a `.listen` file, or None if the file has none."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)  # a named pipe must not block
        try:
            url = os.read(descriptor, LISTEN_BYTES_MAX).decode().strip()
            mark = (os.fstat(descriptor).st_mtime_ns,)
        finally:
            os.close(descriptor)
    except (OSError, ValueError):
        return None
    is_url = url.lower().startswith(("tcp://", "http://", "https://"))
    return Endpoint(name, url, mark, is_local=False) if is_url else None
