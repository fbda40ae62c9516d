"""Removes the jobs and scratch volumes that no stored transfer names.

They come from a late request, from a store that has gone back in time, or from a node that was down at the clean-up.
"""

from contextlib import suppress
from dataclasses import dataclass

from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.late_calls import LATE_S
from skep.controller.loop.supervisor import Supervisor
from skep.controller.sets.plans import StackPlans
from skep.controller.sets.scratch import Scratch
from skep.model.errors import NotReadyError, UnavailableError
from skep.ports import Clock

PAUSE_MIN_S = 30.0
PAUSE_MAX_S = 600.0
"""The pause grows while a node stays down."""


@dataclass(slots=True)
class _Sweep:
    """A late request may arrive up to the monotonic time `until_s`."""

    cluster: str
    until_s: float = 0.0


class Sweeps:
    """A Swarm with sets is swept at the start of a term and after each transfer, until it is seen clean."""

    def __init__(self, planning: StackPlans, scratch: Scratch, clock: Clock, supervisor: Supervisor) -> None:
        self._records = planning.records
        self._places = planning.places
        self._policies = planning.policies
        self._scratch = scratch
        self._clock = clock
        self._tasks = KeyedTasks(supervisor, "scratch volumes", self._step)
        self._records.listeners.append(self._after_change)

    async def run(self) -> None:
        for stack in (await self._policies.stacks()).values():
            self._start(stack.cluster)
        for record in self._records.all():
            self._after_change(record.stack)

    def _after_change(self, stack: str) -> None:
        record = self._records.of(stack)
        if record.transfers and not record.active:
            self._start(record.transfers[0].cluster)

    def _start(self, cluster: str) -> None:
        sweep = self._tasks.get(cluster) or _Sweep(cluster)
        sweep.until_s = self._clock.monotonic_s() + LATE_S
        self._tasks.start(cluster, sweep)

    async def _step(self, sweep: _Sweep) -> float | None:
        if sweep.cluster not in await self._places.clusters.names() or self._places.is_plain(sweep.cluster):
            return None
        began_s = self._clock.monotonic_s()
        with suppress(UnavailableError, NotReadyError):
            if await self._scratch.sweep(sweep.cluster, self._is_unfinished):
                return max(1.0, sweep.until_s - began_s) if began_s < sweep.until_s else None
        return min(PAUSE_MAX_S, max(PAUSE_MIN_S, (began_s - sweep.until_s) / 10))

    def _is_unfinished(self, owner: str) -> bool:
        return any(stored.owner == owner for stored in self._records.unfinished())
