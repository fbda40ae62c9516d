"""Connects to one server over TLS, with a client certificate."""

import socket
import ssl
from functools import cache
from pathlib import Path
from urllib.parse import urlsplit

from skep.cli.connection.client import Client, UnusableError
from skep.cli.terminal.errors import CommandError
from skep.system.folders import expanded

FILES = ("ca.pem", "cert.pem", "key.pem")


class TlsClient(Client):
    """A client for one server over TLS.

    `path` is the server's URL. Raises CommandError if the URL or the certificate is invalid.
    """

    is_local = False
    would_block = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)

    def __init__(self, url: str, cert_path: str) -> None:
        super().__init__(url.removesuffix("/"))
        self._address = _address(url)
        if not cert_path:
            raise CommandError(
                f"{url} requires a client certificate: name its directory with --cert-path or SKEP_CERT_PATH"
            )
        self._folder = expanded(cert_path)
        self._context = _context(self._folder)

    def open(self, timeout_s: float) -> socket.socket:
        with socket.create_connection(self._address, timeout_s) as plain:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return self._context.wrap_socket(plain, server_hostname=self._address[0])

    def explained(self, error: Exception) -> Exception:
        if isinstance(error, ssl.SSLCertVerificationError):
            return UnusableError(f"its certificate fails the check with {self._folder}/ca.pem: {error.verify_message}")
        if not isinstance(error, ssl.SSLError):
            return error
        reason = (error.reason or "").lower().replace("_", " ")
        if "alert" in reason:
            return UnusableError(f"it rejects {self._folder}/cert.pem ({reason.partition('alert ')[2]}): see its log")
        if isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError | ssl.SSLSyscallError):
            return ConnectionResetError("it closed the connection")
        return UnusableError(f"TLS failed ({reason}): use the port of --tls-listen")


def _address(url: str) -> tuple[str, int]:
    try:
        parts = urlsplit(url)
        if "@" in parts.netloc:
            raise CommandError("the addresses in --server cannot contain a user or password: use --cert-path")
        if parts.hostname and parts.port and url.removesuffix("/") == f"https://{parts.netloc}":
            return parts.hostname.encode("idna").decode(), parts.port
    except ValueError:
        pass
    raise CommandError(f"{url!r} is not a server's address: use https://HOST:PORT in --server")


@cache
def _context(folder: Path) -> ssl.SSLContext:
    advice = f"--cert-path must name a directory with {', '.join(FILES)}, as `skep certs client` writes it"
    files = [folder / name for name in FILES]
    ca, cert, key = files
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        for file in files:
            file.open("rb").close()  # ssl does not name the file in its errors
        context.load_verify_locations(ca)
        context.load_cert_chain(cert, key, password="")  # an empty password prevents a prompt
    except ssl.SSLError as error:
        fault = "a file is not PEM, or the key has a passphrase or belongs to another certificate"
        raise CommandError(f"cannot load the certificate in {folder}: {fault}; {advice}") from error
    except OSError as error:
        raise CommandError(f"cannot read {error.filename}: {error.strerror}; {advice}") from error
    return context
