"""The stored effects of restores on a stack's one-shot jobs. `planner/stack_backups/undone_jobs.py` has the rules.

A job is *undone* if a restore has brought back data that lacks its work, such as the column that a migration added.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class RestoredBackup:
    """The backup that a restore reads. Its data is of the wall time `set_s`.

    owner: the owner ID of the stack's restore, or else that of the transfer of its volumes.
    images: as in `BackupSet`.
    is_partial: the restore leaves some of the stack's backed-up volumes as they are.
    is_undo: the data is that which an earlier restore has replaced.
    """

    owner: str
    cluster: str
    set_s: float
    images: tuple[tuple[str, str], ...] = ()
    is_partial: bool = False
    is_undo: bool = False


@dataclass(frozen=True, slots=True)
class ReplacedData:
    """The place of a volume's data from before a restore: the snapshot `saved`, or the node `home_id`, or neither."""

    volume: str
    saved: str = ""
    home_id: str = ""


@dataclass(frozen=True, slots=True)
class JobMark:
    """The effect of a restore on a job, which goes by its full name. Only a job's newest mark counts.

    transfer_id: that of the transfer which has filled the volumes.
    is_undone: false if the restore has brought back the work that an earlier one had undone.
    image: the job's image in the restored backup, or empty if that lacks the job.
    restored_s: the wall time at which the volumes had the restored data.
    task_s: a task that was created after this time, by the Swarm's clock, has run on the restored data.
    replaced: the volumes whose earlier data takes the mark back.
    """

    job: str
    transfer_id: str
    cluster: str
    is_undone: bool
    image: str
    restored_s: float
    task_s: float
    replaced: tuple[ReplacedData, ...] = ()
