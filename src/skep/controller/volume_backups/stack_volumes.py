"""Plans and stores the one transfer that carries a stack's volumes, for `controller/stack_backups/`.

`driver.py` runs it.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace

from skep.controller.volume_backups.cluster_volumes import ClusterVolumes
from skep.controller.volume_backups.plan_results import PlanResults
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.model.errors import RefusedError
from skep.model.restic.restic import JobFailure, Space
from skep.model.volume_backups.transfers import (
    Reservation,
    StackVolumesPlan,
    StackVolumesRequest,
    StoredTransfer,
    StoredTransfers,
    TransferItem,
    TransferKind,
    TransferRecord,
    TransferState,
)
from skep.planner.volume_backups import plans, stack_volumes, transitions
from skep.planner.volume_backups.expected_stops import stop_warnings
from skep.planner.volume_backups.observation import stopped_services
from skep.planner.volume_backups.records import with_transfer
from skep.planner.volume_backups.reports import subject_of
from skep.ports import Clock


class StackVolumes:
    """Plans, starts, finds and cancels the transfer of a stack's volumes.

    That transfer is stored with its first volume, and found by its cluster, stack and ID.
    """

    def __init__(self, cluster_volumes: ClusterVolumes, jobs: ResticJobs, clock: Clock) -> None:
        self._cluster_volumes = cluster_volumes
        self._jobs = jobs
        self._clock = clock
        self._measured = PlanResults[dict[str, Space | JobFailure]](clock)
        self.records = cluster_volumes.pins.transfers

    # --- Plans

    async def plan(self, request: StackVolumesRequest, *, is_dry_run: bool = False) -> StackVolumesPlan:
        """Choose the nodes, and measure. Raises RefusedError with a line for each refusal.

        A backup leaves out volumes that never had data. The start of a restore takes the measurements of its dry run.
        """
        self._require_idle(request.cluster, (item.volume for item in request.items), request.stack)
        request, notes = await self._routed(request)
        records = self._records_of(request)
        stored = stack_volumes.new_transfer(request, records, self._clock.wall_s())
        observed = await self._cluster_volumes.observe(stored)
        refusals = [*plans.refusals(stored, observed, records, self._jobs.repositories[request.repository])]
        refusals += stack_volumes.release_refusals(stored, observed)
        if fault := await self._jobs.access_fault(request.cluster, request.repository):
            refusals.append(fault)
        if refusals:
            raise RefusedError("\n".join(refusals))
        stored, mount_notes = await self._cluster_volumes.stops.plan(stored, observed)
        if request.kind is TransferKind.BACKUP:
            notes += await self._estimate(stored, len(stopped_services(stored, observed)))
            notes += stop_warnings(records[item.volume] for item in stored.items if item.is_frozen)
            view = stack_volumes.plan_view(stored, observed, [*notes, *mount_notes])
            with_parents = tuple(item.volume for item in stored.items if item.may_use_parent)
            return StackVolumesPlan(view, request.items, {}, with_parents)
        spaces = await self._measure_targets(stored, is_dry_run=is_dry_run)
        stored, free, notes = stack_volumes.with_space(stored, spaces, ignore_space=request.ignore_space)
        stored, swap_notes = await self._cluster_volumes.swaps.plan(
            stored, (spaces[item.volume] for item in stored.items), ignore_space=request.ignore_space
        )
        view = stack_volumes.plan_view(stored, observed, [*mount_notes, *notes, *swap_notes])
        return StackVolumesPlan(view, stored.items, free)

    async def _routed(self, request: StackVolumesRequest) -> tuple[StackVolumesRequest, list[str]]:
        """Give the request's items their nodes. Also returns notes on what a backup leaves out, or cannot freeze."""
        cluster = request.cluster
        volumes = [item.volume for item in request.items]
        await self._cluster_volumes.marks.recall(cluster)
        survey, named = await self._cluster_volumes.survey(cluster, request.node)
        looks = (self._cluster_volumes.pins.look_for(cluster, volume, survey.data.nodes) for volume in volumes)
        presence = dict(zip(volumes, await asyncio.gather(*looks), strict=True))
        request = request.with_items(stack_volumes.with_homes(request.items, survey))
        unused = []
        if request.kind is TransferKind.RESTORE:
            items, refusals = stack_volumes.with_targets(request, survey, named, presence)
        else:
            unfilled = {fill.volume for fill in self._cluster_volumes.stops.unfilled(cluster)}
            unused = [
                volume
                for volume in volumes
                if volume in unfilled
                or stack_volumes.is_unused(survey, self.records.document(cluster, volume), presence[volume])
            ]
            items = tuple(item for item in request.items if item.volume not in unused)
            refusals = [why for item in items for why in plans.source_refusals(survey, item.volume, request.stack)]
        if refusals or not items:
            raise RefusedError("\n".join(refusals) or f"no volume of stack {request.stack} has data yet")
        items = tuple([await self._cluster_volumes.images.with_twin(cluster, item, survey.specs) for item in items])
        items, notes = await self._cluster_volumes.freezes.plan(cluster, items)
        notes += (f"volume {name} is left out: no service has used it" for name in unused)
        return request.with_items(items), notes

    def _records_of(self, request: StackVolumesRequest) -> dict[str, TransferRecord]:
        return {item.volume: self.records.of(request.cluster, item.volume) for item in request.items}

    async def _estimate(self, stored: StoredTransfer, services: int) -> list[str]:
        """The notes on how long a backup stops so many services. Without an earlier one to go by, this measures."""
        if not services or stored.is_frequent:
            return []
        cluster = stored.transfer.cluster
        last_s = stack_volumes.last_outage_s(stored, self.records.of_stack(cluster, stored.transfer.stack))
        if last_s:
            return [*stack_volumes.stop_notes(stored.items, stored.stop_s, services, last_s)]
        spaces = await self._measure(cluster, [item for item in stored.items if item.is_stopped])
        measured = {volume: space for volume, space in spaces.items() if isinstance(space, Space)}
        sizes = {volume: space.size_bytes for volume, space in measured.items()}
        files = {volume: space.files for volume, space in measured.items()}
        items = [replace(item, size_bytes=sizes.get(item.volume)) for item in stored.items]
        return [*stack_volumes.stop_notes(items, stored.stop_s, services, 0.0, files)]

    async def _measure_targets(self, stored: StoredTransfer, *, is_dry_run: bool) -> dict[str, Space | JobFailure]:
        """Measure each volume of a restore that may exist. A node without any measures a new one, for its disk."""
        cluster = stored.transfer.cluster
        present = [item for item in stored.items if not item.is_new]
        one_per_node = {item.target_id: item for item in (*stored.items, *present)}.values()
        key = (cluster, *((item.volume, item.target_id, item.is_new) for item in stored.items))
        if (planned := self._measured.take(key)) and not is_dry_run:
            return planned
        spaces = await self._measure(cluster, [*dict.fromkeys((*present, *one_per_node))])
        # An empty volume needs no consent, so that must not be out of date.
        has_data = all(isinstance(space, Space) and space.exists and not space.is_empty for space in spaces.values())
        if is_dry_run and has_data:
            self._measured.keep(key, spaces)
        return spaces

    async def _measure(self, cluster: str, items: Sequence[TransferItem]) -> dict[str, Space | JobFailure]:
        """Measure each volume on its target, or in a backup on its present node."""
        at_home = (item for item in items if item.target_id in ("", item.home_id) and not item.is_new)
        expected = {item.volume: item.home_id for item in at_home}
        others = {item.volume: item.target_id for item in items if item.volume not in expected}
        spaces, other_spaces = await asyncio.gather(
            self._jobs.measure_expected(cluster, expected),
            asyncio.gather(*(self._jobs.measure(cluster, node_id, volume) for volume, node_id in others.items())),
        )
        return spaces | dict(zip(others, other_spaces, strict=True))

    # --- Reservations

    @asynccontextmanager
    async def reserving(self, reservation: Reservation) -> AsyncIterator[None]:
        """Keep everything else from taking the reservation's volumes, while the caller stores its owner in this block.

        Raises RefusedError if they are taken already.
        """
        async with self._cluster_volumes.pins.lock(reservation.cluster):
            self._require_idle(reservation.cluster, reservation.volumes, reservation.stack)
            yield

    def _require_idle(self, cluster: str, volumes: Iterable[str], stack: str) -> None:
        if rival := self.records.rival(cluster, volumes, stack):
            raise RefusedError(plans.busy_refusal(rival))

    # --- The transfer

    async def start(self, request: StackVolumesRequest) -> StoredTransfer:
        """Store the transfer of the planned items, unless its ID has one. Its steps notice what has changed since."""
        await self._cluster_volumes.marks.recall(request.cluster)
        async with self._cluster_volumes.pins.lock(request.cluster):
            if known := self.find(request.cluster, request.stack, request.id):
                return known
            stored = stack_volumes.new_transfer(request, self._records_of(request), self._clock.wall_s())
            if holder := self.records.holder(request.cluster, stored.transfer.volumes, request.stack):
                raise RefusedError(plans.busy_refusal(holder))

            def added(document: StoredTransfers) -> StoredTransfers:
                return document if document.named(stored.transfer.id) else with_transfer(document, stored)

            await self.records.change(request.cluster, stored.transfer.volume, added)
        return stored

    def find(self, cluster: str, stack: str, id: str) -> StoredTransfer | None:
        """The transfer with its progress, if it is kept. Trust its `may_load` only after `Marks.recall`."""
        own_id = stack_volumes.transfer_id(stack, id)
        return next((stored for stored in self.records.of_stack(cluster, stack) if stored.transfer.id == own_id), None)

    async def loaded(self, cluster: str, stack: str, id: str) -> None:
        """Note that ALL volumes that are loaded in place are complete, and that their copies have ended."""
        await self._change(cluster, stack, id, lambda now: replace(now, is_loaded=True) if now.may_load else now)

    async def dumped(self, cluster: str, stack: str, id: str) -> None:
        """Note that ALL dumps are written or loaded to scratch volumes, so that the transfer may freeze or stop."""
        now_s = self._clock.wall_s()
        await self._change(cluster, stack, id, lambda now: replace(now, awaits_dumps=False, dumped_s=now_s))

    async def cancel(self, cluster: str, stack: str, id: str, error: str) -> None:
        """Have the transfer take its way back, if it is active. Raises RefusedError if it is too late for a restore.

        The save after a swap goes on, since only its snapshots can undo that restore.
        """

        def cancelled(stored: StoredTransfer) -> StoredTransfer:
            if stored.outcome or stored.saves_aside or not stored.transfer.is_active:
                return stored
            if stored.transfer.kind is TransferKind.RESTORE and (why := transitions.why_not_cancellable(stored)):
                raise RefusedError(f"it is too late to cancel {subject_of(stored.transfer)}: {why}")
            return transitions.failed(stored, error, self._clock.wall_s(), TransferState.CANCELLED)

        await self._change(cluster, stack, id, cancelled)

    async def cancel_save(self, cluster: str, stack: str, id: str, error: str) -> None:
        """End the save after a swap, if it runs. The old data stays on its disk."""

        def cancelled(stored: StoredTransfer) -> StoredTransfer:
            if not stored.saves_aside:
                return stored
            return transitions.failed(stored, error, self._clock.wall_s(), TransferState.CANCELLED)

        await self._change(cluster, stack, id, cancelled)

    async def _change(
        self, cluster: str, stack: str, id: str, change: Callable[[StoredTransfer], StoredTransfer]
    ) -> None:
        if stored := self.find(cluster, stack, id):
            await self.records.change_transfer(stored.transfer, change)
