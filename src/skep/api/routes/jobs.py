"""The route that lists schedules."""

from fastapi import APIRouter

from skep.api.bodies import StrictRoute
from skep.api.errors import COMMON_ERRORS
from skep.api.schemas import answers
from skep.controller.status.schedule_views import ScheduleViews
from skep.model.schedules import ScheduleView


def jobs_router(schedules: ScheduleViews) -> APIRouter:
    """The route /v1/jobs."""
    router = APIRouter(tags=["workloads"], route_class=StrictRoute, responses=COMMON_ERRORS)

    @router.get("", response_model=answers(ScheduleView), operation_id="list_jobs", name="jobs")
    async def list_jobs() -> list[ScheduleView]:
        """List the workloads that have a schedule, with their last result and their next run."""
        return await schedules.list()

    return router
