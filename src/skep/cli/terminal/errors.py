"""The errors that a command prints, named after what went wrong with its request."""

import sys
from collections.abc import Iterable

from skep.cli.responses import Problem
from skep.cli.terminal.wrapping import fitted
from skep.installation.selection import with_site_commands
from skep.model.errors import SkepError, leaf_errors


class CommandError(SkepError):
    """An error for the user. It is printed to stderr as `skep: …`, and exits 1 unless the command says otherwise."""

    def show(self) -> None:
        """Print the message without control characters."""
        text = "".join(char if char.isprintable() or char == "\n" else " " for char in with_site_commands(str(self)))
        sys.stderr.writelines(f"{line}\n" for line in fitted([f"skep: {text}"], sys.stderr))


class NoServerError(CommandError):
    """No server could be reached. No change was sent."""


class NoAccessError(CommandError):
    """This user may not open the server's socket. A server may be running."""


class ConnectionLostError(CommandError):
    """The connection closed or timed out before the response was complete. The request may have taken effect."""


class StaleAnswerError(CommandError):
    """The response is from a time when a server last led, and the command needs current data."""


class ServerRefusalError(CommandError):
    """The server returned an error. `status` is the HTTP status, `faults` the number of validation errors."""

    def __init__(self, status: int, body: Problem) -> None:
        self.status = status
        self.body = body
        self.faults = len(body.get("faults") or ())
        super().__init__(_text(body))


def _text(body: Problem) -> str:
    faults = body.get("faults") or ()
    text = str(body.get("error", "the server gave no reason"))
    if len(faults) < 2:
        return text
    return f"{len(faults)} errors, nothing was changed:\n{text}"


def blocked_dry_run(keys: Iterable[str]) -> CommandError:
    """The error that ends a dry run, whose plan has shown the blocks of these objects."""
    return CommandError(f"the change of {', '.join(keys)} would be blocked. This dry run has changed nothing")


def unreachable(server: object, why: object) -> str:
    """The message for one server that cannot be reached."""
    return f"cannot reach the server at {server}: {why}"


def texts_of(error: BaseException) -> list[str] | None:
    """The messages of a SkepError or a group of them, otherwise None."""
    errors = leaf_errors(error)
    return [str(leaf) for leaf in errors] if all(isinstance(leaf, SkepError) for leaf in errors) else None
