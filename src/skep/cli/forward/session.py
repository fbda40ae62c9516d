"""Keeps a session with the server, which names the target and records its use."""

import json
import time
from collections.abc import Generator, Iterator
from contextlib import closing
from itertools import islice

import msgspec

from skep.cli.connection.api_requests import path_of
from skep.cli.connection.client import Client, is_outage
from skep.cli.connection.websocket import session_messages
from skep.cli.responses import ForwardStarted, ForwardStopped, SessionFailed
from skep.cli.terminal.errors import CommandError
from skep.model.swarm.forward import ForwardTarget

RETRY_S = 2.0
"""The pause between requests for a session, while no replica runs or no server leads."""


class _NoTargetError(CommandError):
    """The service exists, but the server can name no replica now."""


def targets(client: Client, name: str, port: int) -> Generator[ForwardTarget | CommandError, None, None]:
    """Yield each new target of a workload, and in between the reasons why there is none. The first item is a target.

    Raises CommandError if the first session fails, and later if waiting cannot help.
    """
    has_started = False
    while True:
        try:
            for message in _messages(client, name, port):
                if message["type"] == "started":
                    has_started = True
                    client.stop_prompts()
                    yield msgspec.convert(message, ForwardTarget)
                elif message["type"] == "stopped":
                    yield _NoTargetError(f"the container of {name} has stopped")
                else:
                    raise (CommandError if message["reason"] == "NotFound" else _NoTargetError)(message["error"])
        except CommandError as error:
            if not has_started or not (isinstance(error, _NoTargetError) or is_outage(error)):
                raise
            yield error
            time.sleep(RETRY_S)


def _messages(client: Client, name: str, port: int) -> Iterator[ForwardStarted | ForwardStopped | SessionFailed]:
    """The server's two messages in a session."""
    with closing(session_messages(client, f"{path_of('workload', name)}/forward", {"port": port})) as messages:
        yield from map(json.loads, islice(messages, 2))
