"""Carries out `skep drain --move-data`: moves a node's volumes one after the other, and then queues its drain.

A paused node takes no job, and no service would return to it after a failed move. So the node stays active until its
data has moved, and the request is in the store until then.
"""

import asyncio
import hashlib
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.groups.move_advice import departing_nodes
from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.observations import Observations
from skep.controller.loop.supervisor import Supervisor
from skep.controller.operations.drain_queue import RETRY_S, DrainQueue
from skep.controller.state.documents import Documents
from skep.controller.state.events import EventLog
from skep.controller.state.leader_store import LeaderStore
from skep.controller.state.revisions import attribution
from skep.controller.volume_backups.transfers import Transfers
from skep.controller.volume_pins import Pins
from skep.model.docker.engine import Node
from skep.model.errors import NotFoundError, RefusedError, SkepError
from skep.model.spec import Key
from skep.model.swarm.nodes import DataDrain, Drain, DrainMove, drain_of
from skep.model.views.overview import ProblemView
from skep.model.volume_backups.transfers import Transfer, TransferKind, TransferRequest, TransferState
from skep.node_drain import POLL_S
from skep.planner.explain.drain_effects import harm
from skep.planner.explain.problems import data_drain_problem
from skep.planner.volume_backups.reports import subject_of
from skep.planner.volume_backups.targets import after_move, movable, targets
from skep.planner.volumes.changes import VolumeSurvey, survey_of
from skep.ports import Clock
from skep.store.documents import DATA_DRAINS_PATH


class DataDrains:
    """Runs one background task for each node whose data moves."""

    def __init__(
        self,
        store: LeaderStore,
        clusters: ClusterRegistry,
        pins: Pins,
        transfers: Transfers,
        queue: DrainQueue,
        groups_on: Callable[[str], Awaitable[Sequence[Key]]],
        observations: Observations,
        event_log: EventLog,
        clock: Clock,
        publish: Callable[[str, Sequence[ProblemView]], None],
        supervisor: Supervisor,
    ) -> None:
        self._clusters = clusters
        self._pins = pins
        self._transfers = transfers
        self._queue = queue
        self._groups_on = groups_on
        self._observations = observations
        self._event_log = event_log
        self._clock = clock
        self._publish = publish
        self._tasks = KeyedTasks(supervisor, "data drains", self._work, self._after_error)
        self._documents = Documents(store, DATA_DRAINS_PATH, DataDrain, is_disposable=True)
        self._documents.listeners.append(self._attend)
        self._drains = self._documents.known
        """The stored requests. They are indexed by node ID, as are the fields below."""
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._waits: dict[str, str] = {}
        """What each task waits for, if not for its move."""

    async def begin(self, *, is_restored: bool) -> None:
        """Load the requests. Those in a restored store are dropped: they may have been cancelled or finished since."""
        await self._documents.load()
        if is_restored:
            for node_id in list(self._drains):
                await self._delete(node_id)

    async def run(self) -> None:
        for node_id in self._drains:
            self._attend(node_id)

    def of(self, node_id: str) -> DataDrain | None:
        return self._drains.get(node_id)

    def detail(self, drain: DataDrain) -> str:
        """Describe the progress."""
        if wait := self._waits.get(drain.node_id):
            return wait
        if not drain.pending:
            return "its data has moved"
        move = drain.pending[0]
        transfer = self._transfer(drain)
        count = f" ({drain.done + 1} of {len(drain.moves)})" if len(drain.moves) > 1 else ""
        step = f": {transfer.message}" if transfer and transfer.message else ""
        share = ""
        if transfer and transfer.bytes_total:
            tenths = transfer.bytes_done * 10 // transfer.bytes_total
            share = f", {tenths * 10} %"
        return f"moving volume {', '.join(move.volumes)} to {move.target}{count}{step}{share}"

    # --- Requests

    async def plan(self, cluster: str, node: Node, drain: Drain, repository: str) -> tuple[DrainMove, ...]:
        """Choose a target for each volume of the node. Raises RefusedError with the faults of all volumes."""
        data = await self._pins.read(cluster, await self._clusters.manager(cluster))
        survey = survey_of(data, await self._pins.declared(cluster), await self._pins.sites(cluster, data))
        departing = await departing_nodes(self._observations, await self._groups_on(cluster))
        faults = [
            f"volume {move.volumes[0]} is about to move here from node {other.node}"
            for other in self._drains.values()
            for move in other.pending
            if move.target_id == node.id
        ]
        moves = []
        for volumes in movable(survey, node.id):
            request = TransferRequest(TransferKind.MOVE, volumes[0], drain.who, "", cluster, repository)
            try:
                move = await self._plan_move(request, survey, volumes, node, departing)
            except (RefusedError, NotFoundError) as error:
                faults += [f"volume {', '.join(volumes)}: {line}" for line in str(error).splitlines()]
                continue
            moves.append(move)
            survey = replace(survey, data=after_move(survey.data, volumes, node.id, move.target_id))
        if faults:
            raise RefusedError("\n".join([f"cannot move the data of node {node.name}. Nothing was changed:", *faults]))
        return tuple(moves)

    async def _plan_move(
        self,
        request: TransferRequest,
        survey: VolumeSurvey,
        volumes: tuple[str, ...],
        source: Node,
        departing: set[str],
    ) -> DrainMove:
        """Plan the move to the first target that accepts it. A node that its group will replace comes last."""
        nodes, obstacle = targets(survey, volumes, source)
        refusals: list[str] = []
        candidates = [node for node in nodes if node.id not in self._drains]
        for node in sorted(candidates, key=lambda node: node.id in departing):
            try:
                plan = await self._transfers.plan(replace(request, node=node.id))
            except RefusedError as error:
                if str(error) in refusals:  # a refusal that repeats is not due to the target
                    break
                refusals.append(str(error))
            else:
                return DrainMove(volumes, node.name, node.id, plan.repository, plan.stops, plan.stop_s, plan.notes)
        raise RefusedError("\n".join(refusals) or obstacle or "the nodes that suit it are being drained too")

    async def add(self, cluster: str, node: Node, drain: Drain, moves: tuple[DrainMove, ...]) -> None:
        """Store the request, unless the node has one."""
        async with self._locks[node.id]:
            if node.id in self._drains:
                return
            new = DataDrain(cluster, node.id, node.name, drain, moves)
            try:
                await self._save(new)
            except SkepError:
                with suppress(SkepError):  # a write without a response may have succeeded
                    await self._delete(node.id)
                raise
        names = ", ".join(f"{' and '.join(move.volumes)} to {move.target}" for move in moves)
        await self._announce(new, "MovingData", f"is being drained {attribution(drain.who, drain.why)}; moving {names}")

    async def force(self, node_id: str) -> None:
        """Let the drain after the moves take services down."""
        async with self._locks[node_id]:
            if drain := self._drains.get(node_id):
                await self._save(replace(drain, drain=replace(drain.drain, force=True)))

    async def cancel(self, node_id: str, who: str, why: str) -> bool:
        """Cancel the node's request, and return whether it had one. Volumes that have moved stay where they are."""
        async with self._locks[node_id]:
            if (drain := self._drains.get(node_id)) is None:
                return False
            transfer = self._transfer(drain)
            if transfer and transfer.is_active:
                with suppress(RefusedError):  # its pin is moving, so it ends by itself
                    await self._transfers.cancel(transfer.volume, who, why, drain.cluster, transfer.id)
            await self._delete(node_id)
        await self._announce(drain, "Activated", f"was activated {attribution(who, why)}")
        return True

    # --- The worker of a node

    def _attend(self, node_id: str) -> None:
        """Publish the problems of all requests, and make sure that this node has its task."""
        self._publish("data drains", [*map(data_drain_problem, self._drains.values())])
        self._tasks.start(node_id, node_id)

    async def _work(self, node_id: str) -> float | None:
        async with self._locks[node_id]:
            self._waits[node_id] = await self._advance(node_id)
        return POLL_S if node_id in self._drains else None

    async def _after_error(self, node_id: str, error: str) -> float:
        self._waits[node_id] = f"retrying: {error}"
        return RETRY_S

    async def _advance(self, node_id: str) -> str:
        """Take the steps that need no waiting. Returns what the next one waits for, if not for its move."""
        while drain := self._drains.get(node_id):
            try:
                if drain.pending:
                    wait = await self._move(drain)
                else:
                    wait = await self._hand_over(drain)
            except (RefusedError, NotFoundError) as error:
                await self._give_up(drain, "; ".join(str(error).splitlines()))
            else:
                if self._drains.get(node_id) == drain:
                    return wait
        return ""

    async def _move(self, drain: DataDrain) -> str:
        """Start the next move, or note its end. Raises RefusedError if it has failed or was cancelled."""
        move = drain.pending[0]
        transfer = self._transfer(drain)
        if transfer is None and not await self._has_left(drain, move):
            return await self._start_move(drain, move)
        if transfer is None or transfer.state is TransferState.SUCCEEDED:
            await self._save(replace(drain, done=drain.done + 1))
        elif not transfer.is_active:
            ended = "was cancelled" if transfer.state is TransferState.CANCELLED else "failed"
            raise RefusedError(f"the move of volume {transfer.volume} to {move.target} {ended}: {transfer.error}")
        return ""

    async def _has_left(self, drain: DataDrain, move: DrainMove) -> bool:
        """Whether a user has taken the volumes to another node meanwhile."""
        pins = await self._pins.stored(drain.cluster)
        is_away = all(volume in pins and pins[volume].node_id != drain.node_id for volume in move.volumes)
        return is_away and not self._in_the_way(drain, move)

    async def _start_move(self, drain: DataDrain, move: DrainMove) -> str:
        """Start the move's transfer, or return what it waits for. A scheduled backup may be in the way."""
        by = drain.drain
        volume = move.volumes[0]
        why = f"drain of node {drain.node}{f': {by.why}' if by.why else ''}"
        request = TransferRequest(
            TransferKind.MOVE, volume, by.who, why, drain.cluster, move.repository, move.target_id, id=_id_of(drain)
        )
        await self._transfers.records.free_volumes(drain.cluster, move.volumes, "a drain")
        try:
            if not self._in_the_way(drain, move):
                await self._transfers.start(request)
                return ""
        except RefusedError as error:
            if not self._in_the_way(drain, move):
                raise RefusedError(f"cannot move volume {volume} to {move.target}: {error}") from error
        return self._in_the_way(drain, move)

    def _in_the_way(self, drain: DataDrain, move: DrainMove) -> str:
        active = self._transfers.records.holder(drain.cluster, move.volumes)
        return f"waiting for {subject_of(active)}" if active else ""

    async def _hand_over(self, drain: DataDrain) -> str:
        """Queue the node's drain now that its data has moved, and delete the request."""
        nodes = await (await self._clusters.manager(drain.cluster)).nodes({"id": [drain.node_id]})
        if nodes and drain_of(nodes[0]) is None:
            pins = (await self._pins.stored(drain.cluster)).values()
            left = sorted(pin.volume for pin in pins if pin.node_id == drain.node_id and not pin.exempt)
            if left:
                raise RefusedError(f"volume {', '.join(left)} has come to the node meanwhile")
            effects = await self._queue.effects(drain.cluster, nodes[0], accepted=drain.drain.losses)
            if not drain.drain.force and (obstacle := harm(effects)):
                raise RefusedError(obstacle)
            await self._queue.add(drain.cluster, nodes[0], drain.drain)
        await self._delete(drain.node_id)
        return ""

    async def _give_up(self, drain: DataDrain, obstacle: str) -> None:
        self._queue.note_cancelled(drain.node_id, obstacle)
        await self._delete(drain.node_id)
        await self._announce(drain, "DrainCancelled", f"stays active: {obstacle}")

    def _transfer(self, drain: DataDrain) -> Transfer | None:
        """The transfer of the next move, once it has been started."""
        if not drain.pending:
            return None
        record = self._transfers.records.of(drain.cluster, drain.pending[0].volumes[0])
        return next((transfer for transfer in record.transfers if transfer.id == _id_of(drain)), None)

    # --- Records

    async def _save(self, drain: DataDrain) -> None:
        await self._documents.put(drain.node_id, drain)

    async def _delete(self, node_id: str) -> None:
        await self._documents.put(node_id, None)

    async def _announce(self, drain: DataDrain, reason: str, text: str) -> None:
        await self._event_log.announce(f"cluster/{drain.cluster}", reason, f"node {drain.node} {text}")


def _id_of(drain: DataDrain) -> str:
    """The ID of the next move's transfer. It is the same after a crash, so that no move starts twice."""
    return hashlib.sha256(f"{drain.node_id} {drain.drain.since_s!r} {drain.done}".encode()).hexdigest()[:12]
