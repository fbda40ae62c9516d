"""Reads `STACK SERVICE` in `skep exec` and `skep run`.

Only the server can tell `skep exec shop web`, a shell in a service, from `skep exec web ls`, a command in a workload.
The parser assumes the workload. If the name turns out to be a stack's, the line is read again without the service.
"""

from collections.abc import Sequence
from typing import cast

from skep.cli.connection.client import Client
from skep.cli.grammar import parser
from skep.cli.grammar.command_table import SERVERS
from skep.cli.grammar.parameters import Command
from skep.cli.responses import KeyView
from skep.cli.terminal.errors import CommandError
from skep.installation.selection import FOLDER_FLAG


def resolve_service(client: Client, row: Command, values: dict[str, object], arguments: list[str]) -> dict[str, object]:
    """Return the values that the command runs with, in which `name` is a workload or a replica."""
    given = str(values["name"])
    services = _services_of(client, given)
    if services is None:
        return values
    stack = given.removeprefix("stack/")
    choices = f"Its services: {', '.join(services) or 'none'}"
    at = len(arguments) - len(cast("Sequence[str]", values[row.passes_on]))
    if at == len(arguments) or arguments[at - 1] == "--":
        raise CommandError(f"{stack} is a stack: name a service, as in `skep {row.name} {stack} SERVICE`. {choices}")
    service = arguments[at]
    if not any(_selects(service, name) for name in services):
        raise CommandError(f"stack/{stack} has no service {service!r}. {choices}")
    return {**_reread([*arguments[:at], *arguments[at + 1 :]], values), "name": f"{stack}_{service}"}


def _reread(arguments: list[str], first: dict[str, object]) -> dict[str, object]:
    """Parse the line without its service. Refuses options that lead away from the server that was asked."""
    folder = FOLDER_FLAG.path
    _, values = parser.read(arguments)
    late = [option.opts[0] for option in SERVERS if values[option.name] != first[option.name]]
    if FOLDER_FLAG.path != folder:
        late.append("-C")
    if late:
        raise CommandError(f"put {' and '.join(late)} before the stack's name")
    return values


def _services_of(client: Client, name: str) -> list[str] | None:
    """The services of the stack with this name or key. None if there is no such stack, or a workload has the name."""
    stack = name.removeprefix("stack/")
    if all(view["name"] != stack for view in client.get("/v1/stacks", returns=list[KeyView])):
        return None
    workloads = client.get("/v1/workloads", returns=list[KeyView])
    if any(_selects(name, view["name"]) for view in workloads):
        return None
    return sorted(view["name"].removeprefix(f"{stack}_") for view in workloads if view.get("stack") == stack)


def _selects(word: str, name: str) -> bool:
    """Whether the word is the name, or one of its replicas, such as web.3."""
    return word == name or word.startswith(f"{name}.")
