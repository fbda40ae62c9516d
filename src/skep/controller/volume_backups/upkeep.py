"""Runs the retention, pruning, checks and the job key of each repository. `planner/volume_backups/upkeep.py` decides.

Each of these jobs can be repeated, so only its outcome is stored.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from skep.controller.loop.alarm import Alarm
from skep.controller.loop.supervisor import Supervisor
from skep.controller.state.documents import Documents
from skep.controller.state.events import EventLog
from skep.controller.state.stack_history import is_deploy_open
from skep.controller.state.volume_transfers import TransferRecords
from skep.controller.volume_backups.job_keys import JobKeys
from skep.controller.volume_backups.policies import Policies
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.controller.volume_backups.retention import Retentions
from skep.model.builds.saved_builds import BuildBackupRecord
from skep.model.restic.restic import JobFailure, Order, Outcome, Repository
from skep.model.restic.upkeep import Chore, UpkeepRecord
from skep.model.spec import Key, Kind
from skep.model.stack_backups.stack_transfers import StackTransfer, StackTransferRecord
from skep.model.volume_backups.transfers import Transfer, TransferRecord
from skep.planner.stack_backups import frequent
from skep.planner.volume_backups import upkeep
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volume_backups.problems import REPOSITORY, upkeep_event
from skep.planner.volume_backups.saved_builds import as_backup
from skep.planner.volume_backups.upkeep import Covered, RepositoryUse, UpkeepTask
from skep.ports import Clock
from skep.system.logs import log

YIELD_MAX_S = 6 * 3600.0
"""The longest time that upkeep waits for the repository's transfers, whose outages its lock would lengthen."""

DEPLOY_MAX_S = 600.0
"""The longest time that upkeep then waits for deploys. One that never ends must not let the repository fill up."""


class Upkeep:
    """Keeps a leader task for each repository, which runs its upkeep when due. In between, it calls no engine."""

    def __init__(
        self,
        documents: Documents[UpkeepRecord],
        policies: Policies,
        records: TransferRecords,
        build_records: Documents[BuildBackupRecord],
        retentions: Retentions,
        keys: JobKeys,
        jobs: ResticJobs,
        event_log: EventLog,
        supervisor: Supervisor,
        clock: Clock,
    ) -> None:
        self._policies = policies
        self._records = records
        self._build_records = build_records
        self._retentions = retentions
        self._stacks = retentions.stacks
        self._keys = keys
        self._jobs = jobs
        self._event_log = event_log
        self._supervisor = supervisor
        self._clock = clock
        self._documents = documents
        self._unsaved: dict[str, Callable[[UpkeepRecord], UpkeepRecord]] = {}
        """By repository, the change that stores the outcome of its last job, until that has succeeded."""
        self._yielding_s: dict[str, float] = {}
        """By repository, the monotonic time since which its due upkeep has waited for transfers."""
        self._deferred_s: dict[str, float] = {}
        """The same for its wait for deploys."""
        self._failed_s: dict[str, float] = {}
        """By repository, the monotonic time at which a task last failed."""
        self._working: set[str] = set()

    def start(self) -> None:
        """Start a task for each repository, so that a failure delays only its own."""
        for name in self._jobs.repositories:
            alarm = Alarm(self._clock)
            self._policies.listeners.append(alarm.ring)
            self._records.listeners.append(alarm.ring)
            self._stacks.listeners.append(alarm.ring)
            self._build_records.listeners.append(alarm.ring)
            self._documents.listeners.append(alarm.ring)
            self._keys.access.listeners.append(alarm.ring)
            self._jobs.pause.listeners.append(alarm.ring)
            self._supervisor.repeat("retention and checks", partial(self._step, name), alarm, name)

    def has_turn(self, name: str) -> bool:
        """Whether the repository's frequent backups must not start, because its upkeep runs or is about to.

        They go on while it waits for a long transfer or a deploy. They also go on after a failure: a killed job's lock
        blocks each retry for half an hour, and blocks no backup.
        """
        if self._clock.monotonic_s() - self._failed_s.get(name, -math.inf) < frequent.BRIEF_S:
            return False
        if name in self._working:
            return True
        is_deferred = self._clock.monotonic_s() < self._deferred_s.get(name, -math.inf) + DEPLOY_MAX_S
        if is_deferred or name not in self._yielding_s:
            return False
        has_rival = any(use.repository == name and not use.is_frequent for use in self._records.in_use())
        active = (record.active for record in self._stacks.all() if record.active and record.active.repository == name)
        return not has_rival and frequent.will_end_soon(active, self._clock.wall_s())

    async def _step(self, name: str) -> float:
        """Advance the upkeep. An error of any kind ends its turn."""
        try:
            return await self._advance(name)
        except Exception:
            self._failed_s[name] = self._clock.monotonic_s()
            raise
        finally:
            self._working.discard(name)

    async def _advance(self, name: str) -> float:
        """Do the task that is due, if any. Returns the time to look again."""
        repository = self._jobs.repositories[name]
        await self._save(name)
        if self._jobs.pause.is_on:
            return math.inf
        covered = await self._policies.using(name)
        uses = self._uses(covered)
        now_s = self._clock.wall_s()

        def current(record: UpkeepRecord | None) -> UpkeepRecord | None:
            record = record or (UpkeepRecord(name, now_s) if uses else None)
            return record and upkeep.without_obsolete(repository, record, covered)

        _, record = await self._documents.change(name, current)
        if record is None:
            return math.inf
        # After a pause of the site, the schedule of checks counts from its end.
        excused = replace(record, checked_s=self._jobs.pause.counted_from_s(record.checked_s))
        task = upkeep.next_task(repository, excused, uses, now_s)
        if task is None or task.due_s > now_s:
            self._yielding_s.pop(name, None)
            self._deferred_s.pop(name, None)
            return task.due_s if task else math.inf
        is_deploying = await self._is_deploying(covered)
        if not is_deploying:
            self._deferred_s.pop(name, None)
        if self._is_busy(name) and (left_s := self._left_s(self._yielding_s, name, YIELD_MAX_S)) > 0:
            return now_s + left_s
        if is_deploying and (left_s := self._left_s(self._deferred_s, name, DEPLOY_MAX_S)) > 0:
            return now_s + left_s
        self._working.add(name)
        return await self._do(repository, record, task)

    def _uses(self, covered: Sequence[Covered]) -> list[RepositoryUse]:
        """The volumes and stacks whose last good backup went to the repository of their policy."""
        backups = [(user, self._last_good(user)) for user in covered]
        stacks = (user for user in covered if isinstance(user, CoveredStack))
        backups += ((stack, frequent.last_fruitful(self._stacks.of(stack.name))) for stack in stacks)
        return [RepositoryUse(user, good) for user, good in backups if good and good.repository == user.policy.to]

    def _last_good(self, covered: Covered) -> Transfer | StackTransfer | None:
        if not isinstance(covered, CoveredStack):
            return self._records.of(covered.cluster, covered.volume).last_good
        builds = self._build_records.known.get(covered.name)
        if builds and not covered.members:
            return as_backup(covered.name, builds)
        return frequent.last_ordinary_good(self._stacks.of(covered.name))

    def _is_busy(self, name: str) -> bool:
        records: list[TransferRecord | StackTransferRecord] = [*self._records.all(), *self._stacks.all()]
        return any(record.active and record.active.repository == name for record in records)

    async def _is_deploying(self, covered: Sequence[Covered]) -> bool:
        """Whether one of these stacks is deploying. Its backup makes retention due just as its migration starts."""
        keys = (Key(Kind.STACK, user.name) for user in covered if isinstance(user, CoveredStack))
        documents = [await self._retentions.catalog.get(key) for key in keys]
        return any(document and is_deploy_open(document) for document in documents)

    def _left_s(self, began_s: dict[str, float], name: str, limit_s: float) -> float:
        """How much longer one of the repository's waits may last. The first call notes its start in `began_s`."""
        now_s = self._clock.monotonic_s()
        return began_s.setdefault(name, now_s) + limit_s - now_s

    async def _do(self, repository: Repository, record: UpkeepRecord, task: UpkeepTask) -> float:
        """Run the jobs of a task, and store and announce the outcome. Returns the time to look again.

        The first failure stands for all.
        """
        jobs = upkeep.orders(repository, record, task)
        if task.chore is Chore.KEY:
            return await self._keys.renew(repository, upkeep.known_id(repository, record, task), jobs[0][0])
        outcomes = [await self._run_one(task, orders) for orders in jobs]
        outcome = next((result for result in outcomes if isinstance(result, JobFailure)), outcomes[0])
        if isinstance(outcome, JobFailure):
            self._failed_s[record.name] = self._clock.monotonic_s()
            log.warning("upkeep has failed", repository=record.name, chore=task.chore, error=outcome.message)
        self._unsaved[record.name] = partial(
            upkeep.with_outcome, task=task, outcome=outcome, now_s=self._clock.wall_s()
        )
        await self._save(record.name)
        if event := upkeep_event(task, outcome):
            await self._event_log.announce(f"{REPOSITORY}/{record.name}", *event)
        return self._clock.wall_s()

    async def _save(self, name: str) -> None:
        """Store the last outcome. After a failure, the write is repeated, and not the job."""
        if change := self._unsaved.get(name):
            await self._documents.change(name, lambda record: record and change(record))
            del self._unsaved[name]

    async def _run_one(self, task: UpkeepTask, orders: Sequence[Order]) -> Outcome:
        """Run one job of a task. The further `orders` are its substitutes, for a node that takes no job."""
        covered = task.uses[0].covered
        limit_s = upkeep.LIMITS_S[task.chore]
        if task.subject:
            outcome = await self._retentions.run(covered, orders[0], limit_s, only_frequent=task.chore is Chore.THIN)
        else:
            outcome = await self._jobs.run(orders[0], limit_s)
        substitutes = orders[1:]
        if substitutes and upkeep.suits_another_node(outcome):
            return await self._run_one(task, substitutes)
        return outcome
