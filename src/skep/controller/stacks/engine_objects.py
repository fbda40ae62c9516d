"""A stack's networks, configs and secrets on one plain Engine."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence

from skep.controller.workloads.containers.kept_volumes import describe_kept
from skep.model.docker.engine import Container, Volume
from skep.model.json import JsonObject, object_at
from skep.model.stack import NAMESPACE_LABEL
from skep.model.stacks.stack_objects import ClusterObject, ObjectKind, ObjectRef
from skep.planner.render.data_mounts import object_of, volume_name
from skep.planner.render.service_spec import WORKLOAD_LABEL
from skep.planner.stacks import on_engine as engine_stacks
from skep.ports import Engine


class EngineObjects:
    """Implements ports.ObjectDriver with local networks, and a data volume for each config and secret."""

    def __init__(self, engine: Engine, stack: str) -> None:
        self._engine = engine
        self._volumes = engine.data_volumes
        self._stack = stack

    async def objects(self) -> Sequence[ClusterObject]:
        data = [
            ClusterObject(*ref, volume.name, volume.labels, fixed_labels=True)
            for volume in await self._volumes.list()
            if volume.complete and (ref := object_of(volume.name))
        ]
        return [*await self._engine.cluster_objects("network"), *data]

    async def users(self) -> Mapping[ObjectRef, Collection[str]]:
        """Return the users of each object.

        A workload's containers are reported by the workload's name, like a service's tasks.
        """
        containers = await self._engine.containers({})
        owners = {one.name: one.labels.get(WORKLOAD_LABEL, one.name) for one in containers}
        users: defaultdict[ObjectRef, set[str]] = defaultdict(set)
        for container in containers:
            for network in container.networks:
                users["network", network].add(owners[container.name])
        for volume in await self._volumes.list():
            if ref := object_of(volume.name):
                users[ref].update(owners.get(name, name) for name in volume.users)
        return dict(users)

    async def containers(self) -> Sequence[Container]:
        return await self._engine.containers({})

    async def volumes(self, *, all_nodes: bool) -> tuple[Mapping[str, Sequence[Volume]], bool]:
        return {"": await self._engine.volumes({})}, True

    async def kept_volumes(self) -> Sequence[str]:
        return await describe_kept(self._engine, self._stack)

    def network_body(self, body: JsonObject) -> JsonObject:
        return engine_stacks.network_body(body)

    async def has_content(self, data: ClusterObject, content: bytes) -> bool:
        return await self._volumes.read(data.id) == content

    async def create(self, kind: ObjectKind, body: JsonObject, content: bytes | None) -> None:
        if kind == "network":
            await self._engine.create_network(body)
        else:
            labels = {name: str(value) for name, value in object_at(body, "Labels").items()}
            await self._volumes.create(volume_name(kind, str(body["Name"])), labels, content or b"")

    async def set_labels(self, data: ClusterObject, labels: Mapping[str, str]) -> None:
        """Do nothing: Docker cannot change the labels of a volume. Plans report the difference."""

    async def remove(self, found: ClusterObject) -> None:
        """Remove a network, config or secret.

        Also removes the volumes of the stack's interrupted deploys, which `objects` does not list.
        """
        for volume in await self._volumes.list():
            if not volume.complete and volume.labels.get(NAMESPACE_LABEL) == self._stack:
                await self._volumes.remove(volume.name)
        if found.kind == "network":
            await self._engine.remove_network(found.id)
        else:
            await self._volumes.remove(found.id)
