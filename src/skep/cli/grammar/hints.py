"""Hints for the commands and options that users know from other tools, and that skep names differently."""

import re

from skep.model import suggest

_DRAIN = "To move all replicas off a node and keep new ones away, run `skep drain NODE`."
_ACTIVATE = "To let a node take replicas again, run `skep activate NODE`."
_SHELL = "For a shell or a console in a service, run `skep exec STACK SERVICE [COMMAND…]`."
_FORWARD = "To reach a service's port, run `skep forward STACK SERVICE PORT`."
_SCALE = "To scale a service until the next deploy, run `skep workload scale STACK_SERVICE COUNT`."
_REPLICAS = "To list the replicas of a workload, run `skep workload describe NAME`."
_DESCRIBE = "Run `skep workload describe NAME`, `skep group describe ID` or `skep cluster describe NAME`."

COMMAND_HINTS = {
    "console": _SHELL,
    "shell": _SHELL,
    "ssh": f"{_SHELL} For a host, use ssh itself: `skep node ls` lists the addresses.",
    "proxy": f"{_FORWARD} The HTTPS proxy is a stack: see `skep ps proxy` and `skep stack logs proxy`.",
    "scale": _SCALE,
    "releases": "To list a stack's deploys, run `skep stack history NAME`.",
    "alerts": "`skep status` lists the problems, and `skep notify test NAME` tries a receiver. See docs/watch.md.",
    "why": "`skep status` names the problems and the last outage, and `skep events --since 12h` has the details.",
    "cordon": _DRAIN,
    "uncordon": _ACTIVATE,
    "service": "skep manages services as workloads. To list them, run `skep workload ls`.",
    "get": "Run `skep status`, `skep workload ls`, `skep group ls` or `skep node ls`.",
    "describe": _DESCRIBE,
    "node drain": _DRAIN,
    "node activate": _ACTIVATE,
    "node update": "To change a node's availability, run `skep drain NODE` or `skep activate NODE`.",
    "secret create": "To create a secret in an installation, run `skep secret set NAME`.",
    "stack config": "Run `skep stack render -c FILE NAME`. Its output includes the values of secrets.",
    "workload exec": "To run a command in a replica, run `skep exec NAME`.",
    "workload ps": _REPLICAS,
    "workload delete": "To delete a workload, run `skep workload rm NAME`.",
    "stack delete": "To delete a stack, run `skep stack rm NAME`.",
    "compose": "To deploy a Compose file, run `skep stack deploy -c FILE NAME`.",
    "port-forward": _FORWARD,
    "stack forward": _FORWARD,
    "stack exec": "To run a command in a service, run `skep exec STACK SERVICE`.",
    "stack scale": _SCALE,
    "stack plan": "To preview a deploy, run `skep stack deploy --dry-run -c FILE NAME`.",
}
"""What to run instead of the commands that users know from docker, kubectl, Kamal and Fly."""

STATE_COMMANDS = {("backup",), ("restore",)}
"""The commands for skep's own state that users mistake for those of `skep stack`."""


def option_hint(path: tuple[str, ...], option: str) -> str:
    """The advice for an option that the command does not have, or an empty string."""
    if path in STATE_COMMANDS and option != "--server":
        return _data_hint(path[0], "NAME")
    return _stack_option_hint(path[1], option) if path[0] == "stack" else ""


def file_hint(path: tuple[str, ...], file: str) -> str:
    """The advice for `skep backup shop`, whose FILE looks like a stack's name, or an empty string."""
    return _data_hint(path[0], file) if path in STATE_COMMANDS and re.fullmatch(r"[\w-]+", file) else ""


def _data_hint(command: str, stack: str) -> str:
    for_data = suggest.restore_stack(stack, at="TIME") if command == "restore" else f"skep stack backup {stack}"
    return f"`skep {command} FILE` is for skep's own state. For a stack's data, run `{for_data}`."


def _stack_option_hint(command: str, option: str) -> str:
    """The replacement for an option that users know from docker or docker compose, if any."""
    if option in {"-f", "--file"} and command in {"deploy", "render"}:
        return "Name the stack file with -c."
    if option in {"-f", "--filter"} and command in {"ps", "services"}:
        return f"To select services, run `skep stack {command} NAME SERVICE…`."
    return "For scripts, use -o json." if option == "--format" else ""
