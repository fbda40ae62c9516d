"""The WebSocket that names the target of `skep forward`. docs/internals/api.md describes its messages."""

from collections.abc import Awaitable, Callable
from dataclasses import asdict
from functools import partial
from typing import Annotated

import msgspec
from fastapi import APIRouter, Response
from starlette.websockets import WebSocket

from skep.api.errors import COMMON_ERRORS, problems
from skep.api.websocket_sessions import receive, receive_start, serve_session, upgrade_required, while_connected
from skep.controller.operations.forward_sessions import ForwardSessions
from skep.model.errors import Fault, InvalidError
from skep.model.forward import PORT_MAX, ForwardTarget
from skep.model.json import JsonObject

PATH = "/{name}/forward"


class _Start(msgspec.Struct, tag="start", forbid_unknown_fields=True):
    """The client's only message. Port 0 is a database's own."""

    port: Annotated[int, msgspec.Meta(ge=0, le=PORT_MAX)] = 0


_MESSAGES = msgspec.json.Decoder(_Start)


def forward_router(sessions: ForwardSessions) -> APIRouter:
    """The WebSocket, and a plain route that describes it in OpenAPI and answers requests without an upgrade."""
    router = APIRouter(tags=["workloads"], responses=COMMON_ERRORS | problems(404, 426))

    @router.get(
        PATH, operation_id="forward", status_code=101, response_class=Response, response_description="A WebSocket"
    )
    async def forward_port(name: str) -> Response:
        """Find a replica for `skep forward`, and record the session. docs/internals/api.md has the messages."""
        return upgrade_required("forward")

    router.add_websocket_route(PATH, partial(serve_session, partial(_run, sessions)))
    return router


async def _run(sessions: ForwardSessions, socket: WebSocket) -> JsonObject:
    start = await receive_start(socket, _MESSAGES, _Start)
    await sessions.run(socket.path_params["name"], start.port, socket.state.peer, partial(_hold, socket))
    return {"type": "stopped"}


async def _hold(socket: WebSocket, target: ForwardTarget, until_stopped: Callable[[], Awaitable[None]]) -> None:
    await socket.send_json({"type": "started", **asdict(target)})
    await while_connected(socket, until_stopped(), _refuse_messages(socket))


async def _refuse_messages(socket: WebSocket) -> None:
    await receive(socket, _MESSAGES)
    raise InvalidError([Fault("the session has already started, and carries no data")])
