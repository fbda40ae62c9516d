"""The routes that change the image tags and counts of a stack's services, without its files."""

from dataclasses import replace
from typing import Annotated

from fastapi import APIRouter, Request
from pydantic import Field

from skep.api.bodies import FILE_NAME_MAX, FILES_MAX, AcceptLoss, Count, IfGeneration, StrictRoute, Why
from skep.api.errors import COMMON_ERRORS, problems
from skep.api.requests import caller
from skep.api.schemas import Body, list_schema, response_schema
from skep.controller.commands.commands import Commands
from skep.controller.commands.dry_runs import DryRuns
from skep.controller.stacks.service_changes import ServiceChange, ServiceChanges, ServiceFieldsView
from skep.model.spec import Kind
from skep.model.views.views import ApplyOptions, ChangeView, PlanView


class ServiceChangeBody(Body):
    """The change of one service.

    name: as in the stack file. tag: replaces the tag and digest of its image. count: its replicas.
    """

    name: Annotated[str, Field(max_length=FILE_NAME_MAX)]
    tag: Annotated[str, Field(max_length=FILE_NAME_MAX)] | None = None
    count: Count | None = None


class StackChangeBody(Body):
    """The services to change. why and ifGeneration work as in apply. cachedImages works as in /v1/plan."""

    services: Annotated[list[ServiceChangeBody], Field(min_length=1, max_length=FILES_MAX, fail_fast=True)]
    why: Why = ""
    if_generation: IfGeneration = None
    cached_images: bool = False
    accept_loss: AcceptLoss

    def options(self) -> ApplyOptions:
        return ApplyOptions(Kind.STACK, accepted_losses=tuple(self.accept_loss))

    def changes(self) -> list[ServiceChange]:
        return [ServiceChange(service.name, service.tag, service.count) for service in self.services]


def service_changes_router(changes: ServiceChanges, commands: Commands, dry_runs: DryRuns) -> APIRouter:
    """GET and POST /v1/stacks/{name}/change, and POST /v1/stacks/{name}/change/plan."""
    router = APIRouter(tags=["stacks"], route_class=StrictRoute, responses=COMMON_ERRORS | problems(404, 409))
    with_body = problems(415, 502)

    @router.get("/{name}/change", response_model=list_schema(ServiceFieldsView), operation_id="list_stack_fields")
    async def fields(name: str) -> list[ServiceFieldsView]:
        """List the images and counts that a change starts from."""
        return await changes.fields(name)

    @router.post(
        "/{name}/change", response_model=response_schema(ChangeView), operation_id="change_stack", responses=with_body
    )
    async def change(name: str, body: StackChangeBody, request: Request) -> ChangeView:
        """Deploy the stack with other tags or counts. The next deploy of its files restores their values."""
        file, generation = await changes.file(name, body.changes())
        by = caller(request, body.why, generation if body.if_generation is None else body.if_generation)
        return (await commands.apply([file], by, replace(body.options(), is_from_store=True)))[0]

    @router.post(
        "/{name}/change/plan",
        response_model=response_schema(PlanView),
        operation_id="plan_stack_change",
        responses=with_body,
    )
    async def plan(name: str, body: StackChangeBody) -> PlanView:
        """Preview the change without storing anything."""
        file, generation = await changes.file(name, body.changes())
        options = replace(body.options(), cached_images=body.cached_images)
        (planned,) = await dry_runs.plan([file], options)
        return replace(planned, generation=generation, changed=(), fields=(), positions=())

    return router
