"""Finds the replicas that Swarm leaves down because Docker was restarted on their node.

An engine that shuts down sends SIGTERM to its containers, and reports their exits only after its next start. Swarm
takes exit code 0 for a completion, and any other code for a failed attempt. Only the node's engine tells the cause.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from skep.controller.workloads.swarm.memory_kills import REMEMBERED_MAX
from skep.controller.workloads.swarm.status import place_of
from skep.model.docker.engine import Node, Service, Task
from skep.model.errors import SkepError
from skep.model.spec import Restart
from skep.model.swarm.service_update import last_tasks
from skep.ports import Clock, Engine

ASK_TIMEOUT_S = 5.0

PATIENCE_S = 60.0
"""How long a completion waits for an unresponsive engine. One that has just started may refuse the first calls."""

RECENT_S = 3600.0
"""A repair also replaces the running replicas. An older exit is not worth that, so an upgrade of skep leaves it."""


class EngineRestarts:
    """Marks the tasks that an engine's restart has ended. It remembers the answer for each task.

    `engine_of` returns the engine of a cluster's node, or None if skep has no way to it.
    """

    def __init__(self, engine_of: Callable[[str, Node], Awaitable[Engine | None]], clock: Clock) -> None:
        self._engine_of = engine_of
        self._clock = clock
        self._known: dict[str, bool] = {}
        self._first_asked_s: dict[str, float] = {}

    async def marked(
        self,
        cluster: str,
        manager: Engine,
        service: Service,
        restart: Restart,
        tasks: Sequence[Task],
        *,
        is_awaited: bool = False,
    ) -> Sequence[Task]:
        """The tasks, where the last one of each such replica is `interrupted`.

        A completion is final once it is recorded. So a task counts as unfinished until its engine has answered.
        Swarm's result stands for a job, unless it `is_awaited`: another service starts on its completion.
        """
        if restart.once and not is_awaited:
            return tasks
        newest = last_tasks(service, tasks)
        if restart.policy != "none" and any(task.runs for task in tasks):
            newest = [last for last in newest if self._clock.wall_s() - last.since_s < RECENT_S]
        suspects = {last: _suspects(last, tasks, restart) for last in newest}
        if new := [task for found in suspects.values() for task in found if task.id not in self._known]:
            nodes = {node.id: node for node in await manager.nodes()}
            await asyncio.gather(*(self._learn(cluster, nodes.get(task.node_id), task) for task in new))
        changed = {}
        for last, found in suspects.items():
            if any(self._known.get(task.id) for task in found):
                changed[last.id] = replace(last, state="shutdown", error="", interrupted=True)
            elif found and last.state == "complete" and last.id not in self._known:
                changed[last.id] = replace(last, state="starting", desired_state="running", error="")
        for memory in (self._known, self._first_asked_s):
            while len(memory) > REMEMBERED_MAX:
                del memory[next(iter(memory))]
        return [changed.get(task.id, task) for task in tasks]

    async def _learn(self, cluster: str, node: Node | None, task: Task) -> None:
        """Ask the task's engine. Without an answer in PATIENCE_S, Swarm's report stands."""
        try:
            async with asyncio.timeout(ASK_TIMEOUT_S):
                engine = await self._engine_of(cluster, node) if node else None
                self._known[task.id] = engine is not None and await _ran_into_restart(engine, task)
        except (SkepError, TimeoutError):
            now_s = self._clock.monotonic_s()
            if now_s - self._first_asked_s.setdefault(task.id, now_s) >= PATIENCE_S:
                self._known[task.id] = False


def _suspects(last: Task, tasks: Sequence[Task], restart: Restart) -> Sequence[Task]:
    """The tasks whose exits keep a replica down: its completion, or else its attempts. `last` is its newest task."""
    if last.desired_state != "shutdown":
        return ()
    if last.state == "complete" and restart.may_complete:
        return (last,)
    if restart.is_one_shot or not restart.attempts_max:
        return ()
    attempts = (task for task in tasks if place_of(task) == place_of(last) and task.template == last.template)
    return [task for task in attempts if task.state in ("complete", "failed")]


async def _ran_into_restart(engine: Engine, task: Task) -> bool:
    """Whether the task began before the engine's last start, and its end was reported after it.

    The task's own age counts only without its container, since the task may have waited for the node.
    """
    started_s = await engine.started_s()
    if task.since_s < started_s:
        return False
    container = await engine.container(task.container_id) if task.container_id else None
    return 0 < (container.started_s if container else task.created_s) < started_s
