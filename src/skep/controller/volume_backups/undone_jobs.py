"""Tracks the one-shot jobs that restores have undone. `planner/stack_backups/undone_jobs.py` has the rules.

Before a restore stops anything, each stack that mounts its volumes has stored the time and the images of the data that
it gets. Each reader works out the marks from these and from the stored transfers, runs and ledgers, so no deploy or
backup can come between a restore and its marks. The stack's reconciler stores the result, because those records expire.
Nothing here calls an engine.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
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
from skep.model.volume_backups.transfers import StoredTransfer, TransferKind
from skep.model.volumes.volumes import kept_volumes
from skep.planner.render.stack_service import origin_of
from skep.planner.stack_backups import undone_jobs as rules
from skep.planner.stack_backups.undone_jobs import JobFacts
from skep.planner.volumes.databases import server_volumes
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

    async def note(self, stack: str, undone: Sequence[str]) -> str:
        """Name these undone jobs of the stack, each with its advice."""
        document = await self.catalog.get(Key(Kind.STACK, stack))
        rolled_back = rolled_back_jobs(stack, live_history(document) if document else ())
        unfinished = [job.name for job in await self._jobs(stack, undone) if not job.has_completed]
        return rules.undone_note(undone, rolled_back, unfinished)

    async def notes(self, stack: str, backup: RestoredBackup, times_s: Mapping[str, float]) -> list[str]:
        """The notes for the plan of a restore. `times_s` has the time of the data that each of its volumes gets."""
        marks = (await self._reviewed(self.records.document(stack))).job_marks
        jobs = await self._jobs(stack, {mark.job for mark in marks})
        undone = [job for job in jobs if rules.undoes(backup, times_s, job, _marks_of(job, marks))]
        notes = [await self.note(stack, [job.name]) for job in undone]
        return [*notes, *filter(None, (rules.older_files_note(job, times_s) for job in jobs if job not in undone))]

    async def notes_on(self, restore: StoredTransfer) -> list[str]:
        """The `notes` for the plan of a transfer, for each stack but its own."""
        times_s = self._data_times(restore)
        backups = await self._backups_of(restore, times_s)
        return [note for stack, backup in backups.items() for note in await self.notes(stack, backup, times_s)]

    async def expect(self, transfer: StoredTransfer) -> None:
        """Store what a transfer brings back, if it is a restore. This can be repeated until its stop.

        The restore of a stack has done so for that stack already, from its set.
        """
        for stack, backup in (await self._backups_of(transfer, self._data_times(transfer))).items():
            await self.records.change(stack, partial(rules.with_expected, backup=backup))

    async def _backups_of(self, restore: StoredTransfer, times_s: Mapping[str, float]) -> dict[str, RestoredBackup]:
        """The data that a restore brings to each stack with jobs, apart from the stack whose set it reads."""
        transfer = restore.transfer
        if transfer.kind is not TransferKind.RESTORE or not restore.on_swarm:
            return {}
        written = defaultdict[str, set[str]](set)
        for spec in await self.pins.declared(transfer.cluster):
            if spec.stack and spec.stack.stack != transfer.stack:
                written[spec.stack.stack].update(kept_volumes(spec, written=True))
        saved = {item.saved for earlier in self.pins.transfers.restores(transfer.cluster) for item in earlier.items}
        is_undo = all(item.snapshot and item.snapshot in saved for item in restore.items)
        backups = {}
        for stack, volumes in written.items():
            own_times_s = {volume: time_s for volume, time_s in times_s.items() if volume in volumes}
            if not own_times_s:
                continue
            marks = (await self._reviewed(self.records.document(stack))).job_marks
            if jobs := await self._jobs(stack, {mark.job for mark in marks}):
                is_partial = not volumes.issubset(times_s)
                backup = rules.of_volumes(restore, own_times_s, jobs, marks, is_partial=is_partial)
                backups[stack] = replace(backup, is_undo=is_undo)
        return backups

    def _data_times(self, restore: StoredTransfer) -> dict[str, float]:
        records = self.pins.transfers
        cluster = restore.transfer.cluster
        earlier = records.restores(cluster)
        return {
            item.volume: rules.data_time_s(item, earlier, records.document(cluster, item.volume).old_copies)
            for item in restore.items
        }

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
        clusters = {mark.cluster for mark in document.job_marks} | {backup.cluster for backup in document.unmarked}
        restores = [stored for cluster in clusters for stored in self.pins.transfers.restores(cluster)]
        known = rules.with_saved_data(document.job_marks, restores)
        marks = {job.name: rules.after_runs(_marks_of(job, known), job) for job in jobs}
        active = {stored.owner for stored in document.transfers if stored.transfer.is_active}
        unmarked = []
        for backup in document.unmarked:
            restore = rules.restore_of(document.stack, backup, restores)
            if restore and rules.has_filled(restore):
                now_s = self.clock.wall_s()
                marks = {job.name: rules.after_restore(marks[job.name], job, backup, restore, now_s) for job in jobs}
            elif backup.owner in active or (restore and restore.transfer.is_active):
                unmarked.append(backup)
        # A job that was freed may be adopted again, without a run.
        of_absent = [mark for mark in document.job_marks if mark.job not in marks]
        of_present = [mark for own in marks.values() for mark in await self._lasting(own)]
        return replace(document, job_marks=(*of_present, *of_absent), unmarked=tuple(unmarked))

    async def _lasting(self, marks: Sequence[JobMark]) -> Sequence[JobMark]:
        """Those of a job's marks that no undo has ended."""
        if not marks:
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
        databases = _databases([spec for _, spec in workloads])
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
            images=_images(workload),
            spec_s=_spec_s(workload),
        )


def _databases(specs: Sequence[WorkloadSpec]) -> frozenset[str]:
    """The volumes of a stack's dumped services, or else those of its database servers."""
    options = (origin_of(spec).options for spec in specs)
    dumped = frozenset(own.dump_of for own in options if own.is_dumped)
    return dumped or frozenset(volume for spec in specs for volume in server_volumes(spec))


def _marks_of(job: JobFacts, marks: Sequence[JobMark]) -> list[JobMark]:
    return [mark for mark in marks if mark.job == job.name]


def _spec(workload: SpecDocument) -> WorkloadSpec:
    spec = spec_of(workload.spec)
    assert isinstance(spec, WorkloadSpec)
    return spec


def _images(workload: SpecDocument) -> tuple[tuple[float, str], ...]:
    """The wall time and the image of each kept revision, newest first."""
    specs = ((revision, spec_of(revision.spec)) for revision in readable(workload.history))
    return tuple((revision.when_s, unaliased(spec.image)) for revision, spec in specs if isinstance(spec, WorkloadSpec))


def _changed_s(workload: SpecDocument) -> float:
    """The wall time of the revision that has brought the workload's spec, or that has last run it again."""
    return _spec_s(workload, workload.restarted.generation if workload.restarted else 0)


def _spec_s(workload: SpecDocument, since: int = 0) -> float:
    """The wall time from which the workload has had its spec, without the generations before `since`."""
    same = takewhile(lambda revision: revision.spec == workload.spec and revision.generation >= since, workload.history)
    return min((revision.when_s for revision in same), default=0.0)
