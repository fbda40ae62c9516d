"""Plans or refuses every transfer: of one volume, or of a stack's. Each guard of a request stands here, once.

`planner/volume_backups/plans.py` draws the conclusions. Nothing is stored here, and the jobs only read, so a dry run
and a real start use the same code.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import replace

from skep.controller.state.sandboxes import has_test_data, sandbox_with
from skep.controller.volume_backups.cluster_volumes import ClusterVolumes
from skep.controller.volume_backups.plan_results import PlanResults
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.model.errors import RefusedError
from skep.model.restic.restic import JobFailure, Space
from skep.model.volume_backups.transfers import (
    StoredTransfer,
    TransferItem,
    TransferKind,
    TransferRecord,
    VolumesPlan,
    VolumesRequest,
)
from skep.planner.sandboxes.fills import other_name_refusals, swapped_names_refusal, way_out_losses
from skep.planner.volume_backups import old_copies, plan_views, plans, routes, safeguards, stop_estimates
from skep.planner.volume_backups.expected_stops import stop_warnings
from skep.planner.volume_backups.observation import TransferObservation, stopped_services
from skep.planner.volume_backups.records import old_copies_by_node
from skep.planner.volume_backups.routes import EngineVolumes
from skep.planner.volumes.changes import VolumeSurvey
from skep.planner.volumes.pins import VolumePresence
from skep.ports import Clock

SnapshotChoice = Callable[[StoredTransfer, TransferObservation], Awaitable[tuple[StoredTransfer, list[str]]]]
"""Gives the items of a restore their snapshots, once their nodes are known. It also returns notes for the plan."""


class TransferPlanner:
    """Turns a request into the first state of a transfer, and its plan. `shell_image` opens a saved copy."""

    def __init__(self, cluster_volumes: ClusterVolumes, jobs: ResticJobs, clock: Clock, shell_image: str) -> None:
        self._cluster_volumes = cluster_volumes
        self._jobs = jobs
        self._clock = clock
        self._shell_image = shell_image
        self._measured = PlanResults[dict[str, Space | JobFailure]](clock)
        self._records = cluster_volumes.pins.transfers

    async def plan(
        self, request: VolumesRequest, choose: SnapshotChoice | None = None, *, is_dry_run: bool = False
    ) -> VolumesPlan:
        """Choose the nodes, and measure. Raises RefusedError with a line for each refusal.

        A restore needs `choose` unless its items have their snapshots. Its start takes the measurements of its dry run.
        """
        await self._cluster_volumes.marks.recall(request.cluster)
        self.require_idle(request.cluster, _volumes_of(request), request.stack)
        engines = await self._cluster_volumes.engine_volumes(request.cluster)
        if engines is None and request.kind is TransferKind.BACKUP and request.node and not request.stack:
            return await self._plan_old_copy(request)
        request, route_notes = await self._routed(request, engines)
        self.require_idle(request.cluster, _volumes_of(request), request.stack)  # others may follow a single volume
        records = self._records_of(request)
        stored = plans.new_transfer(request, records, self._clock.wall_s(), on_swarm=engines is None)
        observed = await self._cluster_volumes.observe(stored)
        repository = self._jobs.repositories[request.repository]
        self._cluster_volumes.stops.require_filled(stored, observed)
        await self._require_possible(stored, plans.refusals(stored, observed, records, repository))
        stored, notes = await self._cluster_volumes.stops.plan(stored, observed)
        stored = plans.with_constraints_first(stored, observed)
        if request.kind is TransferKind.BACKUP:
            estimate = await self._estimate(stored, len(stopped_services(stored, observed)))
            freezes = stop_warnings(records[item.volume] for item in stored.items if item.is_frozen)
            view = plan_views.plan_view(stored, observed, [*route_notes, *estimate, *freezes, *notes])
            return VolumesPlan(stored, view, request.items, {})
        losses: list[str] = []
        if request.kind is TransferKind.MOVE:
            stored, free, more_notes = await self._plan_move(request, stored)
        else:
            stored, free, more_notes = await self._plan_restore(request, stored, observed, choose, is_dry_run)
            await self._require_no_test_data(request, stored)
            await self._require_same_names(request)
            losses = await self._way_out_losses(request)
        view = plan_views.plan_view(stored, observed, [*notes, *more_notes])
        return VolumesPlan(stored, replace(view, losses=(*view.losses, *losses)), stored.items, free)

    def first_state(self, request: VolumesRequest) -> StoredTransfer:
        """The transfer for a request that has the items of its plan."""
        return plans.new_transfer(request, self._records_of(request), self._clock.wall_s())

    def _records_of(self, request: VolumesRequest) -> dict[str, TransferRecord]:
        return {item.volume: self._records.of(request.cluster, item.volume) for item in request.items}

    # --- Refusals

    def require_idle(self, cluster: str, volumes: Iterable[str], stack: str) -> None:
        """Raise RefusedError if another transfer has any of these volumes. The `stack` may have reserved them."""
        if rival := self._records.rival(cluster, volumes, stack):
            raise RefusedError(plans.busy_refusal(rival))

    async def _require_possible(self, stored: StoredTransfer, known: Iterable[str]) -> None:
        """Raise RefusedError with the `known` refusals and those of the transfer's repository, if there are any."""
        transfer = stored.transfer
        refusals = [*known]
        if stored.on_swarm and (fault := await self._jobs.access_fault(transfer.cluster, transfer.repository)):
            refusals.append(fault)
        # A paused site may be a rehearsal, and the original installation may still use the same repository.
        if transfer.kind is not TransferKind.RESTORE and self._jobs.pause.is_on:
            refusals.append(self._jobs.pause.refusal())
        if refusals:
            raise RefusedError("\n".join(refusals))

    # --- Sandboxes

    async def _require_no_test_data(self, request: VolumesRequest, stored: StoredTransfer) -> None:
        """Raise RefusedError if a restore under another name would replace data by that of staging or of a preview."""
        if not (request.original and stored.items[0].must_save):
            return
        catalog = self._cluster_volumes.catalog
        source = await sandbox_with(catalog, request.original)
        if source and await has_test_data(catalog, source):
            target = f"volume {stored.items[0].volume}"
            raise RefusedError(swapped_names_refusal(source, target, "Choose another name for --as"))

    async def _require_same_names(self, request: VolumesRequest) -> None:
        """Raise RefusedError if another stack's data lacks a database or a user that a sandbox needs."""
        sources = {item.volume: item.source for item in request.items if item.source}
        specs = await self._cluster_volumes.pins.declared(request.cluster) if sources else ()
        if refusals := [*other_name_refusals(sources, specs)]:
            raise RefusedError("\n".join(refusals))

    async def _way_out_losses(self, request: VolumesRequest) -> list[str]:
        """The danger of restored data in a sandbox that can reach the outside. Its own backups may have such data."""
        volumes = [item.volume for item in request.items]
        if not (sandbox := await sandbox_with(self._cluster_volumes.catalog, volumes[0])):
            return []
        specs = await self._cluster_volumes.pins.workloads(request.cluster)
        declared = (spec.stack.body for spec in specs if spec.stack)
        running = (service.spec for service in (await self._cluster_volumes.read(request.cluster, volumes)).services)
        return [*way_out_losses(sandbox, [*declared, *running])]

    # --- Nodes

    async def _routed(
        self, request: VolumesRequest, engines: Sequence[EngineVolumes] | None
    ) -> tuple[VolumesRequest, list[str]]:
        """Give the request's items their nodes. Also returns notes on what a backup leaves out, or cannot freeze."""
        cluster = request.cluster
        unused: list[str] = []
        if engines is None:
            survey, named = await self._cluster_volumes.survey(cluster, request.node)
            specs = survey.specs
            presence = await self._presence(request, survey)
            if request.kind is TransferKind.BACKUP:
                unused = self._unused(cluster, survey, presence)
                request = request.with_items(item for item in request.items if item.volume not in unused)
            if not request.items:
                raise RefusedError(f"no volume of stack {request.stack} has data yet")
            items = routes.on_swarm(request, survey, named, presence)
        else:
            specs = await self._cluster_volumes.specs(cluster)
            items = (routes.on_engines(request, engines, specs),)
        items = tuple([await self._cluster_volumes.images.with_twin(cluster, item, specs) for item in items])
        items, notes = await self._cluster_volumes.freezes.plan(cluster, items)
        notes += (f"volume {name} is left out: no service has used it" for name in unused)
        return request.with_items(items), notes

    async def _presence(self, request: VolumesRequest, survey: VolumeSurvey) -> dict[str, VolumePresence]:
        """The nodes that have each volume. The backup or move of a single one goes by its pin, and asks none."""
        if not (request.stack or request.kind is TransferKind.RESTORE):
            return {}
        volumes = [item.volume for item in request.items]
        looks = (self._cluster_volumes.pins.look_for(request.cluster, name, survey.data.nodes) for name in volumes)
        return dict(zip(volumes, await asyncio.gather(*looks), strict=True))

    def _unused(self, cluster: str, survey: VolumeSurvey, presence: Mapping[str, VolumePresence]) -> list[str]:
        """Those of these volumes that a backup leaves out, because no service has had data in them."""
        unfilled = {fill.volume for fill in self._cluster_volumes.stops.unfilled(cluster)}
        return [
            volume
            for volume, seen in presence.items()
            if volume in unfilled or routes.is_unused(survey, self._records.document(cluster, volume), seen)
        ]

    # --- The kinds of transfers

    async def _plan_old_copy(self, request: VolumesRequest) -> VolumesPlan:
        """Plan the backup of the old copy on the request's node."""
        cluster = request.cluster
        volume = request.items[0].volume
        survey, node = await self._cluster_volumes.survey(cluster, request.node)
        assert node is not None
        known = old_copies_by_node(self._records.document(cluster, volume), survey.data.nodes).get(node.id)
        seen = await self._cluster_volumes.pins.look_for(cluster, volume, [node])
        aside = old_copies.aside_item(self._records.unfinished(), cluster, volume, node)
        item = aside or old_copies.item_of(survey, volume, node, known, seen)
        bare = plans.bare_transfer(request, self._clock.wall_s())
        stored = old_copies.new_transfer(bare, item, old_copies.reader_of(item, survey.specs, self._shell_image))
        in_use = "" if aside else safeguards.old_copy_in_use(stored, await self._cluster_volumes.observe(stored))
        await self._require_possible(stored, [in_use] if in_use else [])
        return VolumesPlan(stored, old_copies.plan_view(stored), stored.items, {})

    async def _plan_move(
        self, request: VolumesRequest, stored: StoredTransfer
    ) -> tuple[StoredTransfer, dict[str, int], list[str]]:
        """Measure a move's volumes on both nodes. Also returns the free bytes after it, and notes."""
        homes = {item.volume: item.home_id for item in stored.items}
        sources, targets = await asyncio.gather(
            self._jobs.measure_expected(request.cluster, homes), self._measure(request.cluster, stored.items)
        )
        stored, free, notes = plans.with_space(stored, targets, sources, ignore_space=request.ignore_space)
        if self._jobs.repositories[request.repository].folder:
            notes.append(
                f"repository {request.repository} is a folder, so the move works only if both nodes share that"
            )
        return stored, free, notes

    async def _plan_restore(
        self,
        request: VolumesRequest,
        stored: StoredTransfer,
        observed: TransferObservation,
        choose: SnapshotChoice | None,
        is_dry_run: bool,
    ) -> tuple[StoredTransfer, dict[str, int], list[str]]:
        """Measure a restore's targets, and decide how it writes them. Also returns the free bytes, and notes."""
        measuring = self._measure_targets(stored, is_dry_run=is_dry_run)
        if choose:
            (stored, notes), spaces = await asyncio.gather(choose(stored, observed), measuring)
        else:
            notes = []
            spaces = await measuring
        stored, free, space_notes = plans.with_space(stored, spaces, {}, ignore_space=request.ignore_space)
        plans.require_whole(stored)
        will_save = not request.no_save and any(item.must_save for item in stored.items)
        if will_save and self._jobs.pause.is_on:  # a paused site writes nothing to a repository
            raise RefusedError(self._jobs.pause.refusal("To replace the data without saving it first, add --no-save"))
        stored, swap_notes = await self._cluster_volumes.swaps.plan(
            stored, (spaces[item.volume] for item in stored.items), ignore_space=request.ignore_space
        )
        job_notes = await self._cluster_volumes.undone_jobs.notes_on(stored)
        return stored, free, [*notes, *space_notes, *swap_notes, *job_notes]

    # --- Measuring

    async def _estimate(self, stored: StoredTransfer, services: int) -> list[str]:
        """The notes on how long a stack's backup stops so many services. Without an earlier one, this measures."""
        if not services or stored.is_frequent or not stored.transfer.stack:
            return []
        cluster = stored.transfer.cluster
        last_s = stop_estimates.last_outage_s(stored, self._records.of_stack(cluster, stored.transfer.stack))
        if last_s:
            return [*stop_estimates.stop_notes(stored.items, stored.stop_s, services, last_s)]
        spaces = await self._measure(cluster, [item for item in stored.items if item.is_stopped])
        measured = {volume: space for volume, space in spaces.items() if isinstance(space, Space)}
        sizes = {volume: space.size_bytes for volume, space in measured.items()}
        files = {volume: space.files for volume, space in measured.items()}
        items = [replace(item, size_bytes=sizes.get(item.volume)) for item in stored.items]
        return [*stop_estimates.stop_notes(items, stored.stop_s, services, 0.0, files)]

    async def _measure_targets(self, stored: StoredTransfer, *, is_dry_run: bool) -> dict[str, Space | JobFailure]:
        """Measure each volume that may exist on its target. A node without any measures a new one, for its disk."""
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


def _volumes_of(request: VolumesRequest) -> list[str]:
    """The volumes that no other transfer may have."""
    return [*filter(None, [request.original]), *(item.volume for item in request.items)]
