"""Answers without an end, and texts without a measure: what an engine says is read as far as the call can need."""

import asyncio
import json
from pathlib import Path

import pytest

from skep.docker import connection
from skep.docker.engine import DockerEngine
from skep.model.errors import TEXT_MAX, NoImageError, RejectedError, SkepError, UnavailableError
from skep.system.http_client import MIB
from tests.fakes.http_server import Answer, say, serving

HEAD = b"HTTP/1.1 %s\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n"
PIECE = b"10000\r\n" + b" " * 0x10000 + b"\r\n"


def never_ending(status: bytes, begin: bytes) -> Answer:
    """Until the client hangs up."""

    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        writer.write(HEAD % status + b"%x\r\n%s\r\n" % (len(begin), begin))
        while not writer.is_closing():
            writer.write(PIECE)
            await writer.drain()

    return answer


@pytest.fixture(autouse=True)
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lists and objects have one bound here, so that the tests move no gigabytes."""
    monkeypatch.setattr(connection, "OBJECT_BYTES_MAX", 2 * MIB)


async def test_a_list_without_end_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "LIST_BYTES_MAX", 4 * MIB)
    async with serving(tmp_path / "s", never_ending(b"200 OK", b"[")) as endpoint:
        engine = DockerEngine(endpoint)
        with pytest.raises(UnavailableError, match=r"list containers on .*: its answer is longer than 4 MiB$"):
            await engine.containers({})
        await engine.close()


async def test_an_object_and_an_act_have_bounds_of_their_own(tmp_path: Path) -> None:
    async with serving(tmp_path / "s", never_ending(b"200 OK", b"{")) as endpoint:
        engine = DockerEngine(endpoint)
        with pytest.raises(UnavailableError, match=r"its answer is longer than 2 MiB$"):
            await engine.info()
        with pytest.raises(UnavailableError, match=r"its answer is longer than 1 MiB$"):
            await engine.create_container("web", {})
        await engine.close()


async def test_a_refusal_without_end_is_told_by_its_beginning(tmp_path: Path) -> None:
    async with serving(tmp_path / "s", never_ending(b"400 Bad Request", b'{"message":"no such thing')) as endpoint:
        engine = DockerEngine(endpoint)
        with pytest.raises(RejectedError, match="the engine answered 400: no such thing"):
            await engine.start_container("web")
        await engine.close()


@pytest.mark.parametrize(
    ("status", "body"),
    [
        ("500 Internal Server Error", b'{"message":"begin %s end"}' % (b"x" * 50_000)),
        ("500 Internal Server Error", b"begin %s end" % (b"x" * 50_000)),
        ("200 OK", b'{"error":"begin %s end"}' % (b"x" * 2 * MIB)),
    ],
)
async def test_long_words_of_an_engine_are_told_by_both_ends(tmp_path: Path, status: str, body: bytes) -> None:
    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        await say(writer, body, status)

    async with serving(tmp_path / "s", answer) as endpoint:
        engine = DockerEngine(endpoint)
        with pytest.raises(NoImageError, match=r"begin x+…x+ end$") as caught:
            await engine.fetch_image("web:1")
        await engine.close()
    assert len(str(caught.value)) < TEXT_MAX + 200


async def test_ten_thousand_containers_are_listed(tmp_path: Path) -> None:
    labels = {f"com.example.label-{number}": "x" * 100 for number in range(20)}
    lines = [{"Id": str(number), "Names": [f"/c{number}"], "Labels": labels} for number in range(10_000)]
    body = json.dumps(lines).encode()

    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        await say(writer, body)

    async with serving(tmp_path / "s", answer) as endpoint:
        engine = DockerEngine(endpoint)
        assert len(await engine.containers({})) == 10_000
        await engine.close()


@pytest.mark.parametrize("status", ["301 Moved Permanently", "307 Temporary Redirect"])
async def test_an_engine_leads_nobody_elsewhere(tmp_path: Path, status: str) -> None:
    asked: list[str] = []

    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        asked.append(head.split(" ")[1])
        writer.write(f"HTTP/1.1 {status}\r\nLocation: /elsewhere\r\nContent-Length: 0\r\n\r\n".encode())

    async with serving(tmp_path / "s", answer) as endpoint:
        engine = DockerEngine(endpoint)
        with pytest.raises(SkepError, match="unexpected redirect"):
            await engine.info()
        await engine.close()
    assert asked == ["/v1.41/info"]


async def test_brackets_without_end_are_no_answer(tmp_path: Path) -> None:
    async def answer(head: str, writer: asyncio.StreamWriter) -> None:
        await say(writer, b'[{"x":' + b"[" * MIB)

    async with serving(tmp_path / "s", answer) as endpoint:
        engine = DockerEngine(endpoint)
        with pytest.raises(UnavailableError, match="invalid response"):
            await engine.containers({})
        await engine.close()
