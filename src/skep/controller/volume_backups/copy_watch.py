"""Keeps track of an unsaved old copy when its machine joins the Swarm again, and so gets a new node ID.

For example, host2 dies, and its volume is restored on host3. The writes since the last backup are then only in host2's
*old copy*, and a problem reminds the user to save them. If host2 returns as a new node, the record still names its
former ID. The reminder would end with that node's removal, although the data is still there.

So this task looks for the volume on a new node of the same name. If the volume is there, the record gets the new ID. If
it is not, as on a rebuilt machine, the record is dropped once the former node has left the Swarm.
"""

import math
from contextlib import suppress
from functools import partial

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.alarm import Alarm
from skep.controller.volume_pins import Pins
from skep.model.errors import NotFoundError, NotReadyError, UnavailableError
from skep.planner.volume_backups.old_copies import after_rejoin, rejoined_nodes
from skep.ports import Clock

INTERVAL_S = 60.0
"""The time between two looks at the nodes, while any copy is unsaved."""


class CopyWatch:
    """A leader task that keeps the records of unsaved copies with their machines. Without such a copy, it sleeps."""

    def __init__(self, pins: Pins, clusters: ClusterRegistry, clock: Clock) -> None:
        self._pins = pins
        self._clusters = clusters
        self._clock = clock
        self._records = pins.transfers
        self._unsaved: set[tuple[str, str]] = set()  # by cluster and volume
        self.alarm = Alarm(clock)
        self._records.listeners.append(self._note)

    def _note(self, cluster: str, volume: str) -> None:
        if not any(copy.is_unsaved for copy in self._records.document(cluster, volume).old_copies):
            self._unsaved.discard((cluster, volume))
        elif (cluster, volume) not in self._unsaved:
            self._unsaved.add((cluster, volume))
            self.alarm.ring()

    async def step(self) -> float:
        """Look after each volume with an unsaved copy. Returns the wall time of the next step."""
        for cluster, volume in sorted(self._unsaved):
            with suppress(NotFoundError, NotReadyError, UnavailableError):
                await self._follow(cluster, volume)
        return self._clock.wall_s() + INTERVAL_S if self._unsaved else math.inf

    async def _follow(self, cluster: str, volume: str) -> None:
        nodes = await (await self._clusters.manager(cluster)).nodes()
        for node in rejoined_nodes(self._records.document(cluster, volume), nodes):
            seen = await self._pins.look_for(cluster, volume, [node])
            if not self._records.target_id(cluster, volume):  # a restore or move keeps these records itself
                await self._records.change(cluster, volume, partial(after_rejoin, nodes=nodes, node=node, seen=seen))
