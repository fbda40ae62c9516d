"""The HTTPS listener: requires client certificates, reloads renewed files and logs rejected clients."""

import asyncio
import errno
import re
import socket
import ssl
import time
from collections import OrderedDict, deque
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Protocol
from weakref import WeakSet

from starlette.types import ASGIApp

from skep.api.access import Credential, Role, RoleGuard, cross_site_error, opens_page, sibling_page, tls_peer
from skep.api.error_body import Problem
from skep.api.limits import Client, connection_fault
from skep.api.listeners.server import LimitedProtocol, ServerTimeouts, listen_tcp, serve_on, shown_address
from skep.api.listeners.transports import cut_off
from skep.api.listeners.web_files import WebFiles
from skep.model.errors import RefusedError
from skep.specs.endpoints import https_origins, listen_address
from skep.system.files import Stamps, stamps, unreadable
from skep.system.logs import log

# --- Failed handshakes

PLAIN_ANSWER = (
    b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"
    b"this port speaks HTTPS: use https://\n"
)
"""The response to plain HTTP clients, which cannot read a TLS alert."""

NO_CERTIFICATE = "no client certificate was sent"
EXPIRED = "the client certificate has expired"
PLAIN_HTTP = "the client uses plain HTTP"


class HandshakeError(ssl.SSLError):
    """A failed handshake with its unsent TLS `alert`. asyncio would drop the alert, and the client would only see a
    closed connection."""

    def __init__(self, cause: ssl.SSLError, alert: bytes) -> None:
        super().__init__(*cause.args)
        self.cause = cause
        self.alert = alert

    def final_bytes(self) -> bytes:
        """The bytes to send before closing the connection."""
        return PLAIN_ANSWER if handshake_fault(self.cause) == PLAIN_HTTP else self.alert


class _AlertingObject(ssl.SSLObject):
    """A TLS connection whose failed handshake raises HandshakeError, also if it resumes an expired client's session."""

    outgoing: ssl.MemoryBIO

    def do_handshake(self) -> None:
        try:
            super().do_handshake()
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError, ssl.SSLSyscallError):
            raise
        except ssl.SSLError as error:
            raise HandshakeError(error, self.outgoing.read()) from error
        if self.session_reused and _is_expired(self.getpeercert()):
            raise HandshakeError(_expired(), b"")


def _is_expired(certificate: Mapping[str, Any] | None) -> bool:
    """Whether a certificate is expired or missing."""
    return not certificate or ssl.cert_time_to_seconds(certificate["notAfter"]) <= time.time()


def _expired() -> ssl.SSLCertVerificationError:
    """The error that OpenSSL raises for an expired certificate."""
    error = ssl.SSLCertVerificationError(1, "certificate has expired")
    error.verify_code = _EXPIRED
    error.verify_message = "certificate has expired"
    return error


class AlertingContext(ssl.SSLContext):
    """A context whose handshakes fail with HandshakeError.

    Python cannot disable OpenSSL's TLS 1.2 session cache, so resumed sessions are checked for an expired certificate. A
    change of CA creates a new context with an empty cache.
    """

    sslobject_class = _AlertingObject

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *args: Any, **options: Any) -> ssl.SSLObject:
        """Keep the outgoing buffer, to read the alert from it."""
        made = super().wrap_bio(incoming, outgoing, *args, **options)
        assert isinstance(made, _AlertingObject)
        made.outgoing = outgoing
        return made


_EXPIRED = 10
_VERIFICATION = {
    **dict.fromkeys((2, 7, 18, 19, 20, 21), "the client certificate is not signed by the client CA"),
    9: "the client certificate is not valid yet",
    _EXPIRED: EXPIRED,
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
    """The reason for a failed handshake. Contains no text that the client controls."""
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


# --- Loading certificates

RELOAD_INTERVAL_S = 2.0
"""The interval between checks for renewed files. A check takes three stat calls and runs only if there are clients."""

CLIENT_CA = "client CA"

_CERTIFICATE = re.compile(r"BEGIN [A-Z ]*CERTIFICATE-----(.+?)-----END", re.DOTALL)


@dataclass(frozen=True, slots=True)
class ServerFiles:
    """Paths of PEM files: the server certificate, its key and the client CA."""

    cert: str
    key: str
    client_ca: str

    def stamps(self) -> Stamps:
        """A value that changes when any of the files does."""
        return stamps((self.cert, self.key, self.client_ca))


class Trust(Protocol):
    """The source of a listener's TLS context. `Certificates` explains the members."""

    client_cas: frozenset[str]
    replaced: Callable[[], None]

    def context(self) -> ssl.SSLContext: ...
    def reload(self) -> None: ...


class Certificates:
    """The TLS context of a server. Renewed files apply to new connections.

    `client_cas` are the trusted CA certificates. `replaced` is called when one is removed, because open connections may
    depend on it.
    """

    replaced: Callable[[], None]

    def __init__(
        self,
        files: ServerFiles,
        reload_interval_s: float = RELOAD_INTERVAL_S,
        check_use: Callable[[str], None] = lambda path: None,
    ) -> None:
        """Load the files. Raises RefusedError if one is unusable.

        `check_use` raises it for a certificate that is not a server's.
        """
        self.files = files
        self._check_use = check_use
        self._reload_interval_s = reload_interval_s
        self.replaced = lambda: None
        self._stamps = files.stamps()
        self.client_cas = _certificates_in(_read_text(files.client_ca, CLIENT_CA))
        check_use(files.cert)
        self._context = server_context(files)
        self._checked_s = time.monotonic()

    def context(self) -> ssl.SSLContext:
        """The context for the next connection. Unusable new files are logged once, and the old context stays."""
        if time.monotonic() - self._checked_s >= self._reload_interval_s:
            self.reload()
        return self._context

    def reload(self) -> None:
        """Reload the files if they have changed."""
        self._checked_s = time.monotonic()
        now = self.files.stamps()
        if now == self._stamps:
            return
        self._stamps = now
        try:
            client_cas = _certificates_in(_read_text(self.files.client_ca, CLIENT_CA))
            self._check_use(self.files.cert)
            self._context = server_context(self.files)
        except RefusedError as error:
            log.warning("cannot load the renewed certificates; keeping the old ones", reason=str(error))
            return
        log.info("certificates were renewed", cert=self.files.cert, client_ca=self.files.client_ca)
        before = self.client_cas
        self.client_cas = client_cas
        if before - client_cas:  # a CA was removed
            self.replaced()


def server_context(files: ServerFiles) -> ssl.SSLContext:
    """Require TLS 1.2 or later and a client certificate signed by the CA. Raises RefusedError for unusable files."""
    context = AlertingContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_mode = ssl.CERT_REQUIRED
    # A session ticket would skip the check of the certificate, which may have expired since.
    context.options |= ssl.OP_NO_TICKET | ssl.OP_NO_RENEGOTIATION
    context.num_tickets = 0
    _load_key_pair(context, files)
    _load_ca(context, files.client_ca)
    return context


def _load_key_pair(context: ssl.SSLContext, files: ServerFiles) -> None:
    _read_text(files.cert, "certificate")
    if "ENCRYPTED" in _read_text(files.key, "key"):
        raise RefusedError(f"the key {files.key} has a passphrase, which is not supported: use an unencrypted key")
    try:
        context.load_cert_chain(files.cert, files.key, password="")
    except OSError as error:
        raise RefusedError(
            f"{files.key} is not the key of the certificate {files.cert}, or one of them is not PEM: {_reason(error)}"
        ) from error


def _load_ca(context: ssl.SSLContext, path: str) -> None:
    _read_text(path, CLIENT_CA)
    try:
        context.load_verify_locations(path)
    except OSError as error:
        raise RefusedError(f"the client CA {path} contains no PEM certificate: {_reason(error)}") from error


def _reason(error: OSError) -> str:
    """OpenSSL's reason, or the system's if the file has disappeared."""
    return str(error.reason if isinstance(error, ssl.SSLError) else error.strerror)


def _certificates_in(pem: str) -> frozenset[str]:
    """The Base64 text of each certificate in a PEM file, without white space."""
    return frozenset("".join(found.split()) for found in _CERTIFICATE.findall(pem))


def _read_text(path: str, what: str) -> str:
    """The file's text: ssl itself does not say which file it could not read."""
    try:
        return Path(path).read_text(encoding="utf-8", errors="replace")
    except OSError as error:
        raise RefusedError(unreadable(what, path, error)) from error


# --- Logging rejected clients

LOG_AGAIN_AFTER_S = 60.0
"""The same host and reason are logged again after this time, with the number of repeats."""

HOSTS_MAX = 1024
"""Tracked pairs of host and reason. The oldest is evicted, so changing addresses cannot exhaust memory."""


class RefusalLog:
    """Logs rejected clients, rate-limited per host and reason."""

    def __init__(self, clock_s: Callable[[], float] = time.monotonic) -> None:
        self._clock_s = clock_s
        # By host and reason: the time of the last log line, and the repeats since then.
        self._logged: OrderedDict[tuple[str, str], tuple[float, int]] = OrderedDict()

    def log_refusal(self, host: str, peer: str, reason: str) -> None:
        """Log a rejection, or only count it if it repeats a recent one. `peer` is the client's host and port."""
        now_s = self._clock_s()
        logged_s, repeats = self._logged.get((host, reason), (-LOG_AGAIN_AFTER_S, 0))
        if now_s - logged_s < LOG_AGAIN_AFTER_S:
            self._logged[host, reason] = logged_s, repeats + 1
            return
        self._logged[host, reason] = now_s, 0
        self._logged.move_to_end((host, reason))
        if len(self._logged) > HOSTS_MAX:
            self._logged.popitem(last=False)
        log.warning("refused over TLS", peer=peer, reason=reason, **({"meanwhile": repeats} if repeats else {}))


# --- The server

FLAG = "--tls-listen"

HANDSHAKE_S = 10.0
"""The handshake timeout. An unauthenticated client can hold a slot for this long."""

HANDSHAKES_MAX = 256
"""Concurrent handshakes; further clients wait in the backlog. Each takes a file descriptor and about 300 kB."""

CROWDED_S = 2.0
"""The handshake timeout while over half of the slots are taken. Without it, 600 idle connections were measured to delay
the next client by 20 s."""

CLOSING_S = 5
"""The timeout for the client's side of the TLS shutdown."""

LINGER_S = 1.0
LINGER_BYTES_MAX = 64 * 1024
"""Bytes to discard from a rejected client. Closing with unread data would reset the connection and lose the alert."""

DISMISSED_MAX = 32
"""Connections above a limit that stay open, so that their clients can read the refusal. Older ones are cut off."""

_OUT_OF_RESOURCES = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
_LISTENER_CLOSED = (errno.EBADF, errno.EINVAL, errno.ENOTSOCK)
"""The listening socket is closed. Other errors of accept concern a single lost connection."""


class TlsProtocol(LimitedProtocol):
    """A TLS connection. Puts the certificate's name into the scope's state as `peer`, and its role for RoleGuard.

    `log_refusal` logs a rejection: on connect for a client without a role, and on a write for a viewer.
    `is_trusted` checks that the CAs from the time of the handshake are still trusted.
    `claim` counts the connection as its `holder`'s, or returns why the port has no room for it.
    `web_servers` are the origins of the servers that share the store.
    """

    log_refusal: Callable[[str], None]
    is_trusted: Callable[[], bool]
    claim: Callable[["TlsProtocol", Client], str]
    web_servers: tuple[str, ...] = ()
    is_limited = True
    holder: Client | None = None
    expires_s: float

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._stop = asyncio.Event()
        certificate = transport.get_extra_info("ssl_object").getpeercert()
        self.tls_peer = tls_peer(certificate)
        self.expires_s = ssl.cert_time_to_seconds(certificate["notAfter"])
        may_change = self.tls_peer.role is Role.ADMIN
        self.app_state = {
            **self.app_state,
            "stop": self._stop,
            "peer": self.tls_peer.name,
            "may_change": may_change,
            "tls_peer": self.tls_peer,
            "log_refusal": self.log_refusal,
            "web_servers": self.web_servers,
            "credential": Credential(self.tls_peer.name),
        }
        if self.tls_peer.role is Role.NONE:
            self.log_refusal(self.tls_peer.restriction())
        if self.is_limited and (fault := self.claim(self, Client.of(self.app_state))):
            self.log_refusal(fault)
            self.app_state["refused"] = (503, Problem(fault, "Unavailable"), {"connection": "close"})

    def connection_lost(self, exc: Exception | None) -> None:
        """End this client's long poll, which a shutdown would no longer find."""
        super().connection_lost(exc)
        self._stop.set()

    def on_headers_complete(self) -> None:
        self.scope["state"]["abort"] = self.abort
        if self.expires_s <= time.time():
            self.scope["state"]["refused"] = (403, Problem(EXPIRED, "Forbidden"), {"connection": "close"})
        if not self.is_trusted():
            self._disconnect()
            return
        method = self.parser.get_method().decode()
        path = self.url.partition(b"?")[0].decode("latin-1")
        is_exempt = opens_page(method, path, self.headers) or sibling_page(method, path, self.headers, self.web_servers)
        cross_site_fault = cross_site_error(self.headers)
        if cross_site_fault and not is_exempt:
            self.log_refusal(f"{self.tls_peer.name}: {cross_site_fault}")
            self.scope["state"]["refused"] = (403, Problem(cross_site_fault, "Forbidden"))
        super().on_headers_complete()

    def _disconnect(self) -> None:
        """Close the connection without running the request. The client can retry with a certificate of the new CA."""
        self.shutdown()
        self.scope["state"]["refused"] = (403, Problem("the client CA was replaced", "Forbidden"))
        super().on_headers_complete()

    def shutdown(self) -> None:
        """End streams at once, let any other request finish, and then close the connection."""
        self._stop.set()
        if not self.transport.is_closing():
            super().shutdown()


class TlsServer:
    """Serves the API and the web page over TLS on HOST:PORT. `port` is 0 until the server listens."""

    def __init__(
        self,
        address: str,
        app: ASGIApp,
        certificates: Certificates,
        timeouts: ServerTimeouts | None = None,
        handshake_s: float = HANDSHAKE_S,
        *,
        web_servers: str = "",
    ) -> None:
        """Raises ValueError for an invalid address."""
        self._web_servers = https_origins(web_servers)
        self._host, self._requested_port = listen_address(address)
        self._app = app
        self._timeouts = timeouts or ServerTimeouts()
        self._acceptor = TlsAcceptor(certificates, RefusalLog(), handshake_s)
        self.port = 0

    async def serve(self, stop: asyncio.Event) -> None:
        """Serve until `stop`. Raises UnavailableError if the address is in use."""
        with listen_tcp(self._host, self._requested_port, FLAG) as listener:
            self.port = listener.getsockname()[1]
            log.info("serving HTTPS", address=shown_address(self._host, self.port))

            class OwnProtocol(TlsProtocol):
                web_servers = self._web_servers

            app = WebFiles(RoleGuard(self._app), self._web_servers)
            await serve_on(listener, app, OwnProtocol, self._timeouts, stop, self._acceptor.admit)


class TlsAcceptor:
    """Accepts connections and runs their handshakes. asyncio's own servers do not report failed handshakes."""

    def __init__(
        self,
        certificates: Trust,
        refusals: RefusalLog,
        handshake_s: float,
        prepare: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Set up the acceptor. `prepare` runs before each handshake."""
        self._prepare = prepare
        self._certificates = certificates
        self._refusals = refusals
        self._handshake_s = handshake_s
        self._handshakes: set[asyncio.Task[None]] = set()
        self._open: WeakSet[TlsProtocol] = WeakSet()
        self._dismissed: deque[asyncio.Transport] = deque()
        certificates.replaced = self._disconnect

    async def admit(self, listener: socket.socket, make: Callable[[], LimitedProtocol]) -> None:
        """Accept connections until cancelled. No client can end the loop."""
        slots = asyncio.Semaphore(HANDSHAKES_MAX)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._watch())
            while True:
                await slots.acquire()
                connection, address = await _accept(listener)
                task = tasks.create_task(self._connect(connection, address, make))
                self._handshakes.add(task)
                task.add_done_callback(self._handshakes.discard)
                task.add_done_callback(partial(_release_slot, slots, connection))

    async def _watch(self) -> None:
        """Check the files and the clients' certificates, because streaming and waiting clients trigger no check."""
        while True:
            until_expiry_s = [protocol.expires_s - time.time() for protocol in self._connected()]
            await asyncio.sleep(min([RELOAD_INTERVAL_S, *until_expiry_s]))
            if self._connected():
                self._certificates.reload()
            for protocol in self._connected():
                if protocol.expires_s <= time.time():
                    protocol.log_refusal(EXPIRED)
                    protocol.abort()

    def _connected(self) -> list[TlsProtocol]:
        return [
            protocol
            for protocol in self._open
            if protocol.transport is not None and not protocol.transport.is_closing()
        ]

    def _disconnect(self) -> None:
        """Close all connections, which the old CA admitted. Handshakes in progress are checked at their first
        request."""
        protocols = self._connected()
        for protocol in protocols:
            protocol.shutdown()
        log.info("the client CA was replaced; closing open connections", count=len(protocols))

    def _claim(self, protocol: TlsProtocol, client: Client) -> str:
        """Count a connection as the client's, or return why the port has no room for it."""
        holders = [other.holder for other in self._connected() if other.holder]
        if fault := connection_fault(client, holders):
            self._dismissed.append(protocol.transport)
            if len(self._dismissed) > DISMISSED_MAX:
                cut_off(self._dismissed.popleft())
        else:
            protocol.holder = client
        return fault

    def _is_trusted(self, client_cas: frozenset[str]) -> bool:
        """Whether all of these CAs are still trusted, after a check for renewed files."""
        self._certificates.reload()
        return client_cas <= self._certificates.client_cas

    async def _connect(
        self, connection: socket.socket, address: tuple[str, int], make: Callable[[], LimitedProtocol]
    ) -> None:
        """Run a handshake. asyncio closes the socket on failure, so a duplicate is kept for sending the alert."""
        log_refusal = partial(self._refusals.log_refusal, address[0], shown_address(*address))
        try:
            spare = connection.dup()
        except OSError as error:
            connection.close()
            log_refusal(handshake_fault(error))
            return
        with spare:
            try:
                await self._handshake(connection, log_refusal, make)
            except Exception as error:  # bad input must end only this connection
                log_refusal(handshake_fault(error))
                if isinstance(error, HandshakeError):
                    await _send_and_close(spare, error.final_bytes())

    def _make_protocol(
        self, client_cas: frozenset[str], log_refusal: Callable[[str], None], make: Callable[[], LimitedProtocol]
    ) -> LimitedProtocol:
        """Create a protocol whose callbacks are set before `connection_made` runs."""
        protocol = make()
        if isinstance(protocol, TlsProtocol):
            protocol.log_refusal = log_refusal
            protocol.is_trusted = partial(self._is_trusted, client_cas)
            protocol.claim = self._claim
            self._open.add(protocol)
        return protocol

    async def _handshake(
        self, connection: socket.socket, log_refusal: Callable[[str], None], make: Callable[[], LimitedProtocol]
    ) -> None:
        loop = asyncio.get_running_loop()
        if self._prepare:
            await self._prepare()
        context = self._certificates.context()
        crowded = len(self._handshakes) > HANDSHAKES_MAX // 2
        await loop.connect_accepted_socket(
            partial(self._make_protocol, self._certificates.client_cas, log_refusal, make),
            connection,
            ssl=context,
            ssl_handshake_timeout=min(self._handshake_s, CROWDED_S) if crowded else self._handshake_s,
            ssl_shutdown_timeout=CLOSING_S,
        )


async def _accept(listener: socket.socket) -> tuple[socket.socket, tuple[str, int]]:
    """The next connection and its address. asyncio's sock_accept loses a connection if it is cancelled as one
    arrives."""
    while True:
        await _wait_until_readable(listener)
        try:
            connection, address = listener.accept()
            return connection, (address[0], address[1])
        except OSError as error:
            if error.errno in _LISTENER_CLOSED:
                raise
            if error.errno in _OUT_OF_RESOURCES:
                log.error("can't accept connections, trying again in a second", reason=error.strerror)
                await asyncio.sleep(1)


async def _wait_until_readable(listener: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    ready: asyncio.Future[None] = loop.create_future()
    loop.add_reader(listener, _resolve, ready)
    try:
        await ready
    finally:
        loop.remove_reader(listener)


def _resolve(ready: "asyncio.Future[None]") -> None:
    if not ready.done():
        ready.set_result(None)


def _release_slot(slots: asyncio.Semaphore, connection: socket.socket, handshake: "asyncio.Task[None]") -> None:
    """Release the slot, and close the connection if a shutdown cancelled its handshake."""
    slots.release()
    if handshake.cancelled():
        connection.close()


async def _send_and_close(spare: socket.socket, final_bytes: bytes) -> None:
    """Send the last bytes to a rejected client, for at most LINGER_S."""
    spare.setblocking(False)
    loop = asyncio.get_running_loop()
    with suppress(OSError, TimeoutError):
        async with asyncio.timeout(LINGER_S):
            await loop.sock_sendall(spare, final_bytes)
            spare.shutdown(socket.SHUT_WR)
            left = LINGER_BYTES_MAX
            while left > 0 and (got := await loop.sock_recv(spare, left)):
                left -= len(got)
