"""Gives the jobs of frequent backups a low priority.

A Swarm's service has no CPU weight, and `nice` counts only within one container. So the node's own engine lowers the
weight of each job once it runs. That is a courtesy: if it fails, or skep has no endpoint for the node, the job goes on.
"""

from collections.abc import Iterable
from contextlib import suppress

from skep.controller.runs.jobs import Jobs
from skep.controller.stack_backups.scratch import EngineOf
from skep.model.errors import SkepError

LOW_SHARES = 128
"""An eighth of Docker's default. With much less, a dump would hold its locks for as long as the node is busy."""

AFTER_S = 1.0
"""A step that is shorter than this is not worth the calls."""


class JobPriorities:
    """Lowers the priority of jobs, with one attempt for each."""

    def __init__(self, jobs: Jobs, engine_of: EngineOf) -> None:
        self._jobs = jobs
        self._engine_of = engine_of

    async def lower(self, cluster: str, names: Iterable[str], tried: set[str]) -> None:
        """Lower the priority of those of these jobs that have started, and add them to `tried`."""
        for name in sorted(set(names) - tried):
            with suppress(SkepError):
                for part in await self._jobs.named(cluster, name).observe() or ():
                    if part.has_started and part.task and part.node:
                        tried.add(name)
                        if not part.end and (engine := await self._engine_of(cluster, part.node)):
                            await engine.set_cpu_shares(part.task.container_id, LOW_SHARES)
