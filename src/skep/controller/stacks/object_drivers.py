"""Selects the `ObjectDriver` for a cluster, and implements it for Swarms."""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import get_args

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.stacks.engine_objects import EngineObjects
from skep.model.docker.engine import ClusterKind, Container, Node, Volume
from skep.model.doctor.encryption import encrypted
from skep.model.domains.held_requests import without_carriers
from skep.model.errors import NotReadyError, SkepError
from skep.model.json import JsonObject
from skep.model.runs.runs import RUN_LABEL
from skep.model.stacks.stack_objects import ClusterObject, ObjectKind, ObjectRef
from skep.planner.render.container_spec import stack_refusal
from skep.planner.stacks.objects import references
from skep.ports import Engine, ObjectDriver

NODE_S = 15.0
"""Time allowed for a node to list its volumes. That may include an SSH login."""


async def _no_engine(cluster: str, node: Node) -> None:
    return None


class ObjectDrivers:
    """Provides the driver that manages networks, configs and secrets on each kind of cluster.

    `engine_of` finds the engine of a cluster's node, if it has an endpoint. `encrypts`: overlays are encrypted.
    """

    def __init__(
        self,
        clusters: ClusterRegistry,
        static: StaticClusters,
        engine_of: Callable[[str, Node], Awaitable[Engine | None]] = _no_engine,
        *,
        encrypts: bool = False,
    ) -> None:
        self._encrypts = encrypts
        self._clusters = clusters
        self._static = static
        self._engine_of = engine_of

    async def of(self, cluster: str, stack: str) -> ObjectDriver:
        """Return the driver for a stack. Raises NotReadyError if the cluster is unreachable or not formed yet."""
        snapshot = await self._static.snapshot(cluster) if self._static.has(cluster) else None
        if snapshot is None or snapshot.kind not in (ClusterKind.ENGINE, ClusterKind.CLASSIC):
            manager = await self._clusters.manager(cluster)
            return SwarmObjects(manager, partial(self._engine_of, cluster), encrypts=self._encrypts)
        engine = snapshot.engines[0]
        refusal = stack_refusal(snapshot.engines)
        if refusal or not engine.answers:
            raise NotReadyError(f"cluster {cluster}: {refusal or engine.error}")
        return EngineObjects(self._static.engine(cluster, engine.source), stack)

    def doubt(self, cluster: str) -> None:
        """Choose a manager again after a failed call."""
        self._clusters.doubt(cluster)


class SwarmObjects:
    """Implements ports.ObjectDriver through a Swarm manager."""

    def __init__(
        self, manager: Engine, engine_of: Callable[[Node], Awaitable[Engine | None]], *, encrypts: bool = False
    ) -> None:
        self._manager = manager
        self._encrypts = encrypts
        self._engine_of = engine_of

    async def objects(self) -> Sequence[ClusterObject]:
        """List all networks, configs and secrets.

        The manager's local networks come first, so that a Swarm network with the same name overrides them.
        """
        found = [one for kind in get_args(ObjectKind) for one in await self._manager.cluster_objects(kind)]
        return sorted(found, key=lambda one: one.spec.get("Scope") != "local")

    async def users(self) -> Mapping[ObjectRef, Collection[str]]:
        """Return the services that use each object.

        A previous spec counts for configs and secrets, whose content would be lost, but not for networks.
        """
        networks = {one.id: one.name for one in await self._manager.cluster_objects("network")}
        users: defaultdict[ObjectRef, set[str]] = defaultdict(set)
        for service in without_carriers(await self._manager.services()):
            earlier = {} if RUN_LABEL in service.labels else service.previous_spec or {}  # no run is rolled back
            previous = [ref for ref in references(earlier) if ref[0] != "network"]
            for kind, name in (*references(service.spec), *previous):
                users[kind, networks.get(name, name)].add(service.name)
        return dict(users)

    async def containers(self) -> Sequence[Container]:
        return await self._manager.containers({})

    async def volumes(self, *, all_nodes: bool) -> tuple[Mapping[str, Sequence[Volume]], bool]:
        """Return the volumes by node, and whether every node is included.

        A manager lists only its own volumes, so each node's engine is asked.
        """
        own = (await self._manager.info()).node_id
        nodes = await self._manager.nodes()

        async def ask(node: Node) -> Sequence[Volume] | None:
            if node.id != own and not all_nodes:
                return None
            with suppress(SkepError, TimeoutError):
                async with asyncio.timeout(NODE_S):
                    engine = self._manager if node.id == own else await self._engine_of(node)
                    return await engine.volumes({}) if engine else None
            return None

        answers = list(zip(nodes, await asyncio.gather(*map(ask, nodes)), strict=True))
        by_node = {node.name: volumes for node, volumes in answers if volumes is not None}
        return by_node, len(by_node) == len(nodes)

    async def kept_volumes(self) -> Sequence[str]:
        """Return nothing: a Swarm deletes a task's anonymous volumes with its container."""
        return ()

    def network_body(self, body: JsonObject) -> JsonObject:
        return encrypted(body) if self._encrypts else body

    async def has_content(self, data: ClusterObject, content: bytes) -> bool:
        return await self._manager.has_content(data, content)

    async def create(self, kind: ObjectKind, body: JsonObject, content: bytes | None) -> None:
        if kind == "network":
            await self._manager.create_network(body)
        else:
            await self._manager.create_data(kind, body, content)

    async def set_labels(self, data: ClusterObject, labels: Mapping[str, str]) -> None:
        await self._manager.set_data_labels(data, labels)

    async def remove(self, found: ClusterObject) -> None:
        if found.kind == "network":
            await self._manager.remove_network(found.id)
        else:
            await self._manager.remove_data(found)
