"""The routes that load balancers and service managers probe."""

from collections.abc import Callable

from fastapi import APIRouter
from fastapi.responses import PlainTextResponse

from skep.api.errors import COMMON_ERRORS, PLAIN_TEXT
from skep.api.leadership import Leadership
from skep.controller.control_plane import ControlPlane
from skep.model.errors import NotReadyError


def health_router(plane: ControlPlane, leadership: Leadership | None, store_failure: Callable[[], str]) -> APIRouter:
    """GET /healthz and /readyz."""
    router = APIRouter(tags=["health"], default_response_class=PlainTextResponse)

    @router.get("/healthz", operation_id="healthz", responses={**COMMON_ERRORS, 200: {"content": PLAIN_TEXT}})
    async def healthz() -> str:
        """Returns 200 while the server is running."""
        return "ok\n"

    @router.get("/readyz", operation_id="readyz", responses={**COMMON_ERRORS, 200: {"content": PLAIN_TEXT}})
    async def readyz() -> str:
        """Returns 200 if this server is the active controller and can write to its store, otherwise 503."""
        if leadership and (view := leadership.view()).role != "leader":
            raise NotReadyError(f"this server is a follower, and {view.leader or 'no server'} leads")
        if not plane.is_ready():
            raise NotReadyError("this server is not the active controller: it is starting, stopping or was replaced")
        if failure := store_failure():
            raise NotReadyError(failure)
        return "ready\n"

    return router
