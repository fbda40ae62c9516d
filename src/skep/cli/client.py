"""Finds the server's unix socket and calls the API on it."""

from __future__ import annotations

# pathlib is slow to import.
# ruff: noqa: PTH111, PTH118, PTH123
import os
from _socket import AF_UNIX, SOCK_STREAM, socket

from skep.blocking_http import ResponseError, exchange, read_json, write_request
from skep.cli.output import ConnectionLost, Failure, NoServer, Refusal
from skep.discovery import NoHomeError, default_state_dir
from skep.user_text import decode, space_hint

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from os import PathLike
    from typing import Any


TIMEOUT_S = 30.0
"""Requests only store or read. The server does the slow work afterwards."""


class Client:
    """One request per connection; answers are parsed JSON."""

    def __init__(self, path: str | PathLike[str]) -> None:
        self.path = path

    def get(self, path: str, timeout_s: float = TIMEOUT_S) -> Any:
        return self._call("GET", path, None, timeout_s)

    def post(self, path: str, body: object = None, timeout_s: float = TIMEOUT_S) -> Any:
        return self._call("POST", path, body, timeout_s)

    def delete(self, path: str) -> Any:
        return self._call("DELETE", path, None, TIMEOUT_S)

    def _call(self, method: str, path: str, body: object, timeout_s: float) -> Any:
        """Raises NoServer, Refusal or ConnectionLost, or a plain Failure for other errors such as a timeout."""
        connection = socket(AF_UNIX, SOCK_STREAM)
        connection.settimeout(timeout_s)
        try:
            self.connect(connection)
            status, text = exchange(connection, write_request(method, path, body))
        except (OSError, ResponseError) as error:
            raise self.failure(error, timeout_s) from error
        finally:
            connection.close()
        return self.decode(status, text)

    def failure(self, error: Exception, timeout_s: float) -> Failure:
        """The message for an error of the connection, or for a response that is not HTTP."""
        if isinstance(error, TimeoutError):
            return Failure(f"the server at {self.path} did not respond within {timeout_s:g} s")
        if isinstance(error, OSError):
            return ConnectionLost(f"lost the connection to the server at {self.path}: {error or type(error).__name__}")
        return Failure(f"the process at {self.path} is not a skep server: {error}")

    def connect(self, connection: socket) -> None:
        """Connect a new unix socket to the server. Raises NoServer if no process listens."""
        try:
            connection.connect(str(self.path))
        except PermissionError as error:
            raise Failure(f"permission denied for {self.path}: run this as the user that runs the server") from error
        except TimeoutError:
            raise
        except OSError as error:
            raise NoServer(
                f"cannot reach the server at {self.path} ({error.strerror or error}): "
                "start it with `skep serve`, or set its socket with --socket or SKEP_SOCKET"
            ) from error

    def decode(self, status: int, text: bytes) -> Any:
        """Parse the body of a response. Raises Refusal for an error status."""
        try:
            answer = read_json(text)
        except ValueError as error:
            raise Failure(f"the process at {self.path} is not a skep server (status {status})") from error
        if status >= 400:
            raise Refusal(status, answer if isinstance(answer, dict) else {})
        return answer


# --- Finding the socket

SOCKET_NAME = "skep.sock"
CONFIG_NAME = "skep.toml"


def state_dir(environ: Mapping[str, str], uid: int) -> str:
    """`$SKEP_STATE_DIR`, else /var/lib/skep for root, else `$XDG_STATE_HOME/skep`."""
    if environ.get("SKEP_STATE_DIR"):
        return os.path.expanduser(environ["SKEP_STATE_DIR"])
    try:
        return default_state_dir(environ, uid)
    except NoHomeError as error:
        raise Failure(str(error)) from error


def socket_path(socket: str | None, folder: str | None, environ: Mapping[str, str] = os.environ) -> str:
    """The socket from the flag, SKEP_SOCKET or skep.toml, in that order. The default is STATE/skep.sock.

    Raises Failure if skep.toml is invalid.
    """
    named = socket or environ.get("SKEP_SOCKET")
    if named:
        return os.path.expanduser(named)
    home = environ.get("HOME") or os.path.expanduser("~")  # never fails: `skep version` must work without a home
    state = os.path.expanduser(folder) if folder else state_dir({**environ, "HOME": home}, os.getuid())
    config = os.path.expanduser(environ.get("SKEP_CONFIG") or os.path.join(state, CONFIG_NAME))
    return _configured(config) or os.path.join(state, SOCKET_NAME)


def _configured(config: str) -> str:
    """The socket named in the settings file, or an empty string."""
    try:
        with open(config, "rb") as file:
            text = decode(file.read())
    except (FileNotFoundError, NotADirectoryError, PermissionError):
        return ""
    except (OSError, UnicodeDecodeError) as error:
        raise Failure(f"can't read {config}: {error}; name the socket with --socket or SKEP_SOCKET") from error
    if "socket" not in text:
        return ""
    import tomllib  # noqa: PLC0415 - slow to import

    try:
        socket = tomllib.loads(text).get("socket", "")
    except tomllib.TOMLDecodeError as error:
        raise Failure(
            f"{config} is not TOML: {error}{space_hint(text)}; name the socket with --socket or SKEP_SOCKET"
        ) from error
    return os.path.expanduser(socket) if isinstance(socket, str) else ""
