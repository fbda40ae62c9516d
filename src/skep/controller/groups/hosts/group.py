"""A group of hosts as its spec describes it, and the parts that its checks and actions share."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from random import Random

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.groups.hosts.logins import HostLogins
from skep.controller.groups.hosts.roster import Roster
from skep.controller.state.events import EventLog
from skep.model.docker.engine import Node
from skep.model.errors import NotReadyError, UnavailableError
from skep.model.hosts.host_networks import free_pool, ranges
from skep.model.hosts.hosts import HostRecord, HostSpec
from skep.model.spec import GroupSpec, Key
from skep.model.state import Role
from skep.node_drain import NodeDrain
from skep.planner.hosts import HostsObservation
from skep.ports import Clock, Engines, LendsHosts

LIST_S = 10.0
"""Timeout for listing the nodes. A Swarm without a leader blocks the request for 20 s."""

FAILURES_SHOWN = 2
"""A failed login to a healthy host is reported once it has been repeated."""


@dataclass(frozen=True, slots=True)
class HostGroup:
    """A group of hosts, as its spec describes it.

    `hosts` are those that the spec lists, by address. A deleted group has none.
    """

    spec: GroupSpec
    plugin: LendsHosts
    cluster: str
    role: Role
    labels: Mapping[str, str]
    hosts: Mapping[str, HostSpec]
    address_pool: str = ""


def listed_by(groups: Iterable[HostGroup], cluster: str) -> dict[str, str]:
    """The group that lists each host of a cluster, by address."""
    return {address: group.spec.id for group in groups if group.cluster == cluster for address in group.hosts}


class HostParts:
    """The collaborators and caches that all groups of hosts share."""

    def __init__(
        self,
        roster: Roster,
        clusters: ClusterRegistry,
        engines: Engines,
        events: EventLog,
        clock: Clock,
        random: Random,
        wake: Callable[[Key], None],
    ) -> None:
        self.clusters = clusters
        self.engines = engines
        self.events = events
        self.clock = clock
        self.random = random
        self.wake = wake
        self.roster = roster
        self.logins = HostLogins(clock)
        self.nodes: dict[str, Mapping[str, Node]] = {}
        """The last list of each cluster's nodes, by ID."""

    async def swarm_id(self, cluster: str) -> str:
        """The ID of the cluster's Swarm; empty while none is known."""
        try:
            return (await self.clusters.state(cluster)).id
        except NotReadyError:
            return ""

    async def founder(self, cluster: str) -> str:
        """The address of the host that may found the cluster's Swarm; empty while there is none."""
        try:
            return (await self.clusters.state(cluster)).bootstrap
        except NotReadyError:
            return ""

    def address_pool(self, group: HostGroup, listed: Iterable[str]) -> str:
        """The pool of a Swarm that this group founds. It avoids the listed addresses, and all known routes."""
        seen = (subnet for facts in self.logins.known() for subnet in facts.ranges)
        return group.address_pool or free_pool({*ranges(listed), *seen})

    def swarm(self, cluster: str) -> NodeDrain:
        return NodeDrain(self.clusters, cluster, self.clock, self.random)

    async def read_nodes(self, cluster: str) -> Mapping[str, Node]:
        """List a Swarm's nodes. Raises NotReadyError or UnavailableError.

        A manager that has founded another Swarm since its last check would make all hosts look removed.
        """
        records = (await self.roster.of(cluster)).values()
        managers = {record.node_id for record in records if record.role is Role.MANAGER and record.node_id}
        try:
            manager = await self.clusters.manager(cluster)
            nodes = {node.id: node for node in await manager.nodes()}
            if managers and managers.isdisjoint(nodes):
                raise UnavailableError(f"{manager.endpoint} is in another Swarm")
        except UnavailableError:
            self.clusters.doubt(cluster)
            raise
        self.nodes[cluster] = nodes
        return nodes

    async def observe(
        self, group: HostGroup, listed: Mapping[str, str], nodes: Mapping[str, Node] | None, unreachable: str = ""
    ) -> HostsObservation:
        """Gather the knowledge about a group. Calls no host and no engine."""
        records = await self.roster.of(group.cluster)
        logins = {address: self.logins.last(endpoint) for address, endpoint in endpoints_of(group, records).items()}
        facts = {address: login.facts for address, login in logins.items() if login.facts}
        errors = {address: login.error for address, login in logins.items() if login.failures >= FAILURES_SHOWN}
        return HostsObservation(
            group.spec.id, group.role, group.labels, listed, records, facts, errors, nodes, unreachable
        )


def endpoints_of(group: HostGroup, records: Mapping[str, HostRecord]) -> dict[str, str]:
    """The endpoint of each host, by address. A host that the spec no longer lists keeps its last one."""
    recorded = {address: record.endpoint for address, record in records.items()}
    return recorded | {address: host.endpoint for address, host in group.hosts.items()}
