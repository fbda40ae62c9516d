"""Prepares a transfer's stop, in which Swarm deletes the anonymous volumes and the logs of the services."""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, replace

from skep.controller.node_facts.mounts import RealMounts
from skep.model.errors import StopDeletesDataError
from skep.model.transfers import StoredTransfer, TransferStep
from skep.planner.backups.observation import TransferObservation
from skep.planner.backups.steps import StopCheck


@dataclass(frozen=True, slots=True)
class StopChecks:
    """Keeps a transfer's stop from deleting files in anonymous volumes, and saves the services' logs before it.

    `save_logs` takes the names of workloads.
    """

    mounts: RealMounts
    save_logs: Callable[[Iterable[str]], Awaitable[None]]

    async def plan(self, stored: StoredTransfer, observed: TransferObservation) -> tuple[StoredTransfer, list[str]]:
        """Look at the services' real mounts for a plan. Returns the transfer with its warning, and the plan's notes.

        Raises StopDeletesDataError. Without a stop, the snapshot only lacks such files.
        """
        transfer = stored.transfer
        report = await self.mounts.for_request(transfer.cluster, _services(stored, observed))
        if TransferStep.STOP not in stored.steps:
            hidden = (files for files in report.files if files.covered in transfer.volumes)
            missed = [f"the snapshot lacks {files.place}" for files in hidden]
            return replace(stored, transfer=replace(transfer, warning="; ".join(missed))), [*missed, *report.notes]
        if report.refusals:
            raise StopDeletesDataError("\n".join(report.refusals))
        return stored, report.notes

    async def prepare(self, stored: StoredTransfer, observed: TransferObservation) -> StopCheck:
        """Look at the mounts right before the stop, since the plan may be hours old. If all is well, save the logs.

        Unlike a request, this waits for a checkup that is running.
        """
        services = _services(stored, observed)
        report = await self.mounts.look(stored.transfer.cluster, services)
        if not report.refusals:
            await self.save_logs(services)
        return StopCheck("; ".join(report.refusals), "; ".join(report.warnings))


def _services(stored: StoredTransfer, observed: TransferObservation) -> list[str]:
    """The Swarm services whose containers the stop replaces. A running job is not among them: its end is awaited."""
    return [user.name for user in observed.users if stored.on_swarm and user.is_managed and not user.is_busy]
