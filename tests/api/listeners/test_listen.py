"""Sockets that listen on TCP."""

import socket

import pytest

from skep.api.listeners.server import listen_tcp


@pytest.mark.parametrize("host", ["127.0.0.1", ""])
def test_connections_send_without_delay(host: str) -> None:
    """asyncio itself asks for it only where a socket was made for TCP by its number."""
    with listen_tcp(host, 0, "--flag") as listener:
        port = listener.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)):
            listener.setblocking(True)
            connection, _ = listener.accept()
            with connection:
                assert connection.proto == socket.IPPROTO_TCP
                assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
