"""Finds the state directory, the server's socket and the plugins (infrakit-compat.md 1.4, 2.1).

Servers and command lines share this module, so it avoids slow imports such as pathlib. `cli/relay.py` runs it on hosts
with Python 3.8.
"""

# ruff: noqa: PTH110, PTH111, PTH118, PTH120, PTH123, PTH208

from __future__ import annotations

import os
from stat import S_ISDIR, S_ISSOCK

from skep.model.user_text import decode, space_hint

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

SYSTEM_STATE_DIR = "/var/lib/skep"
SOCKET_NAME = "skep.sock"
CONFIG_NAME = "skep.toml"

LISTEN = ".listen"
"""Suffix of a file that contains the address of a remote plugin, such as `tcp://HOST:PORT`."""
LISTEN_BYTES_MAX = 4096


class DiscoveryError(Exception):
    """A path cannot be found out. The message is for the user."""


class NoHomeError(DiscoveryError):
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


def state_dir(environ: Mapping[str, str], uid: int) -> str:
    """`$SKEP_STATE_DIR`, otherwise the default. Raises NoHomeError."""
    return os.path.expanduser(environ.get("SKEP_STATE_DIR", "")) or default_state_dir(environ, uid)


# --- The server's socket


def find_socket(named: str | None, folder: str | None, environ: Mapping[str, str]) -> str:
    """The socket from `named`, SKEP_SOCKET or skep.toml, in that order. The default is STATE/skep.sock.

    A user who has never had a state directory gets the system's server, if there may be one. Raises DiscoveryError if
    skep.toml is invalid or unreadable.
    """
    if named := named or environ.get("SKEP_SOCKET"):
        return os.path.expanduser(named)
    state = os.path.expanduser(folder) if folder else state_dir(_with_home(environ), os.geteuid())
    is_default = not (folder or environ.get("SKEP_STATE_DIR") or environ.get("SKEP_CONFIG"))
    if is_default and not os.path.exists(state) and _may_have_server(SYSTEM_STATE_DIR):
        state = SYSTEM_STATE_DIR
    config = os.path.expanduser(environ.get("SKEP_CONFIG") or os.path.join(state, CONFIG_NAME))
    default = os.path.join(state, SOCKET_NAME)
    return _configured(config, default) or default


def socket_fault(path: str, error: OSError, environ: Mapping[str, str]) -> str:
    """Why a connection to `path` failed. Empty if a server only has to be started."""
    if isinstance(error, PermissionError):
        return _denied(path)
    own = default_state_dir(_with_home(environ), os.geteuid())
    other = _state_before_sudo(environ) if own == SYSTEM_STATE_DIR else SYSTEM_STATE_DIR
    if path != os.path.join(own, SOCKET_NAME) or not other or not _may_have_server(other):
        return ""
    socket = os.path.join(other, SOCKET_NAME)
    is_closed = _closed_folder(socket) or (os.path.exists(socket) and not _may(socket, os.W_OK))
    advice = _denied(socket) if is_closed else f"To use it, name its state directory or its socket, such as {socket}"
    return f"no server listens on {path}, but this host has the state of another one in {other}:\n{advice}"


def _with_home(environ: Mapping[str, str]) -> dict[str, str]:
    """`skep version` must work without a home."""
    return {**environ, "HOME": environ.get("HOME") or os.path.expanduser("~")}


def _state_before_sudo(environ: Mapping[str, str]) -> str:
    user = environ.get("SUDO_USER", "root")
    return "" if user == "root" else os.path.expanduser(f"~{user}/.local/state/skep")


def _may(path: str, mode: int) -> bool:
    return os.access(path, mode, effective_ids=True)


def _closed_folder(path: str) -> str:
    """The folder above `path` that this user may not enter, or an empty string."""
    folder = os.path.dirname(os.path.join(os.curdir, path))
    while not os.path.exists(folder) and folder != os.path.dirname(folder):
        folder = os.path.dirname(folder)
    return folder if os.path.exists(folder) and not _may(folder, os.X_OK) else ""


def _may_have_server(state: str) -> bool:
    socket, config = os.path.join(state, SOCKET_NAME), os.path.join(state, CONFIG_NAME)
    return os.path.exists(socket) or os.path.exists(config) or _closed_folder(socket) == state


def _denied(path: str) -> str:
    folder = _closed_folder(path)
    where = f" (cannot enter {folder})" if folder else ""
    return (
        f"permission denied for {path}{where}: only root and the server's user may open it. Use sudo or log in as one "
        "of them, or ask for a certificate from `skep certs client` and use --server https://HOST:PORT"
    )


def _configured(config: str, default: str) -> str:
    """The socket named in the settings file, or an empty string."""
    try:
        with open(config, "rb") as file:
            text = decode(file.read())
    except (FileNotFoundError, NotADirectoryError):
        return ""
    except (OSError, UnicodeDecodeError) as error:
        if isinstance(error, PermissionError) and (os.path.exists(default) or _closed_folder(default)):
            return ""  # the connection will tell
        raise DiscoveryError(f"can't read {config}: {error}") from error
    if "socket" not in text:
        return ""
    try:
        import tomllib  # noqa: PLC0415 - slow to import

        socket = tomllib.loads(text).get("socket", "")
    except ImportError as error:
        raise DiscoveryError(f"can't read {config}: this Python is older than 3.11") from error
    except ValueError as error:
        raise DiscoveryError(f"{config} is not TOML: {error}{space_hint(text)}") from error
    return os.path.expanduser(socket) if isinstance(socket, str) else ""


# --- Plugins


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
