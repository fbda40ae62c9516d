"""Holds the deploys of a rebuild until their data is back, and starts the restores that `rebuild.py` has chosen.

Each of these restores is a `Fill`. Its ID has the deploy's generation. So a new leader finds it, and only a new deploy
repeats a failed one.
"""

import asyncio
from collections.abc import Collection
from dataclasses import dataclass, replace

from skep.controller.builds.builds import Builds
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.stack_backups.transfers import StackTransfers
from skep.controller.state.documents import Documents
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_builds import builds_of
from skep.controller.state.stack_history import current_deploy, is_deploy_open, since_deletion, stack_of
from skep.controller.state.stack_workloads import OwnedWorkloads, wanted_workloads
from skep.controller.volume_backups.transfers import Transfers
from skep.controller.volume_pins import Pins
from skep.model.builds.builds import is_build
from skep.model.docker.images import same_image
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, UnavailableError
from skep.model.installation.rebuild import Fill, Rebuild
from skep.model.spec import Key, Kind
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferKind, StackTransferRequest
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRequest
from skep.planner.installation.rebuild import awaited_volumes
from skep.planner.render.service_spec import image_of
from skep.planner.stacks.delivery import needs_of
from skep.planner.stacks.deploy import OPEN, Gated
from skep.ports import Clock
from skep.store.documents import SpecDocument

WHY = "skep install --restore"

START_S = 600.0
"""A needed stack whose deploy makes no progress holds others for this long. Its restore has no such limit."""

OWNER_S = 120.0
"""Time for an install to deploy the stack that restores a shared volume, after a stack that mounts it."""


@dataclass(frozen=True, slots=True)
class RebuildGate:
    """Tells the stacks' reconciler whether a deploy may go on, must wait or has failed. Without a rebuild, all go on.

    All stacks restore at once, and start in the order of their needs.
    """

    documents: Documents[Rebuild]
    catalog: SpecCatalog
    clusters: ClusterRegistry
    pins: Pins
    transfers: Transfers
    sets: StackTransfers
    builds: Builds
    clock: Clock

    async def begin_early(self, document: SpecDocument, cluster: str) -> Gated:
        """Implements `reconciler.Gate`, and is always open: start the restores while the builds are being copied.

        A build that no node has may yet fail to load. The user may then choose another backup, so no data is restored.
        """
        builds = builds_of(document)
        if not builds or await self.documents.get(cluster) is None:
            return OPEN
        spread = self.builds.spread(cluster)
        is_copying = all(map(spread.holders, builds)) and any(map(spread.lacking, builds))
        loaders = (service for service in stack_of(document.spec).contents.services if service.options.dump_of)
        if is_copying and not any(is_build(image_of(service.body)) for service in loaders):
            await self(document, cluster)  # the call in its own turn judges the result
        return OPEN

    async def __call__(self, document: SpecDocument, cluster: str) -> Gated:
        if (rebuild := await self.documents.get(cluster)) is None:
            return Gated()
        stack = document.key.name
        document = await self._with_recorded_images(document, cluster, rebuild)
        chosen = {volume for fill in rebuild.fills for volume in fill.nodes}
        awaited = await self._unfilled(cluster, chosen & awaited_volumes(stack, await self.pins.declared(cluster)))
        fills = [
            replace(fill, nodes={volume: node for volume, node in fill.nodes.items() if volume in awaited})
            for fill in rebuild.fills
            if awaited.intersection(fill.nodes)
        ]
        states = [*await asyncio.gather(*(self._advance(document, cluster, fill) for fill in fills))]
        if failures := [state.failure for state in states if state.failure]:
            return Gated(failure=f"no service was started: {'; '.join(failures)}")
        active = self.sets.records.of(stack).active
        if active and active.kind is StackTransferKind.RESTORE:
            states.append(_restoring(active))
        return states[0] if states else await self._wait_for_needed_stacks(stack)

    async def _with_recorded_images(self, document: SpecDocument, cluster: str, rebuild: Rebuild) -> SpecDocument:
        """Give the deploy the digests that the stack's set has recorded, unless a deploy has succeeded already."""
        deploy = current_deploy(document)
        wanted = wanted_workloads(document.spec, cluster)
        recorded = (image for image in rebuild.images.get(document.key.name, ()) if image.service in wanted)
        images = tuple(image for image in recorded if same_image(image.image_spec, wanted[image.service].image))
        has_run = any(revision.deploy and revision.deploy.succeeded for revision in since_deletion(document))
        if has_run or images == deploy.images:
            return document
        return await self.catalog.set_deploy(document, replace(deploy, images=images), self.pins.transfers.term)

    async def _unfilled(self, cluster: str, volumes: Collection[str]) -> set[str]:
        return {volume for volume in sorted(volumes) if not await self._is_filled(cluster, volume)}

    async def _is_filled(self, cluster: str, volume: str) -> bool:
        """Whether the volume has its data on its node. A user's own restore counts too; a pin alone does not."""
        pin = (await self.pins.stored(cluster)).get(volume)
        record = self.pins.transfers.of(cluster, volume)
        if pin is None or record.active or record.damage:
            return False
        nodes = await (await self.clusters.manager(cluster)).nodes({"id": [pin.node_id]})
        seen = await self.pins.look_for(cluster, volume, nodes)
        if not (seen.has or seen.lacks):
            raise UnavailableError(f"cannot look for volume {volume} on node {pin.node_name}")
        # A restore that has begun during the look may have created the volume, and not filled it yet.
        return bool(seen.has) and record == self.pins.transfers.of(cluster, volume)

    async def _advance(self, document: SpecDocument, cluster: str, fill: Fill) -> Gated:
        """Start or follow one restore that the deploy waits for. The result holds or fails the deploy."""
        if fill.stack != document.key.name:
            return await self._wait_for_owner(document, fill)
        id = f"rebuild-{document.uid[:6]}-{document.generation}-{fill.id[:8]}"
        start = self._restore_set if fill.backup else self._restore_volume
        try:
            transfer = await start(document, cluster, fill, id)
        except (RefusedError, NotFoundError, NotReadyError, UnavailableError) as error:
            text = f"cannot restore {', '.join(fill.nodes)}: {'; '.join(str(error).splitlines())}"
            may_pass = isinstance(error, NotReadyError | UnavailableError) and self._is_recent_deploy(document)
            return Gated(hold=text) if may_pass else Gated(failure=text)
        if transfer.is_active or not await self._unfilled(cluster, fill.nodes):
            return _restoring(transfer)
        return Gated(failure=f"cannot restore {', '.join(fill.nodes)}: {transfer.error or 'it was removed again'}")

    async def _restore_set(self, document: SpecDocument, cluster: str, fill: Fill, id: str) -> StackTransfer:
        request = StackTransferRequest(
            StackTransferKind.RESTORE,
            fill.stack,
            document.history[0].who,
            WHY,
            fill.repository,
            set_id=fill.id,
            fill=tuple(fill.nodes.items()),
            images=tuple((image.service, image.image) for image in current_deploy(document).images),
            id=id,
            any_version=True,  # `Rebuilds.prepare` has compared the versions
        )
        active = self.sets.records.of(fill.stack).active
        return active or await self.sets.start(request, fill.backup)

    async def _restore_volume(self, document: SpecDocument, cluster: str, fill: Fill, id: str) -> Transfer:
        [(volume, node)] = fill.nodes.items()
        record = self.pins.transfers.of(cluster, volume)
        who = document.history[0].who
        is_partial = any(copy.node_id == node and not copy.is_whole for copy in record.old_copies)
        request = TransferRequest(TransferKind.RESTORE, volume, who, WHY, cluster, fill.repository, node)
        request = replace(request, snapshot=fill.id, force=is_partial or bool(record.damage), no_save=True, id=id)
        request = replace(request, any_version=True)  # `Rebuilds.prepare` has compared the versions
        return record.active or await self.transfers.start(request)

    async def _wait_for_owner(self, document: SpecDocument, fill: Fill) -> Gated:
        """Wait for the other stack that restores a shared volume. Fail if that is not being deployed."""
        owner = await self.catalog.get(Key(Kind.STACK, fill.stack))
        volumes = ", ".join(fill.nodes)
        if (owner and is_deploy_open(owner)) or self._is_recent_deploy(document):
            return Gated(hold=f"waits for stack {fill.stack} to restore {volumes}")
        return Gated(failure=f"stack {fill.stack} has not restored {volumes}")

    def _is_recent_deploy(self, document: SpecDocument) -> bool:
        return self.clock.wall_s() - document.history[0].when_s < OWNER_S

    async def _wait_for_needed_stacks(self, stack: str) -> Gated:
        """Hold the deploy until the stacks that it needs are back.

        An application would otherwise crash for as long as the restore of its database's stack takes.
        """
        documents = {found.key.name: found for found in await self.catalog.list(Kind.STACK) if not found.fault}
        needs = needs_of([stack_of(found.spec) for found in documents.values()])
        first = sorted(name for name in needs.get(stack, ()) if stack not in needs[name])
        if held := next((name for name in first if current_deploy(documents[name]).held), None):
            return Gated(failure=f"no service was started: it needs stack {held}, which has not come back")
        for name in (name for name in first if is_deploy_open(documents[name])):
            workloads = await OwnedWorkloads(self.catalog).of(name)
            written = (workload.history[0].when_s for workload in workloads.values())
            if self.clock.wall_s() - max(written, default=self.clock.wall_s()) < START_S:
                return Gated(hold=f"waits for stack {name} to come back")
        return Gated()


def _restoring(transfer: Transfer | StackTransfer) -> Gated:
    return Gated(hold=f"restoring its data: {transfer.message or transfer.step}")
