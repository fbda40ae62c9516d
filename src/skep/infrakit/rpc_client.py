"""The JSON-RPC client for one plugin, over a unix socket or TCP (infrakit-compat.md 2).

Plugins share no lock, so a hanging plugin blocks only its own callers.
"""

import asyncio
import itertools
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TypeVar

from skep.infrakit import rpc_messages
from skep.infrakit.codec import RpcError, decode_answer, encode_request
from skep.infrakit.plugin_connections import Address, Connections
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.json import RawJson
from skep.ports import Fence, no_fence
from skep.specs.go_json import GoDecodeError
from skep.system.http_client import KIB, MIB

T = TypeVar("T")

LIST_BYTES_MAX = 64 * MIB
"""Maximum size of a response that is a list. It is enough for 50,000 machines with 1 KiB of tags each."""
ANSWER_BYTES_MAX = 4 * MIB
"""Maximum size of all other responses. The largest holds an init script, which clouds limit to some kilobytes."""

# These limit the number of JSON values, on which the time to decode depends. 50,000 machines with 17 tags each fit.
LIST_COMMAS_MAX = 1_000_000
ANSWER_COMMAS_MAX = 200_000

LISTS = frozenset({"Instance.DescribeInstances", "Group.DescribeGroup", "Group.InspectGroups"})

# Concurrent calls per plugin. Actions can take half an hour, so reads have a separate limit and still work on a busy
# plugin. InfraKit v0.1.0 has no limit (G12).
ACTS_MAX = 128
READS_MAX = 64

ON_LOOP_BYTES_MAX = 256 * KIB
"""Longer responses are decoded in a thread, so that the caller can still answer its own clients."""

TEXT_MAX = 200
"""Bytes of an invalid response that an error quotes."""


@dataclass(frozen=True, slots=True)
class MethodTimeout:
    """A method's timeout. `act`: the method is a slow action, which may still succeed after the timeout."""

    seconds: float
    act: bool = False


READ = MethodTimeout(60)
"""A listing or a check, which may page through a cloud API or wait for a busy engine."""
MACHINE = MethodTimeout(30 * 60, act=True)
"""Enough to download a box, boot a machine or drain a node. InfraKit's single short timeout broke these calls."""
HANDSHAKE = MethodTimeout(15)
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
    "Flavor.Healthy": MethodTimeout(20),
    "Flavor.Drain": MACHINE,
    # Calls plugins in turn: flavor, instance, and the listing for the plan.
    "Group.CommitGroup": MethodTimeout(5 * 60, act=True),
    # InfraKit's plugin waits for a tick of the running update.
    "Group.FreeGroup": READ,
    "Group.DescribeGroup": READ,
    "Group.InspectGroups": READ,
    # InfraKit's plugin drains and destroys the machines one by one before it responds.
    "Group.DestroyGroup": MethodTimeout(4 * 60 * 60, act=True),
    "Group.DestroyInstances": MethodTimeout(4 * 60 * 60, act=True),
    "Group.Size": READ,
    "Group.SetSize": MethodTimeout(5 * 60, act=True),
}
"""The timeout of each method, and the concurrency limit that applies to it."""


class RpcClient:
    """Calls one plugin, with a timeout for each method and a limit on concurrent calls.

    `locate` returns the plugin's current address, or raises. It runs before each call, to find a restarted plugin.
    Connections to the old socket close after their last call.

    `fence` runs before each action, and raises if this server may no longer act as the leader.
    """

    def __init__(
        self,
        name: str,
        locate: Callable[[], Address],
        deadlines: Mapping[str, MethodTimeout] = DEADLINES,
        fence: Fence = no_fence,
    ) -> None:
        self.name = name
        self._locate = locate
        self._deadlines = deadlines
        self._fence = fence
        self._connections: Connections | None = None
        self._ids = itertools.count(1)
        self._act_slots = asyncio.Semaphore(ACTS_MAX)
        self._read_slots = asyncio.Semaphore(READS_MAX)

    @property
    def address(self) -> Address:
        """The plugin's current address."""
        return self._locate()

    async def close(self) -> None:
        connections = self._connections
        self._connections = None
        if connections is not None:
            await connections.close()

    async def call(self, method: str, params: RawJson) -> RawJson:
        """Calls a method. Raises RpcError for the plugin's errors, and UnavailableError without a valid response."""
        deadline = self._deadlines[method]
        body = encode_request(method, params, next(self._ids))
        slots = self._act_slots if deadline.act else self._read_slots
        async with slots:
            if deadline.act:
                self._fence()
            answer = await self._post(method, body, deadline.seconds)
            return await without_blocking(answer, lambda: decoded(self.name, method, answer))

    async def _post(self, method: str, body: bytes, seconds: float) -> bytes:
        """Posts a call, and returns the response's body, whatever its content type.

        With JSON, the status is ignored (infrakit-compat.md 2.1).
        """
        address = self._locate()
        try:
            async with asyncio.timeout(seconds):
                bytes_max = LIST_BYTES_MAX if method in LISTS else ANSWER_BYTES_MAX
                connections = await self._connections_to(address)
                status, answer = await connections.post(body, bytes_max)
            _check(status, answer, LIST_COMMAS_MAX if method in LISTS else ANSWER_COMMAS_MAX)
        except TimeoutError as error:
            raise self._unavailable(method, address, f"no response within {seconds:g} s") from error
        except OSError as error:
            raise self._unavailable(method, address, error.strerror or str(error) or type(error).__name__) from error
        except ValueError as error:
            raise self._unavailable(method, address, f"incomplete or invalid response ({error})") from error
        return answer

    def _unavailable(self, method: str, address: Address, reason: str) -> UnavailableError:
        return UnavailableError(f"could not call {method} of plugin {self.name} at {address.shown}: {reason}")

    async def _connections_to(self, address: Address) -> Connections:
        while self._connections is not None and self._connections.address != address:
            await self.close()
        self._connections = self._connections or Connections(address)
        return self._connections


async def without_blocking(answer: bytes, decode: Callable[[], T]) -> T:
    """Runs `decode`, in a thread if the answer is long."""
    return await asyncio.to_thread(decode) if len(answer) > ON_LOOP_BYTES_MAX else decode()


def _check(status: int, body: bytes, commas_max: int) -> None:
    """Raises ValueError for a response with too many values, or with an error status and no JSON object."""
    if body.count(b",") > commas_max:
        raise ValueError(f"its answer has more than {commas_max} values")
    if status != 200 and not body.lstrip().startswith(b"{"):
        raise ValueError(f"status {status}: {body[:TEXT_MAX].decode(errors='replace').strip()}")


def decoded(name: str, method: str, body: bytes) -> RawJson:
    """Decodes a response's result, or raises RpcError or UnavailableError.

    An invalid body is not quoted: an Init script in it may hold secrets.
    """
    try:
        return decode_answer(body)
    except ValueError as error:
        raise UnavailableError(
            f"plugin {name} answered {method} with {len(body)} bytes that are not JSON-RPC"
        ) from error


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
    traits: frozenset[str] = frozenset()


class Peer:
    """A plugin with a cached handshake, which is repeated after an unanswered call or a restart.

    Concurrent callers share a failed handshake, but the failure is not cached (G20). `kind` is the sub-type (`worker`
    in `flavor-swarm/worker`), or empty.
    """

    def __init__(self, client: RpcClient, kind: str = "") -> None:
        self.client = client
        self.kind = kind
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

    async def traits(self) -> frozenset[str]:
        """The traits that the plugin claims in its handshake."""
        return (await self._handshake()).traits

    def _check(self, interfaces: Interfaces, wanted: str) -> None:
        """Raises NotFoundError unless the plugin has the interface and the sub-type.

        The version is ignored: later InfraKit versions renumber interfaces but stay compatible.
        """
        if wanted not in interfaces:
            raise NotFoundError(f"Plugin does not support interface {{{wanted} 0.1.0}}")
        kinds = interfaces[wanted]
        if kinds is not None and (self.kind or UNNAMED) not in kinds:
            there = ", ".join(sorted(f"{self.client.name}/{kind}" for kind in kinds)) or "none"
            raise NotFoundError(f"Plugin not found: {self.name}; available: {there}")

    async def _handshake(self) -> Greeting:
        """Returns the cached greeting if it is from the current socket, and otherwise asks for a new one."""
        mark = self.client.address.mark
        greeting = self._greeting
        if greeting is not None and greeting.mark == mark:
            return greeting
        before = self._failure
        async with self._asking:
            greeting = self._greeting
            if greeting is not None and greeting.mark == mark:
                return greeting
            # A handshake failed while this caller waited for the lock.
            if self._failure is not None and self._failure is not before:
                raise self._failure
            self._greeting = await self._ask_or_remember(mark)
            return self._greeting

    async def _ask_or_remember(self, mark: tuple[int, ...]) -> Greeting:
        try:
            return await self._ask(mark)
        except Exception as error:
            self._failure = error
            raise

    async def _ask(self, mark: tuple[int, ...]) -> Greeting:
        """Tries the oldest handshake first. Only the latest InfraKit lacks both `Implements` methods."""
        for method in ("Plugin.Implements", "Handshake.Implements"):
            named = await self._answer(method, mark)
            if named is not None:
                objects = await self._answer("Handshake.Hello", mark) if self.kind else None
                return named if objects is None else Greeting(objects.interfaces, mark, named.traits)
        return await self._answer("Handshake.Hello", mark) or Greeting({}, mark)

    async def _answer(self, method: str, mark: tuple[int, ...]) -> Greeting | None:
        """Calls one handshake method. Returns None if the plugin lacks it."""
        try:
            answer = await self.client.call(method, rpc_messages.NOTHING)
        except RpcError:
            return None
        try:
            if method.endswith("Hello"):
                return Greeting(_objects(answer), mark)
            return Greeting(_apis(answer), mark, rpc_messages.read_traits(answer))
        except GoDecodeError as error:
            raise UnavailableError(f"plugin {self.client.name} answered {method} with an invalid result") from error


def _apis(answer: RawJson) -> Interfaces:
    return {interface.name: None for interface in rpc_messages.read_implements(answer)}


def _objects(answer: RawJson) -> Interfaces:
    return {interface.name: frozenset(kinds) for interface, kinds in rpc_messages.read_hello(answer).items()}
