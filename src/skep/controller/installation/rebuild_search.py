"""Looks at the nodes, repositories and registries for a rebuild. `rebuild.py` chooses from what this finds."""

import asyncio
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from skep.controller.builds.builds import Builds
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.stacks.images import CHECK_S
from skep.controller.state.image_digests import answer_of
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.controller.volume_backups.searches import SEARCH_S
from skep.controller.volume_pins import Pins
from skep.model.docker.engine import Node, PinnedImage
from skep.model.docker.lookups import LookupFailure, RegistryError
from skep.model.errors import RefusedError
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import Cause, JobFailure, Listing, ListSnapshots
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.state import ServiceImage
from skep.planner.builds import builds_in
from skep.planner.installation import rebuild as plans
from skep.planner.installation.rebuild import RebuildFacts
from skep.planner.installation.rebuild_stacks import BUILD_INSTEAD
from skep.planner.render.constraints import is_open
from skep.planner.render.stack_service import origin_of
from skep.planner.stack_backups.choice import last_backup_s
from skep.planner.stack_backups.serving import serving
from skep.planner.stack_backups.usual_policy import (
    Surroundings,
    implied_policy,
    possible_repositories,
    with_policy,
)
from skep.planner.volume_backups.records import old_copies_by_node
from skep.planner.volume_backups.saved_builds import loadable
from skep.planner.volumes.pins import linked


@dataclass(slots=True)
class RecordedImages:
    """The images with which a rebuild starts the services.

    pinned: by stack, the digests that its set has recorded.
    unknown: the images that no registry is known to have.
    lost: by the services' full names, the recorded digests that their registries no longer have.
    """

    pinned: dict[str, tuple[ServiceImage, ...]] = field(default_factory=dict)
    unknown: set[str] = field(default_factory=set)
    lost: dict[str, str] = field(default_factory=dict)

    @property
    def by_service(self) -> dict[str, str]:
        """The pinned images, by the services' full names."""
        return {f"{stack}_{image.service}": image.image for stack, images in self.pinned.items() for image in images}


@dataclass(frozen=True, slots=True)
class RebuildSearch:
    """The lookups of one request. Each repository is listed once, for all stacks."""

    cluster: str
    nodes: Sequence[Node]
    clusters: ClusterRegistry
    pins: Pins
    restic: ResticJobs
    builds: Builds
    _listings: dict[str, Listing | JobFailure] = field(default_factory=dict)
    _locks: defaultdict[str, asyncio.Lock] = field(default_factory=lambda: defaultdict(asyncio.Lock))

    # --- Nodes and repositories

    async def volumes(self, facts: RebuildFacts, covers: Sequence[plans.Cover], empty: Collection[str]) -> RebuildFacts:
        """Add to the facts where the volumes are, and the repositories of the missing ones. Raises RefusedError."""
        volumes = sorted({volume for cover in covers for volume in linked(cover.volume, facts.workloads)[0]})
        copies = {volume: await self._copies(volume) for volume in volumes}
        holders = {volume: whole for volume, (whole, _) in copies.items() if whole}
        partial = {volume: ids for volume, (whole, ids) in copies.items() if ids and not whole}
        emptied = sorted({cover.volume for cover in covers}.intersection(empty))
        if remains := [volume for volume in emptied if self.pins.transfers.document(self.cluster, volume).damage]:
            raise RefusedError(
                f"a restore has left {', '.join(remains)} partial, and --start-empty deletes nothing. First remove the "
                "stacks that mount it with `skep stack rm`, and then the volume with `skep volume rm`"
            )
        missing = [cover for cover in covers if cover.volume not in (*holders, *empty)]
        names = sorted({cover.repository for cover in missing})
        outcomes = dict(zip(names, await asyncio.gather(*map(self.listing, names)), strict=True))
        if unread := {name: outcome for name, outcome in outcomes.items() if isinstance(outcome, JobFailure)}:
            errors = (f"cannot read repository {name}: {failure.message}" for name, failure in unread.items())
            way_out = plans.without_data({cover.volume for cover in missing if cover.repository in unread})
            raise RefusedError("\n".join([*errors, way_out]))
        listings = {name: outcome for name, outcome in outcomes.items() if isinstance(outcome, Listing)}
        return replace(facts, missing=missing, listings=listings, holders=holders, partial=partial)

    async def _copies(self, volume: str) -> tuple[frozenset[str], frozenset[str]]:
        """The IDs of the nodes with a whole copy of the volume, and of those that are meant to get one.

        The records are read after the nodes, because a restore writes its record before it creates a copy.
        """
        nodes = self.nodes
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

    async def lacking_builds(self, stack: StackSpec, written: StackSpec, stacks: Sequence[StackSpec]) -> set[str]:
        """The stack's builds that neither a node nor its repository has.

        The others are noted for its deploy, which loads them. So are those of the folder's `written` version.
        Raises RefusedError if the repository cannot be read, unless it needs this one of the `stacks` to run.
        """
        lacking = {*builds_in(stack).values()}
        if lacking:
            spread = await self.builds.look(self.cluster, 0.0)
            lacking = {build for build in lacking if not spread.holders(build)}
        policy = stack.contents.backup
        if not (lacking and policy and policy.to in self.restic.repositories):
            return lacking
        if isinstance(listing := await self.listing(policy.to), JobFailure):
            if stack.name in serving(self.restic.repositories[policy.to], stacks):
                return lacking
            raise RefusedError(f"cannot read repository {policy.to}: {listing.message}\n{BUILD_INSTEAD}")
        architecture = next(filter(is_open, self.nodes)).architecture
        found = loadable(listing, stack.name, architecture, lacking.union(builds_in(written).values()))
        record = self.builds.backup_record(stack.name, self.cluster, policy.to)
        await self.builds.backup_records.put(stack.name, replace(record, loadable=found))
        return lacking.difference(found)

    async def with_implied_policy(self, stack: StackSpec, around: Surroundings, now_s: float) -> StackSpec:
        """Give a stack without a policy the implied one, if a repository has its backups.

        So a stack that never had any starts empty, like one without a policy. If no other has them, a repository that
        cannot be read counts, so that no volume starts empty beside its backup.
        """
        names = possible_repositories(stack, around)
        times_s = {}
        unread = []
        for name, found in zip(names, await asyncio.gather(*map(self.listing, names)), strict=True):
            if isinstance(found, Listing) and (time_s := last_backup_s(found, self.cluster, stack.name)):
                times_s[name] = time_s
            elif found.unread if isinstance(found, Listing) else found.cause is not Cause.NO_REPOSITORY:
                unread.append(name)
        newest = max(times_s, key=times_s.__getitem__, default=next(iter(unread), ""))
        if not newest:
            return stack
        return with_policy(stack, implied_policy(stack.name, newest, now_s, has_backups=True))

    async def listing(self, repository: str) -> Listing | JobFailure:
        async with self._locks[repository]:
            if repository not in self._listings:
                self._listings[repository] = await self._list(repository)
        return self._listings[repository]

    async def _list(self, repository: str) -> Listing | JobFailure:
        """List a repository from the first node that can. Not all may reach it, or have its folder."""
        failure = JobFailure(Cause.NOT_STARTED, "no node is ready to run restic")
        for node in filter(is_open, self.nodes):
            outcome = await self.restic.listing(self.cluster, node.id, repository, ListSnapshots(), SEARCH_S)
            if isinstance(outcome, Listing):
                return outcome
            failure = outcome
        return failure

    # --- Registries

    async def images(self, sets: Sequence[BackupSet], workloads: Sequence[WorkloadSpec]) -> RecordedImages:
        """Choose the digests that the sets have recorded, so that each service starts as it ran at the backup.

        A digest is given up only if its registry answers that it lacks it. A silent one may have it later.
        """
        recorded = plans.recorded_images(sets, workloads)
        answers = await self._look_up({recorded.get(workload.name, workload.image) for workload in workloads})
        images = RecordedImages({backup.stack: () for backup in sets})
        for workload in workloads:
            origin = origin_of(workload)
            image = recorded.get(workload.name, "")
            answer = answers[image or workload.image]
            if image and answer is None:
                images.lost[workload.name] = image
                continue
            if not isinstance(answer, PinnedImage):
                images.unknown.add(workload.image)
            if image:
                platforms = answer.platforms if isinstance(answer, PinnedImage) else ()
                images.pinned[origin.stack] += (ServiceImage(origin.service, workload.image, image, "", platforms),)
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
