"""`skep exec` as a process, with pipes and terminals. tests/e2e/operations/test_exec.py runs it on real engines."""

import os
import signal
import subprocess
from dataclasses import replace

import pytest

from skep.cli.grammar import parser
from skep.cli.grammar.completion import complete_names
from skep.model.docker.exec import ExecRequest
from skep.model.errors import NotFoundError
from skep.model.spec import Key
from skep.model.views.views import MemberView
from tests.api.front_double import WORKLOAD, FrontDouble
from tests.api.running import Running
from tests.cli.terminal import Terminal
from tests.e2e.skep import SKEP
from tests.e2e.waiting import WITHIN_S, eventually


def run(server: Running, *words: str, data: bytes = b"") -> tuple[int, bytes, bytes]:
    command = [SKEP, "exec", "--socket", server.path, *words]
    done = subprocess.run(command, input=data, capture_output=True, timeout=WITHIN_S, check=False)
    return done.returncode, done.stdout, done.stderr


@pytest.mark.parametrize(
    ("line", "command", "user", "tty"),
    [
        ("web", "", "", False),
        ("web -u ann -- ls -t", "ls -t", "ann", False),
        ("web ls -t -u --help", "ls -t -u --help", "", False),
        ("-itu ann web git log -- file", "git log -- file", "ann", True),
        ("-uann web -t id", "id", "ann", True),
        ("--user ann web -- -- x", "-- x", "ann", False),
    ],
)
def test_options_end_where_the_command_starts(line: str, command: str, user: str, tty: bool) -> None:
    _, values = parser.read(["exec", *line.split()])
    assert (values["name"], " ".join(values["command"]), values["user"], values["tty"]) == ("web", command, user, tty)


def test_pipes_carry_more_than_all_buffers_hold(server: Running, front: FrontDouble) -> None:
    data = os.urandom(16_000_000)
    code, stdout, stderr = run(server, "-eA=b", "-eTZ", "-eSKEP_UNSET", "-w/srv", "-uann", "web", "cat", data=data)
    assert (code, stdout == data, stderr) == (3, True, b"done\n")
    assert front.processes[0].request == ExecRequest(("cat",), False, True, "ann", "/srv", ("A=b", "TZ=UTC"))


def test_a_failure_of_skep_exits_125_without_escapes(server: Running, front: FrontDouble) -> None:
    front.error = NotFoundError("no node\x1b[2J")
    code, stdout, stderr = run(server, "web")
    assert (code, stdout, stderr.startswith(b"skep: no node"), b"\x1b" in stderr) == (125, b"", True, False)


@pytest.mark.parametrize(
    ("line", "error"),
    [("group/web", "is not a workload"), ("web -e =x", "needs a variable name"), ("web -t -T", "cannot be combined")],
)
def test_invalid_arguments_start_nothing(server: Running, front: FrontDouble, line: str, error: str) -> None:
    code, _, stderr = run(server, *line.split())
    assert (code, error in stderr.decode(), front.processes) == (125, True, [])


def test_replica_names_are_completed(server: Running, front: FrontDouble) -> None:
    rows = (MemberView("a", "web.3"), MemberView("b", "web", node="node-1"), MemberView("c", "web", node="a b"))
    front.shown[Key.parse(WORKLOAD.key)] = replace(WORKLOAD, members=rows)
    options = {"socket": str(server.path)}
    eventually(lambda: complete_names("replica", "w", options), ["web"])
    eventually(lambda: complete_names("replica", "web.", options), ["web.3", "web.node-1"])


def test_the_keyboard_is_left_alone_without_a_terminal(server: Running, front: FrontDouble) -> None:
    with Terminal([SKEP, "exec", "-T", "--socket", server.path, "web", "ls"], os.environ) as terminal:
        assert terminal.exit_code() == 3
    assert (front.processes[0].request.tty, front.processes[0].request.stdin) == (False, False)


@pytest.mark.parametrize("code", [125, 128 + signal.SIGTERM, 128 + signal.SIGINT])
def test_the_terminal_is_raw_resized_and_restored(server: Running, front: FrontDouble, code: int) -> None:
    with Terminal([SKEP, "exec", "web", "--socket", server.path], os.environ, 100, 30) as terminal:
        terminal.until(lambda: not terminal.is_restored)
        assert (front.processes[0].request.tty, front.processes[0].size) == (True, (30, 100))
        terminal.resize(120, 40)
        terminal.type("\x1b[?1049h\x1b[?25l\x03")
        terminal.until(lambda: terminal.output.endswith(b"\x03") and front.processes[0].size == (40, 120))
        if code == 125:
            server.stop()
        else:
            terminal.process.send_signal(code - 128)
        assert (terminal.exit_code(), terminal.is_restored) == (code, True)


def test_only_an_interactive_session_needs_a_terminal_on_stdin(server: Running, front: FrontDouble) -> None:
    error = b"skep: stdin is not a terminal, so the session cannot be interactive: remove -t\n"
    assert run(server, "-it", "web", "sh") == run(server, "-t", "web") == (125, b"", error)
    assert run(server, "-t", "web", "cat")[0] == 3
    assert [process.request.tty for process in front.processes] == [True]
