"""Keeps the state current. Threads do all requests, so a slow server never delays a key."""

import json
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TypeVar

from skep.cli import responses
from skep.cli.connection.api_requests import path_of
from skep.cli.connection.client import NO_LEADER, Client
from skep.cli.connection.event_stream import EventMessage, EventStream, OverviewMessage
from skep.cli.responses import ClusterView, Condition, DescriptionView, Event
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain
from skep.cli.top.state import DESCRIBED, Overview, State, Subject, sanitize
from skep.cli.views.describe import description, failure_output
from skep.cli.views.tables import engines

SILENCE_S = 12.0
"""The longest silence of the overview's stream, which has a heartbeat every 5 s."""
RECONNECT_S = 1.0
DESCRIBE_S = 5.0
EVENTS_KEPT = 1000

T = TypeVar("T")


def _is_routine(condition: Condition) -> bool:
    """Whether a condition only repeats the state and the count above it."""
    return bool(condition["status"]) and condition["type"] in ("Available", "Progressing")


class Feed:
    """Follows the overview and the events until the process ends. Calls `notify` after each change."""

    def __init__(self, client: Client, notify: Callable[[], None]) -> None:
        self._client = client
        self._notify = notify
        self._unpaused = threading.Event()
        self._unpaused.set()
        self._overview = Overview()
        self._clock_offset_s = 0.0
        self._events: deque[Event] = deque(maxlen=EVENTS_KEPT)
        self._descriptions: dict[Subject, tuple[str, ...]] = {}
        self._described: tuple[Subject | None, int] = (None, 0)
        self._outage = ""
        self._heard_s = 0.0
        self._is_stale = False
        client.on_stale = lambda _: None  # the banner shows the age
        client.announces_waits = False
        self._error: Exception | None = None
        self._started = threading.Event()
        self._page_changed = threading.Event()

    def start(self) -> None:
        """Wait for the first snapshot. Raises CommandError if the server does not send it."""
        for work in (self._follow_overview, self._follow_events, self._refresh_description):
            threading.Thread(target=self._repeat, args=(work,), daemon=True).start()
        self._started.wait()
        self.state()

    def state(self) -> State:
        """The current state. Raises the error that ended a thread, if any."""
        if self._error:
            raise self._error
        now_s = time.time()
        server_s = (self._heard_s if self._outage else now_s) + self._clock_offset_s
        events = tuple(self._events)
        age_s = now_s - self._heard_s
        cause = self._client.stale_cause.capitalize() if self._is_stale else ""
        return State(self._overview, server_s, events, self._descriptions, self._outage, age_s, cause)

    def describe(self, subject: Subject | None, width: int) -> None:
        """Keep the description of this subject current."""
        if (subject, width) != self._described:
            self._described = subject, width
            self._page_changed.set()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Give the block all the CPU time. A large snapshot takes longer to parse than a key may wait."""
        self._unpaused.clear()
        try:
            yield
        finally:
            self._unpaused.set()

    def _repeat(self, work: Callable[[], None]) -> None:
        """The body of a thread: call `work` forever, and leave any error for `state` to raise."""
        try:
            while True:
                work()
        except Exception as error:  # the main thread reports it, after it has restored the terminal
            self._error = error
            self._started.set()
            self._notify()

    def _follow_overview(self) -> None:
        """Apply the overview's stream until it breaks, and note the outage.

        Each connection starts with a snapshot, which also proves that the server is back.
        """
        try:
            stream = EventStream[OverviewMessage](self._client, "/v1/overview/stream", SILENCE_S, self._parse)
            for message in stream:
                self._clock_offset_s = message.data["atSeconds"] - time.time()
                if message.kind == "snapshot" and stream.stale_s is not None:
                    self._show_stale(message.data, stream.stale_s)
                    break
                self._overview = self._overview.updated(message.data, self._checkpoint)
                self._outage = ""
                self._is_stale = False
                self._started.set()
                self._notify()
            else:
                raise CommandError(f"the server at {self._client.path} has stopped, or another server has taken over")
        except CommandError as error:
            if not self._started.is_set():
                raise
            if not self._outage:
                self._heard_s = time.time() - (SILENCE_S if isinstance(error.__cause__, TimeoutError) else 0)
            self._outage = plain(str(error))
            self._is_stale = False
        self._notify()
        time.sleep(RECONNECT_S)

    def _show_stale(self, snapshot: responses.Overview, age_s: float) -> None:
        """Handle a snapshot from a server without a leader, and try another server next, which may lead.

        The snapshot is used only for the first screen. A live one is kept, because a follower knows the specs but not
        the replicas.
        """
        if not self._started.is_set():
            overview = self._overview.updated(snapshot, self._checkpoint)
            heard_s = time.time() - age_s
            self._overview = overview
            self._heard_s = heard_s
        elif not self._outage:
            self._heard_s = time.time()
        effect = ", but nothing is repaired" if self._client.stale_cause == NO_LEADER else ""
        self._outage = f"Containers keep running{effect}. See `skep leader`."
        self._is_stale = True
        self._client.move_on()
        self._started.set()

    def _parse(self, data: bytes) -> object:
        return json.loads(data, object_hook=self._checkpoint)

    def _checkpoint(self, item: T) -> T:
        """Wait while the feed is `paused`. Returns its argument, so that it fits into parsers and `map`."""
        if not self._unpaused.is_set():  # much cheaper than `wait`
            self._unpaused.wait()
        return item

    def _follow_events(self) -> None:
        """Load the past events, and then follow new ones until the stream breaks.

        The past ones come in one request: a stream sends the oldest first, which would pass for the newest.
        """
        with suppress(CommandError):  # the overview's thread reports outages
            past = self._client.get("/v1/events", returns=list[Event])
            self._events = deque(map(sanitize, past), maxlen=EVENTS_KEPT)
            self._notify()
            since = past[-1]["seq"] if past else 0
            for message in EventStream[EventMessage](self._client, f"/v1/events/stream?since={since}"):
                if message.kind == "gap":
                    self._events.clear()
                else:
                    self._events.append(sanitize(message.data))
                self._notify()
        time.sleep(RECONNECT_S)

    def _refresh_description(self) -> None:
        self._page_changed.wait(DESCRIBE_S)
        self._page_changed.clear()
        subject, width = self._described
        if subject is None or subject[0] not in DESCRIBED:
            self._descriptions = {}
            return
        try:
            lines = self._description(*subject, width)
        except CommandError as error:
            lines = [plain(str(error))]
        self._descriptions = {subject: tuple(lines)}
        self._notify()

    def _description(self, kind: str, name: str, width: int) -> list[str]:
        if kind == "cluster":
            views = [
                view for view in self._client.get("/v1/clusters", returns=list[ClusterView]) if view["name"] == name
            ]
            return [line for view in views for line in engines(view).folded(width)]
        view = self._client.get(path_of(kind, name), returns=DescriptionView)
        output = failure_output(self._client, view)[1:]
        if kind == "workload":
            view["members"] = []  # the page has a live list of replicas
        view["conditions"] = [condition for condition in view["conditions"] if not _is_routine(condition)]
        lines = description(view, lambda table: table.folded(width))
        return [*output, "", *lines] if output else lines
