"""An observer of the replicas that serve: it counts them at each event of their containers, and so misses no dip."""

import json
import threading
import time
from collections.abc import Sequence
from http.client import HTTPResponse
from pathlib import Path
from urllib.parse import quote

from tests.e2e.machine import UnixConnection, ask
from tests.e2e.world import STATE_LABEL

_UNWELL = ("kill", "die", "health_status: unhealthy")
"""A container that is told to stop serves no more."""


class Serving:
    """The containers of one workload on the engines at `sockets`, which stay the same. One with a health check serves
    from its first success on."""

    def __init__(self, sockets: Sequence[Path], workload: str, *, checked: bool = True) -> None:
        self._label, self._sockets = f"{STATE_LABEL}={workload}", sockets
        self._well = "health_status: healthy" if checked else "start"
        self._events: list[tuple[int, str, str]] = []
        self._connections: list[UnixConnection] = []
        self._threads: list[threading.Thread] = []

    def __enter__(self) -> "Serving":
        for path in self._sockets:
            connection = UnixConnection(path)
            filters = {
                "type": ["container"],
                "label": [self._label],
                "event": ["start", "kill", "die", "health_status"],
            }
            connection.request("GET", f"/events?filters={quote(json.dumps(filters))}")
            connection.sock.settimeout(None)
            thread = threading.Thread(target=self._follow, args=[connection.getresponse()], name="serving", daemon=True)
            thread.start()
            self._connections.append(connection)
            self._threads.append(thread)
        self._began_ns = time.time_ns()
        listings = [ask(path, "/containers/json") or [] for path in self._sockets]
        self._first = {
            c["Id"]
            for found in listings
            for c in found
            if f"{STATE_LABEL}={c['Labels'].get(STATE_LABEL)}" == self._label
        }
        return self

    def _follow(self, events: HTTPResponse) -> None:
        try:
            while line := events.readline():
                event = json.loads(line)
                self._events.append((event["timeNano"], event["id"], event["Action"]))
        except (OSError, ValueError, AttributeError):
            """The connection was closed at the end."""

    def least(self) -> int:
        """How many served at the worst moment since the beginning."""
        serving = set(self._first)
        numbers = [len(serving)]
        for at_ns, container, action in sorted(self._events):
            if at_ns < self._began_ns:
                continue
            if action == self._well:
                serving.add(container)
            elif action in _UNWELL:
                serving.discard(container)
            numbers.append(len(serving))
        return min(numbers)

    def __exit__(self, *_: object) -> None:
        for connection in self._connections:
            connection.sock.shutdown(2)
        for thread in self._threads:
            thread.join()
