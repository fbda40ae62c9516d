"""Stores the open findings of the clusters that have a schedule, and reports them as problems."""

from collections.abc import Callable, Mapping, Sequence

from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.model.doctor.doctor import CheckupRecord
from skep.model.views.overview import ProblemView
from skep.planner.doctor.problems import problems
from skep.store.documents import CHECKUPS_PATH


class CheckupRecords:
    """The stored results of scheduled checkups, with one record for each cluster.

    `schedules` has the schedule of each cluster that has one. `publish` replaces the problems of a source in the
    overview.
    """

    def __init__(
        self, store: LeaderStore, schedules: Mapping[str, str], publish: Callable[[str, Sequence[ProblemView]], None]
    ) -> None:
        self.schedules = schedules
        self._publish = publish
        self._documents = Documents(store, CHECKUPS_PATH, CheckupRecord, is_disposable=True)
        self._documents.listeners.append(self._report)

    async def begin(self) -> None:
        """Report the problems of the previous term, and forget the clusters that have lost their schedule."""
        await self._documents.load()
        for cluster in sorted(self._documents.known.keys() - self.schedules):
            await self._documents.put(cluster, None)

    async def get(self, cluster: str) -> CheckupRecord:
        """The cluster's record. An unreadable one counts as empty: the next checkup finds everything again."""
        return await self._documents.get(cluster) or CheckupRecord()

    async def update(self, cluster: str, change: Callable[[CheckupRecord], CheckupRecord]) -> None:
        """Change the cluster's record. Does nothing for a cluster without a schedule."""
        if cluster in self.schedules:
            await self._documents.update(cluster, CheckupRecord(), change)

    def _report(self, cluster: str) -> None:
        record = self._documents.known.get(cluster) or CheckupRecord()
        self._publish(f"doctor/{cluster}", [*problems(cluster, record.findings)])
