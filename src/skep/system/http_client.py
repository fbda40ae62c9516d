"""Shared HTTP client code: TLS trust, fetching text by URL, and reading responses with a size limit."""

import asyncio
import os
import ssl
from functools import lru_cache
from pathlib import Path
from urllib.parse import unquote, urlsplit

import aiohttp

from skep.model.errors import Fault, InvalidError, NotFoundError, RejectedError, UnavailableError
from skep.specs.endpoints import shown_url

# --- TLS trust


def trusting(ca: str = "", *, pem: str = "") -> ssl.SSLContext:
    """A client context that trusts the CAs in a file or in `pem`, or else the system's CAs.

    Strict mode is off: from Python 3.13 it rejects CAs without a key usage, such as those from Docker's guide.
    """
    context = ssl.create_default_context(cafile=ca or None, cadata=pem or None)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


@lru_cache(maxsize=1)
def system_tls_context() -> ssl.SSLContext:
    """A cached client context that trusts the system's CAs."""
    return trusting()


# --- Fetching text by URL

BYTES_MAX = 1024 * 1024
"""The size limit of a fetched text. More than four times the largest init script that a cloud accepts."""

TIMEOUT_S = 10.0
"""Total time for one fetch, which delays the creation of a machine."""

AT_ONCE = 8
"""Limits concurrent fetches: each machine of a group fetches the template."""


class UrlFetch:
    """Fetches text from files and over HTTP. Implements `ports.Fetch`.

    Nothing is cached, so that a fixed template applies at once.
    """

    def __init__(self, timeout_s: float = TIMEOUT_S, bytes_max: int = BYTES_MAX) -> None:
        self._timeout_s = timeout_s
        self._bytes_max = bytes_max
        self._slots = asyncio.Semaphore(AT_ONCE)

    async def text(self, url: str) -> str:
        try:
            async with self._slots:
                content = await self._content(url)
        except ValueError as error:  # an unclosed bracket, or a NUL in a path
            raise InvalidError([Fault(f"{shown_url(url)} is not a valid URL: {error}")]) from error
        try:
            return content.decode()
        except UnicodeDecodeError as error:
            raise InvalidError([Fault(f"{shown_url(url)} is not UTF-8 text")]) from error

    async def _content(self, url: str) -> bytes:
        scheme = urlsplit(url).scheme
        if scheme == "file":
            return await asyncio.to_thread(self._file, url)
        if scheme in ("http", "https"):
            return await self._http(url)
        raise InvalidError([Fault(f"{shown_url(url)}: expected file:///PATH, http://… or https://…")])

    def _file(self, url: str) -> bytes:
        parts = urlsplit(url)
        path = Path(unquote(parts.path))
        if parts.netloc not in ("", "localhost") or not path.is_absolute():
            raise InvalidError([Fault(f"{url}: expected file:///PATH with an absolute path")])
        try:
            if path.exists() and not path.is_file():
                raise InvalidError([Fault(f"{url} is not a regular file")])
            with path.open("rb") as file:
                return self._bounded(url, file.read(self._bytes_max + 1))
        except OSError as error:
            raise NotFoundError(f"could not read {url}: {error.strerror}") from error

    async def _http(self, url: str) -> bytes:
        shown = shown_url(url)
        timeout = aiohttp.ClientTimeout(total=self._timeout_s)
        try:
            connector = aiohttp.TCPConnector(ssl=system_tls_context())
            async with (
                aiohttp.ClientSession(connector=connector, timeout=timeout) as session,
                session.get(url) as response,
            ):
                _check_status(shown, response.status)
                return self._bounded(shown, await read_start(response, self._bytes_max + 1))
        except TimeoutError as error:
            raise UnavailableError(f"could not fetch {shown}: no response within {self._timeout_s:g} s") from error
        except (aiohttp.InvalidURL, aiohttp.TooManyRedirects) as error:
            raise InvalidError([Fault(f"could not fetch {shown}: {type(error).__name__}")]) from error
        except aiohttp.ClientConnectorError as error:
            raise UnavailableError(f"could not fetch {shown}: {error.os_error}") from error
        except (aiohttp.ClientError, OSError) as error:
            raise UnavailableError(f"could not fetch {shown}: {str(error) or type(error).__name__}") from error

    def _bounded(self, url: str, content: bytes) -> bytes:
        if len(content) > self._bytes_max:
            raise InvalidError([Fault(f"{url} has more than {self._bytes_max} bytes")])
        return content


def _check_status(shown: str, status: int) -> None:
    if status in (404, 410):
        raise NotFoundError(f"could not fetch {shown}: not found (HTTP {status})")
    if status >= 500 or status in (408, 425, 429):
        raise UnavailableError(f"could not fetch {shown}: HTTP {status}")
    if status >= 300:
        raise RejectedError(f"could not fetch {shown}: HTTP {status}")


def connection_cause(error: OSError) -> str:
    """Why a connection has failed, in the system's words.

    asyncio words a refused connection as `Connect call failed`.
    """
    if error.errno and error.errno > 0 and not isinstance(error, ssl.SSLError):
        return os.strerror(error.errno)
    return error.strerror or str(error)


# --- Size limits, because a server may send without end

KIB = 1024
MIB = 1024 * 1024


class TooLongError(ValueError):
    """A response exceeds its size limit."""


async def read_within(response: aiohttp.ClientResponse, bytes_max: int) -> bytearray:
    """Reads the whole body. If it exceeds `bytes_max`, closes the connection and raises TooLongError."""
    body = bytearray()
    async for piece in response.content.iter_any():
        body += piece
        if len(body) > bytes_max:
            response.close()
            raise TooLongError(f"its answer is longer than {shown_size(bytes_max)}")
    return body


async def read_start(response: aiohttp.ClientResponse, bytes_max: int) -> bytes:
    """Reads at most `bytes_max` bytes of the body, and closes the connection if there are more."""
    body = bytearray()
    async for piece in response.content.iter_any():
        body += piece
        if len(body) > bytes_max:
            response.close()
            break
    return bytes(body[:bytes_max])


def shown_size(count: int) -> str:
    """A limit in whole MiB or KiB."""
    return f"{count // MIB} MiB" if count >= MIB else f"{count // KIB} KiB"
