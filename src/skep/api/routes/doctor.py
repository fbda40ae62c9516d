"""The route of `skep doctor`."""

from fastapi import APIRouter

from skep.api.bodies import StrictRoute
from skep.api.cluster_names import ClusterName
from skep.api.errors import COMMON_ERRORS, problems
from skep.api.schemas import response_schema
from skep.controller.doctor.doctor import Doctor
from skep.model.doctor.doctor import Checkup


def doctor_router(doctor: Doctor) -> APIRouter:
    """A route below /v1/clusters."""
    router = APIRouter(tags=["clusters"], route_class=StrictRoute, responses=COMMON_ERRORS | problems(404, 409, 502))

    @router.post("/{name}/doctor", response_model=response_schema(Checkup), operation_id="examine_cluster")
    async def examine(name: ClusterName) -> Checkup:
        """Check a Swarm with temporary probes on its nodes. The response can take minutes."""
        return await doctor.examine(name)

    return router
