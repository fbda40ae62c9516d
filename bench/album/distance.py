"""Puts a round trip between the laptop and the hosts' SSH servers. It needs no `netem`, which some kernels lack.

The laptop's connections to port 22 are redirected to a relay in this process, which passes each byte on late.
"""

import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from queue import SimpleQueue
from threading import Thread

from tests.e2e.laptop import Laptop
from tests.engines.host import HostEngine

ROUND_TRIP_S = 0.04
_DIRECT_PORT = 2222
"""Leads to a host's port 22 without the relay."""


@contextmanager
def far_from_hosts(laptop: Laptop) -> Iterator[None]:
    """Delay the SSH connections that begin during the block."""
    engine = laptop.network.engine
    with ExitStack() as stack:
        for host in laptop.hosts:
            with engine.network():
                listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
                Thread(target=_accept, args=(listener, host.address), daemon=True).start()
            stack.callback(listener.shutdown, socket.SHUT_RDWR)
            stack.enter_context(_redirected(engine, host.address, 22, f"127.0.0.1:{listener.getsockname()[1]}"))
            stack.enter_context(_redirected(engine, host.address, _DIRECT_PORT, f"{host.address}:22"))
        yield


@contextmanager
def _redirected(engine: HostEngine, address: str, port: int, target: str) -> Iterator[None]:
    rule = f"OUTPUT -t nat -p tcp -d {address} --dport {port} -j DNAT --to-destination {target}".split()
    engine.inside("iptables", "-I", *rule)
    try:
        yield
    finally:
        engine.inside("iptables", "-D", *rule)


def _accept(listener: socket.socket, address: str) -> None:
    with suppress(OSError):  # the listener was shut down
        while True:
            Thread(target=_relay, args=(listener.accept()[0], address), daemon=True).start()


def _relay(client: socket.socket, address: str) -> None:
    time.sleep(ROUND_TRIP_S)  # TCP's handshake
    with client, socket.create_connection((address, _DIRECT_PORT)) as server:
        back = Thread(target=_pass_on, args=(server, client), daemon=True)
        back.start()
        _pass_on(client, server)
        back.join()


def _pass_on(source: socket.socket, target: socket.socket) -> None:
    """Copy one direction until its end. Reading goes on while earlier bytes wait, so the bandwidth stays."""
    chunks = SimpleQueue[tuple[float, bytes]]()

    def read() -> None:
        with suppress(OSError):
            while data := source.recv(1 << 18):
                chunks.put((time.monotonic() + ROUND_TRIP_S / 2, data))
        chunks.put((time.monotonic() + ROUND_TRIP_S / 2, b""))

    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    Thread(target=read, daemon=True).start()
    with suppress(OSError):
        for due_s, data in iter(chunks.get, None):
            time.sleep(max(0.0, due_s - time.monotonic()))
            if not data:
                break
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
