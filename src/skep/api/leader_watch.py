"""Watches a server's view of the leadership, on behalf of all running requests."""

import asyncio
import time

from skep.api.leadership import Leadership
from skep.model.leadership import LeaderView

POLL_S = 0.1

LOST_S = 3.0
"""The store counts as lost if it has been failing for this long. An election in etcd takes less."""


class LeaderWatch:
    """Polls from its creation until `close`."""

    def __init__(self, leadership: Leadership) -> None:
        self._leadership = leadership
        self._seen: object = None
        self._changed = asyncio.Event()
        self._leader_seen_s = self._store_worked_s = time.monotonic()
        self._polling = asyncio.create_task(self._poll(), name="leader watch")
        self.is_closed = False

    def is_leading(self) -> bool:
        """The role follows the clock. A front that has just woken from a pause may still say that it is ready."""
        return self._leadership.front().is_ready() and self._leadership.view().role == "leader"

    def is_store_lost(self) -> bool:
        """A full store is lost too, although it responds to reads."""
        view = self._look()
        failing_s = max(view.store_age_s or 0, time.monotonic() - self._store_worked_s)
        return bool(view.store_error) and (view.store_age_s is None or failing_s >= LOST_S)

    def data_age_s(self) -> float | None:
        """The time since the store has responded and a server has led. None if the store has never responded."""
        age_s = self._look().store_age_s
        return None if age_s is None else max(age_s, time.monotonic() - self._leader_seen_s)

    def next_change(self) -> asyncio.Event:
        """An event that is set when the present leadership ends, or at `close`."""
        self._look()
        return self._changed

    async def close(self) -> None:
        self.is_closed = True
        self._changed.set()
        self._polling.cancel()
        await asyncio.wait([self._polling])

    async def _poll(self) -> None:
        while True:
            await asyncio.sleep(POLL_S)
            self._look()

    def _look(self) -> LeaderView:
        view = self._leadership.view()
        if view.leader:
            self._leader_seen_s = time.monotonic()
        if not view.store_error:
            self._store_worked_s = time.monotonic()
        if (now := (view.term, view.leader, self.is_leading())) != self._seen and not self.is_closed:
            self._changed.set()
            self._seen, self._changed = now, asyncio.Event()
        return view
