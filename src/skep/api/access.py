"""Who may ask: loopback, browsers, certificate roles."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

import structlog
from starlette.types import ASGIApp, Receive, Scope, Send

from skep.api.errors import Problem, problem_answer
from skep.api.server import Patience, PatientProtocol, listen_tcp, serve_on
from skep.specs.endpoints import loopback_address

# --- Web pages: what a browser says of the page that made it send a request. Programs say nothing of the kind.

ORIGIN, FETCH_SITE = b"origin", b"sec-fetch-site"
"""Headers that browsers add; a page can neither leave them out nor change them."""

_OWN = (b"none", b"same-origin")
"""Somebody typed the address, or a page of this very server asks."""


def foreign_page(headers: Sequence[tuple[bytes, bytes]]) -> str:
    """Why a request is refused that another site's page made a browser send, with the certificate that the browser
    holds; empty when it is not. `headers` have lower-case names."""
    sent = dict(headers)
    site, origin = sent.get(FETCH_SITE), sent.get(ORIGIN)
    if site in _OWN or (site is None and origin in (None, b"https://" + sent.get(b"host", b""))):
        return ""
    header = ORIGIN if site is None else FETCH_SITE
    return f"cross-site requests are not allowed: the header {header.decode()} shows that another site sent this one"


# --- Plain HTTP on this host's loopback, for those who ask for it: everybody on the host may use it, no web page may.

log = structlog.get_logger()

FLAG = "--insecure-http"

_HOSTS = ("127.0.0.1", "localhost", "[::1]")
"""What a client of this host calls it. Any other name is that of a web page whose DNS points here."""


class LoopbackProtocol(PatientProtocol):
    """Who is at the other end is any user of this host: `peer` is `127.0.0.1 (insecure HTTP)`."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        host = transport.get_extra_info("peername")[0]
        self.app_state = {**self.app_state, "peer": f"{host} (insecure HTTP)", "may_change": True}


class LoopbackServer:
    """The application on `address`, as `loopback_address` takes it. It may be served on a unix socket as well.

    `port` is the one it listens on, 0 before.
    """

    def __init__(self, address: str, app: ASGIApp, patience: Patience | None = None) -> None:
        self._host, self._wanted = loopback_address(address)
        self._app, self._patience = app, patience or Patience()
        self.port = 0

    async def serve(self, stop: asyncio.Event) -> None:
        """Answer until `stop`. UnavailableError where the address is taken."""
        with listen_tcp(self._host, self._wanted, FLAG) as listener:
            self.port = listener.getsockname()[1]
            shown = f"[{self._host}]" if ":" in self._host else self._host
            log.warning("serving insecure HTTP: every local user has access", address=f"{shown}:{self.port}")
            guard = PageGuard(self._app, (*_HOSTS, shown), self.port)
            await serve_on(listener, guard, LoopbackProtocol, self._patience, stop)


class PageGuard:
    """Lets only those through who are no web page: 403 for a foreign Host and for what only browsers send."""

    def __init__(self, app: ASGIApp, hosts: Sequence[str], port: int) -> None:
        self._app = app
        self._hosts = {f"{host}:{port}".encode() for host in hosts}
        if port == 80:
            self._hosts |= {host.encode() for host in hosts}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        words = self.objection(scope["headers"])
        asked = problem_answer(403, Problem(words, "Forbidden")) if words else self._app
        await asked(scope, receive, send)

    def objection(self, headers: Sequence[tuple[bytes, bytes]]) -> str:
        """Why a request is refused; empty when it is not."""
        page = next((name.decode() for name, _ in headers if name in (ORIGIN, FETCH_SITE)), "")
        if page:
            return f"a request with the header {page} comes from a web page; this port only serves local programs"
        hosts = [value.lower() for name, value in headers if name == b"host"]
        if len(hosts) != 1 or hosts[0] not in self._hosts:
            return f"the header host must be one of {b', '.join(sorted(self._hosts)).decode()}"
        return ""


# --- Who shows a client certificate: a name for the history, and a role.
#
# A role is an organizational unit (OU) in the certificate's subject: `skep:admin` may do all, `skep:viewer` may read. A
# certificate without any that begins with `skep:` is an admin's, since those of docker-machine (the reference document)
# know no roles. One with a role that is not known, as `skep:none`, may do nothing.

PREFIX = "skep:"
NAME_MAX = 64
"""Characters: X.520's own bound of a common name."""


class Role(StrEnum):
    """What somebody may do."""

    ADMIN = "admin"
    VIEWER = "viewer"
    NONE = "none"


@dataclass(frozen=True, slots=True)
class TlsPeer:
    """`name` is the subject's common name, else another name in it."""

    name: str
    role: Role

    def bounds(self) -> str:
        """What its role keeps it from, for the log: the same whatever it asks; empty when it may do all."""
        if self.role is Role.NONE:
            return f"the certificate of {self.name} has no valid role"
        if self.role is Role.VIEWER:
            return f"the certificate of {self.name} is read-only (skep:viewer)"
        return ""

    def objection(self, method: str) -> str:
        """Why this peer may not do that; empty when it may."""
        if self.role is Role.NONE:
            return f"the certificate of {self.name} has no valid role: it needs skep:admin or skep:viewer"
        if self.role is Role.VIEWER and method not in ("GET", "HEAD"):
            return f"the certificate of {self.name} is read-only (skep:viewer): {method} requires skep:admin"
        return ""


def tls_peer(certificate: Mapping[str, Any]) -> TlsPeer:
    """The peer of a verified certificate, as `SSLObject.getpeercert` gives it."""
    return TlsPeer(_name(certificate), _role([*_subject(certificate, "organizationalUnitName")]))


def _role(units: list[str]) -> Role:
    """The least of several."""
    given = {unit.lower().removeprefix(PREFIX) for unit in units if unit.lower().startswith(PREFIX)}
    if not given <= {Role.ADMIN, Role.VIEWER}:
        return Role.NONE
    return Role.VIEWER if Role.VIEWER in given else Role.ADMIN


def _name(certificate: Mapping[str, Any]) -> str:
    """docker-machine's client certificates have an organization alone."""
    names = (
        *_subject(certificate, "commonName"),
        *(value for _, value in certificate.get("subjectAltName", ())),
        *_subject(certificate, "organizationName"),
        f"certificate {certificate.get('serialNumber', '')}",
    )
    shown = ("".join(c for c in name if c.isprintable()).strip()[:NAME_MAX] for name in names)
    return next(name for name in shown if name)


def _subject(certificate: Mapping[str, Any], field: str) -> Iterator[str]:
    return (value for part in certificate.get("subject", ()) for name, value in part if name == field)
