"""Entry point of `infrakit`: command table, parser and help (infrakit-compat.md 1.2).

Parsing and help follow cobra and pflag: flags may appear anywhere, as `--name x`, `--name=x` or `-q`, and `--` ends
them. docs/infrakit.md lists the additions to InfraKit.
"""

from __future__ import annotations

import io
import os
import sys
from csv import reader
from typing import TYPE_CHECKING

from skep.infrakit.cli.log import Failure, Log, drop_output, flush, say
from skep.model.errors import SkepError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence
    from typing import Any

    from skep.infrakit.cli.client import Plugin


# --- Declarations


def _number(text: str, kind: str, signed: bool) -> int:
    try:
        if not text.isascii() or text != text.strip() or (not signed and text[:1] in "+-"):
            raise ValueError
        return int(text, 0 if text.lstrip("+-")[:2].lower() in {"0x", "0o", "0b"} else 10)
    except ValueError:
        raise ValueError(f'strconv.{kind}: parsing "{text}": invalid syntax') from None


def integer(text: str) -> int:
    """Parse an integer. Raises ValueError with Go's text."""
    return _number(text, "ParseInt", signed=True)


def unsigned(text: str) -> int:
    """Parse a non-negative integer. Raises ValueError with Go's text."""
    return _number(text, "ParseUint", signed=False)


def split(text: str) -> tuple[str, ...]:
    """Split at commas. Text with quotes is parsed as CSV."""
    if '"' not in text:
        return tuple(text.split(",")) if text else ()
    return tuple(next(reader([text]), ()))


def boolean(text: str) -> bool:
    """Parse like strconv.ParseBool. Raises ValueError with Go's text."""
    if text in {"1", "t", "T", "true", "TRUE", "True"}:
        return True
    if text in {"0", "f", "F", "false", "FALSE", "False"}:
        return False
    raise ValueError(f'strconv.ParseBool: parsing "{text}": invalid syntax')


class Flag:
    """An option. `kind` is pflag's type name, or empty for a switch."""

    def __init__(self, name: str, kind: str, help: str, default: Any = "", short: str = "") -> None:
        self.name, self.kind, self.help, self.default, self.short = name, kind, help, default, short
        self.convert: Callable[[str], Any] = CONVERSIONS[kind]


CONVERSIONS: dict[str, Callable[[str], Any]] = {
    "": boolean,
    "string": str,
    "int": integer,
    "uint": unsigned,
    "stringSlice": split,
}


class Command:
    """A command's path, function (`module:name` in this package), argument names and flags.

    counted: the number of arguments is checked. InfraKit's list commands do not check it.
    """

    def __init__(
        self, path: str, function: str, arguments: tuple[str, ...], help: str, *flags: Flag, counted: bool = True
    ) -> None:
        self.path, self.function, self.arguments, self.help = tuple(path.split()), function, arguments, help
        self.flags, self.counted = flags, counted

    def load(self) -> Callable[[Call], None]:
        """Import the function on demand."""
        module, name = self.function.split(":")
        # __import__ avoids the cost of importing importlib.
        function: Callable[[Call], None] = getattr(__import__(f"skep.infrakit.cli.{module}", fromlist=[name]), name)
        return function


class Call:
    """The input of a command's function: arguments, flags and log."""

    def __init__(self, arguments: list[str], flags: dict[str, Any], log: Log) -> None:
        self.arguments, self.flags, self.log = arguments, flags, log

    def plugin(self, interface: str) -> Plugin:
        """The plugin named by `--name`. Raises Failure if it is missing or lacks the interface."""
        from skep.infrakit.cli.client import find  # noqa: PLC0415 - help needs no plugin

        plugin = find(self.flags["name"], interface, self.log)
        plugin.shake_hands()
        return plugin

    def tags(self) -> dict[str, str]:
        """Parse `--tags`. A value may contain `=`. An omitted value is empty."""
        parts = [one.partition("=") for one in self.flags["tags"]]
        if any(not name for name, _, _ in parts):
            raise Failure("--tags: each tag needs a name")
        return {name: value for name, _, value in parts}


# --- Command table

LOG = Flag("log", "int", "Logging level. 0 is least verbose. Max is 5", 4)
HELP = Flag("help", "", "help for this command", False, "h")
EVERYWHERE = (HELP, LOG)

QUIET = Flag("quiet", "", "Print rows without column headers", False, "q")
JSON = Flag("json", "", "Print JSON, for programs", False)
PRETEND = Flag("pretend", "", "Don't actually commit, only explain the commit", False)
TAGS = Flag("tags", "stringSlice", "Tags to filter", ())
SIZE = Flag("size", "uint", "Group size", 0)
LOGICAL_IDS = Flag("logical-ids", "stringSlice", "Logical IDs of the group", ())
ID = Flag("id", "string", "ID of resource")
LOGICAL_ID = Flag("logical-id", "string", "Logical ID of resource")
TAGS_OF_ONE = Flag("tags", "stringSlice", "Tags of the resource", ())

GROUP_FILE, GROUP_ID = ("<group configuration>",), ("<group ID>",)
INSTANCE_FILE, INSTANCE_ID = ("<instance configuration>",), ("<instance ID>",)
FLAVOR_FILE = ("<flavor configuration>",)

COMMANDS = (
    Command("version", "main:version", (), "Print build version information", counted=False),
    Command("plugin ls", "plugins:plugin_ls", (), "List available plugins", QUIET, JSON, counted=False),
    Command("group commit", "plugins:group_commit", GROUP_FILE, "Commit a group configuration; - reads stdin", PRETEND),
    Command("group free", "plugins:group_free", GROUP_ID, "Free a group from active monitoring, nondestructive"),
    Command(
        "group describe", "plugins:group_describe", GROUP_ID, "Describe the live instances of a group", QUIET, JSON
    ),
    Command("group inspect", "plugins:group_inspect", GROUP_ID, "Print the configuration of a group"),
    Command("group destroy", "plugins:group_destroy", GROUP_ID, "Destroy a group and its instances"),
    Command("group ls", "plugins:group_ls", (), "List groups", QUIET, JSON, counted=False),
    Command(
        "instance validate",
        "plugins:instance_validate",
        INSTANCE_FILE,
        "Validate an instance's properties; - reads stdin",
    ),
    Command("instance provision", "plugins:instance_provision", INSTANCE_FILE, "Provision an instance; - reads stdin"),
    Command(
        "instance describe", "plugins:instance_describe", (), "Describe the instances", TAGS, QUIET, JSON, counted=False
    ),
    Command("instance destroy", "plugins:instance_destroy", INSTANCE_ID, "Destroy an instance"),
    Command(
        "flavor validate",
        "plugins:flavor_validate",
        FLAVOR_FILE,
        "Validate a flavor's properties; - reads stdin",
        SIZE,
        LOGICAL_IDS,
    ),
    Command(
        "flavor prepare",
        "plugins:flavor_prepare",
        (*FLAVOR_FILE, "<instance configuration>"),
        "Print an instance spec as the flavor prepares it",
        SIZE,
        LOGICAL_IDS,
    ),
    Command(
        "flavor healthy",
        "plugins:flavor_healthy",
        FLAVOR_FILE,
        "Print 0 (unknown), 1 (healthy) or 2 (unhealthy)",
        ID,
        LOGICAL_ID,
        TAGS_OF_ONE,
    ),
    Command(
        "flavor drain",
        "plugins:flavor_drain",
        FLAVOR_FILE,
        "Take an instance out of service before it is destroyed",
        ID,
        LOGICAL_ID,
        TAGS_OF_ONE,
    ),
)


def _name(default: str) -> Flag:
    return Flag("name", "string", "Name of plugin", default)


SECTIONS = {
    "plugin": ("Manage plugins", ()),
    "group": ("Access group plugin", (_name("group"),)),
    "instance": ("Access instance plugin", (_name(""),)),
    "flavor": ("Access flavor plugin", (_name(""),)),
}
"""Help text and shared flags of each command that has subcommands."""


def inherited(path: tuple[str, ...]) -> tuple[Flag, ...]:
    """The flags that a command takes besides its own."""
    section = SECTIONS[path[0]][1] if path and path[0] in SECTIONS else ()
    return (*EVERYWHERE, *section)


# --- Parser


class Line:
    """A parsed command line. `command` is None if `path` still needs a subcommand."""

    def __init__(self, path: tuple[str, ...], command: Command | None) -> None:
        self.path, self.command, self.help = path, command, command is None
        self.arguments: list[str] = []
        self.flags: dict[str, Any] = {}

    @property
    def has_valid_arguments(self) -> bool:
        """Whether the number of arguments is correct."""
        command = self.command
        return command is None or not command.counted or len(self.arguments) == len(command.arguments)


def read(words: list[str]) -> Line:
    """Parse a command line. Raises Failure for an unknown command, an unknown flag or an invalid value."""
    texts, given = _split_flags(words)
    line = _find_command(texts)
    flags = {flag.name: flag for flag in (*inherited(line.path), *(line.command.flags if line.command else ()))}
    line.flags = {name: flag.default for name, flag in flags.items()}
    for spelled, name, text in given:
        if name not in flags:
            raise Failure(_unknown(spelled))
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
                text = value if value is not None else _next(spelled, rest) if kind else "true"
                given.append((spelled, name, text))
    return texts, given


def _next(spelled: str, rest: Any) -> str:
    try:
        return str(next(rest))
    except StopIteration:
        raise Failure(f"flag needs an argument: {spelled}") from None


def _flags(word: str, known: dict[str, str]) -> list[tuple[str, str, str | None]]:
    """`--name`, `--name=value`, or the switches behind one `-`."""
    spelled, has, value = word.partition("=")
    if word[:2] == "--":
        name = spelled[2:]
        if name not in known or len(name) < 2:
            raise Failure(_unknown(spelled))
        return [(spelled, name, value if has else None)]
    found: list[tuple[str, str, str | None]] = []
    for one in spelled[1:]:
        if one not in SHORT:
            raise Failure(f"unknown shorthand flag: '{one}' in {word}")
        found.append((f"'{one}' in {word}", SHORT[one], None))
    if has and found:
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
                line = Line(command.path, command)
                line.arguments, line.help = texts[size:], wants_help
                return line
    if not texts:
        return Line((), None)
    if texts[0] not in SECTIONS:
        raise Failure(f'unknown command "{texts[0]}" for "infrakit"')
    if len(texts) > 1:
        raise Failure(f'unknown command "{texts[1]}" for "infrakit {texts[0]}"')
    return Line((texts[0],), None)


def _value(flag: Flag, text: str) -> Any:
    try:
        return flag.convert(text)
    except ValueError as error:
        spelled = f"-{flag.short}, --{flag.name}" if flag.short else f"--{flag.name}"
        raise Failure(f'invalid argument "{text}" for "{spelled}" flag: {error}') from error


def _unknown(spelled: str) -> str:
    return f"unknown flag: {spelled}" if spelled[:2] == "--" else f"unknown shorthand flag: {spelled}"


# --- Help and version

TITLE = "infrakit cli"
OTHERS = {"version": "Print build version information"}


def version(_: Call) -> None:
    """Print the InfraKit release that this program replaces. Builds carry no revision."""
    say("Version: 0.1.0", "Revision: Unspecified")


def help_text(line: Line) -> str:
    """The output of `--help`."""
    return f"{_title(line)}\n\n{usage_text(line)}"


def usage_text(line: Line) -> str:
    """The usage line, subcommands and flags."""
    name = " ".join(("infrakit", *line.path))
    command = line.command
    if command is None:
        parts = [f"Usage:\n  {name} [command]\n", _commands(line.path)]
    else:
        parts = [f"Usage:\n  {' '.join((name, *command.arguments))} [flags]\n"]
    own = command.flags if command else ()
    parts += [_flag_section("Flags", own), _flag_section("Global Flags" if own else "Flags", inherited(line.path))]
    if command is None:
        parts.append(f'Use "{name} [command] --help" for more information about a command.\n')
    return "\n".join(part for part in parts if part)


def _title(line: Line) -> str:
    if line.command:
        return line.command.help
    return SECTIONS[line.path[0]][0] if line.path else TITLE


def _commands(path: tuple[str, ...]) -> str:
    if path:
        below = {command.path[1]: command.help for command in COMMANDS if command.path[:1] == path}
    else:
        below = {**{name: title for name, (title, _) in SECTIONS.items()}, **OTHERS}
    return "Available Commands:\n" + "".join(f"  {name:<12}{title}\n" for name, title in sorted(below.items()))


def _flag_section(title: str, flags: Iterable[Flag]) -> str:
    rows = [(_spelled(flag), _meaning(flag)) for flag in sorted(flags, key=lambda flag: flag.name)]
    width = max((len(spelled) for spelled, _ in rows), default=0)
    return f"{title}:\n" + "".join(f"{spelled:<{width}}   {meaning}\n" for spelled, meaning in rows) if rows else ""


def _spelled(flag: Flag) -> str:
    short = f"-{flag.short}, " if flag.short else "    "
    return f"  {short}--{flag.name}{f' {flag.kind}' if flag.kind else ''}"


def _meaning(flag: Flag) -> str:
    shown = f'"{flag.default}"' if isinstance(flag.default, str) else str(flag.default)
    return f"{flag.help} (default {shown})" if flag.default else flag.help


# --- Entry point

INTERRUPTED = 130
BROKEN_PIPE = 141
"""The shell's exit code for a process killed by SIGPIPE."""


def main(arguments: Sequence[str] | None = None) -> None:
    """Run a command line and exit: 0, or 1 on any error (infrakit-compat.md 1.2)."""
    _replace_closed_streams()
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            # Always UTF-8, as in Go. Undecodable arguments are escaped.
            stream.reconfigure(encoding="utf-8", errors="backslashreplace")
    sys.exit(_run(sys.argv[1:] if arguments is None else list(arguments)))


def _replace_closed_streams() -> None:
    """Make writes to a closed stdout raise OSError, and discard writes to a closed stderr."""
    if sys.stdout is None:
        sys.stdout = os.fdopen(os.open(os.devnull, os.O_RDONLY), "w")
    if sys.stderr is None:
        sys.stderr = os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")


def _run(words: list[str]) -> int:
    log = Log()
    try:
        code = _dispatch(words, log)
        flush()
        return code
    except SkepError as error:
        log.fatal(str(error))
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:
        drop_output()
        return BROKEN_PIPE
    except Exception as error:  # last resort
        if os.environ.get("SKEP_DEBUG"):
            raise
        log.fatal(f"internal error: {type(error).__name__}: {error}; set SKEP_DEBUG=1 for a traceback")
        return 1


def _dispatch(words: list[str], log: Log) -> int:
    line = read(words)
    command = line.command
    log.set_level(line.flags["log"])
    if not line.help and line.has_valid_arguments and command is not None:
        command.load()(Call(line.arguments, line.flags, log))
        return 0

    if line.help:
        say(*help_text(line).splitlines())
        return 0
    sys.stderr.write(usage_text(line))
    return 1


if __name__ == "__main__":
    main()
