"""The loop of all commands that wait for a result. It outlasts a restart of the server and a change of leader."""

import math
import time
from collections.abc import Callable, Iterator
from http import HTTPStatus
from typing import TypeVar

from skep.cli.connection.client import OUTAGE_S_MAX, Client, is_outage
from skep.cli.terminal.errors import CommandError, ServerRefusalError, StaleAnswerError
from skep.cli.terminal.output import plain

T = TypeVar("T")

POLL_S = 0.3
"""The pause between polls, short enough to look live. Each poll refreshes observations older than a second."""


def poll(
    client: Client,
    read: Callable[[], T],
    say: Callable[[str], None],
    advice: str = "",
    *,
    outage_s: float = OUTAGE_S_MAX,
    deadline_s: float = math.inf,
    pause_s: Callable[[], float] = lambda: POLL_S,
    extra_s: Callable[[], float] = lambda: 0.0,
    explain: Callable[[], str] = lambda: "",
) -> Iterator[T]:
    """Yield current results of `read` for the caller's verdict: at least one, and more until the monotonic deadline.

    A read is retried for `outage_s` while no server responds, and until the deadline while none leads. `say` gets each
    cause once. The final error gets `advice`, or a user would take the work for failed. "Not found" is raised as it is.
    `extra_s` postpones the deadline. `explain` returns a line to say instead of the cause, if an outage is expected.
    """
    give_up_s = math.inf
    last_cause = ""
    while True:
        try:
            result = _current(client, read)
        except CommandError as error:
            # A stale response shows that a server runs, so only the deadline ends the wait for a leader.
            give_up_s = math.inf if isinstance(error, StaleAnswerError) else min(give_up_s, time.monotonic() + outage_s)
            if not is_outage(error) or time.monotonic() >= min(give_up_s, deadline_s + extra_s()):
                if not advice or (isinstance(error, ServerRefusalError) and error.status == HTTPStatus.NOT_FOUND):
                    raise
                raise wait_ended(error, advice) from error
            cause = explain() or _outage_text(client, error)
            if cause != last_cause:
                last_cause = cause
                say(cause)
            time.sleep(POLL_S)
            continue
        yield result
        left_s = deadline_s + extra_s() - time.monotonic()
        if left_s <= 0:
            return
        give_up_s = math.inf
        last_cause = ""
        time.sleep(min(pause_s(), left_s))


def wait_ended(cause: object, advice: str) -> CommandError:
    """The error of a wait that ends before the server's work does."""
    return CommandError(f"{cause}\nOnly the wait has ended. {advice}")


def reject_stale(text: str) -> None:
    """For `Client.on_stale`: old data cannot show that a change is complete."""
    raise StaleAnswerError(f"the result is unknown: {text}. See `skep leader`")


def _current(client: Client, read: Callable[[], T]) -> T:
    """Call `read`, and raise StaleAnswerError if it gets a stale response."""
    on_stale = client.on_stale
    client.on_stale = reject_stale
    try:
        return read()
    finally:
        client.on_stale = on_stale


def _outage_text(client: Client, error: CommandError) -> str:
    """The progress line for an outage. It names no age, so it stays the same and is printed once."""
    if isinstance(error, StaleAnswerError):
        return f"{client.stale_cause}: waiting for a leader"
    if isinstance(error, ServerRefusalError):
        return plain(str(error))
    if len(client.each()) > 1:
        return "cannot reach any server: waiting for one"
    return f"cannot reach the server at {client.path}: waiting for it"
