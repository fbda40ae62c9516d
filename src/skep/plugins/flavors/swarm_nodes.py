"""Matches Swarm nodes to machines, reports their health, and removes them.

A node's ID changes with every join, so nodes are matched by an engine label set beforehand (semantics.md N18). A
*stray* is a node that represents no machine. A *silent* node has joined, but has not reported its hostname and labels.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from hashlib import sha256
from random import Random

from skep.model.docker.engine import Node
from skep.model.errors import NotReadyError, RejectedError
from skep.model.machine import InstanceDescription, MemberHealth, node_health
from skep.model.state import Health, Life, Role
from skep.model.swarm.nodes import GROUP_LABEL, label_drift, serves, summary_of
from skep.node_drain import NodeDrain
from skep.plugins.registry import GROUP_TAG, REQUEST_TAG
from skep.ports import Advance, Clock, Clusters, DrainRequest

# --- Matching nodes to machines

ASSOCIATION = "swarm-association-id"
"""Machine tag and engine label that link a machine to its node, as in InfraKit."""

CLUSTER_TAG = "swarm-id"
LOGICAL_ID_LABEL = "skep.logical-id"
STRAY = "node:"
"""ID prefix for a node without a machine. The node's ID follows."""
REPORT_S = 300.0
"""Deadline for a new node to report its hostname and labels. This normally takes a second."""


def association_for(request: str) -> str:
    """Derive a stable association ID from a request."""
    return sha256(f"{ASSOCIATION}:{request}".encode()).hexdigest()[:16]


def association_of(tags: Mapping[str, str]) -> str:
    """Return a machine's association ID, or "". A machine booted before its cluster has only a request tag."""
    request = tags.get(REQUEST_TAG)
    return tags.get(ASSOCIATION) or (association_for(request) if request else "")


def nodes_of(instance: InstanceDescription, nodes: Sequence[Node]) -> list[Node]:
    """Return the machine's nodes, ready ones first, then by ID. The first node represents the machine."""
    found = [node for node in nodes if _is_of(node, instance)]
    return sorted(found, key=lambda node: (not serves(node), node.state != "ready", node.state == "down", node.id))


class NodeIndex:
    """Finds the nodes of many machines without comparing each machine with each node."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self._by_name: defaultdict[str | None, list[Node]] = defaultdict(list)
        for node in nodes:
            names = (f"{STRAY}{node.id}", node.engine_labels.get(ASSOCIATION), node.addr, node.hostname, _address(node))
            for name in set(filter(None, names)):
                self._by_name[name].append(node)

    def of(self, instance: InstanceDescription) -> list[Node]:
        """Return the same nodes as `nodes_of`."""
        names = (instance.id, association_of(instance.tags), instance.logical_id)
        candidates = {node.id: node for name in names for node in self._by_name.get(name, ())}
        return nodes_of(instance, list(candidates.values()))


def filters_for(instance: InstanceDescription) -> dict[str, list[str]] | None:
    """Return filters that list all nodes of this machine, or None if only the whole list is sure to have them."""
    if instance.id.startswith(STRAY):
        return {"id": [instance.id.removeprefix(STRAY)]}
    association = association_of(instance.tags)
    return {"label": [f"{ASSOCIATION}={association}"]} if association and not instance.logical_id else None


def _is_of(node: Node, instance: InstanceDescription) -> bool:
    """Whether the node belongs to the machine: by association ID if there is one, else by address or hostname."""
    if instance.id.startswith(STRAY):
        return instance.id == f"{STRAY}{node.id}"
    if not node.hostname:  # it has not reported its labels either
        return bool(instance.logical_id) and instance.logical_id == _address(node)
    association = association_of(instance.tags)
    if association:
        return node.engine_labels.get(ASSOCIATION) == association
    return instance.logical_id is not None and instance.logical_id in (node.addr, node.hostname)


def _address(node: Node) -> str:
    """Return a manager's Raft address, which is known before the node reports anything else."""
    return node.manager_addr.rpartition(":")[0]


def health_of(role: Role, nodes: Sequence[Node], labels: Mapping[str, str] | None = None) -> MemberHealth:
    """Return a machine's health from its nodes, as ordered by `nodes_of`. None leaves the labels unchecked."""
    if not nodes:
        return MemberHealth(Health.UNKNOWN, detail="has not joined")
    node = nodes[0]
    if sum(map(serves, nodes)) > 1:
        doubled = f"{len(nodes)} nodes carry its label; remove one by hand"
        return MemberHealth(Health.HEALTHY, node.leader, doubled, node=summary_of(node))
    return replace(node_health(role, node), drift=() if labels is None else label_drift(node, labels))


def strays_of(
    group: str,
    instances: Sequence[InstanceDescription],
    nodes: Sequence[Node],
    *,
    removed: bool = False,
    founder: bool = False,
    never_reported: Collection[str] = (),
) -> Iterator[InstanceDescription]:
    """Yield the group's nodes that represent none of its machines (semantics.md N6, N19, N20).

    Raft members are reported at once, because they count towards the quorum until removed. Workers are reported once
    they are down, after three missed heartbeats. A `removed` group cannot wait, so all its strays are reported.

    `founder`: the group initialised the Swarm, so it owns nodes that died before they reported their labels.
    `never_reported`: the IDs of such nodes that are not managers.
    """
    owned = list(map(NodeIndex(nodes).of, instances))
    counted = {found[0].id for found in owned if found}
    others = {node.id for found in owned for node in found} - counted
    for node in nodes:
        if node.id in counted or not _is_from(group, node, founder=founder):
            continue
        # Only Raft members have a reachability. A live machine's second node counts once it is unreachable.
        votes = node.reachability == "unreachable" if node.id in others else bool(node.reachability)
        if removed or votes or node.state == "down" or node.id in never_reported:
            yield InstanceDescription(
                id=f"{STRAY}{node.id}",
                logical_id=_logical_id_of(node),
                tags={GROUP_TAG: group, ASSOCIATION: node.engine_labels.get(ASSOCIATION, "")},
                life=Life.GONE,
                detail=f"node {node.name} is {node.state} and has no machine",
                votes=bool(node.reachability),
            )


def _logical_id_of(node: Node) -> str | None:
    """Return the logical ID from the node's label. For a manager that has not reported, return its Raft address."""
    if labelled := node.engine_labels.get(LOGICAL_ID_LABEL):
        return labelled
    if node.hostname:
        return None
    return _address(node) or None


def _is_from(group: str, node: Node, *, founder: bool) -> bool:
    return node.engine_labels.get(GROUP_LABEL) == group or (founder and not node.hostname)


def silent_since(nodes: Sequence[Node], before: Mapping[str, float], now_s: float) -> dict[str, float]:
    """Return when each node that has not reported was first seen. `before` is the previous result.

    The nodes' join times are not used, because they come from another host's clock.
    """
    return {node.id: before.get(node.id, now_s) for node in nodes if not node.hostname}


# --- Removing a node


class NodeRemoval:
    """Takes a machine out of its Swarm: drain, wait, demote, remove. Every step is idempotent (semantics.md N5)."""

    def __init__(self, clusters: Clusters, cluster: str, clock: Clock, random: Random, advance: Advance) -> None:
        self._clusters = clusters
        self._cluster = cluster
        self._advance = advance
        self._drain = NodeDrain(clusters, cluster, clock, random)

    async def leave(self, instance: InstanceDescription, request: DrainRequest) -> None:
        """Remove all nodes of the machine. Do nothing if it has none, or its Swarm was never initialised."""
        dead = request.dead or instance.life is Life.GONE
        for node in reversed(await self._nodes_to_leave(instance)):
            await self._drain.remove(node, request.wait_s, self._advance, dead=dead)

    async def _nodes_to_leave(self, instance: InstanceDescription) -> Sequence[Node]:
        try:
            manager = await self._drain.manager()
        except NotReadyError:
            if await self._may_have_joined(instance):
                raise
            return []
        nodes = nodes_of(instance, await manager.nodes(filters_for(instance)))
        if sum(node.state == "ready" for node in nodes) > 1:
            raise RejectedError(
                f"{len(nodes)} nodes carry the label of {instance.id}, and more than one is ready. "
                f"Remove the wrong ones with `docker node rm`: "
                f"{', '.join(f'{node.id} ({node.hostname})' for node in nodes)}"
            )
        return nodes

    async def _may_have_joined(self, instance: InstanceDescription) -> bool:
        """Whether the machine may have a node, when no manager can be asked.

        If the Swarm's state is unknown, only a machine that was never prepared to join is surely outside it.
        """
        try:
            return bool((await self._clusters.state(self._cluster)).id)
        except NotReadyError:
            return instance.life is Life.GONE or ASSOCIATION in instance.tags
