"""The TLS contexts with which servers authenticate each other. All servers derive the same key from one secret."""

import hmac
import os
import secrets
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import Protocol

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

from skep.api.listeners.tls import AlertingContext
from skep.model.errors import SkepError

_NAME = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "skep server")])

# The certificate is valid at any date, because clocks can jump.
_FIRST_DAY = datetime(1950, 1, 1, tzinfo=UTC)
_LAST_DAY = datetime(9999, 12, 31, tzinfo=UTC)


class SecretSource(Protocol):
    """Knows the servers' secret, or None."""

    async def peer_secret(self) -> bytes | None: ...


class PeerKeys:
    """The server's and the client's TLS context for connections between servers. Implements `tls.Trust`.

    Until the store has a secret, a random one stands in, which no other server knows.
    """

    def __init__(self, source: SecretSource) -> None:
        self._source = source
        self._secret: bytes | None = None
        self.replaced: Callable[[], None] = lambda: None
        self._derive(secrets.token_bytes(32))

    async def update(self) -> None:
        """Follow the stored secret. Keeps the last one if the store cannot be read."""
        with suppress(SkepError):
            secret = await self._source.peer_secret()
            if secret is not None and secret != self._secret:
                self._derive(secret)
                if self._secret is not None:
                    self.replaced()
                self._secret = secret

    def context(self) -> ssl.SSLContext:
        """The context of the peer listener."""
        return self._server

    def reload(self) -> None:
        """Do nothing: there are no files to reload."""

    def _derive(self, secret: bytes) -> None:
        """Build both contexts. Each presents the secret's certificate, and trusts only that one."""
        certificate, key = _key_pair(secret)
        self.client_cas = frozenset([certificate.decode()])
        self._server = AlertingContext(ssl.PROTOCOL_TLS_SERVER)
        self.client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._server.num_tickets = 0
        for context in (self._server, self.client):
            context.minimum_version = ssl.TLSVersion.TLSv1_3
            context.check_hostname = False
            context.verify_mode = ssl.CERT_REQUIRED
            context.load_verify_locations(cadata=certificate.decode())
            with _piped(certificate) as certificate_path, _piped(key) as key_path:
                context.load_cert_chain(certificate_path, key_path)


def _key_pair(secret: bytes) -> tuple[bytes, bytes]:
    """A self-signed certificate and its key, as PEM. Ed25519 signs without randomness, so all servers get the same."""
    key = Ed25519PrivateKey.from_private_bytes(hmac.digest(secret, b"skep peer key", "sha256"))
    certificate = x509.CertificateBuilder(_NAME, _NAME, key.public_key(), 1, _FIRST_DAY, _LAST_DAY).sign(key, None)
    return certificate.public_bytes(Encoding.PEM), key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


@contextmanager
def _piped(content: bytes) -> Iterator[str]:
    """The path of a pipe with this short content. `ssl` loads keys only from paths, and this one must reach no disk."""
    reader, writer = os.pipe()
    try:
        with os.fdopen(writer, "wb") as pipe:
            pipe.write(content)
        yield f"/proc/self/fd/{reader}"
    finally:
        os.close(reader)
