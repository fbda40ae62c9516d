"""S3 servers on loopback: rclone, and stand-ins for the refusals of Amazon and Backblaze that rclone never gives."""

import re
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlparse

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

CAP_EXCEEDED = "Cannot download file, download bandwidth or transaction (Class B) cap exceeded."
"""The start of Backblaze's message at a daily cap."""


@contextmanager
def s3_server(folder: Path, *options: str) -> Iterator[str]:
    """rclone with a bucket for each folder in `folder`. Yields its URL."""
    with reserved_port() as port:
        serve = ("serve", "s3", f"--auth-key={KEY_ID},{SECRET_KEY}", f"--addr=127.0.0.1:{port}", *options)
        with subprocess.Popen([conda.program("rclone"), "--config=", "--quiet", *serve, folder]) as process:
            try:
                eventually(lambda: listens(port), True)
                yield f"http://127.0.0.1:{port}"
            finally:
                process.kill()


def listens(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def refusing_server() -> AbstractContextManager[str]:
    """A server that has the buckets of REFUSALS. Yields its URL."""
    return _serving(_Refuser)


def faulty_server(repository: Path, kind_of: Callable[[Path], str]) -> AbstractContextManager[str]:
    """A server that shows a repository for reading, with the faults that a bucket's name lists. Yields its URL.

    The bucket `capped-index.missing-data` refuses the files of the kind `index`, and lacks those of the kind `data`.
    Further faults are `flipped`, `truncated`, and `unlisted` for a whole folder.
    """
    return _serving(partial(_FaultyReader, repository, kind_of))


@contextmanager
def _serving(handler: Callable[..., BaseHTTPRequestHandler]) -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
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


class _FaultyReader(BaseHTTPRequestHandler):
    def __init__(self, repository: Path, kind_of: Callable[[Path], str], *arguments) -> None:
        self.repository = repository
        self.kind_of = kind_of
        super().__init__(*arguments)

    def do_HEAD(self) -> None:
        self.do_GET()

    def do_GET(self) -> None:
        url = urlparse(self.path)
        if prefixes := parse_qs(url.query).get("prefix"):
            self._list(self.repository / prefixes[0])
        else:
            self._download(self.repository / url.path.split("/", 2)[2])

    def _has(self, fault: str, kind: str) -> bool:
        return f"{fault}-{kind}" in self.path.split("/")[1].split(".")

    def _content(self, file: Path) -> bytes:
        content = bytearray(file.read_bytes())
        if self._has("flipped", self.kind_of(file)):
            content[40] ^= 1
        return bytes(content[:50] if self._has("truncated", self.kind_of(file)) else content)

    def _list(self, folder: Path) -> None:
        if self._has("unlisted", folder.name):
            self._refuse(403, "AccessDenied", CAP_EXCEEDED)
            return
        files = (file for file in folder.rglob("*") if file.is_file() and not self._has("missing", self.kind_of(file)))
        sizes = {file.relative_to(self.repository): len(self._content(file)) for file in files}
        entries = (f"<Contents><Key>{key}</Key><Size>{size}</Size></Contents>" for key, size in sizes.items())
        self._answer(200, f"<ListBucketResult>{''.join(entries)}</ListBucketResult>".encode())

    def _download(self, file: Path) -> None:
        kind = self.kind_of(file)
        if self._has("capped", kind):
            self._refuse(403, "AccessDenied", CAP_EXCEEDED)
        elif self._has("missing", kind):
            self._refuse(404, "NoSuchKey", "The specified key does not exist.")
        else:
            content = self._content(file)
            if span := re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range", "")):
                if int(span[1]) >= len(content):
                    self._refuse(416, "InvalidRange", "The requested range is not satisfiable")
                    return
                content = content[int(span[1]) : int(span[2]) + 1]
            self._answer(206 if span else 200, content)

    def _refuse(self, status: int, code: str, message: str) -> None:
        self._answer(status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode())

    def _answer(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Last-Modified", self.date_time_string())
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Nothing: the test's output is pytest's."""
