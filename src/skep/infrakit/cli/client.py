"""Plugin discovery and calls."""

from __future__ import annotations

import os
from _socket import AF_UNIX, SOCK_STREAM, socket

# pathlib would take longer to load than all the rest.
# ruff: noqa: PTH103, PTH111, PTH118, PTH122, PTH123, PTH208
from stat import S_ISDIR, S_ISSOCK
from time import monotonic

from skep.cli.http import AnswerError, read_answer
from skep.infrakit.cli.json_text import NULL, Number, members, read, string
from skep.infrakit.cli.log import Failure

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from socket import socket as TcpSocket  # noqa: N812
    from typing import Any

    from skep.infrakit.cli.log import Log


# --- Calls of a plugin: JSON-RPC 2.0 over HTTP over its socket (infrakit-compat.md 2.1 to 2.3).

CONNECT_S = 10.0
"""For a host that is dead; once connected, a call may take as long as a machine takes to be made."""

HANDSHAKE_S = 15.0
"""It is answered from memory: a plugin that does not answer it is stopped, or hangs."""

CLIENT_VERSION = "0.1.0"
VERSIONS = {
    "Group": frozenset({"0.1.0", "0.1.1"}),
    "Instance": frozenset({"0.1.0", "0.3.0", "0.5.0", "0.6.0", "0.6.1"}),
    "Flavor": frozenset({"0.1.0", "0.1.1"}),
}
"""What other generations call interfaces that have the methods we call (infrakit-compat.md 2.6)."""


class _RpcError(Exception):
    """The plugin's own error."""


class Plugin:
    """One plugin behind a socket, and the interface that is wanted of it: Group, Instance or Flavor."""

    def __init__(self, endpoint: Endpoint, interface: str, log: Log) -> None:
        self._endpoint, self._interface, self._log = endpoint, interface, log

    def shake_hands(self) -> None:
        """Failure: it is not there, or it is something else."""
        try:
            self._check_apis(self._call("Plugin.Implements", "{}"), {CLIENT_VERSION})
        except _RpcError:
            self._shake_hands_as_later()

    def _shake_hands_as_later(self) -> None:
        """As plugins of other generations do."""
        try:
            self._check_apis(self._call("Handshake.Implements", "{}"), VERSIONS[self._interface])
            return
        except _RpcError:
            pass
        try:
            told = read(self._call("Handshake.Hello", "{}"))
        except _RpcError as error:
            raise Failure(str(error)) from error
        objects = field(told, "Objects")
        names = [name.partition("/") for name in objects] if isinstance(objects, dict) else []
        self._check([(name, version) for name, _, version in names], VERSIONS[self._interface])

    def _check_apis(self, result: str, versions: set[str] | frozenset[str]) -> None:
        apis = field(read(result), "APIs")
        rows = apis if isinstance(apis, list) else []
        self._check([(text(field(one, "Name")), text(field(one, "Version"))) for one in rows], versions)

    def _check(self, told: list[tuple[str, str]], versions: set[str] | frozenset[str]) -> None:
        offered = [version for name, version in told if name == self._interface]
        if not offered:
            raise Failure(f"Plugin does not support interface {{{self._interface} {CLIENT_VERSION}}}")
        if versions.isdisjoint(offered):
            raise Failure(
                f"Plugin supports {self._interface} interface version {offered[0]}, client requires {CLIENT_VERSION}"
            )

    def call(self, method: str, *params: tuple[str, str]) -> dict[str, str]:
        """Of the result, each name in lower case and its value as written. Failure: the plugin's error, in its words.

        method: without the interface; params: names and JSON.
        """
        given = [*params, *self._part()]
        try:
            result = self._call(
                f"{self._interface}.{method}",
                f"{{{','.join(f'{string(name)}:{value}' for name, value in given)}}}",
            )
        except _RpcError as error:
            raise Failure(str(error)) from error
        if not isinstance(read(result), dict):
            raise Failure(f"{self._endpoint.name} did not return an object for {self._interface}.{method}")
        return members(result)

    def _part(self) -> list[tuple[str, str]]:
        """How later generations are told which of several objects behind a socket is meant."""
        part = self._endpoint.part
        return [("Name" if self._interface == "Group" else "Type", string(part))] if part else []

    def _call(self, method: str, params: str) -> str:
        number = int.from_bytes(os.urandom(8), "big") >> 1
        body = f'{{"jsonrpc":"2.0","method":{string(method)},"params":{params},"id":{number}}}'
        began_s = monotonic()
        handshake = method.startswith(("Plugin.", "Handshake."))
        answer = self._exchange(body.encode(), HANDSHAKE_S if handshake else None)
        self._log.debug(f"{method} at {self._endpoint.address} took {monotonic() - began_s:.3f} s")
        return _result(answer)

    def _exchange(self, body: bytes, timeout_s: float | None) -> str:
        head = (
            "POST / HTTP/1.1\r\nHost: a\r\nUser-Agent: infrakit\r\n"
            f"Content-Length: {len(body)}\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n"
        )
        connection = self._connected()
        connection.settimeout(timeout_s)
        try:
            _send(connection, head.encode() + body)
            status, answer = read_answer(connection.recv)
        except TimeoutError as error:
            raise Failure(f"{self._endpoint.name} did not respond within {timeout_s:g} s") from error
        except (AnswerError, OSError) as error:
            # Go's client says no more; what it was that broke off is worth a few words.
            raise Failure(f'Post "http://a/": EOF (connection to {self._endpoint.name} failed: {error})') from error
        finally:
            connection.close()
        if status != 200:
            told = answer.decode(errors="replace").strip()
            raise Failure(f"{self._endpoint.name} answered with HTTP status {status}: {told}")
        return answer.decode(errors="replace")

    def _connected(self) -> socket:
        address, name = self._endpoint.address, self._endpoint.name
        if "://" in address:
            return connected(name, address, CONNECT_S)
        connection = socket(AF_UNIX, SOCK_STREAM)
        try:
            connection.connect(address)
            return connection
        except (ConnectionRefusedError, FileNotFoundError) as error:
            connection.close()
            raise Failure(f"Plugin not found: {name} (no process listens on {address})") from error
        except OSError as error:
            connection.close()
            why = (error.strerror or str(error)).lower()
            raise Failure(f'Post "http://a/": dial unix {address}: connect: {why}') from error


def _send(connection: socket, request: bytes) -> None:
    """A plugin that refuses what it has not read yet hangs up on it: why, stands in its answer."""
    try:
        connection.sendall(request)
    except (BrokenPipeError, ConnectionResetError):
        return


def _result(answer: str) -> str:
    """The result as it is written. _RpcError: there is an error instead."""
    if not answer.strip():
        raise Failure("EOF")
    if not isinstance(read(answer), dict):
        raise Failure("the plugin's response is not a JSON object")
    found = members(answer)
    error = read(found.get("error", NULL))
    if error is not None:
        raise _RpcError(text(field(error, "message")) or found["error"])
    if found.get("result", NULL) == NULL:
        raise Failure("result is null")
    return found["result"]


def field(value: Any, name: str) -> Any:
    """Of an object, the value under this name in any spelling; None where there is none."""
    if not isinstance(value, dict):
        return None
    if name in value:
        return value[name]
    return next((one for key, one in value.items() if key.lower() == name.lower()), None)


def text(value: Any) -> str:
    """It, where it is a text; else empty, as Go has what is absent."""
    return value if isinstance(value, str) and not isinstance(value, Number) else ""


# --- Where plugins are: the files of one folder (infrakit-compat.md 2.1).

LISTEN = ".listen"
"""A file of this kind holds where a plugin on another host listens: `tcp://host:port`."""
COMPANIONS = (".pid", ".lock")
"""Files that later generations and skep lay beside a socket."""
LISTEN_BYTES_MAX = 4096


class Endpoint:
    """A plugin's name, and where it listens: the path of a socket, or `tcp://host:port`.

    part: which of several objects behind the socket is meant; what stands behind the slash in its name.
    """

    def __init__(self, name: str, address: str, part: str = "") -> None:
        self.name, self.address, self.part = name, address, part


def plugins_folder(environ: Mapping[str, str] = os.environ) -> str:
    """`$INFRAKIT_PLUGINS_DIR`, else `~/.infrakit/plugins`; made for this user alone where it is not there."""
    home = os.path.expanduser("~")
    if not environ.get("INFRAKIT_PLUGINS_DIR") and home == "~":
        raise Failure(f"user {os.getuid()} has no home folder: set HOME or INFRAKIT_PLUGINS_DIR")
    folder = environ.get("INFRAKIT_PLUGINS_DIR") or os.path.join(home, ".infrakit", "plugins")
    try:
        os.makedirs(folder, mode=0o700, exist_ok=True)
    except OSError as error:
        raise Failure(f"mkdir {folder}: {(error.strerror or str(error)).lower()}") from error
    return folder


def find(name: str) -> Endpoint:
    """The plugin of this name; `lookup/part` means one of several behind a socket. Failure: there is none."""
    lookup, _, part = name.partition("/")
    if lookup in {"", ".", ".."} or "\0" in name:
        raise Failure(f"Plugin not found: {name}")
    folder = plugins_folder()
    for file in (lookup, lookup + LISTEN):
        address = _address(os.path.join(folder, file))
        if address:
            return Endpoint(name, address, part)
    raise Failure(f"Plugin not found: {name}")


def every(log: Log) -> list[Endpoint]:
    """All plugins by name. What lies there and is none gets a warning; folders do not."""
    folder = plugins_folder()
    try:
        files = sorted(os.listdir(folder))
    except OSError as error:
        raise Failure(f"open {folder}: {(error.strerror or str(error)).lower()}") from error
    found = []
    for file in files:
        path = os.path.join(folder, file)
        address = _address(path)
        if address:
            found.append(Endpoint(file.removesuffix(LISTEN), address))
        elif not _is_folder(path) and os.path.splitext(file)[1] not in COMPANIONS:
            log.warning(f"Loading plugin err= File is not a socket: {path}")
    return found


def _address(path: str) -> str:
    """Empty where no plugin listens by this file. A link to a socket is none, as InfraKit has it."""
    try:
        if S_ISSOCK(os.lstat(path).st_mode):
            return path
        if not path.endswith(LISTEN):
            return ""
        with open(path, encoding="ascii") as file:
            address = file.read(LISTEN_BYTES_MAX).strip()
    except (OSError, ValueError):
        return ""
    return address if address.startswith(("tcp://", "http://", "https://")) else ""


def _is_folder(path: str) -> bool:
    try:
        return S_ISDIR(os.lstat(path).st_mode)
    except OSError:
        return True  # gone meanwhile: nothing to warn of


# --- Plugins on another host, which a `.listen` file names.


def connected(name: str, address: str, timeout_s: float) -> TcpSocket:
    """A connection to `tcp://host:port`. Failure: nobody is reached in time."""
    import socket  # noqa: PLC0415 - few plugins are on another host

    host, has_port, port = address.partition("://")[2].partition("/")[0].rpartition(":")
    if not has_port or not port.isdigit():
        raise Failure(f"{name} has the invalid address {address}: expected tcp://host:port")
    try:
        connection = socket.create_connection((host.strip("[]"), int(port)), timeout_s)
    except (OSError, OverflowError) as error:
        raise Failure(f'Post "http://a/": dial tcp {host}:{port}: {error}') from error
    connection.settimeout(None)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return _secured(connection, host) if address.startswith("https:") else connection


def _secured(connection: TcpSocket, host: str) -> TcpSocket:
    from ssl import VERIFY_X509_STRICT, create_default_context  # noqa: PLC0415 - slow to import

    context = create_default_context()
    context.verify_flags &= ~VERIFY_X509_STRICT  # the default from Python 3.13 on: CAs need a key usage then
    try:
        return context.wrap_socket(connection, server_hostname=host)
    except OSError as error:
        connection.close()
        raise Failure(f'Post "https://{host}/": {error}') from error
