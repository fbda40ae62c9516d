"""Engines in containers of another engine: what goes over the wire, what is said when it fails, and what is left."""

import asyncio
import contextlib
import json
import struct
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from skep.docker.endpoints import check_endpoint
from skep.docker.engine import DockerEngine
from skep.docker.tunnels import split_exec_endpoint
from skep.model.errors import InvalidError, UnavailableError
from tests.conditions import until
from tests.fakes.http_server import say, serving

REFUSALS = {
    "stopped": (409, "Container stopped is not running"),
    "gone": (404, "No such container: gone"),
}
SAID = {"bare": b'exec: "docker": executable file not found in $PATH\n', "mute": b""}


def frame(stream: int, data: bytes) -> bytes:
    return struct.pack(">BxxxL", stream, len(data)) + data


class Outer:
    """An engine that starts execs: each is joined to the engine at `inner`, in docker's frames."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.execs, self.open = folder, list[object](), 0

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while not writer.is_closing():
                head = (await reader.readuntil(b"\r\n\r\n")).decode()
                length = next((int(line[15:]) for line in head.lower().splitlines() if "content-length" in line), 0)
                body = await reader.readexactly(length)
                if "/version" in head:
                    await say(writer, b'{"ApiVersion":"1.44"}')
                elif "/containers/" in head:
                    await self._created(head.partition("/containers/")[2].partition("/")[0], body, writer)
                else:
                    await self._started(head.partition("/exec/")[2].partition("/")[0], reader, writer)
        writer.close()

    async def _created(self, container: str, body: bytes, writer: asyncio.StreamWriter) -> None:
        if container in REFUSALS:
            status, message = REFUSALS[container]
            await say(writer, json.dumps({"message": message}).encode(), f"{status} No")
            return
        self.execs.append(json.loads(body)["Cmd"])
        await say(writer, json.dumps({"Id": container}).encode(), "201 Created")

    async def _started(self, container: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
        if container in SAID:
            writer.write(frame(2, SAID[container]))
            writer.close()
            return
        from_engine, to_engine = await asyncio.open_unix_connection(self.folder / "inner")
        self.open += 1

        async def inwards() -> None:
            while data := await reader.read(4096):
                to_engine.write(data)

        async def outwards() -> None:
            while data := await from_engine.read(4096):
                writer.write(frame(1, data[:100]) + (frame(1, data[100:]) if data[100:] else b""))

        ways = [asyncio.create_task(inwards()), asyncio.create_task(outwards())]
        await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
        for way in ways:
            way.cancel()
        to_engine.close()
        writer.close()
        self.open -= 1


async def answer(head: str, writer: asyncio.StreamWriter) -> None:
    if head.startswith("HEAD /_ping"):
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n")
    elif "/events" in head:
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")  # and no end
    else:
        await say(writer, b"[" + b" " * 200_000 + b"]")


@pytest.fixture
async def outer(tmp_path: Path) -> AsyncIterator[Outer]:
    made = Outer(tmp_path)
    server = await asyncio.start_unix_server(made.answer, tmp_path / "outer")
    async with serving(tmp_path / "inner", answer):
        yield made
    server.close()


def reached(outer: Outer, container: str) -> DockerEngine:
    return DockerEngine(f"exec://{container}/unix://{outer.folder}/outer", read_timeout_s=30)


async def none_open(outer: Outer) -> None:
    async def count() -> int:
        return outer.open

    await until(count, 0, within_s=10)


async def test_calls_go_through_execs_that_end_with_the_engine(outer: Outer) -> None:
    engine = reached(outer, "works")
    for _ in range(3):
        assert list(await engine.containers({})) == []
    assert outer.execs == [["docker", "system", "dial-stdio"]]
    await asyncio.gather(*(engine.containers({}) for _ in range(4)))
    await engine.close()
    await none_open(outer)


async def test_an_exec_ends_when_its_stream_is_closed(outer: Outer) -> None:
    engine = reached(outer, "works")
    events = engine.events({})
    assert (await anext(events)).action == "subscribed"
    await events.aclose()
    await none_open(outer)
    await engine.close()


@pytest.mark.parametrize(
    ("container", "told"),
    [
        ("stopped", "cannot exec into the container: Container stopped is not running"),
        ("gone", "cannot exec into the container: No such container: gone"),
        ("bare", 'the Docker CLI in the container did not reach the engine: exec: "docker": executable file not found'),
        ("mute", "the Docker CLI in the container did not reach the engine: no output"),
    ],
)
async def test_the_reason_of_a_failure_is_the_error(outer: Outer, container: str, told: str) -> None:
    engine = reached(outer, container)
    with pytest.raises(UnavailableError) as caught:
        await engine.containers({})
    assert str(caught.value).startswith(f"could not list containers on {engine.endpoint}: {told}")
    await engine.close()


async def test_a_silent_outer_engine_is_told(tmp_path: Path) -> None:
    engine = DockerEngine(f"exec://a/unix://{tmp_path}/none")
    with pytest.raises(UnavailableError, match="the container's host engine is unreachable"):
        await engine.containers({})
    await engine.close()


def test_an_endpoint_names_the_container_and_its_engine() -> None:
    assert split_exec_endpoint("exec://m1/unix:///run/d.sock") == ("m1", "unix:///run/d.sock")
    assert split_exec_endpoint("exec://m1/exec://m2/tcp://h:1") == ("m1", "exec://m2/tcp://h:1")
    for wrong in ("exec://", "exec://m1", "exec:///unix:///d", "exec://m1/pigeon://x"):
        with pytest.raises(InvalidError):
            check_endpoint(wrong)
