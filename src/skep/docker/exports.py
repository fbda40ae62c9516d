"""Exports an image without the layers that its target has.

`docker save` always reads the whole image, and a push does not. So `push_receiver.py` runs on the engine's host for one
call, the engine pushes to its loopback port, and the archive returns through SSH.
"""

import asyncio
import hashlib
import json
import secrets
import socket
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import cache, partial
from importlib.resources import files

import msgspec

from skep.docker.push_receiver import ENGINE_DISK_FULL, LOOPBACK, SILENCE_S, Order
from skep.model.builds.layers import Blob, leaving_repository
from skep.model.errors import NoRoomError, SkepError, StaleTermError, UnavailableError, shortened
from skep.specs.endpoints import SshTarget
from skep.system.ssh.connections import Session, Ssh
from skep.system.ssh.streams import BEGIN, CHUNK_BYTES, skip_login

COMMAND = "python3 -ISc 'import json, sys; exec(json.loads(sys.stdin.readline()))'"

START_S = 20.0
"""The time in which the receiver must name its port."""

PORTS = range(61000, 65536)
"""Above those that Linux and Swarm hand out by themselves."""

RESERVE_BYTES = 256 * 2**20
"""An export leaves this much space to the databases and logs of its host."""

Push = Callable[[str], Awaitable[None]]
"""Has the engine push the image under a name."""


def new_order(engine_id: str, name: str, omitted: Collection[Blob]) -> Order:
    """The order for one export. Only users of an engine can read its ID, which makes the repository secret.

    The repository never changes, because the containerd store adds each one to a label of limited size.
    """
    secret = hashlib.sha256(f"copies of {engine_id}".encode()).hexdigest()
    return Order(
        greeting=BEGIN,
        port=PORTS[int(secret[32:], 16) % len(PORTS)],
        repository=leaving_repository(secret[:32]),
        tag=secrets.token_hex(16),
        name=name,
        omitted={blob.digest: blob.size_bytes for blob in omitted},
        reserve_bytes=RESERVE_BYTES,
    )


async def export(
    ssh: Ssh, host: SshTarget, order: Order, push: Push, on_blobs: Callable[[Sequence[Blob]], None]
) -> AsyncGenerator[bytes, None]:
    """Stream the archive of one push. `on_blobs` then gets those of all the image's layers."""
    try:
        with closing(await ssh.open(host, COMMAND, partial(_start, order))) as receiver:
            pushing = asyncio.ensure_future(push(f"{LOOPBACK}:{receiver.port}/{order.repository}:{order.tag}"))
            pushing.add_done_callback(lambda _: receiver.end_input())
            try:
                while chunk := await receiver.read():
                    yield chunk
                if await receiver.exit_code() == ENGINE_DISK_FULL:
                    raise NoRoomError(f"the disk of {host.host} has no room to export it. Free some space there")
                if pushing.done():
                    pushing.result()
                on_blobs(receiver.blobs())
            finally:
                pushing.cancel()
                await asyncio.gather(pushing, return_exceptions=True)
    except (StaleTermError, NoRoomError):
        raise
    except (OSError, ValueError, msgspec.MsgspecError, SkepError) as error:
        cause = str(error).replace(order.repository, "…") or "no response in time"
        raise UnavailableError(f"could not export layers on {host.host}: {cause}") from None


@dataclass(frozen=True, slots=True)
class _Receiver:
    """A running `push_receiver.py`."""

    channel: socket.socket
    session: Session
    port: int

    async def read(self) -> bytes:
        await asyncio.sleep(0)  # sock_recv does not yield while data keeps arriving
        async with asyncio.timeout(SILENCE_S):
            return await asyncio.get_running_loop().sock_recv(self.channel, CHUNK_BYTES)

    def end_input(self) -> None:
        with suppress(OSError):
            self.channel.shutdown(socket.SHUT_WR)

    async def exit_code(self) -> int | None:
        async with asyncio.timeout(START_S):
            await asyncio.shield(self.session.ended)
        return self.session.code

    def blobs(self) -> list[Blob]:
        """Read the list of layers, after the exit."""
        if self.session.code:
            raise _exit_error(self.session)
        layers = msgspec.json.decode(_last_line(self.session), type=list[tuple[str, int]])
        return [Blob(digest, size) for digest, size in layers]

    def close(self) -> None:
        self.channel.close()
        self.session.terminate()


async def _start(order: Order, channel: socket.socket, session: Session) -> _Receiver:
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(START_S):
        with suppress(OSError):  # the host may lack Python, and its shell says so
            await loop.sock_sendall(channel, f"{_program()}\n{json.dumps(order._asdict())}\n".encode())
        port = await skip_login(channel, session)
        if port is None:
            raise _exit_error(session)
        if not port.endswith(b"\n"):
            port += await loop.sock_recv(channel, CHUNK_BYTES)
    return _Receiver(channel, session, int(port))


@cache
def _program() -> str:
    """The receiver's source as one line."""
    return json.dumps(files(__package__).joinpath("push_receiver.py").read_text())


def _last_line(session: Session) -> str:
    return session.stderr.strip().rpartition("\n")[2]


def _exit_error(session: Session) -> UnavailableError:
    return UnavailableError(shortened(_last_line(session)) or f"python3 exited with code {session.code}")
