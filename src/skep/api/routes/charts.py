"""The route for the last day of CPU, memory and response times."""

from fastapi import APIRouter

from skep.api.errors import COMMON_ERRORS
from skep.api.schemas import response_schema
from skep.controller.charts.day import SubjectKind
from skep.controller.charts.sampler import Sampler
from skep.model.views.charts import ChartsView


def charts_router(sampler: Sampler) -> APIRouter:
    """GET /v1/charts."""
    router = APIRouter(tags=["status"], responses=COMMON_ERRORS)

    @router.get("", response_model=response_schema(ChartsView), operation_id="get_charts")
    async def charts(kind: SubjectKind, id: str) -> ChartsView:
        """The leader's samples of a service or a node, by its ID in the overview. An unknown ID has no charts."""
        return await sampler.view(kind, id)

    return router
