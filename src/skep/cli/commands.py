"""Table of commands."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from typing import Any


# --- `90`, `90s`, `5m`, `1h30m` as seconds.


def seconds(text: str) -> float | None:
    """Parse a duration, or return None. Unlike specs, flags also accept days and a plain number of seconds."""
    from skep.durations import GO_UNITS_S, is_decimal, parse_duration  # noqa: PLC0415 - few commands need it

    return float(text) if is_decimal(text) else parse_duration(text, GO_UNITS_S | {"d": 86400.0})


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdigit()


def duration(text: str) -> float:
    """Seconds; ValueError says what is wrong."""
    found_s = seconds(text)
    if found_s is None:
        raise ValueError(f"{text!r} is not a duration such as 90s, 5m or 1h30m")
    return found_s


def since(text: str) -> tuple[int, float]:
    """An event's number, or how long ago: (number, seconds), of which the one that is not meant is 0."""
    if _is_number(text):
        return int(text), 0.0
    ago_s = seconds(text)
    if ago_s is None:
        raise ValueError(f"{text!r} is neither an event number nor a duration such as 10m")
    return 0, ago_s


# --- What a command is declared with. Both readers of command lines, the quick one and Click, go by these alone.


class Parameter:
    """An option, or without flags an argument, that a command gets as `name`. Arguments are required unless told.

    convert: its value of the text; ValueError says what is wrong with that. choices: all that it may be, the first
    is what an option has when it is not given. many: a tuple of them. switch: an option without a value.
    completes: whose names a shell may offer (group, workload, key or cluster).
    """

    def __init__(
        self,
        name: str,
        *flags: str,
        help: str = "",
        metavar: str | None = None,
        convert: Callable[[str], Any] = str,
        choices: tuple[str, ...] = (),
        default: Any = None,
        many: bool = False,
        required: bool | None = None,
        switch: bool = False,
        completes: str = "",
    ) -> None:
        self.name, self.flags, self.help, self.metavar = name, flags, help, metavar
        self.convert, self.choices, self.completes = convert, choices, completes
        self.many, self.switch, self.required = many, switch, not flags if required is None else required
        self.default = () if many else choices[0] if choices and flags else False if switch else default


class Command:
    """A command: what it is called, what it takes, and where its function is (`module:name` in this package).

    fixed: what the function gets besides. client: it also gets a Client. settings: its flags are the server's settings.
    failure_code: what every error of it ends with, where that is not 1, and 2 for wrong usage. passes_on: the function
    gets under this name what follows `--`, as it is written.
    """

    def __init__(
        self,
        path: str,
        function: str,
        *parameters: Parameter,
        fixed: Mapping[str, str] | None = None,
        client: bool = True,
        settings: bool = False,
        failure_code: int | None = None,
        passes_on: str = "",
    ) -> None:
        self.path, self.function, self.fixed = tuple(path.split()), function, dict(fixed or {})
        self.parameters = (*parameters, *CONNECTION) if client else parameters
        self.client, self.settings, self.failure_code = client, settings, failure_code
        self.passes_on = passes_on

    def load(self) -> Callable[..., int | None]:
        """The function; imported only now, for no command needs what the others do. It gives an exit code, or None."""
        module, name = self.function.split(":")
        # The plain import statement's own function: importlib would have to be loaded first.
        function: Callable[..., int | None] = getattr(__import__(f"skep.cli.{module}", fromlist=[name]), name)
        return function


CONNECTION = (
    Parameter("socket", "--socket", metavar="PATH", help="Socket of the server. [env: SKEP_SOCKET]"),
    Parameter("state_dir", "--state-dir", metavar="PATH", help="State directory of the server. [env: SKEP_STATE_DIR]"),
    Parameter("no_color", "--no-color", switch=True, help="Disable colours. [env: NO_COLOR]"),
)


# --- Every command, as a table.

WAIT_S = 600.0
"""As long as a member may take to become healthy for the first time (semantics.md N27)."""

PLAN_FAILED = 255
"""1 means that there are changes."""

DAYS_MAX = 36_500
"""A hundred years: more would be a slip."""


def count(text: str) -> int:
    """A whole number from 0 on; ValueError says what is wrong."""
    if not _is_number(text):
        raise ValueError(f"{text!r} must be a whole number, 0 or greater")
    return int(text)


def days(text: str) -> int:
    """How long a certificate is to last, in days; ValueError says what is wrong."""
    if not (_is_number(text) and 1 <= int(text) <= DAYS_MAX):
        raise ValueError(f"{text!r} must be from 1 to {DAYS_MAX} days")
    return int(text)


def _prints(*forms: str) -> Parameter:
    return Parameter("form", "-o", "--output", choices=forms, help="Output format.")


PRINTS = _prints("table", "json", "yaml")
PRINTS_WIDE = _prints("table", "wide", "json", "yaml")
PRINTS_SPEC = _prints("json", "yaml")

WAITS = (
    Parameter("wait", "--wait", switch=True, help="Wait until the change is complete. Exit 1 if it fails."),
    Parameter(
        "timeout_s",
        "--timeout",
        metavar="DURATION",
        convert=duration,
        default=WAIT_S,
        help="Time limit for --wait. [default: 10m]",
    ),
)
FILES = Parameter(
    "names",
    "-f",
    "--file",
    metavar="PATH",
    many=True,
    required=True,
    help="Spec file, folder, or - for stdin. May be repeated.",
)
FILES_IF_ANY = Parameter(
    "names", "-f", "--file", metavar="PATH", many=True, help="Also validate this spec file, folder, or - for stdin."
)
ADOPT = Parameter("adopt", "--adopt", switch=True, help="Take over existing containers, services or machines.")
RESOLVE = Parameter(
    "resolve",
    "--resolve",
    switch=True,
    help="Resolve image tags again, and roll out if a tag points to a new image.",
)
CASCADE = Parameter("cascade", "--cascade", switch=True, help="Also delete dependent groups and workloads.")
ORPHAN = Parameter("orphan", "--orphan", switch=True, help="Leave the containers and machines running.")
WHY = Parameter("why", "--why", metavar="TEXT", default="", help="Reason for the change, for history and events.")
WHY_TOLD = Parameter("why", "--why", metavar="TEXT", default="", help="Reason, recorded in the events.")
IF_GENERATION = Parameter(
    "if_generation",
    "--if-generation",
    metavar="N",
    convert=count,
    help="Fail unless the object is at generation N. Use 0 to require that it does not exist.",
)
FOLLOW = Parameter(
    "follow", "--follow", switch=True, help="Keep printing new events. With -o json, one event per line."
)
SINCE = Parameter(
    "since",
    "--since",
    metavar="SEQ|DURATION",
    convert=since,
    default=(0, 0.0),
    help="Show only events after this number, or newer than a duration such as 10m.",
)
PLUGINS = Parameter("names", metavar="NAME…", many=True)
PLUGINS_TO_START = Parameter("names", metavar="NAME… [-- FLAG…]", many=True)
COUNT = Parameter("count", metavar="COUNT", convert=count)
TO = Parameter(
    "to", "--to", metavar="GENERATION", convert=count, help="Revision to restore. [default: the previous template]"
)
FILE = Parameter("file", metavar="FILE")
FOLDER = Parameter(
    "folder", "--dir", metavar="PATH", help="Certificate folder. [default: certs in the state directory]"
)
FORCE = Parameter("force", "--force", switch=True, help="Overwrite existing files.")
SURVIVOR = Parameter(
    "manager",
    "--from",
    metavar="MANAGER",
    default="",
    help="Manager to recover from. Required if several are left.",
)
CONFIRMED = Parameter("confirmed", "--yes", switch=True, help="Perform the recovery. [default: only show the plan]")
PRETEND = Parameter("pretend", "--pretend", switch=True, help="Show the plan and change nothing.")

SUBMIT = (
    Parameter("source", metavar="FILE|NAME"),
    Parameter("image", "--image", metavar="IMAGE", help="Image to run. The argument is then a NAME, not a FILE."),
    Parameter("count", "--count", metavar="COUNT", convert=count, help="Number of replicas. [default: 1]"),
    Parameter(
        "cluster",
        "--cluster",
        metavar="NAME",
        completes="cluster",
        help="Cluster to run on. [default: the only cluster]",
    ),
    Parameter("environment", "--env", metavar="NAME=VALUE", many=True, help="Environment variable. May be repeated."),
    Parameter("ports", "--publish", metavar="[PORT:]PORT", many=True, help="Port to publish. May be repeated."),
)


STATE_DIR = Parameter(
    "folder", "--state-dir", metavar="PATH", help="State directory of the server. [env: SKEP_STATE_DIR]"
)


def _days(lasts: int) -> Parameter:
    return Parameter(
        "days", "--days", metavar="N", convert=days, default=lasts, help=f"Validity in days. [default: {lasts}]"
    )


CA_DAYS = _days(3650)
LEAF_DAYS = _days(365)
ADDRESSES = Parameter(
    "addresses", "--address", metavar="IP|DNS", many=True, help="Additional server address. May be repeated."
)
ALSO_CLIENT = Parameter("also_client", "--also-client", switch=True, help="Also valid as a client certificate.")
ROLES = Parameter("role", "--role", choices=("admin", "viewer"), help="Permissions of this client certificate.")
SAME_DAYS = Parameter("days", "--days", metavar="N", convert=days, help="Validity in days. [default: unchanged]")
CHECK = Parameter(
    "within_days", "--check", metavar="DAYS", convert=count, help="Exit 1 if a certificate expires within DAYS."
)


def _of_keys(kind: str, named: str, removal: str) -> tuple[Command, ...]:
    """What groups and workloads have alike; `removal` is what its users call removing one."""
    name = Parameter("name", metavar=named, completes=kind)
    rows = (
        ("ls", "listed", (PRINTS_WIDE,)),
        ("describe", "described", (name, PRINTS)),
        ("inspect", "inspected", (name, PRINTS_SPEC)),
        ("scale", "scaled", (name, COUNT, IF_GENERATION, WHY, *WAITS, PRINTS)),
        ("retry", "retried", (name, WHY, *WAITS, PRINTS)),
        ("history", "revisions", (name, PRINTS)),
        ("pause", "paused", (name, WHY, PRINTS)),
        ("resume", "resumed", (name, WHY, *WAITS, PRINTS)),
        ("rollback", "rolled_back", (name, TO, IF_GENERATION, WHY, *WAITS, PRINTS)),
        ("free", "freed", (name, WHY, *WAITS, PRINTS)),
        (removal, "removed", (name, CASCADE, IF_GENERATION, WHY, *WAITS, PRINTS)),
    )
    return tuple(Command(f"{kind} {one}", f"resources:{does}", *has, fixed={"kind": kind}) for one, does, has in rows)


COMMANDS = (
    Command("apply", "apply:apply", FILES, ADOPT, RESOLVE, IF_GENERATION, WHY, *WAITS, PRINTS),
    Command("plan", "apply:plan", FILES, ADOPT, RESOLVE, PRINTS, failure_code=PLAN_FAILED),
    Command("delete", "apply:delete", FILES, CASCADE, ORPHAN, IF_GENERATION, WHY, *WAITS, PRINTS),
    Command("status", "status:status", PRINTS_WIDE),
    Command(
        "wait",
        "wait:wait",
        Parameter("keys", metavar="KEY…", many=True, completes="key"),
        Parameter("gone", "--gone", switch=True, help="Wait until they are deleted. Missing ones count as deleted."),
        Parameter(
            "timeout_s",
            "--timeout",
            metavar="DURATION",
            convert=duration,
            default=WAIT_S,
            help="Time limit. [default: 10m]",
        ),
    ),
    Command(
        "logs",
        "status:logs",
        Parameter("key", metavar="[KEY]", required=False, default="", completes="key"),
        FOLLOW,
        SINCE,
        PRINTS,
    ),
    Command("events", "status:events", FOLLOW, SINCE, PRINTS),
    Command(
        "group commit",
        "apply:commit",
        FILE,
        PRETEND,
        ADOPT,
        IF_GENERATION,
        WHY,
        *WAITS,
        PRINTS,
        fixed={"kind": "group"},
    ),
    *_of_keys("group", "ID", "destroy"),
    Command("workload submit", "apply:submit", *SUBMIT, PRETEND, ADOPT, RESOLVE, IF_GENERATION, WHY, *WAITS, PRINTS),
    *_of_keys("workload", "NAME", "rm"),
    Command("cluster ls", "status:cluster_ls", PRINTS),
    Command(
        "cluster describe", "status:cluster_describe", Parameter("name", metavar="NAME", completes="cluster"), PRINTS
    ),
    Command(
        "recover",
        "status:recover",
        Parameter("name", metavar="CLUSTER", completes="cluster"),
        SURVIVOR,
        CONFIRMED,
        WHY_TOLD,
        PRINTS,
    ),
    Command("plugin ls", "plugins:listed", PRINTS, client=False),
    Command("plugin start", "plugins:started", PLUGINS_TO_START, client=False, passes_on="flags"),
    Command("plugin stop", "plugins:stopped", PLUGINS, client=False),
    Command("certs ca", "certs:ca", FOLDER, CA_DAYS, FORCE, PRINTS, client=False),
    Command(
        "certs server",
        "certs:server",
        Parameter("name", metavar="NAME"),
        ADDRESSES,
        ALSO_CLIENT,
        FOLDER,
        LEAF_DAYS,
        FORCE,
        PRINTS,
        client=False,
    ),
    Command(
        "certs client",
        "certs:client",
        Parameter("name", metavar="NAME"),
        ROLES,
        FOLDER,
        LEAF_DAYS,
        FORCE,
        PRINTS,
        client=False,
    ),
    Command(
        "certs renew",
        "certs:renew",
        Parameter("names", metavar="[NAME…]", many=True, required=False),
        FOLDER,
        SAME_DAYS,
        PRINTS,
        client=False,
    ),
    Command("certs ls", "certs:listed", FOLDER, CHECK, PRINTS, client=False),
    Command("config check", "server:check", FILES_IF_ANY, PRINTS_WIDE, client=False, settings=True),
    Command("image", "status:image", Parameter("which", choices=("node", "example")), PRINTS),
    Command("serve", "server:serve", client=False, settings=True),
    Command("systemd-unit", "server:systemd_unit", client=False, settings=True),
    Command("down", "server:down", PRINTS, client=False, settings=True),
    Command("backup", "backup:back_up", FILE, STATE_DIR, PRINTS, client=False),
    Command("restore", "backup:restore", FILE, FORCE, STATE_DIR, PRINTS, client=False),
    Command("version", "status:version", PRINTS),
    Command("completion", "click_reader:completion", Parameter("shell", choices=("bash", "zsh", "fish")), client=False),
)

SECTIONS = {
    "group": "Manage groups of machines.",
    "workload": "Manage workloads.",
    "cluster": "Show the clusters that workloads run on.",
    "plugin": "List, start and stop external plugins.",
    "certs": "Create, renew and list TLS certificates.",
    "config": "Validate settings and specs.",
}
"""What stands before a second word, and what its help says."""


# --- The quick reader of command lines: for those that are written as most are. Anything else is Click's to read.
#
# Click alone takes longer to load than the whole of a command. tests/cli/test_readers.py holds that both read the same.


class _UnusualError(Exception):
    """It takes Click: for help, for an odd spelling, or to say what is wrong."""


def read(arguments: list[str]) -> tuple[Command, dict[str, Any]] | None:
    """The command and its values; None for what is not plainly right."""
    command = _named(arguments)
    if command is None or command.settings:
        return None
    try:
        passed: dict[str, Any] = {command.passes_on: ()} if command.passes_on else {}
        return command, {**_values(command.parameters, arguments[len(command.path) :]), **passed}
    except (_UnusualError, ValueError):
        return None


def _named(arguments: list[str]) -> Command | None:
    for size in (1, 2):
        path = tuple(arguments[:size])
        for command in COMMANDS:
            if command.path == path:
                return command
    return None


def _values(parameters: tuple[Parameter, ...], words: list[str]) -> dict[str, Any]:
    given: dict[str, Any] = {one.name: one.default for one in parameters}
    flags = {flag: one for one in parameters for flag in one.flags}
    texts: list[str] = []
    rest = iter(words)
    for word in rest:
        if word[:1] != "-" or word == "-":
            texts.append(word)
            continue
        flag, attached = _apart(word)
        option = _option(flags, flag)
        if option.switch:
            given[option.name] = _set(attached)
            continue
        value = _value(option, next(rest, "") if attached is None else attached)
        given[option.name] = (*given[option.name], value) if option.many else value
    _place([one for one in parameters if not one.flags], texts, given)
    if any(one.required and given[one.name] in {None, ()} for one in parameters):
        raise _UnusualError
    return given


def _apart(word: str) -> tuple[str, str | None]:
    """The flag, and its value where that is written with it: `--file=x`, `-fx`."""
    if word[:2] == "--":
        flag, equals, value = word.partition("=")
        return flag, value if equals else None
    return word[:2], word[2:] or None


def _set(attached: str | None) -> bool:
    """A switch takes no value; several in one word are Click's to read."""
    if attached is not None:
        raise _UnusualError
    return True


def _option(flags: dict[str, Parameter], word: str) -> Parameter:
    option = flags.get(word)
    if option is None:
        raise _UnusualError
    return option


def _value(parameter: Parameter, text: str) -> Any:
    if not text or (text[0] == "-" and text != "-") or (parameter.choices and text not in parameter.choices):
        raise _UnusualError
    return parameter.convert(text)


def _place(arguments: list[Parameter], texts: list[str], given: dict[str, Any]) -> None:
    """Each argument its text, in order; one that takes many takes all that are left."""
    for one in arguments:
        if one.many:
            given[one.name], texts = tuple(_value(one, text) for text in texts), []
        elif texts:
            given[one.name], texts = _value(one, texts[0]), texts[1:]
    if texts:
        raise _UnusualError
