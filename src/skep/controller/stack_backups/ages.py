"""Reads the ages of all stacks' backups from the store. `planner/stack_backups/ages.py` decides which backups count."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.controller.clusters.topology import Topology
from skep.controller.loop.observations import Observations
from skep.controller.state.sandboxes import production_specs
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import policy_of
from skep.controller.state.stack_transfers import StackTransferRecords
from skep.controller.state.unsaved import UnsavedRecords
from skep.controller.volume_pins import Pins
from skep.model.errors import SkepError
from skep.model.spec import Kind, WorkloadSpec
from skep.model.views.volume_views import StackBackupAges
from skep.model.volumes.volumes import Pin
from skep.planner.stack_backups.ages import backup_ages, saved_times_s, with_unsaved_data
from skep.planner.stack_backups.frequent_problems import last_miss
from skep.planner.stack_backups.gaps import data_on_nodes
from skep.planner.volume_backups.members import members_of
from skep.ports import Clock
from skep.store.documents import spec_of


@dataclass(frozen=True, slots=True)
class BackupAgeReader:
    """Tells what each stack would lose with its hosts. It calls no engine, so it also answers while they are down."""

    catalog: SpecCatalog
    topology: Topology
    pins: Pins
    stacks: StackTransferRecords
    observations: Observations
    unsaved: UnsavedRecords
    clock: Clock

    async def all(self) -> tuple[StackBackupAges, ...]:
        """The ages for each stack of production that has data, in the order of their names."""
        by_cluster = await self._workloads_with_mounts()
        if by_cluster and self.observations.is_follower:
            await self.pins.transfers.load()
            await self.stacks.load()
        found: list[StackBackupAges] = []
        for cluster, specs in by_cluster.items():
            found += self._of_cluster(cluster, specs, await self._pins_of(cluster))
        documents = await self.catalog.list(Kind.STACK)
        policies = {document.key.name: policy_of(document) for document in documents}
        keeping = {name for name, policy in policies.items() if policy and policy.implied and policy.keep is None}
        found = [replace(ages, keeps_all=ages.stack in keeping) for ages in found]
        await self.unsaved.documents.load()
        finds = (find for record in self.unsaved.documents.known.values() for find in record.finds)
        return tuple(with_unsaved_data(found, finds))

    async def _workloads_with_mounts(self) -> Mapping[str, Sequence[WorkloadSpec]]:
        """These workloads of production by their cluster. Empty if there is no stack."""
        if not await self.catalog.list(Kind.STACK):
            return {}
        documents = [document for document in await production_specs(self.catalog) if not document.fault]
        clusters = {place.key: place.cluster for place in self.topology.places(documents)}
        found = defaultdict(list)
        for spec in (spec_of(document.spec) for document in documents if not document.removed):
            if isinstance(spec, WorkloadSpec) and spec.mounts and (cluster := clusters.get(spec.key)):
                found[cluster].append(spec)
        return found

    async def _pins_of(self, cluster: str) -> Mapping[str, Pin]:
        """The cluster's pins, or none if they cannot be read. They refine the list, and must not fail the status."""
        try:
            return await self.pins.stored(cluster)
        except SkepError:
            return {}

    def _of_cluster(
        self, cluster: str, specs: Sequence[WorkloadSpec], pins: Mapping[str, Pin]
    ) -> Iterator[StackBackupAges]:
        records = (record for record in self.pins.transfers.all() if record.cluster == cluster)
        of_volumes = {record.volume: record.last_good.created_s for record in records if record.last_good}
        on_nodes = data_on_nodes(specs, pins)
        for stack in {spec.stack.stack for spec in specs if spec.stack}:
            data = members_of(stack, None, specs, pins)
            of_stack = saved_times_s(self.stacks.of(stack), cluster)
            if ages := backup_ages(stack, data, on_nodes, of_stack, of_volumes, self.clock.wall_s()):
                yield replace(ages, miss=last_miss(self.stacks.of(stack)))
