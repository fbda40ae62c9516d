"""Help for users who bring habits from docker and kubectl."""

import re
from pathlib import Path

import pytest

from skep.cli.grammar.hints import COMMAND_HINTS
from tests.api.front_double import FrontDouble
from tests.cli.shell import Shell, exit_code, run_skep


@pytest.mark.parametrize("command", COMMAND_HINTS)
def test_a_foreign_command_points_to_existing_ones(shell: Shell, command: str) -> None:
    suggested = re.findall(r"`skep ([a-z ]+)", shell.skep(*command.split(), "x").err)
    assert {exit_code([*words.split(), "--help"]) for words in suggested} == {0}


@pytest.mark.parametrize("command", ["stop", "start", "history", "backups"])
def test_a_command_of_stack_is_named_in_full(command: str) -> None:
    assert f"`skep stack {command}`" in run_skep(command, "shop").err


@pytest.mark.parametrize("command", ["backup", "restore"])
def test_a_stack_in_place_of_a_file_gets_the_command_for_data(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SKEP_STATE_DIR", str(tmp_path / "state"))
    at = " --at TIME" if command == "restore" else ""
    assert f"`skep stack {command} shop{at}`" in run_skep(command, "shop").err
    assert f"`skep stack {command} NAME{at}`" in run_skep(command, "shop", "--wait").err
    assert "skep stack" not in run_skep(command, "shop.db").err


def test_down_is_never_suggested(shell: Shell) -> None:
    assert "down" not in shell.skep("done").err


def test_a_node_may_be_named_with_its_kind(shell: Shell, front: FrontDouble) -> None:
    assert shell.skep("activate", "node/w1").code == shell.skep("drain", "node/w1", "--detach").code == 0
    assert front.drains == [("w1", "", False, False)]


def test_the_help_of_submit_says_that_it_replaces_the_spec(shell: Shell) -> None:
    assert "replaces the whole spec" in shell.skep("workload", "submit", "--help").out
