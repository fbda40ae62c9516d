"""The schedules of volumes, whose due times start backups."""

from collections.abc import Collection

from skep.controller.automation.scheduler import WHO, Schedule, Scheduler, Schedules
from skep.controller.maintenance.blocks import MaintenanceBlocks
from skep.controller.volume_backups.policies import Policies
from skep.controller.volume_backups.transfers import Transfers
from skep.model.runs.schedules import ScheduleStart
from skep.model.volume_backups.transfers import TransferKind, TransferRequest, TransferState
from skep.planner.schedules import PassOver, Rewind, Start, Step
from skep.store.documents import BACKUP_SCHEDULES_PATH


class BackupSchedules(Schedules):
    """The backup schedules of single volumes, each named `cluster/volume`.

    `Transfers` skips overlaps, and nothing suspends a backup.
    """

    path = BACKUP_SCHEDULES_PATH
    title = "backup schedules"

    def __init__(self, policies: Policies, transfers: Transfers, holds: MaintenanceBlocks) -> None:
        self._policies = policies
        self._transfers = transfers
        self._holds = holds
        self._known: dict[str, tuple[str, str]] = {}

    def attach(self, scheduler: Scheduler) -> None:
        self._policies.listeners.append(scheduler.alarm.ring)

    async def unannounced(self) -> Collection[str]:
        covered = (await self._policies.all()).items()
        now = {
            name: (volume.policy.schedule, volume.policy.timezone) for name, volume in covered if volume.policy.schedule
        }
        before = self._known
        self._known = now
        return sorted({name for name, _ in before.items() ^ now.items()})

    async def find(self, name: str) -> Schedule | None:
        covered = (await self._policies.all()).get(name)
        if covered is None or not covered.policy.schedule:
            return None
        start = ScheduleStart("", covered.policy.schedule, covered.policy.timezone, covered.changed_s)
        last_due_s = self._transfers.records.of(covered.cluster, covered.volume).last_due_s
        return Schedule(start, last_due_s, hold=self._holds.of_backup(covered.cluster))

    async def take(self, name: str, step: Step) -> None:
        cluster, _, volume = name.rpartition("/")
        match step:
            case Start(due_s):
                request = TransferRequest(TransferKind.BACKUP, volume, WHO, "", cluster, due_s=due_s)
                with self._holds.starting_backup(cluster):
                    await self._transfers.start(request)
            case PassOver(state, due_s):
                await self._transfers.pass_over(cluster, volume, TransferState(state), due_s, step.text)
            case Rewind(to_s):
                await self._transfers.rewind(cluster, volume, to_s)
