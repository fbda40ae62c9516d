"""Runs a command in a container, as `docker exec` does. Implements ports.Process."""

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from urllib.parse import quote

import msgspec

from skep.docker.connection import Connection, Lane
from skep.docker.logs import FRAME_HEADER
from skep.docker.raw_stream import RawStream
from skep.model.docker.exec import (
    CANNOT_RUN,
    KILLED,
    MARK,
    NOT_FOUND,
    STDERR,
    STDOUT,
    ExecRequest,
    ExecResult,
    hang_up_request,
)
from skep.model.errors import NotFoundError, SkepError, UnavailableError
from skep.model.json import JsonObject

CTRL_D = b"\x04"

STOP_CHECKS = 10
STOP_CHECK_S = 0.2
"""When a container stops, the engine reports the end of its commands slightly earlier than its own."""

EXIT_CHECK_S = 0.4
LAST_OUTPUT_BYTES = 4 * 1024 * 1024
"""More than the engine buffers for one command, which is about 1 MB."""

HANG_UP_S = 10.0
"""The timeout for a hang-up. Its client may be waiting for an error, which is often that the node is gone."""

_NOT_FOUND_TEXTS = ("executable file not found", ": stat ")
_STOPPED = ExecResult(KILLED, "the container stopped")


class _Created(msgspec.Struct, rename="pascal"):
    id: str


class _State(msgspec.Struct, rename="pascal"):
    """The state of an exec or a container. `pid` is 0 if the command never started."""

    running: bool = False
    exit_code: int | None = None
    pid: int | None = None


class _Container(msgspec.Struct, rename="pascal"):
    state: _State


@asynccontextmanager
async def run_exec(http: Connection, container: str, request: ExecRequest) -> AsyncIterator["DockerProcess"]:
    """Start the command. Leaving the block disconnects from it, and stops it only if its input is unfinished."""
    mark = f"{MARK}={request.session or secrets.token_hex(8)}" if request.tty or request.stdin else ""
    what = f"exec in container {container[:12]}"
    has_size = request.tty and request.rows and request.columns
    terminal: JsonObject = {"Tty": request.tty, "ConsoleSize": [request.rows, request.columns] if has_size else None}
    body: JsonObject = {
        **terminal,
        "Cmd": list(request.command),
        "Env": [*request.env, mark] if mark else list(request.env),
        "User": request.user,
        "WorkingDir": request.workdir,
        "AttachStdin": request.stdin,
        "AttachStdout": True,
        "AttachStderr": True,
    }
    created = await http.create(
        what, f"containers/{quote(container, safe='')}/exec", _Created, body=body, lane=Lane.EXEC
    )
    path = f"exec/{quote(created.id, safe='')}"
    stream = await http.upgrade(what, f"{path}/start", terminal)
    process = DockerProcess(http, stream, container, path, request, mark)
    saving = asyncio.create_task(process.save_last_output())
    try:
        if has_size:
            await process.resize(request.rows, request.columns)  # engines before 23.0 ignore ConsoleSize
        yield process
    finally:
        with closing(stream):
            saving.cancel()
            await asyncio.wait([saving])
            if process.has_unfinished_input:
                # The engine passes a disconnect on as the input's normal end, so `psql -1` would commit half a file.
                await process.hang_up()


class DockerProcess:
    """A started exec. `path` is its path in the Engine API.

    `mark` is the environment variable by which a hang-up finds the command.
    """

    def __init__(
        self, http: Connection, stream: RawStream, container: str, path: str, request: ExecRequest, mark: str
    ) -> None:
        self._http = http
        self._stream = stream
        self._container = container
        self._path = path
        self._user = request.user
        self._mark = mark
        self._tty = request.tty
        self._channel = STDOUT
        self._frame_left = 0
        self._last_input = b""
        self._has_input_ended = False
        self._has_output = False
        self._start_failure: ExecResult | None = None

    @property
    def has_unfinished_input(self) -> bool:
        """Whether a command without a terminal has got a part of its input, and not its end."""
        return not self._tty and bool(self._last_input) and not self._has_input_ended

    async def read(self) -> tuple[int, bytes] | None:
        try:
            if self._tty:
                data = await self._stream.read()
            else:
                data = await self._read_frame()
        except OSError as error:
            if isinstance(error, ConnectionResetError) and self._last_input and not self._frame_left:
                return None  # the command exited without reading all its input
            raise UnavailableError(f"lost the connection to {self._http.endpoint}: {error}") from error
        if data and not self._has_output:
            self._has_output = True
            self._start_failure = await self._check_start(data)
        return (self._channel, data) if data and self._start_failure is None else None

    async def _read_frame(self) -> bytes:
        """Return the next bytes of the current frame, so that a frame of any length needs little memory."""
        header = b""
        while not self._frame_left:
            data = await self._stream.read(FRAME_HEADER.size - len(header))
            if not data:
                break
            header += data
            if len(header) == FRAME_HEADER.size:
                channel, self._frame_left = FRAME_HEADER.unpack(header)
                self._channel = STDOUT if channel <= STDOUT else STDERR
                header = b""
        data = await self._stream.read(self._frame_left) if self._frame_left else b""
        if not data and (header or self._frame_left):
            raise ConnectionError("the output is incomplete")
        self._frame_left -= len(data)
        return data

    async def _check_start(self, output: bytes) -> ExecResult | None:
        """The result of a failed start, or None if the command has started.

        The engine reports a failed start as output on stdout. Before 23.0, the exit code is always 126.
        """
        state = await self._inspect()
        if state is None or state.pid != 0 or not state.exit_code:
            return None
        text = output.decode(errors="replace").strip().removesuffix(": unknown")
        is_missing = any(part in text for part in _NOT_FOUND_TEXTS) and "permission denied" not in text
        detail = text.rpartition("container process: ")[2]
        return ExecResult(NOT_FOUND if is_missing else CANNOT_RUN, "the command could not start", detail)

    async def save_last_output(self) -> None:
        """While the reader lags behind, watch for the command's exit, and then buffer the rest of its output.

        Two seconds after the exit, the engine silently discards any output that is still in the command's pipe.
        """
        while True:
            await asyncio.sleep(EXIT_CHECK_S)
            if self._stream.is_receiving:
                continue
            async with asyncio.TaskGroup() as tasks:
                running = tasks.create_task(self._is_running())
                await asyncio.wait([running], timeout=EXIT_CHECK_S)
                if not (running.done() and running.result()):  # without a prompt response, assume an exit
                    await self._stream.fill(LAST_OUTPUT_BYTES)
            if not running.result():
                return

    async def _is_running(self) -> bool:
        """Whether the command runs. True if the engine does not say otherwise."""
        with suppress(SkepError):
            state = await self._inspect()
            return state is not None and (state.running or state.exit_code is None)
        return True

    async def write(self, data: bytes) -> None:
        self._last_input = data[-1:] or self._last_input
        with suppress(OSError):
            await self._stream.write(data)

    async def close_stdin(self) -> None:
        """End the command's input.

        A terminal gets Ctrl-D, because a half-close would end its output too. An unfinished line takes two.
        """
        self._has_input_ended = True
        if self._tty:
            await self.write(CTRL_D if self._last_input in b"\r\n" else 2 * CTRL_D)
        else:
            with suppress(OSError):
                self._stream.write_eof()

    async def resize(self, rows: int, columns: int) -> None:
        if self._tty:
            with suppress(SkepError):  # the command may have just exited
                query = [("h", str(rows)), ("w", str(columns))]
                await self._http.act("resize the terminal", "POST", f"{self._path}/resize", query, lane=Lane.EXEC)

    async def result(self) -> ExecResult:
        """The command's result, after the end of its output.

        The engine stores the exit code before it ends the output. Waiting for a code could hide lost output.
        """
        if self._start_failure is not None:
            return self._start_failure
        state = await self._inspect()
        if state is None or (state.exit_code in (None, KILLED) and await self._container_stops()):
            return _STOPPED
        if state.running or state.exit_code is None:
            raise UnavailableError(f"{self._http.endpoint} closed the connection while the command was running")
        return ExecResult(state.exit_code)

    async def hang_up(self) -> bool:
        with suppress(SkepError, TimeoutError):
            async with asyncio.timeout(HANG_UP_S):
                state = await self._inspect() if self._tty or self.has_unfinished_input else None
                if state and state.running:
                    request = hang_up_request(self._mark, state.pid, self._user)
                    async with run_exec(self._http, self._container, request) as signalling:
                        while await signalling.read():
                            pass
                for _ in range(STOP_CHECKS):
                    if not await self._is_running():
                        return True
                    await asyncio.sleep(STOP_CHECK_S)
        return False

    async def _inspect(self) -> _State | None:
        """The state of the exec, or None if the container was removed."""
        try:
            return await self._http.read("read the exit code", f"{self._path}/json", _State, lane=Lane.EXEC)
        except NotFoundError:
            return None

    async def _container_stops(self) -> bool:
        """Whether the container has stopped, or does so within STOP_CHECKS checks."""
        path = f"containers/{quote(self._container, safe='')}/json"
        for _ in range(STOP_CHECKS):
            try:
                container = await self._http.read("inspect the container", path, _Container, lane=Lane.EXEC)
                if not container.state.running:
                    return True
            except NotFoundError:
                return True
            await asyncio.sleep(STOP_CHECK_S)
        return False
