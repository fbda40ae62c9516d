"""What moves when a node is drained: the replicas that run on it, until each of them serves elsewhere (semantics.md
N12, N15). Swarm stops a task before it starts the next one of its slot, so that an empty node is not enough; services
of skep are moved at their own pace before the drain (N14)."""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from random import Random

from skep.model.engine import BY_ITSELF, LIVE, Node, Service, Task
from skep.model.errors import ConflictError, NotFoundError, UnavailableError
from skep.model.json import JsonObject
from skep.model.leaving import is_moved, is_settled, leaving, nodes_left, returned
from skep.ports import Clock, Engine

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
        raise UnavailableError(f"service {service.name} was changed by others {UPDATE_ATTEMPTS} times in a row")
