"""The client of server-sent events, against scripted responses."""

import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from skep.cli.connection.client import Client
from skep.cli.connection.event_stream import EventStream
from skep.cli.terminal.errors import ConnectionLostError, NoServerError, ServerRefusalError
from skep.system import blocking_http
from tests.api.running import Running

HEAD = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


def chunked(*parts: bytes) -> bytes:
    return HEAD + b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in parts)


@contextmanager
def scripted(path: Path, *responses: bytes) -> Iterator[list[bytes]]:
    """Send one response to each connection, and collect the requests."""
    requests: list[bytes] = []

    def serve() -> None:
        for response in responses:
            with listener.accept()[0] as connection:
                requests.append(connection.recv(1 << 16))
                connection.sendall(response)

    with socket.create_server(str(path), family=socket.AF_UNIX) as listener, ThreadPoolExecutor() as threads:
        listener.settimeout(60)
        served = threads.submit(serve)
        yield requests
        served.result()


def test_events_may_be_split_at_any_byte(tmp_path: Path) -> None:
    text = b'id: 1\ndata: {"a": 1}\n\nevent: gap\ndata: 2\n\nid: 3\ndata'
    stream = EventStream(Client(tmp_path / "s"), "/stream")
    with scripted(tmp_path / "s", chunked(*(bytes([byte]) for byte in text), b"")):
        assert (list(stream), stream.last_id) == ([("message", {"a": 1}), ("gap", 2)], "1")


def test_a_broken_stream_resumes_after_the_last_whole_event(tmp_path: Path) -> None:
    stream = EventStream(Client(tmp_path / "s"), "/stream")
    broken, rest = chunked(b": hello\n\nid: 7\ndata: 1\n\nid: 8\nda"), chunked(b"event: end\ndata: 2\n\n", b"")
    with scripted(tmp_path / "s", broken, rest) as requests:
        events = iter(stream)
        assert next(events) == ("message", 1)
        with pytest.raises(ConnectionLostError):
            next(events)
        assert list(stream) == [("end", 2)]
    assert b"Last-Event-ID" not in requests[0]
    assert b"Last-Event-ID: 7\r\n" in requests[1]


def test_a_stream_may_exceed_the_size_limit_of_responses(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(blocking_http, "ANSWER_BYTES_MAX", 2 * blocking_http.READ_BYTES)
    with scripted(tmp_path / "s", chunked(*[b'data: "%s"\n\n' % (b"x" * 1000)] * 500, b"")):
        assert len(list(EventStream(Client(tmp_path / "s"), "/stream"))) == 500


def test_errors_are_those_of_other_requests(server: Running, tmp_path: Path) -> None:
    with pytest.raises(ServerRefusalError, match="since"):
        list(EventStream(Client(server.path), "/v1/events/stream?since=-1"))
    with pytest.raises(NoServerError):
        list(EventStream(Client(tmp_path / "none"), "/v1/events/stream"))


def test_another_thread_can_close_the_stream(server: Running) -> None:
    stream = EventStream(Client(server.path), "/v1/events/stream?since=999")
    events = iter(stream)
    assert next(events)[0] == "gap"
    with ThreadPoolExecutor() as threads:
        rest = threads.submit(lambda: list(events))
        stream.close()
        assert rest.result() == []
