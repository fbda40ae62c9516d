"""The routes that show and store the build records of stacks."""

from datetime import datetime
from typing import Annotated

from fastapi import APIRouter, Query
from pydantic import AfterValidator, Field

from skep.api.bodies import Mark, StrictRoute
from skep.api.errors import COMMON_ERRORS, problems
from skep.api.schemas import Body, list_schema
from skep.controller.builds.builds import Builds
from skep.controller.stacks.deliveries import Deliveries
from skep.model.builds.build_record import PATTERNS, BuildRecord
from skep.model.builds.stack_records import NamedRecord, StackRecordsView

_StackName = Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_-]*$", max_length=128)]


def _real_time(text: str) -> str:
    datetime.fromisoformat(text)
    return text


class RecordBody(Body):
    """The record of a service's build, with the fields of builds.json."""

    service: str = Field(min_length=1, max_length=128)
    tag: str = Field(pattern=f"^{PATTERNS['tag']}$")
    commit: str = Field(pattern=f"^{PATTERNS['commit']}$")
    dirty: bool
    keys: str = Field(pattern=f"^{PATTERNS['keys']}$", max_length=128)
    builder: str = Field(pattern=f"^{PATTERNS['builder']}$", max_length=128)
    time: Annotated[str, Field(pattern=f"^{PATTERNS['time']}$"), AfterValidator(_real_time)]
    ignored: list[str] = Field(default_factory=list, max_length=100)
    healthcheck: bool = False

    def parsed(self, stack: str) -> NamedRecord:
        record = BuildRecord(**self.model_dump(exclude={"service", "ignored"}), ignored=tuple(self.ignored))
        return NamedRecord(f"{stack}/{self.service}", record)


class StackRecordsBody(Body):
    """The builds of the stack's delivery with this `mark`. Without a mark, they wait for the next install."""

    stack: _StackName
    mark: Mark | None = None
    builds: list[RecordBody] = Field(max_length=1000)


class RecordsBody(Body):
    """Build records. For those with a mark, onServers: the folder keeps none. fresh: they have just been built, so
    no earlier builds wait for an install any more."""

    stacks: list[StackRecordsBody] = Field(max_length=1000)
    on_servers: bool = False
    fresh: bool = False


def build_records_router(builds: Builds, deliveries: Deliveries) -> APIRouter:
    """The routes below /v1/build-records."""
    router = APIRouter(tags=["stacks"], route_class=StrictRoute, responses=COMMON_ERRORS)
    views = list_schema(StackRecordsView)

    @router.get("", response_model=views, operation_id="list_build_records", responses=problems(404, 409, 502))
    async def list_records(
        stack: Annotated[list[_StackName], Query(max_length=1000)], cluster: str = ""
    ) -> list[StackRecordsView]:
        """List the delivered, running and waiting builds of these stacks."""
        return [await builds.records.view(cluster, name, deliveries.view) for name in stack]

    @router.post("", response_model=list[str], operation_id="store_build_records", responses=problems(409, 415))
    async def store_records(body: RecordsBody) -> list[str]:
        """Store the records of builds, before the apply that names them. Returns the names of the stacks."""
        for sent in body.stacks:
            records = [build.parsed(sent.stack) for build in sent.builds]
            if sent.mark is None:
                await builds.records.supply(sent.stack, records)
            else:
                await builds.records.expect(
                    sent.stack, sent.mark, records, on_servers=body.on_servers, are_fresh=body.fresh
                )
        return [sent.stack for sent in body.stacks]

    return router
