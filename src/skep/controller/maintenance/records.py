"""Stores the maintenance of each cluster in one document. The leader has them all in memory."""

from collections.abc import Callable, Mapping

from skep.controller.state.documents import Documents
from skep.controller.state.events import EventLog
from skep.controller.state.leader_store import LeaderStore
from skep.model.maintenance import Maintenance, StoredRound
from skep.planner.maintenance.reports import events_between, with_round
from skep.store.documents import MAINTENANCE_PATH


class MaintenanceRecords:
    """The stored maintenance of all clusters: for each, its last round and the due times of its schedules.

    `listeners` are called with the cluster after each change, before any other task can run.
    """

    def __init__(self, store: LeaderStore, event_log: EventLog) -> None:
        self._documents = Documents(store, MAINTENANCE_PATH, Maintenance)
        self._event_log = event_log
        self.load = self._documents.load
        self.listeners = self._documents.listeners

    def all(self) -> Mapping[str, Maintenance]:
        return self._documents.known

    def of(self, cluster: str) -> Maintenance:
        return self.all().get(cluster) or Maintenance(cluster)

    async def change(self, cluster: str, change: Callable[[Maintenance], Maintenance]) -> Maintenance:
        """Store a change with its events, and return the document. `change` may raise to refuse.

        It writes even an equal document, so that its return shows that this server still leads.
        """
        empty = Maintenance(cluster)
        before, _ = await self._documents.change(cluster, lambda old: change(old or empty), even_if_equal=True)
        after = self.of(cluster)
        for reason, message in events_between(before or empty, after):
            self._event_log.report(f"cluster/{cluster}", reason, message)
        await self._event_log.flush()
        return after

    async def replace_round(self, before: StoredRound, after: StoredRound) -> bool:
        """Store a round's next state. Returns False if a request has changed the round meanwhile."""

        def changed(document: Maintenance) -> Maintenance:
            return with_round(document, after) if document.last == before else document

        return (await self.change(before.round.cluster, changed)).last == after
