"""The route that tests a receiver of alerts."""

from fastapi import APIRouter

from skep.api.errors import COMMON_ERRORS, problems
from skep.api.schemas import response_schema
from skep.controller.alerts.alerts import Alerts
from skep.model.alerts import ReceiverAnswer


def receivers_router(alerts: Alerts) -> APIRouter:
    """The routes below /v1/receivers."""
    router = APIRouter(tags=["alerts"], responses=COMMON_ERRORS | problems(404))

    @router.post("/{name}/test", response_model=response_schema(ReceiverAnswer), operation_id="test_receiver")
    async def test(name: str) -> ReceiverAnswer:
        """Send a test message or a heartbeat. The status is 200 even if the receiver fails: see `accepted`."""
        return await alerts.test(name)

    return router
