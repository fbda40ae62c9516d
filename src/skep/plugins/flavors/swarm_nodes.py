"""Its nodes: match, health, drain, demote."""

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from random import Random

import structlog

from skep.model.engine import BY_ITSELF, LIVE, Node, Service, Task
from skep.model.errors import ConflictError, NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.json import JsonObject
from skep.model.machine import InstanceDescription, MemberHealth
from skep.model.service_drain import is_moved, is_settled, leaving, nodes_left, returned
from skep.model.state import Health, Life, Phase, Role
from skep.ports import Advance, Clock, Clusters, DrainRequest, Engine

# --- What moves when a node is drained: the replicas that run on it, until each of them serves elsewhere (semantics.md
# N12, N15). Swarm stops a task before it starts the next one of its slot, so that an empty node is not enough; services
# of skep are moved at their own pace before the drain (N14).

UPDATE_ATTEMPTS = 10
"""semantics.md N26: an update that is out of sequence is read again and tried again."""

UNPLACED_S = 15.0
"""Whom the Swarm finds no node for is waited for so long: it may be that a node is just coming, or a leader. Who waits
for the place that this machine takes would never come."""

ARRIVAL_S = 30.0
"""Replicas that are about to run are waited for so long. What ends again and again is always about to."""

_ARRIVING = frozenset({"assigned", "accepted", "preparing", "ready", "starting"})

_UPDATING = frozenset({"updating", "rollback_started"})

_NO_NODE = "no suitable node"


@dataclass(frozen=True, slots=True, order=True)
class Slot:
    """A replica of a service. Those of a global service are one with their node, and never move."""

    service: str
    number: int


def moving(tasks: Sequence[Task], *, again: bool) -> frozenset[Slot]:
    """The replicas that leave with a node. `tasks` are the node's; `again`: it was drained before, and those that it
    was told to stop count as well."""
    return frozenset(_slot(t) for t in tasks if t.slot and (t.runs or (again and _was_stopped(t))))


def _was_stopped(task: Task) -> bool:
    return task.desired_state == "shutdown" and task.state not in BY_ITSELF


@dataclass(frozen=True, slots=True)
class Owed:
    """The replicas that do not serve elsewhere yet. `placeable`: those of them that the Swarm has, or seeks, a node
    for."""

    all: tuple[Slot, ...]
    placeable: tuple[Slot, ...]

    def is_paid(self, waited_s: float) -> bool:
        return not (self.all if waited_s < UNPLACED_S else self.placeable)


async def owed(manager: Engine, slots: frozenset[Slot]) -> Owed:
    """Those that are wanted no more (scaled down, removed, given up) are owed to nobody."""
    if not slots:
        return Owed((), ())
    live: dict[Slot, list[Task]] = {}
    for task in await manager.tasks({"service": sorted({slot.service for slot in slots})}):
        if task.desired_state in LIVE and _slot(task) in slots:
            live.setdefault(_slot(task), []).append(task)
    missing = {slot: tasks for slot, tasks in live.items() if not any(t.runs for t in tasks)}
    return Owed(tuple(sorted(missing)), tuple(sorted(s for s, tasks in missing.items() if not _is_unplaceable(tasks))))


def _is_unplaceable(tasks: Iterable[Task]) -> bool:
    return any(task.state == "pending" and _NO_NODE in task.error for task in tasks)


def _slot(task: Task) -> Slot:
    return Slot(task.service_id, task.slot)


class Moves:
    """Services of skep's whose replicas leave a node by an update, before that node is drained."""

    def __init__(self, manager: Callable[[], Awaitable[Engine]], clock: Clock, random: Random) -> None:
        self._manager, self._clock, self._random = manager, clock, random
        self._began_s = clock.monotonic_s()

    async def may_begin(self, node: Node) -> bool:
        """Not while one of them is being updated: a move would cut that short. And for a moment not while others of
        their replicas are about to run, as on a machine that has just come."""
        if any(s.update_state in _UPDATING for s in await self._here(node)):
            return False
        return self._clock.monotonic_s() - self._began_s >= ARRIVAL_S or not await self._arrive(node)

    async def _arrive(self, node: Node) -> bool:
        manager = await self._manager()
        services = {t.service_id for t in await manager.tasks({"node": [node.id]}) if t.runs and t.slot}
        tasks = await manager.tasks({"service": sorted(services)}) if services else []
        return any(t.desired_state == "running" and t.state in _ARRIVING for t in tasks)

    async def candidates(self, node: Node) -> Sequence[Service]:
        """Those that are as their specs say; of others an update would carry on what was stopped."""
        return [s for s in await self._here(node) if is_settled(s) or node.id in nodes_left(s.spec)]

    async def _here(self, node: Node) -> Sequence[Service]:
        """Services to be moved that have replicas on the node, all of them of the newest template."""
        manager = await self._manager()
        tasks = [t for t in await manager.tasks({"node": [node.id]}) if t.runs and t.slot]
        if not tasks:
            return []
        of = Counter(t.service_id for t in tasks)
        found = [s for s in await manager.services() if s.id in of and is_moved(s, of[s.id])]
        return [s for s in found if all(t.template in ("", s.template) for t in tasks if t.service_id == s.id)]

    async def begin(self, node: Node) -> None:
        """Keep them off the node."""
        self._began_s = self._clock.monotonic_s()
        for service in await self.candidates(node):
            await self._change(service, lambda spec: spec if node.id in nodes_left(spec) else leaving(spec, [node.id]))

    async def is_over(self, node: Node) -> bool:
        """Whether none of them runs there any more, those left out that the Swarm finds no other place for."""
        manager = await self._manager()
        moved = {s.id for s in await manager.services() if node.id in nodes_left(s.spec)}
        here = {t.service_id for t in await manager.tasks({"node": [node.id]}) if t.runs} & moved
        if not here or self._clock.monotonic_s() - self._began_s < UNPLACED_S:
            return not here
        tasks = await manager.tasks({"service": sorted(here)})
        return here <= {t.service_id for t in tasks if t.desired_state in LIVE and _is_unplaceable([t])}

    async def end(self, node: Node) -> None:
        """Let them be on the node again, as far as it takes any. What a crash left is found by its label."""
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


# --- Which node is which machine, and what that says of it: pure.
#
# A node's ID changes with every join, so machines are known by an engine label that is written before (semantics.md
# N18).

ASSOCIATION = "swarm-association-id"
"""The tag of a machine and the engine label of its node, as InfraKit's flavor has them."""

GROUP_LABEL = "skep.group"
LOGICAL_ID_LABEL = "skep.logical-id"
GROUP_TAG = "infrakit.group"
REQUEST_TAG = "skep.request"
STRAY = "node:"
"""What the IDs of descriptions begin with that stand for a node without a machine; the node's ID follows."""
REPORT_S = 300.0
"""A node says who it is within a second of its join. One that has not done so by then never will."""


def association_for(request: str) -> str:
    """The association that every prepare of the same request gives."""
    return sha256(f"{ASSOCIATION}:{request}".encode()).hexdigest()[:16]


def association_of(tags: Mapping[str, str]) -> str:
    """A machine's association, empty if it has none. One that booted before its cluster was has only its request."""
    request = tags.get(REQUEST_TAG)
    return tags.get(ASSOCIATION) or (association_for(request) if request else "")


def nodes_of(instance: InstanceDescription, nodes: Sequence[Node]) -> list[Node]:
    """The machine's nodes, the one that counts first: ready before others, the rest in the order of their IDs."""
    found = [node for node in nodes if _is_of(node, instance)]
    return sorted(found, key=lambda node: (not serves(node), node.state != "ready", node.state == "down", node.id))


def serves(node: Node) -> bool:
    """Whether the Swarm hears of it. A dead manager is called ready for 20 s, and unreachable after one."""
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
    """Where a manager is reached by the others, which is known before it has reported anything else."""
    return node.manager_addr.rpartition(":")[0]


def health_of(role: Role, nodes: Sequence[Node]) -> MemberHealth:
    """Of a machine with these nodes, as `nodes_of` gives them."""
    if not nodes:
        return MemberHealth(Health.UNKNOWN, detail="has not joined")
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
    """Whether a Swarm that had lost its majority goes on without this manager (semantics.md 4.8). One that comes back
    joins the raft again by itself, and is not down then."""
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
    """Nodes from this group that stand for none of its machines (semantics.md N6, N19, N20).

    A member of the raft is told of at once: it counts for the majority until it is removed. A worker's machine that was
    destroyed a moment ago still has a ready node, which is down three missed beats later. A group that is `removed`
    does not live so long, and none of its nodes shall stay.
    `founder`: the group formed the Swarm: nodes that died before they said who they are count as its own. `stillborn`:
    the IDs of those of them that are no managers.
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
    """When each node that has not reported was seen first; `before`: as of the last look. Times when nodes joined are
    of another host's clock."""
    return {node.id: before.get(node.id, now_s) for node in nodes if not node.hostname}


# --- Taking a machine out of its Swarm: drain, wait, demote, remove (semantics.md N5). Every step may be repeated.

log = structlog.get_logger()

DEMOTE_S = 60.0
"""SwarmKit tries a demotion every 5 s; one that is not through by then waits for something else."""

POLL_S = 0.5

MOVES_SHARE = 0.5
"""Of the time that a drain may take, what replicas may take that start elsewhere first."""

# States of a task in which it has, or may still get, a process on its node.
_LIVE = frozenset({"assigned", "accepted", "preparing", "ready", "starting", "running"})


class Departure:
    """One machine's way out. The manager is looked up for every call: the last one asked may be the one that leaves."""

    def __init__(self, clusters: Clusters, cluster: str, clock: Clock, random: Random, advance: Advance) -> None:
        self._clusters = clusters
        self._cluster = cluster
        self._clock = clock
        self._random = random
        self._advance = advance
        self._moves = Moves(self._manager, clock, random)

    async def leave(self, instance: InstanceDescription, request: DrainRequest) -> None:
        """One that is not in the Swarm, or whose Swarm never came to be, has left already."""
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
            if await self._may_be_in_it(instance):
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

    async def _may_be_in_it(self, instance: InstanceDescription) -> bool:
        """Where nobody knows of a Swarm, a machine that was never prepared to join one is in none."""
        try:
            return bool((await self._clusters.state(self._cluster)).id)
        except NotReadyError:
            return instance.life is Life.GONE or ASSOCIATION in instance.tags

    async def _manager(self) -> Engine:
        return await self._clusters.manager(self._cluster)

    async def _read(self, node: Node) -> Node | None:
        """The node as it is now; None when it is not in the Swarm any more."""
        found = await (await self._manager()).nodes({"id": [node.id]})
        return found[0] if found else None

    async def _update(
        self, node: Node, is_so: Callable[[Node], bool], *, availability: str | None = None, role: str | None = None
    ) -> None:
        """Change the node unless it `is_so` already."""
        for _ in range(UPDATE_ATTEMPTS):
            now = await self._read(node)
            if now is None or is_so(now):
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
        """Let the node's tasks move. When they don't in time, the node serves on (semantics.md N12, N13)."""
        await self._advance(Phase.DRAIN)
        deadline_s = self._clock.monotonic_s() + wait_s
        slots = await self._moving(node)
        if node.availability != "drain":
            await self._move_first(node, wait_s * MOVES_SHARE)
        await self._update(node, lambda now: now.availability == "drain", availability="drain")
        await self._advance(Phase.WAIT)
        if not await self._comes_true(lambda: self._is_empty(node), deadline_s - self._clock.monotonic_s()):
            await self._advance(Phase.WAIT)  # ten minutes have passed: another controller may act by now
            await self._update(node, lambda now: now.availability == "active", availability="active")
            await self._moves.end(node)
            raise RejectedError(
                f"the drain of node {node.hostname} was cancelled: tasks were still running after {wait_s:.0f} s. "
                "The node is active again. List its tasks with `docker node ps`"
            )
        await self._await_moves(node, slots, deadline_s)

    async def _move_first(self, node: Node, wait_s: float) -> None:
        """Let replicas start elsewhere before they stop here, where that can be (semantics.md N14). What is not through
        in time leaves by the drain."""
        end_s = self._clock.monotonic_s() + wait_s
        if not await self._comes_true(lambda: self._moves.may_begin(node), wait_s):
            return
        if not await self._moves.candidates(node):
            return
        await self._update(node, lambda now: now.availability != "active", availability="pause")
        await self._moves.begin(node)
        if not await self._comes_true(lambda: self._moves.is_over(node), end_s - self._clock.monotonic_s()):
            log.warning("some replicas did not move in time; draining the node anyway", node=node.hostname)

    async def _moving(self, node: Node) -> frozenset[Slot]:
        tasks = await (await self._manager()).tasks({"node": [node.id]})
        return moving(tasks, again=node.availability == "drain")

    async def _await_moves(self, node: Node, slots: frozenset[Slot], deadline_s: float) -> None:
        """Until what ran here serves elsewhere: only then may the next node be drained (N15). Where that does not come
        about in time it is not this node that is missing for it."""
        began_s = self._clock.monotonic_s()

        async def are_there() -> bool:
            return (await owed(await self._manager(), slots)).is_paid(self._clock.monotonic_s() - began_s)

        if not await self._comes_true(are_there, deadline_s - began_s):
            log.warning("some replicas of a drained node are not running elsewhere yet", node=node.hostname)

    async def _is_empty(self, node: Node) -> bool:
        """A node that went down, or left, has nothing that could be waited for."""
        now = await self._read(node)
        if now is None or now.state == "down":
            return True
        tasks = await (await self._manager()).tasks({"node": [node.id]})
        return not any(task.state in _LIVE for task in tasks)

    async def _demote(self, node: Node) -> None:
        """A manager leaves the raft before its machine goes; the engine itself guards the quorum (semantics.md 4.1)."""
        now = await self._read(node)
        if now is None or (now.role != "manager" and not now.reachability):
            return
        await self._advance(Phase.DEMOTE)
        if now.role == "manager":
            await self._spare_the_last(now)
            await self._update(now, lambda again: again.role == "worker", role="worker")
        if not await self._comes_true(lambda: self._has_left_raft(node), DEMOTE_S):
            raise UnavailableError(f"node {node.hostname} is still a Raft member {DEMOTE_S:.0f} s after its demotion")

    async def _spare_the_last(self, node: Node) -> None:
        managers = await (await self._manager()).nodes({"role": ["manager"]})
        if len(managers) == 1:
            raise RejectedError(
                f"node {node.hostname} is the last manager of its cluster: without it the Swarm is lost. "
                "To remove it, delete the whole cluster"
            )

    async def _has_left_raft(self, node: Node) -> bool:
        now = await self._read(node)
        return now is None or not now.reachability

    async def _comes_true(self, condition: Callable[[], Awaitable[bool]], within_s: float) -> bool:
        """Whether it becomes true in time. A Swarm that is electing a leader meanwhile is asked again."""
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
