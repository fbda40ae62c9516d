"""Prepares a rebuild, which brings an installation's data back to a new Swarm.

It stores a backup and a node for each volume that is missing. A stack for which that fails is *blocked*, with those
that need it. `rebuild_search.py` looks, `planner/installation/` chooses, and `rebuild_gate.py` starts the restores.
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.controller.builds.builds import Builds
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.installation.rebuild_builds import BuildFinder
from skep.controller.installation.rebuild_search import RebuildSearch, RecordedImages
from skep.controller.state.documents import Documents
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import current_deploy, policy_of, stack_of
from skep.controller.state.stack_transfers import StackTransferRecords
from skep.controller.state.stack_workloads import workloads_of
from skep.controller.volume_backups.marks import Marks
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.controller.volume_pins import Pins
from skep.model.errors import RefusedError
from skep.model.installation.rebuild import Fill, Rebuild, RebuildBuildsView, RebuildImages, RebuildRequest, RebuildView
from skep.model.restic.backup_sets import BackupSet
from skep.model.restic.restic import JobFailure
from skep.model.spec import Key, Kind, StackSpec, WorkloadSpec
from skep.model.stack_backups.stack_transfers import StackTransferKind
from skep.model.volume_backups.transfers import BackupSearch, TransferState
from skep.planner.builds import builds_in
from skep.planner.installation import rebuild as plans
from skep.planner.installation import rebuild_stacks, rebuild_text
from skep.planner.installation.rebuild import RebuildFacts
from skep.planner.render.stack_service import origin_of
from skep.planner.stack_backups.gaps import ClusterContents, gaps
from skep.planner.stack_backups.newest import newest_data, other_images_advice
from skep.planner.stack_backups.usual_policy import Surroundings, on_new_swarm, with_policy
from skep.planner.volumes.sites import pin_to
from skep.ports import Clock


@dataclass(frozen=True, slots=True)
class _StackPlan:
    """The choices for one stack that can come back. `stack` is as it will start.

    ran: the images of its set. `differences` is empty unless it starts with these in place of the folder's.
    risks: warnings of a database's files that its image may not read.
    older: the advice on a backup with other images, in case these cannot be had. It may be empty.
    """

    stack: StackSpec
    findings: RebuildFacts
    choice: RebuildImages
    ran: Mapping[str, str]
    differences: Sequence[str]
    images: RecordedImages
    risks: Sequence[str]
    lacking_builds: Collection[str]
    older: str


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
    builds: Builds
    clock: Clock
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def begin(self) -> None:
        """Count the rebuild as unfinished, even before it has chosen any data."""
        await self.documents.change(self.cluster, lambda stored: stored or Rebuild())

    async def find_builds(self, request: RebuildRequest, *, are_built: bool) -> RebuildBuildsView:
        """Find the builds that the due stacks ran last. See `BuildFinder`."""
        nodes = await (await self.clusters.manager(self.cluster)).nodes()
        search = RebuildSearch(self.cluster, nodes, self.clusters, self.pins, self.restic, self.builds)
        request = await self._with_implied_policies(request, search)
        return await BuildFinder(self.catalog, search, request, are_built).find()

    async def _with_implied_policies(self, request: RebuildRequest, search: RebuildSearch) -> RebuildRequest:
        """Add the policies that no file names. Only those of the due stacks are looked up in the repositories."""
        addresses = [name for node in search.nodes for name in (node.addr, node.hostname)]
        workloads = self._workloads(request.stacks)
        around = Surroundings(self.restic.repositories, request.stacks, workloads, addresses=addresses)
        stacks = []
        for stack in request.stacks:
            if stack.name in request.due:
                stacks.append(await search.with_implied_policy(stack, around, self.clock.wall_s()))
            elif document := await self.catalog.get(stack.key):
                stacks.append(with_policy(stack, stack.contents.backup or policy_of(document)))
            else:
                stacks.append(on_new_swarm(stack, around, self.clock.wall_s()))
        return replace(request, stacks=tuple(stacks))

    async def prepare(self, request: RebuildRequest) -> RebuildView:
        """Choose the backups for the due stacks, which their deploys then restore.

        A stack is blocked unless each of its volumes with a policy exists, or has a backup and a node.
        """
        async with self._lock:
            before = await self.documents.get(self.cluster) or Rebuild()
            await self.marks.recall(self.cluster)
            nodes = await (await self.clusters.manager(self.cluster)).nodes()
            search = RebuildSearch(self.cluster, nodes, self.clusters, self.pins, self.restic, self.builds)
            request = await self._with_implied_policies(request, search)
            begun = [fill for fill in before.fills if await self.catalog.get(Key(Kind.STACK, fill.stack))]
            facts = RebuildFacts(self.cluster, self._workloads(request.stacks), nodes)
            facts = replace(facts, begun=begun, at_s=request.at_s, now_s=self.clock.wall_s())
            ready, blocked = await self._plan_stacks(request, search, facts, before)
            stacks = _with_versions(request.stacks, [plan.stack for plan in ready])
            # The nodes are chosen for all stacks together, which spreads their volumes and keeps shared ones together.
            facts = plans.merged(replace(facts, workloads=self._workloads(stacks)), (plan.findings for plan in ready))
            fills = plans.choose_fills(facts)
            covers = plans.covers_of([plan.stack for plan in ready], facts.workloads)
            emptied = {cover.volume for cover in covers}.intersection(request.empty)
            await self._allow_empty_start(emptied - facts.holders.keys())
            await self._pin_found(facts)
            await self.documents.put(self.cluster, _with_choices(before, request, ready, fills))
        return replace(self._view(stacks, facts, ready, fills), blocked=blocked)

    async def finish(self) -> None:
        """End the rebuild. Later deploys then pass, and resolve their images as usual."""
        await self.documents.put(self.cluster, None)

    def _workloads(self, stacks: Iterable[StackSpec]) -> list[WorkloadSpec]:
        return [workload for stack in stacks for workload in workloads_of(stack, self.cluster)]

    def _view(
        self, stacks: Sequence[StackSpec], facts: RebuildFacts, ready: Sequence[_StackPlan], fills: Sequence[Fill]
    ) -> RebuildView:
        addresses = [name for node in facts.nodes for name in (node.addr, node.hostname)]
        repositories = [*self.restic.repositories.values()]
        covered = {cover.volume for cover in plans.covers_of(stacks, facts.workloads)}
        unknown = {image for plan in ready for image in plan.images.unknown}
        unsaved = gaps(ClusterContents(stacks, facts.workloads, repositories, addresses, covered, unknown))
        notes = [
            *rebuild_text.kept_lines(facts),
            *(note for plan in ready for note in rebuild_stacks.lost_image_notes(plan.images.lost)),
        ]
        if pinned := [name for plan in ready for name in plan.images.by_service]:
            notes.append(f"These services get the image digests of their backups: {', '.join(pinned)}.")
            notes.append("If a tag has moved since, only `skep deploy --pull` releases its newer image.")
        notes += (f"Warning: {text}" for plan in ready for text in plan.risks)
        notes += (f"Warning: {text}" for fill in fills for text in rebuild_text.fill_warnings(fill, facts))
        return RebuildView(
            restores=tuple(line for fill in fills for line in rebuild_text.fill_lines(fill, facts)),
            gaps=(*rebuild_text.left_behind(facts, covered), *map(str, unsaved)),
            notes=tuple(notes),
            ran={plan.stack.name: plan.ran for plan in ready if plan.differences},
            differences=tuple(line for plan in ready for line in plan.differences),
            lacking_builds=tuple(sorted(build for plan in ready for build in plan.lacking_builds)),
            without_builds={plan.stack.name: plan.older for plan in ready if plan.lacking_builds and plan.older},
        )

    # --- The stacks

    async def _plan_stacks(
        self, request: RebuildRequest, search: RebuildSearch, facts: RebuildFacts, before: Rebuild
    ) -> tuple[list[_StackPlan], dict[str, str]]:
        """The plans of the due stacks that can come back, and the reasons of those that this blocks."""
        given_up = request.blocked or ()
        blocked: dict[str, str] = {}

        async def plan_or_block(stack: StackSpec) -> _StackPlan | None:
            try:
                return await self._plan_stack(stack, request, search, facts, before)
            except RefusedError as error:
                blocked[stack.name] = str(error)
                return None

        due = [stack for stack in request.stacks if stack.name in request.due and stack.name not in given_up]
        planned = [*filter(None, await asyncio.gather(*map(plan_or_block, due)))]
        if blocked and request.blocked is None:
            raise RefusedError("\n".join(dict.fromkeys(blocked[name] for name in sorted(blocked))))
        stacks = _with_versions(request.stacks, [plan.stack for plan in planned])
        dependants = rebuild_stacks.dependants([*blocked, *given_up], stacks, self._workloads(stacks))
        blocked |= {name: reason for name, reason in dependants.items() if name in request.due}
        return [plan for plan in planned if plan.stack.name not in blocked], blocked

    async def _plan_stack(
        self,
        written: StackSpec,
        request: RebuildRequest,
        search: RebuildSearch,
        facts: RebuildFacts,
        before: Rebuild,
    ) -> _StackPlan:
        """Plan one stack of the folder, or raise RefusedError."""
        covers = [cover for cover in plans.covers_of(request.stacks, facts.workloads) if cover.stack in request.due]
        volumes = {cover.volume for cover in covers if cover.stack == written.name}
        covers = [cover for cover in covers if cover.volume in volumes]  # another stack may cover one of them too
        running = self._running_transfers(covers)
        facts = await search.volumes(facts, covers, request.empty)
        sources = plans.choose_backups(facts)
        of_stack = next((fill for fill in sources.values() if fill.backup and fill.stack == written.name), None)
        sets = (
            [of_stack.backup]
            if of_stack and of_stack.backup
            else await self._restored_by_hand(search, facts, written.name)
        )
        choice = await self._choose_images(written, request, before)
        if choice == "set" and not sets and volumes.intersection(facts.holders):
            sets = await self._set_of_survivor(written, request, search)
        ran = sets[0].images if sets else before.ran.get(written.name, {})

        as_it_ran = bool(ran) and choice == "set"
        listing = facts.listings[of_stack.repository] if of_stack and as_it_ran else None

        def older(lacking: Collection[str] = ()) -> str:
            return other_images_advice(listing, sets[0], lacking) if listing else ""

        if as_it_ran and sets and (moved := [*rebuild_stacks.moved_mounts(sets[0], facts.workloads)]):
            raise _refusal(*moved, older())
        stack = rebuild_stacks.as_it_ran(written, ran) if as_it_ran else written
        stacks = _with_versions(request.stacks, [stack])
        own = self._workloads([stack])
        workloads = [*(other for other in facts.workloads if origin_of(other).stack != stack.name), *own]
        kept_covers = plans.covers_of(stacks, workloads)
        facts = replace(facts, workloads=workloads, missing=[cover for cover in facts.missing if cover in kept_covers])
        if stranded := sources.keys() - {cover.volume for cover in facts.missing}:
            raise _refusal(rebuild_stacks.stranded_refusal(stranded), older())

        fills = plans.choose_fills(facts)
        plans.require_same(fills, running)
        images = await search.images(sets, own)
        if listing:
            rebuild_stacks.require_images(images.lost, sets[0], listing)
        own_fills = [fill for fill in fills if fill.stack == stack.name]
        try:
            risks = plans.check_versions(own_fills, facts, images.by_service, any_version=request.any_version)
        except RefusedError as error:
            advice = "\nAnother image in the folder counts only with --images folder" if as_it_ran else ""
            raise RefusedError(f"{error}{advice}") from None
        lacking = await search.lacking_builds(stack, written, stacks)
        if unrecorded := lacking.difference(builds_in(written).values()):
            raise _refusal(rebuild_stacks.unsaved_refusal(unrecorded), older(unrecorded))
        differences = [*rebuild_stacks.differences(written, ran)] if as_it_ran else []
        return _StackPlan(stack, facts, choice, ran, differences, images, risks, lacking, older(lacking))

    async def _choose_images(self, written: StackSpec, request: RebuildRequest, before: Rebuild) -> RebuildImages:
        document = await self.catalog.get(written.key)
        deployed = stack_of(document.spec) if document and not (document.fault or document.removed) else None
        is_back = document is not None and current_deploy(document).succeeded
        return rebuild_stacks.choose_images(written, request.images, before, deployed, is_back=is_back)

    async def _set_of_survivor(
        self, written: StackSpec, request: RebuildRequest, search: RebuildSearch
    ) -> list[BackupSet]:
        """The last set of a stack whose volumes exist, if the folder differs from it. That needs --images."""
        policy = written.contents.backup
        if policy is None or await self.catalog.get(written.key):
            return []
        listing = await search.listing(policy.to)
        backup = (
            None if isinstance(listing, JobFailure) else newest_data(listing, self.cluster, written.name, request.at_s)
        )
        refusal = rebuild_stacks.survivor_refusal(written, backup.images) if backup and backup.images else ""
        if refusal and not request.images:
            raise RefusedError(refusal)
        return [backup] if backup and refusal else []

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

    async def _restored_by_hand(self, search: RebuildSearch, findings: RebuildFacts, stack: str) -> list[BackupSet]:
        """The sets that a user has restored in place of the chosen ones."""
        sets = []
        succeeded = TransferState.SUCCEEDED
        for fill in (fill for fill in findings.begun if fill.backup and fill.stack == stack):
            good = (transfer for transfer in self.records.of(fill.stack).transfers if transfer.state is succeeded)
            last = next((transfer for transfer in good if transfer.kind is StackTransferKind.RESTORE), None)
            if last and last.set_id != fill.id and not last.source_stack:
                if isinstance(listing := await search.listing(last.repository), JobFailure):
                    raise RefusedError(f"cannot read repository {last.repository}: {listing.message}")
                sets += [backup for backup in (*listing.sets, *listing.dumps) if backup.id == last.set_id]
        return sets

    # --- The volumes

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


def _refusal(*lines: str) -> RefusedError:
    return RefusedError("\n".join(filter(None, lines)))


def _with_versions(stacks: Sequence[StackSpec], versions: Iterable[StackSpec]) -> list[StackSpec]:
    """The stacks, with these other versions of some."""
    return [*{stack.name: stack for stack in (*stacks, *versions)}.values()]


def _with_choices(
    before: Rebuild, request: RebuildRequest, ready: Sequence[_StackPlan], fills: Sequence[Fill]
) -> Rebuild:
    """Add the choices for the ready stacks. The earlier ones for the folder's other stacks stay."""
    others = {stack.name for stack in request.stacks}.difference(plan.stack.name for plan in ready)
    return Rebuild(
        fills=(*(fill for fill in before.fills if fill.stack in others), *fills),
        images={**before.images, **{stack: images for plan in ready for stack, images in plan.images.pinned.items()}},
        ran={**before.ran, **{plan.stack.name: plan.ran for plan in ready}},
        choices={**before.choices, **{plan.stack.name: plan.choice for plan in ready}},
    )
