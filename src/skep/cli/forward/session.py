"""Keeps a session with the server, which names the target and records its use."""

import json
import logging
import time
from collections.abc import Generator, Iterator
from contextlib import closing
from http import HTTPStatus
from typing import Any

import msgspec
from websockets.exceptions import InvalidStatus, WebSocketException
from websockets.sync.client import unix_connect

from skep.cli.api_requests import path_of
from skep.cli.client import TIMEOUT_S, Client, is_outage
from skep.cli.errors import CommandError, ConnectionLostError
from skep.model.forward import ForwardTarget

RETRY_S = 2.0
"""The pause between requests for a session, while no replica runs or no server leads."""

_NO_LOG = logging.Logger(__name__, logging.CRITICAL)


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


def _messages(client: Client, name: str, port: int) -> Iterator[dict[str, Any]]:
    """The server's two messages in a session. The library's pings limit the silence before the second."""
    uri = f"ws://skep{path_of('workload', name)}/forward"
    try:
        with (
            closing(client.connect(TIMEOUT_S)) as connection,
            unix_connect(uri=uri, sock=connection, open_timeout=TIMEOUT_S, close_timeout=0, logger=_NO_LOG) as server,
        ):
            server.send(json.dumps({"type": "start", "port": port}))
            yield json.loads(server.recv(TIMEOUT_S))
            yield json.loads(server.recv())
    except InvalidStatus as error:
        response = error.response
        if response.body and response.status_code in (HTTPStatus.FORBIDDEN, HTTPStatus.SERVICE_UNAVAILABLE):
            client.decode(response.status_code, bytes(response.body))
        raise CommandError(f"the server at {client.path} does not support forward: upgrade it") from error
    except WebSocketException as error:
        raise ConnectionLostError(f"lost the connection to the server at {client.path}") from error
    except OSError as error:
        raise client.failure(error, TIMEOUT_S) from error
