"""Deletes the volumes of a sandbox that is being removed, and forgets its failures."""

from contextlib import suppress
from dataclasses import dataclass, replace

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.operations.volumes import Volumes
from skep.controller.stack_backups.transfers import StackTransfers
from skep.controller.state.sandboxes import owns_volumes, sandbox_of
from skep.controller.state.stack_history import stack_of
from skep.controller.volume_pins import Pins
from skep.model.errors import NotReadyError, RefusedError, UnavailableError
from skep.model.sandboxes import SANDBOX_LABEL
from skep.model.stack_backups.stack_transfers import StoredStackTransfers
from skep.model.views.volume_views import VolumeRequest
from skep.model.volume_backups.transfers import TransferState
from skep.planner.sandboxes.guards import named_volumes
from skep.planner.volume_backups.reports import subject_of
from skep.store.documents import SpecDocument, readable


@dataclass(frozen=True, slots=True)
class SandboxRemoval:
    """The last step of a sandbox's deletion. The stack's reconciler repeats it until it returns no reason to wait."""

    clusters: ClusterRegistry
    transfers: StackTransfers
    volumes: Volumes
    pins: Pins

    async def __call__(self, document: SpecDocument, cluster: str) -> str:
        if not sandbox_of(document) or cluster not in await self.clusters.names():
            return ""
        name = document.key.name
        who = document.history[0].who
        if active := self.transfers.records.of(name).active:
            with suppress(RefusedError):  # it is too late for that, so it ends soon
                await self.transfers.cancel(name, who, "the sandbox is removed")
            return f"waiting for the end of {subject_of(active)}"
        for volume in await self._volumes_of(document, cluster) if owns_volumes(document) else ():
            try:
                await self.volumes.discard(VolumeRequest(volume, who, cluster), {SANDBOX_LABEL: name})
            except (NotReadyError, RefusedError, UnavailableError) as error:
                return f"volume {volume} is not deleted yet: {error}"
        await self.transfers.records.change(name, _without_failures)
        return ""

    async def _volumes_of(self, document: SpecDocument, cluster: str) -> list[str]:
        """The volumes that may be the sandbox's. A preview may have dropped one many deploys ago."""
        kept = (volume for revision in readable(document.history) for volume in named_volumes(stack_of(revision.spec)))
        pinned = (volume for volume in await self.pins.stored(cluster) if volume.startswith(f"{document.key.name}_"))
        return sorted({*kept, *pinned})


def _without_failures(document: StoredStackTransfers) -> StoredStackTransfers:
    """The history without its failures, which would become problems as soon as no sandbox has the name."""
    kept = (one for one in document.transfers if one.is_unfinished or one.transfer.state is not TransferState.FAILED)
    return replace(document, transfers=tuple(kept))
