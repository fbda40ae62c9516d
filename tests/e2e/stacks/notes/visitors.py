"""Visitors who send each request once, over HTTPS, and note its response."""

import base64
import hashlib
import http.client
import itertools
import json
import socket
import ssl
import threading
import time
import uuid
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from functools import cache

from skep.model.domains.held_requests import HOLD_HEADER
from tests.e2e.stacks.notes.application import DOMAIN, OFFICE, PASSWORD, STREET, Notes
from tests.e2e.waiting import WITHIN_S

THREADS_MAX = 10_000
TRANSIT_S = 1.0
"""The allowance for a response's way from the application to its visitor."""


@dataclass(frozen=True)
class Kind:
    """A kind of request. Each request adds a name of its own to the `folder`."""

    method: str
    folder: str
    has_password: bool = True
    source: str = STREET
    domain: str = DOMAIN


READ = Kind("GET", "/notes")
WRITE = Kind("POST", "/notes")
WRITE_WITHOUT_LOGIN = Kind("POST", "/notes", has_password=False)
ADMIN_FROM_OFFICE = Kind("GET", "/admin", source=OFFICE)
ADMIN_FROM_STREET = Kind("GET", "/admin")
"""It has the password, so the notes' own service would answer it with 200."""

EACH_SECOND = (READ, WRITE, WRITE_WITHOUT_LOGIN, READ, WRITE, ADMIN_FROM_OFFICE, ADMIN_FROM_STREET)


@dataclass(frozen=True)
class Answer:
    """The body of the application's responses. `listening_s` is the time since its container began to listen."""

    release: str
    digest: str
    listening_s: float


@dataclass(frozen=True)
class Visit:
    """A request and its response. `status` is 0 if no response came, and `text` is the error then."""

    kind: Kind
    proxy: str
    path: str
    digest: str = field(repr=False)
    began_s: float
    took_s: float
    status: int
    text: str
    has_hold_header: bool

    @property
    def answer(self) -> Answer:
        """Raises an error if the response is not the application's."""
        return Answer(**json.loads(self.text))

    @property
    def was_held(self) -> bool:
        """Whether a container that did not yet listen when the request began has answered it, through a hold."""
        return self.status == 200 and self.has_hold_header and self.took_s > self.answer.listening_s + TRANSIT_S


@cache
def _browser(root: str) -> ssl.SSLContext:
    return ssl.create_default_context(cadata=root)


def connect(root: str, proxy: str, domain: str = DOMAIN, source: str = STREET) -> http.client.HTTPConnection:
    """A new connection over TLS. The thread must be in the visitors' network."""
    client = http.client.HTTPConnection(domain)
    plain = socket.create_connection((proxy, 443), WITHIN_S, (source, 0))
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
    client.sock = _browser(root).wrap_socket(plain, server_hostname=domain)
    return client


def login(user: str = "ann", password: str = PASSWORD) -> dict[str, str]:
    return {"Authorization": f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"}


def visit(root: str, proxy: str, kind: Kind, body: bytes = b"") -> Visit:
    """Send one request on a new connection. The thread must be in the visitors' network."""
    path = f"{kind.folder}/{uuid.uuid4().hex}"
    body = body or (path.encode() if kind.method == "POST" else b"")
    digest = hashlib.sha256(body).hexdigest()
    headers = login() if kind.has_password else {}
    began_s = time.monotonic()
    try:
        with closing(connect(root, proxy, kind.domain, kind.source)) as client:
            client.request(kind.method, path, body or None, headers)
            response = client.getresponse()
            outcome = response.status, response.read().decode(), HOLD_HEADER in response.headers
    except (OSError, http.client.HTTPException) as error:
        outcome = 0, repr(error), False
    return Visit(kind, proxy, path, digest, began_s, time.monotonic() - began_s, *outcome)


@dataclass
class Visitors:
    """The requests of one `visiting` block, in the order of their start."""

    notes: Notes
    threads: ThreadPoolExecutor
    sent: list[Future[Visit]] = field(default_factory=list)

    def send(self, proxy: str, kind: Kind, body: bytes = b"") -> Future[Visit]:
        def in_network() -> Visit:
            with self.notes.engine.network():
                return visit(self.notes.root, proxy, kind, body)

        future = self.threads.submit(in_network)
        self.sent.append(future)
        return future

    def keep_sending(self, each_second: Sequence[Kind], ended: threading.Event) -> None:
        """Send at a steady rate, however long the responses take. Each kind takes the proxies in turn."""
        proxies = {kind: itertools.cycle(self.notes.proxies) for kind in each_second}
        began_s = time.monotonic()
        for number, kind in enumerate(itertools.cycle(each_second)):
            if ended.wait(began_s + number / len(each_second) - time.monotonic()):
                return
            self.send(next(proxies[kind]), kind)

    def visits(self, *kinds: Kind) -> list[Visit]:
        """Those of these kinds that have ended."""
        ended = (future.result() for future in list(self.sent) if future.done())
        return [one for one in ended if one.kind in kinds]


@contextmanager
def visiting(notes: Notes, each_second: Sequence[Kind] = EACH_SECOND) -> Iterator[Visitors]:
    """Send requests throughout the block. Afterwards, all of them have ended."""
    ended = threading.Event()
    with ThreadPoolExecutor(THREADS_MAX) as threads:
        visitors = Visitors(notes, threads)
        sending = threads.submit(visitors.keep_sending, each_second, ended)
        try:
            yield visitors
        finally:
            ended.set()
            sending.result()


UPGRADE = {"Connection": "Upgrade", "Upgrade": "websocket"}


@contextmanager
def open_websockets(notes: Notes, count: int) -> Iterator[list[int]]:
    """Keep WebSockets open throughout the block, each reconnecting at once. Yields the statuses of all attempts."""
    statuses: list[int] = []
    ended = threading.Event()

    def keep_open() -> None:
        while not ended.is_set():
            with notes.engine.network(), closing(connect(notes.root, notes.proxies[0])) as client:
                client.request("GET", "/socket", headers=login() | UPGRADE)
                statuses.append(status := client.getresponse().status)
                while status == 101 and not (ended.is_set() or _is_closed(client)):
                    pass
            ended.wait(0 if status == 101 else 1)

    with ThreadPoolExecutor(count) as threads:
        sockets = [threads.submit(keep_open) for _ in range(count)]
        try:
            yield statuses
        finally:
            ended.set()
    for one in sockets:
        one.result()


def _is_closed(client: http.client.HTTPConnection) -> bool:
    """Wait up to a second for the other side to close."""
    client.sock.settimeout(1)
    try:
        return not client.sock.recv(1)
    except TimeoutError:
        return False
    except OSError:
        return True
