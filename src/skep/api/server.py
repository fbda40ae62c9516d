"""HTTP server on sockets, limits, timeouts."""

import asyncio
import fcntl
import os
import pwd
import socket
import stat
import struct
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Any

import uvicorn
from fastapi.exceptions import HTTPException
from starlette.types import ASGIApp, Message, Receive, Scope, Send
from uvicorn.protocols.http.httptools_impl import STATUS_LINE, HttpToolsProtocol

from skep.api.errors import Problem, problem_answer, problem_json
from skep.model.errors import RefusedError, UnavailableError

# --- Sockets that listen: a unix socket that is ours alone, and TCP.

PATH_BYTES_MAX = 107
"""sockaddr_un of Linux, without its closing NUL."""

BACKLOG = 4096
"""Measured: a thousand clients that connect at once are all answered."""

_PEER = struct.Struct("3i")  # struct ucred: pid, uid, gid


def peer_of(connection: socket.socket) -> tuple[int, int]:
    """PID and user ID of the process at the other end, as the kernel tells them."""
    pid, uid, _ = _PEER.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _PEER.size))
    return pid, uid


def listen_unix(path: Path, flag: str = "--socket") -> socket.socket:
    """A listening socket at `path`, mode 0600. A socket that nobody listens on any more is replaced.

    RefusedError: somebody listens there, something else lies there, or the path is too long; `flag` sets another.
    """
    if len(os.fsencode(path)) > PATH_BYTES_MAX:
        raise RefusedError(f"the socket path {path} is longer than {PATH_BYTES_MAX} bytes: set {flag}")
    try:
        with _one_at_a_time(path.parent):
            _clear(path, flag)
            return _bind(path)
    except OSError as error:
        raise UnavailableError(f"can't listen on {path}: {error}") from error


@contextmanager
def _one_at_a_time(folder: Path) -> Iterator[None]:
    """Of two that find the same dead socket, the second would remove the first one's living one. The folder itself is
    locked, so that no file is left among the sockets; where it can't be (NFS, not readable), it is left to luck."""
    with ExitStack() as stack:
        with suppress(OSError):
            descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            stack.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield


def _clear(path: Path, flag: str) -> None:
    try:
        mode = path.lstat().st_mode
    except FileNotFoundError:
        return
    if not stat.S_ISSOCK(mode):
        raise RefusedError(f"{path} exists and is not a socket: move it away, or set {flag}")
    holder = _holder(path)
    if holder:
        raise RefusedError(f"{holder} is already listening on {path}: stop it, or set {flag}")
    path.unlink()


def _holder(path: Path) -> str:
    """Who listens there; empty for a socket left behind by one that is gone."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
        try:
            probe.connect(str(path))
        except ConnectionRefusedError:
            return ""
        except BlockingIOError:  # its backlog is full: it lives, and the kernel tells no PID
            return "another process"
        return f"process {peer_of(probe)[0]}"


def _bind(path: Path) -> socket.socket:
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    before = os.umask(0o177)
    try:
        listener.bind(str(path))
        listener.listen(BACKLOG)
    except BaseException:
        listener.close()
        raise
    finally:
        os.umask(before)
    listener.setblocking(False)
    return listener


def listen_tcp(host: str, port: int, flag: str) -> socket.socket:
    """A listening socket at an address; the empty host is all of this host's. UnavailableError where it is taken."""
    both = not host and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if both or ":" in host else socket.AF_INET
    listener = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        # Its connections inherit it: without, an answer in two parts waits 40 ms for the client's kernel.
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if both:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        listener.bind((host, port))
        listener.listen(BACKLOG)
    except OSError as error:
        listener.close()
        raise UnavailableError(f"can't listen on {shown_address(host, port)} ({flag}): {error}") from error
    listener.setblocking(False)
    return listener


def shown_address(host: str, port: int) -> str:
    """`10.0.0.1:2476`, `[::1]:2476`; an IPv4 address that came through a socket for both is shown as one."""
    plain = host.removeprefix("::ffff:") if "." in host else host
    return f"[{plain}]:{port}" if ":" in plain else f"{plain}:{port}"


# --- uvicorn's protocol with bounds: for the time that a request may take to come, its headers, and slow readers.


@dataclass(frozen=True, slots=True)
class Patience:
    """`request_s`: from the connection, or the first byte of a request, to its last: 4 MiB at 140 kB a second.

    `stuck_s`: a reader that takes nothing for so long is let go; events can be taken up again.
    `idle_s`: a connection is kept for the next request; whole seconds, as those of `grace_s`.
    `grace_s`: how long requests under way may take once the server stops. Those that only wait end at once.
    """

    request_s: float = 30.0
    stuck_s: float = 60.0
    idle_s: int = 5
    grace_s: int = 1


class PatientConfig(uvicorn.Config):
    """uvicorn's settings, and how patient it is."""

    patience = Patience()


HEAD_BYTES_MAX = 64 * 1024
"""Headers of one request. httptools itself has no limit. Chunk sizes and trailers count as well."""

FRAMING = 8
"""Sizes of chunks may take an eighth of what they frame: more is no way to send a body."""


class PatientProtocol(HttpToolsProtocol):
    """What it refuses, it refuses with a Problem: at once where no request can be told, else by the scope's state,
    where `refused` has status and Problem for `serving` to answer with."""

    config: PatientConfig

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._deadline: asyncio.TimerHandle | None = None
        self._stuck: asyncio.TimerHandle | None = None
        self._body_bytes = self._earlier_bytes = self._other_bytes = 0
        self._in_body = False

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._start_clock()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._stop_clock()
        self.resume_writing()

    def data_received(self, data: bytes) -> None:
        if self.cycle is None or self.cycle.response_complete:
            self._start_clock(again=False)
        body_bytes = self._body_bytes
        super().data_received(data)
        self._other_bytes += len(data) - (self._body_bytes - body_bytes)
        if self._other_bytes > HEAD_BYTES_MAX + len(data) + (self._body_bytes - self._earlier_bytes) // FRAMING:
            self._refuse(431, Problem("the headers are larger than 64 KiB", "TooLarge"))

    def on_message_begin(self) -> None:
        super().on_message_begin()
        self._other_bytes, self._earlier_bytes = 0, self._body_bytes
        self._start_clock()

    def on_headers_complete(self) -> None:
        if not self.url.startswith(b"/"):  # absolute-form, authority-form: for proxies, and this is none
            self.scope["state"]["refused"] = (403, Problem("proxy requests are not supported", "Forbidden"))
            self.url = b"/"
        head_bytes = len(self.url) + sum(len(name) + len(value) for name, value in self.headers)
        if head_bytes > HEAD_BYTES_MAX:
            self.scope["state"]["refused"] = (431, Problem("the headers are larger than 64 KiB", "TooLarge"))
        self._in_body = True
        super().on_headers_complete()

    def on_body(self, body: bytes) -> None:
        self._body_bytes += len(body)
        super().on_body(body)

    def on_message_complete(self) -> None:
        super().on_message_complete()
        self._in_body = False
        self._stop_clock()

    def send_400_response(self, msg: str) -> None:
        self._refuse(400, Problem("the request is not valid HTTP/1.1", "Invalid"))

    def pause_writing(self) -> None:
        super().pause_writing()
        self._stuck = self._stuck or self.loop.call_later(self.config.patience.stuck_s, self.transport.abort)

    def resume_writing(self) -> None:
        super().resume_writing()
        if self._stuck is not None:
            self._stuck.cancel()
            self._stuck = None

    def _start_clock(self, *, again: bool = True) -> None:
        if again:
            self._stop_clock()
        if self._deadline is None:
            self._deadline = self.loop.call_later(self.config.patience.request_s, self._too_late)

    def _stop_clock(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None

    def _too_late(self) -> None:
        self._deadline = None
        self._refuse(408, Problem(f"the request timed out after {self.config.patience.request_s:g} s", "TooSlow"))

    def _refuse(self, status: int, problem: Problem) -> None:
        """Answer where that can be understood, and close."""
        if self.transport.is_closing():
            return
        if not self._answered():
            body = problem_json(problem)
            head = b"content-type: application/json\r\nconnection: close\r\ncontent-length: %d\r\n\r\n" % len(body)
            self.transport.write(STATUS_LINE[status] + head + body)
        self.transport.close()

    def _answered(self) -> bool:
        """Whether this request has an answer, or an earlier one is being answered."""
        if self.cycle is None:
            return False
        if self.cycle.response_complete:
            return self._in_body
        return self.cycle.response_started or bool(self.pipeline)


# --- Runs an ASGI application on a socket until told to stop.

SEND_BYTES = 2 * 1024 * 1024
"""What a unix socket may hold of an answer; the kernel doubles it for its own books. A list of ten thousand workloads
is 3 MB: with the kernel's 208 KiB it went in thirty pieces, and a turn of the controller came between each two."""

SO_SNDBUFFORCE = 32
"""asm-generic/socket.h: as SO_SNDBUF, but beyond net.core.wmem_max, for root."""


class PeerProtocol(PatientProtocol):
    """Puts who is at the other end of the socket into the scope's state: `peer` is `uid 0 (root)`."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        connection = transport.get_extra_info("socket")
        _widen(connection)
        _, uid = peer_of(connection)
        self.app_state = {**self.app_state, "peer": user(uid), "may_change": True}


def _widen(connection: socket.socket) -> None:
    """As far as the kernel lets us."""
    try:
        connection.setsockopt(socket.SOL_SOCKET, SO_SNDBUFFORCE, SEND_BYTES)
    except OSError:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BYTES)


@lru_cache(maxsize=256)
def user(uid: int) -> str:
    """`uid 0 (root)`, or `uid 4711` where the host has no name for it."""
    try:
        return f"uid {uid} ({pwd.getpwuid(uid).pw_name})"
    except KeyError:
        return f"uid {uid}"


class ApiServer:
    """One socket, one application; several live side by side in a process, and signals stay their owner's."""

    def __init__(self, socket_path: Path, app: ASGIApp, patience: Patience | None = None) -> None:
        self._path = socket_path
        self._app = app
        self._patience = patience or Patience()

    async def serve(self, stop: asyncio.Event) -> None:
        """Answer until `stop`, then finish what is under way and remove the socket.

        The application finds `stop` in its scope's state. Raises as `listen_unix`.
        """
        with listen_unix(self._path) as listener, removed_at_exit(self._path):
            await serve_on(listener, self._app, PeerProtocol, self._patience, stop)


Admit = Callable[[socket.socket, Callable[[], PatientProtocol]], Coroutine[Any, Any, None]]
"""Accepts connections of a listening socket until cancelled, and gives each a protocol."""


async def serve_on(
    listener: socket.socket,
    app: ASGIApp,
    protocol: type[PatientProtocol],
    patience: Patience,
    stop: asyncio.Event,
    admit: Admit | None = None,
) -> None:
    """Answer on a listening socket until `stop`; the application finds `stop`, or one of its connection's own, and
    `peer` in its scope's state.

    admit: who accepts the connections; all are taken as they come where nobody is named.
    """
    config = _config(app, protocol, patience, stop)
    server = _Server(config, stop)

    def make() -> PatientProtocol:
        return protocol(config=config, server_state=server.server_state, app_state={})

    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(server.serve(sockets=[] if admit else [listener]))
            admitting = tasks.create_task(admit(listener, make)) if admit else None
            await stop.wait()
            server.should_exit = True
            if admitting:
                admitting.cancel()
    finally:
        server.close_listeners()


def _config(app: ASGIApp, protocol: type[PatientProtocol], patience: Patience, stop: asyncio.Event) -> uvicorn.Config:
    async def answer(scope: Scope, receive: Receive, send: Send) -> None:
        scope["state"].setdefault("stop", stop)
        refused: tuple[int, Problem] | None = scope["state"].get("refused")
        asked = app if refused is None else problem_answer(*refused)
        await asked(scope, receive, send)

    config = PatientConfig(
        answer,
        http=protocol,
        ws="none",
        lifespan="off",
        interface="asgi3",
        backlog=BACKLOG,
        log_config=None,
        access_log=False,
        server_header=False,
        date_header=False,
        timeout_keep_alive=patience.idle_s,
        timeout_graceful_shutdown=patience.grace_s,
    )
    config.patience = patience
    return config


class _Server(uvicorn.Server):
    def __init__(self, config: uvicorn.Config, stop: asyncio.Event) -> None:
        super().__init__(config)
        self._stop = stop

    async def main_loop(self) -> None:
        """Wait to be stopped. uvicorn's own looks ten times a second, most of what an idle skep would burn."""
        await self.on_tick(0)
        await self._stop.wait()

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Leave the signals to the owner: with two servers in a process the last would keep them."""
        yield

    def close_listeners(self) -> None:
        """Also when it was cancelled, which skips the orderly end."""
        for listener in getattr(self, "servers", ()):
            listener.close()


@contextmanager
def removed_at_exit(path: Path) -> Iterator[None]:
    """Unlinks the socket, unless another one has taken its place."""
    ours = _mark(path)
    try:
        yield
    finally:
        if _mark(path) == ours:
            path.unlink()


def _mark(path: Path) -> tuple[int, ...] | None:
    """Differs for each socket that was ever made there: a new one often gets the inode of the old one, which was
    closed already while requests were finished. None where there is nothing."""
    try:
        status = path.lstat()
    except FileNotFoundError:
        return None
    return status.st_dev, status.st_ino, status.st_mtime_ns


# --- How much a request may bring, and all of them together.

BODY_BYTES_MAX = 4 * 1024 * 1024
"""A spec is a few KiB; a folder of a thousand of them still fits."""

HELD_BYTES_MAX = 16 * 1024 * 1024
"""Bodies of all requests under way: a body costs several times its length while it is read."""


class BodyLimit:
    """Ends the reading of a larger body with a 413 that FastAPI passes on (Starlette's own limit speaks plain text),
    and with a 503 where others hold too much already. A length that is told beforehand is believed."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._held = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        taken, told = 0, _told_length(scope)

        async def receive_some() -> Message:
            nonlocal taken
            if told > BODY_BYTES_MAX:
                raise HTTPException(413)
            message = await receive()
            size = len(message.get("body", b""))
            taken += size
            self._held += size
            if taken > BODY_BYTES_MAX:
                raise HTTPException(413)
            if self._held > HELD_BYTES_MAX:
                raise HTTPException(503)
            return message

        try:
            await self._app(scope, receive_some, send)
        finally:
            self._held -= taken


def _told_length(scope: Scope) -> int:
    """Content-Length; 0 where there is none. The parser has refused what is no number."""
    return next((int(value) for name, value in scope.get("headers", ()) if name == b"content-length"), 0)
