"""Shows the schedules of workloads, from the store alone."""

import math
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple, TypeVar

from skep.controller.runs.runs import Runs
from skep.controller.state.revisions import is_paused_by_user
from skep.controller.state.site_pause import SitePause
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_workloads import is_orphaned
from skep.model.formats.timetable import first_due_times_s, in_words, timetable, zone_name
from skep.model.maintenance import MaintenancePolicy
from skep.model.runs.schedules import ScheduleView
from skep.model.spec import GroupSpec, Key, Kind, Spec, WorkloadSpec
from skep.model.views.views import ChangeView, PlanView, ServicePlanView
from skep.planner.explain.object_problems import listing
from skep.planner.schedules import next_run_s
from skep.ports import Clock
from skep.store.documents import Pause, SpecDocument, spec_of

View = TypeVar("View", ChangeView, PlanView, ServicePlanView)

_ORPHANED = "orphaned"


class Suspension(NamedTuple):
    """Why a workload's schedule starts no runs.

    `state` is paused, stopped or orphaned, and `why` says so in a sentence. Both are empty if the schedule is in force.
    """

    state: str = ""
    why: str = ""


def scheduled_spec(document: SpecDocument | None) -> WorkloadSpec | None:
    """The spec of a workload that has a schedule, unless it is unreadable or being deleted."""
    if document is None or document.key.kind is not Kind.WORKLOAD or document.removed or document.fault:
        return None
    spec = spec_of(document.spec)
    return spec if isinstance(spec, WorkloadSpec) and spec.schedule else None


async def suspension(catalog: SpecCatalog, document: SpecDocument) -> Suspension:
    """Whether the workload is stopped or paused, a user has paused its stack, or it has left the stack's file.

    An orphan may have been renamed, and would then run twice.
    """
    if document.stopped:
        return Suspension("stopped", f"the workload was stopped by {document.stopped.who}")
    if document.paused:
        return Suspension("paused", f"the workload was paused by {document.paused.who}")
    stack = await catalog.get(Key(Kind.STACK, document.owner.stack)) if document.owner else None
    if stack and stack.paused and is_paused_by_user(stack):
        return Suspension("paused", f"the stack was paused by {stack.paused.who}")
    if stack and is_orphaned(document, stack):
        return Suspension(_ORPHANED, "the job is no longer in its stack's file")
    return Suspension()


@dataclass(frozen=True, slots=True)
class ScheduleViews:
    """Builds the views of schedules. It calls no engine, and works on followers."""

    catalog: SpecCatalog
    runs: Runs
    pause: SitePause
    clock: Clock

    async def list(self) -> list[ScheduleView]:
        """All schedules, sorted by workload."""
        return [view for document in await self.catalog.list(Kind.WORKLOAD) if (view := await self.of(document))]

    async def of(self, document: SpecDocument) -> ScheduleView | None:
        """The workload's schedule, if it has one."""
        if (spec := scheduled_spec(document)) is None:
            return None
        history = await self.runs.history(spec.name)
        suspended = (await suspension(self.catalog, document)).state
        suspended = suspended or ("paused" if self.pause.is_on else "")
        next_s = next_run_s(timetable(spec.schedule, spec.timezone), history.last_due_s, self.clock.wall_s())
        return ScheduleView(
            spec.name,
            spec.schedule,
            zone_name(spec.schedule, spec.timezone),
            spec.overlap,
            spec.timeout_s,
            0.0 if suspended or next_s == math.inf else float(next_s),
            suspended,
            len(history.active),
            max((run for run in history.of_job if not run.state.is_active), key=lambda run: run.result_s, default=None),
            in_words(spec.schedule, spec.timezone),
        )


def pause_notes(documents: Iterable[SpecDocument]) -> tuple[str, ...]:
    """A warning for the pause of these objects, if any has a schedule. Otherwise a pause holds only rollouts."""
    names = [spec.name for spec in map(scheduled_spec, documents) if spec]
    return (f"no scheduled run of {listing(names)} starts until you resume",) if names else ()


async def with_next_runs(view: View, catalog: SpecCatalog, spec: Spec, now_s: float) -> View:
    """Add the next runs, or a group's next rounds, if `spec` is stored now. A suspended schedule has none."""
    scheduled = await _active_schedule(catalog, spec)
    if scheduled is None:
        return view
    runs_s = first_due_times_s(scheduled.schedule, scheduled.timezone, now_s)
    return replace(
        view,
        next_run_s=min(runs_s, default=0.0),
        next_runs_s=runs_s,
        timezone=zone_name(scheduled.schedule, scheduled.timezone),
        schedule_in_words=in_words(scheduled.schedule, scheduled.timezone),
    )


async def _active_schedule(catalog: SpecCatalog, spec: Spec) -> MaintenancePolicy | WorkloadSpec | None:
    """The part of `spec` that has its schedule. None without a schedule, or if an apply leaves it suspended."""
    if isinstance(spec, GroupSpec) and (policy := spec.maintenance):
        group = await catalog.get(spec.key)
        is_paused = group and _by_user(group)
        return None if is_paused else policy
    if not isinstance(spec, WorkloadSpec) or not spec.schedule:
        return None
    stored = await catalog.get(spec.key)
    if stored and not stored.removed:
        after_apply = replace(stored, paused=_by_user(stored))
        if (await suspension(catalog, after_apply)).state not in ("", _ORPHANED):
            return None
    return spec


def _by_user(document: SpecDocument) -> Pause | None:
    """The object's pause, if a user has set it. A new spec ends an automatic one."""
    return document.paused if is_paused_by_user(document) else None
