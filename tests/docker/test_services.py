"""What a manager is sent of a service, so that it stays alive: with a `Placement`, if an empty one."""

from typing import Any, cast

import pytest
from msgspec import convert

from skep.docker.connection import Connection
from skep.docker.decode import ServiceAnswer
from skep.docker.engine import ServiceCalls
from skep.docker.registry_auth import Credentials

HERE = {"Constraints": ["node.role==worker"]}


class OneService:
    """The part of a wire that updates take. `sent`: the Placement of each template and the login with it."""

    def __init__(self, template: dict[str, Any]) -> None:
        self._spec, self._version = {"Name": "web", "TaskTemplate": template}, 7
        self.sent: list[tuple[Any, str]] = []

    async def read(self, what: str, path: str, type_: type[ServiceAnswer]) -> ServiceAnswer:
        return convert({"ID": "s1", "Spec": self._spec, "Version": {"Index": self._version}}, type_)

    async def credentials(self, image: str) -> Credentials:
        return Credentials(f"login for {image}")

    async def act(
        self,
        what: str,
        method: str,
        path: str,
        query: list[tuple[str, str]],
        *,
        body: Any,
        registry_auth: str,
        **_: object,
    ) -> None:
        assert query == [("version", str(self._version))]
        self._spec, self._version = body, self._version + 1
        self.sent.append((body["TaskTemplate"].get("Placement"), registry_auth))


@pytest.mark.parametrize(
    ("why", "live", "wanted", "sent"),
    [
        ("its constraints are taken away", {"Placement": HERE}, {}, [({}, "login for web:1")]),
        ("it never had any", {"Placement": {}}, {}, [({}, "login for web:1")]),
        ("it was made without", {}, {}, [(None, "login for web:1")]),
        ("it gets its first ones", {}, {"Placement": HERE}, [({}, ""), (HERE, "login for web:1")]),
        ("it has them", {"Placement": HERE}, {"Placement": HERE}, [(HERE, "login for web:1")]),
    ],
)
async def test_a_service_never_lacks_a_placement_that_its_tasks_have(
    why: str, live: dict[str, Any], wanted: dict[str, Any], sent: list[tuple[Any, str]]
) -> None:
    wire = OneService(live)
    template = {"ContainerSpec": {"Image": "web:1"}, **wanted}
    await ServiceCalls(cast("Connection", wire)).update_service("s1", 7, {"Name": "web", "TaskTemplate": template})
    assert wire.sent == sent
