"""Posts to one plugin over HTTP, on a unix socket or TCP (infrakit-compat.md 2.1)."""

import asyncio
import errno
import socket
from dataclasses import dataclass

import aiohttp
from aiohttp.client_proto import ResponseHandler
from aiohttp.http_exceptions import LineTooLong

from skep.system.http_client import KIB, read_within, shown_size, system_tls_context

CONNECT_S = 5.0
"""Timeout for connecting, which allows for one or two lost packets.

Without a timeout, InfraKit's client hung forever on a dead host.
"""

CONNECT_RETRY_S = 0.005
"""Retry interval while a plugin's listen backlog is full. Python servers default to a backlog of 5, and InfraKit's
client loses the calls beyond it (infrakit-compat.md 2.1)."""

IDLE_S = 4.0
"""Keep-alive time. Shorter than that of common servers (5 s), so that no call uses a closing connection."""

HEADER_BYTES_MAX = 64 * KIB
"""Maximum size of one header of a response. aiohttp limits their number."""


@dataclass(frozen=True, slots=True)
class Address:
    """Where a plugin listens: a unix `socket`, or else a `url`.

    `shown` is the address in messages. `mark` changes when the socket is recreated, which means a new process.
    """

    shown: str
    socket: str = ""
    url: str = "http://a/"
    mark: tuple[int, ...] = ()


class Connections:
    """A pool of HTTP connections to one address."""

    def __init__(self, address: Address) -> None:
        self.address = address
        self._session: aiohttp.ClientSession | None = None
        self._posts = 0
        self._is_closed = False

    async def close(self) -> None:
        """Closes the connections now, or after the last response that is due."""
        self._is_closed = True
        if self._session and not self._posts:
            session = self._session
            self._session = None
            await session.close()

    async def post(self, body: bytes, bytes_max: int) -> tuple[int, bytes]:
        """Posts a body, and returns the response's status and body.

        Raises OSError without a connection, and ValueError for an incomplete, invalid or too long response.
        """
        self._session = self._session or _session(self.address)
        self._posts += 1
        try:
            async with self._session.post(self.address.url, data=body, allow_redirects=False) as response:
                return response.status, bytes(await read_within(response, bytes_max))
        except aiohttp.ClientError as error:
            raise _translated(error) from None  # aiohttp's texts quote the response, which may hold secrets
        finally:
            self._posts -= 1
            if self._is_closed:
                await self.close()


def _translated(error: aiohttp.ClientError) -> OSError | ValueError:
    match error:
        case aiohttp.ConnectionTimeoutError():
            return OSError(errno.EHOSTDOWN, f"the connection was not accepted within {CONNECT_S:g} s")
        case aiohttp.ClientConnectorError():
            return error.os_error
        case aiohttp.ClientResponseError(__cause__=Exception(__cause__=LineTooLong())):
            return ValueError(f"its headers are longer than {shown_size(HEADER_BYTES_MAX)}")
        case aiohttp.ClientResponseError():
            return ValueError("not valid HTTP")
    return ValueError("the plugin closed the connection")


def _session(address: Address) -> aiohttp.ClientSession:
    """Opens a client session. Its pool has no limit, because RpcClient limits concurrent calls."""
    connector: aiohttp.BaseConnector
    if address.socket:
        connector = _RetryingConnector(address.socket, limit=0, keepalive_timeout=IDLE_S)
    else:
        connector = aiohttp.TCPConnector(limit=0, keepalive_timeout=IDLE_S, ssl=system_tls_context())
    return aiohttp.ClientSession(
        connector=connector,
        headers={"Content-Type": "application/json", "Accept-Encoding": "identity"},
        skip_auto_headers=("Accept", "User-Agent"),
        timeout=aiohttp.ClientTimeout(connect=CONNECT_S),
        cookie_jar=aiohttp.DummyCookieJar(),
        auto_decompress=False,
        max_field_size=HEADER_BYTES_MAX,
    )


class _RetryingConnector(aiohttp.UnixConnector):
    """A unix connector that retries while the plugin's listen backlog is full.

    asyncio mistakes that case for a connection, and loses the call.
    """

    async def _create_connection(
        self, req: aiohttp.ClientRequest, traces: object, timeout: aiohttp.ClientTimeout
    ) -> ResponseHandler:
        try:
            _, protocol = await self._loop.create_unix_connection(self._factory, sock=await _connect_unix(self.path))
        except OSError as error:
            raise aiohttp.ClientConnectorError(req.connection_key, error) from error
        return protocol


async def _connect_unix(path: str) -> socket.socket:
    """Connects to a unix socket, and waits for room in its backlog."""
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
