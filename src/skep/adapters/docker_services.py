"""The services of a Swarm, and their tasks: what a manager is sent, and what it tells of them.

A manager of Docker 20.10 crashes, and so does each that takes its place, as soon as a service has no `Placement` while
one of its tasks has. So a service has one from the beginning, if an empty one.
"""

from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import quote

from msgspec import Struct, json

from skep.adapters import docker_read_swarm as read
from skep.adapters.docker_errors import service_kind
from skep.adapters.docker_wire import Wire, filters_query
from skep.adapters.registry_auth import Credentials
from skep.model.engine import Service, Task
from skep.model.json import JsonObject

Filters = Mapping[str, Sequence[str]]

PLACEMENT = "Placement"


class _Created(Struct):
    ID: str


class _Remembered(Struct, rename="pascal"):
    """A service with the spec that it had before its last update."""

    spec: dict[str, Any]
    previous_spec: dict[str, Any] | None = None


class ServiceCalls:
    """Calls that a manager answers; elsewhere they raise UnavailableError."""

    def __init__(self, wire: Wire) -> None:
        self._wire = wire

    async def services(self, filters: Filters | None = None) -> Sequence[Service]:
        answers = await self._wire.read("list services", "services", list[read.ServiceAnswer], filters_query(filters))
        return [read.read_service(answer) for answer in answers]

    async def create_service(self, spec: JsonObject) -> str:
        what, body = f"create service {spec.get('Name', '')}", placed(spec)
        auth = (await self._credentials(spec)).header
        created = await self._wire.create(
            what, "services/create", _Created, body=body, registry_auth=auth, meaning=service_kind
        )
        return created.ID

    async def update_service(self, service: str, version: int, spec: JsonObject) -> None:
        """One that was made without a `Placement`, and is to have none, stays so: its tasks might restart."""
        live = await self._wire.read(f"read service {service}", f"services/{quote(service)}", read.ServiceAnswer)
        is_placed = PLACEMENT in _template(live.spec)
        if not is_placed and _template(spec).get(PLACEMENT) and live.version.index == version:
            # If the Swarm undoes this update, it goes back to what the service was before it. No task restarts for a
            # `Placement` alone, and would for that and another login.
            await self._update(service, version, placed(live.spec), "")
            live = await self._wire.read(f"read service {service}", f"services/{quote(service)}", read.ServiceAnswer)
            version, is_placed = live.version.index, True
        auth = (await self._credentials(spec)).header
        await self._update(service, version, placed(spec) if is_placed else spec, auth)

    async def _update(self, service: str, version: int, body: JsonObject, auth: str) -> None:
        what, path = f"update service {service}", f"services/{quote(service)}/update"
        query = [("version", str(version))]
        await self._wire.act(what, "POST", path, query, body=body, registry_auth=auth, meaning=service_kind)

    async def _credentials(self, spec: JsonObject) -> Credentials:
        """Those for its nodes to pull the image with; the Swarm keeps them with the service, as with docker's own
        `--with-registry-auth`."""
        container = _template(spec).get("ContainerSpec")
        image = container.get("Image", "") if isinstance(container, Mapping) else ""
        return await self._wire.credentials(str(image))

    async def remove_service(self, service: str) -> None:
        await self._wire.remove(f"remove service {service}", f"services/{quote(service)}")

    async def earlier_specs(self, service: str) -> Mapping[str, JsonObject]:
        what = f"read what service {service} was"
        answer = await self._wire.read(what, f"services/{quote(service)}", _Remembered)
        tasks = await self._wire.read(what, "tasks", list[read.TaskAnswer], filters_query({"service": [service]}))
        # Tasks of one template may differ in their placement. The last one wins, so it must be one that found a node.
        tasks.sort(key=lambda task: (task.status.state == "running", bool(task.node_id), task.created_at))
        specs: list[dict[str, Any]] = [answer.spec | {"TaskTemplate": json.decode(task.spec)} for task in tasks]
        specs += [answer.previous_spec] if answer.previous_spec else []
        return {read.read_service(read.ServiceAnswer("", spec)).template: spec for spec in specs}

    async def tasks(self, filters: Filters) -> Sequence[Task]:
        answers = await self._wire.read("list tasks", "tasks", list[read.TaskAnswer], filters_query(filters))
        return [read.read_task(answer) for answer in answers]


def placed(spec: JsonObject) -> JsonObject:
    """The spec with a `Placement`, an empty one where it has none."""
    return {**spec, "TaskTemplate": {PLACEMENT: {}, **_template(spec)}}


def _template(spec: JsonObject) -> JsonObject:
    template = spec.get("TaskTemplate")
    return template if isinstance(template, Mapping) else {}
