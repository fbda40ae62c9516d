"""Every row of the command table can be parsed, and fits its function."""

import re
from inspect import signature

import click
import pytest

from skep.cli.grammar import parser
from skep.cli.grammar.command_table import COMMANDS, CONNECTION, SECTIONS
from skep.cli.grammar.parameters import Command
from skep.settings import SETTINGS
from tests.cli.shell import run_skep

CLIENT_OPTIONS = {one.name for one in CONNECTION}
REPLACEABLE = {"wait": ["web"], "add": ["shop", "."], "init": ["prod", "admin@192.0.2.11"]}
"""Arguments that are required unless an option replaces them."""


@pytest.mark.parametrize("row", COMMANDS, ids=lambda row: row.name)
def test_every_function_takes_the_values_of_its_row(row: Command) -> None:
    words = [word for one in row.parameters if one.required for word in _words(one)]
    found, values = parser.read([*row.path, *(REPLACEABLE.get(row.name, words))])
    own = {name: value for name, value in values.items() if not row.client or name not in CLIENT_OPTIONS}
    signature(row.load()).bind(*["client"] * row.client, **row.fixed, **own)
    assert found is row


def _words(one: click.Parameter) -> list[str]:
    text = one.type.choices[0] if isinstance(one.type, click.Choice) else "3"
    return [one.opts[0], text] if isinstance(one, click.Option) else [text]


@pytest.mark.parametrize(
    ("odd", "plain"),
    [
        ("status --output=json", "status -o json"),
        ("workload ls -owide", "workload ls -o wide"),
        ("workload describe -- web", "workload describe web"),
        ("events --since=1h -ojson", "events -o json --since 1h"),
    ],
)
def test_odd_spellings_mean_the_same(odd: str, plain: str) -> None:
    assert parser.read(odd.split()) == parser.read(plain.split())


@pytest.mark.parametrize("row", COMMANDS, ids=lambda row: " ".join(row.path))
def test_every_command_has_help_with_an_example_that_fits(row: Command, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(click.exceptions.Exit):
        parser.read([*row.path, "--help"])
    shown = capsys.readouterr().out
    assert f"skep {' '.join(row.path)}" in shown.split("Example")[1]
    assert "{" not in shown.split("Options:")[0].split("\n", 1)[1].replace("${fpath[1]}", "")
    assert all(len(line) <= 100 for line in shown.splitlines())


@pytest.mark.parametrize(
    "row",
    [row for row in COMMANDS if row.name == "wait" or any(one.required for one in row.parameters)],
    ids=lambda row: " ".join(row.path),
)
def test_what_is_missing_is_wrong_usage(row: Command) -> None:
    with pytest.raises(click.MissingParameter) as raised:
        parser.read([*row.path])
    assert raised.value.exit_code == (row.failure_code or 2)


def test_words_for_the_parts_of_a_line_are_unique() -> None:
    for row in COMMANDS:
        parameters = parser.TableCommand(row).params
        names = [one.name for one in parameters]
        flags = [flag for one in parameters for flag in one.opts]
        assert (len(set(names)), len(set(flags))) == (len(names), len(flags))


def _listed(path: list[str], capsys: pytest.CaptureFixture[str]) -> list[str]:
    with pytest.raises(click.exceptions.Exit):
        parser.read([*path, "--help" if path else "--help-all"])
    return re.findall(r"^  (\w\S*)  ", capsys.readouterr().out, re.MULTILINE)


def test_the_short_help_names_every_command_in_40_lines(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    shown = run_skep("--help").out
    assert len(shown.splitlines()) <= 40
    assert {row.path[0] for row in COMMANDS} <= set(re.findall(r"[\w-]+", shown))


@pytest.mark.parametrize("command", ["backup", "restore", "down", "store copy", "config check"])
def test_most_settings_appear_only_with_help_all(command: str) -> None:
    flags = {setting.flag for setting in SETTINGS}
    options = run_skep(*command.split(), "--help").out.partition("Options:")[2]
    assert flags & set(options.split()) == {"--config", "--state-dir", "--store"}
    assert flags <= set(run_skep(*command.split(), "--help-all").out.split())


def test_help_begins_with_the_first_steps(capsys: pytest.CaptureFixture[str]) -> None:
    assert _listed([], capsys)[:5] == ["init", "add", "install", "deploy", "status"]


def test_help_lists_every_command_once(capsys: pytest.CaptureFixture[str]) -> None:
    found = [
        (first, *rest)
        for first in _listed([], capsys)
        for rest in (zip(_listed([first], capsys)) if first in SECTIONS else [()])
    ]
    assert sorted(found) == sorted(row.path for row in COMMANDS), "add the command to TASKS or STACK_TASKS"
