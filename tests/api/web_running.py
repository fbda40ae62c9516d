"""A real server with the web page's listener and the Unix socket, on its own thread."""

import asyncio
import socket
from contextlib import AbstractContextManager, closing
from http.client import HTTPConnection
from pathlib import Path

from skep.api.app import create_api
from skep.api.listeners.server import ApiServer
from skep.api.listeners.web_server import WebServer
from skep.controller.control_plane import ControlPlane
from tests.api.running import Answer, Running
from tests.server_thread import DEADLINE_S


class WebRunning(Running):
    def __init__(self, front: ControlPlane, state_dir: Path, address: str) -> None:
        super().__init__(front, state_dir / "s")
        self._web = WebServer(address, state_dir)

    @property
    def port(self) -> int:
        return self._web.port

    async def serve(self, stop: asyncio.Event) -> None:
        api = create_api(self._front, self._web)
        await asyncio.gather(ApiServer(self.path, api).serve(stop), self._web.serve(api, stop))

    def key(self, role: str = "admin", **fields: object) -> str:
        status, link = self.request("POST", "/v1/web/link", {"role": role, **fields})
        assert status == 200, link
        return link["url"].removeprefix(f"http://127.0.0.1:{self.port}/#key=")

    def fetch(
        self, route: str, key: str = "", body: bytes | None = None, over: socket.socket | None = None, **headers: str
    ) -> Answer:
        """Send a request such as `GET /` to the page's port. `headers` are written with _ for -."""
        sent = {name.replace("_", "-"): value for name, value in headers.items()}
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=DEADLINE_S)) as connection:
            connection.sock = over
            connection.request(*route.split(), body, sent | ({"Authorization": f"Bearer {key}"} if key else {}))
            response = connection.getresponse()
            return Answer(response.status, dict(response.getheaders()), response.read())


def web_running(
    front: ControlPlane, state_dir: Path, address: str = "127.0.0.1:0"
) -> AbstractContextManager[WebRunning]:
    return WebRunning(front, state_dir, address).running()
