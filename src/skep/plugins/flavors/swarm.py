"""Flavor `swarm`: initialises or joins a Swarm, reports node health and drains nodes.

Inside the server, the controller tells it where each cluster is. As a program, or if the spec has `Host`, it finds the
Swarm through a `HostCluster`.
"""

import asyncio
import json
import secrets
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from random import Random

from skep.model.docker.engine import JoinTokens, Node
from skep.model.errors import NotReadyError, RejectedError, SkepError, UnavailableError
from skep.model.hosts.host_networks import free_pool, ranges
from skep.model.json import RawJson
from skep.model.machine import InstanceDescription, InstanceSpec, MemberHealth, Membership
from skep.model.spec import Allocation
from skep.model.state import ClusterState, Health, Life, Role
from skep.model.swarm.nodes import GROUP_LABEL, NODE_LABELS
from skep.node_drain import MANAGERS
from skep.plugins.flavors.attachments import attachments_of
from skep.plugins.flavors.swarm_host import HostCluster
from skep.plugins.flavors.swarm_nodes import (
    ASSOCIATION,
    CLUSTER_TAG,
    LOGICAL_ID_LABEL,
    REPORT_S,
    NodeIndex,
    NodeRemoval,
    association_of,
    health_of,
    nodes_of,
    silent_since,
    strays_of,
)
from skep.plugins.flavors.swarm_script import (
    ADDRESS_POOL,
    JoinTarget,
    SwarmProperties,
    check_allocation,
    check_labels,
    init_script,
    read_swarm,
)
from skep.plugins.init_scripts import after, check_template, sample_spec, sample_values, script_of, template_values
from skep.plugins.registry import GROUP_TAG
from skep.ports import Advance, Clock, Clusters, DrainRequest, Engines, Fetch

LIST_TIMEOUT_S = 2.0
"""Initial timeout for listing nodes. A leaderless Swarm blocks for up to 20 s, which must not delay restarts."""

STOPPED_TIMEOUT_FACTOR = 0.25
"""Scales the timeout while a stopped machine waits for its restart."""

LIST_TIMEOUT_MAX_S = 30.0
"""The longest timeout for listing nodes. It doubles after each expiry, because a busy host may be slow."""

SHARED_S = 1.0
"""How long one node list answers for all machines, since InfraKit's group plugin asks for each separately."""


@dataclass(frozen=True, slots=True)
class _NodeListing:
    """A Swarm's nodes, or the error of listing them. `instances` are the machines that they were listed for."""

    outcome: NodeIndex | SkepError
    at_s: float
    instances: Sequence[InstanceDescription]


def _random_id() -> str:
    return secrets.token_hex(8)


class SwarmFlavor:
    """A flavor that makes machines managers or workers of a Swarm. Implements FlavorPlugin and Joins.

    It only reads cluster state: the controller picks the first manager.

    `random` adds jitter to retries. `new_id` generates the association ID, which links a machine to its node, for
    machines without a request tag. `lenient` ignores unknown fields and uses InfraKit's error texts.
    """

    def __init__(
        self,
        clusters: Clusters,
        engines: Engines,
        clock: Clock,
        random: Random | None = None,
        new_id: Callable[[], str] = _random_id,
        fetch: Fetch | None = None,
        *,
        lenient: bool = False,
    ) -> None:
        self._clusters = clusters
        self._fetch = fetch
        self._lenient = lenient
        self._hosted: dict[str, HostCluster] = {}
        self._timeouts_s: dict[str, float] = {}
        self._silent: dict[str, dict[str, float]] = {}
        """For each cluster, when each node that has not reported was first seen."""
        # Both by the spec's Host and the cluster's name.
        self._listings: dict[tuple[str, str], _NodeListing] = {}
        self._listing_locks: defaultdict[tuple[str, str], asyncio.Lock] = defaultdict(asyncio.Lock)
        self._engines = engines
        self._clock = clock
        self._random = random or Random()
        self._new_id = new_id

    async def validate(self, properties: RawJson, allocation: Allocation) -> None:
        wanted = read_swarm(properties, self._lenient)
        if wanted.host:
            self._engines.engine(wanted.host)
        check_allocation(wanted, allocation, self._lenient)
        if wanted.init_script_template_url:
            samples = _samples(wanted, properties, allocation)
            await check_template(self._fetch, wanted.init_script_template_url, *samples)

    def membership(self, properties: RawJson) -> Membership:
        """Return the machines' role and cluster.

        For managers, an empty cluster name means the cluster named after their group.
        """
        wanted = read_swarm(properties, self._lenient)
        return Membership(
            wanted.role, wanted.cluster, bool(wanted.host), wanted.node_labels, wanted.init_fields, wanted.address_pool
        )

    def lasting(self, properties: RawJson) -> RawJson:
        """Return only the properties whose change requires a new machine.

        Node labels change in place, and new machines would not change the address pool of their Swarm.
        """
        given = json.loads(properties.decode(errors="replace"))
        if not isinstance(given, dict):
            return properties
        dropped = (NODE_LABELS.casefold(), ADDRESS_POOL.casefold())
        kept = {name: value for name, value in given.items() if name.casefold() not in dropped}
        return RawJson(json.dumps(kept).encode())

    async def prepare(self, properties: RawJson, spec: InstanceSpec, allocation: Allocation) -> InstanceSpec:
        """Add an Init with a fresh join token. The same request always gives the same association ID."""
        wanted = read_swarm(properties, self._lenient)
        if wanted.role is Role.MANAGER and not spec.logical_id:
            raise RejectedError(
                "Manager nodes require a LogicalID, which will be used as an assigned private IP address"
            )
        joining = await self._joining(wanted, spec)
        association = association_of(spec.tags) or self._new_id()
        labels = _engine_labels(wanted, spec, association)
        check_labels(labels)
        cluster_tag = {CLUSTER_TAG: joining.state.id} if joining.state.id else {}
        return replace(
            spec,
            init=await self._init(wanted, properties, spec, allocation, joining, labels),
            tags={**spec.tags, ASSOCIATION: association, **cluster_tag},
            attachments=spec.attachments + attachments_of(wanted.attachments, spec.logical_id),
        )

    async def _joining(self, wanted: SwarmProperties, spec: InstanceSpec) -> "_Joining":
        """Find out how the machine enters its Swarm. The errors of a HostCluster get InfraKit's prefix."""
        clusters = self._clusters_for(wanted)
        name = self._name(wanted, spec.tags)
        if not isinstance(clusters, HostCluster):
            return await _joining(clusters, await clusters.state(name), wanted.role, spec.logical_id)
        try:
            return await _joining(clusters, await clusters.state(name), wanted.role, spec.logical_id)
        except (UnavailableError, NotReadyError) as error:
            raise type(error)(f"Failed to fetch Swarm join tokens: {error}") from error

    async def _init(
        self,
        wanted: SwarmProperties,
        properties: RawJson,
        spec: InstanceSpec,
        allocation: Allocation,
        joining: "_Joining",
        labels: Mapping[str, str],
    ) -> str:
        """Return the built-in script, or render the user's template with the same data."""
        # InfraKit's machines may have an Engine from before address pools.
        free = "" if self._lenient else free_pool(ranges([wanted.advertise, *allocation.logical_ids]))
        target = replace(joining.target, address_pool=wanted.address_pool or free)
        if not wanted.init_script_template_url:
            return _script(wanted, labels, target, spec.init)
        script = _script(wanted, labels, target)
        values = template_values(properties, spec, allocation) | _swarm_values(joining, labels, script)
        return after(spec.init, await script_of(self._fetch, wanted.init_script_template_url, values))

    async def healthy(self, properties: RawJson, instances: Sequence[InstanceDescription]) -> Sequence[MemberHealth]:
        """Return the health of each machine's node.

        It is "has not joined" until the cluster exists. Raise UnavailableError if the cluster is unreachable.
        """
        if not instances:
            return []
        wanted = read_swarm(properties, self._lenient)
        try:
            nodes = await self._shared_nodes(wanted, instances)
        except NotReadyError as error:
            return [MemberHealth(Health.UNKNOWN, detail=f"has not joined: {error}") for _ in instances]
        labels = None if wanted.host else wanted.node_labels
        return [health_of(wanted.role, nodes.of(instance), labels) for instance in instances]

    async def _shared_nodes(self, wanted: SwarmProperties, instances: Sequence[InstanceDescription]) -> NodeIndex:
        """Like `_nodes`, but reuse a recent list.

        The controller reacts to node events, so it gets only the list that `strays` read for the same observation.
        """
        swarm = (wanted.host, self._name(wanted, instances[0].tags))
        if not isinstance(self._clusters, HostCluster):
            listing = self._listings.pop(swarm, None)
            if listing is None or listing.instances is not instances or not self._is_recent(listing):
                listing = await self._read(wanted, instances)
        else:
            async with self._listing_locks[swarm]:
                listing = self._listings.get(swarm)
                if listing is None or not self._is_recent(listing):
                    listing = await self._read(wanted, instances)
                    self._listings[swarm] = listing
        if isinstance(listing.outcome, SkepError):
            raise listing.outcome
        return listing.outcome

    def _is_recent(self, listing: _NodeListing) -> bool:
        return self._clock.monotonic_s() - listing.at_s < SHARED_S

    async def _read(self, wanted: SwarmProperties, instances: Sequence[InstanceDescription]) -> _NodeListing:
        outcome: NodeIndex | SkepError
        try:
            outcome = NodeIndex(await self._nodes(wanted, instances[0].tags, instances))
        except SkepError as error:
            outcome = error
        return _NodeListing(outcome, self._clock.monotonic_s(), instances)

    async def _nodes(
        self, wanted: SwarmProperties, tags: Mapping[str, str], instances: Sequence[InstanceDescription] = ()
    ) -> Sequence[Node]:
        """List the Swarm's nodes, with a timeout that doubles after each expiry.

        Raise NotReadyError if the cluster was never initialised, or UnavailableError if it is unreachable.
        """
        clusters = self._clusters_for(wanted)
        name = self._name(wanted, tags)
        timeout_s = self._timeouts_s.pop(name, LIST_TIMEOUT_S)
        is_any_stopped = any(instance.life is Life.STOPPED for instance in instances)
        limit_s = timeout_s * STOPPED_TIMEOUT_FACTOR if is_any_stopped else timeout_s
        try:
            if isinstance(clusters, HostCluster):  # it tries hosts in turn, and each dead host has its own timeout
                return await clusters.nodes()
            async with asyncio.timeout(limit_s):
                return await (await clusters.manager(name)).nodes()
        except TimeoutError as error:
            self._timeouts_s[name] = min(2 * timeout_s, LIST_TIMEOUT_MAX_S)
            raise UnavailableError(
                f"the managers of {name or 'the Swarm'} did not respond within {limit_s:g} s"
            ) from error
        except NotReadyError as error:
            if (await clusters.state(name)).id:
                raise UnavailableError(str(error)) from error
            raise

    async def strays(
        self, properties: RawJson, group: str, instances: Sequence[InstanceDescription], *, removed: bool = False
    ) -> Sequence[InstanceDescription]:
        """Return the group's nodes that have no machine, and keep the node list for the `healthy` that follows."""
        wanted = read_swarm(properties, self._lenient)
        nodes = await self._nodes(wanted, {GROUP_TAG: group}, instances)
        founder = wanted.role is Role.MANAGER and not isinstance(self._clusters_for(wanted), HostCluster)
        name = self._name(wanted, {GROUP_TAG: group})
        now_s = self._clock.monotonic_s()
        self._listings[wanted.host, name] = _NodeListing(NodeIndex(nodes), now_s, instances)
        silent = silent_since(nodes, self._silent.get(name, {}), now_s)
        self._silent[name] = silent
        never_reported = {node for node, since_s in silent.items() if now_s - since_s >= REPORT_S}
        return list(strays_of(group, instances, nodes, removed=removed, founder=founder, never_reported=never_reported))

    async def drain(
        self, properties: RawJson, instance: InstanceDescription, request: DrainRequest, advance: Advance
    ) -> None:
        if request.cluster_ends:
            return
        wanted = read_swarm(properties, self._lenient)
        clusters = self._clusters_for(wanted)
        name = self._name(wanted, instance.tags)
        if isinstance(clusters, HostCluster) and not wanted.host and await clusters.ends_with(instance):
            clusters.forget()
            return
        if instance.life is Life.GONE:
            await self._check_unreachable(wanted, instance)
        removal = NodeRemoval(clusters, name, self._clock, self._random, advance)
        await removal.leave(instance, request)
        self._listings.pop((wanted.host, name), None)

    async def _check_unreachable(self, wanted: SwarmProperties, instance: InstanceDescription) -> None:
        """Raise NotReadyError while a manager without a machine is reachable.

        The machine list may be stale, or the manager may run outside skep. A dead manager becomes unreachable within a
        second (semantics.md N10).
        """
        nodes = await self._nodes(wanted, instance.tags)
        alive = [node for node in nodes_of(instance, nodes) if node.reachability == "reachable"]
        if alive:
            name = alive[0].name
            raise NotReadyError(f"manager {name} has no machine in this group, but is still reachable in its Swarm")

    def _clusters_for(self, wanted: SwarmProperties) -> Clusters:
        """Return the access to the Swarm: through the spec's Host, or else the one that this flavor was given."""
        if wanted.host:
            return self._hosted.setdefault(wanted.host, HostCluster(self._engines, [wanted.host], self._clock))
        if isinstance(self._clusters, HostCluster) and wanted.role is Role.MANAGER and wanted.swarm_join_ip:
            return self._clusters.with_bootstrap(wanted.swarm_join_ip)
        return self._clusters

    def _name(self, wanted: SwarmProperties, tags: Mapping[str, str]) -> str:
        """Return the cluster's name, or "" for a HostCluster.

        A group that names no cluster stays in the cluster it joined, even if others were added since.
        """
        if isinstance(self._clusters, HostCluster):
            return ""
        return _cluster_name(wanted, tags) or self._clusters.joined_by(tags.get(GROUP_TAG, ""))


def _cluster_name(wanted: SwarmProperties, tags: Mapping[str, str]) -> str:
    if wanted.cluster or wanted.host or wanted.role is Role.WORKER:
        return wanted.cluster
    if GROUP_TAG not in tags:
        raise RejectedError(f"cannot determine the manager's cluster: the tag {GROUP_TAG} is missing")
    return tags[GROUP_TAG]


@dataclass(frozen=True, slots=True)
class _Joining:
    """The data that a machine needs to enter the Swarm. `tokens` are empty for the first manager."""

    state: ClusterState
    target: JoinTarget
    tokens: JoinTokens = field(default=JoinTokens("", ""), repr=False)


async def _joining(clusters: Clusters, state: ClusterState, role: Role, logical_id: str | None) -> _Joining:
    """Initialise the Swarm if none exists and this member was chosen for it. Otherwise join (semantics.md N9)."""
    if role is Role.MANAGER and not state.id and state.bootstrap == logical_id:
        return _Joining(state, JoinTarget(logical_id))
    engine = await clusters.manager(state.name)
    nodes = [node for node in await engine.nodes(MANAGERS) if node.manager_addr and node.reachability == "reachable"]
    # On a retry, the first manager may be the only one. Its script detects that it has already joined.
    others = [node for node in nodes if node.addr != logical_id] or nodes
    if not others:
        cluster = f"cluster {state.name}" if state.name else "the cluster"
        raise NotReadyError(f"{cluster} has no reachable manager to join")
    tokens = await engine.join_tokens()
    leader_first = sorted(others, key=lambda node: (not node.leader, node.manager_addr))
    token = tokens.manager if role is Role.MANAGER else tokens.worker
    return _Joining(state, JoinTarget(logical_id, tuple(node.manager_addr for node in leader_first), token), tokens)


def _script(wanted: SwarmProperties, labels: Mapping[str, str], target: JoinTarget, prefix: str = "") -> str:
    target = replace(target, advertise=wanted.advertise)
    return init_script(labels, ASSOCIATION, wanted.docker_restart_command, target, prefix)


def _swarm_values(joining: _Joining, labels: Mapping[str, str], script: str) -> dict[str, object]:
    """Return this flavor's template variables, including the built-in script (infrakit-compat.md 4.1)."""
    return {
        "INFRAKIT_LABELS": [f"{name}={value}" for name, value in labels.items()],
        "SWARM_INITIALIZED": bool(joining.state.id),
        "SWARM_MANAGER_ADDR": next(iter(joining.target.managers), ""),
        "SWARM_JOIN_TOKENS": {"Worker": joining.tokens.worker, "Manager": joining.tokens.manager},
        "SWARM_CLUSTER_ID": joining.state.id,
        "SWARM_SCRIPT": script,
    }


def _samples(wanted: SwarmProperties, properties: RawJson, allocation: Allocation) -> list[dict[str, object]]:
    """Return sample variables for joining a Swarm and, for managers, for initialising one."""
    spec = sample_spec(allocation)
    labels = _engine_labels(wanted, spec, "0123456789abcdef")
    joins = JoinTarget(spec.logical_id, ("192.0.2.1:2377",), "TOKEN")
    joinings = [_Joining(ClusterState("", id="sample"), joins, JoinTokens("TOKEN", "TOKEN"))]
    if wanted.role is Role.MANAGER:
        joinings.append(_Joining(ClusterState(""), JoinTarget(spec.logical_id)))
    values = sample_values(properties, allocation)
    return [values | _swarm_values(joining, labels, _script(wanted, labels, joining.target)) for joining in joinings]


def _engine_labels(wanted: SwarmProperties, spec: InstanceSpec, association: str) -> dict[str, str]:
    ours = {ASSOCIATION: association, GROUP_LABEL: spec.tags.get(GROUP_TAG), LOGICAL_ID_LABEL: spec.logical_id}
    return {name: value for name, value in ours.items() if value} | wanted.engine_labels
