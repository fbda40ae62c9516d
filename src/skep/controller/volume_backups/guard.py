"""Keeps workloads stopped, and runs waiting, while a transfer needs their volumes.

A transfer never writes its stop into a workload's document. Instead, each reconcile asks here whether a transfer needs
one of the workload's volumes, and if so treats the workload as stopped. That has two advantages:

- A service that is deployed in the middle of a restore is stopped too, and cannot write to the half-restored volume.
- If a user stops a service during a backup, the end of the backup does not start it. There is no stop to take back.

A half-restored volume keeps its workloads stopped in the same way, even after the transfer has ended.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import replace

from skep.controller.clusters.topology import Topology
from skep.controller.loop.backend import Backend, Resolved
from skep.controller.state.revisions import must_not_run
from skep.controller.state.specs import SpecCatalog
from skep.controller.volume_backups.marks import Marks
from skep.model.errors import NotFoundError, NotReadyError, UnavailableError
from skep.model.lifecycle import Stop
from skep.model.runs.runs import Run
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.state import Record
from skep.model.volumes.volumes import is_local
from skep.planner.volume_backups.records import Halt, halt_of, run_block
from skep.planner.volume_backups.transitions import expired
from skep.ports import Clock
from skep.store.documents import SpecDocument, spec_of

RECALL_S = 2.0
"""The pause before the next reconcile, after the marks of partial copies could not be read."""


class TransferGuard:
    """Wraps the `Backend` of workloads, and keeps one stopped while a transfer or a half-restored volume needs that.

    While no transfer is active, it only reads the marks of partial copies, once in each term. `wake` asks for a
    reconcile.
    """

    def __init__(
        self, backend: Backend, marks: Marks, topology: Topology, clock: Clock, wake: Callable[[Key], None]
    ) -> None:
        self._backend = backend
        self._topology = topology
        self._clock = clock
        self._wake = wake
        self._marks = marks
        self._records = marks.records
        self._halted: dict[Key, tuple[str, WorkloadSpec, Halt]] = {}
        self._records.listeners.append(self._wake_released)

    async def resolve(self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]) -> Resolved:
        """Resolve a workload as usual, or as a stopped one. If its volumes may be incomplete, its changes are held."""
        why_unknown = await self._recall(document, record, world)
        halt = await self._halt(document, record, world) if self._records.open() else None
        if halt is None:
            resolved = await self._backend.resolve(document, record, world)
            if not why_unknown or resolved.desired.hold or resolved.desired.stopped:
                return resolved
            return replace(resolved, desired=replace(resolved.desired, hold=why_unknown), poll_s=RECALL_S)
        resolved = await self._backend.resolve(replace(document, stopped=Stop("", 0.0)), record, world)
        poll_s = resolved.poll_s
        if halt.deadline_s:  # the reconcile at the deadline ends the stop, even if the driver is stuck
            left_s = max(0.0, halt.deadline_s - self._clock.wall_s())
            poll_s = min(left_s, poll_s or math.inf)
        return replace(resolved, desired=replace(resolved.desired, halted=halt.why), poll_s=poll_s)

    async def _recall(self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]) -> str:
        """Have the store corrected from the cluster's marks. Returns why the workload must wait for that, or ""."""
        spec = spec_of(document.spec)
        if isinstance(spec, WorkloadSpec) and any(map(is_local, spec.mounts)) and not document.removed:
            try:
                await self._marks.recall(record.made_in or self._topology.cluster_of(document, world))
            except (NotFoundError, NotReadyError, UnavailableError) as error:
                return f"cannot find out whether its volumes are complete: {error}"
        return ""

    async def _halt(self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]) -> Halt | None:
        """The stop that the workload's volumes ask for, if any.

        A transfer that is past its deadline is failed first. That is thus stored before the workload starts, so the
        transfer cannot move the pin afterwards.
        """
        spec = spec_of(document.spec)
        cluster = record.made_in or self._topology.cluster_of(document, world)
        assert isinstance(spec, WorkloadSpec)
        if document.removed or must_not_run(document) or not cluster or not self._halt_of(cluster, spec):
            return None
        for stored in self._records.unfinished():
            if expired(stored, self._clock.wall_s()) != stored:
                await self._records.change_transfer(stored.transfer, lambda now: expired(now, self._clock.wall_s()))
        if halt := self._halt_of(cluster, spec):
            self._halted[document.key] = (cluster, spec, halt)
        return halt

    def _halt_of(self, cluster: str, spec: WorkloadSpec) -> Halt | None:
        return halt_of(spec, self._records.open(cluster))

    def _wake_released(self, cluster: str, volume: str) -> None:
        """Ask for a reconcile of each stopped workload whose stop has ended or changed."""
        for key, (place, spec, halt) in list(self._halted.items()):
            if self._halt_of(place, spec) != halt:
                del self._halted[key]
                self._wake(key)

    async def forgotten(self, document: SpecDocument, world: Sequence[SpecDocument]) -> None:
        await self._backend.forgotten(document, world)


async def block_of_run(marks: Marks, catalog: SpecCatalog, run: Run) -> str:
    """Why the run must not start now, or ""."""
    document = await catalog.get(Key(Kind.WORKLOAD, run.workload))
    spec = spec_of(document.spec) if document else None
    if not isinstance(spec, WorkloadSpec):
        return ""
    if spec.mounts:
        await marks.recall(run.cluster)
    return run_block(spec, run.created_s, marks.records.open(run.cluster))
