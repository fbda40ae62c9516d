"""Plain git over HTTP or HTTPS on a loopback port: `git http-backend` behind a password."""

import base64
import os
import ssl
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

USERNAME, PASSWORD = "ann", 'Zq7X pä$s"#\\:word'
BASIC = base64.b64encode(f"{USERNAME}:{PASSWORD}".encode()).decode()


class GitHttp(ThreadingHTTPServer):
    """`fault` can answer each request in git's place, with the response from its status on. `sent` counts bytes."""

    def __init__(self, repository: Path, tls: ssl.SSLContext | None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}/{repository.name}"
        self.repository, self.sent = repository, 0
        self.fault: Callable[[], bytes | None] = lambda: None


class _Handler(BaseHTTPRequestHandler):
    server: GitHttp

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        response = self.server.fault() or self._answer(body)
        self.server.sent += len(response)
        with suppress(ConnectionError):
            self.wfile.write(b"HTTP/1.0 " + response)

    def do_POST(self) -> None:
        self.do_GET()

    def _answer(self, body: bytes) -> bytes:
        if self.headers["Authorization"] != f"Basic {BASIC}":
            return b'401 Unauthorized\r\nWWW-Authenticate: Basic realm="git"\r\nContent-Length: 0\r\n\r\n'
        path, _, query = self.path.partition("?")
        env = {
            "PATH": os.environ["PATH"],
            "GIT_PROJECT_ROOT": str(self.server.repository.parent),
            "GIT_HTTP_EXPORT_ALL": "1",
            "GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
            "REQUEST_METHOD": self.command,
            "PATH_INFO": path,
            "QUERY_STRING": query,
            "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
        }
        output = subprocess.check_output(["git", "http-backend"], input=body, env=env)
        return b"200 OK\r\nContent-Length: %d\r\n%b" % (len(output.partition(b"\r\n\r\n")[2]), output)


@contextmanager
def git_http(repository: Path, tls: ssl.SSLContext | None = None) -> Iterator[GitHttp]:
    with GitHttp(repository, tls) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
