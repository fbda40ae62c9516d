"""Reports open rounds and incomplete schedules. `planner/maintenance/reports.py` decides."""

import math
from collections.abc import Callable, Sequence
from dataclasses import replace

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.alarm import CLOCK_CHECK_S, Alarm
from skep.controller.maintenance.records import MaintenanceRecords
from skep.model.maintenance import Maintenance
from skep.model.views.overview import ProblemView
from skep.planner.maintenance import steps
from skep.planner.maintenance.reports import excused, problems_of
from skep.ports import Clock


class MaintenanceProblems:
    """Publishes the problems of maintenance, and ends the round of a cluster that is gone.

    It runs on the leader, and calls no engine. `publish` replaces the problems of a source in the overview.
    """

    def __init__(
        self,
        records: MaintenanceRecords,
        clusters: ClusterRegistry,
        clock: Clock,
        publish: Callable[[str, Sequence[ProblemView]], None],
    ) -> None:
        self._records = records
        self._clusters = clusters
        self._clock = clock
        self._publish = publish
        self.alarm = Alarm(clock)
        records.listeners.append(self.alarm.ring)

    def excuse(self, problem: ProblemView, before: ProblemView | None) -> ProblemView:
        """The problem as routine work, if its cluster's round explains it. `before` is its previous state."""
        stored = self._records.of(problem.cluster).last
        return excused(problem, before, stored, self._clock.wall_s()) if stored else problem

    def _update(self) -> list[str]:
        """Publish the present problems, and return the clusters that have any."""
        now_s = self._clock.wall_s()
        problems = [problem for document in self._records.all().values() for problem in problems_of(document, now_s)]
        self._publish("maintenance", problems)
        return sorted({problem.cluster for problem in problems})

    async def step(self) -> float:
        """Update the problems, and return the wall time of the next step.

        That is in a minute while there are problems: time ends some, and the end of their cluster ends all.
        """
        troubled = self._update()
        for cluster in troubled:
            if cluster not in await self._clusters.names():
                await self._records.change(cluster, self._abandoned)
        return self._clock.wall_s() + CLOCK_CHECK_S if troubled else math.inf

    def _abandoned(self, document: Maintenance) -> Maintenance:
        """The document of a cluster that is gone: its open round is cancelled, and its due times are dropped."""
        last = document.last
        if last and last.round.is_open:
            last = steps.ended(steps.cancelled(last, "by skep: its cluster is gone", force=True), self._clock.wall_s())
        return replace(document, last=last, dues=())
