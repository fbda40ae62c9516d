"""Reads the facts about the risks to data: empty volumes, lost mounts, database versions, and unsaved data."""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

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
from skep.controller.volume_pins import Pins
from skep.model.docker.engine import Node, Service, Volume
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, RejectedError, UnavailableError
from skep.model.spec import Kind, WorkloadSpec
from skep.model.stacks.risks import FolderVolumes, Risk, RiskKind, Road
from skep.model.views.views import ApplyOptions
from skep.model.volumes.volumes import Pin, VolumeSwap, VolumeUse, is_local, kept_volumes
from skep.planner.stacks.brokers import rename_risks
from skep.planner.unsaved.settlements import Verdict
from skep.planner.volumes.paths import path_changes
from skep.planner.volumes.sharing import second_writer_risks
from skep.planner.volumes.swaps import SwapFacts, find_swaps, left_uses, unused_namesakes, volume_uses
from skep.planner.volumes.unmounts import lost_mounts, unmount_risk
from skep.specs.canonical import to_json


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
        paths = path_changes([before], [spec]) if before else []
        return [
            *(change.risk for change in logins),
            *await self.versions.risks(DatabaseChange(cluster, [spec])),
            *second_writer_risks(spec, before),
            *(change.risk for change in paths),
            *(rename_risks(before, spec, before.hostname) if before else ()),
            *(await self.unmounts(cluster, before, spec, {change.volume for change in paths}) if before else ()),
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

    async def swaps(
        self, cluster: str, folder: FolderVolumes, earlier: Iterable[VolumeUse] = (), saved: Collection[str] = ()
    ) -> dict[RiskKind, VolumeSwap]:
        """The swaps that a deploy of the whole folder would make.

        earlier: uses that no stored stack has, such as those of services to adopt.
        saved: volumes that have backups, even if they have no policy now.
        """
        if not folder.uses:
            return {}
        specs = await self.pins.declared(cluster)
        pins = await self.pins.stored(cluster)
        mounted = {mount.source for spec in specs for mount in spec.mounts}
        added = [use for use in folder.uses if use.volume not in mounted and use.volume not in pins]
        if not added:
            return {}
        before = [*await self.stored_uses(cluster), *earlier]
        added = [use for use in added if all(use.volume != old.volume for old in before)]
        left = left_uses(before, folder, added)
        unused = pins.keys() - mounted - {*folder.mounted} - {use.volume for use in left}
        if not (added and (left or unused_namesakes(added, unused))):
            return {}
        exists = await self._existence(cluster, {use.volume for use in (*added, *left)}, pins)
        stacks = await self.catalog.list(Kind.STACK)
        facts = SwapFacts(
            dropped=[use for use in left if exists[use.volume] is not False or use.volume in saved],
            added=[use for use in added if not exists[use.volume]],
            unused=unused,
            backed_up={*await self.pins.policies(cluster, specs), *saved},
            foreign={stack.key.name for stack in stacks if stack.delivery is None} - {*folder.stacks},
        )
        return find_swaps(facts)

    async def stored_uses(self, cluster: str) -> list[VolumeUse]:
        """The places where the cluster's stacks keep data, according to their newest files."""
        stacks = (stack for stack in await self.catalog.list(Kind.STACK) if not (stack.removed or stack.fault))
        local = (stack for stack in stacks if stack_of(stack.spec).cluster in ("", cluster) and not sandbox_of(stack))
        return volume_uses(spec for stack in local for spec in wanted_workloads(stack.spec, cluster).values())

    async def _existence(
        self, cluster: str, volumes: Collection[str], pins: Mapping[str, Pin]
    ) -> dict[str, bool | None]:
        """Whether each volume exists, or None if a node that may have it has not answered.

        A pin is no proof, because it is made before the first container.
        """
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

    async def unmounts(
        self, cluster: str, old: WorkloadSpec, new: WorkloadSpec, told: Collection[str] = ()
    ) -> list[Risk]:
        """The risks of the mounts that a workload loses, except for the `told` sources and volumes that no node has."""
        lost = [mount for mount in lost_mounts(old, new) if mount.source not in told]
        local = {mount.source for mount in lost if is_local(mount)}
        exists = await self._existence(cluster, local, await self.pins.stored(cluster)) if local else {}
        return [unmount_risk(new, mount) for mount in lost if exists.get(mount.source) is not False]
