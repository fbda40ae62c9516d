"""The WebSocket that names the target of `skep forward`. docs/reference/api.md describes its messages."""

from collections.abc import Awaitable, Callable
from dataclasses import asdict
from functools import partial
from typing import Annotated

import msgspec
from fastapi import APIRouter
from starlette.websockets import WebSocket

from skep.api.messages import FORWARD_MESSAGES, ForwardStarted, ForwardStopped
from skep.api.websocket_sessions import receive, receive_start, send, session_router, while_connected
from skep.controller.operations.forward_sessions import ForwardSessions
from skep.model.errors import Fault, InvalidError
from skep.model.swarm.forward import PORT_MAX, ForwardTarget


class _Start(msgspec.Struct, tag="start", forbid_unknown_fields=True):
    """The client's only message. Port 0 is a database's own."""

    port: Annotated[int, msgspec.Meta(ge=0, le=PORT_MAX)] = 0


_MESSAGES = msgspec.json.Decoder(_Start)


def forward_router(sessions: ForwardSessions) -> APIRouter:
    """The routes of `skep forward`."""
    description = "Find a replica for `skep forward`, and record the session."
    return session_router("forward", partial(_run, sessions), "Forward Port", description, FORWARD_MESSAGES)


async def _run(sessions: ForwardSessions, socket: WebSocket) -> ForwardStopped:
    start = await receive_start(socket, _MESSAGES, _Start)
    await sessions.run(socket.path_params["name"], start.port, socket.state.peer, partial(_hold, socket))
    return ForwardStopped()


async def _hold(socket: WebSocket, target: ForwardTarget, until_stopped: Callable[[], Awaitable[None]]) -> None:
    await send(socket, ForwardStarted(**asdict(target)))
    await while_connected(socket, until_stopped(), _refuse_messages(socket))


async def _refuse_messages(socket: WebSocket) -> None:
    await receive(socket, _MESSAGES)
    raise InvalidError([Fault("the session has already started, and carries no data")])
