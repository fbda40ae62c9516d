"""The routes of the HTTP API. Each route calls the control plane through `ControlPlaneApi`."""

# Most routers are imported on first use, which shortens the server's start.
# ruff: noqa: PLC0415
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from fastapi import APIRouter, Depends, FastAPI, Request, Response
from fastapi.responses import PlainTextResponse
from fastapi.routing import APIRoute
from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_pascal

from skep.api.application import Application
from skep.api.control_plane_api import ControlPlaneApi, ImageName, Info, who
from skep.api.errors import COMMON_ERRORS, PLAIN_TEXT, JsonLine, install, json_line, problems
from skep.api.file_parser import FileParser
from skep.api.leadership import Leadership
from skep.api.limits import BodyLimit
from skep.api.listeners.web_server import WebServer
from skep.api.listing import Listing, Texts, only, reference_body, reference_text
from skep.api.revocations import Revocations
from skep.api.schemas import answer, json_array
from skep.model.errors import Fault, InvalidError, NotReadyError, UnavailableError
from skep.model.overview import ProblemView
from skep.model.spec import Kind
from skep.model.user_text import decode
from skep.model.views import ApplyOptions, ChangeView, KeyView
from skep.specs.short_forms import IMAGE_MAX, NAME_MAX
from skep.specs.validation import COUNT_MAX

# --- Health


def health_router(front: ControlPlaneApi, leadership: Leadership | None, store_failure: Callable[[], str]) -> APIRouter:
    """GET /healthz and /readyz."""
    router = APIRouter(tags=["health"], default_response_class=PlainTextResponse)

    @router.get("/healthz", operation_id="healthz", responses={**COMMON_ERRORS, 200: {"content": PLAIN_TEXT}})
    async def healthz() -> str:
        """Returns 200 while the server is running."""
        return "ok\n"

    @router.get("/readyz", operation_id="readyz", responses={**COMMON_ERRORS, 200: {"content": PLAIN_TEXT}})
    async def readyz() -> str:
        """Returns 200 if this server is the active controller and can write to its store, otherwise 503."""
        if leadership and (view := leadership.view()).role != "leader":
            raise NotReadyError(f"this server is a follower, and {view.leader or 'no server'} leads")
        if not front.is_ready():
            raise NotReadyError("this server is not the active controller: it is starting, stopping or was replaced")
        if failure := store_failure():
            raise NotReadyError(failure)
        return "ready\n"

    return router


# --- Query parameters

OPEN = frozenset({"/healthz", "/readyz", "/metrics", "/status"})
"""Read-only paths that ignore their query. Load balancers, scrapers and old clients add parameters such as `?_=1`, and
would take an error for an outage."""


async def reject_unknown_query(request: Request) -> None:
    """Reject unknown query parameters: a typo in `orphan` would remove members that should stay.

    This is async so that FastAPI does not run it on a thread, which can take a second while the event loop is busy.
    """
    route = request.scope["route"]
    assert isinstance(route, APIRoute)
    if request.url.path in OPEN:
        return
    known = {field.alias for field in route.dependant.query_params}
    unknown = [name for name in request.query_params if name not in known]
    if unknown:
        words = f"unknown query parameter; this path accepts {', '.join(sorted(known)) or 'none'}"
        raise InvalidError([Fault(words, name or "''") for name in unknown])


# --- The state manager's routes, which never change (semantics.md W53)

FILE = "body.json"
"""The file name of a submitted body in errors. The suffix makes it parse as JSON."""

_SPEC: dict[str, Any] = {
    "type": "object",
    "title": "ClusterStateObject",
    "description": "A workload. The state manager defines Name, Image and Count. See docs/specs.md for more fields.",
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

    model_config = ConfigDict(alias_generator=to_pascal, populate_by_name=True, frozen=True, defer_build=True)

    name: str
    image: str
    desired_count: int
    current_count: int


def _submit_router(front: ControlPlaneApi, reading: FileParser) -> APIRouter:
    router = APIRouter(tags=["reference"])

    @router.post(
        "",
        operation_id="submit",
        response_model=answer(ChangeView),
        responses={**COMMON_ERRORS, **problems(409, 502), 201: {"model": answer(ChangeView), "description": "Created"}},
        openapi_extra=_BODY,
    )
    async def submit(request: Request, response: Response, resolve: bool = False) -> ChangeView:
        """Create or update a workload. The Content-Type is ignored, so plain `curl -d` works.

        resolve: resolve the image tag again, even if the spec is unchanged.
        """
        files = await reading.read([(FILE, await _text(request))])
        if files[0].documents > 1:
            raise InvalidError([Fault("the body contains more than one workload: submit one at a time")])
        (change,) = await front.apply(files, who(request), ApplyOptions(Kind.WORKLOAD, resolve=resolve))
        response.status_code = 201 if change.change == "created" else 200
        return change

    return router


def _reference_status_router(front: ControlPlaneApi, *, is_new_term: bool) -> APIRouter:
    """Requests that have waited for a new leader arrive before its first observations, so they wait for those too."""
    router, texts = APIRouter(tags=["reference"]), Texts(reference_text)

    @router.get("", operation_id="reference_status", response_model=list[StatusBody], responses=COMMON_ERRORS)
    async def status() -> Response:
        """List all workloads as indented JSON, in the state manager's format."""
        nonlocal is_new_term
        listed = await front.listed(Kind.WORKLOAD)
        if is_new_term and min(listed.ages_s, default=0) < 0:
            listed = await front.listed(Kind.WORKLOAD, fresh=True)
        if min(listed.ages_s, default=0) < 0 and not front.is_ready():  # this format cannot say "unknown"
            raise UnavailableError("this server reaches no leader, and has not counted the containers")
        is_new_term = False
        return Response(reference_body(await texts.of(listed.views)), media_type="application/json")

    return router


async def _text(request: Request) -> str:
    try:
        return decode(await request.body())
    except UnicodeDecodeError as error:
        raise InvalidError([Fault("the body is not UTF-8 text")]) from error


# --- The application and its /v1 routes


@dataclass(frozen=True, slots=True)
class Status:
    """The server's identity, and a snapshot of all objects and problems."""

    server: Info
    groups: tuple[KeyView, ...]
    workloads: tuple[KeyView, ...]
    stacks: tuple[KeyView, ...]
    problems: tuple[ProblemView, ...]


@dataclass(frozen=True, slots=True)
class Image:
    """The name of the built image on the engine."""

    image: str


def create_api(
    front: ControlPlaneApi,
    web: WebServer | None = None,
    leadership: Leadership | None = None,
    revocations: Revocations | None = None,
    store_failure: Callable[[], str] = str,
) -> FastAPI:
    """Build the application. The listener must put the client's identity into the scope's state as `peer`."""
    app = Application(
        title="skep",
        version=front.info().version,
        description="Declarative, self-healing Docker Swarms. The page docs/api.md explains it with examples.",
        openapi_url=None,
        redirect_slashes=False,  # an empty name must return 404, not redirect to the list
        default_response_class=JsonLine,
        dependencies=[Depends(reject_unknown_query)],
    )
    app.add_middleware(BodyLimit)
    install(app)
    routers = _Routers(app, front, web, leadership, revocations)
    app.include_lazily("", lambda: [health_router(front, leadership, store_failure)])
    app.include_lazily("/submit", lambda: [_submit_router(front, routers.parser)])
    app.include_lazily("/status", lambda: [_reference_status_router(front, is_new_term=leadership is not None)])
    app.include_lazily("/metrics", routers.metrics)
    app.include_lazily("/v1", routers.others)
    app.include_lazily("/v1/status", lambda: [_status_router(front, routers.listing)])
    app.include_lazily("/v1/images", lambda: [_images_router(front)])
    app.include_lazily("/v1/leader", routers.leader)
    app.include_lazily("/v1/revocations", routers.revocations)
    app.include_lazily("/v1/overview", routers.overview)
    app.include_lazily("/v1/events", routers.events)
    app.include_lazily("/v1/clusters", routers.clusters)
    app.include_lazily("/v1/nodes", routers.nodes)
    app.include_lazily("/v1/volumes", routers.volumes)
    app.include_lazily("/v1/groups", lambda: routers.of_kind(Kind.GROUP))
    app.include_lazily("/v1/workloads", routers.workloads)
    app.include_lazily("/v1/stacks", routers.stacks)
    app.include_lazily("/v1/unmanaged-stacks", routers.unmanaged_stacks)
    return app


class _Routers:
    """Imports and builds the routers of each prefix."""

    def __init__(
        self,
        app: FastAPI,
        front: ControlPlaneApi,
        web: WebServer | None,
        leadership: Leadership | None,
        revocations: Revocations | None,
    ) -> None:
        self._app, self._front, self._web, self._leadership = app, front, web, leadership
        self._revocations = revocations
        self.parser, self.listing = FileParser(), Listing()

    def others(self) -> list[APIRouter]:
        from skep.api.routes.files import files_router
        from skep.api.routes.session import session_router

        front = self._front
        return [
            files_router(front, self.parser),
            session_router(self._front, self._web, self._leadership, self._revocations),
            _document_router(self._app),
        ]

    def metrics(self) -> list[APIRouter]:
        from skep.api.routes.metrics import metrics_router

        return [metrics_router(self._front, self._leadership)]

    def leader(self) -> list[APIRouter]:
        from skep.api.routes.leader import leader_router

        return [leader_router(self._front, self._leadership)]

    def revocations(self) -> list[APIRouter]:
        from skep.api.routes.revocations import revocations_router

        return [revocations_router(self._front, self._revocations)]

    def overview(self) -> list[APIRouter]:
        from skep.api.routes.overview import overview_router

        return [overview_router(self._front)]

    def events(self) -> list[APIRouter]:
        from skep.api.routes.events import events_router

        return [events_router(self._front)]

    def clusters(self) -> list[APIRouter]:
        from skep.api.routes.clusters import clusters_router

        return [clusters_router(self._front)]

    def nodes(self) -> list[APIRouter]:
        from skep.api.routes.clusters import nodes_router

        return [nodes_router(self._front)]

    def volumes(self) -> list[APIRouter]:
        from skep.api.routes.volumes import volumes_router

        return [volumes_router(self._front)]

    def unmanaged_stacks(self) -> list[APIRouter]:
        from skep.api.routes.stacks import unmanaged_router

        return [unmanaged_router(self._front)]

    def of_kind(self, kind: Kind) -> list[APIRouter]:
        from skep.api.routes.dry_runs import dry_run_router
        from skep.api.routes.objects import changing_router, reading_router

        front = self._front
        return [reading_router(front, kind, self.listing), changing_router(front, kind), dry_run_router(front, kind)]

    def workloads(self) -> list[APIRouter]:
        from skep.api.routes.exec import exec_router
        from skep.api.routes.logs import logs_router

        return [*self.of_kind(Kind.WORKLOAD), logs_router(self._front), exec_router(self._front)]

    def stacks(self) -> list[APIRouter]:
        from skep.api.routes.stacks import deploy_router, services_router

        return [*self.of_kind(Kind.STACK), deploy_router(self._front, self.parser.turn), services_router(self._front)]


def _document_router(app: FastAPI) -> APIRouter:
    """Replaces FastAPI's own OpenAPI route, which accepts unknown query parameters."""
    router = APIRouter()

    @router.get("/openapi.json", include_in_schema=False)
    async def document() -> Response:
        return JsonLine(app.openapi())

    return router


def _status_router(front: ControlPlaneApi, listing: Listing) -> APIRouter:
    router = APIRouter(tags=["status"], responses=COMMON_ERRORS)

    @router.get("", response_model=answer(Status), operation_id="status")
    async def status(fresh: bool = False) -> Response:
        listed = await front.listed(None, fresh)
        groups, workloads, stacks = [await listing.parts(kind, only(kind, listed)) for kind in Kind]
        server = answer(Info).model_validate(front.info()).model_dump_json(by_alias=True).encode()
        last = b',"problems":%b}' % await json_array(await front.problems())
        return json_line(
            b'{"server":', server, b',"groups":', *groups, b',"workloads":', *workloads, b',"stacks":', *stacks, last
        )

    return router


def _images_router(front: ControlPlaneApi) -> APIRouter:
    router = APIRouter(tags=["status"], responses=COMMON_ERRORS | problems(404, 409, 502))

    @router.post("/{which}", response_model=answer(Image), operation_id="build_image")
    async def build_image(which: ImageName) -> Image:
        return Image(await front.build_image(which))

    return router
