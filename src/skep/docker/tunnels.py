"""Tunnels."""

import asyncio
import contextlib
import shlex
import socket
import tempfile
from asyncio.subprocess import Process
from collections.abc import Callable, Coroutine, Sequence
from os import SEEK_END
from typing import IO, TYPE_CHECKING, Any, Protocol

import aiohttp

from skep.docker.aiodocker_import import aiodocker
from skep.docker.errors import UnreachableError
from skep.http_client import BoundedResponse
from skep.model.errors import Fault, InvalidError
from skep.specs.endpoints import SshTarget

if TYPE_CHECKING:
    from aiodocker.stream import Stream
    from aiohttp.client_proto import ResponseHandler
    from aiohttp.client_reqrep import ClientRequest
    from aiohttp.tracing import Trace

    from skep.docker.routes import Route


# --- Engines behind a pipe: something else carries the bytes to `docker system dial-stdio` on the other side.
#
# aiohttp gets one end of a socket pair, the carrier the other. A connection is handed over only when the engine has
# answered on it, so that what the carrier says when it fails is told, and in time.

GREETING_TIMEOUT_S = 9
"""From the start of the carrier to the first answer of the engine: connecting, logging in, starting docker's client.
Below the patience of a probe (10 s), so that it is the carrier that says what is wrong."""
KEEPALIVE_S = 60.0
"""How long an idle connection is kept: a new one costs a process on the other side."""

_GREETING = b"HEAD /_ping HTTP/1.1\r\nHost: docker\r\n\r\n"
_HEAD_BYTES_MAX = 64 * 1024


class Carrier(Protocol):
    """Moves bytes between a socket and an engine until either side hangs up."""

    def terminate(self) -> None:
        """Make it end, without waiting for that."""

    async def end(self) -> None:
        """Make it end; returns when it has."""

    async def last_words(self) -> str:
        """Its reason for failing, in one line, once it has ended; it is made to."""


class PipedConnector(aiohttp.BaseConnector):
    """A pool of connections to one engine behind a pipe. `name`: of the carrier, in errors."""

    name = "the pipe"

    def __init__(self, handshakes_max: int) -> None:
        """`handshakes_max`: connections that may be opened at once."""
        super().__init__(limit=0, keepalive_timeout=KEEPALIVE_S)
        self._handshakes = asyncio.Semaphore(handshakes_max)

    async def carry(self, theirs: socket.socket) -> Carrier:
        """Begin to carry what is said on this socket, which is closed when this returns. UnreachableError."""
        raise NotImplementedError

    async def end_carriers(self) -> None:
        """Nothing is left on either side; connections that are open break."""
        raise NotImplementedError

    def unlike_http(self, printed: str) -> str:
        """What is wrong where something else than an engine answered with this text."""
        return f"{self.name} answered {printed!r} in place of an engine"

    async def _create_connection(
        self, req: "ClientRequest", traces: "list[Trace]", timeout: aiohttp.ClientTimeout
    ) -> "ResponseHandler":
        async with self._handshakes:
            ours = await self._dial()
        _, protocol = await self._loop.create_connection(self._factory, sock=ours)
        return protocol

    async def _dial(self) -> socket.socket:
        """A socket on which the engine has answered. UnreachableError with the carrier's own words."""
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        try:
            with theirs:
                carrier = await self.carry(theirs)
            await self._greet(ours, carrier)
        except BaseException:
            ours.close()
            raise
        return ours

    async def _greet(self, ours: socket.socket, carrier: Carrier) -> None:
        try:
            async with asyncio.timeout(GREETING_TIMEOUT_S):
                head = await self._answer(ours)
        except OSError as error:  # and its TimeoutError
            words = await carrier.last_words()
            late = " in time" if isinstance(error, TimeoutError) else ""
            raise UnreachableError(f"{self.name} gave no engine{late}: {words or 'it said nothing'}") from error
        except BaseException:
            carrier.terminate()
            raise
        if not head.startswith(b"HTTP/1."):
            await carrier.end()
            raise UnreachableError(self.unlike_http(head[:200].decode(errors="replace").strip()))

    async def _answer(self, ours: socket.socket) -> bytes:
        """The head of the answer to the greeting; ConnectionError where the other side hung up before its end."""
        await self._loop.sock_sendall(ours, _GREETING)
        head = b""
        while b"\r\n\r\n" not in head and len(head) < _HEAD_BYTES_MAX:
            if not (part := await self._loop.sock_recv(ours, 4096)):
                if head:
                    break
                raise ConnectionError("hung up")
            head += part
        return head


# --- Engines behind another engine: each connection is an exec of `docker system dial-stdio` in a container that runs
# an engine of its own. It needs no folder, port or key but those of the outer engine.

SCHEME = "exec://"
"""`exec://CONTAINER/OUTER`, where OUTER is the endpoint of the engine that has the container."""

COMMAND = ("docker", "system", "dial-stdio")
HANDSHAKES_MAX = 8
"""An exec is a process that the outer engine starts; more at once only make each slower."""
ENDING_S = 5.0
"""For an exec to end when its input has."""
STDERR_BYTES = 2000
"""The tail of what docker's client said: the reason comes last."""
CHUNK = 64 * 1024

_SILENT = "the engine that has its container does not answer"


def parts_of(endpoint: str) -> tuple[str, str]:
    """The container, and the endpoint of its engine. InvalidError where one of them is missing."""
    container, _, outer = endpoint.removeprefix(SCHEME).partition("/")
    if not container or not outer:
        raise InvalidError([Fault(f"engine {endpoint!r}: want {SCHEME}CONTAINER/ENDPOINT")])
    return container, outer


class _ExecTunnel:
    """One exec, and the tasks that move its bytes."""

    def __init__(self, stream: "Stream", theirs: socket.socket) -> None:
        self._stream, self._socket, self._said = stream, theirs, b""
        self.over = asyncio.create_task(self._carry())

    async def _carry(self) -> None:
        """Until either side hangs up. Whatever breaks it breaks the connection, whose user hears of it."""
        ways = [asyncio.create_task(self._inwards()), asyncio.create_task(self._outwards())]
        try:
            await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for way in ways:
                way.cancel()
            await asyncio.gather(*ways, return_exceptions=True)
            self._socket.close()
            with contextlib.suppress(aiohttp.ClientError, OSError, RuntimeError):
                await self._stream.close()

    async def _inwards(self) -> None:
        loop = asyncio.get_running_loop()
        while data := await loop.sock_recv(self._socket, CHUNK):
            await self._stream.write_in(data)

    async def _outwards(self) -> None:
        loop = asyncio.get_running_loop()
        while (message := await self._stream.read_out()) is not None:
            if message.stream == 2:
                self._said = (self._said + message.data)[-STDERR_BYTES:]
            else:
                await loop.sock_sendall(self._socket, message.data)

    async def last_words(self) -> str:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1):  # its end comes a moment after its last byte
                await asyncio.shield(self.over)
        await self.end()
        return "; ".join(line.strip() for line in self._said.decode(errors="replace").splitlines() if line.strip())

    async def end(self) -> None:
        self.terminate()
        await asyncio.wait([self.over], timeout=ENDING_S)

    def terminate(self) -> None:
        self.over.cancel()


class ExecConnector(PipedConnector):
    """A pool of connections to the engine in one container."""

    name = "docker's client in the container"

    def __init__(self, container: str, outer: "Callable[[], Route]") -> None:
        """`outer`: opens the way to the engine that has the container, once it is needed."""
        super().__init__(HANDSHAKES_MAX)
        self._container, self._open = container, outer
        self._outer: tuple[Route, aiodocker.Docker] | None = None
        self._tunnels: set[_ExecTunnel] = set()

    async def end_carriers(self) -> None:
        await asyncio.gather(*(tunnel.end() for tunnel in tuple(self._tunnels)))
        if self._outer is not None:
            route, docker = self._outer
            self._outer = None
            await docker.close()
            await docker.session.close()
            await route.close()

    async def carry(self, theirs: socket.socket) -> _ExecTunnel:
        """The socket is copied: the exec has no process on this side that would hold it."""
        stream = await self._told(self._begun())
        copy = theirs.dup()
        copy.setblocking(False)
        tunnel = _ExecTunnel(stream, copy)
        self._tunnels.add(tunnel)
        tunnel.over.add_done_callback(lambda _: self._tunnels.discard(tunnel))
        return tunnel

    async def _begun(self) -> "Stream":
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

    async def _told(self, begun: "Coroutine[Any, Any, Stream]") -> "Stream":
        """UnreachableError with the outer engine's reason."""
        try:
            async with asyncio.timeout(GREETING_TIMEOUT_S):
                return await begun
        except aiodocker.DockerError as error:
            if error.status == 900:  # aiodocker's own number for "no connection"
                raise UnreachableError(f"{_SILENT}: {error.__context__ or error.message}") from error
            raise UnreachableError(f"its container can't be entered: {error.message}") from error
        except TimeoutError as error:
            raise UnreachableError(f"{_SILENT} in time") from error
        except UnreachableError:
            raise
        except (aiohttp.ClientError, OSError) as error:
            raise UnreachableError(f"{_SILENT}: {error}") from error


# --- Engines behind ssh: each connection is an ssh process that runs `docker system dial-stdio` on the other side.
#
# The process has one end of a socket pair as its input and output (docker_piped.py).

CONNECT_TIMEOUT_S = 6
"""For ssh to connect: below the patience of a probe (10 s), so that it is ssh that says what is wrong."""
ALIVE_INTERVAL_S = 10
"""A link that fell silent is noticed after three of them; a stream of events may be idle for ever."""


def ssh_arguments(target: SshTarget) -> list[str]:
    """What ssh is called with: it never asks, and docker's client on the other side joins its pipes to the engine.

    It may share a connection that is there already and never starts one to be shared, which would outlive it.
    """
    options = {
        "BatchMode": "yes",
        "ControlMaster": "no",
        "ConnectTimeout": CONNECT_TIMEOUT_S,
        "ServerAliveInterval": ALIVE_INTERVAL_S,
        "ServerAliveCountMax": 3,
    }
    named = [part for name, value in options.items() for part in ("-o", f"{name}={value}")]
    login = [*(("-l", target.user) if target.user else ()), *(("-p", str(target.port)) if target.port else ())]
    engine = f"--host {shlex.quote(f'unix://{target.path}')} " if target.path else ""
    return [*named, "-T", *login, "--", target.host, f"docker {engine}system dial-stdio"]


class _SshTunnel:
    """One ssh process, and the file that it says its reasons in.

    A file and no pipe: a child of ssh that lives on (a proxy command) holds a pipe open, and whoever waits for its end.
    """

    def __init__(self, process: Process, stderr: IO[bytes]) -> None:
        self._process, self._said = process, ""
        self.over = asyncio.create_task(self._wait(stderr))

    async def _wait(self, stderr: IO[bytes]) -> None:
        with stderr:
            await self._process.wait()
            stderr.seek(max(0, stderr.seek(0, SEEK_END) - STDERR_BYTES))
            self._said = stderr.read().decode(errors="replace").replace("\r", "")

    async def last_words(self) -> str:
        """What it said, once it has ended; it is made to."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1):  # its end comes a moment after the socket's
                await asyncio.shield(self.over)
        await self.end()
        return "; ".join(line.strip() for line in self._said.splitlines() if line.strip())

    async def end(self) -> None:
        self.terminate()
        try:
            async with asyncio.timeout(ENDING_S):
                await asyncio.shield(self.over)
        except TimeoutError:
            self._process.kill()
            await self.over

    def terminate(self) -> None:
        if self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                self._process.terminate()


class SshConnector(PipedConnector):
    """A pool of connections to one engine behind ssh."""

    name = "ssh"

    def __init__(self, target: SshTarget, command: Sequence[str] = ("ssh",)) -> None:
        """`command` is OpenSSH's client, with options of its own where there are any."""
        super().__init__(HANDSHAKES_MAX)
        self._command = (*command, *ssh_arguments(target))
        self._tunnels: set[_SshTunnel] = set()

    async def end_carriers(self) -> None:
        await asyncio.gather(*(tunnel.end() for tunnel in tuple(self._tunnels)))

    def unlike_http(self, printed: str) -> str:
        return f"the shell over there printed {printed!r} before docker could answer: keep it silent for commands"

    async def carry(self, theirs: socket.socket) -> _SshTunnel:
        """In a session of its own: a Ctrl-C in our terminal is for us to handle."""
        stderr = tempfile.TemporaryFile()  # noqa: SIM115 - it lives as long as the tunnel
        try:
            process = await asyncio.create_subprocess_exec(
                *self._command,
                stdin=theirs.fileno(),
                stdout=theirs.fileno(),
                stderr=stderr.fileno(),
                start_new_session=True,
            )
        except BaseException as error:
            stderr.close()
            if isinstance(error, OSError):
                words = f"can't run {self._command[0]}: {error.strerror}: install OpenSSH's client"
                raise UnreachableError(words) from error
            raise
        tunnel = _SshTunnel(process, stderr)
        self._tunnels.add(tunnel)
        tunnel.over.add_done_callback(lambda _: self._tunnels.discard(tunnel))
        return tunnel
