"""The routes that remove unused images."""

from fastapi import APIRouter, Request
from pydantic import Field

from skep.api.bodies import StrictRoute, Why
from skep.api.cluster_names import ClusterName
from skep.api.errors import COMMON_ERRORS, problems
from skep.api.requests import caller
from skep.api.schemas import Body, response_schema
from skep.controller.disks.disks import Disks
from skep.controller.disks.room import BuildRoom
from skep.model.disks.cleaning import CleaningView, NodeCleaningView


class CleanBody(Body):
    """A request to remove unused images.

    why: a reason, shown in events. dryRun: only report which images would be removed.
    """

    why: Why = ""
    dry_run: bool = False


class RoomBody(Body):
    """A request to make room for a build that takes `neededBytes` on the node with the ID `node`."""

    node: str = Field(max_length=100)
    needed_bytes: int = Field(ge=0, le=2**53)


def cleaning_router(disks: Disks, room: BuildRoom) -> APIRouter:
    """The routes below /v1/clusters."""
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
        return await disks.clean(name, caller(request, body.why), dry_run=body.dry_run)

    @router.post(
        "/{name}/builds/clean",
        response_model=response_schema(NodeCleaningView),
        operation_id="clean_builds",
        responses=problems(404, 409, 415, 502),
    )
    async def clean_builds(name: ClusterName, body: RoomBody) -> NodeCleaningView:
        """Remove spare builds and build cache until a build fits. The status is 409 if it does not fit even then."""
        return await room.for_build(name, body.node, body.needed_bytes)

    return router
