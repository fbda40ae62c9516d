"""The HTTP client for plugins, against the ways in which servers frame a response."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from skep.infrakit import plugin_connections
from skep.infrakit.plugin_connections import Address, Connections
from tests.fakes.http_server import say, serving, serving_tcp

OK = b"HTTP/1.1 200 OK\r\n"
WHOLE = OK + b"Content-Length: 2\r\n\r\n{}"


@asynccontextmanager
async def closing(client: Connections) -> AsyncIterator[Connections]:
    try:
        yield client
    finally:
        await client.close()


@asynccontextmanager
async def answering(folder: Path, response: bytes, *, closes: bool) -> AsyncIterator[tuple[Connections, set[object]]]:
    """A client of a server that always sends `response`, and the server's connections."""
    writers: set[object] = set()

    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        writers.add(writer)
        writer.write(response)
        if closes:
            writer.close()

    async with serving(folder / "p", answer), closing(Connections(Address("p", str(folder / "p")))) as client:
        yield client, writers


@pytest.mark.parametrize(
    ("response", "closes", "connections"),
    [
        (WHOLE, False, 1),
        (OK + b"Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n", False, 1),
        (b"HTTP/1.1 100 Continue\r\n\r\n" + WHOLE, False, 1),
        (OK + b"Connection: close\r\nContent-Length: 2\r\n\r\n{}", False, 2),
        (b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}", False, 2),
        (b"HTTP/1.0 200 OK\r\n\r\n{}", True, 2),
        (WHOLE + OK + b"Content-Length: 5\r\n\r\nextra", False, 2),
    ],
    ids=["length", "chunks", "informational", "close", "HTTP 1.0", "until the end", "a second response"],
)
async def test_a_connection_is_reused_only_after_a_clean_response(
    tmp_path: Path, response: bytes, closes: bool, connections: int
) -> None:
    async with answering(tmp_path, response, closes=closes) as (client, writers):
        assert [await client.post(b"", 1024), await client.post(b"", 1024)] == [(200, b"{}")] * 2
    assert len(writers) == connections


@pytest.mark.parametrize(
    ("response", "words"),
    [
        (WHOLE[:-1], "closed the connection"),
        (OK + b"Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n", "closed the connection"),
        (b"HTTP/1.1 100 Continue\r\n\r\n", "closed the connection"),
        (b"nonsense", "not valid HTTP"),
        (OK + b"X: " + b"x" * 70_000, "headers are longer than 64 KiB"),
        (OK + b"\r\n" + b"x" * 1025, "longer than 1 KiB"),
    ],
    ids=["short", "no last chunk", "only informational", "no HTTP", "long headers", "long body"],
)
async def test_a_broken_response_is_an_error(tmp_path: Path, response: bytes, words: str) -> None:
    async with answering(tmp_path, response, closes=True) as (client, _):
        with pytest.raises(ValueError, match=words):
            await client.post(b"", 1024)


async def test_a_login_in_the_address_is_sent_as_basic_authentication() -> None:
    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        await say(writer, head.encode())

    async with (
        serving_tcp(answer) as port,
        closing(Connections(Address("p", url=f"http://me:a%40b@127.0.0.1:{port}/"))) as client,
    ):
        _, head = await client.post(b"", 1024)
    assert b"\r\nHost: 127.0.0.1:%d\r\n" % port in head
    assert b"\r\nAuthorization: Basic bWU6YUBi\r\n" in head


async def test_an_invalid_response_is_not_quoted(tmp_path: Path) -> None:
    async with answering(tmp_path, b"SWMTKN-1-secret\r\n\r\n", closes=True) as (client, _):
        with pytest.raises(ValueError, match=r"^not valid HTTP$"):
            await client.post(b"", 1024)


async def test_the_wait_for_a_full_backlog_ends(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(plugin_connections, "CONNECT_S", 0.05)
    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as waiting:
        listener.bind(str(tmp_path / "p"))
        listener.listen(0)
        waiting.connect(str(tmp_path / "p"))
        async with closing(Connections(Address("p", str(tmp_path / "p")))) as client:
            with pytest.raises(OSError, match=r"not accepted within 0\.05 s"):
                await client.post(b"", 1024)


async def test_closing_waits_for_a_response_that_is_due(tmp_path: Path) -> None:
    client = Connections(Address("p", str(tmp_path / "p")))

    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        await client.close()
        await say(writer, b"{}")

    async with serving(tmp_path / "p", answer):
        assert await client.post(b"", 1024) == (200, b"{}")
