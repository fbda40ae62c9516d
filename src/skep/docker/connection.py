"""HTTP connection, API version, limits."""

import asyncio
import json
import os
import re
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import TypeVar, get_origin
from urllib.parse import urlencode

import aiohttp
import msgspec
from msgspec import Struct

from skep.docker.errors import Meaning, UnreachableError, answer_kind, engine_error, redact
from skep.docker.registry_auth import Credentials, credentials
from skep.docker.routes import TLS_PORT, Access, Route, check_endpoint, open_route
from skep.http_client import KIB, MIB, TooLongError, read_start, read_within
from skep.model.errors import NotFoundError, RejectedError, SkepError, UnavailableError, shortened
from skep.model.json import JsonObject

# --- Which version of the Engine API is spoken with an engine.

API_MIN = (1, 41)
"""Docker Engine 20.10, the oldest that is tested."""
API_TESTED = (1, 45)
"""Docker Engine 26.1, the newest that is tested; newer ones are asked to speak this."""


class VersionAnswer(Struct, rename="pascal"):
    """GET /version. `min_api_version` is the oldest that the engine still speaks (1.40 or 1.44 in newer ones)."""

    api_version: str = ""
    version: str = ""
    min_api_version: str = msgspec.field(name="MinAPIVersion", default="")

    @property
    def classic(self) -> bool:
        """Whether a classic Swarm manager says so (`swarm/1.2.9`)."""
        return self.version.startswith("swarm/")


def api_version(text: str) -> tuple[int, int]:
    """`1.41` as numbers; ValueError where it is none."""
    major, _, minor = text.partition(".")
    return int(major), int(minor)


def chosen_version(answer: VersionAnswer, endpoint: str) -> str:
    """The API version to speak: the lower of the engine's and the newest tested; RejectedError where there is none.

    A classic Swarm manager tells of an old one, whatever its engines speak: its own is taken.
    """
    theirs = api_version(answer.api_version)
    if theirs < API_MIN and not answer.classic:
        raise RejectedError(
            f"the engine at {endpoint} speaks API {answer.api_version}, and skep needs at least "
            f"{_text(API_MIN)}: upgrade it to Docker Engine 20.10 or newer"
        )
    if answer.min_api_version and api_version(answer.min_api_version) > API_TESTED:
        raise RejectedError(
            f"the engine at {endpoint} refuses API versions below {answer.min_api_version}, and this skep speaks "
            f"{_text(API_TESTED)} at most: upgrade skep"
        )
    return _text(min(theirs, API_TESTED))


def _text(version: tuple[int, int]) -> str:
    return "{}.{}".format(*version)


# --- Waits for an engine that end when it neither sends nor takes anything for a while, however long the whole lasts.


class SilenceError(TimeoutError):
    """Nothing came and nothing was taken for the time that is allowed."""


class Patience:
    """For one exchange with an engine. Bytes in either direction begin the time anew; it stands still while the bytes
    to be sent are awaited from somebody else, or somebody else is busy with those that came."""

    def __init__(self, silence_s: float | None) -> None:
        """None waits for ever."""
        self._silence_s = silence_s
        self._waiting: asyncio.Timeout | None = None
        self._starved = False
        """We have nothing to send yet."""

    @asynccontextmanager
    async def waiting(self) -> AsyncIterator[None]:
        """Wait for the engine inside; SilenceError when it is silent for too long."""
        try:
            async with asyncio.timeout(None) as self._waiting:
                self._begin_anew()
                yield
        except TimeoutError as error:
            if self._waiting is None or not self._waiting.expired():
                raise
            raise SilenceError(f"nothing was heard of it for {self._silence_s:g} s") from error
        finally:
            self._waiting = None

    async def received(self, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """What the engine sends."""
        while True:
            async with self.waiting():
                chunk = await anext(chunks, None)
            if chunk is None:
                return
            yield chunk

    async def sent(self, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """What the engine is sent: the next is asked for when it has taken the one before."""
        while True:
            self._starved = True
            self._begin_anew()
            try:
                chunk = await anext(chunks, None)
            finally:
                self._starved = False
                self._begin_anew()
            if chunk is None:
                return
            yield chunk

    def _begin_anew(self) -> None:
        if self._waiting is None or self._waiting.expired():
            return
        is_endless = self._silence_s is None or self._starved
        self._waiting.reschedule(None if is_endless else asyncio.get_running_loop().time() + (self._silence_s or 0))


# --- Requests to one Docker Engine: connection pool, API version, deadlines and limits.

READ_TIMEOUT_S = 30.0
"""An engine that lost its Swarm's quorum takes up to 20 s to say so."""
ACT_TIMEOUT_S = 60.0
"""Creating or starting a container on an engine that is saturated (5.5 a second on 2 cores)."""
SILENCE_S = 600.0
"""Between two signs of life on a stream: an engine writes an image to its disk before it begins to send it."""

LIST_BYTES_MAX = 128 * MIB
"""Of a list: 10,000 containers or tasks with 12 KiB each."""
OBJECT_BYTES_MAX = 32 * MIB
"""Of one object: a network tells who is on it, and a Swarm has one with thousands."""
ACT_BYTES_MAX = MIB
"""Of an act: an ID and warnings."""
ERROR_BYTES_MAX = 64 * KIB
"""How much of a refusal is read."""

T = TypeVar("T")
Query = Sequence[tuple[str, str]]
NO_QUERY: Query = ()
NO_ACCESS = Access()


class Lane(StrEnum):
    """Calls wait in lanes of their own, so that slow ones never keep others from being asked."""

    READ = "read"
    ACT = "act"
    WAIT = "wait"
    """Waits for a container and not for the engine: a stop with its grace."""


@dataclass(frozen=True, slots=True)
class Request:
    """One request. `what` is an infinitive for errors ("start container x"); `data` is JSON text, or a tar.

    `registry_auth` is the value of X-Registry-Auth, a secret. `meaning` says what a refusal is. An answer of more than
    `bytes_max` is none.
    """

    what: str
    method: str
    path: str
    query: Query = NO_QUERY
    data: bytes | AsyncIterator[bytes] | None = None
    registry_auth: str = field(default="", repr=False)
    meaning: Meaning = answer_kind
    bytes_max: int = ACT_BYTES_MAX

    @property
    def target(self) -> str:
        return f"{self.path}?{urlencode(self.query)}" if self.query else self.path

    @property
    def headers(self) -> Mapping[str, str]:
        is_tar = self.data is not None and not isinstance(self.data, bytes)
        content = {"Content-Type": "application/x-tar" if is_tar else "application/json"}
        return content | ({"X-Registry-Auth": self.registry_auth} if self.registry_auth else {})


class _RefusedError(Exception):
    """An answer with a status that is no success, and the engine's own words."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status, self.message = status, message


class _Refusal(msgspec.Struct):
    message: str


class Wire:
    """One engine's connection. Everything it raises is a SkepError worded with what was tried and on what.

    `classic`: a classic Swarm manager answered.
    """

    def __init__(
        self, endpoint: str, parallel: int = 0, read_timeout_s: float = READ_TIMEOUT_S, access: Access = NO_ACCESS
    ) -> None:
        """`parallel` calls at once in each lane; 0 is two for each core, where an engine's throughput ends.

        InvalidError for an endpoint that is not spoken.
        """
        check_endpoint(endpoint)
        self._read_timeout_s = read_timeout_s
        count = parallel or 2 * (os.cpu_count() or 1)
        self.endpoint, self._access = endpoint, access
        sizes = {Lane.READ: count, Lane.ACT: count, Lane.WAIT: 16 * count}
        self._slots = {lane: asyncio.Semaphore(size) for lane, size in sizes.items()}
        self._session: aiohttp.ClientSession | None = None
        self._route: Route | None = None
        self._version = ""
        self.classic = False
        self._negotiating = asyncio.Lock()
        self._failure: Exception | None = None

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
        if self._route is not None:
            await self._route.close()
        self._session = self._route = None

    async def version(self) -> str:
        """The API version that is spoken, negotiated at the first call and after the engine was gone.

        Whoever waits while another asks shares its failure, so that a silent engine is waited for once.
        """
        before = self._failure
        async with self._negotiating:
            if not self._version:
                if self._failure is not None and self._failure is not before:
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
                "it speaks TLS there: write https:// or give its TLS files (ca.pem, cert.pem, key.pem), "
                f"or name its plain port if it has one; {TLS_PORT} is the one for TLS"
            ) from error
        except (msgspec.MsgspecError, RecursionError):
            answer = VersionAnswer()
        if not answer.api_version:
            raise UnavailableError(f"could not {what} on {self.endpoint}: what answers there is no Docker Engine")
        self.classic = answer.classic
        return chosen_version(answer, self.endpoint)

    async def is_classic(self) -> bool:
        """Whether a classic Swarm manager answers (semantics.md 5.4); it is asked where nobody was yet."""
        async with self._translated(Request("ask for the API version", "GET", "version")):
            await self.version()
        return self.classic

    def _opened(self) -> tuple[aiohttp.ClientSession, Route]:
        """Made at the first use: pools belong to the loop that runs, and files may be mended until it works."""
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
        """This host's, for the registry of an image."""
        return await credentials(self._access.docker_config, image)

    async def read(
        self, what: str, path: str, type_: type[T], query: Query = NO_QUERY, *, registry_auth: str = ""
    ) -> T:
        """GET, parsed as `type_`."""
        bytes_max = LIST_BYTES_MAX if get_origin(type_) is list else OBJECT_BYTES_MAX
        request = Request(what, "GET", path, query, registry_auth=registry_auth, bytes_max=bytes_max)
        return self._parsed(what, await self._call(request, self._read_timeout_s, Lane.READ), type_)

    async def raw(self, what: str, path: str, query: Query = NO_QUERY, bytes_max: int = ACT_BYTES_MAX) -> bytes:
        """GET, as it comes."""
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
        meaning: Meaning = answer_kind,
    ) -> bytes:
        """A request that changes something; the body of the answer, empty where there is none."""
        data = None if body is None else msgspec.json.encode(body)
        request = Request(what, method, path, query, data, registry_auth, meaning)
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
        meaning: Meaning = answer_kind,
    ) -> T:
        """POST of `body`, the answer parsed as `type_`."""
        answer = await self.act(
            what, "POST", path, query, body=body, timeout_s=timeout_s, registry_auth=registry_auth, meaning=meaning
        )
        return self._parsed(what, answer, type_)

    async def remove(self, what: str, path: str, query: Query = NO_QUERY, *, meaning: Meaning = answer_kind) -> None:
        """DELETE where not there is success."""
        try:
            await self.act(what, "DELETE", path, query, meaning=meaning)
        except NotFoundError:
            return

    @asynccontextmanager
    async def stream(
        self, request: Request, silence_s: float | None = SILENCE_S
    ) -> AsyncIterator[AsyncIterator[bytes]]:
        """The answer's chunks as they come, outside the limit of calls, for as long as the engine sends or takes
        something; None for `silence_s` never ends by itself."""
        patience = Patience(silence_s)
        data = request.data
        sent = data if data is None or isinstance(data, bytes) else patience.sent(data)
        async with self._translated(request), AsyncExitStack() as stack:
            await self.version()
            async with patience.waiting():
                response = await stack.enter_async_context(self._response(replace(request, data=sent)))
            yield patience.received(response.content.iter_any())

    async def _call(self, request: Request, timeout_s: float, lane: Lane) -> bytes | bytearray:
        async with self._slots[lane], self._translated(request):
            await self.version()
            async with asyncio.timeout(timeout_s), self._response(request) as response:
                return await read_within(response, request.bytes_max)

    @asynccontextmanager
    async def _response(self, request: Request) -> AsyncIterator[aiohttp.ClientResponse]:
        """The answer to a request that was taken; _RefusedError for any other. A redirection is not followed: it would
        lead to somebody else, with the credentials."""
        session, route = self._opened()
        version = f"/v{self._version}" if self._version else ""
        async with session.request(
            request.method,
            f"{route.url}{version}/{request.target}",
            data=request.data,
            headers=request.headers,
            allow_redirects=False,
        ) as response:
            if response.status in _REDIRECTIONS:
                raise _RefusedError(response.status, "a redirection, which no Docker Engine answers with")
            if response.status >= 400:
                raise _RefusedError(response.status, _message(await read_start(response, ERROR_BYTES_MAX)))
            yield response

    def _parsed(self, what: str, data: bytes | bytearray, type_: type[T]) -> T:
        try:
            return msgspec.json.decode(data, type=type_)
        except (msgspec.MsgspecError, RecursionError) as error:
            raise UnavailableError(
                f"could not {what} on {self.endpoint}: its answer makes no sense: {error}"
            ) from error

    @asynccontextmanager
    async def _translated(self, request: Request) -> AsyncIterator[None]:
        """Foreign errors become ours, with their cause."""
        what = request.what
        try:
            yield
        except SkepError:
            raise
        except _RefusedError as error:
            raise engine_error(error.status, error.message, what, self.endpoint, request.meaning) from error
        except SilenceError as error:
            raise self._silent(what, error, str(error)) from error
        except TimeoutError as error:
            raise self._silent(what, error, "no answer in time") from error
        except (aiohttp.ClientConnectionError, TooLongError) as error:
            raise self._silent(what, error, str(error)) from error
        except (aiohttp.ClientError, OSError, ValueError, RecursionError) as error:
            raise self._silent(what, error, f"{type(error).__name__}: {error}") from error

    def _silent(self, what: str, error: Exception, reason: str) -> UnavailableError:
        """The engine may come back as another version."""
        fresh, self._version = not self._version, ""
        route_fault = self._route.fault(error, fresh=fresh) if self._route else ""
        known = str(error) if isinstance(error, UnreachableError) else route_fault
        return UnavailableError(redact(f"could not {what} on {self.endpoint}: {shortened(known or reason)}"))


_REDIRECTIONS = frozenset({301, 302, 303, 307, 308})


def _message(body: bytes) -> str:
    """Engines put theirs into an object, which has no end where it was too long; what stands before them answers in
    text."""
    try:
        return msgspec.json.decode(body, type=_Refusal).message
    except (msgspec.MsgspecError, RecursionError):
        return body.decode(errors="replace").removeprefix('{"message":"')


def filters_query(filters: Mapping[str, Sequence[str]] | None) -> list[tuple[str, str]]:
    """The query that the engine's lists take filters in; none for no filters."""
    return [("filters", json.dumps({name: list(values) for name, values in filters.items()}))] if filters else []


# --- JSON values out of a stream of bytes, wherever its packets end.
#
# An Engine ends each value with a newline, a record separator before it, or both; a classic Swarm manager writes
# nothing between two events.

VALUE_BYTES_MAX = 4 * 1024 * 1024
"""One value of a stream; an event carries all labels of its subject."""

_BETWEEN = re.compile(rb"[\s\x1e]*")
_MARK = re.compile(rb'["{}\[\]]')
_MARK_IN_TEXT = re.compile(rb'["\\]')
_SHOWN_BYTES = 80


async def json_values(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Each object or array as it was written; nothing is decoded.

    ValueError for anything else between them, for a value over VALUE_BYTES_MAX, and for a stream that ends within one.
    """
    values = _Values()
    async for chunk in chunks:
        for value in values.completed_by(chunk):
            yield value
    values.end()


class _Values:
    """The value that is being read, and where in it the last chunk ended: each byte is looked at once.

    Bytes of UTF-8 characters beyond ASCII are never marks, so that a chunk may end within one.
    """

    def __init__(self) -> None:
        self._begun = bytearray()
        self._depth = 0
        self._in_text = self._escaped = False

    def completed_by(self, chunk: bytes) -> Iterator[bytes]:
        at = 0
        while at < len(chunk):
            if not self._depth:
                at = _next_value(chunk, at)
            end = self._end_of_value(chunk, at)
            self._begun += chunk[at:end]
            if len(self._begun) > VALUE_BYTES_MAX:
                raise ValueError(f"a JSON value of more than {VALUE_BYTES_MAX} bytes")
            if self._begun and not self._depth:
                yield bytes(self._begun)
                self._begun.clear()
            at = end

    def _end_of_value(self, chunk: bytes, at: int) -> int:
        """Where the value ends, or the chunk."""
        if self._escaped:
            at, self._escaped = at + 1, False
        while found := (_MARK_IN_TEXT if self._in_text else _MARK).search(chunk, at):
            at, mark = found.end(), found[0]
            if mark == b"\\":
                self._escaped = at == len(chunk)
                at += 1
            elif mark == b'"':
                self._in_text = not self._in_text
            else:
                self._depth += 1 if mark in b"{[" else -1
                if not self._depth:
                    return at
        return len(chunk)

    def end(self) -> None:
        if self._begun:
            raise ValueError("the stream ended within a JSON value")


def _next_value(chunk: bytes, at: int) -> int:
    """Where the next value begins, or the chunk ends."""
    between = _BETWEEN.match(chunk, at)
    at = between.end() if between else at
    if at < len(chunk) and chunk[at] not in b"{[":
        raise ValueError(f"no JSON value begins with {chunk[at : at + _SHOWN_BYTES]!r}")
    return at
