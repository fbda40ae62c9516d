"""Builds the parts that take requests about nodes and volumes."""

from skep.controller.features.core import Core, Feature
from skep.controller.features.volume_backups import BackupFeature
from skep.controller.loop.supervisor import Supervisor
from skep.controller.operations.data_drains import DataDrains
from skep.controller.operations.drain_queue import DrainQueue
from skep.controller.operations.nodes import Nodes
from skep.controller.operations.volumes import Volumes


class DrainFeature(Feature):
    """Drains of nodes, and requests about volumes. A drain may first move the node's volumes."""

    def __init__(self, core: Core, backups: BackupFeature) -> None:
        world = core.world
        clusters = core.world.clusters
        clock = core.clock
        events = core.event_log
        pins = core.pins
        observations = core.observations
        self.queue = DrainQueue(
            core.store,
            clusters,
            events,
            clock,
            world.rng,
            core.drain_scope,
            pins,
            core.finds,
            observations,
            core.supervisor,
        )
        world.wakeups.listeners.append(self.queue.cluster_changed)
        self._data_drains = DataDrains(
            core.store,
            clusters,
            pins,
            backups.transfers,
            self.queue,
            core.groups_on,
            observations,
            events,
            clock,
            core.publish,
            core.supervisor,
        )
        self.nodes = Nodes(clusters, world.static, self.queue, self._data_drains, core.groups_on, observations, clock)
        engine_of = core.node_engines.if_known
        self.volumes = Volumes(
            pins,
            self.nodes,
            clusters,
            engine_of,
            events,
            clock,
            observations,
            backups.cluster_volumes,
            backups.searches,
            core.stack_records,
            backups.gaps,
        )

    async def begin(self, *, is_restored: bool) -> None:
        await self.queue.begin()
        await self._data_drains.begin(is_restored=is_restored)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("drains", self.queue.run)
        supervisor.start("data drains", self._data_drains.run)
