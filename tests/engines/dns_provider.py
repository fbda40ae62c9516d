"""The part of Cloudflare's API that Traefik calls for a DNS challenge. It edits the records of resolver.py."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.engines.host import NAME_SERVER, HostEngine


class DnsProvider(ThreadingHTTPServer):
    """The API for one zone. `records` has the file of each TXT record that was ever created, by its ID."""

    def __init__(self, folder: Path, zone: str, token: str) -> None:
        super().__init__((NAME_SERVER, 0), _Handler)
        self.folder = folder
        self.zone = zone
        self.token = token
        self.records: dict[str, Path] = {}

    @property
    def image_setting(self) -> str:
        """The line of a Dockerfile that leads Traefik here."""
        return f"ENV CLOUDFLARE_BASE_URL=http://{NAME_SERVER}:{self.server_port}"


class _Handler(BaseHTTPRequestHandler):
    server: DnsProvider

    def parse_request(self) -> bool:
        if not super().parse_request():
            return False
        is_allowed = self.headers["Authorization"] == f"Bearer {self.server.token}"
        if not is_allowed:
            self.send_error(HTTPStatus.FORBIDDEN)
        return is_allowed

    def do_GET(self) -> None:
        self._respond([{"id": "zone", "name": self.server.zone}])

    def do_POST(self) -> None:
        record = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        file = self.server.folder / "texts" / record["name"] / record["content"].strip('"')
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
        self.server.records[file.name] = file
        self._respond({"id": file.name})

    def do_DELETE(self) -> None:
        file = self.server.records[self.path.rpartition("/")[2]]
        file.unlink()
        self._respond({"id": file.name})

    def _respond(self, result: object) -> None:
        self.send_response(HTTPStatus.OK)
        self.end_headers()
        self.wfile.write(json.dumps({"success": True, "result": result}).encode())


@contextmanager
def dns_provider(engine: HostEngine, zone: str, token: str) -> Iterator[DnsProvider]:
    """Listen in the engine's network, whose name server has the zone meanwhile."""
    engine.set_address(zone, NAME_SERVER)
    file = engine.folder / "zones" / zone
    file.parent.mkdir(exist_ok=True)
    file.touch()
    with engine.network():
        provider = DnsProvider(engine.folder, zone, token)
    with provider:
        threading.Thread(target=provider.serve_forever).start()
        try:
            yield provider
        finally:
            provider.shutdown()
            file.unlink()
