"""The HTTP connection to one Docker Engine: API version, timeouts, limits and JSON streams."""

import asyncio
import json
import os
import re
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import TypeVar, get_origin
from urllib.parse import urlencode, urlsplit

import aiohttp
import msgspec
from msgspec import Struct

from skep.docker.decode import Classifier, UnreachableError, answer_kind, engine_error, redact
from skep.docker.endpoints import TLS_PORT, Access, Route, check_endpoint, is_denied, open_route
from skep.docker.raw_stream import RawStream
from skep.docker.registry_auth import Credentials, credentials
from skep.model.errors import (
    DeniedError,
    NotFoundError,
    RefusedError,
    RejectedError,
    SkepError,
    UnavailableError,
    shortened,
)
from skep.model.json import JsonObject
from skep.system.http_client import KIB, MIB, TooLongError, read_start, read_within
from skep.system.ssh.connections import Ssh

# --- API version

API_MIN = (1, 41)
"""Docker Engine 20.10, the oldest that is tested."""
API_TESTED = (1, 48)
"""Docker Engine 28.0, the first to mount images. Newer engines are called with this version."""
API_SWAP = (1, 52)
"""Docker Engine 29.0. In requests of an older version, it drops a service's SwapBytes and MemorySwappiness."""


class _Component(Struct, rename="pascal"):
    name: str = ""


class VersionAnswer(Struct, rename="pascal"):
    """GET /version. `min_api_version` is the oldest supported version (1.40 or 1.44 in newer engines)."""

    api_version: str = ""
    version: str = ""
    min_api_version: str = msgspec.field(name="MinAPIVersion", default="")
    components: list[_Component] | None = None

    @property
    def classic(self) -> bool:
        """Whether this is a classic Swarm manager (`swarm/1.2.9`)."""
        return self.version.startswith("swarm/")


def api_version(text: str) -> tuple[int, int]:
    """Parses a version such as `1.41`. Raises ValueError."""
    major, _, minor = text.partition(".")
    return int(major), int(minor)


def chosen_version(answer: VersionAnswer, endpoint: str) -> str:
    """The lower of the engine's API version and the newest tested one. Raises RejectedError if none is shared.

    A classic Swarm manager always reports an old version, so the minimum does not apply to it. Podman gets
    a RefusedError, with which a server on its host still starts and manages other clusters.
    """
    if any(component.name == "Podman Engine" for component in answer.components or ()):
        raise RefusedError(
            f"the engine at {endpoint} is Podman {answer.version}, on which skep would take unhealthy containers for "
            "ready: use Docker Engine 20.10 or newer"
        )
    theirs = api_version(answer.api_version)
    if theirs < API_MIN and not answer.classic:
        raise RejectedError(
            f"the engine at {endpoint} supports API {answer.api_version}, and skep needs at least "
            f"{_text(API_MIN)}: upgrade it to Docker Engine 20.10 or newer"
        )
    if answer.min_api_version and api_version(answer.min_api_version) > API_TESTED:
        raise RejectedError(
            f"the engine at {endpoint} refuses API versions below {answer.min_api_version}, and this skep supports "
            f"{_text(API_TESTED)} at most: upgrade skep"
        )
    return _text(min(theirs, API_TESTED))


def _text(version: tuple[int, int]) -> str:
    return "{}.{}".format(*version)


# --- Idle timeout


class IdleTimeoutError(TimeoutError):
    """No data was sent or received within the idle timeout."""


class IdleTimer:
    """The idle timeout of one request. Data in either direction resets it.

    The timer is paused while the caller produces the next chunk or processes a received one.
    """

    def __init__(self, silence_s: float | None) -> None:
        """Set the timeout to `silence_s`. None disables it."""
        self._silence_s = silence_s
        self._waiting: asyncio.Timeout | None = None
        self._waits_for_caller = False
        """The caller has not produced the next chunk yet."""

    @asynccontextmanager
    async def waiting(self) -> AsyncIterator[None]:
        """Runs the timer during the block. Raises IdleTimeoutError."""
        try:
            async with asyncio.timeout(None) as self._waiting:
                self._reset()
                yield
        except TimeoutError as error:
            if self._waiting is None or not self._waiting.expired():
                raise
            raise IdleTimeoutError(f"the connection was idle for {self._silence_s:g} s") from error
        finally:
            self._waiting = None

    async def received(self, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """Wraps the response body."""
        while True:
            async with self.waiting():
                chunk = await anext(chunks, None)
            if chunk is None:
                return
            yield chunk

    async def sent(self, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """Wraps the request body. The next chunk is read once the engine has accepted the previous one."""
        while True:
            self._waits_for_caller = True
            self._reset()
            try:
                chunk = await anext(chunks, None)
            finally:
                self._waits_for_caller = False
                self._reset()
            if chunk is None:
                return
            yield chunk

    def _reset(self) -> None:
        if self._waiting is None or self._waiting.expired():
            return
        if self._silence_s is None or self._waits_for_caller:
            self._waiting.reschedule(None)
        else:
            self._waiting.reschedule(asyncio.get_running_loop().time() + self._silence_s)


# --- Requests

READ_TIMEOUT_S = 30.0
"""The timeout of a read. An engine that lost its Swarm's quorum takes up to 20 s to say so."""
ACT_TIMEOUT_S = 60.0
"""The timeout of a write. It allows for creating or starting a container on a saturated engine (5.5 a second on 2
cores).
"""
SILENCE_S = 600.0
"""Idle timeout of a stream. It is long because an engine writes an image to disk before sending it."""

LIST_BYTES_MAX = 128 * MIB
"""Enough for 10,000 containers or tasks of 12 KiB each."""
OBJECT_BYTES_MAX = 32 * MIB
"""Enough for a Swarm network that lists thousands of containers."""
ACT_BYTES_MAX = MIB
"""The response to a write holds only an ID and warnings."""
ERROR_BYTES_MAX = 64 * KIB
"""Longer error responses are truncated."""

T = TypeVar("T")
Query = Sequence[tuple[str, str]]
NO_QUERY: Query = ()
NO_ACCESS = Access()
_REDIRECTS = frozenset({301, 302, 303, 307, 308})


class Lane(StrEnum):
    """A kind of call. Each lane has its own concurrency limit, so that slow calls do not block the other kinds."""

    READ = "read"
    ACT = "act"
    WAIT = "wait"
    """Calls that wait for a registry, or for a container, such as a stop with a grace period."""
    EXEC = "exec"
    """Calls for `skep exec`, which must not delay the reconciler."""


@dataclass(frozen=True, slots=True)
class Request:
    """One request. `what` names the action in errors ("start container x"). `data` is JSON or a tar stream.

    `registry_auth` is the secret value of X-Registry-Auth. `classifier` selects the error class for an error response.
    A response longer than `bytes_max` is an error. `api` replaces the negotiated version, if the engine supports it.
    """

    what: str
    method: str
    path: str
    query: Query = NO_QUERY
    data: bytes | AsyncIterator[bytes] | None = None
    registry_auth: str = field(default="", repr=False)
    classifier: Classifier = answer_kind
    bytes_max: int = ACT_BYTES_MAX
    api: tuple[int, int] | None = None

    @property
    def target(self) -> str:
        return f"{self.path}?{urlencode(self.query)}" if self.query else self.path

    @property
    def headers(self) -> Mapping[str, str]:
        is_tar = self.data is not None and not isinstance(self.data, bytes)
        headers = {"Content-Type": "application/x-tar" if is_tar else "application/json"}
        headers["Accept-Encoding"] = "identity"  # Docker would gzip a container's files, on one core
        if self.registry_auth:
            headers["X-Registry-Auth"] = self.registry_auth
        return headers


_CLOSED = "skep has closed the connection"


class _RefusedError(Exception):
    """An error response, with the engine's message."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.message = message


def refusal_of(error: Exception) -> tuple[int, str] | None:
    """The status and message of the response behind an error of `Connection`. None if there was no response."""
    cause = error.__cause__
    return (cause.status, cause.message) if isinstance(cause, _RefusedError) else None


class _ErrorBody(msgspec.Struct):
    message: str


class Connection:
    """The connection to one engine. Requests raise a SkepError that names the action and the endpoint.

    `classic` is true once the endpoint has identified itself as a classic Swarm manager.
    """

    def __init__(
        self, endpoint: str, parallel: int = 0, read_timeout_s: float = READ_TIMEOUT_S, access: Access = NO_ACCESS
    ) -> None:
        """Set up the connection, without any I/O. Raises InvalidError for an unsupported endpoint.

        `parallel` limits concurrent reads and writes; 0 means two per core, which saturates an engine.
        """
        check_endpoint(endpoint)
        self._read_timeout_s = read_timeout_s
        count = parallel or 2 * (os.cpu_count() or 1)
        self.endpoint = endpoint
        self._access = access
        sizes = {Lane.READ: count, Lane.ACT: count, Lane.WAIT: 16 * count, Lane.EXEC: count}
        self._slots = {lane: asyncio.Semaphore(size) for lane, size in sizes.items()}
        self._session: aiohttp.ClientSession | None = None
        self._route: Route | None = None
        self._version = ""
        self._newest = API_MIN
        self.classic = False
        self._negotiating = asyncio.Lock()
        self._failure: Exception | None = None
        self._is_closed = False

    @property
    def ssh(self) -> Ssh | None:
        """The shared logins, if they lead to this engine's host."""
        return self._access.ssh if self.endpoint.startswith("ssh://") else None

    def duplicate(self) -> "Connection":
        """A connection to the same engine that shares no sockets with this one. The caller closes it."""
        return Connection(self.endpoint, 1, self._read_timeout_s, self._access)

    async def close(self) -> None:
        """Close the pool. Calls in progress and later calls fail with UnavailableError."""
        self._is_closed = True
        if self._session is not None:
            await self._session.close()
        if self._route is not None:
            await self._route.close()
        self._session = None
        self._route = None

    async def version(self) -> str:
        """The API version of the requests. Connects if that is not known yet."""
        async with self._translating_errors(Request("ask for the API version", "GET", "version")):
            return await self._agreed_version()

    async def _agreed_version(self) -> str:
        """The API version, negotiated on the first call and after each connection failure.

        Concurrent callers share one failure, so that an unreachable engine costs only one timeout.
        """
        before = self._failure
        async with self._negotiating:
            if not self._version:
                if self._failure is not None and self._failure is not before:  # it came while this caller waited
                    raise self._failure
                self._version = await self._negotiate_or_remember()
            return self._version

    async def _negotiate_or_remember(self) -> str:
        try:
            return await self._negotiate()
        except Exception as error:
            self._failure = error
            raise

    async def _negotiate(self) -> str:
        what = "ask for the API version"
        try:
            async with asyncio.timeout(self._read_timeout_s):
                async with self._response(Request(what, "GET", "version")) as response:
                    answer = msgspec.json.decode(await read_within(response, ACT_BYTES_MAX), type=VersionAnswer)
        except _RefusedError as error:
            if "HTTP request to an HTTPS server" not in error.message:
                raise
            raise UnreachableError(
                "this port uses TLS: use https://, provide the TLS files (ca.pem, cert.pem, key.pem), "
                f"or use the engine's plain HTTP port ({TLS_PORT} is the TLS port)"
            ) from error
        except (msgspec.MsgspecError, RecursionError):
            answer = VersionAnswer()
        if not answer.api_version:
            raise UnavailableError(f"could not {what} on {self.endpoint}: the server is not a Docker Engine")
        self._newest = api_version(answer.api_version)
        self.classic = answer.classic
        return chosen_version(answer, self.endpoint)

    async def is_classic(self) -> bool:
        """Whether the endpoint is a classic Swarm manager. Connects if that is not known yet (semantics.md 5.4)."""
        await self.version()
        return self.classic

    def _open_pool(self) -> tuple[aiohttp.ClientSession, Route]:
        """Opens the pool on first use: it needs the running loop, and broken TLS files may be fixed later."""
        if self._is_closed:
            raise UnreachableError(_CLOSED)
        if self._session is None or self._route is None:
            self._route = open_route(self.endpoint, self._access)
            self._session = aiohttp.ClientSession(
                connector=self._route.connector,
                connector_owner=False,
                timeout=aiohttp.ClientTimeout(),
                cookie_jar=aiohttp.DummyCookieJar(),
            )
        return self._session, self._route

    async def credentials(self, image: str) -> Credentials:
        """This host's credentials for the image's registry."""
        return await credentials(self._access.docker_config, image)

    async def read(
        self,
        what: str,
        path: str,
        type_: type[T],
        query: Query = NO_QUERY,
        *,
        registry_auth: str = "",
        lane: Lane = Lane.READ,
    ) -> T:
        """GET, parsed as `type_`."""
        bytes_max = LIST_BYTES_MAX if get_origin(type_) is list else OBJECT_BYTES_MAX
        request = Request(what, "GET", path, query, registry_auth=registry_auth, bytes_max=bytes_max)
        return self._parsed(what, await self._call(request, self._read_timeout_s, lane), type_)

    async def raw(self, what: str, path: str, query: Query = NO_QUERY, bytes_max: int = ACT_BYTES_MAX) -> bytes:
        """GET, unparsed."""
        request = Request(what, "GET", path, query, bytes_max=bytes_max)
        return bytes(await self._call(request, self._read_timeout_s, Lane.READ))

    async def act(
        self,
        what: str,
        method: str,
        path: str,
        query: Query = NO_QUERY,
        *,
        body: JsonObject | None = None,
        timeout_s: float = ACT_TIMEOUT_S,
        lane: Lane = Lane.ACT,
        registry_auth: str = "",
        classifier: Classifier = answer_kind,
        api: tuple[int, int] | None = None,
    ) -> bytes:
        """Sends a write request and returns the response body, which may be empty."""
        data = None if body is None else msgspec.json.encode(body)
        request = Request(what, method, path, query, data, registry_auth, classifier, api=api)
        return bytes(await self._call(request, timeout_s, lane))

    async def create(
        self,
        what: str,
        path: str,
        type_: type[T],
        query: Query = NO_QUERY,
        *,
        body: JsonObject,
        timeout_s: float = ACT_TIMEOUT_S,
        registry_auth: str = "",
        classifier: Classifier = answer_kind,
        lane: Lane = Lane.ACT,
        api: tuple[int, int] | None = None,
    ) -> T:
        """POST of `body`, the answer parsed as `type_`."""
        answer = await self.act(
            what,
            "POST",
            path,
            query,
            body=body,
            timeout_s=timeout_s,
            lane=lane,
            registry_auth=registry_auth,
            classifier=classifier,
            api=api,
        )
        return self._parsed(what, answer, type_)

    async def remove(
        self, what: str, path: str, query: Query = NO_QUERY, *, classifier: Classifier = answer_kind
    ) -> None:
        """DELETE. A missing object counts as success."""
        try:
            await self.act(what, "DELETE", path, query, classifier=classifier)
        except NotFoundError:
            return

    @asynccontextmanager
    async def stream(
        self, request: Request, silence_s: float | None = SILENCE_S
    ) -> AsyncIterator[AsyncIterator[bytes]]:
        """Streams the response, outside the concurrency limit. `silence_s` is the idle timeout; None disables it."""
        timer = IdleTimer(silence_s)
        data = request.data
        sent = data if data is None or isinstance(data, bytes) else timer.sent(data)
        async with self._translating_errors(request), AsyncExitStack() as stack:
            await self._agreed_version()
            async with timer.waiting():
                response = await stack.enter_async_context(self._response(replace(request, data=sent)))
            yield timer.received(response.content.iter_any())

    async def upgrade(self, what: str, path: str, body: JsonObject) -> RawStream:
        """POSTs `body` on a new connection, which then carries raw bytes without a timeout. The caller closes it."""
        async with (
            self._slots[Lane.EXEC],
            self._translating_errors(Request(what, "POST", path)),
            asyncio.timeout(ACT_TIMEOUT_S),
        ):
            target = f"/v{await self._agreed_version()}/{path}"
            route = self._open_pool()[1]
            with ExitStack() as on_error:
                stream = on_error.enter_context(closing(await route.dial()))
                self._access.fence()
                status, error = await stream.upgrade(urlsplit(route.url).netloc, target, msgspec.json.encode(body))
                if status not in (101, 200):
                    raise _RefusedError(status, _message(error))
                on_error.pop_all()
            return stream

    async def _call(self, request: Request, timeout_s: float, lane: Lane) -> bytes | bytearray:
        async with self._slots[lane], self._translating_errors(request):
            await self._agreed_version()
            async with asyncio.timeout(timeout_s), self._response(request) as response:
                return await read_within(response, request.bytes_max)

    @asynccontextmanager
    async def _response(self, request: Request) -> AsyncIterator[aiohttp.ClientResponse]:
        """Sends a request. Raises _RefusedError for errors and for redirects, which could leak credentials."""
        if request.method != "GET":
            self._access.fence()
        session, route = self._open_pool()
        chosen = _text(request.api) if request.api and request.api <= self._newest else self._version
        version = f"/v{chosen}" if chosen else ""
        async with session.request(
            request.method,
            f"{route.url}{version}/{request.target}",
            data=request.data,
            headers=request.headers,
            allow_redirects=False,
        ) as response:
            if response.status in _REDIRECTS:
                raise _RefusedError(response.status, "unexpected redirect; check that this is a Docker Engine")
            if response.status >= 400:
                raise _RefusedError(response.status, _message(await read_start(response, ERROR_BYTES_MAX)))
            yield response

    def _parsed(self, what: str, data: bytes | bytearray, type_: type[T]) -> T:
        try:
            return msgspec.json.decode(data, type=type_)
        except (msgspec.MsgspecError, RecursionError) as error:
            raise UnavailableError(f"could not {what} on {self.endpoint}: invalid response: {error}") from error

    @asynccontextmanager
    async def _translating_errors(self, request: Request) -> AsyncIterator[None]:
        """Converts library errors to SkepError."""
        what = request.what
        try:
            yield
        except SkepError:
            raise
        except _RefusedError as error:
            raise engine_error(error.status, error.message, what, self.endpoint, request.classifier) from error
        except IdleTimeoutError as error:
            raise self._unavailable(what, error, str(error)) from error
        except TimeoutError as error:
            raise self._unavailable(what, error, "no response in time") from error
        except (aiohttp.ClientConnectionError, TooLongError) as error:
            raise self._unavailable(what, error, str(error)) from error
        except aiohttp.ClientPayloadError as error:
            raise self._unavailable(what, error, "the response was cut off") from error
        except (aiohttp.ClientError, OSError, ValueError, RecursionError) as error:
            raise self._unavailable(what, error, f"{type(error).__name__}: {error}") from error
        except AssertionError as error:  # aiohttp repeats an interrupted GET, even if its session was closed
            if not self._is_closed:
                raise
            raise self._unavailable(what, error, _CLOSED) from error

    def _unavailable(self, what: str, error: Exception, reason: str) -> UnavailableError:
        """The error for a failed connection.

        Also forgets the API version, because the engine may come back upgraded.
        """
        fresh = not self._version
        self._version = ""
        route_fault = self._route.fault(error, fresh=fresh) if self._route else ""
        known = str(error) if isinstance(error, UnreachableError) else route_fault
        kind = DeniedError if is_denied(error) else UnavailableError
        return kind(redact(f"could not {what} on {self.endpoint}: {shortened(known or reason)}"))


def _message(body: bytes) -> str:
    """The message of an error response: JSON from an engine (possibly truncated), or plain text from a proxy."""
    try:
        return msgspec.json.decode(body, type=_ErrorBody).message
    except (msgspec.MsgspecError, RecursionError):
        return body.decode(errors="replace").removeprefix('{"message":"')


def filters_query(filters: Mapping[str, Sequence[str]] | None) -> list[tuple[str, str]]:
    """The `filters` query parameter of list calls; empty without filters."""
    return [("filters", json.dumps({name: list(values) for name, values in filters.items()}))] if filters else []


# --- JSON streams
#
# An Engine separates values with a newline, a record separator, or both. A classic Swarm manager uses no separator.

VALUE_BYTES_MAX = 4 * 1024 * 1024
"""One value of a stream; an event carries all labels of its subject."""

_BETWEEN = re.compile(rb"[\s\x1e]*")
_MARK = re.compile(rb'["{}\[\]]')
_MARK_IN_TEXT = re.compile(rb'["\\]')
_SHOWN_BYTES = 80


async def json_values(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Splits a stream into undecoded JSON objects and arrays, regardless of chunk boundaries.

    Raises ValueError for other data, a value over VALUE_BYTES_MAX, or a truncated stream.
    """
    values = _JsonScanner()
    async for chunk in chunks:
        for value in values.completed_by(chunk):
            yield value
    values.end()


class _JsonScanner:
    """An incremental scanner that reads each byte once.

    A chunk may end inside a UTF-8 character, because non-ASCII bytes are never delimiters.
    """

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._depth = 0
        self._in_text = False
        self._escaped = False

    def completed_by(self, chunk: bytes) -> Iterator[bytes]:
        at = 0
        while at < len(chunk):
            if not self._depth:
                at = _next_value(chunk, at)
            end = self._end_of_value(chunk, at)
            self._buffer += chunk[at:end]
            if len(self._buffer) > VALUE_BYTES_MAX:
                raise ValueError(f"a JSON value of more than {VALUE_BYTES_MAX} bytes")
            if self._buffer and not self._depth:
                yield bytes(self._buffer)
                self._buffer.clear()
            at = end

    def _end_of_value(self, chunk: bytes, at: int) -> int:
        """The offset after the value, or the length of the chunk if the value continues."""
        if self._escaped:
            at += 1
            self._escaped = False
        while True:
            delimiters = _MARK_IN_TEXT if self._in_text else _MARK
            found = delimiters.search(chunk, at)
            if found is None:
                return len(chunk)
            at = found.end()
            mark = found[0]
            if mark == b"\\":
                self._escaped = at == len(chunk)  # the escaped byte is in the next chunk
                at += 1
            elif mark == b'"':
                self._in_text = not self._in_text
            else:
                self._depth += 1 if mark in b"{[" else -1
                if not self._depth:
                    return at

    def end(self) -> None:
        if self._buffer:
            raise ValueError("the stream ended within a JSON value")


def _next_value(chunk: bytes, at: int) -> int:
    """The offset of the next value, or the length of the chunk."""
    between = _BETWEEN.match(chunk, at)
    at = between.end() if between else at
    if at < len(chunk) and chunk[at] not in b"{[":
        raise ValueError(f"no JSON value begins with {chunk[at : at + _SHOWN_BYTES]!r}")
    return at
