"""The route that removes unused images."""

from fastapi import APIRouter, Request

from skep.api.bodies import StrictRoute, Why
from skep.api.cluster_names import ClusterName
from skep.api.errors import COMMON_ERRORS, problems
from skep.api.requests import who
from skep.api.schemas import Body, response_schema
from skep.controller.disks.disks import Disks
from skep.model.cleaning import CleaningView
from skep.model.views import Caller


class CleanBody(Body):
    """A request to remove unused images.

    why: a reason, shown in events. dryRun: only report which images would be removed.
    """

    why: Why = ""
    dry_run: bool = False


def cleaning_router(disks: Disks) -> APIRouter:
    """The route below /v1/clusters."""
    router = APIRouter(tags=["clusters"], route_class=StrictRoute, responses=COMMON_ERRORS)

    @router.post(
        "/{name}/clean",
        response_model=response_schema(CleaningView),
        operation_id="clean_cluster",
        responses=problems(404, 409, 415, 502),
    )
    async def clean(name: ClusterName, request: Request, body: CleanBody | None = None) -> CleaningView:
        """Remove unused build cache, old builds, and images that a registry has. A failed node has an `error`."""
        body = body or CleanBody()
        return await disks.clean(name, Caller(who(request), body.why), dry_run=body.dry_run)

    return router
