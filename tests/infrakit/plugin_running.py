"""A plugin on a real socket, on a thread of its own, and a plain client that says byte for byte what it is told."""

import asyncio
import json
import socket
from collections.abc import Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass
from http.client import HTTPResponse
from pathlib import Path
from typing import Any

from skep.infrakit.plugin_server import DEFAULT_TIMEOUTS, Application, Timeouts, answer_on, plugin_socket
from tests.server_thread import DEADLINE_S, ServerThread, is_listening

NAME = "instance-double"


@dataclass(frozen=True, slots=True)
class Answer:
    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def error(self) -> tuple[int, str]:
        told = json.loads(self.body)["error"]
        return told["code"], told["message"]


class PluginServer(ServerThread):
    def __init__(self, app: Application, folder: Path, timeouts: Timeouts = DEFAULT_TIMEOUTS) -> None:
        super().__init__()
        self.path = folder / NAME
        self._app, self._folder, self._timeouts = app, folder, timeouts

    async def serve(self, stop: asyncio.Event) -> None:
        with plugin_socket(NAME, self._folder) as listener:
            await answer_on(listener, self._app, stop, self._timeouts)

    def listens(self) -> bool:
        return is_listening(self.path)

    def connect(self) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(DEADLINE_S)
        try:
            connection.connect(str(self.path))
        except OSError:
            connection.close()
            raise
        return connection

    def say(self, request: bytes) -> Answer:
        """What comes back to these bytes."""
        with self.connect() as connection:
            connection.sendall(request)
            return answer_of(connection)

    def post(self, body: bytes, **headers: str) -> Answer:
        return self.say(request_of(body, **headers))

    def call(self, method: str, params: object = None, id: object = 1) -> Answer:
        return self.post(json.dumps({"jsonrpc": "2.0", "method": method, "params": params, "id": id}).encode())

    def result(self, method: str, params: object = None) -> Any:
        answer = self.call(method, params)
        return json.loads(answer.body)["result"]


def request_of(body: bytes, path: str = "/", **headers: str) -> bytes:
    """As Go's client sends it; an underscore in a header's name stands for a hyphen."""
    given = {"Host": "a", "Content-Length": str(len(body))} | {
        name.replace("_", "-"): value for name, value in headers.items()
    }
    lines = "".join(f"{name}: {value}\r\n" for name, value in given.items())
    return f"POST {path} HTTP/1.1\r\n{lines}\r\n".encode() + body


def answer_of(connection: socket.socket) -> Answer:
    """One whole answer; an error where there is none."""
    response = HTTPResponse(connection)
    try:
        response.begin()
        return Answer(response.status, {name.lower(): value for name, value in response.getheaders()}, response.read())
    finally:
        response.close()


def plugin_running(
    app: Application, folder: Path, timeouts: Timeouts = DEFAULT_TIMEOUTS
) -> AbstractContextManager[PluginServer]:
    return PluginServer(app, folder, timeouts).running()
