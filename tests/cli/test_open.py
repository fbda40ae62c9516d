"""`skep open`."""

import json
import os
import webbrowser
from collections.abc import Iterator
from pathlib import Path

import pytest

from skep.cli.commands import web
from skep.system import local_users
from tests.api.front_double import FrontDouble
from tests.api.web_running import WebRunning, web_running
from tests.cli.shell import Shell
from tests.e2e.waiting import eventually


@pytest.fixture
def server(front: FrontDouble, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[WebRunning]:
    for name in ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER"):
        monkeypatch.delenv(name, raising=False)
    with web_running(front, tmp_path) as server:
        yield server


def key_of(shell: Shell, *flags: str) -> str:
    return json.loads(shell.skep("open", "-o", "json", *flags).out)["url"].partition("#key=")[2]


@pytest.mark.slow
def test_without_a_browser_it_suggests_a_tunnel(shell: Shell, server: WebRunning) -> None:
    result = shell.skep("open", "--user", "root")
    assert (result.code, result.out) == (0, f"http://127.0.0.1:{server.port}/#key={server.key(uid=0)}\n")
    assert f"ssh -N -L {server.port}:127.0.0.1:{server.port} root@" in result.err
    assert shell.skep("open", "--print").err == ""


def test_the_link_is_for_the_user_who_logged_in(
    shell: Shell, server: WebRunning, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(local_users, "LOGIN_UID_FILE", tmp_path / "loginuid")
    monkeypatch.setenv("SUDO_UID", "1001")
    for login_uid, expected in (("1000", 1000), ("4294967295", 1001)):
        (tmp_path / "loginuid").write_text(login_uid)
        assert key_of(shell) == server.key(uid=expected)


def test_flags_select_the_role_and_user_and_rotate(shell: Shell, server: WebRunning) -> None:
    before = server.key("viewer")
    assert key_of(shell, "--viewer") == before
    assert "revoked" in shell.skep("open", "--rotate").err
    assert server.key("viewer") != before
    assert key_of(shell, "--viewer", "--user", "4711") == server.key("viewer", uid=4711)
    assert key_of(shell, "--user", "any") == server.key()
    assert "has no user 'no-such-user'" in shell.skep("open", "--user", "no-such-user").err


def test_the_browser_gets_a_private_file_instead_of_the_key(shell: Shell, tmp_path: Path) -> None:
    link, argument = shell.process("open", environ={"BROWSER": "echo"}).out.splitlines()
    file = tmp_path / web.REDIRECT_FILE
    assert (argument, file.stat().st_mode & 0o777) == (file.as_uri(), 0o600)
    assert link in file.read_text()


def test_a_snaps_browser_gets_a_file_that_is_not_hidden_and_does_not_stay(
    shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    home = tmp_path / "ann"
    (home / "snap").mkdir(parents=True)
    (tmp_path / "sleep").write_text(f"#!/bin/sh\nread -r _ <{tmp_path}/time\n")
    (tmp_path / "sleep").chmod(0o755)
    os.mkfifo(tmp_path / "time")
    opened: list[str] = []
    monkeypatch.setattr(webbrowser, "open", lambda uri: not opened.append(uri))  # type: ignore[func-returns-value]
    for name, value in {"HOME": home, "BROWSER": "firefox", "PATH": f"{tmp_path}:{os.environ['PATH']}"}.items():
        monkeypatch.setenv(name, str(value))
    link = shell.skep("open").out.strip()
    [file] = home.glob(f"skep-open-*/{web.REDIRECT_FILE}")
    seen = (opened, file.parent.stat().st_mode & 0o777, link in file.read_text())
    (tmp_path / "time").write_text("over\n")
    assert seen == ([file.as_uri()], 0o700, True)
    eventually(file.parent.exists, False)
