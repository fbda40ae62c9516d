"""The WebSocket that runs a command in a replica. docs/internals/api.md describes its messages."""

import asyncio
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from typing import Annotated

import msgspec
from fastapi import APIRouter, Response
from starlette.websockets import WebSocket, WebSocketDisconnect

from skep.api.error_body import Problem, problem_response
from skep.api.errors import COMMON_ERRORS, problem_of, problems
from skep.controller.operations.exec_sessions import ExecSessions
from skep.model.errors import DisconnectedError, Fault, InvalidError
from skep.model.exec import ExecRequest, ExecTarget
from skep.ports import Process

PATH = "/{name}/exec"

START_TIMEOUT_S = 30.0
"""Time for the client to send its first message. After that, a session has no timeout."""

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


_Control = _Start | _Resize | _Eof


def exec_router(sessions: ExecSessions) -> APIRouter:
    """The WebSocket, and a plain route that describes it in OpenAPI and answers requests without an upgrade."""
    router = APIRouter(tags=["workloads"], responses=COMMON_ERRORS | problems(404, 426))

    @router.get(PATH, operation_id="exec", status_code=101, response_class=Response, response_description="A WebSocket")
    async def run_command(name: str) -> Response:
        """Run a command in a replica, such as `web.3`, over a WebSocket. docs/internals/api.md has the messages."""
        problem = Problem(
            "this path requires a WebSocket: use `skep exec`, or see docs/internals/api.md", "UpgradeRequired"
        )
        return problem_response(426, problem, {"Upgrade": "websocket"})

    router.add_websocket_route(PATH, partial(_serve, sessions))
    return router


async def _serve(sessions: ExecSessions, socket: WebSocket) -> None:
    """Run one session on a WebSocket.

    Errors are sent as messages, because a browser cannot read the response to a failed handshake.
    """
    with suppress(WebSocketDisconnect, OSError):
        await socket.accept()
        try:
            request = await _read_request(socket)
            attach = partial(_attach, socket, request)
            result = await sessions.run(socket.path_params["name"], request, socket.state.peer, attach)
            last = {
                "type": "exit",
                "code": result.code,
                "error": ": ".join(filter(None, (result.error, result.detail))),
            }
        except DisconnectedError:
            return
        except Exception as error:  # problem_of logs unexpected errors
            _, problem = problem_of(error, socket.url.path)
            last = {"type": "error", "error": problem.error, "reason": problem.reason}
        await socket.send_json(last)
        await socket.close()


async def _read_request(socket: WebSocket) -> ExecRequest:
    if socket.query_params:
        raise InvalidError([Fault("this path accepts no query parameters: send the options in the start message")])
    try:
        async with asyncio.timeout(START_TIMEOUT_S):
            start = await _receive(socket)
    except TimeoutError:
        raise InvalidError([Fault(f"no start message arrived within {START_TIMEOUT_S:g} s")]) from None
    if not isinstance(start, _Start):
        raise InvalidError([Fault('the first message must be JSON text with "type": "start"')])
    start.command = start.command or SHELL
    return ExecRequest(**msgspec.structs.asdict(start))


async def _receive(socket: WebSocket) -> bytes | _Control:
    """The client's next message: bytes for stdin, or a control message. Raises DisconnectedError at the end."""
    message = await socket.receive()
    if message["type"] == "websocket.disconnect":
        raise _disconnected(socket)
    if message.get("text") is None:
        return bytes(message["bytes"])
    try:
        control: _Control = msgspec.json.decode(message["text"], type=_Control)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidError([Fault(f"invalid message: {error}")]) from error
    return control


def _disconnected(socket: WebSocket) -> DisconnectedError:
    closed: asyncio.Future[str] = socket.state.closed
    return DisconnectedError(closed.result() if closed.done() else "the client disconnected")


async def _attach(socket: WebSocket, request: ExecRequest, target: ExecTarget, process: Process) -> None:
    """Relay both directions until the output ends. Each direction waits for its receiver, so nothing piles up."""
    relays = [
        asyncio.create_task(_relay_output(socket, target, process)),
        asyncio.create_task(_relay_input(socket, process, is_open=request.stdin)),
    ]
    try:
        await asyncio.wait([*relays, socket.state.closed], return_when=asyncio.FIRST_COMPLETED)
        finished = next((relay for relay in relays if relay.done()), None)
        if finished is None or isinstance(finished.exception(), WebSocketDisconnect) or socket.state.closed.done():
            raise _disconnected(socket)
        finished.result()
    finally:
        for relay in relays:
            relay.cancel()
        await asyncio.gather(*relays, return_exceptions=True)


async def _relay_output(socket: WebSocket, target: ExecTarget, process: Process) -> None:
    await socket.send_json({"type": "started", **asdict(target)})
    while output := await process.read():
        channel, data = output
        await socket.send_bytes(bytes([channel]) + data)


async def _relay_input(socket: WebSocket, process: Process, *, is_open: bool) -> None:
    while True:
        message = await _receive(socket)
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
