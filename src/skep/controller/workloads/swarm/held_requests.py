"""The calls by which a service's actuator lets visitors wait through an update."""

from collections.abc import Sequence
from typing import Protocol

from skep.model.docker.engine import Service, Task
from skep.model.json import JsonObject
from skep.model.stack import ServiceOptions


class RequestHolds(Protocol):
    """The holds on which requests wait during an update. `controller/domains/held_requests.py` implements them."""

    async def before_update(
        self, cluster: str, live: Service, tasks: Sequence[Task], spec: JsonObject, options: ServiceOptions
    ) -> None:
        """Return once the requests of `live` will wait through its update to `spec`, or once that proves impossible."""

    def is_holding(self, service: str) -> bool:
        """Whether all visitors of the service wait if it has no container."""

    async def until_withdrawn(self, service: str) -> bool:
        """Wait until no proxy sends new requests to the held service's containers. False if that cannot be seen."""

    async def end(self, cluster: str, live: Service) -> None:
        """Remove the service's hold, if it has one, because no successor will come."""
