"""The program of the notes' image. It needs only Python's standard library.

Each POST becomes one row, so a request that arrives twice has two. The program starts slowly, and ends on SIGTERM once
its open requests are answered. While the file `gate` is in its volume, it does not go on to listen.

A second SIGTERM does not disturb it. It takes the name of a server for which skep knows that, so it is signalled early.
It listens until its end, so a signal that comes while a proxy can still reach it fails requests.
"""

import hashlib
import json
import os
import signal
import sqlite3
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

DATA = Path("/data")
CHUNK_SIZE = 1 << 20


class Server(ThreadingHTTPServer):
    request_queue_size = 4096

    def __init__(self, release: str) -> None:
        self.release = release
        file = DATA / "notes.db" if DATA.exists() else ":memory:"  # the service of /admin has no volume
        self.database = sqlite3.connect(file, isolation_level=None, check_same_thread=False)
        self.database.execute("PRAGMA journal_mode = WAL")
        self.database.execute("PRAGMA synchronous = NORMAL")
        self.database.execute("CREATE TABLE IF NOT EXISTS notes (path TEXT, digest TEXT)")
        self.writing = threading.Lock()
        self.open_requests: set[object] = set()
        super().__init__(("", 8080), Handler)
        self.listening_since_s = time.monotonic()

    def server_bind(self) -> None:
        """Skips the look-up of the host's name."""
        self.socket.bind(self.server_address)

    @contextmanager
    def serving(self, request: object) -> Iterator[None]:
        self.open_requests.add(request)
        try:
            yield
        finally:
            self.open_requests.remove(request)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def do_GET(self) -> None:
        if self.headers["Upgrade"]:
            self.upgrade()
            return
        with self.server.serving(self):
            self.answer(digest="")

    def upgrade(self) -> None:
        """Accept a WebSocket, and keep it until one side ends. It carries no message."""
        self.send_response_only(101)
        for name in ("Upgrade", "X-Forwarded-Proto"):
            self.send_header(name, self.headers[name])
        self.send_header("Connection", "Upgrade")
        self.end_headers()
        self.rfile.read()
        self.close_connection = True

    def do_POST(self) -> None:
        with self.server.serving(self):
            digest = self.read_body()
            with self.server.writing:
                self.server.database.execute("INSERT INTO notes VALUES (?, ?)", (self.path, digest))
            self.answer(digest)

    def read_body(self) -> str:
        """Returns its SHA-256."""
        digest = hashlib.sha256()
        left = int(self.headers["Content-Length"])
        while left:
            chunk = self.rfile.read(min(left, CHUNK_SIZE))
            if not chunk:
                raise ConnectionError("the body is incomplete")
            digest.update(chunk)
            left -= len(chunk)
        return digest.hexdigest()

    def answer(self, digest: str) -> None:
        listening_s = time.monotonic() - self.server.listening_since_s
        body = json.dumps({"release": self.server.release, "digest": digest, "listening_s": listening_s}).encode()
        self.send_response_only(500 if self.server.release == "failing" else 200)
        self.send_header("X-Target", self.path)
        self.send_header("X-Authorization", self.headers["Authorization"] or "none")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def main() -> None:
    Path("/proc/self/comm").write_text("gunicorn")
    release = os.environ["RELEASE"]
    while (DATA / "gate").exists():
        (DATA / "at-gate").touch()
        time.sleep(0.1)
    time.sleep(float(os.environ["START_S"]))
    if release == "crashing":
        sys.exit("this release crashes before it listens")

    server = Server(release)
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    threading.Thread(target=server.serve_forever, daemon=True).start()
    signal.sigwait({signal.SIGTERM})
    while server.open_requests:
        time.sleep(0.05)


if __name__ == "__main__":
    main()
