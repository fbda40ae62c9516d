"""Reports the problems of backups, moves, restores, drills and repositories. The planner decides."""

import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from skep.controller.loop.alarm import CLOCK_CHECK_S, Alarm
from skep.controller.state.documents import Documents
from skep.controller.state.site_pause import SitePause
from skep.controller.state.stack_transfers import StackTransferRecords
from skep.controller.state.volume_transfers import TransferRecords
from skep.controller.volume_backups.policies import Policies
from skep.controller.volume_backups.uncovered import UncoveredData
from skep.model.backup_policy import CoveredVolume, full_name
from skep.model.errors import RefusedError
from skep.model.restic.upkeep import UpkeepRecord
from skep.model.runs.schedules import ScheduleStart
from skep.model.stack_backups.stack_transfers import StackTransfer
from skep.model.suggest import SiteKind
from skep.model.views.overview import ProblemView
from skep.model.volume_backups.transfers import Transfer
from skep.planner.stack_backups.due_times import schedule_name, schedules_of
from skep.planner.stack_backups.frequent_problems import FREQUENT_OVERDUE, frequent_problems
from skep.planner.stack_backups.problems import OVERDUE, stack_problems
from skep.planner.stack_backups.shrunk_dumps import shrinkage_problems
from skep.planner.volume_backups.expected_stops import stop_problems
from skep.planner.volume_backups.kills import kill_problems
from skep.planner.volume_backups.lost_nodes import ClusterBackups, part_backups
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volume_backups.old_copies import aside_problems
from skep.planner.volume_backups.problems import (
    block_problems,
    lock_problems,
    loss_problems,
    repository_problems,
    restore_problems,
    restored_volumes,
    taken_s,
    volume_problems,
)
from skep.planner.volume_backups.upkeep import Covered
from skep.ports import Clock, Store
from skep.store.documents import BACKUP_SCHEDULES_PATH, STACK_SCHEDULES_PATH, decode

PAUSE_S = 0.5
"""The least time between two updates."""


class BackupProblems:
    """A leader task that derives the problems of backups from the store, and publishes them. It calls no engine.

    publish: replaces the problems of a source in the overview.
    excuses: says whether maintenance explains a backup that has been overdue since this wall time.
    """

    def __init__(
        self,
        store: Store,
        policies: Policies,
        uncovered: UncoveredData,
        records: TransferRecords,
        stacks: StackTransferRecords,
        upkeep: Documents[UpkeepRecord],
        repositories: Collection[str],
        clock: Clock,
        publish: Callable[[str, Sequence[ProblemView]], None],
        excuses: Callable[[float], bool],
        pause: SitePause,
        site: Callable[[], SiteKind],
    ) -> None:
        self._site = site
        self._store = store
        self._policies = policies
        self._uncovered = uncovered
        self._records = records
        self._clock = clock
        self._publish = publish
        self._excuses = excuses
        self.alarm = Alarm(clock)
        self._upkeep = upkeep
        self._repositories = repositories
        self._pause = pause
        self._stacks = stacks
        stacks.listeners.append(self.alarm.ring)
        upkeep.listeners.append(self.alarm.ring)
        policies.listeners.append(self.alarm.ring)
        records.listeners.append(self.alarm.ring)
        uncovered.listeners.append(self.alarm.ring)

    def last_good(self, cluster: str) -> Mapping[str, Transfer]:
        """The last good backup of each volume of a cluster, alone or with its stack."""
        backups = [(record.volume, record.last_good) for record in self._records.all() if record.last_good]
        sets = (record.last_good for record in self._stacks.all() if record.last_good)
        backups += ((part.volume, part) for backup in sets for part in part_backups(backup))
        backups.sort(key=lambda pair: taken_s(pair[1]))
        return {volume: backup for volume, backup in backups if backup.cluster == cluster}

    async def of_cluster(self, cluster: str) -> ClusterBackups:
        """The facts for the advice on a cluster's lost volumes."""
        specs = await self._policies.declared(cluster)
        restoring = restored_volumes([transfer for transfer in self._active() if transfer.cluster == cluster])
        return ClusterBackups(self.last_good(cluster), self._stacks.newer_dumps(cluster), restoring, specs)

    def _active(self) -> list[Transfer | StackTransfer]:
        active = [record.active for record in self._records.all()] + [record.active for record in self._stacks.all()]
        return [transfer for transfer in active if transfer]

    async def step(self) -> float:
        """Update after each change, and each minute while time alone can begin or end a problem."""
        is_timed = await self._update()
        await self._clock.sleep(PAUSE_S)
        return self._clock.wall_s() + CLOCK_CHECK_S if is_timed else math.inf

    async def _update(self) -> bool:
        """Publish all problems. Returns whether time alone can change them."""
        covered = await self._policies.all()
        starts = {name: await self._since_s(volume) for name, volume in covered.items() if volume.policy.schedule}
        records = {name: self._records.of(volume.cluster, volume.volume) for name, volume in covered.items()}
        records |= {full_name(record.cluster, record.volume): record for record in self._records.all()}
        now_s = self._clock.wall_s()
        problems = []
        for name, record in sorted(records.items()):
            policy = covered[name].policy if name in covered else None
            problems += volume_problems(record, policy, starts.get(name, now_s), now_s)
            if policy and policy.schedule:
                problems += kill_problems(record.last_good)
                problems += stop_problems(
                    [record] if policy.while_ == "frozen" and not policy.has_implied_schedule else []
                )
        stacks = await self._policies.stacks()
        for name in sorted({*stacks, *(record.stack for record in self._stacks.all())}):
            problems += await self._of_stack(name, stacks.get(name))
        problems = [problem for problem in problems if not self._is_excused(problem)]
        for upkeep in filter(None, map(self._upkeep.known.get, self._repositories)):
            problems += self._of_repository(upkeep, await self._policies.using(upkeep.name), now_s)
        problems += await self._uncovered.problems()
        problems += lock_problems(self._active())
        problems += restore_problems(self._active())
        problems += aside_problems(self._records.unfinished())
        self._publish("backups", problems)
        return bool(starts or stacks or problems)

    def _is_excused(self, problem: ProblemView) -> bool:
        return problem.reason in (*OVERDUE.values(), FREQUENT_OVERDUE) and self._excuses(problem.since_s)

    async def _of_stack(self, name: str, covered: CoveredStack | None) -> list[ProblemView]:
        declared = schedules_of(covered, self._stacks.of(name)) if covered else {}
        starts = {
            kind: await self._start_of(STACK_SCHEDULES_PATH + schedule_name(name, kind), start)
            for kind, start in declared.items()
        }
        record = self._stacks.of(name)
        problems = stack_problems(record, covered, starts, self._clock.wall_s())
        if covered:
            problems += frequent_problems(record, covered, self._clock.wall_s())
            problems += shrinkage_problems(self._stacks.document(name), covered, self._clock.wall_s())
        if covered and covered.members and covered.policy.schedule and (good := record.last_good):
            of_volumes = self._records.of_stack(good.cluster, name)
            of_set = (stored.transfer for stored in of_volumes if stored.set_id == good.set_id)
            problems += kill_problems(next((transfer for transfer in of_set if transfer.killed), None))
        if covered and covered.policy.schedule and not covered.policy.has_implied_schedule:
            frozen = (member.volume for member in covered.members if member.while_ == "frozen")
            problems += stop_problems([self._records.of(covered.cluster, volume) for volume in frozen], name)
        return problems

    def _of_repository(self, record: UpkeepRecord, own: Sequence[Covered], now_s: float) -> Iterator[ProblemView]:
        """The problems of a repository. `own` are the volumes and stacks whose policy names it."""
        volumes = (user for user in own if isinstance(user, CoveredVolume))
        backups = (self._records.of(volume.cluster, volume.volume).lost_backup for volume in volumes)
        lost = [backup.volume for backup in backups if backup and backup.repository == record.name]
        sets = (self._stacks.of(user.name).lost_backup for user in own if isinstance(user, CoveredStack))
        stacks = [backup.stack for backup in sets if backup and backup.repository == record.name]
        yield from loss_problems(record, lost, now_s, stacks)
        yield from block_problems(record, own, self._site())
        if own:  # without a policy it gets no upkeep, which alone could end these problems
            yield from repository_problems(record, self._site())

    async def _since_s(self, covered: CoveredVolume) -> float:
        """The wall time from which the volume's schedule counts."""
        declared = ScheduleStart("", covered.policy.schedule, covered.policy.timezone, covered.changed_s)
        return (await self._start_of(BACKUP_SCHEDULES_PATH + covered.name, declared)).since_s

    async def _start_of(self, path: str, declared: ScheduleStart) -> ScheduleStart:
        """The stored start of a schedule, or else the `declared` one: the scheduler may not have stored it yet."""
        if stored := await self._store.get(path):
            with suppress(RefusedError):
                start = decode(ScheduleStart, stored.value)
                if (start.schedule, start.timezone) == (declared.schedule, declared.timezone):
                    return start
        return replace(declared, since_s=min(self._pause.counted_from_s(declared.since_s), self._clock.wall_s()))
