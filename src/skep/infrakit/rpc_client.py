"""The JSON-RPC client for one plugin, over a unix socket or TCP (infrakit-compat.md 2).

Plugins share no lock, so a hanging plugin blocks only its own callers.
"""

import asyncio
import errno
import itertools
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass

import aiohttp
from aiohttp.client_proto import ResponseHandler

from skep.http_client import MIB, read_within, system_tls_context
from skep.infrakit import rpc_messages
from skep.infrakit.codec import RpcError, decode_answer, encode_request
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.json import RawJson
from skep.specs.go_json import GoDecodeError

CONNECT_S = 5.0
"""Allows for one or two lost packets. Without a timeout, InfraKit's client hung forever on a dead host."""

CONNECT_RETRY_S = 0.005
"""Retry interval while a plugin's listen backlog is full. Python servers default to a backlog of 5, and InfraKit's
client loses the calls beyond it (infrakit-compat.md 2.1)."""

IDLE_S = 4.0
"""Keep-alive time. Shorter than the server's (uvicorn: 5 s), so that no call uses a closing connection."""

LIST_BYTES_MAX = 64 * MIB
"""Enough for 50,000 machines with 1 KiB of tags each."""
ANSWER_BYTES_MAX = 4 * MIB
"""For all other responses. The largest holds an init script, which clouds limit to some kilobytes."""
LISTS = frozenset({"Instance.DescribeInstances", "Group.DescribeGroup", "Group.InspectGroups"})

ACTS_MAX, READS_MAX = 128, 64
"""Concurrent calls per plugin. Actions can take half an hour, so reads have a separate limit and still work on a busy
plugin. InfraKit v0.1.0 has no limit (G12)."""

TEXT_MAX = 200
"""Bytes of an invalid response that an error quotes."""


@dataclass(frozen=True, slots=True)
class Deadline:
    """A method's timeout. `act`: the method is a slow action, which may still succeed after the timeout."""

    seconds: float
    act: bool = False


READ = Deadline(60)
"""A listing or a check, which may page through a cloud API or wait for a busy engine."""
MACHINE = Deadline(30 * 60, act=True)
"""Enough to download a box, boot a machine or drain a node. InfraKit's single short timeout broke these calls."""
HANDSHAKE = Deadline(15)
"""A handshake needs no I/O in the plugin."""

DEADLINES = {
    "Plugin.Implements": HANDSHAKE,
    "Handshake.Implements": HANDSHAKE,
    "Handshake.Hello": HANDSHAKE,
    "Instance.Validate": READ,
    "Instance.DescribeInstances": READ,
    "Instance.Provision": MACHINE,
    "Instance.Destroy": MACHINE,
    "Flavor.Validate": READ,
    # Creates nothing, and makes at most three engine calls.
    "Flavor.Prepare": READ,
    # Called per machine. A hanging call delays the health of all others.
    "Flavor.Healthy": Deadline(20),
    "Flavor.Drain": MACHINE,
    # Calls plugins in turn: flavor, instance, and the listing for the plan.
    "Group.CommitGroup": Deadline(5 * 60, act=True),
    # InfraKit's plugin waits for a tick of the running update.
    "Group.FreeGroup": READ,
    "Group.DescribeGroup": READ,
    "Group.InspectGroups": READ,
    # InfraKit's plugin drains and destroys the machines one by one before it responds.
    "Group.DestroyGroup": Deadline(4 * 60 * 60, act=True),
}
"""The timeout of each method, and the concurrency limit that applies to it."""


@dataclass(frozen=True, slots=True)
class Address:
    """A plugin's address. `mark` changes when the socket is recreated, which means a new process."""

    shown: str
    socket: str = ""
    url: str = "http://a/"
    mark: tuple[int, ...] = ()


class RpcClient:
    """Calls one plugin. `locate` returns its current address, or raises.

    It runs before each call, to find a restarted plugin. Connections to the old socket close after their last call.
    """

    def __init__(self, name: str, locate: Callable[[], Address], deadlines: Mapping[str, Deadline] = DEADLINES) -> None:
        self.name, self._locate, self._deadlines = name, locate, deadlines
        self._line: _Line | None = None
        self._ids = itertools.count(1)
        self._slots = {True: asyncio.Semaphore(ACTS_MAX), False: asyncio.Semaphore(READS_MAX)}

    @property
    def address(self) -> Address:
        """The plugin's current address."""
        return self._locate()

    async def close(self) -> None:
        line, self._line = self._line, None
        if line is not None:
            await line.session.close()

    async def call(self, method: str, params: RawJson) -> RawJson:
        """Calls a method. Raises RpcError for the plugin's errors, and UnavailableError without a valid response."""
        deadline = self._deadlines[method]
        body = encode_request(method, params, next(self._ids))
        async with self._slots[deadline.act]:
            return decoded(self.name, method, await self._posted(method, body, deadline.seconds))

    async def _posted(self, method: str, body: bytes, seconds: float) -> bytes:
        address = self._locate()
        try:
            async with asyncio.timeout(seconds), self._post(address, body) as response:
                return await _read(response, LIST_BYTES_MAX if method in LISTS else ANSWER_BYTES_MAX)
        except TimeoutError as error:
            raise self._unavailable(method, address, f"no response within {seconds:g} s") from error
        except (aiohttp.ClientConnectorError, OSError) as error:
            raise self._unavailable(method, address, _reason(error)) from error
        except (aiohttp.ClientError, ValueError) as error:
            raise self._unavailable(method, address, f"incomplete or invalid response ({_reason(error)})") from error

    def _unavailable(self, method: str, address: Address, reason: str) -> UnavailableError:
        return UnavailableError(f"could not call {method} of plugin {self.name} at {address.shown}: {reason}")

    @asynccontextmanager
    async def _post(self, address: Address, body: bytes) -> AsyncIterator[aiohttp.ClientResponse]:
        before, line = self._line, self._line_to(address)
        line.users += 1
        try:
            if before is not None and before is not line and not before.users:
                await before.session.close()
            async with line.session.post(address.url, data=body, allow_redirects=False) as response:
                yield response
        finally:
            line.users -= 1
            if line is not self._line and not line.users:
                await line.session.close()

    def _line_to(self, address: Address) -> "_Line":
        if self._line is None or self._line.address != address:
            self._line = _Line(address, _session(address))
        return self._line


class _Line:
    """The connections to one socket."""

    def __init__(self, address: Address, session: aiohttp.ClientSession) -> None:
        self.address, self.session, self.users = address, session, 0


class _RetryingConnector(aiohttp.UnixConnector):
    """Retries while the backlog is full. asyncio mistakes that case for a connection, and loses the call."""

    async def _create_connection(
        self, req: aiohttp.ClientRequest, traces: object, timeout: aiohttp.ClientTimeout
    ) -> ResponseHandler:
        connected = await _connected(self.path)
        _, protocol = await self._loop.create_unix_connection(self._factory, sock=connected)
        return protocol


async def _connected(path: str) -> socket.socket:
    """Connects to a unix socket. Raises OSError."""
    loop = asyncio.get_running_loop()
    end_s = loop.time() + CONNECT_S
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        while True:
            try:
                connection.connect(path)
                return connection
            except BlockingIOError as error:
                if loop.time() >= end_s:
                    raise OSError(errno.EAGAIN, f"the connection was not accepted within {CONNECT_S:g} s") from error
            await asyncio.sleep(CONNECT_RETRY_S)
    except BaseException:
        connection.close()
        raise


def _trust(url: str) -> ssl.SSLContext | bool:
    return system_tls_context() if url.startswith("https:") else True


def _session(address: Address) -> aiohttp.ClientSession:
    """The pool has no limit, because RpcClient already limits concurrent calls."""
    connector = (
        _RetryingConnector(address.socket, limit=0, keepalive_timeout=IDLE_S)
        if address.socket
        else aiohttp.TCPConnector(limit=0, keepalive_timeout=IDLE_S, ssl=_trust(address.url))
    )
    return aiohttp.ClientSession(
        connector=connector,
        headers={"Content-Type": "application/json", "Accept-Encoding": "identity"},
        timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_S),
        cookie_jar=aiohttp.DummyCookieJar(),
        skip_auto_headers=("Accept", "User-Agent"),
    )


async def _read(response: aiohttp.ClientResponse, bytes_max: int) -> bytes:
    """The body, whatever its status and content type (infrakit-compat.md 2.1).

    Raises ValueError if it is too long, or is an HTTP error without JSON.
    """
    body = bytes(await read_within(response, bytes_max))
    if response.status != 200 and not body.lstrip().startswith(b"{"):
        raise ValueError(f"status {response.status}: {_shown(body)}")
    return body


def decoded(name: str, method: str, body: bytes) -> RawJson:
    """The result. Raises RpcError or UnavailableError. An invalid body is not quoted: Init may hold secrets."""
    try:
        return decode_answer(body)
    except ValueError as error:
        raise UnavailableError(
            f"plugin {name} answered {method} with {len(body)} bytes that are not JSON-RPC"
        ) from error


def _shown(body: bytes) -> str:
    return body[:TEXT_MAX].decode(errors="replace").strip()


def _reason(error: Exception) -> str:
    cause = error.os_error if isinstance(error, aiohttp.ClientConnectorError) else error
    return (isinstance(cause, OSError) and cause.strerror) or str(cause) or type(cause).__name__


# --- Handshakes of all InfraKit versions (infrakit-compat.md 2.3, 2.6)

UNNAMED = "."
"""The name of the object without a sub-type, in later InfraKit versions."""

Interfaces = Mapping[str, frozenset[str] | None]
"""A plugin's interfaces and their sub-types; None if the sub-types are unknown."""


@dataclass(frozen=True, slots=True)
class Greeting:
    """The result of a handshake. `mark` identifies the socket."""

    interfaces: Interfaces
    mark: tuple[int, ...]


class Peer:
    """A plugin with a cached handshake, which is repeated after an unanswered call or a restart.

    Concurrent callers share a failed handshake, but the failure is not cached (G20). `kind` is the sub-type (`worker`
    in `flavor-swarm/worker`), or empty.
    """

    def __init__(self, client: RpcClient, kind: str = "") -> None:
        self.client, self.kind = client, kind
        self._greeting: Greeting | None = None
        self._failure: Exception | None = None
        self._asking = asyncio.Lock()

    @property
    def name(self) -> str:
        """The name as written in a spec."""
        return f"{self.client.name}/{self.kind}" if self.kind else self.client.name

    async def call(self, interface: str, method: str, params: RawJson) -> RawJson:
        """Like RpcClient.call. Also raises NotFoundError if the plugin lacks the interface or sub-type."""
        greeting = await self._handshake()
        try:
            self._check(greeting.interfaces, interface)
            return await self.client.call(f"{interface}.{method}", params)
        except (NotFoundError, UnavailableError):
            if self._greeting is greeting:
                self._greeting = None
            raise

    def _check(self, interfaces: Interfaces, wanted: str) -> None:
        """Ignores the version: later InfraKit versions renumber interfaces but stay compatible."""
        if wanted not in interfaces:
            raise NotFoundError(f"Plugin does not support interface {{{wanted} 0.1.0}}")
        kinds = interfaces[wanted]
        if kinds is not None and (self.kind or UNNAMED) not in kinds:
            there = ", ".join(sorted(f"{self.client.name}/{kind}" for kind in kinds)) or "none"
            raise NotFoundError(f"Plugin not found: {self.name}; available: {there}")

    async def _handshake(self) -> Greeting:
        mark = self.client.address.mark
        greeting = self._greeting
        if greeting is not None and greeting.mark == mark:
            return greeting
        before = self._failure
        async with self._asking:
            greeting = self._greeting
            if greeting is not None and greeting.mark == mark:
                return greeting
            if self._failure is not None and self._failure is not before:
                raise self._failure
            self._greeting = await self._ask_or_remember(mark)
            return self._greeting

    async def _ask_or_remember(self, mark: tuple[int, ...]) -> Greeting:
        try:
            return Greeting(await self._ask(), mark)
        except Exception as error:
            self._failure = error
            raise

    async def _ask(self) -> Interfaces:
        """Tries the oldest handshake first. Only the latest InfraKit lacks both `Implements` methods."""
        for method in ("Plugin.Implements", "Handshake.Implements"):
            named = await self._answer(method)
            if named is not None:
                objects = await self._answer("Handshake.Hello") if self.kind else None
                return named if objects is None else objects
        return await self._answer("Handshake.Hello") or {}

    async def _answer(self, method: str) -> Interfaces | None:
        """None if the plugin lacks the method."""
        try:
            answer = await self.client.call(method, rpc_messages.NOTHING)
        except RpcError:
            return None
        try:
            return _objects(answer) if method.endswith("Hello") else _apis(answer)
        except GoDecodeError as error:
            raise UnavailableError(f"plugin {self.client.name} answered {method} with an invalid result") from error


def _apis(answer: RawJson) -> Interfaces:
    return {one.name: None for one in rpc_messages.read_implements(answer)}


def _objects(answer: RawJson) -> Interfaces:
    return {one.name: frozenset(kinds) for one, kinds in rpc_messages.read_hello(answer).items()}
