"""A visitor of the test hosts, who is in their network but not in their Swarm."""

import http.client
import json
import socket
import threading
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

from tests.e2e.waiting import eventually
from tests.engines.ssh_hosts import SshHost

CONNECT_S = 2.0
RESPONSE_S = 30.0
PAUSE_S = 0.2
LAST_PORT = 9
"""The UDP port of the visitor's last datagram. Once that has arrived, no other is on its way."""

_SOURCE_PORT = 20009
_WITNESS = f"""nft -f - <<END
table inet witness {{
    set ports {{ type inet_service; flags dynamic; }}
    chain input {{ type filter hook input priority 1000; udp sport {_SOURCE_PORT} add @ports {{ udp dport }}; }}
}}
END"""


def reached_tcp(host: SshHost, address: str, ports: Collection[int]) -> set[int]:
    """The ports that accept a connection at this address of the host."""

    def connects(port: int) -> bool:
        with _socket(host, address, socket.SOCK_STREAM) as client:
            client.settimeout(CONNECT_S)
            return client.connect_ex((address, port)) == 0

    with ThreadPoolExecutor(len(ports)) as threads:
        return {port for port, is_open in zip(ports, threads.map(connects, ports), strict=True) if is_open}


def reached_udp(host: SshHost, address: str, ports: Collection[int]) -> set[int]:
    """The ports at which a datagram arrives. Nothing responds there, so a rule behind all firewalls notes them."""

    def arrived() -> set[int]:
        listing = json.loads(host.run("nft --json list set inet witness ports"))
        return set(listing["nftables"][-1]["set"].get("elem", ()))

    host.run(_WITNESS)
    try:
        with _socket(host, address, socket.SOCK_DGRAM) as client:
            client.bind(("", _SOURCE_PORT))
            for port in (*ports, LAST_PORT):
                client.sendto(b"hello", (address, port))
        eventually(lambda: LAST_PORT in arrived(), True)
        return arrived() - {LAST_PORT}
    finally:
        host.run("nft delete table inet witness")


def page(host: SshHost) -> str:
    """The text at the host's port 80, or the error."""
    with host.network.engine.network(), closing(http.client.HTTPConnection(host.address, timeout=RESPONSE_S)) as client:
        try:
            client.request("GET", "/")
            return client.getresponse().read().decode().strip()
        except (OSError, http.client.HTTPException) as error:
            return f"{host.name}: {error!r}"


@contextmanager
def browsing(hosts: Sequence[SshHost]) -> Iterator[Counter[str]]:
    """Keep asking each host for its page during the block, and count the results. No request is repeated."""
    results = Counter[str]()
    ended = threading.Event()

    def browse() -> None:
        while not ended.wait(PAUSE_S):
            results.update(map(page, hosts))

    with ThreadPoolExecutor(1) as thread:
        browser = thread.submit(browse)
        try:
            yield results
        finally:
            ended.set()
        browser.result()


def _socket(host: SshHost, address: str, kind: socket.SocketKind) -> socket.socket:
    with host.network.engine.network():
        return socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
