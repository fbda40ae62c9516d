"""The event log: stores events in batches, and lets clients follow them."""

from bisect import bisect_left, bisect_right
from collections import deque
from contextlib import suppress
from itertools import islice

from skep.concurrent_writes import finish_all
from skep.controller.state.routine_events import RoutineMarker
from skep.model.errors import RefusedError, SkepError, shortened
from skep.model.spec import Key, Kind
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
        "NotHeld",
        "DeployFailed",
        "DeployedElsewhere",
        "RemovedElsewhere",
        "Orphaned",
        "AlertsDropped",
        "MaintenanceStopped",
        "MaintenanceSkipped",
        "MaintenanceWarning",
        "VolumeNotWritable",
        "UserUnchecked",
    }
)
"""The reasons of events that are logged as warnings."""

MINOR_REASONS = frozenset(
    {
        # The steps of a release. Its request and its result are not minor.
        "CommitRead",
        "BuildCopied",
        "BuildRetagged",
        "BuildSaved",
        "ConfigCreated",
        "ConfigRemoved",
        "SecretCreated",
        "SecretRemoved",
        "NetworkCreated",
        "Deploying",
        "Outdated",
        "Superseded",
        "Surplus",
        "Stopping",
        # Scheduled work, which also has lists of its own. A backup's result stays: it explains a stop.
        "RunSucceeded",
        "RunSkipped",
        "BackupStarted",
        "StackBackupStarted",
        "StackDumpsSaved",
        "StackDrillStarted",
    }
)
"""The reasons of events that a full log drops first."""


class EventLog:
    """At most `kept` events. Every reconcile, even a failed one, ends by storing them with `flush`.

    The newer half is complete, so clients that follow it miss nothing. The older half loses its minor events first.
    """

    def __init__(self, store: Store, clock: Clock, kept: int) -> None:
        self._store = store
        self._clock = clock
        self._kept = kept
        self._events: list[Event] = []
        self._minor: deque[int] = deque()  # the numbers of the minor events
        self._marker = RoutineMarker()
        self._unwritten: dict[int, Event] = {}
        self._expired: set[int] = set()  # the numbers of dropped events that the store may still have
        self._sent = 0  # the highest number that may have reached the store
        self._next = 1
        self._loaded_path = ""
        self._writing = False

    async def load(self) -> None:
        """Load the events stored since the last call, and continue their numbering. Skips unreadable events."""
        listed = await self._store.list("event/")
        loaded = bisect_right(listed, self._loaded_path, key=lambda stored: stored.key)
        if loaded == len(listed):
            return
        for stored in listed[loaded:]:
            self._next = _number(stored.key) + 1
            with suppress(RefusedError):
                self._keep(self._marker.marked(decode(Event, stored.value)))
        self._loaded_path = listed[-1].key
        self._sent = self.newest
        left_out = {_number(stored.key) for stored in listed} - {event.seq for event in self._events}
        self._expired = set(filter(self._is_old, left_out))

    def say(self, key: Key | str, reason: str, message: str) -> Event:
        """Record an event without logging it. The next `flush` stores it."""
        event = Event(self._next, self._clock.wall_s(), str(key), reason, shortened(message, MESSAGE_MAX))
        event = self._marker.marked(event)
        self._next += 1
        self._unwritten[event.seq] = event
        self._keep(event)
        return event

    def _keep(self, event: Event) -> None:
        """Add an event. If the log is full, drop another one."""
        self._events.append(event)
        if _is_minor(event):
            self._minor.append(event.seq)
        if len(self._events) > self._kept:
            has_old_minor = self._minor and self._is_old(self._minor[0])
            self._drop(self._minor[0] if has_old_minor else self._events[0].seq)

    def _is_old(self, seq: int) -> bool:
        """Whether an event has left the newer half of the log."""
        return self.newest - seq >= self._kept / 2

    def _drop(self, seq: int) -> None:
        """Drop the oldest event, or the oldest minor one."""
        event = self._events.pop(bisect_left(self._events, seq, key=lambda event: event.seq))
        if _is_minor(event):
            self._minor.popleft()
        self._unwritten.pop(seq, None)
        if seq <= self._sent:
            self._expired.add(seq)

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
            while self._unwritten:
                await self._write_batch()
        except SkepError:
            return
        finally:
            self._writing = False

    async def _write_batch(self) -> None:
        """Store new events and delete expired ones concurrently, so that they share one disk write."""
        batch = list(islice(self._unwritten.values(), BATCH))
        expired = list(islice(self._expired, BATCH))
        self._sent = max(self._sent, batch[-1].seq)
        puts = [self._store.put(event_path(event.seq), encode(event)) for event in batch]
        deletes = [self._store.delete(event_path(seq)) for seq in expired]
        await finish_all([*puts, *deletes])
        self._expired.difference_update(expired)
        for event in batch:
            self._unwritten.pop(event.seq, None)

    def since(self, seq: int, key: str = "") -> tuple[Event, ...]:
        """Return the events after `seq`, oldest first, optionally of one key."""
        known = bisect_right(self._events, seq, key=lambda event: event.seq)
        newer = self._events[known:]
        return tuple(event for event in newer if event.key == key) if key else tuple(newer)

    @property
    def newest(self) -> int:
        """The number of the newest event, or 0."""
        return self._next - 1


def _is_minor(event: Event) -> bool:
    """Whether a full log drops the event first. A release configures each service, whose revisions record that too."""
    is_workload_revision = event.reason == "Configured" and event.key.startswith(f"{Kind.WORKLOAD}/")
    return is_workload_revision or event.reason in MINOR_REASONS


def _number(path: str) -> int:
    return int(path.removeprefix("event/"))
