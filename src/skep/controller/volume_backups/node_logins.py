"""Finds the login to the host of a transfer's node, for freezes and swaps."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from skep.controller.clusters.registry import ClusterRegistry
from skep.model.docker.engine import Node
from skep.model.errors import NotFoundError, NotReadyError, RefusedError, RejectedError, UnavailableError

PASSING = (UnavailableError, NotReadyError)
"""The errors of a login or its command that another try may not meet."""
LASTING = (RefusedError, RejectedError, NotFoundError)


@dataclass(frozen=True, slots=True)
class NodeLogins:
    """The `ssh://` endpoints of nodes. `login_of` returns that of a cluster's node, or raises RefusedError."""

    clusters: ClusterRegistry
    login_of: Callable[[str, Node], Awaitable[str]]

    async def endpoint(self, cluster: str, node_id: str) -> str:
        """Raises NotFoundError if the node has left the Swarm."""
        manager = await self.clusters.manager(cluster)
        node = next((node for node in await manager.nodes() if node.id == node_id), None)
        if node is None:
            raise NotFoundError("it has left the Swarm")
        if node.state == "down":
            raise UnavailableError("it is down")
        return await self.login_of(cluster, node)
