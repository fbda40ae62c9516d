"""Finds out why a Swarm task is still starting. Only the engine of its node has the output of its health check."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from skep.controller.workloads.swarm.memory_kills import INSPECT_TIMEOUT_S
from skep.controller.workloads.swarm.workload import ServiceWorkload
from skep.model.engine import Container, Node, Task
from skep.model.errors import SkepError, shortened
from skep.model.spec import WorkloadSpec
from skep.model.stack import START_PERIOD_S
from skep.model.swarm_errors import lacks_program
from skep.ports import Clock, Engine
from skep.specs.hidden_values import HiddenValues

PATIENCE_S = 30.0
"""Most checks fail during a start. Docker reports nothing until the `start_period` is over, which may take minutes."""

FRESH_S = 30.0
"""How long an answer is reused. An output with a time in it would otherwise add a line of progress for each check."""

OUTPUT_MAX = 200

_FALLBACK = re.compile(r"\|\|(?!\s*(exit|false)\b)")
"""A check such as `curl … || wget …` can pass without its first program."""


@dataclass(frozen=True, slots=True)
class FailingCheck:
    """The health check that holds up a service, if it has a `text`. `is_final`: it fails the release."""

    text: str = ""
    is_final: bool = False


def longest_starting(tasks: Sequence[Task]) -> Task | None:
    """The task that has waited longest for its health check, if any."""
    starting = (task for task in tasks if task.state == "starting" and task.desired_state == "running")
    return min(starting, key=lambda task: task.since_s, default=None)


class FailingChecks:
    """Describes the health check that holds up a service. `engine_of` returns the engine of a cluster's node."""

    def __init__(self, engine_of: Callable[[str, Node], Awaitable[Engine]], clock: Clock) -> None:
        self._engine_of = engine_of
        self._clock = clock
        self._known: dict[tuple[str, float], tuple[float, FailingCheck]] = {}

    async def describe(
        self, workload: ServiceWorkload, manager: Engine, task: Task | None, judged_s: float
    ) -> FailingCheck:
        """The check of a task that has been starting for PATIENCE_S.

        `judged_s` is the part of that time that counts against the release. Each limit gets a fresh answer.
        """
        if task is None or max(judged_s, self._clock.wall_s() - task.since_s) < PATIENCE_S:
            return FailingCheck()
        now_s = self._clock.monotonic_s()
        self._known = {key: (at_s, check) for key, (at_s, check) in self._known.items() if now_s - at_s < FRESH_S}
        passed_s = max(limit_s for limit_s in (0.0, PATIENCE_S, START_PERIOD_S) if limit_s <= judged_s)
        key = (task.id, passed_s)
        if key not in self._known:
            container = await self._inspect(workload.cluster, manager, task)
            is_final = container is not None and _is_final(workload.spec, container.failed_check, judged_s)
            self._known[key] = (now_s, FailingCheck(_message(container, HiddenValues.of(workload.spec)), is_final))
        return self._known[key][1]

    async def _inspect(self, cluster: str, manager: Engine, task: Task) -> Container | None:
        """The task's container, or None if its node does not show it in time."""
        with suppress(SkepError, TimeoutError):
            async with asyncio.timeout(INSPECT_TIMEOUT_S):
                node = next((node for node in await manager.nodes() if node.id == task.node_id), None)
                if node and task.container_id:
                    engine = await self._engine_of(cluster, node)
                    return await engine.container(task.container_id)
        return None


def _is_final(spec: WorkloadSpec, output: str, judged_s: float) -> bool:
    """Whether a check that has failed with this output has had its time."""
    test = " ".join(spec.health_check.test) if spec.health_check else ""
    is_hopeless = lacks_program(output) and not _FALLBACK.search(test)
    return bool(output) and judged_s >= (PATIENCE_S if is_hopeless else START_PERIOD_S)


def _message(container: Container | None, hidden: HiddenValues) -> str:
    """The last line of the failed check. Values are hidden before the line is cut, so that no part of one stays."""
    if container is None or not container.failed_check:
        return "a new container is not healthy yet"
    line = hidden.removed_from(container.failed_check).splitlines()[-1]
    return f"the health check of a new container still fails: {shortened(line.strip(), OUTPUT_MAX)}"
