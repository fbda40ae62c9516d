"""The site from outside: customers who order and upload through the proxy, and probes that see what is down."""

import hashlib
import math
import random
import socket
import threading
import time
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from tests.e2e.site.installation import DOMAIN, Site
from tests.e2e.site.internet import ANSWER_S
from tests.e2e.waiting import eventually

PAUSE_S = 0.25
BALANCER_CHECK_S = 1.0
REQUESTS_MAX = 10_000
"""Of each kind. That is 40 minutes, and more than the limit of a test."""
MARGIN_S = 10.0
"""Swarm takes a task out of its DNS before the port closes, and the task returns there only after a health check."""


@dataclass(frozen=True)
class Route:
    """The way of one kind of request.

    `stores` has the services that keep its data, with the host ports on which each may listen. They have one replica.
    Only the IDs that are multiples of `every` are sent.
    """

    domain: str
    stores: Mapping[str, Sequence[int]]
    names_release: bool = True
    every: int = 1

    @property
    def needs(self) -> dict[str, Sequence[int]]:
        """The services that the request cannot do without, with their ports."""
        return {"proxy": [443], **self.stores}


SHOP_ROUTES = {
    "uploads": Route(DOMAIN, {"uploads": [8080]}, names_release=False),
    "orders": Route(DOMAIN, {"db": [5432]}),
}
"""The routes of `Site.deploy`, by their kinds. An order is a row, and every other kind is a file."""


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

    def explains(self, request: Request, route: Route) -> bool:
        is_near = self.began_s - MARGIN_S <= request.ended_s and request.began_s <= self.ended_s + MARGIN_S
        return is_near and self.service in route.needs


def upload(id: int) -> bytes:
    return random.Random(id).randbytes(4096)


@dataclass
class Customers:
    """With `uploads_first`, each order waits until the uploads with its ID have ended."""

    site: Site
    routes: Mapping[str, Route] = field(default_factory=SHOP_ROUTES.copy)
    uploads_first: bool = False
    first_id: int = 0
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
        return {(kind, id) for kind in self.routes for id in self._stored_ids(kind)}

    def _stored_ids(self, kind: str) -> list[int]:
        status, listing = self.ask("GET", kind)
        assert status == 200, listing
        if kind == "orders":
            return [int(id) for id in listing.split()]
        digests = {int(id): digest for digest, id in map(str.split, listing.splitlines())}
        return [id for id, digest in digests.items() if digest == hashlib.sha256(upload(id)).hexdigest()]

    def await_served(self, release: str) -> None:
        """Wait until a run of new requests has succeeded, all with this release."""

        def answers() -> set[tuple[str, int, str]]:
            first = len(self.sent)
            eventually(lambda: len(self.sent) >= first + 16, True)
            return {(request.kind, request.status, request.answer) for request in self.requests(first)}

        eventually(
            answers, {(kind, 200, release if route.names_release else "") for kind, route in self.routes.items()}
        )

    @contextmanager
    def expecting(self, *, down: set[str]) -> Iterator[None]:
        """Exactly these services go down in the block, and no request is lost at another time."""
        first_request, first_outage = len(self.sent), len(self.outages)
        yield
        requests, outages = self.requests(first_request), self.outages[first_outage:]
        lost = [request for request in requests if request.status != 200]
        print(f"{len(lost)} of {len(requests)} requests were lost")
        assert {outage.service for outage in outages} == down, outages
        unexplained = [
            request
            for request in lost
            if not any(outage.explains(request, self.routes[request.kind]) for outage in outages)
        ]
        assert not unexplained, unexplained

    def ask(self, method: str, path: str, body: bytes | None = None) -> tuple[int, str]:
        kind = path.partition("?")[0]
        return self.site.internet.ask(self.routes[kind].domain, method, f"/cgi-bin/{path}", body)

    def keep_sending(self) -> None:
        """At a steady rate, however long the answers take."""
        with ThreadPoolExecutor(int(len(self.routes) * ANSWER_S / PAUSE_S)) as threads:
            for id in range(self.first_id, self.first_id + REQUESTS_MAX):
                due = (kind for kind, route in self.routes.items() if id % route.every == 0)
                uploading = [threads.submit(self._send, kind, id) for kind in due if kind != "orders"]
                self.sent += [*uploading, threads.submit(self._order, id, uploading)]
                if self.ended.wait(PAUSE_S):
                    return

    def _order(self, id: int, uploading: list[Future[Request]]) -> Request:
        if self.uploads_first:
            wait(uploading)
        return self._send("orders", id)

    def _send(self, kind: str, id: int) -> Request:
        began_s = time.monotonic()
        status, answer = self.ask("POST", f"{kind}?{id}", None if kind == "orders" else upload(id))
        return Request(kind, id, began_s, time.monotonic(), status, answer)

    def keep_balancing(self) -> None:
        for _ in range(REQUESTS_MAX):
            self.site.internet.leave_stopping_proxies()
            if self.ended.wait(BALANCER_CHECK_S):
                return

    def keep_probing(self, service: str, ports: Sequence[int]) -> None:
        """Note each time that no host has the service. The host that had it last is asked first."""
        addresses = deque(host.address for host in self.site.hosts)
        for _ in range(REQUESTS_MAX):
            began_s = time.monotonic()
            for _ in self.site.hosts:
                if self._listens(addresses[0], ports):
                    break
                addresses.rotate()
            else:
                self.outages.append(Outage(service, began_s, time.monotonic()))
            if self.ended.wait(PAUSE_S):
                return

    def _listens(self, address: str, ports: Sequence[int]) -> bool:
        """Whether one of the ports is open. A host that is off is asked only once."""
        with self.site.laptop.network.engine.network(), suppress(OSError):
            for port in ports:
                with suppress(ConnectionRefusedError), socket.create_connection((address, port), 2):
                    return True
        return False


@contextmanager
def visiting(
    site: Site, routes: Mapping[str, Route] = SHOP_ROUTES, *, uploads_first: bool = False, first_id: int = 0
) -> Iterator[Customers]:
    customers = Customers(site, routes, uploads_first, first_id)
    needs = {service: ports for route in routes.values() for service, ports in route.needs.items()}
    with ThreadPoolExecutor(2 + len(needs)) as threads:
        loops = [threads.submit(customers.keep_probing, service, ports) for service, ports in needs.items()]
        loops += [threads.submit(customers.keep_sending), threads.submit(customers.keep_balancing)]
        try:
            yield customers
        finally:
            customers.ended.set()
    for loop in loops:
        loop.result()
