"""A stand-in for Docker's default registry, so that an engine with default settings pulls images such as skep/web:1.

It has no way out and serves only what a test publishes. A machine needs `NAME` in /etc/hosts, and must trust `Hub.ca`.
"""

import contextlib
import gzip
import json
import shutil
import ssl
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from http.server import ThreadingHTTPServer
from pathlib import Path

from tests.engines.certificates import Authority
from tests.engines.host import EngineMissingError, HostEngine
from tests.engines.registry import MANIFEST_TYPE, Registry, digest_of, manifest_of

NAME = "registry-1.docker.io"
ROOT = Path(__file__).parents[2]


@dataclass(frozen=True)
class Hub:
    """Serves the files below `folder`/v2."""

    engine: HostEngine
    folder: Path

    @property
    def ca(self) -> Path:
        return self.folder / "ca.pem"

    def requests(self) -> list[str]:
        """The path of each request so far."""
        return (self.folder / "requests").read_text().splitlines()

    def publish(self, image: str) -> None:
        """Offer an image of the engine, named as `name:tag` or `owner/name:tag`. A tag that exists moves."""
        name, _, tag = image.partition(":")
        settings, layers = self._read(image)
        manifest = manifest_of(settings, layers)
        files = {f"blobs/{digest_of(blob)}": blob for blob in (settings, *layers)}
        files |= {f"manifests/{reference}": manifest for reference in (digest_of(manifest), tag)}
        for path, data in files.items():
            file = self.folder / "v2" / (name if "/" in name else f"library/{name}") / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(data)

    def delete(self, name: str) -> None:
        """Remove all images of `owner/name`."""
        shutil.rmtree(self.folder / "v2" / name)

    def _read(self, image: str) -> tuple[bytes, list[bytes]]:
        saved = self.folder / "saved.tar"
        self.engine.docker("save", "--output", str(saved), image)
        with tarfile.open(saved) as tar:
            files = {entry.name: file.read() for entry in tar if (file := tar.extractfile(entry))}
        saved.unlink()
        (index,) = json.loads(files["manifest.json"])
        return files[index["Config"]], [gzip.compress(files[layer], 1, mtime=0) for layer in index["Layers"]]


@contextlib.contextmanager
def hub(engine: HostEngine, address: str, folder: Path) -> Iterator[Hub]:
    """An empty registry on an address of the engine's network. `folder` must not exist yet."""
    Authority(folder).issue("server", NAME)
    command = ["nsenter", "--net", f"--target={engine.pid}", sys.executable, "-m", __name__, address, str(folder)]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, start_new_session=True) as process:
        try:
            if not (process.stdout and process.stdout.readline()):
                raise EngineMissingError("the tests' registry ended at once")
            yield Hub(engine, folder)
        finally:
            process.terminate()


def _serve(address: str, folder: Path) -> None:
    class Published(Registry):
        def find(self) -> tuple[str, bytes] | None:
            with (folder / "requests").open("a") as log:
                log.write(f"{self.path}\n")
            if self.path == "/v2/":
                return super().find()
            file = (folder / self.path.lstrip("/")).resolve()
            if not (file.is_relative_to(folder / "v2") and file.is_file()):
                return None
            return MANIFEST_TYPE if file.parent.name == "manifests" else "application/octet-stream", file.read_bytes()

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "server" / "cert.pem", folder / "server" / "key.pem")
    with ThreadingHTTPServer((address, 443), Published) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        print("ready", flush=True)
        server.serve_forever()


if __name__ == "__main__":
    _serve(sys.argv[1], Path(sys.argv[2]).resolve())
