"""Responses are read whole however the bytes come, and broken or endless ones are refused."""

import io
import json
import socket
from collections.abc import Callable, Sequence
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.cli.connection.api_requests import api_request, quoted
from skep.system import blocking_http
from skep.system.blocking_http import Response, ResponseError, Stream, exchange

REQUEST = api_request("GET", "/")
HEADS = (b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\n", b"HTTP/1.0 404 Not Found\r\n", b"HTTP/1.1 503\r\n")


def _pieces(raw: bytes, cuts: Sequence[int]) -> Callable[[int], bytes]:
    """A receiver that gives `raw` in pieces, and then nothing."""
    places = sorted({cut % (len(raw) + 1) for cut in cuts} | {0, len(raw)})
    waiting = [io.BytesIO(raw[begin:end]) for begin, end in pairwise(places)]
    return lambda size: next(filter(None, (piece.read(size) for piece in waiting)), b"")


def _chunked(body: bytes, cuts: list[int]) -> bytes:
    receive = _pieces(body, cuts)
    chunks = []
    while piece := receive(len(body)):
        chunks.append(b"%X;a=b\r\n%s\r\n" % (len(piece), piece))
    return b"".join(chunks) + b"0\r\n\r\n"


@given(
    head=st.sampled_from(HEADS),
    body=st.binary(max_size=300),
    framing=st.sampled_from(["length", "chunked", "end"]),
    inner=st.lists(st.integers(0, 10_000), max_size=5),
    cuts=st.lists(st.integers(0, 10_000), max_size=20),
)
def test_an_answer_is_read_however_it_is_split(
    head: bytes, body: bytes, framing: str, inner: list[int], cuts: list[int]
) -> None:
    framed = {
        "length": b"Content-Length: %d\r\n\r\n%s" % (len(body), body),
        "chunked": b"Transfer-Encoding: chunked\r\n\r\n" + _chunked(body, inner),
        "end": b"\r\n" + body,
    }
    raw = head + framed[framing]
    response = _response(raw, cuts)
    assert (response.status, response.body) == (int(head[9:12]), body)


def _response(raw: bytes, cuts: Sequence[int] = ()) -> Response:
    """The request cannot be sent, as when a server has refused it early."""
    with socket.socket(socket.AF_UNIX) as closed:
        return exchange(closed, REQUEST, _pieces(raw, cuts))


@pytest.mark.parametrize(
    "raw",
    [
        b"SSH-2.0-OpenSSH_9.2\r\n\r\n",
        b"HTTP/1.1 fine\r\n\r\n",
        b"HTTP/1.1\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: many\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: -5\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n",
        pytest.param(b"x" * 200_000, id="long line"),
        pytest.param(HEADS[0] + b"a: %s\r\n" % (b"x" * 10_000) * 20 + b"\r\n", id="long head"),
    ],
)
def test_what_is_no_answer_is_told_apart(raw: bytes) -> None:
    with pytest.raises(ResponseError):
        _response(raw)


@pytest.mark.parametrize(
    "raw",
    [
        b"",
        b"HTTP/1.1 200 OK\r\nContent-Le",
        b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhell",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhell",
    ],
)
def test_an_answer_that_breaks_off_is_never_taken_for_whole(raw: bytes) -> None:
    with pytest.raises(ConnectionError):
        _response(raw)


@pytest.mark.parametrize("read", [Stream.read, lambda stream: list(stream.lines())])
@pytest.mark.parametrize(
    "head", [b"\r\n", b"Content-Length: %d\r\n\r\n" % 2**60, b"Transfer-Encoding: chunked\r\n\r\nfffffff\r\n"]
)
def test_an_endless_response_is_refused(
    head: bytes, read: Callable[[Stream], object], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blocking_http, "ANSWER_BYTES_MAX", 1 << 20)
    with socket.socket(socket.AF_UNIX) as closed, pytest.raises(ResponseError, match="longer than 1 MiB"):
        read(Stream(closed, io.BytesIO(HEADS[0] + head + b"x" * (2 << 20)).read))


def test_a_request_is_whole() -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")
        exchange(ours, api_request("POST", f"/v1/{quoted('a/é')}", {"files": ["é"]}))
        head, _, body = theirs.recv(1000).partition(b"\r\n\r\n")
    lines = head.split(b"\r\n")
    assert lines[0] == b"POST /v1/a%2F%C3%A9 HTTP/1.1"
    assert {f"Content-Length: {len(body)}".encode(), b"Connection: close"} <= set(lines)
    assert json.loads(body) == {"files": ["é"]}
