"""The route that probes the URLs of services, for `--wait`."""

from typing import Annotated

from fastapi import APIRouter, Query

from skep.api.errors import COMMON_ERRORS
from skep.api.schemas import list_schema
from skep.controller.domains.urls import Urls
from skep.model.domains.urls import UrlView


def urls_router(urls: Urls) -> APIRouter:
    """GET /v1/urls."""
    router = APIRouter(tags=["status"], responses=COMMON_ERRORS)

    @router.get("", response_model=list_schema(UrlView), operation_id="probe_urls")
    async def probe(service: Annotated[tuple[str, ...], Query()] = ()) -> tuple[UrlView, ...]:
        """Probe the URLs of these workloads now. Those without one are left out. The response can take 20 s."""
        return await urls.probe(service)

    return router
