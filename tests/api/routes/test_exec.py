"""The exec WebSocket: its messages, its guards and its end, on every listener."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.frames import Frame, Opcode
from websockets.sync.client import ClientConnection, connect, unix_connect

from skep.api.listeners.server import ServerTimeouts
from skep.api.routes.exec import SHELL
from skep.model.errors import NotFoundError
from tests.api.front_double import FrontDouble
from tests.api.running import Running, running
from tests.api.tls_certificates import Subject, TestAuthority
from tests.api.tls_running import TlsRunning, tls_running
from tests.e2e.waiting import eventually
from tests.server_thread import DEADLINE_S

PATH = "/v1/workloads/web.3/exec"
START, EOF = '{"type": "start", "stdin": true}', '{"type": "eof"}'
OPTIONS: dict[str, Any] = {"proxy": None, "open_timeout": DEADLINE_S, "close_timeout": 0, "ping_interval": None}


@pytest.fixture
def tls(front: FrontDouble, tmp_path: Path) -> Iterator[TlsRunning]:
    with tls_running(front, tmp_path) as server:
        yield server


def on_socket(server: Running) -> Any:
    return unix_connect(str(server.path), f"ws://skep{PATH}", **OPTIONS)


def on_loopback(server: Running, **options: Any) -> Any:
    return connect(f"ws://127.0.0.1:{server.port}{PATH}", **OPTIONS, **options)


def on_tls(server: TlsRunning, role: str = "admin", **options: Any) -> Any:
    context = server.context(server.authority.issue(Subject(role, units=[f"skep:{role}"])))
    return connect(f"wss://127.0.0.1:{server.port}{PATH}", ssl=context, **OPTIONS, **options)


def start(socket: ClientConnection) -> None:
    socket.send(START)
    started = {"type": "started", "replica": "web.3", "node": "node-1", "container": "c0ffee"}
    assert json.loads(socket.recv(DEADLINE_S)) == started


def finish(socket: ClientConnection) -> None:
    for message in (b"\0\xff", '{"type": "resize", "rows": 40, "columns": 120}', EOF):
        socket.send(message)
    assert list(socket) == [b"\x01\0\xff", b"\x02done\n", '{"type":"exit","code":3,"error":""}']


def fill(socket: ClientConnection) -> None:
    """Send without reading until the server accepts no more. Fails if it buffers 64 MiB."""
    frame = Frame(Opcode.BINARY, bytes(65536)).serialize(mask=True)
    socket.socket.settimeout(0.5)
    with pytest.raises(TimeoutError):
        for _ in range(1024):
            socket.socket.sendall(frame)


def test_a_session_works_on_every_listener(server: Running, tls: TlsRunning, front: FrontDouble) -> None:
    for opened in (on_socket(server), on_loopback(server), on_tls(tls, origin=f"https://127.0.0.1:{tls.port}")):
        with opened as socket:
            start(socket)
            finish(socket)
    assert [who.split()[0] for who in front.asked_by] == ["uid", "127.0.0.1", "admin"]
    assert {(process.request.command, process.size) for process in front.processes} == {(SHELL, (40, 120))}


def test_roles_and_cross_site_guards_cover_the_upgrade(
    server: Running, tls: TlsRunning, front: FrontDouble, caplog: pytest.LogCaptureFixture
) -> None:
    for attempt, reason in (
        (lambda: on_tls(tls, "viewer"), "requires skep:admin"),
        (lambda: on_tls(tls, "none"), "no valid role"),
        (lambda: on_tls(tls, origin="https://other.example"), "cross-site"),
        (lambda: on_tls(tls, origin="null"), "cross-site"),
        (lambda: on_loopback(server, origin="https://other.example"), "comes from a web page"),
        (lambda: connect(f"ws://other.example{PATH}", sock=server.connect_tcp(), **OPTIONS), "the header host"),
    ):
        with pytest.raises(InvalidStatus) as refused, attempt():
            pass
        assert refused.value.response.status_code == 403
        assert reason in json.loads(refused.value.response.body)["error"]
    server_errors = [r.message for r in caplog.records if r.levelname == "ERROR" and r.name != "websockets.client"]
    assert (front.asked_by, server_errors) == ([], [])


def test_invalid_messages_end_the_session_with_an_error(server: Running) -> None:
    for *messages, error in (
        (b"data", "the first message must be"),
        ("{", "invalid message"),
        ('{"type": "start", "privileged": true}', "unknown field `privileged`"),
        ('{"type": "start", "env": ["=secret"]}', "$.env[0]"),
        (START, START, "already started"),
        (START, '{"type": "resize", "rows": -1, "columns": 1}', "$.rows"),
    ):
        with on_socket(server) as socket:
            for message in messages:
                socket.send(message)
            last = json.loads(list(socket)[-1])
        assert (last["type"], last["reason"]) == ("error", "Invalid")
        assert error in last["error"]
        assert "secret" not in last["error"]


def test_errors_have_the_reasons_of_the_http_routes(server: Running, front: FrontDouble) -> None:
    for front.error, reason in ((NotFoundError("no replica"), "NotFound"), (KeyError("internal"), "Bug")):
        with on_socket(server) as socket:
            socket.send(START)
            assert [json.loads(message)["reason"] for message in socket] == [reason]


def test_a_request_without_a_valid_upgrade_is_refused(server: Running) -> None:
    assert server.request("GET", PATH)[1]["reason"] == "UpgradeRequired"
    assert server.ask("GET", PATH, headers={"Connection": "Upgrade", "Upgrade": "websocket"}).status == 400


def test_an_idle_session_outlasts_the_request_timeout(front: FrontDouble, tmp_path: Path) -> None:
    timeouts = ServerTimeouts(request_s=2, idle_s=1, stuck_s=1, ping_s=0.1)
    with running(front, tmp_path / "s", timeouts) as server, on_socket(server) as socket:
        start(socket)
        with server.connect() as later:
            assert b" 408 " in later.recv(100)
        finish(socket)


def test_a_client_that_does_not_read_is_slowed_and_cannot_block_a_stop(server: Running, front: FrontDouble) -> None:
    with on_socket(server) as socket:
        start(socket)
        fill(socket)
        server.stop()
        assert front.processes[0].ended == "the server closed the session"
        socket.close_socket()


def test_a_disconnect_is_noticed_under_back_pressure(server: Running, front: FrontDouble) -> None:
    with on_socket(server) as socket:
        start(socket)
        fill(socket)
        socket.close_socket()
    eventually(lambda: front.processes[0].ended, "the client disconnected")


def test_replacing_the_client_ca_ends_open_sessions(tls: TlsRunning, tmp_path: Path) -> None:
    with on_tls(tls) as socket:
        start(socket)
        shutil.copy(TestAuthority(tmp_path / "other").ca, tls.authority.ca)
        with pytest.raises(ConnectionClosed, match="1012"):
            socket.recv(DEADLINE_S)
