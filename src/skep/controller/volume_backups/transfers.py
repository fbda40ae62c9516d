"""Takes the requests for backups, restores and moves. A transfer is stored here, and `driver.py` carries it out."""

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from skep.controller.state.events import EventLog
from skep.controller.state.revisions import attribution
from skep.controller.volume_backups.cluster_volumes import ClusterVolumes
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.model.backup_policy import BackupPolicy
from skep.model.errors import NotFoundError, RefusedError, UnavailableError
from skep.model.restic import restic
from skep.model.restic.restic import Cause, JobFailure, Listing, SnapshotKind, Space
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
)
from skep.model.volumes.volumes import is_local
from skep.planner.volume_backups import database_files, old_copies, plans, safeguards, transitions
from skep.planner.volume_backups.choices import needs_choice
from skep.planner.volume_backups.expected_stops import stop_warnings
from skep.planner.volume_backups.freezes import NO_IMPLIED_STOP, is_implied, stop_refusal
from skep.planner.volume_backups.observation import TransferObservation
from skep.planner.volume_backups.policy_checks import policy_text
from skep.planner.volume_backups.records import old_copies_by_node, with_present_id, with_transfer
from skep.planner.volume_backups.reports import end_event, start_event, subject_of
from skep.planner.volumes.pins import linked
from skep.ports import Clock

_Listings = dict[str, Listing | JobFailure]
"""The snapshots of one volume, by repository."""


class Transfers:
    """Plans, starts, cancels and reads the transfers of single volumes.

    In each method, an empty `cluster` stands for the one that has the volume. `shell_image` opens a saved copy.
    """

    def __init__(
        self, cluster_volumes: ClusterVolumes, jobs: ResticJobs, event_log: EventLog, clock: Clock, shell_image: str
    ) -> None:
        self._shell_image = shell_image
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

    async def plan(self, request: TransferRequest, *, probe: bool = True) -> TransferPlanView:
        """What `start` would do. Raises RefusedError with a line for each refusal.

        A restore and a move run short jobs that only read. Without `probe`, a move does not measure the space.
        """
        _, plan = await self._prepare(request, await self._cluster_for(request), probe=probe)
        return plan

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

    async def _prepare(
        self, request: TransferRequest, cluster: str, *, probe: bool = True
    ) -> tuple[StoredTransfer, TransferPlanView]:
        """Build the transfer of a request and its plan, or raise RefusedError. This stores nothing."""
        names_source = request.kind is TransferKind.BACKUP and bool(request.node)
        if names_source and await self._cluster_volumes.engine_volumes(cluster) is None:
            return await self._prepare_old_copy(request, cluster)
        route = await self._cluster_volumes.route(request, cluster)
        policy = await self._policy(cluster, request.volume)
        repository = plans.repository_for(request, policy, self._jobs.repositories)
        records = {item.volume: self.records.of(cluster, item.volume) for item in route.items}
        bare = plans.bare_transfer(request, cluster, repository, self._clock.wall_s())
        items, notes = await self._cluster_volumes.freezes.plan(cluster, plans.with_while(request, route, policy))
        stored = plans.new_transfer(bare, request, replace(route, items=items), policy, records)
        if active := self.records.rival(cluster, _volumes_of(stored.transfer)):
            raise RefusedError(plans.busy_refusal(active))
        observed = await self._cluster_volumes.observe(stored)
        refusals = [*route.refusals, *plans.refusals(stored, observed, records, self._jobs.repositories[repository])]
        await self._require_possible(stored, refusals)
        stored, mount_notes = await self._cluster_volumes.stops.plan(stored, observed)
        stored = plans.with_constraints_first(stored, observed)
        if request.kind is TransferKind.RESTORE:
            stored, notes = await self._probe_restore(stored, request, observed)
        elif request.kind is TransferKind.MOVE and probe:
            nodes = (stored.transfer.source_id, stored.transfer.target_id)
            sources, targets = await asyncio.gather(*(self._measure(stored, node) for node in nodes))
            stored, notes = plans.with_space(stored, sources, targets, ignore_space=request.ignore_space)
        notes += stop_warnings(records[item.volume] for item in stored.items if item.is_frozen)
        if request.kind is TransferKind.MOVE and self._jobs.repositories[repository].folder:
            notes.append(f"repository {repository} is a folder, so the move works only if both nodes share that")
        plan = plans.plan_view(stored, observed, [*mount_notes, *notes])
        if plan.stops and is_implied(request.due_s, policy):
            raise RefusedError(f"{stop_refusal(plan.stops)}. {NO_IMPLIED_STOP}")
        return stored, plan

    async def _prepare_old_copy(
        self, request: TransferRequest, cluster: str
    ) -> tuple[StoredTransfer, TransferPlanView]:
        """Like `_prepare`, for the backup of the old copy on the request's node."""
        volume = request.volume
        if request.during:
            raise RefusedError("no service uses an old copy, so its backup takes no --while")
        await self._cluster_volumes.marks.recall(cluster)
        survey, node = await self._cluster_volumes.survey(cluster, request.node)
        assert node is not None
        known = old_copies_by_node(self.records.document(cluster, volume), survey.data.nodes).get(node.id)
        seen = await self._cluster_volumes.pins.look_for(cluster, volume, [node])
        aside = old_copies.aside_item(self.records.unfinished(), cluster, volume, node)
        item = aside or old_copies.item_of(survey, volume, node, known, seen)
        repository = plans.repository_for(request, await self._policy(cluster, volume), self._jobs.repositories)
        bare = plans.bare_transfer(request, cluster, repository, self._clock.wall_s())
        stored = old_copies.new_transfer(bare, item, old_copies.reader_of(item, survey.specs, self._shell_image))
        if active := self.records.rival(cluster, [volume]):
            raise RefusedError(plans.busy_refusal(active))
        in_use = "" if aside else safeguards.old_copy_in_use(stored, await self._cluster_volumes.observe(stored))
        await self._require_possible(stored, [in_use] if in_use else [])
        return stored, old_copies.plan_view(stored.transfer)

    async def _require_possible(self, stored: StoredTransfer, known: Sequence[str]) -> None:
        """Raise RefusedError with the `known` refusals and those of the transfer's repository, if there are any."""
        transfer = stored.transfer
        refusals = [*known]
        if stored.on_swarm and (fault := await self._jobs.access_fault(transfer.cluster, transfer.repository)):
            refusals.append(fault)
        if transfer.kind is not TransferKind.RESTORE and self._jobs.pause.is_on:
            refusals.append(self._jobs.pause.refusal())
        if refusals:
            raise RefusedError("\n".join(refusals))

    async def _probe_restore(
        self, stored: StoredTransfer, request: TransferRequest, observed: TransferObservation
    ) -> tuple[StoredTransfer, list[str]]:
        """Choose the snapshots of a restore, and measure its target. Also returns the notes for the plan."""
        transfer = stored.transfer
        # With `--as`, the first of `volumes` is the new name, which has no snapshots.
        volumes = (transfer.volume, *transfer.volumes[1:])
        listings = (self._listings(transfer, request, volume) for volume in volumes)
        found, spaces = await asyncio.gather(asyncio.gather(*listings), self._measure(stored, transfer.target_id))
        unread_notes = [*_unread(request, found)]
        read = [*map(_readable, found)]
        is_stopped = bool(observed.users) and not any(user.is_wanted for user in observed.users)
        stored, snapshot_notes = plans.with_snapshots(stored, request, read, is_stopped=is_stopped)
        stored, version_notes = await self._check_versions(stored, request, read)
        stored, space_notes = plans.with_space(stored, (), spaces, ignore_space=request.ignore_space)
        plans.require_whole(stored)
        is_chosen = bool(request.snapshot or request.at_s)
        if not is_chosen and needs_choice(await self._policy(transfer.cluster, transfer.volume), stored.items):
            raise plans.refusal_without_at(transfer, read[0])
        will_save = not request.no_save and any(item.must_save for item in stored.items)
        if self._jobs.pause.is_on and will_save:  # a paused site writes nothing to a repository
            raise RefusedError(self._jobs.pause.refusal("To replace the data without saving it first, add --no-save"))
        stored, swap_notes = await self._cluster_volumes.swaps.plan(stored, spaces, ignore_space=request.ignore_space)
        return stored, [*unread_notes, *snapshot_notes, *version_notes, *space_notes, *swap_notes]

    async def _check_versions(
        self, stored: StoredTransfer, request: TransferRequest, read: Sequence[Mapping[str, Listing]]
    ) -> tuple[StoredTransfer, list[str]]:
        """Refuse a database's files that its image may not read. With `any_version`, they only get warnings."""
        cluster = stored.transfer.cluster
        specs = await self._cluster_volumes.specs(cluster)
        warnings = []
        for item, listings in zip(stored.items, read, strict=True):
            if not (item.snapshot and database_files.database_of(item.volume, specs)):
                continue
            services = (await self._cluster_volumes.read(cluster, [item.volume])).services if stored.on_swarm else ()
            live = database_files.live_images(services)
            saved = database_files.files_in_snapshot(item.volume, item.snapshot, listings.values(), specs, live)
            for mismatch in await self._cluster_volumes.images.unreadable(cluster, saved):
                if not request.any_version:
                    raise RefusedError(database_files.refusal_of(mismatch, cluster, listings))
                warnings.append(mismatch.text)
        warning = "; ".join(filter(None, (*warnings, stored.transfer.warning)))
        return replace(stored, transfer=replace(stored.transfer, warning=warning)), warnings

    async def _policy(self, cluster: str, volume: str) -> BackupPolicy | None:
        return (await self._cluster_volumes.pins.policies(cluster, await self._cluster_volumes.specs(cluster))).get(
            volume
        )

    async def _listings(self, transfer: Transfer, request: TransferRequest, volume: str) -> _Listings:
        """List a volume's snapshots in each repository that may have its last backup."""
        cluster = transfer.cluster
        policy = await self._policy(transfer.cluster, volume)
        more = plans.repositories_with(request, policy, self.records.of(cluster, volume), self._jobs.repositories)
        names = dict.fromkeys((transfer.repository, *more))
        found = await asyncio.gather(*(self._snapshots(cluster, name, volume, transfer.target_id) for name in names))
        return dict(zip(names, found, strict=True))

    async def _measure(self, stored: StoredTransfer, node: str) -> Sequence[Space | JobFailure]:
        transfer = stored.transfer
        return await asyncio.gather(*(self._jobs.measure(transfer.cluster, node, name) for name in transfer.volumes))

    async def _snapshots(self, cluster: str, repository: str, volume: str, node: str = "") -> Listing | JobFailure:
        """List a volume's snapshots in one repository. One that does not exist yet has none."""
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
        policy = await self._policy(cluster, request.volume)
        now_s = self._clock.wall_s()
        bare = plans.bare_transfer(request, cluster, request.repository or (policy.to if policy else ""), now_s)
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

        def cancelled(stored: StoredTransfer) -> StoredTransfer:
            if stored.outcome and not stored.saves_aside:
                return stored
            if refusal := transitions.why_not_cancellable(stored):
                raise RefusedError(f"it is too late to cancel {subject_of(transfer)}: {refusal}")
            error = f"cancelled {attribution(who, why)}"
            return transitions.failed(stored, error, self._clock.wall_s(), TransferState.CANCELLED)

        stored = await self.records.change_transfer(transfer, cancelled)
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
        policy = await self._policy(record.cluster, volume)
        view = replace(view, policy=policy_text(policy, self._clock.wall_s()))
        names = [repository] if repository else self._likely_repositories((*view.transfers, record.last_good), policy)
        known = _known_snapshots(record)
        if stored:
            return replace(view, snapshots=tuple(snapshot for snapshot in known if snapshot.repository in names))
        snapshots: list[SnapshotView] = []
        errors = []
        found = await asyncio.gather(*(self._snapshots(record.cluster, name, volume) for name in names))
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
