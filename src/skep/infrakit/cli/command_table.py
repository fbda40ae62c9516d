"""The commands of `infrakit` and their flags (infrakit-compat.md 1.2). docs/plugins/infrakit.md lists the additions."""

from collections.abc import Callable, Sequence
from csv import reader
from dataclasses import dataclass
from typing import Any

from skep.infrakit.cli import commands
from skep.infrakit.cli.commands import Call


def _number(text: str, kind: str, signed: bool) -> int:
    try:
        if not text.isascii() or text != text.strip() or (not signed and text[:1] in "+-"):
            raise ValueError
        has_base_prefix = text.lstrip("+-")[:2].lower() in {"0x", "0o", "0b"}
        return int(text, 0 if has_base_prefix else 10)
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


CONVERSIONS: dict[str, Callable[[str], Any]] = {
    "": boolean,
    "string": str,
    "int": integer,
    "uint": unsigned,
    "stringSlice": split,
}
"""The parser of a flag's value, by pflag's type name."""


@dataclass(frozen=True, slots=True)
class Flag:
    """An option. `kind` is pflag's type name, or empty for a switch."""

    name: str
    kind: str
    help: str
    default: Any = ""
    short: str = ""


@dataclass(frozen=True, slots=True)
class Command:
    """A command's name, function, argument names and flags.

    counted: the number of arguments is checked. InfraKit's list commands do not check it.
    """

    name: str
    function: Callable[[Call], None]
    arguments: tuple[str, ...]
    help: str
    flags: Sequence[Flag] = ()
    counted: bool = True

    @property
    def path(self) -> tuple[str, ...]:
        return tuple(self.name.split())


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

GROUP_FILE = ("<group configuration>",)
GROUP_ID = ("<group ID>",)
INSTANCE_FILE = ("<instance configuration>",)
INSTANCE_ID = ("<instance ID>",)
FLAVOR_FILE = ("<flavor configuration>",)

COMMANDS = (
    Command("version", commands.version, (), "Print build version information", counted=False),
    Command("plugin ls", commands.plugin_ls, (), "List available plugins", [QUIET, JSON], counted=False),
    Command(
        "group commit", commands.group_commit, GROUP_FILE, "Commit a group configuration; - reads stdin", [PRETEND]
    ),
    Command("group free", commands.group_free, GROUP_ID, "Free a group from active monitoring, nondestructive"),
    Command(
        "group describe", commands.group_describe, GROUP_ID, "Describe the live instances of a group", [QUIET, JSON]
    ),
    Command("group inspect", commands.group_inspect, GROUP_ID, "Print the configuration of a group"),
    Command("group destroy", commands.group_destroy, GROUP_ID, "Destroy a group and its instances"),
    Command("group ls", commands.group_ls, (), "List groups", [QUIET, JSON], counted=False),
    Command(
        "instance validate",
        commands.instance_validate,
        INSTANCE_FILE,
        "Validate an instance's properties; - reads stdin",
    ),
    Command("instance provision", commands.instance_provision, INSTANCE_FILE, "Provision an instance; - reads stdin"),
    Command(
        "instance describe",
        commands.instance_describe,
        (),
        "Describe the instances",
        [TAGS, QUIET, JSON],
        counted=False,
    ),
    Command("instance destroy", commands.instance_destroy, INSTANCE_ID, "Destroy an instance"),
    Command(
        "flavor validate",
        commands.flavor_validate,
        FLAVOR_FILE,
        "Validate a flavor's properties; - reads stdin",
        [SIZE, LOGICAL_IDS],
    ),
    Command(
        "flavor prepare",
        commands.flavor_prepare,
        (*FLAVOR_FILE, "<instance configuration>"),
        "Print an instance spec as the flavor prepares it",
        [SIZE, LOGICAL_IDS],
    ),
    Command(
        "flavor healthy",
        commands.flavor_healthy,
        FLAVOR_FILE,
        "Print 0 (unknown), 1 (healthy) or 2 (unhealthy)",
        [ID, LOGICAL_ID, TAGS_OF_ONE],
    ),
    Command(
        "flavor drain",
        commands.flavor_drain,
        FLAVOR_FILE,
        "Take an instance out of service before it is destroyed",
        [ID, LOGICAL_ID, TAGS_OF_ONE],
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
