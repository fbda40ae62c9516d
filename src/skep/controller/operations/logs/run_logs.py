"""Opens the output of a run: one execution of a job."""

from collections.abc import Sequence
from dataclasses import replace

from skep.controller.operations.logs.connections import LogConnections
from skep.controller.operations.logs.cursor import decode_cursor
from skep.controller.operations.logs.history import LogHistory, Past, Subject
from skep.controller.operations.logs.stream import MergedLog
from skep.controller.operations.node_engines import Replica, task_replica
from skep.controller.runs.runs import Runs
from skep.model.errors import NotFoundError, RefusedError
from skep.model.logs.logs import LogOptions
from skep.model.runs.runs import JobPart, Run
from skep.ports import Clock
from skep.specs.hidden_values import HiddenValues

LIST_INTERVAL_S = 0.1
"""The pause between two listings of an active run's containers. It can be short, since they come from memory."""


class RunLogs:
    """Opens the log streams of runs. A stream that follows a run waits for its containers, and ends with it."""

    def __init__(self, runs: Runs, connections: LogConnections, clock: Clock, history: LogHistory) -> None:
        self._history = history
        self._runs = runs
        self._connections = connections
        self._clock = clock

    async def open(self, workload: str, name: str, options: LogOptions, cursor: str = "") -> MergedLog:
        positions = decode_cursor(cursor) if cursor else None
        run, parts = await self._runs.containers(workload, name)
        hidden = self._runs.hidden_values(workload)
        replicas = _replicas(run, parts, hidden)
        has_ended = bool(run.started_s) and not run.state.is_active
        if has_ended:  # all of its time is asked for, so that a deleted container is a gap
            options = replace(options, since_ns=max(1, options.since_ns))
        subject = Subject([run.workload], run=run)
        past = await self._history.of(subject, options, replicas) if options.reaches_back else Past()
        if has_ended and not (past.searches or past.warnings or any(replica.container for replica in replicas)):
            raise RefusedError(f"the output of run {name} is gone, because Docker no longer has its container")
        log = MergedLog(self._connections, self._clock, options, replicas, positions, past=past)

        async def listing(age_s: float) -> Sequence[Replica]:
            nonlocal run
            if not run.state.is_active:
                raise NotFoundError(f"run {name} has ended")
            run, parts = await self._runs.containers(workload, name)
            return _replicas(run, parts, hidden)

        if options.follow:
            log.watch(listing, LIST_INTERVAL_S)
        return log


def _replicas(run: Run, parts: Sequence[JobPart], hidden: HiddenValues) -> list[Replica]:
    tasks = [task_replica(run.name, run.cluster, part.task, part.node) for part in parts if part.task]
    containers = [
        Replica(
            container.name,
            run.cluster,
            container.id,
            container.state,
            part.node_name,
            container.created_s,
            source=part.engine,
        )
        for part in parts
        if (container := part.container)
    ]
    return [replace(replica, hidden=hidden) for replica in (*tasks, *containers)]
