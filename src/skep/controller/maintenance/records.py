"""Stores the maintenance of each cluster in one document. The leader has them all in memory."""

import asyncio
from collections.abc import Callable, Mapping

from skep.controller.loop.observations import Observations
from skep.controller.repository.events import EventLog
from skep.model.errors import RefusedError, SkepError
from skep.model.maintenance import Maintenance, StoredRound
from skep.planner.maintenance.reports import events_between, with_round
from skep.ports import Store, Versioned
from skep.store.documents import MAINTENANCE_PATH, decode, encode
from skep.system.logs import log


class MaintenanceRecords:
    """`listeners` are called with the cluster after each change, before any other task can run."""

    def __init__(self, store: Store, observations: Observations, event_log: EventLog) -> None:
        self._store, self._observations, self._event_log = store, observations, event_log
        self._lock = asyncio.Lock()
        self._known: dict[str, Maintenance] = {}
        self.listeners: list[Callable[[str], object]] = []

    async def load(self) -> None:
        """Catch up with the store. A follower does this before each read."""
        for stored in await self._store.list(MAINTENANCE_PATH):
            self._read(stored)

    def _read(self, stored: Versioned) -> None:
        try:
            self._note(decode(Maintenance, stored.value))
        except RefusedError as error:
            log.warning("cannot read the maintenance of a cluster", path=stored.key, error=str(error))

    def _note(self, document: Maintenance) -> None:
        if self._known.get(document.cluster) != document:
            self._known[document.cluster] = document
            for listener in self.listeners:
                listener(document.cluster)

    def all(self) -> Mapping[str, Maintenance]:
        return self._known

    def of(self, cluster: str) -> Maintenance:
        return self._known.get(cluster) or Maintenance(cluster)

    async def change(self, cluster: str, change: Callable[[Maintenance], Maintenance]) -> Maintenance:
        """Store a change with its events, and return the document. `change` may raise to refuse.

        It writes even an equal document, so that its return shows that this server still leads.
        """
        path = MAINTENANCE_PATH + cluster
        async with self._lock:
            if stored := await self._store.get(path):
                self._read(stored)
            before, version = self.of(cluster), stored.version if stored else 0
            after = change(before)
            try:
                await self._store.put(path, encode(after), version=version, term=self._observations.records().term)
            except SkepError:  # a write without a response may have succeeded
                if stored := await self._store.get(path):
                    self._read(stored)
                raise
            self._note(after)
        for reason, message in events_between(before, after):
            self._event_log.report(f"cluster/{cluster}", reason, message)
        await self._event_log.flush()
        return after

    async def replace_round(self, before: StoredRound, after: StoredRound) -> bool:
        """Store a round's next state. Returns False if a request has changed the round meanwhile."""

        def changed(document: Maintenance) -> Maintenance:
            return with_round(document, after) if document.last == before else document

        return (await self.change(before.round.cluster, changed)).last == after
