"""Predicts that a backup `while: frozen` will have to stop its writers, because earlier ones could not freeze them.

A user chooses `frozen` to avoid an outage. But if a volume's busy files take too long to copy, the backup falls back to
a stop. Only a backup can find that out, and nobody reads the warning of one that runs at night. The site would thus be
down each night unnoticed. So plans repeat the warning, and the status has the problem BackupNeedsStop.

A freeze that would take too long counts at once. Any other fault may be chance, and must come twice in a row.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from skep.model.backup_policy import full_name
from skep.model.formats.durations import duration_text
from skep.model.views.overview import Attention, ProblemView
from skep.model.volume_backups.freezes import LongFreeze
from skep.model.volume_backups.transfers import StoredTransfer, StoredTransfers, TransferRecord
from skep.planner.volume_backups.long_freezes import cause_text, is_too_long, remedy_text


@dataclass(frozen=True, slots=True)
class ExpectedStop:
    """The forecast of a stop in place of a freeze.

    fault: why the last backup could not freeze.
    long_freeze: the host's estimate, if that was the reason.
    outage_s: the length of a recent such stop, or 0 if none was made.
    """

    fault: str
    long_freeze: LongFreeze | None
    outage_s: float
    since_s: float

    @property
    def cause(self) -> str:
        return cause_text(self.long_freeze) if self.long_freeze else f"skep {self.fault}"

    @property
    def consequence(self) -> str:
        length = f" for about {duration_text(max(1, round(self.outage_s)))}" if self.outage_s else ""
        return f"a backup is expected to stop the writers{length}"

    @property
    def advice(self) -> str:
        remedy = remedy_text(self.long_freeze)
        if not self.long_freeze:
            remedy = f"Fix the cause, or do without the freeze. {remedy}"
        return f"{remedy}. To accept a stop in which the whole volume is read, give it `while: stopped`"


def with_freeze_result(document: StoredTransfers, ended: StoredTransfer) -> StoredTransfers:
    """Note whether a backup could freeze. This can be repeated. A frequent one has another limit, and never stops."""
    if ended.is_frequent or not ended.attempt:
        return document
    if ended.transfer.freeze_fault:
        first = (backup for backup in document.unfrozen[:1] if backup.created_s != ended.transfer.created_s)
        return replace(document, unfrozen=(*first, ended.transfer))
    return document if ended.outcome else replace(document, unfrozen=())


def expected_stop(frozen: Iterable[TransferRecord]) -> ExpectedStop | None:
    """The stop that a backup will need although these volumes have `while: frozen`, if any.

    An estimate that was too long counts at once, for its own volume. Any other fault must have come twice in a row.
    """
    for record in (record for record in frozen if record.unfrozen):
        first = record.unfrozen[0]
        last = record.unfrozen[-1]
        stop = ExpectedStop(last.freeze_fault, None, last.outage_s or first.outage_s, first.ended_s)
        if last.long_freeze and is_too_long(last.long_freeze, is_frequent=False):
            if last.long_freeze.volume == record.volume:
                return replace(stop, long_freeze=last.long_freeze)
        elif len(record.unfrozen) > 1:
            return stop
    return None


def stop_warnings(frozen: Iterable[TransferRecord]) -> list[str]:
    """The warning of a plan, if a backup of these frozen volumes will need a stop."""
    stop = expected_stop(frozen)
    return [f"{stop.consequence}, because {stop.cause}. {stop.advice}"] if stop else []


def stop_problems(frozen: list[TransferRecord], stack: str = "") -> list[ProblemView]:
    """The problem of a stack with these frozen volumes, or of a single volume, whose schedule will need a stop."""
    if (stop := expected_stop(frozen)) is None:
        return []
    cluster = frozen[0].cluster
    noun = "stack" if stack else "volume"
    name = stack or frozen[0].volume
    subject = stack or full_name(cluster, name)
    problem = ProblemView(
        id=f"{noun}/{subject}/Freeze",
        attention=Attention.NEEDS_YOU,
        kind=noun,
        subject=subject,
        name=name,
        reason="BackupNeedsStop",
        cause=stop.consequence,
        cluster=cluster,
        error=stop.cause,
        since_s=stop.since_s,
        advice=f"{stop.advice}. A backup that needs no stop also ends this problem.",
        command=f"skep {noun} backup {name} --dry-run",
    )
    return [problem]
