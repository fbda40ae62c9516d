"""The plain HTTP listener on loopback, and its protection from web pages."""

import asyncio
from collections.abc import Sequence

from starlette.types import ASGIApp, Receive, Scope, Send

from skep.api.access import FETCH_SITE, ORIGIN
from skep.api.error_body import Problem, problem_response
from skep.api.listeners.server import LimitedProtocol, ServerTimeouts, listen_tcp, serve_on
from skep.specs.endpoints import loopback_address
from skep.system.logs import log

FLAG = "--insecure-http"

_HOSTS = ("127.0.0.1", "localhost", "[::1]")
"""The host names that local clients use. Any other name indicates DNS rebinding."""


class LoopbackProtocol(LimitedProtocol):
    """A connection to the plain port. The client may be any local user, so `peer` is `127.0.0.1 (insecure HTTP)`."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        host = transport.get_extra_info("peername")[0]
        self.app_state = {**self.app_state, "peer": f"{host} (insecure HTTP)", "may_change": True}


class LoopbackServer:
    """Serves the application on a loopback address. `port` is 0 until the server listens."""

    def __init__(self, address: str, app: ASGIApp, timeouts: ServerTimeouts | None = None) -> None:
        self._host, self._requested_port = loopback_address(address)
        self._app = app
        self._timeouts = timeouts or ServerTimeouts()
        self.port = 0

    async def serve(self, stop: asyncio.Event) -> None:
        """Serve until `stop`. Raises UnavailableError if the address is in use."""
        with listen_tcp(self._host, self._requested_port, FLAG) as listener:
            self.port = listener.getsockname()[1]
            shown = f"[{self._host}]" if ":" in self._host else self._host
            log.warning("serving insecure HTTP: every local user has access", address=f"{shown}:{self.port}")
            guard = PageGuard(self._app, (*_HOSTS, shown), self.port)
            await serve_on(listener, guard, LoopbackProtocol, self._timeouts, stop)


class PageGuard:
    """Rejects requests from web pages with 403. It recognises them by a foreign Host or by browser headers."""

    def __init__(self, app: ASGIApp, hosts: Sequence[str], port: int) -> None:
        self._app = app
        self._hosts = {f"{host}:{port}".encode() for host in hosts}
        if port == 80:
            self._hosts |= {host.encode() for host in hosts}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        reason = self.denial_reason(scope["headers"])
        app = problem_response(403, Problem(reason, "Forbidden")) if reason else self._app
        await app(scope, receive, send)

    def denial_reason(self, headers: Sequence[tuple[bytes, bytes]]) -> str:
        """The reason to reject a request, or an empty string."""
        page = next((name.decode() for name, _ in headers if name in (ORIGIN, FETCH_SITE)), "")
        if page:
            return f"a request with the header {page} comes from a web page; this port only serves local programs"
        hosts = [value.lower() for name, value in headers if name == b"host"]
        if len(hosts) != 1 or hosts[0] not in self._hosts:
            return f"the header host must be one of {b', '.join(sorted(self._hosts)).decode()}"
        return ""
