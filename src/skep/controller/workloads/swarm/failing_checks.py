"""Reads the output of the health check that a Swarm task does not pass. Only the engine of its node has that."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from skep.controller.workloads.swarm.memory_kills import INSPECT_TIMEOUT_S, REMEMBERED_MAX
from skep.controller.workloads.swarm.status import EXITED_UNHEALTHY, exit_reason
from skep.controller.workloads.swarm.workload import ServiceWorkload
from skep.model.docker.engine import Container, Node, Task
from skep.model.docker.swarm_errors import is_unhealthy, lacks_program
from skep.model.errors import SkepError, shortened
from skep.model.spec import WorkloadSpec
from skep.model.stack import START_PERIOD_S
from skep.model.state import Member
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
        self._last_lines: dict[str, str] = {}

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
            message = _message(container, HiddenValues.of(workload.spec))
            self._known[key] = (now_s, FailingCheck(message + (_origin(workload.spec) if is_final else ""), is_final))
        return self._known[key][1]

    async def with_last_output(
        self, workload: ServiceWorkload, manager: Engine, tasks: Sequence[Task], member: Member
    ) -> Member:
        """Add the check's output to the errors of a service whose containers Swarm has ended as unhealthy.

        Swarm's own error has none. The tasks keep that error, because rules would mistake an output such as
        "access denied" for a failed pull.
        """
        ended = [task for task in tasks if _unhealthy_error(workload.spec, task)]
        task = max(ended, key=lambda task: task.since_s, default=None)
        if task is None or not (member.detail or member.exits):
            return member
        line = await self._last_line_of(workload, manager, task)
        error = _unhealthy_error(workload.spec, task)

        def explained(text: str) -> str:
            return (
                f"{text} (last health check: {line}){_origin(workload.spec)}" if line and text.endswith(error) else text
            )

        exits = tuple(replace(exit, error=explained(exit.error)) for exit in member.exits)
        return replace(member, detail=explained(member.detail), server_exit=explained(member.server_exit), exits=exits)

    async def _last_line_of(self, workload: ServiceWorkload, manager: Engine, task: Task) -> str:
        """The output of an ended task's last check, or "". Its node is asked once."""
        if task.id not in self._last_lines:
            container = await self._inspect(workload.cluster, manager, task)
            if len(self._last_lines) >= REMEMBERED_MAX:
                del self._last_lines[next(iter(self._last_lines))]
            self._last_lines[task.id] = _last_line(container, HiddenValues.of(workload.spec))
        return self._last_lines[task.id]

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


def _unhealthy_error(spec: WorkloadSpec, task: Task) -> str:
    """The error of a task that its health check may have ended, or "". Swarm has none if the program exits with 0."""
    if is_unhealthy(task.error):
        return task.error
    return EXITED_UNHEALTHY if task.state == "complete" and exit_reason(spec, task) == EXITED_UNHEALTHY else ""


def _origin(spec: WorkloadSpec) -> str:
    """The end of an error about a check that the stack file does not write. It is often meant for another command."""
    if spec.health_check and spec.health_check.test:
        return ""
    return (
        ". That check is the image's HEALTHCHECK: if it does not suit this service, add `healthcheck: {disable: true}`"
    )


def _message(container: Container | None, hidden: HiddenValues) -> str:
    line = _last_line(container, hidden)
    return f"the health check of a new container still fails: {line}" if line else "a new container is not healthy yet"


def _last_line(container: Container | None, hidden: HiddenValues) -> str:
    """The last line of the failed check. Values are hidden before the line is cut, so that no part of one stays."""
    if container is None or not container.failed_check:
        return ""
    return shortened(hidden.removed_from(container.failed_check).splitlines()[-1].strip(), OUTPUT_MAX)
