"""The web page's listener: its port, keys, guards and files."""

import asyncio
import os
import re
import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPResponse, IncompleteRead
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus

from skep.api.access import VIEWER_ROUTES, Role
from skep.api.listeners import web_files, web_server
from skep.api.listeners.unix_sockets import user
from skep.api.listeners.web_keys import KEY_FILE
from skep.api.listeners.web_server import WebServer
from skep.model.errors import InvalidError, RefusedError, UnavailableError
from skep.settings import load
from skep.system import local_users
from tests.api.front_double import FrontDouble
from tests.api.routes.test_exec import finish, on_loopback, start
from tests.api.test_roles import APP, HTTP_ROUTES
from tests.api.web_running import WebRunning, web_running
from tests.engines.ports import reserved_port
from tests.server_thread import DEADLINE_S

SESSION = "GET /v1/session"


@pytest.fixture
def web(front: FrontDouble, tmp_path: Path) -> Iterator[WebRunning]:
    with web_running(front, tmp_path) as server:
        yield server


def shell(web: WebRunning, key: str, **options: Any) -> Any:
    return on_loopback(web, subprotocols=["skep", f"skep.key.{key}"], **options)


@contextmanager
def event_stream(web: WebRunning, key: str) -> Iterator[HTTPResponse]:
    with closing(HTTPConnection("127.0.0.1", web.port, timeout=DEADLINE_S)) as connection:
        connection.request("GET", "/v1/events/stream", headers={"Authorization": f"Bearer {key}"})
        response = connection.getresponse()
        assert response.status == 200
        yield response


# --- Keys


def test_every_route_requires_a_key_with_its_role(web: WebRunning) -> None:
    """The unknown query parameter stops an allowed request before it changes anything or starts a stream."""
    requests = {route: re.sub(r"{.*?}", "web", f"{route}?unknown=1") for route in HTTP_ROUTES}
    for key, allowed in (("", set()), (web.key("viewer"), set(VIEWER_ROUTES)), (web.key(), HTTP_ROUTES)):
        assert {route for route, line in requests.items() if web.fetch(line, key).status not in (401, 403)} == allowed


def test_an_altered_key_is_rejected(web: WebRunning) -> None:
    viewer, bound = web.key("viewer"), web.key(uid=4711)
    for key in (viewer.replace("viewer", "admin"), bound.replace("4711", "any"), viewer[:-1], "admin.any.", "..", "ü"):
        response = web.fetch(SESSION, key)
        assert (response.status, response.headers["www-authenticate"]) == (401, "Bearer")
        assert "skep open" in response.json()["error"]


def test_the_session_and_changes_name_the_local_user(web: WebRunning, front: FrontDouble) -> None:
    name = f"{user(os.geteuid())} via the web page"
    for role in ("admin", "viewer"):
        session = web.fetch(SESSION, web.key(role)).json()
        assert (session["name"], session["role"], session["hostname"]) == (name, role, socket.gethostname())
    web.fetch("POST /v1/workloads/web/retry", web.key())
    assert front.asked_by == [name]


def test_a_key_does_not_work_for_another_user(web: WebRunning, monkeypatch: pytest.MonkeyPatch) -> None:
    client = os.geteuid() or 4711
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    for uid, status in ((client, 200), (None, 200), (client + 1, 401)):
        with socket.socket() as connection:
            os.fchown(connection.fileno(), client, -1)
            connection.connect(("127.0.0.1", web.port))
            response = web.fetch(SESSION, web.key(uid=uid), over=connection)
        assert response.status == status
    assert f"`skep open --user {client}`" in response.json()["error"]


def test_an_unknown_user_is_admitted_only_if_the_host_identifies_none(
    front: FrontDouble, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for status in (401, 200):
        with web_running(front, tmp_path) as web:
            for module in (web_server, local_users):
                monkeypatch.setattr(module, "socket_owner", lambda *_: None)
            assert web.fetch(SESSION, web.key(uid=4711)).status == status


def test_rotation_revokes_keys_and_ends_streams_and_shells(web: WebRunning) -> None:
    admin, viewer = web.key(), web.key("viewer")
    with event_stream(web, viewer) as events, shell(web, admin) as session:
        start(session)
        new = web.key(rotate=True)
        with pytest.raises((IncompleteRead, ConnectionResetError)):
            events.read()
        with pytest.raises(ConnectionClosed):
            session.recv(DEADLINE_S)
    assert [web.fetch(SESSION, key).status for key in (admin, viewer, new)] == [401, 401, 200]


def test_a_key_cannot_create_links(web: WebRunning) -> None:
    response = web.fetch("POST /v1/web/link", web.key(), b'{"role": "admin"}', Content_Type="application/json")
    assert (response.status, "Unix socket" in response.json()["error"]) == (409, True)


@pytest.mark.slow
def test_an_unusable_key_file_does_not_stop_the_server(front: FrontDouble, tmp_path: Path) -> None:
    (tmp_path / KEY_FILE).write_text('{"port": 1, "secret": ""}')
    with web_running(front, tmp_path) as web:
        assert web.fetch(SESSION, web.key()).status == 200
    (tmp_path / KEY_FILE).unlink()
    (tmp_path / KEY_FILE).mkdir()
    with web_running(front, tmp_path) as web:
        status, problem = web.request("POST", "/v1/web/link", {"role": "admin"})
    assert (status, KEY_FILE in problem["error"]) == (503, True)


# --- The port


def test_links_survive_a_restart_unless_the_port_was_taken(
    front: FrontDouble, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with reserved_port() as port:
        monkeypatch.setattr(web_server, "DEFAULT_PORT", port)
        with web_running(front, tmp_path, "") as web:
            key = web.key()
        assert (tmp_path / KEY_FILE).stat().st_mode & 0o777 == 0o600
        with web_running(front, tmp_path, "127.0.0.1:0") as web:
            assert (web.port, web.fetch(SESSION, key).status) == (port, 200)
        with socket.create_server(("127.0.0.1", port)), web_running(front, tmp_path, f"127.0.0.1:{port}") as web:
            assert web.port != port
            assert web.fetch(SESSION, key).status == 401
        with web_running(front, tmp_path, f"127.0.0.1:{port}") as web:
            assert (web.port, web.fetch(SESSION, key).status) == (port, 401)


async def test_without_any_port_only_the_link_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(web_server, "listen_tcp", Mock(side_effect=UnavailableError("no loopback")))
    server = WebServer("", tmp_path)
    await server.serve(APP, asyncio.Event())
    with pytest.raises(RefusedError, match="no loopback"):
        server.link(Role.ADMIN)


@pytest.mark.parametrize("address", ["0.0.0.0:7537", ":7537", "7537", "no"])
def test_the_setting_requires_a_loopback_address(address: str) -> None:
    with pytest.raises(InvalidError, match="--web-listen: must be `off` or a loopback address"):
        load({"web_listen": address, "state_dir": "/nonexistent"}, {})


def test_idle_connections_make_room_for_new_ones(web: WebRunning, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(web_server, "CONNECTIONS_MAX", 4)
    with event_stream(web, web.key()) as events, ExitStack() as stack:
        idle = [stack.enter_context(web.connect_tcp()) for _ in range(8)]
        assert idle[0].recv(1) == b""
        assert web.fetch(SESSION, web.key()).status == 200
        web.stop()
        assert events.read()  # raises if the stream was cut off


# --- Other sites


def test_other_sites_are_rejected_even_with_a_key(web: WebRunning) -> None:
    key = web.key()
    for headers in (
        {"Host": f"rebound.example:{web.port}", "Sec_Fetch_Site": "same-origin"},
        {"Host": "127.0.0.1.example"},
        {"Host": "localhost.example", "Sec_Fetch_Dest": "document"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": "null"},
        {"Sec_Fetch_Site": "same-site"},
        {"Sec_Fetch_Site": "cross-site", "Sec_Fetch_Dest": "iframe"},
    ):
        for route in ("GET /", "GET /web/main.js", SESSION, "POST /v1/workloads/web/retry"):
            assert web.fetch(route, key, **headers).status == 403, (route, headers)


def test_links_and_tunnels_are_allowed(web: WebRunning) -> None:
    link = {"Sec_Fetch_Site": "cross-site", "Sec_Fetch_Dest": "document"}
    assert [web.fetch(route, web.key(), **link).status for route in ("GET /", SESSION)] == [200, 403]
    for host in ("localhost:9000", "127.0.0.1", "[::1]:9000"):
        assert web.fetch(SESSION, web.key(), Host=host, Origin=f"http://{host}").status == 200


@pytest.mark.slow
def test_a_websocket_requires_an_admin_key_and_the_same_origin(web: WebRunning) -> None:
    own = f"http://127.0.0.1:{web.port}"
    for key, origin, status in (("x", own, 401), (web.key("viewer"), own, 403), (web.key(), "http://127.0.0.1:1", 403)):
        with pytest.raises(InvalidStatus, match=str(status)), shell(web, key, origin=origin):
            pass
    with shell(web, web.key(), origin=own) as session:
        assert session.subprotocol == "skep"
        start(session)
        finish(session)


# --- Files


def test_every_file_is_served_with_its_type_and_policy(web: WebRunning) -> None:
    types = {".html": "text/html", ".js": "text/javascript", ".css": "text/css"}
    files = [file for file in web_files.DIRECTORY.rglob("*.*") if not file.name.endswith(".d.ts")]
    assert {file.suffix for file in files} == set(types)
    for file in files:
        response = web.fetch(f"GET /web/{file.relative_to(web_files.DIRECTORY)}")
        assert response.body == file.read_bytes()
        assert response.headers["content-type"] == f"{types[file.suffix]}; charset=utf-8"
        assert response.headers["x-content-type-options"] == "nosniff"
        assert "frame-ancestors 'none'" in response.headers["content-security-policy"]
    assert web.fetch(SESSION, web.key()).headers["cache-control"] == "no-store"
    assert (web.fetch("HEAD /").status, web.fetch("POST /").status) == (200, 405)
    assert "</web/core/store.js>; rel=modulepreload" in web.fetch("GET /").headers["link"]


def test_no_other_file_is_served(web: WebRunning, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    web.key()
    (tmp_path / "web").mkdir()
    monkeypatch.setattr(web_files, "DIRECTORY", tmp_path / "web")
    for path in (f"../{KEY_FILE}", f"%2e%2e%2f{KEY_FILE}", tmp_path / KEY_FILE, "", "a%00.js", "a" * 5000 + ".js"):
        assert web.fetch(f"GET /web/{path}").status == 404


def test_an_upgrade_changes_the_etag(web: WebRunning, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(web_files, "DIRECTORY", tmp_path)
    etag = ""
    for content, status in (("old", 200), ("old", 304), ("new", 200)):
        (tmp_path / "index.html").write_text(content)
        os.utime(tmp_path / "index.html", (0, 0))
        response = web.fetch("GET /", If_None_Match=etag)
        assert (response.status, response.headers["cache-control"]) == (status, "no-cache")
        etag = response.headers["etag"]
