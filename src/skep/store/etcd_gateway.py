"""A client of etcd's JSON gateway: finds a member that responds, and explains failures.

The gateway sends bytes as base64, like msgspec, and 64-bit numbers as strings.
"""

import asyncio
import errno
import io
import os
import ssl
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing, contextmanager
from typing import Any, TypeVar

import aiohttp
import msgspec

from skep.model.errors import TEXT_MAX, RefusedError, SkepError, UnavailableError, shortened

T = TypeVar("T")

Request = Mapping[str, object]

READ_S = 3.0
"""How long a member may be silent during a read. An election in etcd takes 1 to 2 s."""

WRITE_S = 2.0
"""The same for a write. etcd loses a write silently if its leader fails, and the caller then has to resend it."""

NEXT_MEMBER_S = 0.4
"""How long `ask_any` waits for one member before it also asks the next."""

RETRY_S = 0.1
BYTES_PER_S = 500_000
"""The slowest upload that still succeeds."""

_HEADERS = {"Content-Type": "application/json", "Grpc-Metadata-Hasleader": "true"}
"""With `Hasleader`, a member without a leader says so at once."""

_PLAIN = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")
"""OpenSSL's reasons for a response that is not TLS."""


class TooLargeError(RefusedError):
    """The request exceeds etcd's --max-request-bytes."""


class _NoLeaderError(UnavailableError):
    """The member waits for an election."""


_NO_QUORUM = _NoLeaderError, "it has no quorum: start a majority of its members, and check the network between them"
_TOO_LARGE = TooLargeError, "the request is larger than its --max-request-bytes"
_NO_USERS = RefusedError, "it requires a user: skep supports client certificates, but not etcd's users and roles"
_KNOWN_ERRORS: Mapping[str, tuple[type[SkepError], str]] = {
    "no leader": _NO_QUORUM,
    "leader changed": _NO_QUORUM,
    "has been compacted": (UnavailableError, "it has compacted a revision during a read"),
    "request is too large": _TOO_LARGE,
    "message larger than max": _TOO_LARGE,
    "database space exceeded": (
        UnavailableError,
        "its database is full (NOSPACE): run `etcdctl compact`, `etcdctl defrag --cluster` and `etcdctl alarm disarm`, "
        "and start etcd with --auto-compaction-retention",
    ),
    "user name is empty": _NO_USERS,
    "CommonName of client": _NO_USERS,
    "HTTP request to an HTTPS server": (RefusedError, "this port uses TLS: set --store-tls"),
}
"""Explanations by a part of etcd's message. Its error codes are too coarse."""


class Gateway:
    """Sends each call to the member that won the last `ask_any`.

    Calls raise UnavailableError if the outcome is unknown, and RefusedError for faults that need the user.
    """

    def __init__(self, endpoints: Sequence[str], tls: Callable[[], ssl.SSLContext] | None) -> None:
        self._endpoints = list(endpoints)
        self._tls = tls
        self._session: aiohttp.ClientSession | None = None
        self._has_responded = False

    async def ask_any(self, path: str, request: Request, kind: type[T]) -> T:
        """Send a read to one member after another, without cancelling the earlier ones. The first response wins."""
        waiting = self._endpoints[::-1]
        tasks: dict[asyncio.Task[T], str] = {}
        faults: dict[str, SkepError] = {}
        try:
            while waiting or tasks:
                if waiting:
                    endpoint = waiting.pop()
                    tasks[asyncio.create_task(self._ask_until_elected(endpoint, path, request, kind))] = endpoint
                wait_s = NEXT_MEMBER_S if waiting else None
                done, _ = await asyncio.wait(tasks, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    endpoint = tasks.pop(task)
                    try:
                        response = task.result()
                    except SkepError as error:
                        faults[endpoint] = error
                    else:
                        self._endpoints.sort(key=endpoint.__ne__)  # the winner moves to the front
                        return response
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        raise _combined(faults)

    async def ask(self, path: str, request: Request, kind: type[T], silence_s: float = READ_S) -> T:
        """Send a request once."""
        endpoint = self._endpoints[0]
        with _errors_naming(endpoint):
            return await self._ask(endpoint, path, request, kind, silence_s)

    async def stream(self, path: str, request: Request, kind: type[T]) -> AsyncGenerator[T, None]:
        """Yield the responses of a stream, which ends only with an error. Close the generator after use."""
        endpoint = self._endpoints[0]
        with _errors_naming(endpoint):
            async with aclosing(self._lines(endpoint, path, request, READ_S)) as lines:
                async for line in lines:
                    yield _decode(line, kind)
            raise UnavailableError("it ended a stream early")

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()

    async def _ask_until_elected(self, endpoint: str, path: str, request: Request, kind: type[T]) -> T:
        """Ask one member, and repeat for up to READ_S while it has no leader."""
        loop = asyncio.get_running_loop()
        end_s = loop.time() + READ_S
        while True:
            try:
                return await self._ask(endpoint, path, request, kind, READ_S)
            except _NoLeaderError:
                if loop.time() >= end_s:
                    raise
            await asyncio.sleep(RETRY_S)

    async def _ask(self, endpoint: str, path: str, request: Request, kind: type[T], silence_s: float) -> T:
        return _decode(b"".join([line async for line in self._lines(endpoint, path, request, silence_s)]), kind)

    async def _lines(self, endpoint: str, path: str, request: Request, silence_s: float) -> AsyncGenerator[bytes, None]:
        """The lines of a successful response. aiohttp's own `readline` limits their length."""
        url = f"{'https' if self._tls else 'http'}://{endpoint}/v3/{path}"
        body = msgspec.json.encode(request)
        try:
            async with asyncio.timeout(silence_s + len(body) / BYTES_PER_S):
                response = await self._connect().post(url, data=io.BytesIO(body), allow_redirects=False)
            async with response:
                if response.status != 200:
                    async with asyncio.timeout(silence_s):
                        raise _status_error(response.status, await response.content.read(TEXT_MAX))
                self._has_responded = True
                line = bytearray()
                while True:
                    async with asyncio.timeout(silence_s):
                        chunk = await response.content.readany()
                    *ends, rest = (chunk or b"\n").split(b"\n")  # the end of the body ends the last line
                    for end in ends:
                        yield bytes(line + end)
                        line.clear()
                    if not chunk:
                        return
                    line += rest
        except TimeoutError as error:
            raise UnavailableError(f"no response within {silence_s:g} s") from error
        except (aiohttp.ClientError, OSError) as error:
            raise _connection_error(error, has_tls=self._tls is not None, has_responded=self._has_responded) from error

    def _connect(self) -> aiohttp.ClientSession:
        if self._session is None:
            connector = aiohttp.TCPConnector(ssl=self._tls() if self._tls else False)
            self._session = aiohttp.ClientSession(
                connector=connector, headers=_HEADERS, timeout=aiohttp.ClientTimeout()
            )
        return self._session


@contextmanager
def _errors_naming(endpoint: str) -> Iterator[None]:
    """Put the member's address before the message of any error."""
    try:
        yield
    except SkepError as error:
        raise type(error)(f"etcd at {endpoint}: {error}") from error


def _combined(faults: Mapping[str, SkepError]) -> SkepError:
    """One error for all members. Its text does not depend on the order in which they were asked."""
    by_text: dict[str, list[str]] = {}
    for endpoint in sorted(faults):
        by_text.setdefault(str(faults[endpoint]), []).append(endpoint)
    kind = RefusedError if any(isinstance(error, RefusedError) for error in faults.values()) else UnavailableError
    return kind("; ".join(f"etcd at {', '.join(endpoints)}: {text}" for text, endpoints in by_text.items()))


class _Failure(msgspec.Struct):
    """The body of an error. In a stream, `error` holds the details. Elsewhere, old versions repeat `message` in it."""

    message: str = ""
    error: dict[str, Any] | str = ""


def _decode(body: bytes, kind: type[T]) -> T:
    try:
        if body.startswith(b'{"error"'):
            raise _status_error(503, body)
        return msgspec.json.decode(body, type=kind, strict=False)
    except ValueError as error:
        raise UnavailableError(f"its response is not etcd's: {error}") from error


def _status_error(status: int, body: bytes) -> SkepError:
    """The error for a response with an error status, explained if etcd's message is known."""
    try:
        failure = msgspec.json.decode(body, type=_Failure)
        text = str(failure.error.get("message", "")) if isinstance(failure.error, dict) else failure.message
    except ValueError:
        text = " ".join(body.decode(errors="replace").split())
    for part, (kind, explanation) in _KNOWN_ERRORS.items():
        if part in text:
            return kind(explanation)
    if status == 404:
        return RefusedError("this port has no JSON gateway: use the client port, and set --enable-grpc-gateway")
    error_type = RefusedError if status in (400, 401, 403) else UnavailableError
    return error_type(f"HTTP {status}: {shortened(text, 300)}")


def _connection_error(error: BaseException, *, has_tls: bool, has_responded: bool) -> SkepError:
    """The error for a failed connection.

    Only a failed handshake is a refusal: after it, a write may have arrived.

    etcd often just disconnects if the TLS settings differ. So does a load balancer whose members are down.
    """
    causes = [error]
    while (cause := causes[-1].__cause__) is not None:
        causes.append(cause)
    for cause in reversed(causes):
        if isinstance(cause, ssl.SSLError) and (fault := _tls_fault(cause)):
            return RefusedError(fault)
    if isinstance(error, aiohttp.ClientConnectorDNSError):
        return UnavailableError("its name cannot be resolved")
    if type(error) is aiohttp.ClientConnectorError and error.errno and error.errno != errno.ECONNRESET:
        return UnavailableError(os.strerror(error.errno).lower())
    if has_responded:
        return UnavailableError("it disconnected")
    if isinstance(error, aiohttp.ClientConnectorError):
        return UnavailableError("it disconnected during the TLS handshake: if it uses plain HTTP, omit --store-tls")
    hint = "the client certificate in --store-tls" if has_tls else "whether it needs --store-tls"
    return UnavailableError(f"it disconnected: if this lasts, check {hint}")


def _tls_fault(error: ssl.SSLError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        why = getattr(error, "verify_message", error)
        return f"its certificate is not accepted ({why}): check ca.pem in --store-tls, and the address in --store"
    reason = getattr(error, "reason", None) or ""
    if reason in _PLAIN:
        return "this port uses plain HTTP: omit --store-tls, or start etcd with TLS"
    if "ALERT" in reason and ("CERTIFICATE" in reason or "UNKNOWN_CA" in reason):
        return "it requires a client certificate of a CA that it trusts: put cert.pem and key.pem into --store-tls"
    return ""
