"""The routes of the HTTP API. Each route calls the control plane through `ControlPlaneApi`."""

import asyncio
from collections.abc import Iterable, Sequence
from typing import Annotated, Any

from fastapi import APIRouter, Depends, FastAPI, Query, Request, Response
from fastapi.responses import PlainTextResponse
from fastapi.routing import APIRoute
from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_pascal

from skep.api.application import Application
from skep.api.control_plane_api import ControlPlaneApi, ImageName, Info, Removal, may_change, who
from skep.api.dry_runs import dry_run_router
from skep.api.errors import COMMON_ERRORS, PLAIN_TEXT, JsonLine, install, problems
from skep.api.events import events_router
from skep.api.exec import exec_router
from skep.api.listing import Listing, Texts, only, reference_body, reference_text
from skep.api.logs import logs_router
from skep.api.overview import overview_router
from skep.api.schemas import (
    ActivateBody,
    ApplyBody,
    CheckBody,
    DeleteBody,
    DrainBody,
    FileBody,
    IfGenerationQuery,
    KindName,
    PlanBody,
    RecoverBody,
    RollbackBody,
    ScaleBody,
    StrictRoute,
    Why,
    answer,
    answers,
    json_array,
)
from skep.api.server import BodyLimit
from skep.api.session import session_router
from skep.api.web_server import WebServer
from skep.model.dataclass import dataclass
from skep.model.errors import Fault, InvalidError, NotReadyError
from skep.model.overview import ProblemView
from skep.model.spec import Key, Kind
from skep.model.views import (
    ApplyOptions,
    ChangeView,
    ClusterView,
    KeyView,
    NodeChangeView,
    NodeListView,
    PlanView,
    RecoveryView,
    RevisionView,
)
from skep.specs.parse import SourceFile, prepared
from skep.specs.short_forms import IMAGE_MAX, NAME_MAX
from skep.specs.validation import COUNT_MAX
from skep.user_text import decode

# --- Parsing

PARSES_MAX = 2
"""Concurrent parses. Python runs one thread at a time, so more would only use more memory."""


class FileParser:
    """Parses files on threads, because a malicious file would block the event loop for over a second."""

    def __init__(self) -> None:
        self.turn = asyncio.Semaphore(PARSES_MAX)

    async def read(self, files: Sequence[tuple[str, str]]) -> tuple[SourceFile, ...]:
        """Parse pairs of name and text. Faults are reported later, when the files are used.

        The files are parsed one at a time, so a cancelled request leaves at most one thread running.
        """
        return tuple([await self._read(SourceFile(name, text)) for name, text in files])

    async def _read(self, file: SourceFile) -> SourceFile:
        async with self.turn:
            return await asyncio.to_thread(prepared, file)


# --- Health


def health_router(front: ControlPlaneApi) -> APIRouter:
    """GET /healthz and /readyz."""
    router = APIRouter(tags=["health"], default_response_class=PlainTextResponse)

    @router.get("/healthz", operation_id="healthz", responses={**COMMON_ERRORS, 200: {"content": PLAIN_TEXT}})
    async def healthz() -> str:
        """Returns 200 while the server is running."""
        return "ok\n"

    @router.get("/readyz", operation_id="readyz", responses={**COMMON_ERRORS, 200: {"content": PLAIN_TEXT}})
    async def readyz() -> str:
        """Returns 200 if this server is the active controller, otherwise 503."""
        if not front.is_ready():
            raise NotReadyError("this server is not the active controller: it is starting, stopping or was replaced")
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


def state_manager_router(front: ControlPlaneApi, reading: FileParser) -> APIRouter:
    """POST /submit and GET /status."""
    router, texts = APIRouter(tags=["reference"]), Texts(reference_text)

    @router.post(
        "/submit",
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

    @router.get("/status", operation_id="reference_status", response_model=list[StatusBody], responses=COMMON_ERRORS)
    async def status() -> Response:
        """List all workloads as indented JSON, in the state manager's format."""
        listed = await front.listed(Kind.WORKLOAD)
        return Response(reference_body(await texts.of(listed.views)), media_type="application/json")

    return router


async def _text(request: Request) -> str:
    try:
        return decode(await request.body())
    except UnicodeDecodeError as error:
        raise InvalidError([Fault("the body is not UTF-8 text")]) from error


# --- The application and its /v1 routes

Large = Annotated[bool, Query(description="`true` allows a body of 16 MiB, for the configs and secrets of stacks.")]
"""`BodyLimit` acts on this parameter, before the route runs."""


@dataclass(frozen=True, slots=True)
class Status:
    """The server's identity, and a snapshot of all objects and problems."""

    server: Info
    groups: tuple[KeyView, ...]
    workloads: tuple[KeyView, ...]
    stacks: tuple[KeyView, ...]
    problems: tuple[ProblemView, ...]


def _json(*parts: bytes) -> Response:
    return Response(b"".join([*parts, b"\n"]), media_type="application/json")


@dataclass(frozen=True, slots=True)
class Image:
    """The name of the built image on the engine."""

    image: str


def create_api(front: ControlPlaneApi, web: WebServer | None = None) -> FastAPI:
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
    reading, listing = FileParser(), Listing()

    def of_kind(kind: Kind) -> list[APIRouter]:
        return [_reading_router(front, kind, listing), _changing_router(front, kind), dry_run_router(front, kind)]

    app.include_lazily("", lambda: [health_router(front), state_manager_router(front, reading)])
    app.include_lazily("/metrics", lambda: [_metrics_router(front)])
    app.include_lazily(
        "/v1", lambda: [_files_router(front, reading), session_router(front, web), _document_router(app)]
    )
    app.include_lazily("/v1/status", lambda: [_status_router(front, listing)])
    app.include_lazily("/v1/overview", lambda: [overview_router(front)])
    app.include_lazily("/v1/events", lambda: [events_router(front)])
    app.include_lazily("/v1/clusters", lambda: [_clusters_router(front)])
    app.include_lazily("/v1/nodes", lambda: [_nodes_router(front)])
    app.include_lazily("/v1/images", lambda: [_images_router(front)])
    app.include_lazily("/v1/groups", lambda: of_kind(Kind.GROUP))
    app.include_lazily("/v1/workloads", lambda: [*of_kind(Kind.WORKLOAD), logs_router(front), exec_router(front)])
    app.include_lazily("/v1/stacks", lambda: [*of_kind(Kind.STACK), *_stack_routers(front, reading)])
    app.include_lazily("/v1/unmanaged-stacks", lambda: [_unmanaged_router(front)])
    return app


def _metrics_router(front: ControlPlaneApi) -> APIRouter:
    from skep.api.metrics import metrics_router  # noqa: PLC0415 - slow to import

    return metrics_router(front)


def _stack_routers(front: ControlPlaneApi, reading: FileParser) -> list[APIRouter]:
    from skep.api.stacks import deploy_router, services_router  # noqa: PLC0415 - slow to import

    return [deploy_router(front, reading.turn), services_router(front)]


def _unmanaged_router(front: ControlPlaneApi) -> APIRouter:
    from skep.api.stacks import unmanaged_router  # noqa: PLC0415 - slow to import

    return unmanaged_router(front)


def _document_router(app: FastAPI) -> APIRouter:
    """Replaces FastAPI's own OpenAPI route, which accepts unknown query parameters."""
    router = APIRouter()

    @router.get("/openapi.json", include_in_schema=False)
    async def document() -> Response:
        return JsonLine(app.openapi())

    return router


def _files_router(front: ControlPlaneApi, reading: FileParser) -> APIRouter:
    router = APIRouter(tags=["specs"], route_class=StrictRoute, responses=COMMON_ERRORS | problems(409, 415, 502))

    @router.post("/apply", response_model=answers(ChangeView), operation_id="apply")
    async def apply(body: ApplyBody, request: Request, large: Large = False) -> tuple[ChangeView, ...]:
        files = await reading.read(_texts(body.files))
        generations = {one.key: one.generation for one in body.if_generations}
        options = ApplyOptions(
            _kind(body.kind), body.adopt, body.resolve, body.why, body.if_generation, body.registry_auth, generations
        )
        return await front.apply(files, who(request), options)

    @router.post("/plan", response_model=answers(PlanView), operation_id="plan")
    async def plan(body: PlanBody, large: Large = False) -> tuple[PlanView, ...]:
        options = ApplyOptions(_kind(body.kind), body.adopt, body.resolve, cached_images=body.cached_images)
        return await front.plan(await reading.read(_texts(body.files)), options)

    @router.post("/check", response_model=list[str], operation_id="check")
    async def check(body: CheckBody, large: Large = False) -> tuple[str, ...]:
        return await front.check(await reading.read(_texts(body.files)))

    @router.post("/delete", response_model=answers(ChangeView), operation_id="delete")
    async def delete(body: DeleteBody, request: Request) -> tuple[ChangeView, ...]:
        removal = Removal(who(request), body.cascade, body.orphan, body.why, body.if_generation)
        return await removal.of_files(front, await reading.read(_texts(body.files)))

    return router


def _status_router(front: ControlPlaneApi, listing: Listing) -> APIRouter:
    router = APIRouter(tags=["status"], responses=COMMON_ERRORS)

    @router.get("", response_model=answer(Status), operation_id="status")
    async def status(fresh: bool = False) -> Response:
        listed = await front.listed(None, fresh)
        groups, workloads, stacks = [await listing.parts(kind, only(kind, listed)) for kind in Kind]
        server = answer(Info).model_validate(front.info()).model_dump_json(by_alias=True).encode()
        last = b',"problems":%b}' % await json_array(await front.problems())
        return _json(
            b'{"server":', server, b',"groups":', *groups, b',"workloads":', *workloads, b',"stacks":', *stacks, last
        )

    return router


def _images_router(front: ControlPlaneApi) -> APIRouter:
    router = APIRouter(tags=["status"], responses=COMMON_ERRORS | problems(404, 409, 502))

    @router.post("/{which}", response_model=answer(Image), operation_id="build_image")
    async def build_image(which: ImageName) -> Image:
        return Image(await front.build_image(which))

    return router


def _clusters_router(front: ControlPlaneApi) -> APIRouter:
    router = APIRouter(route_class=StrictRoute, responses=COMMON_ERRORS)

    @router.get("", response_model=answers(ClusterView), operation_id="clusters", tags=["status"])
    async def clusters() -> tuple[ClusterView, ...]:
        return await front.clusters()

    @router.post(
        "/{name}/recover",
        response_model=answer(RecoveryView),
        operation_id="recover",
        tags=["clusters"],
        responses=problems(404, 409, 415, 502),
    )
    async def recover(name: str, body: RecoverBody, request: Request) -> RecoveryView:
        """Recover a Swarm that has lost its quorum from a surviving manager."""
        return await front.recover(name, body.manager, who(request), body.why, confirmed=body.confirmed)

    return router


def _nodes_router(front: ControlPlaneApi) -> APIRouter:
    router = APIRouter(tags=["nodes"], route_class=StrictRoute, responses=COMMON_ERRORS | problems(404, 409))
    change, with_body = answer(NodeChangeView), problems(415, 502)

    @router.get("", response_model=answer(NodeListView), operation_id="list_nodes")
    async def nodes(cluster: str = "") -> NodeListView:
        """List the nodes of one Swarm, or of all."""
        return await front.nodes(cluster)

    @router.post("/{name}/drain", response_model=change, operation_id="drain_node", responses=with_body)
    async def drain(name: str, request: Request, body: DrainBody | None = None) -> NodeChangeView:
        """Start to drain a node. name: its hostname, ID or address, or its machine's ID or logical ID."""
        body = body or DrainBody()
        return await front.drain(name, body.cluster, who(request), body.why, force=body.force, dry_run=body.dry_run)

    @router.post("/{name}/activate", response_model=change, operation_id="activate_node", responses=with_body)
    async def activate(name: str, request: Request, body: ActivateBody | None = None) -> NodeChangeView:
        """Let a drained or paused node take replicas again. Cancels a drain in progress."""
        body = body or ActivateBody()
        return await front.activate(name, body.cluster, who(request), body.why, dry_run=body.dry_run)

    return router


def _reading_router(front: ControlPlaneApi, kind: Kind, listing: Listing) -> APIRouter:
    router = APIRouter(tags=[f"{kind}s"], responses=COMMON_ERRORS)
    named = problems(404)

    @router.get("", response_model=answers(KeyView), operation_id=f"list_{kind}s")
    async def views(fresh: bool = False) -> Response:
        return _json(*await listing.parts(kind, await front.listed(kind, fresh)))

    @router.get("/{name}", response_model=answer(KeyView), operation_id=f"describe_{kind}", responses=named)
    async def view(name: str) -> KeyView:
        return await front.view(Key(kind, name))

    @router.get(
        "/{name}/history", response_model=answers(RevisionView), operation_id=f"{kind}_history", responses=named
    )
    async def history(name: str, request: Request) -> tuple[RevisionView, ...]:
        return await front.history(Key(kind, name), hidden=not may_change(request))

    @router.get("/{name}/spec", operation_id=f"{kind}_spec", responses=named)
    async def spec(name: str, request: Request) -> Response:
        """The stored spec. Viewers see Env values and plugin Properties as hashes, which are rejected as input."""
        return _json((await front.spec(Key(kind, name), hidden=not may_change(request))).encode())

    return router


def _changing_router(front: ControlPlaneApi, kind: Kind) -> APIRouter:
    router = APIRouter(tags=[f"{kind}s"], route_class=StrictRoute, responses=COMMON_ERRORS | problems(404, 409, 502))
    change, with_body = answer(ChangeView), problems(415)

    @router.delete("/{name}", response_model=answers(ChangeView), operation_id=f"remove_{kind}")
    async def remove(
        name: str,
        request: Request,
        cascade: bool = False,
        orphan: bool = False,
        why: Why = "",
        if_generation: IfGenerationQuery = None,
    ) -> tuple[ChangeView, ...]:
        """Delete the object. cascade: also delete its dependents. orphan: leave its members running; cannot be combined
        with cascade. if_generation: delete only if the object is at this generation."""
        return await Removal(who(request), cascade, orphan, why, if_generation).of_key(front, Key(kind, name))

    if kind is not Kind.STACK:

        @router.post("/{name}/scale", response_model=change, operation_id=f"scale_{kind}", responses=with_body)
        async def scale(name: str, body: ScaleBody, request: Request) -> ChangeView:
            return await front.scale(Key(kind, name), body.count, who(request), body.why, body.if_generation)

    @router.post("/{name}/rollback", response_model=change, operation_id=f"rollback_{kind}", responses=with_body)
    async def rollback(name: str, body: RollbackBody, request: Request) -> ChangeView:
        return await front.rollback(Key(kind, name), body.to, who(request), body.why, body.if_generation)

    @router.post("/{name}/pause", response_model=change, operation_id=f"pause_{kind}")
    async def pause(name: str, request: Request, why: Why = "", if_generation: IfGenerationQuery = None) -> ChangeView:
        return await front.pause(Key(kind, name), who(request), why, if_generation)

    @router.post("/{name}/resume", response_model=change, operation_id=f"resume_{kind}")
    async def resume(name: str, request: Request, why: Why = "", if_generation: IfGenerationQuery = None) -> ChangeView:
        return await front.resume(Key(kind, name), who(request), why, if_generation)

    @router.post("/{name}/free", response_model=change, operation_id=f"free_{kind}")
    async def free(name: str, request: Request, why: Why = "") -> ChangeView:
        return await front.free(Key(kind, name), who(request), why)

    @router.post("/{name}/retry", response_model=change, operation_id=f"retry_{kind}")
    async def retry(name: str, request: Request, why: Why = "", if_generation: IfGenerationQuery = None) -> ChangeView:
        return await front.retry(Key(kind, name), who(request), why, if_generation)

    return router


def _texts(files: Iterable[FileBody]) -> list[tuple[str, str]]:
    return [(file.name, file.text) for file in files]


def _kind(name: KindName | None) -> Kind | None:
    return Kind(name) if name else None
