"""Reports the failed run of each scheduled workload as a problem."""

from collections.abc import Callable, Sequence

from skep.controller.runs.records import RunRecords
from skep.model.overview import ProblemView
from skep.planner.runs.reports import run_problem


class RunProblems:
    """`publish` replaces the problems of a source in the overview."""

    def __init__(self, records: RunRecords, publish: Callable[[str, Sequence[ProblemView]], None]) -> None:
        self._records, self._publish = records, publish
        self._scheduled: set[str] = set()
        records.listeners.append(self._update)

    def is_scheduled(self, workload: str) -> bool:
        return workload in self._scheduled

    def note_schedule(self, workload: str, *, is_scheduled: bool) -> None:
        (self._scheduled.add if is_scheduled else self._scheduled.discard)(workload)
        self._update(workload)

    def _update(self, workload: str) -> None:
        runs = self._records.known(workload) if workload in self._scheduled else None
        problem = run_problem(runs.history.runs) if runs else None
        self._publish(f"runs of {workload}", [problem] if problem else [])
