"""Tracks the one-shot jobs that restores have undone. `planner/stack_backups/undone_jobs.py` has the rules.

A restore stores its backup's images when it begins. Each reader works out the marks from these and from the stored
transfers, runs and ledgers, so no deploy or backup can come between a restore and its marks. The stack's reconciler
stores the result, because those records expire. Nothing here calls an engine.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile

from skep.controller.loop.observations import Observations
from skep.controller.runs.records import RunRecords
from skep.controller.state.released_builds import live_history, rolled_back_jobs
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import stack_of
from skep.controller.state.stack_transfers import StackTransferRecords
from skep.controller.state.stack_workloads import OwnedWorkloads
from skep.controller.volume_pins import Pins
from skep.controller.workloads.swarm.actuator import ServiceActuator
from skep.model.docker.images import unaliased
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.stack_backups.stack_transfers import StoredStackTransfers
from skep.model.stack_backups.undone_jobs import JobMark, RestoredBackup
from skep.model.stacks.service_roles import is_one_shot
from skep.planner.render.stack_service import origin_of
from skep.planner.stack_backups import undone_jobs as rules
from skep.planner.stack_backups.undone_jobs import JobFacts
from skep.planner.volume_backups.stack_volumes import transfer_id
from skep.ports import Clock
from skep.store.documents import SpecDocument, readable, spec_of


@dataclass(frozen=True, slots=True)
class UndoneJobs:
    """Tells which jobs of a stack are undone. They go by their full names."""

    catalog: SpecCatalog
    observations: Observations
    records: StackTransferRecords
    runs: RunRecords
    pins: Pins
    clock: Clock

    async def of(self, stack: str) -> dict[str, str]:
        """The stack's undone jobs, each with its image in the restored backup, or "" if that lacks the job."""
        images = rules.undone_images((await self._reviewed(self.records.document(stack))).job_marks)
        existing = {job.name for job in await self._jobs(stack, images)} if images else set()
        return {job: image for job, image in images.items() if job in existing}

    async def notes(self, stack: str, backup: RestoredBackup, times_s: Mapping[str, float]) -> list[str]:
        """The notes for the plan of a restore. `times_s` has the time of the data that each of its volumes gets."""
        marks = (await self._reviewed(self.records.document(stack))).job_marks
        jobs = await self._jobs(stack, {mark.job for mark in marks})
        undone = [job for job in jobs if rules.undoes(backup, times_s, job, _marks_of(job, marks))]
        document = await self.catalog.get(Key(Kind.STACK, stack))
        rolled_back = rolled_back_jobs(stack, live_history(document) if document else ())
        notes = [rules.undone_note([job.name], rolled_back) for job in undone]
        return [*notes, *filter(None, (rules.older_files_note(job, times_s) for job in jobs if job not in undone))]

    async def store(self, stack: str) -> None:
        """Store the stack's marks as they are now. If its document has just changed, that wakes the caller again."""
        before = self.records.document(stack)
        after = await self._reviewed(before)

        def with_marks(current: StoredStackTransfers) -> StoredStackTransfers:
            if (current.job_marks, current.unmarked) != (before.job_marks, before.unmarked):
                return current
            return replace(current, job_marks=after.job_marks, unmarked=after.unmarked)

        if after != before:
            await self.records.change(stack, with_marks)

    async def _reviewed(self, document: StoredStackTransfers) -> StoredStackTransfers:
        """The document with the effects of the restores, runs and undos since it was stored."""
        if not (document.job_marks or document.unmarked):
            return document
        jobs = await self._jobs(document.stack, {mark.job for mark in document.job_marks})
        clusters = {mark.cluster for mark in document.job_marks}
        restores = [stored for cluster in clusters for stored in self.pins.transfers.of_stack(cluster, document.stack)]
        known = rules.with_saved_data(document.job_marks, restores)
        marks = {job.name: await self._lasting(job, _marks_of(job, known)) for job in jobs}
        active = {stored.owner for stored in document.transfers if stored.transfer.is_active}
        unmarked = []
        for backup in document.unmarked:
            id = transfer_id(document.stack, backup.owner)
            transfers = self.pins.transfers.of_stack(backup.cluster, document.stack)
            restore = next((stored for stored in transfers if stored.transfer.id == id), None)
            if restore and rules.has_filled(restore):
                now_s = self.clock.wall_s()
                marks = {job.name: rules.after_restore(marks[job.name], job, backup, restore, now_s) for job in jobs}
            elif backup.owner in active or (restore and restore.transfer.is_active):
                unmarked.append(backup)
        # A job that was freed may be adopted again, without a run.
        of_absent = [mark for mark in document.job_marks if mark.job not in marks]
        of_present = [mark for own in marks.values() for mark in own]
        return replace(document, job_marks=(*of_present, *of_absent), unmarked=tuple(unmarked))

    async def _lasting(self, job: JobFacts, marks: Sequence[JobMark]) -> Sequence[JobMark]:
        """The job's marks that no run or undo has ended."""
        if not (marks := rules.after_runs(marks, job)):
            return ()
        cluster = marks[0].cluster
        if self.pins.transfers.holder(cluster, (data.volume for mark in marks for data in mark.replaced)):
            homes = {}  # a move sets its pin before it counts as the volume's last fill
        else:
            homes = {volume: pin.node_id for volume, pin in (await self.pins.stored(cluster)).items()}
        return rules.after_undos(marks, self.pins.transfers.last_fills(cluster), homes)

    async def _jobs(self, stack: str, marked: Collection[str]) -> list[JobFacts]:
        """The stack's one-shot jobs. A service that has completed is one, and stays one while it is `marked`.

        The restart policy alone does not count: a worker that never ends could never lose its mark.
        """
        known = {*marked, *await self._awaited(stack)}
        owned = (await OwnedWorkloads(self.catalog).of(stack)).values()
        workloads = [(workload, _spec(workload)) for workload in owned if not (workload.removed or workload.fault)]
        options = (origin_of(spec).options for _, spec in workloads)
        databases = frozenset(own.dump_of for own in options if own.is_dumped)
        jobs = []
        for workload, spec in workloads:
            origin = origin_of(spec)
            job = await self._facts(workload, spec, databases)
            has_job_mode = spec.restart.once and is_one_shot(origin.body, origin.options)
            if job.has_completed or has_job_mode or (job.name in known and spec.restart.may_complete):
                jobs.append(job)
        return sorted(jobs, key=lambda job: job.name)

    async def _awaited(self, stack: str) -> set[str]:
        """The services whose completion others wait for in any kept revision."""
        document = await self.catalog.get(Key(Kind.STACK, stack))
        revisions = readable(document.history) if document else ()
        return {f"{stack}_{job}" for revision in revisions for job in stack_of(revision.spec).contents.awaited}

    async def _facts(self, workload: SpecDocument, spec: WorkloadSpec, databases: frozenset[str]) -> JobFacts:
        record = await self.observations.record(workload.key)
        seen = self.observations.seen(workload.key)
        runs = self.runs.known(spec.name)
        return JobFacts(
            spec.name,
            unaliased(record.image or spec.image),
            volumes=frozenset(mount.source for mount in spec.mounts),
            databases=databases,
            has_completed=bool(record.ledger.completed),
            changed_s=_changed_s(workload),
            tasks=seen.actuator.tasks if seen and isinstance(seen.actuator, ServiceActuator) else (),
            runs=runs.history.of_job if runs else (),
        )


def _marks_of(job: JobFacts, marks: Sequence[JobMark]) -> list[JobMark]:
    return [mark for mark in marks if mark.job == job.name]


def _spec(workload: SpecDocument) -> WorkloadSpec:
    spec = spec_of(workload.spec)
    assert isinstance(spec, WorkloadSpec)
    return spec


def _changed_s(workload: SpecDocument) -> float:
    """The wall time of the revision that has brought the workload's spec, or that has last run it again."""
    rerun = workload.restarted.generation if workload.restarted else 0
    same = takewhile(lambda revision: revision.spec == workload.spec and revision.generation >= rerun, workload.history)
    return min((revision.when_s for revision in same), default=0.0)
