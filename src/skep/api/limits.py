"""The limits for each client, which keep one client from using up the server's memory or the others' share."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from skep.api.errors import may_carry_stack, on_http_error
from skep.specs.stack_size import STACK_BYTES_MAX


class Client(NamedTuple):
    """The unit that limits are counted for: a client's name, as in events, with its role.

    A viewer takes nothing from the share of an admin of the same name.
    """

    name: str
    may_change: bool

    @classmethod
    def of(cls, state: Mapping[str, Any]) -> "Client":
        """The client of a request, from the scope's state."""
        return cls(state.get("peer", ""), state.get("may_change") is True)


# --- Connections. Each carries at most one stream or terminal, and takes about 220 kB over TLS.

CLIENT_CONNECTIONS_MAX = 128
VIEWER_CONNECTIONS_MAX = 384
"""For all viewers together. The rest of CONNECTIONS_MAX is reserved for admins."""

CONNECTIONS_MAX = 512


def connection_fault(client: Client, others: Sequence[Client]) -> str:
    """Why a port has no room for a connection of this client, or an empty string. `others` has an entry for each open
    connection."""
    viewers = 0 if client.may_change else sum(not other.may_change for other in others)
    limits = (
        (f"{client.name} has", others.count(client), CLIENT_CONNECTIONS_MAX),
        ("viewers have", viewers, VIEWER_CONNECTIONS_MAX),
        ("clients have", len(others), CONNECTIONS_MAX),
    )
    for who, count, limit in limits:
        if count >= limit:
            return f"{who} {limit} open connections to this port, which is the limit: close a stream or a terminal"
    return ""


# --- Bodies

BODY_BYTES_MAX = 4 * 1024 * 1024
"""A spec is a few KiB; a folder of a thousand of them still fits."""

CLIENT_BYTES_MAX = STACK_BYTES_MAX
"""The bodies of one client's running requests. Parsing a body takes several times its size in memory."""

HELD_BYTES_MAX = 3 * CLIENT_BYTES_MAX
"""The same for all clients. It does not apply on the Unix socket, so that the server's owner can always act."""


class BodyLimit:
    """Middleware that limits the size of each request body, and of all bodies in memory together.

    Returns 413 for a body above its limit, and 503 if there is no room for it. A body with a Content-Length is
    checked before the route runs. Starlette's own limit would respond in plain text.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._held = Counter[Client]()  # the body bytes of each client's running requests

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope.get("method") in ("GET", "HEAD"):
            await self._app(scope, _without_body(receive), send)
            return
        client = Client.of(scope.get("state", {}))
        held = _content_length(scope)
        received = 0
        if status := self._error_status(scope, client, held, held):
            response = await on_http_error(Request(scope), HTTPException(status))
            await response(scope, receive, send)
            return

        async def receive_some() -> Message:
            nonlocal held, received
            message = await receive()
            received += len(message.get("body", b""))
            if received > held:
                if status := self._error_status(scope, client, received, received - held):
                    raise HTTPException(status)
                self._held[client] += received - held
                held = received
            return message

        self._held[client] += held
        try:
            await self._app(scope, receive_some, send)
        finally:
            self._held -= Counter({client: held})

    def _error_status(self, scope: Scope, client: Client, size: int, added: int) -> int | None:
        """The status for a body that grows to `size` by `added` bytes, or None if it may."""
        if size > (STACK_BYTES_MAX if may_carry_stack(scope) else BODY_BYTES_MAX):
            return 413
        is_full = self._held.total() + added > HELD_BYTES_MAX and not scope.get("state", {}).get("on_unix_socket")
        is_above_share = self._held[client] + added > CLIENT_BYTES_MAX
        return 503 if added and (is_full or is_above_share) else None


def _without_body(receive: Receive) -> Receive:
    """Drops the body of a read as it arrives. No route needs it, and a stream would hold its room without end."""

    async def receive_empty() -> Message:
        message = await receive()
        return {**message, "body": b""} if "body" in message else message

    return receive_empty


def _content_length(scope: Scope) -> int:
    """Content-Length, or 0 if absent. The HTTP parser has already validated it."""
    return next((int(value) for name, value in scope.get("headers", ()) if name == b"content-length"), 0)
