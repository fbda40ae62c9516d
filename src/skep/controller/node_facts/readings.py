"""Follows a job on several nodes, and reads their logs until they have said enough."""

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from skep.controller.runs.jobs import Jobs
from skep.model.doctor.doctor import NodeReport, NoReport, Obstacle
from skep.model.errors import NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.formats.durations import duration_text
from skep.model.json import JsonObject
from skep.model.logs.logs import LogLine
from skep.model.runs.runs import Job, JobPart
from skep.planner.doctor import output
from skep.planner.doctor.output import ClockBounds
from skep.planner.doctor.overlay import Links, Reach, links, peers_of
from skep.planner.doctor.requests import Target
from skep.ports import Clock

T = TypeVar("T")

Parser = Callable[[Sequence[LogLine]], T | None]
"""Reads the log of one node so far. None means that it is not complete."""

START_S = 120.0
"""The time for a node to pull the image and start its container."""

LIMIT_S = 240.0
"""The time for a whole job. It is below the lifetime of its containers."""

# A job is polled after a tenth of its age, within these limits.
POLL_MIN_S = 0.5
POLL_MAX_S = 3.0

GONE_S = 15.0
"""A node has left once it is unlisted for this long. During an election, a listing can lack a healthy node."""

AT_ONCE = 16
"""The number of logs that a manager is asked for at a time."""

_TRANSIENT_ERRORS = (UnavailableError, NotReadyError, NotFoundError, RejectedError)


@dataclass(frozen=True, slots=True)
class _Log:
    """A whole log, read between two wall times."""

    lines: list[LogLine]
    asked_s: float
    answered_s: float


class ProbeJob:
    """One probe job, from its creation to the result of each node.

    Call `start`, and then one of `results`, `reports` and `links`. Only `start` raises an error of the Swarm. `missing`
    says why nodes will not report, by node ID.
    """

    def __init__(self, jobs: Jobs, cluster: str, target: Target, clock: Clock) -> None:
        self._jobs = jobs
        self._cluster = cluster
        self._target = target
        self._clock = clock
        self._driver = jobs.named(cluster, target.name)
        self._created_s = clock.wall_s()
        self._began_s = clock.monotonic_s()
        self._started: dict[str, JobPart] = {}
        self._delays: dict[str, str] = {}
        """By node ID, the last known reason why its report is late."""
        self._listed_s: dict[str, float] = {}
        """By node ID, the job's age when the Swarm last listed the node."""
        self._reads = asyncio.Semaphore(AT_ONCE)
        self.missing: dict[str, NoReport] = {}

    async def start(self, body: JsonObject) -> None:
        """Create the job. If the Swarm rejects it, that becomes the result of every node."""
        if not self._target.nodes:
            return
        try:
            await self._driver.create(Job(self._cluster, body))
        except RejectedError as error:
            self.give_up(f"the Swarm refuses the probe: {error}")

    def give_up(self, why: str) -> None:
        """Expect no report of any node."""
        self.missing |= dict.fromkeys(self._expected(), NoReport(Obstacle.OTHER, why))

    async def results(self, parse: Parser[T]) -> dict[str, T | NoReport]:
        """Wait until `parse` accepts the log of each node. Returns the results by node ID."""
        found: dict[str, T] = {}
        async for logs in self._polls(found):
            found |= {id: result for id, log in logs.items() if (result := parse(log.lines)) is not None}
        return {**self._unreported(found), **found}

    async def reports(self) -> dict[str, NodeReport | NoReport]:
        """Wait for the results of `node_job`, and return them by node ID.

        The times of the reads also narrow down how far each node's clock is off.
        """
        found: dict[str, NodeReport] = {}
        clocks = dict.fromkeys(self._expected(), ClockBounds(self._created_s))
        complete: set[str] = set()
        async for logs in self._polls(complete):
            for id, log in logs.items():
                clocks[id] = clocks[id].narrowed(log.lines, log.asked_s, log.answered_s)
                if report := output.node_report(log.lines):
                    found[id] = replace(report, clock_s=clocks[id].ahead_s)
            complete |= {id for id, report in found.items() if report.clock_s is not None}
        return {**self._unreported(found), **found}

    async def links(self, grace_s: float) -> Links:
        """Wait for the results of `probe_job`, the overlay test between pairs of nodes.

        A fault must last for `grace_s` after the last probe has started.
        """
        peers = peers_of(self._target.nodes)
        until_s = math.inf
        # Each node's first result since all probes run, and its latest. Only failures between the two count.
        first: dict[str, Mapping[str, Reach]] = {}
        last: dict[str, Mapping[str, Reach]] = {}
        passed: set[str] = set()  # the nodes that reach all their peers
        async for logs in self._polls(passed):
            read = {id: output.reaches(log.lines) for id, log in logs.items()}
            last |= read
            if all(id in self._started for id in self._expected()):
                first = read | first
                until_s = min(until_s, self._clock.monotonic_s() + grace_s)
            seen = links(peers, set(self._expected()), last | first, last)
            not_passed = {id for (id, _), reach in seen.items() if not (reach and reach.is_whole)}
            passed |= last.keys() - not_passed
            if all(seen.values()) and self._clock.monotonic_s() >= until_s:
                break
        self.missing |= self._unreported(last)
        return links(peers, set(self._expected()), last | first, last)

    def _expected(self) -> list[str]:
        """The IDs of the nodes that have not been given up."""
        return [node.id for node in self._target.nodes if node.id not in self.missing]

    def _unreported(self, heard: Collection[str]) -> dict[str, NoReport]:
        """The reasons for all nodes without a report: those that were given up, and those that were not `heard`."""
        late = f"the probe did not report within {duration_text(LIMIT_S)}"
        return {id: self._delayed(id, late) for id in self._expected() if id not in heard} | self.missing

    def _delayed(self, id: str, what: str) -> NoReport:
        return NoReport(Obstacle.OTHER, ": ".join(filter(None, (what, self._delays.get(id)))))

    async def _polls(self, done: Collection[str]) -> AsyncIterator[dict[str, _Log]]:
        """Yield the logs of the nodes that are not `done`, until none is left or the time is up.

        The caller adds to `done` between two yields.
        """
        while (age_s := self._clock.monotonic_s() - self._began_s) < LIMIT_S:
            if all(id in done for id in self._expected()):
                return
            await self._clock.sleep(min(POLL_MAX_S, max(POLL_MIN_S, age_s / 10)))
            try:
                await self._observe(age_s)
            except _TRANSIENT_ERRORS as error:
                self._delays |= dict.fromkeys(self._expected(), str(error))
                continue
            wanted = [id for id in self._expected() if id in self._started and id not in done]
            logs = await asyncio.gather(*map(self._read, wanted))
            yield {id: log for id, log in zip(wanted, logs, strict=True) if log}

    async def _observe(self, age_s: float) -> None:
        """Note the nodes whose container has started, and give up those that have left, failed or taken too long."""
        if (listed := await self._driver.observe()) is None:
            self.give_up("the probe was removed")
            return
        parts = {part.task.node_id: part for part in listed if part.task}
        async with self._jobs.manager(self._cluster) as manager:
            nodes = {node.id: node for node in await manager.nodes()}
        for id in self._expected():
            part = parts.get(id, JobPart())
            self._delays[id] = part.detail or self._delays.get(id, "")
            if id not in nodes or (part.task and not part.node):
                if age_s - self._listed_s.get(id, 0.0) >= GONE_S:
                    self.missing[id] = NoReport(Obstacle.ABSENT, "the node has left the Swarm")
                continue
            self._listed_s[id] = age_s
            if why := output.absence(nodes[id]) or output.failure(part):
                self.missing[id] = why
            elif part.has_started:
                self._started[id] = part
            elif age_s >= START_S:
                self.missing[id] = self._delayed(id, f"the probe did not start within {duration_text(START_S)}")

    async def _read(self, id: str) -> _Log | None:
        async with self._reads:
            asked_s = self._clock.wall_s()
            try:
                return _Log([*await self._driver.output(self._started[id], None)], asked_s, self._clock.wall_s())
            except _TRANSIENT_ERRORS as error:
                self._delays[id] = str(error)
                return None
