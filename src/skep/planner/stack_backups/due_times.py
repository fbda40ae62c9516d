"""Says when the schedules of a stack's backups and drills begin, and what their due times wait for.

A stack runs one transfer at a time, but its two schedules may meet. For example, a backup and a drill are both due at
03:00, and the backup runs until 04:30. The drill waits for it. A due time that is an hour late usually counts as
missed, so the drill's lateness counts only from 04:30: that is its `turn_s`.

A drill needs a backup to read. So its schedule begins with the first good backup, and not with the deploy.
"""

from skep.model.runs.schedules import ScheduleStart
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRecord
from skep.model.volume_backups.transfers import TransferState
from skep.planner.volume_backups.members import CoveredStack


def schedule_name(stack: str, kind: StackTransferKind) -> str:
    """The name under which the scheduler knows a stack's backups or drills, such as `shop/drill`."""
    return f"{stack}/{kind}"


def schedules_of(covered: CoveredStack, record: StackTransferRecord) -> dict[StackTransferKind, ScheduleStart]:
    """The schedules that have work. Drills begin with the first set, so none fails or is overdue before it."""
    policy = covered.policy
    found = {}
    if covered.members and policy.schedule:
        found[StackTransferKind.BACKUP] = ScheduleStart("", policy.schedule, policy.timezone, covered.changed_s)
    good = record.last_good
    if covered.members and policy.drill and good and good.cluster == covered.cluster:
        began_s = good.due_s - 1 if good.due_s else good.created_s  # a drill may be due together with that backup
        since_s = max(covered.changed_s, began_s)
        found[StackTransferKind.DRILL] = ScheduleStart("", policy.drill, policy.timezone, since_s)
    return found


def block_of(record: StackTransferRecord, kind: StackTransferKind) -> str:
    """Why a due time must wait, or "". It waits for a transfer of another kind; one of its own makes it needless."""
    active = record.active_ordinary
    return f"the {active.kind} of stack {record.stack} was running" if active and active.kind is not kind else ""


def turn_s(record: StackTransferRecord, kind: StackTransferKind, now_s: float) -> float:
    """The wall time until which transfers of other kinds have kept this kind waiting, or 0."""
    unstarted = (TransferState.MISSED, TransferState.SKIPPED)
    others = (other for other in record.ordinary if other.kind is not kind and other.state not in unstarted)
    return max((now_s if other.is_active else min(now_s, other.ended_s) for other in others), default=0.0)
