"""Several servers over one simulated world: the real election and shared store, and a new controller in each term.

The fleet watches their terms, writes and calls from outside, and adds breaches to the world's violations.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextvars import Context
from dataclasses import dataclass, field, replace
from random import Random
from typing import Any, TypeVar, cast

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.control_plane import ControlPlane
from skep.controller.features.dependencies import Dependencies, Options
from skep.controller.leadership.election import Election
from skep.controller.leadership.term import Term, TermStore
from skep.controller.loop.wakeups import Wakeups
from skep.model.alerts import Receiver
from skep.model.docker.engine import StaticCluster
from skep.model.errors import ConflictError, StaleTermError, UnavailableError
from skep.model.leadership import Candidate, Host
from skep.model.machine import InstanceDescription, InstanceSpec
from skep.plugins.flavors.swarm import SwarmFlavor
from skep.plugins.flavors.vanilla import VanillaFlavor
from skep.plugins.registry import PluginRegistry
from skep.ports import FlavorPlugin, InstancePlugin
from skep.store.memory import Mirror
from skep.store.replicated import Changes, Head, ReplicatedStore
from tests.fakes.engine import FakeEngine
from tests.fakes.instances import SimInstances
from tests.fakes.senders import FakeSenders
from tests.fakes.store_driver import FakeReplicas, FakeStoreDriver, Position
from tests.sim.container_hosts import AloneEngine
from tests.sim.controller import PlainSecrets
from tests.sim.processes import DriftingClock, Process, sent
from tests.sim.world import World

T = TypeVar("T")

HOST_TAG = "sim.host"


class HostInstances(SimInstances):
    """A plugin whose machines live on one host: it lists only those that it has created."""

    host = ""

    async def stays_on_host(self) -> bool:
        return True

    async def boot(self, spec: InstanceSpec) -> str:
        return await super().boot(replace(spec, tags={**spec.tags, HOST_TAG: self.host}))

    async def provision(self, spec: InstanceSpec) -> str:
        return await super().provision(replace(spec, tags={**spec.tags, HOST_TAG: self.host}))

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        return await super().describe({**tags, HOST_TAG: self.host})


Send = Callable[[str, Callable[[], Coroutine[Any, Any, Any]]], Awaitable[Any]]
"""Sends the changing call of this name."""


def _sending(kind: type[T], calls: str) -> Callable[[T, Send], T]:
    """Returns a function that copies a fake, and routes the copy's `calls` through `send`."""

    def routed(name: str) -> Callable[..., Awaitable[object]]:
        async def call(self: Any, *args: object, **words: object) -> object:
            return await self.send(name, lambda: getattr(self.plain, name)(*args, **words))

        return call

    subclass = type(f"Sending{kind.__name__}", (kind,), {name: routed(name) for name in calls.split()})

    def wrap(plain: T, send: Send) -> T:
        copy: Any = object.__new__(subclass)
        vars(copy).update(vars(plain), plain=plain, send=send)
        return cast(T, copy)

    return wrap


_PLUGIN_CALLS = "provision boot destroy start load_images"
_movable, _bound = _sending(SimInstances, _PLUGIN_CALLS), _sending(HostInstances, _PLUGIN_CALLS)
_engine = _sending(
    AloneEngine,
    "update_node remove_node rotate_join_tokens update_swarm_labels create_service update_service remove_service "
    "create_data set_data_labels remove_data create_network connect_network remove_network create_container "
    "start_container stop_container rename_container remove_container fetch_image",
)


@dataclass
class _Engines:
    world: World
    send: Send

    def engine(self, endpoint: str) -> FakeEngine:
        return _engine(AloneEngine(self.world, endpoint), self.send)


class _Store(ReplicatedStore[Position]):
    """Notes the term in which each key was last written, whatever term the write names."""

    def __init__(self, server: "Server") -> None:
        super().__init__(server.driver, server.election_id)
        self._server = server

    async def put(self, key: str, value: bytes, *, version: int | None = None, term: int | None = None) -> int:
        self._server.written[key] = self._server.term_number
        return await super().put(key, value, version=version, term=term)

    async def delete(self, key: str, *, version: int | None = None, term: int | None = None) -> None:
        self._server.written[key] = self._server.term_number
        await super().delete(key, version=version, term=term)


class _Driver(FakeStoreDriver):
    def __init__(self, server: "Server") -> None:
        super().__init__(server.fleet.replicas)
        self._server = server
        self.latency_s, self.timeout_s = 0.002, 1.0

    async def commit(self, known: Position, head: Head, changes: Changes, documents: Mirror) -> Position:
        server = self._server
        if late := [key for key in changes if server.written[key] != head.lease.term]:
            server.fleet.breach(f"{server.name} writes {late[0]} of an ended term")
        position = await asyncio.shield(sent(super().commit(known, head, changes, documents)))
        if changes:
            server.fleet.on_step(server, "write")
        return position


class Server:
    """One process of `skep serve`. `core` is the controller of its current term. Its calls arrive after `delay_s()`."""

    def __init__(self, fleet: "Fleet", name: str, clock: DriftingClock) -> None:
        self.fleet, self.name, self.clock, self.process = fleet, name, clock, Process()
        self.election_id = f"{name}-{len(fleet.started)}"
        self.written: dict[str, int] = {}
        self.term_number, self.is_gone = 0, False
        self.delay_s: Callable[[], float] = lambda: 0.0
        self.core: ControlPlane | None = None
        self.driver = _Driver(self)
        self.store = _Store(self)
        self.election = Election(self.store, clock, Candidate(name, process=self.election_id), fleet.lease_s)
        self.task = self.process.start(self.election.run(self._lead))

    def is_in_term(self) -> bool:
        """Unlike `Term.left_s`, this does not end an expired term on the server's behalf."""
        term = self.election.term
        return term is not None and not term.ended.is_set() and self.clock.monotonic_s() < term._until_s

    def ask_to_lead(self) -> "asyncio.Task[list[None]]":
        return self.process.start(_outcome(self.election.ask_to_lead()))

    def crash(self) -> None:
        self.is_gone = True
        self.process.pause()

    def stop(self) -> None:
        """SIGTERM."""
        self.is_gone = True
        self.task.cancel()

    async def _lead(self, term: Term) -> None:
        fleet = self.fleet
        fleet.note(f"{self.name} leads in term {term.number}")
        if len(leaders := [server.name for server in fleet.started if server.is_in_term()]) > 1:
            fleet.breach(f"{' and '.join(leaders)} are inside their terms at once")
        self.term_number, core = term.number, self._build(term)
        self.core = core
        try:
            await core.run(self.name)
        finally:
            self.core = None

    def _build(self, term: Term) -> ControlPlane:
        fleet, clock, wakeups = self.fleet, self.clock, Wakeups()

        async def send(name: str, call: Callable[[], Coroutine[Any, Any, T]]) -> T:
            fleet.fence(term)
            if fleet.replicas.head.lease.term != term.number:
                fleet.breach(f"{self.name} sends {name} after its lease")
            fleet.on_step(self, name)
            return await asyncio.shield(fleet.deliver(name, call, self.delay_s()))

        store, engines = TermStore(self.store, term), _Engines(fleet.world, send)
        static = StaticClusters(fleet.static, engines, clock, wakeups.cluster_changed)
        clusters = ClusterRegistry(store, engines, clock, wakeups.cluster_changed, static)
        on_host = HostInstances(fleet.world.instances._machines)
        on_host.host = self.name
        instances: dict[str, InstancePlugin] = {
            "instance-sim": _movable(fleet.world.instances, send),
            "instance-host": _bound(on_host, send),
        }
        flavors: dict[str, FlavorPlugin] = {
            "flavor-swarm": SwarmFlavor(clusters, engines, clock, fleet.random),
            "flavor-vanilla": VanillaFlavor(),
        }
        world = Dependencies(
            store=store,
            clock=clock,
            rng=fleet.random,
            plugins=PluginRegistry({**instances, **fleet.more_plugins.get(self.name, {})}, flavors),
            watched={"instance-sim": instances["instance-sim"]},
            secrets=PlainSecrets(),
            engines=engines,
            static=static,
            clusters=clusters,
            wakeups=wakeups,
            senders=replace(fleet.senders, fence=lambda: fleet.fence(term)),
            fence=lambda: fleet.fence(term),
        )
        host = Host(f"id-{self.name}", self.name)
        return ControlPlane(world, Options(overview=fleet.overview, receivers=fleet.receivers, host=host))


@dataclass
class Fleet:
    """The servers and their store. `on_step` is called when a server has written, and when it sends a changing call.

    `late_calls` are the names of the delayed calls. `more_plugins` are further instance plugins, by server.
    """

    world: World
    random: Random
    lease_s: float = 10.0
    static: tuple[StaticCluster, ...] = ()
    overview: bool = False
    receivers: tuple[Receiver, ...] = ()
    senders: FakeSenders = field(default_factory=FakeSenders)
    more_plugins: dict[str, dict[str, InstancePlugin]] = field(default_factory=dict)
    on_step: Callable[[Server, str], None] = lambda server, step: None
    replicas: FakeReplicas = field(default_factory=FakeReplicas)
    started: list[Server] = field(default_factory=list)
    late_calls: list[str] = field(default_factory=list)
    on_their_way: set["asyncio.Task[Any]"] = field(default_factory=set)

    def start(self, name: str, clock: DriftingClock | None = None) -> Server:
        self.started.append(Server(self, name, clock or DriftingClock()))
        return self.started[-1]

    def running(self) -> list[Server]:
        return [server for server in self.started if not server.is_gone]

    def leader(self) -> Server | None:
        return next((server for server in self.running() if server.is_in_term()), None)

    def fence(self, term: Term) -> None:
        """The check before each action, and of Docker connections and plugin clients before a changing request."""
        term.check()

    def deliver(self, name: str, call: Callable[[], Coroutine[Any, Any, T]], delay_s: float) -> "asyncio.Task[T]":
        async def late() -> T:
            self.late_calls.append(name)
            await asyncio.sleep(delay_s)
            self.note(f"{name} arrives {delay_s:.1f} s late")
            return await call()

        task = sent(late() if delay_s else call())
        self.on_their_way.add(task)
        task.add_done_callback(self.on_their_way.discard, context=Context())
        return task

    async def ask(self, request: Callable[[ControlPlane], Coroutine[Any, Any, T]]) -> T:
        """Send a request to whoever leads, and again until a leader acknowledges it."""
        while True:
            server = self.leader()
            if server is not None and server.core is not None and server.core.is_ready():
                term, asking = server.election.term, server.process.start(_outcome(request(server.core)))
                while not asking.done() and server.is_in_term() and server.election.term is term:
                    await asyncio.wait([asking], timeout=0.5)
                if asking.done() and not asking.cancelled() and (results := asking.result()):
                    return results[0]
            await asyncio.sleep(0.3)

    async def hand_over(self, server: Server) -> ControlPlane:
        """`skep leader take`. Returns the server's controller."""
        while server.core is None or not server.core.is_ready() or not server.is_in_term():
            await server.ask_to_lead()
            await asyncio.sleep(0.5)
        return server.core

    def note(self, line: str) -> None:
        self.world.kernel.history.append(f"{self.world.kernel.now_s():9.3f} .. {line}")

    def breach(self, what: str) -> None:
        self.note(what)
        self.world.violations.append(f"{self.world.kernel.now_s():9.3f} {what}")

    async def close(self) -> None:
        """End all processes. Raises the error of a server that has failed."""
        self.on_step = lambda server, step: None
        for server in self.started:
            server.task.cancel()
            server.process.resume()
        await asyncio.wait([server.task for server in self.started])
        for server in self.started:
            if not server.task.cancelled():
                server.task.result()


async def _outcome(request: Awaitable[T]) -> list[T]:
    """Empty after an error that a client retries."""
    try:
        return [await request]
    except (ConflictError, StaleTermError, UnavailableError):
        return []
