"""The owners of TCP sockets, as the kernel reports them."""

import os
import socket

import pytest

from skep.system.local_users import identifies_clients, socket_owner


def test_a_socket_has_its_owner_until_it_is_closed() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert identifies_clients(listener.getsockname())
        with socket.create_connection(listener.getsockname()) as client:
            addresses = client.getsockname(), client.getpeername()
            assert socket_owner(*addresses) == os.geteuid()
            client.shutdown(socket.SHUT_WR)
            assert socket_owner(*addresses) == os.geteuid()
        assert socket_owner(*addresses) is None


def test_a_listener_does_not_stand_in_for_a_client_that_is_gone() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert socket_owner(listener.getsockname(), ("127.0.0.1", 9)) is None


def test_a_system_without_netlink_identifies_nobody(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(socket, "AF_NETLINK")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert not identifies_clients(listener.getsockname())
