"""Matches Swarm nodes to machines, reports their health, and drains and removes them.

A node's ID changes with every join, so nodes are matched by an engine label set beforehand (semantics.md N18).

Swarm stops a task before it starts the replacement, so a drain also waits for the replicas to run elsewhere. skep's own
services move first, at their own update pace (semantics.md N12, N14, N15).
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from random import Random

import structlog

from skep.model.engine import EXITED_STATES, LIVE, Node, Service, Task
from skep.model.errors import ConflictError, NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.json import JsonObject
from skep.model.machine import InstanceDescription, MemberHealth
from skep.model.nodes import summary_of
from skep.model.service_drain import is_moved, is_settled, leaving, nodes_left, returned
from skep.model.state import Health, Life, Phase, Role
from skep.plugins.registry import GROUP_TAG, REQUEST_TAG
from skep.ports import Advance, Clock, Clusters, DrainRequest, Engine

log = structlog.get_logger()


# --- Moving replicas off a node

UPDATE_ATTEMPTS = 10
"""Attempts at an update that fails with "out of sequence" (semantics.md N26)."""

UNPLACED_S = 15.0
"""How long to wait for an unschedulable replica: a node or a leader may be about to appear.

The wait is limited, because the replica may need this machine's replacement.
"""

STARTING_S = 30.0
"""How long to wait for starting replicas. A replica in a crash loop is always starting."""

_STARTING = frozenset({"assigned", "accepted", "preparing", "ready", "starting"})

_UPDATING = frozenset({"updating", "rollback_started"})

_NO_NODE = "no suitable node"


@dataclass(frozen=True, slots=True, order=True)
class Slot:
    """A replica of a replicated service. Tasks of global services never move."""

    service: str
    number: int


def moving(tasks: Sequence[Task], *, again: bool) -> frozenset[Slot]:
    """Return the replicas among a node's `tasks` that must move. A repeated drain (`again`) adds stopped ones."""
    return frozenset(_slot(t) for t in tasks if t.slot and (t.runs or (again and _was_stopped(t))))


def _was_stopped(task: Task) -> bool:
    return task.desired_state == "shutdown" and task.state not in EXITED_STATES


@dataclass(frozen=True, slots=True)
class PendingReplicas:
    """Replicas that do not run elsewhere yet. `placeable` excludes replicas without a suitable node."""

    all: tuple[Slot, ...]
    placeable: tuple[Slot, ...]

    def is_done(self, waited_s: float) -> bool:
        return not (self.all if waited_s < UNPLACED_S else self.placeable)


async def pending_replicas(manager: Engine, slots: frozenset[Slot]) -> PendingReplicas:
    """Find the replicas that do not run yet. Skip any that were scaled down, removed or given up."""
    if not slots:
        return PendingReplicas((), ())
    live: dict[Slot, list[Task]] = {}
    for task in await manager.tasks({"service": sorted({slot.service for slot in slots})}):
        if task.desired_state in LIVE and _slot(task) in slots:
            live.setdefault(_slot(task), []).append(task)
    missing = {slot: tasks for slot, tasks in live.items() if not any(t.runs for t in tasks)}
    return PendingReplicas(
        tuple(sorted(missing)), tuple(sorted(s for s, tasks in missing.items() if not _is_unplaceable(tasks)))
    )


def _is_unplaceable(tasks: Iterable[Task]) -> bool:
    return any(task.state == "pending" and _NO_NODE in task.error for task in tasks)


def _slot(task: Task) -> Slot:
    return Slot(task.service_id, task.slot)


class Moves:
    """Moves skep's services off a node with service updates, before the drain."""

    def __init__(self, manager: Callable[[], Awaitable[Engine]], clock: Clock, random: Random) -> None:
        self._manager, self._clock, self._random = manager, clock, random
        self._began_s = clock.monotonic_s()

    async def may_begin(self, node: Node) -> bool:
        """False during a service update, which a move would interrupt, and briefly while replicas are starting."""
        if any(s.update_state in _UPDATING for s in await self._movable_services(node)):
            return False
        return self._clock.monotonic_s() - self._began_s >= STARTING_S or not await self._has_starting_replicas(node)

    async def _has_starting_replicas(self, node: Node) -> bool:
        manager = await self._manager()
        services = {t.service_id for t in await manager.tasks({"node": [node.id]}) if t.runs and t.slot}
        tasks = await manager.tasks({"service": sorted(services)}) if services else []
        return any(t.desired_state == "running" and t.state in _STARTING for t in tasks)

    async def candidates(self, node: Node) -> Sequence[Service]:
        """Return settled or already moving services. Updating any other would resume a stopped rollout."""
        return [s for s in await self._movable_services(node) if is_settled(s) or node.id in nodes_left(s.spec)]

    async def _movable_services(self, node: Node) -> Sequence[Service]:
        """Return the movable services whose replicas on the node all use the current template."""
        manager = await self._manager()
        tasks = [t for t in await manager.tasks({"node": [node.id]}) if t.runs and t.slot]
        if not tasks:
            return []
        of = Counter(t.service_id for t in tasks)
        found = [s for s in await manager.services() if s.id in of and is_moved(s, of[s.id])]
        return [s for s in found if all(t.template in ("", s.template) for t in tasks if t.service_id == s.id)]

    async def begin(self, node: Node) -> None:
        """Add a constraint that keeps the services off the node."""
        self._began_s = self._clock.monotonic_s()
        for service in await self.candidates(node):
            await self._change(service, lambda spec: spec if node.id in nodes_left(spec) else leaving(spec, [node.id]))

    async def is_over(self, node: Node) -> bool:
        """Whether all moved services have left the node, except unschedulable ones."""
        manager = await self._manager()
        moved = {s.id for s in await manager.services() if node.id in nodes_left(s.spec)}
        here = {t.service_id for t in await manager.tasks({"node": [node.id]}) if t.runs} & moved
        if not here or self._clock.monotonic_s() - self._began_s < UNPLACED_S:
            return not here
        tasks = await manager.tasks({"service": sorted(here)})
        return here <= {t.service_id for t in tasks if t.desired_state in LIVE and _is_unplaceable([t])}

    async def end(self, node: Node) -> None:
        """Remove the constraint again. Services are found by label, so this also works after a crash."""
        for service in await (await self._manager()).services():
            if node.id in nodes_left(service.spec):
                await self._change(service, lambda spec: returned(spec, [node.id]))

    async def _change(self, service: Service, change: Callable[[JsonObject], JsonObject]) -> None:
        for _ in range(UPDATE_ATTEMPTS):
            manager = await self._manager()
            now = next((s for s in await manager.services({"id": [service.id]}) if s.id == service.id), None)
            if now is None or change(now.spec) == now.spec:
                return
            try:
                await manager.update_service(now.id, now.version, change(now.spec))
            except NotFoundError:
                return
            except ConflictError:
                await self._clock.sleep(self._random.uniform(0.05, 0.5))
            else:
                return
        raise UnavailableError(f"could not update service {service.name}: {UPDATE_ATTEMPTS} version conflicts in a row")


# --- Matching nodes to machines

ASSOCIATION = "swarm-association-id"
"""Machine tag and engine label that link a machine to its node, as in InfraKit."""

CLUSTER_TAG = "swarm-id"
GROUP_LABEL = "skep.group"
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


def serves(node: Node) -> bool:
    """Whether the node is alive. A dead manager stays "ready" for 20 s, but is "unreachable" after 1 s."""
    return node.state == "ready" and node.reachability != "unreachable"


def _is_of(node: Node, instance: InstanceDescription) -> bool:
    if instance.id.startswith(STRAY):
        return instance.id == f"{STRAY}{node.id}"
    if not node.hostname:
        return bool(instance.logical_id) and instance.logical_id == _address(node)
    association = association_of(instance.tags)
    if association:
        return node.engine_labels.get(ASSOCIATION) == association
    return instance.logical_id is not None and instance.logical_id in (node.addr, node.hostname)


def _address(node: Node) -> str:
    """Return a manager's Raft address, which is known before the node reports anything else."""
    return node.manager_addr.rpartition(":")[0]


def health_of(role: Role, nodes: Sequence[Node]) -> MemberHealth:
    """Return a machine's health from its nodes, as ordered by `nodes_of`."""
    if not nodes:
        return MemberHealth(Health.UNKNOWN, detail="has not joined")
    return replace(_health_of_joined(role, nodes), node=summary_of(nodes[0]))


def _health_of_joined(role: Role, nodes: Sequence[Node]) -> MemberHealth:
    node = nodes[0]
    if sum(map(serves, nodes)) > 1:
        return MemberHealth(Health.HEALTHY, node.leader, f"{len(nodes)} nodes carry its label; remove one by hand")
    if node.state == "down":
        dropped = _is_dropped(role, node)
        why = " and no longer counts towards the quorum" if dropped else _because(node)
        return MemberHealth(Health.UNHEALTHY, detail=f"node is down{why}", dropped=dropped)
    if node.state != "ready":
        return MemberHealth(Health.UNKNOWN, detail=f"node is {node.state}{_because(node)}")
    if role is Role.MANAGER and node.reachability != "reachable":
        what = f"manager is {node.reachability}" if node.reachability else "node is a worker"
        return MemberHealth(Health.UNHEALTHY, detail=what)
    return MemberHealth(Health.HEALTHY, node.leader)


def _is_dropped(role: Role, node: Node) -> bool:
    """Whether quorum recovery dropped this manager. If it returns, it rejoins Raft by itself (semantics.md 4.8)."""
    return role is Role.MANAGER and node.role == "manager" and not node.reachability


def _because(node: Node) -> str:
    return f": {node.message}" if node.message else ""


def strays_of(
    group: str,
    instances: Sequence[InstanceDescription],
    nodes: Sequence[Node],
    *,
    removed: bool = False,
    founder: bool = False,
    stillborn: Collection[str] = (),
) -> Iterator[InstanceDescription]:
    """Yield the group's nodes that represent none of its machines (semantics.md N6, N19, N20).

    Raft members are reported at once, because they count towards the quorum until removed. Workers are reported once
    they are down, after three missed heartbeats. A `removed` group cannot wait, so all its strays are reported.

    `founder`: the group initialised the Swarm, so it owns nodes that died before they reported their labels.
    `stillborn`: the IDs of such nodes that are not managers.
    """
    owned = [nodes_of(instance, nodes) for instance in instances]
    counted = {found[0].id for found in owned if found}
    others = {node.id for found in owned for node in found} - counted
    for node in nodes:
        if node.id in counted or not _is_from(group, node, founder=founder):
            continue
        votes = node.reachability == "unreachable" if node.id in others else bool(node.reachability)
        if removed or votes or node.state == "down" or node.id in stillborn:
            yield InstanceDescription(
                id=f"{STRAY}{node.id}",
                logical_id=node.engine_labels.get(LOGICAL_ID_LABEL)
                or (None if node.hostname else _address(node) or None),
                tags={GROUP_TAG: group, ASSOCIATION: node.engine_labels.get(ASSOCIATION, "")},
                life=Life.GONE,
                detail=f"node {node.hostname or node.id} is {node.state} and has no machine",
                votes=bool(node.reachability),
            )


def _is_from(group: str, node: Node, *, founder: bool) -> bool:
    return node.engine_labels.get(GROUP_LABEL) == group or (founder and not node.hostname)


def silent_since(nodes: Sequence[Node], before: Mapping[str, float], now_s: float) -> dict[str, float]:
    """Return when each node that has not reported was first seen. `before` is the previous result.

    The nodes' join times are not used, because they come from another host's clock.
    """
    return {node.id: before.get(node.id, now_s) for node in nodes if not node.hostname}


# --- Removing a node


DEMOTE_S = 60.0
"""Demotion timeout. SwarmKit retries every 5 s, so a slower demotion is blocked."""

POLL_S = 0.5

MOVES_SHARE = 0.5
"""Share of the drain timeout for moving services before the drain."""

# States of a task in which it has, or may still get, a process on its node.
_LIVE = _STARTING | {"running"}


class NodeRemoval:
    """Takes a machine out of its Swarm: drain, wait, demote, remove. Every step is idempotent (semantics.md N5).

    The manager is looked up for each call, because the previous one may be the node that leaves.
    """

    def __init__(self, clusters: Clusters, cluster: str, clock: Clock, random: Random, advance: Advance) -> None:
        self._clusters = clusters
        self._cluster = cluster
        self._clock = clock
        self._random = random
        self._advance = advance
        self._moves = Moves(self._manager, clock, random)

    async def leave(self, instance: InstanceDescription, request: DrainRequest) -> None:
        """Do nothing if the machine has no node or its Swarm was never initialised."""
        dead = request.dead or instance.life is Life.GONE
        for node in reversed(await self._nodes_to_leave(instance)):
            if not dead and node.state != "down":
                await self._drain(node, request.wait_s)
            await self._moves.end(node)
            await self._demote(node)
            await self._advance(Phase.REMOVED)
            await (await self._manager()).remove_node(node.id, force=True)

    async def _nodes_to_leave(self, instance: InstanceDescription) -> Sequence[Node]:
        try:
            manager = await self._manager()
        except NotReadyError:
            if await self._may_have_joined(instance):
                raise
            return []
        nodes = nodes_of(instance, await manager.nodes())
        if sum(node.state == "ready" for node in nodes) > 1:
            raise RejectedError(
                f"{len(nodes)} nodes carry the label of {instance.id}, and more than one is ready. "
                f"Remove the wrong ones with `docker node rm`: "
                f"{', '.join(f'{node.id} ({node.hostname})' for node in nodes)}"
            )
        return nodes

    async def _may_have_joined(self, instance: InstanceDescription) -> bool:
        """If the Swarm's state is unknown, only a machine that was never prepared to join is surely outside it."""
        try:
            return bool((await self._clusters.state(self._cluster)).id)
        except NotReadyError:
            return instance.life is Life.GONE or ASSOCIATION in instance.tags

    async def _manager(self) -> Engine:
        return await self._clusters.manager(self._cluster)

    async def _read(self, node: Node) -> Node | None:
        """Fetch the node again. Return None if it has left the Swarm."""
        found = await (await self._manager()).nodes({"id": [node.id]})
        return found[0] if found else None

    async def _update(
        self,
        node: Node,
        is_current: Callable[[Node], bool],
        *,
        availability: str | None = None,
        role: str | None = None,
    ) -> None:
        """Update the node, unless it already satisfies `is_current`."""
        for _ in range(UPDATE_ATTEMPTS):
            now = await self._read(node)
            if now is None or is_current(now):
                return
            try:
                await (await self._manager()).update_node(now.id, now.version, availability=availability, role=role)
            except NotFoundError:
                return
            except ConflictError:
                await self._clock.sleep(self._random.uniform(0.05, 0.5))
            else:
                return
        raise UnavailableError(f"could not update node {node.hostname}: {UPDATE_ATTEMPTS} version conflicts in a row")

    async def _drain(self, node: Node, wait_s: float) -> None:
        """Drain the node. If its tasks do not stop in time, make it active again (semantics.md N12, N13)."""
        await self._advance(Phase.DRAIN)
        deadline_s = self._clock.monotonic_s() + wait_s
        slots = await self._moving(node)
        if node.availability != "drain":
            await self._move_first(node, wait_s * MOVES_SHARE)
        await self._update(node, lambda now: now.availability == "drain", availability="drain")
        await self._advance(Phase.WAIT)
        if not await self._wait_until(lambda: self._is_empty(node), deadline_s - self._clock.monotonic_s()):
            await self._advance(Phase.WAIT)  # after the long wait, another controller may have taken over
            await self._update(node, lambda now: now.availability == "active", availability="active")
            await self._moves.end(node)
            raise RejectedError(
                f"the drain of node {node.hostname} was cancelled: tasks were still running after {wait_s:.0f} s. "
                "The node is active again. List its tasks with `docker node ps`"
            )
        await self._await_moves(node, slots, deadline_s)

    async def _move_first(self, node: Node, wait_s: float) -> None:
        """Start replicas elsewhere before stopping them here. The drain moves the rest (semantics.md N14)."""
        end_s = self._clock.monotonic_s() + wait_s
        if not await self._wait_until(lambda: self._moves.may_begin(node), wait_s):
            return
        if not await self._moves.candidates(node):
            return
        await self._update(node, lambda now: now.availability != "active", availability="pause")
        await self._moves.begin(node)
        if not await self._wait_until(lambda: self._moves.is_over(node), end_s - self._clock.monotonic_s()):
            log.warning("some replicas did not move in time; draining the node anyway", node=node.hostname)

    async def _moving(self, node: Node) -> frozenset[Slot]:
        tasks = await (await self._manager()).tasks({"node": [node.id]})
        return moving(tasks, again=node.availability == "drain")

    async def _await_moves(self, node: Node, slots: frozenset[Slot], deadline_s: float) -> None:
        """Wait until the node's replicas run elsewhere, so that the next drain is safe (semantics.md N15).

        A timeout only logs a warning: keeping this node would not help.
        """
        began_s = self._clock.monotonic_s()

        async def are_there() -> bool:
            return (await pending_replicas(await self._manager(), slots)).is_done(self._clock.monotonic_s() - began_s)

        if not await self._wait_until(are_there, deadline_s - began_s):
            log.warning("some replicas of a drained node are not running elsewhere yet", node=node.hostname)

    async def _is_empty(self, node: Node) -> bool:
        """A node that is down or has left counts as empty."""
        now = await self._read(node)
        if now is None or now.state == "down":
            return True
        tasks = await (await self._manager()).tasks({"node": [node.id]})
        return not any(task.state in _LIVE for task in tasks)

    async def _demote(self, node: Node) -> None:
        """Take a manager out of Raft before it is destroyed. The engine guards the quorum (semantics.md 4.1)."""
        now = await self._read(node)
        if now is None or (now.role != "manager" and not now.reachability):
            return
        await self._advance(Phase.DEMOTE)
        if now.role == "manager":
            await self._refuse_last_manager(now)
            await self._update(now, lambda again: again.role == "worker", role="worker")
        if not await self._wait_until(lambda: self._has_left_raft(node), DEMOTE_S):
            raise UnavailableError(f"node {node.hostname} is still a Raft member {DEMOTE_S:.0f} s after its demotion")

    async def _refuse_last_manager(self, node: Node) -> None:
        managers = await (await self._manager()).nodes({"role": ["manager"]})
        if len(managers) == 1:
            raise RejectedError(
                f"node {node.hostname} is the last manager of its cluster: without it the Swarm is lost. "
                "To remove it, delete the whole cluster"
            )

    async def _has_left_raft(self, node: Node) -> bool:
        now = await self._read(node)
        return now is None or not now.reachability

    async def _wait_until(self, condition: Callable[[], Awaitable[bool]], within_s: float) -> bool:
        """Poll until the condition holds, or return False on timeout. Retry during leader elections."""
        deadline_s = self._clock.monotonic_s() + within_s
        while True:
            try:
                if await condition():
                    return True
            except (UnavailableError, NotReadyError):
                if self._clock.monotonic_s() >= deadline_s:
                    raise
            if self._clock.monotonic_s() >= deadline_s:
                return False
            await self._clock.sleep(POLL_S)
