"""The steps between a container's rendered body and its start on a plain Engine. Workloads and runs share them."""

from skep.model.errors import NotFoundError, RejectedError
from skep.model.json import Json, JsonObject, object_at
from skep.planner.render import container_spec, data_mounts
from skep.ports import Engine


async def with_data_files(engine: Engine, body: dict[str, Json]) -> dict[str, Json]:
    """Provide the files of the body's configs and secrets, and fill in their paths."""
    paths = {}
    for reference, file in data_mounts.references(body).items():
        try:
            paths[reference] = await engine.data_volumes.file(file.volume, file.uid, file.gid, file.mode)
        except NotFoundError as error:
            raise RejectedError(f"the content of volume {file.volume} is missing. Deploy the stack again") from error
    return data_mounts.resolved(body, paths) if paths else body


async def connect_networks(engine: Engine, container: str, template: JsonObject) -> None:
    """Connect a new container to its further networks."""
    for network, endpoint in container_spec.split_networks(template)[1].items():
        await engine.connect_network(network, container, object_at(endpoint))
