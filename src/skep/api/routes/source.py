"""The routes of deploys from git. Viewers may read only the status, since a plan has the values of fields."""

from typing import Any

from fastapi import APIRouter, Request

from skep.api.bodies import StrictRoute, Why
from skep.api.errors import COMMON_ERRORS, problems
from skep.api.requests import caller
from skep.api.schemas import Body, response_schema
from skep.controller.source.source import Source
from skep.model.errors import Fault, InvalidError, NotFoundError
from skep.model.source.commit import branch_fault
from skep.model.source.source import SourcePlanView, SourceView
from skep.model.views.views import Caller


class SourcePlanBody(Body):
    """A request to preview a sync. branch: defaults to the one that the source follows."""

    branch: str | None = None


class SourceBody(Body):
    """A request to sync, pause or resume the source. why: a reason, shown in events."""

    why: Why = ""


def source_router(source: Source | None) -> APIRouter:
    """The routes below /v1/source. `source` is None unless the settings have one."""
    router = APIRouter(tags=["source"], route_class=StrictRoute, responses=COMMON_ERRORS | problems(404))
    with_body = problems(409, 415, 502)
    changes: dict[str, Any] = {"response_model": response_schema(SourceView), "responses": with_body}

    def configured() -> Source:
        if source is None:
            raise NotFoundError(
                "there is no source. Add [source] to an installation's skep.toml, and run `skep install`"
            )
        return source

    @router.get("", response_model=response_schema(SourceView), operation_id="get_source", name="source")
    async def get() -> SourceView:
        """Show the newest commit that skep has read, and the state of its stacks. Does not contact the git server."""
        return await configured().view()

    @router.post(
        "/plan", response_model=response_schema(SourcePlanView), operation_id="plan_source", responses=with_body
    )
    async def plan(body: SourcePlanBody | None = None) -> SourcePlanView:
        """Fetch a branch, and show what a sync of its newest commit would do. Changes nothing."""
        branch = body.branch if body else None
        if branch is not None and (fault := branch_fault(branch)):
            raise InvalidError([Fault(fault, "branch")])
        return await configured().plan(branch or "")

    @router.post("/sync", operation_id="sync_source", **changes)
    async def sync(request: Request, body: SourceBody | None = None) -> SourceView:
        """Read the branch now, and retry all that has failed. The response comes as soon as the request is stored."""
        return await configured().sync(_caller(request, body))

    @router.post("/pause", operation_id="pause_source", **changes)
    async def pause(request: Request, body: SourceBody | None = None) -> SourceView:
        """Stop following the branch. Deploys that have begun go on."""
        return await configured().pause(_caller(request, body))

    @router.post("/resume", operation_id="resume_source", **changes)
    async def resume(request: Request, body: SourceBody | None = None) -> SourceView:
        """Follow the branch again, beginning with its newest commit."""
        return await configured().resume(_caller(request, body))

    return router


def _caller(request: Request, body: SourceBody | None) -> Caller:
    return caller(request, body.why if body else "")
