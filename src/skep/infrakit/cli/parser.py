"""Reads a command line as cobra and pflag do, with their error texts (infrakit-compat.md 1.2).

Flags may appear anywhere, as `--name x`, `--name=x` or `-q`, and `--` ends them. Click has another dialect.
"""

from dataclasses import dataclass, field
from typing import Any

from skep.infrakit.cli.command_table import COMMANDS, CONVERSIONS, SECTIONS, Command, Flag, inherited
from skep.infrakit.cli.log import FatalError


@dataclass(slots=True)
class Line:
    """A parsed command line. `command` is None if `path` still needs a subcommand."""

    path: tuple[str, ...]
    command: Command | None = None
    help: bool = True
    arguments: list[str] = field(default_factory=list)
    flags: dict[str, Any] = field(default_factory=dict)

    @property
    def has_valid_arguments(self) -> bool:
        """Whether the number of arguments is correct."""
        command = self.command
        return command is None or not command.counted or len(self.arguments) == len(command.arguments)


def read(words: list[str]) -> Line:
    """Parse a command line. Raises FatalError for an unknown command, an unknown flag or an invalid value."""
    texts, given = _split_flags(words)
    line = _find_command(texts)
    flags = {flag.name: flag for flag in (*inherited(line.path), *(line.command.flags if line.command else ()))}
    line.flags = {name: flag.default for name, flag in flags.items()}
    for spelled, name, text in given:
        if name not in flags:
            raise FatalError(_unknown(spelled))
        value = _value(flags[name], text)
        is_many = flags[name].kind == "stringSlice"
        line.flags[name] = (*line.flags[name], *value) if is_many else value
    line.help = line.help or line.flags["help"]
    return line


def _split_flags(words: list[str]) -> tuple[list[str], list[tuple[str, str, str]]]:
    """Split into positional words and flags. Each flag is (spelling, name, value)."""
    known = _known()
    texts: list[str] = []
    given: list[tuple[str, str, str]] = []
    rest = iter(words)
    for word in rest:
        if word == "--":
            texts.extend(rest)
        elif word[:1] != "-" or word == "-":
            texts.append(word)
        else:
            for spelled, name, value in _flags(word, known):
                kind = known[name]
                if value is not None:
                    text = value
                elif kind:
                    text = _next(spelled, rest)
                else:  # a switch takes no value
                    text = "true"
                given.append((spelled, name, text))
    return texts, given


def _next(spelled: str, rest: Any) -> str:
    try:
        return str(next(rest))
    except StopIteration:
        raise FatalError(f"flag needs an argument: {spelled}") from None


def _flags(word: str, known: dict[str, str]) -> list[tuple[str, str, str | None]]:
    """Split a word into its flags: `--name`, `--name=value`, or the switches behind one `-`.

    Each is (spelling, name, value). The value is None if the word has none.
    """
    spelled, equals, value = word.partition("=")
    if word[:2] == "--":
        name = spelled[2:]
        if name not in known or len(name) < 2:
            raise FatalError(_unknown(spelled))
        return [(spelled, name, value if equals else None)]
    found: list[tuple[str, str, str | None]] = []
    for letter in spelled[1:]:
        if letter not in SHORT:
            raise FatalError(f"unknown shorthand flag: '{letter}' in {word}")
        found.append((f"'{letter}' in {word}", SHORT[letter], None))
    if equals and found:  # the value belongs to the last switch
        found[-1] = (*found[-1][:2], value)
    return found


def _known() -> dict[str, str]:
    """The type of every flag. A name has the same type in all commands."""
    flags = [flag for command in COMMANDS for flag in (*command.flags, *inherited(command.path))]
    return {flag.name: flag.kind for flag in flags}


SHORT = {"q": "quiet", "h": "help"}


def _find_command(texts: list[str]) -> Line:
    """Find the command in the first words. The rest are its arguments. A leading `help` asks for help."""
    wants_help = texts[:1] == ["help"]
    if wants_help:
        texts = texts[1:]
    for size in (1, 2):
        for command in COMMANDS:
            if len(command.path) == size and command.path == tuple(texts[:size]):
                return Line(command.path, command, wants_help, texts[size:])
    if not texts:
        return Line(())
    if texts[0] not in SECTIONS:
        raise FatalError(f'unknown command "{texts[0]}" for "infrakit"')
    if len(texts) > 1:
        raise FatalError(f'unknown command "{texts[1]}" for "infrakit {texts[0]}"')
    return Line((texts[0],))


def _value(flag: Flag, text: str) -> Any:
    try:
        return CONVERSIONS[flag.kind](text)
    except ValueError as error:
        spelled = f"-{flag.short}, --{flag.name}" if flag.short else f"--{flag.name}"
        raise FatalError(f'invalid argument "{text}" for "{spelled}" flag: {error}') from error


def _unknown(spelled: str) -> str:
    return f"unknown flag: {spelled}" if spelled[:2] == "--" else f"unknown shorthand flag: {spelled}"
