"""Sends a container its stop signal ahead of Swarm, and sees its end before Swarm reports it.

A node that is told to stop a task waits for 1 s, withdraws its address, sleeps for 2 s, and only then sends the signal,
even if the container is shutting down already. So only the programs of `model/swarm/stop_signals.py` are signalled
early.

Swarm restarts nothing, because it has the stop by then, or the task is a job. It also keeps the grace period: skep
never kills.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from skep.controller.workloads.swarm.memory_kills import REMEMBERED_MAX
from skep.model.docker.engine import EXITED_STATES, Node, Service, Task
from skep.model.errors import SkepError, StaleTermError
from skep.model.json import value_at
from skep.model.swarm.stop_signals import tolerates_second_signal
from skep.ports import NEVER_KILL, Engine, ListsProcesses, can
from skep.system.logs import log

PAUSE_S = 3.0
"""Swarm's pause: the agent's `ErrTaskRetry`, and `defaultGossipConvergeDelay`. After it, skep is no longer ahead."""

IsDue = Callable[[Task], Awaitable[bool]]
"""Waits until a task may get its signal. False leaves the task to Swarm."""


class EarlyStops:
    """Signals the containers that Swarm is stopping, and remembers their ends.

    `engine_of` returns the engine of a cluster's node, or None if skep has no way to it.
    """

    def __init__(self, engine_of: Callable[[str, Node], Awaitable[Engine | None]]) -> None:
        self._engine_of = engine_of
        self._has_ended: dict[str, bool] = {}
        """By the ID of each signalled task."""

    async def signal(
        self,
        cluster: str,
        manager: Engine,
        service: Service,
        tasks: Sequence[Task],
        is_due: IsDue | None = None,
    ) -> None:
        """Signal the running `tasks` that Swarm will not restart, and wait a moment for their ends.

        Any failure leaves the task to Swarm.
        """
        running = [task for task in tasks if task.runs and task.container_id]
        if running and value_at(service.spec, "Mode", "Replicated") is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(PAUSE_S):
                    await asyncio.gather(*(self._signal(cluster, manager, service, task, is_due) for task in running))
        while len(self._has_ended) > REMEMBERED_MAX:
            del self._has_ended[next(iter(self._has_ended))]

    async def _signal(self, cluster: str, manager: Engine, service: Service, task: Task, is_due: IsDue | None) -> None:
        try:
            nodes = await manager.nodes({"id": [task.node_id]})
            engine = await self._engine_of(cluster, nodes[0]) if nodes else None
            if engine and await _may_signal(engine, task) and (is_due is None or await is_due(task)):
                log.info("signalling a container ahead of Swarm", service=service.name, task=task.id)
                self._has_ended[task.id] = False
                await engine.stop_container(task.container_id, NEVER_KILL)
                container = await engine.container(task.container_id)
                self._has_ended[task.id] = container is None or container.state == "exited"
        except StaleTermError:
            raise
        except SkepError as error:
            log.debug("cannot signal a container ahead of Swarm", service=service.name, error=str(error))

    def with_ends(self, tasks: Sequence[Task]) -> Sequence[Task]:
        """The tasks, where each that has ended after its early signal is shut down.

        Swarm lists such a task as running until its node has slept. If its node had not yet heard of the stop, Swarm
        lists it as completed or failed.
        """
        if not any(task.id in self._has_ended for task in tasks):
            return tasks
        return [replace(task, state="shutdown", error="") if self._is_over(task) else task for task in tasks]

    def _is_over(self, task: Task) -> bool:
        return task.id in self._has_ended and (self._has_ended[task.id] or task.state in EXITED_STATES)


async def _may_signal(engine: Engine, task: Task) -> bool:
    target = await engine.stop_target(task.container_id) if can(engine, ListsProcesses) else None
    return target is not None and tolerates_second_signal(target)
