"""The routes that start a *rescue*: a closed copy of some services of a stack, with the data of a backup."""

from dataclasses import replace

from fastapi import APIRouter, Request
from pydantic import Field

from skep.api.bodies import StrictRoute
from skep.api.errors import COMMON_ERRORS, problems
from skep.api.requests import caller
from skep.api.routes.stack_backups import StackDrillBody
from skep.api.routes.volumes import Name
from skep.api.schemas import response_schema
from skep.controller.sandboxes.rescues import Rescues
from skep.model.stack_backups.stack_transfers import (
    StackTransfer,
    StackTransferKind,
    StackTransferPlanView,
    StackTransferRequest,
)


class RescueBody(StackDrillBody):
    """A request for a rescue.

    name: that of the new stack. services: those that it runs, by default all but the jobs and those without replicas.
    node: gets its volumes. force has no effect, because a rescue replaces no data. The other fields are as for a
    restore.
    """

    kind = StackTransferKind.RESTORE

    name: Name
    services: list[Name] = Field(default_factory=list)
    any_version: bool = False

    def to_request(self, stack: str, request: Request) -> StackTransferRequest:
        return replace(super().to_request(stack, request), selected=tuple(self.services), any_version=self.any_version)


def rescues_router(rescues: Rescues) -> APIRouter:
    """Routes below /v1/stacks/{name}."""
    router = APIRouter(tags=["stacks"], route_class=StrictRoute, responses=COMMON_ERRORS | problems(404, 409, 415, 502))

    @router.post(
        "/{name}/rescue", response_model=response_schema(StackTransfer), status_code=201, operation_id="start_rescue"
    )
    async def start(name: str, request: Request, body: RescueBody) -> StackTransfer:
        """Create a rescue of the stack. The response is the restore of the new stack, whose services start after it."""
        return await rescues.start(body.name, body.to_request(name, request), caller(request, body.why))

    @router.post(
        "/{name}/rescue/plan", response_model=response_schema(StackTransferPlanView), operation_id="plan_rescue"
    )
    async def plan(name: str, request: Request, body: RescueBody) -> StackTransferPlanView:
        """Show what a rescue would get. Changes nothing."""
        return await rescues.plan(body.name, body.to_request(name, request))

    return router
