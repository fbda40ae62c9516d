"""Runs commands in replicas, and records each session in the events.

The events never contain the command, its environment or an engine's message about them, because they may hold secrets.
"""

import asyncio
import random
from dataclasses import replace

from skep.controller.operations.node_engines import NodeEngines, NoNodeEndpointError, Replica, Replicas
from skep.controller.state.events import EventLog
from skep.controller.status.replica_views import short_duration
from skep.model.docker.exec import MARK, ExecRequest, ExecResult, ExecTarget, hang_up_request
from skep.model.errors import DisconnectedError, InvalidError, RefusedError, SkepError, UnavailableError
from skep.model.phrases import EXEC_TITLE, exec_session, exec_started, title_of_started
from skep.model.spec import Key
from skep.ports import Attach, Clock, Process, RunsCommands, can
from skep.system.logs import log

STARTED = "ExecStarted"
ENDED = "ExecEnded"

LEFT_RUNNING = "; the command may still be running"

HANG_UP_WAITS_S = (0.0, 5.0, 30.0)
"""The pauses before a new leader's tries to hang up a terminal. It may not reach the node at once."""
HANG_UP_S = 10.0

SESSIONS_MAX = 128
"""The most open sessions. Each takes up to three file descriptors, and some hosts allow a process only 1024."""


class ExecSessions:
    """Runs the sessions of `skep exec`, and records an event at the start and the end of each.

    Both events start with the same title, such as `exec 3f9a01c2 in web.3 on node-1 by ann`.
    """

    def __init__(
        self, replicas: Replicas, engines: NodeEngines, events: EventLog, clock: Clock, rng: random.Random
    ) -> None:
        self._replicas = replicas
        self._engines = engines
        self._events = events
        self._clock = clock
        self._rng = rng
        self._open = 0
        self._abandoned: dict[str, str] = {}
        """The replicas of the terminals that the previous leader has left, by session."""

    def end_interrupted(self) -> None:
        """Record the end of the sessions that were open when the previous server was killed."""
        events = self._events.since(0)
        ended = {exec_session(event.message) for event in events if event.reason == ENDED}
        for event in events:
            if event.reason == STARTED and exec_session(event.message) not in ended:
                title = title_of_started(event.message)
                self._events.report(event.key, ENDED, f"{title} ended: the server stopped unexpectedly{LEFT_RUNNING}")
                if event.message == exec_started(title, tty=True):
                    self._abandoned[exec_session(title)] = EXEC_TITLE.read(title)["replica"]

    async def hang_up_interrupted(self) -> None:
        """Hang up the terminals that `end_interrupted` has found. A leader whose term has ended may not do that."""
        for wait_s in HANG_UP_WAITS_S:
            if self._abandoned:
                await self._clock.sleep(wait_s)
            for session, replica in list(self._abandoned.items()):
                try:
                    await self._hang_up(session, replica)
                    del self._abandoned[session]
                except (SkepError, TimeoutError) as error:
                    log.info("cannot hang up an interrupted terminal", replica=replica, error=str(error))
        self._abandoned.clear()

    async def _hang_up(self, session: str, name: str) -> None:
        async with asyncio.timeout(HANG_UP_S):
            replica, engine = await self._choose(name)
            async with engine.exec(replica.container, hang_up_request(f"{MARK}={session}")) as signalling:
                while await signalling.read():
                    pass
        log.info("hung up an interrupted terminal", replica=name, session=session)

    async def run(self, name: str, request: ExecRequest, who: str, attach: Attach) -> ExecResult:
        """Run a command in a running replica of that name. `attach` relays its input and output until the end."""
        key, _ = await self._replicas.split(name)
        replica, engine = await self._choose(name)
        if self._open >= SESSIONS_MAX:
            raise UnavailableError(f"{SESSIONS_MAX} exec sessions are open, which is the limit: close one first")
        session = f"{self._rng.getrandbits(32):08x}"
        title = EXEC_TITLE(session=session, replica=replica.name, node=replica.node_name, who=who)
        started_s = self._clock.monotonic_s()
        outcome = "the session was interrupted"
        unfinished: Process | None = None
        self._open += 1
        try:
            self._events.report(key, STARTED, exec_started(title, tty=request.tty))
            await self._events.flush()
            async with engine.exec(replica.container, replace(request, session=session)) as process:
                unfinished = process
                await attach(ExecTarget(replica.name, replica.node_name, replica.container), process)
                result = await process.result()
                unfinished = None
            outcome = f"exit code {result.code}" + (f", {result.error}" if result.error else "")
        except UnavailableError as error:
            outcome = f"the connection to node {replica.node_name} failed"
            raise UnavailableError(f"{outcome}: {error}") from error
        except SkepError as error:
            outcome = _outcome(error)
            raise
        finally:
            self._open -= 1
            text = f"{title} ended after {short_duration(self._clock.monotonic_s() - started_s)}: {outcome}"
            await self._end(key, text, unfinished)
        return result

    async def _end(self, key: Key, text: str, unfinished: Process | None) -> None:
        """Hang up an unfinished command, and record the session's end, even if a shutdown cancels the hang-up."""
        has_ended = False
        try:
            has_ended = unfinished is None or await unfinished.hang_up()
        finally:
            self._events.report(key, ENDED, text if has_ended else text + LEFT_RUNNING)
            await self._events.flush()

    async def _choose(self, name: str) -> tuple[Replica, RunsCommands]:
        """Return the first running replica whose engine has an endpoint, or raise the error of the first."""
        errors: list[SkepError] = []
        for replica in await self._replicas.running(name):
            try:
                engine = await self._engines.of_replica(replica)
            except (NoNodeEndpointError, UnavailableError) as error:
                errors.append(error)
                continue
            if can(engine, RunsCommands):
                return replica, engine
            errors.append(RefusedError(f"the engine of {replica.name} cannot run commands"))
        raise errors[0]


def _outcome(error: SkepError) -> str:
    """Describe a failed session for its event. An engine's own message is left out."""
    if isinstance(error, DisconnectedError):
        return str(error)
    return "the client sent an invalid message" if isinstance(error, InvalidError) else "the engine refused the command"
