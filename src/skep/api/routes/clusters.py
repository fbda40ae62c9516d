"""The routes of clusters and their nodes."""

from fastapi import APIRouter, Request

from skep.api.bodies import AcceptBody, ActivateBody, DrainBody, RecoverBody, StrictRoute
from skep.api.cluster_names import ClusterName
from skep.api.errors import COMMON_ERRORS, problems
from skep.api.requests import caller
from skep.api.schemas import list_schema, response_schema
from skep.controller.commands.clusters import ClusterCommands
from skep.controller.operations.nodes import Nodes
from skep.controller.status.status import Status
from skep.model.views.views import (
    ClusterView,
    ExportView,
    NodeChangeView,
    NodeListView,
    RecoveryView,
)


def clusters_router(commands: ClusterCommands, status: Status) -> APIRouter:
    """The routes below /v1/clusters."""
    router = APIRouter(route_class=StrictRoute, responses=COMMON_ERRORS)

    @router.get("", response_model=list_schema(ClusterView), operation_id="clusters", tags=["status"])
    async def clusters() -> tuple[ClusterView, ...]:
        return await status.clusters()

    @router.get(
        "/{name}/export",
        response_model=response_schema(ExportView),
        operation_id="export_cluster",
        tags=["clusters"],
        responses=problems(404, 409, 502),
    )
    async def export(name: ClusterName) -> ExportView:
        """Describe a Swarm's nodes as groups of hosts."""
        return await commands.export(name)

    @router.post(
        "/{name}/accept",
        response_model=response_schema(ClusterView),
        operation_id="accept_swarm",
        tags=["clusters"],
        responses=problems(404, 409, 415, 502),
    )
    async def accept(name: ClusterName, body: AcceptBody, request: Request) -> ClusterView:
        """Run a cluster's workloads and stacks on the Swarm that has replaced the remembered one."""
        return await commands.accept(name, body.swarm, caller(request, body.why))

    @router.post(
        "/{name}/recover",
        response_model=response_schema(RecoveryView),
        operation_id="recover",
        tags=["clusters"],
        responses=problems(404, 409, 415, 502),
    )
    async def recover(name: ClusterName, body: RecoverBody, request: Request) -> RecoveryView:
        """Recover a Swarm that has lost its quorum from a surviving manager."""
        return await commands.recover(name, body.manager, caller(request, body.why), confirmed=body.confirmed)

    return router


def nodes_router(nodes: Nodes) -> APIRouter:
    """The routes below /v1/nodes."""
    router = APIRouter(tags=["nodes"], route_class=StrictRoute, responses=COMMON_ERRORS | problems(404, 409))
    change = response_schema(NodeChangeView)
    with_body = problems(415, 502)

    @router.get("", response_model=response_schema(NodeListView), operation_id="list_nodes", name="nodes")
    async def list_nodes(cluster: ClusterName = "") -> NodeListView:
        """List the nodes of one Swarm, or of all."""
        return await nodes.list(cluster)

    @router.post("/{name}/drain", response_model=change, operation_id="drain_node", responses=with_body)
    async def drain(name: str, request: Request, body: DrainBody | None = None) -> NodeChangeView:
        """Start to drain a node. name: its hostname, ID or address, or its machine's ID or logical ID."""
        body = body or DrainBody(accept_loss=[])
        return await nodes.drain(
            name,
            body.cluster,
            caller(request, body.why, losses=body.accept_loss),
            force=body.force,
            dry_run=body.dry_run,
            move_data=body.move_data,
            repository=body.repository,
        )

    @router.post("/{name}/activate", response_model=change, operation_id="activate_node", responses=with_body)
    async def activate(name: str, request: Request, body: ActivateBody | None = None) -> NodeChangeView:
        """Let a drained or paused node take replicas again. Cancels a drain in progress."""
        body = body or ActivateBody()
        return await nodes.activate(name, body.cluster, caller(request, body.why), dry_run=body.dry_run)

    return router
