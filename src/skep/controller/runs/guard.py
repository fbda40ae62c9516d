"""Keeps a workload from starting on a volume that a run writes, and removes the runs of a deleted workload."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from skep.controller.loop.backend import Backend, Resolved
from skep.controller.runs.records import RunRecords
from skep.controller.runs.runner import Runner
from skep.model.spec import WorkloadSpec
from skep.model.state import Record
from skep.planner.runs.history import awaited_run
from skep.store.documents import SpecDocument, spec_of

POLL_S = 1.0


@dataclass(frozen=True, slots=True)
class RunGuard:
    """Implements `Backend` as a wrapper of the workloads' backend. It reads nothing for a workload without runs."""

    backend: Backend
    records: RunRecords
    runner: Runner

    async def resolve(self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]) -> Resolved:
        """Resolve the workload, and make it wait while a run claims its volumes, or until its runs are removed."""
        spec = spec_of(document.spec)
        assert isinstance(spec, WorkloadSpec)
        resolved = await self.backend.resolve(document, record, world)
        if document.removed:
            why = await self.runner.clean_up(document.key.name) if self.records.known(document.key.name) else ""
            return replace(resolved, lingers=resolved.lingers or why, poll_s=POLL_S) if why else resolved
        claims = [claim for claim in self.records.claims() if claim.run.cluster in ("", resolved.cluster)]
        hold = "" if resolved.desired.hold or resolved.desired.stopped else awaited_run(spec, claims)
        return replace(resolved, desired=replace(resolved.desired, hold=hold), poll_s=POLL_S) if hold else resolved

    async def forgotten(self, document: SpecDocument, world: Sequence[SpecDocument]) -> None:
        await self.backend.forgotten(document, world)
