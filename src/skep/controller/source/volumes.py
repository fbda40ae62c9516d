"""Reads the volumes of the cluster and of a commit, for `planner/source/swaps.py`."""

from collections.abc import Callable, Collection
from dataclasses import dataclass

from skep.controller.repository.specs import SpecCatalog
from skep.controller.repository.stack_workloads import wanted_workloads, workloads_of
from skep.controller.volume_pins import Pins
from skep.model.commit import Commit
from skep.model.spec import Kind
from skep.planner.source.swaps import VolumeFacts
from skep.planner.volumes.swaps import volume_uses


@dataclass(frozen=True, slots=True)
class SourceVolumes:
    """Compares the volumes of an installation's `cluster` with those of a commit. It calls no engine.

    with_backups: returns the volumes of a cluster that have a good backup.
    """

    cluster: str
    catalog: SpecCatalog
    pins: Pins
    with_backups: Callable[[str], Collection[str]]

    async def facts(self, commit: Commit) -> VolumeFacts:
        """The volumes as they are deployed, and as the commit wants them."""
        specs = await self.pins.declared(self.cluster)
        pins = await self.pins.stored(self.cluster)
        covered = {*await self.pins.policies(self.cluster, specs), *self.with_backups(self.cluster)}
        stacks = (stack for stack in await self.catalog.list(Kind.STACK) if not (stack.removed or stack.fault))
        uses = volume_uses(spec for stack in stacks for spec in wanted_workloads(stack.spec, self.cluster).values())
        return VolumeFacts(
            wanted=[spec for stack in commit.stacks.values() for spec in workloads_of(stack.spec, self.cluster)],
            nodes={volume: pin.node_name for volume, pin in pins.items()},
            mounted={mount.source for spec in specs for mount in spec.mounts},
            backed_up=[use for volume, use in uses.items() if volume in covered],
        )
