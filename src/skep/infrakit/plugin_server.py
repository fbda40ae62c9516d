"""Serves HTTP on a plugin's socket, with limits on request bodies (infrakit-compat.md 1.5, 2.1)."""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from skep.api.error_body import Problem
from skep.api.listeners.server import PeerProtocol, ServerTimeouts, serve_on
from skep.api.listeners.unix_sockets import listen_unix, removed_at_exit
from skep.model.errors import RefusedError, UnavailableError

BODY_BYTES_MAX = 16 * 1024 * 1024
"""Maximum size of a request. It is ample for a machine's Init script, which a cloud may limit to 16 KiB."""

HELD_BYTES_MAX = 64 * 1024 * 1024
"""Total size of the bodies in progress: 500 machines with 128 KiB each."""


@dataclass(frozen=True, slots=True)
class Timeouts(ServerTimeouts):
    """The timeouts of a plugin's server.

    Go clients poll over long-lived connections. The grace period is InfraKit's.
    """

    idle_s: int = 3600
    grace_s: int = 10


DEFAULT_TIMEOUTS = Timeouts()


class Application(Protocol):
    """Answers the requests of a server."""

    def check(self, method: str, path: str, content_type: str) -> Response | None:
        """The response to a request whose body must not be read; otherwise None."""

    def refusal(self, status: int, words: str) -> Response:
        """The response to a body that exceeds a limit."""

    async def answer(self, body: bytes, who: str) -> Response:
        """The response to a whole request. It is due even if the task is cancelled."""


class _Calls:
    """The ASGI application. A body counts against the total limit until its call ends.

    uvicorn discards the rest of a refused body, so that the client can finish and read the response.
    """

    def __init__(self, app: Application) -> None:
        self._app = app
        self._running: set[asyncio.Task[Any]] = set()
        self._held_bytes = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        request = Request(scope, receive)
        try:
            response = self._check(request) or await self._answer(request)
        except (ClientDisconnect, asyncio.CancelledError):  # the body is incomplete, so nothing was done
            return
        await response(scope, receive, send)

    async def end(self) -> None:
        """Cancels the remaining calls, and waits until they have cleaned up and responded."""
        for task in self._running:
            if not task.cancelling():
                task.cancel()
        await asyncio.gather(*self._running, return_exceptions=True)

    def _check(self, request: Request) -> Response | None:
        refusal = self._app.check(request.method, request.scope["path"], request.headers.get("content-type", ""))
        return refusal or self._oversize(int(request.headers.get("content-length", 0)))

    def _oversize(self, body_bytes: int) -> Response | None:
        if body_bytes > BODY_BYTES_MAX:
            return self._app.refusal(413, "the request is larger than 16 MiB")
        if self._held_bytes > HELD_BYTES_MAX:
            return self._app.refusal(503, "too many large requests at once: try again in a moment")
        return None

    async def _answer(self, request: Request) -> Response:
        parts: list[bytes] = []
        taken = 0
        try:
            async for part in request.stream():
                parts.append(part)
                taken += len(part)
                self._held_bytes += len(part)
                if refusal := self._oversize(taken):
                    return refusal
            body = b"".join(parts)
            parts.clear()
            return await self._app.answer(body, request.state.peer)
        finally:
            self._held_bytes -= taken


class _PluginProtocol(PeerProtocol):
    """Adapts the API's protocol to InfraKit's clients."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """Accepts a connection without starting the request timeout.

        A request's time runs from its first byte, because Go clients open spare connections that stay silent.
        """
        super().connection_made(transport)
        self._cancel_deadline()

    def _should_upgrade_to_ws(self) -> bool:
        return False

    def on_headers_complete(self) -> None:
        """Refuses upgrades, because the parser would treat the body as another protocol."""
        if self.parser.should_upgrade():
            problem = Problem("this server supports only HTTP/1.1: omit the Upgrade header", "Invalid")
            self.scope["state"]["refused"] = (501, problem, {"connection": "close"})
        super().on_headers_complete()

    def eof_received(self) -> bool:  # type: ignore[override]
        """Responds after a half-close if the request is complete, and rejects it otherwise."""
        if self.cycle is not None and not self.cycle.response_complete and not self._in_body:
            self.cycle.keep_alive = False
            return True
        if self._deadline is not None:
            self._refuse(400, Problem("the request is incomplete", "Invalid"))
        return False


@contextmanager
def plugin_socket(name: str, folder: Path) -> Iterator[socket.socket]:
    """Listens on `folder/name`, creating the folder if needed, and removes the socket on exit.

    Clients wait until serving starts. Raises RefusedError if the name is invalid or another process has it (G16).
    """
    if name in ("", ".", "..") or "/" in name or "\0" in name:
        raise RefusedError(f"the plugin name {name!r} is not a valid file name: set --name")
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise UnavailableError(f"can't create the plugin directory {folder}: {error.strerror}") from error
    with listen_unix(folder / name, "--name") as listener, removed_at_exit(folder / name):
        yield listener


async def answer_on(
    listener: socket.socket, app: Application, stop: asyncio.Event, timeouts: Timeouts = DEFAULT_TIMEOUTS
) -> None:
    """Serves until `stop`, then gives running calls a grace period."""
    calls = _Calls(app)
    try:
        await serve_on(listener, calls, _PluginProtocol, timeouts, stop)
    finally:
        await calls.end()
