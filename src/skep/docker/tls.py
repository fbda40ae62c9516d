"""TLS for engine connections: loads certificates and explains handshake failures."""

import ssl
from pathlib import Path
from typing import Any

from skep.docker.decode import UnreachableError
from skep.model.docker.engine import TlsFiles
from skep.system.files import Stamps, stamps, unreadable
from skep.system.http_client import trusting


class RenewingContext(ssl.SSLContext):
    """Reloads changed TLS files before each connection, so that a removed CA is no longer trusted.

    OpenSSL cannot remove a CA from a context, so each reload builds a new one. If the new files are unusable, the
    previous context stays. The constructor raises like `tls_context`.
    """

    def __new__(cls, files: TlsFiles) -> "RenewingContext":
        return super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)

    def __init__(self, files: TlsFiles) -> None:
        self._files = files
        self._stamps = _stamps(files)
        self._context = tls_context(files)

    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        """Delegates to the current context."""
        self._reload()
        return self._context.wrap_bio(*args, **options)

    def _reload(self) -> None:
        now = _stamps(self._files)
        if now == self._stamps:
            return
        try:
            self._context = tls_context(self._files)
        except UnreachableError:
            return
        self._stamps = now


def _stamps(files: TlsFiles) -> Stamps:
    return stamps(path for path in (files.ca, files.cert, files.key) if path)


def tls_context(files: TlsFiles) -> ssl.SSLContext:
    """A client context for TLS 1.2 or newer. Raises UnreachableError if a file is unusable."""
    context = _trusting(files.ca) if files.ca else trusting()
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    if not files.verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    _load_client_certificate(context, files)
    return context


def _load_client_certificate(context: ssl.SSLContext, files: TlsFiles) -> None:
    if not files.cert and not files.key:
        return
    if not files.cert or not files.key:
        raise UnreachableError("a client certificate needs both a cert file and a key file")
    _text(files.cert, "certificate")
    if "ENCRYPTED" in _text(files.key, "key"):
        raise UnreachableError(f"the key {files.key} has a passphrase: remove it with `openssl pkey`")
    try:
        context.load_cert_chain(files.cert, files.key, password="")
    except ssl.SSLError as error:
        raise UnreachableError(
            f"{files.key} is not the key of the certificate {files.cert}, or one of them is not PEM: {error.reason}"
        ) from error


def _trusting(path: str) -> ssl.SSLContext:
    _text(path, "CA")
    try:
        return trusting(path)
    except ssl.SSLError as error:
        raise UnreachableError(f"the CA {path} contains no PEM certificate: {error.reason}") from error


def _text(path: str, what: str) -> str:
    """The file's text: ssl itself does not say which file it could not read."""
    try:
        return Path(path).read_text(encoding="utf-8", errors="replace")
    except OSError as error:
        raise UnreachableError(unreadable(what, path, error)) from error


_PLAIN = ("WRONG_VERSION_NUMBER", "HTTP_REQUEST", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG", "UNKNOWN_PROTOCOL")
"""OpenSSL's reasons for a response that is not TLS."""

_NAMES = (62, 64)
"""X509_V_ERR_HOSTNAME_MISMATCH and _IP_ADDRESS_MISMATCH."""
_UNKNOWN_ISSUER = (2, 18, 19, 20, 21)
"""X509_V_ERR_ codes for a chain that does not end at a trusted CA."""


def tls_fault(error: ssl.SSLError, files: TlsFiles) -> str:
    """Explains a failed handshake and how to fix it."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return _verification_fault(error, files)
    reason = error.reason or str(error)
    if any(word in reason for word in _PLAIN):
        return "this port uses plain HTTP: use the engine's TLS port (2376), or connect without TLS files"
    if "CERTIFICATE_REQUIRED" in reason or ("ALERT" in reason and not files.cert):
        return f"the engine requires a client certificate: provide cert.pem and key.pem ({reason})"
    if "ALERT" in reason:
        return f"the engine refused the client certificate {files.cert}: check that it trusts the issuer ({reason})"
    return f"TLS failed: {reason}"


def hung_up_fault(files: TlsFiles) -> str:
    """Explains a connection that the engine has closed right after the handshake.

    With TLS 1.3 the engine checks the client certificate after the handshake, and its alert can get lost.
    """
    if files.cert:
        return f"the engine disconnected after the handshake: it may have refused the client certificate {files.cert}"
    return "the engine disconnected after the handshake: it may require a client certificate (cert.pem and key.pem)"


def _verification_fault(error: ssl.SSLCertVerificationError, files: TlsFiles) -> str:
    signer = files.ca or "a CA that this host trusts"
    if error.verify_code in _NAMES:
        return f"its certificate is for another name ({error.verify_message}): use a name that is in the certificate"
    if error.verify_code in _UNKNOWN_ISSUER:
        return f"its certificate is not signed by {signer} ({error.verify_message}): provide the CA that signed it"
    return f"its certificate is not accepted: {error.verify_message}"
