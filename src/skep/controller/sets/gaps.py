"""Collects the contents of a running Swarm, from which `planner/sets/gaps.py` lists what will not come back."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from skep.controller.clusters.topology import Topology
from skep.controller.repository.specs import SpecCatalog
from skep.controller.repository.stack_workloads import wanted_workloads
from skep.model.gaps import Gap, GapKind
from skep.model.restic import Repository
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.transfers import Transfer
from skep.model.volumes import Pin
from skep.planner.render.service_spec import image_of
from skep.planner.sets.gaps import Holdings, gaps
from skep.planner.volumes.sites import SwarmData
from skep.store.documents import spec_of


@dataclass(frozen=True, slots=True)
class Gaps:
    """This calls no engine. `last_backups` gives those of a cluster by volume. `has_folder`: skep is installed."""

    catalog: SpecCatalog
    topology: Topology
    repositories: Mapping[str, Repository]
    last_backups: Callable[[str], Mapping[str, Transfer]]
    has_folder: bool

    async def of(self, cluster: str, data: SwarmData) -> tuple[Gap, ...]:
        holdings = await self._declared(cluster)
        bare = {service.name for service in data.services if "@" not in image_of(service.spec)}
        holdings = replace(
            holdings,
            addresses={address for node in data.nodes for address in (node.addr, node.hostname)},
            local_images={workload.image for workload in holdings.workloads if workload.name in bare},
            backed_up=self.last_backups(cluster),
            pins=data.pins,
        )
        return gaps(holdings)

    async def of_mounts(self, cluster: str, pins: Mapping[str, Pin]) -> tuple[Gap, ...]:
        """Only the data that services mount."""
        holdings = replace(await self._declared(cluster), backed_up=self.last_backups(cluster), pins=pins)
        return tuple(gap for gap in gaps(holdings) if gap.kind in (GapKind.VOLUME, GapKind.BIND_MOUNT))

    async def _declared(self, cluster: str) -> Holdings:
        documents = [document for document in await self.catalog.list() if not document.fault]
        here = {place.key for place in self.topology.places(documents) if place.cluster == cluster}
        stacks = []
        workloads: list[WorkloadSpec] = []
        foreign = []
        for document in (document for document in documents if document.key in here and not document.removed):
            spec = spec_of(document.spec)
            if isinstance(spec, StackSpec):
                stacks.append(spec)
                workloads += wanted_workloads(document.spec, cluster).values()
            elif isinstance(spec, WorkloadSpec) and not document.owner:
                workloads.append(spec)
            else:
                continue
            if self.has_folder and document.delivery is None:
                foreign.append(document.key)
        return Holdings(stacks, workloads, self.repositories.values(), foreign=foreign)
