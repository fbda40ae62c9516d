"""Takes the requests for single volumes. `plans.py` plans a transfer, this stores it, and `driver.py` runs it."""

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial

from skep.controller.state.events import EventLog
from skep.controller.state.revisions import attribution
from skep.controller.volume_backups.cluster_volumes import ClusterVolumes
from skep.controller.volume_backups.plans import TransferPlanner
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.controller.volume_backups.snapshots import SnapshotChooser, list_snapshots
from skep.model.backup_policy import BackupPolicy
from skep.model.errors import NotFoundError, RefusedError
from skep.model.restic import restic
from skep.model.restic.restic import JobFailure, Listing, SnapshotKind
from skep.model.spec import Mount
from skep.model.volume_backups.transfers import (
    SnapshotView,
    StoredTransfer,
    StoredTransfers,
    Transfer,
    TransferKind,
    TransferPlanView,
    TransferRecord,
    TransferRequest,
    TransferState,
    TransferStep,
    VolumeHistoryView,
    VolumesPlan,
)
from skep.model.volumes.volumes import is_local
from skep.planner.volume_backups import plans, transitions
from skep.planner.volume_backups.freezes import NO_IMPLIED_STOP, is_implied, stop_refusal
from skep.planner.volume_backups.policy_checks import policy_text
from skep.planner.volume_backups.records import with_present_id, with_transfer
from skep.planner.volume_backups.reports import end_event, start_event, subject_of
from skep.planner.volumes.pins import linked
from skep.ports import Clock


class Transfers:
    """Plans, starts, cancels and reads the transfers of single volumes.

    In each method, an empty `cluster` stands for the one that has the volume.
    """

    def __init__(
        self,
        planner: TransferPlanner,
        cluster_volumes: ClusterVolumes,
        jobs: ResticJobs,
        event_log: EventLog,
        clock: Clock,
    ) -> None:
        self._planner = planner
        self._cluster_volumes = cluster_volumes
        self._jobs = jobs
        self._event_log = event_log
        self._clock = clock
        self.records = cluster_volumes.pins.transfers
        self._observations = cluster_volumes.observations
        self._changed = asyncio.Event()
        self.records.listeners.append(self._note_change)

    def _note_change(self, cluster: str, volume: str) -> None:
        """Wake all calls of `get` that wait for the end of a transfer."""
        self._changed.set()
        self._changed = asyncio.Event()

    # --- Plans

    async def plan(self, request: TransferRequest) -> TransferPlanView:
        """What `start` would do. Raises RefusedError with a line for each refusal. Its short jobs only read."""
        plan = await self._prepare(request, await self._cluster_for(request), is_dry_run=True)
        return plan.view

    async def _cluster_for(self, request: TransferRequest) -> str:
        """Check the names in a request, and find its cluster."""
        self._observations.require_started()
        for name in filter(None, (request.volume, request.as_name)):
            if not is_local(Mount(type="volume", target="", source=name)):
                raise NotFoundError(f"{name!r} is not the name of a local volume")
        if request.as_name == restic.CACHE_VOLUME:
            raise RefusedError(f"volume {request.as_name} is restic's cache. Choose another name for --as")
        if request.as_name == request.volume:
            raise RefusedError(f"--as needs another name than {request.volume}")
        return await self._cluster_volumes.cluster_of(request.volume, request.cluster)

    async def _prepare(self, request: TransferRequest, cluster: str, *, is_dry_run: bool = False) -> VolumesPlan:
        """Plan a request as one with a single item, or raise RefusedError. This stores nothing."""
        policies = await self._policies(cluster)
        policy = policies.get(request.volume)
        repository = plans.repository_for(request, policy, self._jobs.repositories)
        single = plans.volume_request(request, cluster, repository, policy, self.records.of(cluster, request.volume))
        chooser = SnapshotChooser(self._cluster_volumes, self._jobs, request, policies)
        plan = await self._planner.plan(single, chooser.choose, is_dry_run=is_dry_run)
        chooser.require_choice(plan.stored)
        if request.during and plan.stored.transfer.is_of_old_copy:
            raise RefusedError("no service uses an old copy, so its backup takes no --while")
        if plan.view.stops and is_implied(request.due_s, policy):
            raise RefusedError(f"{stop_refusal(plan.view.stops)}. {NO_IMPLIED_STOP}")
        return plan

    async def _policies(self, cluster: str) -> Mapping[str, BackupPolicy]:
        return await self._cluster_volumes.pins.policies(cluster, await self._cluster_volumes.specs(cluster))

    # --- Starting and cancelling

    async def start(self, request: TransferRequest) -> Transfer:
        """Store a transfer. Its steps run in the background.

        The refusal of a due time is recorded instead of raised. A due time or an ID gets no second transfer: the result
        is then its first one, or the newest if that is no longer kept.
        """
        cluster = await self._cluster_for(request)
        if known := _repeated(request, self.records.document(cluster, request.volume)):
            return known
        try:
            plan = await self._prepare(request, cluster)
            plans.require_consent(plan.view.losses, is_given=request.force)
            stored = plan.stored
            async with self._cluster_volumes.pins.lock(cluster):
                await self.records.free_volumes(cluster, _volumes_of(stored.transfer), f"a {request.kind}")
                if stored.transfer.is_of_old_copy:
                    await self._follow_rejoin(stored.transfer)
                return await self._add(request, stored)
        except (RefusedError, NotFoundError) as error:
            if not request.due_s:
                raise
            if active := self.records.holder(cluster, [request.volume]):
                return await self._record(request, cluster, TransferState.SKIPPED, f"{subject_of(active)} was running")
            if await self._awaits_restore(cluster, request.volume):
                await self.records.change(cluster, request.volume, lambda now: replace(now, excused_s=request.due_s))
                return await self._record(request, cluster, TransferState.SKIPPED, "its service waited for a restore")
            return await self._record(request, cluster, TransferState.FAILED, "; ".join(str(error).splitlines()))

    async def _follow_rejoin(self, transfer: Transfer) -> None:
        """Record an old copy under the ID by which its backup knows the node."""
        nodes = await (await self._cluster_volumes.clusters.manager(transfer.cluster)).nodes()
        followed = partial(with_present_id, nodes=nodes, node_id=transfer.source_id)
        await self.records.change(transfer.cluster, transfer.volume, followed)

    async def _awaits_restore(self, cluster: str, volume: str) -> bool:
        """Whether the volume is new, and its service waits for a restore of any of its volumes.

        That is a problem already, so its backup is skipped instead of failed.
        """
        pins = await self._cluster_volumes.pins.stored(cluster)
        if volume in pins or cluster in self._cluster_volumes.pins.shared:
            return False
        volumes, _ = linked(volume, await self._cluster_volumes.specs(cluster))
        searches = (self.records.document(cluster, name).search for name in volumes.difference(pins))
        return any(search and search.snapshot_s for search in searches)

    async def pass_over(self, cluster: str, volume: str, state: TransferState, due_s: float, message: str) -> None:
        """Record a due time as missed or skipped, unless it has been dealt with."""
        await self._record(TransferRequest(TransferKind.BACKUP, volume, "", due_s=due_s), cluster, state, message)

    async def rewind(self, cluster: str, volume: str, to_s: float) -> None:
        """Accept due times after `to_s` again, as is needed after a clock was far ahead."""

        def rewound(document: StoredTransfers) -> StoredTransfers:
            return replace(document, last_due_s=min(document.last_due_s, to_s), excused_s=min(document.excused_s, to_s))

        await self.records.change(cluster, volume, rewound)

    async def _record(self, request: TransferRequest, cluster: str, state: TransferState, why: str) -> Transfer:
        """Store a transfer that has ended before its first step, for a due time that is missed, skipped or refused."""
        policy = (await self._policies(cluster)).get(request.volume)
        now_s = self._clock.wall_s()
        repository = request.repository or (policy.to if policy else "")
        single = plans.volume_request(request, cluster, repository, policy, self.records.of(cluster, request.volume))
        bare = plans.bare_transfer(single, now_s)
        ended = replace(bare, state=state, step=TransferStep.DONE, ended_s=now_s)
        if state is TransferState.FAILED:
            ended = replace(ended, error=why, failed_step=TransferStep.QUEUED)
        else:
            ended = replace(ended, message=why)
        return await self._add(request, StoredTransfer(ended))

    async def _add(self, request: TransferRequest, stored: StoredTransfer) -> Transfer:
        """Give a transfer its ID, store it and announce it. A repeated request gets its earlier transfer instead."""
        new = stored.transfer
        results: list[tuple[Transfer, bool]] = []

        def added(document: StoredTransfers) -> StoredTransfers:
            # Planning takes time, so both checks are made again under the store's lock.
            if known := _repeated(request, document):
                results.append((known, False))
                return document
            if new.is_active and (active := self.records.holder(new.cluster, _volumes_of(new))):
                raise RefusedError(plans.busy_refusal(active))
            id = plans.new_id(request, [earlier.transfer.id for earlier in document.transfers], new.created_s)
            results.append((replace(new, id=id), True))
            return with_transfer(document, replace(stored, transfer=results[0][0]))

        await self.records.change(new.cluster, new.volume, added)
        [(transfer, is_new)] = results
        if is_new:
            event = start_event(transfer) if transfer.is_active else end_event(transfer)
            await self._event_log.announce(f"cluster/{transfer.cluster}", *event)
        return transfer

    async def cancel(self, volume: str, who: str, why: str = "", cluster: str = "", id: str = "") -> Transfer:
        """Have a transfer undo its work and start its services again. It stays active until that is done."""
        self._observations.require_started()
        transfer = await self.get(volume, id, cluster)
        if not transfer.is_active:
            raise RefusedError(f"{subject_of(transfer)} has ended already")

        error = f"cancelled {attribution(who, why)}"
        stored = await self.records.change_transfer(
            transfer, lambda now: transitions.cancelled(now, error, self._clock.wall_s())
        )
        return stored.transfer if stored else transfer

    # --- Reading

    async def _record_of(self, volume: str, cluster: str) -> TransferRecord:
        if self._observations.is_follower:
            await self.records.load()
        return self.records.of(await self._cluster_volumes.cluster_of(volume, cluster), volume)

    async def get(self, volume: str, id: str = "", cluster: str = "", wait_s: float = 0.0) -> Transfer:
        """One transfer, or else the running or the last one. Waits up to `wait_s` for its end. This calls no engine."""
        record = await self._record_of(volume, cluster)
        found = self._find(record, id) if id else record.active or next(iter(self._transfers_of(record)), None)
        if found is None:
            what = f"transfer {id}" if id else "backup, restore or move"
            raise NotFoundError(f"volume {volume} has no {what}: see `skep volume history {volume}`")
        with suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                while wait_s and found.is_active:
                    await self._changed.wait()
                    found = self._find(self.records.of(found.cluster, found.volume), found.id) or found
        return found

    def _find(self, record: TransferRecord, id: str) -> Transfer | None:
        own = next((transfer for transfer in record.transfers if transfer.id == id), None)
        return own or next((transfer for transfer in self._transfers_of(record) if transfer.id == id), None)

    def _transfers_of(self, record: TransferRecord) -> list[Transfer]:
        """All transfers of a volume, newest first, including those that are stored with another volume."""
        others = (other for other in self.records.all() if other.cluster == record.cluster and other != record)
        joined = [transfer for other in others for transfer in other.transfers if record.volume in transfer.volumes]
        return sorted(dict.fromkeys((*record.transfers, *joined)), key=lambda transfer: -transfer.created_s)

    async def history(
        self, volume: str, cluster: str = "", repository: str = "", *, stored: bool = False
    ) -> VolumeHistoryView:
        """The transfers from the store, and the snapshots from the repository. With `stored`, no job runs."""
        record = await self._record_of(volume, cluster)
        view = VolumeHistoryView(volume, record.cluster, tuple(self._transfers_of(record)))
        if repository:  # this only raises the error for an unknown one
            plans.repository_for(
                TransferRequest(TransferKind.RESTORE, volume, "", repository=repository), None, self._jobs.repositories
            )
        policy = (await self._policies(record.cluster)).get(volume)
        view = replace(view, policy=policy_text(policy, self._clock.wall_s()))
        names = [repository] if repository else self._likely_repositories((*view.transfers, record.last_good), policy)
        known = _known_snapshots(record)
        if stored:
            return replace(view, snapshots=tuple(snapshot for snapshot in known if snapshot.repository in names))
        snapshots: list[SnapshotView] = []
        errors = []
        found = await asyncio.gather(*(list_snapshots(self._jobs, record.cluster, name, volume) for name in names))
        for name, listing in zip(names, found, strict=True):
            if isinstance(listing, JobFailure):
                errors.append(f"cannot read repository {name}: {listing.message}")
                snapshots += (snapshot for snapshot in known if snapshot.repository == name)
            else:
                snapshots += _snapshot_views(listing, name, record.cluster)
        return replace(
            view, snapshots=tuple(sorted(snapshots, key=lambda snapshot: -snapshot.time_s)), errors=tuple(errors)
        )

    def _likely_repositories(self, transfers: Iterable[Transfer | None], policy: BackupPolicy | None) -> list[str]:
        """The repositories that a volume's policy or transfers have used, or else all in the settings."""
        used = {transfer.repository for transfer in transfers if transfer and _has_snapshots(transfer)}
        if policy:
            used.add(policy.to)
        return sorted(used.intersection(self._jobs.repositories) or self._jobs.repositories)


def _volumes_of(transfer: Transfer) -> tuple[str, ...]:
    return (transfer.volume, *transfer.volumes)


def _repeated(request: TransferRequest, document: StoredTransfers) -> Transfer | None:
    """The transfer that an earlier request with the same due time or ID has got, if there was one."""
    transfers = [stored.transfer for stored in document.transfers]
    if 0 < request.due_s <= document.last_due_s:  # if its transfer is no longer kept, the newest stands in
        return next((transfer for transfer in transfers if transfer.due_s == request.due_s), transfers[0])
    return next((transfer for transfer in transfers if transfer.id == request.id), None)


def _has_snapshots(transfer: Transfer) -> bool:
    """Whether its repository is known to have had more than drafts."""
    return bool(transfer.snapshot or transfer.saved_snapshot)


def _known_snapshots(record: TransferRecord) -> list[SnapshotView]:
    """The snapshots that the store can vouch for. Only the last backup is certain to have outlived retention."""
    good = record.last_good
    return [SnapshotView(good.snapshot, good.snapshot_s, good.repository, "backup", good.size_bytes)] if good else []


def _snapshot_views(listing: Listing, repository: str, cluster: str) -> list[SnapshotView]:
    own = (snapshot for snapshot in listing.snapshots if snapshot.cluster == cluster)
    return [_snapshot_view(snapshot, repository) for snapshot in own if snapshot.kind is not SnapshotKind.DRAFT]


def _snapshot_view(snapshot: restic.Snapshot, repository: str) -> SnapshotView:
    stack = snapshot.part_of.stack if snapshot.part_of else ""
    view = SnapshotView(snapshot.id, snapshot.time_s, repository, "backup", snapshot.size_bytes, stack)
    if snapshot.kind is SnapshotKind.DUMP:
        return replace(view, purpose="dump")
    return view if snapshot.kind.is_backup else replace(view, purpose="saved", old_node=snapshot.old_node)
