"""Removes, in the background, the jobs and scratch volumes that belong to no unfinished stack transfer or download.

Such leftovers come from a request that reached Docker late, from a store that was restored from a backup, or from a
node that was down at a transfer's own clean-up. `scratch.py` does the removal; this module decides when.

A sweep also looks for the volumes of swaps that the store has lost. The clean-up of a restore then deals with them.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.late_calls import LATE_S
from skep.controller.loop.supervisor import Supervisor
from skep.controller.stack_backups.plans import StackTransferPlanner
from skep.controller.stack_backups.scratch import ScratchCleaner
from skep.model.errors import NotReadyError, UnavailableError
from skep.ports import Clock

# The limits of the pause after a sweep that has left something. It grows while a node stays down.
PAUSE_MIN_S = 30.0
PAUSE_MAX_S = 600.0


@dataclass(slots=True)
class _Sweep:
    """The pending sweep of one cluster. A late request may create more until the monotonic time `late_until_s`."""

    cluster: str
    late_until_s: float = 0.0


class ScratchSweeper:
    """Sweeps a Swarm after each stack transfer. A new leader also sweeps each Swarm that uses backups.

    A cluster's task ends once it has been seen clean at a time when no late request can arrive any more.
    """

    def __init__(
        self, planner: StackTransferPlanner, scratch: ScratchCleaner, clock: Clock, supervisor: Supervisor
    ) -> None:
        self._records = planner.records
        self._cluster_volumes = planner.cluster_volumes
        self._policies = planner.policies
        self._scratch = scratch
        self._clock = clock
        self._spared: set[str] = set()
        self._tasks = KeyedTasks(supervisor, "scratch volumes", self._step)
        self._records.listeners.append(self._after_change)

    async def run(self) -> None:
        """Start a sweep of each cluster that has a stack or volume with a policy, or a stack with past transfers."""
        for stack in (await self._policies.stacks()).values():
            self._start(stack.cluster)
        for volume in (await self._policies.all()).values():
            self._start(volume.cluster)
        for record in self._records.all():
            self._after_change(record.stack)

    @contextmanager
    def sparing(self, cluster: str, owner: str) -> Iterator[None]:
        """Leave the objects of an owner that is not stored alone during the block, and sweep afterwards."""
        self._spared.add(owner)
        try:
            yield
        finally:
            self._spared.remove(owner)
            self._start(cluster)

    def _after_change(self, stack: str) -> None:
        """Start a sweep if the stack's newest transfer has ended."""
        record = self._records.of(stack)
        if record.transfers and not record.active:
            self._start(record.transfers[0].cluster)

    def _start(self, cluster: str) -> None:
        """Start the cluster's task, or extend the one that runs."""
        sweep = self._tasks.get(cluster) or _Sweep(cluster)
        sweep.late_until_s = self._clock.monotonic_s() + LATE_S
        self._tasks.start(cluster, sweep)

    async def _step(self, sweep: _Sweep) -> float | None:
        """Sweep once. Returns the pause before the next sweep, or None if no other is needed."""
        if sweep.cluster not in await self._cluster_volumes.clusters.names() or self._cluster_volumes.is_plain(
            sweep.cluster
        ):
            return None
        began_s = self._clock.monotonic_s()
        is_clean = False
        with suppress(UnavailableError, NotReadyError):
            has_no_scratch = await self._scratch.sweep(sweep.cluster, self._is_unfinished)
            is_clean = await self._cluster_volumes.marks.adopt_swaps(sweep.cluster) and has_no_scratch
        if not is_clean:  # pause for a tenth of the time for which the cluster should have been clean
            overdue_s = began_s - sweep.late_until_s
            return min(PAUSE_MAX_S, max(PAUSE_MIN_S, overdue_s / 10))
        if began_s < sweep.late_until_s:
            return max(1.0, sweep.late_until_s - began_s)  # look once more, after the last possible late request
        return None

    def _is_unfinished(self, owner: str) -> bool:
        """Whether the work with this owner ID still runs or cleans up. A sweep leaves its objects alone."""
        return owner in self._spared or any(stored.owner == owner for stored in self._records.unfinished())
