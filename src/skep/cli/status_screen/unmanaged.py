"""The stacks that run without skep, each with the command that adopts it."""

from skep.cli.responses import UnmanagedStackView
from skep.cli.status_screen.facts import Facts
from skep.cli.terminal.output import INDENT, Table, plain
from skep.installation.selection import site_command

HEADING = "Not managed by skep. To adopt a stack, run its command with its file:"


def unmanaged_table(facts: Facts) -> list[str]:
    """A row for each stack."""
    rows = tuple(
        (stack["name"], stack["cluster"], str(stack["services"]), _command(stack)) for stack in facts.unmanaged
    )
    table = Table(("STACK", "CLUSTER", "SERVICES", "COMMAND"), rows)
    return ["", HEADING, *table.lines()] if rows else [*facts.unmanaged_errors]


def unmanaged_commands(facts: Facts) -> list[str]:
    """The command for each stack, on a line of its own so that it is never broken."""
    commands = [INDENT + plain(_command(stack)) for stack in facts.unmanaged]
    return ["", HEADING, *commands] if commands else [*facts.unmanaged_errors]


def _command(stack: UnmanagedStackView) -> str:
    """The command that adopts the stack."""
    return site_command(stack["command"])
