"""S3 servers on loopback: rclone, and a stand-in for the refusals of Amazon and Backblaze that rclone never gives."""

import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.e2e.waiting import eventually
from tests.engines import conda
from tests.engines.ports import reserved_port

KEY_ID = "Zq7Xkeyid"
SECRET_KEY = "Zq7Xsecretkey"

REFUSALS = {
    "skewed": (
        403,
        "RequestTimeTooSkewed",
        "The difference between the request time and the current time is too large.",
    ),
    "elsewhere": (
        400,
        "AuthorizationHeaderMalformed",
        "The authorization header is malformed; the region 'us-east-1' is wrong; expecting 'eu-west-1'",
    ),
    "forbidden": (403, "AccessDenied", "Access Denied"),
    "backblaze": (403, "InvalidAccessKeyId", f"The key '{KEY_ID}' is not valid"),
}
"""The status, code and message with which the stand-in answers, by the bucket's name."""


@contextmanager
def s3_server(folder: Path, *options: str) -> Iterator[str]:
    """rclone with a bucket for each folder in `folder`. Yields its URL."""
    with reserved_port() as port:
        serve = ("serve", "s3", f"--auth-key={KEY_ID},{SECRET_KEY}", f"--addr=127.0.0.1:{port}", *options)
        with subprocess.Popen([conda.program("rclone"), "--config=", "--quiet", *serve, folder]) as process:
            try:
                eventually(lambda: _listens(port), True)
                yield f"http://127.0.0.1:{port}"
            finally:
                process.kill()


def _listens(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def refusing_server() -> Iterator[str]:
    """A server that has the buckets of REFUSALS. Yields its URL."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Refuser) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class _Refuser(BaseHTTPRequestHandler):
    def do_HEAD(self) -> None:
        self._send_head()

    def do_GET(self) -> None:
        self.wfile.write(self._send_head())

    def _send_head(self) -> bytes:
        """Send the refusal's status and headers, and return its body."""
        status, code, message = REFUSALS[self.path.split("/")[1]]
        body = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/xml")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        return body

    def log_message(self, format: str, *args: object) -> None:
        """Nothing: the test's output is pytest's."""
