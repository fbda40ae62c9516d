"""Connections that are joined to a command's streams."""

import asyncio
import socket
from unittest.mock import Mock

import pytest

from skep.system.ssh import streams


@pytest.mark.parametrize("chunk_bytes", [1, 7, 4096])
def test_a_greeting_right_after_the_marker_arrives(chunk_bytes: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(streams, "CHUNK_BYTES", chunk_bytes)
    greeting = f"\0MariaDB {streams.BEGIN}\n".encode()
    channel, command = socket.socketpair()
    client, user = socket.socketpair()

    async def carry() -> None:
        first = await streams.skip_login(channel, Mock())
        assert first is not None
        assert await streams.relay(client, channel, first)

    with channel, command, client, user:
        channel.setblocking(False)
        client.setblocking(False)
        command.sendall(f"Welcome!{streams.BEGIN}\n".encode() + greeting)
        command.shutdown(socket.SHUT_WR)
        asyncio.run(carry())
        assert user.recv(4096, socket.MSG_WAITALL) == greeting
