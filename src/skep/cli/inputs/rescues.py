"""Asks before a command removes a rescue, whose volumes go with it."""

from collections.abc import Collection

from skep.cli.connection.client import Client
from skep.cli.responses import KeyView
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain, say
from skep.cli.terminal.question import ask, can_ask


def ask_about_rescues(client: Client, names: Collection[str], form: str) -> None:
    """Raise CommandError unless the user agrees to delete the data of the rescues among these stacks."""
    views = client.get("/v1/stacks", returns=list[KeyView]) if names else []
    sandboxes = ((view["name"], view["sandbox"]) for view in views if not view["removed"])
    rescues = [name for name, mark in sandboxes if name in names and mark and mark["kind"] == "rescue"]
    if not rescues:
        return
    loss = f"the removal of {', '.join(rescues)} deletes its volumes, with all changes since its restore"
    if not can_ask(form):
        raise CommandError(f"{loss}. To go ahead, add --yes to `skep stack rm {' '.join(rescues)}`")
    say(plain(f"Warning: {loss}."))
    ask()
