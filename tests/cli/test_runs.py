"""`skep run` and `skep job` against a real controller on a simulated Engine, which has no logs."""

import io
import json
from collections.abc import Iterator
from unittest.mock import AsyncMock

import pytest

from skep.controller.runs.copies import JobBuilder
from skep.model.remarks import Remark
from tests.api.running import running
from tests.api.whole import WholeFront
from tests.cli.shell import Shell, run_skep


@pytest.fixture
def shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    front = WholeFront()
    with running(front, tmp_path_factory.mktemp("cli") / "s") as server:
        server.run(front.start())
        shell = Shell(server.path)
        assert shell.skep("wait", "workload/web").code == 0
        yield shell
        server.run(front.stop())


def skep(shell: Shell, command: str, *words: str) -> tuple[int, str, str]:
    """The socket comes first, because the words after a workload's name may be its command."""
    done = run_skep(*command.split(), "--socket", str(shell.socket), *words)
    return done.code, done.out, done.err


def test_a_plan_changes_nothing(shell: Shell) -> None:
    assert skep(shell, "run", "--dry-run", "--timeout", "90s", "web", "app", "migrate") == (
        0,
        "A run of web gets one container in cluster farm:\n"
        "  Image:     web:1\n"
        "  Node:      farm\n"
        "  Timeout:   1m30s\n"
        "Nothing was changed.\n",
        "",
    )
    assert skep(shell, "job history", "web") == (0, "web has no runs.\n", "")


def test_the_exit_code_is_returned_even_if_the_output_is_missing(shell: Shell) -> None:
    code, _, err = skep(shell, "run", "--why", "a test", "web", "--", "sh", "-c", "exit 7")
    assert (code, "may be missing" in err) == (7, True)
    header, row = skep(shell, "job history", "web")[1].splitlines()
    assert header.split() == ["RUN", "STATE", "STARTED", "TOOK", "NODE", "BY", "DETAIL"]
    assert (row.split()[1], row.endswith("command sh; exited with code 7; why: a test")) == ("failed", True)


def test_the_history_keeps_only_the_program_of_a_command_in_one_word(shell: Shell) -> None:
    run = json.loads(skep(shell, "run", "--detach", "-o", "json", "web", "--", "TOKEN=hunter2 app")[1])
    assert run["program"] == "TOKEN"


def test_the_wait_for_a_stop_includes_active_runs(shell: Shell) -> None:
    name = json.loads(skep(shell, "job run", "web", "-o", "json")[1])["name"]
    assert f"run {name} goes on" in skep(shell, "workload stop", "web")[1]
    assert f"cancels the active run {name}" in skep(shell, "workload rm", "web", "--dry-run")[1]
    assert skep(shell, "wait", "workload/web")[0] == 0
    code, _, err = skep(shell, "workload stop", "web", "--wait", "--timeout", "1s")
    assert (code, f"skep: run {name} has not ended" in err) == (1, True)
    skep(shell, "job cancel", "web")
    assert skep(shell, "workload stop", "web", "--wait")[0] == 0


def test_a_job_with_a_warning_needs_consent_on_a_terminal(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(JobBuilder, "_rollback_warnings", AsyncMock(return_value=[Remark.warning("rolled back")]))
    with monkeypatch.context() as terminal:
        terminal.setattr("skep.cli.commands.runs.can_ask", lambda _: True)
        terminal.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"n\n")))
        assert skep(shell, "job run", "web")[0] == 1
    assert skep(shell, "job history", "web")[1] == "web has no runs.\n"
    code, _, err = skep(shell, "job run", "web")
    assert code == 0
    assert "warning: rolled back" in err


@pytest.mark.slow
def test_a_job_is_started_once_and_cancelled(shell: Shell) -> None:
    name = json.loads(skep(shell, "job run", "web", "-o", "json")[1])["name"]
    refusal = f"skep: run {name} has not ended. Wait for it, or run `skep job cancel web`\n"
    assert skep(shell, "job run", "web") == (1, "", refusal)
    assert skep(shell, "job run", "web", "--dry-run")[::2] == (1, refusal)
    code, out, _ = skep(shell, "job cancel", "web", "--why", "a mistake")
    assert (code, out.startswith(f"run {name} was cancelled: by "), out.endswith(": a mistake\n")) == (0, True, True)
    assert skep(shell, "job cancel", "web") == (1, "", "skep: web has no active run\n")
    assert skep(shell, "job logs", "web", "--failed") == (1, "", "skep: web has no failed run\n")


@pytest.mark.parametrize(("command", "words", "code"), [("run", ["serve"], 125), ("job run", ["--wait"], 1)])
def test_a_run_that_times_out_is_no_success(shell: Shell, command: str, words: list[str], code: int) -> None:
    found, _, err = skep(shell, command, "--timeout", "0.2s", "web", *words)
    assert (found, err.endswith(" failed: did not end within 0.2s\n")) == (code, True)


@pytest.mark.slow
def test_bad_requests_get_one_message(shell: Shell) -> None:
    for command, words, code, message in (
        ("run", ["web"], 125, "name a command"),
        ("run", ["wbe", "true"], 125, "there is no workload wbe; did you mean web?"),
        ("run", ["web", ""], 125, "command: must not begin with an empty word"),
        ("job history", ["wbe"], 1, "there is no workload wbe"),
        ("job logs", ["web"], 1, "web has no runs"),
        ("job logs", ["web", "web-1"], 1, "web has no run web-1"),
    ):
        found, out, err = skep(shell, command, *words)
        assert (found, out, err.startswith(f"skep: {message}"), err.count("\n")) == (code, "", True, 1), err
