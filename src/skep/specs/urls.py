"""Checks a service's URL and the settings of its probe. A fault never quotes the value, which may hold a login."""

import hashlib
import re
from urllib.parse import SplitResult, urlsplit

from skep.model.domains.urls import without_query
from skep.model.stack import ServiceOptions

URL_MAX = 2000
"""The longest URL, in characters. Proxies and browsers accept this many."""

CA_KIB_MAX = 64
"""The size limit of the certificates, which are stored with each revision. This is room for about 30."""

STATUS_MIN = 200
STATUS_MAX = 499
"""The highest status that may be expected. A proxy answers with 5xx for a service that it cannot reach."""

_AUTHORITY = re.compile(r"(?:\[[0-9a-fA-F:.]+\]|[\w-]+(?:\.[\w-]+)*\.?)(?::[0-9]+)?")
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[\sA-Za-z0-9+/=]+-----END CERTIFICATE-----", re.ASCII)


def url_fault(url: str) -> str:
    """The reason why the URL cannot be probed and linked, or ""."""
    if not url.startswith(("http://", "https://")):
        return "must start with https:// or http://"
    if re.match(r"https?://[^/?#]*@", url):
        return "must not contain credentials, because viewers and alerts show them; use a public path, or expect_status"
    if len(url) > URL_MAX:
        return f"must have at most {URL_MAX} characters"
    if not url.isprintable() or " " in url or "\\" in url:
        return "must not contain spaces, backslashes or control characters"
    return "" if _split(url) else "must have a valid host and port, as in https://shop.example.org/health"


def address_fault(address: str) -> str:
    """The reason why this is not HOST or HOST:PORT, or ""."""
    parts = _split(f"//{address}")
    return "" if parts and parts.netloc == address else "must be HOST or HOST:PORT, with an IPv6 address in brackets"


def _split(url: str) -> SplitResult | None:
    """The parts of a URL, or None if its host or port is invalid."""
    try:
        parts = urlsplit(url)
        (parts.hostname or "").encode("idna")
        return parts if _AUTHORITY.fullmatch(parts.netloc) and parts.port != 0 else None
    except ValueError:
        return None


def certificates_in(text: str) -> str:
    """Only the certificates of a PEM file, so that a private key beside them is never sent or stored."""
    return "".join(f"{line.strip()}\n" for block in _CERTIFICATE.findall(text) for line in block.splitlines())


def ca_fault(pem: str) -> str:
    """The reason why these certificates cannot be trusted, or ""."""
    import ssl  # noqa: PLC0415 - few stacks need it

    if len(pem) > CA_KIB_MAX * 1024:
        return f"must contain at most {CA_KIB_MAX} KiB of certificates; keep only those of your CA"
    if not pem or pem != certificates_in(pem):
        return "must contain certificates in PEM form, which start with -----BEGIN CERTIFICATE-----"
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)
    except ssl.SSLError:
        return "contains a damaged certificate"
    return ""


def shown_settings(options: ServiceOptions) -> dict[str, str]:
    """The settings that are given, for plans and histories."""
    shown = {
        "Domain": ", ".join(options.domains),
        "DomainPort": str(options.port or ""),
        "Middlewares": ", ".join(options.middlewares),
        "OpenPath": "true" if options.open_path else "",
        "Callers": ", ".join(options.callers),
        "Redirect": ", ".join(options.redirects),
        "RequestAlerts": "" if options.request_alerts else "false",
        "Hold": "" if options.hold else "false",
        "Sticky": "true" if options.sticky else "",
        "Scheme": "" if options.scheme == "http" else options.scheme,
        "URL": without_query(options.url),
        "ConnectTo": options.connect_to,
        "Ca": options.ca and f"sha256:{hashlib.sha256(options.ca.encode()).hexdigest()[:12]}",
        "ExpectStatus": str(options.expect_status or ""),
    }
    return {name: text for name, text in shown.items() if text}
