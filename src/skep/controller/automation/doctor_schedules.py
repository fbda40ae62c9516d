"""The schedules of clusters, whose due times start checkups."""

import math
from dataclasses import replace

from skep.controller.automation.scheduler import Schedule, Scheduler, Schedules
from skep.controller.doctor.doctor import Doctor
from skep.model.errors import NotFoundError, RefusedError
from skep.model.schedules import ScheduleStart
from skep.planner.doctor.problems import after_refusal
from skep.planner.schedules import Cancel, Rewind, Start, Step
from skep.store.documents import DOCTOR_SCHEDULES_PATH


class DoctorSchedules(Schedules):
    """They go by cluster. A checkup can be repeated, so its due time is stored after it."""

    path, title = DOCTOR_SCHEDULES_PATH, "checkups"

    def __init__(self, doctor: Doctor) -> None:
        self._doctor, self._records = doctor, doctor.records

    def attach(self, scheduler: Scheduler) -> None:
        """The settings do not change while the server runs."""
        for cluster in self._records.schedules:
            scheduler.wake(cluster)

    async def find(self, name: str) -> Schedule | None:
        if (schedule := self._records.schedules.get(name)) is None:
            return None
        return Schedule(ScheduleStart("", schedule, "", math.inf), (await self._records.get(name)).last_due_s)

    async def take(self, name: str, step: Step) -> None:
        """While no manager responds, this raises, and the scheduler tries again."""
        if isinstance(step, Start):
            try:
                await self._doctor.examine(name)
            except (NotFoundError, RefusedError) as error:
                why = str(error)
                await self._records.update(name, lambda old: replace(old, findings=after_refusal(old.findings, why)))
        if not isinstance(step, Cancel):
            due_s = step.to_s if isinstance(step, Rewind) else step.due_s
            await self._records.update(name, lambda old: replace(old, last_due_s=due_s))
