"""Takes each running round of maintenance to its end. `planner/maintenance/steps.py` decides.

Every step starts from the store, so a new leader just continues, also if the old one was on the host that reboots.

`replace_round(stored, stored)` changes nothing. It is a check before an act: it raises if this server no longer
leads, and returns False if a request has changed the round.
"""

import math
from dataclasses import dataclass, field, replace

from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.maintenance.observation import MaintenanceParts, error_text, observe, with_competing_work
from skep.controller.maintenance.records import MaintenanceRecords
from skep.model.docker.engine import Node
from skep.model.errors import RejectedError, SkepError, StaleTermError, UnavailableError
from skep.model.maintenance import Round, RoundState, RoundStep, StoredRound
from skep.model.swarm.nodes import Drain
from skep.planner.maintenance import steps
from skep.planner.maintenance.checks import is_paused
from skep.planner.maintenance.steps import Act, Next, RoundFacts, Wait, WaitTimer
from skep.system.logs import log

# A state is observed again after a twentieth of its age, within these limits.
POLL_MIN_S = 0.5
POLL_MAX_S = 5.0

RESTORED = "skep's state was restored from a backup that was taken during this round, so it may have gone on since"


@dataclass(slots=True)
class _Stage:
    """This server's progress on one stored state of a round. It lives in memory, and starts anew with each state.

    since_s: the monotonic time at which this server first saw the state.
    message, output: the reason for the wait, and the output of the host's command so far.
    error: the error of the last act, or "".
    failing_s: the monotonic time of the first error in this state, or infinite.
    """

    stored: StoredRound
    since_s: float
    timer: WaitTimer = field(default_factory=WaitTimer)
    message: str = ""
    output: str = ""
    error: str = ""
    failing_s: float = math.inf


class RoundDriver:
    """Carries out the running rounds on the leader, with one task for each cluster.

    Each act follows a write of the round, which fails once another server leads.
    """

    def __init__(self, records: MaintenanceRecords, parts: MaintenanceParts) -> None:
        self._records = records
        self._parts = parts
        self._clock = parts.clock
        self._stages: dict[str, _Stage] = {}
        self._tasks = KeyedTasks(parts.supervisor, "maintenance", self._step, self._after_error)
        self.restored_s = -math.inf
        """The wall time at which a term has begun on a restored store. Rounds before it may be unknown."""
        records.listeners.append(self._on_change)

    async def begin(self, *, is_restored: bool) -> None:
        """Load the rounds. After a restore of the store, stop the running ones: no command may run again unasked."""
        await self._records.load()
        if not is_restored:
            return
        self.restored_s = self._clock.wall_s()
        for cluster in list(self._records.all()):
            if stored := self._running(cluster):
                await self._records.replace_round(stored, steps.stopped(stored, RESTORED, self._clock.wall_s()))

    async def run(self) -> None:
        """Continue the rounds that an earlier leader has left running."""
        for cluster in self._records.all():
            self._on_change(cluster)

    def shown(self, stored: StoredRound) -> Round:
        """The round with its progress, which is not stored."""
        round = stored.round
        stage = self._stages.get(stored.round.cluster)
        if stage is None or stage.stored != stored:
            return round
        return replace(round, message=stage.message, output=stage.output or round.output)

    def _running(self, cluster: str) -> StoredRound | None:
        stored = self._records.of(cluster).last
        return stored if stored and stored.round.state is RoundState.RUNNING else None

    def _on_change(self, cluster: str) -> None:
        """Publish the round's claim on its cluster, for which other work waits, and start or wake the round's task.

        During a shutdown, the round is left alone.
        """
        if not self._parts.supervisor.is_running:
            return
        stored = self._running(cluster)
        turns = self._parts.observations.drains().maintained
        turn = steps.turn_of(stored.round) if stored else None
        if turn:
            turns[cluster] = turn
        elif turns.pop(cluster, None):
            self._parts.clusters.announce(cluster)
        if stored:
            self._tasks.start(cluster, cluster)
            self._tasks.wake(cluster)

    # --- The task of a round

    async def _step(self, cluster: str) -> float | None:
        """Advance the cluster's round once. Returns the pause before the next step, or None if no round is running.

        After an unexpected error, the round stops, and so frees its cluster.
        """
        if (stored := self._running(cluster)) is None:
            self._stages.pop(cluster, None)
            return None
        if cluster not in self._stages or self._stages[cluster].stored != stored:
            self._stages[cluster] = _Stage(stored, self._clock.monotonic_s())
        try:
            await self._advance(self._stages[cluster])
        except Exception as error:
            if not isinstance(error, SkepError):
                why = "internal error; the log has the details"
                await self._records.replace_round(stored, steps.stopped(stored, why, self._clock.wall_s()))
            raise
        return self._pause_s(cluster)

    async def _after_error(self, cluster: str, error: str) -> float:
        stage = self._stages[cluster]
        stage.message = self._expected_silence(stage) or error
        return self._pause_s(cluster)

    def _expected_silence(self, stage: _Stage) -> str:
        """The message in place of an error that the round's own work explains, or "". A lasting error is shown."""
        now_s = self._clock.monotonic_s()
        stage.failing_s = min(stage.failing_s, now_s)
        return steps.expected_silence(stage.stored.round) if now_s - stage.failing_s < steps.GRACE_S else ""

    def _pause_s(self, cluster: str) -> float:
        age_s = self._clock.monotonic_s() - self._stages[cluster].since_s
        return min(POLL_MAX_S, max(POLL_MIN_S, age_s / 20))

    async def _advance(self, stage: _Stage) -> None:
        """Observe and decide. Then either the next state is stored, or the round waits and may perform an act."""
        stored = stage.stored
        parts = self._parts
        facts = await observe(parts, stored)
        if stored.round.step in (RoundStep.CHECK, RoundStep.SPREAD):
            # These steps may claim the cluster. The lock keeps its groups from starting a drain at the same time.
            scope = await parts.scope(stored.round.cluster)
            async with parts.observations.drains().lock(scope):
                decision = await self._decide(stage, await with_competing_work(parts, scope, facts))
        else:
            decision = await self._decide(stage, facts)
        if isinstance(decision, Wait):
            if decision.act and facts.swarm and await self._records.replace_round(stored, stored):
                node = facts.swarm.node(stored.move.source_id if stored.move else stored.round.node_id)
                await self._try_act(stage, decision.act, node)
        elif decision and decision.round.node_id != stored.round.node_id:
            await self._forget_commands(stored)

    async def _decide(self, stage: _Stage, facts: RoundFacts) -> Next | None:
        """Ask the planner for a wait or the next state, and store such a state.

        Returns None if a request has changed the round meanwhile.
        """
        stored = stage.stored
        decision = steps.advance(stored, facts)
        if isinstance(decision, Wait):
            if decision.act and stage.error:
                decision = replace(decision, why=f"{decision.why}: {stage.error}")
            has_error = facts.error or (decision.act and stage.error)
            stage.message = (self._expected_silence(stage) if has_error else "") or decision.why
            if facts.command:
                stage.output = facts.command.output
            # A wait that has reached its time limit turns into a new state.
            decision = stage.timer.outcome(stored, decision, facts, self._clock.monotonic_s())
        if isinstance(decision, Wait):
            return decision
        round = decision.round
        if round.step is not stored.round.step:
            log.info("maintenance", cluster=round.cluster, node=round.node_id, step=round.step.value)
        return decision if await self._records.replace_round(stored, decision) else None

    # --- Acts

    async def _try_act(self, stage: _Stage, act: Act, node: Node | None) -> None:
        """Perform an act, and note its error.

        A host's refusal stops the round. After other errors, the next observation shows what has happened.
        """
        stored = stage.stored
        try:
            await self._act(stored, act, node)
        except StaleTermError:
            raise
        except SkepError as error:
            stage.error = error_text(error)
            if isinstance(error, RejectedError) and act in (Act.START, Act.REBOOT):
                await self._records.replace_round(stored, steps.stopped(stored, stage.error, self._clock.wall_s()))
            elif isinstance(error, UnavailableError):
                self._parts.clusters.doubt(stored.round.cluster)
        else:
            stage.error = ""

    async def _act(self, stored: StoredRound, act: Act, node: Node | None) -> None:
        round = stored.round
        visit = stored.visit
        parts = self._parts
        why = f"maintenance ({round.why})" if round.why else "maintenance"
        match act:
            case Act.DRAIN if node:
                now_s = int(self._clock.wall_s())
                drain = Drain(round.who, why, now_s, visit.is_forced, is_maintenance=True, accepted=visit.accepted)
                await parts.queue.add(round.cluster, node, replace(drain, losses=round.losses))
            case Act.START:
                await parts.hosts.start(visit.endpoint, steps.command_id(round, visit.attempt), round.work.run)
            case Act.REBOOT:
                await parts.hosts.reboot(visit.endpoint, visit.boot_id)
            case Act.ACTIVATE if node:
                await parts.queue.end_maintenance(round.cluster, node, round.who, why)
            case Act.MOVE if node and stored.move:
                swarm = parts.steps(round.cluster)
                await swarm.update(node, lambda now: now.availability != "active", availability="pause")
                if await self._records.replace_round(stored, stored):
                    await swarm.moves.begin_one(node, stored.move.service_id)
            case Act.END_MOVE if node:
                await self._end_move(stored, node)

    async def _end_move(self, stored: StoredRound, node: Node) -> None:
        """Finish the move of a replica: remove its constraint, and activate the paused node that it has left.

        The constraint goes first: when a node becomes active, Swarm stops every task there that violates one.
        """
        swarm = self._parts.steps(stored.round.cluster)
        await swarm.moves.end(node)
        if await self._records.replace_round(stored, stored):
            await swarm.update(node, lambda now: not is_paused(now), availability="active")

    async def _forget_commands(self, stored: StoredRound) -> None:
        """Remove the command and its output from a host that the round has left. Only root can read what stays."""
        round = stored.round
        visit = stored.visit
        if not (round.work.run and visit.endpoint):
            return
        for attempt in range(visit.attempt + 1):
            await self._records.change(round.cluster, lambda document: document)  # raises unless this server leads
            try:
                await self._parts.hosts.forget(visit.endpoint, steps.command_id(round, attempt))
            except (UnavailableError, RejectedError) as error:
                log.info("cannot remove the files of a command", node=round.node_id, error=str(error))
                return
