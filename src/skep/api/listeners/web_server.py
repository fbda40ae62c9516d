"""The web page's listener on loopback: selects a port, and admits requests that carry a valid key.

The key is sent in a header, because a cookie would reach every port of the host.
"""

import asyncio
import os
import re
import socket
from contextlib import suppress
from functools import partial
from pathlib import Path
from weakref import WeakSet

from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from skep.api.access import WEBSOCKET, Credential, Role, cross_site_error, is_for_viewers, opens_page
from skep.api.error_body import Problem, problem_response
from skep.api.errors import unauthorized
from skep.api.limits import CONNECTIONS_MAX, Client, connection_fault
from skep.api.listeners.server import LimitedProtocol, ServerTimeouts, listen_tcp, serve_on, shown_address
from skep.api.listeners.unix_sockets import user
from skep.api.listeners.web_files import WebFiles, is_file_request
from skep.api.listeners.web_keys import Grant, WebKeys
from skep.api.revocations import REVOKED_LINK
from skep.model.errors import RefusedError, UnavailableError
from skep.model.phrases import SIGN_IN, ask_for_link
from skep.specs.endpoints import loopback_address
from skep.system.local_users import identifies_clients, socket_owner
from skep.system.logs import log

FLAG = "--web-listen"

DEFAULT_PORT = 7537
"""SKEP on a telephone keypad."""

TIMEOUTS = ServerTimeouts(idle_s=75)
"""Keeps a browser's connections open between clicks. Through an SSH tunnel, each new one costs a round trip."""

KEY_SUBPROTOCOL = "skep.key."
"""The prefix of the subprotocol that carries the key. Browsers cannot set headers on a WebSocket."""

_LOOPBACK_HOST = re.compile(r"(localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?", re.ASCII | re.IGNORECASE)
"""Any other name indicates DNS rebinding. Any port is allowed, because a tunnel may use a different one."""


# --- Connections


class WebProtocol(LimitedProtocol):
    """A connection to the web page's port. Puts itself into the scope's state as `connection`.

    `uid` is the client's local user, if known. `holder` is the client whose limit it counts against. It is None
    until a request has shown a valid key.
    """

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        client = transport.get_extra_info("peername")
        server = transport.get_extra_info("sockname")
        self.uid = socket_owner(client, server) if client else None
        self.holder: Client | None = None
        self._connected_s = self.loop.time()
        self._stop = asyncio.Event()
        self.app_state = {**self.app_state, "stop": self._stop, "connection": self}
        if len(self.connections) > CONNECTIONS_MAX:
            self._close_oldest_without_key()

    def connection_lost(self, exc: Exception | None) -> None:
        """End this client's long poll, which no limit would count any more."""
        super().connection_lost(exc)
        self._stop.set()

    def _close_oldest_without_key(self) -> None:
        """Make room by closing the oldest connection that has shown no key.

        Every local user can connect. Rejecting the newest connection would let idle ones lock everybody out.
        """
        candidates = (other for other in self.connections if isinstance(other, WebProtocol) and other.holder is None)
        oldest = min(candidates, key=lambda candidate: candidate._connected_s)
        self.connections.discard(oldest)
        oldest.transport.abort()

    def shutdown(self) -> None:
        """End streams at once, let any other request finish, and then close the connection."""
        self._stop.set()
        if not self.transport.is_closing():
            super().shutdown()


# --- The server


class WebServer:
    """Serves the page and the API to browsers. An empty address selects the default. `port` is 0 until it listens."""

    def __init__(self, address: str, state_dir: Path) -> None:
        self._keys = WebKeys(state_dir)
        self._host, port = loopback_address(address or f"127.0.0.1:{DEFAULT_PORT}")
        self._configured_port = port if address else 0
        self._preferred_ports = [choice for choice in (self._configured_port, self._keys.port, port) if choice]
        self._authenticated: WeakSet[WebProtocol] = WeakSet()
        self._can_identify_users = True
        self._failure = "the server is still starting"
        self.port = 0

    def link(self, role: Role, uid: int | None = None, epoch: int = 0) -> str:
        """The page's URL with a key for the local user `uid`, or for all."""
        key = self._keys.issue(Grant(role, uid, epoch), self._open_port())
        return f"http://{shown_address(self._host, self.port)}/#key={key}"

    def rotate(self) -> None:
        """Revoke this server's keys and close their connections. This needs no store."""
        for connection in list(self._authenticated):
            connection.abort()
        self._keys.rotate(self._open_port())
        log.info("revoked all links to the web page")

    def _open_port(self) -> int:
        if not self.port:
            raise RefusedError(f"the web page is not available: {self._failure}")
        return self.port

    async def serve(self, api: ASGIApp, stop: asyncio.Event) -> None:
        """Serve until `stop`. If no port can be opened, log the reason and return."""
        try:
            listener = self._listen()
        except UnavailableError as error:
            self._failure = str(error)
            log.warning("cannot serve the web page", reason=self._failure)
            return
        with listener:
            self._start(listener.getsockname()[1])
            await serve_on(listener, partial(self._handle, WebFiles(api)), WebProtocol, TIMEOUTS, stop)

    def _listen(self) -> socket.socket:
        """Listen on the first free port of these: the configured one, that of earlier links, the default, any."""
        for port in dict.fromkeys(self._preferred_ports):
            try:
                return listen_tcp(self._host, port, FLAG)
            except UnavailableError as error:
                if port == self._configured_port:
                    log.warning("using another port for the web page", reason=str(error))
        return listen_tcp(self._host, 0, FLAG)

    def _start(self, port: int) -> None:
        """Begin to use `port`. Links to another port are revoked."""
        if self._keys.port not in (0, port):
            # Open tabs send their keys to the program that now has the old port.
            log.warning("the web page's port has changed; run `skep open` for a new link", old_port=self._keys.port)
            with suppress(UnavailableError):  # the next request for a link reports it
                self._keys.rotate(port)
        self._can_identify_users = identifies_clients((self._host, port))
        if not self._can_identify_users:
            log.info("this host does not identify TCP clients, so links to the web page work for every local user")
        self.port = port
        log.info("serving the web page; run `skep open` for a link", address=shown_address(self._host, port))

    async def _handle(self, app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
        rejection = _check_site(scope)
        if rejection is None and not is_file_request(scope):
            rejection = self._authorize(scope)
        handler = rejection or app
        await handler(scope, receive, send)

    def _authorize(self, scope: Scope) -> Response | None:
        """Put the client's identity into the scope's state, or return the rejection."""
        connection: WebProtocol = scope["state"]["connection"]
        key = _key_of(scope)
        uid = connection.uid
        grant = self._keys.verify(key)
        if grant is None:
            return unauthorized(REVOKED_LINK if key else ask_for_link("a key is required"))
        name = "an unknown user" if uid is None else user(uid)
        # Root and the server's own user may use every link.
        if self._can_identify_users and grant.uid is not None and uid not in (grant.uid, os.geteuid(), 0):
            command = f"skep open --user {'any' if uid is None else uid}"
            why = f"this link is for {user(grant.uid)}, but you connect as {name}"
            return unauthorized(SIGN_IN(why=why, command=command, where=""))
        if grant.role is not Role.ADMIN and not is_for_viewers(scope.get("method", WEBSOCKET), scope["path"]):
            return _forbidden("this link is read-only: run `skep open` without --viewer for full access")
        scope["state"].update(peer=f"{name} via the web page", may_change=grant.role is Role.ADMIN)
        scope["state"].update(credential=Credential(link_epoch=grant.epoch), abort=connection.abort)
        return self._admit(connection, Client.of(scope["state"]))

    def _admit(self, connection: WebProtocol, client: Client) -> Response | None:
        """Count the connection as the client's, or return the rejection."""
        if connection.holder != client:
            others = [
                other.holder for other in self._authenticated if other.holder and not other.transport.is_closing()
            ]
            if fault := connection_fault(client, others):
                return problem_response(503, Problem(fault, "Unavailable"), {"connection": "close"})
        connection.holder = client
        self._authenticated.add(connection)
        return None


def _check_site(scope: Scope) -> Response | None:
    """The rejection for a request that another site has sent."""
    hosts = Headers(scope=scope).getlist("host")
    if len(hosts) != 1 or not _LOOPBACK_HOST.fullmatch(hosts[0]):
        return _forbidden("the header host must be 127.0.0.1, localhost or [::1]: from other hosts, use ssh -L or TLS")
    if opens_page(scope.get("method", WEBSOCKET), scope["path"], scope["headers"]):
        return None
    reason = cross_site_error(scope["headers"], b"http")
    return _forbidden(reason) if reason else None


def _key_of(scope: Scope) -> str:
    """The key from the Authorization header or from a WebSocket's subprotocols, or an empty string."""
    scheme, _, key = Headers(scope=scope).get("authorization", "").partition(" ")
    if scheme.lower() == "bearer":
        return key.strip()
    offered: list[str] = scope.get("subprotocols", [])
    return next((name.removeprefix(KEY_SUBPROTOCOL) for name in offered if name.startswith(KEY_SUBPROTOCOL)), "")


def _forbidden(message: str) -> Response:
    return problem_response(403, Problem(message, "Forbidden"))
