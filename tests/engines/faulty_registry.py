"""A registry whose tag moves, and which fails on request: python -m tests.engines.faulty_registry PORT FILE."""

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http.server import ThreadingHTTPServer
from pathlib import Path

from tests.engines.host import HostEngine
from tests.engines.registry import REPOSITORY, TAG, Registry, error_body, files_of
from tests.fakes import docker_hub

PORT = 5000
IMAGE = f"127.0.0.1:{PORT}/{REPOSITORY}:{TAG}"

_REFUSALS = {
    401: ("UNAUTHORIZED", "authentication required"),
    403: ("DENIED", docker_hub.DENIAL),
    404: ("MANIFEST_UNKNOWN", "manifest unknown"),
    429: ("TOOMANYREQUESTS", docker_hub.LIMIT),
}
"""Docker Hub's code and message for each status."""


@dataclass(frozen=True)
class FaultyRegistry:
    """The controls of a registry that runs."""

    file: Path

    def serve(self, build: int, *, status: int = 200, delay_s: float = 0.0) -> None:
        """Point the tag at `build`. A request for the tag waits `delay_s`, or until the next call of this method."""
        self.file.with_suffix(".new").write_text(json.dumps([build, status, delay_s]))
        self.file.with_suffix(".new").replace(self.file)


@contextmanager
def faulty_registry(engine: HostEngine) -> Iterator[FaultyRegistry]:
    """A registry on the loopback address of the engine's own network. It starts with build 1."""
    registry = FaultyRegistry(engine.folder / "registry.json")
    registry.serve(1)
    program = [sys.executable, "-m", __name__, str(PORT), str(registry.file)]
    command = ["nsenter", "--net", f"--target={engine.pid}", *program]
    with subprocess.Popen(command, stdout=subprocess.PIPE, cwd=Path(__file__).parents[2]) as server:
        try:
            assert server.stdout is not None
            assert server.stdout.readline() == b"ready\n"
            yield registry
        finally:
            server.terminate()


class _Handler(Registry):
    file: Path
    build = 1

    def find(self) -> tuple[str, bytes] | None:
        return {path: found for build in range(self.build) for path, found in files_of(build + 1).items()}.get(
            self.path
        )

    def _answer(self, *, with_body: bool) -> None:
        text, began_s = self.file.read_text(), time.monotonic()
        self.build, status, delay_s = json.loads(text)
        is_tag = self.path.endswith(f"/manifests/{TAG}")
        while is_tag and time.monotonic() - began_s < delay_s and self.file.read_text() == text:
            time.sleep(0.1)
        with suppress(ConnectionError):
            if status == 200 or (self.path == "/v2/" and status != 401):
                super()._answer(with_body=with_body)
            elif refusal := _REFUSALS.get(status):
                self._give(status, "application/json", error_body(*refusal), with_body)
            else:
                self._give(status, "text/html", b"<h1>Service Unavailable</h1>", with_body)


if __name__ == "__main__":
    _Handler.file = Path(sys.argv[2])
    with ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), _Handler) as http:
        print("ready", flush=True)
        http.serve_forever()
