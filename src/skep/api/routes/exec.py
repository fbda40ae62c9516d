"""The WebSocket that runs a command in a replica. docs/reference/api.md describes its messages."""

from dataclasses import asdict
from functools import partial
from typing import Annotated

import msgspec
from fastapi import APIRouter
from starlette.websockets import WebSocket

from skep.api.messages import EXEC_MESSAGES, ExecExited, ExecStarted
from skep.api.websocket_sessions import receive, receive_start, send, session_router, while_connected
from skep.controller.operations.exec_sessions import ExecSessions
from skep.model.docker.exec import ExecRequest, ExecTarget
from skep.model.errors import Fault, InvalidError
from skep.ports import Process

SHELL = ("sh", "-c", "command -v bash >/dev/null && exec bash; exec sh")
"""The default command."""

_Size = Annotated[int, msgspec.Meta(ge=0, le=65535)]
_Variable = Annotated[str, msgspec.Meta(pattern="^[^=]+=")]


class _Start(msgspec.Struct, tag="start", forbid_unknown_fields=True):
    """The client's first message, with the command and its options."""

    command: tuple[str, ...] = ()
    tty: bool = False
    stdin: bool = False
    user: str = ""
    workdir: str = ""
    env: tuple[_Variable, ...] = ()
    rows: _Size = 0
    columns: _Size = 0


class _Resize(msgspec.Struct, tag="resize", forbid_unknown_fields=True):
    """The message that the client's terminal has a new size."""

    rows: _Size
    columns: _Size


class _Eof(msgspec.Struct, tag="eof", forbid_unknown_fields=True):
    """The message that the client's input has ended."""


_MESSAGES: "msgspec.json.Decoder[_Start | _Resize | _Eof]" = msgspec.json.Decoder(_Start | _Resize | _Eof)


def exec_router(sessions: ExecSessions) -> APIRouter:
    """The routes of `skep exec`."""
    description = "Run a command in a replica, such as `web.3`, over a WebSocket."
    return session_router("exec", partial(_run, sessions), "Run Command", description, EXEC_MESSAGES)


async def _run(sessions: ExecSessions, socket: WebSocket) -> ExecExited:
    start = await receive_start(socket, _MESSAGES, _Start)
    start.command = start.command or SHELL
    request = ExecRequest(**msgspec.structs.asdict(start))
    attach = partial(_attach, socket, request)
    result = await sessions.run(socket.path_params["name"], request, socket.state.peer, attach)
    return ExecExited(result.code, ": ".join(filter(None, (result.error, result.detail))))


async def _attach(socket: WebSocket, request: ExecRequest, target: ExecTarget, process: Process) -> None:
    """Relay both directions until the output ends. Each direction waits for its receiver, so nothing piles up."""
    output = _relay_output(socket, target, process)
    await while_connected(socket, output, _relay_input(socket, process, is_open=request.stdin))


async def _relay_output(socket: WebSocket, target: ExecTarget, process: Process) -> None:
    await send(socket, ExecStarted(**asdict(target)))
    while output := await process.read():
        channel, data = output
        await socket.send_bytes(bytes([channel]) + data)


async def _relay_input(socket: WebSocket, process: Process, *, is_open: bool) -> None:
    while True:
        message = await receive(socket, _MESSAGES)
        if isinstance(message, _Resize):
            await process.resize(message.rows, message.columns)
        elif isinstance(message, _Start):
            raise InvalidError([Fault("the command has already started")])
        elif not is_open:
            raise InvalidError([Fault('stdin is closed: input requires "stdin": true, and must come before eof')])
        elif isinstance(message, _Eof):
            is_open = False
            await process.close_stdin()
        else:
            await process.write(message)
