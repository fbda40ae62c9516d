"""TLS listener and handshakes."""

import asyncio
import errno
import re
import socket
import ssl
import time
from collections import OrderedDict
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from weakref import WeakSet

import structlog
from starlette.types import ASGIApp

from skep.api.access import Role, foreign_page, tls_peer
from skep.api.errors import Problem
from skep.api.server import Patience, PatientProtocol, listen_tcp, serve_on, shown_address
from skep.files import Stamps, stamps, unreadable
from skep.model.errors import RefusedError
from skep.specs.endpoints import listen_address

# --- Handshakes that fail: what is still said to the client, and what it means in words.

PLAIN_ANSWER = (
    b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"
    b"this port speaks HTTPS: use https://\n"
)
"""To those who speak plain HTTP, for whom an alert is noise."""

NO_CERTIFICATE = "no client certificate was sent"
PLAIN_HTTP = "the client uses plain HTTP"


class HandshakeError(ssl.SSLError):
    """A handshake failed. `alert` is what TLS still has to say to the other side: asyncio itself would drop it, and
    the client would know no more than that the connection is gone."""

    def __init__(self, cause: ssl.SSLError, alert: bytes) -> None:
        super().__init__(*cause.args)
        self.cause, self.alert = cause, alert

    def last_words(self) -> bytes:
        """What the client is told before the connection is closed."""
        return PLAIN_ANSWER if handshake_fault(self.cause) == PLAIN_HTTP else self.alert


class _WatchedObject(ssl.SSLObject):
    outgoing: ssl.MemoryBIO

    def do_handshake(self) -> None:
        try:
            super().do_handshake()
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError, ssl.SSLSyscallError):
            raise
        except ssl.SSLError as error:
            raise HandshakeError(error, self.outgoing.read()) from error
        if self.session_reused and _is_over(self.getpeercert()):
            raise HandshakeError(_expired(), b"")


def _is_over(certificate: Mapping[str, Any] | None) -> bool:
    """Whether a certificate has expired, or is none."""
    return not certificate or ssl.cert_time_to_seconds(certificate["notAfter"]) <= time.time()


def _expired() -> ssl.SSLCertVerificationError:
    """As OpenSSL says it of certificates that are shown."""
    error = ssl.SSLCertVerificationError(1, "certificate has expired")
    error.verify_code, error.verify_message = _EXPIRED, "certificate has expired"
    return error


class WatchedContext(ssl.SSLContext):
    """A context whose handshakes fail with HandshakeError.

    Sessions of TLS 1.2 are remembered by OpenSSL, and Python can't forbid it: one that is taken up again is asked
    whether its certificate has expired since. Those of other CAs were another context's.
    """

    sslobject_class = _WatchedObject

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *args: Any, **options: Any) -> ssl.SSLObject:
        """As ssl's own."""
        made = super().wrap_bio(incoming, outgoing, *args, **options)
        assert isinstance(made, _WatchedObject)
        made.outgoing = outgoing
        return made


_EXPIRED = 10
_VERIFICATION = {
    2: "the client certificate is not signed by the client CA",
    7: "the client certificate is not signed by the client CA",
    9: "the client certificate is not valid yet",
    _EXPIRED: "the client certificate has expired",
    18: "the client certificate is not signed by the client CA",
    19: "the client certificate is not signed by the client CA",
    20: "the client certificate is not signed by the client CA",
    21: "the client certificate is not signed by the client CA",
    26: "the certificate is not valid for client authentication",
}
"""X509_V_ERR_ of OpenSSL."""

_REASONS = {
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": NO_CERTIFICATE,
    "HTTP_REQUEST": PLAIN_HTTP,
    "HTTPS_PROXY_REQUEST": PLAIN_HTTP,
    "UNSUPPORTED_PROTOCOL": "the client does not support TLS 1.2 or later",
    "WRONG_VERSION_NUMBER": "the client does not use TLS",
}


def handshake_fault(error: Exception) -> str:
    """Why a handshake failed, without anything that the other side could have chosen."""
    cause = error.cause if isinstance(error, HandshakeError) else error
    if isinstance(cause, ssl.SSLCertVerificationError):
        return _VERIFICATION.get(cause.verify_code, f"the client certificate is invalid: {cause.verify_message}")
    if not isinstance(cause, OSError):
        return f"the client certificate can't be read ({type(cause).__name__})"
    if not isinstance(cause, ssl.SSLError):
        full = cause.errno in (errno.EMFILE, errno.ENFILE)
        return "too many open files" if full else "the client disconnected, or the handshake timed out"
    reason = getattr(cause, "reason", None) or "unknown"
    if "ALERT" in reason:
        return f"the client rejected the server certificate ({reason})"
    return _REASONS.get(reason, f"TLS failed ({reason})")


# --- The certificates that we show and the CA that we ask for, read again when their files were renewed.

log = structlog.get_logger()

LOOK_EVERY_S = 2.0
"""How long a renewed certificate may go unnoticed: three stats, and only while somebody is connected, or connects."""

CLIENT_CA = "client CA"

_CERTIFICATE = re.compile(r"BEGIN [A-Z ]*CERTIFICATE-----(.+?)-----END", re.DOTALL)


@dataclass(frozen=True, slots=True)
class ServerFiles:
    """Paths of PEM files: what the server shows, its key, and who may have signed its clients' certificates."""

    cert: str
    key: str
    client_ca: str

    def stamps(self) -> Stamps:
        """As specs.renewed has them, of all files."""
        return stamps((self.cert, self.key, self.client_ca))


class Certificates:
    """The TLS context of a server. Renewed files count for connections from then on.

    `client_cas` are the certificates of the CAs that the context asks for. `replaced` is called when one of them was
    taken away: whoever was let in by it may have no right to stay.
    """

    replaced: Callable[[], None]

    def __init__(self, files: ServerFiles, look_every_s: float = LOOK_EVERY_S) -> None:
        """RefusedError names the file that is of no use, and why."""
        self.files, self._look_every_s = files, look_every_s
        self.replaced = lambda: None
        self._stamps = files.stamps()
        self.client_cas = _certificates_in(_text(files.client_ca, CLIENT_CA))
        self._context = server_context(files)
        self._looked_s = time.monotonic()

    def context(self) -> ssl.SSLContext:
        """For the next connection. Files that are of no use are told once, and the ones before them stay."""
        if time.monotonic() - self._looked_s >= self._look_every_s:
            self.look()
        return self._context

    def look(self) -> None:
        """At the files, now."""
        self._looked_s = time.monotonic()
        now = self.files.stamps()
        if now == self._stamps:
            return
        self._stamps = now
        try:
            client_cas = _certificates_in(_text(self.files.client_ca, CLIENT_CA))
            self._context = server_context(self.files)
        except RefusedError as error:
            log.warning("cannot load the renewed certificates; keeping the old ones", reason=str(error))
            return
        log.info("certificates were renewed", cert=self.files.cert, client_ca=self.files.client_ca)
        before, self.client_cas = self.client_cas, client_cas
        if before - client_cas:
            self.replaced()


def server_context(files: ServerFiles) -> ssl.SSLContext:
    """TLS 1.2 or newer; clients need a certificate for clients that the CA signed. RefusedError as Certificates."""
    context = WatchedContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_mode = ssl.CERT_REQUIRED
    # A ticket would be taken up again without a look at the certificate, which may have expired since.
    context.options |= ssl.OP_NO_TICKET | ssl.OP_NO_RENEGOTIATION
    context.num_tickets = 0
    _load_own(context, files)
    _load_ca(context, files.client_ca)
    return context


def _load_own(context: ssl.SSLContext, files: ServerFiles) -> None:
    _text(files.cert, "certificate")
    if "ENCRYPTED" in _text(files.key, "key"):
        raise RefusedError(f"the key {files.key} has a passphrase, which is not supported: use an unencrypted key")
    try:
        context.load_cert_chain(files.cert, files.key, password="")
    except OSError as error:
        raise RefusedError(
            f"{files.key} is not the key of the certificate {files.cert}, or one of them is not PEM: {_reason(error)}"
        ) from error


def _load_ca(context: ssl.SSLContext, path: str) -> None:
    _text(path, CLIENT_CA)
    try:
        context.load_verify_locations(path)
    except OSError as error:
        raise RefusedError(f"the client CA {path} contains no PEM certificate: {_reason(error)}") from error


def _reason(error: OSError) -> str:
    """OpenSSL's word, or the system's where the file went away meanwhile."""
    return str(error.reason if isinstance(error, ssl.SSLError) else error.strerror)


def _certificates_in(pem: str) -> frozenset[str]:
    return frozenset("".join(found.split()) for found in _CERTIFICATE.findall(pem))


def _text(path: str, what: str) -> str:
    """The file's text: ssl itself does not say which file it could not read."""
    try:
        return Path(path).read_text(encoding="utf-8", errors="replace")
    except OSError as error:
        raise RefusedError(unreadable(what, path, error)) from error


# --- The log of those who were not let in: each is told, and none can fill it.

AGAIN_AFTER_S = 60.0
"""The same host with the same fault is told again after this, with how often it came meanwhile."""

HOSTS_MAX = 1024
"""Hosts and faults that are remembered; the oldest goes, so that nobody who changes address makes us grow."""


class Refusals:
    """Tells each refusal once for each host and fault."""

    def __init__(self, clock_s: Callable[[], float] = time.monotonic) -> None:
        self._clock_s = clock_s
        self._told: OrderedDict[tuple[str, str], tuple[float, int]] = OrderedDict()

    def tell(self, host: str, peer: str, reason: str) -> None:
        """`peer` is the host and the port that it came from."""
        now_s = self._clock_s()
        told_s, more = self._told.get((host, reason), (-AGAIN_AFTER_S, 0))
        if now_s - told_s < AGAIN_AFTER_S:
            self._told[host, reason] = told_s, more + 1
            return
        self._told[host, reason] = now_s, 0
        self._told.move_to_end((host, reason))
        if len(self._told) > HOSTS_MAX:
            self._told.popitem(last=False)
        log.warning("refused over TLS", peer=peer, reason=reason, **({"meanwhile": more} if more else {}))


# --- HTTPS for those who show a certificate: other hosts may come, and none without a certificate of our CA of clients.

FLAG = "--tls-listen"

HANDSHAKE_S = 10.0
"""For a handshake; a second is much, and strangers may hold a place for so long."""

HANDSHAKES_MAX = 256
"""At once: whoever comes then waits in the backlog. Each holds a file and some 300 kB."""

CROWDED_S = 2.0
"""For a handshake while more than half of the places are taken: who says nothing keeps nobody else out for long.
Measured: 600 who said nothing held up the next for 20 s before, and the half that they may keep is enough for all."""

CLOSING_S = 5
"""How long the other side may take to say goodbye as well."""

LINGER_S = 1.0
LINGER_BYTES_MAX = 64 * 1024
"""What a refused client may still send while it reads why: a close with unread data would take the reason from it."""

_FULL = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
_OVER = (errno.EBADF, errno.EINVAL, errno.ENOTSOCK)
"""The listening socket is no more. All else that accept says is about a connection that was lost on its way."""


class TlsProtocol(PatientProtocol):
    """Puts the certificate's name into the scope's state as `peer`, and lets it do what its role may.

    `tell` logs who asks for more: those who may do nothing as they come, a viewer once it would change something.
    `is_trusted` looks whether the CAs that it was let in by are still those of clients.
    """

    tell: Callable[[str], None]
    is_trusted: Callable[[], bool]

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self.over = asyncio.Event()
        self.app_state = {**self.app_state, "stop": self.over}
        self.tls_peer = tls_peer(transport.get_extra_info("ssl_object").getpeercert())
        may_change = self.tls_peer.role is Role.ADMIN
        self.app_state = {**self.app_state, "peer": self.tls_peer.name, "may_change": may_change}
        if self.tls_peer.role is Role.NONE:
            self.tell(self.tls_peer.bounds())

    def on_headers_complete(self) -> None:
        if not self.is_trusted():
            self._part()
            return
        words, page = self.tls_peer.objection(self.parser.get_method().decode("ascii", "replace")), ""
        if words and self.tls_peer.role is Role.VIEWER:
            self.tell(self.tls_peer.bounds())
        elif not words and (page := foreign_page(self.headers)):
            self.tell(f"{self.tls_peer.name}: {page}")
        if words or page:
            self.scope["state"]["refused"] = (403, Problem(words or page, "Forbidden"))
        super().on_headers_complete()

    def _part(self) -> None:
        """Close the connection in place of an answer to this request: nobody has looked at it, and whoever has a
        certificate of the new CA asks again."""
        self.shutdown()
        self.scope["state"]["refused"] = (403, Problem("the client CA was replaced", "Forbidden"))
        super().on_headers_complete()

    def shutdown(self) -> None:
        """End streams at once, another request once it has its answer, and then the connection."""
        self.over.set()
        if not self.transport.is_closing():
            super().shutdown()


class TlsServer:
    """The application on `address`, HOST:PORT, over TLS. It may be served on a unix socket as well.

    `port` is the one it listens on, 0 before.
    """

    def __init__(
        self,
        address: str,
        app: ASGIApp,
        certificates: Certificates,
        patience: Patience | None = None,
        handshake_s: float = HANDSHAKE_S,
    ) -> None:
        """ValueError where `address` is none."""
        self._host, self._wanted = listen_address(address)
        self._app, self._patience = app, patience or Patience()
        self._door = Door(certificates, Refusals(), handshake_s)
        self.port = 0

    async def serve(self, stop: asyncio.Event) -> None:
        """Answer until `stop`. UnavailableError where the address is taken."""
        with listen_tcp(self._host, self._wanted, FLAG) as listener:
            self.port = listener.getsockname()[1]
            log.info("serving HTTPS", address=shown_address(self._host, self.port))
            await serve_on(listener, self._app, TlsProtocol, self._patience, stop, self._door.admit)


class Door:
    """Accepts connections and makes the handshake of each. asyncio's own servers tell nobody of those that fail."""

    def __init__(self, certificates: Certificates, refusals: Refusals, handshake_s: float) -> None:
        self._certificates, self._refusals, self._handshake_s = certificates, refusals, handshake_s
        self._greeted: set[asyncio.Task[None]] = set()
        self._open: WeakSet[TlsProtocol] = WeakSet()
        certificates.replaced = self._part

    async def admit(self, listener: socket.socket, make: Callable[[], PatientProtocol]) -> None:
        """Until cancelled; nothing that a client does ends it."""
        room = asyncio.Semaphore(HANDSHAKES_MAX)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._watch())
            while True:
                await room.acquire()
                connection, address = await _accepted(listener)
                task = tasks.create_task(self._greet(connection, address, make))
                self._greeted.add(task)
                task.add_done_callback(self._greeted.discard)
                task.add_done_callback(partial(_leave, room, connection))

    async def _watch(self) -> None:
        """A client that only listens, or waits, would not make anybody look at the files."""
        while True:
            await asyncio.sleep(LOOK_EVERY_S)
            if self._connected():
                self._certificates.look()

    def _connected(self) -> list[TlsProtocol]:
        return [one for one in self._open if one.transport is not None and not one.transport.is_closing()]

    def _part(self) -> None:
        """All were let in by the one before, or are still in their handshake and will be asked with each request."""
        parted = self._connected()
        for protocol in parted:
            protocol.shutdown()
        log.info("the client CA was replaced; closing open connections", count=len(parted))

    def _is_trusted(self, client_cas: frozenset[str]) -> bool:
        self._certificates.look()
        return client_cas <= self._certificates.client_cas

    async def _greet(
        self, connection: socket.socket, address: tuple[str, int], make: Callable[[], PatientProtocol]
    ) -> None:
        """The spare is the same connection: asyncio closes its own as soon as a handshake fails."""
        tell = partial(self._refusals.tell, address[0], shown_address(*address))
        try:
            spare = connection.dup()
        except OSError as error:
            connection.close()
            tell(handshake_fault(error))
            return
        with spare:
            try:
                await self._handshake(connection, tell, make)
            except Exception as error:  # whatever a stranger sends ends nothing but his own connection
                tell(handshake_fault(error))
                if isinstance(error, HandshakeError):
                    await _say_and_close(spare, error.last_words())

    def _greeted_by(
        self, client_cas: frozenset[str], tell: Callable[[str], None], make: Callable[[], PatientProtocol]
    ) -> PatientProtocol:
        """A protocol that can tell of its peer from its first moment on."""
        protocol = make()
        if isinstance(protocol, TlsProtocol):
            protocol.tell = tell
            protocol.is_trusted = partial(self._is_trusted, client_cas)
            self._open.add(protocol)
        return protocol

    async def _handshake(
        self, connection: socket.socket, tell: Callable[[str], None], make: Callable[[], PatientProtocol]
    ) -> None:
        loop = asyncio.get_running_loop()
        context = self._certificates.context()
        crowded = len(self._greeted) > HANDSHAKES_MAX // 2
        await loop.connect_accepted_socket(
            partial(self._greeted_by, self._certificates.client_cas, tell, make),
            connection,
            ssl=context,
            ssl_handshake_timeout=min(self._handshake_s, CROWDED_S) if crowded else self._handshake_s,
            ssl_shutdown_timeout=CLOSING_S,
        )


async def _accepted(listener: socket.socket) -> tuple[socket.socket, tuple[str, int]]:
    """The next connection and its peer. asyncio's own sock_accept loses the one that comes as it is cancelled."""
    while True:
        await _readable(listener)
        try:
            connection, address = listener.accept()
            return connection, (address[0], address[1])
        except OSError as error:
            if error.errno in _OVER:
                raise
            if error.errno in _FULL:
                log.error("can't accept connections, trying again in a second", reason=error.strerror)
                await asyncio.sleep(1)


async def _readable(listener: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    ready: asyncio.Future[None] = loop.create_future()
    loop.add_reader(listener, _settle, ready)
    try:
        await ready
    finally:
        loop.remove_reader(listener)


def _settle(ready: "asyncio.Future[None]") -> None:
    if not ready.done():
        ready.set_result(None)


def _leave(room: asyncio.Semaphore, connection: socket.socket, greeting: "asyncio.Task[None]") -> None:
    """Whoever was not greeted to the end, or not at all, when the server stopped is not left hanging."""
    room.release()
    if greeting.cancelled():
        connection.close()


async def _say_and_close(spare: socket.socket, words: bytes) -> None:
    """Whoever does not listen is not waited for."""
    spare.setblocking(False)
    loop = asyncio.get_running_loop()
    with suppress(OSError, TimeoutError):
        async with asyncio.timeout(LINGER_S):
            await loop.sock_sendall(spare, words)
            spare.shutdown(socket.SHUT_WR)
            left = LINGER_BYTES_MAX
            while left > 0 and (got := await loop.sock_recv(spare, left)):
                left -= len(got)
