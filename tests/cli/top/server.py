"""A server whose overview stream sends exactly the messages that a test gives it."""

import json
import threading
from collections.abc import Sequence
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from queue import Empty, SimpleQueue
from socketserver import ThreadingUnixStreamServer
from typing import Self

from skep import __version__
from skep.api.routes.events import BATCH
from skep.model.state import Event
from skep.model.views.overview import Overview, OverviewChange
from tests.api.front_double import WORKLOAD
from tests.cli.top.overviews import EVENTS, as_json


def message(overview: Overview) -> bytes:
    kind = "change" if isinstance(overview, OverviewChange) else "snapshot"
    return f"event: {kind}\nid: {overview.version}\ndata: {json.dumps(as_json(overview))}\n\n".encode()


class ScriptedServer(ThreadingUnixStreamServer):
    """Serves one client. It also has events and the workload `web`; it refuses all other paths.

    Its stream of events stalls after the first batch, like that of a busy server.
    """

    def __init__(self, path: Path, overview: Overview, events: Sequence[Event] = EVENTS) -> None:
        super().__init__(str(path), _Handler)
        self.events = events
        self.path, self.overview, self.snapshot = path, overview, message(overview)
        self.messages: SimpleQueue[bytes] = SimpleQueue()
        self.stopped = threading.Event()

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.05,)).start()
        return self

    def __exit__(self, *error: object) -> None:
        self.stop()

    def stop(self) -> None:
        self.path.unlink(missing_ok=True)
        self.stopped.set()
        self.messages.put(b"")
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    server: ScriptedServer
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        path = self.path.partition("?")[0]
        views = {"/v1/overview": self.server.overview, "/v1/workloads/web": WORKLOAD}
        with suppress(ConnectionError):
            if path == "/v1/overview/stream":
                self._start(200, self.server.snapshot)
                while not self.server.stopped.is_set():
                    try:
                        self._write(self.server.messages.get(timeout=5))
                    except Empty:
                        self._write(b": heartbeat\n\n")
            elif path == "/v1/events/stream":
                events = self.server.events[int(self.path.partition("since=")[2]) :][:BATCH]
                self._start(200, "".join(f"data: {json.dumps(as_json(one))}\n\n" for one in events).encode())
                self.server.stopped.wait()
            elif path == "/v1/events":
                self._start(200, json.dumps([as_json(one) for one in self.server.events]).encode())
            elif path in views:
                self._start(200, json.dumps(as_json(views[path])).encode())
            else:
                self._start(403, json.dumps({"error": "permission denied"}).encode())
            self._write(b"")

    def _start(self, status: int, body: bytes) -> None:
        self.send_response_only(status)
        self.send_header("Transfer-Encoding", "chunked")
        self.send_header("Skep-Version", __version__)
        self.send_header("Connection", "close")
        self.end_headers()
        self._write(body)

    def _write(self, chunk: bytes) -> None:
        self.wfile.write(b"%x\r\n%s\r\n" % (len(chunk), chunk))
