"""Serves an ASGI application on Unix and TCP sockets, with timeouts and size limits.

Plugins use it too, so it needs no FastAPI.
"""

import asyncio
import socket
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httptools
import uvicorn
from starlette.types import ASGIApp, Receive, Scope, Send
from uvicorn.protocols.http.httptools_impl import STATUS_LINE, HttpToolsProtocol

from skep.api.error_body import Problem, problem_json, problem_response
from skep.api.listeners.transports import cut_off
from skep.api.listeners.unix_sockets import BACKLOG, caller_uid, enlarge_send_buffer, listen_unix, removed_at_exit, user
from skep.api.listeners.websocket import WebSocketProtocol
from skep.model.errors import UnavailableError

# --- Listening sockets


def listen_tcp(host: str, port: int, flag: str) -> socket.socket:
    """Listen on a TCP address; an empty host means all interfaces. Raises UnavailableError if it is in use."""
    is_dual_stack = not host and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if is_dual_stack or ":" in host else socket.AF_INET
    listener = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        # Connections inherit this. Without it, a response in two parts waits 40 ms for a delayed ACK.
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if is_dual_stack:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        listener.bind((host, port))
        listener.listen(BACKLOG)
    except OSError as error:
        listener.close()
        raise UnavailableError(f"can't listen on {shown_address(host, port)} ({flag}): {error}") from error
    listener.setblocking(False)
    return listener


def shown_address(host: str, port: int) -> str:
    """An address for messages, such as `10.0.0.1:2476` or `[::1]:2476`. An IPv4-mapped address is shown as IPv4."""
    plain = host.removeprefix("::ffff:") if "." in host else host
    return f"[{plain}]:{port}" if ":" in plain else f"{plain}:{port}"


# --- Timeouts and header limits


@dataclass(frozen=True, slots=True)
class ServerTimeouts:
    """The timeouts of a server.

    `request_s`: to receive a request, from the connect or its first byte. Allows 4 MiB at 140 kB/s.
    `stuck_s`: until a client that reads nothing is disconnected. It can resume an event stream later.
    `idle_s`: keep-alive between requests.
    `ping_s`: between pings on a WebSocket, which has no other timeout. A ping to a client that is gone fails.
    `grace_s`: for running requests at shutdown, and again for their cancellation. Long polls and streams end at once.
    """

    request_s: float = 30.0
    stuck_s: float = 60.0
    idle_s: int = 5
    grace_s: int = 1
    ping_s: float = 20.0


class ServerConfig(uvicorn.Config):
    """uvicorn's settings, with skep's timeouts."""

    timeouts = ServerTimeouts()


HEAD_BYTES_MAX = 64 * 1024
"""Headers of one request. httptools itself has no limit. Chunk sizes and trailers count as well."""

MESSAGE_BYTES_MAX = 1024 * 1024
"""One WebSocket message."""

FRAMING_DIVISOR = 8
"""Chunk headers may add up to an eighth of the body's size."""

PIPELINE_MAX = 64
"""Requests that wait behind a running one on their connection. Each takes a hundred times its size in memory."""


class LimitedProtocol(HttpToolsProtocol):
    """uvicorn's protocol with timeouts and a header limit.

    An incomplete or malformed request gets a Problem directly. Other rejections put the arguments of
    `problem_response` into the scope's state as `refused`, and the wrapper in `_config` sends them.
    """

    config: ServerConfig

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._deadline: asyncio.TimerHandle | None = None
        self._stuck: asyncio.TimerHandle | None = None
        self._body_bytes = 0  # of all requests on this connection
        self._earlier_body_bytes = 0  # the part of those that came before the current request
        self._non_body_bytes = 0  # of the current request: headers, chunk sizes and trailers
        self._in_body = False
        self._close_websocket: Callable[[], None] | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._start_deadline()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._cancel_deadline()
        self.resume_writing()

    def data_received(self, data: bytes) -> None:
        if self.cycle is None or self.cycle.response_complete:
            self._start_deadline(restart=False)
        body_bytes = self._body_bytes
        super().data_received(data)
        self._non_body_bytes += len(data) - (self._body_bytes - body_bytes)
        framing_bytes = (self._body_bytes - self._earlier_body_bytes) // FRAMING_DIVISOR
        if self._non_body_bytes > HEAD_BYTES_MAX + len(data) + framing_bytes:
            self._refuse(431, Problem("the headers are larger than 64 KiB", "TooLarge"))

    def on_message_begin(self) -> None:
        super().on_message_begin()
        self._non_body_bytes = 0
        self._earlier_body_bytes = self._body_bytes
        self._start_deadline()

    def on_headers_complete(self) -> None:
        if len(self.pipeline) >= PIPELINE_MAX:
            raise httptools.HttpParserError  # only an exception stops the parser; uvicorn then closes the connection
        if not self.url.startswith(b"/"):  # absolute-form and authority-form are for proxies
            self.scope["state"]["refused"] = (403, Problem("proxy requests are not supported", "Forbidden"))
            self.url = b"/"
        head_bytes = len(self.url) + sum(len(name) + len(value) for name, value in self.headers)
        if head_bytes > HEAD_BYTES_MAX:
            self.scope["state"]["refused"] = (431, Problem("the headers are larger than 64 KiB", "TooLarge"))
        self._in_body = True
        super().on_headers_complete()

    def on_body(self, body: bytes) -> None:
        self._body_bytes += len(body)
        super().on_body(body)

    def on_message_complete(self) -> None:
        super().on_message_complete()
        self._in_body = False
        self._cancel_deadline()

    def _should_upgrade_to_ws(self) -> bool:
        return True

    def handle_websocket_upgrade(self) -> None:
        """Hand the connection over, together with the request's state, which may contain a rejection."""
        if self.transport.is_closing() or (self.cycle is not None and not self.cycle.response_complete):
            self.transport.close()  # an upgrade cannot be pipelined
            return
        self._cancel_deadline()
        self.resume_writing()
        state = self.scope["state"]
        websocket = WebSocketProtocol(self, config=self.config, server_state=self.server_state, app_state=state)
        self._close_websocket = websocket.shutdown
        self.ws_protocol_class = lambda **_: websocket  # type: ignore[assignment]
        super().handle_websocket_upgrade()

    def shutdown(self) -> None:
        if self._close_websocket:
            self._close_websocket()
        else:
            super().shutdown()

    def abort(self) -> None:
        """Close the connection now, even in the middle of a request."""
        if not self.transport.is_closing():
            self.shutdown()
        cut_off(self.transport)

    def send_400_response(self, msg: str) -> None:
        self._refuse(400, Problem("the request is not valid HTTP/1.1", "Invalid"))

    def pause_writing(self) -> None:
        """Start the timer that cuts off a client that reads nothing."""
        super().pause_writing()
        if self._stuck is None:
            self._stuck = self.loop.call_later(self.config.timeouts.stuck_s, cut_off, self.transport)

    def resume_writing(self) -> None:
        super().resume_writing()
        if self._stuck is not None:
            self._stuck.cancel()
            self._stuck = None

    def _start_deadline(self, *, restart: bool = True) -> None:
        """Start the timeout for receiving a request. Without `restart`, a running one keeps its deadline."""
        if restart:
            self._cancel_deadline()
        if self._deadline is None:
            self._deadline = self.loop.call_later(self.config.timeouts.request_s, self._on_timeout)

    def _cancel_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None

    def _on_timeout(self) -> None:
        self._deadline = None
        self._refuse(408, Problem(f"the request timed out after {self.config.timeouts.request_s:g} s", "TooSlow"))

    def _refuse(self, status: int, problem: Problem) -> None:
        """Send the error unless another response has started, then close the connection."""
        if self.transport.is_closing():
            return
        if not self._is_answered():
            body = problem_json(problem)
            head = b"content-type: application/json\r\nconnection: close\r\ncontent-length: %d\r\n\r\n" % len(body)
            self.transport.write(STATUS_LINE[status] + head + body)
        self.transport.close()

    def _is_answered(self) -> bool:
        """Whether this request has an answer, or an earlier one is being answered."""
        if self.cycle is None:
            return False
        if self.cycle.response_complete:
            return self._in_body
        return self.cycle.response_started or bool(self.pipeline)


# --- The server


class PeerProtocol(LimitedProtocol):
    """A connection to the Unix socket. Puts its user into the scope's state as `peer`, such as `uid 0 (root)`."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        connection = transport.get_extra_info("socket")
        enlarge_send_buffer(connection)
        uid = caller_uid(connection)
        self.app_state = {**self.app_state, "peer": user(uid), "may_change": True, "on_unix_socket": True}


class ApiServer:
    """Serves an application on a Unix socket. Installs no signal handlers, so a process can run several servers."""

    def __init__(self, socket_path: Path, app: ASGIApp, timeouts: ServerTimeouts | None = None) -> None:
        self._path = socket_path
        self._app = app
        self._timeouts = timeouts or ServerTimeouts()

    async def serve(self, stop: asyncio.Event) -> None:
        """Serve until `stop`, then finish running requests and remove the socket.

        The application finds `stop` in its scope's state. Raises the errors of `listen_unix`.
        """
        with listen_unix(self._path) as listener, removed_at_exit(self._path):
            await serve_on(listener, self._app, PeerProtocol, self._timeouts, stop)


Admit = Callable[[socket.socket, Callable[[], LimitedProtocol]], Coroutine[Any, Any, None]]
"""Accepts connections of a listening socket until cancelled, and gives each a protocol."""


async def serve_on(
    listener: socket.socket,
    app: ASGIApp,
    protocol: type[LimitedProtocol],
    timeouts: ServerTimeouts,
    stop: asyncio.Event,
    admit: Admit | None = None,
) -> None:
    """Serve on a listening socket until `stop`. `admit` replaces the default accept loop.

    The scope's state contains `peer` and `stop`. A protocol may supply its own `stop` per connection.
    """
    config = _config(app, protocol, timeouts, stop)
    server = _Server(config, stop)

    def make() -> LimitedProtocol:
        return protocol(config=config, server_state=server.server_state, app_state={})

    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(server.serve(sockets=[] if admit else [listener]))
            admitting = tasks.create_task(admit(listener, make)) if admit else None
            await stop.wait()
            server.should_exit = True
            if admitting:
                admitting.cancel()
    finally:
        server.close_listeners()


def _config(
    app: ASGIApp, protocol: type[LimitedProtocol], timeouts: ServerTimeouts, stop: asyncio.Event
) -> uvicorn.Config:
    """uvicorn's settings, with a wrapper around `app` that sends the rejections that a protocol has recorded."""

    async def answer(scope: Scope, receive: Receive, send: Send) -> None:
        scope["state"].setdefault("stop", stop)
        refused = scope["state"].get("refused")
        handler = app if refused is None else problem_response(*refused)
        await handler(scope, receive, send)

    config = ServerConfig(
        answer,
        http=protocol,
        ws="none",  # LimitedProtocol creates the WebSocket's protocol
        ws_max_size=MESSAGE_BYTES_MAX,
        ws_per_message_deflate=False,
        ws_ping_interval=timeouts.ping_s,
        ws_ping_timeout=None,  # under back-pressure, a pong waits behind the data
        lifespan="off",
        interface="asgi3",
        backlog=BACKLOG,
        log_config=None,
        access_log=False,
        server_header=False,
        date_header=False,
        timeout_keep_alive=timeouts.idle_s,
        timeout_graceful_shutdown=timeouts.grace_s,
    )
    config.timeouts = timeouts
    return config


class _Server(uvicorn.Server):
    """A uvicorn server that runs until an event is set, and leaves signals to its caller."""

    def __init__(self, config: uvicorn.Config, stop: asyncio.Event) -> None:
        super().__init__(config)
        self._stop = stop

    async def main_loop(self) -> None:
        """Wait for `stop`. uvicorn's own loop polls ten times a second, which would dominate idle CPU use."""
        await self.on_tick(0)
        await self._stop.wait()
        await self._stop_accepting()

    async def _stop_accepting(self) -> None:
        """Accept no more connections, and let the accepted ones be set up.

        asyncio takes two iterations to set up an accepted connection. A shutdown before that would leave it open.
        """
        for server in self.servers:
            for listener in server.sockets:
                asyncio.get_running_loop().remove_reader(listener.fileno())
        for _ in range(2):
            await asyncio.sleep(0)

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """Shut down, and wait for the cancelled requests to end.

        uvicorn cancels late requests without awaiting them. They may still need the store, which closes next.
        """
        await super().shutdown(sockets)
        if cancelled := self.server_state.tasks:
            await asyncio.wait(cancelled, timeout=self.config.timeout_graceful_shutdown)

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Install no signal handlers. With two servers in a process, only the last would get the signals."""
        yield

    def close_listeners(self) -> None:
        """Close the listening sockets. Needed after a cancellation, which skips uvicorn's shutdown."""
        for listener in getattr(self, "servers", ()):
            listener.close()
