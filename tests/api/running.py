"""A real server on a real unix socket and on loopback, on a thread of its own, and plain clients for it."""

import asyncio
import http.client
import json
import socket
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from fastapi import FastAPI

from skep.api.app import create_api
from skep.api.listeners.loopback import LoopbackServer
from skep.api.listeners.server import ApiServer, ServerTimeouts
from skep.controller.control_plane import ControlPlane
from tests.server_thread import DEADLINE_S, ServerThread, is_listening


class UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: Path) -> None:
        super().__init__("skep", timeout=DEADLINE_S)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(DEADLINE_S)
        self.sock.connect(str(self._path))


@dataclass(frozen=True, slots=True)
class Answer:
    status: int
    headers: Mapping[str, str]
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


class Running(ServerThread):
    def __init__(self, front: ControlPlane, path: Path, patience: ServerTimeouts | None = None) -> None:
        super().__init__()
        self.path = path
        self._front, self._patience = front, patience

    @property
    def port(self) -> int:
        """On loopback."""
        return self._loopback.port

    async def serve(self, stop: asyncio.Event) -> None:
        app = _SHARED.app if self._front is _SHARED else create_api(self._front)
        self._loopback = LoopbackServer("127.0.0.1:0", app, self._patience)
        await asyncio.gather(ApiServer(self.path, app, self._patience).serve(stop), self._loopback.serve(stop))

    def listens(self) -> bool:
        return is_listening(self.path) and bool(self.port)

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """The status and the parsed answer; a body that is no bytes is sent as JSON."""
        raw = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        headers = {"Content-Type": "application/json"} if raw is not None else {}
        answer = self.ask(method, path, raw, headers)
        return answer.status, answer.json()

    def ask(
        self, method: str, path: str, body: bytes | None = None, headers: Mapping[str, str] | None = None
    ) -> Answer:
        """The whole answer to a request with just these headers."""
        connection = UnixConnection(self.path)
        try:
            connection.request(method, path, body, dict(headers or {}))
            response = connection.getresponse()
            return Answer(response.status, dict(response.getheaders()), response.read())
        finally:
            connection.close()

    def connect(self) -> socket.socket:
        """A connection over which a test says what it likes."""
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(DEADLINE_S)
        connection.connect(str(self.path))
        return connection

    def connect_tcp(self) -> socket.socket:
        """The same on loopback."""
        return socket.create_connection(("127.0.0.1", self.port), DEADLINE_S)


def running(front: ControlPlane, path: Path, patience: ServerTimeouts | None = None) -> AbstractContextManager[Running]:
    return Running(front, path, patience).running()


class _Forward:
    """Stands for whichever object `find` returns at each use."""

    def __init__(self, find: Callable[[], Any]) -> None:
        self._find = find

    def __getattr__(self, name: str) -> Any:
        return getattr(self._find(), name)

    def __call__(self) -> Any:
        return self._find()()


class _SharedApi:
    """One application for many tests, because building its routes costs far more than most of them.

    It is its own control plane, and passes each use on to the last `front`.
    """

    front: ControlPlane
    installed = installation = encryption = None
    lacks_receiver = False

    def __getattr__(self, part: str) -> _Forward:
        return _Forward(lambda: getattr(self.front, part))

    @cached_property
    def app(self) -> FastAPI:
        return create_api(self)


_SHARED = _SharedApi()


def running_shared(front: ControlPlane, path: Path) -> AbstractContextManager[Running]:
    """For one server at a time. Use `running` if requests will queue: that ties the routes' locks to one event loop."""
    _SHARED.front = front
    return running(_SHARED, path)
