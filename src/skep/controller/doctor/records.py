"""Stores the open findings of the clusters that have a schedule, and reports them as problems."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from skep.controller.loop.observations import Observations
from skep.model.doctor import CheckupRecord
from skep.model.errors import RefusedError
from skep.model.overview import ProblemView
from skep.planner.doctor.problems import problems
from skep.ports import Store
from skep.store.documents import CHECKUPS_PATH, decode, encode


class CheckupRecords:
    """`schedules` go by cluster. `publish` replaces the problems of a source in the overview."""

    def __init__(
        self,
        store: Store,
        schedules: Mapping[str, str],
        observations: Observations,
        publish: Callable[[str, Sequence[ProblemView]], None],
    ) -> None:
        self._store, self.schedules, self._observations, self._publish = store, schedules, observations, publish
        self._writing = asyncio.Lock()

    async def begin(self, term: int) -> None:
        """Report the problems of the previous term, and forget the clusters that have lost their schedule."""
        for stored in await self._store.list(CHECKUPS_PATH):
            if (cluster := stored.key.removeprefix(CHECKUPS_PATH)) in self.schedules:
                self._report(cluster, await self.get(cluster))
            else:
                await self._store.delete(stored.key, term=term)

    async def get(self, cluster: str) -> CheckupRecord:
        """An unreadable record counts as empty: the next checkup finds everything again."""
        if stored := await self._store.get(CHECKUPS_PATH + cluster):
            with suppress(RefusedError):
                return decode(CheckupRecord, stored.value)
        return CheckupRecord()

    async def update(self, cluster: str, change: Callable[[CheckupRecord], CheckupRecord]) -> None:
        """Does nothing for a cluster without a schedule."""
        if cluster in self.schedules:
            async with self._writing:
                record = change(await self.get(cluster))
                await self._store.put(CHECKUPS_PATH + cluster, encode(record), term=self._observations.records().term)
                self._report(cluster, record)

    def _report(self, cluster: str, record: CheckupRecord) -> None:
        self._publish(f"doctor/{cluster}", [*problems(cluster, record.findings)])
