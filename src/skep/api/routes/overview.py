"""The overview's routes: one snapshot, and a resumable stream of a snapshot and its changes."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import fields
from typing import Annotated

import msgspec
from fastapi import APIRouter, Header, Request, Response
from fastapi.responses import StreamingResponse

from skep.api.errors import COMMON_ERRORS
from skep.api.messages import OVERVIEW_MESSAGES, stream_response
from skep.api.requests import until_stop
from skep.api.routes.events import HEARTBEAT
from skep.api.schemas import json_array, response_schema
from skep.controller.status.status import Status
from skep.model.errors import SkepError
from skep.model.views.overview import Overview, OverviewChange, RemovedItems

HEARTBEAT_S = 5.0
"""The interval between heartbeats. Short, so that a screen soon notices a server that has stopped responding."""

_STREAM = stream_response(
    "A `snapshot` event with an Overview, then `change` events. A change has the same fields, with "
    "only the new and changed items, and `removed` with the IDs that left each list. The `id` is the version.",
    OVERVIEW_MESSAGES,
)


class Encoder:
    """Serialises overviews. It keeps the last text of each list, because watchers receive the same lists."""

    def __init__(self) -> None:
        self._texts: dict[tuple[type, str], tuple[object, bytes]] = {}
        self._turns = {Overview: asyncio.Lock(), OverviewChange: asyncio.Lock()}

    async def encode(self, overview: Overview) -> bytes:
        head = msgspec.json.encode({"version": overview.version, "atSeconds": overview.at_s})
        parts = [head[:-1]]  # without the closing brace
        async with self._turns[type(overview)]:
            for field in fields(RemovedItems):  # it has a field for each list of an overview
                items = getattr(overview, field.name)
                key = (type(overview), field.name)
                if key not in self._texts or self._texts[key][0] is not items:
                    self._texts[key] = items, await json_array(items)
                parts += [f',"{field.name}":'.encode(), self._texts[key][1]]
        if isinstance(overview, OverviewChange):
            parts += [b',"removed":', msgspec.json.encode(overview.removed)]
        return b"".join([*parts, b"}\n"])


def overview_router(status: Status) -> APIRouter:
    """GET /v1/overview and /v1/overview/stream."""
    router = APIRouter(tags=["status"], responses=COMMON_ERRORS)
    encoder = Encoder()

    @router.get("", response_model=response_schema(Overview), operation_id="overview")
    async def overview() -> Response:
        """Problems, clusters, groups, nodes, services and replicas. An unreachable cluster has its last known data."""
        return Response(await encoder.encode(await status.overview()), media_type="application/json")

    @router.get("/stream", operation_id="stream_overview", response_class=StreamingResponse, responses=_STREAM)
    async def stream(
        request: Request, since: str = "", last_event_id: Annotated[str, Header()] = ""
    ) -> StreamingResponse:
        """Follow the overview. since, Last-Event-ID: resume after this version. An unknown one gives a snapshot."""
        first = await status.overview(last_event_id or since)
        return StreamingResponse(
            _stream(request, status, encoder, first),
            media_type="text/event-stream",
            headers={"Cache-Control": "no-store", "X-Accel-Buffering": "no"},
        )

    return router


async def _stream(request: Request, status: Status, encoder: Encoder, message: Overview | None) -> AsyncIterator[bytes]:
    """The server-sent events that begin with `message`.

    Only the client's version is kept, so a slow client gets fewer and larger changes.
    """
    version = ""
    while message is not None:
        if message.version == version:
            yield HEARTBEAT
        else:
            version = message.version
            event = b"change" if isinstance(message, OverviewChange) else b"snapshot"
            yield b"event: %b\nid: %b\ndata: %b\n" % (event, version.encode(), await encoder.encode(message))
        try:
            message = await until_stop(request, status.overview(version, HEARTBEAT_S))
        except SkepError:
            return
