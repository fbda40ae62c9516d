"""Receives one push from its host's engine, and prints it as an archive for `docker load`.

It claims to have the blobs that the archive is to omit, so the engine does not even read them. `exports.py` sends this
module to the host, so it must work in any `python3` from 3.8 on, without skep. It needs no privileges.

1. It reads its order, a line of JSON, and prints the order's greeting and its port, each on a line.
2. It prints each blob when its upload ends.
3. When its input closes, it ends the archive, and lists the image's layers on stderr. Without a manifest, it fails.

The files that name the image come last, so an archive that is cut off loads nothing.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import re
import secrets
import shutil
import signal
import socket
import sys
import tarfile
import tempfile
import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import IO, NamedTuple
from urllib.parse import parse_qs, urlsplit

LOOPBACK = "127.0.0.1"
CHUNK_BYTES = 256 * 1024

SPOOL = "/var/tmp"
"""A blob waits here in a file without a name, because tar needs its size first. /tmp may be in memory."""

ENGINE_FOLDER = Path("/var/lib/docker")

ENGINE_DISK_FULL = 3
"""The exit code if the spool lacks room on the disk that a `docker save` would fill too."""

SILENCE_S = 600
"""After this time without progress, the process ends, even if its connection has died without closing."""

_DIGEST = re.compile(r"sha256:[0-9a-f]{64}")
_TLS_HANDSHAKE = b"\x16"


class Order(NamedTuple):
    """The push to expect. Local users can reach the port, so its `repository` and `tag` are secret.

    port: the preferred one. The classic store compresses small layers again for an address that is new to it.
    name: the image's name in the archive.
    omitted: the sizes of the blobs to leave out, by their digests.
    reserve_bytes: the space that the spool leaves free.
    """

    greeting: str
    port: int
    repository: str
    tag: str
    name: str
    omitted: dict[str, int]
    reserve_bytes: int


class Archive:
    """A tar stream in the formats of both image stores. `sizes` has the blobs that need no upload."""

    def __init__(self, output: IO[bytes], omitted: dict[str, int]) -> None:
        self.sizes = dict(omitted)
        self._output = output
        self._lock = threading.Lock()

    def add_blob(self, digest: str, content: IO[bytes]) -> None:
        with self._lock:
            if digest not in self.sizes:
                self.sizes[digest] = self._add(_path_of(digest), content)

    def finish(self, name: str, manifest_bytes: bytes) -> list[tuple[str, int]]:
        """Add the files that describe the image. Returns the digest and the size of each of its layers."""
        manifest = json.loads(manifest_bytes)
        layers = [layer["digest"] for layer in manifest["layers"]]
        blobs = [(digest, self.sizes[digest]) for digest in layers]
        descriptor = {
            "mediaType": manifest["mediaType"],
            "digest": _digest_of(manifest_bytes),
            "size": len(manifest_bytes),
            "annotations": {"io.containerd.image.name": name},
        }
        image = {
            "Config": _path_of(manifest["config"]["digest"]),
            "RepoTags": [name],
            "Layers": [_path_of(digest) for digest in layers],
        }
        self.add_blob(_digest_of(manifest_bytes), io.BytesIO(manifest_bytes))
        self._add_json("oci-layout", {"imageLayoutVersion": "1.0.0"})
        self._add_json("index.json", {"schemaVersion": 2, "manifests": [descriptor]})
        self._add_json("manifest.json", [image])
        self._output.write(bytes(2 * tarfile.BLOCKSIZE))
        self._output.flush()
        return blobs

    def _add_json(self, path: str, value: object) -> None:
        self._add(path, io.BytesIO(json.dumps(value).encode()))

    def _add(self, path: str, content: IO[bytes]) -> int:
        entry = tarfile.TarInfo(path)
        entry.size = content.seek(0, io.SEEK_END)
        content.seek(0)
        self._output.write(entry.tobuf())
        _copy(content, self._output, entry.size)
        self._output.write(bytes(-entry.size % tarfile.BLOCKSIZE))
        return entry.size


class Receiver(ThreadingTCPServer):
    """The listener, and the state of its one push. `manifest` is empty until the push is complete."""

    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, port: int, order: Order, archive: Archive) -> None:
        super().__init__((LOOPBACK, port), PushHandler)
        self.order = order
        self.archive = archive
        self.uploads: dict[str, IO[bytes]] = {}
        self.manifest = b""

    def handle_error(self, *_: object) -> None:
        """Stay silent about a broken request. The engine repeats or reports its own."""


class PushHandler(BaseHTTPRequestHandler):
    """The requests of the distribution protocol that a push makes. None of them returns content."""

    server: Receiver

    def handle(self) -> None:
        """Refuse TLS as Go's servers do. Only then does the containerd store try plain HTTP."""
        if self.connection.recv(1, socket.MSG_PEEK) == _TLS_HANDSHAKE:
            self.connection.recv(CHUNK_BYTES)
            self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
        else:
            super().handle()

    def log_message(self, *_: object) -> None:
        """Log nothing, since the paths are secret."""

    def do_GET(self) -> None:
        self._reply(HTTPStatus.OK if self.path == "/v2/" else HTTPStatus.NOT_FOUND)

    def do_HEAD(self) -> None:
        digest = self._path_below("blobs") or ""
        size = self.server.archive.sizes.get(digest)
        if size is None:
            self._reply(HTTPStatus.NOT_FOUND)
        else:
            self._reply(HTTPStatus.OK, {"Content-Length": str(size), "Docker-Content-Digest": digest})

    def do_POST(self) -> None:
        if self._path_below("blobs/uploads") is None:
            self._reply(HTTPStatus.NOT_FOUND)
            return
        id = secrets.token_hex(16)
        self.server.uploads[id] = tempfile.TemporaryFile(dir=SPOOL)  # noqa: SIM115 - a later request closes it
        self._reply(HTTPStatus.ACCEPTED, self._upload_headers(id))

    def do_PATCH(self) -> None:
        id = self._path_below("blobs/uploads") or ""
        upload = self.server.uploads.pop(id, None)  # after an error, its space is free at once
        if upload is None:
            self._reply(HTTPStatus.NOT_FOUND)
            return
        self._read_body(upload)
        self.server.uploads[id] = upload
        self._reply(HTTPStatus.ACCEPTED, {**self._upload_headers(id), "Range": f"0-{upload.tell() - 1}"})

    def do_PUT(self) -> None:
        if self._path_below("manifests") == self.server.order.tag:
            self._take_manifest()
        else:
            self._end_upload()

    def _take_manifest(self) -> None:
        content = io.BytesIO()
        self._read_body(content)
        self.server.manifest = content.getvalue()
        self._reply(HTTPStatus.CREATED, {"Docker-Content-Digest": _digest_of(self.server.manifest)})

    def _end_upload(self) -> None:
        """Pass a blob on. The engine that loads it checks its digest."""
        upload = self.server.uploads.pop(self._path_below("blobs/uploads") or "", None)
        [digest] = parse_qs(urlsplit(self.path).query).get("digest", [""])
        if upload is None or not _DIGEST.fullmatch(digest):
            self._reply(HTTPStatus.NOT_FOUND)
            return
        with upload:
            self._read_body(upload)
            self.server.archive.add_blob(digest, upload)
        self._reply(HTTPStatus.CREATED, {"Docker-Content-Digest": digest})

    def _folder(self, name: str) -> str:
        return f"/v2/{self.server.order.repository}/{name}/"

    def _path_below(self, name: str) -> str | None:
        """The rest of the request's path, if it leads into this folder of the secret repository."""
        path = urlsplit(self.path).path
        folder = self._folder(name)
        return path[len(folder) :] if path.startswith(folder) else None

    def _upload_headers(self, id: str) -> dict[str, str]:
        return {"Location": self._folder("blobs/uploads") + id, "Docker-Upload-UUID": id}

    def _read_body(self, sink: IO[bytes]) -> None:
        if self.headers.get("Transfer-Encoding") != "chunked":
            self._spool(sink, int(self.headers.get("Content-Length", 0)))
            return
        while size := int(self.rfile.readline(), 16):
            self._spool(sink, size)
            self.rfile.readline()
        self.rfile.readline()

    def _spool(self, sink: IO[bytes], size: int) -> None:
        """Take a part of a body. Without room, the process ends at once, since the engine would retry an error."""
        for start in range(0, size, CHUNK_BYTES):
            if shutil.disk_usage(SPOOL).free < self.server.order.reserve_bytes:
                is_shared = ENGINE_FOLDER.exists() and ENGINE_FOLDER.stat().st_dev == Path(SPOOL).stat().st_dev
                os.write(sys.stderr.fileno(), f"{SPOOL} has no room for the layers\n".encode())
                os._exit(ENGINE_DISK_FULL if is_shared else 1)
            _copy(self.rfile, sink, min(CHUNK_BYTES, size - start))

    def _reply(self, status: HTTPStatus, headers: dict[str, str] | None = None) -> None:
        defaults = {"Content-Length": "0", "Content-Type": "application/octet-stream"}
        self.send_response(status)
        for name, value in {**defaults, **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()


def _copy(source: IO[bytes] | io.BufferedIOBase, sink: IO[bytes], size: int) -> None:
    """Copy exactly `size` bytes. Each part counts as progress."""
    while size > 0:
        part = source.read(min(size, CHUNK_BYTES))
        if not part:
            raise EOFError
        sink.write(part)
        size -= len(part)
        signal.alarm(SILENCE_S)


def _digest_of(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def _path_of(digest: str) -> str:
    return "blobs/" + digest.replace(":", "/")


def main() -> None:
    """Serve until the input closes."""
    signal.alarm(SILENCE_S)
    order = Order(**json.loads(sys.stdin.readline()))
    tempfile.TemporaryFile(dir=SPOOL).close()  # during the push, the engine would retry this error for a minute
    archive = Archive(sys.stdout.buffer, order.omitted)
    try:
        receiver = Receiver(order.port, order, archive)
    except OSError:
        receiver = Receiver(0, order, archive)
    sys.stdout.write(f"{order.greeting}\n{receiver.server_address[1]}\n")
    sys.stdout.flush()
    threading.Thread(target=receiver.serve_forever, daemon=True).start()
    sys.stdin.read()
    if not receiver.manifest:
        sys.exit("the engine has pushed no image")
    layers = archive.finish(order.name, receiver.manifest)
    sys.stderr.write(f"\n{json.dumps(layers)}\n")


if __name__ == "__main__":
    main()
