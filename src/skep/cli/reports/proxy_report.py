"""Writes the change of `skep add proxy --update`, and prints it."""

from difflib import unified_diff

from skep.cli.reports.add_report import next_step
from skep.cli.terminal.output import say
from skep.installation.folder import Folder, display_path
from skep.installation.proxy_update import ProxyUpdate, write_proxy_update
from skep.model.user_text import printable


def update_proxy(update: ProxyUpdate, folder: Folder) -> None:
    """Write the proxy's file, and show the lines that have changed."""
    file = display_path(update.path)
    if update.after == update.before:
        say(f"{file} has all lines that this skep needs.")
        return
    write_proxy_update(update)
    say(f"Changed {file}:")
    changes = list(unified_diff(update.before.splitlines(), update.after.splitlines(), lineterm="", n=0))
    for line in changes[2:]:
        if not line.startswith("@@"):
            say(printable(line))
    if update.restarts:
        say("Its deploy restarts the proxies, one at a time. With one manager, all domains are down for some seconds.")
    say(next_step(folder, update.stack.stack))
