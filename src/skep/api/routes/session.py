"""The routes that describe the client's session and create links to the web page."""

import asyncio
import socket
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal

from fastapi import APIRouter, Request

from skep.api.access import Role
from skep.api.bodies import LinkBody, StrictRoute
from skep.api.errors import COMMON_ERRORS, problems
from skep.api.leadership import Leadership
from skep.api.listeners.web_server import FLAG, WebServer
from skep.api.requests import may_change, who
from skep.api.revocations import Revocations
from skep.api.schemas import response_schema
from skep.controller.control_plane import ControlPlane
from skep.model.errors import RefusedError, SkepError, UnavailableError

REFRESH_S = 2.0
"""The wait for a shared store before a link is made. A link must be available during its outage too."""


@dataclass(frozen=True, slots=True)
class Session:
    """The client's name in events and its role, and the server's host name, controller name and version.

    `shared`: whether several servers can use the store. `servers`: their origins from --web-servers, only over TLS.
    `installation`: the name of the installation, or empty if `skep install` has not set up this server.
    """

    name: str
    role: Literal["admin", "viewer"]
    hostname: str
    controller: str
    version: str
    shared: bool
    servers: tuple[str, ...]
    installation: str = ""


@dataclass(frozen=True, slots=True)
class Link:
    """A link to the web page. The URL contains the key."""

    url: str
    role: Literal["admin", "viewer"]


def session_router(
    plane: ControlPlane, web: WebServer | None, leadership: Leadership | None, revocations: Revocations | None
) -> APIRouter:
    """GET /v1/session and POST /v1/web/link. `web` is None if the page's listener is turned off."""
    router = APIRouter(tags=["web"], route_class=StrictRoute, responses=COMMON_ERRORS)

    @router.get("/session", response_model=response_schema(Session), operation_id="session", responses=problems(401))
    async def session(request: Request) -> Session:
        """Describe the client and the server."""
        info = plane.server.info
        hostname = socket.gethostname()
        servers = getattr(request.state, "web_servers", ())
        role: Literal["admin", "viewer"] = "admin" if may_change(request) else "viewer"
        is_shared = leadership is not None
        installation = plane.installed.name if plane.installed else ""
        return Session(who(request), role, hostname, info.controller, info.version, is_shared, servers, installation)

    @router.post(
        "/web/link", response_model=response_schema(Link), operation_id="web_link", responses=problems(409, 415)
    )
    async def link(body: LinkBody, request: Request) -> Link:
        """Create a link to the web page. Works only on the Unix socket, so that no client can prolong its access."""
        if not getattr(request.state, "on_unix_socket", False):
            raise RefusedError("links are available only on the Unix socket: run `skep open` on the server")
        if web is None:
            if plane.installed:
                raise RefusedError("the web page is turned off: remove web_listen in skep.toml, and run `skep install`")
            raise RefusedError(f"the web page is turned off: set {FLAG} or SKEP_WEB_LISTEN, and restart the server")
        if body.rotate:
            web.rotate()
        epoch = await _link_epoch(leadership, revocations, rotate=body.rotate) if revocations else 0
        return Link(web.link(Role(body.role), body.uid, epoch), body.role)

    return router


async def _link_epoch(leadership: Leadership | None, revocations: Revocations, *, rotate: bool) -> int:
    """The epoch of a new link. `rotate` first revokes the links of the other servers."""
    if leadership:
        with suppress(SkepError, TimeoutError):
            await asyncio.wait_for(leadership.refresh(), REFRESH_S)
    try:
        if rotate and leadership:
            await revocations.revoke_links()
        return await revocations.link_epoch()
    except SkepError as error:
        if not rotate:
            return 0  # this link works until the store responds, and beyond that if no link was ever revoked
        raise UnavailableError(
            f"links of other servers may still work, because the store failed: {error}. This server's links are "
            "revoked. Run `skep open --rotate` again when `skep leader` shows no error"
        ) from error
