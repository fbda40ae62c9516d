"""Helpers for routes: the client's identity and role, and waits that end when the server stops."""

import asyncio
from collections.abc import Coroutine, Iterable
from typing import Any, TypeVar

from fastapi import Request

from skep.model.person import PERSON_HEADER, person_in
from skep.model.views.views import Caller

T = TypeVar("T")


def who(request: Request) -> str:
    """The client's identity: `uid 0 (root)`, `127.0.0.1 (insecure HTTP)` or the name in its certificate."""
    peer: str = request.state.peer
    return peer


def caller(request: Request, why: str = "", if_generation: int | None = None, losses: Iterable[str] = ()) -> Caller:
    """The sender of a command."""
    return Caller(who(request), why, if_generation, person_in(request.headers.get(PERSON_HEADER, "")), tuple(losses))


def may_change(request: Request) -> bool:
    """Whether the client may change specs and see their hidden values. False for viewers."""
    return getattr(request.state, "may_change", False) is True


async def until_stop(request: Request, work: Coroutine[Any, Any, T]) -> T | None:
    """The result of `work`, or None as soon as the server stops. Waiting clients must not delay the shutdown."""
    stop: asyncio.Event = request.state.stop
    working = asyncio.ensure_future(work)
    stopped = asyncio.ensure_future(stop.wait())
    try:
        await asyncio.wait((working, stopped), return_when=asyncio.FIRST_COMPLETED)
        return await working if working.done() else None
    finally:
        working.cancel()
        stopped.cancel()
