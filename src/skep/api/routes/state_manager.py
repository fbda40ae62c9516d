"""The routes of `swarm-cluster-state-manager`: POST /submit and GET /status. They never change (semantics.md W53)."""

from typing import Any

from fastapi import APIRouter, Request, Response
from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_pascal

from skep.api.errors import COMMON_ERRORS, problems
from skep.api.file_parser import FileParser
from skep.api.listing import ViewTextCache, reference_body, reference_text
from skep.api.requests import caller
from skep.api.schemas import response_schema
from skep.controller.commands.commands import Commands
from skep.controller.control_plane import ControlPlane
from skep.model.errors import Fault, InvalidError, UnavailableError
from skep.model.spec import Kind
from skep.model.stacks.risks import Road, Sender
from skep.model.user_text import decode
from skep.model.views.views import ApplyOptions, ChangeView
from skep.specs.short_forms import IMAGE_MAX, NAME_MAX
from skep.specs.validation import COUNT_MAX

FILE = "body.json"
"""The file name of a submitted body in errors. The suffix makes it parse as JSON."""

_SPEC: dict[str, Any] = {
    "type": "object",
    "title": "ClusterStateObject",
    "description": "A workload. The state manager defines Name, Image and Count. docs/reference/specs.md has more.",
    "required": ["Name", "Image"],
    "properties": {
        "Name": {"type": "string", "minLength": 1, "maxLength": NAME_MAX},
        "Image": {"type": "string", "minLength": 1, "maxLength": IMAGE_MAX},
        "Count": {"type": "integer", "minimum": 0, "maximum": COUNT_MAX},
    },
    "example": {"Name": "nginx", "Image": "nginx:1.9.6", "Count": 5},
}

_BODY: dict[str, Any] = {"requestBody": {"required": True, "content": {"application/json": {"schema": _SPEC}}}}


class StatusBody(BaseModel):
    """A workload in the state manager's format. CurrentCount is the number of running containers."""

    model_config = ConfigDict(alias_generator=to_pascal, populate_by_name=True, frozen=True)

    name: str
    image: str
    desired_count: int
    current_count: int


def submit_router(commands: Commands, parser: FileParser) -> APIRouter:
    """POST /submit."""
    router = APIRouter(tags=["reference"])

    @router.post(
        "",
        operation_id="submit",
        response_model=response_schema(ChangeView),
        responses={
            **COMMON_ERRORS,
            **problems(409, 502),
            201: {"model": response_schema(ChangeView), "description": "Created"},
        },
        openapi_extra=_BODY,
    )
    async def submit(request: Request, response: Response, resolve: bool = False) -> ChangeView:
        """Create or update a workload. The Content-Type is ignored, so plain `curl -d` works.

        resolve: resolve the image tag again, even if the spec is unchanged.
        """
        files = await parser.read([(FILE, await _text(request))])
        if files[0].documents > 1:
            raise InvalidError([Fault("the body contains more than one workload: submit one at a time")])
        options = ApplyOptions(Kind.WORKLOAD, resolve=resolve, sender=Sender(Road.SUBMIT))
        (change,) = await commands.apply(files, caller(request), options)
        response.status_code = 201 if change.change == "created" else 200
        return change

    return router


def reference_status_router(plane: ControlPlane, *, is_new_term: bool) -> APIRouter:
    """GET /status.

    Requests that have waited for a new leader arrive before its first observations, so they wait for those too.
    """
    router = APIRouter(tags=["reference"])
    texts = ViewTextCache(reference_text)

    @router.get("", operation_id="reference_status", response_model=list[StatusBody], responses=COMMON_ERRORS)
    async def status() -> Response:
        """List all workloads as indented JSON, in the state manager's format."""
        nonlocal is_new_term
        listed = await plane.status.listed(Kind.WORKLOAD)
        # A negative age means that a workload was never observed.
        if is_new_term and min(listed.ages_s, default=0) < 0:
            listed = await plane.status.listed(Kind.WORKLOAD, fresh=True)
        if min(listed.ages_s, default=0) < 0 and not plane.is_ready():  # this format cannot say "unknown"
            raise UnavailableError("this server reaches no leader, and has not counted the containers")
        is_new_term = False
        return Response(reference_body(await texts.of(listed.views)), media_type="application/json")

    return router


async def _text(request: Request) -> str:
    try:
        return decode(await request.body())
    except UnicodeDecodeError as error:
        raise InvalidError([Fault("the body is not UTF-8 text")]) from error
