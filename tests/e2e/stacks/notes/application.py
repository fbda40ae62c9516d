"""The notes' images and services, and the interface of a deployment that runs them."""

import base64
import hashlib
import json
import shlex
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
from typing import Any

from skep.docker.node_image import Entry, example_entries
from skep.model.domains.held_requests import HOLD_LABEL
from tests.engines import debian
from tests.engines.host import HostEngine
from tests.engines.postgres import debian_entries

STACK = "notes"
DOMAIN = "notes.example.test"
PORT = 8080
PASSWORD = "open sesame"
OFFICE, STREET = "10.255.255.60", "10.255.255.61"
"""The addresses of visitors. Only the office may open `/admin`."""
CRASHING = "crashing"
"""The release that exits before it listens."""
ADMIN = "admin"
"""The release that serves `/admin`."""
START_S = 3
"""The least time for which a new container runs before it listens."""

_READ_ROWS = """
import json, sqlite3, sys
print(json.dumps(sqlite3.connect(sys.argv[1], uri=True).execute("SELECT path, digest FROM notes").fetchall()))
"""


def build_image(engine: HostEngine, release: str) -> str:
    """Import the image of a release. It has no health check."""
    python = debian_entries(debian.files("python3"), ("bin/python3*", "lib/python3*/**/*"))
    entries = [*example_entries(), *python, Entry("server.py", Path(__file__).with_name("server.py"))]
    settings = (f"ENV RELEASE={release} START_S={START_S}", 'CMD ["/usr/bin/python3", "/server.py"]')
    return engine.import_image(f"example/notes:{release}", entries, *settings)


def login_label(users: Sequence[str] = ("ann",)) -> str:
    """The label that defines the middleware `notes-login`."""
    digest = base64.b64encode(hashlib.sha1(PASSWORD.encode()).digest()).decode()
    accounts = ",".join(f"{user}:{{SHA}}{digest}" for user in users)
    return f"traefik.http.middlewares.notes-login.basicAuth.users={accounts}"


def admin_service(image: str) -> dict[str, Any]:
    """A second service on a path of the same name, behind an allow-list."""
    return {
        "image": image,
        "environment": {"RELEASE": ADMIN, "START_S": "0"},
        "deploy": {"labels": [f"traefik.http.middlewares.notes-office.ipAllowList.sourceRange={OFFICE}/32"]},
        "x-skep": {"domain": f"{DOMAIN}/admin", "port": PORT, "middlewares": ["notes-office"], "open_path": True},
    }


class Notes(ABC):
    """A deployment of the stack. Its service `web` has the database, and the login in its own labels.

    Visitors are in the network of `engine`, trust `root`, and reach a proxy at each address of `proxies`.
    """

    volume: str

    def __init__(self, engine: HostEngine, root: str, proxies: Sequence[str]) -> None:
        self.engine = engine
        self.root = root
        self.proxies = proxies
        for address in (OFFICE, STREET):
            engine.inside("ip", "address", "replace", f"{address}/32", "dev", "lo")

    @abstractmethod
    def skep(self, *arguments: str) -> "subprocess.CompletedProcess[str]":
        """Run a command and print its output, whatever comes of it."""

    @abstractmethod
    def release(self, release: str) -> "subprocess.CompletedProcess[str]":
        """Deploy `web` with another image, and wait for the verdict."""

    @abstractmethod
    def shell(self, script: str) -> str:
        """The output of a script that runs as root on the manager with the volume."""

    @abstractmethod
    def kill_leader(self) -> None:
        """Kill the leading server with SIGKILL."""

    @abstractmethod
    def await_next_leader(self) -> None:
        """Wait until another server leads, or start the only one again."""

    @cached_property
    def _data(self) -> str:
        return self.shell(f"docker volume inspect --format={{{{.Mountpoint}}}} {self.volume}")

    def rows(self) -> list[tuple[str, str]]:
        """The path and the body's digest of each stored POST, read from the database's file."""
        rows = self.shell(shlex.join(("python3", "-c", _READ_ROWS, f"file:{self._data}/notes.db?mode=ro")))
        return [(path, digest) for path, digest in json.loads(rows)]

    def temporary_services(self) -> list[str]:
        return self.shell(f"docker service ls --format={{{{.Name}}}} --filter=label={HOLD_LABEL}").split()

    @contextmanager
    def closed_gate(self) -> Iterator[None]:
        """No new container of `web` listens before the block has ended."""
        self.shell(f"rm -f {self._data}/at-gate; touch {self._data}/gate")
        try:
            yield
        finally:
            self.shell(f"rm {self._data}/gate")

    def await_blackout(self) -> None:
        """Wait until the old container is gone, and its successor is at the closed gate."""
        self.shell(f"until [ -e {self._data}/at-gate ]; do sleep 0.1; done")
