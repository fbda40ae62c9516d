"""Asks the hosts of an installation for the logs that they keep, and notes the nodes that have left with theirs."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.operations.logs.kept import KeptLogs
from skep.controller.operations.node_engines import NodeEngines, NoNodeEndpointError
from skep.controller.state.documents import Documents
from skep.model.docker.engine import Node
from skep.model.errors import SkepError
from skep.model.logs.kept_logs import LogIndex, LogNodes
from skep.ports import Clock

LOG_NODES = "the nodes that keep logs"
"""The name of this work."""

LOG_NODES_PATH = "log-nodes/"
"""The prefix of a cluster's LogNodes in the store."""

LOOK_S = 60.0

INDEX_S = 25.0
"""The time for a host to log in and to list its logs."""


@dataclass(frozen=True, slots=True)
class NodeLogs:
    """The answer of one node. Without an `index`, it has no keeper, or `error` says why it cannot be asked."""

    node: Node
    endpoint: str = ""
    index: LogIndex | None = None
    error: str = ""


@dataclass(frozen=True, slots=True)
class Keepers:
    """The keepers of the installation's `cluster`. `listed` has the last list of each cluster's nodes, by ID."""

    cluster: str
    logs: KeptLogs
    clusters: ClusterRegistry
    engines: NodeEngines
    listed: Mapping[str, Mapping[str, Node]]
    documents: Documents[LogNodes]  # type: ignore[type-var]
    clock: Clock

    async def ask(self, workloads: Collection[str], stack: str, only: Collection[str] = ()) -> list[NodeLogs]:
        """Ask all nodes, or `only` those of these names. Raises a SkepError if the Swarm cannot list them."""
        nodes = await (await self.clusters.manager(self.cluster)).nodes()
        asked = (node for node in nodes if node.name in only or not only)
        return await asyncio.gather(*(self._ask(node, workloads, stack) for node in asked))

    async def _ask(self, node: Node, workloads: Collection[str], stack: str) -> NodeLogs:
        if node.state == "down":
            return NodeLogs(node, error="it is down")
        try:
            async with asyncio.timeout(INDEX_S):
                endpoint = await self.engines.login_of(self.cluster, node)
                return NodeLogs(node, endpoint, await self.logs.index(endpoint, workloads, stack))
        except NoNodeEndpointError:
            return NodeLogs(node)
        except TimeoutError:
            return NodeLogs(node, error="it did not respond in time")
        except SkepError as error:
            return NodeLogs(node, error=str(error))

    async def last_to_leave(self, nodes: Sequence[Node]) -> LogNodes:
        """The record of the nodes, with a change that the leader has yet to notice."""
        return self._with_nodes(await self.documents.get(self.cluster) or LogNodes(), nodes)

    async def note_nodes(self) -> float:
        """Store a change of the nodes. Returns the wall time of the next look."""
        if nodes := list(self.listed.get(self.cluster, {}).values()):
            await self.documents.update(self.cluster, LogNodes(), lambda before: self._with_nodes(before, nodes))
        return self.clock.wall_s() + LOOK_S

    def _with_nodes(self, before: LogNodes, nodes: Sequence[Node]) -> LogNodes:
        names = {node.id: node.name for node in nodes}
        left = sorted(name for id, name in before.names.items() if id not in names)
        return LogNodes(names, left[0], self.clock.wall_s()) if left else replace(before, names=names)
