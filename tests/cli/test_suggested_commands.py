"""Every command that skep suggests is in the command table, with its flags, and in its short form."""

import ast
import inspect
import re
import shlex
from collections.abc import Callable, Iterator
from itertools import product
from pathlib import Path

import click
import pytest

import skep
from skep.cli.grammar import parser
from skep.cli.grammar.command_table import COMMANDS, CONNECTION
from skep.cli.grammar.parameters import Command
from skep.cli.grammar.settings_flags import flags
from skep.model import suggest
from skep.model.suggest import SiteKind

SOURCE = Path(skep.__file__).parent

ANY = "§"
"""Stands for an inserted value, which may be empty or have several words."""

NAMES = "|".join({row.path[0] for row in COMMANDS})
SHORT_FORMS = {row.short_for: row.name for row in COMMANDS if row.short_for}
COMMON_OPTIONS = (parser.folder_option(), click.Option(["-h", "--help", "--help-all"], is_flag=True))

MARKED = re.compile(r"(?:`|run: |&& |\| )skep\s([^`&|;#<>]+)")
"""A command that its surroundings set apart from prose."""
BARE = re.compile(rf"(?:^ *|: |\")skep ((?:{NAMES})(?![\w'])[^`&|;#<>\n]*)", re.MULTILINE)
"""A command on its own. Only its first word tells it from a sentence such as "skep retries"."""


def texts_in(node: ast.AST) -> Iterator[tuple[str, bool]]:
    """Each string, and whether it is a docstring. A problem's `command` gets backticks."""
    match node:
        case ast.Expr(value=ast.Constant(value=str(text))):
            yield text, True
        case ast.Constant(value=str(text)):
            yield text, False
        case ast.keyword(arg="command") | ast.Assign(targets=[ast.Name(id="command")]):
            yield from ((f"`{text}`", False) for text, _ in texts_in(node.value))
        case ast.JoinedStr(values=parts):
            yield "".join(str(part.value) if isinstance(part, ast.Constant) else ANY for part in parts), False
            for part in parts:
                if isinstance(part, ast.FormattedValue):
                    yield from texts_in(part)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from texts_in(child)


def commands_in(text: str) -> Iterator[list[str]]:
    """The words after `skep` of each command in a text."""
    text = re.sub(r"\$?\{[^{}]*\}", ANY, text).replace(" 2>", " >")
    for found in (*MARKED.finditer(text), *BARE.finditer(text)):
        line = found[1] if found[0].startswith("`") else re.split(r"\n|\. ", found[1])[0]
        line = re.sub(r"""(['"]).*?(\1|$)""", ANY, line)
        yield re.sub(r"^-C \S+", "", line).split()


def options_of(row: Command) -> dict[str, click.Option]:
    every = [*row.parameters, *COMMON_OPTIONS]
    every += CONNECTION if row.client else ()
    every += flags(shows_all=True) if row.settings else ()
    options = (one for one in every if isinstance(one, click.Option))
    return {flag: option for option in options for flag in (*option.opts, *option.secondary_opts)}


def usage_fault(row: Command, words: list[str]) -> str:
    """The fault of the words after a command's name, or "". A sentence may omit arguments."""
    options = options_of(row)
    arguments = []
    rest = iter(words)
    for word in rest:
        if word == "--":
            break
        if flag := re.match(r"--?[a-zA-Z][\w-]*", word):
            if flag[0] not in options:
                return f"there is no {flag[0]}"
            if not options[flag[0]].is_flag and "=" not in word:
                next(rest, None)
        elif word not in (ANY, "…"):
            arguments.append(word)
    counts = [one.nargs for one in row.parameters if isinstance(one, click.Argument)]
    has_room = row.passes_on or -1 in counts or len(arguments) <= sum(counts)
    return "" if has_room else "too many arguments"


def may_name(words: list[str], row: Command) -> bool:
    """Whether the words may begin with the row's name. In `skep {kind} verb`, the verb counts as a subcommand."""
    if len(row.path) == 1 and re.match(f"{ANY} [a-z]", " ".join(words)):
        return False
    wildcards = (ANY, "COMMAND", "--help", "--help-all")
    return all(word in (name, *wildcards) for name, word in zip(row.path, words, strict=False))


def fault_of(words: list[str], *, may_be_long: bool) -> str:
    """The fault of a command, or "". If its name has a placeholder, one fitting row is enough."""
    if words == ["env", "shop"]:  # the parser adds `ls`
        words = ["env", "ls", "shop"]
    rows = [row for row in COMMANDS if may_name(words, row)]
    if not rows:
        return "no such command"
    name = " ".join(words[:2])
    names_service = name == "stack logs" and len(words) > 3 and not words[3].startswith("-")
    if (name in SHORT_FORMS or names_service) and not may_be_long:
        return "it has a short form"
    return min(usage_fault(row, words[len(row.path) :]) for row in rows)


def judged(source: str, suffix: str = ".py") -> Iterator[tuple[str, str]]:
    """Each command in a file's text, with its fault."""
    if suffix == ".py":
        texts = [*texts_in(ast.parse(source))]
    else:  # JavaScript's backticks are quotes
        texts = [(text, False) for text in re.findall(r"""["`>](skep [^"`<\n]+)""", source)]
    for text, is_docstring in texts:
        for words in commands_in(text) if "skep" in text else ():
            yield " ".join(words), fault_of(words, may_be_long=is_docstring)


def test_every_command_in_the_source_is_in_the_table() -> None:
    sources = {file: file.read_text() for file in SOURCE.rglob("*") if file.suffix in (".py", ".js", ".html")}
    found = [
        (str(file.relative_to(SOURCE)), command, fault)
        for file, source in sources.items()
        if "skep " in source
        for command, fault in judged(source, file.suffix)
    ]
    assert len(found) > 700
    faults = [f"{file}: skep {command}: {fault}" for file, command, fault in found if fault]
    assert not faults, "\n".join(faults)


@pytest.mark.parametrize(
    ("source", "fault"),
    [
        ('say(f"Run `skep drain {node} --wait`")', ""),
        ('say(f"Run `skep node drain {node}`")', "no such command"),
        ('say(f"skep node drain {node}")', "no such command"),
        ('Problem(command="skep cordon")', "no such command"),
        ('say(f"Run `skep {kind} undo {name}`")', "no such command"),
        ('say("Run `skep deploy " "shop --purge`")', "there is no --purge"),
        ('say("To go on, run: git push && skep source sync --yes")', "there is no --yes"),
        ('say("Run `skep rollback shop web`")', "too many arguments"),
        ('say("Run `skep stack rollback {name}`")', "it has a short form"),
        ('say("Run `skep stack logs shop web`")', "it has a short form"),
    ],
)
def test_a_wrong_command_is_found(source: str, fault: str) -> None:
    assert {found for _, found in judged(source)} == {fault}


def values_for(parameter: inspect.Parameter) -> list[object]:
    """The values that lead to different forms of a command."""
    if parameter.annotation is SiteKind:
        return [*SiteKind]
    samples = {"at": "5c1e0b7a", "kind": "group", "services": ["db"]}
    sample = True if parameter.annotation is bool else samples.get(parameter.name, "shop")
    return [sample] if parameter.default is parameter.empty else [sample, parameter.default]


PARTS = ("chain", "accept_loss")
"""These return no whole command."""
INTENTS = [one for name, one in inspect.getmembers(suggest, inspect.isfunction) if name[0] != "_" and name not in PARTS]


@pytest.mark.parametrize("intent", INTENTS)
def test_the_parser_accepts_each_form_of_an_intent(intent: Callable[..., str]) -> None:
    parameters = inspect.signature(intent).parameters
    for values in product(*map(values_for, parameters.values())):
        text = intent(**dict(zip(parameters, values, strict=True)))
        for line in re.findall("`(.+?)`", text) if intent.__name__.startswith("to_") else [text]:
            row, _ = parser.read(shlex.split(line)[1:])
            assert row.name not in SHORT_FORMS
