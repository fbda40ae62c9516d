"""Stores the runs of each workload in one document, so that a run and its due time are one write."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.model.runs.runs import StoredRun, StoredRuns
from skep.planner.runs.history import claimed_volumes
from skep.store.documents import runs_path


class RunRecords:
    """The stored runs of all workloads, with an index of those that claim a volume.

    `listeners` are called with the name of each workload whose runs have changed.
    """

    def __init__(self, store: LeaderStore) -> None:
        self._documents = Documents(store, runs_path(""), StoredRuns)
        self._claiming: set[str] = set()
        self.load = self._documents.load
        self.listeners = self._documents.listeners
        self.listeners.append(self._note_claims)

    def _note_claims(self, workload: str) -> None:
        runs = self.known(workload)
        if runs and any(map(claimed_volumes, runs.runs)):
            self._claiming.add(workload)
        else:
            self._claiming.discard(workload)

    def workloads(self) -> list[str]:
        """The workloads that had runs when they were last read."""
        return list(self._documents.known)

    def known(self, workload: str) -> StoredRuns | None:
        """The document as last read or written."""
        return self._documents.known.get(workload)

    def claims(self) -> Iterator[StoredRun]:
        """The runs of all workloads that claim a volume."""
        known = self._documents.known
        return (run for name in sorted(self._claiming) for run in known[name].runs if claimed_volumes(run))

    async def get(self, workload: str) -> StoredRuns:
        return await self._documents.get(workload) or StoredRuns(workload)

    async def change(self, workload: str, change: Callable[[StoredRuns], StoredRuns]) -> tuple[StoredRuns, StoredRuns]:
        """Store a change of the document. Returns it as it was before and after."""
        return await self._documents.update(workload, StoredRuns(workload), change)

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
        await self._documents.change(workload, lambda runs: runs if runs and runs.runs else None)
