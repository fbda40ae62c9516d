"""`skep top` as a process, on a terminal and on a pipe."""

import json
import os
import shlex
import signal
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.cli.shell import PROGRAM, Shell
from tests.cli.terminal import DOWN, ENTER, ESC, Terminal
from tests.cli.top.overviews import EVENTS, PROBLEMS, as_json, change, healthy, troubled
from tests.cli.top.server import ScriptedServer, message


@pytest.fixture
def server(tmp_path: Path) -> Iterator[ScriptedServer]:
    with ScriptedServer(tmp_path / "s", troubled()) as server:
        yield server


@pytest.fixture
def top(server: ScriptedServer) -> Iterator[Terminal]:
    with Terminal([*PROGRAM, "top", "--socket", server.path], os.environ) as terminal:
        terminal.expect("3 of 6 services")
        yield terminal


def colours(terminal: Terminal) -> set[str]:
    """The colours of all text between the banner and the bottom line."""
    return {cell.fg for y in range(4, 23) for cell in terminal.screen.buffer[y].values() if cell.data.strip()}


def test_the_screen_follows_time_updates_keys_and_the_window(top: Terminal, server: ScriptedServer) -> None:
    first = top.text
    top.until(lambda: top.text != first)
    server.messages.put(message(change(problems=(replace(PROBLEMS[0], cause="画像\x1b[2J gone"),))))
    top.expect("画像 [2J gone")
    assert (top.output.count(b"3 of 6 services"), top.output.count(b"\x1b[2J")) == (1, 0)
    assert top.screen.title == "(1) skep top"
    top.type(DOWN * 8 + ENTER)
    top.expect("skep/web:1")
    top.type(ESC)
    top.until(lambda: top.selection == "web")
    top.resize(200, 50)
    top.expect("new payment form")
    top.type("\x1b[200~sql\n\x1b[201~")
    top.expect("Nothing matches 'sql'")
    top.type(ENTER + "q")
    assert (top.exit_code(), top.is_restored) == (0, True)


def test_the_screen_turns_grey_without_a_server_and_reconnects(top: Terminal, server: ScriptedServer) -> None:
    assert len(colours(top)) > 3
    server.stop()
    top.expect("old. Reconnecting")
    assert colours(top) == {"808080"}
    with ScriptedServer(server.path, healthy()):
        top.expect("All 6 services")
        assert "Reconnecting" not in top.text


def test_recent_events_start_with_the_newest_and_name_a_search(tmp_path: Path) -> None:
    events = [replace(EVENTS[1], seq=seq, message=f"number {seq}.") for seq in range(1, 301)]
    command = [*PROGRAM, "top", "--socket", tmp_path / "s"]
    with ScriptedServer(tmp_path / "s", healthy(), events), Terminal(command, os.environ) as top:
        top.expect("Recent events")
        assert "number 300." in top.text
        top.type("/checkout")
        top.expect("Recent events that match 'checkout'")


def test_errors_of_logs_and_shell_stay_until_a_key_is_pressed(top: Terminal) -> None:
    for keys, command, error in (
        ("l", "skep workload logs checkout", "skep: permission denied"),
        ("sj" + ENTER, "skep exec checkout.2", "skep: permission denied"),
    ):
        top.type(keys)
        top.expect("Press any key")
        assert command in top.text
        assert error in top.text
        top.type(" ")
        top.until(lambda: top.selection == "checkout")


def test_sigterm_restores_the_terminal(top: Terminal) -> None:
    assert not top.is_restored
    top.process.terminate()
    assert (top.exit_code(), top.is_restored) == (128 + signal.SIGTERM, True)


def test_ctrl_z_and_ctrl_c_restore_the_terminal(server: ScriptedServer) -> None:
    script = f"{shlex.join(PROGRAM)} top --socket {server.path}; echo suspended; read line; fg"
    with Terminal(["sh", "-mc", script], os.environ) as terminal:
        terminal.expect("3 of 6 services")
        terminal.type("j\x1a")
        terminal.expect("suspended")
        assert terminal.is_restored
        terminal.type(ENTER)
        terminal.until(lambda: terminal.selection == "wkr-5")
        terminal.type("\x03")
        assert (terminal.exit_code(), terminal.is_restored) == (0, True)


def test_an_unknown_terminal_without_colour_or_unicode(server: ScriptedServer) -> None:
    command = ["env", "LC_ALL=C", "NO_COLOR=1", "TERM=unheard-of", *PROGRAM, "top", "--socket", server.path]
    with Terminal(command, os.environ) as terminal:
        terminal.expect("Needs you  ! checkout")
        assert (terminal.output.isascii(), colours(terminal), terminal.selection) == (True, {"default"}, "checkout")


def test_once_prints_in_colour_and_exits(server: ScriptedServer) -> None:
    with Terminal([*PROGRAM, "top", "--once", "--socket", server.path], os.environ, height=40) as terminal:
        assert (terminal.exit_code(), terminal.selection) == (0, "")
        assert "skep workload rollback checkout" in terminal.text
        assert len(colours(terminal)) > 3


def test_a_missing_server_is_an_ordinary_error(tmp_path: Path) -> None:
    with Terminal([*PROGRAM, "top", "--socket", tmp_path / "s"], os.environ) as terminal:
        assert terminal.exit_code() == 1
        assert terminal.output.startswith(b"skep: cannot reach the server")


def test_a_pipe_gets_plain_text_or_json(server: ScriptedServer) -> None:
    shell = Shell(server.path)
    text = shell.skep("top").out
    assert text.startswith("3 of 6 services are not ready\n")
    assert ESC not in text
    assert json.loads(shell.skep("top", "-o", "json").out) == as_json(troubled())
