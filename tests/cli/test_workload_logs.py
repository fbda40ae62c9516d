"""`skep workload logs` and its route, and the last output in `describe` and `--wait`."""

import json
import os
import pty
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from skep.cli.commands import workload_logs
from skep.cli.connection.client import Client
from skep.cli.connection.event_stream import EventStream, Sent
from skep.cli.grammar.periods import parse_period
from skep.cli.terminal.errors import ServerRefusalError
from skep.model.errors import UnavailableError
from skep.model.logs.logs import SECOND_NS
from skep.model.spec import Key
from skep.model.views.views import RevisionView
from tests.api.front_double import FrontDouble
from tests.api.running import running
from tests.cli.shell import PROGRAM, Output, Result, Shell
from tests.e2e.waiting import eventually
from tests.fakes.logs import EPOCH_NS, LoggingContainer

LOGS = ("workload", "logs", "web")
ESCAPES = "\x1b[31mred\x1b[2J\x1b]0;title\x07\x9b\u202e\tend"


@pytest.fixture
def first(front: FrontDouble) -> LoggingContainer:
    """web.1, beside web.10 on another node."""
    first, other = front.containers.add("web.1"), front.containers.add("web.10", "node-b")
    first.write("one", 1)
    other.write("two", 2)
    first.write("three", 3, stderr=True)
    return first


def start(shell: Shell, *flags: str, stdout: int = subprocess.PIPE, **environ: str) -> "subprocess.Popen[bytes]":
    command = [*PROGRAM, *LOGS, *flags]
    return subprocess.Popen(command, stdout=stdout, stderr=subprocess.PIPE, env=shell.environ(environ))


def test_lines_have_aligned_prefixes_and_all_go_into_a_pipe(shell: Shell, first: LoggingContainer) -> None:
    assert shell.skep(*LOGS) == Result(0, "web.1@node-a  | one\nweb.10@node-b | two\nweb.1@node-a  | three\n", "")


def test_on_a_terminal_lines_keep_their_stream(shell: Shell, first: LoggingContainer, monkeypatch) -> None:
    monkeypatch.setattr(Output, "isatty", lambda self: True)
    assert shell.skep(*LOGS, "--no-prefix") == Result(0, "one\ntwo\n", "three\n")


def test_grep_selects_lines_before_the_tail_counts_them(shell: Shell, first: LoggingContainer) -> None:
    first.write("One & only", 4)
    first.write("five", 5)
    assert shell.skep(*LOGS, "--no-prefix", "--grep", "one").out == "one\nOne & only\n"
    assert shell.skep(*LOGS, "--no-prefix", "--grep", "One &").out == "One & only\n"
    assert shell.skep(*LOGS, "--no-prefix", "--grep", "one", "--tail", "1").out == "One & only\n"


def test_previous_asks_for_the_saved_output(shell: Shell, first: LoggingContainer) -> None:
    assert "no saved output of web" in shell.skep(*LOGS, "--previous").err
    assert "cannot be combined" in shell.skep(*LOGS, "--previous", "--follow").err


def test_flags_select_and_format_lines(shell: Shell, first: LoggingContainer, monkeypatch: pytest.MonkeyPatch) -> None:
    assert shell.skep(*LOGS, "-tn1", "--no-prefix").out == (
        "2027-01-15T08:00:02.000000000Z two\n2027-01-15T08:00:03.000000000Z three\n"
    )
    assert shell.skep(*LOGS, "--since", "2027-01-15T08:00:02Z", "--tail", "all", "--no-prefix").out == "two\nthree\n"
    assert shell.skep(*LOGS, "--since", "9999-01-01") == Result(0, "", "")
    assert shell.skep(*LOGS, "--since", "9" * 305 + "s") == shell.skep(*LOGS)
    assert json.loads(shell.skep("workload", "logs", "web.1", "-n", "1", "-o", "json").out) == {
        "time": "2027-01-15T08:00:03.000000000Z",
        "replica": "web.1",
        "node": "node-a",
        "id": first.replica.id,
        "stream": "stderr",
        "text": "three",
    }
    monkeypatch.setattr(time, "time_ns", lambda: EPOCH_NS + 62 * SECOND_NS)
    assert shell.skep(*LOGS, "--since", "1m", "--no-prefix").out == "two\nthree\n"


@pytest.mark.parametrize(
    ("text", "after_ns"),
    [
        ("1800000000", 0),
        ("1800000000.5", 500_000_000),
        ("2027-01-15T08:00:00.000000007Z", 7),
        ("2027-01-15T10:00+02:00", 0),
        ("2027-01-15-08:00", 0),
        ("2027-01-15 09:00:00", 0),
        ("2027-01-15", -9 * 3600 * SECOND_NS),
    ],
)
def test_since_takes_the_times_of_docker(text: str, after_ns: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TZ", "CET-1")
    time.tzset()
    assert parse_period(text, None, follow=False).since_ns == EPOCH_NS + after_ns


def test_until_ends_the_output_and_a_tail_counts_back_from_it(shell: Shell, first: LoggingContainer) -> None:
    first.write("four", 4)
    first.write("much later", 60)
    until = (*LOGS, "--no-prefix", "--until", "2027-01-15T08:00:04Z")
    assert shell.skep(*until) == Result(0, "one\ntwo\nthree\nfour\n", "")
    assert shell.skep(*until, "--tail", "1") == Result(0, "two\nfour\n", "")
    assert shell.skep(*until, "--follow").code == 2


def test_missing_replicas_are_named_and_fail_the_command(shell: Shell, first: LoggingContainer) -> None:
    first.error = UnavailableError("node node-a is down")
    warning = "skep: output of web.1 may be missing: node node-a is down\n"
    assert shell.skep(*LOGS, "--no-prefix") == Result(1, "two\n", warning)
    assert shell.skep("workload", "logs", "web.7", "-f") == Result(1, "", "skep: workload/web has no replica web.7\n")


def test_the_route_rejects_invalid_queries(shell: Shell) -> None:
    for query in ("tail=-1", "since=10m", "failed=1&follow=1", "tial=1"):
        with pytest.raises(ServerRefusalError, match=query.partition("=")[0]):
            list(EventStream(Client(shell.socket), f"/v1/workloads/web/logs?{query}"))


@pytest.mark.parametrize(
    ("no_color", "shown"),
    [
        ("", "\x1b[33mweb.10@node-b |\x1b[0m two\r\n\x1b[36mweb.1@node-a  |\x1b[0m \x1b[31mred\tend\x1b[0m\r\n"),
        ("1", "web.10@node-b | two\r\nweb.1@node-a  | red\tend\r\n"),
    ],
)
def test_a_terminal_gets_only_colours(shell: Shell, first: LoggingContainer, no_color: str, shown: str) -> None:
    first.write(ESCAPES, 4)
    screen, terminal = pty.openpty()
    with start(shell, "-n1", stdout=terminal, NO_COLOR=no_color, TERM="xterm"), os.fdopen(screen, "rb", 0) as file:
        os.close(terminal)
        output = b""
        with suppress(OSError):  # the end of a terminal's output
            while more := file.read(1024):
                output += more
    assert output.decode() == shown
    assert ESCAPES in shell.skep(*LOGS).out


def test_skep_logs_names_this_command_on_stderr(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "run `skep workload logs web`" in shell.skep("logs", "web").err
    assert "run `skep workload logs web.1`" in shell.skep("logs", "web.1").err
    assert "run `skep workload logs NAME`" in shell.skep("logs", "web", "--tail", "2").err
    monkeypatch.setattr(Output, "isatty", lambda self: True)
    assert "run `skep workload logs NAME`" in " ".join(shell.skep("logs").err.split())
    assert shell.skep("logs", "workers").err == shell.skep("logs", "web", "-o", "json").err == ""


def test_a_closed_pipe_ends_a_quiet_follow(shell: Shell, front: FrontDouble, first: LoggingContainer) -> None:
    with start(shell, "-f", "-o", "json") as process:
        assert process.stdout
        assert [json.loads(process.stdout.readline())["text"] for _ in range(3)] == ["one", "two", "three"]
        eventually(lambda: front.containers.open, 2)
        process.stdout.close()
        assert (process.communicate(timeout=60)[1], process.returncode) == (b"", 141)
    eventually(lambda: front.containers.open, 0)


@pytest.mark.slow
def test_follow_survives_a_server_restart(front: FrontDouble, first: LoggingContainer, tmp_path: Path) -> None:
    with running(front, tmp_path / "s"):
        process = start(Shell(tmp_path / "s"), "-f", "-n1", "--no-prefix")
        assert process.stdout
        assert [process.stdout.readline() for _ in range(2)] == [b"two\n", b"three\n"]
    first.write("four", 4)
    first.write("five", 5)
    with running(front, tmp_path / "s"), process:
        lines = [process.stdout.readline() for _ in range(2)]
        process.send_signal(signal.SIGINT)
    assert (lines, process.returncode) == ([b"four\n", b"five\n"], 130)


@pytest.mark.parametrize(("advances", "code"), [(True, 0), (False, 1)])
def test_a_stream_that_keeps_breaking_is_resumed_only_while_it_advances(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, advances: bool, code: int
) -> None:
    attempts_left = list(range(2 * workload_logs.RECONNECTS_MAX))

    def events(stream: EventStream) -> Iterator[Sent[str, object]]:
        left = attempts_left.pop()
        yield Sent("sources", [])
        stream.last_id = str(left) if advances else "same"
        yield Sent("lines" if left else "end", [])

    monkeypatch.setattr(EventStream, "__iter__", events)
    monkeypatch.setattr(workload_logs, "RECONNECT_S", 0)
    result = shell.skep(*LOGS)
    assert (result.code, result.err.count("reconnecting")) == (code, code)


def test_describe_and_wait_show_the_last_failure(shell: Shell, front: FrontDouble, first: LoggingContainer) -> None:
    assert "Last output" not in shell.skep("workload", "describe", "web").out
    first.exit(failed=True)
    newer = front.containers.add("web.1")
    for text in (*"0123456789", ESCAPES):
        newer.write(text)
    newer.exit(failed=True)
    expected = (
        "\n\nLast output of the failed container of web.1 on node-a (2027-01-15 08:00:00Z):\n"
        + "".join(f"  {text}\n" for text in (*"123456789", "red     end"))
        + "To see all of it, run `skep workload logs web.000000000003`.\n"
    )
    assert shell.skep("workload", "describe", "web").out.endswith(expected)
    assert shell.skep("wait", "web", "--timeout", "0").err.endswith(expected)


@pytest.mark.parametrize(
    ("frames", "between"), [(7, []), (8, ["      at frame 0"]), (30, ["  [23 lines left out]"])], ids=str
)
def test_the_error_above_a_stack_trace_is_shown(
    shell: Shell, first: LoggingContainer, frames: int, between: list[str]
) -> None:
    trace = [f"    at frame {number}" for number in range(frames)]
    for text in ("starting", "Error: connect ECONNREFUSED", *trace, "}", "", "Node.js v22"):
        first.write(text)
    first.exit(failed=True)

    shown = shell.skep("workload", "describe", "web").out.partition("Last output")[2].splitlines()[1:-1]

    assert shown[:-3] == ["  Error: connect ECONNREFUSED", *between, *(f"  {text}" for text in trace[-7:])]
    assert shown[-1] == "  Node.js v22"


@pytest.mark.parametrize(
    ("image", "count", "is_shown"),
    [("web:1", 2, True), ("web:2", 1, False), ("web:2", 2, False), ("web:1", 1, False)],
    ids=["scaled", "released", "both", "retried"],
)
def test_a_wait_shows_no_output_of_an_earlier_release(
    shell: Shell, front: FrontDouble, first: LoggingContainer, image: str, count: int, is_shown: bool
) -> None:
    async def history(key: Key, hidden: bool) -> tuple[RevisionView, ...]:
        specs = (json.dumps({"Name": "web", "Image": i, "Count": c}) for i, c in ((image, count), ("web:1", 1)))
        return tuple(
            RevisionView(number, "ann", EPOCH_NS / 10**9 + after_s, False, spec)
            for number, after_s, spec in zip((3, 2), (600, -600), specs, strict=True)
        )

    front.history = history  # type: ignore[method-assign]
    first.write("crashed")
    first.exit(failed=True)
    result = shell.skep("wait", "web", "--timeout", "0")
    assert ("not done after" in result.err, "crashed" in result.err) == (True, is_shown)


def test_describe_does_not_wait_for_a_hanging_node(
    shell: Shell, first: LoggingContainer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("skep.cli.views.last_output.LAST_LINES_TIMEOUT_S", 0.1)
    first.exit(failed=True)
    first.hangs = True
    result = shell.skep("workload", "describe", "web")
    assert (result.code, result.err, "Last output" in result.out) == (0, "", False)


def test_a_workload_without_started_containers_is_reported(shell: Shell, front: FrontDouble) -> None:
    container = front.containers.add("web.1")
    container.replica = replace(container.replica, container="", state="rejected")
    assert shell.skep(*LOGS) == Result(0, "", "skep: no container of web has started. See `skep status`\n")


def test_the_route_explains_the_format_of_since(shell: Shell) -> None:
    with pytest.raises(ServerRefusalError, match="must be a Unix time in seconds"):
        list(EventStream(Client(shell.socket), "/v1/workloads/web/logs?since=10m"))
