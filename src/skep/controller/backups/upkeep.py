"""Runs the retention, pruning and checks of each repository. `planner/backups/upkeep.py` decides.

Each of these jobs can be repeated, so only its outcome is stored.
"""

import asyncio
import math
from collections.abc import Callable, Sequence

from skep.controller.backups.policies import Policies
from skep.controller.backups.restic_jobs import ResticJobs
from skep.controller.loop.alarm import Alarm
from skep.controller.loop.observations import Observations
from skep.controller.repository.events import EventLog
from skep.controller.repository.transfers import TransferRecords
from skep.model.backup_policy import CoveredVolume
from skep.model.errors import RefusedError, SkepError, StaleTermError
from skep.model.overview import ProblemView
from skep.model.restic import Failure, Order, Outcome, Repository
from skep.model.upkeep import UpkeepRecord
from skep.planner.backups import upkeep
from skep.planner.backups.problems import REPOSITORY, repository_problems, upkeep_event
from skep.planner.backups.upkeep import Task, Use
from skep.ports import Clock, Store
from skep.store.documents import UPKEEP_PATH, decode, encode
from skep.system.logs import log

RETRY_S = 5.0

YIELD_MAX_S = 6 * 3600.0
"""Upkeep waits for the repository's transfers, because its lock would lengthen their outages. But not for ever."""


class Upkeep:
    """A leader task. Between due times, it calls no engine. `publish` replaces the problems of a source."""

    def __init__(
        self,
        store: Store,
        policies: Policies,
        records: TransferRecords,
        jobs: ResticJobs,
        event_log: EventLog,
        observations: Observations,
        clock: Clock,
        publish: Callable[[str, Sequence[ProblemView]], None],
    ) -> None:
        self._store, self._policies, self._records, self._jobs = store, policies, records, jobs
        self._event_log, self._observations, self._clock, self._publish = event_log, observations, clock, publish
        self._known: dict[str, UpkeepRecord | None] = {}
        self._unsaved: set[str] = set()
        self._yielding_s: dict[str, float] = {}

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            for name, repository in self._jobs.repositories.items():
                group.create_task(self._keep_up(repository), name=f"upkeep of {name}")

    async def _keep_up(self, repository: Repository) -> None:
        """A failure delays only this repository."""
        alarm = Alarm(self._clock)
        self._policies.listeners.append(alarm.ring)
        self._records.listeners.append(alarm.ring)
        while True:
            try:
                wake_s = await self._advance(repository)
            except StaleTermError:
                raise
            except Exception as error:
                report = log.warning if isinstance(error, SkepError) else log.exception
                report("cannot keep up a repository", repository=repository.name, error=str(error))
                wake_s = self._clock.wall_s() + RETRY_S
            await alarm.wait(wake_s)

    async def _advance(self, repository: Repository) -> float:
        """Do the task that is due, if any. Returns the time to look again."""
        name, record = repository.name, await self._read(repository.name)
        covered = [one for one in (await self._policies.all()).values() if one.policy.to == name]
        uses, now_s = self._uses(covered), self._clock.wall_s()
        if not covered or (record is None and not uses):
            await self._write(name, record if record and record.is_damaged else None, is_in_use=False)
            return math.inf
        record = upkeep.without_obsolete(repository, record or UpkeepRecord(name, now_s), covered)
        await self._write(name, record)
        task = upkeep.next_task(repository, record, uses, now_s)
        if task is None or task.due_s > now_s:
            self._yielding_s.pop(name, None)
            return task.due_s if task else math.inf
        if self._is_busy(name) and (left_s := self._patience_s(name)) > 0:
            return now_s + left_s
        await self._do(repository, record, task)
        return now_s

    def _uses(self, covered: Sequence[CoveredVolume]) -> list[Use]:
        backups = ((one, self._records.of(one.cluster, one.volume).last_good) for one in covered)
        return [Use(one, good) for one, good in backups if good and good.repository == one.policy.to]

    def _is_busy(self, name: str) -> bool:
        return any(one.active and one.active.repository == name for one in self._records.all())

    def _patience_s(self, name: str) -> float:
        now_s = self._clock.monotonic_s()
        return self._yielding_s.setdefault(name, now_s) + YIELD_MAX_S - now_s

    async def _do(self, repository: Repository, record: UpkeepRecord, task: Task) -> None:
        limit_s = upkeep.LIMITS_S[task.chore]
        outcomes = [await self._run_one(orders, limit_s) for orders in upkeep.orders(repository, record, task)]
        outcome = next((one for one in outcomes if isinstance(one, Failure)), outcomes[0])
        if isinstance(outcome, Failure):
            log.warning("upkeep has failed", repository=record.name, chore=task.chore, error=outcome.message)
        await self._write(record.name, upkeep.after(record, task, outcome, self._clock.wall_s()))
        if event := upkeep_event(task, outcome):
            await self._event_log.announce(f"{REPOSITORY}/{record.name}", *event)

    async def _run_one(self, orders: Sequence[Order], limit_s: float) -> Outcome:
        outcome = await self._jobs.run(orders[0], limit_s)
        return (
            await self._run_one(orders[1:], limit_s) if orders[1:] and upkeep.suits_another_node(outcome) else outcome
        )

    # --- Records

    async def _read(self, name: str) -> UpkeepRecord | None:
        if name not in self._known:
            stored = await self._store.get(UPKEEP_PATH + name)
            try:
                self._known[name] = decode(UpkeepRecord, stored.value) if stored else None
            except RefusedError as error:
                log.warning("cannot read the upkeep of a repository", repository=name, error=str(error))
                self._known[name] = UpkeepRecord(name, checked_s=0.0)
        return self._known[name]

    async def _write(self, name: str, record: UpkeepRecord | None, *, is_in_use: bool = True) -> None:
        """The next call repeats a write that has failed."""
        if record != self._known[name]:
            self._unsaved.add(name)
        self._known[name] = record
        self._publish(f"{REPOSITORY}/{name}", repository_problems(record) if record and is_in_use else [])
        if name in self._unsaved:
            path, term = UPKEEP_PATH + name, self._observations.records().term
            await (self._store.put(path, encode(record), term=term) if record else self._store.delete(path, term=term))
            self._unsaved.discard(name)
