"""Gives the containers of sandboxes a low weight for busy CPUs.

A Swarm's service has no such weight, so the node's own engine sets it once a container runs. That restarts nothing.
"""

import math
from contextlib import suppress

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.alarm import Alarm
from skep.controller.loop.observations import Observations
from skep.controller.stack_backups.scratch import EngineOf
from skep.controller.workloads.swarm.actuator import ServiceActuator
from skep.model.docker.engine import Task
from skep.model.errors import SkepError
from skep.model.json import value_at
from skep.model.sandboxes import SANDBOX_SHARES, YIELDS_LABEL
from skep.model.spec import Key
from skep.ports import Clock

PRIORITIES = "the priorities of sandboxes"
"""The name of this work."""

RETRY_S = 60.0


class SandboxPriorities:
    """Lowers each new container of a sandbox. A node that does not respond is asked again, and is no problem."""

    def __init__(
        self, observations: Observations, clusters: ClusterRegistry, engine_of: EngineOf, clock: Clock
    ) -> None:
        self._observations = observations
        self._clusters = clusters
        self._engine_of = engine_of
        self._clock = clock
        self._lowered: dict[Key, set[str]] = {}
        """The running containers of each workload that need no further call."""
        self.alarm = Alarm(clock)

    def note(self, key: Key) -> None:
        """Look at a workload whose status has changed. This calls nothing."""
        running = {task.container_id for task in self._running(key)}
        if not running:
            self._lowered.pop(key, None)
            return
        lowered = self._lowered.setdefault(key, set())
        lowered &= running
        if running - lowered:
            self.alarm.ring()

    async def step(self) -> float:
        """Lower the new containers. Returns the wall time of the next attempt."""
        is_done = True
        for key, lowered in [*self._lowered.items()]:
            for task in (task for task in self._running(key) if task.container_id not in lowered):
                with suppress(SkepError):
                    await self._lower(self._observations.made_in(key), task)
                    lowered.add(task.container_id)
                is_done &= task.container_id in lowered
        return math.inf if is_done else self._clock.wall_s() + RETRY_S

    def _running(self, key: Key) -> list[Task]:
        """The tasks that have a live container, if the key is that of a sandbox's service."""
        seen = self._observations.seen(key)
        if not (seen and isinstance(seen.actuator, ServiceActuator)):
            return []
        origin = seen.actuator.workload.spec.stack
        if not (origin and value_at(origin.body, "Labels", YIELDS_LABEL)):
            return []
        return [task for task in seen.actuator.tasks if task.container_id and task.state in ("starting", "running")]

    async def _lower(self, cluster: str, task: Task) -> None:
        manager = await self._clusters.manager(cluster)
        for node in await manager.nodes():
            if node.id == task.node_id and (engine := await self._engine_of(cluster, node)):
                await engine.set_cpu_shares(task.container_id, SANDBOX_SHARES)
