"""Completes the backup policies of a stack at admission. `planner/stack_backups/usual_policy.py` has the rules.

Only a stack's first implied policy costs jobs: one looks for earlier backups, and one on each node measures the data.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from skep.controller.stacks.survey import StackSurvey
from skep.controller.state.stack_transfers import StackTransferRecords
from skep.controller.state.stack_workloads import workloads_of
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.controller.volume_pins import Pins
from skep.controller.workloads.backend import CONTAINER_CLUSTERS
from skep.model.backup_policy import StackPolicy
from skep.model.errors import NotReadyError, RefusedError, UnavailableError
from skep.model.formats.sizes import size_text
from skep.model.remarks import Remark
from skep.model.restic.restic import Cause, JobFailure, ListSets, Space
from skep.model.spec import StackSpec
from skep.planner.render.constraints import is_open
from skep.planner.stack_backups import usual_policy
from skep.planner.stack_backups.choice import last_backup_s
from skep.planner.stack_backups.usual_policy import Surroundings
from skep.planner.volume_backups.members import members_of
from skep.planner.volumes.sites import site_of
from skep.ports import Clock

FRESH_S = 300.0
"""How long the result of a job serves further requests. A deploy follows its plan, and is itself admitted twice."""

_T = TypeVar("_T")

_LOOK_ERRORS = (NotReadyError, RefusedError, UnavailableError)


@dataclass(frozen=True, slots=True)
class UsualBackups:
    """Gives a surveyed stack the policy and the schedules that its files lack."""

    jobs: ResticJobs
    pins: Pins
    records: StackTransferRecords
    clock: Clock
    _backups_s: dict[object, tuple[float, float | None]] = field(default_factory=dict)
    _sizes: dict[object, tuple[float, int | None]] = field(default_factory=dict)
    """Both have recent results of jobs, each after its monotonic time."""

    async def completed(self, survey: StackSurvey, *, is_rebuild: bool) -> StackSurvey:
        """The survey of the stack as it is to be stored."""
        spec = survey.spec
        if not (self.jobs.repositories or spec.contents.policies):
            return survey
        around = await self._surroundings(survey)
        if spec.contents.backup is None or spec.contents.backup.implied:
            spec = usual_policy.with_policy(spec, await self._policy(survey, around, is_rebuild=is_rebuild))
        spec = usual_policy.with_usual_times(spec, around, survey.earlier_contents(), self.clock.wall_s())
        if spec == survey.spec:
            return survey
        return replace(survey, spec=spec, workloads=workloads_of(spec, survey.cluster.name))

    async def _surroundings(self, survey: StackSurvey) -> Surroundings:
        cluster = survey.cluster
        sent = [survey.spec, *(spec for spec in survey.neighbours if isinstance(spec, StackSpec))]
        stacks = {stack.name: stack for stack in (*survey.other_stacks, *sent)}
        pruned = survey.pruned()
        workloads = {spec.name: spec for spec in survey.stored_workloads() if spec.name not in pruned}
        workloads |= {spec.name: spec for stack in sent[1:] for spec in workloads_of(stack, cluster.name)}
        workloads |= {spec.name: spec for spec in survey.workloads}
        pins = await self.pins.stored(cluster.name)
        return Surroundings(
            self.jobs.repositories,
            [*stacks.values()],
            [*workloads.values()],
            pins,
            {name for pin in pins.values() for name in (pin.address, pin.hostname)} | await _addresses(survey),
            has_sets=not (cluster.kind in CONTAINER_CLUSTERS or cluster.name in self.pins.shared),
        )

    async def _policy(self, survey: StackSurvey, around: Surroundings, *, is_rebuild: bool) -> StackPolicy | None:
        """The implied policy, if any. A second repository ends no backups, even of a stack that was removed."""
        stack = survey.spec.name
        possible = usual_policy.possible_repositories(survey.spec, around)
        earlier = survey.earlier_contents().backup
        if earlier and earlier.implied and earlier.to in possible:
            return earlier
        record = self.records.of(stack)
        repository = usual_policy.usual_repository(survey.spec, around)
        is_back = survey.before is None or survey.before.removed
        if is_back and record.last_good and record.last_good.repository in possible:
            repository = record.last_good.repository
        if is_rebuild and not repository:
            repository = await self._last_used(survey, possible)
        if not repository:
            return None
        now_s = self.clock.wall_s()
        keeping_all = usual_policy.implied_policy(stack, repository, now_s, has_backups=True)
        if earlier or record.last_good or record.active:
            return keeping_all
        # The plan takes the size from this measurement, so a repository that hangs does not double the wait.
        last_s, _ = await asyncio.gather(self._last_backup_s(survey, repository), self._size_bytes(survey, keeping_all))
        return usual_policy.implied_policy(stack, repository, now_s) if last_s == 0 else keeping_all

    async def _last_used(self, survey: StackSurvey, repositories: Sequence[str]) -> str:
        """The repository with the stack's newest backup, or ""."""
        times_s = await asyncio.gather(*(self._last_backup_s(survey, name) for name in repositories))
        used = [(time_s, name) for time_s, name in zip(times_s, repositories, strict=True) if time_s]
        return max(used)[1] if used else ""

    async def _last_backup_s(self, survey: StackSurvey, repository: str) -> float | None:
        """The wall time of the stack's newest backup there. It is 0 without one, and None if that is unknown."""
        cluster = survey.cluster.name
        stack = survey.spec.name

        async def look_on(node: str) -> float | None:
            listing = await self.jobs.listing(cluster, node, repository, ListSets(stack))
            if isinstance(listing, JobFailure):
                return 0.0 if listing.cause is Cause.NO_REPOSITORY else None
            return None if listing.unread else last_backup_s(listing, cluster, stack)

        async def look() -> float | None:
            nodes: list[str] = []
            if self.jobs.repositories[repository].folder and survey.manager:
                nodes = [node.id for node in await survey.manager.nodes() if is_open(node)]
            times_s = await asyncio.gather(*map(look_on, nodes or [""]))  # a folder may differ on each node
            return max(filter(None, times_s), default=None if None in times_s else 0.0)

        try:
            # This is not remembered: an install delivers the repository's secrets between its plan and its deploy.
            if survey.unreachable or await self.jobs.access_fault(cluster, repository):
                return None
        except _LOOK_ERRORS:
            return None
        return await self._recent(self._backups_s, (cluster, stack, repository), look)

    async def remarks(self, survey: StackSurvey) -> list[Remark]:
        """The plan's notes on a stack's first implied policy: its cause, the size of the data, and the way out."""
        policy = survey.spec.contents.backup
        earlier = survey.earlier_contents().backup
        if not (policy and policy.implied) or policy == earlier:
            return []
        stack = survey.spec.name
        size_bytes = await self._size_bytes(survey, policy)
        size = f" Its volumes now hold {size_text(size_bytes)}." if size_bytes else ""
        if size_bytes is None:
            size = " skep could not measure its volumes."
        text = f"stack {stack} gets the usual backups, because its file names none.{size}"
        return [Remark(f"{text} To do without them, write `x-skep: {{backup: false}}`")]

    async def _size_bytes(self, survey: StackSurvey, policy: StackPolicy) -> int | None:
        """The size of the volumes that have a node already, or None if it is unknown."""
        cluster = survey.cluster.name
        pins = await self.pins.stored(cluster)
        members = members_of(survey.spec.name, policy, [*survey.deployed(), *survey.workloads], pins).members
        volumes = [member.volume for member in members]

        async def measure() -> int | None:
            assert survey.manager
            data = await self.pins.read(cluster, survey.manager, volumes)
            nodes = {volume: node.id for volume in volumes if (node := site_of(data, volume).node)}
            found = (await self.jobs.measure_expected(cluster, nodes)).values()
            sizes = [space.size_bytes for space in found if isinstance(space, Space)]
            return sum(sizes) if len(sizes) == len(nodes) else None

        return await self._recent(self._sizes, (cluster, *volumes), measure) if survey.manager else None

    async def _recent(
        self, results: dict[object, tuple[float, _T | None]], key: object, find: Callable[[], Awaitable[_T | None]]
    ) -> _T | None:
        """Return a recent result, or else find it. None stands for a failure."""
        now_s = self.clock.monotonic_s()
        for old in [old for old, (found_s, _) in results.items() if now_s - found_s > FRESH_S]:
            del results[old]
        if key in results:
            return results[key][1]
        try:
            found = await find()
        except _LOOK_ERRORS:
            found = None
        results[key] = now_s, found
        return found


async def _addresses(survey: StackSurvey) -> set[str]:
    """The addresses and host names of the Swarm's nodes, if it responds."""
    try:
        nodes = await survey.manager.nodes() if survey.manager else ()
    except UnavailableError:
        return set()
    return {name for node in nodes for name in (node.addr, node.hostname)}
