"""Decides which one-shot jobs a restore undoes, and when their work is back.

For example, the job `migrate` adds a column at noon, and a user then restores the backup of 03:00. The column is gone,
but the job still counts as completed, so no deploy would run it again. The job is *undone*.

The restore must not run the job, because that migration may be the very reason for the restore. It changes no spec or
ledger either, since that could start the job at once. It only *marks* the job, so that the user is told, and so that
the next release can run it: see `controller/stacks/reruns.py`.

A successful run ends a mark, and so does the undoing of the restore. A job has a mark for each such restore, newest
first, because an older one counts again if the later restores are undone.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.docker.engine import Task
from skep.model.docker.images import same_image
from skep.model.runs.runs import Run, RunState
from skep.model.stack_backups.stack_transfers import StoredStackTransfers
from skep.model.stack_backups.undone_jobs import JobMark, ReplacedData, RestoredBackup
from skep.model.volume_backups.transfers import OldCopy, StoredTransfer, TransferItem, TransferKind
from skep.planner.stack_backups.records import KEPT
from skep.planner.volume_backups.orders import owner_of
from skep.planner.volume_backups.plans import transfer_id

ROLLED_BACK_JOB = "belongs to a release that was rolled back, and would repeat that release's changes to the data"

_STARTED = frozenset({"running", "complete", "failed"})
"""The states of a task whose program has run."""


@dataclass(frozen=True, slots=True)
class JobFacts:
    """A one-shot job of a stack, by its full name.

    volumes: those that it mounts. databases: the volumes of its stack's databases.
    has_completed: its ledger says so. That outlives its `tasks`.
    changed_s: the wall time of the last deploy that may have run it. `spec_s` is that of the first with its spec.
    runs: those that users have started with its own command.
    images: the wall time and the image of each kept revision, newest first.
    """

    name: str
    image: str
    volumes: frozenset[str] = frozenset()
    databases: frozenset[str] = frozenset()
    has_completed: bool = False
    changed_s: float = 0.0
    tasks: Sequence[Task] = ()
    runs: Sequence[Run] = ()
    images: Sequence[tuple[float, str]] = ()
    spec_s: float = 0.0

    @property
    def task_s(self) -> float:
        """The creation time of its newest task that has run, or 0."""
        return max((task.created_s for task in self.tasks if task.state in _STARTED), default=0.0)

    @property
    def last_run_s(self) -> float:
        """The time of its last run, or 0 if it has had none."""
        deployed_s = self.task_s or (self.changed_s if self.has_completed else 0.0)
        by_hand = (run.result_s for run in self.runs if run.state is RunState.SUCCEEDED)
        return max([deployed_s, *by_hand])


# --- Restores


def data_time_s(item: TransferItem, restores: Iterable[StoredTransfer], old_copies: Iterable[OldCopy]) -> float:
    """The wall time of the data that a restore gives a volume, or 0 if it gets none.

    Replaced data and old copies are saved later than their services have left them.
    """
    if not item.snapshot:
        return 0.0
    replaced = (other.halted_s for other in restores if any(own.saved == item.snapshot for own in other.items))
    left = (copy.since_s for copy in old_copies if copy.snapshot == item.snapshot)
    return next(filter(None, (*replaced, *left)), item.snapshot_s)


def of_volumes(
    restore: StoredTransfer,
    times_s: Mapping[str, float],
    jobs: Sequence[JobFacts],
    marks: Sequence[JobMark],
    *,
    is_partial: bool,
) -> RestoredBackup:
    """The backup of a stack whose volumes get the data of `times_s`, without a set that names the images of its jobs.

    The time of its databases counts, if any is among them. A job had the image of its last revision until then,
    unless one of the stack's `marks` had undone it.
    """
    databases = {volume for job in jobs for volume in job.databases}
    set_s = min((times_s[volume] for volume in databases.intersection(times_s)), default=max(times_s.values()))
    images = {job.name: image for job in jobs for when_s, image in reversed(job.images) if when_s <= set_s}
    images |= undone_images([mark for mark in marks if mark.restored_s <= set_s])
    known = tuple((job, image) for job, image in images.items() if image)
    return RestoredBackup(owner_of(restore), restore.transfer.cluster, set_s, known, is_partial)


def with_expected(document: StoredStackTransfers, backup: RestoredBackup) -> StoredStackTransfers:
    """Add the backup of a restore that is yet to count, unless the document has it."""
    is_known = any(other.owner == backup.owner for other in document.unmarked)
    return document if is_known else replace(document, unmarked=(*document.unmarked, backup))


def restore_of(stack: str, backup: RestoredBackup, restores: Iterable[StoredTransfer]) -> StoredTransfer | None:
    """The transfer that fills volumes from the stack's backup, if it has been stored and is still kept."""
    id = transfer_id(stack, backup.owner)
    return next((stored for stored in restores if stored.transfer.id == id or owner_of(stored) == backup.owner), None)


def undoes(backup: RestoredBackup, filled: Collection[str], job: JobFacts, marks: Sequence[JobMark]) -> bool:
    """Whether the data lacks the job's work after a restore of the volumes `filled`. `marks` are the job's."""
    if not _concerns(backup, filled, job):
        return False
    image = dict(backup.images).get(job.name)
    # A later run of the same job has only repeated the work that the replaced data has.
    worked_s = job.spec_s if backup.is_undo else job.last_run_s
    if image is None or not _is_same_build(image, job.image) or backup.set_s < worked_s:
        return True
    # The backup is newer than the last run, but an earlier restore may have come between them.
    return next((mark.is_undone for mark in marks if mark.restored_s <= backup.set_s), False)


def _concerns(backup: RestoredBackup, filled: Collection[str], job: JobFacts) -> bool:
    """Whether a restore replaces data on which the job has worked."""
    if not job.last_run_s:
        return False
    fills_databases = bool(job.databases) and job.databases.issubset(filled)
    return not backup.is_partial or fills_databases or not job.volumes.isdisjoint(filled)


def _is_same_build(recorded: str, image: str) -> bool:
    """Compare two images by their digests, or by their tags unless both have one."""
    recorded_tag, _, recorded_digest = recorded.partition("@")
    tag, _, digest = image.partition("@")
    return digest == recorded_digest if digest and recorded_digest else same_image(tag, recorded_tag)


def has_filled(restore: StoredTransfer) -> bool:
    """Whether the services get the restored data. That is final, even if they then fail to start."""
    return any(item.fill == "pinned" for item in restore.items)


def after_restore(
    marks: Sequence[JobMark], job: JobFacts, backup: RestoredBackup, restore: StoredTransfer, now_s: float
) -> Sequence[JobMark]:
    """The job's marks once the transfer `restore` has filled its volumes from the backup."""
    filled = [item.volume for item in restore.items]
    is_undone = undoes(backup, filled, job, marks)
    is_brought_back = bool(marks) and _concerns(backup, filled, job)
    if not (is_undone or is_brought_back):
        return marks
    worked_on = [item for item in restore.items if item.volume in job.volumes | job.databases]
    restored_s = restore.transfer.ended_s or now_s
    mark = JobMark(
        job.name,
        restore.transfer.id,
        backup.cluster,
        is_undone,
        image=dict(backup.images).get(job.name, ""),
        restored_s=restored_s,
        task_s=job.task_s or restored_s,
        replaced=tuple(_replaced_by(restore, item) for item in worked_on or restore.items),
    )
    return [mark, *marks][:KEPT]


def with_saved_data(marks: Sequence[JobMark], restores: Iterable[StoredTransfer]) -> Sequence[JobMark]:
    """Add to the marks the snapshots that their restores have taken since. A swap saves the old data afterwards."""
    saved = {(restore.transfer.id, item.volume): item.saved for restore in restores for item in restore.items}

    def completed(mark: JobMark, data: ReplacedData) -> ReplacedData:
        return (
            data if data.saved or data.home_id else replace(data, saved=saved.get((mark.transfer_id, data.volume), ""))
        )

    return [replace(mark, replaced=tuple(completed(mark, data) for data in mark.replaced)) for mark in marks]


def _replaced_by(restore: StoredTransfer, item: TransferItem) -> ReplacedData:
    has_changed_node = item.home_id not in ("", restore.target_of(item)[0])
    return (
        ReplacedData(item.volume, home_id=item.home_id) if has_changed_node else ReplacedData(item.volume, item.saved)
    )


# --- The end of a mark


def after_runs(marks: Sequence[JobMark], job: JobFacts) -> Sequence[JobMark]:
    """The job's marks, or none if it has succeeded on the restored data."""
    if not marks:
        return marks
    mark = marks[0]
    has_new_task = any(task.state == "complete" and task.created_s > mark.task_s for task in job.tasks)
    successes = (run for run in job.runs if run.state is RunState.SUCCEEDED)
    has_new_run = any((run.started_s or run.created_s) >= mark.restored_s for run in successes)
    return () if has_new_run or (has_new_task and job.has_completed) else marks


def after_undos(
    marks: Sequence[JobMark], fills: Mapping[str, StoredTransfer], homes: Mapping[str, str]
) -> Sequence[JobMark]:
    """A job's marks without those of a restore that was reverted, and of all later ones.

    By volume, `fills` has the last transfer that has filled it, and `homes` the ID of the node that its pin names.
    An undo that has a mark of its own drops none, so that it can be undone in turn.
    """
    marking = {mark.transfer_id for mark in marks}

    def is_back(mark: JobMark, data: ReplacedData) -> bool:
        fill = fills.get(data.volume)
        if fill is None:
            return False
        if fill.transfer.id == mark.transfer_id:  # a later move may have taken the restored data to the old node
            return homes.get(data.volume) == data.home_id
        is_unmarked_restore = fill.transfer.kind is TransferKind.RESTORE and fill.transfer.id not in marking
        return is_unmarked_restore and bool(data.saved) and fill.item_of(data.volume).snapshot == data.saved

    taken_back = (index for index, mark in enumerate(marks) if all(is_back(mark, data) for data in mark.replaced))
    return marks[max(taken_back, default=-1) + 1 :]


# --- Reading


def undone_images(marks: Sequence[JobMark]) -> dict[str, str]:
    """The undone jobs, each with the image that matches the data, or ""."""
    newest = {mark.job: mark for mark in reversed(marks)}
    return {job: newest[job].image for job in sorted(newest) if newest[job].is_undone}


def undone_note(jobs: Iterable[str], rolled_back: Collection[str], unfinished: Collection[str] = ()) -> str:
    """Name the undone jobs, each with its advice. Empty if there are none.

    A job that is `rolled_back` or `unfinished` may be the very reason for the restore, so its advice has no command.
    """

    def advice(job: str) -> str:
        if job in rolled_back:
            return (
                f"Do not run it: it {ROLLED_BACK_JOB}. If the backup is older than the running release too, deploy "
                "that release again, which runs its own job"
            )
        if job in unfinished:
            return "Its newest release has not completed. If that has failed, correct the job, and deploy"
        return f"If the running release needs it, run `skep job run {job} --wait`"

    return "; ".join(f"the restored data lacks the last run of {job}. {advice(job)}" for job in jobs)


def older_files_note(job: JobFacts, times_s: Mapping[str, float]) -> str:
    """Name a job whose last run is in the restored dumps, but not in the older files of its volumes. Empty otherwise.

    Such a job is not marked. A migration often mounts the uploads without writing them, and must not be repeated.
    """
    volumes = sorted(volume for volume in job.volumes if times_s.get(volume, job.last_run_s) < job.last_run_s)
    if not volumes:
        return ""
    return (
        f"the restored files of {', '.join(volumes)} are from before the last run of {job.name}. If it writes "
        f"there, run `skep job run {job.name} --wait`"
    )
