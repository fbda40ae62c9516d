"""A small HTTP/1.1 server for a plugin's socket (infrakit-compat.md 1.5, 2.1).

It reads whole requests and writes whole responses. uvicorn does more, but doubles a plugin's start-up time.
"""

import asyncio
import socket
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple, Protocol, cast

import httptools

from skep.api.listeners.unix_sockets import BACKLOG, enlarge_send_buffer, listen_unix, peer_of, removed_at_exit, user
from skep.model.errors import RefusedError, UnavailableError

HEAD_BYTES_MAX = 64 * 1024
"""Headers of one request. httptools itself has no limit. Chunk sizes and trailers count as well."""

FRAMING = 8
"""Chunk headers may add up to an eighth of the body's size."""

BODY_BYTES_MAX = 16 * 1024 * 1024
"""Ample for a machine's Init, which a cloud may limit to 16 KiB."""

HELD_BYTES_MAX = 64 * 1024 * 1024
"""Total size of the bodies in progress: 500 machines with 128 KiB each."""


class Timeouts(NamedTuple):
    """The timeouts of a plugin's server.

    `request_s`: to receive a request, from its first byte. Go clients open spare connections that stay silent.
    `stuck_s`: until a client that reads nothing is disconnected.
    `idle_s`: keep-alive between requests. Go clients poll over long-lived connections.
    `grace_s`: for running calls at shutdown, as in InfraKit.
    """

    request_s: float = 30.0
    stuck_s: float = 60.0
    idle_s: float = 3600.0
    grace_s: float = 10.0


PATIENCE = Timeouts()


class Answer(NamedTuple):
    """A response."""

    status: int
    body: bytes
    type: bytes = b"application/json"


class Application(Protocol):
    """Answers the requests of a server."""

    def check(self, method: str, url: bytes, content_type: bytes) -> Answer | None:
        """The response to a request whose body must not be read; otherwise None."""

    def refusal(self, status: int, words: str) -> Answer:
        """The response to a body that exceeds a limit."""

    async def answer(self, body: bytes, who: str) -> Answer:
        """The response to a whole request. It is due even if the task is cancelled."""


def _problem(status: int, words: str, reason: str) -> Answer:
    """An error below JSON-RPC, in the form of skep's API."""
    return Answer(status, f'{{"error":"{words}","reason":"{reason}","faults":[],"incident":""}}\n'.encode())


_LARGE_HEAD = _problem(431, "the headers are larger than 64 KiB", "TooLarge")


class _Exchange:
    """A request and, once it is known, its response. `held` is its share of HELD_BYTES_MAX."""

    def __init__(self) -> None:
        self.url, self.method = b"", ""
        self.headers: dict[bytes, bytes] = {}
        self.parts: list[bytes] = []
        self.head_bytes = self.body_bytes = self.held = 0
        self.is_complete = self.keeps_alive = False
        self.answer: Answer | None = None

    def response(self, answer: Answer, *, is_last: bool) -> bytes:
        status = b"HTTP/1.1 %d %s\r\n" % (answer.status, HTTPStatus(answer.status).phrase.encode())
        head = b"content-type: %s\r\ncontent-length: %d\r\n" % (answer.type, len(answer.body))
        body = b"" if self.method == "HEAD" else answer.body
        return b"".join((status, head, b"connection: close\r\n\r\n" if is_last else b"\r\n", body))


class _Server:
    """The state that all connections share."""

    def __init__(self, app: Application, timeouts: Timeouts) -> None:
        self.app, self.timeouts = app, timeouts
        self.connections: set[_Connection] = set()
        self.calls: set[asyncio.Task[None]] = set()
        self.held = 0
        self.is_stopping = False
        self._quiet = asyncio.Event()

    def oversize(self, body_bytes: int) -> Answer | None:
        if body_bytes > BODY_BYTES_MAX:
            return self.app.refusal(413, "the request is larger than 16 MiB")
        if self.held > HELD_BYTES_MAX:
            return self.app.refusal(503, "too many large requests at once: try again in a moment")
        return None

    def release(self, exchange: _Exchange) -> None:
        self.held -= exchange.held
        exchange.held = 0
        exchange.parts.clear()

    def forget(self, ended: object) -> None:
        """Removes a connection or a call."""
        self.connections.discard(ended)
        self.calls.discard(ended)
        if self.is_stopping and not self.connections and not self.calls:
            self._quiet.set()

    async def finish(self) -> None:
        """Closes idle connections, and waits for the others during the grace period."""
        self.is_stopping = True
        for connection in list(self.connections):
            connection.advance()
        self.forget(None)
        timer = asyncio.get_running_loop().call_later(self.timeouts.grace_s, self._quiet.set)
        await self._quiet.wait()
        timer.cancel()

    async def abort(self) -> None:
        """Cancels the remaining calls, which still respond, and drops the connections."""
        self.is_stopping = True
        for call in self.calls:
            call.cancel()
        try:
            await asyncio.gather(*self.calls, return_exceptions=True)
        finally:
            for connection in list(self.connections):
                connection.transport.abort()
        await asyncio.sleep(0)  # transports close their sockets in the next iteration


class _Connection(asyncio.Protocol):
    """Answers the requests of one client in order. httptools calls the methods `on_…`."""

    transport: asyncio.Transport

    def __init__(self, server: _Server) -> None:
        self._server, self._loop = server, asyncio.get_running_loop()
        self._parser = httptools.HttpRequestParser(self)
        self._parser.set_dangerous_leniencies(lenient_data_after_close=True)
        self._reading = _Exchange()
        self._waiting: deque[_Exchange] = deque()
        self._timer: asyncio.TimerHandle | None = None
        self._stuck: asyncio.TimerHandle | None = None
        self._who = ""
        self._body_bytes = self._other_bytes = 0
        self._is_receiving = self._is_calling = self._has_ended = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        connection = transport.get_extra_info("socket")
        enlarge_send_buffer(connection)
        self._who = user(peer_of(connection)[1])
        self._server.connections.add(self)
        if self._server.is_stopping:
            self.transport.close()

    def connection_lost(self, exc: Exception | None) -> None:
        """A running call continues, because its effect must not depend on the client."""
        self._stop_timer()
        if self._stuck:
            self._stuck.cancel()
        for exchange in list(self._waiting)[self._is_calling :]:
            self._server.release(exchange)
        self._server.forget(self)

    def data_received(self, data: bytes) -> None:
        if not self._is_receiving:
            self._stop_timer()
            self._is_receiving = True
        before = self._body_bytes
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade:
            self._has_ended = True
        except httptools.HttpParserError:
            self._fail(_problem(400, "the request is not valid HTTP/1.1", "Invalid"))
        self._other_bytes += len(data) - (self._body_bytes - before)
        if self._other_bytes > HEAD_BYTES_MAX + len(data) + self._reading.body_bytes // FRAMING:
            self._fail(_LARGE_HEAD)
        self.advance()

    def eof_received(self) -> bool:
        """Complete requests are still answered after a half-close."""
        if self._is_receiving:
            self._fail(_problem(400, "the request is incomplete", "Invalid"))
        self._has_ended = True
        self.advance()
        return True

    def pause_writing(self) -> None:
        self._stuck = self._loop.call_later(self._server.timeouts.stuck_s, self.transport.abort)

    def resume_writing(self) -> None:
        if self._stuck:
            self._stuck.cancel()
        self._stuck = None
        self._loop.call_soon(self.advance)

    def on_message_begin(self) -> None:
        self._stop_timer()
        self._other_bytes, self._is_receiving = 0, True

    def on_url(self, url: bytes) -> None:
        self._reading.url += url

    def on_header(self, name: bytes, value: bytes) -> None:
        self._reading.head_bytes += len(name) + len(value)
        self._reading.headers.setdefault(name.lower(), value)

    def on_headers_complete(self) -> None:
        exchange, parser = self._reading, self._parser
        exchange.method = parser.get_method().decode()
        exchange.keeps_alive = parser.get_http_version() != "1.0" and parser.should_keep_alive()
        exchange.answer = self._refusal(exchange)
        self._waiting.append(exchange)

    def _refusal(self, exchange: _Exchange) -> Answer | None:
        if exchange.head_bytes + len(exchange.url) > HEAD_BYTES_MAX:
            return _LARGE_HEAD
        if not exchange.url.startswith(b"/"):  # absolute-form and authority-form are for proxies
            return _problem(403, "proxy requests are not supported", "Forbidden")
        if self._parser.should_upgrade():  # the parser would treat the body as another protocol
            return _problem(501, "this server supports only HTTP/1.1: omit the Upgrade header", "Invalid")
        refusal = self._server.app.check(exchange.method, exchange.url, exchange.headers.get(b"content-type", b""))
        return refusal or self._server.oversize(int(exchange.headers.get(b"content-length", 0)))

    def on_body(self, body: bytes) -> None:
        """The body of a refused request is discarded, so that the client can finish and read the response."""
        exchange = self._reading
        self._body_bytes += len(body)
        exchange.body_bytes += len(body)
        if exchange.answer is None:
            exchange.parts.append(body)
            exchange.held += len(body)
            self._server.held += len(body)
            exchange.answer = self._server.oversize(exchange.body_bytes)
            if exchange.answer:
                self._server.release(exchange)

    def on_message_complete(self) -> None:
        self._stop_timer()
        self._reading.is_complete, self._is_receiving = True, False
        self._reading = _Exchange()

    def _fail(self, answer: Answer) -> None:
        """Reads no further. The current request gets `answer`, unless it was refused before."""
        exchange, self._has_ended = self._reading, True
        if exchange.answer is None:
            self._server.release(exchange)
            exchange.answer = answer
            if not exchange.method:
                self._waiting.append(exchange)

    def advance(self) -> None:
        """Sends the responses that are due, starts the next call, and decides whether to read on."""
        while self._waiting and not (self._is_calling or self._stuck or self.transport.is_closing()):
            exchange = self._waiting[0]
            if exchange.answer:
                self._respond(self._waiting.popleft(), exchange.answer)
            elif exchange.headers.pop(b"expect", b"").lower() == b"100-continue":
                self.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")
            elif exchange.is_complete:
                self._is_calling = True
                call = self._loop.create_task(self._call(exchange))
                self._server.calls.add(call)
                call.add_done_callback(self._server.forget)
            else:
                break
        if self.transport.is_closing():
            return
        if not self._waiting and (self._has_ended or self._server.is_stopping):
            self.transport.close()
        elif self._has_ended or self._stuck or (self._is_calling and self._is_receiving):
            self._stop_timer()
            self.transport.pause_reading()
        elif not self._is_calling:
            self.transport.resume_reading()
            self._start_timer()
        elif len(self._waiting) > 1:
            self.transport.pause_reading()

    async def _call(self, exchange: _Exchange) -> None:
        body = b"".join(exchange.parts)
        exchange.parts.clear()
        try:
            exchange.answer = await self._server.app.answer(body, self._who)
        except BaseException:
            self.transport.abort()
            raise
        finally:
            self._is_calling = False
            self._server.release(exchange)
        self.advance()

    def _respond(self, exchange: _Exchange, answer: Answer) -> None:
        is_last = not exchange.keeps_alive or self._server.is_stopping or (self._has_ended and not self._waiting)
        self.transport.write(exchange.response(answer, is_last=is_last))
        if is_last:
            self.transport.close()

    def _start_timer(self) -> None:
        timeouts = self._server.timeouts
        expire: Callable[[], None] = self._time_out if self._is_receiving else self.transport.close
        if self._timer is None:
            self._timer = self._loop.call_later(timeouts.request_s if self._is_receiving else timeouts.idle_s, expire)

    def _stop_timer(self) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer = None

    def _time_out(self) -> None:
        self._fail(_problem(408, f"the request timed out after {self._server.timeouts.request_s:g} s", "TooSlow"))
        self.advance()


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
    listener: socket.socket, app: Application, stop: asyncio.Event, patience: Timeouts = PATIENCE
) -> None:
    """Serves until `stop`, then gives running calls a grace period."""
    server, loop = _Server(app, patience), asyncio.get_running_loop()
    accepting = await loop.create_server(lambda: _Connection(server), sock=listener, backlog=BACKLOG)
    try:
        await stop.wait()
        accepting.close()
        await server.finish()
    finally:
        accepting.close()
        await server.abort()
