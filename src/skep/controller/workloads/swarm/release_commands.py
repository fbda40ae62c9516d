"""Fails the job of a `release` whose command has never started. `planner/stacks/release_commands.py` says why.

The failure is stored in a label of the service, because its container and log may go. A job that still runs is barred
from all nodes. The next deploy or retry sends a spec without both.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace

from skep.controller.workloads.swarm.memory_kills import REMEMBERED_MAX
from skep.controller.workloads.swarm.workload import ServiceWorkload
from skep.model.docker.engine import Container, Node, Service, Task
from skep.model.errors import SkepError, StaleTermError, UnavailableError
from skep.model.json import JsonObject, object_at
from skep.model.logs.logs import LogLine, LogOptions
from skep.model.state import Health, Member
from skep.model.swarm.service_stop import with_bar
from skep.model.swarm.service_update import last_tasks
from skep.planner.render.overrides import FIRST_LINE, prints_first_line
from skep.planner.render.service_spec import NEVER_RAN, NEVER_RAN_LABEL
from skep.planner.stacks.release_commands import ENTRY_POINT_S, may_be_rotated, not_started
from skep.ports import Clock, Engine, StreamsLogs, can
from skep.service_updates import send_update
from skep.specs.hidden_values import HiddenValues
from skep.system.logs import log

READ_S = 5.0

AGAIN_S = 2.0
"""The pause between two reads of a log. A completed job gets a second one, since some log drivers lag."""

PATIENCE_S = 30.0
"""How long a completed job waits for an engine that does not respond."""


@dataclass(slots=True)
class _Watch:
    """The state of the search in one task's log. Times are monotonic.

    has_passed: the log has the line, or cannot tell.
    container, oldest: set by the first read without the line, and by the first that finds any other.
    read_s, has_ended: when the last read was, and whether the task had ended by then.
    error: why the job has failed.
    """

    began_s: float
    has_passed: bool = False
    container: Container | None = None
    oldest: LogLine | None = None
    read_s: float | None = None
    has_ended: bool = False
    error: str = ""


class ReleaseCommands:
    """Reads the logs of release jobs. `engine_of` returns the engine of a cluster's node, if skep has a way to it."""

    def __init__(self, engine_of: Callable[[str, Node], Awaitable[Engine | None]], clock: Clock) -> None:
        self._engine_of = engine_of
        self._clock = clock
        self._watches: dict[str, _Watch] = {}

    async def judged(self, workload: ServiceWorkload, member: Member, live: Service, tasks: Sequence[Task]) -> Member:
        """The member of a service that has its current spec. A completion counts only once its log has passed."""
        started = (task for task in last_tasks(live, tasks) if task.container_id and task.template == live.template)
        task = next((task for task in started if task.state in ("running", "complete", "failed")), None)
        if task is None or not prints_first_line(live.spec):
            return member
        watch = await self._watched(workload, task)
        if task.state == "failed":
            return replace(member, detail=watch.error or member.detail)
        if watch.error:
            return replace(_unfinished(member), drift=(NEVER_RAN,), detail=watch.error)
        return member if watch.has_passed or task.state == "running" else _unfinished(member)

    async def _watched(self, workload: ServiceWorkload, task: Task) -> _Watch:
        """The task's watch, after a read of its log if one is due."""
        now_s = self._clock.monotonic_s()
        if task.id not in self._watches and len(self._watches) >= REMEMBERED_MAX:
            del self._watches[next(iter(self._watches))]
        watch = self._watches.setdefault(task.id, _Watch(now_s))
        has_just_ended = task.state != "running" and not watch.has_ended
        is_due = watch.read_s is None or now_s - watch.read_s >= AGAIN_S or has_just_ended
        if watch.has_passed or watch.error or not is_due:
            return watch
        try:
            async with asyncio.timeout(READ_S):
                await self._read(workload, task, watch)
        except StaleTermError:
            raise
        except (SkepError, TimeoutError, ValueError) as error:
            if not isinstance(error, UnavailableError | TimeoutError) or now_s - watch.began_s >= PATIENCE_S:
                _give_up(workload, watch, type(error).__name__)
        watch.read_s = self._clock.monotonic_s()
        watch.has_ended = task.state != "running"
        return watch

    async def _read(self, workload: ServiceWorkload, task: Task, watch: _Watch) -> None:
        """Read the log on the task's node. A manager would answer for a lost container with an empty log."""
        nodes = await workload.engine.nodes() if workload.engine else ()
        node = next((node for node in nodes if node.id == task.node_id), None)
        engine = await self._engine_of(workload.cluster, node) if node else None
        if engine is None:
            _give_up(workload, watch, "no way to its node")
            return
        has_line, oldest = await _search(engine, task.container_id)
        if has_line:
            watch.has_passed = True
            return
        is_first = watch.container is None
        container = watch.container or await engine.container(task.container_id)
        watch.container = container
        if container is None or not (container.started_s and container.entry_point):
            watch.has_passed = True  # its shell is missing, and Swarm's error says so
        elif may_be_rotated(watch.oldest, oldest, container.started_s if is_first else 0.0):
            _give_up(workload, watch, "it may have been rotated")
        elif self._is_final(task, watch):
            watch.error = not_started(container.entry_point, task, HiddenValues.of(workload.spec).removed_from)
        watch.oldest = oldest

    def _is_final(self, task: Task, watch: _Watch) -> bool:
        """Whether the line can no longer come."""
        if task.state == "running":
            return self._clock.monotonic_s() - watch.began_s >= ENTRY_POINT_S
        return watch.has_ended or task.state == "failed"


async def _search(engine: Engine, container: str) -> tuple[bool, LogLine | None]:
    """Whether the container's log has the line, and its oldest line. Raises a SkepError if it cannot be read."""
    if not can(engine, StreamsLogs):
        raise SkepError("the engine provides no logs")
    oldest = None
    async with aclosing(engine.logs(container, LogOptions())) as batches:
        async for batch in batches:
            oldest = oldest or next(iter(batch), None)
            if any(FIRST_LINE in line.text for line in batch):
                return True, oldest
    return False, oldest


def _give_up(workload: ServiceWorkload, watch: _Watch, cause: str) -> None:
    watch.has_passed = True
    log.warning("the log does not show whether a release command has run", workload=workload.spec.name, cause=cause)


def _unfinished(member: Member) -> Member:
    return replace(member, health=Health.UNHEALTHY, completed=0, finished=False)


def has_failed(live: Service) -> bool:
    """Whether `fail` has marked the service."""
    return NEVER_RAN_LABEL in live.labels


def as_failed(member: Member, live: Service) -> Member:
    """The member of a service that `has_failed`."""
    failed = replace(_unfinished(member), failed=max(1, member.wanted), rolled_back=True, drift=())
    return replace(failed, detail=live.labels[NEVER_RAN_LABEL], trouble=None, crash=None)


async def fail(manager: Engine, error: str, live: Service) -> None:
    """Store the job's failure, and stop its container if that still runs."""
    tasks = await manager.tasks({"service": [live.id]})
    spec: JsonObject = {**live.spec, "Labels": {**object_at(live.spec, "Labels"), NEVER_RAN_LABEL: error}}
    runs = any(task.runs for task in tasks)
    await send_update(manager, live, with_bar(spec) if runs else spec, may_rerun=runs, tasks=tasks)
