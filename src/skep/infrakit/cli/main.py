"""`infrakit`: command table and flags."""

from __future__ import annotations

import io
import os
import sys

import skep
from skep.infrakit.cli.log import Failure, Log, drop_output, flush, say

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence
    from typing import Any

    from skep.infrakit.cli.client import Plugin


# --- What a command of `infrakit` is declared with, and what its function gets.


def _number(text: str, kind: str, signed: bool) -> int:
    try:
        if not text.isascii() or text != text.strip() or (not signed and text[:1] in "+-"):
            raise ValueError
        return int(text, 0 if text.lstrip("+-")[:2].lower() in {"0x", "0o", "0b"} else 10)
    except ValueError:
        raise ValueError(f'strconv.{kind}: parsing "{text}": invalid syntax') from None


def integer(text: str) -> int:
    """A whole number; ValueError in Go's words."""
    return _number(text, "ParseInt", signed=True)


def unsigned(text: str) -> int:
    """A whole number from 0 on; ValueError in Go's words."""
    return _number(text, "ParseUint", signed=False)


def split(text: str) -> tuple[str, ...]:
    """What stands between commas; as CSV, where there are quotes."""
    if '"' not in text:
        return tuple(text.split(",")) if text else ()
    from csv import reader  # noqa: PLC0415 - takes longer to load than all the rest

    return tuple(next(reader([text]), ()))


def switched(text: str) -> bool:
    """As strconv.ParseBool; ValueError in Go's words."""
    if text in {"1", "t", "T", "true", "TRUE", "True"}:
        return True
    if text in {"0", "f", "F", "false", "FALSE", "False"}:
        return False
    raise ValueError(f'strconv.ParseBool: parsing "{text}": invalid syntax')


class Flag:
    """An option. kind: as pflag calls what it takes; nothing for a switch. It is given to functions under `name`."""

    def __init__(self, name: str, kind: str, help: str, default: Any = "", short: str = "") -> None:
        self.name, self.kind, self.help, self.default, self.short = name, kind, help, default, short
        self.convert: Callable[[str], Any] = CONVERSIONS[kind]


CONVERSIONS: dict[str, Callable[[str], Any]] = {
    "": switched,
    "string": str,
    "int": integer,
    "uint": unsigned,
    "stringSlice": split,
}


class Command:
    """A command: `group commit`; its function (`module:name` in this package), its arguments by name, its flags.

    counted: whether another number of arguments is wrong usage; InfraKit's listings never looked.
    """

    def __init__(
        self, path: str, function: str, arguments: tuple[str, ...], help: str, *flags: Flag, counted: bool = True
    ) -> None:
        self.path, self.function, self.arguments, self.help = tuple(path.split()), function, arguments, help
        self.flags, self.counted = flags, counted

    def load(self) -> Callable[[Call], None]:
        """The function; imported only now, for no command needs what the others do."""
        module, name = self.function.split(":")
        # The plain import statement's own function: importlib would have to be loaded first.
        function: Callable[[Call], None] = getattr(__import__(f"skep.infrakit.cli.{module}", fromlist=[name]), name)
        return function


class Call:
    """A command line that was read: its arguments, its flags by name, and the log that it asked for."""

    def __init__(self, arguments: list[str], flags: dict[str, Any], log: Log) -> None:
        self.arguments, self.flags, self.log = arguments, flags, log

    def plugin(self, interface: str) -> Plugin:
        """The plugin of `--name`, once it has said that it is one of these. Failure: it is not there, or it is not."""
        from skep.infrakit.cli.client import find  # noqa: PLC0415 - help needs no plugin

        plugin = find(self.flags["name"], interface, self.log)
        plugin.shake_hands()
        return plugin

    def tags(self) -> dict[str, str]:
        """`--tags`: a value may hold `=` itself; one that is left out is empty."""
        parts = [one.partition("=") for one in self.flags["tags"]]
        if any(not name for name, _, _ in parts):
            raise Failure("--tags: each tag needs a name")
        return {name: value for name, _, value in parts}


# --- Every command of `infrakit` (infrakit-compat.md 1.2); what InfraKit did not have is in docs/infrakit.md.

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
"""What stands before a second word: what its help says, and the flags that all its commands take."""


def inherited(path: tuple[str, ...]) -> tuple[Flag, ...]:
    """The flags that a command takes besides its own."""
    section = SECTIONS[path[0]][1] if path and path[0] in SECTIONS else ()
    return (*EVERYWHERE, *section)


# --- Reads a command line as cobra and pflag do: flags anywhere, `--name x`, `--name=x`, `-q`, and `--` before a rest.


class Line:
    """What was written. command: None for a place between commands, at `path`; help: that is what is wanted."""

    def __init__(self, path: tuple[str, ...], command: Command | None) -> None:
        self.path, self.command, self.help = path, command, command is None
        self.arguments: list[str] = []
        self.flags: dict[str, Any] = {}

    @property
    def is_counted(self) -> bool:
        """Whether there are as many arguments as there should be."""
        command = self.command
        return command is None or not command.counted or len(self.arguments) == len(command.arguments)


def read(words: list[str]) -> Line:
    """The command and what it was given. Failure: there is no such command or flag, or a flag's value is none."""
    texts, given = _apart(words)
    line = _placed(texts)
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


def _apart(words: list[str]) -> tuple[list[str], list[tuple[str, str, str]]]:
    """Words that are no flags; and of flags how they are spelled, their names and their values."""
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
    """What each flag of any command takes: a name means the same wherever it is."""
    flags = [flag for command in COMMANDS for flag in (*command.flags, *inherited(command.path))]
    return {flag.name: flag.kind for flag in flags}


SHORT = {"q": "quiet", "h": "help"}


def _placed(texts: list[str]) -> Line:
    """The command that the first words name, with the others as its arguments; `help` before it asks for help."""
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


# --- Usage and help, laid out as cobra does.

TITLE = "infrakit cli"
OTHERS = {"version": "Print build version information"}


def version(_: Call) -> None:
    """Print the version. Builds carry no revision."""
    say(f"Version: {skep.__version__}", "Revision: Unspecified")


def help_text(line: Line) -> str:
    """What `--help` prints."""
    return f"{_title(line)}\n\n{usage_text(line)}"


def usage_text(line: Line) -> str:
    """How it is called, what there is below it, and its flags."""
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


# --- `infrakit`: InfraKit's command line. Reads the line, runs the command, and sees to how it ends.

INTERRUPTED = 130
BROKEN_PIPE = 141
"""What a shell reports for a process that SIGPIPE ended."""


def main(arguments: Sequence[str] | None = None) -> None:
    """Run a command line and exit: 0, or 1 on any error (infrakit-compat.md 1.2)."""
    _open_what_is_closed()
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            # As Go, whatever the locale; and an argument that is no text is no reason to fail.
            stream.reconfigure(encoding="utf-8", errors="backslashreplace")
    sys.exit(_run(sys.argv[1:] if arguments is None else list(arguments)))


def _open_what_is_closed() -> None:
    """Where standard output is closed, to print is an error like that of a full disk; of standard error it is none."""
    if sys.stdout is None:
        sys.stdout = os.fdopen(os.open(os.devnull, os.O_RDONLY), "w")
    if sys.stderr is None:
        sys.stderr = os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")


def _run(words: list[str]) -> int:
    log = Log()
    try:
        code = _obey(words, log)
        flush()
        return code
    except Failure as error:
        log.fatal(str(error))
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:
        drop_output()
        return BROKEN_PIPE
    except Exception as error:  # the outermost seam: told in a sentence, and raised for who asks
        if os.environ.get("SKEP_DEBUG"):
            raise
        log.fatal(f"internal error: {type(error).__name__}: {error}; set SKEP_DEBUG=1 for a traceback")
        return 1


def _obey(words: list[str], log: Log) -> int:
    line = read(words)
    command = line.command
    log.set_level(line.flags["log"])
    if not line.help and line.is_counted and command is not None:
        command.load()(Call(line.arguments, line.flags, log))
        return 0

    if line.help:
        say(*help_text(line).splitlines())
        return 0
    sys.stderr.write(usage_text(line))
    return 1


if __name__ == "__main__":
    main()
