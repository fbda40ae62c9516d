"""Commands in containers when the engine misbehaves, and their effect on other calls."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from pathlib import Path

import pytest

from skep.docker.engine import DockerEngine
from skep.model.docker.exec import ExecRequest, ExecResult
from skep.model.errors import SkepError
from tests.contract.engine_exec import communicate
from tests.docker.test_exec import frame
from tests.fakes.http_server import VERSION, say

UPGRADED = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
EXITED = b'{"Running":false,"ExitCode":0,"Pid":7}'
REQUEST = ExecRequest(("true",))


@asynccontextmanager
async def engine_that_sends(
    path: Path, stream: bytes, state: bytes = EXITED, sent: asyncio.Event | None = None
) -> AsyncIterator[DockerEngine]:
    """An engine with one call per lane. It starts `stream` byte by byte, and disconnects after the input ends."""
    bodies = {"/version": VERSION, "/exec ": b'{"Id":"e"}', "/e/json": state, "/c/json": b'{"State":{"Running":true}}'}

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(asyncio.IncompleteReadError, ConnectionError):
            while "/e/start" not in (head := (await reader.readuntil(b"\r\n\r\n")).decode()):
                await reader.readexactly(sum(map(int, re.findall(r"Content-Length: (\d+)", head))))
                await say(writer, next((body for part, body in bodies.items() if part in head), b"[]"))
            for byte in stream[:200]:
                writer.write(bytes([byte]))
                await asyncio.sleep(0)
            writer.write(stream[200:])
            await writer.drain()
            if sent:
                sent.set()
            await reader.read()

    with closing(await asyncio.start_unix_server(serve, path / "s")):
        engine = DockerEngine(f"unix://{path}/s", parallel=1)
        try:
            yield engine
        finally:
            await engine.close()


@pytest.mark.parametrize("head", [UPGRADED, b"HTTP/1.1 200 OK\r\n\r\n"])
async def test_frames_may_be_split_or_empty(tmp_path: Path, head: bytes) -> None:
    stream = head + frame(1, b"out") + frame(1, b"") + frame(2, b"err") + frame(1, b"put")
    async with engine_that_sends(tmp_path, stream) as engine, engine.exec("c", REQUEST) as process:
        assert await communicate(process) == (b"output", b"err", ExecResult(0))


@pytest.mark.parametrize(
    ("stream", "state", "error"),
    [
        (UPGRADED + frame(1, b"output")[:-1], EXITED, "the output is incomplete"),
        (UPGRADED + frame(1, b"output")[:3], EXITED, "the output is incomplete"),
        (UPGRADED, b'{"Running":true,"ExitCode":0,"Pid":7}', "while the command was running"),
        (b'HTTP/1.1 409 Conflict\r\nContent-Length: 20\r\n\r\n{"message":"paused"}', EXITED, ": paused$"),
        (b"nonsense\r\n\r\n", EXITED, "could not exec in container c"),
    ],
    ids=["cut frame", "cut header", "still running", "refused", "not HTTP"],
)
async def test_a_broken_stream_is_never_a_success(tmp_path: Path, stream: bytes, state: bytes, error: str) -> None:
    with pytest.raises(SkepError, match=error):
        async with engine_that_sends(tmp_path, stream, state) as engine, engine.exec("c", REQUEST) as process:
            await communicate(process)


async def test_open_commands_do_not_block_other_calls(tmp_path: Path) -> None:
    async with asyncio.timeout(180), engine_that_sends(tmp_path, UPGRADED) as engine, AsyncExitStack() as stack:
        for _ in range(20):
            await stack.enter_async_context(engine.exec("c", REQUEST))
        await engine.start_container("c")
        assert await engine.containers({}) == []


async def test_the_last_output_is_fetched_although_the_reader_pauses(tmp_path: Path) -> None:
    sent, output = asyncio.Event(), bytes(2_000_000)
    async with (
        engine_that_sends(tmp_path, UPGRADED + frame(1, output), sent=sent) as engine,
        engine.exec("c", REQUEST) as process,
    ):
        await asyncio.wait_for(sent.wait(), 180)
        assert await communicate(process) == (output, b"", ExecResult(0))
