"""The schedules of groups of hosts, whose due times start rounds of maintenance.

A cluster has one round at a time. So a due time is first stored as waiting, and its round starts when it can.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace

from skep.controller.automation.scheduler import WHO, Schedule, Scheduler, Schedules
from skep.controller.groups.hosts.backend import HostGroups
from skep.controller.loop.alarm import Alarm
from skep.controller.loop.supervisor import RETRY_S
from skep.controller.maintenance.rounds import Rounds
from skep.controller.state.revisions import paused_by
from skep.controller.state.specs import SpecCatalog
from skep.model.errors import SkepError, StaleTermError
from skep.model.maintenance import Due, MaintenancePolicy, RoundRequest, RoundState
from skep.model.runs.schedules import ScheduleStart
from skep.model.spec import GroupSpec, Key, Kind
from skep.model.state import Role
from skep.planner.maintenance.reports import skipped_due_time, with_due
from skep.planner.schedules import PassOver, Rewind, Start, Step
from skep.ports import Clock
from skep.store.documents import MAINTENANCE_SCHEDULES_PATH, SpecDocument, spec_of

TOGETHER_S = 1.0
"""The pause before waiting rounds start. By then all groups of that due time are stored, so the managers go first."""


@dataclass(frozen=True, slots=True)
class _Declared:
    """A group of hosts that has a maintenance policy, with its cluster and its role there."""

    document: SpecDocument
    policy: MaintenancePolicy
    cluster: str
    role: Role


class MaintenanceSchedules(Schedules):
    """The maintenance schedules, each named by its group. `step` is a leader task that starts the waiting rounds."""

    path = MAINTENANCE_SCHEDULES_PATH
    title = "maintenance schedules"

    def __init__(self, catalog: SpecCatalog, hosts: HostGroups, rounds: Rounds, clock: Clock) -> None:
        self._catalog = catalog
        self._hosts = hosts
        self._rounds = rounds
        self._clock = clock
        self._records = rounds.records
        self.alarm = Alarm(clock)
        self._errors: dict[str, str] = {}
        """Why the round of each waiting group could not be planned."""
        self._records.listeners.append(self.alarm.ring)

    def attach(self, scheduler: Scheduler) -> None:
        def changed(key: Key, document: SpecDocument | None) -> None:
            if key.kind is Kind.GROUP and (key.name in scheduler.names or (document and _policy_of(document))):
                scheduler.wake(key.name)

        self._catalog.listeners.append(changed)

    async def _declared(self, name: str) -> _Declared | None:
        document = await self._catalog.get(Key(Kind.GROUP, name))
        if document is None or (policy := _policy_of(document)) is None:
            return None
        group = self._hosts.among(await self._hosts.stored()).get(document.key)
        return _Declared(document, policy, group.cluster, group.role) if group else None

    async def find(self, name: str) -> Schedule | None:
        if (declared := await self._declared(name)) is None:
            return None
        document = declared.document
        policy = declared.policy
        changed_s = document.history[0].when_s if document.history else math.inf
        last = self._records.of(declared.cluster).due(name)
        start = ScheduleStart(document.uid, policy.schedule, policy.timezone, changed_s)
        paused = f"the group was paused {paused_by(document)}" if document.paused else ""
        return Schedule(start, last.due_s if last else 0.0, suspended=paused)

    async def take(self, name: str, step: Step) -> None:
        if (declared := await self._declared(name)) is None:
            return
        match step:
            case Start(due_s) if declared.cluster:
                await self._note(declared.cluster, Due(name, due_s, is_waiting=True))
            case Start(due_s):
                await self._pass_over("", name, due_s, "the group has no cluster")
            case PassOver(_, due_s, message):
                await self._pass_over(declared.cluster, name, due_s, message)
            case Rewind(to_s):
                await self._note(declared.cluster, Due(name, to_s))

    async def _note(self, cluster: str, due: Due) -> None:
        await self._records.change(cluster, lambda document: with_due(document, due))

    async def _pass_over(self, cluster: str, group: str, due_s: float, why: str) -> None:
        await self._note(cluster, skipped_due_time(group, due_s, why, self._clock.wall_s()))

    # --- Waiting due times

    def _waiting(self) -> Iterator[tuple[str, Due]]:
        """The due times whose rounds have yet to start, each with its cluster."""
        return (
            (record.cluster, due) for record in self._records.all().values() for due in record.dues if due.is_waiting
        )

    async def step(self) -> float:
        """Start the waiting rounds that can start. Returns the wall time of the next try, or infinity."""
        if any(self._waiting()):
            await self._clock.sleep(TOGETHER_S)
            await self._start_waiting()
        return self._clock.wall_s() + RETRY_S if any(self._waiting()) else math.inf

    async def _start_waiting(self) -> None:
        found = [(cluster, due, await self._declared(due.group)) for cluster, due in list(self._waiting())]
        managers_first = sorted(found, key=lambda entry: not _is_of_managers(entry[2]))
        for cluster, due, declared in managers_first:
            if self._records.of(cluster).due(due.group) != due:
                continue  # it has been dealt with meanwhile
            if declared is None or declared.cluster != cluster:
                await self._note(cluster, replace(due, is_waiting=False))
            elif why := await self._start(due, declared):
                await self._pass_over(cluster, due.group, due.due_s, why)

    async def _start(self, due: Due, declared: _Declared) -> str:
        """Start the round, or let it wait. Returns why it will never start, or ""."""
        policy = declared.policy
        last = self._records.of(declared.cluster).last
        state = last.round.state if last else None
        end_s = due.due_s + policy.window_s
        if declared.document.paused:
            return f"the group was paused {paused_by(declared.document)}"
        if due.due_s < self._rounds.driver.restored_s:
            return "skep's state was restored from an earlier backup, so the round may have run already"
        if state is RoundState.STOPPED:
            self._errors[due.group] = "an earlier round had stopped"
        elif state is RoundState.RUNNING:
            self._errors[due.group] = "another round was running"
        if self._clock.wall_s() >= end_s:
            return f"{self._errors.pop(due.group, 'skep was not running')} until its window closed"
        if state in (RoundState.STOPPED, RoundState.RUNNING):
            return ""
        why = f"group {due.group}"
        force = policy.allow_outages
        request = RoundRequest(
            declared.cluster, policy.work, WHO, why, force=force, group=due.group, window_end_s=end_s
        )
        try:
            await self._rounds.start(request, replace(due, is_waiting=False))
        except StaleTermError:
            raise
        except SkepError as error:
            self._errors[due.group] = f"it could not be planned ({error})"
        else:
            self._errors.pop(due.group, None)
        return ""


def _is_of_managers(declared: _Declared | None) -> bool:
    return declared is not None and declared.role is Role.MANAGER


def _policy_of(document: SpecDocument) -> MaintenancePolicy | None:
    spec = None if document.removed or document.fault else spec_of(document.spec)
    return spec.maintenance if isinstance(spec, GroupSpec) else None
