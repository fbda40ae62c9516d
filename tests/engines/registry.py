"""A registry with one small image that only a user with the right password gets: python registry.py PORT USER PASSWORD.

Without a user anybody gets it. As much of the distribution protocol as a pull takes. Engines speak plain HTTP to
registries on loopback addresses. The image is busybox; it sleeps until it is told to end.
"""

import base64
import gzip
import hashlib
import io
import json
import shutil
import socket
import ssl
import sys
import tarfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

REPOSITORY, TAG = "team/web", "1"

MANIFEST_TYPE = "application/vnd.docker.distribution.manifest.v2+json"
_CONFIG = "application/vnd.docker.container.image.v1+json"
_LAYER = "application/vnd.docker.image.rootfs.diff.tar.gzip"
_TLS_HANDSHAKE = b"\x16"


def digest_of(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def _layer() -> bytes:
    busybox = shutil.which("busybox")
    assert busybox is not None, "busybox-static is missing: scripts/test installs it"
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        program = tarfile.TarInfo("bin/busybox")
        program.mode, content = 0o755, Path(busybox).read_bytes()
        program.size = len(content)
        tar.addfile(program, io.BytesIO(content))
        for name in ("sh", "sleep"):
            link = tarfile.TarInfo(f"bin/{name}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            tar.addfile(link)
    return data.getvalue()


def _descriptor(kind: str, data: bytes) -> dict[str, object]:
    return {"mediaType": kind, "size": len(data), "digest": digest_of(data)}


def manifest_of(settings: bytes, layers: list[bytes]) -> bytes:
    """The manifest of an image. `layers` are compressed."""
    parts = {"config": _descriptor(_CONFIG, settings), "layers": [_descriptor(_LAYER, layer) for layer in layers]}
    return json.dumps({"schemaVersion": 2, "mediaType": MANIFEST_TYPE, **parts}).encode()


_TAR = _layer()
_BLOB = gzip.compress(_TAR, 1, mtime=0)


def _settings(build: int) -> bytes:
    config = {"Cmd": ["sh", "-c", "trap exit TERM; while :; do sleep 1; done"], "Env": ["PATH=/bin", f"BUILD={build}"]}
    layers = {"type": "layers", "diff_ids": [digest_of(_TAR)]}
    return json.dumps({"architecture": "amd64", "os": "linux", "config": config, "rootfs": layers}).encode()


def files_of(build: int) -> dict[str, tuple[str, bytes]]:
    """The media type and content by path. Builds differ in their variable BUILD."""
    settings = _settings(build)
    manifest = manifest_of(settings, [_BLOB])
    return {
        f"/v2/{REPOSITORY}/manifests/{TAG}": (MANIFEST_TYPE, manifest),
        f"/v2/{REPOSITORY}/manifests/{digest_of(manifest)}": (MANIFEST_TYPE, manifest),
        f"/v2/{REPOSITORY}/blobs/{digest_of(settings)}": (_CONFIG, settings),
        f"/v2/{REPOSITORY}/blobs/{digest_of(_BLOB)}": (_LAYER, _BLOB),
        "/v2/": ("application/json", b"{}"),
    }


MANIFEST = manifest_of(_settings(1), [_BLOB])
_FILES = files_of(1)


class Registry(BaseHTTPRequestHandler):
    password = ""

    def find(self) -> tuple[str, bytes] | None:
        """The media type and content of the requested file."""
        return _FILES.get(self.path)

    def handle(self) -> None:
        """Refuse TLS as Go's servers do. Only then does the containerd image store try plain HTTP."""
        is_plain = not isinstance(self.connection, ssl.SSLSocket)
        if is_plain and self.connection.recv(1, socket.MSG_PEEK) == _TLS_HANDSHAKE:
            self.connection.recv(2**16)
            self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
        else:
            super().handle()

    def do_GET(self) -> None:
        self._answer(with_body=True)

    def do_HEAD(self) -> None:
        self._answer(with_body=False)

    def _answer(self, *, with_body: bool) -> None:
        if self.password and self.headers.get("Authorization") != self.password:
            return self._give(401, "application/json", error_body("UNAUTHORIZED", "authentication required"), with_body)
        if (found := self.find()) is None:
            return self._give(404, "application/json", error_body("MANIFEST_UNKNOWN", "manifest unknown"), with_body)
        return self._give(200, *found, with_body)

    def _give(self, status: int, kind: str, data: bytes, with_body: bool) -> None:
        self.send_response(status)
        self.send_header("Docker-Distribution-Api-Version", "registry/2.0")
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Docker-Content-Digest", digest_of(data))
        if status == 401:
            self.send_header("WWW-Authenticate", 'Basic realm="tests"')
        self.end_headers()
        if with_body:
            self.wfile.write(data)

    def log_message(self, format: str, *args: object) -> None:
        """Nothing: the test's output is pytest's."""


def error_body(code: str, message: str) -> bytes:
    return json.dumps({"errors": [{"code": code, "message": message}]}).encode()


def main(port: str, user: str, password: str) -> None:
    given = base64.b64encode(f"{user}:{password}".encode()).decode()
    handler = type("Registry", (Registry,), {"password": f"Basic {given}" if user else ""})
    with ThreadingHTTPServer(("127.0.0.1", int(port)), handler) as server:
        print("ready", flush=True)
        server.serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
