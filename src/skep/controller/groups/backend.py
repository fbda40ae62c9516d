"""The backend for groups: an instance plugin creates the machines, and a flavor joins them to a cluster."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from random import Random

from skep.controller.clusters import machine_identity
from skep.controller.clusters.join_tokens import TokenRotation
from skep.controller.clusters.machine_identity import SWARM_TAG
from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.topology import Place, Topology, removed_first, why_no_cluster
from skep.controller.groups.homes import GroupHomes, Hold
from skep.controller.groups.machine_reach import MachineReach
from skep.controller.loop.backend import DrainScope, Resolved, UnavailableActuator
from skep.controller.state.revisions import apply_pause, as_settled
from skep.model.errors import BugError, NotReadyError, RejectedError, SkepError, UnavailableError
from skep.model.json import NULL, RawJson
from skep.model.machine import InstanceDescription, InstanceSpec, MemberHealth
from skep.model.spec import GroupSpec, Key, Spec
from skep.model.state import (
    EVERYTHING,
    HEALTH,
    ClusterManager,
    Desired,
    Entry,
    Health,
    Life,
    Limits,
    Member,
    Observed,
    Phase,
    Record,
    Role,
)
from skep.model.swarm.nodes import MachineNode, is_node_label
from skep.node_drain import NodeDrain
from skep.planner.plan_builder import BURST_MAX
from skep.ports import (
    Advance,
    Bootable,
    ChecksOneByOne,
    Clock,
    DrainRequest,
    FlavorPlugin,
    HoldsImages,
    InstancePlugin,
    Joins,
    Plugins,
    Reachable,
    Startable,
    Watchable,
    can,
)
from skep.specs.hidden_values import HiddenValues
from skep.specs.redaction import redacted
from skep.store.documents import SpecDocument, first_spec, spec_of
from skep.system.logs import log

# --- Cached flavor responses


TRUST_S = 5.0
"""How long a healthy result is cached.

A growing group is reconciled many times a second, and a machine is replaced only after minutes of bad health (N27).
"""

DOUBT_S = 1.0
"""How long any other health result is cached. This is the recheck interval of a converging group."""

CHECK_ALL_S = 60.0
"""The time in which each machine of an idle group is checked, if its flavor takes one call per machine.

The machines are then checked in turns.
"""

CHECKS_MIN = 20
"""The least number of machines that one poll checks. A smaller group checks all its machines at every poll."""

SHARED_S = 0.5
"""How long a flavor's "not ready" applies to the whole group, whose machines all retry together each second."""

ABSENT_S = 3.0
"""A slot loses its place in the queue if it has not retried for this long."""


ENGINE_TIMEOUT_S = 3.0
"""Initial timeout for a machine's engine, so that one hanging engine does not block the group."""

ENGINE_TIMEOUT_MAX_S = 30.0
"""The timeout doubles up to this limit while any engine does not respond, since the host may be busy."""


class GroupCache:
    """One group's in-memory cache of its flavor's responses and its last observation.

    Health is cached for at most the polling interval `poll_s`, unless the machines take turns. `engine_timeout_s` is
    the current timeout for its machines' engines.
    """

    def __init__(self, key: Key, clock: Clock, poll_s: float) -> None:
        self._key = key
        self._clock = clock
        self._poll_s = poll_s
        self.engine_timeout_s = ENGINE_TIMEOUT_S
        self.stopped: frozenset[str] = frozenset()
        """The machines that were stopped at the last observation."""
        self.converted: tuple[object, tuple[Member, ...]] = None, ()
        """The inputs and the members of the last observation."""
        self._nodes: dict[str, MachineNode] = {}
        self._properties = NULL
        self._healths: dict[str, tuple[float, MemberHealth]] = {}  # by machine, each with the time of its check
        self._one_by_one = False
        self._checked_s = -math.inf
        self._not_ready = ""
        self._refused_s = 0.0
        self._queue: dict[str, float] = {}  # waiting slots in order, each with the time of its last attempt
        self._first: asyncio.Event | None = None  # exists while one call stands for all waiting slots

    def heard(self, *, all_answered: bool) -> None:
        """Adjust the timeout after calling the machines' engines."""
        self.engine_timeout_s = (
            ENGINE_TIMEOUT_S if all_answered else min(2 * self.engine_timeout_s, ENGINE_TIMEOUT_MAX_S)
        )

    def with_last_nodes(self, observed: Observed) -> Observed:
        """While the Swarm is unreachable, keep each machine's last known node, so that a drained one stays drained."""
        if HEALTH in observed.silent:
            return replace(observed, members=tuple(replace(m, node=self._nodes.get(m.id)) for m in observed.members))
        self._nodes = {m.id: m.node for m in observed.members if m.node}
        return observed

    async def healths(
        self, flavor: FlavorPlugin, properties: RawJson, listed: Sequence[InstanceDescription], *, idle: bool
    ) -> Sequence[MemberHealth]:
        """Return each machine's health, in order. Calls the flavor only for machines without a fresh result.

        `idle`: the group has nothing to do. If its machines take turns, any change makes it check all of them.
        """
        now_s = self._clock.monotonic_s()
        known = dict(self._healths) if properties == self._properties else {}
        due = [d for d in listed if not self._is_fresh(known.get(d.id), now_s)]
        if idle and self._one_by_one and known.keys() == {d.id for d in listed} and _are_healthy(known):
            due.sort(key=lambda d: known[d.id][0])  # the oldest results first
            share = min(1.0, (now_s - self._checked_s) / CHECK_ALL_S)
            count = max(CHECKS_MIN, math.ceil(len(listed) * share))
            known |= await self._check(flavor, properties, due[:count], now_s)
            due = [] if _are_healthy(known) else due[count:]
        known |= await self._check(flavor, properties, due, now_s)
        self._healths = {d.id: known[d.id] for d in listed}
        self._properties = properties
        self._checked_s = now_s
        return [known[d.id][1] for d in listed]

    async def _check(
        self, flavor: FlavorPlugin, properties: RawJson, due: Sequence[InstanceDescription], now_s: float
    ) -> dict[str, tuple[float, MemberHealth]]:
        answers = await flavor.healthy(properties, due) if due else ()
        if len(due) > 1:
            self._one_by_one = can(flavor, ChecksOneByOne) and flavor.checked_one_by_one()
        return {d.id: (now_s, answer) for d, answer in zip(due, answers, strict=True)}

    def _is_fresh(self, known: tuple[float, MemberHealth] | None, now_s: float) -> bool:
        if known is None:
            return False
        trust_s = TRUST_S if known[1].health is Health.HEALTHY else DOUBT_S
        return now_s - known[0] < min(trust_s, self._poll_s)

    async def prepared(self, slot: str, ask: Callable[[], Awaitable[InstanceSpec]]) -> InstanceSpec:
        """Call `ask`, throttled while the flavor is not ready (infrakit-compat.md 3.10: G12).

        After NotReadyError, one call stands for all concurrent attempts. Slots take turns, so one that is never ready
        does not block the others. `slot` is empty for machines without a logical ID.
        """
        if self._first is not None:
            await self._first.wait()
        if self._not_ready and not self._is_turn_of(slot):
            raise NotReadyError(self._not_ready)
        if not self._not_ready or self._first is not None:
            return await self._ask(slot, ask)
        self._first = asyncio.Event()
        try:
            return await self._ask(slot, ask)
        finally:
            self._first.set()
            self._first = None

    def _is_turn_of(self, slot: str) -> bool:
        """Queue the slot, and return whether it may call the flavor now."""
        now_s = self._clock.monotonic_s()
        self._queue[slot] = now_s
        self._queue = {
            queued: tried_s
            for queued, tried_s in self._queue.items()
            if now_s - max(tried_s, self._refused_s) < ABSENT_S  # no slot retries during a flavor call
        }
        return now_s - self._refused_s >= SHARED_S and next(iter(self._queue)) == slot

    async def _ask(self, slot: str, ask: Callable[[], Awaitable[InstanceSpec]]) -> InstanceSpec:
        try:
            spec = await ask()
        except NotReadyError as error:
            reason = str(error) or "its flavor is not ready"
            if reason != self._not_ready:
                # InfraKit's users can see the reason only in the log.
                log.warning("machines are waiting", key=str(self._key), reason=reason)
            self._not_ready = reason
            self._refused_s = self._clock.monotonic_s()
            self._queue.pop(slot, None)
            self._queue[slot] = self._refused_s
            raise
        self._not_ready = ""
        self._queue.pop(slot, None)
        return spec


def _are_healthy(known: Mapping[str, tuple[float, MemberHealth]]) -> bool:
    return all(answer.health is Health.HEALTHY for _, answer in known.values())


# --- Backend and actuator

PREPARE_WAIT_S = 5.0
"""How long one attempt waits for its cluster before it reports "not ready" and is retried."""

PREPARE_POLL_S = 0.2

STOPS_POLL_S = 1.0
"""How often to check for stopped machines while an observation waits for a Swarm."""

LAPSE_S = 120.0
"""Delay before another manager takes over an abandoned claim to initialise the Swarm.

A listing may be stale, or an unanswered creation may still succeed, and only one manager may initialise (N9).
"""

UNKNOWN_HEALTH = MemberHealth(Health.UNKNOWN)


NeededImages = Callable[[GroupSpec], Awaitable[Sequence[str]]]
"""Returns the images that replicas may run although `Images` no longer names them. A new machine needs these too."""


@dataclass(frozen=True, slots=True)
class Group:
    """The inputs of a group's actuator.

    ends: the whole cluster is being deleted.
    joined: some machines have joined the cluster.
    astray: why the cluster is ambiguous or missing, with advice; otherwise empty.
    lapsed: the bootstrap manager, if it is no longer wanted or being created.
    first: the group's first spec.
    idle: the spec is rolled out, and no action is in flight.
    reach: set if the machines are reached by their addresses.
    """

    spec: GroupSpec
    instance: InstancePlugin
    flavor: FlavorPlugin
    place: Place
    ends: bool
    joined: bool = False
    no_cluster: str = ""
    lapsed: str = ""
    first: Spec | None = None
    idle: bool = False
    needed_images: NeededImages | None = None
    reach: MachineReach | None = None


class GroupBackend:
    """Translates a group's spec into desired state and a `GroupActuator`. Implements `Backend`."""

    def __init__(
        self,
        topology: Topology,
        plugins: Plugins,
        clusters: ClusterRegistry,
        homes: GroupHomes,
        clock: Clock,
        limits: Limits,
        drain_wait_s: float,
        poll_s: float,
        burst: int = BURST_MAX,
        own: str = "",
        needed_images: NeededImages | None = None,
        reach: MachineReach | None = None,
    ) -> None:
        self._topology = topology
        self._plugins = plugins
        self._clusters = clusters
        self._clock = clock
        self._limits = limits
        self._drain_wait_s = drain_wait_s
        self._poll_s = poll_s
        self._burst = burst
        self._caches: dict[Key, GroupCache] = {}
        self._lapsing: dict[Key, tuple[str, float]] = {}
        self._own = own
        self._needed_images = needed_images
        self._reach = reach
        self._homes = homes
        self._tokens = TokenRotation(clusters, clock)

    async def resolve(self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]) -> Resolved:
        asked = document
        document = as_settled(document)
        places = self._topology.places([document if d.key == document.key else d for d in world])
        spec = spec_of(document.spec)
        place = next(p for p in places if p.key == document.key)
        if not isinstance(spec, GroupSpec):
            raise BugError(f"{document.key} holds no group")
        if hold := await self._homes.hold(spec):
            return _held(_desired(document, spec, place), record, place, hold)
        group = self._group(document, spec, place, places)
        record = await self._joined(group.place, record)
        no_cluster = why_no_cluster(group.place, record, self._topology.names(world))
        lapsed = await self._lapsed(group, record)
        idle = record.settled == asked.generation and not record.ledger.entries
        group = replace(group, joined=bool(record.made_in), no_cluster=no_cluster, lapsed=lapsed, idle=idle)
        role = place.role
        desired = replace(
            _desired(document, spec, place),
            replace_sha=machine_identity.replace_sha(spec, group.instance, group.flavor),
            max_surge=machine_identity.max_surge(spec),
            max_unavailable=machine_identity.max_unavailable(spec, role),
            formed=role is not Role.MANAGER or await self._may_be_formed(group),
            hold=await self._hold(group),
            hold_removal=(removed_first(group.place, places) or no_cluster) if document.removed else "",
            drains_max=1 if role is not None and not group.ends else 0,
            limits=self._limits_of(group),
            own=self._own,
        )
        cache = self._caches.setdefault(document.key, GroupCache(document.key, self._clock, self._poll_s))
        actuator = GroupActuator(group, self._clusters, self._clock, self._drain_wait_s, self._tokens, cache)
        poll_s = None if can(group.instance, Watchable) else self._poll_s
        desired = apply_pause(desired, asked, document)
        return Resolved(
            desired,
            record,
            actuator,
            group.place.cluster,
            poll_s,
            refusal="" if document.removed else no_cluster,
            share=self._share(group, places),
            before_acting=partial(self._homes.settle, spec),
        )

    def _share(self, group: Group, places: Sequence[Place]) -> DrainScope:
        """Return the groups to coordinate drains with. There are none if the whole cluster is being deleted."""
        cluster = group.place.cluster
        if group.place.role is None or group.ends or not cluster:
            return DrainScope()
        others = [p.key for p in places if p.cluster == cluster and p.role is not None and p.key != group.place.key]
        return DrainScope(cluster, tuple(others), self._drain_wait_s)

    async def _joined(self, place: Place, record: Record) -> Record:
        """Record a worker group's cluster once it is formed, so that adding clusters does not move the group."""
        if place.role is not Role.WORKER or place.cluster in ("", record.made_in):
            return record
        return replace(record, made_in=place.cluster) if await _is_formed(self._clusters, place.cluster) else record

    def _limits_of(self, group: Group) -> Limits:
        """Use the burst limit for remote machines outside a Swarm (W8). The lower default protects joins (N39)."""
        if group.place.role is not None or can(group.instance, Reachable):
            return self._limits
        return replace(self._limits, parallel=self._burst)

    def _group(self, document: SpecDocument, spec: GroupSpec, place: Place, places: Sequence[Place]) -> Group:
        managers = [p for p in places if p.cluster == place.cluster and p.role is Role.MANAGER]
        instance = self._plugins.instance(spec.instance.plugin)
        return Group(
            spec,
            instance,
            self._plugins.flavor(spec.flavor.plugin),
            place,
            ends=self._ends(place.cluster, managers),
            first=first_spec(document),
            needed_images=self._needed_images,
            reach=self._reach if self._reach and self._reach.covers(instance, place) else None,
        )

    def _ends(self, cluster: str, managers: Sequence[Place]) -> bool:
        """Whether the whole cluster is being deleted. Static clusters and those of freed groups stay."""
        if not managers:
            return bool(cluster) and cluster not in self._clusters.existing_names()
        return all(p.ends for p in managers)

    async def _may_be_formed(self, group: Group) -> bool:
        """Whether the managers form a Swarm, or may form one inherited from a lost state."""
        try:
            state = await self._clusters.state(group.place.cluster)
            if state.id or state.bootstrap:
                return bool(state.id)
        except NotReadyError:
            pass  # no manager was ever seen
        try:
            listed = await group.instance.describe({machine_identity.GROUP_TAG: group.spec.id})
        except UnavailableError:
            return True
        return await self._clusters.are_in_a_swarm(await _managers(group, listed))

    async def _lapsed(self, group: Group, record: Record) -> str:
        """Return the bootstrap manager if its claim has lapsed. The caller checks whether its machine exists."""
        if group.place.role is not Role.MANAGER:
            return ""
        try:
            founder = (await self._clusters.state(group.place.cluster)).bootstrap
        except NotReadyError:
            return ""
        kept = {*group.spec.allocation.logical_ids, *(e.slot for e in record.ledger.entries)}
        before, since_s = self._lapsing.get(record.key, ("", 0.0))
        if founder != before or founder in kept:
            before = "" if founder in kept else founder
            since_s = self._clock.monotonic_s()
            self._lapsing[record.key] = (before, since_s)
        return before if self._clock.monotonic_s() - since_s >= LAPSE_S else ""

    async def _hold(self, group: Group) -> str:
        """Return why creation must wait. Workers that cannot boot in advance need a manager to join."""
        if group.reach and group.place.role is Role.MANAGER:
            return await group.reach.why_no_way(group.spec, group.place)
        if group.no_cluster or group.place.role is not Role.WORKER or can(group.instance, Bootable):
            return group.no_cluster
        try:
            await self._clusters.manager(group.place.cluster)
        except NotReadyError as error:
            return str(error)
        return ""

    async def forgotten(self, document: SpecDocument, world: Sequence[SpecDocument]) -> None:
        self._caches.pop(document.key, None)
        self._lapsing.pop(document.key, None)
        if self._reach:
            self._reach.forget(document.key.name)
        place = next(p for p in self._topology.places(world) if p.key == document.key)
        if place.role is Role.MANAGER:
            await self._clusters.forget(place.cluster)


async def _is_formed(clusters: ClusterRegistry, cluster: str) -> bool:
    try:
        return bool((await clusters.state(cluster)).id)
    except NotReadyError:
        return False


def _desired(document: SpecDocument, spec: GroupSpec, place: Place) -> Desired:
    """The part of the desired state that needs no plugin."""
    return Desired(
        key=document.key,
        generation=document.generation,
        size=0 if document.removed else spec.allocation.count,
        slots=spec.allocation.logical_ids or None,
        fingerprint=machine_identity.fingerprint(spec),
        role=place.role,
        removed=document.removed,
        spec_ms=document.spec_ms,
    )


def _held(desired: Desired, record: Record, place: Place, hold: Hold) -> Resolved:
    """Resolve a group whose machines this server cannot see. Its actions in flight wait for a server that can."""
    unseen = UnavailableActuator(Observed(silent=frozenset({EVERYTHING}), why=hold.why, elsewhere=hold.elsewhere))
    return Resolved(replace(desired, hold=hold.why), record, unseen, place.cluster, refusal=hold.why)


async def _managers(group: Group, listed: Sequence[InstanceDescription]) -> tuple[ClusterManager, ...]:
    """Return the machines with their endpoints, "" unless running. Empty if skep knows no way to them."""
    instance = group.instance
    reach = group.reach
    if not (reach or can(instance, Reachable)):
        return ()

    async def as_manager(machine: InstanceDescription) -> ClusterManager:
        endpoint = None
        if machine.life in (Life.RUNNING, Life.PENDING):
            endpoint = await instance.endpoint(machine.id) if can(instance, Reachable) else None
            endpoint = reach.endpoint(group.place, machine) if reach else endpoint
        return ClusterManager(machine.logical_id or machine.id, endpoint or "")

    return tuple(await asyncio.gather(*map(as_manager, listed)))


def _if_silent(health: MemberHealth) -> MemberHealth:
    """Downgrade the health of an unreachable machine. Its Swarm reports it as healthy for another 15 s."""
    if health.health is not Health.HEALTHY:
        return health
    return replace(health, health=Health.UNKNOWN, detail="its engine is unreachable")


class GroupActuator:
    """Lists, creates, updates and removes the machines of one group spec. Implements ports.Actuator.

    `memory` carries cached responses between reconciles.
    """

    def __init__(
        self,
        group: Group,
        clusters: ClusterRegistry,
        clock: Clock,
        drain_wait_s: float,
        tokens: TokenRotation,
        memory: GroupCache | None = None,
    ) -> None:
        self._group = group
        self._clusters = clusters
        self._clock = clock
        self._drain_wait_s = drain_wait_s
        self._tokens = tokens
        self._cache = memory or GroupCache(group.spec.key, clock, 0.0)
        self._seen: dict[str, InstanceDescription] = {}
        self._fingerprints: dict[tuple[str | None, str | None], str] = {}
        self._made: set[str | None] = set()
        """The requests whose creation is complete. Built-in plugins list a machine as running only then."""

    def _see(self, machines: Sequence[InstanceDescription]) -> None:
        """Keep the last listing, for the actions that follow it."""
        self._seen = {d.id: d for d in machines}
        self._made = {d.tags.get(machine_identity.REQUEST_TAG) for d in machines if d.life is Life.RUNNING}

    async def observe(self, desired: Desired) -> Observed:
        group = self._group
        try:
            listed = await group.instance.describe({machine_identity.GROUP_TAG: group.spec.id})
        except UnavailableError as error:
            return Observed(silent=frozenset({EVERYTHING}), why=str(error))
        if group.place.role is None or not (can(group.instance, Startable) and can(group.instance, Watchable)):
            return await self._explained(listed, self._cache.with_last_nodes(await self._examine(group, listed)))
        observed = await self._examine_until_a_stop(group, listed)
        self._cache.stopped = frozenset(m.id for m in observed.members if m.life is Life.STOPPED)
        return await self._explained(listed, self._cache.with_last_nodes(observed))

    async def _explained(self, listed: Sequence[InstanceDescription], observed: Observed) -> Observed:
        """Add why machines have not joined, if they are reached by address.

        The host keys of former machines are forgotten only if the listing is surely complete.
        """
        group = self._group
        if group.reach is None:
            return observed
        if (group.idle and len(listed) == group.spec.allocation.count) or (group.place.removed and not listed):
            await group.reach.forget_others(group.spec.id, listed)
        formed = await _is_formed(self._clusters, group.place.cluster)
        return await group.reach.explained(group.spec, group.place, listed, observed, formed=formed)

    async def _examine_until_a_stop(self, group: Group, listed: Sequence[InstanceDescription]) -> Observed:
        """Examine the machines, but return early with unknown health if one stops. Restarting it needs no Swarm."""
        limit = asyncio.timeout(None)
        stop = asyncio.create_task(self._await_stop(group, limit))
        try:
            async with limit:
                return await self._examine(group, listed)
        except TimeoutError:
            if not limit.expired():
                raise
        finally:
            stop.cancel()
        self._clusters.doubt(group.place.cluster)
        self._see(stop.result())
        health = MemberHealth(Health.UNKNOWN, detail="the Swarm's managers or machines have not responded yet")
        source = group.spec.instance.plugin
        members = (machine_identity.member(d, health, (), source, self._made_of(d)) for d in self._seen.values())
        return Observed(tuple(members), frozenset({HEALTH}))

    async def _await_stop(self, group: Group, limit: asyncio.Timeout) -> Sequence[InstanceDescription]:
        """Return the first listing with a newly stopped machine, and let `limit` expire."""
        while True:
            await self._clock.sleep(STOPS_POLL_S)
            with suppress(SkepError):
                listed = await group.instance.describe({machine_identity.GROUP_TAG: group.spec.id})
                if any(d.life is Life.STOPPED and d.id not in self._cache.stopped for d in listed):
                    limit.reschedule(asyncio.get_running_loop().time())
                    return listed

    async def _examine(self, group: Group, listed: Sequence[InstanceDescription]) -> Observed:
        """Ask the flavor and the machines' engines about the listed machines."""
        if group.place.role is Role.MANAGER:
            await self._learn_managers(group, listed)
        silent = set()
        strays: Sequence[InstanceDescription] = ()
        healths: Sequence[MemberHealth] = [UNKNOWN_HEALTH] * len(listed)
        try:
            await self._require_cluster(group, listed)
            strays = await self._strays(group, listed)
            healths = await self._healths(group, listed)
        except (UnavailableError, NotReadyError) as error:
            healths = [MemberHealth(Health.UNKNOWN, detail=str(error))] * len(listed)
            self._clusters.doubt(group.place.cluster)
            # A deletion must wait too, since nodes may remain in the Swarm.
            silent = {HEALTH} if listed or group.place.removed else set()
        if group.place.role is not None and not group.ends:
            await self._tokens.look(group.place.cluster, awaited=any(h.health is Health.UNKNOWN for h in healths))
        self._see((*listed, *strays))
        drifts = await self._drifts(group, listed)
        members = self._members(listed, healths, drifts, strays)
        return Observed(members, frozenset(silent), images_missing=await _images_missing(group))

    def _members(
        self,
        listed: Sequence[InstanceDescription],
        healths: Sequence[MemberHealth],
        drifts: Sequence[tuple[str, ...] | None],
        strays: Sequence[InstanceDescription],
    ) -> tuple[Member, ...]:
        """Convert the machines for the planner, unless they are the same as at the last observation."""
        source = self._group.spec.instance.plugin
        inputs = (self._group.spec, self._group.first, *map(tuple, (listed, healths, drifts, strays)))
        if inputs != self._cache.converted[0]:
            own = (
                machine_identity.member(d, _if_silent(h) if drift is None else h, drift or (), source, self._made_of(d))
                for d, h, drift in zip(listed, healths, drifts, strict=True)
            )
            others = (machine_identity.member(d, UNKNOWN_HEALTH, (), source) for d in strays)
            self._cache.converted = inputs, (*own, *others)
        return self._cache.converted[1]

    def _made_of(self, machine: InstanceDescription) -> str:
        """Return the machine's fingerprint. It is computed once for all machines that have the same hashes."""
        hashes = machine.tags.get(machine_identity.CONFIG_TAG), machine.tags.get(machine_identity.MASTER_CONFIG_TAG)
        if hashes not in self._fingerprints:
            self._fingerprints[hashes] = machine_identity.made_of(machine.tags, self._group.spec, self._group.first)
        return self._fingerprints[hashes]

    async def _learn_managers(self, group: Group, listed: Sequence[InstanceDescription]) -> None:
        """Store the managers' endpoints in the cluster's document."""
        known = tuple(manager for manager in await _managers(group, listed) if manager.endpoint)
        if known:
            await self._clusters.learn(group.place.cluster, known)

    async def _require_cluster(self, group: Group, listed: Sequence[InstanceDescription]) -> None:
        """Raise NotReadyError if the machines' Swarm is unavailable, so that they are not mistaken for unjoined."""
        if group.no_cluster and (listed or group.joined):
            raise NotReadyError(group.no_cluster)
        if group.joined and not group.ends:
            await self._clusters.state(group.place.cluster)
        elif group.place.role is Role.WORKER and not group.place.removed and any(SWARM_TAG in d.tags for d in listed):
            await self._clusters.manager(group.place.cluster)

    async def _strays(self, group: Group, listed: Sequence[InstanceDescription]) -> Sequence[InstanceDescription]:
        """Return the group's nodes that are still in the Swarm, although no listed machine stands behind them."""
        if not can(group.flavor, Joins) or group.ends:
            return ()
        properties = group.spec.flavor.properties
        try:
            return await group.flavor.strays(properties, group.spec.id, listed, removed=group.place.removed)
        except NotReadyError:
            return ()

    async def _healths(self, group: Group, listed: Sequence[InstanceDescription]) -> Sequence[MemberHealth]:
        properties = group.spec.flavor.properties
        if group.place.role is None:
            return await self._cache.healths(group.flavor, properties, listed, idle=group.idle)
        return await group.flavor.healthy(properties, listed) if listed else ()

    async def _drifts(self, group: Group, listed: Sequence[InstanceDescription]) -> Sequence[tuple[str, ...] | None]:
        """Return each machine's missing images, or None if its engine is unreachable."""
        plugin = group.instance
        if not group.spec.images or group.place.removed or not can(plugin, HoldsImages):
            return [()] * len(listed)
        drifts = await asyncio.gather(*(self._drift(group, plugin, d) for d in listed))
        self._cache.heard(all_answered=None not in drifts)
        return drifts

    async def _drift(
        self, group: Group, plugin: HoldsImages, description: InstanceDescription
    ) -> tuple[str, ...] | None:
        """Check one machine's images, without retrying."""
        if description.life is not Life.RUNNING:
            return ()
        try:
            async with asyncio.timeout(self._cache.engine_timeout_s):
                outdated = await plugin.outdated_images(description.id, group.spec.images)
        except (TimeoutError, UnavailableError):
            return None
        return tuple(map(machine_identity.image_drift, outdated))

    async def create(self, desired: Desired, entry: Entry, advance: Advance) -> None:
        """Boot the machine while its cluster forms, load its images, then join it to the cluster.

        A plugin that cannot boot in advance may ignore request IDs. It is not called again once it lists the machine.
        """
        group = self._group
        if not can(group.instance, Bootable) and entry.request in self._made:
            return
        if group.place.role is Role.MANAGER and entry.slot:
            is_there = any(d.logical_id == group.lapsed for d in self._seen.values())
            lapsed = "" if is_there else group.lapsed
            await self._clusters.claim_bootstrap(group.place.cluster, entry.slot, lapsed)
        spec = machine_identity.instance_spec(group.spec, entry, desired.spec_ms)
        if can(group.instance, Bootable):
            await advance(Phase.PROVISION)
            await self._boot(group, group.instance, spec, advance)
        if group.place.role is not None:
            # Each phase costs a write, so machines outside a Swarm skip this one.
            await advance(Phase.PREPARE)
        role = group.place.role
        cluster = group.place.cluster
        async with self._tokens.in_use(cluster):
            prepared = await self._prepared(group, spec)
            if group.reach:
                prepared = group.reach.prepared(prepared, group.instance, group.place)
            if role is not None:
                await self._tokens.given(cluster, role)
            await advance(Phase.PROVISION)
            await self._provision(group.instance, prepared)

    @staticmethod
    async def _provision(instance: InstancePlugin, spec: InstanceSpec) -> None:
        """Provision the machine. Redacts the init script from errors, which reach events and logs."""
        try:
            await instance.provision(spec)
        except (RejectedError, UnavailableError) as error:
            raise type(error)(redacted(str(error), [spec.init])) from error

    async def _boot(self, group: Group, instance: Bootable, spec: InstanceSpec, advance: Advance) -> None:
        """Boot the machine, and load the images that it lacks."""
        machine = await instance.boot(spec)
        if can(instance, HoldsImages):
            needed = await group.needed_images(group.spec) if group.needed_images else ()
            images = [*group.spec.images, *needed]
            if images and (outdated := await instance.outdated_images(machine, images)):
                await advance(Phase.PROVISION)
                await instance.load_images(machine, outdated)

    async def _prepared(self, group: Group, spec: InstanceSpec) -> InstanceSpec:
        """Let the flavor prepare the spec. Only Swarm flavors are polled, since others may call remote services."""

        async def ask() -> InstanceSpec:
            with HiddenValues.of(group.spec).removed_from_errors():  # a reason to wait is logged at once
                return await group.flavor.prepare(group.spec.flavor.properties, spec, group.spec.allocation)

        if group.place.role is None:
            return await self._cache.prepared(spec.logical_id or "", ask)
        deadline_s = self._clock.monotonic_s() + PREPARE_WAIT_S
        while True:
            try:
                return await ask()
            except NotReadyError:
                if self._clock.monotonic_s() >= deadline_s:
                    raise
            await self._clock.sleep(PREPARE_POLL_S)

    async def start(self, desired: Desired, member: Member) -> None:
        plugin = self._group.instance
        if not can(plugin, Startable):
            raise BugError(f"{member.id} is stopped, and its plugin can't start machines")
        await plugin.start(member.id)

    async def stop(self, desired: Desired, member: Member) -> None:
        raise BugError("machines do not support the stop action")

    async def update(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        """Correct a machine's drift in place: its node's labels, and its images."""
        group = self._group
        if member.node and any(map(is_node_label, member.drift)):
            await self._relabel(member.node.id)
        if all(map(is_node_label, member.drift)):
            return
        if not can(group.instance, HoldsImages):
            raise BugError(f"{member.id} cannot be updated in place")
        outdated = await group.instance.outdated_images(member.id, group.spec.images)
        if outdated:
            await advance(Phase.BEGUN)
            await group.instance.load_images(member.id, outdated)

    async def _relabel(self, node: str) -> None:
        flavor = self._group.flavor
        cluster = self._group.place.cluster
        membership = flavor.membership(self._group.spec.flavor.properties) if can(flavor, Joins) else None
        nodes = NodeDrain(self._clusters, cluster, self._clock, Random(node))
        for found in await (await nodes.manager()).nodes({"id": [node]}):
            await nodes.relabel(found, membership.labels if membership else {})

    async def adopt(self, desired: Desired, member: Member, advance: Advance) -> None:
        raise BugError("machines do not support the adopt action")

    async def remove(self, desired: Desired, member: Member, entry: Entry, advance: Advance) -> None:
        """Take the machine out of its cluster, then destroy it. Every step may be repeated (semantics.md N5)."""
        group = self._group
        description = self._seen.get(member.id)
        if description is not None and entry.phase is not Phase.DESTROYED:
            request = DrainRequest(self._drain_wait_s, dead=member.life is not Life.RUNNING, cluster_ends=group.ends)
            try:
                await group.flavor.drain(group.spec.flavor.properties, description, request, advance)
            except NotReadyError:
                await self._restart_for_quorum(member)
                raise
        await advance(Phase.DESTROYED)
        if member.life is not Life.GONE:
            await group.instance.destroy(member.id)

    async def _restart_for_quorum(self, member: Member) -> None:
        """Restart a manager that stopped during its demotion. The quorum may need its vote to remove it."""
        group = self._group
        stopped = member.life is Life.STOPPED and group.place.role is Role.MANAGER and not group.ends
        if stopped and can(group.instance, Startable):
            await group.instance.start(member.id)


async def _images_missing(group: Group) -> str:
    """Describe the `Images` that cannot be copied to the machines, or return ""."""
    if not group.spec.images or group.place.removed:
        return ""
    if not can(group.instance, HoldsImages):
        return f"Images has no effect: {group.spec.instance.plugin} cannot copy images to its machines"
    with suppress(UnavailableError):
        if absent := await group.instance.absent_images(group.spec.images):
            return f"Images lists {', '.join(absent)}, which this host's engine lacks: pull or build it there"
    return ""
