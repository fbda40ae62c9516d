"""Reports open rounds and incomplete schedules. `planner/maintenance/reports.py` decides."""

import math
from collections.abc import Callable, Sequence
from dataclasses import replace

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.alarm import CLOCK_CHECK_S, Alarm
from skep.controller.maintenance.records import MaintenanceRecords
from skep.model.errors import SkepError, StaleTermError
from skep.model.maintenance import Maintenance
from skep.model.overview import ProblemView
from skep.planner.maintenance import steps
from skep.planner.maintenance.reports import problems_of
from skep.ports import Clock
from skep.system.logs import log


class MaintenanceProblems:
    """A leader task that calls no engine. `publish` replaces the problems of a source in the overview."""

    def __init__(
        self,
        records: MaintenanceRecords,
        clusters: ClusterRegistry,
        clock: Clock,
        publish: Callable[[str, Sequence[ProblemView]], None],
    ) -> None:
        self._records, self._clusters, self._clock, self._publish = records, clusters, clock, publish
        self._alarm = Alarm(clock)
        records.listeners += [lambda cluster: self._update(), self._alarm.ring]

    def _update(self) -> list[str]:
        """Returns the clusters that have problems."""
        now_s = self._clock.wall_s()
        problems = [problem for one in self._records.all().values() for problem in problems_of(one, now_s)]
        self._publish("maintenance", problems)
        return sorted({problem.cluster for problem in problems})

    async def run(self) -> None:
        """Look each minute while there are problems: time ends some, and the end of their cluster ends all."""
        while True:
            troubled = self._update()
            try:
                for cluster in troubled:
                    if cluster not in await self._clusters.names():
                        await self._records.change(cluster, self._abandoned)
            except StaleTermError:
                raise
            except SkepError as error:
                log.warning("cannot end the maintenance of a removed cluster", error=str(error))
            await self._alarm.wait(self._clock.wall_s() + CLOCK_CHECK_S if troubled else math.inf)

    def _abandoned(self, document: Maintenance) -> Maintenance:
        last = document.last
        if last and last.round.is_open:
            last = steps.ended(steps.cancelled(last, "by skep: its cluster is gone", force=True), self._clock.wall_s())
        return replace(document, last=last, dues=())
