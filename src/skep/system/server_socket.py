"""Finds the server's socket, and explains why it cannot be opened.

`cli/connection/relay.py` runs this module on hosts with Python 3.8 and without skep.
"""

# pathlib raises for a folder that may not be entered, and for an unknown `~user`. Both are usual here.
# ruff: noqa: PTH110, PTH111, PTH118, PTH120, PTH123

from __future__ import annotations

import os
from collections.abc import Mapping

from skep.model.user_text import decode

SYSTEM_STATE_DIR = "/var/lib/skep"
SOCKET_NAME = "skep.sock"
CONFIG_NAME = "skep.toml"

SUDO_NAME = b"\0skep-sudo/"
"""Begins the abstract name of a client's socket that root opens for another user. `UID/RANDOM` follows."""


class SettingsError(Exception):
    """skep.toml is invalid or unreadable. The message is for the user."""


def usual_state_dir(environ: Mapping[str, str], uid: int) -> str:
    """/var/lib/skep for root, otherwise `$XDG_STATE_HOME/skep`. It begins with `~` if the user has no home."""
    home = environ.get("HOME") or os.path.expanduser("~")
    above = environ.get("XDG_STATE_HOME") or os.path.join(home, ".local", "state")
    return SYSTEM_STATE_DIR if uid == 0 else os.path.join(above, "skep")


def find_socket(named: str | None, folder: str | None, environ: Mapping[str, str]) -> str:
    """The socket from `named`, SKEP_SOCKET or skep.toml, in that order. The default is STATE/skep.sock.

    A user who has never had a state directory gets the system's server, if there may be one. Raises SettingsError if
    skep.toml is invalid or unreadable.
    """
    if named := named or environ.get("SKEP_SOCKET"):
        return os.path.expanduser(named)
    folder = folder or environ.get("SKEP_STATE_DIR")
    state = os.path.expanduser(folder) if folder else usual_state_dir(environ, os.geteuid())
    is_default = not (folder or environ.get("SKEP_CONFIG"))
    if is_default and not os.path.exists(state) and _may_have_server(SYSTEM_STATE_DIR):
        state = SYSTEM_STATE_DIR
    config = os.path.expanduser(environ.get("SKEP_CONFIG") or os.path.join(state, CONFIG_NAME))
    default = os.path.join(state, SOCKET_NAME)
    return _configured(config, default) or default


def socket_fault(path: str, error: OSError, environ: Mapping[str, str]) -> str:
    """Why a connection to `path` failed. Empty if a server only has to be started."""
    if isinstance(error, PermissionError):
        return _denied(path)
    own = usual_state_dir(environ, os.geteuid())
    other = _state_before_sudo(environ) if own == SYSTEM_STATE_DIR else SYSTEM_STATE_DIR
    is_default_socket = path == os.path.join(own, SOCKET_NAME)
    if not (is_default_socket and other and _may_have_server(other)):
        return ""
    socket = os.path.join(other, SOCKET_NAME)
    if is_closed(socket):
        advice = _denied(socket)
    else:
        advice = f"To use it, name its state directory or its socket, such as {socket}"
    return f"no server listens on {path}, but this host has the state of another one in {other}:\n{advice}"


def is_closed(socket: str) -> bool:
    """Whether this user may not open the socket, or may not look for it."""
    return bool(_closed_folder(socket)) or (os.path.exists(socket) and not _may(socket, os.W_OK))


def _state_before_sudo(environ: Mapping[str, str]) -> str:
    """The usual state directory of the user who ran sudo, or an empty string."""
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
    """Whether a state directory has a socket or settings, or is closed to this user."""
    socket = os.path.join(state, SOCKET_NAME)
    config = os.path.join(state, CONFIG_NAME)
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
        raise SettingsError(f"can't read {config}: {error}") from error
    if "socket" not in text:
        return ""
    try:
        import tomllib  # noqa: PLC0415 - not in Python 3.8

        socket = tomllib.loads(text).get("socket", "")
    except ImportError as error:
        raise SettingsError(f"can't read {config}: this Python is older than 3.11") from error
    except ValueError as error:
        raise SettingsError(f"{config} is not TOML: {error}") from error
    return os.path.expanduser(socket) if isinstance(socket, str) else ""
