"""A real server over TLS, on a thread of its own, and clients with and without certificates."""

import asyncio
import http.client
import socket
import ssl
from contextlib import AbstractContextManager
from pathlib import Path

from skep.api.app import create_api
from skep.api.listeners.tls import Certificates, ServerFiles, TlsServer
from skep.controller.control_plane import ControlPlane
from tests.api.running import Answer
from tests.api.tls_certificates import CLIENT, SERVER, Pair, Subject, TestAuthority
from tests.server_thread import DEADLINE_S, ServerThread


class TlsRunning(ServerThread):
    """A server, with the CA that its clients' certificates come from."""

    def __init__(self, authority: TestAuthority, own: Pair, server: TlsServer) -> None:
        super().__init__()
        self.authority, self.own, self.server = authority, own, server

    async def serve(self, stop: asyncio.Event) -> None:
        await self.server.serve(stop)

    def listens(self) -> bool:
        return bool(self.port)

    @property
    def port(self) -> int:
        return self.server.port

    def context(self, pair: Pair | None) -> ssl.SSLContext:
        """A client's, that trusts the server."""
        context = ssl.create_default_context(cafile=self.authority.ca)
        if pair:
            context.load_cert_chain(pair.cert, pair.key)
        return context

    def ask(self, pair: Pair | None, method: str, path: str, body: bytes | None = None, **headers: str) -> Answer:
        """With a certificate, if there is one. `headers` are written with _ for -."""
        context = self.context(pair)
        sent = {"Content-Type": "application/json"} if body else {}
        sent |= {name.replace("_", "-"): value for name, value in headers.items()}
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=DEADLINE_S, context=context)
        try:
            connection.request(method, path, body, sent)
            response = connection.getresponse()
            return Answer(response.status, dict(response.getheaders()), response.read())
        finally:
            connection.close()

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.port), DEADLINE_S)


def tls_running(
    front: ControlPlane, folder: Path, reload_interval_s: float = 0.0, handshake_s: float = DEADLINE_S
) -> AbstractContextManager[TlsRunning]:
    """Served until the block ends; certificates are looked at with each connection unless told otherwise."""
    authority = TestAuthority(folder / "ca")
    own = authority.issue(Subject("server", usages=(SERVER, CLIENT)))
    certificates = Certificates(ServerFiles(own.cert, own.key, authority.ca), reload_interval_s)
    server = TlsServer("127.0.0.1:0", create_api(front), certificates, handshake_s=handshake_s)
    return TlsRunning(authority, own, server).running()
