"""Watches a server's view of the leadership, on behalf of all running requests."""

import asyncio
import math
import time

from skep.api.leadership import Leadership
from skep.model.leadership import LeaderView

POLL_S = 0.1

LOST_S = 3.0
"""The store counts as lost if it has been failing for this long. An election in etcd takes less."""

RENEWALS_AS_PROOF = 2
"""Renewals that prove an unreachable leader alive. A follower may see the first one only after the leader's crash."""

RENEWED_S = 4.0
"""A live leader renews its lease within this time, even at the longest lease."""

MISSED_S = 60.0
"""After this time, a failure to reach the leader says nothing about the present."""


class LeaderWatch:
    """Tells requests when the leader changes, and whether a wait for one can help. Polls until `close`."""

    def __init__(self, leadership: Leadership) -> None:
        self._leadership = leadership
        self._last_leadership: object = None
        self._last_holder: object = None
        self._changed = asyncio.Event()
        self._holder_changed = asyncio.Event()
        now_s = time.monotonic()
        self._leader_seen_s = now_s
        self._store_worked_s = now_s
        self._renewals = 0
        self._renewals_since_contact = 0
        self._renewed_s = -math.inf
        self._missed_s = -math.inf  # when an attempt last failed to reach the leader
        self._polling = asyncio.create_task(self._poll(), name="leader watch")
        self.is_closed = False

    def is_leading(self) -> bool:
        """Whether this server leads.

        The role follows the clock. A plane that has just woken from a pause may still say that it is ready.
        """
        return self._leadership.plane().is_ready() and self._leadership.view().role == "leader"

    def is_store_lost(self) -> bool:
        """Whether the store has failed for LOST_S, or has failed and never responded.

        A full store is lost too, although it responds to reads.
        """
        view = self._refresh()
        failing_s = max(view.store_age_s or 0, time.monotonic() - self._store_worked_s)
        return bool(view.store_error) and (view.store_age_s is None or failing_s >= LOST_S)

    def note_contact(self, *, is_reached: bool) -> None:
        """Record whether an attempt has reached the leader."""
        self._refresh()
        if is_reached or time.monotonic() - self._missed_s > MISSED_S:
            self._renewals_since_contact = 0
        self._missed_s = -math.inf if is_reached else time.monotonic()

    def is_cut_off(self) -> bool:
        """Whether the leader keeps renewing its lease while no attempt reaches it. No hand-over will fix that."""
        view = self._refresh()
        now_s = time.monotonic()
        is_alive = bool(view.leader) and now_s - self._renewed_s < RENEWED_S
        return is_alive and self._renewals_since_contact >= RENEWALS_AS_PROOF and now_s - self._missed_s <= MISSED_S

    def data_age_s(self) -> float | None:
        """The time since the store has responded and a server has led. None if the store has never responded."""
        age_s = self._refresh().store_age_s
        return None if age_s is None else max(age_s, time.monotonic() - self._leader_seen_s)

    def next_change(self) -> asyncio.Event:
        """An event that is set when the present leadership ends, or at `close`."""
        self._refresh()
        return self._changed

    def next_holder(self) -> asyncio.Event:
        """Like `next_change`, but ignores the lease's expiry: only this server may have lost the store."""
        self._refresh()
        return self._holder_changed

    async def close(self) -> None:
        self.is_closed = True
        self._changed.set()
        self._holder_changed.set()
        self._polling.cancel()
        await asyncio.wait([self._polling])

    async def _poll(self) -> None:
        while True:
            await asyncio.sleep(POLL_S)
            self._refresh()

    def _refresh(self) -> LeaderView:
        """Return the current view. Update the times from it, and set the events of any change."""
        view = self._leadership.view()
        if view.leader:
            self._leader_seen_s = time.monotonic()
        if not view.store_error:
            self._store_worked_s = time.monotonic()
        if (renewals := self._leadership.renewals()) != self._renewals:
            self._renewals = renewals
            self._renewed_s = time.monotonic()
            self._renewals_since_contact += 1
        leadership = (view.term, view.leader, self.is_leading())
        if leadership != self._last_leadership and not self.is_closed:
            self._changed.set()
            self._last_leadership = leadership
            self._changed = asyncio.Event()
            self._missed_s = -math.inf
        holder = (view.term, self._leadership.holder_address(), self.is_leading())
        if holder != self._last_holder and not self.is_closed:
            self._holder_changed.set()
            self._last_holder = holder
            self._holder_changed = asyncio.Event()
        return view
