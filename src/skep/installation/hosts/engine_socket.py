"""A private socket on this computer that leads to a host's Engine, over SSH.

Docker's own `ssh://` cannot use sudo, and fails if the login prints anything.
"""

import asyncio
import shlex
import shutil
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from skep.model.errors import SkepError, UnavailableError
from skep.specs.endpoints import SshTarget
from skep.system.ssh.connections import Session, Ssh, as_root, private_folder

CHUNK_BYTES = 256 * 1024

_BEGIN = "skep-engine-begins"
_DIAL = f"echo {_BEGIN}; exec docker --host unix:///var/run/docker.sock system dial-stdio"


@asynccontextmanager
async def engine_socket(ssh: Ssh, target: SshTarget) -> AsyncIterator[Path]:
    """The socket's path, for the length of a block. Only this user may open it. Each connection is an SSH session.

    If the block raises after a session has failed to start, the error also has that cause.
    """
    command = as_root(target, shlex.join(["sh", "-c", _DIAL]))
    relays: set[asyncio.Task[None]] = set()
    failures: list[SkepError] = []

    async def relay(client: socket.socket) -> None:
        with client:
            try:
                await ssh.open(target, command, lambda channel, session: _relay(client, channel, session))
            except SkepError as error:
                failures.append(error)

    async def accept(listener: socket.socket) -> None:
        while True:
            client, _ = await asyncio.get_running_loop().sock_accept(listener)
            relays.add(asyncio.create_task(relay(client)))

    path = private_folder() / "engine"
    with socket.socket(socket.AF_UNIX) as listener:
        try:
            listener.bind(str(path))
            listener.listen()
            listener.setblocking(False)
            relays.add(asyncio.create_task(accept(listener)))
            yield path
        except SkepError as error:
            if failures:
                raise UnavailableError(f"{error}\n{failures[-1]}") from error
            raise
        finally:
            for task in relays:
                task.cancel()
            await asyncio.gather(*relays, return_exceptions=True)
            shutil.rmtree(path.parent, ignore_errors=True)


async def _relay(client: socket.socket, channel: socket.socket, session: Session) -> None:
    """Skip the login's own output, and then move bytes both ways until the Engine's side ends."""
    with channel:
        printed = b""
        while not printed.endswith(f"{_BEGIN}\n".encode()):
            part = b""
            with suppress(OSError):
                part = await asyncio.get_running_loop().sock_recv(channel, CHUNK_BYTES)
            if not part:
                await asyncio.shield(session.ended)
                raise UnavailableError(f"the builder's Docker cannot be reached: {session.stderr.strip()}")
            printed = printed[-len(_BEGIN) :] + part
        sending = asyncio.create_task(_copy(client, channel))
        try:
            await _copy(channel, client)
        finally:
            sending.cancel()
            session.terminate()
            await asyncio.wait([sending])


async def _copy(source: socket.socket, sink: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    with suppress(OSError):
        while part := await loop.sock_recv(source, CHUNK_BYTES):
            await loop.sock_sendall(sink, part)
            await asyncio.sleep(0)  # neither call yields while data keeps flowing
    with suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
