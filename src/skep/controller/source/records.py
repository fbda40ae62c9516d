"""Stores the record of the source, and reports its changes."""

from collections.abc import Callable
from dataclasses import replace

from skep.controller.state.documents import Documents
from skep.controller.state.events import EventLog
from skep.controller.state.leader_store import LeaderStore
from skep.model.source.source import SourcePause, SourceRecord
from skep.planner.source.reports import SOURCE, events
from skep.store.documents import SOURCES_PATH

_NEW = SourceRecord()


class SourceRecords:
    """Reads and writes the source's one document.

    An unreadable record raises RefusedError, and so stops the source: it may have been paused.
    """

    def __init__(self, site: str, store: LeaderStore, event_log: EventLog) -> None:
        self.site = site
        self._event_log = event_log
        self._documents = Documents(store, SOURCES_PATH, SourceRecord)
        self.listeners = self._documents.listeners

    @property
    def known(self) -> SourceRecord:
        return self._documents.known.get(self.site, _NEW)

    async def get(self) -> SourceRecord:
        return await self._documents.get(self.site) or _NEW

    async def change(self, change: Callable[[SourceRecord], SourceRecord]) -> SourceRecord:
        """Store a change, and record an event for each step that it shows. Returns the new record."""
        before, after = await self._documents.update(self.site, _NEW, change)
        for event in events(before, after):
            await self.announce(event.reason, event.message)
        return after

    async def pause(self, pause: SourcePause) -> None:
        await self.change(lambda record: replace(record, paused=record.paused or pause))

    async def may_act(self) -> bool:
        """Whether no pause has begun. The write fails for a former leader, whose commands would count as a user's."""
        await self._documents.change(self.site, lambda record: record, even_if_equal=True)
        return not self.known.paused

    async def announce(self, reason: str, message: str) -> None:
        await self._event_log.announce(f"{SOURCE}/{self.site}", reason, message)
