"""Finds out whether Swarm tasks were killed for lack of memory. Only the engine of a task's node knows."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from skep.model.docker.engine import Node, Task
from skep.model.docker.swarm_errors import is_killed
from skep.model.errors import SkepError
from skep.model.phrases import OUT_OF_MEMORY
from skep.ports import Engine

INSPECT_TIMEOUT_S = 2.0
"""Timeout of asking a node. The answer only improves a message, so a slow node must not hold up a reconcile."""

REMEMBERED_MAX = 10_000

UNCONFIRMED = "killed, possibly for exceeding its memory limit"


class MemoryKills:
    """Adds the cause to the errors of killed tasks. It asks once for each task.

    `engine_of` returns the engine of a cluster's node.
    """

    def __init__(self, engine_of: Callable[[str, Node], Awaitable[Engine]]) -> None:
        self._engine_of = engine_of
        self._known: dict[str, bool | None] = {}

    async def explained(self, cluster: str, manager: Engine, tasks: Sequence[Task], *, limited: bool) -> Sequence[Task]:
        """The tasks with the cause added to their errors. `limited`: they have a memory limit."""
        killed = {task.id: task for task in tasks if is_killed(task.error)}
        if new := [task for id, task in killed.items() if id not in self._known]:
            nodes = {node.id: node for node in await manager.nodes()}
            found = await asyncio.gather(*(self._ask(cluster, nodes.get(task.node_id), task) for task in new))
            self._known.update(zip((task.id for task in new), found, strict=True))
        told = [_explained(t, self._known.get(t.id), limited=limited) if t.id in killed else t for t in tasks]
        while len(self._known) > REMEMBERED_MAX:
            del self._known[next(iter(self._known))]
        return told

    async def _ask(self, cluster: str, node: Node | None, task: Task) -> bool | None:
        """Return whether the task ran out of memory. None if its engine is unreachable or has removed the container."""
        if node is None or not task.container_id:
            return None
        with suppress(SkepError, TimeoutError):
            async with asyncio.timeout(INSPECT_TIMEOUT_S):
                engine = await self._engine_of(cluster, node)
                found = await engine.container(task.container_id)
                return found.oom_killed if found else None
        return None


def _explained(task: Task, oom_killed: bool | None, *, limited: bool) -> Task:
    if oom_killed:
        return replace(task, error=f"{task.error}: {OUT_OF_MEMORY}", oom_killed=True)
    return replace(task, error=f"{task.error}: {UNCONFIRMED}") if limited and oom_killed is None else task
