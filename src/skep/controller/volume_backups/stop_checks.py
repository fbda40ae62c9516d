"""Checks that a transfer's stop deletes no data, and saves the services' logs before it.

To stop a service, Swarm removes its containers, with their anonymous volumes and their logs. For example, a user mounts
a volume at `/var/lib/postgresql`, while the image of PostgreSQL 17 declares one at `/var/lib/postgresql/data`. The
database then lies in an anonymous volume. A backup would delete it with its stop, and save an empty folder.

So the plan looks at the containers' real mounts, and refuses such a transfer. The same check runs again right before
the stop, because the plan may be hours old by then.
"""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, replace

from skep.controller.unsaved.finds import Finds, Searching
from skep.model.errors import RefusedError, StopDeletesDataError
from skep.model.unsaved import Fill, FillState
from skep.model.volume_backups.transfers import StoredTransfer, TransferKind, TransferStep
from skep.planner.unsaved import texts
from skep.planner.volume_backups.observation import TransferObservation
from skep.planner.volume_backups.transitions import StopCheck


@dataclass(frozen=True, slots=True)
class StopChecks:
    """Keeps a transfer's stop from deleting data outside volumes, and saves the services' logs before it.

    `save_logs` takes the names of workloads.
    """

    finds: Finds
    save_logs: Callable[[Iterable[str]], Awaitable[None]]

    async def plan(self, stored: StoredTransfer, observed: TransferObservation) -> tuple[StoredTransfer, list[str]]:
        """Look at the services' real mounts for a plan. Returns the transfer with its warning, and the plan's notes.

        Raises StopDeletesDataError. Without a stop, the snapshot only lacks such files, and earlier finds do.
        """
        transfer = stored.transfer
        will_stop = TransferStep.STOP in stored.steps
        searching = Searching.NOW if will_stop else Searching.NEVER
        report = await self.finds.for_request(transfer.cluster, _services(stored, observed), searching=searching)
        if not will_stop:
            hidden = (find for find in report.finds if find.covered in transfer.volumes)
            missed = [f"the snapshot lacks {texts.subject(find)}" for find in hidden]
            return replace(stored, transfer=replace(transfer, warning="; ".join(missed))), missed
        if report.refusals:
            raise StopDeletesDataError("\n".join(report.refusals))
        return stored, report.notes

    def unfilled(self, cluster: str) -> list[Fill]:
        """The fills whose volumes may have a part of their files."""
        fills = self.finds.records.fills(cluster)
        return [fill for fill in fills if fill.state in (FillState.STOPPING, FillState.COPYING)]

    def require_filled(self, stored: StoredTransfer, observed: TransferObservation) -> None:
        """Refuse to copy a half-filled volume, or to stop a fill's services. Only a restore waits for no release."""
        transfer = stored.transfer
        stopped = _services(stored, observed) if transfer.kind is TransferKind.RESTORE else ()
        for fill in self.unfilled(transfer.cluster):
            if fill.volume in transfer.volumes or fill.services.intersection(stopped):
                raise RefusedError(f"volume {fill.volume} is being filled. Wait until the copy has ended")

    async def prepare(self, stored: StoredTransfer, observed: TransferObservation) -> StopCheck:
        """Look at the mounts right before the stop, since the plan may be hours old. If all is well, save the logs.

        Unlike a request, this waits for a checkup that is running.
        """
        services = _services(stored, observed)
        report = await self.finds.look(stored.transfer.cluster, services)
        if not report.refusals:
            await self.save_logs(services)
        return StopCheck("; ".join(report.refusals), "; ".join(unseen.text for unseen in report.unseen))


def _services(stored: StoredTransfer, observed: TransferObservation) -> list[str]:
    """The Swarm services whose containers the stop replaces. A running job is not among them: its end is awaited."""
    return [user.name for user in observed.users if stored.on_swarm and user.is_managed and not user.is_busy]
