"""Tells whether a Swarm is still forming. Its faults then, such as having two managers, pass by themselves."""

from dataclasses import dataclass

from skep.controller.clusters.topology import Topology
from skep.controller.loop.observations import Observations
from skep.controller.state.specs import SpecCatalog
from skep.model.spec import Kind
from skep.ports import Clock

FORMING_MAX_S = 1800.0
"""A group that takes longer is stuck, and must not hide other faults."""


@dataclass(frozen=True, slots=True)
class Forming:
    """Recognises a forming Swarm by the state of its groups. It reads only the store."""

    catalog: SpecCatalog
    topology: Topology
    observations: Observations
    clock: Clock

    async def is_forming(self, cluster: str) -> bool:
        """Whether a group of the cluster has not finished a recent change."""
        groups = await self.catalog.list(Kind.GROUP)
        for group, place in zip(groups, self.topology.places(groups), strict=True):
            is_recent = place.cluster == cluster and abs(self.clock.wall_s() - group.spec_ms / 1000) < FORMING_MAX_S
            if not is_recent:
                continue
            if group.removed or (await self.observations.record(group.key)).settled != group.generation:
                return True
        return False
