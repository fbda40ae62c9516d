"""Runs the programs of two versions of skep, each from its own compiled copy of the source."""

import compileall
import http.client
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from bench.lab import ROOT, MeasurementError, UnixConnection, run

POLL_S = 0.003
TIMEOUT_S = 120.0


@dataclass(frozen=True)
class Release:
    """A folder with `src` and `pyproject.toml`. Its programs use this interpreter's libraries."""

    folder: Path

    def command(self, program: str) -> list[str]:
        """The equivalent of the program's console script."""
        scripts = tomllib.loads((self.folder / "pyproject.toml").read_text())["project"]["scripts"]
        module, function = scripts[program].split(":")
        return [sys.executable, "-c", f"import sys; from {module} import {function}; sys.exit({function}())"]


@contextmanager
def releases(commit: str) -> Iterator[tuple[Release, Release]]:
    """The working tree and a commit. Both are compiled to bytecode, as pip would install them."""
    with tempfile.TemporaryDirectory() as name:
        today, earlier = Path(name, "today"), Path(name, "earlier")
        shutil.copytree(ROOT / "src", today / "src", ignore=shutil.ignore_patterns("__pycache__"))
        shutil.copy(ROOT / "pyproject.toml", today)
        run("git", "archive", "--prefix=earlier/", f"--output={name}/earlier.tar", commit, "src", "pyproject.toml")
        run("tar", "-xf", f"{name}/earlier.tar", "-C", name)
        compileall.compile_dir(name, quiet=1)
        yield Release(today), Release(earlier)


@dataclass
class Host:
    """A home directory, and the processes of one release that run in it."""

    release: Release
    home: Path
    processes: list[subprocess.Popen[bytes]] = field(default_factory=list)

    def start(self, program: str, *arguments: str | Path, environ: Mapping[str, str] | None = None) -> None:
        """Starts a program without waiting for it."""
        own = {
            "HOME": str(self.home),
            "PATH": f"{self.home}:{os.defpath}",
            "PYTHONPATH": str(self.release.folder / "src"),
            "DOCKER_HOST": f"unix://{self.home}/engine.sock",
        }
        command = [*self.release.command(program), *map(str, arguments)]
        with (self.home / "log").open("ab") as log:
            self.processes.append(subprocess.Popen(command, env=own | dict(environ or {}), stdout=log, stderr=log))

    def request(self, socket: Path, method: str, path: str, body: bytes | None = None) -> bytes:
        """The body of a response. Waits until the socket accepts connections."""
        end_s = time.monotonic() + TIMEOUT_S
        while time.monotonic() < end_s and all(process.poll() is None for process in self.processes):
            with closing(UnixConnection(socket)) as connection:
                try:
                    connection.connect()
                except (FileNotFoundError, ConnectionRefusedError):
                    time.sleep(POLL_S)
                    continue
                connection.sock.settimeout(TIMEOUT_S)
                with suppress(ConnectionError):
                    connection.request(method, path, body, {"Content-Type": "application/json"})
                    response = connection.getresponse()
                    if response.status == http.client.OK:
                        return response.read()
                break
        self.stop()
        raise MeasurementError(f"{socket.name} did not answer:\n{(self.home / 'log').read_text()[-2000:]}")

    def call(self, plugin: str, method: str, params: object = None) -> Any:
        """The result of a plugin's method."""
        body = json.dumps({"jsonrpc": "2.0", "method": method, "params": params or {}, "id": 1}).encode()
        answer = json.loads(self.request(self.home / ".infrakit/plugins" / plugin, "POST", "/", body))
        if "error" in answer:
            raise MeasurementError(f"{method} of {plugin}: {answer['error']['message']}")
        return answer["result"]

    def stop(self) -> None:
        """Ends all processes."""
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            process.wait(TIMEOUT_S)

    def cpu_s(self) -> float:
        """The CPU time of all processes so far, from the clocks that clock_getcpuclockid(3) names."""
        return sum(time.clock_gettime(~process.pid << 3 | 2) for process in self.processes)

    def resident_mb(self) -> float:
        """The resident memory of all processes. Shared pages count in each, as `ps` shows them."""
        pages = sum(int(Path(f"/proc/{process.pid}/statm").read_text().split()[1]) for process in self.processes)
        return pages * os.sysconf("SC_PAGE_SIZE") / 2**20


@contextmanager
def host(release: Release) -> Iterator[Host]:
    """A new host. Its processes are stopped at the end."""
    with tempfile.TemporaryDirectory() as name:
        made = Host(release, Path(name))
        try:
            yield made
        finally:
            made.stop()
