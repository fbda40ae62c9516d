"""The counters of a real Traefik on the loopback address: abandoned writes, and routers that come and go."""

import json
import socket
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Event, Thread

import pytest

from skep.model.domains.proxy_settings import METRICS_ADDRESS, METRICS_FLAGS, QUICK_RELOAD_FLAG
from skep.model.domains.requests import SLOW_S
from skep.planner.requests.counters import Counters, Counts, parse_counters, reloads_in
from tests.e2e.waiting import eventually
from tests.engines import conda

pytestmark = pytest.mark.slow

LOOPBACK = "127.0.0.1"
PATIENCE_S = SLOW_S + 1.5


class Application(BaseHTTPRequestHandler):
    """Answers after as many seconds as the path says."""

    def do_POST(self) -> None:
        with suppress(OSError):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            Event().wait(float(self.path[1:]))
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

    do_GET = do_POST  # noqa: N815


def free_port() -> int:
    with socket.create_server((LOOPBACK, 0)) as listener:
        return int(listener.getsockname()[1])


class Traefik:
    """A proxy with one router for each host name. The name `held` leads to a closed port, and is retried."""

    def __init__(self, folder: Path, application_port: int) -> None:
        self.folder = folder
        self.application_port = application_port
        self.port = free_port()
        self.metrics_port = free_port()

    def command(self) -> list[str]:
        return [
            str(conda.program("traefik")),
            "--global.checkNewVersion=false",
            f"--entryPoints.web.address={LOOPBACK}:{self.port}",
            f"--providers.file.directory={self.folder}",
            QUICK_RELOAD_FLAG,
            *(flag.replace(METRICS_ADDRESS, f"{LOOPBACK}:{self.metrics_port}") for flag in METRICS_FLAGS),
        ]

    def route(self, *names: str) -> None:
        """Replace the routers, and wait until the proxy has them. That reads no counters."""
        routers = {name: {"rule": f"Host(`{name}`)", "service": name, "middlewares": ["wait"]} for name in names}
        ports = {name: free_port() if name == "held" else self.application_port for name in names}
        services = {
            name: {"loadBalancer": {"servers": [{"url": f"http://{LOOPBACK}:{ports[name]}"}]}} for name in names
        }
        mark = f"mark-{time.monotonic_ns()}"
        routers[mark] = {"rule": f"Host(`{mark}`)", "service": "noop@internal"}
        for router in routers.values():
            router["entryPoints"] = ["web"]
        middlewares = {"wait": {"retry": {"attempts": 84, "initialInterval": "500ms"}}}
        draft = self.folder.parent / "draft"
        draft.write_text(json.dumps({"http": {"routers": routers, "services": services, "middlewares": middlewares}}))
        draft.rename(self.folder / "routes.yaml")
        eventually(lambda: self.send(mark), 418)

    def send(
        self,
        name: str,
        delay_s: float = 0,
        patience_s: float = 5,
        size: int = 0,
        method: str = "POST",
        accept: str = "",
    ) -> int:
        """The status of a request, or 0 if it gets none."""
        connection = HTTPConnection(LOOPBACK, self.port, timeout=patience_s)
        try:
            connection.request(method, f"/{delay_s}", b"x" * size, {"Host": name, "Accept": accept})
            return connection.getresponse().status
        except OSError:
            return 0
        finally:
            connection.close()

    def metrics(self) -> str:
        connection = HTTPConnection(LOOPBACK, self.metrics_port, timeout=10)
        try:
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()
        finally:
            connection.close()

    def counters(self) -> Counters | None:
        return parse_counters(self.metrics())


@pytest.fixture
def traefik(tmp_path: Path) -> Iterator[Traefik]:
    folder = tmp_path / "dynamic"
    folder.mkdir()
    with ThreadingHTTPServer((LOOPBACK, 0), Application) as application:
        proxy = Traefik(folder, application.server_port)
        with subprocess.Popen(proxy.command(), stdout=subprocess.DEVNULL) as process:
            Thread(target=application.serve_forever, daemon=True).start()
            try:
                yield proxy
            finally:
                process.kill()
                application.shutdown()


def test_only_a_write_that_waited_in_vain_is_abandoned(traefik: Traefik) -> None:
    expected = {
        "order": Counts(ignored=1, abandoned=1, given_up_bytes=300),
        "upload": Counts(ignored=1, abandoned=1, given_up_bytes=100_000),
        "held": Counts(ignored=1, abandoned=1),
        "impatient": Counts(ignored=1),
        "read": Counts(ignored=1),
        "events": Counts(ignored=1),
        "poll": Counts(good_writes=1, slow_writes=1),
    }
    traefik.route(*expected)
    with ThreadPoolExecutor(len(expected)) as pool:
        pool.submit(traefik.send, "order", 30, PATIENCE_S, size=300)
        pool.submit(traefik.send, "upload", 30, PATIENCE_S, size=100_000)
        pool.submit(traefik.send, "held", 0, PATIENCE_S)
        pool.submit(traefik.send, "impatient", 30, 1)
        pool.submit(traefik.send, "read", 30, PATIENCE_S, method="GET")
        pool.submit(traefik.send, "events", 30, PATIENCE_S, accept="text/event-stream")
        pool.submit(traefik.send, "poll", SLOW_S + 0.2, 30)
    eventually(traefik.counters, expected, within_s=30)


def test_a_removed_router_keeps_its_counters_until_they_are_read(traefik: Traefik) -> None:
    traefik.route("back", "gone")
    assert (traefik.send("back"), traefik.send("gone")) == (200, 200)
    reloads = reloads_in(traefik.metrics())
    traefik.route("other")
    traefik.route("back")
    assert traefik.counters() == {"back": Counts(good_writes=1), "gone": Counts(good_writes=1)}
    assert traefik.counters() == {"back": Counts(good_writes=1)}
    assert reloads_in(traefik.metrics()) != reloads
