"""Reaches engines through ssh or `docker exec`, by running `docker system dial-stdio` on the other side.

aiohttp gets one end of a socket pair, and the tunnel gets the other. A connection is handed over only after the engine
has answered a ping, so that a failing tunnel reports its own error in time.

That answer also marks the end of a login shell's output. An `echo` would not do: a forced command in authorized_keys
drops it.
"""

import asyncio
import contextlib
import os
import re
import select
import shlex
import socket
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, Protocol

import aiohttp
from aiohttp.client_proto import ResponseHandler
from aiohttp.client_reqrep import ClientRequest
from aiohttp.tracing import Trace

from skep.docker.decode import UnreachableError
from skep.model.errors import Fault, InvalidError
from skep.specs.endpoints import needs_sudo, ssh_target
from skep.system.http_client import MIB, read_within
from skep.system.ssh.connections import SSH_FAILED, Session, Ssh, SshError, as_root


@contextlib.contextmanager
def _fallback_home() -> Iterator[None]:
    """Temporarily sets HOME to `/` if the user has no home directory, as container engines do."""
    lacks_home = os.path.expanduser("~") == "~"  # noqa: PTH111 - Path.expanduser would raise
    if lacks_home:
        os.environ["HOME"] = "/"
    try:
        yield
    finally:
        if lacks_home:
            del os.environ["HOME"]


with _fallback_home():  # the import fails without a home directory
    import aiodocker
    from aiodocker.stream import Stream

GREETING_TIMEOUT_S = 9
"""Time to start the Docker CLI and get the first response.

It is shorter than the probe timeout (10 s), so that users see the tunnel's error.
"""
KEEPALIVE_S = 60.0
"""How long an idle connection is kept: a new one costs a process on the other side."""
HANDSHAKES_MAX = 8
"""Connections that are opened at once. Each starts a process; more would only slow them all down."""
STOP_TIMEOUT_S = 5.0
"""How long a tunnel may take to stop."""
STDERR_BYTES = 2000
"""Only the end of stderr is kept, because the reason comes last."""

_GREETING = b"HEAD /_ping HTTP/1.1\r\nHost: docker\r\n\r\n"
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] \d{3}")
_HEAD_END = b"\r\n\r\n"
_HEAD_BYTES_MAX = 64 * 1024
_PRINTED_BYTES = 200
"""The end of stdout that an error quotes. A locked account gives its reason there."""


class Tunnel(ABC):
    """Moves bytes between a socket and an engine until either side disconnects."""

    task: asyncio.Task[None]

    @abstractmethod
    def terminate(self) -> None:
        """Stops the tunnel without waiting."""

    @abstractmethod
    def _error_text(self) -> str:
        """The end of the tunnel's stderr."""

    async def end(self) -> None:
        """Stops the tunnel and waits for it."""
        self.terminate()
        await asyncio.wait([self.task], timeout=STOP_TIMEOUT_S)

    @abstractmethod
    async def check_exit(self) -> None:
        """Call after the end of the output. Raises UnreachableError if the tunnel broke."""

    async def error_output(self) -> str:
        """Stops the tunnel and returns its stderr as one line."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1):  # it exits shortly after its socket closes
                await asyncio.shield(self.task)
        await self.end()
        return "; ".join(line.strip() for line in self._error_text().splitlines() if line.strip())


class TunnelConnector(aiohttp.BaseConnector):
    """A pool of tunnelled connections to one engine. `name` names the tunnel in errors."""

    name = "the pipe"

    def __init__(self) -> None:
        super().__init__(limit=0, keepalive_timeout=KEEPALIVE_S)
        self._handshakes = asyncio.Semaphore(HANDSHAKES_MAX)
        self._tunnels: set[Tunnel] = set()

    async def dial(self) -> tuple[socket.socket, Tunnel]:
        """A socket on which the engine has answered. Raises UnreachableError with the tunnel's stderr."""
        raise NotImplementedError

    async def end_tunnels(self) -> None:
        """Stops all tunnels. Open connections break."""
        await asyncio.gather(*(tunnel.end() for tunnel in tuple(self._tunnels)))

    async def _create_connection(
        self, req: ClientRequest, traces: list[Trace], timeout: aiohttp.ClientTimeout
    ) -> ResponseHandler:
        async with self._handshakes:
            ours, _ = await self.dial()
        _, protocol = await self._loop.create_connection(self._factory, sock=ours)
        return protocol

    async def _register_and_greet(self, ours: socket.socket, tunnel: Tunnel) -> tuple[socket.socket, Tunnel]:
        self._tunnels.add(tunnel)
        tunnel.task.add_done_callback(lambda _: self._tunnels.discard(tunnel))
        await self._greet(ours, tunnel)
        return ours, tunnel

    async def _greet(self, ours: socket.socket, tunnel: Tunnel) -> None:
        """Ping the engine through a new tunnel. Without a response, ends the tunnel and raises UnreachableError."""
        printed = bytearray()
        try:
            async with asyncio.timeout(GREETING_TIMEOUT_S):
                await self._ping(ours, printed)
        except OSError as error:  # and its TimeoutError
            stderr = await tunnel.error_output()
            stdout = printed[-_PRINTED_BYTES:].decode(errors="replace").strip()
            why = "; ".join(filter(None, (stdout and f"it printed {stdout!r}", stderr))) or "no output"
            late = " in time" if isinstance(error, TimeoutError) else ""
            raise UnreachableError(f"{self.name} did not reach the engine{late}: {why}") from error
        except BaseException:
            tunnel.terminate()
            raise

    async def _ping(self, ours: socket.socket, printed: bytearray) -> None:
        """Ping the engine, and read up to the end of its response. Raises ConnectionError if the tunnel ends first.

        `printed` gets the end of the output, which may begin with the lines of a login shell.
        """
        await self._loop.sock_sendall(ours, _GREETING)
        while not _ends_with_response(printed):
            if not (part := await self._loop.sock_recv(ours, _HEAD_BYTES_MAX)):
                raise ConnectionError("hung up")
            printed += part
            del printed[:-_HEAD_BYTES_MAX]
            await asyncio.sleep(0)  # sock_recv does not yield while data keeps arriving


def _ends_with_response(output: bytearray) -> bool:
    """Whether the output ends with the whole head of an HTTP response."""
    last_block = output.removesuffix(_HEAD_END).rpartition(_HEAD_END)[2]
    return output.endswith(_HEAD_END) and bool(_STATUS_LINE.search(last_block))


# --- docker exec: reaches an engine inside a container, and needs only access to the outer engine

SCHEME = "exec://"
"""`exec://CONTAINER/OUTER`, where OUTER is the endpoint of the engine that has the container."""

COMMAND = ("docker", "system", "dial-stdio")
CHUNK = 64 * 1024

_OUTER_UNREACHABLE = "the container's host engine is unreachable"


def split_exec_endpoint(endpoint: str) -> tuple[str, str]:
    """The container and the outer endpoint. Raises InvalidError if either is missing."""
    container, _, outer = endpoint.removeprefix(SCHEME).partition("/")
    if not container or not outer:
        raise InvalidError([Fault(f"engine {endpoint!r}: expected {SCHEME}CONTAINER/ENDPOINT")])
    return container, outer


class _ExecTunnel(Tunnel):
    """One exec, and the tasks that move its bytes."""

    def __init__(self, stream: Stream, theirs: socket.socket) -> None:
        self._stream = stream
        self._socket = theirs
        self._is_complete = False
        self._stderr = b""
        self.task = asyncio.create_task(self._relay())

    async def _relay(self) -> None:
        """Runs until either side disconnects. Errors reach the caller as a broken connection."""
        relays = [asyncio.create_task(self._relay_to_engine()), asyncio.create_task(self._relay_from_engine())]
        try:
            await asyncio.wait(relays, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for relay in relays:
                relay.cancel()
            await asyncio.gather(*relays, return_exceptions=True)
            self._socket.close()
            with contextlib.suppress(aiohttp.ClientError, OSError, RuntimeError):
                await self._stream.close()

    async def _relay_to_engine(self) -> None:
        loop = asyncio.get_running_loop()
        while data := await loop.sock_recv(self._socket, CHUNK):
            with contextlib.suppress(OSError, AssertionError):  # the exec has ended, but its output may be unread
                await self._stream.write_in(data)
        if not _has_hung_up(self._socket) and self._forward_eof():
            await loop.create_future()  # the output continues

    def _forward_eof(self) -> bool:
        """Half-close the exec, and return whether its transport supports that. aiodocker has no method for it."""
        response = self._stream._resp
        transport = response.connection.transport if response and response.connection else None
        if transport is not None and not transport.is_closing():
            if not transport.can_write_eof():
                return False
            transport.write_eof()
        return True

    async def _relay_from_engine(self) -> None:
        loop = asyncio.get_running_loop()
        while (message := await self._stream.read_out()) is not None:
            if message.stream == 2:  # stderr
                self._stderr = (self._stderr + message.data)[-STDERR_BYTES:]
            else:
                await loop.sock_sendall(self._socket, message.data)
        self._is_complete = True

    async def check_exit(self) -> None:
        if not self._is_complete:
            raise UnreachableError("the tunnel into the machine's container broke")

    def _error_text(self) -> str:
        return self._stderr.decode(errors="replace")

    def terminate(self) -> None:
        self.task.cancel()


def _has_hung_up(connection: socket.socket) -> bool:
    """Whether the peer closed both directions, as opposed to a half-close."""
    poll = select.poll()
    poll.register(connection, select.POLLHUP)
    return bool(poll.poll(0))


class OuterRoute(Protocol):
    """The base URL and connection pool of the engine that has the container."""

    @property
    def url(self) -> str: ...

    @property
    def connector(self) -> aiohttp.BaseConnector: ...

    async def close(self) -> None: ...


class ExecConnector(TunnelConnector):
    """A pool of connections to the engine in one container."""

    name = "the Docker CLI in the container"

    def __init__(self, container: str, outer: Callable[[], OuterRoute]) -> None:
        """Set up the pool. `outer` opens the route to the container's host engine on first use."""
        super().__init__()
        self._container = container
        self._open = outer
        self._outer: tuple[OuterRoute, aiodocker.Docker] | None = None

    async def end_tunnels(self) -> None:
        await super().end_tunnels()
        if self._outer is not None:
            route, docker = self._outer
            self._outer = None
            await docker.close()
            await docker.session.close()
            await route.close()

    async def dial(self) -> tuple[socket.socket, Tunnel]:
        stream = await self._translating_errors(self._start_exec())
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        theirs.setblocking(False)
        try:
            return await self._register_and_greet(ours, _ExecTunnel(stream, theirs))
        except BaseException:
            ours.close()
            raise

    async def _start_exec(self) -> Stream:
        if self._outer is None:
            route = self._open()
            session = aiohttp.ClientSession(
                connector=route.connector, connector_owner=False, response_class=BoundedResponse
            )
            docker = aiodocker.Docker(url=route.url, connector=route.connector, session=session, api_version="auto")
            self._outer = route, docker
        container = self._outer[1].containers.container(self._container)
        started = (await container.exec(COMMAND, stdin=True)).start()
        await started._init()
        return started

    async def _translating_errors(self, starting: Coroutine[Any, Any, Stream]) -> Stream:
        """Converts a failure of the outer engine to UnreachableError."""
        try:
            async with asyncio.timeout(GREETING_TIMEOUT_S):
                return await starting
        except aiodocker.DockerError as error:
            if error.status == 900:  # aiodocker's own number for "no connection"
                raise UnreachableError(f"{_OUTER_UNREACHABLE}: {error.__context__ or error.message}") from error
            raise UnreachableError(f"cannot exec into the container: {error.message}") from error
        except TimeoutError as error:
            raise UnreachableError(f"{_OUTER_UNREACHABLE}: no response in time") from error
        except UnreachableError:
            raise
        except (aiohttp.ClientError, OSError) as error:
            raise UnreachableError(f"{_OUTER_UNREACHABLE}: {error}") from error


# --- ssh: one session for each connection, with the socket as its stdin and stdout

LOGIN_RETRY_WAIT_S = 8.0
"""How long a call waits for a host whose last login failed. It is shorter than the probe timeout (10 s), so that users
see ssh's error."""


def dial_command(endpoint: str) -> str:
    """The remote command that connects to the engine of an `ssh://` endpoint."""
    target = ssh_target(endpoint)
    engine = f"--host {shlex.quote(f'unix://{target.path}')} " if target.path else ""
    command = f"docker {engine}system dial-stdio"
    return as_root(target, command) if needs_sudo(endpoint) else command


class _SshTunnel(Tunnel):
    """A tunnel that is one ssh session."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self.task = session.ended

    def _error_text(self) -> str:
        return self._session.stderr[-STDERR_BYTES:]

    async def check_exit(self) -> None:
        await asyncio.wait([self.task], timeout=STOP_TIMEOUT_S)
        code = self._session.code or 0
        if code == SSH_FAILED or code < 0:
            raise UnreachableError(f"ssh failed: {await self.error_output() or 'the connection broke'}")

    def terminate(self) -> None:
        self._session.terminate()


class SshConnector(TunnelConnector):
    """A pool of connections to one engine behind ssh."""

    name = "ssh"

    def __init__(self, endpoint: str, shared: Ssh | None) -> None:
        """Set up the pool. Without the `shared` connections, it logs in by itself."""
        super().__init__()
        self._target = ssh_target(endpoint)
        self._command = dial_command(endpoint)
        self._ssh = shared or Ssh()
        self._owns_ssh = shared is None

    async def end_tunnels(self) -> None:
        await super().end_tunnels()
        if self._owns_ssh:
            await self._ssh.close()

    async def dial(self) -> tuple[socket.socket, Tunnel]:
        try:
            return await self._ssh.open(
                self._target,
                self._command,
                lambda ours, session: self._register_and_greet(ours, _SshTunnel(session)),
                retry_wait_s=LOGIN_RETRY_WAIT_S,
            )
        except SshError as error:
            raise UnreachableError(str(error)) from error
        except UnreachableError as error:
            if "connect: permission denied" not in str(error):
                raise
            advice = "Add the user to the group docker on that host, or end the endpoint with ?sudo"
            raise UnreachableError(f"{error}. {advice}") from error


class BoundedResponse(aiohttp.ClientResponse):
    """A size-limited response for libraries that read whole bodies."""

    async def read(self) -> bytes:
        """Reads the body, up to 1 MiB."""
        if self._body is None:
            self._body = bytes(await read_within(self, MIB))
        return await super().read()
