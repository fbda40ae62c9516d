"""The command `top`. Its screen is in `cli/top/`."""

import os
import sys
from shutil import get_terminal_size

from skep.cli import responses
from skep.cli.connection.client import Client
from skep.cli.terminal.output import emit, print_data
from skep.cli.top.screen import complete_frame
from skep.cli.top.session import Session
from skep.cli.top.state import Overview, State
from skep.cli.top.terminal import Printer, supports_unicode
from skep.cli.top.text import text_of, to_ascii

PIPE_WIDTH = 120


def top(client: Client, once: bool, form: str) -> None:
    """Show domains, problems, services and nodes on a live screen.

    The domains come first, and then the problems, sorted by who acts next. Below them, each replica appears on its
    node. Press Enter to describe the selection, l for its logs, s for a shell, / to find, ? for help and q to
    quit.

    Without a terminal, prints the whole overview once.

    \b
    Examples:
      skep top
      skep top --once
      skep top -o json
    """
    is_terminal = sys.stdout.isatty() and os.environ.get("TERM") != "dumb"
    if form != "table":
        emit(client.get("/v1/overview", returns=responses.Overview), form, list)
    elif once or not is_terminal or not os.isatty(0):
        _print_once(client, is_terminal)
    else:
        Session(client).run()


def _print_once(client: Client, styled: bool) -> None:
    snapshot = client.get("/v1/overview", returns=responses.Overview)
    state = State(Overview().updated(snapshot), snapshot["atSeconds"])
    lines = complete_frame(state, get_terminal_size((PIPE_WIDTH, 0)).columns)
    if styled:
        Printer().print(*lines)
    else:
        texts = (text_of(line).rstrip() for line in lines)
        print_data(*(texts if supports_unicode() else map(to_ascii, texts)))
