"""Builds the commands that messages suggest, by intent, and in the short forms that people type.

A command belongs here if its form depends on the site, on the object, or on options. Any other stays in its sentence.
Functions return a command line without backticks. Those named `to_…` return a clause, since a push is no command.

Texts are stored, and read on other computers, so `installation/selection.py` adds the reader's `-C` when it prints.
`tests/cli/test_suggested_commands.py` checks all suggestions against the command table.
"""

import shlex
from collections.abc import Iterable, Sequence
from enum import Enum, auto

from skep.model.folder import STACKS

INSTALL = "skep install"
"""Applies an installation's hosts and settings. For its stacks, use `deploy`."""

NO_RECEIVER = "Alerts reach nobody. Run `skep init --alerts`, or write `alerts = false` at the top of skep.toml."
"""The line for an installation that lacks a receiver."""

NO_HEARTBEAT = (
    "If the only manager dies, no alert is sent. To add a heartbeat, run `skep init --alerts` on a terminal. To go "
    "without, write `alerts = false` at the top of skep.toml."
)
"""The line for an installation with one manager that lacks a heartbeat."""


class SiteKind(Enum):
    """The way in which a site gets its stacks."""

    PLAIN = auto()
    """Users send single files, whose names skep does not know."""
    FOLDER = auto()
    """`skep deploy` sends them from an installation's folder."""
    BEFORE_GIT = auto()
    """The installation's source has not taken over yet, so only `skep install` sends them."""
    GIT = auto()
    """The installation's leader reads them from a branch."""

    @property
    def is_installed(self) -> bool:
        return self is not SiteKind.PLAIN


def chain(*commands: str) -> str:
    """One shell line that ends at the first failure."""
    return " && ".join(commands)


def _line(*words: str) -> str:
    return " ".join(filter(None, words))


def _option(flag: str, value: str) -> str:
    return f"{flag} {value}" if value else ""


def _switch(flag: str, is_on: bool) -> str:
    return flag if is_on else ""


# --- Deploys


def deploy(site: SiteKind, stack: str = "") -> str:
    """Deploy a stack, or any that is due. An installation skips a stack that is unchanged and complete."""
    match site:
        case SiteKind.PLAIN:
            return deploy_by_hand(site, stack or "NAME")
        case SiteKind.FOLDER:
            return _line("skep deploy", stack)
        case SiteKind.BEFORE_GIT:
            return INSTALL
        case SiteKind.GIT:
            return "skep source sync"


def deploy_by_hand(
    site: SiteKind,
    stack: str,
    *,
    file: str = "",
    pull: bool = False,
    wait: bool = False,
    prune: bool = False,
    adopt: bool = False,
    no_backup: bool = False,
) -> str:
    """Deploy a stack even if it is unchanged. In an installation, only `pull` follows moved tags."""
    usual_file = f"{STACKS}/{stack}" if site.is_installed else "FILE"
    lookups = "always" if pull else "changed"
    return _line(
        f"skep stack deploy -c {file or usual_file} {stack}",
        _option("--resolve-image", lookups if site.is_installed else ""),
        _switch("--wait", wait),
        _switch("--prune", prune),
        _switch("--adopt", adopt),
        _switch("--no-backup", no_backup),
    )


def prune(site: SiteKind, stack: str) -> str:
    """Deploy a stack, and remove the services that are no longer in its files."""
    return f"skep deploy {stack} --prune" if site is SiteKind.FOLDER else deploy_by_hand(site, stack, prune=True)


def take_back(site: SiteKind, stack: str) -> str:
    """Replace another tool's deploy, which an install and a sync would leave alone."""
    return deploy(site, stack) if site is SiteKind.FOLDER else deploy_by_hand(site, stack)


def build(site: SiteKind, stack: str = "") -> str:
    """Build the source of a stack, or of all. Only an installation's folder has builds."""
    if site is SiteKind.GIT:
        return _line("skep build", stack)
    return "skep install --build" if site is SiteKind.BEFORE_GIT else deploy(SiteKind.FOLDER, stack)


def to_release(site: SiteKind, stack: str = "") -> str:
    """The clause that says how to release a stack's changed files."""
    return "push a commit" if site is SiteKind.GIT else f"run `{deploy(site, stack)}`"


def to_build(site: SiteKind, stack: str = "") -> str:
    """The clause that says how to build and release a stack's source."""
    push = " and push a commit" if site is SiteKind.GIT else ""
    return f"run `{build(site, stack)}`{push}"


def to_skip_backup(site: SiteKind, stack: str) -> str:
    """The clause that says how to deploy without the backup before a release."""
    if site is SiteKind.GIT:
        return f"run `{deploy_by_hand(site, stack, no_backup=True)}` in a checkout of the commit"
    return f"add --no-backup to `{deploy(site, stack)}`"  # the user's other flags, such as --no-build, must stay


# --- Running objects


def roll_back(name: str, kind: str = "stack") -> str:
    """Return to the previous release."""
    return f"skep rollback {name}" if kind == "stack" else f"skep {kind} rollback {name}"


def logs(workload: str, stack: str = "") -> str:
    """Show the output of a workload. `workload` is its full name, and `stack` its stack, if it has one."""
    return f"skep logs {stack} {_service(workload, stack)}" if stack else f"skep workload logs {workload}"


def execute(workload: str, stack: str, command: str) -> str:
    """Run a command in a replica of a workload, which is named as in `logs`."""
    return (
        f"skep exec {stack} {_service(workload, stack)} -- {command}" if stack else f"skep exec {workload} -- {command}"
    )


def restart(workload: str, stack: str = "") -> str:
    """Replace the replicas of a workload, which is named as in `logs`."""
    return f"skep restart {stack} {_service(workload, stack)}" if stack else f"skep workload restart {workload}"


def _service(workload: str, stack: str) -> str:
    return workload.removeprefix(f"{stack}_")


def drain(node: str) -> str:
    """Move all replicas off a node."""
    return f"skep drain {node}"


# --- Data


def restore_stack(
    stack: str,
    services: Sequence[str] = (),
    *,
    source_stack: str = "",
    at: str = "",
    repository: str = "",
    node: str = "",
    wait: bool = False,
) -> str:
    """Restore a stack, or only these services, from its own backups or those of `source_stack`.

    Give `at` unless the volumes are new or lost: a policy with `every` refuses to replace data without it.
    """
    return _line(
        f"skep stack restore {stack}",
        *services,
        _option("--stack", source_stack),
        _option("--at", at),
        _option("--from", repository),
        _option("--node", node),
        _switch("--wait", wait),
    )


def remove_rescue(name: str) -> str:
    """Remove a rescue with its data."""
    return f"skep stack rm {name} --yes --wait"


def accept_loss(*names: str) -> str:
    """The flags that give up the data of these volumes or services."""
    return " ".join(f"--accept-loss {shlex.quote(name)}" for name in dict.fromkeys(names))


def pin_with_loss(volume: str, node: str = "", others: Iterable[str] = ()) -> str:
    """Pin a volume although its services lose data. The `others` go with it."""
    return _line(f"skep volume pin {volume}", node, accept_loss(volume, *others))


def restore_volume(
    volume: str,
    *,
    as_name: str = "",
    repository: str = "",
    at: str = "",
    node: str = "",
    cluster: str = "",
    yes: bool = False,
    wait: bool = False,
) -> str:
    """Restore one volume, or fill the volume `as_name` from its backup. `at` is as in `restore_stack`."""
    return _line(
        f"skep volume restore {volume}",
        _option("--as", as_name),
        _option("--from", repository),
        _option("--at", at),
        _option("--node", node),
        _option("--cluster", cluster),
        _switch("--yes", yes),
        _switch("--wait", wait),
    )
