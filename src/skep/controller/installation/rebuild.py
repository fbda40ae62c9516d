"""Prepares a rebuild, which brings an installation's data back to a new Swarm.

It looks at the nodes, repositories and registries, and stores a backup and a node for each volume that is missing.
`planner/installation/rebuild.py` chooses, and `rebuild_gate.py` later starts the restores.
"""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from skep.controller.backups.marks import Marks
from skep.controller.backups.restic_jobs import ResticJobs
from skep.controller.backups.searches import SEARCH_S
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.repository.documents import Documents
from skep.controller.repository.image_digests import answer_of
from skep.controller.repository.sets import StackTransferRecords
from skep.controller.repository.specs import SpecCatalog
from skep.controller.repository.stack_workloads import workloads_of
from skep.controller.stacks.images import CHECK_S
from skep.controller.volume_pins import Pins
from skep.model.backup_sets import BackupSet
from skep.model.engine import Node, PinnedImage
from skep.model.errors import RefusedError
from skep.model.lookups import LookupFailure, RegistryError
from skep.model.rebuild import Rebuild, RebuildView
from skep.model.restic import Cause, JobFailure, Listing, ListSnapshots
from skep.model.sets import StackTransferKind
from skep.model.spec import Key, Kind, StackSpec, WorkloadSpec
from skep.model.state import ServiceImage
from skep.model.transfers import BackupSearch, TransferState
from skep.planner.backups.records import old_copies_by_node
from skep.planner.installation import rebuild as plans
from skep.planner.installation.rebuild import RebuildFacts
from skep.planner.render.constraints import is_open
from skep.planner.render.stack_service import origin_of
from skep.planner.sets.gaps import ClusterContents, gaps
from skep.planner.volumes.pins import linked
from skep.planner.volumes.sites import pin_to
from skep.ports import Clock


@dataclass(slots=True)
class _Images:
    """The images with which a rebuild starts the services.

    pinned: by stack, the digests that its set has recorded.
    unknown: the images that no registry is known to have.
    """

    pinned: dict[str, tuple[ServiceImage, ...]] = field(default_factory=dict)
    unknown: set[str] = field(default_factory=set)
    notes: list[str] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Rebuilds:
    """Begins, prepares and finishes the rebuild of a cluster.

    `documents` has its choices, under the cluster's name, until it ends.
    """

    cluster: str
    documents: Documents[Rebuild]
    catalog: SpecCatalog
    clusters: ClusterRegistry
    pins: Pins
    marks: Marks
    records: StackTransferRecords
    restic: ResticJobs
    clock: Clock
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def begin(self) -> None:
        """Count the rebuild as unfinished, even before it has chosen any data."""
        await self.documents.change(self.cluster, lambda stored: stored or Rebuild())

    async def prepare(
        self,
        stacks: Sequence[StackSpec],
        only: Collection[str],
        empty: Collection[str],
        at_s: float,
        *,
        any_version: bool = False,
    ) -> RebuildView:
        """Choose the backups for the stacks in `only`, which their deploys then restore. Volumes in `empty` get none.

        Backups after `at_s` do not count, unless that is 0. Raises RefusedError, and stores nothing, unless each volume
        with a policy exists or has a backup and a node. A database's files must also suit its image, or need
        `any_version`.
        """
        workloads = [workload for stack in stacks for workload in workloads_of(stack, self.cluster)]
        covers = plans.covers_of(stacks, workloads)
        due = [cover for cover in covers if cover.stack in only]
        async with self._lock:
            before = await self.documents.get(self.cluster) or Rebuild()
            running = self._running_transfers(due)
            findings = replace(await self._find(workloads, due, empty, before), at_s=at_s, now_s=self.clock.wall_s())
            fills = plans.choose_fills(findings)
            plans.require_same(fills, running)
            sets = await self._restored_by_hand(findings, set(only) - {fill.stack for fill in fills if fill.backup})
            sets += (fill.backup for fill in fills if fill.backup)
            images = await self._images(sets, [spec for spec in workloads if origin_of(spec).stack in only])
            pinned = {f"{stack}_{one.service}": one.image for stack, chosen in images.pinned.items() for one in chosen}
            risks = plans.check_versions(fills, findings, pinned, any_version=any_version)
            await self._allow_empty_start({cover.volume for cover in due}.intersection(empty) - findings.holders.keys())
            await self._pin_found(findings)
            # The choices for the other stacks stay as an earlier call has made them.
            later = {stack.name for stack in stacks}.difference(only)
            others = (fill for fill in before.fills if fill.stack in later)
            await self.documents.put(self.cluster, Rebuild((*others, *fills), {**before.images, **images.pinned}))
        addresses = [name for node in findings.nodes for name in (node.addr, node.hostname)]
        repositories = [*self.restic.repositories.values()]
        covered = {cover.volume for cover in covers}
        doubts = (text for fill in fills for text in plans.fill_warnings(fill, findings))
        warnings = (f"Warning: {text}" for text in (*risks, *doubts))
        return RebuildView(
            tuple(line for fill in fills for line in plans.fill_lines(fill, findings, self.clock.wall_s())),
            tuple(map(str, gaps(ClusterContents(stacks, workloads, repositories, addresses, covered, images.unknown)))),
            (*plans.kept_lines(findings), *images.notes, *warnings, *plans.other_stacks(findings)),
        )

    async def finish(self) -> None:
        """End the rebuild. Later deploys then pass, and resolve their images as usual."""
        await self.documents.put(self.cluster, None)

    def _running_transfers(self, covers: Sequence[plans.Cover]) -> dict[str, tuple[str, str]]:
        """By volume, the ID of the backup that is being read, and the command that ends this."""
        found = {}
        for cover in covers:
            active = self.records.of(cover.stack).active
            if active and any(part.volume == cover.volume for part in active.parts):
                found[cover.volume] = active.set_id, f"`skep stack cancel {cover.stack} --wait`"
            elif single := self.pins.transfers.of(self.cluster, cover.volume).active:
                found[cover.volume] = single.snapshot, f"`skep volume cancel {cover.volume} --wait`"
        return found

    async def _restored_by_hand(self, findings: RebuildFacts, stacks: Collection[str]) -> list[BackupSet]:
        """The sets that a user has restored in place of the chosen ones."""
        sets = []
        succeeded = TransferState.SUCCEEDED
        for fill in (fill for fill in findings.begun if fill.backup and fill.stack in stacks):
            good = (transfer for transfer in self.records.of(fill.stack).transfers if transfer.state is succeeded)
            last = next((transfer for transfer in good if transfer.kind is StackTransferKind.RESTORE), None)
            if last and last.set_id != fill.id and not last.source_stack:
                if isinstance(listing := await self._list(last.repository, findings.nodes), JobFailure):
                    raise RefusedError(f"cannot read repository {last.repository}: {listing.message}")
                sets += [backup for backup in (*listing.sets, *listing.dumps) if backup.id == last.set_id]
        return sets

    async def _allow_empty_start(self, volumes: Collection[str]) -> None:
        """Let these volumes start without their backups. Their first use would otherwise wait for a restore."""
        search = BackupSearch((await self.clusters.state(self.cluster)).id)
        for volume in sorted(volumes):
            await self.pins.transfers.change(self.cluster, volume, lambda document: replace(document, search=search))

    async def _pin_found(self, findings: RebuildFacts) -> None:
        """Pin the volumes that exist already to their nodes.

        A new volume of the same service could otherwise be pinned first, to another node.
        """
        cluster = self.cluster
        pins = self.pins
        async with pins.lock(cluster):
            manager = await self.clusters.manager(cluster)
            pinned = await pins.stored(cluster)
            for volume, node in plans.found_nodes(findings):
                if volume not in pinned and not (await pins.look_for(cluster, volume, [node])).remote:
                    await pins.change(cluster, manager, volume, pin_to(volume, node, labelled=True))

    # --- Nodes and repositories

    async def _find(
        self, workloads: Sequence[WorkloadSpec], covers: Sequence[plans.Cover], empty: Collection[str], before: Rebuild
    ) -> RebuildFacts:
        """Look for the volumes on the nodes, and list the repositories of the missing ones. Raises RefusedError."""
        await self.marks.recall(self.cluster)
        nodes = await (await self.clusters.manager(self.cluster)).nodes()
        volumes = sorted({volume for cover in covers for volume in linked(cover.volume, workloads)[0]})
        copies = {volume: await self._copies(volume, nodes) for volume in volumes}
        holders = {volume: whole for volume, (whole, _) in copies.items() if whole}
        partial = {volume: ids for volume, (whole, ids) in copies.items() if ids and not whole}
        if remains := [volume for volume in empty if self.pins.transfers.document(self.cluster, volume).damage]:
            raise RefusedError(
                f"a restore has left {', '.join(remains)} partial, and --start-empty deletes nothing. First remove the "
                "stacks that mount it with `skep stack rm`, and then the volume with `skep volume rm`"
            )
        missing = [cover for cover in covers if cover.volume not in (*holders, *empty)]
        names = sorted({cover.repository for cover in missing})
        outcomes = dict(zip(names, await asyncio.gather(*(self._list(name, nodes) for name in names)), strict=True))
        if unread := {name: outcome for name, outcome in outcomes.items() if isinstance(outcome, JobFailure)}:
            errors = (f"cannot read repository {name}: {failure.message}" for name, failure in unread.items())
            way_out = plans.without_data({cover.volume for cover in missing if cover.repository in unread})
            raise RefusedError("\n".join([*errors, way_out]))
        listings = {name: outcome for name, outcome in outcomes.items() if isinstance(outcome, Listing)}
        begun = [fill for fill in before.fills if await self.catalog.get(Key(Kind.STACK, fill.stack))]
        return RebuildFacts(self.cluster, workloads, nodes, missing, listings, holders, partial, begun)

    async def _copies(self, volume: str, nodes: Sequence[Node]) -> tuple[frozenset[str], frozenset[str]]:
        """The IDs of the nodes with a whole copy of the volume, and of those that are meant to get one.

        The records are read after the nodes, because a restore writes its record before it creates a copy.
        """
        seen = await self.pins.look_for(self.cluster, volume, nodes)
        pin = (await self.pins.stored(self.cluster)).get(volume)
        document = self.pins.transfers.document(self.cluster, volume)
        if document.damage:
            return frozenset(), frozenset({pin.node_id}) if pin else seen.has
        if pin and not pin.exempt and all(node.id != pin.node_id for node in nodes):
            raise RefusedError(
                f"node {pin.node_name} has left the Swarm with the restored volume {volume}. Restore it again with "
                "`skep stack restore` or `skep volume restore`, and add --no-save"
            )
        whole = seen.has.difference(old_copies_by_node(document, nodes))
        whole = frozenset({pin.node_id}) if pin and pin.node_id in whole else whole
        if not whole and (unasked := [node for node in nodes if node.id not in seen.has | seen.lacks]):
            why = "; ".join(f"{node.name}: {seen.errors.get(node.id, 'it cannot be reached')}" for node in unasked)
            raise RefusedError(
                f"cannot find out whether a node has volume {volume}: {why}. Bring the host back, or remove it from "
                "machines.yaml"
            )
        return whole, frozenset({pin.node_id}) if pin else seen.has

    async def _list(self, repository: str, nodes: Sequence[Node]) -> Listing | JobFailure:
        """List a repository from the first node that can. Not all may reach it, or have its folder."""
        failure = JobFailure(Cause.NOT_STARTED, "no node is ready to run restic")
        for node in filter(is_open, nodes):
            outcome = await self.restic.listing(self.cluster, node.id, repository, ListSnapshots(), SEARCH_S)
            if isinstance(outcome, Listing):
                return outcome
            failure = outcome
        return failure

    # --- Registries

    async def _images(self, sets: Sequence[BackupSet], workloads: Sequence[WorkloadSpec]) -> _Images:
        """Choose the digests that the sets have recorded, so that each service starts as it ran at the backup.

        A digest is given up only if its registry answers that it lacks it. A silent one may have it later.
        """
        recorded = plans.recorded_images(sets, workloads)
        answers = await self._look_up({recorded.get(workload.name, workload.image) for workload in workloads})
        images = _Images({backup.stack: () for backup in sets})
        for workload in workloads:
            origin = origin_of(workload)
            image = recorded.get(workload.name, "")
            answer = answers[image or workload.image]
            if image and answer is None:
                lost = f"the registry has lost {image}, which {workload.name} ran at the backup"
                images.notes.append(f"Warning: {lost}. It starts with the tag's present image, if there is one")
                continue
            if not isinstance(answer, PinnedImage):
                images.unknown.add(workload.image)
            if image:
                platforms = answer.platforms if isinstance(answer, PinnedImage) else ()
                images.pinned[origin.stack] += (ServiceImage(origin.service, workload.image, image, "", platforms),)
        if names := [f"{stack}_{image.service}" for stack, pinned in images.pinned.items() for image in pinned]:
            images.notes.append(f"These services get the image digests of their sets: {', '.join(names)}.")
        return images

    async def _look_up(self, images: Collection[str]) -> Mapping[str, PinnedImage | RegistryError | None]:
        """Ask the registries for the images. None means that a registry lacks the image."""
        manager = await self.clusters.manager(self.cluster)

        async def answer(image: str) -> PinnedImage | RegistryError | None:
            with suppress(TimeoutError):
                async with asyncio.timeout(CHECK_S):
                    return await answer_of(manager.pin_image(image, insist=True))
            return RegistryError(LookupFailure.SILENT, "no response in time")

        return dict(zip(sorted(images), await asyncio.gather(*map(answer, sorted(images))), strict=True))
