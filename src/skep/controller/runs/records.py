"""Stores the runs of each workload in one document, so that a run and its due time are one write."""

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import replace
from weakref import WeakValueDictionary

from skep.controller.loop.observations import Observations
from skep.model.errors import RefusedError
from skep.model.runs import StoredRun, StoredRuns
from skep.planner.runs.history import claimed_volumes
from skep.ports import Store, Versioned
from skep.store.documents import decode, encode, runs_path
from skep.system.logs import log


class RunRecords:
    """`listeners` are called with the name of each workload whose runs have changed."""

    def __init__(self, store: Store, observations: Observations) -> None:
        self._store, self._observations = store, observations
        self._known: dict[str, tuple[int, StoredRuns]] = {}
        self._claiming: set[str] = set()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self.listeners: list[Callable[[str], None]] = []

    async def load(self) -> None:
        for stored in await self._store.list(runs_path("")):
            try:
                self._note(stored.key.removeprefix(runs_path("")), stored)
            except RefusedError as error:
                log.warning("cannot read the runs of a workload", path=stored.key, error=str(error))

    def workloads(self) -> list[str]:
        """The workloads that had runs when they were last read."""
        return list(self._known)

    def known(self, workload: str) -> StoredRuns | None:
        """The document as last read or written."""
        return self._known[workload][1] if workload in self._known else None

    def claims(self) -> Iterator[StoredRun]:
        """The runs of all workloads that claim a volume."""
        return (one for name in sorted(self._claiming) for one in self._known[name][1].runs if claimed_volumes(one))

    async def get(self, workload: str) -> StoredRuns:
        return self._note(workload, await self._store.get(runs_path(workload)))

    def _note(self, workload: str, stored: Versioned | None) -> StoredRuns:
        if stored is None:
            self._known.pop(workload, None)
            self._claiming.discard(workload)
            return StoredRuns(workload)
        if workload not in self._known or self._known[workload][0] != stored.version:
            self._remember(stored.version, decode(StoredRuns, stored.value))
        return self._known[workload][1]

    def _remember(self, version: int, runs: StoredRuns) -> None:
        self._known[runs.workload] = (version, runs)
        (self._claiming.add if any(map(claimed_volumes, runs.runs)) else self._claiming.discard)(runs.workload)

    async def change(self, workload: str, change: Callable[[StoredRuns], StoredRuns]) -> tuple[StoredRuns, StoredRuns]:
        """Store a change of the document. Returns it as it was before and after."""
        async with self._locks.setdefault(workload, asyncio.Lock()):
            stored = await self._store.get(runs_path(workload))
            before = self._note(workload, stored)
            if (after := change(before)) == before:
                return before, after
            term, version = self._observations.records().term, stored.version if stored else 0
            self._remember(await self._store.put(runs_path(workload), encode(after), version=version, term=term), after)
        self._tell(workload)
        return before, after

    async def change_run(
        self, workload: str, name: str, change: Callable[[StoredRun], StoredRun | None]
    ) -> tuple[StoredRun | None, StoredRun | None]:
        """Like `change`, for one run. None removes it."""

        def changed(runs: StoredRuns) -> StoredRuns:
            each = (change(one) if one.run.name == name else one for one in runs.runs)
            return replace(runs, runs=tuple(one for one in each if one))

        before, after = await self.change(workload, changed)
        return before.named(name), after.named(name)

    async def erase_if_empty(self, workload: str) -> None:
        async with self._locks.setdefault(workload, asyncio.Lock()):
            stored = await self._store.get(runs_path(workload))
            if stored is None or self._note(workload, stored).runs:
                return
            await self._store.delete(stored.key, version=stored.version, term=self._observations.records().term)
            self._note(workload, None)
        self._tell(workload)

    def _tell(self, workload: str) -> None:
        for listener in self.listeners:
            listener(workload)
