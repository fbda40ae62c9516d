"""Words the problems of skep's own server: failing work, a store that takes no writes, lost leases, and a pause."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from skep.model.leadership import LeaseLosses
from skep.model.views.overview import Attention, ProblemView
from skep.planner.explain.object_problems import listing

SERVER = "server"
"""The kind of these problems. Their subject is the name of the controller."""

LASTING_S = 60.0
"""Work that has failed for this long needs a user."""

LOSSES_MIN = 5
"""This many lost leases in a series are a problem. A host's death or a patch round costs fewer."""

ATTEMPTS_MIN = 3
"""The failed attempts after which an expected error counts as lasting.

A step that takes minutes, such as a drain, may meet two passing errors.
"""


@dataclass(frozen=True, slots=True)
class TaskFailure:
    """A step that has failed all `attempts` from `since_s` to `last_s`, lastly with `error`. Waits do not count."""

    subject: str
    error: str
    is_bug: bool
    since_s: float
    last_s: float
    attempts: int

    @property
    def is_lasting(self) -> bool:
        return self.last_s - self.since_s >= LASTING_S and (self.is_bug or self.attempts >= ATTEMPTS_MIN)


def task_problem(controller: str, task: str, failures: Iterable[TaskFailure], since_s: float) -> ProblemView | None:
    """One problem for all subjects of a task. An expected error is none until it lasts."""
    if not (shown := [failure for failure in failures if failure.is_bug or failure.is_lasting]):
        return None
    first = shown[0]
    subjects = listing(sorted(failure.subject for failure in shown if failure.subject))
    cause = f"its work on {task} is failing"
    if subjects:
        cause += f" ({subjects})"
    bug = "This is a bug in skep. Report it with the traceback in the leader's log. A restart of the server may help."
    return replace(
        _problem(controller, task.replace(" ", "-"), "WorkFailing", cause, first.error, since_s),
        attention=Attention.NEEDS_YOU if any(failure.is_lasting for failure in shown) else Attention.UNDER_WAY,
        advice=bug if first.is_bug else "Fix the error. The next success ends this problem.",
    )


def store_problem(controller: str, error: str, since_s: float) -> ProblemView:
    """The problem of a leader whose writes keep failing."""
    cause = "it cannot write to its store, so it starts no job, backup or repair, and sends no heartbeat"
    problem = _problem(controller, "writes", "StoreNotWritable", cause, error, since_s)
    return replace(problem, advice="Check that the store's disk has free space, and is not read-only.")


def lease_problem(controller: str, losses: LeaseLosses, now_s: float) -> ProblemView | None:
    """The problem of servers that keep losing the lease, if they do."""
    if losses.count_at(now_s) < LOSSES_MIN:
        return None
    cause = f"its leaders have lost the lease {losses.count} times, which interrupts releases, backups and repairs"
    return replace(
        _problem(controller, "lease", "LeaderUnstable", cause, "", losses.first_s),
        advice="Give the servers' hosts more CPU or less work. If they are idle, check their disks and network, and "
        "look for crashes in the servers' logs.",
    )


def pause_problem(controller: str, since_s: float) -> ProblemView:
    """The problem of a site with a new Swarm, until a user says that it is the real one.

    It has no command, since only the user knows whether the old site is gone for good.
    """
    cause = "the site is paused since it got a new Swarm: it takes no backup, and runs no schedule or heartbeat"
    return replace(
        _problem(controller, "pause", "SitePaused", cause, "", since_s),
        next="it stays paused",
        advice="Only if the old site is gone for good, or has other repositories and heartbeats, run `skep resume`. "
        "To end a rehearsal, erase these hosts.",
        command="",
    )


def _problem(controller: str, topic: str, reason: str, cause: str, error: str, since_s: float) -> ProblemView:
    return ProblemView(
        id=f"{SERVER}/{controller}/{topic}",
        attention=Attention.NEEDS_YOU,
        kind=SERVER,
        subject=controller,
        name=controller,
        reason=reason,
        cause=cause,
        error=error,
        since_s=since_s,
        next="skep retries",
        command="skep leader",
    )
