"""The table of all commands and their options, and a fast parser for it.

Importing Click takes longer than running a whole command, so `read` parses ordinary command lines itself. Everything
else goes to `click_parser`. tests/cli/test_readers.py checks that both parsers agree.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from skep.cli.values import count, days, duration, log_start, since, tail

# --- Declarations


class Parameter:
    """An option, or a positional argument if it has no flags. Arguments are required by default.

    name: the function's keyword. convert: parses the text, or raises ValueError. choices: allowed values; the first is
    an option's default. many: collects a tuple. switch: takes no value. completes: the kind of names for shell
    completion, such as workload or file. unless: the name of an option that can replace this required argument.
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
        unless: str = "",
    ) -> None:
        self.name, self.flags, self.help, self.metavar = name, flags, help, metavar
        self.convert, self.choices, self.completes, self.unless = convert, choices, completes, unless
        self.many, self.switch, self.required = many, switch, not flags if required is None else required
        self.default = () if many else choices[0] if choices and flags else False if switch else default


class Command:
    """A command's path, parameters and function (`module:name` in this package).

    fixed: extra keyword arguments. client: the function also gets a Client. settings: accepts the server's flags.
    failure_code: replaces exit codes 1 and 2 for errors. passes_on: the keyword that receives the words after `--`.
    runs_command: those words may also start at the second argument, without `--`, as in `docker exec`.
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
        runs_command: bool = False,
    ) -> None:
        self.path, self.function, self.fixed = tuple(path.split()), function, dict(fixed or {})
        self.parameters = (*parameters, *CONNECTION) if client else parameters
        self.client, self.settings, self.failure_code = client, settings, failure_code
        self.passes_on, self.runs_command = passes_on, runs_command

    def split(self, words: list[str]) -> tuple[list[str], dict[str, Any]]:
        """Separate this command's own words from those that it passes on, which are returned under their keyword."""
        if self.path[0] == "stack":
            return self._without_docker_spellings(words), {}
        if not self.passes_on:
            return words, {}
        has_argument, rest = False, enumerate(words)
        for at, word in rest:
            if word == "--":
                return words[:at], {self.passes_on: tuple(words[at + 1 :])}
            if self._awaits_value(word):
                next(rest, None)
            elif word[:1] != "-" and self.runs_command:
                if has_argument:
                    return words[:at], {self.passes_on: tuple(words[at:])}
                has_argument = True
        return words, {self.passes_on: ()}

    def _without_docker_spellings(self, words: list[str]) -> list[str]:
        """Rewrite `-c=FILE` and `--switch=BOOLEAN`, which docker accepts. `--detach=false` becomes `--wait`."""
        options = {flag: one for one in self.parameters for flag in one.flags}
        rewritten: list[str] = []
        for word in words:
            flag, equals, value = word.partition("=")
            option = options.get(flag)
            if not equals or option is None or (rewritten and self._awaits_value(rewritten[-1])):
                rewritten.append(word)
            elif not option.switch:
                rewritten += [flag, value]
            elif value.lower() in {"false", "f", "0"}:
                rewritten += ["--wait"] if option.name == "detach" else []
            else:
                rewritten.append(flag if value.lower() in {"true", "t", "1"} else word)
        return rewritten

    def _awaits_value(self, word: str) -> bool:
        """Whether the next word is this option's value, as after `--user`, `-u` or `-itu`."""
        switches = "".join(flag[1] for one in self.parameters if one.switch for flag in one.flags if len(flag) == 2)
        flag = word[:1] + word[1:].lstrip(switches)
        return any(flag in one.flags and not one.switch for one in self.parameters)

    def load(self) -> Callable[..., int | None]:
        """Import the function on demand. The function returns an exit code or None."""
        module, name = self.function.split(":")
        # __import__ avoids the cost of importing importlib.
        function: Callable[..., int | None] = getattr(__import__(f"skep.cli.commands.{module}", fromlist=[name]), name)
        return function


CONNECTION = (
    Parameter(
        "server",
        "--server",
        metavar="URL,…",
        help="Servers to try, each ssh://USER@HOST, https://HOST:PORT or unix://PATH. [env: SKEP_SERVER]",
    ),
    Parameter(
        "cert_path", "--cert-path", metavar="PATH", help="Directory of the client certificate. [env: SKEP_CERT_PATH]"
    ),
    Parameter("socket", "--socket", metavar="PATH", help="Socket of the server. [env: SKEP_SOCKET]"),
    Parameter("state_dir", "--state-dir", metavar="PATH", help="State directory of the server. [env: SKEP_STATE_DIR]"),
    Parameter("no_color", "--no-color", switch=True, help="Disable colours. [env: NO_COLOR]"),
)


# --- Command table

WAIT_S = 600.0
"""Matches the time that a new member has to become healthy (semantics.md N27)."""

PLAN_FAILED = 255
"""1 means that there are changes."""

EXEC_FAILED = 125
"""As in `docker run`. Lower codes belong to the command."""


def _output_option(*forms: str) -> Parameter:
    return Parameter("form", "-o", "--output", choices=forms, help="Output format.")


OUTPUT = _output_option("table", "json", "yaml")
OUTPUT_WIDE = _output_option("table", "wide", "json", "yaml")
OUTPUT_SPEC = _output_option("json", "yaml")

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
    completes="file",
    help="Spec file, stack file, directory, or - for stdin. May be repeated.",
)
OPTIONAL_FILES = Parameter(
    "names", "-f", "--file", metavar="PATH", many=True, help="Also validate this spec file, directory, or - for stdin."
)
ADOPT = Parameter("adopt", "--adopt", switch=True, help="Take over existing containers, services or machines.")
RESOLVE = Parameter(
    "resolve",
    "--resolve",
    switch=True,
    help="Resolve image tags again, and roll out if a tag points to a new image.",
)
CASCADE = Parameter("cascade", "--cascade", switch=True, help="Also delete dependent groups and workloads.")
DISSOLVE = Parameter(
    "dissolve", "--dissolve", switch=True, help="Let managers that are your own hosts leave. Destroys their Swarm."
)
ORPHAN = Parameter("orphan", "--orphan", switch=True, help="Leave the containers and machines running.")
WHY = Parameter("why", "--why", metavar="TEXT", default="", help="Reason for the change, for history and events.")
DRY_RUN = Parameter("dry_run", "--dry-run", "--pretend", switch=True, help="Show the plan and change nothing.")
NO_PROGRESS = Parameter("quiet", "-q", "--quiet", switch=True, help="Show no progress while waiting.")
WHY_FOR_EVENT = Parameter("why", "--why", metavar="TEXT", default="", help="Reason, recorded in the events.")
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
    "folder", "--dir", metavar="PATH", help="Certificate directory. [default: certs in the state directory]"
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
ONCE = Parameter("once", "--once", switch=True, help="Print the whole overview and exit.")
PRETEND = Parameter("pretend", "--pretend", switch=True, help="Show the plan and change nothing.")

REPLICA = Parameter("name", metavar="NAME[.REPLICA]", completes="replica")
LOG_OPTIONS = (
    Parameter("follow", "-f", "--follow", switch=True, help="Keep printing new output, also of new replicas."),
    Parameter(
        "since",
        "--since",
        metavar="TIME|DURATION",
        convert=log_start,
        default=(0, None),
        help="Show only output since a time such as 2026-01-02T15:04:05, or of the last 10m.",
    ),
    Parameter("tail", "-n", "--tail", metavar="N", convert=tail, help="Last lines of each container. [default: all]"),
    Parameter("timestamps", "-t", "--timestamps", switch=True, help="Show the time of each line, in UTC."),
    Parameter("no_prefix", "--no-prefix", switch=True, help="Omit the replica and node before each line."),
    _output_option("text", "json"),
)

EXEC = (
    Parameter("name", metavar="NAME[.REPLICA] [--] [COMMAND…]", completes="replica"),
    Parameter(
        "interactive", "-i", "--interactive", switch=True, help="Forward the keyboard even if the output is redirected."
    ),
    Parameter("tty", "-t", "--tty", switch=True, help="Always allocate a terminal."),
    Parameter("no_tty", "-T", "--no-tty", switch=True, help="Never allocate a terminal."),
    Parameter("user", "-u", "--user", metavar="USER[:GROUP]", default="", help="User to run as, by name or ID."),
    Parameter("workdir", "-w", "--workdir", metavar="PATH", default="", help="Working directory in the container."),
    Parameter(
        "environment", "-e", "--env", metavar="NAME[=VALUE]", many=True, help="Environment variable. May be repeated."
    ),
)

NODE = Parameter("name", metavar="NODE", completes="node")
NODE_CLUSTER = Parameter(
    "cluster", "--cluster", metavar="NAME", default="", completes="cluster", help="Look only in this cluster."
)
DRAIN = (
    Parameter("dry_run", "--dry-run", "--pretend", switch=True, help="Show the effects and change nothing."),
    Parameter("force", "--force", switch=True, help="Drain even if services stop, or start without their data."),
    Parameter("detach", "-d", "--detach", switch=True, help="Start the drain and exit without waiting."),
    Parameter("wait", "--wait", switch=True, help="Wait until the node is drained (the default)."),
    Parameter(
        "timeout_s",
        "--timeout",
        metavar="DURATION",
        convert=duration,
        default=0.0,
        help="Stop waiting after this time. The drain continues. [default: 0, no limit]",
    ),
)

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
    Parameter("environment", "--env", metavar="NAME[=VALUE]", many=True, help="Environment variable. May be repeated."),
    Parameter("ports", "--publish", metavar="[PORT:]PORT", many=True, help="Port to publish. May be repeated."),
)

STACK = Parameter("name", metavar="NAME", completes="stack")
STACK_NAME = Parameter("name", metavar="[NAME]", required=False, completes="stack")
STACK_FILES = Parameter(
    "names",
    "-c",
    "--compose-file",
    metavar="PATH",
    many=True,
    required=True,
    completes="file",
    help="Stack file, directory, or - for stdin. Repeat it or use commas to merge several files.",
)
ENV_FILES = Parameter(
    "env_files",
    "--env-file",
    metavar="PATH",
    many=True,
    completes="file",
    help="Variables for the stack file. May be repeated. [default: .env]",
)
PROFILES = Parameter(
    "profiles", "--profile", metavar="NAME", many=True, help="Include the services of this profile. May be repeated."
)
COMPOSE = Parameter(
    "compose", "--compose", switch=True, help="Read the files by the rules of Docker Compose, not of `docker stack`."
)
STACK_FLAG = Parameter(
    "stack", "--stack", metavar="NAME", completes="stack", help="Name of the stack. [default: `name` in the stack file]"
)
STACK_OPTIONS = (
    Parameter("prune", "--prune", switch=True, help="Remove the stack's services that are not in the files."),
    Parameter(
        "resolve_image",
        "--resolve-image",
        choices=("always", "changed", "never"),
        help="When to resolve the stack's image tags to digests.",
    ),
    Parameter(
        "rollback_on_failure",
        "--rollback-on-failure",
        switch=True,
        help="Roll the whole stack back if a service fails.",
    ),
    Parameter(
        "cluster",
        "--cluster",
        metavar="NAME",
        default="",
        completes="cluster",
        help="Cluster of the stack. [default: its current cluster, or the only one]",
    ),
    PROFILES,
    ENV_FILES,
    COMPOSE,
)
DETACH = Parameter(
    "detach", "-d", "--detach", switch=True, help="Exit without waiting (the default). --detach=false means --wait."
)
DEPLOY = (
    Parameter(
        "with_registry_auth",
        "--with-registry-auth",
        switch=True,
        help="Send your registry logins. The server's own logins are always sent.",
    ),
    Parameter("adopt", "--adopt", switch=True, help="Take over a stack that is already running."),
    DRY_RUN,
    NO_PROGRESS,
    DETACH,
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


def _resource_commands(kind: str, named: str, removal: str) -> tuple[Command, ...]:
    """The commands that groups and workloads share. `removal` names the delete command."""
    name = Parameter("name", metavar=named, completes=kind)
    rows = (
        ("ls", "ls", (OUTPUT_WIDE,)),
        ("describe", "describe", (name, OUTPUT)),
        ("inspect", "inspect", (name, OUTPUT_SPEC)),
        ("scale", "scale", (name, COUNT, IF_GENERATION, WHY, *WAITS, OUTPUT)),
        ("retry", "retry", (name, WHY, *WAITS, OUTPUT)),
        ("history", "history", (name, OUTPUT)),
        ("pause", "pause", (name, WHY, OUTPUT)),
        ("resume", "resume", (name, WHY, *WAITS, OUTPUT)),
        ("rollback", "rollback", (name, TO, IF_GENERATION, WHY, *WAITS, OUTPUT)),
        ("free", "free", (name, WHY, *WAITS, OUTPUT)),
        (removal, "delete", (name, CASCADE, *[DISSOLVE] * (kind == "group"), IF_GENERATION, WHY, *WAITS, OUTPUT)),
    )
    return tuple(Command(f"{kind} {one}", f"objects:{does}", *has, fixed={"kind": kind}) for one, does, has in rows)


def _stack_commands() -> tuple[Command, ...]:
    fixed, changes = {"kind": "stack"}, (IF_GENERATION, WHY, *WAITS, OUTPUT)
    stacks = Parameter("names", metavar="NAME…", many=True, completes="stack")
    services = Parameter("selected", metavar="[SERVICE…]", many=True, required=False, completes="service")
    only_names = Parameter("quiet", "-q", "--quiet", switch=True, help="Print only the names.")
    only_ids = Parameter("quiet", "-q", "--quiet", switch=True, help="Print only the IDs.")
    no_trunc = Parameter("no_trunc", "--no-trunc", switch=True, help="Print each replica on one line, however long.")
    all_changes = Parameter("no_trunc", "--no-trunc", switch=True, help="Print all changes of each deploy.")
    to = Parameter(
        "to", "--to", metavar="GENERATION", convert=count, help="Revision to restore. [default: the previous deploy]"
    )
    return (
        Command("stack deploy", "stack_deploy:deploy", STACK_NAME, STACK_FILES, *STACK_OPTIONS, *DEPLOY, *changes),
        Command(
            "stack render",
            "stack_deploy:render",
            STACK_FILES,
            STACK_NAME,
            ENV_FILES,
            PROFILES,
            COMPOSE,
            OUTPUT_SPEC,
            client=False,
        ),
        Command("stack ls", "objects:ls", OUTPUT_WIDE, fixed=fixed),
        Command("stack services", "stacks:services", STACK, services, only_names, OUTPUT),
        Command("stack ps", "stacks:ps", STACK, services, only_ids, no_trunc, OUTPUT),
        Command("stack describe", "stacks:describe", STACK, OUTPUT),
        Command("stack logs", "stacks:logs", STACK, services, *LOG_OPTIONS),
        Command("stack inspect", "objects:inspect", STACK, OUTPUT_SPEC, fixed=fixed),
        Command("stack history", "stacks:history", STACK, all_changes, OUTPUT),
        Command("stack rollback", "stacks:rollback", STACK, to, DRY_RUN, NO_PROGRESS, *changes),
        Command("stack retry", "objects:retry", STACK, WHY, *WAITS, OUTPUT, fixed=fixed),
        Command("stack pause", "objects:pause", STACK, WHY, OUTPUT, fixed=fixed),
        Command("stack resume", "objects:resume", STACK, WHY, *WAITS, OUTPUT, fixed=fixed),
        Command("stack free", "objects:free", STACK, WHY, *WAITS, OUTPUT, fixed=fixed),
        Command("stack rm", "stacks:rm", stacks, DETACH, *changes),
    )


def _volume_commands() -> tuple[Command, ...]:
    volume = Parameter("name", metavar="VOLUME", completes="volume")
    node = Parameter("node", metavar="[NODE]", required=False, default="", completes="node")
    moves = Parameter("force", "--force", switch=True, help="Pin it even if data stays behind on another node.")
    yes = Parameter("confirmed", "--yes", switch=True, help="Give the data up. [default: only show the plan]")
    in_use = Parameter("force", "--force", switch=True, help="Like --yes, even if services mount the volume.")
    common = (NODE_CLUSTER, WHY_FOR_EVENT, DRY_RUN)
    return (
        Command("volume ls", "volumes:ls", NODE_CLUSTER, OUTPUT),
        Command("volume pin", "volumes:pin", volume, node, *common, moves, OUTPUT),
        Command("volume rm", "volumes:rm", volume, *common, yes, in_use, OUTPUT),
    )


COMMANDS = (
    Command(
        "apply", "apply:apply", FILES, ADOPT, RESOLVE, STACK_FLAG, *STACK_OPTIONS, IF_GENERATION, WHY, *WAITS, OUTPUT
    ),
    Command("plan", "apply:plan", FILES, ADOPT, RESOLVE, STACK_FLAG, *STACK_OPTIONS, OUTPUT, failure_code=PLAN_FAILED),
    Command("delete", "apply:delete", FILES, STACK_FLAG, CASCADE, ORPHAN, DISSOLVE, IF_GENERATION, WHY, *WAITS, OUTPUT),
    Command("status", "status:status", OUTPUT_WIDE),
    Command("top", "top:top", ONCE, OUTPUT),
    Command(
        "open",
        "web:open_page",
        Parameter("viewer", "--viewer", switch=True, help="Create a read-only link."),
        Parameter(
            "user",
            "--user",
            metavar="USER",
            help="Local user who may use the link, or `any`. [default: you; with --viewer, any]",
        ),
        Parameter("rotate", "--rotate", switch=True, help="Revoke all earlier links and disconnect their pages."),
        Parameter("print_only", "--print", switch=True, help="Only print the link."),
        OUTPUT,
    ),
    Command(
        "wait",
        "wait:wait",
        Parameter("keys", metavar="KEY…", many=True, completes="key", unless="names"),
        Parameter(
            "names",
            "-f",
            "--file",
            metavar="PATH",
            many=True,
            completes="file",
            help="Wait for the objects in this file.",
        ),
        STACK_FLAG,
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
        "events:logs",
        Parameter("key", metavar="[KEY]", required=False, default="", completes="key"),
        FOLLOW,
        SINCE,
        OUTPUT,
    ),
    Command("exec", "exec:exec_command", *EXEC, failure_code=EXEC_FAILED, passes_on="command", runs_command=True),
    Command("events", "events:events", FOLLOW, SINCE, OUTPUT),
    Command(
        "group commit",
        "apply:commit",
        FILE,
        PRETEND,
        ADOPT,
        IF_GENERATION,
        WHY,
        *WAITS,
        OUTPUT,
        fixed={"kind": "group"},
    ),
    *_resource_commands("group", "ID", "destroy"),
    Command("workload submit", "apply:submit", *SUBMIT, PRETEND, ADOPT, RESOLVE, IF_GENERATION, WHY, *WAITS, OUTPUT),
    *_resource_commands("workload", "NAME", "rm"),
    Command("workload logs", "workload_logs:logs", REPLICA, *LOG_OPTIONS),
    *_stack_commands(),
    Command("node ls", "nodes:ls", NODE_CLUSTER, OUTPUT_WIDE),
    Command("drain", "nodes:drain", NODE, NODE_CLUSTER, WHY_FOR_EVENT, *DRAIN, OUTPUT),
    Command("activate", "nodes:activate", NODE, NODE_CLUSTER, WHY_FOR_EVENT, OUTPUT),
    *_volume_commands(),
    Command("cluster ls", "clusters:cluster_ls", OUTPUT),
    Command(
        "cluster accept",
        "clusters:cluster_accept",
        Parameter("name", metavar="NAME", completes="cluster"),
        Parameter("swarm", metavar="SWARM_ID"),
        WHY_FOR_EVENT,
        OUTPUT,
    ),
    Command("cluster export", "clusters:cluster_export", Parameter("name", metavar="NAME", completes="cluster")),
    Command(
        "cluster describe", "clusters:cluster_describe", Parameter("name", metavar="NAME", completes="cluster"), OUTPUT
    ),
    Command(
        "recover",
        "clusters:recover",
        Parameter("name", metavar="CLUSTER", completes="cluster"),
        SURVIVOR,
        CONFIRMED,
        WHY_FOR_EVENT,
        OUTPUT,
    ),
    Command(
        "leader", "leader:leader", Parameter("action", metavar="[take]", choices=("take",), required=False), OUTPUT
    ),
    Command("plugin ls", "plugins:ls", OUTPUT, client=False),
    Command("plugin start", "plugins:start", PLUGINS_TO_START, client=False, passes_on="flags"),
    Command("plugin stop", "plugins:stop", PLUGINS, client=False),
    Command(
        "plugin leftovers",
        "leftovers:leftovers",
        Parameter("group", metavar="[GROUP]", required=False, default=""),
        OUTPUT,
    ),
    Command("certs ca", "certs:ca", FOLDER, CA_DAYS, FORCE, OUTPUT, client=False),
    Command(
        "certs server",
        "certs:server",
        Parameter("name", metavar="NAME"),
        ADDRESSES,
        ALSO_CLIENT,
        FOLDER,
        LEAF_DAYS,
        FORCE,
        OUTPUT,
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
        OUTPUT,
        client=False,
    ),
    Command(
        "certs renew",
        "certs:renew",
        Parameter("names", metavar="[NAME…]", many=True, required=False),
        FOLDER,
        SAME_DAYS,
        OUTPUT,
        client=False,
    ),
    Command(
        "certs export",
        "certs:export",
        Parameter("name", metavar="NAME"),
        Parameter("file", metavar="[FILE]", required=False, completes="file"),
        FOLDER,
        Parameter("force", "--force", switch=True, help="Replace an existing file."),
        OUTPUT,
        client=False,
    ),
    Command(
        "certs revoke",
        "certs:revoke",
        Parameter("name", metavar="NAME"),
        Parameter("undo", "--undo", switch=True, help="Accept the certificates again."),
        FOLDER,
        OUTPUT,
    ),
    Command("certs revoked", "certs:revoked", OUTPUT),
    Command("certs ls", "certs:ls", FOLDER, CHECK, OUTPUT, client=False),
    Command("config check", "config:check", OPTIONAL_FILES, STACK_FLAG, OUTPUT_WIDE, client=False, settings=True),
    Command("image", "image:image", Parameter("which", choices=("node", "example")), OUTPUT),
    Command("serve", "serve:serve", client=False, settings=True),
    Command("systemd-unit", "systemd_unit:systemd_unit", client=False, settings=True),
    Command("down", "serve:down", OUTPUT, client=False, settings=True),
    Command("backup", "backup:back_up", FILE, OUTPUT, client=False, settings=True),
    Command("restore", "backup:restore", FILE, FORCE, OUTPUT, client=False, settings=True),
    Command(
        "store copy",
        "store:copy",
        Parameter("source", metavar="FROM", completes="file"),
        Parameter("target", metavar="TO", completes="file"),
        Parameter("force", "--force", switch=True, help="Replace the state in TO, and accept a FROM that has moved."),
        OUTPUT,
        client=False,
        settings=True,
    ),
    Command("version", "status:version", OUTPUT),
    Command("completion", "completion:completion", Parameter("shell", choices=("bash", "zsh", "fish")), client=False),
)

SECTIONS = {
    "group": "Manage groups of machines.",
    "workload": "Manage workloads.",
    "stack": "Deploy and manage stacks from Docker stack files.",
    "node": "List the nodes of Swarms.",
    "volume": "List, pin and remove the local volumes of Swarms.",
    "cluster": "Show the clusters that workloads run on.",
    "plugin": "Manage external plugins, and find their leftovers.",
    "certs": "Create, renew, revoke and list TLS certificates.",
    "config": "Validate settings and specs.",
    "store": "Move skep's state between stores.",
}
"""Help text of each command that has subcommands."""

ALIASES = {
    "stack up": "deploy",
    "stack list": "ls",
    "stack remove": "rm",
    "stack down": "rm",
}
"""Docker's other names for commands. Only the Click parser knows them."""


# --- Fast parser


class _NeedsClickError(Exception):
    """The command line needs Click: help, a rare spelling or a usage error."""


def read(arguments: list[str]) -> tuple[Command, dict[str, Any]] | None:
    """Return the command and its values, or None if Click must parse the line."""
    command = _find_command(arguments)
    if command is None or command.settings:
        return None
    try:
        words, passed = command.split(arguments[len(command.path) :])
        return command, {**_values(command.parameters, words), **passed}
    except (_NeedsClickError, ValueError):
        return None


def _find_command(arguments: list[str]) -> Command | None:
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
        flag, attached = _split_flag(word)
        option = _option(flags, flag)
        if option.switch:
            given[option.name] = _set(attached)
            continue
        value = _value(option, next(rest, "") if attached is None else attached)
        given[option.name] = (*given[option.name], value) if option.many else value
    _assign_arguments([one for one in parameters if not one.flags], texts, given)
    if any(one.required and given[one.name] in {None, ()} for one in parameters):
        raise _NeedsClickError
    return given


def _split_flag(word: str) -> tuple[str, str | None]:
    """Split `--file=x` or `-fx` into flag and value."""
    if word[:2] == "--":
        flag, equals, value = word.partition("=")
        return flag, value if equals else None
    return word[:2], word[2:] or None


def _set(attached: str | None) -> bool:
    """A switch takes no value. Combined switches are left to Click."""
    if attached is not None:
        raise _NeedsClickError
    return True


def _option(flags: dict[str, Parameter], word: str) -> Parameter:
    option = flags.get(word)
    if option is None:
        raise _NeedsClickError
    return option


def _value(parameter: Parameter, text: str) -> Any:
    if not text or (text[0] == "-" and text != "-") or (parameter.choices and text not in parameter.choices):
        raise _NeedsClickError
    return parameter.convert(text)


def _assign_arguments(arguments: list[Parameter], texts: list[str], given: dict[str, Any]) -> None:
    """Assign the positional arguments in order. A `many` argument takes the rest."""
    for one in arguments:
        if one.many:
            given[one.name], texts = tuple(_value(one, text) for text in texts), []
        elif texts:
            given[one.name], texts = _value(one, texts[0]), texts[1:]
    if texts:
        raise _NeedsClickError
