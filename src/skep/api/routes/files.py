"""The routes that take spec files."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Annotated

from fastapi import APIRouter, Query, Request

from skep.api.bodies import ApplyBody, CheckBody, DeleteBody, FileBody, KindName, PlanBody, StrictRoute, check_orphan
from skep.api.errors import COMMON_ERRORS, problems
from skep.api.file_parser import FileParser
from skep.api.requests import caller
from skep.api.schemas import list_schema
from skep.controller.commands.commands import Commands
from skep.controller.commands.dry_runs import DryRuns
from skep.model.errors import Fault, InvalidError
from skep.model.spec import Kind
from skep.model.views.views import (
    ApplyOptions,
    ChangeView,
    DryRun,
    PlanView,
)

Large = Annotated[bool, Query(description="`true` allows a body of 16 MiB, for the configs and secrets of stacks.")]
"""`BodyLimit` acts on this parameter, before the route runs."""


def files_router(commands: Commands, dry_runs: DryRuns, parser: FileParser) -> APIRouter:
    """POST /v1/apply, /plan, /check and /delete."""
    router = APIRouter(tags=["specs"], route_class=StrictRoute, responses=COMMON_ERRORS | problems(409, 415, 502))

    @router.post("/apply", response_model=list_schema(ChangeView), operation_id="apply")
    async def apply(body: ApplyBody, request: Request, large: Large = False) -> tuple[ChangeView, ...]:
        files = await parser.read(_texts(body.files))
        generations = {required.key: required.generation for required in body.if_generations}
        options = replace(_options(body), if_generations=generations, marks=body.marks)
        return await commands.apply(files, caller(request, body.why, body.if_generation), options)

    @router.post("/plan", response_model=list_schema(PlanView), operation_id="plan")
    async def plan(body: PlanBody, large: Large = False) -> tuple[PlanView, ...]:
        options = replace(_options(body), cached_images=body.cached_images, deploy_follows=body.deploy_follows)
        options = replace(options, new_repositories=tuple(body.new_repositories))
        return await dry_runs.plan(await parser.read(_texts(body.files)), options)

    @router.post("/check", response_model=list[str], operation_id="check")
    async def check(body: CheckBody, large: Large = False) -> tuple[str, ...]:
        return await dry_runs.check(await parser.read(_texts(body.files)))

    @router.post("/delete", response_model=list_schema(ChangeView), operation_id="delete")
    async def delete(body: DeleteBody, request: Request) -> tuple[ChangeView, ...]:
        check_orphan(body.orphan, cascade=body.cascade, dissolve=body.dissolve)
        files = await parser.read(_texts(body.files))
        by = caller(request, body.why, body.if_generation, body.accept_loss)
        if body.orphan:
            return await commands.free_files(files, by)
        return await commands.delete_files(files, by, cascade=body.cascade, dissolve=body.dissolve)

    @router.post("/delete/plan", response_model=list_schema(PlanView), operation_id="plan_delete")
    async def plan_delete(body: DeleteBody) -> tuple[PlanView, ...]:
        """Preview a deletion without changing anything. orphan must not be set."""
        if body.orphan:
            raise InvalidError([Fault("has no plan, because it removes nothing", "orphan")])
        request = DryRun("delete", body.if_generation, cascade=body.cascade, dissolve=body.dissolve)
        request = replace(request, accepted_losses=tuple(body.accept_loss))
        return await dry_runs.of_delete(await parser.read(_texts(body.files)), request)

    return router


def _options(body: ApplyBody | PlanBody) -> ApplyOptions:
    """The options that an apply and its plan share."""
    return ApplyOptions(
        _kind(body.kind),
        body.adopt,
        body.resolve,
        body.registry_auth,
        no_backup=body.no_backup,
        sender=body.sender.parsed() if body.sender else None,
        accepted_losses=tuple(body.accept_loss),
        fills=body.fill,
    )


def _texts(files: Iterable[FileBody]) -> list[tuple[str, str]]:
    return [(file.name, file.text) for file in files]


def _kind(name: KindName | None) -> Kind | None:
    return Kind(name) if name else None
