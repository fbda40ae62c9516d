"""The route that shows the history of domains."""

from fastapi import APIRouter

from skep.api.errors import COMMON_ERRORS
from skep.api.schemas import list_schema
from skep.controller.domains.histories import DomainHistories
from skep.model.domains.domain_history import DomainHistoryView


def domains_router(histories: DomainHistories) -> APIRouter:
    """GET /v1/domains."""
    router = APIRouter(tags=["status"], responses=COMMON_ERRORS)

    @router.get("", response_model=list_schema(DomainHistoryView), operation_id="list_domains")
    async def list_domains() -> tuple[DomainHistoryView, ...]:
        """Each domain's changes of state and outages, with the releases and backups of its stack."""
        return await histories.views()

    return router
