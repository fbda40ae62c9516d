"""Blocking JSON-RPC client for plugins, with InfraKit's error texts (infrakit-compat.md 2.1 to 2.3).

Both command lines use it. It passes JSON on as text, because InfraKit keeps the spelling of numbers and strings.
"""

import os
import secrets
import socket
import sys
from pathlib import Path
from ssl import VERIFY_X509_STRICT, create_default_context
from time import monotonic
from typing import Any

from skep.infrakit.cli.json_text import NULL, Number, members, read, string
from skep.infrakit.cli.log import FatalError, Log
from skep.system import discovery, folders
from skep.system.blocking_http import Request, ResponseError, exchange

CONNECT_S = 10.0
"""Timeout for connecting, which detects a dead host. Calls have no timeout, because creating a machine can take long.
"""

HANDSHAKE_S = 15.0
"""Timeout of a handshake. Plugins answer it from memory, so a slower one is stopped or hung."""

HANDSHAKES = ("Plugin.Implements", "Handshake.Implements", "Handshake.Hello")
"""One method for each generation of InfraKit, oldest first."""

HEADERS = {"Host": "a", "User-Agent": "infrakit", "Content-Type": "application/json", "Connection": "close"}

COMPANIONS = (".pid", ".lock")
"""Files that skep and later InfraKit versions put next to a socket."""

CLIENT_VERSION = "0.1.0"
VERSIONS = {
    "Group": frozenset({"0.1.0", "0.1.1"}),
    "Instance": frozenset({"0.1.0", "0.3.0", "0.5.0", "0.6.0", "0.6.1"}),
    "Flavor": frozenset({"0.1.0", "0.1.1"}),
}
"""Compatible interface versions of other InfraKit generations (infrakit-compat.md 2.6)."""


class PluginCallError(FatalError):
    """The plugin returned a JSON-RPC error."""


class Plugin:
    """One interface of a plugin: Group, Instance or Flavor. `part` selects one of several objects behind a socket."""

    def __init__(self, client: "BlockingClient", interface: str, part: str) -> None:
        self._client = client
        self._interface = interface
        self._part = part

    def shake_hands(self) -> None:
        """Raise FatalError unless the plugin responds and supports the interface."""
        method, interfaces = self._client.handshake(HANDSHAKE_S)
        versions = {CLIENT_VERSION} if method == HANDSHAKES[0] else VERSIONS[self._interface]
        offered = [version for name, version in interfaces if name == self._interface]
        if not offered:
            raise FatalError(f"Plugin does not support interface {{{self._interface} {CLIENT_VERSION}}}")
        if versions.isdisjoint(offered):
            raise FatalError(
                f"Plugin supports {self._interface} interface version {offered[0]}, client requires {CLIENT_VERSION}"
            )

    def call(self, method: str, *params: tuple[str, str]) -> dict[str, str]:
        """Call a method of the interface with (name, JSON) pairs. Return the result's raw fields by lower-case name."""
        if self._part:
            selector = "Name" if self._interface == "Group" else "Type"
            params = (*params, (selector, string(self._part)))
        method = f"{self._interface}.{method}"
        pairs = ",".join(f"{string(name)}:{value}" for name, value in params)
        result = self._client.call(method, f"{{{pairs}}}")
        if not isinstance(read(result), dict):
            raise FatalError(f"{self._client.name} did not return an object for {method}")
        return members(result)


class BlockingClient:
    """Calls one plugin, with a new connection for each call.

    The FatalError of a failed connection has the original error as its cause. Without `connect_s`, the client waits
    for a local plugin whose backlog is full. `pid` is the process that accepted the last connection, or 0 if unknown.
    """

    def __init__(self, name: str, address: str, log: Log, connect_s: float | None = None) -> None:
        self.name = name
        self._address = address
        self._log = log
        self._connect_s = connect_s
        self.pid = 0

    def handshake(self, timeout_s: float) -> tuple[str, list[tuple[str, str]]]:
        """The first handshake method that the plugin knows, and the name and version of each of its interfaces."""
        *older, hello = HANDSHAKES
        for method in older:
            try:
                apis = field(read(self.call(method, "{}", timeout_s)), "APIs")
            except PluginCallError:
                continue
            rows = apis if isinstance(apis, list) else []
            return method, [(text(field(row, "Name")), text(field(row, "Version"))) for row in rows]
        objects = field(read(self.call(hello, "{}", timeout_s)), "Objects")
        if not isinstance(objects, dict):
            return hello, []
        keys = (key.partition("/") for key in sorted(objects))
        return hello, [(name, version) for name, _, version in keys]

    def call(self, method: str, params: str, timeout_s: float | None = None) -> str:
        """Call a method, and return its result as JSON text."""
        number = secrets.randbits(63)
        body = f'{{"jsonrpc":"2.0","method":{string(method)},"params":{params},"id":{number}}}'
        began_s = monotonic()
        answer = self._exchange(body.encode(), timeout_s)
        self._log.debug(f"{method} at {self._address} took {monotonic() - began_s:.3f} s")
        return _result(answer)

    def _exchange(self, body: bytes, timeout_s: float | None) -> str:
        connection = self._connected()
        connection.settimeout(timeout_s)
        try:
            response = exchange(connection, Request("POST", "/", HEADERS, body))
            status = response.status
            answer = response.body
        except TimeoutError as error:
            raise FatalError(f"{self.name} did not respond within {timeout_s:g} s") from error
        except (ResponseError, OSError) as error:
            # Go's text, followed by the cause.
            raise FatalError(f'Post "http://a/": EOF (connection to {self.name} failed: {error})') from error
        finally:
            connection.close()
        if status != 200 and not answer.lstrip().startswith(b"{"):  # a JSON-RPC error may come with any status
            told = answer.decode(errors="replace").strip()
            raise FatalError(f"{self.name} answered with HTTP status {status}: {told}")
        return answer.decode(errors="replace")

    def _connected(self) -> socket.socket:
        address = self._address
        name = self.name
        if "://" in address:
            return _connect_tcp(name, address, self._connect_s or CONNECT_S)
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            connection.settimeout(self._connect_s)
            connection.connect(address)
            peer = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)  # struct ucred: pid, uid, gid
            self.pid = int.from_bytes(peer[:4], sys.byteorder)
            return connection
        except (ConnectionRefusedError, FileNotFoundError) as error:
            connection.close()
            raise FatalError(f"Plugin not found: {name} (no process listens on {address})") from error
        except OSError as error:
            connection.close()
            why = (error.strerror or str(error)).lower()
            raise FatalError(f'Post "http://a/": dial unix {address}: connect: {why}') from error


def _result(answer: str) -> str:
    """The raw result. Raises PluginCallError if the response contains an error."""
    if not answer.strip():
        raise FatalError("EOF")
    if not isinstance(read(answer), dict):
        raise FatalError("the plugin's response is not a JSON object")
    found = members(answer)
    error = read(found.get("error", NULL))
    if error is not None:
        raise PluginCallError(text(field(error, "message")) or found["error"])
    if found.get("result", NULL) == NULL:
        raise FatalError("result is null")
    return found["result"]


def field(value: Any, name: str) -> Any:
    """Look up a field of an object, ignoring case. None if it is missing."""
    if not isinstance(value, dict):
        return None
    if name in value:
        return value[name]
    return next((item for key, item in value.items() if key.lower() == name.lower()), None)


def text(value: Any) -> str:
    """The value if it is a string, otherwise Go's zero value: the empty string."""
    return value if isinstance(value, str) and not isinstance(value, Number) else ""


# --- Finding plugins


def plugins_folder() -> Path:
    """The plugin folder, created with mode 0700 if it is missing."""
    folder = folders.plugins_folder(os.environ)
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise FatalError(f"mkdir {folder}: {(error.strerror or str(error)).lower()}") from error
    return folder


def find(name: str, interface: str, log: Log) -> Plugin:
    """Find the plugin `NAME` or `NAME/PART`, or raise FatalError."""
    lookup, _, part = name.partition("/")
    found = discovery.find_plugin(plugins_folder(), lookup) if lookup and "\0" not in name else None
    if found is None:
        raise FatalError(f"Plugin not found: {name}")
    return Plugin(BlockingClient(name, found.address, log), interface, part)


def list_plugins(log: Log) -> list[discovery.Endpoint]:
    """All plugins, sorted by name. Logs a warning for each unexpected file."""

    def warn(path: str) -> None:
        if not path.endswith(COMPANIONS):
            log.warning(f"Loading plugin err= File is not a socket: {path}")

    folder = plugins_folder()
    try:
        return discovery.list_plugins(folder, warn)
    except OSError as error:
        raise FatalError(f"open {folder}: {(error.strerror or str(error)).lower()}") from error


# --- Remote plugins


def _connect_tcp(name: str, address: str, timeout_s: float) -> socket.socket:
    """Connect to `tcp://host:port`, or raise FatalError."""
    host, has_port, port = address.partition("://")[2].partition("/")[0].rpartition(":")
    if not has_port or not port.isdigit():
        raise FatalError(f"{name} has the invalid address {address}: expected tcp://host:port")
    try:
        connection = socket.create_connection((host.strip("[]"), int(port)), timeout_s)
    except (OSError, OverflowError, ValueError) as error:
        raise FatalError(f'Post "http://a/": dial tcp {host}:{port}: {error}') from error
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return _secured(connection, host) if address.lower().startswith("https:") else connection


def _secured(connection: socket.socket, host: str) -> socket.socket:
    context = create_default_context()
    context.verify_flags &= ~VERIFY_X509_STRICT  # the default from Python 3.13 on: CAs need a key usage then
    try:
        return context.wrap_socket(connection, server_hostname=host)
    except OSError as error:
        connection.close()
        raise FatalError(f'Post "https://{host}/": {error}') from error
