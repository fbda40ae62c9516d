"""The schedules of clusters, whose due times start checkups."""

import math
from dataclasses import replace

from skep.controller.automation.scheduler import Schedule, Scheduler, Schedules
from skep.controller.doctor.doctor import Doctor
from skep.model.errors import NotFoundError, RefusedError
from skep.model.runs.schedules import ScheduleStart
from skep.planner.doctor.problems import after_refusal
from skep.planner.schedules import LATE_MAX_S, Cancel, PassOver, Rewind, Start, Step
from skep.store.documents import DOCTOR_SCHEDULES_PATH

SETUP_S = 3600.0
"""How long after the server's start a schedule may name a Swarm that does not exist, since it may yet be founded."""


class DoctorSchedules(Schedules):
    """The checkup schedules of the settings, each named by its cluster.

    A checkup can be repeated, so its due time is stored after it.
    """

    path = DOCTOR_SCHEDULES_PATH
    title = "checkups"

    def __init__(self, doctor: Doctor) -> None:
        self._doctor = doctor
        self._records = doctor.records
        self._began_s = doctor.clock.monotonic_s()

    def attach(self, scheduler: Scheduler) -> None:
        """Wake each schedule once. The settings do not change while the server runs."""
        for cluster in self._records.schedules:
            scheduler.wake(cluster)

    async def find(self, name: str) -> Schedule | None:
        if (schedule := self._records.schedules.get(name)) is None:
            return None
        hold = "the Swarm is forming" if await self._doctor.forming.is_forming(name) else ""
        record = await self._records.get(name)
        return Schedule(ScheduleStart("", schedule, "", math.inf), record.last_due_s, hold=hold)

    async def take(self, name: str, step: Step) -> None:
        """Run the checkup of a due time, even of a missed one: a late checkup does no harm.

        While no manager responds, this raises, and the scheduler tries again.
        """
        is_missed = isinstance(step, PassOver) and self._doctor.clock.wall_s() - step.due_s >= LATE_MAX_S
        if isinstance(step, Start) or is_missed:
            try:
                await self._doctor.examine(name, lists_gaps=False)
            except (NotFoundError, RefusedError) as error:
                await self._note_no_swarm(name, str(error))
        if not isinstance(step, Cancel):
            due_s = step.to_s if isinstance(step, Rewind) else step.due_s
            await self._records.update(name, lambda old: replace(old, last_due_s=due_s))

    async def _note_no_swarm(self, name: str, why: str) -> None:
        """Report that a schedule names no Swarm, since a wrong name leaves the real one unchecked.

        Without any cluster, there is nothing to check.
        """
        if not await self._doctor.facts.jobs.clusters.names():
            await self._records.update(name, lambda old: replace(old, findings=()))
        elif self._doctor.clock.monotonic_s() - self._began_s >= SETUP_S:
            await self._records.update(name, lambda old: replace(old, findings=after_refusal(old.findings, why)))
