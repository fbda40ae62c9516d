"""Keeps the jobs of all nodes together within the logins that an SFTP server allows.

Each run of restic logs in once, and storage providers commonly refuse more than ten logins at a time.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from skep.model.errors import NotReadyError
from skep.model.restic.restic import Order, Repository
from skep.planner.volume_backups.restic_batches import SLOTS_MAX
from skep.ports import Clock

LOGINS_MAX = 10
"""The most logins of a repository."""

ROUTINE_MAX = 8
"""The most logins that a job may leave in use if nobody waits for it. The rest are kept for urgent jobs."""

UNSEEN_S = 30.0
"""A job that nobody has observed for this long counts no more. It was given up, perhaps with its node."""


class LoginsTakenError(NotReadyError):
    """The job must wait until another job on its repository has ended."""


@dataclass(slots=True)
class _Share:
    """The logins of one job, which was last seen to run at the monotonic time `seen_s`."""

    repository: str
    logins: int
    seen_s: float


class SftpLogins:
    """The logins that the running jobs may use. None of this is stored: a new leader counts the jobs that it sees."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._shares: dict[str, _Share] = {}

    def take(self, orders: Sequence[Order], repository: Repository | None, *, is_urgent: bool) -> int:
        """How many of a new job's orders may run at a time. Raises LoginsTakenError if none may.

        A batch gets half of the free logins, so that those of other nodes need not wait for it.
        """
        if not (repository and repository.is_sftp):
            return SLOTS_MAX
        job = orders[0].name
        now_s = self._clock.monotonic_s()
        self._shares = {name: share for name, share in self._shares.items() if now_s - share.seen_s < UNSEEN_S}
        if job not in self._shares:
            used = sum(share.logins for share in self._shares.values() if share.repository == repository.name)
            if used >= (LOGINS_MAX if is_urgent else ROUTINE_MAX):
                raise LoginsTakenError(f"other jobs use all SFTP logins of repository {repository.name}")
            logins = min(_widest_stage(orders), max(1, (ROUTINE_MAX - used) // 2))
            self._shares[job] = _Share(repository.name, logins, now_s)
        return self._shares[job].logins

    def keep(self, orders: Sequence[Order], repository: Repository | None) -> None:
        """Note that a job still runs. One of an earlier leader may have the largest share."""
        if repository and repository.is_sftp:
            presumed = _Share(repository.name, min(len(orders), ROUTINE_MAX // 2), 0.0)
            self._shares.setdefault(orders[0].name, presumed).seen_s = self._clock.monotonic_s()

    def give_back(self, job: str) -> None:
        """Free the logins of a job that has ended."""
        self._shares.pop(job, None)


def _widest_stage(orders: Sequence[Order]) -> int:
    """The most orders of a job that could run side by side."""
    return max(Counter(order.place.stage if order.place else 0 for order in orders).values())
