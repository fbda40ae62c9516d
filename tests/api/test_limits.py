"""No client can use up the room of the others, and the limits are checked before the work."""

import asyncio
import json
import socket
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any

import pytest
from starlette.exceptions import HTTPException
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from skep.api import limits
from skep.api.bodies import VALUES_MAX, strict_json
from skep.api.limits import STACK_BYTES_MAX, BodyLimit, Client, connection_fault
from skep.api.listeners import tls
from skep.api.listeners.server import PIPELINE_MAX
from tests.api.front_double import FrontDouble
from tests.api.running import Running
from tests.api.tls_certificates import Subject
from tests.api.tls_running import tls_running
from tests.api.web_running import web_running
from tests.server_thread import DEADLINE_S

SCALE = ("POST", "/v1/workloads/web/scale", b'{"count": 1}')
ANN, EVE = Client("ann", may_change=True), Client("eve", may_change=False)


def _many(count: int, *, may_change: bool) -> list[Client]:
    return [Client(str(number), may_change) for number in range(count)]


@pytest.mark.parametrize(
    ("client", "others", "fault"),
    [
        (EVE, [EVE] * 127, ""),
        (EVE, [EVE] * 128, "eve has 128 open connections"),
        (Client("eve", may_change=True), [EVE] * 128, ""),
        (EVE, _many(384, may_change=False), "viewers have 384 open connections"),
        (ANN, _many(384, may_change=False), ""),
        (ANN, _many(512, may_change=True), "clients have 512 open connections"),
    ],
)
def test_connections_are_limited_by_client_and_role(client: Client, others: list[Client], fault: str) -> None:
    assert connection_fault(client, others).partition(" to this port")[0] == fault


def _stream(stack: ExitStack, connection: HTTPConnection, body: bytes | None = None, **headers: str) -> HTTPResponse:
    stack.enter_context(closing(connection)).request("GET", "/v1/events/stream?since=0", body, headers)
    return stack.enter_context(connection.getresponse())


def test_a_viewers_streams_leave_room_for_changes(
    front: FrontDouble, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "CLIENT_CONNECTIONS_MAX", 13)
    monkeypatch.setattr(tls, "DISMISSED_MAX", 1)
    with tls_running(front, tmp_path) as server, ExitStack() as stack:
        eve = server.authority.issue(Subject("eve", units=["skep:viewer"]))

        def connect() -> HTTPSConnection:
            return HTTPSConnection("127.0.0.1", server.port, timeout=DEADLINE_S, context=server.context(eve))

        assert {_stream(stack, connect(), bytes(limits.BODY_BYTES_MAX)).status for _ in range(13)} == {200}
        silent = stack.enter_context(closing(connect()))
        silent.connect()
        refused = server.ask(eve, "GET", "/v1/status")
        assert (refused.status, refused.json()["error"][:27]) == (503, "eve has 13 open connections")
        assert silent.sock.recv(1) == b""
        with closing(connect()) as ended:
            ended.connect()
            ended.sock.unwrap()
        assert server.ask(server.authority.issue(Subject("ann")), *SCALE).status == 200
        assert server.ask(eve, "GET", "/v1/status").status == 503  # cuts off a connection that has ended


def test_a_viewers_link_leaves_room_for_an_admins(
    front: FrontDouble, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "CLIENT_CONNECTIONS_MAX", 2)
    with web_running(front, tmp_path) as web, ExitStack() as stack:
        connections = [HTTPConnection("127.0.0.1", web.port, timeout=DEADLINE_S) for _ in range(3)]
        key = f"Bearer {web.key('viewer')}"
        assert [_stream(stack, one, Authorization=key).status for one in connections] == [200, 200, 503]
        assert web.fetch("GET /v1/session", web.key()).status == 200


async def test_bodies_are_limited_for_each_client_and_never_block_the_owner() -> None:
    done, statuses = asyncio.Event(), list[int]()

    async def app(scope: Scope, receive: Receive, send: Send) -> None:
        await done.wait()
        await Response()(scope, receive, send)

    async def receive() -> Message:
        raise AssertionError("the body is read")

    async def send(message: Message) -> None:
        statuses.extend([message["status"]] if "status" in message else [])

    async def is_admitted(name: str, size: int = STACK_BYTES_MAX, **state: Any) -> bool:
        scope = {"type": "http", "method": "POST", "path": "/v1/stacks/a/plan", "state": {"peer": name, **state}}
        running = tasks.create_task(limit({**scope, "headers": [(b"content-length", b"%d" % size)]}, receive, send))
        await asyncio.sleep(0)
        return not running.done()

    limit = BodyLimit(app)
    for _ in range(2):  # all room is given back
        done.clear()
        async with asyncio.TaskGroup() as tasks:
            admitted = [await is_admitted("a", STACK_BYTES_MAX + 1), *[await is_admitted(name) for name in "aabcd"]]
            admitted.append(await is_admitted("root", on_unix_socket=True))
            done.set()
        assert admitted == [False, True, False, True, True, False, True]
    assert statuses[:3] == [413, 503, 503]


@pytest.mark.parametrize("item", [b"0", b"[]", b'""', b'"\\\\"', b'"\\""'])
def test_a_long_list_is_refused_without_being_parsed(item: bytes) -> None:
    with pytest.raises(HTTPException, match="at most 100000 values"):
        strict_json(b"not JSON [" + (item + b",") * (VALUES_MAX + 1))


def test_the_text_of_a_file_counts_as_one_value() -> None:
    body = {"path": "C:\\", "text": '[{",\\' * 5 * VALUES_MAX}
    assert strict_json(json.dumps(body).encode()) == body


def test_requests_cannot_pile_up_behind_a_stream(server: Running) -> None:
    with server.connect() as connection:
        connection.sendall(b"GET /v1/events/stream HTTP/1.1\r\nHost: skep\r\n\r\n" * (PIPELINE_MAX + 2))
        connection.recv(65536, socket.MSG_WAITALL)
        assert connection.recv(1) == b""
