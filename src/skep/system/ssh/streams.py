"""Joins connections on this computer to the standard streams of commands on other hosts."""

import asyncio
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress

from skep.system.ssh.connections import Session

CHUNK_BYTES = 256 * 1024

BEGIN = "skep-stream-begins"
"""The line that a command prints before its data. Earlier output is from the login shell."""

ACCEPT_PAUSE_S = 0.1
"""The pause after a failed `accept`, as when the process has no free file descriptor."""


async def serve_connections(listener: socket.socket, serve: Callable[[socket.socket], Awaitable[None]]) -> None:
    """Serve all connections at once, and close each afterwards. A cancellation ends them all."""

    async def serve_and_close(client: socket.socket) -> None:
        with client:
            await serve(client)

    listener.setblocking(False)
    async with asyncio.TaskGroup() as connections:
        while True:
            try:
                client, _ = await asyncio.get_running_loop().sock_accept(listener)
            except OSError:
                await asyncio.sleep(ACCEPT_PAUSE_S)
            else:
                connections.create_task(serve_and_close(client))


async def skip_login(channel: socket.socket, session: Session) -> bytes | None:
    """Read up to `BEGIN`, and return the data that came with it. None if the session ends without that line."""
    marker = f"{BEGIN}\n".encode()
    printed = b""
    while marker not in printed:
        part = b""
        with suppress(OSError):
            part = await asyncio.get_running_loop().sock_recv(channel, CHUNK_BYTES)
        if not part:
            await asyncio.shield(session.ended)
            return None
        printed = printed[-len(marker) :] + part
    return printed.partition(marker)[2]


async def relay(client: socket.socket, channel: socket.socket, first: bytes) -> bool:
    """Move bytes both ways, beginning with `first` for the client. True if the command's output came to its end."""
    sending = asyncio.create_task(_copy(client, channel, b""))
    try:
        return await _copy(channel, client, first)
    finally:
        sending.cancel()
        await asyncio.wait([sending])


async def _copy(source: socket.socket, sink: socket.socket, first: bytes) -> bool:
    """Copy one direction, and pass its end on. False if either socket has failed."""
    loop = asyncio.get_running_loop()
    try:
        await loop.sock_sendall(sink, first)
        while part := await loop.sock_recv(source, CHUNK_BYTES):
            await loop.sock_sendall(sink, part)
            await asyncio.sleep(0)  # neither call yields while data keeps flowing
    except OSError:
        return False
    finally:
        with suppress(OSError):
            sink.shutdown(socket.SHUT_WR)
    return True
