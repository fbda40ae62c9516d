"""The routes of the server itself: its status with all objects, and the images that it builds."""

from dataclasses import dataclass

from fastapi import APIRouter, Response

from skep.api.errors import COMMON_ERRORS, json_line, problems
from skep.api.listing import Listing, only
from skep.api.schemas import json_array, list_schema, response_schema
from skep.controller.control_plane import ControlPlane
from skep.controller.features.dependencies import Server
from skep.model.docker.images import ImageName
from skep.model.spec import Kind
from skep.model.views.overview import ProblemView
from skep.model.views.views import Info, KeyView
from skep.model.views.volume_views import StackBackupAges


@dataclass(frozen=True, slots=True)
class Status:
    """The server's identity, and a snapshot of all objects, their problems and the ages of their backups.

    `lacksReceiver`: this installation sends its alerts to nobody, although its folder has not accepted that.
    `lacksHeartbeat`: it has one manager and no heartbeat, and its folder has not accepted that either.
    """

    server: Info
    groups: tuple[KeyView, ...]
    workloads: tuple[KeyView, ...]
    stacks: tuple[KeyView, ...]
    problems: tuple[ProblemView, ...]
    backup_ages: tuple[StackBackupAges, ...]
    lacks_receiver: bool
    lacks_heartbeat: bool


@dataclass(frozen=True, slots=True)
class Image:
    """The name of the built image on the engine."""

    image: str


def status_router(plane: ControlPlane, listing: Listing) -> APIRouter:
    """The routes below /v1/status."""
    router = APIRouter(tags=["status"], responses=COMMON_ERRORS)

    @router.get("", response_model=response_schema(Status), operation_id="status")
    async def status(fresh: bool = False) -> Response:
        listed = await plane.status.listed(None, fresh)
        groups, workloads, stacks = [await listing.parts(kind, only(kind, listed)) for kind in Kind]
        server = response_schema(Info).model_validate(plane.server.info).model_dump_json(by_alias=True).encode()
        ages = await json_array(await plane.backup_ages.all())
        problems = await json_array(await plane.status.problems())
        lacks_receiver = b"true" if plane.lacks_receiver else b"false"
        lacks_heartbeat = b"true" if await plane.lacks_heartbeat() else b"false"
        lacks = b'"lacksReceiver":%b,"lacksHeartbeat":%b' % (lacks_receiver, lacks_heartbeat)
        last = b',"problems":%b,"backupAges":%b,%b}' % (problems, ages, lacks)
        return json_line(
            b'{"server":', server, b',"groups":', *groups, b',"workloads":', *workloads, b',"stacks":', *stacks, last
        )

    @router.get("/backup-ages", response_model=list_schema(StackBackupAges), operation_id="backup_ages")
    async def backup_ages() -> tuple[StackBackupAges, ...]:
        """List what each stack would lose with its hosts, as in the status. This asks no engine."""
        return await plane.backup_ages.all()

    return router


def images_router(server: Server) -> APIRouter:
    """POST /v1/images/{which}."""
    router = APIRouter(tags=["status"], responses=COMMON_ERRORS | problems(404, 409, 502))

    @router.post("/{which}", response_model=response_schema(Image), operation_id="build_image")
    async def build_image(which: ImageName) -> Image:
        return Image(await server.build_image(which))

    return router
