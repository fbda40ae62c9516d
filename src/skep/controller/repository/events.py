"""The event log: stores events in batches, and lets clients follow them."""

import asyncio
from bisect import bisect_right
from collections import deque
from contextlib import suppress
from itertools import islice

from skep.model.errors import RefusedError, SkepError, shortened
from skep.model.spec import Key
from skep.model.state import Event
from skep.ports import Clock, Store
from skep.store.documents import decode, encode, event_path
from skep.system.logs import log

MESSAGE_MAX = 16_000
"""Maximum characters of an event's message."""
BATCH = 100
"""Events written concurrently, so that the store can commit them together."""


WARNING_REASONS = frozenset(
    {
        "Failed",
        "Ended",
        "Unavailable",
        "NeedsYou",
        "UnderWay",
        "ProgressDeadlineExceeded",
        "RevisionFailed",
        "RollRefused",
        "RolledBack",
        "DeployFailed",
        "DeployedElsewhere",
        "RemovedElsewhere",
        "Orphaned",
        "AlertsDropped",
        "MaintenanceStopped",
        "MaintenanceSkipped",
        "MaintenanceWarning",
    }
)
"""The reasons of events that are logged as warnings."""


class EventLog:
    """The last `kept` events. Every reconcile, even a failed one, ends by storing them with `flush`."""

    def __init__(self, store: Store, clock: Clock, kept: int) -> None:
        self._store = store
        self._clock = clock
        self._kept = kept
        self._events: deque[Event] = deque(maxlen=kept)
        self._unwritten: deque[Event] = deque(maxlen=kept)
        self._next = 1
        self._loaded_path = ""
        self._writing = False

    async def load(self) -> None:
        """Load the events stored since the last call, and continue their numbering. Skips unreadable events."""
        listed = await self._store.list("event/")
        loaded = bisect_right(listed, self._loaded_path, key=lambda stored: stored.key)
        for stored in listed[loaded:][-self._kept :]:
            with suppress(RefusedError):
                self._events.append(decode(Event, stored.value))
            self._next = int(stored.key.removeprefix("event/")) + 1
            self._loaded_path = stored.key

    def say(self, key: Key | str, reason: str, message: str) -> Event:
        """Record an event without logging it. The next `flush` stores it."""
        event = Event(self._next, self._clock.wall_s(), str(key), reason, shortened(message, MESSAGE_MAX))
        self._next += 1
        self._events.append(event)
        self._unwritten.append(event)
        return event

    def report(self, key: Key | str, reason: str, message: str, *, is_expected: bool = False) -> None:
        """Record an event and log it. `say` is for callers that write a log line of their own."""
        event = self.say(key, reason, message)
        write = log.warning if reason in WARNING_REASONS and not is_expected else log.info
        write("news", key=event.key, reason=reason, text=event.message)

    async def announce(self, key: str, reason: str, message: str) -> None:
        """Report an event that no reconcile follows, and store it."""
        self.report(key, reason, message)
        await self.flush()

    async def flush(self) -> None:
        """Store new events and delete expired ones. If the store fails, the next flush retries.

        Returns at once if another flush is running, which then stores these events too.
        """
        if self._writing:
            return
        self._writing = True
        try:
            while batch := list(islice(self._unwritten, BATCH)):
                answers = await asyncio.gather(*map(self._write, batch), return_exceptions=True)
                error = next((answer for answer in answers if answer is not None), None)
                if error:
                    raise error
                while self._unwritten and self._unwritten[0].seq <= batch[-1].seq:
                    self._unwritten.popleft()
        except SkepError:
            return
        finally:
            self._writing = False

    async def _write(self, event: Event) -> None:
        """Store the event and delete the oldest concurrently, so that both share one disk write."""
        old = event.seq - self._kept
        ended = [self._store.delete(event_path(old))] if old > 0 else []
        await asyncio.gather(self._store.put(event_path(event.seq), encode(event)), *ended)

    def since(self, seq: int, key: str = "") -> tuple[Event, ...]:
        """Return the events after `seq`, oldest first, optionally of one key."""
        known = bisect_right(self._events, seq, key=lambda event: event.seq)
        newer = islice(self._events, known, None) if seq < self.newest else ()
        return tuple(event for event in newer if event.key == key) if key else tuple(newer)

    @property
    def newest(self) -> int:
        """The number of the newest event, or 0."""
        return self._next - 1
