"""The routes that show which server leads, and that move the leadership."""

import asyncio

from fastapi import APIRouter, Request

from skep.api.control_plane_api import ControlPlaneApi, until_stop
from skep.api.errors import COMMON_ERRORS
from skep.api.leadership import Leadership
from skep.api.schemas import answer
from skep.model.errors import UnavailableError
from skep.model.leadership import LeaderView

TAKE_S = 20.0
"""Longer than the longest lease, in case the leader has crashed, and shorter than the clients' timeout."""

ASK_AGAIN_S = 1.0
"""A server that wins the lease clears all requests to lead."""

POLL_S = 0.05


def leader_router(front: ControlPlaneApi, leadership: Leadership | None) -> APIRouter:
    """GET /v1/leader and POST /v1/leader/take. `leadership` is None if the store has only one server."""
    router = APIRouter(tags=["leader"], responses=COMMON_ERRORS)

    def view() -> LeaderView:
        return leadership.view() if leadership else front.leader_view()

    @router.get("", response_model=answer(LeaderView), operation_id="leader")
    async def leader() -> LeaderView:
        """Show which server leads, as this server sees it."""
        return view()

    @router.post("/take", response_model=answer(LeaderView), operation_id="take_lead")
    async def take(request: Request) -> LeaderView:
        """Make this server the leader. Returns when it leads."""
        if leadership and not await until_stop(request, _take(leadership)):
            raise UnavailableError("skep is stopping; try another server")
        return view()

    return router


async def _take(leadership: Leadership) -> bool:
    try:
        async with asyncio.timeout(TAKE_S):
            clock_s, ask_at_s = asyncio.get_running_loop().time, 0.0
            while not leadership.front().is_ready():
                if clock_s() >= ask_at_s:
                    await leadership.ask_to_lead()
                    ask_at_s = clock_s() + ASK_AGAIN_S
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        raise UnavailableError(
            f"server {leadership.view().server} has not become the leader within {TAKE_S:g} s: "
            "run `skep leader` to see which server leads"
        ) from None
    return True
