"""Finds out which services of a Swarm are killed by a transfer's stop. `planner/volume_backups/kills.py` reports them.

Swarm deletes the tasks of a service without replicas as soon as they end, with their containers. So only the events of
a node's own engine have the exit codes. The duration of a stop cannot tell a kill from a slow, clean end.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from skep.controller.loop.supervisor import Supervisor
from skep.controller.volume_backups.cluster_volumes import ClusterVolumes
from skep.controller.volume_pins import LOOK_S
from skep.model.docker.engine import KILLED_CODE
from skep.model.errors import SkepError
from skep.model.volume_backups.transfers import StoredTransfer
from skep.planner.volume_backups.kills import watches_for_kills
from skep.planner.volume_backups.observation import TransferObservation, watched_nodes
from skep.ports import Engine
from skep.system.logs import log

_SERVICE_LABEL = "com.docker.swarm.service.name"
_EXITS = {"type": ["container"], "event": ["die"]}


@dataclass(slots=True)
class KillWatch:
    """The watch on the containers' exits during the stop of one transfer.

    A transfer needs no way to a node's engine, so a node without one is passed over.
    """

    cluster_volumes: ClusterVolumes
    supervisor: Supervisor
    _killed: set[str] = field(default_factory=set)
    _end: asyncio.Event | None = None

    async def follow(self, stored: StoredTransfer) -> None:
        """Begin or end the watch, as this state of the transfer requires."""
        if not stored.is_halted:  # the transfer has not caused these kills
            self._killed.clear()
        if not (stored.on_swarm and watches_for_kills(stored)):
            self.close()
        elif self._end is None:
            self._end = asyncio.Event()
            listening = {node_id: asyncio.Event() for node_id in watched_nodes(stored)}
            self.supervisor.spawn("kill watch", partial(self._watch, stored.transfer.cluster, listening, self._end))
            with suppress(TimeoutError):
                async with asyncio.timeout(LOOK_S):
                    for event in listening.values():
                        await event.wait()

    def close(self) -> None:
        """End the watch, if it has begun."""
        if self._end:
            self._end.set()
        self._end = None

    def added_to(self, observed: TransferObservation) -> TransferObservation:
        """The observation with the kills that were seen so far."""
        return replace(observed, killed={*observed.killed, *self._killed})

    async def _watch(self, cluster: str, listening: dict[str, asyncio.Event], end: asyncio.Event) -> None:
        """Listen to each node, by its ID, until the `end`."""
        with self.supervisor.guard("kill watch", cluster):
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(self._listen(cluster, id, event)) for id, event in listening.items()]
                await end.wait()
                for task in tasks:
                    task.cancel()

    async def _listen(self, cluster: str, node_id: str, listening: asyncio.Event) -> None:
        """Note the kills on one node. `listening` is set once the stream is open, or cannot be opened."""
        try:
            if engine := await self._engine_of(cluster, node_id):
                async for event in engine.events(_EXITS):
                    listening.set()
                    if event.attributes.get("exitCode") == str(KILLED_CODE):
                        self._killed.add(event.attributes.get(_SERVICE_LABEL, ""))
        except SkepError as error:
            log.info("cannot watch a stop for kills", node=node_id, error=str(error))
        finally:
            listening.set()

    async def _engine_of(self, cluster: str, node_id: str) -> Engine | None:
        manager = await self.cluster_volumes.clusters.manager(cluster)
        node = next((node for node in await manager.nodes() if node.id == node_id), None)
        return await self.cluster_volumes.engine_of(cluster, node) if node else None
