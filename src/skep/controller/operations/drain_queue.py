"""Carries out the drains that users request, one node of a Swarm at a time.

The queue is in the Swarm: a requested node is paused and has a label (`model/swarm/nodes.py`). The store only marks the
clusters with unfinished drains, so that a restarted server resumes them before any group starts a drain of its own.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from random import Random

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.backend import DrainScope
from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.observations import Observations
from skep.controller.loop.supervisor import Supervisor
from skep.controller.state.events import EventLog
from skep.controller.state.revisions import attribution
from skep.controller.unsaved.finds import Finds
from skep.controller.volume_pins import Pins
from skep.model.docker.engine import ALIVE_STATES, Node
from skep.model.errors import RefusedError
from skep.model.swarm.nodes import (
    DRAIN_LABEL,
    Availability,
    Drain,
    DrainMove,
    availability_of,
    drain_of,
    has_stale_label,
    is_maintained,
    labels_with,
)
from skep.model.swarm.service_drain import excluded_nodes
from skep.model.views.views import DrainEffectView
from skep.model.volumes.volumes import volumes_on
from skep.node_drain import MOVES_SHARE, POLL_S, NodeDrain, Slot, active_runs, pending_replicas, slots_to_move
from skep.planner.explain.drain_effects import drain_effects, early_leavers, harm, losses, move_effects, transfer_effect
from skep.planner.render.constraints import is_open
from skep.planner.unsaved.reports import MountReport, with_files
from skep.planner.volume_backups.targets import after_move
from skep.planner.volumes.live_containers import live_containers
from skep.planner.volumes.sites import SwarmData
from skep.ports import Clock, Store
from skep.system.logs import log

DRAINING_PATH = "draining/"
"""Store prefix for the clusters with unfinished drains."""

DRAINED_PATH = "drained/"
"""Store prefix for the clusters in which a node has a drain label."""

LABEL_RESYNC_S = 30.0
"""Longest time between two checks for stale drain labels. Node events trigger a check at once."""

MONITOR_S = 5.0
"""How long the last replacements must run before the node is drained."""

RETRY_S = 2.0
"""Delay before a drain continues after an error."""


Predict = Callable[[], Awaitable[tuple[DrainEffectView, ...]]]


def refuse_harm(node: Node, effects: Sequence[DrainEffectView], drain: Drain) -> None:
    """Raise RefusedError if a drain with these effects needs --accept-loss or --force."""
    if losses(effects):
        move = ". To move its volumes first, use --move-data" if any(one.pinned for one in effects) else ""
        outages = [effect for effect in _unaccepted(effects, drain) if effect.needs_force and not drain.force]
        raise RefusedError(f"cannot drain node {node.hostname}. {losses(effects, outages)}{move}")
    effects = _unaccepted(effects, drain)
    if harm(effects) and not drain.force:
        move = "To move its data first, use --move-data. " if any(effect.pinned for effect in effects) else ""
        raise RefusedError(
            f"cannot drain node {node.hostname} safely: {harm(effects)}. Nothing was changed. "
            f"{move}To drain it anyway, use --force"
        )


def _unaccepted(effects: Sequence[DrainEffectView], drain: Drain) -> list[DrainEffectView]:
    """The effects that the drain's request has not accepted in advance.

    A transfer's effect has the name of its volume, which may also be that of a service.
    """
    return [e for e in effects if not (e.service in drain.accepted and (e.replicas or e.volumes))]


class DrainQueue:
    """Runs one background task for each cluster with unfinished drains."""

    def __init__(
        self,
        store: Store,
        clusters: ClusterRegistry,
        event_log: EventLog,
        clock: Clock,
        rng: Random,
        scope: Callable[[str], Awaitable[DrainScope]],
        pins: Pins,
        finds: Finds,
        observations: Observations,
        supervisor: Supervisor,
    ) -> None:
        self._observations = observations
        self._store = store
        self._clusters = clusters
        self._event_log = event_log
        self._clock = clock
        self._rng = rng
        self._scope = scope
        self._pins = pins
        self.finds = finds
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._current: dict[str, _Attempt] = {}
        self._workers = KeyedTasks(supervisor, "drains", self._work, self._after_error)
        self._label_watches = KeyedTasks(supervisor, "drain labels", self._watch_labels)
        self._failures: dict[str, tuple[str, str]] = {}
        """By node ID: the availability in which a failed drain left the node, and the message."""

    async def begin(self) -> None:
        """Read which clusters have work left. Call this before the first reconcile, which must yield to drains."""
        self._stored_keys = [
            stored.key for prefix in (DRAINING_PATH, DRAINED_PATH) for stored in await self._store.list(prefix)
        ]

    async def run(self) -> None:
        for key in self._stored_keys:
            cluster = key.partition("/")[2]
            if key.startswith(DRAINING_PATH):
                self._start_worker(cluster)
            else:
                self._label_watches.start(cluster, cluster)

    def cluster_changed(self, cluster: str) -> None:
        self._label_watches.wake(cluster)

    def _is_busy(self, cluster: str) -> bool:
        return self._observations.is_draining(cluster)

    def detail(self, cluster: str, node: Node) -> str:
        """Describe the progress of the node's drain, or the failure of its last drain."""
        if availability_of(node) is not Availability.DRAINING:
            availability, failure = self._failures.get(node.id, ("", ""))
            return failure if node.availability == availability else ""
        if not self._is_busy(cluster):
            return "" if self._observations.is_follower else "interrupted: run `skep drain` again to continue"
        attempt = self._current.get(cluster)
        if attempt is None:
            return ""
        return attempt.progress if attempt.node.id == node.id else f"waiting for the drain of {attempt.node.hostname}"

    def note_cancelled(self, node_id: str, obstacle: str) -> None:
        """Keep for `detail` why a node's drain has ended with the node active."""
        self._failures[node_id] = ("active", f"the drain was cancelled: {obstacle}")

    # --- Requests

    async def effects(
        self, cluster: str, node: Node, moves: Sequence[DrainMove] = (), accepted: Collection[str] = ()
    ) -> tuple[DrainEffectView, ...]:
        """Predict a drain from the current state of the Swarm, after these moves, and with these `accepted` losses."""
        report = await self.finds.for_request(cluster, node_id=node.id) if is_open(node) else None
        manager = await self._clusters.manager(cluster)
        tasks = await manager.tasks({"desired-state": ["running", "ready"]})
        predict = await self.predictor(cluster, accepted, report)
        data = SwarmData(await manager.nodes(), await manager.services(), tasks, {})
        first = []
        for move in moves:
            first += move_effects(move, data.services, tasks)
            data = after_move(data, move.volumes, node.id, move.target_id)
            node = data.node(node.id) or node
        transfer = self._pins.transfers.busy_nodes(cluster).get(node.id)
        if transfer and not any({transfer.volume, *transfer.volumes} & {*move.volumes} for move in moves):
            first.append(transfer_effect(transfer))
        return (*first, *predict(node, data))

    async def predictor(
        self, cluster: str, accepted: Collection[str], report: MountReport | None = None
    ) -> Callable[[Node, SwarmData], Sequence[DrainEffectView]]:
        """Return a function that gives the effects of a node's drain on the services of such a Swarm.

        Without a `report`, it knows the data outside volumes from earlier searches.
        """
        pins = (await self._pins.stored(cluster)).values()
        specs = await self._pins.workloads(cluster)
        scheduled = {spec.name for spec in specs if spec.schedule and spec.mounts}
        may_stay = await self._pins.may_stay(cluster, specs)
        finds = await self.finds.running(cluster)

        def predict(node: Node, data: SwarmData) -> Sequence[DrainEffectView]:
            own = {pin.volume for pin in pins if pin.node_id == node.id and not pin.exempt}.union(volumes_on(node))
            effects = drain_effects(node, data.nodes, data.services, data.tasks, may_stay, scheduled)
            live = {container.id for container in live_containers(data, specs)}
            found = (report or MountReport([find for find in finds if find.container in live])).of(node_id=node.id)
            return [replace(with_files(e, found, accepted), pinned=not own.isdisjoint(e.volumes)) for e in effects]

        return predict

    async def add(self, cluster: str, node: Node, drain: Drain) -> tuple[DrainEffectView, ...]:
        """Pause the node and queue its drain. Raises RefusedError for a harmful drain, unless it is forced.

        A drain for maintenance never replaces one that a user has just requested.
        """
        steps = self._steps(cluster)
        async with self._locks[cluster]:
            effects = await self.effects(cluster, node, accepted=drain.losses)
            is_new = drain_of(node) != drain
            if is_new:
                refuse_harm(node, effects, drain)
            await self.finds.give_up(cluster, drain.losses, node.id)
            transfers = self._pins.transfers
            await transfers.make_way((use for use in transfers.in_use() if node.id in use.node_ids), "a drain")
            await self._store_draining(cluster)
            await self._store.put(DRAINED_PATH + cluster, b"{}", term=self._observations.records().term)
            self._start_worker(cluster)
            self._label_watches.start(cluster, cluster)
            self._failures.pop(node.id, None)
            await steps.update(
                node,
                lambda now: not is_new or (drain.is_maintenance and now.availability != "active"),
                availability="drain" if node.availability == "drain" else "pause",
                labels=lambda now: labels_with(now, drain),
            )
            if is_new:
                text = f"is being drained {'with --force ' if drain.force else ''}{attribution(drain.who, drain.why)}"
                await self._announce(cluster, node, "Draining", text)
        return effects

    async def activate(self, cluster: str, node: Node, who: str, why: str) -> None:
        """Make the node active, and remove all traces of a drain."""
        async with self._locks[cluster]:
            self._failures.pop(node.id, None)
            await self._undo(cluster, node)
            if node.availability != "active":
                await self._announce(cluster, node, "Activated", f"was activated {attribution(who, why)}")

    async def end_maintenance(self, cluster: str, node: Node, who: str, why: str) -> None:
        """Like `activate`, unless a user has drained the node meanwhile."""
        async with self._locks[cluster]:
            now = await self._steps(cluster).read(node)
            if now and is_maintained(now):
                self._failures.pop(node.id, None)
                await self._undo(cluster, now)
                await self._announce(cluster, node, "Activated", f"was activated {attribution(who, why)}")

    async def _undo(self, cluster: str, node: Node) -> None:
        """Cancel the node's drain, and make it active.

        The constraints go first: when a node becomes active, Swarm stops every task there that violates one.
        """
        attempt = self._current.get(cluster)
        steps = self._steps(cluster)
        if attempt is not None and attempt.node.id == node.id:
            attempt.cancelled = True
        await steps.moves.end(node)
        await steps.update(
            node,
            lambda now: now.availability == "active" and DRAIN_LABEL not in now.labels,
            availability="active",
            labels=lambda now: labels_with(now, None),
        )

    # --- Stale labels

    async def _watch_labels(self, cluster: str) -> float | None:
        """Remove the labels that `docker node update` has overruled, so that a later drain does not revive them."""
        await self._clock.sleep(POLL_S)
        return LABEL_RESYNC_S if await self._sweep_labels(cluster) else None

    async def _sweep_labels(self, cluster: str) -> bool:
        """Remove the stale labels, and return whether any label remains. If none does, delete the store key."""
        steps = self._steps(cluster)
        async with self._locks[cluster]:
            nodes = await (await steps.manager()).nodes() if cluster in self._clusters.existing_names() else ()
            for node in filter(has_stale_label, nodes):
                await steps.update(
                    node, lambda now: not has_stale_label(now), labels=lambda now: labels_with(now, None)
                )
                self._failures.pop(node.id, None)
            if any(map(drain_of, nodes)):
                return True
            await self._store.delete(DRAINED_PATH + cluster, term=self._observations.records().term)
            return False

    # --- The worker of a cluster

    def _start_worker(self, cluster: str) -> None:
        self._observations.drains().requested.add(cluster)
        self._workers.start(cluster, cluster)

    async def _work(self, cluster: str) -> float | None:
        if (attempt := await self._next(cluster)) is None:
            return None
        await self._drain(cluster, attempt)
        return 0.0

    async def _after_error(self, cluster: str, error: str) -> float:
        if cluster in self._current:
            self._current[cluster].progress = f"retrying: {error}"
        self._clusters.doubt(cluster)
        return RETRY_S

    async def _next(self, cluster: str) -> "_Attempt | None":
        """Return the next drain. If there is none, delete the cluster's store key."""
        async with self._locks[cluster]:
            queued = await self._queued(cluster) if cluster in self._clusters.existing_names() else []
            if queued:
                node, drain = queued[0]
                steps = NodeDrain(self._clusters, cluster, self._clock, self._rng, drain.accepted)
                self._current[cluster] = _Attempt(node, drain, steps, self._clock, self._locks[cluster])
                return self._current[cluster]
            await self._store.delete(DRAINING_PATH + cluster, term=self._observations.records().term)
            self._observations.drains().requested.discard(cluster)
            self._current.pop(cluster, None)
            return None

    async def _queued(self, cluster: str) -> list[tuple[Node, Drain]]:
        """Return the unfinished drains, a started one first. Cleans up after nodes that were activated in mid-drain."""
        manager = await self._clusters.manager(cluster)
        avoided = {node for service in await manager.services() for node in excluded_nodes(service.spec)}
        nodes = await manager.nodes()
        for node in nodes:
            if node.availability == "active" and (DRAIN_LABEL in node.labels or node.id in avoided):
                await self._undo(cluster, node)
        started = avoided | {node.id for node in nodes if node.availability == "drain"}
        queued = [(node, drain) for node in nodes if (drain := drain_of(node)) and not drain.done]
        return sorted(queued, key=lambda pair: (pair[0].id not in started, pair[1].since_s, pair[0].id))

    async def _drain(self, cluster: str, attempt: "_Attempt") -> None:
        """Carry out one drain: wait for its turn, move skep's services, and then cancel or finish it."""
        scope = await self._scope(cluster)

        async def held() -> str:
            async with self._observations.drains().lock(scope):
                return await self._observations.drains().held_by_groups(scope)

        with suppress(_SupersededError):
            if cluster in self._observations.drains().maintained:
                await attempt.give_way(partial(self._maintenance, cluster, attempt.node), scope.drain_wait_s)
            predict = partial(self.effects, cluster, attempt.node, (), attempt.drain.losses)
            obstacle = await attempt.move(held, predict, scope.drain_wait_s)
            await self._store_draining(cluster)
            if obstacle:
                await self._cancel(cluster, attempt, obstacle)
            else:
                await self._finish(cluster, attempt, scope.drain_wait_s)

    async def _maintenance(self, cluster: str, node: Node) -> str:
        """Say that maintenance has another node out, or return "". Its drain must not wait behind one that waits."""
        turn = self._observations.drains().maintained.get(cluster)
        if turn is None or turn.node_id == node.id:
            return ""
        others = await (await self._clusters.manager(cluster)).nodes({"id": [turn.node_id]}) if turn.is_queued else ()
        return turn.why if all(availability_of(other) is Availability.DRAINED for other in others) else ""

    async def _cancel(self, cluster: str, attempt: "_Attempt", obstacle: str) -> None:
        async with self._locks[cluster]:
            await attempt.check()
            self.note_cancelled(attempt.node.id, obstacle)
            await self._undo(cluster, attempt.node)
        await self._announce(cluster, attempt.node, "DrainCancelled", f"is active again: {obstacle}")

    async def _finish(self, cluster: str, attempt: "_Attempt", timeout_s: float) -> None:
        text = f"was drained {attribution(attempt.drain.who, attempt.drain.why)}"
        if failure := await attempt.empty(timeout_s):
            self._failures[attempt.node.id] = ("drain", failure)
            text += f"; {failure}"
        await attempt.record_done()
        await self._announce(cluster, attempt.node, "Drained", text)

    async def _store_draining(self, cluster: str) -> None:
        """Store that the cluster has a drain. Raises StaleTermError if another controller has taken over."""
        await self._store.put(DRAINING_PATH + cluster, b"{}", term=self._observations.records().term)

    def _steps(self, cluster: str) -> NodeDrain:
        return NodeDrain(self._clusters, cluster, self._clock, self._rng)

    async def _announce(self, cluster: str, node: Node, reason: str, text: str) -> None:
        event = self._event_log.say(f"cluster/{cluster}", reason, f"node {node.hostname} {text}")
        log.info("node changed", cluster=cluster, reason=reason, text=event.message)
        await self._event_log.flush()


class _SupersededError(Exception):
    """The node was activated or removed, or has a newer drain request."""


class _Attempt:
    """One attempt at a drain. Every wait and every change of the node first checks that the request still stands.

    `lock` excludes the requests for this cluster. `progress` describes the current step for users.
    """

    def __init__(self, node: Node, drain: Drain, steps: NodeDrain, clock: Clock, lock: asyncio.Lock) -> None:
        self.node = node
        self.drain = drain
        self.progress = ""
        self.cancelled = False
        self._steps = steps
        self._clock = clock
        self._lock = lock
        self._slots: frozenset[Slot] = frozenset()
        self._stopping: dict[str, str] = {}
        """The names of the services that the drain is permitted and expected to stop, by ID."""

    async def give_way(self, maintenance: Callable[[], Awaitable[str]], timeout_s: float) -> None:
        """Wait while another node is out for maintenance, which has its own limits. A forced drain goes on earlier."""

        async def is_over() -> bool:
            reason = await maintenance()
            self.progress = f"waiting: {reason}" if reason else ""
            return not reason

        await self._wait(is_over, timeout_s if self.drain.force else math.inf)

    async def move(self, held: Callable[[], Awaitable[str]], predict: Predict, timeout_s: float) -> str:
        """Wait for the node's runs, and move skep's services off it. Return why to cancel the drain, or ""."""
        node = self.node
        tasks = await self._steps.tasks_on(node)
        self._slots = slots_to_move(tasks, again=node.availability == "drain")
        runs = active_runs(tasks)
        if node.availability == "drain" or node.state == "down":
            return ""

        async def have_runs_ended() -> bool:
            runs[:] = active_runs(await self._steps.tasks_on(node))
            self.progress = f"waiting for run {', '.join(runs)} to end" if runs else ""
            return not runs

        if runs and not self.drain.force and not await self._wait(have_runs_ended, timeout_s):
            return f"run {', '.join(runs)} had not ended after {timeout_s:.0f} s"
        return await self._move_services(held, predict, timeout_s) or await self._evict_early(predict, timeout_s)

    async def _move_services(self, held: Callable[[], Awaitable[str]], predict: Predict, timeout_s: float) -> str:
        """Wait for the groups and for rollouts, then move the replicas. Return why to cancel the drain, or ""."""
        node = self.node
        moves = self._steps.moves
        force = self.drain.force

        async def has_turn() -> bool:
            reason = await held()
            self.progress = f"waiting: {reason}" if reason else ""
            return not reason

        async def may_begin() -> bool:
            ready = await moves.may_begin(node)
            self.progress = "" if ready else "waiting for a rollout or for replicas that are starting"
            return ready

        limit_s = timeout_s * MOVES_SHARE if force else timeout_s
        if not await moves.has_begun(node):
            if not await self._wait(has_turn, timeout_s) and not force:
                return f"machines were still leaving or joining the Swarm after {timeout_s:.0f} s"
            if not await self._wait(may_begin, limit_s) and not force:
                return f"a rollout was still in progress after {limit_s:.0f} s"
            effects = await predict()
            if obstacle := losses(effects) or ("" if force else harm(_unaccepted(effects, self.drain))):
                return obstacle
        if force or self.drain.accepted:
            manager = await self._steps.manager()
            names = {effect.service for effect in await predict() if effect.effect == "stop"}
            self._stopping = {s.id: s.name for s in await manager.services() if s.name in names}
        async with self._lock:
            await self.check()
            await moves.begin(node, halt=not force)
        stuck = await self._await_moves(limit_s)
        if force:
            return ""
        if not stuck and await moves.has_begun(node):
            await self._monitor_replacements(timeout_s)
        stuck += await moves.left_behind(node)
        if failure := await moves.failure(node):
            return failure
        return f"could not move {', '.join(stuck)}" if stuck else ""

    async def _evict_early(self, predict: Predict, timeout_s: float) -> str:
        """Replace the replicas that stop first, while pinned services and proxies still run on the node.

        Returns why to cancel the drain, or "".
        """
        steps = self._steps
        manager = await steps.manager()
        if not (names := early_leavers(await predict(), await manager.services())):
            return ""
        async with self._lock:
            await self.check()
            await steps.moves.evict(self.node, names)
        services = (service for service in await manager.services() if service.name in names)
        leaving = {service.id: service.name for service in services if self.node.id in excluded_nodes(service.spec)}
        slots = frozenset(slot for slot in self._slots if slot.service in leaving)
        have_started = steps.replacement_check(slots)

        async def have_moved() -> bool:
            here = (task for task in await steps.tasks_on(self.node) if task.service_id in leaving)
            return not any(task.state in ALIVE_STATES for task in here) and await have_started()

        def listed(slots: Iterable[Slot]) -> str:
            return ", ".join(f"{leaving[slot.service]}.{slot.number}" for slot in sorted(slots))

        if not slots:
            return ""
        self.progress = f"moving {listed(slots)}"
        if await self._wait(have_moved, timeout_s * MOVES_SHARE if self.drain.force else timeout_s) or self.drain.force:
            return ""
        missing = (await pending_replicas(manager, slots)).all or slots
        return f"{listed(missing)} had not started elsewhere after {timeout_s:.0f} s"

    async def _await_moves(self, timeout_s: float) -> list[str]:
        """Wait for the replicas to move, and name those that did not.

        Without `force`, each replica that moves restarts the timeout.
        """
        node = self.node
        moves = self._steps.moves
        remaining = await moves.remaining(node)
        since_s = self._clock.monotonic_s()
        fewest = len(remaining)
        while remaining and self._clock.monotonic_s() - since_s < timeout_s:
            self.progress = self._describe_moves(remaining)
            await self._clock.sleep(POLL_S)
            await self.check()
            if await self._has_failed() or await moves.is_over(node):
                return await moves.remaining(node)
            remaining = await moves.remaining(node)
            stopping = frozenset(self._stopping if self.drain.force else ())
            if stopping and await moves.only_unplaceable_left(node, stopping):
                break
            if len(remaining) < fewest and not self.drain.force:
                fewest = len(remaining)
                since_s = self._clock.monotonic_s()
        return remaining

    def _describe_moves(self, remaining: list[str]) -> str:
        stopping = tuple(f"{name}." for name in self._stopping.values())
        moving = [replica for replica in remaining if not replica.startswith(stopping)]
        return f"moving {', '.join(moving)}" if moving else f"preparing to stop {', '.join(remaining)}"

    async def _monitor_replacements(self, timeout_s: float) -> None:
        """Wait until the last replacements have run for MONITOR_S, or one has failed."""
        have_started = self._steps.replacement_check(self._slots)

        async def is_decided() -> bool:
            return await self._has_failed() or await have_started()

        self.progress = "checking that the replacements keep running"
        await self._wait(is_decided, timeout_s)
        await self._wait(self._has_failed, MONITOR_S)

    async def _has_failed(self) -> bool:
        return not self.drain.force and bool(await self._steps.moves.failure(self.node))

    async def empty(self, timeout_s: float) -> str:
        """Let the Swarm stop the remaining tasks, and wait for their replacements. Describe a timeout, or return ""."""
        node = self.node
        steps = self._steps
        await steps.update(node, lambda now: self._unchanged(now).availability == "drain", availability="drain")
        self.progress = "waiting for the remaining containers to stop"
        if not await self._wait(lambda: steps.is_empty(node), timeout_s):
            return f"containers were still stopping after {timeout_s:.0f} s"
        if self.drain.accepted:
            return ""  # an outage has begun, and the round knows which replicas can start during it
        self.progress = "waiting for the replacements to start"
        await self._wait(steps.replacement_check(self._slots, frozenset(self._stopping)), timeout_s)
        manager = await steps.manager()
        pending = await pending_replicas(manager, self._slots)
        names = {service.id: service.name for service in await manager.services()}
        missing = ", ".join(f"{names[slot.service]}.{slot.number}" for slot in pending.all if slot.service in names)
        return f"{missing} had not started elsewhere when the drain ended" if missing else ""

    async def record_done(self) -> None:
        """Remove the drain's constraints, and mark it as done in the node's label."""
        node = self.node
        steps = self._steps
        await steps.moves.end(node)
        done = replace(self.drain, done=True)
        await steps.update(node, lambda now: False, labels=lambda now: labels_with(self._unchanged(now), done))

    async def check(self) -> None:
        """Raise _SupersededError unless the node still has this request."""
        self._unchanged(await self._steps.read(self.node))

    def _unchanged(self, now: Node | None) -> Node:
        if self.cancelled or now is None or drain_of(now) != self.drain:
            raise _SupersededError
        return now

    async def _wait(self, condition: Callable[[], Awaitable[bool]], within_s: float) -> bool:
        """Poll the condition. Errors end the attempt, so that the next one can use another manager."""
        deadline_s = self._clock.monotonic_s() + within_s
        while True:
            await self.check()
            is_met = await condition()
            if is_met or self._clock.monotonic_s() >= deadline_s:
                return is_met
            await self._clock.sleep(POLL_S)
