"""Chooses the replica for `skep forward`, and records each session in the events.

The data never passes the server: the client reaches the replica's host over its own SSH login.
"""

import random
from collections.abc import Awaitable, Callable

from skep.controller.operations.node_engines import NodeEngines, Replica, Replicas
from skep.controller.state.events import EventLog
from skep.controller.state.specs import SpecCatalog
from skep.controller.status.replica_views import short_duration
from skep.model.databases.database_images import USUAL_PORTS, server_in
from skep.model.errors import DisconnectedError, NotFoundError, NotReadyError, RefusedError, UnavailableError
from skep.model.phrases import FORWARD_STARTED, FORWARD_TITLE
from skep.model.spec import Key, WorkloadSpec
from skep.model.swarm.forward import ForwardTarget
from skep.model.swarm.nodes import address_of
from skep.ports import Clock
from skep.store.documents import spec_of

STARTED = "ForwardStarted"
ENDED = "ForwardEnded"

CHECK_S = 3.0
"""The pause between two checks that a session's container still runs. Each costs a reconcile of its workload."""

Hold = Callable[[ForwardTarget, Callable[[], Awaitable[None]]], Awaitable[None]]
"""Gives the client its target, and awaits the function. Raises DisconnectedError if the client leaves first."""


class ForwardSessions:
    """The sessions of `skep forward`. A session has one container, so the client opens another after a replacement.

    Its two events start with the same title, such as `forward 3f9a01c2 to port 5432 of db.1 on node-1 by ann`.
    """

    def __init__(
        self,
        catalog: SpecCatalog,
        replicas: Replicas,
        engines: NodeEngines,
        events: EventLog,
        clock: Clock,
        rng: random.Random,
    ) -> None:
        self._catalog = catalog
        self._replicas = replicas
        self._engines = engines
        self._events = events
        self._clock = clock
        self._rng = rng

    def end_interrupted(self) -> None:
        """Record the end of the sessions that were open when the previous server was killed."""
        events = self._events.since(0)
        ended = {_session(event.message) for event in events if event.reason == ENDED}
        for event in events:
            if event.reason == STARTED and _session(event.message) not in ended:
                title = FORWARD_STARTED.read(event.message).get("title", event.message)
                self._events.report(event.key, ENDED, f"{title} ended: the server stopped unexpectedly")

    async def run(self, name: str, port: int, who: str, hold: Hold) -> None:
        """Keep a session for a running replica of that name, until its container stops. Port 0 is a database's own."""
        key, _ = await self._replicas.split(name)
        port = port or await self._database_port(key)
        replica = (await self._replicas.running(name))[0]
        address = address_of(replica.node) if replica.node else ""
        login = await self._engines.login_for_users(replica)
        target = ForwardTarget(replica.name, replica.node_name, replica.container, port, address, login)
        session = f"{self._rng.getrandbits(32):08x}"
        title = FORWARD_TITLE(session=session, port=port, replica=replica.name, node=replica.node_name, who=who)
        started_s = self._clock.monotonic_s()
        outcome = "the session was interrupted"
        try:
            self._events.report(key, STARTED, FORWARD_STARTED(title=title))
            await self._events.flush()
            await hold(target, lambda: self._until_stopped(key, replica))
            outcome = "the container stopped"
        except DisconnectedError as error:
            outcome = str(error)
            raise
        finally:
            duration = short_duration(self._clock.monotonic_s() - started_s)
            self._events.report(key, ENDED, f"{title} ended after {duration}: {outcome}")
            await self._events.flush()

    async def _database_port(self, key: Key) -> int:
        spec = spec_of((await self._catalog.require_readable(key)).spec)
        assert isinstance(spec, WorkloadSpec)
        declared = spec.stack.options.database if spec.stack else ""
        if port := USUAL_PORTS.get(declared or server_in(spec.image)):
            return port
        raise RefusedError(f"{key.name} has no `x-skep.database`, so name its port after the service, such as 8080")

    async def _until_stopped(self, key: Key, chosen: Replica) -> None:
        while True:
            await self._clock.sleep(CHECK_S)
            try:
                replicas = await self._replicas.find(key.name)
            except NotFoundError:
                return
            except (NotReadyError, UnavailableError):
                continue  # containers run on without their managers
            if not any(replica.running and replica.container == chosen.container for replica in replicas):
                return


def _session(message: str) -> str:
    """The ID of the session that an event is about."""
    return FORWARD_TITLE.read(message).get("session", "")
