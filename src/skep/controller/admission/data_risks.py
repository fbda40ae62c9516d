"""Reads the facts about the risks to data: empty volumes, lost mounts, database versions, and unsaved data."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace

from skep.controller.admission.database_logins import DatabaseLogins
from skep.controller.admission.database_versions import DatabaseChange, DatabaseVersions
from skep.controller.admission.volume_checks import READ_S
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.observations import Observations
from skep.controller.state.sandboxes import sandbox_of
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import stack_of
from skep.controller.state.stack_workloads import wanted_workloads
from skep.controller.unsaved.finds import Searching
from skep.controller.unsaved.guard import Release, UnsavedGuard
from skep.controller.volume_pins import LOOK_S, Pins
from skep.model.docker.engine import Node, Service, Volume
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, RejectedError, UnavailableError
from skep.model.spec import Kind, WorkloadSpec
from skep.model.stacks.risks import FolderVolumes, Risk, Road
from skep.model.views.views import ApplyOptions
from skep.model.volumes.volumes import VolumeSwap, VolumeUse, kept_volumes
from skep.planner.stacks.brokers import rename_risks
from skep.planner.unsaved.settlements import Verdict
from skep.planner.volumes.sharing import second_writer_risks
from skep.planner.volumes.swaps import left_uses, namesake_risk, namesakes, swap_of, volume_uses
from skep.planner.volumes.unmounts import Unmount, lost_mounts
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument

RemovalRisks = Callable[[SpecDocument, Collection[str]], Awaitable[Sequence[Risk]]]
"""Finds further risks of removing a stack or workload. It also gets the names whose loss is accepted."""


@dataclass(frozen=True, slots=True)
class DataRisks:
    """Finds risks to data, whatever the road of a change. It asks the nodes only once the specs show a risk."""

    catalog: SpecCatalog
    observations: Observations
    clusters: ClusterRegistry
    pins: Pins
    unsaved: UnsavedGuard
    versions: DatabaseVersions
    logins: DatabaseLogins
    of_removals: list[RemovalRisks] = field(default_factory=list)

    async def of_workload(self, spec: WorkloadSpec) -> list[Risk]:
        """The risks of a request that creates, changes or scales a single workload, apart from `of_containers`."""
        stored = await self.catalog.get(spec.key)
        if stored and stored.spec == to_json(spec):
            return []
        cluster = self.observations.made_in(spec.key) if stored else None
        if not cluster:
            return [*second_writer_risks(spec, None)]
        before = next((old for old in await self.pins.declared(cluster) if old.name == spec.name), None)
        logins = await self.logins.refused([spec], [before] if before else [], {})
        return [
            *(change.risk for change in logins),
            *await self.versions.risks(DatabaseChange(cluster, [spec])),
            *second_writer_risks(spec, before),
            *(rename_risks(before, spec, before.hostname) if before else ()),
            *await self.confirmed(cluster, [*lost_mounts(before, spec)] if before else []),
        ]

    async def of_containers(
        self, spec: WorkloadSpec, options: ApplyOptions | None, *, ends_containers: bool, is_rollback: bool = False
    ) -> Verdict:
        """The risks to the unsaved data of a single workload. Only an apply, which has `options`, can begin a fill."""
        cluster = self.observations.made_in(spec.key)
        if not (cluster and ends_containers):
            return Verdict()

        async def replaced() -> list[str]:
            return [spec.name]

        release = Release(cluster, [spec], [spec.name], replaced, is_rollback=is_rollback)
        if options and options.road is Road.SUBMIT:
            release = replace(release, searching=Searching.NEVER)
        elif options and kept_volumes(spec):
            release = replace(release, live=await self._services(cluster), choices=options.fills)
        return await self.unsaved.of_release(release)

    async def _services(self, cluster: str) -> dict[str, Service] | None:
        """The services by name. None for plain Engines, and for a Swarm that does not respond."""
        try:
            async with asyncio.timeout(READ_S):
                return {service.name: service for service in await (await self.clusters.manager(cluster)).services()}
        except (NotFoundError, NotReadyError, RefusedError, RejectedError, UnavailableError, TimeoutError):
            return None

    # --- Empty volumes

    async def swap(self, cluster: str, folder: FolderVolumes, earlier: Iterable[VolumeUse] = ()) -> VolumeSwap:
        """The swap that a deploy of the whole folder would make. `earlier` are uses that no stored stack has."""
        if not (added := await self._added(cluster, folder)):
            return VolumeSwap()
        # The absence of a stack that has never come from the folder means little.
        stacks = await self.catalog.list(Kind.STACK)
        foreign = {stack.key.name for stack in stacks if stack.delivery is None} - {*folder.stacks}
        before = [*await self.stored_uses(cluster), *earlier]
        added = [use for use in added if all(use.volume != old.volume for old in before)]
        swap = swap_of(added, [use for use in left_uses(before, folder) if use.stack not in foreign])
        exists = await self._existence(cluster, {use.volume for use in (*swap.added, *swap.dropped)})
        added = [use for use in swap.added if not exists[use.volume]]
        return swap_of(added, [use for use in swap.dropped if exists[use.volume] is not False])

    async def unused_namesakes(self, cluster: str, folder: FolderVolumes, stack: str) -> list[Risk]:
        """The risks of a stack's new volumes that have the key of a volume which nothing mounts."""
        if not (added := [use for use in await self._added(cluster, folder) if use.stack == stack]):
            return []
        mounted = {mount.source for spec in await self.pins.declared(cluster) for mount in spec.mounts}
        unused = namesakes(added, (await self.pins.stored(cluster)).keys() - mounted - {*folder.mounted})
        exists = await self._existence(cluster, {use.volume for use in unused})
        return [namesake_risk(new, old) for new, old in unused.items() if not exists[new.volume]]

    async def _added(self, cluster: str, folder: FolderVolumes) -> list[VolumeUse]:
        """The folder's uses of volumes that skep does not know yet."""
        if not folder.uses:
            return []
        mounted = {mount.source for spec in await self.pins.declared(cluster) for mount in spec.mounts}
        known = mounted | (await self.pins.stored(cluster)).keys()
        return [use for use in folder.uses if use.volume not in known]

    async def stored_uses(self, cluster: str) -> list[VolumeUse]:
        """The places where the cluster's stacks keep data, according to their newest files."""
        stacks = (stack for stack in await self.catalog.list(Kind.STACK) if not (stack.removed or stack.fault))
        local = (stack for stack in stacks if stack_of(stack.spec).cluster in ("", cluster) and not sandbox_of(stack))
        return volume_uses(spec for stack in local for spec in wanted_workloads(stack.spec, cluster).values())

    async def _existence(self, cluster: str, volumes: Collection[str]) -> dict[str, bool | None]:
        """Whether each volume exists, or None if a node that may have it has not answered.

        A pin is no proof, because it is made before the first container.
        """
        if not volumes:
            return {}
        pins = await self.pins.stored(cluster)
        nodes = await self._nodes(cluster)
        answers = await asyncio.gather(*(self.pins.look_for(cluster, volume, nodes) for volume in volumes))
        found: dict[str, bool | None] = {}
        for volume, seen in zip(volumes, answers, strict=True):
            pin = pins.get(volume)
            homes = {pin.node_id} if pin and pin.labelled else {node.id for node in nodes}
            is_known = seen.has or (homes and homes <= seen.lacks)
            found[volume] = bool(seen.has) if is_known else None
        return found

    async def volumes(self, cluster: str) -> list[Volume]:
        """The volumes of all nodes that answer."""
        nodes = (node for node in await self._nodes(cluster) if node.state != "down")
        answers = await asyncio.gather(*(self.pins.volumes_of(cluster, node) for node in nodes))
        return [volume for answer in answers if isinstance(answer, dict) for volume in answer.values()]

    async def _nodes(self, cluster: str) -> Sequence[Node]:
        """The cluster's nodes. Empty for plain Engines, and for a Swarm that does not respond."""
        try:
            async with asyncio.timeout(READ_S):
                return await (await self.clusters.manager(cluster)).nodes()
        except (NotFoundError, NotReadyError, RefusedError, RejectedError, UnavailableError, TimeoutError):
            return ()

    # --- Lost mounts

    async def confirmed(self, cluster: str, unmounts: Sequence[Unmount], untried: Collection[str] = ()) -> list[Risk]:
        """The risks of those unmounts that leave data behind.

        A volume counts if a node may have it. One of the `untried` counts only if it may also have files.
        """
        exists = await self._existence(cluster, {name for one in unmounts for name in (one.volume, one.copy) if name})
        lost = [one for one in unmounts if exists.get(one.volume) is not False and not exists.get(one.copy)]
        return [one.risk for one in lost if not (one.volume in untried and await self._is_empty(cluster, one.volume))]

    async def _is_empty(self, cluster: str, volume: str) -> bool:
        """Whether each node has answered that it has no file of the volume."""
        nodes = await self._nodes(cluster)
        seen = await self.pins.look_for(cluster, volume, nodes)
        if not nodes or seen.remote or len(seen.has | seen.lacks) < len(nodes):
            return False
        try:
            async with asyncio.timeout(LOOK_S):
                engines = [await self.unsaved.sources.engine(cluster, node) for node in nodes if node.id in seen.has]
                return all([await engine.container_files.is_empty(volume) for engine in engines])
        except (UnavailableError, NotReadyError, NotFoundError, RejectedError, TimeoutError):
            return False
