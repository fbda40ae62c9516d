"""Finds out why a Swarm task is still starting. Only the engine of its node has the output of its health check."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from skep.controller.workloads.swarm.memory_kills import INSPECT_TIMEOUT_S
from skep.controller.workloads.swarm.workload import ServiceWorkload
from skep.model.engine import Container, Node, Task
from skep.model.errors import SkepError, shortened
from skep.ports import Clock, Engine
from skep.specs.hidden_values import HiddenValues

PATIENCE_S = 30.0
"""Most checks fail during a start. Docker reports nothing until the `start_period` is over, which may take minutes."""

FRESH_S = 30.0
"""How long an answer is reused. An output with a time in it would otherwise add a line of progress for each check."""

OUTPUT_MAX = 200


class FailingChecks:
    """Describes the health check that holds up a service. `engine_of` returns the engine of a cluster's node."""

    def __init__(self, engine_of: Callable[[str, Node], Awaitable[Engine]], clock: Clock) -> None:
        self._engine_of = engine_of
        self._clock = clock
        self._texts: dict[str, tuple[float, str]] = {}

    async def describe(self, workload: ServiceWorkload, manager: Engine, tasks: Sequence[Task]) -> str:
        """A message about the task that has been starting longest, if that is over PATIENCE_S. Otherwise ""."""
        starting = (task for task in tasks if task.state == "starting" and task.desired_state == "running")
        task = min(starting, key=lambda task: task.since_s, default=None)
        if task is None or self._clock.wall_s() - task.since_s < PATIENCE_S:
            return ""
        now_s = self._clock.monotonic_s()
        self._texts = {id: (at_s, text) for id, (at_s, text) in self._texts.items() if now_s - at_s < FRESH_S}
        if task.id not in self._texts:
            container = await self._inspect(workload.cluster, manager, task)
            self._texts[task.id] = (now_s, _message(container, HiddenValues.of(workload.spec)))
        return self._texts[task.id][1]

    async def _inspect(self, cluster: str, manager: Engine, task: Task) -> Container | None:
        """The task's container, or None if its node does not show it in time."""
        with suppress(SkepError, TimeoutError):
            async with asyncio.timeout(INSPECT_TIMEOUT_S):
                node = next((node for node in await manager.nodes() if node.id == task.node_id), None)
                if node and task.container_id:
                    engine = await self._engine_of(cluster, node)
                    return await engine.container(task.container_id)
        return None


def _message(container: Container | None, hidden: HiddenValues) -> str:
    """The last line of the failed check. Values are hidden before the line is cut, so that no part of one stays."""
    if container is None or not container.failed_check:
        return "a new container is not healthy yet"
    line = hidden.removed_from(container.failed_check).splitlines()[-1]
    return f"the health check of a new container still fails: {shortened(line.strip(), OUTPUT_MAX)}"
