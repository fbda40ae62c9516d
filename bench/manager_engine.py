"""A fake engine of a Swarm's only manager, which counts the requests that it gets."""

import json
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from urllib.parse import unquote, urlsplit

ANSWERS = {
    "version": {"ApiVersion": "1.41"},
    "info": {
        "ID": "engine",
        "ServerVersion": "20.10.24",
        "Swarm": {"NodeID": "manager", "LocalNodeState": "active", "ControlAvailable": True, "Cluster": {"ID": "one"}},
    },
    "volumes": {"Volumes": []},
    "swarm": {"ID": "one", "Spec": {}, "JoinTokens": {"Worker": "SWMTKN-worker", "Manager": "SWMTKN-manager"}},
}
"""By the last part of the path. Other paths list nothing."""


def _node(name: str, role: str) -> dict[str, object]:
    return {
        "ID": name,
        "Spec": {"Role": role, "Availability": "active"},
        "Description": {"Hostname": name, "Engine": {"Labels": {"swarm-association-id": name}}},
        "Status": {"State": "ready", "Addr": "192.0.2.1"},
    }


MANAGER = _node("manager", "manager") | {
    "ManagerStatus": {"Leader": True, "Reachability": "reachable", "Addr": "192.0.2.1:2377"}
}


class ManagerEngine(ThreadingUnixStreamServer):
    """`requests` lists the paths that were asked for."""

    daemon_threads = True
    request_queue_size = 1024

    def __init__(self, path: Path) -> None:
        super().__init__(str(path), _Handler)
        self.requests: list[str] = []
        self.ended = threading.Event()
        self.nodes = b""
        self.join(())

    def join(self, associations: Iterable[str]) -> None:
        """Sets the Swarm's workers: one ready node for each association ID."""
        self.nodes = json.dumps([MANAGER, *(_node(one, "worker") for one in associations)]).encode()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: ManagerEngine

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        self.server.requests.append(self.path)
        name = urlsplit(self.path).path.rpartition("/")[2]
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        if name == "events":
            self.end_headers()
            self.server.ended.wait()
            return
        body = json.dumps(ANSWERS.get(name, [])).encode()
        if name == "nodes":
            body = json.dumps([MANAGER]).encode() if '"manager"' in unquote(self.path) else self.server.nodes
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@contextmanager
def manager_engine(path: Path) -> Iterator[ManagerEngine]:
    """Serves on a Unix socket, in threads of this process."""
    with ManagerEngine(path) as engine:
        threading.Thread(target=engine.serve_forever, args=(0.05,)).start()
        try:
            yield engine
        finally:
            engine.ended.set()
            engine.shutdown()
