"""Drains, demotes and removes a Swarm node. Used by the flavor `swarm`, by groups of hosts and by `skep drain`.

Swarm stops a task before it starts the replacement, so a drain also waits for the replicas to run elsewhere. skep's own
services move first, at their own update pace (semantics.md N12, N14, N15).

`NodeDrain` has the steps; start at its `remove`. `ServiceMover` moves the services, with the constraints that
`model/swarm/service_drain.py` builds. A run is one execution of a job. It cannot move, so a drain gives it time to end.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from random import Random

from skep.model.docker.engine import ALIVE_STATES, EXITED_STATES, WANTED_STATES, Node, Service, Task
from skep.model.docker.swarm_errors import is_unplaced
from skep.model.errors import ConflictError, NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.json import JsonObject
from skep.model.state import Phase
from skep.model.swarm.nodes import drain_of, label_drift, relabelled
from skep.model.swarm.service_drain import (
    excluded_nodes,
    halts_on_failure,
    is_halted,
    is_settled,
    is_updating,
    may_stop_first,
    should_move_first,
    with_nodes_allowed,
    with_nodes_excluded,
    with_one_replica_leaving,
)
from skep.model.swarm.service_update import disturbs_others, may_disturb
from skep.ports import Advance, Clock, Clusters, Engine
from skep.service_updates import send_update
from skep.system.logs import log

# --- Moving replicas off a node

UPDATE_ATTEMPTS = 10
"""Attempts at an update that fails with "out of sequence" (semantics.md N26)."""

UNPLACED_S = 15.0
"""How long to wait for an unschedulable replica: a node or a leader may be about to appear.

The wait is limited, because the replica may need this machine's replacement.
"""

STARTING_S = 30.0
"""How long to wait for starting replicas. A replica in a crash loop is always starting."""

_STARTING = ALIVE_STATES - {"running"}


@dataclass(frozen=True, slots=True, order=True)
class Slot:
    """A replica of a replicated service. Tasks of global services never move."""

    service: str
    number: int


def slots_to_move(tasks: Sequence[Task], *, again: bool) -> frozenset[Slot]:
    """Return the replicas among a node's `tasks` that must move. A repeated drain (`again`) adds stopped ones."""
    replicas = (task for task in tasks if task.slot and not task.run)
    return frozenset(_slot(task) for task in replicas if task.runs or (again and _was_stopped(task)))


def active_runs(tasks: Sequence[Task]) -> list[str]:
    """Name the runs that have a container among a node's `tasks`, or are about to."""
    return sorted({t.run for t in tasks if t.run and t.state in ALIVE_STATES and t.desired_state in WANTED_STATES})


def _was_stopped(task: Task) -> bool:
    return task.desired_state == "shutdown" and task.state not in EXITED_STATES


@dataclass(frozen=True, slots=True)
class PendingReplicas:
    """Replicas that do not run elsewhere yet. `placeable` excludes replicas without a suitable node."""

    all: tuple[Slot, ...]
    placeable: tuple[Slot, ...]

    def is_done(self, waited_s: float) -> bool:
        """Whether the wait is over. After UNPLACED_S, replicas without a suitable node no longer count."""
        awaited = self.all if waited_s < UNPLACED_S else self.placeable
        return not awaited


async def pending_replicas(manager: Engine, slots: frozenset[Slot]) -> PendingReplicas:
    """Find the replicas that do not run yet. Skip any that were scaled down, removed or given up."""
    if not slots:
        return PendingReplicas((), ())
    live: dict[Slot, list[Task]] = {}
    for task in await manager.tasks({"service": sorted({slot.service for slot in slots})}):
        if task.desired_state in WANTED_STATES and _slot(task) in slots:
            live.setdefault(_slot(task), []).append(task)
    missing = {slot: tasks for slot, tasks in live.items() if not any(t.runs for t in tasks)}
    placeable = [slot for slot, tasks in missing.items() if not _is_unplaceable(tasks)]
    return PendingReplicas(tuple(sorted(missing)), tuple(sorted(placeable)))


def _is_unplaceable(tasks: Iterable[Task]) -> bool:
    return any(task.state == "pending" and is_unplaced(task.error) for task in tasks)


def _replaces(task: Task, old: Task, service: Service) -> bool:
    """Whether the current move created the task. An earlier drain of the node used the same placement."""
    is_recent = task.desired_state in WANTED_STATES or task.since_s >= service.update_began_s
    return is_recent and task.placement == service.placement and task.created_s >= old.created_s


def _slot(task: Task) -> Slot:
    return Slot(task.service_id, task.slot)


class ServiceMover:
    """Moves skep's services off a node with service updates, before the node is drained.

    The services named in `left` are not moved: the drain itself evicts them.
    """

    def __init__(
        self, manager: Callable[[], Awaitable[Engine]], clock: Clock, random: Random, left: Collection[str] = ()
    ) -> None:
        self._manager = manager
        self._clock = clock
        self._random = random
        self._left = left
        self._began_s = clock.monotonic_s()

    async def may_begin(self, node: Node) -> bool:
        """Whether the moves may start now.

        They wait for a service update, which a move would interrupt, and briefly for replicas that are starting.
        """
        if any(is_updating(s) for s in await self._movable_services(node)):
            return False
        return self._clock.monotonic_s() - self._began_s >= STARTING_S or not await self._has_starting_replicas(node)

    async def _has_starting_replicas(self, node: Node) -> bool:
        manager = await self._manager()
        services = {t.service_id for t in await manager.tasks({"node": [node.id]}) if t.runs and t.slot}
        tasks = await manager.tasks({"service": sorted(services)}) if services else []
        return any(t.desired_state == "running" and t.state in _STARTING for t in tasks)

    async def candidates(self, node: Node) -> Sequence[Service]:
        """Return settled or already moving services. Updating any other would resume a stopped rollout."""
        return [s for s in await self._movable_services(node) if is_settled(s) or node.id in excluded_nodes(s.spec)]

    async def _movable_services(self, node: Node) -> Sequence[Service]:
        """Return the services on the node for which a move is gentler than the drain."""
        return await self._services_on(node, lambda s, count: s.name not in self._left and should_move_first(s, count))

    async def _services_on(self, node: Node, is_wanted: Callable[[Service, int], bool]) -> Sequence[Service]:
        """Return the wanted services whose replicas on the node all use the current template.

        `is_wanted` gets the number of those replicas. A service whose move would also replace other replicas is left to
        the drain.
        """
        manager = await self._manager()
        tasks = [t for t in await manager.tasks({"node": [node.id]}) if t.runs and t.slot]
        if not tasks:
            return []
        replicas = Counter(task.service_id for task in tasks)
        here = [service for service in await manager.services() if service.id in replicas]
        found = [s for s in here if is_wanted(s, replicas[s.id])]
        current = [s for s in found if all(t.template in ("", s.template) for t in tasks if t.service_id == s.id)]
        return [s for s in current if not await self._disturbs_others(s, node)]

    async def _disturbs_others(self, service: Service, node: Node) -> bool:
        if not may_disturb(service, node.id):
            return False
        manager = await self._manager()
        return disturbs_others(service, await manager.tasks({"service": [service.id]}), node.id)

    async def begin(self, node: Node, *, halt: bool = False) -> None:
        """Add a constraint that keeps the services off the node. With `halt`, a failed replacement pauses its move."""

        def constrained(spec: JsonObject) -> JsonObject:
            is_current = node.id in excluded_nodes(spec) and halts_on_failure(spec) == halt
            return spec if is_current else with_nodes_excluded(spec, [node.id], halt=halt)

        self._began_s = self._clock.monotonic_s()
        for service in await self.candidates(node):
            await self._change(service, constrained, may_rerun=False)

    async def evict(self, node: Node, names: Collection[str]) -> None:
        """Move those of these services that stop first. A drain would do the same, but stop all others with them."""

        def constrained(spec: JsonObject) -> JsonObject:
            return spec if node.id in excluded_nodes(spec) else with_nodes_excluded(spec, [node.id])

        self._began_s = self._clock.monotonic_s()
        for service in await self._services_on(node, lambda s, _: s.name in names and may_stop_first(s)):
            await self._change(service, constrained, may_rerun=False)

    async def begin_one(self, node: Node, service_id: str) -> None:
        """Move one replica of a settled service off a paused node. `end` keeps the others there."""

        def constrained(spec: JsonObject) -> JsonObject:
            return spec if excluded_nodes(spec) else with_one_replica_leaving(spec, node.id)

        manager = await self._manager()
        for service in filter(is_settled, await manager.services({"id": [service_id]})):
            await self._change(service, constrained, may_rerun=False)

    async def failure(self, node: Node) -> str:
        """Describe a failed replacement that has halted a move, or return ""."""
        manager = await self._manager()
        halted = next((s for s in await manager.services() if is_halted(s) and node.id in excluded_nodes(s.spec)), None)
        if halted is None:
            return ""
        exited = [t for t in await manager.tasks({"service": [halted.id]}) if t.state in EXITED_STATES]
        errors = [t.error for t in sorted(exited, key=lambda t: t.since_s) if t.since_s >= halted.update_began_s]
        error = next(filter(None, errors), halted.update_message)
        return f"a replica of {halted.name} failed on its new node ({error})"

    async def left_behind(self, node: Node) -> list[str]:
        """Name the movable services that run on the node and are not leaving it, such as after an outside update."""
        return [s.name for s in await self._movable_services(node) if node.id not in excluded_nodes(s.spec)]

    async def has_begun(self, node: Node) -> bool:
        """Whether any service is kept off the node."""
        return any(node.id in excluded_nodes(s.spec) for s in await (await self._manager()).services())

    async def remaining(self, node: Node) -> list[str]:
        """Name the replicas that have yet to move, each with the last error of its replacement, if any."""
        manager = await self._manager()
        moved = {s.id: s for s in await manager.services() if node.id in excluded_nodes(s.spec)}
        tasks = await manager.tasks({"service": sorted(moved)}) if moved else []
        elsewhere = sorted((t for t in tasks if t.node_id != node.id), key=lambda t: t.created_s)
        here = {_slot(t): t for t in tasks if t.runs and t.node_id == node.id}
        failed = (t for t in elsewhere if t.error and _slot(t) in here)
        errors = {_slot(t): f" ({t.error})" for t in failed if _replaces(t, here[_slot(t)], moved[t.service_id])}
        slots = here.keys() - {_slot(t) for t in elsewhere if t.runs}
        return [f"{moved[s.service].name}.{s.number}{errors.get(s, '')}" for s in sorted(slots)]

    async def is_over(self, node: Node) -> bool:
        """Whether all moved services have left the node, except unschedulable ones."""
        manager = await self._manager()
        moved = {s.id for s in await manager.services() if node.id in excluded_nodes(s.spec)}
        here = {t.service_id for t in await manager.tasks({"node": [node.id]}) if t.runs} & moved
        if not here:
            return True
        if self._clock.monotonic_s() - self._began_s < UNPLACED_S:
            return False
        tasks = await manager.tasks({"service": sorted(here)})
        return here <= {t.service_id for t in tasks if t.desired_state in WANTED_STATES and _is_unplaceable([t])}

    async def only_unplaceable_left(self, node: Node, expected: frozenset[str]) -> bool:
        """Whether only the `expected` services have yet to leave, and the Swarm has found no node for them."""
        manager = await self._manager()
        moved = {s.id for s in await manager.services() if node.id in excluded_nodes(s.spec)}
        tasks = await manager.tasks({"service": sorted(moved)}) if moved else []
        live = [t for t in tasks if t.desired_state in WANTED_STATES]
        here = {t.service_id for t in live if t.runs and t.node_id == node.id}
        unplaceable = {t.service_id for t in live if _is_unplaceable([t])}
        return here <= expected & unplaceable and not any(t.state in _STARTING for t in live)

    async def end(self, node: Node) -> None:
        """Remove the constraint again. Services are found by label, so this also works after a crash.

        A replica that has completed meanwhile is on a node that both placements allow, so it does not run again.
        """
        for service in await (await self._manager()).services():
            if node.id in excluded_nodes(service.spec):
                await self._change(service, lambda spec: with_nodes_allowed(spec, [node.id]), may_rerun=True)

    async def _change(self, service: Service, change: Callable[[JsonObject], JsonObject], *, may_rerun: bool) -> None:
        """Apply `change` to the service's newest spec, and retry after a version conflict."""

        async def attempt() -> None:
            manager = await self._manager()
            now = next((s for s in await manager.services({"id": [service.id]}) if s.id == service.id), None)
            if now is not None and change(now.spec) != now.spec:
                with suppress(NotFoundError):
                    await send_update(manager, now, change(now.spec), may_rerun=may_rerun)

        await _retry_on_conflict(attempt, f"service {service.name}", self._clock, self._random)


async def _retry_on_conflict(update: Callable[[], Awaitable[None]], subject: str, clock: Clock, random: Random) -> None:
    for _ in range(UPDATE_ATTEMPTS):
        with suppress(ConflictError):
            await update()
            return
        await clock.sleep(random.uniform(0.05, 0.5))
    raise UnavailableError(f"could not update {subject}: {UPDATE_ATTEMPTS} version conflicts in a row")


# --- Draining a node

POLL_S = 0.5

DEMOTE_S = 60.0
"""Demotion timeout. SwarmKit retries every 5 s, so a slower demotion is blocked."""

MANAGERS = {"role": ("manager",)}
"""Filters that list only the managers."""

MOVES_SHARE = 0.5
"""Share of the drain timeout for moving services before the drain."""

RUNS_SHARE = 0.25
"""Share of the drain timeout for which a machine that is being removed waits for its runs."""


class NodeDrain:
    """Drains, demotes and removes the nodes of one cluster. Every step is idempotent (semantics.md N5).

    The manager is looked up for each call, because the previous one may be the node that leaves.
    """

    def __init__(
        self, clusters: Clusters, cluster: str, clock: Clock, random: Random, left: Collection[str] = ()
    ) -> None:
        self._clusters = clusters
        self._cluster = cluster
        self._clock = clock
        self._random = random
        self.moves = ServiceMover(self.manager, clock, random, left)

    async def manager(self) -> Engine:
        return await self._clusters.manager(self._cluster)

    async def read(self, node: Node) -> Node | None:
        """Fetch the node again. Return None if it has left the Swarm."""
        found = await (await self.manager()).nodes({"id": [node.id]})
        return found[0] if found else None

    async def update(
        self,
        node: Node,
        is_current: Callable[[Node], bool],
        *,
        availability: str | None = None,
        role: str | None = None,
        labels: Callable[[Node], Mapping[str, str]] | None = None,
    ) -> None:
        """Update the node, unless it already satisfies `is_current`. `labels` computes its new labels."""

        async def attempt() -> None:
            now = await self.read(node)
            if now is None or is_current(now):
                return
            with suppress(NotFoundError):
                await (await self.manager()).update_node(
                    now.id, now.version, availability=availability, role=role, labels=labels(now) if labels else None
                )

        await _retry_on_conflict(attempt, f"node {node.hostname}", self._clock, self._random)

    async def relabel(self, node: Node, wanted: Mapping[str, str]) -> None:
        """Give the node the labels of `NodeLabels`."""
        await self.update(node, lambda now: not label_drift(now, wanted), labels=lambda now: relabelled(now, wanted))

    async def remove(self, node: Node, wait_s: float, advance: Advance, *, dead: bool) -> None:
        """Take the node out of its Swarm: drain it unless it is dead, demote it, and remove it."""
        if not dead and node.state != "down":
            await self.run(node, wait_s, advance)
        await self.moves.end(node)
        await self.demote(node, advance)
        await advance(Phase.REMOVED)
        await (await self.manager()).remove_node(node.id, force=True)

    async def demote(self, node: Node, advance: Advance) -> None:
        """Take a manager out of Raft. The engine guards the quorum (semantics.md 4.1)."""
        now = await self.read(node)
        if now is None or (now.role != "manager" and not now.reachability):
            return
        await advance(Phase.DEMOTE)
        if now.role == "manager":
            await self._refuse_last_manager(now)
            await self.update(now, lambda again: again.role == "worker", role="worker")
        if not await self.wait_until(lambda: self._has_left_raft(node), DEMOTE_S):
            raise UnavailableError(f"node {node.hostname} is still a Raft member {DEMOTE_S:.0f} s after its demotion")

    async def _refuse_last_manager(self, node: Node) -> None:
        if len(await (await self.manager()).nodes(MANAGERS)) == 1:
            raise RejectedError(
                f"node {node.hostname} is the last manager of its cluster: without it the Swarm is lost. "
                "To remove it, delete the whole cluster"
            )

    async def _has_left_raft(self, node: Node) -> bool:
        now = await self.read(node)
        return now is None or not now.reachability

    async def run(self, node: Node, wait_s: float, advance: Advance) -> None:
        """Drain the node. If its tasks do not stop in time, make it active again (semantics.md N12, N13)."""
        await advance(Phase.DRAIN)
        deadline_s = self._clock.monotonic_s() + wait_s
        tasks = await self.tasks_on(node)
        slots = slots_to_move(tasks, again=node.availability == "drain")
        if node.availability != "drain":
            if active_runs(tasks):
                await self._await_runs(node, wait_s * RUNS_SHARE)
            await self._move_first(node, wait_s * MOVES_SHARE)
        await self.update(node, lambda now: now.availability == "drain", availability="drain")
        await advance(Phase.WAIT)
        if not await self.wait_until(lambda: self.is_empty(node), deadline_s - self._clock.monotonic_s()):
            await advance(Phase.WAIT)  # after the long wait, another controller may have taken over
            if drain_of(node) is not None:
                raise RejectedError(f"tasks are still running on the drained node {node.hostname} after {wait_s:.0f} s")
            await self.update(node, lambda now: now.availability == "active", availability="active")
            await self.moves.end(node)
            raise RejectedError(
                f"the drain of node {node.hostname} was cancelled: tasks were still running after {wait_s:.0f} s. "
                "The node is active again. List its tasks with `docker node ps`"
            )
        await self._await_moves(node, slots, deadline_s)

    async def _move_first(self, node: Node, wait_s: float) -> None:
        """Start replicas elsewhere before stopping them here. The drain moves the rest (semantics.md N14)."""
        end_s = self._clock.monotonic_s() + wait_s
        if not await self.wait_until(lambda: self.moves.may_begin(node), wait_s):
            return
        if not await self.moves.candidates(node):
            return
        await self.update(node, lambda now: now.availability != "active", availability="pause")
        await self.moves.begin(node)
        if not await self.wait_until(lambda: self.moves.is_over(node), end_s - self._clock.monotonic_s()):
            log.warning("some replicas did not move in time; draining the node anyway", node=node.hostname)

    async def _await_runs(self, node: Node, wait_s: float) -> None:
        """Let the node's runs end, and keep new ones away."""

        async def have_ended() -> bool:
            return not active_runs(await self.tasks_on(node))

        await self.update(node, lambda now: now.availability != "active", availability="pause")
        if not await self.wait_until(have_ended, wait_s):
            log.warning("some runs did not end in time; draining the node anyway", node=node.hostname)

    async def tasks_on(self, node: Node) -> Sequence[Task]:
        return await (await self.manager()).tasks({"node": [node.id]})

    async def _await_moves(self, node: Node, slots: frozenset[Slot], deadline_s: float) -> None:
        """Wait until the node's replicas run elsewhere, so that the next drain is safe (semantics.md N15).

        A timeout only logs a warning: keeping this node would not help.
        """
        if not await self.wait_until(self.replacement_check(slots), deadline_s - self._clock.monotonic_s()):
            log.warning("some replicas of a drained node are not running elsewhere yet", node=node.hostname)

    def replacement_check(
        self, slots: frozenset[Slot], stopping: frozenset[str] = frozenset()
    ) -> Callable[[], Awaitable[bool]]:
        """Return a check that the replicas run again.

        It stops waiting for unschedulable ones after UNPLACED_S, or at once if their service is in `stopping`.
        """
        began_s = self._clock.monotonic_s()

        async def are_there() -> bool:
            pending = await pending_replicas(await self.manager(), slots)
            is_expected = not pending.placeable and all(slot.service in stopping for slot in pending.all)
            return is_expected or pending.is_done(self._clock.monotonic_s() - began_s)

        return are_there

    async def is_empty(self, node: Node) -> bool:
        """Whether no task is alive on the node. A node that is down or has left counts as empty."""
        now = await self.read(node)
        if now is None or now.state == "down":
            return True
        tasks = await (await self.manager()).tasks({"node": [node.id]})
        return not any(task.state in ALIVE_STATES for task in tasks)

    async def wait_until(
        self, condition: Callable[[], Awaitable[bool]], within_s: float, poll_s: float = POLL_S
    ) -> bool:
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
            await self._clock.sleep(poll_s)
