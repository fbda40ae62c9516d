"""A server's memory of one transfer, of a volume or of a stack: its pace, and the jobs whose creation is in doubt.

A *pass* observes, decides and acts. Most passes find that the transfer must go on waiting, and many of them begin a
*lull*: a time in which only the store or the tasks of a few services can bring news. The store tells of its changes.
Swarm has no events for tasks, so the driver lists them at the pace of its passes, with one call.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Generic, TypeVar

from skep.controller.loop.late_calls import LATE_S
from skep.controller.runs.jobs import Jobs
from skep.controller.volume_backups.sftp_logins import LoginsTakenError
from skep.model.docker.engine import Task
from skep.model.errors import RejectedError, UnavailableError
from skep.model.restic.restic import Cause, JobFailure, JobState
from skep.model.stack_backups.stack_transfers import StoredStackTransfer
from skep.model.volume_backups.transfers import StoredTransfer
from skep.ports import Clock

# A step is observed after a twentieth of its age, within these limits. No event reports the end of a task.
POLL_MIN_S = 0.05
POLL_MAX_S = 2.0

OUTAGE_POLL_S = 0.1
"""The longest pause while services wait for a step, until a hundredth of the step's age is longer."""

CLEANUP_MAX_S = 30.0
"""The longest pause between attempts to remove the jobs of a transfer that has ended."""

LULL_MAX_S = 1.0
"""The longest lull. The pass after it applies the time limits, and sees the changes of nodes and of other services."""

Stored = TypeVar("Stored", StoredTransfer, StoredStackTransfer)


@dataclass(frozen=True, slots=True)
class _Lull:
    """A time without passes. It lasts until the monotonic time `end_s`, or until a task of the `services` changes."""

    services: Sequence[str]
    end_s: float


@dataclass(slots=True)
class JobWork(Generic[Stored]):
    """A driver's memory between the passes of one transfer. None of it is stored, and its times are monotonic.

    stored: the transfer's state at the start of the present pass.
    stage: any value that changes when the transfer gets further. It last did so at `stage_s`.
    done_bytes: the most that the running jobs of this stage have reported.
    progress_s: when the transfer last made progress.
    doubted: by job, when a request to create it may last have been sent without a response.
    refused: the jobs that could not be created, with their outcomes.
    lowered: the jobs whose priority was lowered.
    """

    stored: Stored
    clock: Clock
    stage: object = None
    stage_s: float = 0.0
    done_bytes: int = 0
    progress_s: float = 0.0
    doubted: dict[str, float] = field(default_factory=dict)
    refused: dict[str, JobState] = field(default_factory=dict)
    lowered: set[str] = field(default_factory=set)
    _has_news: bool = False
    _lull: _Lull | None = None
    _tasks: dict[str, Task] | None = None

    def since(self, then_s: float) -> float:
        return self.clock.monotonic_s() - then_s

    @property
    def idle_s(self) -> float:
        """The time since the last progress."""
        return self.since(self.progress_s)

    def begin_pass(self, stored: Stored, stage: object) -> None:
        """Take the state of a new pass. A new `stage` counts as progress."""
        self.stored = stored
        self._has_news = False
        self._lull = None
        if stage != self.stage:
            self.stage = stage
            self.done_bytes = 0
            self._tasks = None
            self.stage_s = self.clock.monotonic_s()
            self.progress_s = self.stage_s

    def begin_lull(self, services: Sequence[str], most_s: float) -> None:
        """Leave out the passes of at most `most_s`, while the tasks of these services stay as they are."""
        if not self._has_news:
            self._lull = _Lull(services, self.clock.monotonic_s() + min(most_s, LULL_MAX_S))

    def note_news(self) -> None:
        """End the lull after a change of the store or an error. The pass that is under way then begins none."""
        self._has_news = True
        self._lull = None

    async def is_in_lull(self, jobs: Jobs) -> bool:
        """Whether the next pass can be left out. This lists the tasks of the lull's services.

        They are compared with a listing from before the last pass, so no change during that pass is missed.
        """
        lull = self._lull
        if lull is None or not lull.services or self.clock.monotonic_s() >= lull.end_s:
            return False
        before = self._tasks
        async with jobs.manager(self.stored.transfer.cluster) as manager:
            self._tasks = {task.id: task for task in await manager.tasks({"service": lull.services})}
        return self._tasks == before and not self._has_news

    def note_progress(self) -> None:
        self.progress_s = self.clock.monotonic_s()

    def note_bytes(self, jobs: Iterable[JobState | None]) -> None:
        """Count it as progress if the jobs have copied more than before."""
        if (done := sum(job.done_bytes for job in jobs if job)) > self.done_bytes:
            self.done_bytes = done
            self.note_progress()

    def pause_s(self, *, has_failed: bool = False, is_outage: bool = False) -> float:
        """The time until the next pass or listing. `is_outage`: services are down until the transfer gets further."""
        most_s = POLL_MAX_S if self.stored.transfer.is_active else CLEANUP_MAX_S
        least_s = POLL_MAX_S / 4 if has_failed else POLL_MIN_S
        if self._lull and not self._lull.services:
            least_s = max(least_s, self._lull.end_s - self.clock.monotonic_s())
        age_s = self.since(self.stage_s)
        if is_outage:
            most_s = min(most_s, max(OUTAGE_POLL_S, age_s / 100))
        return max(least_s, min(most_s, age_s / 20))

    def doubt(self, *jobs: str) -> None:
        """Note that a request to create these jobs may still be on its way."""
        self.doubted |= dict.fromkeys(jobs, self.clock.monotonic_s())

    def is_doubted(self, job: str) -> bool:
        """Whether a late request may still create the job, unless its name is taken."""
        return self.since(self.doubted.get(job, -math.inf)) < LATE_S

    @contextmanager
    def creating(self, job: str) -> Iterator[None]:
        """Wrap the request that creates a job. A rejection becomes its outcome, and no response puts it in doubt.

        The wait for a login is no stall: the jobs that have the logins have time limits of their own.
        """
        try:
            yield
        except LoginsTakenError:
            self.note_progress()
        except RejectedError as error:
            self.refused[job] = JobState(JobFailure(Cause.NOT_STARTED, str(error)))
        except UnavailableError:
            self.doubt(job)
            raise
