"""A small HTTP/1.1 client that posts to one plugin, over a unix socket or TCP (infrakit-compat.md 2.1).

aiohttp does more, but its import takes longer than a plugin's whole start.
"""

import asyncio
import base64
import errno
import socket
from dataclasses import dataclass
from typing import cast
from urllib.parse import unquote_to_bytes, urlsplit

import httptools

from skep.system.http_client import KIB, shown_size, system_tls_context

CONNECT_S = 5.0
"""Allows for one or two lost packets. Without a timeout, InfraKit's client hung forever on a dead host."""

CONNECT_RETRY_S = 0.005
"""Retry interval while a plugin's listen backlog is full. Python servers default to a backlog of 5, and InfraKit's
client loses the calls beyond it (infrakit-compat.md 2.1)."""

IDLE_S = 4.0
"""Keep-alive time. Shorter than that of common servers (5 s), so that no call uses a closing connection."""

HEAD_BYTES_MAX = 64 * KIB
"""Headers of one response. httptools itself has no limit. Chunk sizes may add as much as the body has."""


@dataclass(frozen=True, slots=True)
class Address:
    """A plugin's address. `mark` changes when the socket is recreated, which means a new process."""

    shown: str
    socket: str = ""
    url: str = "http://a/"
    mark: tuple[int, ...] = ()


class Connections:
    """The connections to one address. Each carries one request at a time, and idle ones are reused."""

    def __init__(self, address: Address) -> None:
        self.address, self._url = address, urlsplit(address.url)
        login, _, host = self._url.netloc.rpartition("@")
        self._head = b"POST / HTTP/1.1\r\nHost: %s\r\n" % host.encode()
        self._head += b"Content-Type: application/json\r\nAccept-Encoding: identity\r\n"
        if login:
            pair = unquote_to_bytes(login if ":" in login else f"{login}:")
            self._head += b"Authorization: Basic %s\r\n" % base64.b64encode(pair)
        self._idle: dict[_Connection, asyncio.TimerHandle] = {}
        self._is_closed = False

    def close(self) -> None:
        """Closes the idle connections now, and the others after their response."""
        self._is_closed = True
        for connection in list(self._idle):
            self._drop(connection)

    async def post(self, body: bytes, bytes_max: int) -> tuple[int, bytes]:
        """The response's status and body.

        Raises OSError without a connection, and ValueError for an incomplete, invalid or too long response.
        """
        connection = self._reused() or await self._connected()
        try:
            request = b"%sContent-Length: %d\r\n\r\n%s" % (self._head, len(body), body)
            return await connection.exchange(request, bytes_max)
        finally:
            if connection.is_reusable and not self._is_closed:
                self._idle[connection] = asyncio.get_running_loop().call_later(IDLE_S, self._drop, connection)
            else:
                connection.transport.abort()

    def _drop(self, connection: "_Connection") -> None:
        self._idle.pop(connection).cancel()
        connection.transport.abort()

    def _reused(self) -> "_Connection | None":
        while self._idle:
            connection, timer = self._idle.popitem()
            timer.cancel()
            if not connection.transport.is_closing():
                return connection
        return None

    async def _connected(self) -> "_Connection":
        loop, url = asyncio.get_running_loop(), self._url
        try:
            async with asyncio.timeout(CONNECT_S):
                if self.address.socket:
                    _, made = await loop.create_unix_connection(_Connection, sock=await _accepted(self.address.socket))
                else:
                    tls = system_tls_context() if url.scheme == "https" else None
                    _, made = await loop.create_connection(
                        _Connection, url.hostname or "", url.port or 0, ssl=tls, happy_eyeballs_delay=0.25
                    )
                return made
        except TimeoutError as error:
            raise OSError(errno.EHOSTDOWN, f"the connection was not accepted within {CONNECT_S:g} s") from error


async def _accepted(path: str) -> socket.socket:
    """Retries while the backlog is full. asyncio mistakes that case for a connection, and loses the call."""
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        while True:
            try:
                connection.connect(path)
                return connection
            except BlockingIOError:
                await asyncio.sleep(CONNECT_RETRY_S)
    except BaseException:
        connection.close()
        raise


class _Connection(asyncio.Protocol):
    """Reads the response to each request. httptools calls the methods `on_…`."""

    transport: asyncio.Transport

    def __init__(self) -> None:
        self._parser = httptools.HttpResponseParser(self)
        self._response: asyncio.Future[tuple[int, bytes]] | None = None
        self._body = bytearray()
        self._bytes_max = self._received = 0
        self._has_length = self._ends_at_close = self.is_reusable = False

    def exchange(self, request: bytes, bytes_max: int) -> "asyncio.Future[tuple[int, bytes]]":
        self._response = asyncio.get_running_loop().create_future()
        self._bytes_max, self._received, self.is_reusable = bytes_max, 0, False
        if self.transport.is_closing():
            self._fail("the plugin closed the connection")
        else:
            self.transport.write(request)
        return self._response

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._ends_at_close and exc is None:
            self.on_message_complete()
        self._fail("the plugin closed the connection")

    def data_received(self, data: bytes) -> None:
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            self._fail("not valid HTTP")
        self._received += len(data)
        if not self.is_reusable and self._received > HEAD_BYTES_MAX + 2 * len(self._body):
            self._fail(f"its headers are longer than {shown_size(HEAD_BYTES_MAX)}")

    def on_message_begin(self) -> None:
        self._has_length = False
        if self._response is None or self._response.done():
            self._fail("a response without a request")

    def on_header(self, name: bytes, value: bytes) -> None:
        self._has_length |= name.lower() in (b"content-length", b"transfer-encoding")

    def on_headers_complete(self) -> None:
        self._ends_at_close = not self._has_length

    def on_body(self, body: bytes) -> None:
        self._body += body
        if len(self._body) > self._bytes_max:
            self._fail(f"its answer is longer than {shown_size(self._bytes_max)}")

    def on_message_complete(self) -> None:
        """Informational responses, such as 100 Continue, precede the real one."""
        status, self._ends_at_close = self._parser.get_status_code(), False
        if status >= 200 and self._response and not self._response.done():
            self._response.set_result((status, bytes(self._body)))
            self._response = None
            self.is_reusable = self._parser.should_keep_alive() and not self.transport.get_write_buffer_size()
        self._body.clear()

    def _fail(self, words: str) -> None:
        if self._response and not self._response.done():
            self._response.set_exception(ValueError(words))
        self.is_reusable = False
        self._body.clear()
        self.transport.abort()
