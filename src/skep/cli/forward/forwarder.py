"""Listens on this computer's loopback, and carries each connection to the current target."""

import asyncio
import errno
import os
import socket
import threading
import time
from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager

from skep.cli.forward.container_port import ContainerPorts, PortClosedError, place_of
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import flush, plain, say
from skep.model.errors import SkepError
from skep.model.swarm.forward import ForwardTarget
from skep.system.local_users import identifies_clients, socket_owner
from skep.system.ssh.streams import serve_connections

WAIT_S = 60.0
"""How long a new connection waits for a container that is being replaced."""

RETRY_S = 1.0

LOOPBACK = "127.0.0.1"
PROBE_S = 1.0

_NO_IPV6 = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)


class Forwarder:
    """Serves the listeners. Open connections do not depend on the server, so they outlast a change of leader.

    `users` has the IDs of those who may connect. None admits everybody, as does a system that cannot name them.
    """

    def __init__(
        self, ports: ContainerPorts, listeners: Sequence[socket.socket], users: Collection[int] | None
    ) -> None:
        self._ports = ports
        self._listeners = listeners
        self._users = users if identifies_clients(listeners[0].getsockname()) else None
        self._target: ForwardTarget | None = None
        self._last_state = ""

    async def run(self, first: ForwardTarget, later: Iterator[ForwardTarget | CommandError]) -> None:
        """Forward until cancelled, or until `later` raises. Raises a SkepError if the first target is out of reach."""
        await self._ports.check(first)
        self._target = first
        port = self._listeners[0].getsockname()[1]
        say(plain(f"Forwarding {LOOPBACK}:{port} to {place_of(first)}. Press Ctrl-C to stop."))
        if self._users is None:
            say("All users of this computer can connect.")
        flush()
        async with asyncio.TaskGroup() as tasks:
            for listener in self._listeners:
                tasks.create_task(serve_connections(listener, self._serve))
            while True:
                self._follow(await _next(later))

    def _follow(self, news: ForwardTarget | CommandError) -> None:
        if isinstance(news, ForwardTarget):
            self._target = news
            self._tell(f"new connections go to {place_of(news)}")
        else:
            self._target = None
            self._tell(f"new connections wait: {news}")

    async def _serve(self, client: socket.socket) -> None:
        try:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            uid = socket_owner(client.getpeername(), client.getsockname())
        except OSError:  # the client has left
            return
        if self._users is not None and uid not in self._users:
            who, flag = ("an unknown user", "any") if uid is None else (f"user {uid}", uid)
            self._tell(f"refused a connection of {who}. To allow it, add `--user {flag}`")
            return
        deadline_s = time.monotonic() + WAIT_S
        while time.monotonic() < deadline_s:
            try:
                if self._target:
                    await self._ports.carry(self._target, client)
                    return
            except PortClosedError as error:
                self._tell(f"new connections wait: {error}")
            except SkepError as error:
                CommandError(str(error)).show()
                return
            await asyncio.sleep(RETRY_S)
        CommandError(f"closed a connection that had waited for {WAIT_S:g} s").show()

    def _tell(self, state: str) -> None:
        """Print a state, unless it is unchanged."""
        if state != self._last_state:
            self._last_state = state
            CommandError(state).show()


async def _next(items: Iterator[ForwardTarget | CommandError]) -> ForwardTarget | CommandError:
    """Wait for the next item on a daemon thread. One of `asyncio.to_thread` would hold up the exit after Ctrl-C."""
    result: Future[ForwardTarget | CommandError] = Future()
    result.set_running_or_notify_cancel()

    def read() -> None:
        try:
            result.set_result(next(items))
        except Exception as error:
            result.set_exception(error)

    threading.Thread(target=read, daemon=True).start()
    return await asyncio.wrap_future(result)


@contextmanager
def listening(port: int, remote_port: int) -> Iterator[list[socket.socket]]:
    """The listeners of a port, or of a free one for 0. Raises CommandError, whose advice has `remote_port`.

    They have both addresses of `localhost`, so that this name cannot lead to another program.
    """
    with ExitStack() as stack:
        try:
            listeners = [stack.enter_context(_listen(socket.AF_INET, LOOPBACK, port))]
            port = listeners[0].getsockname()[1]
            try:
                listeners.append(stack.enter_context(_listen(socket.AF_INET6, "::1", port)))
            except OSError as error:
                if error.errno not in _NO_IPV6:
                    raise
        except OSError as error:
            raise CommandError(
                f"cannot listen on port {port} of this computer: {os.strerror(error.errno or 0)}. "
                f"Choose another with LOCAL:{remote_port}, or a free one with 0:{remote_port}"
            ) from error
        yield listeners


def _listen(family: socket.AddressFamily, address: str, port: int) -> socket.socket:
    # macOS binds loopback beside a listener on all addresses. A local database's clients would then reach production.
    with socket.socket(family) as probe:
        probe.settimeout(PROBE_S)
        if port and probe.connect_ex((address, port)) == 0:
            raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))
    return socket.create_server((address, port), family=family)
