"""A connection to an engine that carries raw bytes in both directions after an HTTP upgrade.

It uses the socket directly. An asyncio transport cannot half-close TLS, and it drops unread output when a write fails,
which happens whenever a command exits without reading all its input.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

import httptools

from skep.docker.tunnels import CHUNK, Tunnel

RESPONSE_BYTES_MAX = 64 * 1024

T = TypeVar("T")


class _Response:
    """Collects the body of an error response from httptools."""

    def __init__(self) -> None:
        self.body = b""
        self.complete = False

    def on_body(self, body: bytes) -> None:
        self.body += body

    def on_message_complete(self) -> None:
        self.complete = True


class RawStream:
    """A two-way byte stream that owns a non-blocking socket, and the tunnel behind it.

    One task may read while another writes.
    """

    def __init__(self, connection: socket.socket, tunnel: Tunnel | None = None) -> None:
        self._socket = connection
        self._tunnel = tunnel
        self._loop = asyncio.get_running_loop()
        self._buffer = bytearray()
        self._receiving = asyncio.Lock()
        self._ended = False
        self._error: OSError | None = None

    async def upgrade(self, host: str, target: str, body: bytes) -> tuple[int, bytes]:
        """POST the JSON body, and return the status and an error's body. Old engines accept with 200, not 101."""
        await self.write(
            f"POST {target} HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n".encode()
            + body
        )
        received = b""
        while b"\r\n\r\n" not in received:
            if len(received) > RESPONSE_BYTES_MAX or not (data := await self.read()):
                raise ConnectionError("the engine sent no HTTP response")
            received += data
        head, end, rest = received.partition(b"\r\n\r\n")
        self._buffer[:0] = rest
        response = _Response()
        parser = httptools.HttpResponseParser(response)
        with suppress(httptools.HttpParserUpgrade, httptools.HttpParserError):
            parser.feed_data(head + end)
            while parser.get_status_code() >= 300 and not response.complete:
                if len(response.body) > RESPONSE_BYTES_MAX or not (data := await self.read()):
                    break
                parser.feed_data(data)
        return parser.get_status_code(), response.body

    async def read(self, size: int = CHUNK) -> bytes:
        """Up to `size` bytes; empty at the end. Raises OSError if the connection or its tunnel breaks."""
        await self.fill(1)
        if self._error is not None and not self._buffer:
            raise self._error
        data = bytes(self._buffer[: min(size, CHUNK)])
        del self._buffer[: len(data)]
        return data

    @property
    def is_receiving(self) -> bool:
        """Whether a reader is waiting for the engine."""
        return self._receiving.locked()

    async def fill(self, size: int) -> None:
        """Receive until `size` bytes are buffered or the stream ends. This may run concurrently with `read`."""
        while self._lacks(size):
            async with self._receiving:
                if not self._lacks(size):
                    return
                try:
                    data = await self._receive()
                except OSError as error:
                    data = b""
                    self._error = error
                self._buffer += data
                self._ended = not data

    def _lacks(self, size: int) -> bool:
        return len(self._buffer) < size and not self._ended

    async def _receive(self) -> bytes:
        await asyncio.sleep(0)  # sock_recv does not yield to other tasks while data keeps arriving
        data = await self._loop.sock_recv(self._socket, CHUNK)
        if not data and self._tunnel is not None:
            await self._tunnel.check_exit()
        return data

    async def write(self, data: bytes) -> None:
        """Send all of the data. Waits while the engine does not read."""
        await self._loop.sock_sendall(self._socket, data)

    def write_eof(self) -> None:
        """Close the sending half. An engine accepts this on TLS too, without a close_notify."""
        self._socket.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        self._socket.close()
        if self._tunnel is not None:
            self._tunnel.terminate()


class TlsStream(RawStream):
    """A RawStream over TLS. The first write performs the handshake."""

    def __init__(self, connection: socket.socket, context: ssl.SSLContext, hostname: str) -> None:
        super().__init__(connection)
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=hostname)
        self._sending = asyncio.Lock()

    async def _receive(self) -> bytes:
        return await self._complete(lambda: self._tls.read(CHUNK))

    async def write(self, data: bytes) -> None:
        await self._complete(lambda: self._tls.write(data))
        await self._flush()

    async def _complete(self, operation: Callable[[], T]) -> T:
        """Repeat a TLS operation until it has received enough records."""
        while True:
            with suppress(ssl.SSLWantReadError):
                return operation()
            await self._flush()
            if data := await super()._receive():
                self._incoming.write(data)
            else:
                self._incoming.write_eof()

    async def _flush(self) -> None:
        if records := self._outgoing.read():
            async with self._sending:
                await super().write(records)
