"""Stores the pause of a site with a new Swarm, which may be a rehearsal or a copy beside the real one.

During the pause no schedule fires, no heartbeat is sent, and no job writes to a repository that exists.
"""

from contextlib import suppress
from dataclasses import replace

from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.model.errors import RefusedError
from skep.model.installation.installed import PauseRecord
from skep.planner.schedules import CORRECTION_S
from skep.ports import Clock, Store
from skep.store.documents import PAUSES_PATH, decode

_SITE = "site"


async def is_paused(store: Store) -> bool:
    """Whether the site is paused. This works on any server, and an unreadable record counts as a pause."""
    if (stored := await store.get(PAUSES_PATH + _SITE)) is None:
        return False
    with suppress(RefusedError):
        return not decode(PauseRecord, stored.value).resumed_s
    return True


class SitePause:
    """The pause of this site, in memory and in the store.

    A leader calls `load` before any work. `listeners` are called when the pause begins or ends.
    """

    def __init__(self, store: LeaderStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._documents = Documents(store, PAUSES_PATH, PauseRecord, is_disposable=True)
        self._unreadable: PauseRecord | None = None
        self.listeners = self._documents.listeners

    async def load(self) -> None:
        if await self._documents.get(_SITE) is None and await is_paused(self._store):
            self._unreadable = PauseRecord("", self._clock.wall_s())

    @property
    def record(self) -> PauseRecord | None:
        """The current or last pause, or None if the site was never paused."""
        return self._documents.known.get(_SITE, self._unreadable)

    @property
    def is_on(self) -> bool:
        return self.record is not None and not self.record.resumed_s

    def counted_from_s(self, since_s: float) -> float:
        """The wall time from which the due times count, for a schedule that was declared at `since_s`."""
        now_s = self._clock.wall_s()
        if self.record is None or self.record.resumed_s > now_s + CORRECTION_S:  # that clock was wrong
            return since_s
        return max(since_s, min(now_s, self.record.resumed_s or now_s))

    def refusal(self, way_out: str = "") -> str:
        """Why nothing may be written to a repository, or "". `way_out` is a further sentence, without its full stop."""
        text = (
            "the site is paused since it got a new Swarm, so skep writes to no repository. "
            "If the old site is gone for good, run `skep resume`"
        )
        return ". ".join(filter(None, (text, way_out))) if self.is_on else ""

    async def begin(self, who: str) -> bool:
        """Pause the site, and return whether this call has done so.

        A resumed site is the real one, and is never paused again.
        """
        before, _ = await self._documents.change(_SITE, lambda old: old or PauseRecord(who, self._clock.wall_s()))
        return before is None

    async def end(self) -> bool:
        """Resume the site, and return whether this call has done so."""

        def resumed(old: PauseRecord | None) -> PauseRecord | None:
            old = old or self._unreadable
            if old is None:
                return None
            return replace(old, resumed_s=old.resumed_s or self._clock.wall_s())

        before, after = await self._documents.change(_SITE, resumed)
        return before != after
