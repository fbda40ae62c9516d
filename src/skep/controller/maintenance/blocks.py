"""Lets scheduled jobs and backups take turns with rounds. `planner/maintenance/blocks.py` decides."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from skep.controller.maintenance.records import MaintenanceRecords
from skep.planner.maintenance.blocks import block_of_backup, block_of_job, excuses, expects_crashes
from skep.ports import Clock


class MaintenanceBlocks:
    """Tells the schedules of jobs and backups whether they must wait for a round, and rounds whether a backup starts.

    It reads only the stored rounds, so it is right as soon as this server leads.
    """

    def __init__(self, records: MaintenanceRecords, clock: Clock) -> None:
        self._records = records
        self._clock = clock
        self._starting = Counter[str]()

    def of_job(self, workload: str) -> str:
        """Why the workload's scheduled run waits, or "".

        The rounds of all clusters are asked, because a workload's cluster is unknown until its first reconcile.
        """
        rounds = (document.last for document in self._records.all().values() if document.last)
        return max((block_of_job(stored, workload, self._clock.wall_s()) for stored in rounds), default="")

    def of_backup(self, cluster: str) -> str:
        """Why the due times of the cluster's backups wait, or ""."""
        stored = self._records.of(cluster).last
        return block_of_backup(stored, self._clock.wall_s()) if stored else ""

    def excuses(self, late_s: float) -> bool:
        """Whether a round explains a job or backup that has been overdue since this wall time."""
        return any(excuses(document, late_s, self._clock.wall_s()) for document in self._records.all().values())

    def expects_crashes(self, workload: str) -> bool:
        """Whether a round has interrupted a service that the workload may need."""
        rounds = (document.last for document in self._records.all().values() if document.last)
        return any(expects_crashes(stored, workload, self._clock.wall_s()) for stored in rounds)

    @contextmanager
    def starting_backup(self, cluster: str) -> Iterator[None]:
        """Keep rounds from beginning a drain during the block, in which a backup finds its node."""
        self._starting[cluster] += 1
        try:
            yield
        finally:
            self._starting[cluster] -= 1

    def is_starting_backup(self, cluster: str) -> bool:
        return self._starting[cluster] > 0
