"""Takes the requests for backups, restores and moves. A transfer is stored here, and `driver.py` carries it out."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from skep.controller.backups.places import Places
from skep.controller.backups.restic_jobs import ResticJobs
from skep.controller.repository.events import EventLog
from skep.controller.repository.revisions import attribution
from skep.model import restic
from skep.model.backup_policy import BackupPolicy
from skep.model.errors import NotFoundError, RefusedError, UnavailableError
from skep.model.restic import Cause, JobFailure, Listing, SnapshotKind, Space
from skep.model.spec import Mount
from skep.model.transfers import (
    Reservation,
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
)
from skep.model.volumes import is_local
from skep.planner.backups import plans, steps
from skep.planner.backups.observation import TransferObservation
from skep.planner.backups.policy_checks import policy_text
from skep.planner.backups.records import with_transfer
from skep.planner.backups.reports import end_event, start_event, subject_of
from skep.planner.volumes.pins import linked
from skep.ports import Clock

_Listings = dict[str, Listing | JobFailure]
"""The snapshots of one volume, by repository."""


class Transfers:
    """An empty `cluster` stands for the one that has the volume."""

    def __init__(self, places: Places, jobs: ResticJobs, event_log: EventLog, clock: Clock) -> None:
        self._places = places
        self._jobs = jobs
        self._event_log = event_log
        self._clock = clock
        self.records = places.pins.transfers
        self._observations = places.observations
        self._changed = asyncio.Event()
        self.records.listeners.append(self._note_change)

    def _note_change(self, cluster: str, volume: str) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    # --- Plans

    async def plan(self, request: TransferRequest, *, probe: bool = True) -> TransferPlanView:
        """What `start` would do. Raises RefusedError with a line for each refusal.

        A restore and a move run short jobs that only read. Without `probe`, a move does not measure the space.
        """
        return (await self._prepare(request, await self._cluster_for(request), probe=probe))[1]

    async def _cluster_for(self, request: TransferRequest) -> str:
        self._observations.require_started()
        for name in filter(None, (request.volume, request.as_name)):
            if not is_local(Mount(type="volume", target="", source=name)):
                raise NotFoundError(f"{name!r} is not the name of a local volume")
        if request.as_name == restic.CACHE_VOLUME:
            raise RefusedError(f"volume {request.as_name} is restic's cache. Choose another name for --as")
        if request.as_name == request.volume:
            raise RefusedError(f"--as needs another name than {request.volume}")
        return await self._places.cluster_of(request.volume, request.cluster)

    async def _prepare(
        self, request: TransferRequest, cluster: str, *, probe: bool = True
    ) -> tuple[StoredTransfer, TransferPlanView]:
        route = await self._places.route(request, cluster)
        policy = await self._policy(cluster, request.volume)
        repository = plans.repository_for(request, policy, self._jobs.repositories)
        records = {one.volume: self.records.of(cluster, one.volume) for one in route.items}
        bare = plans.bare_transfer(request, cluster, repository, self._clock.wall_s())
        stored = plans.new_transfer(bare, request, route, policy, records)
        if active := self._rival(stored.transfer):
            raise RefusedError(plans.busy_refusal(active))
        observed = await self._places.observe(stored)
        refusals = [*route.refusals, *plans.refusals(stored, observed, records, self._jobs.repositories[repository])]
        if route.on_swarm and (fault := await self._jobs.access_fault(cluster, repository)):
            refusals.append(fault)
        if request.kind is not TransferKind.RESTORE and self._jobs.pause.is_on:
            refusals.append(self._jobs.pause.refusal())
        if refusals:
            raise RefusedError("\n".join(refusals))
        stored, of_mounts = await self._places.stops.plan(stored, observed)
        stored = plans.with_constraints_first(stored, observed)
        notes: list[str] = []
        if request.kind is TransferKind.RESTORE:
            stored, notes = await self._probe_restore(stored, request, observed)
        elif request.kind is TransferKind.MOVE and probe:
            nodes = (stored.transfer.source_id, stored.transfer.target_id)
            stored, notes = plans.with_space(stored, *await asyncio.gather(*(self._measure(stored, n) for n in nodes)))
        if request.kind is TransferKind.MOVE and self._jobs.repositories[repository].folder:
            notes.append(f"repository {repository} is a folder, so the move works only if both nodes share that")
        return stored, plans.plan_view(stored, observed, [*of_mounts, *notes])

    def _rival(self, new: Transfer) -> Reservation | None:
        return self.records.holder(new.cluster, (new.volume, *new.volumes))

    async def _probe_restore(
        self, stored: StoredTransfer, request: TransferRequest, observed: TransferObservation
    ) -> tuple[StoredTransfer, list[str]]:
        transfer = stored.transfer
        listings = (self._listings(transfer, request, one) for one in (transfer.volume, *transfer.volumes[1:]))
        found, spaces = await asyncio.gather(asyncio.gather(*listings), self._measure(stored, transfer.target_id))
        unread = [*_unread(request, found)]
        read = [{name: one for name, one in each.items() if isinstance(one, Listing)} for each in found]
        is_stopped = bool(observed.users) and not any(user.is_wanted for user in observed.users)
        stored, notes = plans.with_snapshots(stored, request, read, is_stopped=is_stopped)
        stored, more = plans.with_space(stored, (), spaces)
        plans.require_whole(stored)
        if self._jobs.pause.is_on and not request.no_save and any(cargo.must_save for cargo in stored.items):
            raise RefusedError(self._jobs.pause.refusal("To replace the data without saving it first, add --no-save"))
        return stored, [*unread, *notes, *more]

    async def _policy(self, cluster: str, volume: str) -> BackupPolicy | None:
        return (await self._places.pins.policies(cluster, await self._places.specs(cluster))).get(volume)

    async def _listings(self, transfer: Transfer, request: TransferRequest, volume: str) -> _Listings:
        cluster = transfer.cluster
        policy = await self._policy(transfer.cluster, volume)
        more = plans.repositories_with(request, policy, self.records.of(cluster, volume), self._jobs.repositories)
        names = dict.fromkeys((transfer.repository, *more))
        found = await asyncio.gather(*(self._snapshots(cluster, one, volume, transfer.target_id) for one in names))
        return dict(zip(names, found, strict=True))

    async def _measure(self, stored: StoredTransfer, node: str) -> Sequence[Space | JobFailure]:
        transfer = stored.transfer
        return await asyncio.gather(*(self._jobs.measure(transfer.cluster, node, name) for name in transfer.volumes))

    async def _snapshots(self, cluster: str, repository: str, volume: str, node: str = "") -> Listing | JobFailure:
        outcome = await self._jobs.listing(cluster, node, repository, restic.ListSnapshots(volume))
        return Listing(()) if isinstance(outcome, JobFailure) and outcome.cause is Cause.NO_REPOSITORY else outcome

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
            stored, plan = await self._prepare(request, cluster)
            if plan.losses and not request.force:
                raise RefusedError(f"{'; '.join(plan.losses)}. To go ahead, use --yes")
            async with self._places.pins.lock(cluster):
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

    async def _awaits_restore(self, cluster: str, volume: str) -> bool:
        """Whether the volume is new, and its service waits for a restore of any of its volumes. That is a problem."""
        pins = await self._places.pins.stored(cluster)
        if volume in pins or cluster in self._places.pins.shared:
            return False
        volumes, _ = linked(volume, await self._places.specs(cluster))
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
        """Store a due time that gets no steps."""
        policy = await self._policy(cluster, request.volume)
        now_s = self._clock.wall_s()
        bare = plans.bare_transfer(request, cluster, request.repository or (policy.to if policy else ""), now_s)
        ended = replace(bare, state=state, step=TransferStep.DONE, ended_s=now_s)
        is_failed = state is TransferState.FAILED
        ended = replace(ended, error=why, failed_step=TransferStep.QUEUED) if is_failed else replace(ended, message=why)
        return await self._add(request, StoredTransfer(ended))

    async def _add(self, request: TransferRequest, stored: StoredTransfer) -> Transfer:
        new = stored.transfer
        results: list[tuple[Transfer, bool]] = []

        def added(document: StoredTransfers) -> StoredTransfers:
            if known := _repeated(request, document):
                results.append((known, False))
                return document
            if new.is_active and (active := self._rival(new)):
                raise RefusedError(plans.busy_refusal(active))
            id = plans.new_id(request, [one.transfer.id for one in document.transfers], new.created_s)
            results.append((replace(new, id=id), True))
            return with_transfer(document, replace(stored, transfer=results[0][0]))

        await self.records.change(new.cluster, new.volume, added)
        [(transfer, is_new)] = results
        if is_new:
            event = start_event(transfer) if transfer.is_active else end_event(transfer)
            await self._event_log.announce(f"cluster/{transfer.cluster}", *event)
        return transfer

    async def cancel(self, volume: str, who: str, why: str = "", cluster: str = "", id: str = "") -> Transfer:
        """Have a transfer take its way back. It stays active until that is done."""
        self._observations.require_started()
        transfer = await self.get(volume, id, cluster)
        if not transfer.is_active:
            raise RefusedError(f"{subject_of(transfer)} has ended already")

        def cancelled(stored: StoredTransfer) -> StoredTransfer:
            if stored.outcome:
                return stored
            if refusal := steps.why_not_cancellable(stored):
                raise RefusedError(f"it is too late to cancel {subject_of(transfer)}: {refusal}")
            error = f"cancelled {attribution(who, why)}"
            return steps.failed(stored, error, self._clock.wall_s(), TransferState.CANCELLED)

        stored = await self.records.change_transfer(transfer, cancelled)
        return stored.transfer if stored else transfer

    # --- Reading

    async def _record_of(self, volume: str, cluster: str) -> TransferRecord:
        if self._observations.is_standing_by:
            await self.records.load()
        return self.records.of(await self._places.cluster_of(volume, cluster), volume)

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
        own = next((one for one in record.transfers if one.id == id), None)
        return own or next((one for one in self._transfers_of(record) if one.id == id), None)

    def _transfers_of(self, record: TransferRecord) -> list[Transfer]:
        """Also those that are stored with another volume, newest first."""
        others = (each for each in self.records.all() if each.cluster == record.cluster and each != record)
        joined = [one for each in others for one in each.transfers if record.volume in one.volumes]
        return sorted(dict.fromkeys((*record.transfers, *joined)), key=lambda one: -one.created_s)

    async def history(
        self, volume: str, cluster: str = "", repository: str = "", *, stored: bool = False
    ) -> VolumeHistoryView:
        """The transfers from the store, and the snapshots from the repository. With `stored`, no job runs."""
        record = await self._record_of(volume, cluster)
        view = VolumeHistoryView(volume, record.cluster, tuple(self._transfers_of(record)))
        if repository:
            plans.repository_for(
                TransferRequest(TransferKind.RESTORE, volume, "", repository=repository), None, self._jobs.repositories
            )
        policy = await self._policy(record.cluster, volume)
        view = replace(view, policy=policy_text(policy, self._clock.wall_s()))
        copied = (one for one in (*view.transfers, record.last_good) if one and _has_snapshots(one))
        used = {one.repository for one in copied} | ({policy.to} if policy else set())
        names = (
            [repository]
            if repository
            else sorted(used.intersection(self._jobs.repositories) or self._jobs.repositories)
        )
        known = _known_snapshots(record)
        if stored:
            return replace(view, snapshots=tuple(one for one in known if one.repository in names))
        snapshots: list[SnapshotView] = []
        errors = []
        found = await asyncio.gather(*(self._snapshots(record.cluster, one, volume) for one in names))
        for name, listing in zip(names, found, strict=True):
            if isinstance(listing, JobFailure):
                errors.append(f"cannot read repository {name}: {listing.message}")
                snapshots += (one for one in known if one.repository == name)
            else:
                snapshots += _snapshot_views(listing, name, record.cluster)
        return replace(view, snapshots=tuple(sorted(snapshots, key=lambda one: -one.time_s)), errors=tuple(errors))


def _unread(request: TransferRequest, found: Sequence[_Listings]) -> Iterator[str]:
    """Notes on the repositories that cannot be read. One may have the last backup, so only `--from` leaves it out."""
    readable = [name for name, one in found[0].items() if isinstance(one, Listing)]
    failures = {name: one for each in found for name, one in each.items() if isinstance(one, JobFailure)}
    for name, failure in failures.items():
        error = f"cannot read repository {name}: {failure.message}"
        if request.repository in ("", name):
            kind = UnavailableError if failure.cause in (Cause.UNREACHABLE, Cause.OTHER) else RefusedError
            raise kind(error + next((f". To do without it, add --from {one}" for one in readable if one != name), ""))
        yield error


def _repeated(request: TransferRequest, document: StoredTransfers) -> Transfer | None:
    transfers = [one.transfer for one in document.transfers]
    if 0 < request.due_s <= document.last_due_s:
        return next((one for one in transfers if one.due_s == request.due_s), transfers[0])
    return next((one for one in transfers if one.id == request.id), None)


def _has_snapshots(transfer: Transfer) -> bool:
    """Whether its repository is known to have had more than drafts."""
    return bool(transfer.snapshot or transfer.saved_snapshot)


def _known_snapshots(record: TransferRecord) -> list[SnapshotView]:
    """Only the last backup is certain to have outlived the retention."""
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
    return view if snapshot.kind.is_backup else replace(view, purpose="saved")
