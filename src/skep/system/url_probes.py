"""Asks for a service's URL as a new visitor would: on a new connection, and with a check of the certificate."""

import asyncio
import re
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote, urljoin, urlsplit

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from aiohttp.connector import Connection
from yarl import URL

from skep import __version__
from skep.model.domains import ROUTER_HEADER
from skep.model.errors import shortened
from skep.model.urls import PROBE_S, UrlCheck, UrlFault, UrlReply
from skep.system.http_client import connection_cause, system_tls_context, trusting

REDIRECTS_MAX = 5

ORIGIN_MAX = 300
"""Characters of a redirect's target in a message. No real host name is longer."""

HEADER_BYTES_MAX = 256 * 1024
"""The size limit of one header. Chromium allows this much for all of them, and the library only 8,190 bytes."""

HEADERS_MAX = 1000

_LOOKUPS = ThreadPoolExecutor(8, "url-lookup")
"""A silent name server blocks these threads, and so leaves those of the event loop to the rest of the server."""


class HttpProbes:
    """Probes URLs over HTTP. Implements `ports.UrlProbes`.

    It reads no body, and uses no proxy or login from the environment.
    """

    def __init__(self, timeout_s: float = PROBE_S) -> None:
        self._timeout_s = timeout_s

    async def probe(self, check: UrlCheck) -> UrlReply:
        try:
            async with asyncio.timeout(self._timeout_s), _session(check) as session:
                return await _follow(session, check)
        except TimeoutError:
            return UrlReply(f"no response within {self._timeout_s:g} s", fault=UrlFault.CONNECTION)
        except (aiohttp.ClientError, OSError, ValueError) as error:
            return _failure(error)


def _session(check: UrlCheck) -> aiohttp.ClientSession:
    tls = trusting(pem=check.ca) if check.ca else system_tls_context()
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(ssl=tls, resolver=_Resolver(), use_dns_cache=False, force_close=True),
        headers={"User-Agent": f"skep/{__version__}"},
        cookie_jar=aiohttp.CookieJar(unsafe=True),  # also keeps the cookies of an IP address, for a redirect
        response_class=_Response,
        auto_decompress=False,
        max_line_size=HEADER_BYTES_MAX,
        max_field_size=HEADER_BYTES_MAX,
        max_headers=HEADERS_MAX,
    )


async def _follow(session: aiohttp.ClientSession, check: UrlCheck) -> UrlReply:
    """Request the URL, and follow redirects within its origin.

    A redirect to another origin is no answer: a proxy sends those to HTTPS or to a login without the service.
    With a mark, the first response counts.
    """
    url = _as_written(check.url)
    remark = f", after {REDIRECTS_MAX} redirects"
    for _ in range(REDIRECTS_MAX + 1):
        response = await _get(session, url, check.connect_to)
        location = response.headers.get("Location")
        if check.mark or check.accepts(response.status) or not (location and 300 <= response.status < 400):
            remark = ""
            break
        target = _as_written(urljoin(str(url), location))
        if (target.scheme, target.raw_host, target.port) != (url.scheme, url.raw_host, url.port):
            remark = f", a redirect to {shortened(ascii(str(target.origin()))[1:-1], ORIGIN_MAX)}"
            break
        url = target
    is_marked = bool(check.mark) and check.mark in response.headers.getall(ROUTER_HEADER, ())
    if check.mark and not is_marked and check.accepts(response.status):
        remark = ", but not from the service's router"
    return UrlReply(f"HTTP {response.status}{remark}", response.status, valid_s=response.valid_s, is_marked=is_marked)


def _as_written(url: str) -> URL:
    """The URL without a login or fragment. Its escapes stay as they are, whereas the library would turn %2F into /."""
    parts = urlsplit(url)
    target = f"{parts.path or '/'}?{parts.query}" if parts.query else parts.path or "/"
    escaped = re.sub(r'[^!-~]|["<>]', lambda found: quote(found[0], errors="surrogateescape"), target)
    return URL(f"{URL(url).origin()}{escaped}", encoded=True)


async def _get(session: aiohttp.ClientSession, url: URL, connect_to: str) -> "_Response":
    """Request `url`, from the address `connect_to` if one is given. The Host header and the TLS name stay the URL's."""
    peer = URL(f"//{connect_to}") if connect_to else url
    async with session.get(
        url.with_host(peer.raw_host or "").with_port(peer.explicit_port or url.port),
        headers={"Host": url.host_port_subcomponent or ""},
        server_hostname=(url.raw_host or "").rstrip(".") if url.scheme == "https" else None,
        allow_redirects=False,
    ) as response:
        assert isinstance(response, _Response)
        return response


def _failure(error: Exception) -> UrlReply:
    """The reply for a failed request, in skep's own words.

    The texts of the library's errors repeat the URL, with its query.
    """
    match error:
        case aiohttp.ClientConnectorCertificateError():
            why = getattr(error.certificate_error, "verify_message", "it is invalid").rstrip(".")
            return UrlReply(f"untrusted certificate: {why}", fault=UrlFault.CERTIFICATE)
        case aiohttp.ClientSSLError():
            why = getattr(error.os_error, "reason", None) or "unknown error"
            return UrlReply(f"the TLS handshake failed: {why.lower().replace('_', ' ')}", fault=UrlFault.CERTIFICATE)
        case aiohttp.ClientConnectorDNSError():
            return UrlReply(f"cannot resolve {error.host}: {error.os_error.strerror}", fault=UrlFault.NAME)
        case aiohttp.ClientConnectorError():
            why = connection_cause(error.os_error) or "the connection was closed"
            return UrlReply(f"cannot connect to port {error.port} of {error.host}: {why}", fault=UrlFault.CONNECTION)
    return UrlReply(f"no valid response ({type(error).__name__})", fault=UrlFault.RESPONSE)


class _Response(aiohttp.ClientResponse):
    """A response that notes the certificate's validity first, because a short one gives up its connection at once."""

    valid_s: tuple[float, float] | None = None

    async def start(self, connection: Connection) -> aiohttp.ClientResponse:
        certificate = connection.transport.get_extra_info("peercert") if connection.transport else None
        if certificate:
            start_s, end_s = (ssl.cert_time_to_seconds(certificate[name]) for name in ("notBefore", "notAfter"))
            self.valid_s = float(start_s), float(end_s)
        return await super().start(connection)


class _Resolver(AbstractResolver):
    """Resolves host names on the threads of _LOOKUPS."""

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        found = await asyncio.wrap_future(_LOOKUPS.submit(socket.getaddrinfo, host, port, family, socket.SOCK_STREAM))
        return [
            ResolveResult(hostname=host, host=str(address[0]), port=port, family=kind, proto=proto, flags=0)
            for kind, _, proto, _, address in found
        ]

    async def close(self) -> None:
        return
