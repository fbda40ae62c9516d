"""Lists the snapshots of single volumes, and chooses those that a restore reads."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.controller.volume_backups.cluster_volumes import ClusterVolumes
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.model.backup_policy import BackupPolicy
from skep.model.errors import RefusedError, UnavailableError
from skep.model.restic import restic
from skep.model.restic.restic import Cause, JobFailure, Listing
from skep.model.volume_backups.transfers import (
    StoredTransfer,
    Transfer,
    TransferRequest,
)
from skep.planner.volume_backups import (
    database_files,
    snapshots,
)
from skep.planner.volume_backups.choices import needs_choice
from skep.planner.volume_backups.observation import TransferObservation

_Listings = dict[str, Listing | JobFailure]
"""The snapshots of one volume, by repository."""


async def list_snapshots(
    jobs: ResticJobs, cluster: str, repository: str, volume: str, node: str = ""
) -> Listing | JobFailure:
    """List a volume's snapshots in one repository. One that does not exist yet has none."""
    outcome = await jobs.listing(cluster, node, repository, restic.ListSnapshots(volume))
    return Listing(()) if isinstance(outcome, JobFailure) and outcome.cause is Cause.NO_REPOSITORY else outcome


@dataclass(slots=True)
class SnapshotChooser:
    """Chooses the snapshots for one request to restore a volume. `policies` are those of its cluster, by volume.

    listings: those of the request's own volume by repository, once `choose` has read them.
    """

    cluster_volumes: ClusterVolumes
    jobs: ResticJobs
    request: TransferRequest
    policies: Mapping[str, BackupPolicy]
    listings: Mapping[str, Listing] | None = None

    async def choose(self, stored: StoredTransfer, observed: TransferObservation) -> tuple[StoredTransfer, list[str]]:
        """Give each item its snapshot. Also returns the notes for the plan."""
        transfer = stored.transfer
        # With `--as`, the first of `volumes` is the new name, which has no snapshots.
        volumes = (transfer.volume, *transfer.volumes[1:])
        found = await asyncio.gather(*(self._list(transfer, volume) for volume in volumes))
        unread_notes = [*_unread(self.request, found)]
        read = [*map(_readable, found)]
        self.listings = read[0]
        is_stopped = bool(observed.users) and not any(user.is_wanted for user in observed.users)
        stored, snapshot_notes = snapshots.with_snapshots(stored, self.request, read, is_stopped=is_stopped)
        stored, version_notes = await self._check_versions(stored, read)
        return stored, [*unread_notes, *snapshot_notes, *version_notes]

    def require_choice(self, stored: StoredTransfer) -> None:
        """Raise RefusedError if the planned restore may not take the newest snapshot unasked."""
        is_chosen = bool(self.request.snapshot or self.request.at_s)
        if self.listings and not is_chosen and needs_choice(self.policies.get(self.request.volume), stored.items):
            raise snapshots.refusal_without_at(stored.transfer, self.listings)

    async def _list(self, transfer: Transfer, volume: str) -> _Listings:
        """List a volume's snapshots in each repository that may have its last backup."""
        cluster = transfer.cluster
        record = self.cluster_volumes.pins.transfers.of(cluster, volume)
        more = snapshots.repositories_with(self.request, self.policies.get(volume), record, self.jobs.repositories)
        names = dict.fromkeys((transfer.repository, *more))
        listings = (list_snapshots(self.jobs, cluster, name, volume, transfer.target_id) for name in names)
        return dict(zip(names, await asyncio.gather(*listings), strict=True))

    async def _check_versions(
        self, stored: StoredTransfer, read: Sequence[Mapping[str, Listing]]
    ) -> tuple[StoredTransfer, list[str]]:
        """Refuse a database's files that its image may not read. With `any_version`, they only get warnings."""
        cluster = stored.transfer.cluster
        specs = await self.cluster_volumes.specs(cluster)
        warnings = []
        for item, listings in zip(stored.items, read, strict=True):
            if not (item.snapshot and database_files.database_of(item.volume, specs)):
                continue
            services = (await self.cluster_volumes.read(cluster, [item.volume])).services if stored.on_swarm else ()
            live = database_files.live_images(services)
            saved = database_files.files_in_snapshot(item.volume, item.snapshot, listings.values(), specs, live)
            for mismatch in await self.cluster_volumes.images.unreadable(cluster, saved):
                if not self.request.any_version:
                    raise RefusedError(database_files.refusal_of(mismatch, cluster, listings))
                warnings.append(mismatch.text)
        warning = "; ".join(filter(None, (*warnings, stored.transfer.warning)))
        return replace(stored, transfer=replace(stored.transfer, warning=warning)), warnings


def _readable(listings: _Listings) -> dict[str, Listing]:
    return {name: outcome for name, outcome in listings.items() if isinstance(outcome, Listing)}


def _unread(request: TransferRequest, found: Sequence[_Listings]) -> Iterator[str]:
    """The notes on the repositories that cannot be read.

    Such a one may have the last backup, so it raises an error instead, unless `--from` names another.
    """
    failures = {
        name: outcome for listings in found for name, outcome in listings.items() if isinstance(outcome, JobFailure)
    }
    for name, failure in failures.items():
        error = f"cannot read repository {name}: {failure.message}"
        if request.repository in ("", name):
            if others := [other for other in _readable(found[0]) if other != name]:
                error += f". To do without it, add --from {others[0]}"
            if failure.cause in (Cause.UNREACHABLE, Cause.READ_FAILED, Cause.OTHER):
                raise UnavailableError(error)
            raise RefusedError(error)
        yield error
