"""The site from outside: customers who order and upload through the proxy, and probes that see what is down."""

import hashlib
import math
import random
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from tests.e2e.site.installation import DOMAIN, Site
from tests.e2e.site.internet import ANSWER_S
from tests.e2e.waiting import eventually

PAUSE_S = 0.25
REQUESTS_MAX = 10_000
"""Of each kind. That is 40 minutes, and more than the limit of a test."""
MARGIN_S = 10.0
"""Swarm takes a task out of its DNS before the port closes, and the task returns there only after a health check."""

PORTS = {"proxy": 443, "db": 5432, "uploads": 8080}
NEEDS = {"orders": {"proxy", "db"}, "uploads": {"proxy", "uploads"}}
"""The services that each kind of request cannot do without. All but the proxy have one replica, tied to its host."""


@dataclass(frozen=True)
class Request:
    """It is sent once. `status` is 0 if no response came."""

    kind: str
    id: int
    began_s: float
    ended_s: float
    status: int
    answer: str


@dataclass(frozen=True)
class Outage:
    """One probe that found the service on no host."""

    service: str
    began_s: float
    ended_s: float

    def explains(self, request: Request) -> bool:
        is_near = self.began_s - MARGIN_S <= request.ended_s and request.began_s <= self.ended_s + MARGIN_S
        return is_near and self.service in NEEDS[request.kind]


def upload(id: int) -> bytes:
    return random.Random(id).randbytes(4096)


@dataclass
class Customers:
    """With `uploads_first`, each order waits until the upload with its ID has ended."""

    site: Site
    uploads_first: bool = False
    sent: list[Future[Request]] = field(default_factory=list)
    outages: list[Outage] = field(default_factory=list)
    ended: threading.Event = field(default_factory=threading.Event)

    def requests(self, first: int = 0) -> list[Request]:
        """All that were sent until now. Waits for their ends."""
        return [future.result() for future in self.sent[first:]]

    def acknowledged(self, until_s: float = math.inf) -> set[tuple[str, int]]:
        early = (request for request in self.requests() if request.ended_s < until_s)
        return {(request.kind, request.id) for request in early if request.status == 200}

    def stored(self) -> set[tuple[str, int]]:
        """The orders that the shop lists, and the uploads that have their right content."""
        (status, rows), (files_status, files) = self.ask("GET", "orders"), self.ask("GET", "uploads")
        assert (status, files_status) == (200, 200), (rows, files)
        digests = {int(id): digest for digest, id in map(str.split, files.splitlines())}
        whole = [id for id, digest in digests.items() if digest == hashlib.sha256(upload(id)).hexdigest()]
        return {("orders", int(id)) for id in rows.split()} | {("uploads", id) for id in whole}

    def await_served(self, release: str) -> None:
        """Wait until a run of new requests has succeeded, all with this release."""

        def answers() -> set[tuple[str, int, str]]:
            first = len(self.sent)
            eventually(lambda: len(self.sent) >= first + 16, True)
            return {(request.kind, request.status, request.answer) for request in self.requests(first)}

        eventually(answers, {("orders", 200, release), ("uploads", 200, "")})

    @contextmanager
    def expecting(self, *, down: set[str]) -> Iterator[None]:
        """Exactly these services go down in the block, and no request is lost at another time."""
        first_request, first_outage = len(self.sent), len(self.outages)
        yield
        requests, outages = self.requests(first_request), self.outages[first_outage:]
        lost = [request for request in requests if request.status != 200]
        print(f"{len(lost)} of {len(requests)} requests were lost")
        assert {outage.service for outage in outages} == down, outages
        unexplained = [request for request in lost if not any(outage.explains(request) for outage in outages)]
        assert not unexplained, unexplained

    def ask(self, method: str, path: str, body: bytes | None = None) -> tuple[int, str]:
        return self.site.internet.ask(DOMAIN, method, f"/cgi-bin/{path}", body)

    def keep_sending(self) -> None:
        """At a steady rate, however long the answers take."""
        with ThreadPoolExecutor(int(len(NEEDS) * ANSWER_S / PAUSE_S)) as threads:
            for id in range(REQUESTS_MAX):
                uploading = threads.submit(self._send, "uploads", id)
                self.sent += [uploading, threads.submit(self._order, id, uploading)]
                if self.ended.wait(PAUSE_S):
                    return

    def _order(self, id: int, uploading: Future[Request]) -> Request:
        if self.uploads_first:
            uploading.result()
        return self._send("orders", id)

    def _send(self, kind: str, id: int) -> Request:
        began_s = time.monotonic()
        status, answer = self.ask("POST", f"{kind}?{id}", upload(id) if kind == "uploads" else None)
        return Request(kind, id, began_s, time.monotonic(), status, answer)

    def keep_probing(self, service: str) -> None:
        for _ in range(REQUESTS_MAX):
            began_s = time.monotonic()
            if not any(self._listens(host.address, PORTS[service]) for host in self.site.hosts):
                self.outages.append(Outage(service, began_s, time.monotonic()))
            if self.ended.wait(PAUSE_S):
                return

    def _listens(self, address: str, port: int) -> bool:
        engine = self.site.laptop.network.engine
        with engine.network(), suppress(OSError), socket.create_connection((address, port), 2):
            return True
        return False


@contextmanager
def visiting(site: Site, *, uploads_first: bool = False) -> Iterator[Customers]:
    customers = Customers(site, uploads_first)
    with ThreadPoolExecutor(1 + len(PORTS)) as threads:
        loops = [threads.submit(customers.keep_sending), *(threads.submit(customers.keep_probing, s) for s in PORTS)]
        try:
            yield customers
        finally:
            customers.ended.set()
    for loop in loops:
        loop.result()
