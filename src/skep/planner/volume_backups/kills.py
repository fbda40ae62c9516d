"""Reports the writers that Docker has killed in the stop of a backup or move, because they did not end in time.

The snapshot still counts, but has the files as after a crash. Nobody reads the warning of a scheduled backup, so the
kill is also a problem, until a backup succeeds without one.
"""

from collections.abc import Sequence

from skep.model.backup_policy import full_name
from skep.model.views.overview import Attention, ProblemView
from skep.model.volume_backups.transfers import StoredTransfer, Transfer, TransferKind, TransferStep
from skep.planner.explain.object_problems import listing
from skep.planner.volume_backups.observation import TransferObservation
from skep.planner.volume_backups.reports import noun_and_name

_ADVICE = "Handle SIGTERM in the program, or set its `stop_signal` or a longer `stop_grace_period`"


def watches_for_kills(stored: StoredTransfer) -> bool:
    """Whether the writers are stopped for a copy, or are about to be. A restore replaces their files anyway."""
    is_about_to_stop = stored.transfer.step is TransferStep.WAIT and TransferStep.STOP in stored.steps
    return stored.transfer.kind is not TransferKind.RESTORE and (stored.is_halted or is_about_to_stop)


def new_kills(stored: StoredTransfer, observed: TransferObservation) -> list[str]:
    """The writers that the transfer's stop has killed, and that it has yet to record."""
    if not (stored.is_halted and watches_for_kills(stored)):
        return []
    writers = {user.name for user in observed.users if not user.is_bystander}
    killed = writers.intersection(stored.transfer.services, observed.killed)
    return sorted(killed.difference(stored.transfer.killed))


def kill_warning(services: Sequence[str]) -> str:
    """The warning of a transfer whose stop has killed these services."""
    return f"files may be half written, because Docker killed {listing(list(services))} in the stop. {_ADVICE}"


def kill_problems(last_good: Transfer | None) -> list[ProblemView]:
    """The problem of a volume or stack whose last good backup has killed a writer, if it has."""
    if last_good is None or not last_good.killed:
        return []
    noun, name = noun_and_name(last_good)
    subject = last_good.stack or full_name(last_good.cluster, name)
    killed = listing(list(last_good.killed))
    problem = ProblemView(
        id=f"{noun}/{subject}/Stop",
        attention=Attention.NEEDS_YOU,
        kind=noun,
        subject=subject,
        name=name,
        reason="WriterKilled",
        cause=f"its last backup may have half-written files, because {killed} did not stop in time and got killed",
        cluster=last_good.cluster,
        since_s=last_good.ended_s,
        advice=f"{_ADVICE}. A backup without a kill ends this problem. To take one: `skep {noun} backup {name}`.",
        command=f"skep stack backups {name}" if last_good.stack else f"skep volume history {name}",
    )
    return [problem]
